// A table that stays short however many items it has: it has a search field, shows the first rows,
// and opens the details of a row on demand.

import { button, el, muted, patch, setText } from './dom.js';
import { count, many } from './words.js';

/** Rows that are shown at first. */
const FIRST_ROWS = 25;
/** Rows that each click on "Show more" adds. */
const MORE_ROWS = 500;

export class Rows {
  /**
   * Each item has a unique `key`, a `name`, and a `text` that is searched. `columns` maps the other
   * headings to functions of an item, and `details(item)` returns the content of an open row.
   * `onSearch(text)` is called when the search changes.
   */
  constructor({ caption, noun, placeholder, columns, details, search = '', onSearch }) {
    Object.assign(this, { caption, noun, columns, details, items: [], limit: FIRST_ROWS });
    /** Whether the user has opened or closed a row, by its key. */
    this.opened = new Map();
    this.search = el('input', {
      type: 'search', value: search, placeholder, autocomplete: 'off', spellcheck: 'false',
      'aria-label': `Search ${noun}s`, 'aria-keyshortcuts': '/',
      oninput: () => {
        this.limit = FIRST_ROWS;
        onSearch?.(this.search.value);
        this.draw();
      },
    });
    this.total = el('p', { class: 'muted told', 'aria-live': 'polite' });
    this.toolbar = el('div', { class: 'toolbar' }, this.search, this.total);
    this.body = el('div');
    this.element = el('div', { class: 'rows' }, this.toolbar, this.body);
  }

  /** Replaces the items. */
  show(items) {
    this.items = items;
    this.draw();
  }

  /** Replaces the search. */
  find(text) {
    this.search.value = text;
    this.search.dispatchEvent(new Event('input'));
  }

  /** Opens or closes the details of an item. */
  open({ key }, isOpen = true) {
    this.opened.set(key, isOpen);
    this.draw();
  }

  draw() {
    const words = this.search.value.toLowerCase().split(/\s+/).filter(Boolean);
    const found = this.items.filter(({ text }) => words.every((word) => text.includes(word)));
    const all = many(this.items.length, this.noun);
    setText(this.total, words.length > 0 ? `${count(found.length)} of ${all}` : all);
    const rest = found.length - this.limit;
    const more = () => {
      this.limit += MORE_ROWS;
      this.draw();
    };
    patch(this.body, [
      found.length > 0 ? this.#table(found) : muted(`No ${this.noun} matches the search.`),
      rest > 0 && button(`Show ${count(Math.min(rest, MORE_ROWS))} more`, more, { class: 'more' }),
    ].filter(Boolean));
  }

  #table(found) {
    const heads = ['Resource', ...Object.keys(this.columns)];
    const head = (text) => (text ? el('th', { scope: 'col', 'data-head': text }, text) : el('td'));
    // A row that is alone starts open.
    const row = (item) => this.#row(item, this.opened.get(item.key) ?? found.length === 1);
    return el('table', {},
      el('caption', { class: 'unseen' }, this.caption),
      el('thead', {}, el('tr', {}, heads.map(head))),
      found.slice(0, this.limit).map(row));
  }

  /** Each item has its own `tbody`, so that opening one does not move the others in the DOM. */
  #row(item, isOpen) {
    const toggle = button(item.name, () => this.open(item, !isOpen), {
      class: 'toggle', 'aria-expanded': String(isOpen),
    });
    const cells = Object.entries(this.columns)
      .map(([head, cell]) => el('td', { 'data-head': head }, cell(item)));
    return el('tbody', { 'data-name': item.name },
      el('tr', { class: 'line' }, el('th', { scope: 'row' }, toggle), cells),
      isOpen && el('tr', {}, el('td', { colspan: cells.length + 1 },
        el('div', { class: 'details' }, this.details(item)))));
  }
}

/** The `text` of an item, from everything that the search should find. */
export const searchable = (...parts) => parts.flat().filter(Boolean).join('\n').toLowerCase();

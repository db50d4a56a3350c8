// Elements, built from data. Text goes in as text nodes alone: nothing that a node says of itself
// becomes markup, and nothing in it is hidden or turns round what stands beside it.

import { marked } from './words.js';

/** Attributes that people read. */
const READ = new Set(['title', 'aria-label']);

/** An element with attributes, listeners (`onclick` and its like) and children. */
export function el(tag, attributes = {}, ...children) {
  const made = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (value === undefined || value === null || value === false) continue;
    if (name.startsWith('on')) made.addEventListener(name.slice(2), value);
    else made.setAttribute(name, value === true ? '' : READ.has(name) ? marked(value) : value);
  }
  const given = children.flat(2)
    .filter((child) => child !== null && child !== undefined && child !== false);
  made.append(...given.map((child) => (typeof child === 'string' ? marked(child) : child)));
  return made;
}

/** Sets a text only where it differs, so that nothing is laid out anew for nothing. */
export function setText(element, text) {
  const shown = marked(text);
  if (element.textContent !== shown) element.textContent = shown;
}

/** A button. */
export function button(text, onclick, attributes = {}) {
  // The listener is a property so that `patch` can copy it.
  return Object.assign(el('button', { type: 'button', ...attributes }, text), { onclick });
}

/** A paragraph of secondary text. */
export const muted = (text) => el('p', { class: 'muted' }, text);

/** A list of names and values. Falsy rows are left out. */
export function pairs(rows) {
  return el('dl', { class: 'pairs' }, rows.filter(Boolean).flatMap(([name, value]) => [el('dt', {}, name), el('dd', {}, value)]));
}

/** A row of key figures, each a name, a value and an optional colour. */
export function facts(rows) {
  return el('div', { class: 'facts' }, rows.map(([name, value, tone = '']) => el('dl', { class: `fact ${tone}` }, el('dt', {}, name), el('dd', {}, value))));
}

/** Elements that update themselves. */
const KEPT = new WeakSet();

/** Marks an element that `patch` is to put into its parent as it is. */
export function kept(element) {
  KEPT.add(element);
  return element;
}

/** Updates the children of `parent` in place, which keeps focus, selection, scrolling and open details. */
export function patch(parent, children) {
  children.forEach((fresh, index) => {
    const old = parent.childNodes[index];
    if (old === fresh) return;
    if (!old) parent.append(fresh);
    else if (old.nodeName !== fresh.nodeName || KEPT.has(old) || KEPT.has(fresh)) {
      old.replaceWith(fresh);
    } else if (old instanceof Element) {
      for (const name of new Set([...old.getAttributeNames(), ...fresh.getAttributeNames()])) {
        const value = fresh.getAttribute(name);
        if (name === 'open' || old.getAttribute(name) === value) continue;
        if (value === null) old.removeAttribute(name);
        else old.setAttribute(name, value);
      }
      Object.assign(old, { onclick: fresh.onclick });
      patch(old, [...fresh.childNodes]);
    } else if (old.nodeValue !== fresh.nodeValue) old.nodeValue = fresh.nodeValue;
  });
  while (parent.childNodes.length > children.length) parent.lastChild.remove();
}

/** A card: a region with a heading. */
export function card(title, ...children) {
  const id = `card-${title.toLowerCase().replace(/[^a-z]+/g, '-')}`;
  return el('section', { class: 'card', 'aria-labelledby': id }, el('h2', { id }, title), ...children);
}

/** A table with a head; each row is a list of cells, texts or elements. */
export function table(caption, heads, rows) {
  // On a small screen rows are stacked, and each cell says what it is.
  const cell = (content, index) => el(index === 0 ? 'th' : 'td', { scope: index === 0 && 'row', 'data-head': heads[index] }, content);
  return el('div', { class: 'scroll', tabindex: '0', role: 'group', 'aria-label': caption },
    el('table', {},
      el('caption', { class: 'unseen' }, caption),
      el('thead', {}, el('tr', {}, heads.map((head) => (head === '' ? el('td') : el('th', { scope: 'col' }, head))))),
      el('tbody', {}, rows.map((row) => el('tr', {}, row.map(cell))))));
}

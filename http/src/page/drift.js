// The drift view: how machines differ from their declared resources. A comparison reads files and
// runs checks on the nodes, so it is made on request and is not repeated by itself.

import { FLEET_MS_MAX, get, query } from './api.js';
import { unified } from './diff.js';
import { card, el, facts, muted } from './dom.js';
import { link, remember } from './hash.js';
import { expand } from './nodeset.js';
import { problem } from './notice.js';
import { nodesLink } from './objects.js';
import { Rows, searchable } from './rows.js';
import { byName, clock, count } from './words.js';

/** Nodes of one row that get a link to their resource. */
const LINKS_MAX = 10;

/** Compares the nodes of a node set or a selector, or all nodes. */
export function compare(nodes) {
  const isSelector = /^@|[=!(]/.test(nodes);
  const which = isSelector ? { selector: nodes.replace(/^@/, '') } : { names: nodes };
  return get(`/v1/drift${query(which)}`, FLEET_MS_MAX);
}

const summary = ({ error, differences }) => (error ? `unknown: ${error}` : differences.join('; '));

/** Says of which nodes a report has only the last known state, and why. */
export function estimates({ estimated }) {
  return Object.entries(estimated).map(([why, nodes]) => el('p', { class: 'muted estimate' },
    nodesLink(nodes), `: as last reported, without diffs: ${why}.`));
}

/** One entry of a drift report: its differences and its diff. */
export function difference(item) {
  return [el('p', {}, summary(item)), item.diff.length > 0 && unified(item.diff)];
}

function details({ resource, names, diff }) {
  const search = resource.replace(/\*$/, '');
  const links = names.slice(0, LINKS_MAX)
    .flatMap((name) => [' ', el('a', { href: link('node', name, { q: search }) }, name)]);
  return [
    diff.length > 0 ? unified(diff) : muted('There is no diff of its content.'),
    el('p', {}, 'Open it on', links, names.length > LINKS_MAX && ' …'),
  ];
}

/** Known differences come first, and among them those of the most nodes. */
function rowsOf({ items }) {
  // Hundreds of rows may have the same thousand nodes.
  const sets = new Map([...new Set(items.map(({ nodes }) => nodes))].map((set) => {
    const names = expand(set) ?? [];
    return [set, { names, words: searchable(set, names) }];
  }));
  const rows = items.map((item) => {
    const { names, words } = sets.get(item.nodes);
    const text = `${searchable(item.resource, summary(item), item.diff)}\n${words}`;
    return { ...item, names, text, name: item.resource, key: `${item.resource} ${item.nodes}` };
  });
  return rows.sort((one, other) => Boolean(one.error) - Boolean(other.error)
    || other.names.length - one.names.length || byName(one.name, other.name));
}

function figures(report, rows) {
  const nodes = (some) => new Set([...new Set(some.map(({ names }) => names))].flat());
  const drifted = rows.filter(({ error }) => !error);
  const unknown = nodes(rows.filter(({ error }) => error));
  for (const name of expand(report.disconnected) ?? []) unknown.add(name);
  return facts([
    ['Nodes compared', count(report.nodes)],
    ['Nodes with drift', count(nodes(drifted).size), drifted.length > 0 ? 'bad' : ''],
    ['Resources that differ', count(new Set(drifted.map(({ name }) => name)).size)],
    ['Nodes with unknown state', count(unknown.size)],
  ]);
}

const COLUMNS = {
  Status: ({ error }) => el('span', { class: error ? 'badge' : 'badge cold' },
    error ? 'Unknown' : 'Drifted'),
  Nodes: ({ nodes }) => nodesLink(nodes),
  Detail: ({ error, differences }) => error ?? differences.join('; '),
};

class DriftView {
  constructor(main, { params }) {
    this.nodes = el('input', {
      name: 'nodes', value: params.get('nodes'), placeholder: 'All nodes, or n[1-64], rack=r1',
      'aria-label': 'Nodes to compare', autocomplete: 'off', spellcheck: 'false',
    });
    this.status = el('p', { class: 'muted told', role: 'status' });
    this.result = el('div', { class: 'work' });
    this.go = el('button', { type: 'submit', class: 'main' }, 'Compare');
    this.rows = new Rows({
      caption: 'Resources that differ', noun: 'difference', columns: COLUMNS, details,
      placeholder: 'Resource, node or text…', search: params.get('q') ?? '',
      onSearch: () => this.#remember(),
    });
    const onsubmit = (event) => {
      event.preventDefault();
      this.#remember();
      this.#compare();
    };
    main.append(el('h1', { class: 'unseen' }, 'Drift'),
      el('form', { class: 'toolbar', onsubmit }, this.nodes, this.go, this.status), this.result);
    this.#compare();
  }

  #remember() {
    remember('drift', '', { nodes: this.nodes.value.trim(), q: this.rows.search.value });
  }

  async #compare() {
    if (this.isBusy) return;
    this.isBusy = true;
    this.status.textContent = 'Comparing…';
    try {
      this.#show(await compare(this.nodes.value.trim()));
      this.status.textContent = `Compared at ${clock(Date.now())}`;
    } catch (error) {
      this.result.replaceChildren(problem(error, () => this.#compare()));
      this.status.textContent = '';
    }
    this.isBusy = false;
  }

  #show(report) {
    const rows = rowsOf(report);
    this.rows.show(rows);
    let none = report.disconnected ? 'No known drift' : 'No drift';
    if (report.nodes === 0) none = 'No node matches';
    this.result.replaceChildren(figures(report, rows), ...estimates(report), rows.length > 0
      ? card('Differences', this.rows.element)
      : el('section', { class: 'empty' }, el('h2', {}, none)));
  }
}

/** Opens the view. */
export function open(main, place) {
  return new DriftView(main, place);
}

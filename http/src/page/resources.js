// The resources of a node or a profile as a table, one row each.

import { button, el, muted, patch } from './dom.js';
import { compare, difference, estimates } from './drift.js';
import { graph } from './graph.js';
import { link } from './hash.js';
import { problem } from './notice.js';
import { linkTo } from './objects.js';
import { STATUSES } from './resource.js';
import { Rows, searchable } from './rows.js';
import { stateTables } from './state.js';
import { byName, clock, count, show } from './words.js';

const small = (text, onclick, label) => button(text, onclick, {
  class: 'small', 'aria-label': label,
});

function sources(resource) {
  const one = (source) => (source.startsWith('profile/') ? linkTo(source, source) : source);
  return resource.sources.flatMap((source, index) => [index > 0 && ', ', one(source)]);
}

function status(resource) {
  return [
    el('span', { class: `badge ${STATUSES[resource.status]}` }, resource.status),
    resource.isObserved && el('span', { class: 'muted' }, ' observed'),
  ];
}

/** The resources of a node. Diffs and graphs are fetched when the user asks for them. */
export class NodeResources {
  constructor(node, { search, onSearch, onSet }) {
    Object.assign(this, { node, onSet, all: [], only: null });
    /** What was fetched for each resource, as functions that return elements. */
    this.fetched = { diff: new Map(), graph: new Map() };
    this.rows = new Rows({
      caption: 'Resources, failures first', noun: 'resource', search, onSearch,
      placeholder: 'Name, profile or value…', details: (it) => this.#details(it),
      columns: {
        Status: status, State: ({ state }) => state ?? '', Source: sources,
        Detail: ({ detail }) => detail, '': (it) => this.#links(it),
      },
    });
    this.counts = el('div', { class: 'buttons', role: 'group', 'aria-label': 'Statuses' });
    this.rows.search.after(this.counts);
    this.none = muted('No resources are declared.');
    this.none.hidden = true;
    this.rows.element.hidden = true;
    this.element = el('div', { class: 'resources' }, this.none, this.rows.element);
  }

  /** Shows the result of `ofNode`. */
  show(resources, { origins, stale = [] }) {
    Object.assign(this, { origins, stale });
    const before = new Map(this.all.map((it) => [it.name, it]));
    this.all = resources.map((it) => ({
      ...it, key: it.name, version: JSON.stringify([[...it.cfg], it.status, it.state, it.detail]),
      text: searchable(it.name, it.status, it.isObserved && 'observed', it.state, it.sources,
        it.detail, [...it.cfg.values()].map(show)),
    }));
    // A diff or a graph of an earlier state would mislead.
    for (const { name, version } of this.all) {
      if (before.get(name)?.version === version) continue;
      for (const kept of Object.values(this.fetched)) kept.delete(name);
    }
    this.none.hidden = resources.length > 0;
    this.rows.element.hidden = resources.length === 0;
    this.#draw();
  }

  #draw() {
    const groups = Map.groupBy(this.all, (it) => it.status);
    const filter = (name) => button(`${name} ${count(groups.get(name)?.length ?? 0)}`, () => {
      this.only = this.only === name ? null : name;
      this.#draw();
    }, { 'aria-pressed': String(this.only === name) });
    const shown = Object.keys(STATUSES).filter((name) => groups.has(name) || name === this.only);
    patch(this.counts, shown.map(filter));
    this.rows.show(this.only ? groups.get(this.only) ?? [] : this.all);
  }

  #links(resource) {
    const [type, name] = resource.name.split('/');
    const logs = link('logs', this.node, { service: resource.name });
    return [
      resource.status !== 'Converged'
        && small('Diff', () => this.#diff(resource), `Diff of ${resource.name}`),
      ' ',
      ['services', 'units'].includes(type)
        && el('a', { href: logs, 'aria-label': `Logs of ${name}` }, 'Logs'),
    ];
  }

  #details(resource) {
    const { name, cfg, dsc, differences } = resource;
    const { origins, stale, onSet } = this;
    const fetched = (what) => el('div', { 'aria-live': 'polite' },
      this.fetched[what].get(name)?.());
    return [
      fetched('diff'),
      el('div', { class: 'state' },
        stateTables({ desired: cfg, actual: dsc, differences, origins, stale, onSet })),
      el('div', { class: 'buttons' },
        small('Compare with the machine', () => this.#diff(resource)),
        small('Graph', () => this.#graph(resource), `Graph of ${name}`)),
      fetched('graph'),
    ];
  }

  async #fetch(what, resource, load) {
    const [kept, loading] = [this.fetched[what], () => muted('Loading…')];
    kept.set(resource.name, loading);
    this.rows.open(resource);
    const draw = await load().catch((error) => () => problem(error));
    if (kept.get(resource.name) === loading) kept.set(resource.name, draw);
    this.rows.draw();
  }

  #diff(resource) {
    const names = [resource.name, `${resource.name.split('/')[0]}/*`];
    return this.#fetch('diff', resource, async () => {
      const [report, at] = [await compare(this.node), clock(Date.now())];
      const items = report.items.filter((it) => names.includes(it.resource));
      return () => [
        ...(items.length > 0 ? items.flatMap(difference) : [el('p', {}, 'No differences.')]),
        ...estimates(report), muted(`Compared at ${at}.`),
      ];
    });
  }

  #graph(resource) {
    return this.#fetch('graph', resource, async () => {
      const picture = await graph(this.node);
      return () => picture.draw(resource.name);
    });
  }
}

/** The resources that a profile declares. */
export class ProfileResources {
  constructor() {
    const keys = ({ cfg }) => [...cfg.keys()].map((path) => path.split('/').slice(4).join('/'));
    this.rows = new Rows({
      caption: 'Resources of the profile', noun: 'resource', placeholder: 'Name or value…',
      columns: { Settings: (it) => keys(it).join(', ') },
      details: ({ cfg }) => el('div', { class: 'state' }, stateTables({
        desired: cfg, actual: new Map(), differences: [], hasActual: false, onSet: this.onSet,
      })),
    });
    this.element = this.rows.element;
  }

  /** Shows the `resources` of `divide`. */
  show(resources, onSet) {
    this.onSet = onSet;
    const rows = [...resources].map(([name, cfg]) => (
      { key: name, name, cfg, text: searchable(name, [...cfg.values()].map(show)) }));
    this.rows.show(rows.sort((one, other) => byName(one.name, other.name)));
  }
}

// The node view: status, plan, resources, the other paths of its state, tasks, history, events, and
// on demand the mutation graph.

import * as act from './act.js';
import { get } from './api.js';
import { button, card, el, muted, patch, setText } from './dom.js';
import { row } from './events.js';
import { graph } from './graph.js';
import { link, remember } from './hash.js';
import { writes } from './history.js';
import { problem } from './notice.js';
import { SLOW_POLL_MS, linkTo, listAll, statuses } from './objects.js';
import { steps } from './plan.js';
import { poll } from './poll.js';
import { divide, ofNode, resourceTypes } from './resource.js';
import { NodeResources } from './resources.js';
import { stateTables } from './state.js';
import { follow } from './stream.js';
import { explanation } from './why.js';
import { ago, count, flatten, standing } from './words.js';

/** Least time between two looks at a node that changes all the time. */
const LOOK_MS = 400;
/** Writes and events that are shown. */
const WRITES = 20;
const EVENTS = 50;
/** Events that are kept to find the errors of resources. */
const KEPT_EVENTS = 1_000;

/** Opens the view. */
export function open(main, place, live) {
  return new NodeView(main, place, live);
}

class NodeView {
  constructor(main, { name, params }, live) {
    Object.assign(this, { name, live, dirty: true, recent: [] });
    this.title = el('h1', { tabindex: '-1' }, name);
    this.badges = el('div', { class: 'badges' });
    this.labels = el('p', { class: 'muted labels' });
    this.buttons = el('div', { class: 'buttons' });
    this.problem = el('div');
    this.why = el('div', {}, muted('Loading…'));
    this.plan = el('div', { class: 'tall', tabindex: '0', role: 'group', 'aria-label': 'Steps' });
    this.resources = new NodeResources(name, {
      search: params.get('q') ?? '', onSearch: (q) => remember('node', name, { q }),
      onSet: (field) => act.set(this.#nodes(), field),
    });
    const tasks = el('div');
    this.state = el('div', { class: 'state' });
    this.graph = el('div', {}, muted('Loading…'));
    this.drawing = el('details', { ontoggle: () => this.#graph() },
      el('summary', {}, 'Show the graph'), this.graph);
    this.history = el('div');
    this.events = el('ol', { class: 'events', tabindex: '0', 'aria-label': 'Events of this node, newest first' });
    this.only = el('input', { type: 'checkbox', onchange: () => this.#state() });
    main.append(
      el('p', { class: 'crumbs' }, el('a', { href: link('fleet') }, 'Fleet'), ' / ', name),
      el('header', { class: 'head' }, this.title, this.badges, this.buttons, this.labels),
      this.problem,
      this.cards = el('div', { class: 'columns' },
        card('Status', this.why), card('Plan', this.plan),
        el('div', { class: 'wide' }, card('Resources', this.resources.element)),
        el('div', { class: 'wide' }, card('Other state',
          el('label', { class: 'tick' }, this.only, ' Differences only'), this.state)),
        card('History', this.history), card('Events', this.events),
        el('div', { class: 'wide' }, card('Tasks', tasks)),
        el('div', { class: 'wide' }, card('Mutation graph', this.drawing))));
    this.stop = follow({ object: `node/${name}`, limit: KEPT_EVENTS },
      (events) => this.#happened(events));
    poll(tasks, () => this.#tasks(), SLOW_POLL_MS);
    this.#look();
    this.ticking = setInterval(() => this.#ages(), 1_000);
  }

  /** Looks at the node again; once at a time, and not too often. */
  async #look() {
    if (this.looking || this.closed) {
      this.dirty = true;
      return;
    }
    this.looking = true;
    this.dirty = false;
    try {
      await this.#ask();
      this.problem.replaceChildren();
      this.cards.hidden = false;
    } catch (error) {
      if (error.status === 404) this.#gone(error);
      else this.problem.replaceChildren(problem(error, () => this.#look()));
    }
    this.again = setTimeout(() => {
      this.looking = false;
      if (this.dirty) this.#look();
    }, LOOK_MS);
  }

  async #ask() {
    const path = `/v1/nodes/${encodeURIComponent(this.name)}`;
    const [object, why, types] = await Promise.all([
      get(`${path}?view=effective&consistency=stale`), get(`${path}/why?consistency=stale`),
      this.types ?? resourceTypes()]);
    if (this.closed) return;
    Object.assign(this, { object, explained: why, types });
    if (this.revision !== object.revision) {
      const history = await get(`${path}/history?limit=${WRITES}&consistency=stale`).catch((error) => ({ error }));
      if (this.closed) return;
      this.revision = object.revision;
      this.#history(history);
    }
    this.#head();
    patch(this.why, [explanation(why)]);
    patch(this.plan, [steps(why.plan)]);
    this.#state();
    await this.#graph();
  }

  /** The graph has a part for each resource, so it is fetched only while it is open. */
  async #graph() {
    if (!this.drawing.open) return;
    const picture = await graph(this.name).catch((error) => ({ draw: () => problem(error) }));
    if (picture.text && this.picture === picture.text) return;
    this.picture = picture.text;
    this.graph.replaceChildren(picture.draw());
  }

  #gone(error) {
    this.cards.hidden = true;
    this.buttons.replaceChildren();
    this.badges.replaceChildren();
    this.problem.replaceChildren(problem(error), el('p', {}, el('a', { href: link('fleet') }, 'Back to the fleet')));
  }

  #head() {
    const { object } = this;
    const phase = standing({ phase: object.status?.phase, link: object.dsc?.link, frozen: object.frozen });
    this.badges.replaceChildren(
      el('span', { class: 'phase', 'data-phase': phase }, phase),
      object.dsc?.link ? el('span', { class: `badge ${object.dsc.link === 'UP' ? 'good' : 'bad'}` }, `link ${object.dsc.link}`) : '',
      object.deleting ? el('span', { class: 'badge bad' }, 'being deleted') : '');
    const labels = Object.entries(object.labels).map(([label, value]) => `${label}=${value}`).join('  ');
    setText(this.labels, [labels, `revision ${count(object.revision)}`, object.owner && `owned by ${object.owner}`].filter(Boolean).join(' · '));
    if (this.buttons.children.length === 0) {
      this.thaw = button('Thaw…', () => act.thaw(this.#nodes()));
      this.freeze = button('Freeze…', () => act.freeze(this.#nodes()));
      this.buttons.replaceChildren(
        button('Set…', () => act.set(this.#nodes()), { class: 'main' }), this.freeze, this.thaw,
        button('Retry…', () => act.retry(this.#nodes())),
        button('Logs', () => { location.hash = link('logs', this.name); }));
    }
    this.freeze.hidden = Boolean(object.frozen);
    this.thaw.hidden = !object.frozen;
  }

  #nodes() {
    return [{ name: this.name, frozen: this.object.frozen ?? null }];
  }

  async #tasks() {
    const lists = await Promise.all(['task', 'solo'].map((kind) => listAll(kind, { fields: 'deleting,frozen,owner,status,cfg/host,dsc/check' })));
    const here = lists.flat().filter(({ cfg }) => cfg?.host === this.name);
    return [here.length === 0 ? muted('No tasks run on this node.') : statuses('Tasks', here, { Owner: ({ owner }) => owner && linkTo(owner) })];
  }

  #ages() {
    for (const time of this.why.querySelectorAll('time')) setText(time, ago(time.dateTime));
  }

  #state() {
    const { object, explained: why, types, recent: events } = this;
    if (!object) return;
    const [desired, actual] = [object.state, object.dsc].map((it) => divide(flatten(it), types));
    this.resources.show(ofNode({ object, why, events, types, desired, actual }), object);
    // What a node still reports of an undeclared resource has no row, so it is shown here.
    const undeclared = [...actual.resources].filter(([name]) => !desired.resources.has(name));
    patch(this.state, stateTables({
      desired: desired.rest, actual: new Map([actual.rest, ...undeclared.map(([, it]) => it)]
        .flatMap((paths) => [...paths])),
      differences: why.differences, stale: object.stale ?? [], origins: object.origins,
      onlyDifferences: this.only.checked, isFolded: true,
      onSet: (field) => act.set(this.#nodes(), field),
    }));
  }

  #history({ items, error }) {
    this.history.replaceChildren(error ? problem(error) : writes(items));
  }

  #happened(events) {
    this.events.prepend(...events.slice(-EVENTS).reverse().map((event) => row(event, false)));
    while (this.events.children.length > EVENTS) this.events.lastChild.remove();
    this.recent = [...this.recent, ...events].slice(-KEPT_EVENTS);
    if (events.some(({ kind }) => kind === 'attemptFailed')) this.#state();
  }

  /** Takes the search from the address. */
  place({ params }) {
    this.resources.rows.find(params.get('q') ?? '');
  }

  /** A frame with changes: the node is looked at again where it is among them. */
  frame({ changed }) {
    for (const node of changed) {
      if (node.name !== this.name) continue;
      this.dirty = true;
      if (!this.looking) this.#look();
      return;
    }
  }

  /** After a lost connection everything may have changed. */
  connection(state) {
    if (state === 'live') this.#look();
  }

  close() {
    this.closed = true;
    clearTimeout(this.again);
    clearInterval(this.ticking);
    this.stop();
  }
}

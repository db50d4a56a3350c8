// The view of one object that is not a node: status, state, history, events, and the cards of its kind.

import * as act from './act.js';
import { get, query } from './api.js';
import { button, card, el, muted } from './dom.js';
import { row as eventRow } from './events.js';
import { link } from './hash.js';
import { writes } from './history.js';
import { byObject, objects as kubernetesObjects } from './manifest.js';
import { warnings } from './notice.js';
import { linkTo, loadCard, pathOf, phase } from './objects.js';
import { poll } from './poll.js';
import { stateTables } from './state.js';
import { explanation } from './why.js';
import { bare, count, flatten } from './words.js';

/** Writes and events that are shown. */
const WRITES = 10;
const EVENTS = 25;
/** Paths of Cfg that Kraken sets, not users. */
const DERIVED = /^\/(specDigest|specRevision|target|placed|tries|healing|retained|onceDone|tag|destroys|keepsDrift|rollout|engine)(\/|$)/;
/** Kinds that only hold settings, and so have no phase, actual state or events. */
const SETTINGS = new Set(['profile', 'image', 'policy']);

/**
 * Shows the object `named`. `parent` is the name and title of the view that lists it, and
 * `cards(object, refresh)` returns the cards of its kind. `resources(cfg, onSet)` may take
 * paths out of the table of the state: it returns their `card` and the `rest`.
 */
export function detail(main, named, { parent: [view, title], cards, resources, pauseMs }) {
  const [kind, ...rest] = named.split('/');
  const path = `${pathOf(kind, rest.at(-2))}/${encodeURIComponent(rest.at(-1))}`;
  const hasStatus = !SETTINGS.has(kind);
  const history = historyOf(path);
  main.append(el('p', { class: 'crumbs' }, el('a', { href: link(view) }, title), ' / ', bare(named)));
  return poll(main, async (refresh) => {
    const [object, why] = await Promise.all([path, `${path}/why`].map((at) => get(`${at}?consistency=stale`)));
    // An image never changes, and an owner overwrites changes to the objects that it owns.
    const onSet = kind !== 'image' && !object.owner && ((field) => act.setObject({ named, path, object, onWritten: refresh }, field));
    const hasManifest = ['application', 'placement'].includes(kind) && Array.isArray(object.cfg?.manifest);
    const [own, changes, events] = await Promise.all([
      cards(object, refresh), loadCard('History', () => history(object)), hasStatus && loadCard('Events', () => eventsOf(path))]);
    const divided = await resources?.(flatten(object.cfg), onSet);
    const cfg = [...divided?.rest ?? flatten(object.cfg)]
      .filter(([at]) => !(hasManifest && at === '/manifest'));
    const state = stateTables({
      desired: new Map(cfg.filter(([at]) => !DERIVED.test(at))),
      derived: new Map(cfg.filter(([at]) => DERIVED.test(at))),
      actual: new Map([...flatten(object.dsc)].filter(([at]) => !DERIVED.test(at))),
      differences: why.differences, stale: object.stale ?? [], hasActual: hasStatus, onSet,
    });
    return [
      head(object, named, hasStatus, onSet),
      hasStatus ? card('Status', explanation(why)) : el('div', { hidden: !why.warnings?.length }, warnings(why)),
      own,
      divided?.card,
      hasManifest && kubernetesObjects(object),
      card(hasStatus ? 'State' : 'Settings', el('div', { class: 'state' }, state)),
      events ? el('div', { class: 'columns' }, changes, events) : changes,
    ];
  }, pauseMs);
}

function head(object, named, hasStatus, onSet) {
  const labels = Object.entries(object.labels ?? {}).map(([label, value]) => `${label}=${value}`).join('  ');
  return el('header', { class: 'head' },
    el('h1', {}, `${object.kind} ${bare(named)}`),
    el('div', { class: 'badges' }, hasStatus && phase(object), object.deleting && el('span', { class: 'badge bad' }, 'being deleted')),
    onSet && el('div', { class: 'buttons' },
      button('Set…', () => onSet({}), { class: 'main' }),
      object.kind === 'group' && button('Scale…', () => onSet({ path: '/size', value: String(object.cfg?.size ?? '') }))),
    el('p', { class: 'muted labels' }, labels && `${labels} · `, `revision ${count(object.revision)}`,
      ...(object.owner ? [' · owned by ', linkTo(object.owner, object.owner)] : [])));
}

/** Writes can be large, so they are read once for each revision. */
function historyOf(path) {
  let cached = {};
  return async ({ uid, revision }) => {
    if (cached.uid !== uid || cached.revision !== revision) {
      const { items } = await get(`${path}/history${query({ limit: WRITES, consistency: 'stale' })}`);
      const shown = items.map((item) => ({ ...item, cfg: item.cfg.filter((change) => !DERIVED.test(change.path)).flatMap(byObject) }));
      const byUsers = shown.filter(({ change, cfg, labels, also }) => change !== 'changed' || cfg.length + labels.length + also.length > 0);
      cached = { uid, revision, items: byUsers.length > 0 ? byUsers : items };
    }
    return writes(cached.items);
  };
}

async function eventsOf(path) {
  const { items } = await get(`${path}/events`);
  if (items.length === 0) return muted('No events yet.');
  return el('ol', { class: 'events', tabindex: '0', 'aria-label': 'Events, newest first' }, items.slice(-EVENTS).toReversed().map((event) => eventRow(event, false)));
}

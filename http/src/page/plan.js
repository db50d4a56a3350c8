// A plan of the server in words: what would change, what would then be done, and what would hold it.

import { el } from './dom.js';
import { fold } from './nodeset.js';
import { bare, count, duration, many, show } from './words.js';

/** Groups of nodes with the same plan that are shown one by one. */
const GROUPS_MAX = 20;
/** Steps of one plan that a dialog shows. */
const STEPS_MAX = 10;

/** What a write would do. */
export function plan({ objects, outlook, revision }) {
  if (objects.length === 0) return el('p', {}, el('strong', {}, 'Nothing would change: '), 'this is already the desired state.');
  const groups = new Map();
  for (const object of objects) {
    const key = JSON.stringify([object.change, object.cfg, object.plan.moves, object.plan.steps, object.plan.blocked.map(({ text }) => text), object.held ?? null]);
    if (!groups.has(key)) groups.set(key, []);
    groups.get(key).push(object);
  }
  const shown = [...groups.values()].slice(0, GROUPS_MAX).map(group);
  const rest = groups.size - shown.length;
  const isNode = objects.map(({ object }) => object.startsWith('node/'));
  return el('section', { 'aria-label': 'Plan' },
    el('h3', {}, `Plan from revision ${count(revision)}: ${many(objects.length, isNode.every(Boolean) ? 'node' : 'object')} would change`),
    shown,
    rest > 0 && el('p', { class: 'muted' }, `and ${many(rest, 'other plan')}`),
    isNode.includes(true) && el('p', { class: 'outlook' }, foresee(outlook)));
}

/** What nodes would do after a write, without its changes of Cfg. */
export function effects({ objects, outlook }) {
  const nodes = objects.filter(({ object }) => object.startsWith('node/'));
  const keyOf = ({ plan: { moves, steps: all, blocked }, held }) => JSON.stringify([
    moves, all.map(({ step }) => step), blocked.map(({ text }) => text), held]);
  const groups = [...Map.groupBy(nodes, keyOf).values()];
  const withoutCfg = (some) => group(some.map((object) => ({ ...object, cfg: [] })));
  const rest = groups.length - GROUPS_MAX;
  return [
    nodes.length > 0 && el('h3', {}, `Plan for ${many(nodes.length, 'node')}`),
    ...groups.slice(0, GROUPS_MAX).map(withoutCfg),
    rest > 0 && el('p', { class: 'muted' }, `and ${many(rest, 'other plan')}`),
    ...(outlook.sideEffects ?? []).map((text) => el('p', { class: 'warn' }, text)),
    nodes.length > 0 && el('p', {}, foresee(outlook)),
  ];
}

/** Next steps for nodes by their plans, and how many more there are. */
export function next(plans, more) {
  const groups = Map.groupBy(plans, (found) => JSON.stringify([found.steps, found.blocked, found.waitsFor]));
  const one = ([first, ...others]) => el('div', { class: 'plan' },
    el('h4', {}, el('code', {}, fold([first, ...others].map(({ object }) => bare(object))))),
    steps(first, STEPS_MAX));
  return el('section', { 'aria-label': 'Next steps' },
    el('h3', {}, 'Next steps'),
    [...groups.values()].map(one),
    more > 0 && el('p', { class: 'muted' }, `and the plans of ${many(more, 'more node')}`));
}

function group(objects) {
  const [first] = objects;
  const names = fold(objects.map(({ object }) => bare(object)));
  return el('div', { class: 'plan' },
    el('h4', {}, el('code', {}, names), objects.length > 1 && el('span', { class: 'muted' }, ` ${many(objects.length, first.object.startsWith('node/') ? 'node' : 'object')}`)),
    el('ul', { class: 'changes' }, first.cfg.map(({ path, from, to }) => el('li', {},
      el('code', {}, path), ' ', el('del', {}, from === null ? 'not set' : show(from)), ' → ', el('ins', {}, to === null ? 'not set' : show(to))))),
    steps(first.plan, STEPS_MAX),
    first.held && el('p', { class: 'warn' }, `Held: ${first.held}`));
}

/** The steps of a plan, and what of its goal cannot be reached. */
export function steps({ steps: all, blocked, waitsFor, moves = [] }, most = Infinity) {
  const one = ({ step, context, disruptive, costMs }) => el('li', {},
    el('code', {}, step), el('span', { class: 'muted' }, ` on ${context}, about ${duration(costMs)}`),
    disruptive && el('span', { class: 'badge bad' }, 'disruptive'));
  return el('div', {},
    all.length > 0 ? el('ol', { class: 'steps' }, all.slice(0, most).map(one))
      : blocked.length + moves.length === 0 && el('p', { class: 'muted' }, 'No steps are needed.'),
    all.length > most && el('p', { class: 'muted' }, `and ${many(all.length - most, 'more step')}`),
    moves.length > 0 && el('ul', { class: 'moves' }, moves.map((move) => el('li', {}, move))),
    waitsFor.length > 0 && el('p', {}, `Waits for ${waitsFor.join(', ')}`),
    blocked.length > 0 && el('ul', { class: 'warn' },
      [...new Set(blocked.map(({ text }) => text))].map((text) => el('li', {}, text))));
}

function foresee({ endsAfterMs, waveCount, held, still, pauses, cut }) {
  const idle = endsAfterMs === 0 && still + held > 0;
  const parts = [idle ? 'No steps would run for now' : `Estimated time: ${duration(endsAfterMs)}`];
  if (waveCount > 0) parts.push(`${many(waveCount, 'wave')} of disruptive steps`);
  if (still > 0) parts.push(`no steps for ${many(still, 'object')}`);
  if (held > 0) parts.push(`${many(held, 'node')} would be held back`);
  for (const [policy, times] of Object.entries(pauses)) parts.push(`${policy} pauses ${many(times, 'time')} until you resume it`);
  if (cut) parts.push('the estimate leaves out the last steps');
  return `${parts.join('; ')}.`;
}

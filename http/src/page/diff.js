// Diffs: of the lines of a file, and of the objects that a write changes.

import { el, muted } from './dom.js';
import { byObject } from './manifest.js';
import { fold } from './nodeset.js';
import { bare, many, show } from './words.js';

/** Unchanged lines that are shown around a change. */
const CONTEXT_LINES = 3;
/** Most pairs of lines that are compared. Beyond that, all old lines count as removed. */
const PAIRS_MAX = 1_000_000;
/** Most lines that are shown of one diff. */
const LINES_MAX = 500;
/** Most changed paths, and most groups of objects, that are shown. */
const PATHS_MAX = 50;
const GROUPS_MAX = 20;

const TONES = { '+': 'added', '-': 'removed', '@': 'muted' };

/** The lines of a unified diff, in colour. */
export function unified(lines) {
  const line = (text) => el('span', { class: TONES[text[0]] }, `${text}\n`);
  const rest = lines.length - LINES_MAX;
  return el('pre', { class: 'diff', tabindex: '0' }, lines.slice(0, LINES_MAX).map(line),
    rest > 0 && el('span', { class: 'muted' }, `and ${many(rest, 'more line')}`));
}

/** All lines of two lists, each marked with a space, `-` or `+`. */
function align(old, fresh) {
  const mark = (sign, lines) => lines.map((line) => sign + line);
  if (old.length * fresh.length > PAIRS_MAX) return [...mark('-', old), ...mark('+', fresh)];
  // The length of the longest common subsequence of what follows each pair of lines.
  const common = Array.from({ length: old.length + 1 }, () => new Uint16Array(fresh.length + 1));
  for (let i = old.length - 1; i >= 0; i -= 1) {
    for (let j = fresh.length - 1; j >= 0; j -= 1) {
      const without = Math.max(common[i + 1][j], common[i][j + 1]);
      common[i][j] = old[i] === fresh[j] ? common[i + 1][j + 1] + 1 : without;
    }
  }
  const lines = [];
  let [i, j] = [0, 0];
  while (i < old.length && j < fresh.length) {
    if (old[i] === fresh[j]) {
      lines.push(` ${old[i++]}`);
      j += 1;
    } else if (common[i + 1][j] >= common[i][j + 1]) lines.push(`-${old[i++]}`);
    else lines.push(`+${fresh[j++]}`);
  }
  return [...lines, ...mark('-', old.slice(i)), ...mark('+', fresh.slice(j))];
}

/** The lines of a diff between two strings. Null is a value that is not set. */
export function compare(from, to) {
  const ends = [from, to].every((text) => text === null || text.endsWith('\n'));
  const split = (text) => (text === null ? [] : (ends ? text.slice(0, -1) : text).split('\n'));
  const [old, fresh] = [split(from), split(to)];
  const shorter = Math.min(old.length, fresh.length);
  let [head, tail] = [0, 0];
  while (head < shorter && old[head] === fresh[head]) head += 1;
  while (head + tail < shorter && old.at(-1 - tail) === fresh.at(-1 - tail)) tail += 1;
  const same = (lines) => lines.map((line) => ` ${line}`);
  const all = [
    ...same(old.slice(0, head)),
    ...align(old.slice(head, old.length - tail), fresh.slice(head, fresh.length - tail)),
    ...same(old.slice(old.length - tail)),
  ];
  const isShown = all.map((_, at) => all
    .slice(Math.max(at - CONTEXT_LINES, 0), at + CONTEXT_LINES + 1).some(([sign]) => sign !== ' '));
  return all.flatMap((line, at) => {
    if (isShown[at]) return [line];
    return at === 0 || isShown[at - 1] ? ['@@'] : [];
  });
}

function change({ path, from, to }) {
  const [old, fresh] = [from, to].map((value) => (value === null ? null : show(value)));
  if ([old, fresh].some((text) => text?.includes('\n'))) {
    return el('li', {}, el('code', {}, path), unified(compare(old, fresh)));
  }
  return el('li', {}, el('code', {}, path), ' ',
    old !== null && el('del', {}, old), old !== null && ' → ',
    fresh === null ? el('span', { class: 'muted' }, 'not set') : el('ins', {}, fresh));
}

function group(objects) {
  const [{ object, cfg, labels }] = objects;
  const all = [
    ...cfg.flatMap(byObject),
    ...labels.map(({ label, from, to }) => ({ path: `label ${label}`, from, to })),
  ];
  const names = fold(objects.map((it) => bare(it.object)));
  return el('div', {},
    el('p', {}, el('strong', {}, `${object.split('/')[0]} ${names}`)),
    el('ul', { class: 'changes' }, all.slice(0, PATHS_MAX).map(change)),
    all.length > PATHS_MAX && muted(`and ${many(all.length - PATHS_MAX, 'more path')}`));
}

/** The objects whose values or labels change, nodes last, without the paths that Kraken records. */
export function edited(objects) {
  const isNode = ({ object }) => object.startsWith('node/');
  const isOwn = ({ path }) => !path.startsWith('/effective/');
  return objects
    .map(({ object, cfg = [], labels = [] }) => ({ object, cfg: cfg.filter(isOwn), labels }))
    .filter(({ cfg, labels }) => cfg.length + labels.length > 0)
    .sort((one, other) => isNode(one) - isNode(other));
}

/** What a write changes in the Cfg and labels of objects. Equal changes are shown once. */
export function changes(objects) {
  const changed = edited(objects);
  if (changed.length === 0) return muted('It changes no value or label that you can read.');
  const keyOf = ({ object, cfg, labels }) => JSON.stringify([object.split('/')[0], cfg, labels]);
  const groups = [...Map.groupBy(changed, keyOf).values()];
  return el('div', { class: 'changed', tabindex: '0', role: 'group', 'aria-label': 'Changes' },
    groups.slice(0, GROUPS_MAX).map(group),
    groups.length > GROUPS_MAX && muted(`and ${many(groups.length - GROUPS_MAX, 'other change')}`));
}

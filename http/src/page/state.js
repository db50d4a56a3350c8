// The desired state of an object next to its actual state.

import { button, el, muted, table } from './dom.js';
import { linkTo } from './objects.js';
import { count, many, show, typed } from './words.js';

/** Characters of a value that are shown before it is expanded. */
const VALUE_CHARS_MAX = 200;

const absent = (text = '—') => el('span', { class: 'muted' }, text);

function value(of) {
  const text = show(of);
  if (text.length <= VALUE_CHARS_MAX) return text;
  return el('details', {}, el('summary', {}, `${text.slice(0, VALUE_CHARS_MAX)}… (${count(text.length)} characters)`), text);
}

/**
 * The tables of a state. `desired`, `actual` and `derived` (values that Kraken sets) map paths to
 * values. `onSet({path, value})` is called to edit one; without it they are read-only. With
 * `isFolded`, paths that have only an actual state start closed even if there are no others.
 */
export function stateTables({
  desired, actual, derived = new Map(), differences, stale = [], origins = {}, onlyDifferences,
  hasActual = true, isFolded, onSet,
}) {
  const differing = new Set(differences.map(({ path }) => path));
  const paths = [...new Set([...desired.keys(), ...actual.keys()])].sort().filter((path) => !onlyDifferences || differing.has(path));
  const none = onlyDifferences ? 'None of these paths differs.' : 'There are no paths to show.';
  if (paths.length === 0) return [muted(none)];
  const code = (path) => el('code', {}, path);
  const wanted = (path) => (desired.has(path)
    ? el('div', {}, value(desired.get(path)), origins[path]?.startsWith('profile/') && el('span', { class: 'muted' }, ' from ', linkTo(origins[path], origins[path])))
    : absent());
  const observed = (path) => el('div', {}, actual.has(path) ? value(actual.get(path)) : absent(differing.has(path) ? 'unknown' : '—'), ' ',
    differing.has(path) ? el('span', { class: 'badge bad' }, 'differs') : stale.includes(path) && el('span', { class: 'badge' }, 'stale'));
  const edit = (path) => (onSet && desired.has(path)
    ? button('Set…', () => onSet({ path, value: typed(desired.get(path)) }), { class: 'quiet small', 'aria-label': `Set ${path}` }) : '');
  const [main, facts] = [true, false].map((is) => paths.filter((path) => (desired.has(path) || differing.has(path)) === is));
  const columns = [['Path', code], ['Desired (Cfg)', wanted], hasActual && ['Actual (Dsc)', observed], ['', edit]].filter(Boolean);
  return [
    el('div', {}, main.length > 0 && table('Desired and actual state', columns.map(([head]) => head), main.map((path) => columns.map(([, cell]) => cell(path))))),
    facts.length > 0 && el('details', { open: main.length === 0 && !isFolded },
      el('summary', {}, `${many(facts.length, 'path')} with actual state only`),
      table('Actual state only', ['Path', 'Actual (Dsc)'], facts.map((path) => [code(path), observed(path)]))),
    derived.size > 0 && el('details', {}, el('summary', {}, `${many(derived.size, 'path')} set by Kraken`),
      table('Set by Kraken', ['Path', 'Value'], [...derived].map(([path, of]) => [code(path), value(of)]))),
  ].filter(Boolean);
}

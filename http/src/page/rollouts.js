// The rollouts view: the latest rollout of each policy, with its writes, the verdicts of its nodes,
// and buttons to pause, resume, retry and undo it.

import { confirm } from './act.js';
import { get, Problem, send } from './api.js';
import { detail } from './detail.js';
import { changes } from './diff.js';
import { button, el, muted, pairs } from './dom.js';
import { expand } from './nodeset.js';
import { problem } from './notice.js';
import { empty, linkTo, listAll, nodesLink, pathOf, records } from './objects.js';
import { poll } from './poll.js';
import { undo } from './undo.js';
import { ago, count, many } from './words.js';

const EXAMPLE = 'kind: policy\nname: web\ncfg:\n  selector: role=web\n  scope: all\n  canary: 1 pause';

/** The colour and the meaning of each state. */
const STATES = {
  Running: ['busy', 'Nodes are getting the change.'],
  Baking: ['busy', 'A stage has converged. The next one starts after its wait time.'],
  Paused: ['cold', 'No more nodes get the change until you resume the rollout.'],
  Scheduled: ['', 'The rollout waits for one of the time windows of the policy.'],
  Stopped: ['bad', 'Too many nodes have failed. Apply a correction, undo the change, or retry it.'],
  Done: ['good', 'All connected nodes have the change.'],
  Active: ['', 'Disruptive changes are rolled out in stages.'],
};
/** Below feature level 4, only its Cfg shows the rollout of a policy with the default scope. */
const DISRUPTIVE = { PAUSED: 'Paused', BAKING: 'Baking' };

/** The colour of each result of a write. */
const RESULTS = { Open: 'busy', Done: 'good', Failing: 'bad', Reverted: 'bad' };
/** The results of writes that are under way. */
const UNFINISHED = new Set(['Open', 'Failing', 'Reverted']);
/** Most unfinished writes whose diffs are shown without a click, and most distinct errors. */
const DIFFS_MAX = 3;
const ERRORS_MAX = 10;

/** The rollouts of those policies that have stages or scope all. */
async function rolloutsOf(policies) {
  const { items } = await get('/v1/rollouts');
  return policies.flatMap(({ name, cfg = {} }) => {
    const nodes = items.find(({ policy }) => policy === name);
    return nodes || cfg.canary ? [{ name, cfg, nodes, state: nodes?.state ?? DISRUPTIVE[cfg.rollout?.state] ?? 'Active' }] : [];
  });
}

/** A dialog may have been open for long: it acts only on the rollout that it was opened for. */
async function requireUnchanged({ policy, state, revision }, refresh) {
  const now = (await get('/v1/rollouts')).items.find((it) => it.policy === policy);
  if (now?.state === state && now.revision === revision) return;
  refresh();
  throw new Problem(409, 'conflict', 'Nothing was done, because the rollout has changed. Close this dialog and review it.');
}

function control({ name, cfg, nodes, state }, refresh) {
  const resumes = state === 'Paused';
  if (!resumes && (!nodes || ['Done', 'Stopped'].includes(state))) return null;
  const verb = resumes ? 'Resume' : 'Pause';
  const policy = encodeURIComponent(name);
  return button(`${verb}…`, () => confirm({
    title: `${verb} the rollout of policy ${name}`, verb,
    tells: resumes ? 'The rollout continues with the nodes that are waiting.' : 'No more nodes get the change until you resume the rollout. Nodes in flight finish.',
    more: nodes?.waiting && el('p', { class: 'targets' }, 'Waiting: ', el('code', {}, nodes.waiting)),
    act: async () => {
      if (nodes && resumes) await requireUnchanged(nodes, refresh);
      if (nodes) await send('POST', `/v1/rollouts/${policy}/${verb.toLowerCase()}`);
      else await send('PATCH', `${pathOf('policy')}/${policy}`, { resume: (cfg.resume ?? 0) + 1 });
      refresh();
      return `${verb}d the rollout of policy ${name}.`;
    },
  }), { class: resumes && 'main', 'aria-label': `${verb} the rollout of policy ${name}` });
}

function retry({ name, nodes, state }, refresh) {
  return state === 'Stopped' && button('Retry…', () => confirm({
    title: `Retry the rollout of policy ${name}`, verb: 'Retry',
    tells: 'The failed nodes try the change again. If it works, the rollout continues.',
    act: async () => {
      await requireUnchanged(nodes, refresh);
      await send('POST', `/v1/rollouts/${encodeURIComponent(name)}/retry`);
      refresh();
      return `Retry requested for the rollout of policy ${name}.`;
    },
  }), { 'aria-label': `Retry the rollout of policy ${name}` });
}

/** The verdict on each node, failures first. */
function verdicts({ updated, inFlight, waiting, skipped, failed }) {
  const sets = [
    ['Updated', updated], ['In flight', inFlight], ['Waiting', waiting], ['Skipped', skipped],
  ].filter(([, set]) => set);
  const names = (set) => (set && expand(set)) || [];
  const done = names(updated).length;
  const total = new Set([...sets.flatMap(([, set]) => names(set)), ...Object.keys(failed)]).size;
  const errors = [...Map.groupBy(Object.keys(failed), (node) => failed[node])];
  const others = errors.slice(ERRORS_MAX).flatMap(([, nodes]) => nodes);
  const failure = ([error, nodes]) => ['Failed', el('span', {},
    nodes.length === 1 ? linkTo(`node/${nodes[0]}`) : nodesLink(nodes), ' ',
    el('span', { class: 'warn' }, error))];
  return [
    total > 0 && ['Progress', el('label', {}, el('progress', { value: done, max: total }),
      ` ${count(done)} of ${count(total)} updated`)],
    ...errors.slice(0, ERRORS_MAX).map(failure),
    others.length > 0 && failure(['with other errors', others]),
    ...sets.map(([title, set]) => [title, nodesLink(set)]),
  ];
}

const pathsOf = ({ paths, morePaths }) => (
  `${paths.join(', ')}${morePaths > 0 ? ` and ${count(morePaths)} more` : ''}`);
const result = (write) => el('span', { class: `badge ${RESULTS[write.result] ?? ''}` },
  write.result);

/** The cards of rollouts. It keeps the diffs that are open, because a write never changes. */
class Cards {
  /** With `isDetailed`, a card lists all writes of its policy. */
  constructor(isDetailed) {
    Object.assign(this, { isDetailed, opened: new Set(), diffs: new Map() });
  }

  async of(policies, refresh) {
    return Promise.all((await rolloutsOf(policies)).map((it) => this.#card(it, refresh)));
  }

  async #card(rollout, refresh) {
    const { name, cfg, nodes, state } = rollout;
    const [tone, meaning] = STATES[state] ?? ['', ''];
    const path = `/v1/rollouts/${encodeURIComponent(name)}/history`;
    const { items: history = [], error } = nodes
      ? await get(path).catch((thrown) => ({ error: thrown })) : {};
    const target = { policy: name, history, onWritten: refresh };
    const unfinished = history.filter((it) => UNFINISHED.has(it.result)).slice(0, DIFFS_MAX);
    const current = unfinished.length > 0 ? unfinished : history.slice(0, 1);
    const hasDiff = (it) => unfinished.includes(it) || this.opened.has(it.revision);
    const shown = history.filter((it) => current.includes(it) || hasDiff(it));
    const diffs = await Promise.all(shown.map((it) => hasDiff(it) && this.#diff(it.revision)));
    const canUndo = nodes && (state !== 'Done' || current.some((it) => it.result !== 'Undone'));
    // The verdicts have the current failures, and a write's first one would repeat them.
    const hasFailures = Object.keys(nodes?.failed ?? {}).length > 0;
    const label = `rollout of policy ${name}`;
    return el('section', {
      class: 'card rollout', 'aria-label': `Rollout of policy ${name}`, 'data-state': state,
    },
    el('div', { class: 'head' },
      el('h2', {}, this.isDetailed ? 'Rollout' : linkTo(`policy/${name}`)),
      el('span', { class: `badge ${tone}` }, state),
      el('div', { class: 'buttons' }, control(rollout, refresh), retry(rollout, refresh),
        canUndo && button('Undo…', () => undo(target), {
          class: state === 'Stopped' && 'main', 'aria-label': `Undo the ${label}`,
        }))),
    muted(meaning),
    pairs([
      ['Selector', cfg.selector ? el('code', {}, cfg.selector) : 'all'],
      cfg.canary && ['Stages', String(cfg.canary)],
      nodes?.reason && ['Reason', nodes.reason],
      ...(nodes ? verdicts(nodes) : [cfg.rollout?.base && ['Revision', count(cfg.rollout.base)]]),
    ]),
    error && problem(error),
    el('div', {}, shown.map((it, index) => this.#write(
      hasFailures ? { ...it, failure: null } : it, diffs[index], refresh))),
    this.isDetailed && history.length > 0 && this.#history(target, unfinished));
  }

  /** The changes of a write, or why they cannot be shown. */
  async #diff(revision) {
    if (!this.diffs.has(revision)) {
      const reply = await get(`/v1/revisions/${revision}`).catch((error) => ({ error }));
      const { status } = reply.error ?? {};
      // A member that is unreachable or busy is asked again at the next poll.
      if (status === 0 || status === 429 || status >= 500) return problem(reply.error);
      this.diffs.set(revision, reply.error
        ? muted(`The diff is not available: ${reply.error.message}`) : changes(reply.objects));
    }
    return this.diffs.get(revision).cloneNode(true);
  }

  #toggle({ revision }, refresh) {
    const isOpen = this.opened.has(revision);
    const text = isOpen ? 'Hide diff' : 'Diff';
    return button(text, () => {
      this.opened[isOpen ? 'delete' : 'add'](revision);
      refresh();
    }, { class: 'small', 'aria-label': `${text} of revision ${revision}` });
  }

  #write(write, diff, refresh) {
    const { revision, author, at, note, nodes, failure } = write;
    return el('div', { class: 'write' },
      el('h3', {}, `Revision ${count(revision)} by ${author} `, result(write)),
      el('p', { class: 'muted' }, el('time', { datetime: at, title: at }, ago(at)),
        ` · ${many(nodes, 'node')} · ${pathsOf(write)} `,
        (!diff || this.opened.has(revision)) && this.#toggle(write, refresh)),
      note && el('p', { class: 'note' }, note),
      failure && el('p', {}, 'First failure: ', el('span', { class: 'warn' }, failure)),
      diff);
  }

  #history(target, withDiffs) {
    const { history, onWritten: refresh } = target;
    const canUndo = (it) => UNFINISHED.has(it.result)
      || (it === history[0] && it.result === 'Done');
    const undoOne = ({ revision }) => button('Undo…', () => undo({ ...target, revision }), {
      class: 'small', 'aria-label': `Undo revision ${revision}`,
    });
    return el('div', { class: 'write' }, el('h3', {}, 'Writes'),
      records('Writes of this policy, newest first', history, {
        Revision: ({ revision }) => count(revision), Written: ({ at }) => ago(at),
        Author: ({ author }) => author, Nodes: ({ nodes }) => count(nodes), Result: result,
        Changes: pathsOf, Note: ({ note, failure }) => [note, failure].filter(Boolean).join('; '),
        '': (it) => el('div', { class: 'buttons' },
          !withDiffs.includes(it) && this.#toggle(it, refresh), canUndo(it) && undoOne(it)),
      }));
  }
}

/** Opens the view. */
export function open(main, { name }) {
  const rollouts = new Cards(Boolean(name));
  if (name) {
    const cards = (policy, refresh) => rollouts.of([policy], refresh);
    return detail(main, `policy/${name}`, { parent: ['rollouts', 'Rollouts'], cards });
  }
  main.append(el('h1', { class: 'unseen' }, 'Rollouts'));
  return poll(main, async (refresh) => {
    const cards = await rollouts.of(await listAll('policy'), refresh);
    const text = 'A policy with stages gives each change to a few nodes first. '
      + 'Apply one with kraken apply -f FILE:';
    return cards.length > 0 ? cards : [empty('No rollouts yet', text, EXAMPLE)];
  });
}

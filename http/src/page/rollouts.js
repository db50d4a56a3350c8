// The rollouts view: the latest rollout of each policy, with buttons to pause and resume it.

import { confirm } from './act.js';
import { get, send } from './api.js';
import { detail } from './detail.js';
import { button, el, muted, pairs } from './dom.js';
import { expand } from './nodeset.js';
import { empty, linkTo, listAll, nodesLink, pathOf } from './objects.js';
import { poll } from './poll.js';
import { count } from './words.js';

const EXAMPLE = 'kind: policy\nname: web\ncfg:\n  selector: role=web\n  scope: all\n  canary: 1 pause';

/** The colour and the meaning of each state. */
const STATES = {
  Running: ['busy', 'Nodes are getting the change.'],
  Baking: ['busy', 'A stage has converged. The next one starts after its wait time.'],
  Paused: ['cold', 'No more nodes get the change until you resume the rollout.'],
  Scheduled: ['', 'The rollout waits for one of the time windows of the policy.'],
  Stopped: ['bad', 'Too many nodes have failed. Fix the change, or revert it with kraken rollout undo.'],
  Done: ['good', 'All connected nodes have the change.'],
  Active: ['', 'Disruptive changes are rolled out in stages.'],
};
/** Below feature level 4, only its Cfg shows the rollout of a policy with the default scope. */
const DISRUPTIVE = { PAUSED: 'Paused', BAKING: 'Baking' };

/** The rollouts of those policies that have stages or scope all. */
async function rolloutsOf(policies) {
  const { items } = await get('/v1/rollouts');
  return policies.flatMap(({ name, cfg = {} }) => {
    const nodes = items.find(({ policy }) => policy === name);
    return nodes || cfg.canary ? [{ name, cfg, nodes, state: nodes?.state ?? DISRUPTIVE[cfg.rollout?.state] ?? 'Active' }] : [];
  });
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
      if (nodes) await send('POST', `/v1/rollouts/${policy}/${verb.toLowerCase()}`);
      else await send('PATCH', `${pathOf('policy')}/${policy}`, { resume: (cfg.resume ?? 0) + 1 });
      refresh();
      return `${verb}d the rollout of policy ${name}.`;
    },
  }), { class: resumes && 'main', 'aria-label': `${verb} the rollout of policy ${name}` });
}

function progress({ updated, inFlight, waiting, skipped, failed, revision }) {
  const sets = [['Updated', updated], ['In flight', inFlight], ['Waiting', waiting], ['Skipped', skipped]].filter(([, set]) => set);
  const names = (set) => (set && expand(set)) || [];
  const [done, total] = [names(updated).length, new Set([...sets.flatMap(([, set]) => names(set)), ...Object.keys(failed)]).size];
  const errors = Map.groupBy(Object.keys(failed), (node) => failed[node]);
  return [
    total > 0 && ['Progress', el('label', {}, el('progress', { value: done, max: total }), ` ${count(done)} of ${count(total)} updated`)],
    ...sets.map(([title, set]) => [title, nodesLink(set)]),
    ...[...errors].map(([error, nodes]) => ['Failed', el('span', {}, nodesLink(nodes), ' ', el('span', { class: 'warn' }, error))]),
    revision > 0 && ['Revision', count(revision)],
  ];
}

function rolloutCard(rollout, refresh, title = linkTo(`policy/${rollout.name}`)) {
  const { name, cfg, nodes, state } = rollout;
  const [tone, meaning] = STATES[state] ?? ['', ''];
  return el('section', { class: 'card rollout', 'aria-label': `Rollout of policy ${name}`, 'data-state': state },
    el('div', { class: 'head' }, el('h2', {}, title), el('span', { class: `badge ${tone}` }, state), el('div', { class: 'buttons' }, control(rollout, refresh))),
    muted(meaning),
    pairs([
      ['Selector', cfg.selector ? el('code', {}, cfg.selector) : 'all'],
      cfg.canary && ['Stages', String(cfg.canary)],
      ...(nodes ? progress(nodes) : [cfg.rollout?.base && ['Revision', count(cfg.rollout.base)]]),
    ]));
}

async function all(refresh) {
  const rollouts = await rolloutsOf(await listAll('policy'));
  if (rollouts.length === 0) return [empty('No rollouts yet', 'A policy with stages gives each change to a few nodes first. Apply one with kraken apply -f FILE:', EXAMPLE)];
  return rollouts.map((rollout) => rolloutCard(rollout, refresh));
}

const cards = async (policy, refresh) => (await rolloutsOf([policy])).map((rollout) => rolloutCard(rollout, refresh, 'Rollout'));

/** Opens the view. */
export function open(main, { name }) {
  if (name) return detail(main, `policy/${name}`, { parent: ['rollouts', 'Rollouts'], cards });
  main.append(el('h1', { class: 'unseen' }, 'Rollouts'));
  return poll(main, all);
}

// The resources in the paths of a node or a profile, each with its status. `kraken describe`
// decides the status by the same rules.

import { get } from './api.js';
import { byName, show } from './words.js';

/** The colour of each status, in the order in which resources are listed. */
export const STATUSES = {
  Failed: 'bad', Drifted: 'cold', Pending: 'busy', Unknown: '', Unmanaged: '', Converged: 'good',
};
const ORDER = Object.keys(STATUSES);

/** The name of the resource type of each module that has one. Every type has the key `after`. */
export async function resourceTypes() {
  const { items } = await get('/v1/modules?consistency=stale');
  return new Map(items.flatMap(({ name, paths }) => {
    const type = paths.map((path) => /^\/([^/]+)\/\*\/after$/.exec(path)?.[1]).find(Boolean);
    return type ? [[name, type]] : [];
  }));
}

/**
 * Divides the paths of a state: `resources` maps names such as `files/motd` to their paths, and
 * `rest` has all others. The paths of a profile start with `root`.
 */
export function divide(state, types, root = '') {
  const [resources, rest, names] = [new Map(), new Map(), new Set(types.values())];
  for (const [path, value] of state) {
    const [, type, name, key] = path.startsWith(root) ? path.slice(root.length).split('/') : [];
    const resource = `${type}/${name}`;
    if (key === undefined || !names.has(type)) rest.set(path, value);
    else resources.set(resource, (resources.get(resource) ?? new Map()).set(path, value));
  }
  return { resources, rest };
}

/** The resource of a text that starts with a step, such as `file/Create(motd)`. */
function resourceOf(step, types) {
  const [, module, name] = /^([^/\s]+)\/\w+\(([^,)]+)/.exec(step ?? '') ?? [];
  return types.has(module) ? `${types.get(module)}/${name}` : null;
}

/** The last error of each resource. The status of a node names only one, and events the others. */
function failures({ status, revision }, events, types) {
  const found = new Map();
  for (const event of events.filter((it) => it.revision === revision)) {
    const resource = resourceOf(event.text, types);
    const error = event.kind === 'attemptFailed' && /^\S+ failed.*?: (.*)/s.exec(event.text)?.[1];
    if (error) found.set(resource, error);
    if (event.kind === 'stepDone') found.delete(resource);
  }
  if (status?.lastError) found.set(resourceOf(status.step, types), status.lastError);
  return found;
}

/** The status of a resource and its reason. `wanted` and `seen` return the value of a key. */
function judge({ wanted, seen, differs, failure }) {
  const [state, isObserved] = [seen('state'), wanted('kraken.observed') === true];
  const isOther = state !== undefined && wanted('state') !== undefined && state !== wanted('state');
  const mismatch = isOther && `state is ${show(state)}, should be ${show(wanted('state'))}`;
  const error = differs && (failure || seen('error'));
  if (error) return ['Failed', error];
  if (!differs && wanted('state') === undefined) {
    return ['Unmanaged', 'it has no effect without a desired state'];
  }
  if (state === undefined && (differs || isObserved)) {
    return ['Unknown', seen('error') || 'the node has not reported it'];
  }
  if (differs && (wanted('kraken.leaving') || wanted('released'))) {
    return ['Pending', 'it has yet to be cleaned up or restored'];
  }
  if (seen('drift') || (isObserved && mismatch)) return ['Drifted', seen('drift') || mismatch];
  if (differs) return ['Pending', mismatch || 'it has earlier settings'];
  return ['Converged', ''];
}

/** Where the values of a resource come from: profiles, or `node`. */
function sourcesOf(paths, origins) {
  const all = new Set([...paths.keys()].map((path) => origins[path]));
  return [...all].filter((origin) => origin && origin !== 'default').sort();
}

/** The resources whose conditions, loops or expressions have no result. They have no paths. */
function unevaluated(paths) {
  const row = (status, name, detail) => ({
    name, status, detail, cfg: new Map(), dsc: new Map(), differences: [], sources: [],
  });
  const [failed, pending] = ['failed', 'pending']
    .map((which) => [paths.get(`/effective/${which}Expressions`) ?? []].flat());
  return [
    ...failed.map((text) => row('Failed', ...text.split(/: (.*)/s))),
    ...pending.map((name) => row('Unknown', name, 'the node has not reported its facts')),
  ];
}

/** The resources of a node, failures first. `desired` and `actual` are results of `divide`. */
export function ofNode({ object, why, events, types, desired, actual }) {
  const failed = failures(object, events, types);
  const differing = divide(why.differences.map((it) => [it.path, it]), types).resources;
  const all = [...desired.resources].map(([name, cfg]) => {
    const dsc = actual.resources.get(name) ?? new Map();
    const [wanted, seen] = [cfg, dsc].map((paths) => (key) => paths.get(`/${name}/${key}`));
    const differences = [...(differing.get(name)?.values() ?? [])];
    const [status, detail] = judge({
      wanted, seen, differs: differences.length > 0, failure: failed.get(name),
    });
    return {
      name, cfg, dsc, differences, status, detail, state: seen('state'),
      isObserved: wanted('kraken.observed') === true, sources: sourcesOf(cfg, object.origins ?? {}),
    };
  });
  all.push(...unevaluated(desired.rest).filter(({ name }) => !desired.resources.has(name)));
  const rank = ({ status }) => ORDER.indexOf(status);
  return all.sort((one, other) => rank(one) - rank(other) || byName(one.name, other.name));
}

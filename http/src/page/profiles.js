// The profiles view: all profiles by priority, or one with the nodes that it selects.

import { detail } from './detail.js';
import { card, el, kept, muted } from './dom.js';
import { SLOW_POLL_MS, empty, linkTo, listAll, loadCard, records, reference, statuses } from './objects.js';
import { poll } from './poll.js';
import { divide, resourceTypes } from './resource.js';
import { ProfileResources } from './resources.js';
import { count } from './words.js';

const EXAMPLE = 'kind: profile\nname: compute\ncfg:\n  selector: role=compute\n  node:\n    packages: {chrony: {}}';

const priority = ({ cfg }) => cfg?.priority ?? 0;

/** The top-level paths that a profile sets, such as `files (2), image`. */
function contents({ cfg }) {
  return Object.entries(cfg?.node ?? {}).map(([key, value]) => (value?.constructor === Object ? `${key} (${Object.keys(value).length})` : key)).join(', ');
}

async function all() {
  const profiles = await listAll('profile');
  if (profiles.length === 0) return [empty('No profiles yet', 'A profile gives desired state to all nodes that match a selector. Apply one with kraken apply -f FILE:', EXAMPLE)];
  return [card('Profiles', records('Profiles, highest priority first', profiles.toSorted((one, other) => priority(other) - priority(one)), {
    Name: (profile) => linkTo(reference(profile)),
    Selector: ({ cfg }) => (cfg?.selector ? el('code', {}, cfg.selector) : 'all nodes'),
    Priority: (profile) => count(priority(profile)),
    Sets: contents,
  }))];
}

function cards({ cfg }) {
  return loadCard('Nodes', async () => {
    const nodes = await listAll('node', { selector: cfg?.selector, fields: 'deleting,frozen,status,dsc/link' });
    return nodes.length > 0 ? statuses('Nodes', nodes) : muted('No node matches the selector.');
  });
}

/** Returns a function that moves the resources of a profile into a card of their own. */
function resourceCard() {
  const table = new ProfileResources();
  const element = kept(card('Resources', table.element));
  let types = null;
  return async (cfg, onSet) => {
    types ??= await resourceTypes();
    const { resources, rest } = divide(cfg, types, '/node');
    table.show(resources, onSet);
    element.hidden = resources.size === 0;
    return { card: element, rest };
  };
}

/** Opens the view. */
export function open(main, { name }) {
  if (name) {
    return detail(main, `profile/${name}`, {
      parent: ['profiles', 'Profiles'], cards, resources: resourceCard(), pauseMs: SLOW_POLL_MS,
    });
  }
  main.append(el('h1', { class: 'unseen' }, 'Profiles'));
  return poll(main, all, SLOW_POLL_MS);
}

// What is told beside the views: how the connection is, and what came of an action. Both are said
// aloud by screen readers.

import { button, el, setText } from './dom.js';
import { byName, url } from './words.js';

/** How long a notice stays. */
const NOTICE_MS = 6_000;

const SAID = {
  connecting: 'Connecting',
  listing: 'Listing nodes',
  live: 'Live',
  stale: 'May be outdated',
  lost: 'Connection lost',
};

/** Whether the connection was lost since the page was last live. */
let wasLost = false;

/** Shows how the connection is; `members` are others that serve this page. */
export function showConnection(state, members, own) {
  const pill = document.getElementById('connection');
  pill.dataset.state = state;
  setText(pill, SAID[state]);
  const banner = document.getElementById('lost');
  if (state === 'lost' && banner.hidden) {
    banner.replaceChildren(
      el('strong', {}, `Lost the connection to ${own || 'this member'}. `),
      'The page shows the last known state and reconnects automatically. ',
      ...others(members, own));
    banner.hidden = false;
    wasLost = true;
  } else if (state === 'stale') {
    banner.hidden = true;
  } else if (state === 'live' && wasLost) {
    banner.hidden = true;
    wasLost = false;
    notice('Reconnected. The page is up to date.');
  }
}

/** Shows that nobody leads, or that somebody does again. */
export function showLeaderless(is) {
  const banner = document.getElementById('leaderless');
  if (is === !banner.hidden) return;
  banner.replaceChildren(
    el('strong', {}, 'The quorum has no leader. '),
    'Writes fail, and this page may be out of date. Nodes keep their last desired state. ',
    el('a', { href: '#/quorum' }, 'Show members'));
  banner.hidden = !is;
}

function others(members, own) {
  const links = [...members].sort((one, other) => byName(one.name, other.name)).filter(({ name, http }) => name !== own && http)
    .map(({ name, http }) => el('a', { href: `${url(http)}/${location.hash}` }, `Switch to ${name}`));
  return links.flatMap((link) => [link, ' ']);
}

/** Tells something once. */
export function notice(text, { bad = false } = {}) {
  const told = el('p', { class: bad ? 'notice bad' : 'notice' }, text);
  document.getElementById('notices').append(told);
  setTimeout(() => told.remove(), NOTICE_MS);
}

/** A problem in the place of what could not be shown. */
export function problem(error, again) {
  const isForbidden = error.status === 403;
  return el('div', { class: 'problem', role: 'alert' },
    el('p', {}, el('strong', {}, isForbidden ? 'Permission denied' : error.message)),
    isForbidden && el('p', {}, error.message),
    ...faults(error),
    error.code && el('p', { class: 'muted' }, 'Code ', el('code', {}, error.code)),
    again && !isForbidden && button('Try again', again));
}

function faults(error) {
  const said = (error.faults ?? []).map(({ object, key, why }) =>
    el('li', {}, [object, key].filter(Boolean).map((text) => el('code', {}, `${text} `)), why));
  return said.length > 0 ? [el('ul', {}, said)] : [];
}

/** The warnings of a reply, one paragraph each. */
export function warnings(reply) {
  return (reply.warnings ?? []).map((text) => el('p', { class: 'warn' }, `Warning: ${text}`));
}

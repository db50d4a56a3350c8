// The rollouts that wait for an operator, as banners on the fleet view.

import { get } from './api.js';
import { el, patch } from './dom.js';
import { expand, fold } from './nodeset.js';
import { SLOW_POLL_MS, linkTo } from './objects.js';
import { many } from './words.js';

/** Most banners, and most characters of the failure in one. */
const BANNERS_MAX = 3;
const FAILURE_CHARS_MAX = 200;

function banner({ policy, state, waiting, failed }) {
  const [first] = Object.values(failed);
  const nodes = Object.keys(failed).filter((node) => failed[node] === first);
  const failure = first && `${fold(nodes)}: ${first}`;
  const held = expand(waiting)?.length;
  return el('p', { class: 'halted', 'data-state': state },
    el('strong', {}, `The rollout of policy ${policy} is ${state.toLowerCase()}. `),
    held > 0 && `${many(held, 'node')} ${held === 1 ? 'is' : 'are'} waiting. `,
    linkTo(`policy/${policy}`, 'Show the rollout'),
    failure && el('span', {},
      failure.length > FAILURE_CHARS_MAX ? `${failure.slice(0, FAILURE_CHARS_MAX)}…` : failure));
}

/** An element that lists stopped and paused rollouts for as long as it is in the document. */
export function halted() {
  const element = el('div', { role: 'status' });
  const refresh = async () => {
    // If the request fails, the last banners stay. The header reports a lost connection.
    const list = await get('/v1/rollouts').catch(() => null);
    if (list) {
      const all = ['Stopped', 'Paused'].flatMap((is) => list.items.filter((it) => it.state === is));
      const rest = all.length - BANNERS_MAX;
      const more = el('a', { href: '#/rollouts' }, `and ${many(rest, 'other rollout')}`);
      patch(element, [
        ...all.slice(0, BANNERS_MAX).map(banner), rest > 0 && el('p', { class: 'halted' }, more),
      ].filter(Boolean));
    }
    later();
  };
  const later = () => setTimeout(() => {
    if (element.isConnected) (document.hidden ? later : refresh)();
  }, SLOW_POLL_MS);
  refresh();
  return element;
}

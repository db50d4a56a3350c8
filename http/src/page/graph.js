// The mutation graph of a node: drawn by the server, put into the page as elements so that it has
// the page's theme and its words can be read and found.

import { getText } from './api.js';
import { el, muted } from './dom.js';

/** Legend. */
const LEGEND = [
  ['here', 'actual state'], ['wanted', 'desired state'], ['done', 'done'], ['inFlight', 'running'],
  ['toDo', 'planned'], ['failure', 'on failure'], ['waits', 'waits for a dependency'],
];

/** Fetches the graph. `draw(resource)` returns the part of one resource, or else all of it. */
export async function graph(node) {
  const text = await getText(`/v1/graph?node=${encodeURIComponent(node)}&format=svg`);
  return { text, draw: (resource) => drawn(text, resource) };
}

/** Keeps only the frames of one resource. A frame is followed by its title and its content. */
function crop(svg, resource) {
  let [isKept, top, bottom] = [false, Infinity, 0];
  const kept = [...svg.children].filter((child) => {
    if (child.matches('.frame')) {
      isKept = child.nextElementSibling.textContent.includes(`/${resource}/`);
      const [y, height] = ['y', 'height'].map((name) => Number(child.getAttribute(name)));
      if (isKept) [top, bottom] = [Math.min(top, y - 1), y + height + 1];
    }
    return isKept;
  });
  svg.replaceChildren(...kept);
  if (kept.length === 0) return;
  svg.setAttribute('height', bottom - top);
  svg.setAttribute('viewBox', `0 ${top} ${svg.getAttribute('width')} ${bottom - top}`);
}

function drawn(text, resource) {
  // Its own style is for when it stands alone; here that of the page holds, and its policy allows no other.
  const bare = text.replace(/<style>[^]*?<\/style>/g, '');
  const parsed = new DOMParser().parseFromString(bare, 'image/svg+xml').documentElement;
  if (parsed.nodeName !== 'svg') return el('p', { class: 'muted' }, 'No graph is available.');
  parsed.setAttribute('class', 'graph');
  if (resource) crop(parsed, resource);
  const isEmpty = !parsed.querySelector('.state');
  if (isEmpty) return muted(`No mutations apply to ${resource ?? 'this node'}.`);
  const legend = el('ul', { class: 'graph-legend', 'aria-label': 'Legend' },
    LEGEND.map(([name, tells]) => el('li', {}, el('i', { class: name, 'aria-hidden': 'true' }), tells)));
  return el('div', {}, legend,
    el('div',
      { class: 'scroll tall', tabindex: '0', role: 'group', 'aria-label': 'Mutation graph' },
      document.importNode(parsed, true)));
}

// Who uses the page, and what is shown to somebody who has to log in first.

import { get, send, setCsrf } from './api.js';
import { button, el } from './dom.js';
import { notice } from './notice.js';

/**
 * Asks who this is. Shows how to log in if that is needed.
 * @param {HTMLElement} main where the views are shown
 * @returns {Promise<boolean>} whether the page may go on
 */
export async function identify(main) {
  try {
    const who = await get('/v1/whoami');
    setCsrf(who.csrf);
    if (who.csrf) document.getElementById('theme').before(button(`Log out ${who.subject}`, logOut, { class: 'quiet', id: 'logout' }));
    // A session that ends leads back to the login.
    addEventListener('unauthenticated', () => location.reload(), { once: true });
  } catch (problem) {
    // Any other trouble is told by the views.
    if (problem.status !== 401) return true;
    await showLogin(main);
    return false;
  }
  return true;
}

async function logOut() {
  try {
    await send('DELETE', '/v1/login');
    location.reload();
  } catch (problem) {
    notice(`You are still logged in: ${problem.message}`, { bad: true });
  }
}

/** @param {HTMLElement} main */
async function showLogin(main) {
  const ways = await get('/v1/login').then((list) => list.items, () => []);
  for (const id of ['views', 'connection']) document.getElementById(id).remove();
  main.dataset.view = 'login';
  main.replaceChildren(el('section', { class: 'empty' },
    el('h1', {}, 'Log in'),
    ways.map((way) => el('p', {}, el('a', { href: `/v1/login/oidc/${encodeURIComponent(way.name)}` }, `Log in with ${way.name}`))),
    el('p', {}, ways.length > 0 ? 'Or run ' : 'Run ', el('code', {}, 'kraken login --browser'), ' and open the link that it prints.')));
}

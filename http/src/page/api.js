// Requests to the member that serves this page, and what it answers when it refuses.

/** How long an answer may take. */
const ANSWER_MS_MAX = 20_000;
/** The same for requests that compare or plan for the whole fleet. */
export const FLEET_MS_MAX = 120_000;
const AUTHOR_KEY = 'kraken.author';

/** What writes carry in a browser session. */
let csrf = null;

/** @param {?string} token */
export function setCsrf(token) {
  csrf = token;
}

/** What went wrong, in the server's words where it had any. */
export class Problem extends Error {
  constructor(status, code, detail, faults = []) {
    super(detail);
    this.status = status;
    this.code = code;
    this.faults = faults;
  }
}

/** Who asks, for the record. */
export function author() {
  try {
    return localStorage.getItem(AUTHOR_KEY) ?? '';
  } catch {
    return '';
  }
}

/** Remembers who asks. */
export function setAuthor(name) {
  try {
    localStorage.setItem(AUTHOR_KEY, name);
  } catch {
    // Where nothing may be stored it is asked for again.
  }
}

/** Reads JSON. */
export const get = async (path, timeoutMs = ANSWER_MS_MAX) => (
  await request('GET', path, {}, timeoutMs)).json();

/** Reads a text. */
export const getText = async (path) => (await request('GET', path)).text();

/** Reads lines of JSON as they arrive, until the response ends or `signal` aborts it. */
export async function* stream(path, signal) {
  const reader = (await request('GET', path, { signal })).body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = '';
  for (;;) {
    const { done, value } = await reader.read().catch(() => {
      throw new Problem(0, 'unreachable', 'The connection to this member was lost.');
    });
    if (done) return;
    const lines = (rest + value).split('\n');
    rest = lines.pop();
    for (const line of lines) if (line) yield JSON.parse(line);
  }
}

/** Writes JSON, in somebody's name, once however often it is sent. */
export async function send(method, path, body, timeoutMs = ANSWER_MS_MAX) {
  const headers = {
    'content-type': 'application/json',
    'kraken-author': author().replace(/[^\x21-\x7e ]/g, '') || 'page',
    'kraken-request-id': Array.from(crypto.getRandomValues(new Uint8Array(16)), hex).join(''),
  };
  if (csrf) headers['kraken-csrf'] = csrf;
  const response = await request(method, path, { headers, body: JSON.stringify(body) }, timeoutMs);
  return response.status === 204 ? null : response.json();
}

const hex = (byte) => byte.toString(16).padStart(2, '0');

async function request(method, path, more = {}, timeoutMs = ANSWER_MS_MAX) {
  let response;
  try {
    response = await fetch(path, { method, signal: AbortSignal.timeout(timeoutMs), ...more });
  } catch (error) {
    const late = error.name === 'TimeoutError';
    throw late
      ? new Problem(0, 'no_answer', `This member did not respond within ${timeoutMs / 1000} s.`)
      : new Problem(0, 'unreachable', 'This member cannot be reached.');
  }
  if (response.ok) return response;
  if (response.status === 401) dispatchEvent(new Event('unauthenticated'));
  const told = await response.json().catch(() => ({}));
  throw new Problem(response.status, told.code ?? `http_${response.status}`,
    told.detail ?? told.title ?? response.statusText, told.faults ?? []);
}

/** A query, of what is given. */
export function query(params) {
  const given = Object.entries(params).filter(([, value]) => value !== undefined && value !== null && value !== '');
  return given.length > 0 ? `?${new URLSearchParams(given)}` : '';
}

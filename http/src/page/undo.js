// The dialog that undoes a write of a rollout. It shows the server's plan, and writes only that.

import { authorField, dialog } from './act.js';
import { FLEET_MS_MAX, get, query, send } from './api.js';
import { changes, edited } from './diff.js';
import { button, el, muted } from './dom.js';
import { notice, problem } from './notice.js';
import { effects } from './plan.js';
import { count, many } from './words.js';

/** How often an undo is sent while the revision moves and its plan stays the same. */
const TRIES_MAX = 3;
/** A part of the server's warning about an undo without effect. */
const NOTHING = 'nothing that an undo restores';
const REMINDER = 'If you apply a folder, revert it too, or the next apply brings the change back.';

const sentence = (text) => `${text[0].toUpperCase()}${text.slice(1)}`;

/** What identifies the writes of a rollout. A result is left out unless it is that of an undo. */
const writesOf = (history) => history.map(({ revision, result }) => (
  result === 'Undone' ? `${revision} undone` : revision)).join();

/** What a user confirms: the writes of the rollout, which one is undone, and the values. */
function essence({ plan, history }) {
  return JSON.stringify([writesOf(history), plan.warnings, edited(plan.objects)]);
}

/** A large plan has the inherited values of only its first nodes. */
function unlisted({ objects }) {
  const rest = objects.length - edited(objects).length;
  return rest > 0 && muted(`It also changes ${many(rest, 'object')} whose values are not listed.`);
}

class Undo {
  constructor({ policy, revision, history, onWritten }) {
    Object.assign(this, { policy, revision, onWritten, seen: history });
    this.path = `/v1/rollouts/${encodeURIComponent(policy)}`;
    this.shown = el('div', { class: 'planned', 'aria-live': 'polite' });
    // It is no submit button, so that Enter in the name field does not confirm.
    this.go = button('Undo', () => this.#confirm(), { class: 'main', disabled: true });
    const title = revision ? `revision ${count(revision)}` : 'the rollout';
    this.dialog = dialog(`Undo ${title} of policy ${policy}`,
      el('form', { onsubmit: (event) => event.preventDefault() }, this.shown, authorField(),
        el('div', { class: 'buttons' }, button('Cancel', () => this.dialog.close()), this.go)));
    this.#review();
  }

  #send(params) {
    const path = `${this.path}/undo${query({ revision: this.revision, ...params })}`;
    return send('POST', path, undefined, FLEET_MS_MAX);
  }

  /** The history is read last: a write in between then outdates the plan, and is not missed. */
  async #plan() {
    const plan = await this.#send({ dryRun: 'plan' });
    return { plan, history: (await get(`${this.path}/history`)).items };
  }

  async #review() {
    this.shown.replaceChildren(muted('Planning…'));
    try {
      const planned = await this.#plan();
      const isStale = writesOf(planned.history) !== writesOf(this.seen);
      this.#show(planned, isStale && 'The rollout has changed since the page showed it.');
    } catch (error) {
      this.#fail(error);
    }
  }

  #fail(error) {
    this.go.disabled = true;
    this.shown.replaceChildren(problem(error, () => this.#review()));
  }

  #show(planned, alert) {
    const { plan, history } = planned;
    Object.assign(this, { planned, seen: history });
    const warnings = plan.warnings ?? [];
    // The undo of a secret changes no object, so only a warning says that there is nothing to do.
    const isIdle = plan.objects.length === 0 && warnings.some((text) => text.includes(NOTHING));
    const section = el('section', { 'aria-label': 'Plan', tabindex: '-1' },
      alert && el('p', { class: 'problem', role: 'alert' }, `${alert} Review this plan.`),
      warnings.map((text) => el('p', { class: 'outlook' }, `${sentence(text)}.`)),
      plan.objects.length > 0 && [
        changes(plan.objects), unlisted(plan), ...effects(plan), muted(REMINDER)]);
    this.shown.replaceChildren(section);
    this.go.disabled = isIdle;
    if (!alert) return;
    section.focus({ preventScroll: true });
    this.dialog.scrollTo(0, 0);
  }

  async #confirm() {
    this.go.disabled = true;
    try {
      await this.#write();
    } catch (error) {
      this.#fail(error);
    }
  }

  /** A running rollout moves the revision too, so a plan that is still the same is sent again. */
  async #write() {
    let { planned } = this;
    for (let tries = 1; this.dialog.open; tries += 1) {
      try {
        const { revision, changed } = await this.#send({ expect: planned.plan.revision });
        this.dialog.close();
        notice(`Undone: revision ${count(revision)}, ${many(changed, 'object')} changed.`);
        this.onWritten();
        return;
      } catch (error) {
        if (error.status !== 412) throw error;
      }
      planned = await this.#plan();
      if (essence(planned) !== essence(this.planned)) {
        this.#show(planned, 'Nothing was undone, because the rollout has changed meanwhile.');
        return;
      }
      if (tries === TRIES_MAX) {
        this.#show(planned, 'Nothing was undone, because other writes keep coming first. '
          + 'If the rollout is running, pause it.');
        return;
      }
    }
  }
}

/**
 * Opens the dialog. Without a `revision`, the server chooses the write.
 * `history` is what the page shows of the policy's writes.
 */
export function undo(target) {
  return new Undo(target);
}

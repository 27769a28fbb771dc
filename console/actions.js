// @ts-check
// What the buttons that change the store share: who may use them, and a true report of their outcome.
import { to } from './address.js'
import { Problem } from './api.js'
import { h, say } from './dom.js'
import { messageOf } from './parts.js'
import { poll } from './pulse.js'
import { session } from './session.js'

export const isAdmin = () => session.right === 'admin' && !session.readOnly

/**
 * Says why the user has no buttons for some actions.
 * @param {string} actions Such as `retry or skip`.
 */
export function adminHint(actions) {
  if (session.readOnly) return h('span', { class: 'faint' }, `A read-only server cannot ${actions}`)
  return h('a', { href: to('sign-in', { next: location.hash }) }, `Sign in as admin to ${actions}`)
}

/**
 * Runs an action and says how it ended. A request without an answer may still have been carried out.
 * @param {string} subject Such as `event 8`.
 * @param {string} done Such as `skipped`.
 * @param {() => Promise<string | undefined>} action Returns its outcome, or nothing if the user has cancelled it.
 */
export async function attempt(subject, done, action) {
  try {
    const outcome = await action()
    if (outcome !== undefined) say(outcome)
  } catch (error) {
    const lead =
      error instanceof Problem && error.mayHaveActed
        ? `It is unknown whether ${subject} was ${done}.`
        : `${subject.replace(/^./, (first) => first.toUpperCase())} was not ${done}.`
    say(`${lead} ${messageOf(error)}`)
    // The token may have expired, or lost its permission.
    void poll()
  }
}

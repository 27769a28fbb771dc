// @ts-check
// The user's permissions. The token goes into a cookie that scripts cannot read, and the page keeps no copy.
import { getJson, send } from './api.js'

/** @import { Right } from './api.js' */

export const session = {
  /** @type {Right | null | undefined} `null` if a token is needed, `undefined` until the first reply. */
  right: undefined,
  isSignedIn: false,
  /** Whether the token reads only some events, and nothing about the whole store. */
  isLimited: false,
  /** Whether the server refuses writes, whatever the token allows. */
  readOnly: false,
  /** @type {string | undefined} What the server calls its store. */
  name: undefined,
  /** @type {string | undefined} Why the user is no longer signed in. */
  reason: undefined,
  /** Whether the server now gives another answer, so that the session has to be read again. */
  isOutdated: false,
}

const NO_COOKIE =
  'The session has ended. The browser has dropped its cookie, or the server now has another store.'

let lastAnswer = ''

/** @param {AbortSignal} signal */
export async function readSession(signal) {
  // Scripts cannot read the cookie, so compare the permissions with and without it.
  const [own, anonymous] = await Promise.all([
    getJson('session', signal),
    getJson('session', signal, 'omit').catch(() => ({ right: null })),
  ])
  session.right = own.right
  session.name = own.name
  session.readOnly = own.readOnly === true
  session.isLimited = own.isLimited === true
  const isSignedIn = session.isLimited || own.right !== anonymous.right
  session.reason = own.reason ?? (session.isSignedIn && !isSignedIn ? NO_COOKIE : undefined)
  session.isSignedIn = isSignedIn
  session.isOutdated = false
  lastAnswer = JSON.stringify(own)
}

/**
 * Finds out whether the session has changed. A token can expire or be removed at any time.
 * @param {AbortSignal} signal
 */
export async function checkSession(signal) {
  const answer = JSON.stringify(await getJson('session', signal))
  session.isOutdated = session.right !== undefined && answer !== lastAnswer
}

/** @param {{ token: string } | { code: string }} credential A token, or the code of the server's sign-in link. */
export async function signIn(credential) {
  await send('POST', 'session', credential)
  session.isSignedIn = false
  session.right = undefined
}

export async function signOut() {
  await send('DELETE', 'session')
  session.isSignedIn = false
  session.right = undefined
}

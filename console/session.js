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
}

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
  session.isSignedIn = session.isLimited || own.right !== anonymous.right
}

/** @param {{ token: string } | { code: string }} credential A token, or the code of the server's sign-in link. */
export async function signIn(credential) {
  await send('POST', 'session', credential)
  session.right = undefined
}

export async function signOut() {
  await send('DELETE', 'session')
  session.right = undefined
}

// @ts-check
// Signing in with a token or the server's link, and the button for signing out.
import { go, here, showAgain, to } from '../address.js'
import { fill, h, say } from '../dom.js'
import { visible } from '../format.js'
import { messageOf } from '../parts.js'
import { readSession, session, signIn, signOut } from '../session.js'

/** Why the link did not sign the user in. The form shows it once. */
let linkRefusal = ''

/**
 * Redeems the code in the address, if it is the server's sign-in link. A used link is no failure for a user who is signed in.
 * @param {AbortSignal} signal
 */
export async function signInWithLink(signal) {
  const { path, query } = here()
  const code = query.get('code')
  if (path !== 'sign-in' || code === null) return
  history.replaceState(null, '', to(''))
  await signIn({ code }).catch(async (error) => {
    await readSession(signal)
    if (session.right === null) linkRefusal = messageOf(error)
  })
}

/** @type {import('../parts.js').View} */
export function signInView(query) {
  const input = h('input', {
    id: 'token',
    type: 'password',
    autocomplete: 'current-password',
    required: true,
    autofocus: true,
    'aria-describedby': 'refusal',
  })
  const refusal = h(
    'p',
    { id: 'refusal', class: 'error', role: 'alert' },
    linkRefusal || visible(session.reason ?? ''),
  )
  linkRefusal = ''
  const submit = async (/** @type {Event} */ event) => {
    event.preventDefault()
    fill(refusal)
    try {
      await signIn({ token: input.value.trim() })
    } catch (error) {
      fill(refusal, messageOf(error))
      input.ariaInvalid = 'true'
      input.focus()
      return input.select()
    }
    if (here().path === 'sign-in') go(query.get('next') || to(''))
    else showAgain()
  }
  const reason =
    session.right === null ? 'This store is only shown with a token.' : 'A token lets you do more.'
  const form = h(
    'form',
    { class: 'card sign-in', submit },
    h('h1', { tabindex: -1 }, 'Sign in'),
    h(
      'p',
      {},
      reason,
      ' ',
      h('code', {}, 'tetralog serve'),
      ' prints a link that signs you in, and ',
      h('code', {}, 'tetralog token DIR'),
      ' prints the token that the server has generated. Others are in its token file.',
    ),
    h('div', { class: 'field' }, h('label', { for: 'token' }, 'Token'), input),
    refusal,
    h('button', { class: 'primary' }, 'Sign in'),
  )
  return { title: 'Sign in', top: form, body: undefined }
}

export function signOutButton() {
  const click = () =>
    signOut().then(showAgain, (error) => say(`You are still signed in. ${messageOf(error)}`))
  return h('button', { type: 'button', click }, 'Sign out')
}

// @ts-check
// The form for signing in with a token, and the button for signing out.
import { go, here, showAgain, to } from '../address.js'
import { fill, h, say } from '../dom.js'
import { messageOf } from '../parts.js'
import { session, signIn, signOut } from '../session.js'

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
  const refusal = h('p', { id: 'refusal', class: 'error', role: 'alert' })
  const submit = async (/** @type {Event} */ event) => {
    event.preventDefault()
    fill(refusal)
    try {
      await signIn(input.value.trim())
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
      ' prints an admin token when it starts. Other tokens are in the server’s token file.',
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

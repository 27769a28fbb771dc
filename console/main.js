// @ts-check
// The web console lets operators inspect a store without writing code. It is plain JavaScript without a build step,
// and uses only the server's HTTP API. This file routes each address to its view in views/.
import { here, showAgain, to } from './address.js'
import { isOutage, needsToken } from './api.js'
import { fill, h, part } from './dom.js'
import { visible } from './format.js'
import { noteFormerStore, showNotices } from './notices.js'
import { badge, failure, heading, loading, step } from './parts.js'
import { beat, onBeat, poll, pulse } from './pulse.js'
import { readSession, session } from './session.js'
import { consumers } from './views/consumers.js'
import { deletions } from './views/deletions.js'
import { entity } from './views/entity.js'
import { event } from './views/event.js'
import { events } from './views/events.js'
import { live } from './views/live.js'
import { names } from './views/names.js'
import { overview } from './views/overview.js'
import { signInView, signInWithLink, signOutButton } from './views/sign-in.js'

/** @import { View } from './parts.js' */

/** @type {Map<string, [view: View, section: string]>} */
const VIEWS = new Map([
  ['', [overview, 'overview']],
  ['events', [events, 'events']],
  ['event', [event, 'events']],
  ['deletions', [deletions, 'events']],
  ['entity', [entity, 'names']],
  ['live', [live, 'live']],
  ['entities', [names('entities'), 'names']],
  ['facts', [names('facts'), 'names']],
  ['scopes', [names('scopes'), 'names']],
  ['tags', [names('tags'), 'names']],
  ['consumers', [consumers, 'consumers']],
  ['sign-in', [signInView, '']],
])

/** @type {View} */
const unknown = () => ({
  title: 'No such view',
  top: heading('No such view', 'The address may be incomplete.'),
  body: h('a', { class: 'button', href: to('') }, 'Go to the overview'),
})

/** The sections about the whole store. A limited token sees the list of its events instead. */
const WHOLE_STORE_SECTIONS = ['overview', 'consumers']

const RIGHTS = { read: 'May read', append: 'May append', admin: 'Admin' }

const main = part('main')

let currentView = new AbortController()
let waitsForServer = false
/** @type {string | undefined} The id of the store that the page shows. */
let shownStore

/** @param {boolean} movesFocus False for the first view, where the browser has already placed the focus. */
async function show(movesFocus) {
  currentView.abort()
  currentView = new AbortController()
  const { signal } = currentView
  const focused = main.contains(document.activeElement) ? document.activeElement?.id : undefined
  const body = h('div', { class: 'stack' }, loading())
  waitsForServer = false
  try {
    await signInWithLink(signal)
    if (session.right === undefined || session.isOutdated) {
      fill(main, body)
      await readSession(signal)
      if (session.isLimited) pulse.stats = undefined
    }
    const { path, query } = here()
    // The address stays, so a link from a colleague leads to its view after signing in.
    const [view, section] = session.right === null ? [signInView] : viewAt(path)
    showBar(section)
    showNotices()
    const shown = view(query, signal)
    document.title = [shown.title, visible(session.name ?? ''), 'Tetralog']
      .filter(Boolean)
      .join(' · ')
    fill(main, shown.top, body)
    const title = main.querySelector('h1')
    const staying = () => (focused ? document.getElementById(focused) : null)
    if (movesFocus) {
      scrollTo(0, 0)
      ;(staying() ?? title)?.focus({ preventScroll: true })
    }
    const content = await shown.body
    if (signal.aborted) return
    fill(body, content)
    shownStore ??= pulse.stats?.id
    showNotices()
    const next = staying() ?? main.querySelector('[autofocus]')
    if (document.activeElement === title) next?.focus({ preventScroll: true })
  } catch (error) {
    if (signal.aborted) return
    if (needsToken(error)) await poll()
    if (signal.aborted) return
    waitsForServer = isOutage(error)
    fill(body, failure(error))
  }
}

/** @param {string | null} section */
const isForbidden = (section) => session.isLimited && WHOLE_STORE_SECTIONS.includes(section ?? '')

/**
 * @param {string} path
 * @returns {[view: View, section?: string]}
 */
function viewAt(path) {
  const found = VIEWS.get(path)
  if (found === undefined) return [unknown]
  return isForbidden(found[1]) ? [events, 'events'] : found
}

/** @param {string | undefined} section */
function showBar(section) {
  for (const link of document.querySelectorAll('[data-section]')) {
    const own = link.getAttribute('data-section')
    link.ariaCurrent = own === section ? 'page' : null
    link.toggleAttribute('hidden', isForbidden(own))
  }
  const { right, isSignedIn, isLimited, readOnly, name } = session
  const store = part('store')
  store.title = visible(name ?? '')
  store.textContent = store.title
  if (!right || section === '') return fill(part('session'))
  const action = isSignedIn
    ? signOutButton()
    : step('Sign in', to('sign-in', { next: location.hash }))
  const label = readOnly ? 'Read-only' : RIGHTS[right]
  fill(part('session'), badge(`${label}${isLimited ? ' (limited)' : ''}`, 'plain'), action)
}

/** Shows the view afresh if the server is back, or has another store or session than the view was made for. */
function followServer() {
  const former = shownStore
  shownStore = pulse.stats?.id
  const isOtherStore = former !== undefined && shownStore !== undefined && former !== shownStore
  if (isOtherStore) noteFormerStore(former)
  showNotices()
  if (pulse.error === undefined && (isOtherStore || session.isOutdated || waitsForServer))
    showAgain()
}

/** @param {KeyboardEvent} pressed */
function onKey(pressed) {
  const { key, target, ctrlKey, metaKey, altKey } = pressed
  if (key !== '/' || ctrlKey || metaKey || altKey || target instanceof HTMLInputElement) return
  const field = main.querySelector('[role=search] input')
  if (!(field instanceof HTMLInputElement)) return
  pressed.preventDefault()
  field.focus()
  field.select()
}

part('skip').addEventListener('click', () => main.querySelector('h1')?.focus())
addEventListener('hashchange', () => show(true))
addEventListener('keydown', onKey)
onBeat(followServer)
beat()
show(false)

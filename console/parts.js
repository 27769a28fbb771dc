// @ts-check
// Components that several views share.
import { here, showAgain, to } from './address.js'
import { isDamage, isOutage, Problem } from './api.js'
import { h, say } from './dom.js'
import { visible } from './format.js'

/** @import { Child } from './dom.js' */
/**
 * A view shows its top at once, and its body when that has loaded. The signal aborts when the user navigates away.
 * @typedef {{ title: string, top: Child, body: Child | Promise<Child> }} ViewContent
 * @typedef {(query: URLSearchParams, signal: AbortSignal) => ViewContent} View
 */

/**
 * @param {Child} title
 * @param {Child} [note]
 * @param {Child[]} actions
 */
export function heading(title, note, ...actions) {
  return h(
    'div',
    { class: 'heading' },
    h('div', {}, h('h1', { tabindex: -1 }, title), note !== undefined && h('p', {}, note)),
    actions.length > 0 && h('div', { class: 'actions' }, actions),
  )
}

/**
 * @param {Child} title
 * @param {Child} aside
 * @param {Child[]} content
 */
export function card(title, aside, ...content) {
  const top = h(
    'div',
    { class: 'card-top' },
    h('h2', {}, title),
    h('div', { class: 'actions' }, aside),
  )
  return h('section', { class: 'card' }, top, content)
}

/**
 * @param {string} title
 * @param {Child[]} advice
 */
export function nothing(title, ...advice) {
  return h('div', { class: 'nothing' }, h('p', { class: 'lead' }, title), advice)
}

export function loading() {
  return h('div', { class: 'loading', role: 'status' }, 'Loading…')
}

const DAMAGE_ADVICE =
  'Run “tetralog verify” on the store to learn what is affected, and then repair or restore it.'

/** @param {unknown} error */
export function messageOf(error) {
  const message = visible(error instanceof Error ? error.message : String(error))
  return isDamage(error) ? `${DAMAGE_ADVICE} The server reports: ${message}` : message
}

/** @param {unknown} error */
function leadOf(error) {
  if (isDamage(error)) return 'The store is damaged'
  return isOutage(error) ? 'The server is unavailable' : 'This cannot be shown'
}

/** @param {unknown} error */
export function failure(error) {
  return h(
    'div',
    { class: 'card nothing failure', role: 'alert' },
    h('p', { class: 'lead' }, leadOf(error)),
    h('p', {}, messageOf(error)),
    error instanceof Problem && error.code !== undefined && h('code', {}, error.code),
    h('button', { type: 'button', click: showAgain }, 'Try again'),
  )
}

/**
 * @param {string} text
 * @param {'good' | 'warning' | 'bad' | 'plain'} tone
 */
export function badge(text, tone) {
  return h('span', { class: `badge ${tone}` }, text)
}

/**
 * A link that looks like a button. Without an address it is greyed out.
 * @param {string} text
 * @param {string | false | undefined} address
 * @param {string} [id] Lets the focus stay on it in the next view.
 */
export function step(text, address, id) {
  if (!address) return h('a', { class: 'button', role: 'link', 'aria-disabled': 'true' }, text)
  return h('a', { class: 'button', href: address, id }, text)
}

/**
 * @param {string} text
 * @param {() => string} content
 */
export function copyButton(text, content) {
  const click = () =>
    navigator.clipboard.writeText(content()).then(
      () => say('Copied.'),
      () => say('The browser does not allow copying here.'),
    )
  // Browsers offer the clipboard only to pages that use TLS or are local.
  return isSecureContext && h('button', { type: 'button', click }, text)
}

/**
 * Links a name to its events, and keeps the current view's `asOf`.
 * @param {'entity' | 'fact' | 'scope' | 'tag'} kind
 * @param {string} name
 */
export function nameLink(kind, name) {
  if (name === '') return h('span', { class: 'faint' }, `no ${kind}`)
  const asOf = here().query.get('asOf') ?? undefined
  const href =
    kind === 'entity' ? to('entity', { name, asOf }) : to('events', { [kind]: name, asOf })
  const text = visible(name)
  return h('a', { class: `name ${kind}`, href, title: text.length > 24 && text }, text)
}

/**
 * A position has no separators, so that it can be copied into a command.
 * @param {number} position
 */
export function positionLink(position) {
  const attributes = { class: 'position', href: to('event', { position }) }
  return h('a', { ...attributes, 'aria-label': `Event ${position}` }, String(position))
}

/** @param {number} share From 0 to 1. */
export function meter(share) {
  const bar = h('span')
  bar.style.width = `${Math.min(share, 1) * 100}%`
  return h('span', { class: 'meter', 'aria-hidden': 'true' }, bar)
}

/**
 * @param {string} label
 * @param {string} kind
 * @param {[title: string, kind: string][]} columns
 * @param {HTMLTableSectionElement} rows
 */
export function table(label, kind, columns, rows) {
  const titles = columns.map(([title, name]) => h('th', { scope: 'col', class: name }, title))
  return h('table', { class: kind, 'aria-label': label }, h('thead', {}, h('tr', {}, titles)), rows)
}

/** @param {([term: string, value: Child] | false)[]} rows */
export function terms(rows) {
  const pairs = rows.map((row) => row && h('div', {}, h('dt', {}, row[0]), h('dd', {}, row[1])))
  return h('dl', {}, pairs)
}

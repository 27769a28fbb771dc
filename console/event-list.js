// @ts-check
// Events as rows of a table, and pages of them.
import { changed } from './address.js'
import { getEvents } from './api.js'
import { preview } from './content.js'
import { h } from './dom.js'
import { isEncrypted } from './envelope.js'
import { encryptionMark } from './erasures.js'
import { dayAndTime } from './format.js'
import { badge, nameLink, positionLink, step, table } from './parts.js'

/** @import { StoredEvent } from './api.js' */

const PAGE = 50

/** @param {HTMLTableSectionElement} rows */
export function eventTable(rows) {
  /** @type {[string, string][]} */
  const columns = [
    ['Position', 'at'],
    ['Recorded', 'when'],
    ['Entity', 'who'],
    ['Version', 'nth'],
    ['Fact', 'what'],
    ['Payload', 'preview'],
  ]
  return table('Events', 'events', columns, rows)
}

/** @param {StoredEvent} event */
export function eventRow(event) {
  const link = positionLink(event.position)
  // Keyboard users follow the link. A click anywhere in the row does the same, unless it selects text.
  const click = (/** @type {Event} */ { target }) => {
    const isOnLink = target instanceof Element && target.closest('a') !== null
    if (!isOnLink && getSelection()?.isCollapsed) link.click()
  }
  return h(
    'tr',
    { click },
    h('td', { class: 'at' }, link),
    h('td', { class: 'when' }, recorded(event)),
    h('td', { class: 'who' }, nameLink('entity', event.entity)),
    h('td', { class: 'nth' }, `v${event.version}`),
    h('td', { class: 'what' }, nameLink('fact', event.fact)),
    h('td', { class: 'preview' }, marks(event), preview(event)),
  )
}

/** @param {StoredEvent} event */
export function marks(event) {
  return [
    event.redacted && badge('redacted', 'warning'),
    isEncrypted(event) && encryptionMark(event),
  ]
}

/** @param {StoredEvent} event */
export function recorded({ recordedAt }) {
  const [day, time] = dayAndTime(recordedAt)
  const attributes = { datetime: recordedAt, title: recordedAt }
  return h('time', attributes, h('span', { class: 'faint' }, day), ` ${time}`)
}

/**
 * Reads the page that `before` or `after` in an address names, and makes the links to its neighbours. A page is named by
 * a position and not by a number, so its address shows the same events tomorrow.
 * @param {object} list
 * @param {URLSearchParams} list.filters
 * @param {URLSearchParams} list.query
 * @param {boolean} list.isNewestFirst
 * @param {(place: { before?: number, after?: number }) => string} list.addressOf
 * @param {AbortSignal} signal
 */
export async function readPage({ filters, query, isNewestFirst, addressOf }, signal) {
  const before = query.get('before') ?? undefined
  const after = query.get('after') ?? undefined
  const isBackwards = after === undefined && (before !== undefined || isNewestFirst)
  const asked = changed(filters, { before, after, backwards: isBackwards ? 'true' : undefined })
  const { events, hasMore } = await getEvents(asked, PAGE, signal)
  if (isBackwards) events.reverse()
  const [oldest, newest] = [events.at(0)?.position, events.at(-1)?.position]
  const isPlaced = before !== undefined || after !== undefined
  /** @param {import('./address.js').Values} place */
  const hasAny = async (place) =>
    isPlaced && (await getEvents(changed(filters, place), 0, signal)).hasMore
  const hasOlder =
    oldest !== undefined && (isBackwards ? hasMore : await hasAny({ before: oldest }))
  const hasNewer = newest !== undefined && (isBackwards ? await hasAny({ after: newest }) : hasMore)
  const older = step('Older', hasOlder && addressOf({ before: oldest }), 'older')
  const newer = step('Newer', hasNewer && addressOf({ after: newest }), 'newer')
  const steps = isNewestFirst
    ? [step('Newest', isPlaced && addressOf({})), newer, older]
    : [step('First', isPlaced && addressOf({})), older, newer]
  const pager =
    (isPlaced || hasMore) && h('nav', { class: 'actions pager', 'aria-label': 'Pages' }, steps)
  return { events: isNewestFirst ? events.reverse() : events, pager, isPlaced }
}

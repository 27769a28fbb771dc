// @ts-check
// Events as rows of a table, and pages of them.
import { changed } from './address.js'
import { getEvents } from './api.js'
import { preview } from './content.js'
import { h } from './dom.js'
import { isEncrypted } from './envelope.js'
import { encryptionMark } from './erasures.js'
import { dayAndTime, zoneAt } from './format.js'
import { badge, nameLink, positionLink, step, table } from './parts.js'

/** @import { StoredEvent } from './api.js' */

const PAGE = 50

/** @typedef {Parameters<typeof step>} Step */
/** @typedef {'Recorded' | 'Occurred'} Time Which time of its events a table shows. */

/**
 * @param {HTMLTableSectionElement} rows
 * @param {Time} [time]
 */
export function eventTable(rows, time = 'Recorded') {
  /** @type {[string, string][]} */
  const columns = [
    ['Position', 'at'],
    [time, 'when'],
    ['Entity', 'who'],
    ['Version', 'nth'],
    ['Fact', 'what'],
    ['Payload', 'preview'],
  ]
  return table('Events', 'events', columns, rows)
}

/** @param {StoredEvent} event */
export const eventRow = (event) => rowAt(event, event.recordedAt)

/**
 * A row with the time by the event's own clock, which is what a search by time compares.
 * @param {StoredEvent} event
 */
export const occurredRow = (event) => rowAt(event, event.occurredAt)

/**
 * @param {StoredEvent} event
 * @param {string | undefined} time
 */
function rowAt(event, time) {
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
    h('td', { class: 'when' }, time === undefined ? '–' : timeOf(time)),
    h(
      'td',
      { class: 'who' },
      nameLink('entity', event.entity),
      event.scope !== '' && nameLink('scope', event.scope),
    ),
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

/** @param {string} iso */
export function timeOf(iso) {
  const [day, time] = dayAndTime(iso)
  const faint = (/** @type {string} */ text) => h('span', { class: 'faint' }, text)
  return h('time', { datetime: iso, title: iso }, faint(day), ` ${time} `, faint(zoneAt(iso)))
}

/**
 * Reads the page that `before` or `after` in an address names, and finds the addresses of its neighbours. A page is named
 * by a position and not by a number, so its address shows the same events tomorrow.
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
  /** @type {[Step, Step]} */
  const [older, newer] = [
    ['Older', hasOlder && addressOf({ before: oldest }), 'older'],
    ['Newer', hasNewer && addressOf({ after: newest }), 'newer'],
  ]
  /** @type {Step} */
  const start = [isNewestFirst ? 'Newest' : 'First', isPlaced && addressOf({})]
  const steps = isNewestFirst ? [start, newer, older] : [start, older, newer]
  return {
    events: isNewestFirst ? events.reverse() : events,
    steps: isPlaced || hasMore ? steps : [],
    isPlaced,
  }
}

/** @param {Step[]} steps */
export function pager(steps) {
  const links = steps.map((one) => step(...one))
  return links.length > 0 && h('nav', { class: 'actions pager', 'aria-label': 'Pages' }, links)
}

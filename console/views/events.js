// @ts-check
// The events that match the filters, the newest first.
import { FILTERS, filtersOf, go, LIVE_FILTERS, to } from '../address.js'
import { h } from '../dom.js'
import { eventRow, eventTable, readPage } from '../event-list.js'
import { asOfNotice, filterForm } from '../filter-form.js'
import { heading, nothing, step } from '../parts.js'
import { session } from '../session.js'

/** @type {import('../parts.js').View} */
export function events(query, signal) {
  const filters = filtersOf(query)
  const top = [
    heading(
      'Events',
      'The newest first.',
      positionForm(),
      !session.isLimited && step('Deletions', to('deletions')),
      step('Follow live', to('live', {}, filtersOf(query, LIVE_FILTERS))),
    ),
    filterForm('events', FILTERS, filters, signal),
  ]
  return { title: 'Events', top, body: read(filters, query, signal) }
}

/**
 * @param {URLSearchParams} filters
 * @param {URLSearchParams} query
 * @param {AbortSignal} signal
 */
async function read(filters, query, signal) {
  const addressOf = (/** @type {import('../address.js').Values} */ place) =>
    to('events', place, filters)
  const page = await readPage({ filters, query, isNewestFirst: true, addressOf }, signal)
  const content =
    page.events.length > 0
      ? eventTable(h('tbody', {}, page.events.map(eventRow)))
      : noEvents(page.isPlaced, filters)
  const notice = asOfNotice(filters.get('asOf'), to('events', { asOf: undefined }, filters))
  return [notice, h('div', { class: 'card' }, content), page.pager]
}

/**
 * @param {boolean} isPlaced
 * @param {URLSearchParams} filters
 */
function noEvents(isPlaced, filters) {
  if (isPlaced) return nothing('No events on this page')
  if (String(filters) === '')
    return nothing(
      session.isLimited
        ? 'There are no events that your token may read'
        : 'This store has no events',
    )
  const advice =
    'Names and values have to match in full. In an entity, fact or scope, * stands for any text. Put quotes around a string of digits: zip = "10115".'
  const isOnPayload = [...filters.keys()].some((name) => name.startsWith('payload'))
  return nothing(
    'No event matches',
    h('p', {}, advice),
    isOnPayload && h('p', {}, 'The console cannot search encrypted fields.'),
  )
}

function positionForm() {
  const input = h('input', {
    inputmode: 'numeric',
    pattern: '\\d+',
    required: true,
    autocomplete: 'off',
    placeholder: 'Position',
    title: 'A whole number, from 0',
    'aria-label': 'Position of an event',
  })
  const submit = (/** @type {Event} */ event) => {
    event.preventDefault()
    go(to('event', { position: input.value }))
  }
  return h('form', { class: 'joined', submit }, input, h('button', {}, 'Open'))
}

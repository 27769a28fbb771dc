// @ts-check
// The events that match the filters, the newest first.
import { FILTERS, filtersOf, go, LIVE_FILTERS, to } from '../address.js'
import { h } from '../dom.js'
import { eventRow, eventTable, occurredRow, pager, readPage } from '../event-list.js'
import { asOfNotice, filterForm } from '../filter-form.js'
import { isBackwardsRange } from '../filter-text.js'
import { current } from '../fresh.js'
import { heading, nothing, step } from '../parts.js'
import { session } from '../session.js'

/** @type {[filters: string[], advice: string][]} */
const ADVICE = [
  [
    ['entity', 'fact', 'scope', 'tag'],
    'Names have to match in full. In an entity, fact or scope, * stands for any text.',
  ],
  [
    ['payload', 'metadata'],
    'Values have to match in full. Put quotes around a string of digits: zip = "10115".',
  ],
  [['payload'], 'The console cannot search encrypted fields.'],
  [
    ['since', 'until'],
    'Since and Until compare the time at which an event occurred, not the time at which it was recorded.',
  ],
]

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
function read(filters, query, signal) {
  const addressOf = (/** @type {import('../address.js').Values} */ place) =>
    to('events', place, filters)
  const isByTime = filters.has('since') || filters.has('until')
  /** @param {import('../api.js').StoredEvent[]} events */
  const tableOf = (events) =>
    isByTime
      ? eventTable(h('tbody', {}, events.map(occurredRow)), 'Occurred')
      : eventTable(h('tbody', {}, events.map(eventRow)))
  return current(
    'these events',
    (signal) => readPage({ filters, query, isNewestFirst: true, addressOf }, signal),
    ({ events, isPlaced, steps }) => [
      asOfNotice(filters.get('asOf'), to('events', { asOf: undefined }, filters)),
      h(
        'div',
        { class: 'card' },
        events.length > 0 ? tableOf(events) : noEvents(isPlaced, filters),
      ),
      pager(steps),
    ],
    signal,
  )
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
  if (isBackwardsRange(filters))
    return nothing(
      'No event matches',
      h('p', {}, 'Since is later than Until. Swap them, or clear one.'),
    )
  const advice = ADVICE.filter(([names]) => filtersOf(filters, names).size > 0)
  return nothing(
    'No event matches',
    advice.map(([, text]) => h('p', {}, text)),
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

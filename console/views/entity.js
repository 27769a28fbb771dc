// @ts-check
// The history of one entity, from its first event on.
import { changed, to } from '../address.js'
import { getEvents, Problem } from '../api.js'
import { inFull, payloadOf, preview } from '../content.js'
import { fill, h } from '../dom.js'
import { marks, pager, readPage, timeOf } from '../event-list.js'
import { asOfForm, asOfNotice } from '../filter-form.js'
import { counted, moment, visible } from '../format.js'
import { current } from '../fresh.js'
import { heading, nameLink, nothing, step } from '../parts.js'

/** @import { StoredEvent } from '../api.js' */

/** A payload up to this length is shown in full in its line. */
const SHORT = 160
const NOTE = 'The history of an entity, the oldest event first.'

/** @type {import('../parts.js').View} */
export function entity(query, signal) {
  const name = query.get('name') ?? ''
  const note = h('span', {}, NOTE)
  const asOf = query.get('asOf') ?? undefined
  const actions = [
    asOfForm(asOf, (other) => to('entity', { name, asOf: other })),
    step('Newest first', to('events', { entity: name, asOf })),
    step('Follow live', to('live', { entity: name })),
  ]
  const title = visible(name) || 'Entity'
  return { title, top: heading(title, note, actions), body: read(name, query, note, signal) }
}

/**
 * @param {string} name
 * @param {URLSearchParams} query
 * @param {HTMLElement} note
 * @param {AbortSignal} signal
 */
async function read(name, query, note, signal) {
  if (name === '' || name.endsWith('*'))
    throw new Problem(400, 'The address names no single entity.')
  const asOf = query.get('asOf') ?? undefined
  const filters = changed(undefined, { entity: name, asOf })
  const addressOf = (/** @type {import('../address.js').Values} */ place) =>
    to('entity', { name, asOf, ...place })
  /** @param {AbortSignal} signal */
  async function readHistory(signal) {
    const [page, newest] = await Promise.all([
      readPage({ filters, query, isNewestFirst: false, addressOf }, signal),
      getEvents(changed(filters, { backwards: 'true' }), 1, signal),
    ])
    return { ...page, last: newest.events[0] }
  }
  /** @param {Awaited<ReturnType<typeof readHistory>>} history */
  function draw({ events, steps, last }) {
    const notice = asOfNotice(asOf, to('entity', { name }))
    fill(
      note,
      last
        ? `An entity at version ${last.version}, last changed ${moment(last.recordedAt)}.`
        : NOTE,
    )
    if (last === undefined) {
      const similar = h(
        'a',
        { href: to('entities', { prefix: name }) },
        'Entities with this prefix',
      )
      const title = notice ? 'This entity had no events yet' : 'This entity has no events'
      return [notice, h('div', { class: 'card' }, nothing(title, similar))]
    }
    const label = `History: ${counted(events.length, 'event')}`
    const list = h('ol', { class: 'history', 'aria-label': label }, events.map(entry))
    return [
      notice,
      h('div', { class: 'card' }, events.length > 0 ? list : nothing('No events on this page')),
      pager(steps),
    ]
  }
  return current('this history', readHistory, draw, signal)
}

/** @param {StoredEvent} event */
function entry(event) {
  const { position, version, fact, scope, tags } = event
  return h(
    'li',
    {},
    h('span', { class: 'version', title: 'Version' }, `v${version}`),
    h(
      'div',
      { class: 'entry-top' },
      nameLink('fact', fact),
      marks(event),
      scope !== '' && nameLink('scope', scope),
      tags.map((tag) => nameLink('tag', tag)),
      h(
        'span',
        { class: 'entry-end' },
        timeOf(event.recordedAt),
        h('a', { href: to('event', { position }) }, `Event ${position}`),
      ),
    ),
    payloadPart(event),
  )
}

/** @param {StoredEvent} event */
function payloadPart(event) {
  const content = payloadOf(event)
  if (content === undefined) return undefined
  if (content.kind !== 'bytes' && content.json.length <= SHORT) {
    return h('p', { class: 'preview' }, preview(event))
  }
  const details = h('details', {}, h('summary', { class: 'preview' }, preview(event)))
  details.addEventListener('toggle', () => details.append(h('div', {}, inFull(content))), {
    once: true,
  })
  return details
}

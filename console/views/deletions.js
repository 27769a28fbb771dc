// @ts-check
// The deletions and redactions that are in force.
import { attempt, isAdmin } from '../actions.js'
import { to } from '../address.js'
import { ask, getJson, send } from '../api.js'
import { confirmed } from '../dialog.js'
import { h, showing } from '../dom.js'
import { counted, moment, visible } from '../format.js'
import { keepFresh } from '../fresh.js'
import { acceptedLosses } from '../hiding.js'
import { heading, nothing, terms } from '../parts.js'

/** @import { Deleted } from '../../src/types/deletion.js' */
/** @typedef {Omit<import('../../src/types/deletion.js').Deletion, 'at'> & { at: string }} Deletion */

const LIMIT = 200
const KINDS = { delete: 'Deletion', redact: 'Redaction', retention: 'Expiry' }

/** @type {import('../parts.js').View} */
export function deletions(_query, signal) {
  return { title: 'Deletions', top: heading('Deletions', 'The newest first.'), body: read(signal) }
}

/** @param {AbortSignal} signal */
async function read(signal) {
  const place = h('div', { class: 'card' })
  const show = showing(place, (/** @type {Deletion[]} */ all) => [
    all.length === 0
      ? nothing('Nothing is deleted or redacted')
      : h(
          'ul',
          { class: 'deletions' },
          all.map((one) => entry(one, refresh)),
        ),
    all.length === LIMIT && h('p', { class: 'card-foot' }, `These are the newest ${LIMIT}.`),
  ])
  const readAll = async (/** @type {AbortSignal} */ signal) =>
    show(await getJson(`deletions?limit=${LIMIT}`, signal))
  const refresh = keepFresh('the deletions', readAll, signal)
  await readAll(signal)
  return place
}

/**
 * Says which events a deletion covers. Their entities are not named, because readers must not learn what was deleted.
 * @param {Deletion} deletion
 */
function eventsOf({ events, entities, firstPosition, lastPosition }) {
  if (firstPosition !== undefined && firstPosition === lastPosition) return `event ${firstPosition}`
  const count = `${counted(events, 'event', 'events')} of ${counted(entities, 'entity', 'entities')}`
  return firstPosition === undefined
    ? count
    : `${count}, at positions ${firstPosition} to ${lastPosition}`
}

/** @param {Deletion} deletion */
function partsOf({ kind, members = [], tags, content }) {
  if (kind !== 'redact') return undefined
  const parts = members.map((name) => `“${visible(name)}”`)
  if (content || (tags === undefined && parts.length === 0))
    parts.push('the whole payload and metadata')
  if (tags !== undefined) parts.push(tags === 'all' ? 'all tags' : counted(tags, 'tag'))
  return parts.join(', ')
}

/**
 * Says what readers gain by an undo. That depends on the other deletions, so only the server can count it.
 * @param {Deletion} deletion
 * @param {Deleted} restored
 * @param {'will see' | 'see'} see
 */
function effectOf(deletion, restored, see) {
  if (restored.events === 0)
    return `Readers ${see} nothing again, because a deletion, an expiry or another redaction still covers it.`
  const [events, parts] = [eventsOf({ ...deletion, ...restored }), partsOf(deletion)]
  const shown = parts === undefined ? events : `${parts} of ${events}`
  return `Readers ${see} this again: ${shown}. What another redaction covers stays hidden.`
}

/**
 * @param {Deletion} deletion
 * @param {string} noun
 */
async function undo(deletion, noun) {
  const path = `deletions/${deletion.id}`
  /** @type {Deleted} */
  const dryRun = await ask('DELETE', `${path}?dryRun=true`)
  const effect = h('p', {}, effectOf(deletion, dryRun, 'will see'))
  const isConfirmed = await confirmed(`Undo this ${noun}?`, ['Cancel', 'Undo it'], effect)
  const losses = isConfirmed && (await acceptedLosses(dryRun))
  if (!losses) return undefined
  const restored = await send('DELETE', `${path}?partial=${losses.partial}`)
  return `The ${noun} is undone. ${effectOf(deletion, restored, 'see')}`
}

/**
 * @param {Deletion} deletion
 * @param {() => unknown} refresh
 */
function entry(deletion, refresh) {
  const { id, kind, at, by, rule, compacted, firstPosition, lastPosition } = deletion
  const [events, parts, noun] = [eventsOf(deletion), partsOf(deletion), KINDS[kind].toLowerCase()]
  const click = () => attempt(`the ${noun}`, 'undone', () => undo(deletion, noun)).then(refresh)
  const canUndo = isAdmin() && kind !== 'retention' && !compacted
  // A redacted event can still be read, and the neighbours of a deleted one show where it was.
  const href =
    kind === 'redact' && firstPosition === lastPosition
      ? to('event', { position: firstPosition })
      : to('events', { before: (lastPosition ?? 0) + 1 })
  return h(
    'li',
    {},
    h(
      'h3',
      {},
      `${KINDS[kind]} of `,
      lastPosition === undefined ? events : h('a', { href }, events),
    ),
    canUndo && h('button', { type: 'button', id: `undo-${id}`, click }, 'Undo'),
    terms([
      parts !== undefined && ['Hides', h('bdi', {}, parts)],
      rule !== undefined && ['Rule', h('bdi', {}, visible(rule))],
      ['Time', moment(at)],
      by !== undefined && ['By', h('bdi', {}, visible(by))],
      ['Data', compacted ? 'purged' : 'still in the files'],
      ['Id', h('code', {}, id)],
    ]),
  )
}

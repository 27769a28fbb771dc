// @ts-check
// The deletions and redactions that are in force.
import { showAgain, to } from '../address.js'
import { getJson, send } from '../api.js'
import { confirmed } from '../dialog.js'
import { h, say } from '../dom.js'
import { counted, moment, visible } from '../format.js'
import { heading, messageOf, nothing, terms } from '../parts.js'
import { session } from '../session.js'

/** @typedef {Omit<import('../../src/types/deletion.js').Deletion, 'at'> & { at: string }} Deletion */

const LIMIT = 200
const KINDS = { delete: 'Deletion', redact: 'Redaction', retention: 'Expiry' }

/** @type {import('../parts.js').View} */
export function deletions(_query, signal) {
  return { title: 'Deletions', top: heading('Deletions', 'The newest first.'), body: read(signal) }
}

/** @param {AbortSignal} signal */
async function read(signal) {
  /** @type {Deletion[]} */
  const all = await getJson(`deletions?limit=${LIMIT}`, signal)
  return h(
    'div',
    { class: 'card' },
    all.length === 0
      ? nothing('Nothing is deleted or redacted')
      : h('ul', { class: 'deletions' }, all.map(entry)),
    all.length === LIMIT && h('p', { class: 'card-foot' }, `These are the newest ${LIMIT}.`),
  )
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
function partsOf({ kind, members = [], tags }) {
  if (kind !== 'redact') return undefined
  const parts = members.map((name) => `“${visible(name)}”`)
  if (tags !== undefined) parts.push(tags === 'all' ? 'all tags' : counted(tags, 'tag'))
  return parts.join(', ') || 'the whole payload and metadata'
}

/** @param {Deletion} deletion */
function entry(deletion) {
  const { id, kind, at, by, rule, compacted, firstPosition, lastPosition } = deletion
  const [events, parts] = [eventsOf(deletion), partsOf(deletion)]
  const undo = async () => {
    const shown = parts === undefined ? events : `${parts} of ${events}`
    const effect = h('p', {}, `Readers will see this again: ${shown}.`)
    if (
      !(await confirmed(`Undo this ${KINDS[kind].toLowerCase()}?`, ['Cancel', 'Undo it'], effect))
    )
      return
    await send('DELETE', `deletions/${id}`).then(showAgain, (error) => say(messageOf(error)))
  }
  const canUndo =
    session.right === 'admin' && !session.readOnly && kind !== 'retention' && !compacted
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
    canUndo && h('button', { type: 'button', click: undo }, 'Undo'),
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

// @ts-check
// The deletions and redactions that are in force.
import { showAgain } from '../address.js'
import { getJson, send } from '../api.js'
import { confirmed } from '../dialog.js'
import { h, say } from '../dom.js'
import { moment, number, visible } from '../format.js'
import { heading, messageOf, nothing, terms } from '../parts.js'
import { session } from '../session.js'

/** @typedef {Omit<import('../../src/types/deletion.js').Deletion, 'at'> & { at: string }} Deletion */

const LIMIT = 200
const KINDS = { delete: 'Deletion', redact: 'Redaction', retention: 'Retention rule' }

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

/** @param {Deletion} deletion */
function entry({ id, kind, at, by, events, compacted }) {
  const undo = async () => {
    const effect = h('p', {}, 'Readers will see the data again.')
    if (
      !(await confirmed(`Undo this ${KINDS[kind].toLowerCase()}?`, ['Cancel', 'Undo it'], effect))
    )
      return
    await send('DELETE', `deletions/${id}`).then(showAgain, (error) => say(messageOf(error)))
  }
  const canUndo =
    session.right === 'admin' && !session.readOnly && kind !== 'retention' && !compacted
  return h(
    'li',
    {},
    h('h3', {}, KINDS[kind]),
    canUndo && h('button', { type: 'button', click: undo }, 'Undo'),
    terms([
      ['Time', moment(at)],
      ['Events', number(events)],
      by !== undefined && ['By', h('bdi', {}, visible(by))],
      ['Data', compacted ? 'purged' : 'still in the files'],
      ['Id', h('code', {}, id)],
    ]),
  )
}

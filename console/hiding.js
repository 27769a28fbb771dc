// @ts-check
// The buttons with which an admin deletes or redacts one event, and the question about states that this would lose.
import { adminHint, attempt, isAdmin } from './actions.js'
import { go, showAgain, to } from './address.js'
import { ask, send } from './api.js'
import { metadataOf, payloadOf } from './content.js'
import { confirmed } from './dialog.js'
import { h } from './dom.js'
import { visible } from './format.js'
import { membersOf } from './json.js'

/** @import { Deleted } from '../src/types/deletion.js' */
/** @import { StoredEvent } from './api.js' */

const MAX_MEMBERS = 100
const UNDO = 'It can be undone until a compaction purges the data from the files.'

/** @param {StoredEvent} event */
export function hidingButtons(event) {
  if (!isAdmin()) return [adminHint('delete or redact')]
  /** @type {(text: string, done: string, act: (event: StoredEvent) => Promise<string | undefined>) => HTMLElement} */
  const button = (text, done, act) => {
    const click = () => attempt(`event ${event.position}`, done, () => act(event))
    return h('button', { type: 'button', id: done, click }, text)
  }
  const canRedact = hasContent(event) || event.tags.length > 0
  return [canRedact && button('Redact', 'redacted', redact), button('Delete', 'deleted', remove)]
}

/** @param {StoredEvent} event */
const hasContent = ({ payload, metadata }) => (payload ?? metadata) !== undefined

/**
 * Asks for confirmation if a dry run reports lost states. Returns the option that the real request then needs, or
 * nothing if the user declines.
 * @param {Deleted} dryRun
 */
export async function acceptedLosses({ lostStates = [], lostReadModels = [], partialTables = [] }) {
  const lost = visible([...lostStates, ...lostReadModels, ...partialTables].join(', '))
  if (lost === '') return { partial: false }
  const reason = `A retention rule has hidden older events, so these cannot be rebuilt: ${lost}`
  const isAccepted = await confirmed('Lose states?', ['Cancel', 'Lose them'], h('p', {}, reason))
  return isAccepted ? { partial: true } : undefined
}

/**
 * Sends a deletion or redaction of this very event. Returns nothing if the user declines.
 * @param {'deletions' | 'redactions'} path
 * @param {StoredEvent} event
 * @param {object} [options]
 * @returns {Promise<Deleted | undefined>}
 */
async function hide(path, { id, entity, position }, options) {
  const body = { match: { id, entity: { exact: entity } }, upTo: position, ...options }
  const losses = await acceptedLosses(await ask('POST', path, { ...body, dryRun: true }))
  return losses && send('POST', path, { ...body, ...losses })
}

/** @param {StoredEvent} event */
async function remove(event) {
  const effect = h('p', {}, `No reader will see it. The other events of its entity stay. ${UNDO}`)
  const isConfirmed = await confirmed(
    `Delete event ${event.position}?`,
    ['Cancel', 'Delete the event'],
    effect,
  )
  const deleted = isConfirmed && (await hide('deletions', event))
  if (!deleted) return undefined
  go(to('deletions'))
  return `Event ${event.position} ${deleted.events > 0 ? 'is' : 'was already'} deleted.`
}

/** @param {StoredEvent} event */
function memberNames(event) {
  /** @type {Set<string>} */
  const names = new Set()
  for (const content of [payloadOf(event), metadataOf(event)]) {
    if (content?.kind !== 'json' || !content.json.startsWith('{')) continue
    for (const [name] of membersOf(content.json)) if (names.add(name).size >= MAX_MEMBERS) break
  }
  return [...names]
}

/**
 * @param {string} title
 * @param {readonly string[]} names
 */
function choices(title, names) {
  const boxes = names.map(() => h('input', { type: 'checkbox' }))
  const labels = names.map((name, nth) => h('label', {}, boxes[nth], h('bdi', {}, visible(name))))
  return {
    element:
      names.length > 0 &&
      h('fieldset', { class: 'choices' }, h('legend', { class: 'faint' }, title), labels),
    chosen: () => names.filter((_, nth) => boxes[nth]?.checked),
  }
}

/** @param {StoredEvent} event */
async function redact(event) {
  const groups = [
    choices('Content', hasContent(event) ? ['The whole payload and metadata'] : []),
    choices('Members', memberNames(event)),
    choices('Tags', event.tags),
  ]
  const isConfirmed = await confirmed(
    `Redact event ${event.position}?`,
    ['Cancel', 'Redact the event'],
    h('p', {}, `No reader will see what you select. ${UNDO}`),
    groups.map(({ element }) => element),
  )
  if (!isConfirmed) return undefined
  const [whole, members, tags] = groups.map(({ chosen }) =>
    chosen().length > 0 ? chosen() : undefined,
  )
  if (!whole && !members && !tags) return 'Nothing was selected, so nothing is redacted.'
  const redacted = await hide(
    'redactions',
    event,
    whole ? { content: true, tags } : { members, tags },
  )
  if (redacted === undefined) return undefined
  showAgain()
  return redacted.events > 0
    ? `Event ${event.position} is redacted.`
    : `What you selected of event ${event.position} was already hidden.`
}

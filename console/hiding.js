// @ts-check
// The buttons with which an admin deletes or redacts one event.
import { go, showAgain, to } from './address.js'
import { send } from './api.js'
import { metadataOf, payloadOf } from './content.js'
import { confirmed } from './dialog.js'
import { h, say } from './dom.js'
import { visible } from './format.js'
import { membersOf } from './json.js'
import { messageOf } from './parts.js'

/** @import { StoredEvent } from './api.js' */

const MAX_MEMBERS = 100
const UNDO = 'It can be undone until a compaction purges the data from the files.'

/** @param {StoredEvent} event */
export function hidingButtons(event) {
  /** @type {(text: string, act: (event: StoredEvent) => Promise<void>) => HTMLElement} */
  const button = (text, act) =>
    h(
      'button',
      { type: 'button', click: () => act(event).catch((error) => say(messageOf(error))) },
      text,
    )
  const canRedact = hasContent(event) || event.tags.length > 0
  return [...(canRedact ? [button('Redact', redact)] : []), button('Delete', remove)]
}

/** @param {StoredEvent} event */
const hasContent = ({ payload, metadata }) => (payload ?? metadata) !== undefined

/**
 * Sends a deletion or redaction. If it would lose saved states, asks for confirmation first. Returns whether it was sent.
 * @param {'deletions' | 'redactions'} path
 * @param {StoredEvent} event
 * @param {object} [options]
 */
async function hide(path, { id, entity }, options) {
  const body = { match: { id, entity: { exact: entity } }, ...options }
  const dryRun = await send('POST', path, { ...body, dryRun: true })
  const { lostStates = [], lostReadModels = [], partialTables = [] } = await dryRun.json()
  const lost = visible([...lostStates, ...lostReadModels, ...partialTables].join(', '))
  const reason = `A retention rule has hidden older events, so these cannot be rebuilt: ${lost}`
  if (
    lost !== '' &&
    !(await confirmed('Lose states?', ['Cancel', 'Lose them'], h('p', {}, reason)))
  )
    return false
  await send('POST', path, lost === '' ? body : { ...body, partial: true })
  return true
}

/** @param {StoredEvent} event */
async function remove(event) {
  const effect = h('p', {}, `No reader will see it. The other events of its entity stay. ${UNDO}`)
  const isConfirmed = await confirmed(
    `Delete event ${event.position}?`,
    ['Cancel', 'Delete the event'],
    effect,
  )
  if (!isConfirmed || !(await hide('deletions', event))) return
  say(`Event ${event.position} is deleted.`)
  go(to('deletions'))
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
  if (!isConfirmed) return
  const [whole, members, tags] = groups.map(({ chosen }) =>
    chosen().length > 0 ? chosen() : undefined,
  )
  if (!whole && !members && !tags) return say('Nothing was selected, so nothing is redacted.')
  const redactions = whole ? [{}, ...(tags ? [{ tags }] : [])] : [{ members, tags }]
  try {
    for (const options of redactions) if (!(await hide('redactions', event, options))) return
    say(`Event ${event.position} is redacted.`)
  } finally {
    showAgain()
  }
}

// @ts-check
// One event in full.
import { changed, to } from '../address.js'
import { eventOf, getEvents, getText, Problem } from '../api.js'
import { blobOf, inFull, lengthOf, metadataOf, payloadOf, textOf } from '../content.js'
import { fill, h, say } from '../dom.js'
import { hasClearFields, isEncrypted, subjectOf } from '../envelope.js'
import { erasedAmong } from '../erasures.js'
import { moment, size, visible } from '../format.js'
import { current } from '../fresh.js'
import { hidingButtons } from '../hiding.js'
import { lineageCard } from '../lineage.js'
import { card, copyButton, heading, messageOf, nameLink, nothing, step, terms } from '../parts.js'
import { pulse, readStats } from '../pulse.js'
import { session } from '../session.js'
import { parkedNotices } from './parked.js'

/** @import { StoredEvent } from '../api.js' */

const ENDINGS = { json: 'json', text: 'txt', bytes: 'bin' }

/** @type {import('../parts.js').View} */
export function event(query, signal) {
  const position = query.get('position') ?? ''
  const title = /^\d+$/.test(position) ? `Event ${position}` : 'Event'
  const actions = h('div', { class: 'actions' })
  return { title, top: heading(title, undefined, actions), body: read(position, actions, signal) }
}

/**
 * @param {string} position
 * @param {HTMLElement} actions
 * @param {AbortSignal} signal
 */
async function read(position, actions, signal) {
  if (!/^\d+$/.test(position)) throw new Problem(400, 'A position is a whole number, from 0.')
  // The parts that load by themselves end with the event that they were drawn for.
  let drawn = new AbortController()
  /** @param {Found | undefined} found */
  function draw(found) {
    drawn.abort()
    drawn = new AbortController()
    if (found !== undefined) return page(found, actions, AbortSignal.any([signal, drawn.signal]))
    fill(actions, step('In the log', to('events', { before: Number(position) + 1 })))
    const why = 'It is deleted or has expired, or it has not been appended yet.'
    const link = !session.isLimited && h('a', { href: to('deletions') }, 'Show the deletions')
    return h(
      'div',
      { class: 'card' },
      nothing('There is no event at this position', h('p', {}, why), link),
    )
  }
  return current('this event', (signal) => find(position, signal), draw, signal)
}

/** @typedef {NonNullable<Awaited<ReturnType<typeof find>>>} Found */

/**
 * @param {string} position
 * @param {AbortSignal} signal
 */
async function find(position, signal) {
  const text = await getText(`events/${position}`, signal).catch((error) => {
    if (error.code !== 'ERR_NOT_FOUND') throw error
  })
  if (text === undefined) return undefined
  const line = text.trim()
  const found = eventOf(line)
  const entity = new URLSearchParams({ entity: found.entity })
  const neighbour = async (/** @type {import('../address.js').Values} */ place) => {
    // Damage in a neighbouring event must not hide this one.
    const page = await getEvents(changed(entity, place), 1, signal).catch(() => undefined)
    const other = page?.events[0]
    return other && to('event', { position: other.position })
  }
  const subject = isEncrypted(found) ? subjectOf(found) : undefined
  const [earlier, later, stats, erased] = await Promise.all([
    neighbour({ before: position, backwards: 'true' }),
    neighbour({ after: position }),
    session.isLimited ? undefined : (pulse.stats ?? readStats(signal).catch(() => undefined)),
    subject === undefined ? [] : erasedAmong([subject]),
  ])
  return { line, earlier, later, hasProof: stats?.integrity?.from === 0, erased }
}

/**
 * @param {Found} found
 * @param {HTMLElement} actions
 * @param {AbortSignal} signal
 */
function page({ line, earlier, later, hasProof, erased }, actions, signal) {
  const found = eventOf(line)
  const { position } = found
  fill(
    actions,
    step('Previous version', earlier, 'earlier'),
    step('Next version', later, 'later'),
    step('In the log', to('events', { before: position + 1 })),
    hasProof && proofButton(position, signal),
    hidingButtons(found),
  )
  const [payload, metadata] = [payloadOf(found), metadataOf(found)]
  const redacted = 'Payload, metadata or tags of this event were redacted, in whole or in part.'
  return [
    !session.isLimited && parkedNotices(position, signal),
    found.redacted && h('p', { class: 'notice warning' }, redacted),
    isEncrypted(found) && encryptionNotice(found, erased),
    h(
      'div',
      { class: 'halves' },
      card(
        'Fields',
        copyButton('Copy event', () => line),
        fields(found),
      ),
      h(
        'div',
        { class: 'stack' },
        payload
          ? contentCard('Payload', payload, position)
          : card('Payload', undefined, nothing('No payload')),
        metadata && contentCard('Metadata', metadata, position),
      ),
      lineageCard(position, signal),
    ),
  ]
}

/**
 * @param {StoredEvent} event
 * @param {string[] | null} erased Its subject if that is erased, or null if the server cannot tell.
 */
function encryptionNotice(event, erased) {
  const [what, rest] = hasClearFields(event)
    ? ['Part of the payload', ' The fields that you can read below are stored in plain text.']
    : ['The payload', '']
  if (erased?.length) {
    return h(
      'p',
      { class: 'notice warning' },
      `The subject was erased, so the encrypted data can no longer be read.${rest}`,
    )
  }
  const doubt =
    ' This server has no access to the vault, so it cannot tell whether the subject was erased.'
  return h(
    'p',
    { class: 'notice' },
    `${what} is encrypted.${rest}${erased === null && !session.isLimited ? doubt : ''}`,
  )
}

/**
 * @param {Blob} blob
 * @param {string} name
 */
function save(blob, name) {
  const href = URL.createObjectURL(blob)
  h('a', { href, download: name }).click()
  setTimeout(() => URL.revokeObjectURL(href), 60_000)
}

/**
 * @param {number} position
 * @param {AbortSignal} signal
 */
function proofButton(position, signal) {
  const click = () =>
    getText(`proofs/event?position=${position}`, signal).then(
      (proof) => save(new Blob([proof]), `event-${position}.tlog-proof`),
      (error) => signal.aborted || say(messageOf(error)),
    )
  return h('button', { type: 'button', click }, 'Download proof')
}

/** @param {StoredEvent} event */
function fields(event) {
  const code = (/** @type {string} */ text) => h('code', {}, visible(text))
  const time = (/** @type {string} */ iso) => [
    moment(iso),
    h('code', { class: 'faint below' }, iso),
  ]
  const tags = event.tags.map((tag) => nameLink('tag', tag))
  const subject = isEncrypted(event) ? subjectOf(event) : undefined
  return terms([
    ['Entity', nameLink('entity', event.entity)],
    ['Fact', nameLink('fact', event.fact)],
    ['Version', String(event.version)],
    ['Scope', nameLink('scope', event.scope)],
    tags.length > 0 && ['Tags', h('span', { class: 'tags' }, tags)],
    ['Recorded', time(event.recordedAt)],
    event.occurredAt !== undefined && ['Occurred', time(event.occurredAt)],
    event.contentType !== '' && ['Content type', code(event.contentType)],
    subject !== undefined && ['Subject', code(subject)],
    ['Id', code(event.id)],
    ['Clock', code(event.clock)],
    ['Link', code(event.link)],
    ['Previous link', code(event.previousLink)],
  ])
}

/**
 * @param {string} title
 * @param {import('../content.js').Content} content
 * @param {number} position
 */
function contentCard(title, content, position) {
  const what = title.toLowerCase()
  const download = () => save(blobOf(content), `event-${position}-${what}.${ENDINGS[content.kind]}`)
  const actions = [
    h('span', { class: 'faint' }, size(lengthOf(content))),
    content.kind !== 'bytes' && copyButton('Copy', () => textOf(content)),
    h(
      'button',
      { type: 'button', click: download, 'aria-label': `Download the ${what}` },
      'Download',
    ),
  ]
  return card(title, actions, inFull(content))
}

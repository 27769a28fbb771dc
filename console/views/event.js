// @ts-check
// One event in full.
import { changed, to } from '../address.js'
import { eventOf, getEvents, getText, Problem } from '../api.js'
import { blobOf, inFull, lengthOf, metadataOf, payloadOf, textOf } from '../content.js'
import { fill, h, say } from '../dom.js'
import { hasClearFields, isEncrypted, subjectOf } from '../envelope.js'
import { erasedAmong } from '../erasures.js'
import { moment, size, visible } from '../format.js'
import { hidingButtons } from '../hiding.js'
import { lineageCard } from '../lineage.js'
import { card, copyButton, heading, messageOf, nameLink, nothing, step, terms } from '../parts.js'
import { pulse, readStats } from '../pulse.js'
import { session } from '../session.js'
import { parkedNotices } from './consumers.js'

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
  const line = (await getText(`events/${position}`, signal)).trim()
  const found = eventOf(line)
  const entity = new URLSearchParams({ entity: found.entity })
  const neighbour = async (/** @type {import('../address.js').Values} */ place) => {
    // Damage in a neighbouring event must not hide this one.
    const page = await getEvents(changed(entity, place), 1, signal).catch(() => undefined)
    const other = page?.events[0]
    return other && to('event', { position: other.position })
  }
  const [earlier, later, stats] = await Promise.all([
    neighbour({ before: position, backwards: 'true' }),
    neighbour({ after: position }),
    session.isLimited ? undefined : (pulse.stats ?? readStats(signal).catch(() => undefined)),
  ])
  actions.append(
    step('Previous version', earlier, 'earlier'),
    step('Next version', later, 'later'),
    step('In the log', to('events', { before: found.position + 1 })),
  )
  if (stats?.integrity?.from === 0) actions.append(proofButton(found.position, signal))
  if (session.right === 'admin' && !session.readOnly) actions.append(...hidingButtons(found))
  const [payload, metadata] = [payloadOf(found), metadataOf(found)]
  const redacted = 'Payload, metadata or tags of this event were redacted, in whole or in part.'
  return [
    !session.isLimited && parkedPart(found.position, signal),
    found.redacted && h('p', { class: 'notice warning' }, redacted),
    isEncrypted(found) && (await encryptionNotice(found)),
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
      lineageCard(found.position, signal),
    ),
  ]
}

/**
 * Returns an element that is filled later, because it needs the writer, which may be unavailable.
 * @param {number} position
 * @param {AbortSignal} signal
 */
function parkedPart(position, signal) {
  const element = h('div', { class: 'stack' })
  parkedNotices(position, signal).then(
    (notices) => fill(element, notices),
    (error) =>
      fill(
        element,
        h(
          'p',
          { class: 'faint' },
          `The console could not check whether this event is parked. ${messageOf(error)}`,
        ),
      ),
  )
  return element
}

/** @param {StoredEvent} event */
async function encryptionNotice(event) {
  const subject = subjectOf(event)
  const erased = subject === undefined ? [] : await erasedAmong([subject])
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
 * @param {string} position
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

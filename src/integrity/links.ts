// Verifies hash chains without a store. This works because an exported event has every field that its link covers.

import { linkOf } from '../core/addon/binding.js'
import { METADATA_KIND, PAYLOAD_KIND } from '../core/addon/layouts.js'
import { kindOf } from '../core/codec/payload.js'
import { writeUuid } from '../core/codec/uuid.js'
import { describe } from '../core/errors/describe.js'
import { invalidArgument, wrapThrown } from '../core/errors/errors.js'
import { stringifyJson } from '../core/loop/platform.js'
import { resultBudget } from '../core/loop/turn-budget.js'
import { LOST_LINK_START } from '../core/read/lost-link.js'
import { refuseExtraArguments } from '../core/validate/arity.js'
import { isUint8 } from '../core/validate/bytes.js'
import type { BrokenLink, LinkReport } from '../types/index.js'
import { type ExportedEvent, exportedEvent, exportedEvents } from './exported-event.js'

const NO_BYTES = new Uint8Array(0)
const LINK_DIGITS = 64
const LOST_LINK = LOST_LINK_START.padEnd(LINK_DIGITS, '0')
/** The maximum number of broken links that a report lists. */
const LISTED_MAX = 1000

/** The most recently verified event of an entity. */
interface LastEvent {
  readonly version: number
  readonly link: string
}

/**
 * Verifies the hash chains of events, without a store. Each event's content must match its chain hash (`link`), and
 * its `previousLink` must match the entity's preceding event.
 *
 * Some things cannot be verified:
 *
 * - A chain may start after version 0. Its first `previousLink` is then trusted, as is the first one after a gap, and
 *   the `link` of a redacted event.
 * - Hashes cannot show that events are missing from the end of a chain. To detect that, compare the last `link` with
 *   one that you kept.
 * - JSON that was appended as bytes may lose its white space in an export. Verify such events as they are read from the
 *   store.
 *
 * @param events An array or an async iterable of events, either as they were read or in their `toJSON()` form. They may
 * belong to several entities, but each entity's events must be in version order.
 * @throws {TetralogError} ERR_INVALID_ARGUMENT if an item is not an event.
 *
 * @example
 * ```ts
 * import { verifyLinks } from 'tetralog'
 *
 * await store.append([{ entity: 'order:1', fact: 'placed' }, { entity: 'order:1', fact: 'paid' }])
 * const exported = JSON.stringify(await store.stream('order:1').toArray())
 * console.log((await verifyLinks(JSON.parse(exported))).ok) // true
 * ```
 */
export function verifyLinks(
  events: Iterable<ExportedEvent> | AsyncIterable<ExportedEvent>,
): Promise<LinkReport>
export async function verifyLinks(...args: [unknown]): Promise<LinkReport> {
  refuseExtraArguments('verifyLinks', args, 1)
  const [events] = args
  const last = new Map<string, LastEvent>()
  const broken: BrokenLink[] = []
  let count = 0
  let brokenCount = 0
  let gaps = 0
  let redacted = 0
  for await (const event of exportedEvents(events)) {
    const argument = `events[${count}]`
    const before = last.get(exportedEvent(event, argument).entity)
    const reason = whyBroken(event, before, argument)
    if (before !== undefined && event.version > before.version + 1) gaps++
    if (event.redacted === true) redacted++
    last.set(event.entity, { version: event.version, link: hexOf(event.link) })
    count++
    if (reason !== undefined) {
      brokenCount++
      if (broken.length < LISTED_MAX) {
        const { position, version, entity } = event
        broken.push(Object.freeze({ position, version, entity, reason }))
      }
    }
    if (resultBudget.isSpent()) await resultBudget.nextTurn()
  }
  return {
    ok: brokenCount === 0 && gaps === 0,
    events: count,
    entities: last.size,
    broken: Object.freeze(broken),
    gaps,
    redacted,
  }
}

/** Returns the reason why an event's link is broken, or undefined if it is valid. */
function whyBroken(
  event: ExportedEvent,
  before: LastEvent | undefined,
  argument: string,
): string | undefined {
  const previous = hexOf(event.previousLink)
  if (previous.length !== LINK_DIGITS) return 'it has no previousLink of 32 bytes'
  if (before !== undefined && event.version <= before.version) {
    return `version ${event.version} comes after version ${before.version}`
  }
  if (event.version - 1 === before?.version && previous !== before.link) {
    return 'it is not linked to the event before it'
  }
  if (event.version === 0 && /[^0]/.test(previous)) return 'a first event is linked to another one'
  // The content that a redacted event's link covers is gone, so it cannot be checked.
  if (event.redacted === true) return undefined
  if (candidates(event, argument).includes(hexOf(event.link))) return undefined
  return previous === LOST_LINK
    ? 'the event before it was lost to damage, so its link cannot be checked'
    : 'its link does not match its content'
}

/**
 * Computes the possible links of an event. There are several if `{ base64 }` could be either JSON or exported bytes.
 */
function candidates(event: ExportedEvent, argument: string): string[] {
  const id = new Uint8Array(16)
  writeUuid(id, 0, event.id, `${argument}.id`)
  const previous = bytesOf(event.previousLink)
  const clock = bytesOf(event.clock)
  const recordedUs = microseconds(event, argument)
  const { version, entity, fact, scope, contentType } = event
  const list = [...event.tags]
  const links: string[] = []
  for (const [kind, metadata] of metadataOf(event.metadata, `${argument}.metadata`)) {
    for (const payload of payloadsOf(event, `${argument}.payload`)) {
      // biome-ignore format: one line reads better than thirteen
      const link = linkOf(previous, version, recordedUs, id, entity, fact, scope, contentType, clock, list, kind, metadata, payload)
      links.push(hexOf(link))
    }
  }
  return links
}

function metadataOf(metadata: unknown, argument: string): [kind: number, bytes: Uint8Array][] {
  if (metadata === undefined) return [[METADATA_KIND.none, NO_BYTES]]
  if (isUint8(metadata)) return [[METADATA_KIND.bytes, metadata]]
  const raw = fromBase64(metadata)
  const json: [number, Uint8Array] = [METADATA_KIND.json, jsonOf(metadata, argument)]
  return raw === undefined ? [json] : [[METADATA_KIND.bytes, raw], json]
}

function payloadsOf(event: ExportedEvent, argument: string): Uint8Array[] {
  if ('bytes' in event && typeof event.bytes === 'function') return [event.bytes()]
  const { contentType } = event
  const { payload } = ('stored' in event && event.stored) || event
  if (payload === undefined) return [NO_BYTES]
  const raw = fromBase64(payload)
  const json = kindOf(contentType) === PAYLOAD_KIND.json || typeof payload !== 'string'
  const text = json ? jsonOf(payload, argument) : Buffer.from(payload as string)
  return raw === undefined ? [text] : [raw, text]
}

function jsonOf(value: unknown, argument: string): Uint8Array {
  try {
    return Buffer.from(stringifyJson(value))
  } catch (error) {
    throw wrapThrown(argument, error)
  }
}

/** Returns the bytes of `{ base64 }`, which denotes bytes in JSON. */
function fromBase64(value: unknown): Uint8Array | undefined {
  const text = (value as { base64?: unknown } | null)?.base64
  return typeof text === 'string' ? Buffer.from(text, 'base64') : undefined
}

function microseconds(event: ExportedEvent, argument: string): number {
  if ('recordedAtUs' in event) return event.recordedAtUs
  const { recordedAt } = event
  const parts = /^(.+\.\d{3})(\d{3})Z$/.exec(String(recordedAt))
  const ms = Date.parse(`${parts?.[1]}Z`)
  if (parts === null || Number.isNaN(ms)) {
    throw invalidArgument(
      `${argument}.recordedAt`,
      `must be a time with microseconds, not ${describe(recordedAt)}`,
    )
  }
  return ms * 1000 + Number(parts[2])
}

function hexOf(bytes: Uint8Array | string): string {
  if (typeof bytes === 'string') return bytes.toLowerCase()
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString('hex')
}

function bytesOf(bytes: Uint8Array | string): Uint8Array {
  return typeof bytes === 'string' ? Buffer.from(bytes, 'hex') : bytes
}

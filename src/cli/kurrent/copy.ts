// Converts an event of a KurrentDB server into an event for the store.
import { clock } from '../../core/codec/clock.js'
import { uuidFrom } from '../../core/codec/uuid.js'
import { NS_PER_TICK, newEventOf } from '../../kurrent/events.js'
import { type EventRecord, propertyOf } from '../../kurrent/messages/shared.js'
import {
  baseOf,
  isMetastream,
  isStreamName,
  metastreamOf,
  TOMBSTONE_TYPE,
} from '../../kurrent/names.js'
import type { NewEvent } from '../../types/index.js'

/** Old servers use this revision for a tombstone, newer ones 2^63 − 1. */
const TOMBSTONE_REVISION = 2 ** 31 - 1
const MAX_TYPE_BYTES = 256
/** A prefix of this many characters, followed by a UUID, always fits into a type. */
const KEPT_CHARACTERS = 64

export interface CopiedEvent {
  event: NewEvent
  /** The name of its stream at the source. */
  readonly stream: string
  /** Undefined for a tombstone, which is appended to the end of the metadata stream. */
  readonly revision: number | undefined
}

/** Returns a new id for an event that repeats the id of an earlier event in its stream. */
export const derivedId = (id: string | undefined, revision: number | undefined): string =>
  uuidFrom(`${id}@${revision}`)

/** Replaces a name that the store does not allow. The start of the name is kept, and with it the category. */
const substituteFor = (name: string): string =>
  `${name.slice(0, KEPT_CHARACTERS).toWellFormed().replaceAll('\0', '')}~${uuidFrom(`name ${name}`)}`

export const isSubstitute = (name: string): boolean =>
  /~[\da-f]{8}-[\da-f]{4}-5[\da-f-]{21}$/.test(name)

function entityOf(stream: string): string {
  if (isStreamName(stream)) return stream
  const substitute = substituteFor(baseOf(stream))
  return isMetastream(stream) ? metastreamOf(substitute) : substitute
}

const factOf = (type: string): string =>
  type === '' || type.includes('\0') || Buffer.byteLength(type) > MAX_TYPE_BYTES
    ? substituteFor(type)
    : type

export function createdNsOf(record: EventRecord): bigint | undefined {
  const ticks = /^\d{1,17}$/.exec(propertyOf(record, 'created') ?? '')?.[0]
  return ticks === undefined ? undefined : BigInt(ticks) * NS_PER_TICK
}

export function copyOf(
  record: EventRecord,
  onRenamed: (from: string, to: string) => void,
): CopiedEvent {
  const { stream = '', revision = 0 } = record
  const entity = entityOf(stream)
  const converted = newEventOf(entity, record)
  const fact = factOf(converted.fact)
  if (entity !== stream) onRenamed(baseOf(stream), baseOf(entity))
  if (fact !== converted.fact) onRenamed(converted.fact, fact)
  const endsStream =
    revision >= TOMBSTONE_REVISION && fact === TOMBSTONE_TYPE && !isMetastream(stream)
  const ns = createdNsOf(record)
  const event = {
    ...converted,
    entity: endsStream ? metastreamOf(entity) : entity,
    fact,
    clock: ns === undefined ? undefined : clock.fromNs(ns),
  }
  return { event, stream, revision: endsStream ? undefined : revision }
}

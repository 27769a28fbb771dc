// Decodes the engine's packed outcomes of appends, and turns them into receipts.

import type { Receipt } from '../../types/index.js'
import { OUTCOME, OUTCOME_STATUS } from '../addon/layouts.js'
import type { ErrorData } from '../errors/error-data.js'
import { type ErrorCode, fromNativeText, hasCode, isRefused } from '../errors/errors.js'
import { stringifyJson } from '../loop/platform.js'
import { newVersions } from './versions.js'

/** Added to a receipt whose events were deleted. Other receipts do not have this field. */
const DELETED = { deleted: true } as const

/** A cursor over packed outcomes. Its getters describe the current outcome. */
export class Outcomes {
  readonly #bytes: Uint8Array
  readonly #view: DataView
  #at = 0

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes
    this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)
  }

  get atEnd(): boolean {
    return this.#at >= this.#bytes.length
  }

  /** The byte offset of the current outcome. */
  get offset(): number {
    return this.#at
  }

  next(): void {
    this.#at += this.#view.getUint32(this.#at + OUTCOME.length, true)
  }

  get sequence(): number {
    return this.#view.getUint32(this.#at + OUTCOME.sequence, true)
  }

  /** Number of events of the append; 0 if it failed. */
  get count(): number {
    return this.#view.getUint32(this.#at + OUTCOME.eventCount, true)
  }

  #status(): number {
    return this.#view.getUint8(this.#at + OUTCOME.status)
  }

  get failed(): boolean {
    return this.#status() === OUTCOME_STATUS.error
  }

  /** Whether the append stored events, and was not a duplicate. */
  get isNew(): boolean {
    return this.#status() === OUTCOME_STATUS.new && this.count > 0
  }

  /** The position of the append's first event. */
  get position(): number {
    return this.#view.getFloat64(this.#at + OUTCOME.position, true)
  }

  /** Seconds by which the recorded time is ahead of the machine's clock; 0 if the append failed. */
  get secondsAhead(): number {
    return this.failed ? 0 : this.#view.getUint32(this.#at + OUTCOME.secondsAhead, true)
  }

  error(): Error {
    const start = this.#at + OUTCOME.error
    const end = start + this.#view.getUint32(this.#at + OUTCOME.errorLength, true)
    return fromNativeText(Buffer.from(this.#bytes.subarray(start, end)).toString('utf8'))
  }

  /** Creates the receipt. `entities` is either the one entity of all events, or a list with the entity of each. */
  receipt(entities: string | readonly string[]): Receipt {
    const receipt =
      typeof entities === 'string' ? this.#receiptOfOne(entities) : this.#receiptOfMany(entities)
    return this.#status() === OUTCOME_STATUS.deleted ? Object.assign(receipt, DELETED) : receipt
  }

  #receiptOfMany(entities: readonly string[]): Receipt {
    const view = this.#view
    const at = this.#at
    const receipt = {
      position: view.getFloat64(at + OUTCOME.position, true),
      lastPosition: view.getFloat64(at + OUTCOME.lastPosition, true),
      version: view.getFloat64(at + OUTCOME.version, true),
      lastVersion: view.getFloat64(at + OUTCOME.lastVersion, true),
      count: this.count,
      duplicate: this.#status() !== OUTCOME_STATUS.new,
    }
    Object.defineProperty(receipt, LAZY_VERSIONS, { value: new LazyVersions(view, at, entities) })
    return Object.defineProperty(receipt, 'versions', versionsGetter) as Receipt
  }

  #receiptOfOne(entity: string): Receipt {
    const view = this.#view
    const at = this.#at
    const { count } = this
    const lastVersion = view.getFloat64(at + OUTCOME.lastVersion, true)
    const versions = newVersions()
    if (count > 0) versions.set(entity, lastVersion)
    return {
      position: view.getFloat64(at + OUTCOME.position, true),
      lastPosition: view.getFloat64(at + OUTCOME.lastPosition, true),
      version: view.getFloat64(at + OUTCOME.version, true),
      lastVersion,
      count,
      duplicate: this.#status() !== OUTCOME_STATUS.new,
      versions,
    }
  }
}

/** Whether any of the packed outcomes is an error with this code. */
export function hasError(bytes: Uint8Array, code: ErrorCode): boolean {
  for (const outcomes = new Outcomes(bytes); !outcomes.atEnd; outcomes.next()) {
    if (outcomes.failed && hasCode(outcomes.error(), code)) return true
  }
  return false
}

/** Packs one outcome with this error for each sequence number. */
export function failedOutcomes(sequences: readonly number[], error: object): Uint8Array {
  const text = Buffer.from(stringifyJson(error))
  const length = OUTCOME.error + text.length
  const bytes = Buffer.alloc(sequences.length * length)
  for (const [nth, sequence] of sequences.entries()) {
    const at = nth * length
    bytes.writeUInt32LE(length, at + OUTCOME.length)
    bytes.writeUInt32LE(sequence, at + OUTCOME.sequence)
    bytes.writeUInt8(OUTCOME_STATUS.error, at + OUTCOME.status)
    bytes.writeUInt32LE(text.length, at + OUTCOME.errorLength)
    bytes.set(text, at + OUTCOME.error)
  }
  return bytes
}

/** Packs the outcome of an append whose events are already stored, from a position on and with these versions. */
export function duplicateOutcome(
  sequence: number,
  position: number,
  versions: readonly number[],
): Uint8Array {
  const bytes = Buffer.alloc(OUTCOME.eachVersion + versions.length * 8)
  bytes.writeUInt32LE(bytes.length, OUTCOME.length)
  bytes.writeUInt32LE(sequence, OUTCOME.sequence)
  bytes.writeUInt8(OUTCOME_STATUS.duplicate, OUTCOME.status)
  bytes.writeUInt32LE(versions.length, OUTCOME.eventCount)
  bytes.writeDoubleLE(position, OUTCOME.position)
  bytes.writeDoubleLE(position + versions.length - 1, OUTCOME.lastPosition)
  bytes.writeDoubleLE(versions[0] ?? -1, OUTCOME.version)
  bytes.writeDoubleLE(versions.at(-1) ?? -1, OUTCOME.lastVersion)
  bytes.writeUInt32LE(versions.length, OUTCOME.versionCount)
  for (const [nth, version] of versions.entries())
    bytes.writeDoubleLE(version, OUTCOME.eachVersion + nth * 8)
  return bytes
}

/**
 * Creates the receipt of an append that was stored earlier. If an entity's name was purged, `known` is used in its
 * place. Without `known`, that entity is omitted from `versions`.
 */
export function earlierReceipt({ position, events, deleted }: EarlierAppend, known = ''): Receipt {
  const versions = newVersions()
  for (const [entity, version] of events) versions.set(entity || known, version)
  versions.delete('')
  return {
    position,
    lastPosition: position + events.length - 1,
    version: events[0]?.[1] ?? -1,
    lastVersion: events.at(-1)?.[1] ?? -1,
    count: events.length,
    duplicate: true,
    versions,
    ...(deleted ? DELETED : undefined),
  }
}

/** A stored append, as the engine describes it. */
export interface EarlierAppend {
  readonly position: number
  readonly events: readonly (readonly [entity: string, version: number])[]
  /** Whether any of the append's events is hidden. */
  readonly deleted: boolean
}

/**
 * Builds the map of versions on first use. Few callers need it, and for many entities it costs more than the rest of
 * the receipt.
 */
class LazyVersions {
  readonly #view: DataView
  readonly #at: number
  readonly #entities: readonly string[]
  #map: Map<string, number> | undefined

  constructor(view: DataView, at: number, entities: readonly string[]) {
    this.#view = view
    this.#at = at
    this.#entities = entities
  }

  get map(): ReadonlyMap<string, number> {
    if (this.#map === undefined) {
      this.#map = newVersions()
      const versionsAt = this.#at + OUTCOME.eachVersion
      for (const [index, entity] of this.#entities.entries()) {
        this.#map.set(entity, this.#view.getFloat64(versionsAt + index * 8, true))
      }
    }
    return this.#map
  }
}

const LAZY_VERSIONS = Symbol('versions')

// All receipts share one getter. If each receipt had its own, V8 would retain the receipt and its list of entities
// until the next full garbage collection, and copy them twice before then.
const versionsGetter: PropertyDescriptor & ThisType<{ readonly [LAZY_VERSIONS]: LazyVersions }> = {
  configurable: true,
  enumerable: true,
  get() {
    return this[LAZY_VERSIONS].map
  },
}

/**
 * Gives the outcomes of refused appends their real errors, which `errors` has by each append's index in the submission.
 */
export function withReasons(bytes: Uint8Array, errors: ReadonlyMap<number, ErrorData>): Uint8Array {
  if (errors.size === 0) return bytes
  const parts: Uint8Array[] = []
  for (const outcomes = new Outcomes(bytes); !outcomes.atEnd;) {
    const { offset, sequence, failed } = outcomes
    const error = failed && isRefused(outcomes.error()) ? errors.get(parts.length) : undefined
    outcomes.next()
    parts.push(error ? failedOutcomes([sequence], error) : bytes.subarray(offset, outcomes.offset))
  }
  return Buffer.concat(parts)
}

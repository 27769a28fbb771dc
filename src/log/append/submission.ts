// Appends, packed one after another into one growing buffer, each of them completely or not at all. A large one can
// pause, so that other work of the event loop gets its turn, and continues where it was.
import { describe } from '../../base/describe.js'
import { invalidArgument, limitExceeded, wrapThrown } from '../../base/errors.js'
import type { TurnBudget } from '../../base/loop/turn-budget.js'
import { deriveIds } from '../../native/binding.js'
import { APPEND, APPEND_FLAG } from '../../native/layouts.js'
import { Packer } from '../codec/packer.js'
import { writeOptions } from './append-options.js'
import type { ConditionHook } from './conditions.js'
import type { Owner } from './encrypted-conditions.js'
import { type Encryption, EnvelopePacker } from './envelope-packer.js'
import { EventPacker, type UncopiedPayload } from './event-packer.js'
import type { PayloadSchemas } from './payload-schemas.js'

const MAX_EVENTS = 65_536

// An append of more bytes is handed over in parts, so that each is packed into memory that is in the cache.
const PART_BYTES = 512 * 1024
// Events between two readings of the clock. The first ones, up to this number, are always packed at the call.
const STEP_EVENTS = 32

const NO_EVENTS: readonly unknown[] = []

/** The entity of all events of an append, or that of each. Its receipt needs them. */
export interface AppendedEntities extends Owner {
  entities: string | string[]
  /** The option `signal`, which is read with the others. */
  signal?: AbortSignal | undefined
}

export class Submission {
  readonly packer = new Packer()
  /** Set if the store encrypts. */
  readonly envelopes: EnvelopePacker | undefined
  readonly #eventPacker: EventPacker
  readonly #onCondition: ConditionHook | undefined
  #busy = false
  #readsOptions = false
  // The rest is about the append that is being packed. Its header is at #start.
  #start = 0
  #appended: AppendedEntities = { entities: '' }
  #entities: string[] | undefined
  /** Events that are still to be packed, after the first #done of them. */
  #events: readonly unknown[] = NO_EVENTS
  #done = 0
  /** Events that were packed before the first pause, and have left #events. */
  #before = 0
  /** Events of the whole append. */
  #count = 0
  #hasPaused = false

  constructor(maxPayloadBytes: number, schemas?: PayloadSchemas, encryption?: Encryption) {
    const envelopes = encryption && new EnvelopePacker(this.packer, encryption)
    // A server may know the declarations, but has no keys.
    const personal = schemas?.personal
    this.envelopes = envelopes
    this.#onCondition = envelopes
      ? (filters, afterAt, argument) => envelopes.condition(filters, afterAt, argument)
      : personal && ((filters, _, argument) => personal.blind(filters, argument))
    this.#eventPacker = new EventPacker(this.packer, maxPayloadBytes, schemas, this.envelopes)
  }

  /** Whether it has plaintext or searches that wait for the vault, so that it must not be handed over. */
  get lacksKeys(): boolean {
    return this.envelopes?.hasUnsealed === true
  }

  /** Whether an append is being packed, so that the caller is a getter or a toJSON() of its events. */
  get busy(): boolean {
    return this.#busy
  }

  /**
   * Packs one append, and returns whether it is complete. After an error the buffer is as it was.
   *
   * Appends with the same `idempotencyKey` are stored once. `budgetOf` returns the time budget for a number of events. With
   * one, packing may pause and return false. The caller can take the buffer then, the uncopied payload
   * belongs after it, and `resume` continues.
   */
  append(
    appended: AppendedEntities,
    sequence: number,
    events: unknown,
    options: unknown,
    budgetOf?: (count: number) => TurnBudget | undefined,
    idempotencyKey?: Uint8Array,
  ): boolean {
    if (this.#busy) {
      throw invalidArgument(
        'events',
        'cannot be appended by a getter or a toJSON() of an event that is being appended',
      )
    }
    if (typeof events !== 'object' || events === null) throw refusedEvents(events)
    this.#start = this.packer.at
    this.#busy = true
    this.#readsOptions = true
    this.envelopes?.beginAppend(appended, this.#start)
    try {
      const hasCommonExpect = this.#writeHeader(appended, sequence, options)
      this.#readsOptions = false
      return this.#begin(appended, events, hasCommonExpect, budgetOf, idempotencyKey)
    } catch (error) {
      throw this.#undo(error)
    } finally {
      this.#busy = false
    }
  }

  /** Continues the append that has paused, in an empty buffer. Returns whether it is complete. */
  resume(budget?: TurnBudget): boolean {
    this.#start = this.packer.at
    this.#busy = true
    this.envelopes?.beginAppend(this.#appended, undefined)
    try {
      return this.#packEvents(budget)
    } catch (error) {
      throw this.#undo(error)
    } finally {
      this.#busy = false
    }
  }

  /** Estimates the bytes of an append that has paused for the first time, by those of its first events. */
  get estimatedBytes(): number {
    const share = this.#before / (this.#before + this.#events.length) || 1
    return (this.packer.at - this.#start) / share + (this.#eventPacker.uncopied?.length ?? 0)
  }

  /** Returns the payload that belongs right after the buffer, if the append has paused before one. */
  takeUncopied(): UncopiedPayload | undefined {
    const { uncopied } = this.#eventPacker
    this.#eventPacker.uncopied = undefined
    return uncopied
  }

  /** Takes the buffer back to where the append began, and returns the error for the caller. */
  #undo(error: unknown): Error {
    this.packer.at = this.#start
    this.envelopes?.discardFrom(this.#start)
    this.#events = NO_EVENTS
    this.#eventPacker.uncopied = undefined
    return wrapThrown(this.#readsOptions ? 'options' : this.#eventPacker.argument, error)
  }

  /** Writes the header with the options, and returns whether they have an expected version. */
  #writeHeader(appended: AppendedEntities, sequence: number, options: unknown): boolean {
    const { packer } = this
    const start = this.#start
    packer.reserve(APPEND.bytes)
    packer.zeros(start, APPEND.bytes)
    packer.at += APPEND.bytes
    packer.view.setUint32(start + APPEND.sequence, sequence, true)
    return (
      options !== undefined && writeOptions(packer, start, options, appended, this.#onCondition)
    )
  }

  #begin(
    appended: AppendedEntities,
    events: object,
    hasCommonExpect: boolean,
    budgetOf: ((count: number) => TurnBudget | undefined) | undefined,
    idempotencyKey: Uint8Array | undefined,
  ): boolean {
    this.#appended = appended
    this.#entities = undefined
    this.#hasPaused = false
    this.#done = 0
    this.#before = 0
    const isList = Array.isArray(events)
    const count = isList ? events.length : 1
    if (count > MAX_EVENTS) throw limitExceeded('events', 'events', MAX_EVENTS, count)
    this.#count = count
    this.packer.view.setUint32(this.#start + APPEND.eventCount, count, true)
    const isOnce = idempotencyKey !== undefined && count > 0
    if (isOnce) this.packer.bytes[this.#start + APPEND.flags] = APPEND_FLAG.once
    this.#eventPacker.begin(hasCommonExpect, isOnce ? deriveIds(idempotencyKey, count) : undefined)
    const budget = budgetOf?.(count)
    this.#eventPacker.canLeavePayloads = budget !== undefined
    if (!isList) {
      this.#events = NO_EVENTS
      appended.entities = this.#eventPacker.write(events, 0)
      return this.#eventPacker.uncopied === undefined ? this.#end() : this.#pause()
    }
    this.#events = events
    if (this.#packEvents(budget)) return true
    // Copied at its first length, because the caller may change the list, and getters of events may have done so.
    const left: unknown[] = events.slice(this.#done, count)
    left.length = count - this.#done
    this.#events = left
    this.#before = this.#done
    this.#done = 0
    return false
  }

  /** Packs the events that are left. Returns false if it pauses before the last one. */
  #packEvents(budget: TurnBudget | undefined): boolean {
    const { packer } = this
    const eventPacker = this.#eventPacker
    const events = this.#events
    const count = events.length
    if (this.#count > STEP_EVENTS) budget?.start()
    for (let i = this.#done; i < count; ) {
      this.#noteEntity(eventPacker.write(events[i], this.#before + i))
      this.#done = ++i
      if (eventPacker.uncopied !== undefined) return this.#pause()
      if (budget !== undefined && i % STEP_EVENTS === 0 && i < count) {
        if (budget.isSpent() || packer.at - this.#start >= PART_BYTES) return this.#pause()
      }
    }
    return this.#end()
  }

  #noteEntity(entity: string): void {
    const appended = this.#appended
    const index = this.#before + this.#done
    if (this.#entities !== undefined) this.#entities[index] = entity
    else if (index === 0) appended.entities = entity
    else if (entity !== appended.entities) {
      // Allocated in one piece, because an array that grows leaves four times as much garbage.
      this.#entities = new Array<string>(this.#count)
      this.#entities.fill(appended.entities as string, 0, index)
      this.#entities[index] = entity
      appended.entities = this.#entities
    }
  }

  #pause(): false {
    this.#hasPaused = true
    return false
  }

  #end(): true {
    this.#events = NO_EVENTS
    const { view, at } = this.packer
    // The engine sets the length of an append that has paused, because its header was handed over already.
    if (!this.#hasPaused) view.setUint32(this.#start + APPEND.length, at - this.#start, true)
    return true
  }
}

/** Makes the error for a first argument that is neither an event nor a list, like the name of a stream. */
function refusedEvents(value: unknown): Error {
  const advice =
    typeof value === 'string' ? ': the entity is a member of each, { entity, fact }' : ''
  return invalidArgument(
    'events[0]',
    `is ${describe(value)}, but events must be an event or an array of events${advice}`,
  )
}

// A submission is a growing buffer of packed appends, which the engine receives in one call. Each append is packed
// either completely or not at all. A large one can pause to let the event loop run, and later resumes where it stopped.

import { deriveIds } from '../addon/binding.js'
import { APPEND, APPEND_FLAG } from '../addon/layouts.js'
import { Packer } from '../codec/packer.js'
import { describe } from '../errors/describe.js'
import { invalidArgument, limitExceeded, wrapThrown } from '../errors/errors.js'
import type { TurnBudget } from '../loop/turn-budget.js'
import type { PayloadHook } from '../payload-hook.js'
import { writeOptions } from './append-options.js'
import { ConditionValues } from './condition-values.js'
import type { ConditionHook, ConditionNeeds } from './conditions.js'
import type { EncodedAppend, EventEncoder } from './event-encoder.js'
import type { ConvertingStore } from './event-packer.js'
import { EventPacker, type UncopiedPayload } from './event-packer.js'
import type { Guard } from './guard.js'
import { setFlag } from './packed.js'
import type { PayloadChecks } from './payload-checks.js'
import type { SentEvent } from './repeated-payload.js'

const MAX_EVENTS = 65_536

// A larger append is handed over in parts, so that each part is packed into memory that is in the CPU cache.
const PART_BYTES = 512 * 1024
// The number of events between checks of the time budget. At least this many are packed during the call.
const STEP_EVENTS = 32

const COPIED_BYTES = 64 * 1024

const NO_EVENTS: readonly unknown[] = []

/**
 * What packing records about an append. `entities` is the one entity of all its events, or the entity of each, for the
 * receipt.
 */
export interface AppendedEntities extends EncodedAppend {
  entities: string | string[]
  /** Set for a command's append. */
  guard?: Guard | undefined
  /** Kept until the append settles, in case its ids are stored already. */
  sent?: readonly SentEvent[] | undefined
}

export interface SubmittingStore extends ConvertingStore {
  readonly schemas?: PayloadChecks | undefined
  readonly hook?: PayloadHook | undefined
  readonly needs?: ConditionNeeds | undefined
}

export class Submission {
  readonly packer: Packer
  readonly #encoder: EventEncoder | undefined
  readonly #eventPacker: EventPacker
  readonly #onCondition: ConditionHook
  readonly #sought: ConditionValues
  #busy = false
  #readsOptions = false
  // The remaining fields describe the append that is being packed. Its header is at #start.
  #start = 0
  #eventsAt = 0
  #appended: AppendedEntities = { entities: '' }
  #entities: string[] | undefined
  /** The events to pack. The first #done of them are finished. */
  #events: readonly unknown[] = NO_EVENTS
  #done = 0
  /** The number of events that were packed before the first pause, and are no longer in #events. */
  #before = 0
  /** The number of events in the whole append. */
  #count = 0
  #hasPaused = false

  /** With `subjects`, the submission is never sent, and lists there whose keys its events would need. */
  constructor(
    maxPayloadBytes: number,
    store: SubmittingStore = {},
    packer = new Packer(),
    subjects?: string[],
  ) {
    this.packer = packer
    const { schemas, hook } = store
    const encoder = hook?.encoderFor(packer, subjects)
    const sought = new ConditionValues(hook)
    this.#encoder = encoder
    this.#sought = sought
    this.#onCondition = (given, afterAt, argument, isOfFold) => {
      const stored = store.session?.onStored(given, argument) ?? given
      const filters = encoder?.addCondition(stored, afterAt, argument) ?? stored
      sought.add(filters)
      // If these events expired, a unique value would be free again.
      if (!isOfFold) void store.needs?.ofFilters('condition', undefined, filters)
      return filters
    }
    this.#eventPacker = new EventPacker(this.packer, maxPayloadBytes, {
      schemas,
      sought,
      encoder,
      store,
    })
  }

  /**
   * Whether the submission contains plaintext or searches that still need keys from the vault, or copied envelopes that
   * have yet to be recorded. If so, it must not be handed over until `complete()` has resolved.
   */
  get isIncomplete(): boolean {
    return this.#encoder?.hasPending === true
  }

  /** Nothing may be packed until this resolves. It never rejects, but refuses the appends that it cannot complete. */
  async complete(): Promise<void> {
    await this.#encoder?.complete()
  }

  /** Whether the append that is being packed cannot wait for `complete()`. */
  set isSynchronous(isSynchronous: boolean) {
    if (this.#encoder !== undefined) this.#encoder.isSynchronous = isSynchronous
  }

  /** Discards the bytes at and after an offset. */
  discardFrom(at: number): void {
    this.packer.at = at
    this.#encoder?.discardFrom(at)
  }

  /** Whether the appends whose events have ids get `sent`. */
  get keepsEvents(): boolean {
    return this.#eventPacker.keepsEvents
  }

  /** Whether an append is being packed. Only a getter or toJSON() of one of its events can observe this as true. */
  get busy(): boolean {
    return this.#busy
  }

  /**
   * Packs one append, and returns whether it is complete. If it throws, the buffer is unchanged.
   *
   * `budgetOf` returns the time budget for a number of events. If there is a budget, packing may pause and return
   * false. The caller then sends the buffer, followed by any uncopied payload, and calls `resume()`. Appends with the
   * same `idempotencyKey` are stored only once.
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
    this.#encoder?.beginAppend(appended, this.#start)
    this.#appended = appended
    this.#sought.clear()
    try {
      const hasCommonExpect = this.#writeHeader(appended, sequence, options)
      this.#readsOptions = false
      this.#eventsAt = this.packer.at
      const isPacked = this.#begin(appended, events, hasCommonExpect, budgetOf, idempotencyKey)
      this.#encoder?.endAppend(this.#start, isPacked)
      return isPacked
    } catch (error) {
      throw this.#undo(error)
    } finally {
      this.#busy = false
    }
  }

  /** Copies the events of the append that has just been completed, unless they are large or wait for their keys. */
  copyEvents(): Buffer | undefined {
    const { bytes, at } = this.packer
    if (this.isIncomplete || at - this.#eventsAt > COPIED_BYTES) return undefined
    const copy = Buffer.allocUnsafe(at - this.#eventsAt)
    bytes.copy(copy, 0, this.#eventsAt, at)
    return copy
  }

  /** Continues the append that has paused, in an empty buffer. Returns whether it is complete. */
  resume(budget?: TurnBudget): boolean {
    this.#start = this.packer.at
    this.#busy = true
    this.#encoder?.resumeAppend(this.#start)
    try {
      return this.#packEvents(budget)
    } catch (error) {
      throw this.#undo(error)
    } finally {
      this.#busy = false
    }
  }

  /** Estimates the total size of an append from its first events. Valid only at its first pause. */
  get estimatedBytes(): number {
    const share = this.#before / (this.#before + this.#events.length) || 1
    return (this.packer.at - this.#start) / share + (this.#eventPacker.uncopied?.length ?? 0)
  }

  /** Returns the large payload that must be sent right after the buffer, if the append has paused to copy one. */
  takeUncopied(): UncopiedPayload | undefined {
    const { uncopied } = this.#eventPacker
    this.#eventPacker.uncopied = undefined
    return uncopied
  }

  /** Rolls the buffer back to the start of the append, and returns the error to throw. */
  #undo(error: unknown): Error {
    this.discardFrom(this.#start)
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
    if (isOnce) setFlag(this.packer.bytes, this.#start, APPEND_FLAG.once)
    this.#eventPacker.begin(hasCommonExpect, isOnce ? deriveIds(idempotencyKey, count) : undefined)
    const budget = budgetOf?.(count)
    this.#eventPacker.canDeferPayloads = budget !== undefined
    if (!isList) {
      this.#events = NO_EVENTS
      appended.entities = this.#eventPacker.write(events, 0)
      return this.#eventPacker.uncopied === undefined ? this.#end() : this.#pause()
    }
    this.#events = events
    if (this.#packEvents(budget)) return true
    // Copy the remaining events, because the caller may change the array. Use its original length, which a getter may
    // have changed.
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
    for (let i = this.#done; i < count;) {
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
      // The array is allocated at its full size, because growing it would create four times as much garbage.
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
    const { sent } = this.#eventPacker
    if (sent !== undefined) {
      this.#appended.sent = sent
      this.#eventPacker.sent = undefined
    }
    const { view, at } = this.packer
    // The engine sets the length of an append that has paused, because its header was handed over already.
    if (!this.#hasPaused) view.setUint32(this.#start + APPEND.length, at - this.#start, true)
    return true
  }
}

/** Creates the error for a first argument that is neither an event nor an array, such as a stream name. */
function refusedEvents(value: unknown): Error {
  const advice =
    typeof value === 'string' ? ': name the entity in each event, as in { entity, fact }' : ''
  return invalidArgument(
    'events[0]',
    `is ${describe(value)}, but events must be an event or an array of events${advice}`,
  )
}

// The progress of a consumer, in memory and in the state log: its checkpoint, waiting keys and timers. A running consumer has one of
// these, and the writer opens one to change a consumer that is stopped.

import { isUnknownCall } from '../../../base/error-data.js'
import { stateLost } from '../../../base/errors.js'
import { Mutex } from '../../../base/loop/mutex.js'
import { stringifyJson } from '../../../base/platform.js'
import { positionOf } from '../../../log/codec/checkpoint.js'
import type { StoreContext } from '../../../log/context.js'
import { checkpointAt } from '../../../log/read/by-position.js'
import { countMissed } from '../../../log/read/missed.js'
import { readHead } from '../../../log/read/single-events.js'
import { DueQueue, type SavedQueue } from '../../../log/state/due-queue.js'
import type { RecordedEvent } from '../../../types/index.js'
import { ERASED, withoutDeleted } from './erasure.js'
import { deliverable, eventsOfKey, type Key, type KeyRecord } from './key.js'
import { type ConsumerRecord, encodeKey, pageName, readRecord } from './records.js'
import { type Changes, type SaveCall, writeChanges } from './saving.js'
import { Schedule, type ScheduleLimits } from './schedule.js'
import { WaitingKeys } from './waiting-keys.js'

/** While no event matches, the checkpoint is saved only after it has moved this far. */
const UNSAVED_POSITIONS = 1000
/** With this many changed keys, the consumer saves at once, and reads no further until then. */
const MAX_CHANGED_KEYS = 2048
/** How many events of a waiting key are read at once. */
const READ_AGAIN = 64

export interface StateOptions {
  readonly context: StoreContext
  readonly name: string
  /** The record in the state log, and the one that this run starts with. */
  readonly stored: ConsumerRecord | undefined
  readonly record: ConsumerRecord
  readonly limits: ScheduleLimits
  readonly write: SaveCall
}

/** What a running consumer contributes to each save. */
export interface RunHooks {
  /** Returns further fields for the record, as of the checkpoint. `missed` is added to the count so far. */
  fields(checkpoint: number): Partial<ConsumerRecord>
  /** The due timers that have left the queue, and are not finished. */
  openTimers(): SavedQueue['entries']
  /** Resolves when the effects of the finished events are durable. */
  sync(): Promise<void>
}

export class ConsumerState {
  readonly context: StoreContext
  readonly name: string
  readonly schedule: Schedule
  readonly waiting: WaitingKeys
  readonly timers: DueQueue
  /** Held for reads that change the queues, and while a save decides what to write. */
  readonly lock = new Mutex()
  record: ConsumerRecord
  hooks: RunHooks | undefined
  /** The writer's clock, by which timers are due, minus this process's. */
  clockOffset = 0
  /** The missed events of earlier runs, and those that expired while this run had them waiting. */
  missed: number
  /** Changes that go with the next save, beside those of keys and queues. */
  readonly pendingWrites = { keys: new Map() as Changes, pages: new Map() as Changes }
  readonly #retries: DueQueue
  readonly #write: SaveCall
  readonly #saving = new Mutex()
  /** False with the writer of an earlier release. The queue of retries then stays in memory, and the next run reads all keys. */
  #savesIndex = true
  #queued: Promise<void> | undefined
  #stored: ConsumerRecord | undefined

  /** Makes the state of a consumer that does not run, to inspect or change it. */
  static ofStopped(context: StoreContext, name: string, record: ConsumerRecord, write: SaveCall) {
    const limits = { concurrency: 0, window: 0, slow: 0 }
    return new ConsumerState({ context, name, stored: record, record, limits, write })
  }

  constructor({ context, name, stored, record, limits, write }: StateOptions) {
    this.context = context
    this.name = name
    this.record = record
    this.missed = record.missed ?? 0
    this.#stored = stored
    this.#write = write
    const readPage = (page: string): Promise<Uint8Array> => this.#readPage(page)
    this.timers = new DueQueue('timers/', readPage, record.timers)
    this.#retries = new DueQueue('retries/', readPage, record.waiting?.index?.retries)
    const dependencies = { context, name, record, retries: this.#retries, lock: this.lock }
    this.waiting = new WaitingKeys(dependencies, positionOf(record.after))
    this.schedule = new Schedule(this.waiting, limits, record.order === 'log', record.ahead)
  }

  /** Loads the waiting keys that belong in memory. */
  async restore(longestRetryMs?: number): Promise<void> {
    if (this.#stored !== undefined) await this.waiting.restore(longestRetryMs)
  }

  async #readPage(page: string): Promise<Uint8Array> {
    const bytes = await this.context.state.get('waiting', pageName(this.name, page))
    if (bytes !== undefined) return bytes
    // This rejects if another owner has taken over, which may have removed the page.
    await this.#write({ restsOn: -1 })
    throw stateLost(this.name)
  }

  /** Whether so much has changed that it has to be saved before the consumer reads on. */
  get isSaveUrgent(): boolean {
    return this.waiting.changed.size >= MAX_CHANGED_KEYS || this.timers.isFull
  }

  /** Whether the log is handled up to a position, and nothing is running or due. */
  isQuiet(position: number, now: number): boolean {
    const { schedule, waiting, timers } = this
    if (schedule.isRunning || schedule.keys.size > 0) return false
    const isBlocked = this.record.order === 'log' && waiting.size > 0
    const nextDueAt = Math.min(waiting.nextDueAt(), waiting.nextLoadAt, timers.nextDueAt)
    return (isBlocked || schedule.checkpoint >= position) && nextDueAt > now
  }

  /** Reads the next events of a waiting key, for `Schedule.load()`. */
  async readAgain(
    key: Key,
    decrypt?: false,
  ): Promise<{ events: readonly RecordedEvent[]; readTo: number }> {
    const { session } = this.context
    const [{ lastPassed }, backfill] = [key, key.record?.backfill]
    const isOpen = ({ position }: RecordedEvent): boolean =>
      !backfill || position >= backfill.before || backfill.positions.includes(position)
    // Expired events are counted as the key passes them, which is simple if it gets one event at a time.
    const limit = session.native.hasExpired ? 1 : READ_AGAIN
    key.readEpoch = session.native.deletionEpoch
    for (let after = Math.max(key.readTo, key.nextPosition - 1); ; ) {
      const query = eventsOfKey(session, this.record, key.name, { after, limit, decrypt })
      // Later events reach the key through the window.
      const found = (await query.toArray()).filter((event) => event.position <= lastPassed)
      const readTo = found.length < limit ? lastPassed : (found.at(-1) as RecordedEvent).position
      const events = deliverable(this.name, this.record.filters, found).filter(isOpen)
      await this.#passExpired(key, (events[0]?.position ?? readTo + 1) - 1)
      if (events.length > 0 || readTo === lastPassed) return { events, readTo }
      after = readTo
    }
  }

  /** Counts the events of a key that expired while it waited, up to a position before which it has no visible ones. */
  async #passExpired(key: Key, upTo: number): Promise<void> {
    const { session } = this.context
    const after = key.readTo
    if (!session.native.hasExpired || upTo <= after) return
    const { filters } = eventsOfKey(session, this.record, key.name, {})
    const missed = await countMissed(session, filters, { after, asOf: upTo })
    if (missed === 0 || key.readTo !== after) return
    this.missed += missed
    key.readTo = upTo
  }

  /** Counts an event that turned out to be hidden as missed, unless somebody deleted it. */
  async countIfExpired(position: number): Promise<void> {
    const window = { after: position - 1, asOf: position }
    const missed = await countMissed(this.context.session, [{}], window)
    this.missed += missed
  }

  /** Saves everything that has changed by now. By default, it skips a checkpoint that has only passed a few other events. */
  async save(when?: 'always' | 'ifMoved'): Promise<void> {
    const savedIndex = this.#savesIndex
    try {
      await this.#save(when)
    } catch (error) {
      if (!isUnknownCall(error) || this.record.due !== undefined || !savedIndex) throw error
      this.#savesIndex = false
      await this.#save(when)
    }
  }

  #save(when: 'always' | 'ifMoved' | undefined): Promise<void> {
    // A save that has not started yet includes this caller's changes too.
    if (when === undefined && this.#queued !== undefined) return this.#queued
    this.#queued = this.#saving.run(async () => {
      this.#queued = undefined
      const { waiting } = this
      let names: readonly string[] = []
      try {
        const planned = await this.lock.run(async () => {
          await Promise.all([this.timers.flush(), this.#retries.flush()])
          names = [...waiting.changed]
          waiting.changed.clear()
          return this.#plan(names)
        })
        const moved = planned.checkpoint - positionOf(planned.record.after)
        const hasMoved = moved >= (when === 'ifMoved' ? 1 : UNSAVED_POSITIONS)
        if (when === 'always' || hasMoved || this.#isOutdated(planned)) await this.#store(planned)
      } catch (error) {
        for (const name of names) {
          waiting.changed.add(name)
          if (waiting.stored.has(name)) waiting.stored.set(name, undefined)
        }
        throw error
      }
      await this.lock.run(() => {
        for (const name of names) if (!waiting.stored.get(name)) waiting.stored.delete(name)
        waiting.evict()
      })
    })
    return this.#queued
  }

  async #plan(names: readonly string[]): Promise<PlannedSave> {
    const { waiting, schedule, hooks, record } = this
    // All this is taken before anything is awaited, because the keys and timers have to match the checkpoint.
    const { checkpoint, ahead } = schedule
    const fields = hooks?.fields(checkpoint)
    const queue = record.due && this.timers.snapshot()
    const timers = queue && {
      ...queue,
      entries: [...queue.entries, ...(hooks?.openTimers() ?? [])],
    }
    const pages = new Map([...this.pendingWrites.pages, ...this.timers.unsavedPages])
    const visible = await Promise.all(names.map((name) => this.#visibleRecordOf(name)))

    const keys: Changes = new Map(this.pendingWrites.keys)
    for (const [index, name] of names.entries()) {
      const left = visible[index]
      // Even the removal of a record stores its name, which a compaction may just have erased.
      if (left === undefined && !waiting.stored.has(name)) continue
      waiting.stored.set(name, left)
      keys.set(name, left && encodeKey(left, record.since))
    }
    for (const [name, page] of this.#retries.unsavedPages) pages.set(name, page)
    const missed = this.missed + (fields?.missed ?? 0)
    const summary = waiting.summary('stored')
    if (!this.#savesIndex) pages.clear()
    const next = {
      ...record,
      ...fields,
      ahead,
      missed,
      timers,
      waiting: this.#savesIndex ? summary : undefined,
    }
    return { checkpoint, record: next, keys, pages }
  }

  /** Returns a key's record without what it would reveal of deleted events, and brings the key in memory up to date with that. */
  async #visibleRecordOf(name: string): Promise<KeyRecord | undefined> {
    const key = this.waiting.get(name)
    if (key?.record === undefined) return undefined
    const { record, lastPassed } = key
    const left = await withoutDeleted(this.context, this.record, name, record)
    const hasMoved = left?.position !== record.position
    if (hasMoved && key.events.length === 0)
      await this.#passExpired(key, Math.min((left?.position ?? Infinity) - 1, lastPassed))
    if (left === record || key.record !== record) return left
    if (left?.error === ERASED) this.waiting.put(key, left)
    else if (left !== undefined && key.state === 'idle')
      this.waiting.resume(key, Math.min(left.position, lastPassed + 1))
    // An event that arrived meanwhile needs a record.
    else if (key.lastPassed > lastPassed) this.waiting.changed.add(name)
    return left
  }

  #isOutdated({ record, keys, pages }: PlannedSave): boolean {
    if (keys.size + pages.size > 0 || this.#stored === undefined) return true
    const textOf = (one: ConsumerRecord): string => stringifyJson({ ...one, hasCaughtUp: true })
    return textOf(record) !== textOf(this.#stored)
  }

  async #store({ checkpoint, keys, pages, ...planned }: PlannedSave): Promise<void> {
    const { session } = this.context
    await this.hooks?.sync()
    const restsOn = await readHead(session)
    const hasMoved = checkpoint > positionOf(planned.record.after)
    const after = hasMoved ? await checkpointAt(session, checkpoint) : planned.record.after
    const record = { ...planned.record, after }
    await writeChanges(this.#write, () => readRecord(this.context.state, this.name), {
      record,
      keys,
      pages,
      restsOn,
    })
    this.#stored = record
    this.record = { ...record, holder: this.record.holder }
    this.timers.saved(pages)
    this.#retries.saved(pages)
    this.pendingWrites.keys.clear()
    this.pendingWrites.pages.clear()
  }
}

interface PlannedSave {
  readonly checkpoint: number
  readonly record: ConsumerRecord
  readonly keys: Changes
  readonly pages: Changes
}

// A consumer's progress, in memory and in the state log: its checkpoint, its waiting keys and its timers. This class
// adds the I/O that `Schedule` leaves out: it reads backlogs, and saves all three together.
//
// A running consumer has one instance. The writer creates a temporary one to inspect or change a stopped consumer.

import { positionOf } from '../../core/codec/checkpoint.js'
import type { StoreContext } from '../../core/context.js'
import { consumerRunning, stateLost } from '../../core/errors/errors.js'
import { invariant } from '../../core/errors/invariant.js'
import { Mutex } from '../../core/loop/mutex.js'
import { stringifyJson } from '../../core/loop/platform.js'
import { checkpointAt } from '../../core/read/by-position.js'
import { countMissed } from '../../core/read/missed.js'
import { readHead } from '../../core/read/single-events.js'
import { SIZES } from '../../core/sizes.js'
import type { RecordedEvent } from '../../types/index.js'
import { DueQueue, type SavedQueue } from './due-queue.js'
import { ERASED, withoutDeleted } from './erasure.js'
import {
  countExpiredOfKey,
  deliverable,
  eventsOfKey,
  isUnfinished,
  type Key,
  type KeyRecord,
} from './key.js'
import { type ConsumerRecord, encodeKey, pageName, readRecord } from './records.js'
import { type Changes, type SaveCall, writeChanges } from './saving.js'
import { Schedule, type ScheduleLimits } from './schedule.js'
import { WaitingKeys } from './waiting-keys.js'

export interface LossNotes {
  add(): void
  /** Resolves once every added loss has raised the consumer's loss mark. */
  stored(): Promise<void>
}

export interface StateOptions {
  /** Records the losses that only the consumer's state knows of. */
  readonly losses?: LossNotes | undefined
  readonly context: StoreContext
  readonly name: string
  /** The record that is in the state log, or undefined for a new consumer. */
  readonly stored: ConsumerRecord | undefined
  /** The record with which this run starts. */
  readonly record: ConsumerRecord
  readonly limits: ScheduleLimits
  readonly write: SaveCall
}

/** What a running consumer contributes to each save. */
export interface RunHooks {
  /** Returns further fields for the record, as of the checkpoint. Its `missed` is added to `ConsumerState.missed`. */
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
  /** Held while keys or timers move between disk and memory, and while a save decides what to write. */
  readonly lock = new Mutex()
  record: ConsumerRecord
  hooks: RunHooks | undefined
  /** The writer's clock minus this process's clock. Timers are due by the writer's clock. */
  clockOffset = 0
  /** The events that earlier runs missed, plus those that expired in this run while they were waiting. */
  missed: number
  /** Further values to write with the next save, apart from the changes to waiting keys and queues. */
  readonly pendingWrites = { keys: new Map() as Changes, pages: new Map() as Changes }
  /** The due times of the waiting keys that were evicted from memory. */
  readonly #retries: DueQueue
  /**
   * The expired events that each key's saved record has passed, but the key in memory has not. This run may yet handle
   * them, so they count as missed only in what is saved.
   */
  readonly #missedIfStopped = new Map<string, number>()
  readonly #losses: LossNotes | undefined
  readonly #write: SaveCall
  readonly #saving = new Mutex()
  /** A save that is waiting for the previous one to end. */
  #queued: Promise<void> | undefined
  #stored: ConsumerRecord | undefined
  #isClosed = false

  /** Creates the state of a stopped consumer, to inspect or change it. */
  static ofStopped(
    context: StoreContext,
    name: string,
    record: ConsumerRecord,
    write: SaveCall,
    losses?: LossNotes,
  ) {
    const limits = { concurrency: 0, window: 0, slow: 0 }
    return new ConsumerState({ context, name, stored: record, record, limits, write, losses })
  }

  constructor({ context, name, stored, record, limits, write, losses }: StateOptions) {
    this.context = context
    this.name = name
    this.record = record
    this.missed = record.missed ?? 0
    this.#stored = stored
    this.#write = write
    this.#losses = losses
    const readPage = (page: string): Promise<Uint8Array> => this.#readPage(page)
    this.timers = new DueQueue('timers/', readPage, record.timers)
    this.#retries = new DueQueue('retries/', readPage, record.waiting?.index?.retries)
    const dependencies = { context, name, record, retries: this.#retries, lock: this.lock }
    this.waiting = new WaitingKeys(dependencies, positionOf(record.after))
    this.schedule = new Schedule(this.waiting, limits, record.order === 'log', record.ahead)
  }

  /** Loads the waiting keys that belong in memory. */
  async restore(longestRetryMs?: number): Promise<void> {
    const { waiting } = this
    if (this.#stored === undefined) return
    await waiting.restore(longestRetryMs)
    if (this.#stored.waiting !== undefined || waiting.size === 0) return
    // An interrupted save may have stored a timer's key, but not the queue that the timer had left.
    await this.timers.remove((positions) =>
      waiting.withEvicted(positions.map(String), (evicted) => {
        return new Set(positions.filter((one) => evicted.has(`${one}`) || waiting.get(`${one}`)))
      }),
    )
  }

  async #readPage(page: string): Promise<Uint8Array> {
    const bytes = await this.context.state.get('waiting', pageName(this.name, page))
    if (bytes !== undefined) return bytes
    // A new owner may have removed the page. In that case this empty commit rejects with ERR_CONSUMER_RUNNING.
    await this.#write({ dependsOn: -1 })
    throw stateLost(this.name)
  }

  /** Whether so much has changed that the consumer must save before it reads more events. */
  get isSaveUrgent(): boolean {
    return this.waiting.changed.size >= SIZES.changedKeys || this.timers.isFull
  }

  /** Whether the log has been handled up to a position, and nothing is running or due. */
  isQuiet(position: number, now: number): boolean {
    const { schedule, waiting, timers } = this
    if (schedule.isRunning || schedule.windowKeys.size > 0) return false
    const isBlocked = this.record.order === 'log' && waiting.size > 0
    const nextDueAt = Math.min(waiting.nextDueAt(), waiting.nextLoadAt, timers.nextDueAt)
    return (isBlocked || schedule.checkpoint >= position) && nextDueAt > now
  }

  /** Reads the next events of a waiting key's backlog from the log, for `Schedule.load()`. */
  async readBacklog(
    key: Key,
    decrypt?: false,
  ): Promise<{ events: readonly RecordedEvent[]; loadedTo: number }> {
    const { session } = this.context
    const { backlogEnd, record } = key
    const isOpen = ({ position }: RecordedEvent): boolean =>
      record === undefined || isUnfinished(record, position)
    key.readEpoch = session.native.deletionEpoch
    for (let after = Math.max(key.loadedTo, key.nextPosition - 1); ;) {
      // Expired events are counted as the key moves past them, which is simplest with one event at a time.
      const limit = session.native.hasExpired ? 1 : SIZES.backlogBatch
      const query = eventsOfKey(session, this.record, key.name, { after, limit, decrypt })
      // Events after the backlog have yet to come from the log reader, and must not be delivered twice.
      const found = (await query.toArray()).filter((event) => event.position <= backlogEnd)
      // The store's first expiry has overtaken the read, and may have left gaps in the batch.
      if (limit > 1 && session.native.hasExpired) continue
      const loadedTo = found.length < limit ? backlogEnd : (found.at(-1) as RecordedEvent).position
      const events = deliverable(this.name, this.record.filters, found).filter(isOpen)
      this.#pass(key, await this.#expiredOf(key, (events[0]?.position ?? loadedTo + 1) - 1))
      if (events.length > 0 || loadedTo === backlogEnd) return { events, loadedTo }
      after = loadedTo
    }
  }

  /**
   * Counts the events of a key that expired while it waited. The key must have no visible unfinished event up to
   * `upTo`.
   */
  async #expiredOf(key: Key, upTo: number): Promise<ExpiredEvents | undefined> {
    const [{ session }, after] = [this.context, key.passedTo]
    if (!session.native.hasExpired || upTo <= after) return undefined
    const count = await countExpiredOfKey(session, this.record, key.name, { after, asOf: upTo })
    return { count, after, upTo }
  }

  /** Moves a key past its expired events, unless it has moved since they were counted. */
  #pass(key: Key, expired: ExpiredEvents | undefined): void {
    if (!expired?.count || key.loadedTo !== expired.after) return
    this.missed += expired.count
    this.#reportHidden(expired.count, expired.after)
    key.loadedTo = expired.upTo
    this.waiting.changed.add(key.name)
  }

  /** Counts a hidden event as missed if it expired or was lost, but not if it was deleted. */
  async countIfExpired(position: number): Promise<void> {
    const window = { after: position - 1, asOf: position }
    const missed = await countMissed(this.context.session, [{}], window)
    this.missed += missed
    this.#reportHidden(missed, window.after)
  }

  /** Counts an event that is skipped because it cannot be decrypted. */
  countSkipped(): void {
    this.missed++
    this.#losses?.add()
  }

  /** Events after the saved checkpoint were counted when they were hidden. */
  #reportHidden(count: number, after: number): void {
    if (count > 0 && after < positionOf((this.#stored ?? this.record).after)) this.#losses?.add()
  }

  /**
   * Saves all changes so far. If only the checkpoint has changed, it is written once it has moved by
   * `SIZES.unsavedPositions`, or by any amount with 'ifMoved'. With 'always', the record is written in any case.
   */
  save(when?: 'always' | 'ifMoved'): Promise<void> {
    // A queued save has not started yet, so it will include this caller's changes.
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
        const hasMoved = moved >= (when === 'ifMoved' ? 1 : SIZES.unsavedPositions)
        if (when === 'always' || hasMoved || this.#isOutdated(planned)) await this.#store(planned)
      } catch (error) {
        // The write may or may not have happened, so the next save must write these keys again.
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

  /** Refuses all later saves, which could overwrite those of the next run. Resolves when none is under way. */
  close(): Promise<void> {
    this.#isClosed = true
    return this.#saving.run(() => {})
  }

  /** Computes the values to write. `names` are the waiting keys that have changed. */
  async #plan(names: readonly string[]): Promise<PlannedSave> {
    const { waiting, schedule, hooks, record } = this
    // Take all of this before the first `await`, because the keys and timers must match the checkpoint.
    const { checkpoint, ahead } = schedule
    invariant(checkpoint >= positionOf(record.after), 'a checkpoint never moves back')
    const fields = hooks?.fields(checkpoint)
    const queue = record.due && this.timers.snapshot()
    const timers = queue && {
      ...queue,
      entries: [...queue.entries, ...(hooks?.openTimers() ?? [])],
    }
    const pages = new Map([...this.pendingWrites.pages, ...this.timers.unsavedPages])
    const backlogEndOf = (name: string): number => waiting.get(name)?.backlogEnd ?? -1
    const backlogEnds = names.map(backlogEndOf)
    const checks = await Promise.all(names.map((name) => this.#check(name)))

    // Nothing is awaited from here on, so the keys in memory and the values to write change together.
    const keys: Changes = new Map(this.pendingWrites.keys)
    for (const [index, name] of names.entries()) {
      const check = checks[index]
      const left = check?.left
      const before = this.#missedIfStopped.get(name) ?? 0
      this.#missedIfStopped.delete(name)
      if (check !== undefined) this.#apply(check)
      const added = (this.#missedIfStopped.get(name) ?? 0) - before
      if (check?.expired !== undefined) this.#reportHidden(added, check.expired.after)
      // An event arrived for the key during the reads, so it needs a record after all.
      if (left === undefined && backlogEndOf(name) > (backlogEnds[index] as number))
        waiting.changed.add(name)
      // Removing a record also writes its name to the state log, and a compaction may just have erased that name.
      if (left === undefined && !waiting.stored.has(name)) continue
      waiting.stored.set(name, left)
      keys.set(name, left && encodeKey(left, record.since))
    }
    for (const [name, page] of this.#retries.unsavedPages) pages.set(name, page)
    let missed = this.missed + (fields?.missed ?? 0)
    for (const count of this.#missedIfStopped.values()) missed += count
    const next = { ...record, ...fields, ahead, missed, timers, waiting: waiting.summary('stored') }
    return { checkpoint, record: next, keys, pages }
  }

  /** Compares a key's record with the log. It changes nothing. */
  async #check(name: string): Promise<KeyCheck | undefined> {
    const key = this.waiting.get(name)
    if (key?.record === undefined) return undefined
    const { record, backlogEnd } = key
    const left = await withoutDeleted(this.context, this.record, name, record)
    const hasMoved = left?.position !== record.position
    const upTo = Math.min((left?.position ?? Infinity) - 1, backlogEnd)
    const expired = hasMoved ? await this.#expiredOf(key, upTo) : undefined
    return { key, record, left, backlogEnd, expired }
  }

  /** Updates a key in memory to match what is saved of it. */
  #apply({ key, record, left, backlogEnd, expired }: KeyCheck): void {
    // The key may have failed again or finished during the reads. The next save then writes that change.
    const isOutdated = left !== record && key.record === record && key.state !== 'gone'
    const mustMove = isOutdated && left?.position !== record.position && key.state !== 'running'
    if (mustMove) key.unload()
    // A running key may be reading its backlog, and then counts its expired events itself.
    if (key.events.length === 0 && key.state !== 'running') this.#pass(key, expired)
    else if (expired?.after === key.passedTo) this.#missedIfStopped.set(key.name, expired.count)
    if (mustMove) this.waiting.passHidden(key, Math.min(left?.position ?? Infinity, backlogEnd + 1))
    else if (isOutdated && left?.error === ERASED) this.waiting.put(key, left)
  }

  /** Whether a planned save differs from what is stored, apart from its checkpoint. */
  #isOutdated({ record, keys, pages }: PlannedSave): boolean {
    if (keys.size + pages.size > 0 || this.#stored === undefined) return true
    return stringifyJson(record) !== stringifyJson(this.#stored)
  }

  async #store({ checkpoint, keys, pages, ...planned }: PlannedSave): Promise<void> {
    const { session } = this.context
    if (this.#isClosed) throw consumerRunning(this.name, undefined, 'elsewhere')
    await this.hooks?.sync()
    // No later run would find a loss that this save has passed.
    await this.#losses?.stored()
    const dependsOn = await readHead(session)
    const hasMoved = checkpoint > positionOf(planned.record.after)
    const after = hasMoved ? await checkpointAt(session, checkpoint) : planned.record.after
    const record = { ...planned.record, after }
    await writeChanges(this.#write, () => readRecord(this.context.state, this.name), {
      record,
      keys,
      pages,
      dependsOn,
    })
    this.#stored = record
    this.record = { ...record, owner: this.record.owner }
    this.timers.saved(pages)
    this.#retries.saved(pages)
    this.pendingWrites.keys.clear()
    this.pendingWrites.pages.clear()
  }
}

/** The events of a key that have expired after one position, and up to another. */
interface ExpiredEvents {
  readonly count: number
  readonly after: number
  readonly upTo: number
}

/** A key's record, and what is left of it without the traces of hidden events. */
interface KeyCheck {
  readonly key: Key
  readonly record: KeyRecord
  readonly left: KeyRecord | undefined
  readonly backlogEnd: number
  readonly expired: ExpiredEvents | undefined
}

interface PlannedSave {
  readonly checkpoint: number
  readonly record: ConsumerRecord
  readonly keys: Changes
  readonly pages: Changes
}

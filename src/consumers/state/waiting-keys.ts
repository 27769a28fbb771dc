// The waiting keys of a consumer: those that wait for a retry, have a slow handler, or are parked until an operator
// acts.
//
// Each has a record in the state log, and memory is a cache of those records. Usually they all fit. If not, the keys
// that were parked first and those that are due last are evicted. An evicted key is found again in three ways:
//
// - By name, when one of its events arrives or an operator asks for it.
// - By due time, through a `DueQueue` on disk. That queue holds positions, because names would have to be erased from
//   it after a deletion. The event at the position identifies the key.
// - By a scan of all records, if that event is deleted or belongs to another key.

import type { StoreContext } from '../../core/context.js'
import { invariant } from '../../core/errors/invariant.js'
import type { Mutex } from '../../core/loop/mutex.js'
import { readEvents } from '../../core/read/by-position.js'
import { SIZES } from '../../core/sizes.js'
import { DueKeys } from './due-keys.js'
import type { DueEntry, DueQueue } from './due-queue.js'
import { isThrottled, Key, type KeyRecord, keyOf, pendingAt } from './key.js'
import {
  type ConsumerRecord,
  type KeyPage,
  listKeys,
  type NewestFailure,
  readKeys,
  readSummarizedKeys,
  type WaitingSummary,
} from './records.js'

export interface WaitingKeysDependencies {
  readonly context: StoreContext
  readonly name: string
  readonly record: Pick<ConsumerRecord, 'order' | 'since' | 'waiting'>
  /** The due times of evicted keys. */
  readonly retries: DueQueue
  /** Held while keys move between disk and memory, and while a save decides what to write. */
  readonly lock: Mutex
}

export class WaitingKeys {
  /** The position up to which the consumer has read the log. */
  logReadTo: number
  /** How many events the consumer has handled successfully. */
  successes: number
  /** The names whose records have changed since the last save began. */
  readonly changed = new Set<string>()
  /**
   * The saved record of each key in memory. An entry of undefined means that the state log may hold an outdated record.
   * A key without an entry has no saved record.
   */
  readonly stored = new Map<string, KeyRecord | undefined>()
  /**
   * The parked keys that a save has dropped, because their events were hidden. A caller may just have learnt of them
   * from `onParked`, so `retry()` and `skip()` still accept them once, until their next event or a compaction.
   */
  readonly droppedWhileParked = new Set<string>()
  /** The waiting keys in memory that are not parked. */
  readonly unfinishedInMemory = new Map<string, Key>()
  readonly #parked = new Map<string, Key>()
  /**
   * The idle keys by due time. Those that an outage would throttle have their own queue, so that they delay no others.
   */
  readonly #due = { retries: new DueKeys(), others: new DueKeys() }
  readonly #dependencies: WaitingKeysDependencies
  /**
   * What is known about the evicted keys: their counts, whether a parked one has `isAlone`, and whether a scan is
   * needed. It is saved in the summary, so its field names must not change.
   */
  readonly #evicted = { unfinished: 0, parked: 0, hasAlone: false, mustScan: false }
  #newestEvicted: NewestFailure | undefined
  /** Whether a parked key in memory may have `isAlone`. */
  #hasAlone = false
  /** False while `reindex()` is counting the evicted keys. */
  #isIndexed = true
  /** The entries that have left the queue, and whose keys are being read. */
  #loading: DueEntry[] = []
  /** The scan of all records that is in progress. */
  #scan: AsyncIterator<KeyPage> | undefined
  /** The longest delay that a retry in the queue can have, from the option `retryDelayMs`. */
  #longestRetryMs = Infinity

  constructor(dependencies: WaitingKeysDependencies, checkpoint: number) {
    this.#dependencies = dependencies
    this.logReadTo = checkpoint
    this.successes = dependencies.record.waiting?.successes ?? 0
  }

  /**
   * Loads the keys that the previous run had in memory, or reads all keys if its index cannot be used. Retries that are
   * more than `longestRetryMs` away are brought forward, so that a shorter `retryDelayMs` takes effect.
   */
  async restore(longestRetryMs?: number): Promise<void> {
    const { context, name, record } = this.#dependencies
    const { index, newest } = record.waiting ?? {}
    const before = index?.longestRetryMs ?? Infinity
    this.#longestRetryMs = longestRetryMs ?? before
    const cached =
      index &&
      this.#longestRetryMs >= before &&
      (await readSummarizedKeys(context.state, name, record))
    if (!cached) return this.reindex()
    Object.assign(this.#evicted, index.evicted)
    if (!index.cached.includes(newest?.key as string)) this.#newestEvicted = newest
    for (const [key, found] of cached) this.#cache(key, found)
  }

  /** Rebuilds the counts and the queue of the evicted keys from their records. */
  reindex(): Promise<void> {
    const { context, name, record, retries, lock } = this.#dependencies
    return lock.run(async () => {
      Object.assign(this.#evicted, { unfinished: 0, parked: 0, hasAlone: false, mustScan: false })
      this.#scan = this.#newestEvicted = undefined
      retries.clear()
      // If the listing fails, the counts are incomplete and must not be saved.
      this.#isIndexed = false
      // The keys that are already in memory must stay there. A later page would count them again, and a save that is
      // under way may not have written them yet.
      const kept = new Set(this.stored.keys())
      for await (const page of listKeys(context.state, name, record.since)) {
        for (const [key, found] of page) if (!this.#isInMemory(key)) this.#cache(key, found)
        this.evict(kept)
      }
      this.#isIndexed = true
    })
  }

  get unfinished(): number {
    return this.unfinishedInMemory.size + this.#evicted.unfinished
  }

  get parked(): number {
    return this.#parked.size + this.#evicted.parked
  }

  get size(): number {
    return this.unfinished + this.parked
  }

  get hasEvicted(): boolean {
    return this.#evicted.unfinished + this.#evicted.parked > 0 || !this.#isIndexed
  }

  /** Returns a key if it is in memory. */
  get(name: string): Key | undefined {
    return this.unfinishedInMemory.get(name) ?? this.#parked.get(name)
  }

  /** Whether a key that is not parked may have an unfinished event up to a position. It is true when in doubt. */
  hasUnfinishedUpTo(position: number): boolean {
    for (const { record } of this.unfinishedInMemory.values())
      if ((record as KeyRecord).position <= position) return true
    if (this.#isScanning || !this.#isIndexed) return true
    return (
      this.#dependencies.retries.minPosition <= position ||
      this.#loading.some(([, one]) => one <= position)
    )
  }

  /** If the key is waiting in memory, extends its backlog to a new event and returns true. */
  noteEventIfWaiting(name: string, position: number): boolean {
    if (this.droppedWhileParked.size > 0) this.droppedWhileParked.delete(name)
    const key = this.unfinishedInMemory.size + this.#parked.size > 0 ? this.get(name) : undefined
    if (key === undefined) return false
    key.backlogEnd = Math.max(key.backlogEnd, position)
    // The last save may have found all its events deleted, and left it without a record.
    if (this.stored.get(name) === undefined) this.changed.add(name)
    return true
  }

  /** Adds a key or changes its record, and marks it for the next save. */
  put(key: Key, record: KeyRecord): void {
    this.changed.add(key.name)
    this.droppedWhileParked.delete(key.name)
    this.#register(key, record)
  }

  /** Registers a key in memory as parked or unfinished. An idle unfinished key also joins the queue for its due time. */
  #register(key: Key, record: KeyRecord): void {
    key.record = record
    ;(key.isParked ? this.unfinishedInMemory : this.#parked).delete(key.name)
    ;(key.isParked ? this.#parked : this.unfinishedInMemory).set(key.name, key)
    if (key.isParked) this.#hasAlone ||= record.isAlone === true
    else if (key.state === 'idle') this.#due[isThrottled(record) ? 'retries' : 'others'].add(key)
  }

  /** Adds a key that has no events in the window. It replaces a waiting key of that name, which must not be running. */
  add(name: string, record: KeyRecord): void {
    const replaced = this.get(name)
    if (replaced !== undefined) this.#drop(replaced)
    this.put(this.#newKey(name, record), record)
  }

  #newKey(name: string, { position }: KeyRecord): Key {
    const key = new Key(name)
    const isOneEvent = this.#dependencies.record.order === 'none'
    key.backlogEnd = isOneEvent ? Number(name) : Math.max(this.logReadTo, position)
    key.loadedTo = position - 1
    return key
  }

  /**
   * Continues a key at a position, with all its attempts. If its backlog is finished, the key is dropped instead, and
   * its next event goes through the window again.
   */
  resume(key: Key, position = key.nextPosition): void {
    const next = key.events[0]?.event.position ?? Math.max(position, key.loadedTo + 1)
    if (next <= key.backlogEnd) this.put(key, pendingAt(next, key.record))
    else {
      this.changed.add(key.name)
      this.#drop(key)
    }
  }

  /** Like `resume()`, for a key whose events before the position are deleted or expired. */
  passHidden(key: Key, position: number): void {
    this.resume(key, position)
    if (key.state === 'gone' && key.isParked) this.droppedWhileParked.add(key.name)
  }

  #drop(key: Key): void {
    key.state = 'gone'
    this.unfinishedInMemory.delete(key.name)
    this.#parked.delete(key.name)
  }

  /**
   * Counts a success. It proves that there is no outage now, so keys that were parked while nothing else succeeded get
   * a second chance.
   */
  noteSuccess(): void {
    this.successes++
    this.#evicted.mustScan ||= this.#evicted.hasAlone
    this.#evicted.hasAlone = false
    if (!this.#hasAlone) return
    this.#hasAlone = false
    for (const key of this.#parked.values()) if (key.record?.isAlone) this.#giveSecondChance(key)
  }

  /**
   * Makes the keys in memory that wait for the store due, because one of them has succeeded. Each delivery may repeat
   * side effects, so this happens once for each wait.
   */
  wake(): void {
    for (const key of this.unfinishedInMemory.values()) {
      const { record, state } = key
      if (state === 'idle' && record?.wait !== undefined && !record.wait.wasWoken)
        this.put(key, { ...record, dueAt: 0, wait: { ...record.wait, wasWoken: true } })
    }
  }

  #giveSecondChance(key: Key): void {
    this.put(key, { ...pendingAt(key.nextPosition, key.record), hadSecondChance: true })
  }

  /** When the next key in memory is due, or Infinity. Throttled retries are not due before `throttledUntil`. */
  nextDueAt(throttledUntil = 0): number {
    return Math.min(
      this.#due.others.nextDueAt,
      Math.max(this.#due.retries.nextDueAt, throttledUntil),
    )
  }

  /** Removes and returns the key that is due first, if it is due by `now`. */
  takeDue(now: number, throttledUntil: number): Key | undefined {
    if (this.unfinishedInMemory.size === 0 || this.nextDueAt(throttledUntil) > now) return undefined
    const { retries, others } = this.#due
    return (throttledUntil <= now && retries.nextDueAt < others.nextDueAt ? retries : others).take()
  }

  /** When `loadDue()` next has work. It is Infinity as long as a key in memory is due earlier. */
  get nextLoadAt(): number {
    const dueAt = this.#isScanning ? 0 : this.#dependencies.retries.nextDueAt
    return dueAt < this.nextDueAt() ? dueAt : Infinity
  }

  get #isScanning(): boolean {
    return this.#evicted.mustScan || this.#scan !== undefined
  }

  /** Brings the next evicted keys that are due into memory. */
  async loadDue(now: number): Promise<void> {
    const { lock, retries } = this.#dependencies
    await lock.run(async () => {
      const entries = this.#loading
      let found = 0
      try {
        await retries.takeDue(now, entries, Math.ceil(SIZES.cachedKeys / 2))
        const positions = entries.map(([, position]) => position)
        for (const [name, record] of await this.#readEvicted(await this.#keysAt(positions))) {
          if (record.parkedAt !== undefined || !positions.includes(record.position)) continue
          // If `retryDelayMs` was shortened, the queue's entry can be due before the record is.
          this.#load(name, record, !record.isDeferred && record.dueAt > now ? now : record.dueAt)
          found++
        }
      } finally {
        this.#loading = []
        this.#evicted.mustScan ||= found < entries.length && this.hasEvicted
      }
      if (this.#isScanning) await this.#scanNextPage(now)
    })
    // Every evicted unfinished key has an entry in the queue, unless the records were changed outside this run.
    if (this.#evicted.unfinished > 0 && retries.size === 0 && !this.#isScanning)
      await this.reindex()
  }

  /**
   * Scans one page of records for keys that the queue cannot find: due keys without an event of their own at their
   * position, and parked keys that get a second chance.
   */
  async #scanNextPage(now: number): Promise<void> {
    const { context, name, record } = this.#dependencies
    if (this.#scan === undefined) {
      this.#scan = listKeys(context.state, name, record.since)
      this.#evicted.mustScan = false
    }
    const next = await this.#scan.next()
    if (next.done) this.#scan = undefined
    const page = next.done ? [] : next.value.filter(([key]) => !this.#isInMemory(key))
    const due = page.filter(([, { parkedAt, dueAt }]) => parkedAt === undefined && dueAt <= now)
    const owners = await this.#keysAt(due.map(([, { position }]) => position))
    // A due time of 0 puts them first, so that they are not evicted again.
    for (const [index, [key, found]] of due.entries())
      if (owners[index] !== key) this.#load(key, found, 0)
    for (const [key, found] of page) {
      if (found.parkedAt !== undefined && found.isAlone && found.successes !== this.successes)
        this.#giveSecondChance(this.#load(key, found))
    }
  }

  /** Returns the key of the event at each position, or undefined where the event is hidden. */
  async #keysAt(positions: readonly number[]): Promise<(string | undefined)[]> {
    const { context, record } = this.#dependencies
    if (record.order === 'none') return positions.map(String)
    const events = await readEvents(context.session, positions, false)
    return events.map((event) => event && keyOf(record.order, event))
  }

  /**
   * Calls `use` with those of the names that are evicted keys. No key is loaded or evicted between the lookup and the
   * call.
   */
  withEvicted<T>(names: readonly string[], use: (evicted: ReadonlySet<string>) => T): Promise<T> {
    return this.#dependencies.lock.run(async () =>
      use(new Set((await this.#readEvicted(names)).map(([name]) => name))),
    )
  }

  /** Loads the keys whose records `isWanted` accepts, and calls `use` with each before it can be evicted again. */
  withKeys(
    names: readonly string[],
    isWanted: (record: KeyRecord) => boolean = () => true,
    use?: (key: Key) => void,
  ): Promise<void> {
    return this.#dependencies.lock.run(async () => {
      for (const [name, record] of await this.#readEvicted(names))
        if (isWanted(record)) this.#load(name, record)
      for (const key of names.map((name) => this.get(name)))
        if (key?.record !== undefined && isWanted(key.record)) use?.(key)
    })
  }

  get parkedInMemory(): string[] {
    return [...this.#parked.keys()]
  }

  #isInMemory(name: string): boolean {
    return this.stored.has(name) || this.get(name) !== undefined
  }

  async #readEvicted(names: readonly (string | undefined)[]): Promise<KeyPage> {
    if (!this.hasEvicted) return []
    const unknown = names.filter((name) => name !== undefined && !this.#isInMemory(name))
    return this.#read([...new Set(unknown as string[])])
  }

  #read(keys: readonly string[]): Promise<KeyPage> {
    const { context, name, record } = this.#dependencies
    return readKeys(context.state, name, record.since, keys)
  }

  /** Moves an evicted key into memory, and updates the counts of evicted keys. */
  #load(name: string, stored: KeyRecord, dueAt?: number): Key {
    const kind = stored.parkedAt === undefined ? 'unfinished' : 'parked'
    this.#evicted[kind] = Math.max(this.#evicted[kind] - 1, 0)
    if (this.#evicted.unfinished === 0) this.#dependencies.retries.clear()
    if (this.#newestEvicted?.key === name) this.#newestEvicted = undefined
    if (!this.hasEvicted) {
      this.#scan = undefined
      this.#evicted.mustScan = this.#evicted.hasAlone = false
    }
    return this.#cache(name, stored, dueAt)
  }

  #cache(name: string, stored: KeyRecord, dueAt = stored.dueAt): Key {
    const latest = stored.isDeferred
      ? Infinity
      : this.#dependencies.context.time.now() + this.#longestRetryMs
    invariant(this.get(name) === undefined, 'a waiting key is either in memory or evicted')
    const key = this.#newKey(name, stored)
    this.stored.set(name, stored)
    this.#register(key, { ...stored, dueAt: Math.min(dueAt, latest) })
    return key
  }

  /** Evicts saved, idle keys from memory if there are too many, except those in `kept`. The caller must hold the lock. */
  evict(kept?: ReadonlySet<string>): void {
    const mayEvict = ({ name, state }: Key): boolean =>
      state === 'idle' &&
      !this.changed.has(name) &&
      this.stored.get(name) !== undefined &&
      !kept?.has(name)
    if (this.#parked.size > SIZES.cachedKeys)
      for (const key of [...this.#parked.values()].filter(mayEvict).slice(0, -SIZES.cachedKeys))
        this.#evict(key)
    for (const due of Object.values(this.#due))
      for (const key of due.removeAfter(SIZES.cachedKeys, mayEvict)) this.#evict(key)
  }

  #evict(key: Key): void {
    invariant(this.get(key.name) === key, 'a key is evicted once')
    const record = key.record as KeyRecord
    this.#evicted[key.isParked ? 'parked' : 'unfinished']++
    if (key.isParked) this.#evicted.hasAlone ||= record.isAlone === true
    else this.#dependencies.retries.push([record.dueAt, record.position])
    this.#newestEvicted = newer(this.#newestEvicted, key.name, this.stored.get(key.name))
    this.stored.delete(key.name)
    this.#drop(key)
  }

  /** Summarises the keys, either as they are in memory or as they are saved. */
  summary(of: 'memory' | 'stored'): WaitingSummary {
    const { retries } = this.#dependencies
    const keys = [...this.unfinishedInMemory.values(), ...this.#parked.values()]
    const records =
      of === 'stored' ? this.stored : keys.map((key) => [key.name, key.record] as const)
    let { unfinished, parked } = this.#evicted
    let [first, newest] = [retries.minPosition, this.#newestEvicted]
    let wait: WaitingSummary['wait']
    const cached: string[] = []
    for (const [name, record] of records) {
      if (record === undefined) continue
      cached.push(name)
      newest = newer(newest, name, record)
      if (record.wait && record.wait.since < (wait?.since ?? Infinity)) wait = record.wait
      if (record.parkedAt !== undefined) parked++
      else [unfinished, first] = [unfinished + 1, Math.min(first, record.position)]
    }
    const longestRetryMs = this.#longestRetryMs === Infinity ? undefined : this.#longestRetryMs
    const evicted = { ...this.#evicted, mustScan: this.#isScanning }
    return {
      unfinished,
      parked,
      first: first === Infinity ? undefined : first,
      newest,
      wait,
      successes: this.successes,
      index:
        this.hasEvicted && this.#isIndexed
          ? { cached, evicted, longestRetryMs, retries: retries.snapshot() }
          : undefined,
    }
  }
}

function newer(
  newest: NewestFailure | undefined,
  key: string,
  record: KeyRecord | undefined,
): NewestFailure | undefined {
  if (record?.failedAt === undefined || record.failedAt < (newest?.failedAt ?? 0)) return newest
  const { error, errorSummary, failedAt } = record
  return { key, error, errorSummary, failedAt }
}

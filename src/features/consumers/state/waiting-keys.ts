// The keys of a consumer that wait: for a retry, for a slow handler, or parked for an operator.
//
// Each has a record in the state log, and memory is a cache of these. Usually all of them fit. When there are more, the parked ones
// and those that are due last are evicted. An evicted key is found by its name when an event of it arrives, and by its due time
// through a `DueQueue`. That queue holds positions, not names, so the event at the position says which key is meant. If that event
// has been deleted, a scan of all records finds the key.
import type { Mutex } from '../../../base/loop/mutex.js'
import type { StoreContext } from '../../../log/context.js'
import { readEvents } from '../../../log/read/by-position.js'
import type { DueEntry, DueQueue } from '../../../log/state/due-queue.js'
import { DueKeys } from './due-keys.js'
import { isRetry, Key, type KeyRecord, keyOf, pendingAt } from './key.js'
import {
  type ConsumerRecord,
  type KeyPage,
  listKeys,
  type NewestFailure,
  readKeys,
  type WaitingSummary,
} from './records.js'

/** How many keys of each kind stay in memory: parked ones, retries, and others that are idle. */
const MAX_CACHED = 512
const LOADED_AT_ONCE = 256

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
  /** What the state log holds for the keys in memory. Undefined means that a write or a removal is not confirmed. */
  readonly stored = new Map<string, KeyRecord | undefined>()
  readonly unfinishedInMemory = new Map<string, Key>()
  readonly #parked = new Map<string, Key>()
  /** The idle keys by due time. Retries are apart from the rest, because an outage throttles only them. */
  readonly #due = { retries: new DueKeys(), others: new DueKeys() }
  readonly #dependencies: WaitingKeysDependencies
  readonly #evicted = { unfinished: 0, parked: 0, hasAlone: false, mustScan: false }
  #newestEvicted: NewestFailure | undefined
  #hasAlone = false
  /** A scan that `loadsAll` began with an empty queue, so no unfinished key that it finds has an entry. */
  #scan: { readonly pages: AsyncIterator<KeyPage>; readonly loadsAll: boolean } | undefined

  constructor(dependencies: WaitingKeysDependencies, checkpoint: number) {
    this.#dependencies = dependencies
    this.logReadTo = checkpoint
    this.successes = dependencies.record.waiting?.successes ?? 0
  }

  /** Loads what the last run had in memory. Without an index it reads all records, and no retry is due after `latestRetry`. */
  async restore(latestRetry: number): Promise<void> {
    const { context, name, record } = this.#dependencies
    const { index, newest } = record.waiting ?? {}
    if (index !== undefined) {
      Object.assign(this.#evicted, index.evicted)
      if (!index.cached.includes(newest?.key as string)) this.#newestEvicted = newest
      for (const [key, found] of await this.#read(index.cached)) this.#cache(key, found)
      return
    }
    for await (const page of listKeys(context.state, name, record.since)) {
      for (const [key, found] of page) {
        const isLate = !found.isDeferred && found.dueAt > latestRetry
        this.#cache(key, found, isLate ? { ...found, dueAt: latestRetry } : found)
      }
      this.evict()
    }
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
    return this.#evicted.unfinished + this.#evicted.parked > 0
  }

  /** Returns a key if it is in memory. */
  get(name: string): Key | undefined {
    return this.unfinishedInMemory.get(name) ?? this.#parked.get(name)
  }

  hasUnfinishedUpTo(position: number): boolean {
    for (const { record } of this.unfinishedInMemory.values())
      if ((record as KeyRecord).position <= position) return true
    return this.#dependencies.retries.minPosition <= position || this.#isScanning
  }

  /** If a key waits in memory, notes that it has another event, and returns true. */
  absorb(name: string, position: number): boolean {
    const key = this.unfinishedInMemory.size + this.#parked.size > 0 ? this.get(name) : undefined
    if (key === undefined) return false
    key.seen = Math.max(key.seen, position)
    // A key whose events were all deleted has no record, and now it needs one.
    if (this.stored.get(name) === undefined) this.changed.add(name)
    return true
  }

  /** Adds a key, or changes its record. */
  put(key: Key, record: KeyRecord): void {
    this.changed.add(key.name)
    this.#place(key, record)
  }

  #place(key: Key, record: KeyRecord): void {
    key.record = record
    ;(key.isParked ? this.unfinishedInMemory : this.#parked).delete(key.name)
    ;(key.isParked ? this.#parked : this.unfinishedInMemory).set(key.name, key)
    if (key.isParked) this.#hasAlone ||= record.isAlone === true
    else if (key.state === 'idle') this.#due[isRetry(record) ? 'retries' : 'others'].add(key)
  }

  /** Adds a key that has no events in the window, or replaces one that does not run. */
  add(name: string, record: KeyRecord): void {
    const replaced = this.get(name)
    if (replaced !== undefined) this.#drop(replaced)
    this.put(this.#newKey(name, record), record)
  }

  #newKey(name: string, { position }: KeyRecord): Key {
    const key = new Key(name)
    const isOneEvent = this.#dependencies.record.order === 'none'
    key.seen = isOneEvent ? Number(name) : Math.max(this.logReadTo, position)
    key.readTo = position - 1
    return key
  }

  /** Lets a key continue at a position with all its attempts, or drops it if it has caught up. */
  resume(key: Key, position = key.nextPosition): void {
    const next = key.events[0]?.event.position ?? Math.max(position, key.readTo + 1)
    if (next <= key.seen) this.put(key, pendingAt(next, key.record))
    else {
      this.changed.add(key.name)
      this.#drop(key)
    }
  }

  #drop(key: Key): void {
    key.state = 'gone'
    this.unfinishedInMemory.delete(key.name)
    this.#parked.delete(key.name)
  }

  /** Counts a success. It shows that an outage is over, so keys that were parked while nothing succeeded get a second chance. */
  noteSuccess(): void {
    this.successes++
    this.#evicted.mustScan ||= this.#evicted.hasAlone
    this.#evicted.hasAlone = false
    if (!this.#hasAlone) return
    this.#hasAlone = false
    for (const key of this.#parked.values()) if (key.record?.isAlone) this.#giveSecondChance(key)
  }

  #giveSecondChance(key: Key): void {
    this.put(key, { ...pendingAt(key.nextPosition, key.record), hadSecondChance: true })
  }

  /** The time at which the next key in memory is due, or Infinity. No retry is due before `retriesFrom`. */
  nextDueAt(retriesFrom = 0): number {
    return Math.min(this.#due.others.nextDueAt, Math.max(this.#due.retries.nextDueAt, retriesFrom))
  }

  takeDue(now: number, retriesFrom: number): Key | undefined {
    if (this.unfinishedInMemory.size === 0 || this.nextDueAt(retriesFrom) > now) return undefined
    const { retries, others } = this.#due
    return (retriesFrom <= now && retries.nextDueAt < others.nextDueAt ? retries : others).take()
  }

  /** The time from which `loadDue()` has work. It is Infinity while the keys in memory are due earlier. */
  get nextLoadAt(): number {
    const dueAt = this.#isScanning ? 0 : this.#dependencies.retries.nextDueAt
    return dueAt < this.nextDueAt() ? dueAt : Infinity
  }

  get #isScanning(): boolean {
    const { mustScan, unfinished } = this.#evicted
    if (!this.hasEvicted) return false
    return (
      mustScan ||
      this.#scan !== undefined ||
      (unfinished > 0 && this.#dependencies.retries.size === 0)
    )
  }

  /** Brings the next evicted keys that are due into memory. */
  loadDue(now: number): Promise<void> {
    const { lock, retries } = this.#dependencies
    return lock.run(async () => {
      const entries: DueEntry[] = []
      let found = 0
      try {
        await retries.takeDue(now, entries, LOADED_AT_ONCE)
        const positions = entries.map(([, position]) => position)
        for (const [name, record] of await this.#readEvicted(await this.#keysAt(positions))) {
          if (record.parkedAt !== undefined || !positions.includes(record.position)) continue
          this.#load(name, record)
          found++
        }
      } finally {
        this.#evicted.mustScan ||= found < entries.length
      }
      if (this.#isScanning) await this.#scanNextPage(now)
    })
  }

  /** Loads the keys that the queue cannot lead to: those whose event is hidden, and those that get a second chance. */
  async #scanNextPage(now: number): Promise<void> {
    const { context, name, record, retries } = this.#dependencies
    if (this.#scan === undefined) {
      this.#scan = {
        pages: listKeys(context.state, name, record.since),
        loadsAll: retries.size === 0,
      }
      this.#evicted.mustScan = false
    }
    const { pages, loadsAll } = this.#scan
    const next = await pages.next()
    if (next.done) {
      this.#scan = undefined
      // A compaction may have removed keys while this consumer did not answer.
      if (loadsAll && retries.size === 0) this.#evicted.unfinished = 0
      return
    }
    const page = next.value.filter(([key]) => !this.#isInMemory(key))
    const due = page.filter(
      ([, one]) => one.parkedAt === undefined && (loadsAll || one.dueAt <= now),
    )
    const owners = loadsAll ? [] : await this.#keysAt(due.map(([, { position }]) => position))
    // Those that are due go first, so that they are not evicted again.
    for (const [index, [key, found]] of due.entries())
      if (owners[index] !== key)
        this.#load(key, found, found.dueAt > now ? found : { ...found, dueAt: 0 })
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

  /** Looks keys up, and calls `use` with the names of those that wait on disk only. None is loaded or evicted in between. */
  withEvicted(
    names: readonly string[],
    use: (evicted: ReadonlySet<string>) => void,
  ): Promise<void> {
    return this.#dependencies.lock.run(async () =>
      use(new Set((await this.#readEvicted(names)).map(([name]) => name))),
    )
  }

  /** Calls `use` with a waiting key, if there is one and `isWanted` accepts its record. An evicted key is loaded for that. */
  withKeys(
    names: readonly string[],
    isWanted: (record: KeyRecord) => boolean,
    use: (key: Key) => void,
  ): Promise<void> {
    return this.#dependencies.lock.run(async () => {
      for (const [name, record] of await this.#readEvicted(names))
        if (isWanted(record)) this.#load(name, record)
      for (const key of names.map((name) => this.get(name)))
        if (key?.record !== undefined && isWanted(key.record)) use(key)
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

  #load(name: string, stored: KeyRecord, record = stored): Key {
    const kind = stored.parkedAt === undefined ? 'unfinished' : 'parked'
    this.#evicted[kind] = Math.max(this.#evicted[kind] - 1, 0)
    if (this.#evicted.unfinished === 0) this.#dependencies.retries.clear()
    if (this.#newestEvicted?.key === name) this.#newestEvicted = undefined
    return this.#cache(name, stored, record)
  }

  #cache(name: string, stored: KeyRecord, record = stored): Key {
    const key = this.#newKey(name, record)
    this.stored.set(name, stored)
    this.#place(key, record)
    return key
  }

  /** Removes saved keys from memory, if there are too many. The caller holds the lock. */
  evict(): void {
    const isSaved = ({ name, state }: Key): boolean =>
      state === 'idle' && !this.changed.has(name) && this.stored.get(name) !== undefined
    if (this.#parked.size > MAX_CACHED)
      for (const key of [...this.#parked.values()].filter(isSaved).slice(0, -MAX_CACHED))
        this.#evict(key)
    for (const due of Object.values(this.#due))
      for (const key of due.removeAfter(MAX_CACHED, isSaved)) this.#evict(key)
  }

  #evict(key: Key): void {
    const record = key.record as KeyRecord
    this.#evicted[key.isParked ? 'parked' : 'unfinished']++
    if (key.isParked) this.#evicted.hasAlone ||= record.isAlone === true
    else this.#dependencies.retries.push([record.dueAt, record.position])
    this.#newestEvicted = newer(this.#newestEvicted, key.name, this.stored.get(key.name))
    this.stored.delete(key.name)
    this.#drop(key)
  }

  /** Sums up the keys as they are now, or as `stored` has them. */
  summary(of: 'memory' | 'stored'): WaitingSummary {
    const { retries } = this.#dependencies
    const keys = [...this.unfinishedInMemory.values(), ...this.#parked.values()]
    const records =
      of === 'stored' ? this.stored : keys.map((key) => [key.name, key.record] as const)
    let { unfinished, parked } = this.#evicted
    let [first, newest] = [retries.minPosition, this.#newestEvicted]
    const cached: string[] = []
    for (const [name, record] of records) {
      if (record === undefined) continue
      cached.push(name)
      newest = newer(newest, name, record)
      if (record.parkedAt !== undefined) parked++
      else [unfinished, first] = [unfinished + 1, Math.min(first, record.position)]
    }
    const evicted = { ...this.#evicted, mustScan: this.#isScanning }
    return {
      unfinished,
      parked,
      first: first === Infinity ? undefined : first,
      newest,
      successes: this.successes,
      index: this.hasEvicted ? { cached, evicted, retries: retries.snapshot() } : undefined,
    }
  }
}

function newer(
  newest: NewestFailure | undefined,
  key: string,
  record: KeyRecord | undefined,
): NewestFailure | undefined {
  if (record?.failedAt === undefined || record.failedAt < (newest?.failedAt ?? 0)) return newest
  return { key, error: record.error, failedAt: record.failedAt }
}

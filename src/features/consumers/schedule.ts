// The schedule of a consumer: which event is handled next, and up to where everything is done. It knows no store, no promise
// and no clock.
//
// Events come in the order of the log, and those of a key are handled in that order. A key that takes long is set aside: the
// checkpoint moves past it, and its events leave memory, to be read again when they are due.
import { type HeldEvent, Key, type KeyRecord, type Positioned } from './key.js'

export interface ScheduleLimits {
  /** Events in memory from which on no more are taken from the log. */
  readonly held: number
  /** Keys that were set aside, and run beside the others. */
  readonly beside: number
  /** Keys that are aside and not parked. With more, the checkpoint waits for the others. */
  readonly aside: number
}

const HANDLER_LIMITS: ScheduleLimits = { held: 1024, beside: 64, aside: 1024 }
/** Leases cost little memory, because only positions are held. */
export const LEASE_LIMITS: ScheduleLimits = {
  held: 4096,
  beside: Number.POSITIVE_INFINITY,
  aside: 16_384,
}
/** Done events after the checkpoint that are remembered. Any others come again when the consumer starts again. */
const MOST_AHEAD = 4096

export class Schedule<E extends Positioned> {
  readonly #concurrency: number
  readonly #limits: ScheduleLimits
  /** Whether the log is one key. It is set aside only when it is parked or a run ends, and then nothing else is done. */
  readonly #isOneKey: boolean
  readonly #keys = new Map<string, Key<E>>()
  readonly #ready = new Queue<Key<E>>()
  readonly #readyBeside = new Queue<Key<E>>()
  readonly #readyFirst = new Queue<Key<E>>()
  readonly #changed = new Set<Key<E>>()
  /** Events from the first open one on, in the order of the log. Those before #first are done. */
  readonly #held: HeldEvent<E>[] = []
  #first = 0
  /** Positions of done events that the checkpoint has not passed, because an earlier event is open. */
  readonly #doneAhead: Set<number>
  #upTo: number
  #running = 0
  #retriesRunning = 0
  #keysSetAside = 0
  #parked = 0
  #doneCount = 0

  /** `checkpoint` and `ahead` are those that the last consumer of the name has left. */
  constructor(
    concurrency: number,
    isOneKey: boolean,
    checkpoint: number,
    ahead: readonly number[] = [],
    limits = HANDLER_LIMITS,
  ) {
    this.#concurrency = concurrency
    this.#limits = limits
    this.#isOneKey = isOneKey
    this.#upTo = checkpoint
    this.#doneAhead = new Set(ahead)
  }

  /** Number of events that were handled or given up. */
  get doneCount(): number {
    return this.#doneCount
  }

  /** Every event up to here was added. */
  get addedUpTo(): number {
    return this.#upTo
  }

  /** Whether more events can be taken from the log. */
  get hasRoom(): boolean {
    if (this.#isOneKey && this.#keysSetAside + this.#parked > 0) return false
    this.#dropDone()
    return this.#held.length - this.#first < this.#limits.held
  }

  /** Everything up to here is done, but for keys that are aside. */
  get checkpoint(): number {
    this.#dropDone()
    const next = this.#held[this.#first]
    return next === undefined ? this.#upTo : next.event.position - 1
  }

  /** No event before this position is open, but for those of parked keys. */
  get firstOpen(): number {
    let first = this.checkpoint + 1
    if (this.#keysSetAside === 0) return first
    for (const key of this.#keys.values())
      if (key.isAside && key.state !== 'parked') first = Math.min(first, key.position)
    return first
  }

  /** Number of keys that are aside and not parked. */
  get keysSetAside(): number {
    return this.#keysSetAside
  }

  /** Whether any key is running. */
  get isRunning(): boolean {
    return this.#running + this.#retriesRunning > 0
  }

  /** Positions after the checkpoint that are done. */
  get ahead(): readonly number[] {
    const { checkpoint } = this
    for (const position of this.#doneAhead)
      if (position <= checkpoint) this.#doneAhead.delete(position)
    return [...this.#doneAhead]
  }

  #dropDone(): void {
    const held = this.#held
    for (let next = held[this.#first]; next?.isOpen === false; next = held[this.#first]) {
      this.#doneAhead.delete(next.event.position)
      this.#first++
    }
    if (this.#first === held.length || this.#first >= this.#limits.held) {
      held.splice(0, this.#first)
      this.#first = 0
    }
  }

  get keys(): IterableIterator<Key<E>> {
    return this.#keys.values()
  }

  get(name: string): Key<E> | undefined {
    return this.#keys.get(name)
  }

  /** Whether everything up to a position is done or parked. */
  isDone(position: number): boolean {
    if (this.#isOneKey && this.#parked > 0) return true
    if (this.checkpoint < position) return false
    if (this.#keysSetAside === 0) return true
    for (const key of this.#keys.values()) {
      if (key.isAside && key.state !== 'parked' && key.position <= position) return false
    }
    return true
  }

  /** Whether everything that was added is done or parked. */
  get isIdle(): boolean {
    return this.isDone(this.#upTo)
  }

  /** Takes back a key that was aside when the consumer stopped. */
  restore(name: string, record: KeyRecord): Key<E> {
    const key = Key.restored<E>(name, record, this.#upTo)
    this.#keys.set(name, key)
    if (key.state === 'parked') this.#parked++
    else this.#keysSetAside++
    return key
  }

  /** Adds the next event of the log. */
  add(name: string, event: E): void {
    if (this.#doneAhead.has(event.position)) return
    let key = this.#keys.get(name)
    if (key?.isAside) {
      key.seen = Math.max(key.seen, event.position)
      // The checkpoint moves past the event, so the key needs a record.
      if (!key.isSaved) this.#changed.add(key)
      return
    }
    if (key === undefined) {
      key = new Key(name)
      this.#keys.set(name, key)
      this.#ready.push(key)
    }
    const held = { event, isOpen: true }
    key.events.push(held)
    this.#held.push(held)
  }

  /** Notes that every event up to a position was added. */
  passed(upTo: number): void {
    this.#upTo = Math.max(this.#upTo, upTo)
  }

  /**
   * Returns the next key to be handled, if a handler is free. Keys that are aside come first, unless `isAsideLast`. They may
   * have no event in memory: `load` it.
   */
  take(isAsideLast = false): Key<E> | undefined {
    for (let key = this.#readyFirst.shift(); key !== undefined; key = this.#readyFirst.shift())
      if (key.state === 'ready') return this.#run(key)
    return this.#start(!isAsideLast) ?? this.#start(isAsideLast)
  }

  #start(isAside: boolean): Key<E> | undefined {
    const isFree = isAside
      ? this.#retriesRunning < this.#limits.beside
      : this.#running < this.#concurrency
    const queue = isAside ? this.#readyBeside : this.#ready
    if (!isFree) return undefined
    for (;;) {
      const key = queue.shift()
      if (key === undefined) return undefined
      // A key that was set aside while it was ready is in both queues.
      if (key.state === 'ready' && key.isAside === isAside) return this.#run(key)
    }
  }

  #run(key: Key<E>): Key<E> {
    key.state = 'running'
    if (key.isAside) this.#retriesRunning++
    else this.#running++
    return key
  }

  /** Takes a key out of turn, whether it is ready, resting or parked. `next` is its next event. */
  seize(key: Key<E>, next: E): void {
    if (key.state === 'parked') this.resume(key)
    this.#run(key)
    if (key.events.length === 0) this.load(key, [next], next.position)
  }

  /** Puts events of a running key that is aside into memory. Returns whether there is one to be handled. */
  load(key: Key<E>, events: readonly E[], readTo: number): boolean {
    key.events = events.map((event) => ({ event, isOpen: false }))
    key.readTo = readTo
    const [next] = events
    if (next === undefined) {
      this.#stop(key)
      this.#goOnAside(key)
      return false
    }
    if (next.position !== key.position) key.clearAttempts()
    key.position = next.position
    return true
  }

  /** Notes that the next event of a running key is done. */
  done(key: Key<E>): void {
    this.#stop(key)
    const held = key.events.shift() as HeldEvent<E>
    held.isOpen = false
    this.#pass(held.event.position)
    key.clearAttempts()
    if (key.isAside) {
      key.position = held.event.position + 1
      this.#goOnAside(key)
    } else if (key.events.length > 0) {
      key.state = 'ready'
      this.#ready.push(key)
    } else {
      key.state = 'done'
      this.#keys.delete(key.name)
    }
  }

  #pass(position: number): void {
    this.#doneCount++
    if (position > this.checkpoint && this.#doneAhead.size < MOST_AHEAD)
      this.#doneAhead.add(position)
  }

  #goOnAside(key: Key<E>): void {
    this.#changed.add(key)
    if (key.events.length === 0) {
      key.position = Math.max(key.position, key.readTo + 1)
      if (key.position > key.seen) {
        key.state = 'done'
        this.#keys.delete(key.name)
        this.#keysSetAside--
        return
      }
    }
    key.state = 'ready'
    this.#readyBeside.push(key)
  }

  /** Lets a running key whose attempt has failed wait for `wake`. */
  rest(key: Key<E>): void {
    this.#stop(key)
    key.state = 'resting'
    if (key.isAside) this.#unload(key)
  }

  wake(key: Key<E>): void {
    if (key.state !== 'resting') return
    key.state = 'ready'
    if (key.isAside) this.#readyBeside.push(key)
    else this.#ready.push(key)
  }

  /** Wakes a key, which is taken before all others, whatever the concurrency. */
  wakeFirst(key: Key<E>): void {
    key.state = 'ready'
    this.#readyFirst.push(key)
  }

  /** Undoes `take`. */
  putBack(key: Key<E>): void {
    this.#stop(key)
    this.wakeFirst(key)
  }

  /** Lets a running key wait for somebody. */
  park(key: Key<E>, now: number): void {
    this.#stop(key)
    key.state = 'parked'
    key.parkedAt = now
    if (key.isAside) this.#unload(key)
    else this.#leave(key)
    this.#keysSetAside--
    this.#parked++
  }

  /** Takes up a parked key again. With `skip`, it goes on after the event that has failed. */
  resume(key: Key<E>, skip = false): void {
    this.#parked--
    this.#keysSetAside++
    key.clearAttempts()
    if (skip) this.#pass(key.position++)
    this.#goOnAside(key)
  }

  /**
   * Sets keys aside whose next event was begun at `since` or earlier. Returns the time at which the oldest of the others was
   * begun.
   */
  setAside(since: number): number | undefined {
    let oldest: number | undefined
    for (const key of this.#keys.values()) {
      if (key.isAside || key.begunAt === undefined) continue
      if (key.begunAt <= since && this.#canLeave(key)) this.#leave(key)
      else oldest = Math.min(oldest ?? key.begunAt, key.begunAt)
    }
    return oldest
  }

  /** Sets aside the keys whose next event has failed, so that their attempts are saved. It is for the end of a run. */
  setAsideFailed(): void {
    for (const key of this.#keys.values())
      if (!key.isAside && key.countedAttempts > 0) this.#leave(key)
  }

  #canLeave(key: Key<E>): boolean {
    if (this.#isOneKey || this.#keysSetAside >= this.#limits.aside) return false
    return key.state !== 'running' || this.#retriesRunning < this.#limits.beside
  }

  #leave(key: Key<E>): void {
    const { events } = key
    for (const held of events) held.isOpen = false
    key.isAside = true
    key.position = events[0]?.event.position ?? 0
    key.seen = events.at(-1)?.event.position ?? 0
    this.#keysSetAside++
    this.#changed.add(key)
    if (key.state === 'running') {
      this.#running--
      this.#retriesRunning++
      events.length = 1
      key.readTo = key.position
    } else {
      this.#unload(key)
      if (key.state === 'ready') this.#readyBeside.push(key)
    }
  }

  /** Drops the events of a key that is aside, because each of them holds a batch in memory. */
  #unload(key: Key<E>): void {
    key.events = []
    key.readTo = key.position - 1
    this.#changed.add(key)
  }

  #stop(key: Key<E>): void {
    if (key.isAside) this.#retriesRunning--
    else this.#running--
  }

  /** Returns the keys whose records have changed since the last call. */
  takeChanged(): Key<E>[] {
    const changed = [...this.#changed].filter((key) => key.state !== 'done' || key.isSaved)
    this.#changed.clear()
    return changed
  }

  /** Takes back keys whose records could not be saved, or have to be saved again. */
  changedAgain(keys: readonly Key<E>[]): void {
    const changed = [...keys, ...this.#changed]
    this.#changed.clear()
    for (const key of changed) this.#changed.add(key)
  }
}

/** A first-in, first-out list. Taking costs the same however long it is. */
export class Queue<T> {
  #items: T[] = []
  #first = 0

  push(item: T): void {
    this.#items.push(item)
  }

  shift(): T | undefined {
    const item = this.#items[this.#first]
    if (item === undefined) return undefined
    this.#first++
    if (this.#first === this.#items.length) {
      this.#items.length = 0
      this.#first = 0
    } else if (this.#first >= 1024) {
      this.#items.splice(0, this.#first)
      this.#first = 0
    }
    return item
  }
}

// Decides which event of a consumer is handled next, and tracks the checkpoint. It does no I/O, and reads no clock.
//
// New events enter a window in memory, in the order of the log, and the checkpoint is the position before the oldest open one.
// A key that fails or takes long would hold the window back. So it becomes a waiting key (`waiting-keys.ts`): its events leave the
// window, and are read again when the key is due.
import { Heap } from '../../../base/heap.js'
import { Queue } from '../../../base/queue.js'
import type { DueEntry } from '../../../log/state/due-queue.js'
import { type HeldEvent, Key, type KeyRecord, type Positioned, pendingAt } from './key.js'
import type { WaitingKeys } from './waiting-keys.js'

export interface ScheduleLimits {
  readonly concurrency: number
  /** The size of the window, in events. */
  readonly window: number
  /** How many slow handlers may run in addition to `concurrency`. */
  readonly slow: number
}

/** How many finished events after the checkpoint are remembered. Any others are delivered again after a restart. */
const MAX_AHEAD = 4096
/** Slow keys cannot be evicted from memory. Beyond this number they stay in the window, which stops the reading. */
const MAX_SLOW_KEYS = 16_384

export class Schedule {
  readonly limits: ScheduleLimits
  readonly #waiting: WaitingKeys
  /** Whether the whole log is one key, so that nothing else can run while it waits. */
  readonly #isOneKey: boolean
  /** The keys in the window. */
  readonly #keys = new Map<string, Key>()
  readonly #window = new Queue<HeldEvent>()
  // A key may have changed since it was put into one of these, so whoever takes it checks its state.
  readonly #released = new Queue<Key>()
  readonly #ready = new Queue<Key>()
  readonly #timers = new Heap<Key>(
    (one, other) => (one.timerDueAt ?? 0) - (other.timerDueAt ?? 0) || +one.name - +other.name,
  )
  /** Finished positions that the checkpoint has not passed, because an earlier event is open. */
  readonly #doneAhead: Set<number>
  #running = 0
  #slow = 0

  /** `ahead` is what the last run saved. */
  constructor(
    waiting: WaitingKeys,
    limits: ScheduleLimits,
    isOneKey: boolean,
    ahead: readonly number[] = [],
  ) {
    this.#waiting = waiting
    this.limits = limits
    this.#isOneKey = isOneKey
    this.#doneAhead = new Set(ahead)
  }

  /** Whether more events can be read from the log. */
  get hasRoom(): boolean {
    if (this.#isOneKey && this.#waiting.size > 0) return false
    this.#dropDone()
    return this.#window.length < this.limits.window
  }

  /** Everything up to here is done, belongs to a waiting key, or is scheduled as a timer. */
  get checkpoint(): number {
    this.#dropDone()
    const next = this.#window.first
    return next === undefined ? this.#waiting.logReadTo : next.event.position - 1
  }

  /** The finished positions after the checkpoint. */
  get ahead(): readonly number[] {
    const { checkpoint } = this
    for (const position of this.#doneAhead)
      if (position <= checkpoint) this.#doneAhead.delete(position)
    return [...this.#doneAhead]
  }

  #dropDone(): void {
    while (this.#window.first?.isOpen === false)
      this.#doneAhead.delete((this.#window.shift() as HeldEvent).event.position)
  }

  get isRunning(): boolean {
    return this.#running + this.#slow > 0
  }

  /** The keys in the window. */
  get keys(): ReadonlyMap<string, Key> {
    return this.#keys
  }

  /** Returns a key if it is in memory. */
  get(name: string): Key | undefined {
    return this.#keys.get(name) ?? this.#waiting.get(name)
  }

  /** Whether everything up to a position is done or parked, leaving timers aside. */
  isDone(position: number): boolean {
    if (this.#isOneKey && this.#waiting.parked > 0) return true
    return this.checkpoint >= position && !this.#waiting.hasUnfinishedUpTo(position)
  }

  /** Adds the next event of the log. Its key must not be one that waits on disk only. */
  add(name: string, event: Positioned): void {
    if (this.#doneAhead.has(event.position)) return
    let key = this.#keys.get(name)
    if (key === undefined) {
      if (this.#waiting.noteEventIfWaiting(name, event.position)) return
      key = new Key(name)
      this.#keys.set(name, key)
      this.#ready.push(key)
    }
    const held = { event, isOpen: true }
    key.events.push(held)
    this.#window.push(held)
  }

  /** Adds a timer that is due. The checkpoint has passed its event long ago. */
  addTimer(event: Positioned, dueAt: number, readEpoch: number): void {
    const key = new Key(String(event.position))
    if (this.get(key.name) !== undefined) return
    key.timerDueAt = dueAt
    key.readEpoch = readEpoch
    key.events.push({ event, isOpen: false })
    this.#keys.set(key.name, key)
    this.#timers.push(key)
  }

  /** The timers that were added, and are neither finished nor waiting. */
  get openTimers(): DueEntry[] {
    return [...this.#keys.values()].map((key) => [key.timerDueAt ?? 0, key.nextPosition])
  }

  /**
   * Returns the next key to run, if a handler is free. No retry is taken before `retriesFrom`. The events of a waiting key may not be in
   * memory, and then the caller has to `load` them.
   */
  take(now: number, retriesFrom: number, prefersWaiting: boolean): Key | undefined {
    if (this.#running >= this.limits.concurrency) return undefined
    const key =
      this.#takeReleased() ??
      (prefersWaiting ? this.#waiting.takeDue(now, retriesFrom) : undefined) ??
      this.#takeNew() ??
      this.#waiting.takeDue(now, retriesFrom)
    if (key !== undefined) this.#start(key)
    return key
  }

  #takeReleased(): Key | undefined {
    for (;;) {
      const key = this.#released.shift()
      if (key === undefined || key.state === 'released') return key
    }
  }

  #takeNew(): Key | undefined {
    for (;;) {
      const key = this.#ready.shift() ?? this.#timers.shift()
      if (key === undefined || (key.state === 'idle' && key.record === undefined)) return key
    }
  }

  #start(key: Key): void {
    key.state = 'running'
    this.#running++
  }

  #stop(key: Key): void {
    if (key.isSlow) this.#slow--
    else this.#running--
    key.isSlow = false
    key.state = 'idle'
  }

  /** Runs a key out of turn, even if it is parked or not due. `next` is its next event. */
  startOutOfTurn(key: Key, next: Positioned): void {
    this.#start(key)
    if (key.isParked) this.#waiting.put(key, pendingAt(next.position, key.record))
    if (key.events.length === 0) this.load(key, [next], next.position)
  }

  /** Gives a running key the events that were read again. Returns false if there are none, which ends its turn. */
  load(key: Key, events: readonly Positioned[], readTo: number): boolean {
    key.events = events.map((event) => ({ event, isOpen: false }))
    key.readTo = readTo
    const [next] = events
    if (next === undefined) {
      this.#stop(key)
      this.#waiting.resume(key, key.nextPosition)
    } else if (next.position !== key.record?.position) {
      this.#waiting.put(key, pendingAt(next.position, key.record))
    }
    return next !== undefined
  }

  /** Finishes the next event of a running key. */
  done(key: Key): void {
    this.#stop(key)
    const held = key.events.shift() as HeldEvent
    held.isOpen = false
    key.startedAt = undefined
    this.#noteDone(held.event.position)
    if (key.record !== undefined) this.#waiting.resume(key, held.event.position + 1)
    else if (key.events.length > 0) this.#ready.push(key)
    else {
      key.state = 'gone'
      this.#keys.delete(key.name)
    }
  }

  /** Gives up the event of a parked key, and continues after it. */
  skip(key: Key): void {
    this.#noteDone(key.nextPosition)
    this.#waiting.resume(key, key.nextPosition + 1)
  }

  #noteDone(position: number): void {
    if (position > this.checkpoint && this.#doneAhead.size < MAX_AHEAD)
      this.#doneAhead.add(position)
  }

  /** Undoes `take`. The key is the next to run. */
  release(key: Key): void {
    this.#stop(key)
    key.state = 'released'
    this.#released.push(key)
  }

  /** Makes a running key wait, as its record says. With `isImmediate`, it is the next to run. */
  postpone(key: Key, record: KeyRecord, isImmediate = false): void {
    if (isImmediate) this.release(key)
    else this.#stop(key)
    key.startedAt = undefined
    this.#setAside(key, record, 0)
  }

  /**
   * Lets the keys that were started by `since` stop holding back the window and other handlers. Returns the time at which the
   * oldest of the remaining ones was started.
   */
  setAsideSlow(since: number): number | undefined {
    if (this.#isOneKey) return undefined
    let oldest: number | undefined
    for (const key of [...this.#waiting.unfinishedInMemory.values(), ...this.#keys.values()]) {
      const [{ startedAt }, isRunning] = [key, key.state === 'running']
      if (startedAt === undefined || key.isSlow || (key.record && !isRunning)) continue
      const isFull =
        this.#waiting.unfinishedInMemory.size >= MAX_SLOW_KEYS ||
        (isRunning && this.#slow >= this.limits.slow)
      if (startedAt > since || isFull) {
        oldest = Math.min(oldest ?? startedAt, startedAt)
        continue
      }
      if (key.record === undefined) this.#setAside(key, pendingAt(key.nextPosition), 1)
      if (!isRunning) continue
      key.isSlow = true
      this.#running--
      this.#slow++
    }
    return oldest
  }

  /** Makes a key a waiting one. It keeps only `kept` of its events, because each may hold a whole batch in memory. */
  #setAside(key: Key, record: KeyRecord, kept: 0 | 1): void {
    if (key.record === undefined) {
      for (const held of key.events) held.isOpen = false
      key.lastPassed = key.events.at(-1)?.event.position ?? record.position
      this.#keys.delete(key.name)
    }
    key.events.length = kept
    key.readTo = record.position - 1 + kept
    this.#waiting.put(key, record)
  }
}

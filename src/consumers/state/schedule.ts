// Decides which event a consumer handles next, and computes its checkpoint. It does no I/O and reads no clock.
//
// New events enter the *window*, a queue in memory in the order of the log. Each also joins the events of its key
// (`key.ts`). Different keys can run concurrently, but a key runs one event at a time. An event in the window is *open*
// until it is finished, and the checkpoint is the position before the oldest open event:
//
//   position   10     11     12     13
//   key        a      b      a      c
//   event      done   open   open   done     the checkpoint is 10, and `ahead` is [13]
//
// If event 11 failed and stayed open until its retry, the checkpoint would be stuck and the window would fill up. So
// key b becomes a *waiting key* (`waiting-keys.ts`), whose own record says "continue at 11". Its events stop being
// open, and leave memory as the checkpoint passes them. They and the key's later events form its *backlog*, which is
// read from the log again when the key is due. The same happens to a key whose handler is slow.
//
// A caller uses the schedule like this:
//
// 1. `add()` each event that the log reader delivers, while `hasRoom`.
// 2. `take()` a key. If it has no events in memory, read its backlog and `load()` it.
// 3. Handle the key's first event.
// 4. Report a success with `done()`, or a failure with `postpone()`. `release()` puts the key back without a result.
//
// `run/retries.ts` wraps steps 2 and 4, and supplies the times. docs/internals/consumers.md follows one retry.
import TinyQueue from 'tinyqueue'
import { invariant } from '../../core/errors/invariant.js'
import { Queue } from '../../core/loop/queue.js'
import type { DueEntry } from './due-queue.js'
import { type HeldEvent, Key, type KeyRecord, type Positioned, pendingAt } from './key.js'
import type { WaitingKeys } from './waiting-keys.js'

export interface ScheduleLimits {
  /** How many keys may run at once, not counting slow ones. */
  readonly concurrency: number
  /** How many events the window holds before reading pauses. */
  readonly window: number
  /** How many slow handlers may run in addition to `concurrency`. */
  readonly slow: number
}

/** How many finished events after the checkpoint are remembered. Any others are redelivered after a restart. */
const MAX_AHEAD = 4096
/**
 * A slow key cannot be evicted from memory. So once this many waiting keys are in memory, slow keys stay in the window,
 * which eventually pauses the reading.
 */
const MAX_SLOW_KEYS = 16_384

export class Schedule {
  readonly limits: ScheduleLimits
  readonly #waiting: WaitingKeys
  /** True with `order: 'log'`. The whole log is then one key, so nothing else can run while it waits. */
  readonly #isOneKey: boolean
  /** The keys that have events in the window, and due timers. A key is either here or in `#waiting`, never in both. */
  readonly #windowKeys = new Map<string, Key>()
  /** The events from the oldest open one onwards. Finished events stay until they reach the front. */
  readonly #window = new Queue<HeldEvent>()
  // The next three queues hold the keys that can run: keys that `release()` put back, keys with new events, and due
  // timers. An entry is not removed when its key changes, so the code that takes one checks the key's state.
  readonly #released = new Queue<Key>()
  readonly #ready = new Queue<Key>()
  readonly #timers = new TinyQueue<Key>(
    [],
    (one, other) => (one.timerDueAt ?? 0) - (other.timerDueAt ?? 0) || +one.name - +other.name,
  )
  /** The positions of finished events that the checkpoint has not passed, because an earlier event is still open. */
  readonly #doneAhead: Set<number>
  /** The number of running keys that count towards `concurrency`. */
  #running = 0
  /** The number of running keys that do not, because they are slow. */
  #slow = 0

  /** `ahead` has the positions after the checkpoint that the previous run finished. */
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
    this.#trimWindow()
    return this.#window.length < this.limits.window
  }

  /** Every event up to this position is done, belongs to a waiting key, or is scheduled as a timer. */
  get checkpoint(): number {
    this.#trimWindow()
    const next = this.#window.first
    return next === undefined ? this.#waiting.logReadTo : next.event.position - 1
  }

  /** The positions of finished events after the checkpoint. They are saved, so that a restart does not repeat them. */
  get ahead(): readonly number[] {
    const { checkpoint } = this
    for (const position of this.#doneAhead)
      if (position <= checkpoint) this.#doneAhead.delete(position)
    return [...this.#doneAhead]
  }

  /** Removes events from the front of the window until it begins with an open one. */
  #trimWindow(): void {
    while (this.#window.first?.isOpen === false)
      this.#doneAhead.delete((this.#window.shift() as HeldEvent).event.position)
  }

  /** The number of running keys, including slow ones. */
  get running(): number {
    return this.#running + this.#slow
  }

  get isRunning(): boolean {
    return this.running > 0
  }

  /** Whether a key with new events, a due timer or a released key may be ready to run. */
  get mayHaveReady(): boolean {
    return this.#released.length + this.#ready.length + this.#timers.length > 0
  }

  /** The keys that have events in the window, and due timers. Waiting keys are not included. */
  get windowKeys(): ReadonlyMap<string, Key> {
    return this.#windowKeys
  }

  /** Returns a key from the window, or a waiting key that is in memory. */
  get(name: string): Key | undefined {
    return this.#windowKeys.get(name) ?? this.#waiting.get(name)
  }

  /** Whether every event up to a position is done, parked or behind a parked event. Timers are not considered. */
  isDone(position: number): boolean {
    if (this.#isOneKey && this.#waiting.parked > 0) return true
    return this.checkpoint >= position && !this.#waiting.hasUnfinishedUpTo(position)
  }

  /**
   * Adds the next event of the log. If its key is waiting, the event only extends that key's backlog. The caller must
   * leave out the events of evicted keys, which this class cannot see.
   */
  add(name: string, event: Positioned): void {
    if (this.#doneAhead.has(event.position)) return void this.#passFinished(name, event.position)
    let key = this.#windowKeys.get(name)
    if (key === undefined) {
      if (this.#waiting.noteEventIfWaiting(name, event.position)) return
      key = new Key(name)
      this.#windowKeys.set(name, key)
      this.#ready.push(key)
    }
    const held = { event, isOpen: true }
    key.events.push(held)
    this.#window.push(held)
  }

  /**
   * Passes an event that the previous run finished. With another order or filter, its key may have an unfinished event
   * before it, and must then leave it out of its backlog.
   */
  #passFinished(name: string, position: number): void {
    const key = this.get(name)
    if (key === undefined || key.nextPosition > position) return
    const { record } = key
    if (record === undefined) key.finished = [...(key.finished ?? []), position]
    else this.#waiting.put(key, { ...record, finished: [...(record.finished ?? []), position] })
  }

  /** Whether a timer that is read from the log again is already finished, or is a waiting key in memory. */
  knowsTimer(position: number): boolean {
    if (this.#doneAhead.has(position)) return true
    return this.#waiting.size > 0 && this.#waiting.get(String(position)) !== undefined
  }

  /**
   * Adds a due timer as a key of its own. Its event is not open, because the checkpoint passed it when it was queued.
   */
  addTimer(event: Positioned, dueAt: number, readEpoch: number): void {
    const key = new Key(String(event.position))
    if (this.get(key.name) !== undefined) return
    key.timerDueAt = dueAt
    key.readEpoch = readEpoch
    key.events.push({ event, isOpen: false })
    this.#windowKeys.set(key.name, key)
    this.#timers.push(key)
  }

  /**
   * The timers that were added, and are neither finished nor waiting. Each save lists them, since they have left their
   * queue. A consumer with `due` gets all its events as timers, so these are all of `#windowKeys`.
   */
  get openTimers(): DueEntry[] {
    return [...this.#windowKeys.values()].map((key) => [key.timerDueAt ?? 0, key.nextPosition])
  }

  /**
   * Returns the next key to run and marks it as running. Returns undefined if no handler is free, or if no key can run.
   *
   * Released keys go first. Then `prefersWaiting` chooses between a waiting key that is due by `now` and a key with new
   * events. A retry that an outage throttles is not taken before `throttledUntil`.
   *
   * If the returned key has no `events`, the caller must read its backlog and call `load()`.
   */
  take(now: number, throttledUntil: number, prefersWaiting: boolean): Key | undefined {
    if (this.#running >= this.limits.concurrency) return undefined
    const key =
      this.#takeReleased() ??
      (prefersWaiting ? this.#waiting.takeDue(now, throttledUntil) : undefined) ??
      this.#takeNew() ??
      this.#waiting.takeDue(now, throttledUntil)
    if (key !== undefined) this.#start(key)
    return key
  }

  #takeReleased(): Key | undefined {
    for (;;) {
      const key = this.#released.shift()
      if (key === undefined || key.state === 'released') return key
    }
  }

  /**
   * Takes a key with new events, or a due timer. It skips keys that have started or begun to wait since they were
   * queued.
   */
  #takeNew(): Key | undefined {
    for (;;) {
      const key = this.#ready.shift() ?? this.#timers.pop()
      if (key === undefined || (key.state === 'idle' && key.record === undefined)) return key
    }
  }

  /** Marks a key as running, which occupies one of the `concurrency` slots. */
  #start(key: Key): void {
    invariant(key.state !== 'running' && key.state !== 'gone', 'a key runs one event at a time')
    key.state = 'running'
    this.#running++
  }

  /** Marks a running key as idle, which frees its slot. */
  #stop(key: Key): void {
    invariant(key.state === 'running', 'only a running key has a result')
    if (key.isSlow) this.#slow--
    else this.#running--
    key.isSlow = false
    key.state = 'idle'
  }

  /**
   * Marks a key as running even if it is parked or not due. `next` is its next event. Pull consumers need this for a
   * lease from the previous run, and for a success that is reported after its lease expired.
   */
  startOutOfTurn(key: Key, next: Positioned): void {
    this.#start(key)
    if (key.isParked) this.#waiting.put(key, pendingAt(next.position, key.record))
    if (key.events.length === 0) this.load(key, [next], next.position)
  }

  /**
   * Hands a running waiting key the next part of its backlog, which the caller has read up to `loadedTo`. Returns false
   * if there are no events, as when they were deleted. The key is then no longer running.
   */
  load(key: Key, events: readonly Positioned[], loadedTo: number): boolean {
    key.events = events.map((event) => ({ event, isOpen: false }))
    key.loadedTo = loadedTo
    const [next] = events
    if (next === undefined) {
      this.#stop(key)
      this.#waiting.resume(key, key.nextPosition)
    } else if (next.position !== key.record?.position) {
      // The record's position was only a lower bound, or its event is gone. A different event starts with all attempts.
      this.#waiting.put(key, pendingAt(next.position, key.record))
    }
    return next !== undefined
  }

  /** Marks the first event of a running key as finished. If the key has more events, it queues up again. */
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
      this.#windowKeys.delete(key.name)
    }
  }

  /** Skips the event of a parked key, which then continues with its next event. */
  skip(key: Key): void {
    this.#noteDone(key.nextPosition)
    this.#waiting.resume(key, key.passParked())
  }

  /** Remembers a finished event that the checkpoint cannot pass yet. */
  #noteDone(position: number): void {
    if (position > this.checkpoint && this.#doneAhead.size < MAX_AHEAD)
      this.#doneAhead.add(position)
  }

  /** Undoes `take()` without a result. The key goes before all keys that were not released. */
  release(key: Key): void {
    this.#stop(key)
    key.state = 'released'
    this.#released.push(key)
  }

  /**
   * Stops a running key without finishing its event, and makes it a waiting key. `record` says when it is due again, or
   * that it is parked. With `isImmediate`, it is also released, so it runs again before other keys.
   */
  postpone(key: Key, record: KeyRecord, isImmediate = false): void {
    if (isImmediate) this.release(key)
    else this.#stop(key)
    key.startedAt = undefined
    this.#moveToWaiting(key, record, 0)
  }

  /**
   * Keeps slow keys from holding up the others. A key is slow if it started at or before `since`. It becomes a waiting
   * key, so that the checkpoint can pass it. Its handler keeps running, but no longer counts towards `limits.concurrency`. A
   * limit that the program has set still applies, because the caller checks it against `running`.
   *
   * Returns the earliest start time among the keys that may need this later, or undefined if there are none.
   */
  setAsideSlow(since: number): number | undefined {
    if (this.#isOneKey) return undefined
    let oldest: number | undefined
    for (const key of [
      ...this.#waiting.unfinishedInMemory.values(),
      ...this.#windowKeys.values(),
    ]) {
      const [{ startedAt }, isRunning] = [key, key.state === 'running']
      // Skip keys that have not started, are already marked as slow, or are waiting without a running handler.
      if (startedAt === undefined || key.isSlow || (key.record && !isRunning)) continue
      const isFull =
        this.#waiting.unfinishedInMemory.size >= MAX_SLOW_KEYS ||
        (isRunning && this.#slow >= this.limits.slow)
      if (startedAt > since || isFull) {
        oldest = Math.min(oldest ?? startedAt, startedAt)
        continue
      }
      if (key.record === undefined) this.#moveToWaiting(key, pendingAt(key.nextPosition), 1)
      // A released key has started, but occupies no slot.
      if (!isRunning) continue
      key.isSlow = true
      this.#running--
      this.#slow++
    }
    return oldest
  }

  /**
   * Makes a key a waiting key, or updates the record of one that already is. It keeps only its first `keptEvents`
   * events: one for a slow key, which is still handling it, and none after a failure. The others are dropped, because
   * each event may keep a whole batch in memory.
   */
  #moveToWaiting(key: Key, record: KeyRecord, keptEvents: 0 | 1): void {
    if (key.record === undefined) {
      // The key leaves the window, so its events no longer hold back the checkpoint.
      for (const held of key.events) held.isOpen = false
      key.backlogEnd = key.events.at(-1)?.event.position ?? record.position
      this.#windowKeys.delete(key.name)
    }
    key.events.length = keptEvents
    key.loadedTo = record.position - 1 + keptEvents
    const finished = key.record === undefined ? key.finished : undefined
    this.#waiting.put(key, finished ? { ...record, finished } : record)
  }
}

// Finds an event whose handler ends the process, without a write for each event.
//
// A run that begins with open events leaves a marker in the consumer's record, until the oldest of them is done or the run
// closes. A run that finds the marker isolates events for a while: it handles one at a time, and saves which one before it
// begins. Only a crash in that state counts against an event.
import type { Positioned } from './key.js'
import type { Schedule } from './schedule.js'

/** Events that are isolated beyond those that may have run side by side. */
const SPARE_EVENTS = 256
/** Later events run as usual, with a save whenever their number has grown by this share. So each crash narrows the search. */
const SAVE_SHARE = 1 / 16
/** How long the search lasts after the first crash. Each further one allows four times as long, for handlers that take long. */
const SEARCH_MS = { first: 10_000, most: 3_600_000 } as const
/** A single crash may be an ordinary kill, so it exhausts no event. */
const LEAST_CRASHES = 2

export interface RunMarker {
  /** The call of `consume()` that has left it. */
  readonly holding: string
  /** The oldest open position when the run began. */
  readonly first: number
  /** Runs before it that have crashed with the same oldest position. */
  readonly restarts: number
  /** The event whose handler runs alone. */
  readonly isolated?: number | undefined
  /** Events during which the process has ended while they ran alone, and how often. */
  readonly crashes: readonly (readonly [position: number, count: number])[]
}

export interface RunStart {
  /** The marker of the run before. */
  readonly marker: RunMarker | undefined
  readonly holding: string
  readonly head: number
  readonly concurrency: number
}

export class Crashes<E extends Positioned> {
  readonly #schedule: Schedule<E>
  readonly #start: RunStart
  readonly #first: number
  readonly #restarts: number
  readonly #crashes: Map<number, number>
  readonly #eventsToIsolate: number
  #isSearching: boolean
  #isolated: number | undefined
  #begun = 0
  #savedAt = 0

  constructor(schedule: Schedule<E>, start: RunStart) {
    const { marker, holding, concurrency } = start
    this.#schedule = schedule
    this.#start = start
    this.#first = schedule.firstOpen
    this.#crashes = new Map(marker?.crashes)
    // The same process starts again after it has lost its writer.
    const hasCrashed = marker !== undefined && marker.holding !== holding
    const before = marker !== undefined && this.#first <= marker.first ? marker.restarts : 0
    this.#restarts = before + Number(hasCrashed)
    if (hasCrashed && marker.isolated !== undefined)
      this.#crashes.set(marker.isolated, this.countOf(marker.isolated) + 1)
    this.#isSearching = this.#restarts > 0
    this.#eventsToIsolate = SPARE_EVENTS + concurrency + schedule.keysSetAside
  }

  /** What the record has to say now. */
  get marker(): RunMarker | undefined {
    const { holding, head } = this.#start
    const firstOpen = this.#schedule.firstOpen
    const crashes = [...this.#crashes].filter(([position]) => position >= firstOpen)
    const isStuck = firstOpen <= Math.min(this.#first, head)
    if (!isStuck && !this.#isSearching && crashes.length === 0) return undefined
    const [first, restarts, isolated] = [this.#first, this.#restarts, this.#isolated]
    return { holding, first, restarts, isolated, crashes }
  }

  /** How long the search may last. Undefined if no run has crashed, and nothing else here is needed. */
  get searchMs(): number | undefined {
    if (this.#restarts === 0) return undefined
    return Math.min(SEARCH_MS.first * 4 ** (this.#restarts - 1), SEARCH_MS.most)
  }

  get isSearching(): boolean {
    return this.#isSearching
  }

  /** Whether the next event has to wait for the handler that runs. */
  get mustWait(): boolean {
    const isIsolating = this.#isSearching && this.#begun < this.#eventsToIsolate
    return (isIsolating || this.#isolated !== undefined) && this.#schedule.isRunning
  }

  /** Whether everything is done that the run before may have begun. */
  get hasPassed(): boolean {
    return this.#schedule.isDone(this.#start.head)
  }

  endSearch(): void {
    this.#isSearching = false
    this.#isolated = undefined
  }

  countOf(position: number): number {
    return this.#crashes.get(position) ?? 0
  }

  /** Whether the crashes of an event use up the attempts that are left. */
  isExhausted(position: number, attemptsLeft: number): boolean {
    return this.countOf(position) >= Math.max(attemptsLeft, LEAST_CRASHES)
  }

  /** Notes that a handler is about to get an event. Returns whether the marker has to be saved first. */
  begin(position: number): boolean {
    if (!this.#isSearching) return false
    if (this.#begun++ < this.#eventsToIsolate) this.#isolated = position
    else if (
      this.#savedAt > this.#eventsToIsolate &&
      this.#begun < this.#savedAt * (1 + SAVE_SHARE)
    )
      return false
    this.#savedAt = this.#begun
    return true
  }

  /** Notes that a handler has returned or thrown. */
  end(): void {
    this.#isolated = undefined
  }

  /** Lets an event that is given up have all attempts again when it is retried. */
  forget(position: number): void {
    this.#crashes.delete(position)
  }
}

// Finds an event whose handler crashes the process, so that it can be parked instead of crashing every restart.
//
// Saving the position before each event would cost more than most handlers do. Instead, a run that starts with work to
// do saves a marker in the consumer's record, and removes it once its first handlers have ended. A run that finds the
// marker can conclude that the previous run crashed early, and starts a search. For a while it isolates events: it
// handles one at a time, and saves its position first. Only a crash during isolation counts against an event.

/** How many events a search isolates, in addition to the `concurrency` events that may have been running. */
const SPARE_EVENTS = 320
/**
 * After the isolated events, the search handles events normally, but saves whenever their count has grown by this
 * fraction. The next crash then leaves the checkpoint closer to the bad event.
 */
const SAVE_SHARE = 1 / 16
/** How long the search lasts after the first crash. Each further crash quadruples it, to allow for slow handlers. */
const SEARCH_MS = { first: 10_000, max: 3_600_000 } as const
/** An event is never parked for a single crash, which may have been an ordinary kill. */
const MIN_CRASHES = 2

export interface RunMarker {
  /** The id of the owner that saved the marker. */
  readonly holding: string
  /** How many runs in a row crashed early before this one. */
  readonly restarts: number
  /** The position of the event that is being handled in isolation. */
  readonly isolated?: number | undefined
  /** The events that were isolated when the process crashed, each with its number of crashes. */
  readonly crashes: readonly (readonly [position: number, count: number])[]
}

export class CrashDetector {
  isSearching: boolean
  /** Whether the consumer has finished the work that was pending when this run started. */
  readonly isQuiet: () => boolean
  readonly #holding: string
  readonly #restarts: number
  readonly #crashes: Map<number, number>
  readonly #eventsToIsolate: number
  /**
   * The positions of the first new event and the first waiting event that this run delivered. Each becomes -1 when its
   * handler ends.
   */
  readonly #first: { new?: number; waiting?: number } = {}
  /** Whether this run has survived its start, so that a crash no longer counts as early. */
  #hasProgressed = false
  #isolated: number | undefined
  /** How many events the search has delivered. */
  #delivered = 0
  /** The value of `#delivered` at the search's last save. */
  #savedAt = 0

  /** `marker` is the one that the previous run left, if any. */
  constructor(
    marker: RunMarker | undefined,
    holding: string,
    concurrency: number,
    isQuiet: () => boolean,
  ) {
    // An owner that finds its own marker has not crashed. It is restarting after it lost its connection to the writer.
    const hasCrashed = marker !== undefined && marker.holding !== holding
    this.isQuiet = isQuiet
    this.#holding = holding
    this.#restarts = (marker?.restarts ?? 0) + Number(hasCrashed)
    this.#crashes = new Map(marker?.crashes)
    if (hasCrashed && marker.isolated !== undefined)
      this.#crashes.set(marker.isolated, this.countOf(marker.isolated) + 1)
    this.isSearching = this.#restarts > 0
    this.#eventsToIsolate = SPARE_EVENTS + concurrency
  }

  /** The marker to save now, or undefined if none is needed any more. */
  get marker(): RunMarker | undefined {
    const first = Object.values(this.#first)
    this.#hasProgressed ||=
      this.isQuiet() || (first.length > 0 && first.every((position) => position < 0))
    if (this.#hasProgressed && !this.isSearching && this.#crashes.size === 0) return undefined
    const restarts = this.#hasProgressed ? 0 : this.#restarts
    return {
      holding: this.#holding,
      restarts,
      isolated: this.#isolated,
      crashes: [...this.#crashes],
    }
  }

  get searchMs(): number {
    return Math.min(SEARCH_MS.first * 4 ** (this.#restarts - 1), SEARCH_MS.max)
  }

  /** Whether only one handler may run now. */
  get isIsolating(): boolean {
    return (
      (this.isSearching && this.#delivered < this.#eventsToIsolate) || this.#isolated !== undefined
    )
  }

  endSearch(): void {
    this.isSearching = false
    this.#isolated = undefined
  }

  countOf(position: number): number {
    return this.#crashes.size === 0 ? 0 : (this.#crashes.get(position) ?? 0)
  }

  /** Whether the crashes of an event use up its remaining attempts. */
  isExhausted(position: number, attemptsLeft: number): boolean {
    return this.countOf(position) >= Math.max(attemptsLeft, MIN_CRASHES)
  }

  /** Call this before an event is delivered. Returns true if the marker must be saved before the handler starts. */
  begin(position: number, isWaiting: boolean): boolean {
    if (!this.#hasProgressed) this.#first[isWaiting ? 'waiting' : 'new'] ??= position
    if (!this.isSearching) return false
    const isSavedRecently =
      this.#savedAt > this.#eventsToIsolate &&
      this.#delivered + 1 < this.#savedAt * (1 + SAVE_SHARE)
    if (this.#delivered++ < this.#eventsToIsolate) this.#isolated = position
    else if (isSavedRecently) return false
    this.#savedAt = this.#delivered
    return true
  }

  /**
   * Call this when a handler has returned or thrown. If the event `isFinished` (done or parked), its crashes are
   * forgotten, so that a later `retry()` starts with all attempts.
   */
  end(position: number, isFinished: boolean): void {
    this.#isolated = undefined
    if (isFinished && this.#crashes.size > 0) this.#crashes.delete(position)
    if (this.#first.new === position) this.#first.new = -1
    if (this.#first.waiting === position) this.#first.waiting = -1
  }
}

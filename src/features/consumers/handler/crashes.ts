// Finds an event whose handler crashes the process, without a write for each event.
//
// A run that starts with work to do leaves a marker in the consumer's record, and removes it once its first handlers have ended. So
// a run that finds the marker knows that the last one crashed early. It then isolates events for a while: it handles one at a time,
// and first saves which one. Only a crash in that state counts against an event.

/** How many events are isolated, in addition to those that may have run concurrently. */
const SPARE_EVENTS = 320
/** Later events run as usual, with a save whenever their number has grown by this share. So each crash narrows the search. */
const SAVE_SHARE = 1 / 16
/** How long the search lasts after the first crash. Each further crash allows four times as long, for slow handlers. */
const SEARCH_MS = { first: 10_000, max: 3_600_000 } as const
/** A single crash may be an ordinary kill, so it parks no event. */
const MIN_CRASHES = 2

export interface RunMarker {
  /** The call of `consume()` that left it. */
  readonly holding: string
  /** How many runs in a row crashed early before this one. */
  readonly restarts: number
  /** The event whose handler runs alone. */
  readonly isolated?: number | undefined
  /** The events during which the process crashed while they ran alone, and how often. */
  readonly crashes: readonly (readonly [position: number, count: number])[]
}

export class Crashes {
  isSearching: boolean
  /** Whether the work that was there when the run started is done. */
  readonly isQuiet: () => boolean
  readonly #holding: string
  readonly #restarts: number
  readonly #crashes: Map<number, number>
  readonly #eventsToIsolate: number
  /** The positions of the first new event and the first waiting one that this run started, or -1 once their handlers have ended. */
  readonly #first: { new?: number; waiting?: number } = {}
  #hasProgressed = false
  #isolated: number | undefined
  #begun = 0
  #savedAt = 0

  /** `marker` is that of the last run. */
  constructor(
    marker: RunMarker | undefined,
    holding: string,
    concurrency: number,
    isQuiet: () => boolean,
  ) {
    // The same owner starts again after it has lost its writer, which is no crash.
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

  /** What the record has to say now. */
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
    return (this.isSearching && this.#begun < this.#eventsToIsolate) || this.#isolated !== undefined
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

  /** Notes that a handler is about to get an event. Returns whether the marker has to be saved first. */
  begin(position: number, isWaiting: boolean): boolean {
    if (!this.#hasProgressed) this.#first[isWaiting ? 'waiting' : 'new'] ??= position
    if (!this.isSearching) return false
    const isSavedRecently =
      this.#savedAt > this.#eventsToIsolate && this.#begun + 1 < this.#savedAt * (1 + SAVE_SHARE)
    if (this.#begun++ < this.#eventsToIsolate) this.#isolated = position
    else if (isSavedRecently) return false
    this.#savedAt = this.#begun
    return true
  }

  /** Notes that a handler has returned or thrown. An event that `isFinished` has all its attempts again if it is retried. */
  end(position: number, isFinished: boolean): void {
    this.#isolated = undefined
    if (isFinished && this.#crashes.size > 0) this.#crashes.delete(position)
    if (this.#first.new === position) this.#first.new = -1
    if (this.#first.waiting === position) this.#first.waiting = -1
  }
}

// Tracks when the calls that wait on a node last made progress. Their timeout counts from that moment.
import { now } from '../core/loop/platform.js'

/**
 * After this many setbacks the node is too slow for its cluster, and its writes time out even though bytes are moving.
 */
const MAX_SETBACKS = 3

export class JournalProgress {
  /** When the node last got closer to the end of the journal. */
  readAt = Number.NEGATIVE_INFINITY
  #uploadAt = Number.NEGATIVE_INFINITY
  #usefulReadAt = Number.NEGATIVE_INFINITY
  /**
   * How often a put failed after the node had caught up (`reads`), and how often an upload had to restart (`uploads`).
   */
  #setbacks = { reads: 0, uploads: 0 }

  /** The time of the last progress for callers that wait for the node to catch up. */
  get forReaders(): number {
    return Math.max(this.readAt, this.#uploadAt)
  }

  /** The time of the last progress for writes. */
  get forWriters(): number {
    return Math.max(this.#usefulReadAt, this.#uploadAt)
  }

  readonly read = (): void => {
    this.readAt = now()
    if (this.#setbacks.reads < MAX_SETBACKS) this.#usefulReadAt = this.readAt
  }

  readonly uploaded = (): void => {
    if (this.#setbacks.uploads < MAX_SETBACKS) this.#uploadAt = now()
  }

  setBack(kind: 'reads' | 'uploads'): void {
    this.#setbacks[kind]++
  }

  /** Forgets the setbacks. Called when a change is stored, or when nothing is waiting. */
  reset(): void {
    this.#setbacks = { reads: 0, uploads: 0 }
  }
}

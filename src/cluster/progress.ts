// Decides whether the calls that wait on a node are making progress. Their timeout counts from the last progress.
import { now } from '../base/platform.js'

/** After this many setbacks a node is too slow for its cluster, and its writes time out although bytes move. */
const MAX_SETBACKS = 3

export class Progress {
  /** When the node last came closer to the end of its journal. */
  readAt = Number.NEGATIVE_INFINITY
  #uploadAt = Number.NEGATIVE_INFINITY
  #usefulReadAt = Number.NEGATIVE_INFINITY
  /** Times that a put has not succeeded after the node had caught up, and times that an upload has begun again. */
  #setbacks = { reads: 0, uploads: 0 }

  /** The last progress for callers that wait until the node has caught up. */
  get forReaders(): number {
    return Math.max(this.readAt, this.#uploadAt)
  }

  /** The last progress for writes. */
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

  /** Notes that a change is stored, or that nothing waits. */
  reset(): void {
    this.#setbacks = { reads: 0, uploads: 0 }
  }
}

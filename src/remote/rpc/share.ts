import { ReadTurns } from '../../core/read/read-turns.js'
import type { TokenUsage } from './memory-budget.js'

/**
 * The server resources that one token is using, across all protocols. Limits apply to each token separately, so its
 * expensive calls delay only its own.
 */
export class Share implements TokenUsage {
  requests = 0
  streams = 0
  heldBytes = 0
  /** The size of the responses that its RPC clients have not received yet. */
  unsentBytes = 0
  readonly #isLimited: boolean
  #turns: ReadTurns | undefined

  constructor(isLimited: boolean) {
    this.#isLimited = isLimited
  }

  /** Created on demand, because most calls never use the thread pool. */
  get turns(): ReadTurns {
    this.#turns ??= new ReadTurns(!this.#isLimited)
    return this.#turns
  }
}

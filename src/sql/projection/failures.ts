// Counts and reports the failed attempts of a projection into another database.

import { HOW_TO_READ, savedMessage } from '../../consumers/encrypted-errors.js'
import { reasonOf } from '../../core/errors/causes.js'
import { framesOf, messageOf } from '../../core/errors/describe.js'
import { warn } from '../../core/health/warnings.js'
import { backoffMs } from '../../core/loop/task.js'
import type { DataKeys } from '../../personal/codec/envelope.js'
import { impersonalSummary, withheld } from '../../personal/read/impersonal.js'
import type { SqlFailure } from '../../types/index.js'
import type { RunnerStatus } from './lease.js'
import type { ProjectionDefinition } from './options.js'
import type { TargetFailure } from './tables.js'

const BACKOFF = [100, 5000] as const
/**
 * A locked SQLite file or a dropped connection is common, so an outage raises a warning only after this many attempts.
 */
const ATTEMPTS_BEFORE_WARNING = 5
const MAX_MESSAGE_LENGTH = 1000

const reasonFor = (error: unknown): string =>
  reasonOf(error, messageOf).slice(0, MAX_MESSAGE_LENGTH)

export class ProjectionFailures {
  /** The number of consecutive failures. */
  count = 0
  /** The most recent failure, for `consumers.get()`. */
  newest: RunnerStatus['failure']
  readonly #definition: ProjectionDefinition
  readonly #keys: DataKeys | undefined
  /** Set if `onRetry` has thrown, perhaps the error that it was given. */
  #hasListenerThrown = false
  #hasWarned = false
  #hasWarnedOfBatch = false
  /** If set, this text is recorded instead of an error message, which may quote a deleted event. */
  #substitute: string | undefined

  constructor(definition: ProjectionDefinition, keys: DataKeys | undefined) {
    this.#keys = keys
    this.#definition = definition
  }

  /** Records a failure, and returns the backoff. It calls `onRetry`, or else warns once per series of failures. */
  async add({ error, event, from, isOutage, isRemoval, tracked }: TargetFailure): Promise<number> {
    const { name, applier, onRetry } = this.#definition
    const attempt = ++this.count
    const what =
      from === undefined
        ? 'The database failed'
        : isRemoval
          ? 'remove() failed'
          : event === undefined
            ? `The database rejected the transaction for the events from position ${from}`
            : `${applier.name}() failed for the event at position ${event.position}`
    const reason = reasonFor(error)
    const keys = this.#keys
    const isEncrypted = keys !== undefined && (event !== undefined || !isOutage)
    const isPlain = tracked !== undefined && tracked.use === undefined
    const message = `${what}: ${isEncrypted && !isPlain ? `${withheld(error)} ${HOW_TO_READ}` : reason}`
    const saved = isEncrypted
      ? await savedMessage(
          tracked ?? { keys, erasedUpTo: keys.erasedUpTo, use: 'anybody' },
          event,
          `${what}: ${reason}`,
        )
      : message
    const substitute = from === undefined ? undefined : this.#substitute
    const summary = isEncrypted ? `${what}: ${impersonalSummary(error)}` : undefined
    this.newest = { error: substitute ?? saved, summary, isOutage }

    this.#tellListener({ event, attempt, error })
    if (
      onRetry === undefined &&
      (!isOutage || attempt >= ATTEMPTS_BEFORE_WARNING) &&
      !this.#hasWarned
    ) {
      this.#hasWarned = true
      const text = `The projection '${name}' is waiting, and will try again. ${message}`
      warn('TETRALOG_HANDLER_FAILED', text, framesOf(error).slice(1) || undefined)
    }
    return backoffMs(attempt, BACKOFF)
  }

  /**
   * Reports a batch that has failed although each of its events has then succeeded. The tables are right, but a mistake
   * that only batches meet would otherwise make every rebuild slow without a sign.
   */
  addBatch({ error, isOutage, tracked }: TargetFailure): void {
    const { name, onRetry } = this.#definition
    this.#tellListener({ event: undefined, attempt: this.count + 1, error })
    if (onRetry !== undefined || isOutage || this.#hasWarnedOfBatch) return
    this.#hasWarnedOfBatch = true
    const reason = tracked?.use === undefined ? reasonFor(error) : withheld(error)
    const text = `applyBatch() of the projection '${name}' failed for several events, which were then applied one at a time. That is slower, so check that it copes with many events, also of one entity. The error was: ${reason}`
    warn('TETRALOG_HANDLER_FAILED', text, framesOf(error).slice(1) || undefined)
  }

  #tellListener(failure: SqlFailure): void {
    const { onRetry } = this.#definition
    try {
      onRetry?.(failure)
    } catch (thrown) {
      this.#hasListenerThrown = true
      throw thrown
    }
  }

  /** Records the error that stops the projection, and returns its message as it may be saved and logged. */
  stop(error: unknown): string {
    const isSecret = this.#keys !== undefined && this.#hasListenerThrown
    this.newest = { error: isSecret ? withheld(error) : messageOf(error), isOutage: false }
    return this.newest.error
  }

  /**
   * Replaces the message of the newest failure. Later failures get the substitute too until `beginAttempt()`, because
   * they may quote events that were read before the deletion.
   */
  replaceMessage(substitute: string): void {
    this.#substitute = substitute
    if (this.newest !== undefined) this.newest = { ...this.newest, error: substitute }
  }

  /**
   * Call this before the events are read again from the log, after which errors can no longer quote the deleted events.
   */
  beginAttempt(): void {
    this.#substitute = undefined
  }

  clear(): void {
    this.count = 0
    this.newest = undefined
    this.#hasWarned = false
  }
}

// Classifies what a handler has thrown, and reports it to the listeners `onRetry`, `onParked` and `onPaused`.

import { inspect } from 'node:util'
import { isNativeError } from 'node:util/types'
import { reasonOf } from '../../core/errors/causes.js'
import { framesOf } from '../../core/errors/describe.js'
import { hasCode } from '../../core/errors/errors.js'
import { warn } from '../../core/health/warnings.js'
import { queueMicrotask } from '../../core/loop/platform.js'
import { asStored } from '../../core/read/event.js'
import type { Session } from '../../core/read/session.js'
import { withheld } from '../../personal/read/impersonal.js'
import type { KeyUse } from '../../personal/read/key-use.js'
import { SkippedEvents } from '../../personal/read/skipped-events.js'
import { isUndecryptable } from '../../personal/read/undecryptable.js'
import type { Failure, RecordedEvent } from '../../types/index.js'
import { HOW_TO_READ } from '../encrypted-errors.js'
import { isPermanent, isRetryLater } from '../handler-errors.js'
import type { HandlerJob } from '../job.js'
import type { CheckedConsumerOptions } from '../options.js'
import type { Deferral, FailureAction } from '../run/retries.js'
import { passingErrorIn, waitFor } from '../store-waits.js'

export const PARKED = 'The event is parked until you call consumers.retry() or skip().'

/** Truncates an error message, so that the records of waiting keys stay small. */
export const shortened = (message: string): string => message.slice(0, 1000).toWellFormed()

export const textOf = (error: unknown): string =>
  shortened(reasonOf(error, (value) => inspect(value, { depth: 0 })))

/** Classifies a handler's error for the retry policy. See `Cause` in `run/retries.ts`. */
export function causeOf(error: unknown, event: RecordedEvent): 'permanent' | 'event' | 'unknown' {
  if (isPermanent(error) || isUndecryptable(error, event)) return 'permanent'
  // An erased subject is not an outage, however many events fail because of it.
  const isErased = hasCode(error, 'ERR_KEY') && (error as { reason?: unknown }).reason === 'erased'
  return isErased ? 'event' : 'unknown'
}

/** Returns when to deliver an event again, if the error uses up no attempt. */
export function deferralOf(
  error: unknown,
  event: RecordedEvent,
  session?: Session,
): Deferral | undefined {
  if (isRetryLater(error)) {
    const { when } = error
    return typeof when === 'number' ? { retryAfterMs: when } : { retryAt: when.getTime() }
  }
  const passing = passingErrorIn(error, session)
  return passing && waitFor(passing, event.position)
}

export class FailureReports {
  readonly #name: string
  readonly #options: CheckedConsumerOptions
  readonly #skipped: SkippedEvents
  readonly #warnedOf = new Set<string>()
  readonly #session: Session

  constructor({ name, options, context }: HandlerJob) {
    this.#session = context.session
    this.#name = name
    this.#options = options
    this.#skipped = new SkippedEvents(context.session)
  }

  /** Returns true, and reports it, if an event cannot be decrypted and its failure would hold up all other events. */
  skips(event: RecordedEvent, error: unknown): boolean {
    const { order, onExhausted } = this.#options
    const isSkipped = (order === 'log' || onExhausted === 'stop') && isUndecryptable(error, event)
    if (isSkipped) this.#skipped.add(event)
    return isSkipped
  }

  /** Reports a deferral, unless the handler has asked for it. */
  deferred(failure: Failure): void {
    const error = isRetryLater(failure.error)
      ? undefined
      : passingErrorIn(failure.error, this.#session)
    if (error !== undefined) notify(this.#options.onRetry, failure)
  }

  /** Calls the listeners for the outcome. Without a listener, the first failure and the first parking raise a warning instead. */
  report(failure: Failure, outcome: FailureAction, use?: KeyUse): void {
    const { onPaused, onRetry, onParked } = this.#options
    const listener = outcome === 'park' ? onParked : onRetry
    if (listener === undefined)
      this.#warnOnce(outcome === 'park' ? 'parking' : 'failure', failure, use)
    if (outcome === 'pause') notify(onPaused, failure)
    if (outcome !== 'stop') notify(listener, failure)
  }

  #warnOnce(kind: 'failure' | 'parking', { event, error }: Failure, use: KeyUse): void {
    if (this.#warnedOf.has(kind)) return
    this.#warnedOf.add(kind)
    // Warnings end up in logs, which `erase()` cannot reach.
    const isPrivate = use !== undefined
    const text = isPrivate ? `${withheld(error)} ${HOW_TO_READ}` : textOf(error)
    const stack = isNativeError(error) ? (error.stack ?? '') : ''
    warn(
      'TETRALOG_HANDLER_FAILED',
      `The handler of the consumer '${this.#name}' failed for the event at position ${event.position}: ${text.replace(/[^.!?]$/, '$&.')} ` +
        (kind === 'parking' ? `${PARKED} ` : '') +
        'This warning appears once. Set onRetry and onParked to be told of every failure, or call store.consumers.get() to see what is unfinished.',
      isPrivate ? framesOf(error) : stack,
    )
  }
}

/** Calls a listener. If it throws, the error is rethrown as an uncaught exception, and the consumer continues. */
function notify(listener: ((failure: Failure) => void) | undefined, failure: Failure): void {
  try {
    listener?.({ ...failure, event: asStored(failure.event) })
  } catch (error) {
    queueMicrotask(() => {
      throw error
    })
  }
}

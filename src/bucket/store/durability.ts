// Implements `durability: 'bucket'`. The engine syncs such an append like any other. The caller then asks the writer to
// confirm that the bucket has the append's position, so waiting for the bucket delays no other append. Consumers ask
// for the same confirmation before they deliver events.

import { peekOption } from '../../core/append/durability.js'
import type { Writer } from '../../core/calls/writer.js'
import { perStore } from '../../core/context.js'
import { messageOf } from '../../core/errors/describe.js'
import {
  afterAppend,
  appendAborted,
  bucketError,
  bucketReason,
  CodedError,
  hasCode,
  invalidArgument,
} from '../../core/errors/errors.js'
import { unlessAborted } from '../../core/loop/abort.js'
import { now } from '../../core/loop/platform.js'
import { noteAbortedWait } from '../../core/loop/stalled-calls.js'
import { isTemporary, longWait, Task } from '../../core/loop/task.js'
import { within } from '../../core/loop/time.js'
import { TIMEOUTS } from '../../core/loop/timeouts.js'
import type { ShutdownSteps } from '../../core/shutdown-steps.js'
import { oneOf } from '../../core/validate/options.js'
import type { DeliveryDurability, Receipt } from '../../types/index.js'
import { CONFIRM } from './calls.js'
import { bucketBackup } from './interface.js'

/** Whether a store has the durability 'bucket' by default, only on request, or not at all. */
export type BucketLevel = 'default' | 'optional' | undefined

const ARGUMENT = 'options.durability'

export const notOnNodes = (): Error =>
  invalidArgument(
    ARGUMENT,
    "cannot be 'bucket' on a node, whose journal already has every acknowledged write: leave it out",
  )

export const withoutBucket = (): Error =>
  bucketError(
    'unconfigured',
    "The durability 'bucket' needs a writer with a bucket: set the option bucket, or --bucket, in the process that writes the store.",
  )

export const deliveryDurability = (given: unknown): DeliveryDurability | undefined =>
  given === undefined ? undefined : oneOf(given, ARGUMENT, ['bucket', 'sync'] as const)

/**
 * Whether a consumer should retry a failed confirmation. Every bucket error is retried, because an operator can fix it
 * while the consumer runs.
 */
export const mayConfirmLater = (error: unknown): boolean =>
  isTemporary(error) || bucketReason(error) !== undefined

/** Returns the task with which a consumer or a projection waits for the bucket. */
export const confirmingTask = (who: string, onFailure?: () => void): Task =>
  new Task({
    keeps: 'process',
    backoff: [250, 2000],
    waiting: longWait(`${who} is waiting until its events are in the bucket.`),
    onFailure: () => void onFailure?.(),
  })

interface Parts {
  readonly writer: Writer
  readonly shutdown: ShutdownSteps
  readonly info: { readonly isNode: boolean }
}

export class BucketDurability {
  /**
   * Set if this process opened a shared store with `durability: 'bucket'`. It applies regardless of the writing
   * process's setting.
   */
  isOwnDefault = false
  /** The durability of the store's vault. An encrypted event is safe only together with its key. */
  vault: BucketDurability | undefined
  /** Returns the level that the writer offers. */
  writerLevel: () => BucketLevel
  readonly #parts: Parts

  constructor(parts: Parts, writerLevel: () => BucketLevel) {
    this.#parts = parts
    this.writerLevel = writerLevel
  }

  get level(): BucketLevel {
    return this.isOwnDefault ? 'default' : this.writerLevel()
  }

  /** Whether an append must wait for the bucket. An append can opt in, but cannot opt out of the store's default. */
  appliesToAppend(options: unknown): boolean {
    return this.level === 'default' || peekOption(options, 'durability') === 'bucket'
  }

  appliesToDelivery(given: DeliveryDurability | undefined): boolean {
    return given === undefined ? this.level === 'default' : given === 'bucket'
  }

  /**
   * Checks that a consumer's option `durability` can be met. Returns the option with this process's default filled in,
   * because the writer may have a different default.
   */
  resolveForDelivery(given: DeliveryDurability | undefined): DeliveryDurability | undefined {
    if (this.appliesToDelivery(given)) this.refuseIfUnavailable()
    return given ?? (this.isOwnDefault ? 'bucket' : undefined)
  }

  refuseIfUnavailable(): void {
    const { vault } = this
    if (this.#parts.info.isNode) throw notOnNodes()
    if (this.writerLevel() === undefined) throw withoutBucket()
    if (vault === undefined || vault.#parts.info.isNode || vault.writerLevel() !== undefined) return
    const message =
      "The durability 'bucket' needs a vault with a bucket or a journal, because no encrypted event can be read without its key: set the option bucket for the vault too, with another prefix."
    throw bucketError('unconfigured', message)
  }

  /**
   * Waits until the bucket has the event at a position, by default the newest event. Returns the newest position that
   * the bucket has.
   */
  async confirm(position?: number): Promise<number> {
    const confirming = this.#parts.writer.call(CONFIRM, position)
    const both = await within(
      TIMEOUTS.confirmation,
      Promise.all([confirming, this.confirmKeys()]),
      undefined,
    )
    if (both !== undefined) return both[0]
    const message = `The upload has not finished within ${TIMEOUTS.confirmation / 1000} seconds. stats().bucket shows how far it is.`
    throw bucketError('unreachable', message)
  }

  /** Resolves when the vault's bucket has all its keys. */
  async confirmKeys(): Promise<void> {
    if (this.vault === undefined || this.vault.#parts.info.isNode) return
    // A client that may not upload the vault cannot create keys in it either.
    await this.vault
      .confirm()
      .catch((error: unknown) => hasCode(error, 'ERR_FORBIDDEN') || Promise.reject(error))
  }

  /**
   * Waits for an append, and then for the bucket. Closing the store waits for both steps. If the append has no events,
   * this waits until the bucket has all earlier events, because a command that appends nothing may have relied on them.
   */
  async after<R extends Pick<Receipt, 'count' | 'lastPosition'> | undefined>(
    append: () => R | Promise<R>,
    signal?: AbortSignal,
  ): Promise<R> {
    const end = this.#parts.shutdown.begin('projections')
    try {
      const receipt = await append()
      const position = receipt?.count ? receipt.lastPosition : undefined
      const since = now()
      await Promise.resolve(unlessAborted(this.confirm(position), signal)).catch(
        (error: unknown) => {
          if (signal?.aborted) noteAbortedWait(signal, since)
          if (position === undefined) throw error
          throw signal?.aborted ? appendAborted(signal.reason, 'unknown') : storedLocally(error)
        },
      )
      return receipt
    } finally {
      end()
    }
  }

  /**
   * Runs a call that changes which events can be read, such as a deletion. If the store has this durability, it then
   * waits for the bucket, unless `hasChanged` says that the call had no effect. Such a change has no position, so only
   * a new upload can confirm it.
   */
  afterChange<T>(change: () => Promise<T>, hasChanged = (): boolean => true): Promise<T> {
    if (this.level !== 'default') return change()
    const end = this.#parts.shutdown.begin('projections')
    const run = async (): Promise<T> => {
      const result = await change()
      if (hasChanged())
        await this.confirm(Number.MAX_SAFE_INTEGER).catch((error: unknown) =>
          Promise.reject(storedLocally(error, CHANGE_STORED)),
        )
      return result
    }
    return run().finally(end)
  }
}

const EVENTS_STORED =
  'The events are stored locally, but the bucket has not confirmed them. To wait again, call upload(), or repeat the call with the same id.'
const CHANGE_STORED =
  'The change is stored locally, but the bucket has not confirmed it. To wait again, call upload().'

/**
 * Creates the error for a write that is stored locally but not confirmed by the bucket. The error is not retryable,
 * because a retry would store an append without ids twice.
 */
function storedLocally(cause: unknown, outcome = EVENTS_STORED): unknown {
  // The server was restored meanwhile, and may lack the events.
  if (hasCode(cause, 'ERR_CHECKPOINT_DIVERGED'))
    return Object.assign(cause as Error, { written: 'unknown' })
  const message = `${outcome} ${messageOf(cause)}`
  const reason = bucketReason(cause) ?? 'unreachable'
  return afterAppend(
    new CodedError({ code: 'ERR_BUCKET', message, retryable: false }, { reason }, { cause }),
  )
}

export const bucketDurability = perStore((context) => {
  const { writer, shutdown, info } = context
  return new BucketDurability({ writer, shutdown, info }, () => {
    const backup = bucketBackup(context)
    return backup && (backup.isDefaultDurability ? 'default' : 'optional')
  })
})

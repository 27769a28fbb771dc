// The `Consumer` that `consume()` returns without `distribute`. It asks the writer for the consumer's name, runs while
// this process owns the name, and is on standby while another process does. Each period of ownership is one
// `LogConsumer`.

import { inspect } from 'node:util'
import {
  closed,
  consumerClosed,
  hasCode,
  isBucketUnavailable,
  isWriterUnavailable,
} from '../../../base/errors.js'
import { offAbort, onAbort } from '../../../base/loop/abort.js'
import { KeepAlive } from '../../../base/loop/alive.js'
import { bindAsyncContext } from '../../../base/loop/context.js'
import { within } from '../../../base/loop/time.js'
import { pause, wait } from '../../../base/platform.js'
import { withCallerStack } from '../../../base/rejection.js'
import { strictMethods } from '../../../base/validate/arity.js'
import { type InspectArguments, shown, shownFilters } from '../../../log/read/inspection.js'
import type { Consumer } from '../../../types/index.js'
import { AWAIT_CONSUMER, HOLD_CONSUMER } from '../calls.js'
import { awaitedPosition, CLOSING_MS, closingTimeout } from '../options.js'
import { beginStandby, type Standby } from '../ownership/backfill.js'
import type { OwnerReply, OwnerRequest } from '../ownership/owners.js'
import { confirmRelease } from '../ownership/release.js'
import { LogConsumer } from '../run/consumer.js'
import { type HandlerJob, prepare } from '../run/start.js'
import { currentDelivery } from './delivery.js'
import { HandlerRunner } from './handler-runner.js'

/** The delay before a retry, when a run was interrupted or no process is running the consumer. */
const PAUSE_MS = 20
/**
 * How long `consume()` waits for a standby's handover note to be stored. It is limited because the journal may be down.
 */
const NOTE_TIMEOUT_MS = 500

/**
 * Whether an error ends only the current run. The consumer then resumes from its saved checkpoint, in this process or
 * in another.
 */
const isInterruption = (error: unknown): boolean =>
  isWriterUnavailable(error) ||
  isBucketUnavailable(error) ||
  hasCode(error, 'ERR_JOURNAL') ||
  hasCode(error, 'ERR_CONSUMER_RUNNING')

export class OwnedConsumer implements Consumer {
  readonly stopped: Promise<void>
  readonly #job: HandlerJob
  readonly #onEnd: () => void
  /** Aborting this ends the `HOLD_CONSUMER` call, which releases the name. */
  readonly #hold = new AbortController()
  /** Keeps the process alive while it is on standby. */
  readonly #alive = new KeepAlive()
  #keepsAlive = true
  /** Whether the writer's latest request was to run, rather than to stand by. */
  #isOwner = false
  /**
   * Aborted if the `HOLD_CONSUMER` call fails. Nothing is saved after that, because the checkpoint may belong to a log
   * that no longer exists.
   */
  readonly #lost = new AbortController()
  #running: LogConsumer | undefined
  /** The position at which the last run ended. */
  #position = -1
  #standby: Standby | undefined
  /** Serialises the transitions between running and standby. */
  #changing: Promise<void> = Promise.resolve()
  #ending: Promise<void> | undefined
  #settle!: { resolve(): void; reject(error: unknown): void }
  /** Settles the call of `consume()`. Undefined once that has resolved. */
  #pendingConsume: { resolve(): void; reject(error: unknown): void } | undefined
  #unregister: (() => void) | undefined

  readonly #onAbort = (): void => void this.close()

  /** Resolves once the consumer is running or on standby. `onEnd` is called when it has ended. */
  static async begin(job: HandlerJob, onEnd: () => void): Promise<Consumer> {
    const consumer = new OwnedConsumer(job, onEnd)
    const { context, name, holder, options } = job
    const begun = new Promise<void>((resolve, reject) => {
      consumer.#pendingConsume = { resolve, reject }
    })
    const ask = bindAsyncContext((request: OwnerRequest) => consumer.#answer(request))
    const abort = (): void => consumer.#fail(options.signal?.reason)
    consumer.#alive.set(true)
    onAbort(options.signal, abort)
    context.writer
      .call(HOLD_CONSUMER, { name, holder }, { signal: consumer.#hold.signal, ask })
      .catch((error: unknown) => {
        consumer.#lost.abort(error)
        consumer.#fail(error)
      })
    try {
      await begun
    } catch (error) {
      throw withCallerStack(error, OwnedConsumer.begin)
    } finally {
      offAbort(options.signal, abort)
    }
    return consumer
  }

  private constructor(job: HandlerJob, onEnd: () => void) {
    this.#job = job
    this.#onEnd = onEnd
    this.stopped = new Promise((resolve, reject) => {
      this.#settle = { resolve, reject }
    })
  }

  get name(): string {
    return this.#job.name
  }

  get active(): boolean {
    return this.#running !== undefined && this.#ending === undefined
  }

  get position(): number {
    return this.#running?.position ?? this.#position
  }

  get live(): boolean {
    return this.active && this.#running?.live === true
  }

  async #answer(request: OwnerRequest): Promise<OwnerReply> {
    if ('given' in request) return this.#running?.answer(request)
    this.#isOwner = request.to === 'run'
    await this.#change()
    return undefined
  }

  /** Starts a run or goes on standby, following the writer's latest request. */
  #change(): Promise<void> {
    this.#changing = this.#changing
      .then(() => (this.#isOwner ? this.#run() : this.#standBy()))
      .catch((error: unknown) => this.#handleFailure(error))
    return this.#changing
  }

  #handleFailure(error: unknown): void {
    // Another process owns the name now. The writer will tell this one to stand by.
    if (hasCode(error, 'ERR_CONSUMER_RUNNING')) return
    // Once `consume()` has resolved, an outage must not end the consumer: a node may recover while its program runs.
    if (this.#pendingConsume === undefined && isInterruption(error)) this.#startAgain()
    else this.#fail(error)
  }

  /** Starts a new run from the saved checkpoint. This repeats until the writer is available again. */
  #startAgain(): void {
    if (this.#ending !== undefined) return
    this.#position = this.position
    this.#running = undefined
    this.#applyKeepsAlive()
    void pause(PAUSE_MS).then(() => this.#change())
  }

  async #run(): Promise<void> {
    if (this.#running !== undefined || this.#ending !== undefined) return
    const job = this.#job
    const prepared = await prepare(job, this.#standby, this.#lost.signal)
    this.#standby = undefined
    if (this.#ending !== undefined) return
    this.#resolveConsume()
    const running = new LogConsumer(
      prepared.state,
      job.options,
      (consumer) => new HandlerRunner(consumer, job, prepared),
    )
    this.#running = running
    this.#applyKeepsAlive()
    running.stopped.then(
      () => {
        if (this.#running === running) void this.end()
      },
      (error: unknown) => {
        if (this.#running === running) this.#handleFailure(error)
      },
    )
  }

  async #standBy(): Promise<void> {
    const running = this.#running
    // Once this resolves, the writer may accept saves again. So the outdated last save of a closing run must come first.
    if (this.#ending !== undefined) return running?.end()
    this.#position = this.position
    this.#running = undefined
    this.#applyKeepsAlive()
    const ended = running?.end()
    this.#standby ??= await beginStandby(this.#job, this.#position < 0 ? undefined : this.#position)
    if (this.#pendingConsume !== undefined)
      await within(NOTE_TIMEOUT_MS, this.#standby.noted, undefined)
    if (this.#ending === undefined) this.#resolveConsume()
    await ended
  }

  /** Resolves the call of `consume()`. From now on, closing the store or aborting the signal closes the consumer. */
  #resolveConsume(): void {
    if (this.#pendingConsume === undefined) return
    const { context, options } = this.#job
    if (context.shutdown.isClosing) throw closed()
    options.signal?.throwIfAborted()
    this.#unregister = context.shutdown.add('consumers', () => this.end())
    onAbort(options.signal, this.#onAbort)
    this.#pendingConsume.resolve()
    this.#pendingConsume = undefined
  }

  async upTo(position?: number): Promise<void> {
    const { context, name } = this.#job
    const upTo = await awaitedPosition(context.session, position)
    for (;;) {
      if (this.#ending !== undefined) throw consumerClosed(name)
      const running = this.#running
      try {
        if (running !== undefined) return await running.upTo(upTo)
        if (
          await context.writer.call(
            AWAIT_CONSUMER,
            { name, position: upTo },
            { signal: this.#hold.signal },
          )
        )
          return
      } catch (error) {
        // A run that is ending rejects with ERR_CLOSED even if the consumer continues. The next iteration checks that.
        const isLost =
          running !== this.#running || isInterruption(error) || hasCode(error, 'ERR_CLOSED')
        if (running === undefined ? !this.#hold.signal.aborted : !isLost) throw error
      }
      await wait(PAUSE_MS)
    }
  }

  ref(): this {
    this.#keepsAlive = true
    return this.#applyKeepsAlive()
  }

  unref(): this {
    this.#keepsAlive = false
    return this.#applyKeepsAlive()
  }

  #applyKeepsAlive(): this {
    this.#running?.keepAlive(this.#keepsAlive)
    // Nothing else keeps the process alive on standby, or while the consumer waits for a remote writer.
    const isWaiting = this.#running === undefined || this.#job.context.writer.isOverRpc
    this.#alive.set(this.#keepsAlive && isWaiting && this.#ending === undefined)
    return this
  }

  async close(options?: { readonly timeoutMs?: number | undefined }): Promise<void> {
    const limitMs = closingTimeout(options)
    const running = this.#running
    const ended = this.end(limitMs)
    // Closing waits for the running handlers. If one of them is the caller, waiting for the end would deadlock.
    if (running && currentDelivery()?.isFor(this.#job)) await running.saved().catch(() => {})
    else await ended
  }

  /** Closes the consumer, and resolves when it has ended. Unlike `close()`, this waits even for a calling handler. */
  end(limitMs = CLOSING_MS): Promise<void> {
    void this.#running?.end(limitMs)
    this.#ending ??= this.#finish(undefined)
    return this.#ending
  }

  #fail(error: unknown): void {
    void this.#running?.end()
    this.#ending ??= this.#finish({ error })
  }

  /** Waits for the run's last save, releases the name, and settles `stopped`. */
  async #finish(failure: { readonly error: unknown } | undefined): Promise<void> {
    offAbort(this.#job.options.signal, this.#onAbort)
    const ended = await this.#running?.stopped.then(
      () => undefined,
      (error: unknown) => (isInterruption(error) ? undefined : { error }),
    )
    const hasRun = this.#running !== undefined && !this.#lost.signal.aborted
    this.#hold.abort()
    if (hasRun) await confirmRelease(this.#job.context)
    this.#alive.set(false)
    this.#unregister?.()
    this.#onEnd()
    const end = failure ?? ended
    if (this.#pendingConsume !== undefined) this.#pendingConsume.reject(end?.error)
    else if (end === undefined) this.#settle.resolve()
    else this.#settle.reject(end.error)
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  [inspect.custom](...inspecting: InspectArguments): string {
    const fieldsOf = (): object => {
      const { name, position, live } = this
      const filters = shownFilters(this.#job.filters)
      const { unfinished = 0, parked = 0 } = this.#running?.state.waiting ?? {}
      const paused = this.#running?.retries.isPaused ?? false
      const closed = this.#ending !== undefined
      const active = closed || this.active ? undefined : false
      return { name, filters, active, position, live, unfinished, parked, paused, closed }
    }
    return shown('Consumer', fieldsOf, inspecting)
  }
}

strictMethods(OwnedConsumer.prototype, ['upTo', 'ref', 'unref', 'close'])

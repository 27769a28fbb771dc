// The `Consumer` that `consume()` returns with `distribute`. It is one of several workers of a pull consumer: it asks
// the writer for leases, and passes them to its `LeaseRunner`.

import { inspect } from 'node:util'
import { bucketDurability, mayConfirmLater } from '../../bucket/store/durability.js'
import { isLogReplaced } from '../../core/errors/error-data.js'
import { closed, consumerClosed, hasCode } from '../../core/errors/errors.js'
import { offAbort, onAbort, unlessAborted, withEither } from '../../core/loop/abort.js'
import { KeepAlive } from '../../core/loop/alive.js'
import { nextTick, wait } from '../../core/loop/platform.js'
import { isTemporary, longWait, Task } from '../../core/loop/task.js'
import { within } from '../../core/loop/time.js'
import {
  formatFilters,
  formatForInspect,
  type InspectArguments,
} from '../../core/read/inspection.js'
import { waitUpTo } from '../../core/read/up-to.js'
import { strictMethods } from '../../core/validate/arity.js'
import type { Consumer } from '../../types/index.js'
import { AWAIT_CONSUMER } from '../calls.js'
import { currentDelivery } from '../handler/delivery.js'
import type { HandlerJob } from '../job.js'
import { CLOSING_MS, closingTimeout } from '../options.js'
import { beginStandby } from '../ownership/backfill.js'
import { readRecord } from '../state/records.js'
import { CREATE_CONSUMER, type PullStatus, RECEIVE, SETTLE, type WorkerIdentity } from './calls.js'
import { HeldLeases } from './held-leases.js'
import { LeaseRunner } from './lease-runner.js'
import { selectionOf } from './options.js'

/** How long one request waits for events. A worker that is behind asks more often, to find out when it is live. */
const WAIT_MS = { live: 10_000, behind: 500 } as const
/** The delay after a temporary error, and between a standby's attempts to join. */
const RETRY_MS = 500
/** How long closing may spend reporting the last results. */
const LEAVING_MS = 3000
/** `RECEIVE` as a long-lived call, which survives an outage of the writer and does not keep the process alive. */
const WAIT_FOR_EVENTS: typeof RECEIVE = { ...RECEIVE, lasts: 'long-lived' }

export class Worker implements Consumer {
  readonly stopped: Promise<void>
  readonly #job: HandlerJob
  readonly #identity: WorkerIdentity
  readonly #leases: HeldLeases
  readonly #runner: LeaseRunner
  /** Asks for events, until the worker closes. */
  readonly #task: Task
  readonly #alive = new KeepAlive()
  #status: PullStatus = { position: -1, live: false }
  #state: 'new' | 'active' | 'standby' | 'restored' = 'new'
  #refuseOtherLog: () => void
  #isLimited = false
  #ending: Promise<void> | undefined
  #onEnd = (): void => {}
  #settle!: { resolve(): void; reject(error: unknown): void }

  /** Resolves once the worker has joined the consumer or is on standby. `onEnd` is called when it has ended. */
  static async begin(job: HandlerJob, onEnd: () => void): Promise<Consumer> {
    const [{ shutdown }, { signal }] = [job.context, job.options]
    const worker = new Worker(job)
    await unlessAborted(worker.#join(), signal)
    if (shutdown.isClosing) throw closed()
    signal?.throwIfAborted()
    const end = (): Promise<void> => worker.#end(CLOSING_MS)
    const unregister = shutdown.add('consumers', end)
    onAbort(signal, end)
    worker.#onEnd = () => {
      unregister()
      offAbort(signal, end)
      onEnd()
    }
    worker.#work().catch((error: unknown) => worker.#end(CLOSING_MS, { error }))
    return worker.ref()
  }

  private constructor(job: HandlerJob) {
    const { context, name, filters, options, owner } = job
    this.#job = job
    this.#refuseOtherLog = context.session.pinLog()
    const { holding: id, host, pid } = owner
    this.#identity = {
      id,
      selection: selectionOf({ filters, ...options }),
      host,
      pid,
    }
    const waiting = longWait(`A worker of the consumer '${name}' gets no events, and keeps trying.`)
    this.#task = new Task({
      backoff: [RETRY_MS, RETRY_MS],
      waiting,
      listedIn: context.session.health.conditions,
    })
    this.#leases = new HeldLeases(context, { name, worker: this.#identity }, (status) => {
      this.#status = status
    })
    this.#runner = new LeaseRunner(job, this.#leases)
    this.stopped = new Promise((resolve, reject) => {
      this.#settle = { resolve, reject }
    })
  }

  get name(): string {
    return this.#job.name
  }

  get active(): boolean {
    return this.#state === 'active' && !this.#task.isStopped
  }

  get position(): number {
    return this.#status.position
  }

  get live(): boolean {
    return (
      this.active && this.#status.live && this.#job.context.session.health.problem === undefined
    )
  }

  /**
   * Creates or joins the consumer. Goes on standby if it is running with another selection, or without `distribute`.
   */
  async #join(): Promise<void> {
    const { context, name, filters, options, start, isFromNow } = this.#job
    const { order, due, attempts, leaseMs, retryDelayMs, durability } = options
    const { globalConcurrency, rateLimit } = options
    const pull = { attempts, leaseMs, globalConcurrency, rateLimit, retryDelayMs, durability }
    // A restored server may have no record of the consumer. Otherwise a missing record means that it was deleted.
    const isNew =
      this.#state === 'new' ||
      (this.#state === 'restored' && (await readRecord(context.state, name)) === undefined)
    try {
      await context.writer.call(CREATE_CONSUMER, {
        name,
        filters,
        order,
        due,
        identity: this.#identity,
        pull,
        start,
        isFromNow,
        worker: isNew ? 'new' : 'standby',
      })
      this.#state = 'active'
    } catch (error) {
      if (!hasCode(error, 'ERR_CONSUMER_RUNNING')) throw error
      await this.#standBy()
    }
  }

  async #standBy(): Promise<void> {
    if (this.#state === 'standby') return
    const isNew = this.#state === 'new'
    this.#state = 'standby'
    await (await beginStandby(this.#job, undefined, isNew)).noted
  }

  async #work(): Promise<void> {
    const { signal } = this.#task
    // Let `consume()` resolve before the handler is first called.
    await new Promise<void>(nextTick)
    while (!signal.aborted) {
      try {
        await (this.#state === 'active' ? this.#receive() : this.#rejoin())
        this.#task.succeeded()
      } catch (error) {
        if (signal.aborted) return
        if (isLogReplaced(error)) this.#state = 'restored'
        else if (await this.#isDisplaced(error)) await this.#standBy()
        else if (isTemporary(error) || (this.#waitsForBucket && mayConfirmLater(error)))
          await this.#task.backOff(error)
        else throw error
      }
    }
  }

  /** A restore rejects only pending calls, and a worker that is busy or on standby may have none. So this throws for it. */
  #refuseIfRestored(): void {
    const refuseOtherLog = this.#refuseOtherLog
    this.#refuseOtherLog = this.#job.context.session.pinLog()
    try {
      refuseOtherLog()
    } catch (error) {
      // The check also throws if the token's limits have changed, which does not concern a new call.
      if (isLogReplaced(error)) throw error
    }
  }

  get #waitsForBucket(): boolean {
    return bucketDurability(this.#job.context).appliesToDelivery(this.#job.options.durability)
  }

  async #rejoin(): Promise<void> {
    if (this.#state === 'restored') await this.#job.newestDelivery.refuseIfLost()
    else await this.#task.sleep(RETRY_MS)
    this.#refuseIfRestored()
    if (!this.#task.isStopped) await this.#join()
  }

  /** Whether an error means that the consumer still exists, but with a definition that excludes this worker. */
  async #isDisplaced(error: unknown): Promise<boolean> {
    if ((error as { argument?: unknown }).argument !== 'name')
      return hasCode(error, 'ERR_CONSUMER_RUNNING')
    return (await readRecord(this.#job.context.state, this.name)) !== undefined
  }

  /** Waits for a free place, asks for events, and starts their handlers. */
  async #receive(): Promise<void> {
    const { context, name, options } = this.#job
    const { access, info, session, time, writer } = context
    const { signal } = this.#task
    const runner = this.#runner
    const limit = runner.free
    const message = runner.handlers.abandoned.problem(options.maxHandlers)
    if (message === undefined) session.health.conditions.end(this)
    else session.health.conditions.raise(this, { code: 'CONSUMER_FAILING', name, message })
    if (limit <= 0) {
      await new Promise<void>((resolve) => {
        runner.onFree = resolve
      })
      // Wait a tick, so that handlers that end together share one request.
      return new Promise<void>(nextTick)
    }
    // Leasing ahead saves round trips, and a worker beside its writer has none.
    const ahead = access.mode === 'embedded' && !info.isNode ? undefined : runner.pace.ahead
    // Limit the number of results that are waiting to be reported.
    if (this.#leases.size > 2 * (options.concurrency + (ahead?.events ?? 0)))
      await this.#leases.flushed()
    this.#refuseIfRestored()
    const waitMs = this.#status.live ? WAIT_MS.live : WAIT_MS.behind
    const wantsEvents = access.mode === 'connected'
    const receive = { name, limit, ahead, waitMs, wantsEvents, worker: this.#identity }
    const askedAt = time.now()
    const received = await writer.call(WAIT_FOR_EVENTS, receive, { signal })
    if (received === undefined || signal.aborted) return
    this.#status = { position: received.position, live: received.live }
    this.#isLimited = received.isLimited
    await runner.start(received, limit, askedAt)
  }

  async upTo(target?: unknown, options?: unknown): Promise<void> {
    return await waitUpTo(this.#job.context.session, target, options, (position, signal) =>
      withEither(this.#task.signal, signal, (either) => this.#upTo(position, either)),
    )
  }

  async #upTo(position: number, signal: AbortSignal): Promise<void> {
    const { context, name } = this.#job
    signal.throwIfAborted()
    while (!(await context.writer.call(AWAIT_CONSUMER, { name, position }, { signal })))
      await wait(20)
    if (!this.active) return
    // After this, the worker's listeners have been called, and `position` is up to date.
    await this.#leases.flushed()
    this.#status = await context.writer.call(SETTLE, { name, entries: [] })
  }

  ref(): this {
    this.#alive.set(!this.#task.isStopped)
    return this
  }

  unref(): this {
    this.#alive.set(false)
    return this
  }

  async close(options?: { readonly timeoutMs?: number | undefined }): Promise<void> {
    const ended = this.#end(closingTimeout(options))
    // Closing waits for the running handlers. If one of them is the caller, waiting for the end would deadlock.
    if (!currentDelivery()?.isFor(this.#job)) await ended
  }

  #end(limitMs: number, failure?: { readonly error: unknown }): Promise<void> {
    this.#ending ??= this.#finish(limitMs, failure)
    return this.#ending
  }

  async #finish(limitMs: number, failure: { readonly error: unknown } | undefined): Promise<void> {
    const reason = consumerClosed(this.name)
    this.#task.stop(failure?.error ?? reason)
    this.#runner.stop()
    this.#job.context.session.health.conditions.end(this)
    await this.#runner.handlers.drain(limitMs, reason)
    // If leaving fails, the leases expire instead.
    await within(LEAVING_MS, this.#leave(), undefined).catch(() => {})
    this.#closeLeases()
    this.unref()
    this.#onEnd()
    if (failure === undefined) this.#settle.resolve()
    else this.#settle.reject(failure.error)
  }

  async #leave(): Promise<void> {
    await this.#leases.flushed()
    const settle = { name: this.name, entries: this.#leases.leave(), leaving: this.#identity.id }
    if (this.#state === 'active') this.#status = await this.#job.context.writer.call(SETTLE, settle)
  }

  /** Handlers that have outlasted closing count towards `globalConcurrency`, so the writer hears of them until they end. */
  #closeLeases(): void {
    const [runner, leases] = [this.#runner, this.#leases]
    if (runner.isIdle || !this.#isLimited) leases.close()
    else runner.onFree = () => runner.isIdle && void leases.flushed().then(() => leases.close())
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  [inspect.custom](...inspecting: InspectArguments): string {
    const fieldsOf = (): object => {
      const { name, active, position, live } = this
      const [filters, closed] = [formatFilters(this.#job.filters), this.#task.isStopped]
      return { name, filters, distribute: true, active, position, live, closed }
    }
    return formatForInspect('Consumer', fieldsOf, inspecting)
  }
}

strictMethods(Worker.prototype, ['upTo', 'ref', 'unref', 'close'])

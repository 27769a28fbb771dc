// The `Consumer` that `consume()` returns without `distribute`. Each period in which this process owns the consumer's
// name is one `LogConsumer`.

import { inspect } from 'node:util'
import { closed, consumerClosed, hasCode } from '../../core/errors/errors.js'
import { withCallerStack } from '../../core/errors/rejection.js'
import { offAbort, onAbort, withEither } from '../../core/loop/abort.js'
import { KeepAlive } from '../../core/loop/alive.js'
import { wait } from '../../core/loop/platform.js'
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
import type { HandlerJob } from '../job.js'
import { closingTimeout } from '../options.js'
import { beginStandby, type Standby } from '../ownership/backfill.js'
import { isInterruption, Ownership } from '../ownership/ownership.js'
import { LogConsumer } from '../run/consumer.js'
import { prepare } from '../run/start.js'
import { currentDelivery } from './delivery.js'
import { HandlerRunner } from './handler-runner.js'
import type { RunningHandlers } from './running-handlers.js'

/** How often `upTo()` asks again while no process is running the consumer. */
const PAUSE_MS = 20
/**
 * How long `consume()` waits for a standby's handover note to be stored. It is limited because the journal may be down.
 */
const NOTE_TIMEOUT_MS = 500

export class OwnedConsumer implements Consumer {
  readonly stopped: Promise<void>
  readonly #job: HandlerJob
  readonly #ownership: Ownership<LogConsumer>
  /** Keeps the process alive while it is on standby. */
  readonly #alive = new KeepAlive()
  #keepsAlive = true
  /** The position at which the last run ended. */
  #position = -1
  /** The handlers of the last run that was given up. They may still be running, and `close()` limits their time too. */
  #leftHandlers: RunningHandlers | undefined
  #standby: Standby | undefined
  #hasRun = false
  /** Set once `consume()` has resolved. It takes the consumer out of the store's shutdown. */
  #unregister: (() => void) | undefined

  readonly #onAbort = (): void => {
    if (this.#unregister === undefined) this.#ownership.fail(this.#job.options.signal?.reason)
    else void this.close()
  }

  /** Resolves once the consumer is running or on standby. `onEnd` is called when it has ended. */
  static async begin(job: HandlerJob, onEnd: () => void): Promise<Consumer> {
    const consumer = new OwnedConsumer(job, onEnd)
    try {
      await consumer.#ownership.begun
    } catch (error) {
      await consumer.stopped.catch(() => {})
      throw withCallerStack(error, OwnedConsumer.begin)
    }
    return consumer
  }

  private constructor(job: HandlerJob, onEnd: () => void) {
    const { context, name, owner, options } = job
    this.#job = job
    this.#alive.set(true)
    this.#ownership = new Ownership<LogConsumer>({
      ...{ context, name, owner },
      prepare: (lost) => this.#prepare(lost),
      standBy: () => this.#standBy(),
      checkRestored: () => job.newestDelivery.refuseIfLost(),
      onBegin: () => {
        if (context.shutdown.isClosing) throw closed()
        options.signal?.throwIfAborted()
        this.#unregister = context.shutdown.add('consumers', () => this.end())
      },
      onLeave: job.onLeave,
      onChange: (left) => {
        this.#position = left?.position ?? this.#position
        this.#leftHandlers = left?.delivery.handlers ?? this.#leftHandlers
        this.#applyKeepsAlive()
      },
    })
    onAbort(options.signal, this.#onAbort)
    this.stopped = this.#ownership.ended.finally(() => {
      offAbort(options.signal, this.#onAbort)
      this.#unregister?.()
      onEnd()
    })
  }

  get #running(): LogConsumer | undefined {
    return this.#ownership.run
  }

  get name(): string {
    return this.#job.name
  }

  get active(): boolean {
    return this.#ownership.isRunning
  }

  get position(): number {
    return this.#running?.position ?? this.#position
  }

  get live(): boolean {
    return this.active && this.#running?.live === true
  }

  async #prepare(lost: AbortSignal): Promise<() => LogConsumer> {
    const job = this.#job
    const ofRun = this.#hasRun ? { ...job, startsAfresh: false } : job
    const prepared = await prepare(ofRun, this.#unregister === undefined, this.#standby, lost)
    this.#standby = undefined
    const runnerOf = (consumer: LogConsumer) => new HandlerRunner(consumer, job, prepared)
    return () => {
      this.#hasRun = true
      return new LogConsumer(prepared, job.options, runnerOf)
    }
  }

  async #standBy(): Promise<void> {
    const [position, isNew] = [this.#position < 0 ? undefined : this.#position, !this.#unregister]
    this.#standby ??= await beginStandby(this.#job, position, isNew)
    if (isNew) await within(NOTE_TIMEOUT_MS, this.#standby.noted, undefined)
  }

  async upTo(target?: unknown, options?: unknown): Promise<void> {
    return await waitUpTo(this.#job.context.session, target, options, (position, signal) =>
      this.#upTo(position, signal),
    )
  }

  async #upTo(position: number, caller: AbortSignal | undefined): Promise<void> {
    const { context, name } = this.#job
    const ownership = this.#ownership
    const { signal } = ownership
    const ask = (signal: AbortSignal) =>
      context.writer.call(AWAIT_CONSUMER, { name, position }, { signal })
    // After a restore, the position may be that of a lost event.
    const refuseOtherLog = context.session.pinLog()
    for (;;) {
      caller?.throwIfAborted()
      refuseOtherLog()
      if (ownership.isClosing) throw consumerClosed(name)
      const running = this.#running
      try {
        if (running !== undefined) return await running.reach(position, caller)
        if (await withEither(signal, caller, ask)) return
      } catch (error) {
        // A run that is ending rejects with ERR_CLOSED even if the consumer continues. The next iteration checks that.
        const isLost =
          running !== this.#running || isInterruption(error) || hasCode(error, 'ERR_CLOSED')
        if (running === undefined ? !signal.aborted : !isLost) throw error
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
    if (this.active) this.#running?.keepAlive(this.#keepsAlive)
    // Nothing else keeps the process alive on standby, or while the consumer waits for a remote writer.
    const isWaiting = this.#running === undefined || this.#job.context.access.mode !== 'embedded'
    this.#alive.set(this.#keepsAlive && isWaiting && !this.#ownership.signal.aborted)
    return this
  }

  async close(options?: { readonly timeoutMs?: number | undefined }): Promise<void> {
    const limitMs = closingTimeout(options)
    const running = this.#running
    const ended = this.end(limitMs)
    void this.#leftHandlers?.drain(limitMs, consumerClosed(this.name))
    // Closing waits for the running handlers. If one of them is the caller, waiting for the end would deadlock.
    if (running && currentDelivery()?.isFor(this.#job)) await running.saved().catch(() => {})
    else await ended
  }

  /** Closes the consumer, and resolves when it has ended. Unlike `close()`, this waits even for a calling handler. */
  end(limitMs?: number): Promise<void> {
    return this.#ownership.close(limitMs)
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  [inspect.custom](...inspecting: InspectArguments): string {
    const fieldsOf = (): object => {
      const { name, position, live } = this
      const filters = formatFilters(this.#job.filters)
      const { unfinished = 0, parked = 0 } = this.#running?.state.waiting ?? {}
      const { retries, gate } = this.#running ?? {}
      const paused = retries?.isPaused === true || gate?.isPaused === true
      const closed = this.#ownership.isClosing
      const active = closed || this.active ? undefined : false
      return { name, filters, active, position, live, unfinished, parked, paused, closed }
    }
    return formatForInspect('Consumer', fieldsOf, inspecting)
  }
}

strictMethods(OwnedConsumer.prototype, ['upTo', 'ref', 'unref', 'close'])

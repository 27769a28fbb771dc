// Makes the writing calls of one `Store` take effect in the order in which they were made.
//
// The append queue keeps appends in order. Any other writing call starts once all earlier calls have settled, and holds
// back all later ones until it has settled itself. A client therefore has at most one such call in flight, which
// deduplication relies on.

import type { AppendQueue } from '../append/append-queue.js'
import type { Barrier } from '../append/held-appends.js'
import { isVaultError } from '../codec/envelope-type.js'
import { CodedError, isUnreachable, isWriterUnavailable } from '../errors/errors.js'
import { unlessAborted } from '../loop/abort.js'
import { Locks } from '../loop/locks.js'
import { newestPosition, type Session } from '../read/session.js'
import type { ShutdownSteps } from '../shutdown-steps.js'

/** Passed to a call once all earlier calls have settled. */
export interface Slot {
  /** Returns the position that "everything up to now" means for the call. */
  position(): Promise<number>
}

export interface OrderOptions {
  /** Consecutive calls of the same batch run concurrently. They must preserve their order among themselves. */
  readonly batch?: 'meta' | 'snapshots'
  readonly signal?: AbortSignal | undefined
  /** Makes the call also wait for earlier `runBeside()` calls with the same subject. */
  readonly subject?: string
}

/** One call, or several calls of a batch that run concurrently. */
interface Step {
  readonly batch: OrderOptions['batch']
  readonly barrier: Barrier
  calls: number
  /** Resolves when all earlier calls have settled. */
  readonly begun: Promise<void>
  readonly begin: () => void
  /** Rejects the step's calls, unless the step has already begun. */
  readonly fail: (error: unknown) => void
  hasFailed: boolean
  readonly onSettled: (() => void)[]
  /** Set once `settled()` waits for this step. No further calls may join it then. */
  isAwaited?: true
  /** Called when its last call has settled. */
  end?: () => void
}

export class CallOrder {
  readonly #session: Session
  readonly #queue: AppendQueue
  readonly #shutdown: ShutdownSteps
  /** Only the first step is active. It is either running or waiting for earlier appends. */
  readonly #steps: Step[] = []
  readonly #subjects = new Locks()

  constructor(session: Session, queue: AppendQueue, shutdown: ShutdownSteps) {
    this.#session = session
    this.#queue = queue
    this.#shutdown = shutdown
  }

  /** Runs a writing call after all earlier ones. `close()` waits for it. */
  async run<T>(
    work: (slot: Slot) => Promise<T>,
    { batch, signal, subject }: OrderOptions = {},
  ): Promise<T> {
    this.#session.refuseIfClosed()
    this.#queue.transactions?.refuseInside()
    // Setting a value needs no reads, so it registers no shutdown step, and a closing store can refuse further calls at
    // once.
    const ended = batch === 'meta' ? undefined : this.#shutdown.begin('commands')
    const step = this.#stepFor(batch)
    try {
      const begin = async (): Promise<T> => {
        await unlessAborted(step.begun, signal)
        return await work({ position: () => this.#positionOf(step.barrier) })
      }
      return await (subject === undefined ? begin() : this.#subjects.run(subject, begin))
    } catch (error) {
      if (
        isWriterUnavailable(error) &&
        !isVaultError(error) &&
        step === this.#steps[0] &&
        !step.hasFailed &&
        !signal?.aborted
      )
        this.#failWaiting(step, error as CodedError)
      throw error
    } finally {
      if (--step.calls === 0) step.end?.()
      ended?.()
    }
  }

  /**
   * Runs a call after all earlier ones, but holds back only later calls with the same subject. Use it for calls that
   * wait for a consumer: the consumer may be waiting for its own appends, so holding those back would deadlock.
   */
  async runBeside<T>(subject: string, work: () => Promise<T>): Promise<T> {
    const earlier = this.run(async () => {})
    // A rejection is rethrown below, perhaps much later, and must not count as unhandled until then.
    earlier.catch(() => {})
    const ended = this.#shutdown.begin('commands')
    try {
      return await this.#subjects.run(subject, async () => {
        await earlier
        return await work()
      })
    } finally {
      ended()
    }
  }

  /** Resolves when all calls so far have settled, except for appends. Returns undefined if there are none. */
  settled(): Promise<void> | undefined {
    const last = this.#steps.at(-1)
    if (last === undefined) return undefined
    last.isAwaited = true
    return new Promise((resolve) => last.onSettled.push(resolve))
  }

  /** Like `settled()`, but also waits for the `runBeside()` calls with this subject. */
  settledAbout(subject: string): Promise<unknown> | undefined {
    if (!this.#subjects.isLocked(subject)) return this.settled()
    return Promise.all([this.settled(), this.#subjects.run(subject, async () => {})])
  }

  /** Adds a call to the last step, or to a new one. */
  #stepFor(batch: OrderOptions['batch']): Step {
    const last = this.#steps.at(-1)
    const isOpen = last !== undefined && last.calls > 0 && !last.hasFailed && !last.isAwaited
    if (isOpen && batch && last.batch === batch && last.barrier.sequence === this.#queue.sequence) {
      last.calls++
      return last
    }
    let [begin, fail]: [Step['begin'], Step['fail']] = [() => {}, () => {}]
    const begun = new Promise<void>((resolve, reject) => {
      ;[begin, fail] = [resolve, reject]
    })
    // If all calls of the step are aborted, nothing else handles a rejection.
    begun.catch(() => {})
    const barrier = this.#queue.addBarrier()
    const step: Step = {
      batch,
      barrier,
      calls: 1,
      begun,
      begin,
      fail,
      hasFailed: false,
      onSettled: [],
    }
    if (this.#steps.push(step) === 1) void this.#runSteps()
    return step
  }

  async #runSteps(): Promise<void> {
    for (let step = this.#steps[0]; step !== undefined; step = this.#steps[0]) {
      // A failed step does not wait, so the appends behind it time out together with those before it.
      if (step.calls > 0 && !step.hasFailed) await this.#queue.settledBefore(step.barrier.sequence)
      const { outage } = step.barrier
      if (outage === undefined || step.hasFailed) step.begin()
      else this.#failWaiting(step, outage)
      const running = step
      if (step.calls > 0) {
        await new Promise<void>((resolve) => {
          running.end = resolve
        })
      }
      this.#steps.shift()
      this.#queue.releaseBarrier()
      for (const resolve of step.onSettled) resolve()
    }
  }

  /** Rejects all waiting calls after an outage. Otherwise each would wait for a full timeout, one after the other. */
  #failWaiting(first: Step, error: CodedError): void {
    const { code, written: _, ...details } = error
    const notWritten = () =>
      new CodedError({ code, message: error.message, retryable: true }, details)
    for (const step of this.#steps) {
      step.hasFailed = true
      step.fail(notWritten())
    }
    // If only one node's journal failed, another node may still accept the appends.
    if (isUnreachable(error)) this.#queue.rejectHeld(first.barrier, notWritten)
  }

  async #positionOf(barrier: Barrier): Promise<number> {
    const newest = await newestPosition(this.#session)
    if (!barrier.isPassed) return newest
    await this.#queue.settledBefore(this.#queue.passedSequence)
    return Math.min(newest, barrier.passedAt - 1)
  }
}

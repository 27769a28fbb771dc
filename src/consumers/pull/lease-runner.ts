// Runs a worker's handler for the events that it has leased: the events of one lease in order, and at most `concurrency`
// leases at a time. Events that were leased ahead go back to the writer unless they start soon.

import { nextTick, now, setTimeout } from '../../core/loop/platform.js'
import { Queue } from '../../core/loop/queue.js'
import { resultBudget } from '../../core/loop/turn-budget.js'
import { contentBytes } from '../../core/read/event.js'
import { impersonalSummary } from '../../personal/read/impersonal.js'
import type { HandlerAttempt } from '../../personal/read/key-use.js'
import type { RecordedEvent } from '../../types/index.js'
import { savedMessage } from '../encrypted-errors.js'
import { type DeliveryOwner, EventDelivery, trackAttempt } from '../handler/delivery.js'
import { causeOf, deferralOf, FailureReports, textOf } from '../handler/failures.js'
import { RunningHandlers } from '../handler/running-handlers.js'
import type { HandlerJob } from '../job.js'
import type { Grant, ReceiveReply } from './calls.js'
import { readLeased } from './client.js'
import type { HeldLeases, OwnLease } from './held-leases.js'
import { Pace } from './pace.js'

/** How long an event that was leased ahead may wait for its start. */
const HOLD_MS = 100

const ACTIONS = { permanent: 'park', event: 'fail', unknown: 'retry' } as const

/** What the leases of one reply share. */
interface Batch {
  readonly origin: DeliveryOwner
  /** The events that have not started, by position. */
  readonly events: Map<number, RecordedEvent>
  /** An event that was leased ahead does not start after this time. */
  readonly startBy: number
  readonly isLimited: boolean
}

interface LeasedWork {
  readonly batch: Batch
  readonly grant: Grant
  readonly lease: OwnLease
  /** Whether it was leased beyond the places that were free. */
  readonly isAhead: boolean
}

export class LeaseRunner {
  readonly handlers: RunningHandlers
  readonly pace: Pace
  /** Called when `free` may have risen, or the last handler has ended. */
  onFree: (() => void) | undefined
  readonly #job: HandlerJob
  readonly #leases: HeldLeases
  readonly #failures: FailureReports
  #queue = new Queue<LeasedWork>()
  /** How many of the `concurrency` places are in use. */
  #busy = 0
  /** The leases whose start has yet to be reported, for a rate limit. */
  readonly #started: OwnLease[] = []
  #isStopped = false

  constructor(job: HandlerJob, leases: HeldLeases) {
    this.#job = job
    this.#leases = leases
    this.#failures = new FailureReports(job)
    this.pace = new Pace(job.options.concurrency)
    this.handlers = new RunningHandlers(job.context, job.name)
    this.handlers.abandoned.onEnd = () => this.onFree?.()
  }

  get isIdle(): boolean {
    return this.#busy === 0
  }

  /** How many more leases could start at once. */
  get free(): number {
    return this.#queue.length > 0 ? 0 : this.#places - this.#busy
  }

  get #places(): number {
    const { concurrency, maxHandlers } = this.#job.options
    return Math.min(concurrency, maxHandlers - this.handlers.abandoned.size)
  }

  /** Reads the events of a reply, and starts their handlers. The request was made at `askedAt`, for `limit` free places. */
  async start(received: ReceiveReply, limit: number, askedAt: number): Promise<void> {
    const { context, name, options } = this.#job
    const { grants, generation, leaseMs, isLimited } = received
    if (grants.length === 0) return
    const leases = this.#leases.add(received)
    let events: Batch['events']
    try {
      events = await readLeased(context, name, received)
      // A start that is reported in advance uses an attempt even if it never happens, so only the writer can demand that.
      for (const [nth, lease] of leases.slice(0, limit).entries())
        lease.isStarted = grants[nth]?.[3] === true
      // A reply that took long may hold leases that have already expired, and another worker may have handled later
      // events of their keys.
      const isRecent = context.time.now() - askedAt < leaseMs / 2
      if (!isRecent || grants.some((grant) => grant[3])) await this.#leases.renew(leases)
    } catch (error) {
      for (const lease of leases) this.#leases.drop(lease)
      throw error
    }
    let bytes = 0
    for (const event of events.values()) bytes += contentBytes(event)
    this.pace.received(bytes / Math.max(events.size, 1))

    const holdMs = Math.min(HOLD_MS, leaseMs / 4)
    const origin = { context, name, generation, lineage: options.lineage }
    const batch = { origin, events, startBy: now() + holdMs, isLimited }
    for (const [nth, grant] of grants.entries()) {
      const lease = leases[nth] as OwnLease
      if (!events.has(lease.position) || this.#isStopped) this.#leases.drop(lease)
      else this.#queue.push({ batch, grant, lease, isAhead: nth >= limit })
    }
    if (grants.length > limit || grants.some((grant) => grant[5]))
      this.#endHoldAfter(holdMs, leases)
    for (let left = this.#queue.length; left > 0 && this.#busy < this.#places; left--)
      void this.#work()
  }

  /** Starts nothing more, and gives back what has not started. */
  stop(): void {
    this.#isStopped = true
    this.handlers.abandoned.onEnd = undefined
    this.#giveBack(() => true)
  }

  /** The timer is for handlers that take long. One that blocks the thread is followed by the check of `startBy`. */
  #endHoldAfter(ms: number, leases: readonly OwnLease[]): void {
    setTimeout(() => {
      for (const lease of leases) lease.mayContinue = false
      this.#giveBack(({ isAhead, lease }) => isAhead && !lease.mayContinue)
    }, ms).unref()
  }

  #giveBack(isReturned: (work: LeasedWork) => boolean): void {
    const queue = this.#queue
    this.#queue = new Queue()
    for (let work = queue.shift(); work !== undefined; work = queue.shift()) {
      if (isReturned(work)) this.#leases.report(work.lease, { action: 'release' })
      else this.#queue.push(work)
    }
    this.onFree?.()
  }

  /** Uses one place, until the queue is empty. */
  async #work(): Promise<void> {
    this.#busy++
    try {
      while (this.#queue.length > 0) {
        if (resultBudget.isSpentSampled()) await resultBudget.nextTurn()
        const work = this.#queue.shift()
        if (work !== undefined) await this.#run(work)
      }
    } finally {
      this.#busy--
      this.onFree?.()
    }
  }

  /** Handles the events of one lease, until one fails or may no longer start. */
  async #run({ batch, grant, lease, isAhead }: LeasedWork): Promise<void> {
    const { context, handler } = this.#job
    const later = grant[5]
    for (let nth = 0; ; nth++) {
      const event = batch.events.get(lease.position)
      const startedAt = now()
      const isLate = (isAhead || nth > 0) && (startedAt > batch.startBy || !lease.mayContinue)
      if (event === undefined || isLate || lease.isLost || this.#isStopped)
        return this.#leases.report(lease, { action: 'release' })
      batch.events.delete(lease.position)
      const delivery =
        nth === 0
          ? new EventDelivery(batch.origin, event, grant[1], grant[4])
          : new EventDelivery(batch.origin, event, 1)
      const tracked = trackAttempt(context, event)
      lease.isStarted = true
      lease.delivery = delivery
      this.handlers.add(delivery)
      if (batch.isLimited) this.#reportStart(lease)
      let thrown: { readonly error: unknown } | undefined
      try {
        await delivery.handTo(handler, tracked)
      } catch (error) {
        thrown = { error }
      }
      tracked?.end()
      this.pace.handled(now() - startedAt, thrown === undefined)
      if (thrown && !this.#failures.skips(event, thrown.error))
        return await this.#failed(lease, event, thrown.error, tracked)
      if (!this.#end(lease)) return
      const next = later?.[nth]
      this.#leases.reportDone(lease, next)
      if (next === undefined) return
      if (resultBudget.isSpentSampled()) await resultBudget.nextTurn()
    }
  }

  /** A start counts towards a rate limit as if it were still to come, until the writer hears of it. */
  #reportStart(lease: OwnLease): void {
    if (this.#started.push(lease) > 1) return
    nextTick(() => {
      const running = this.#started.splice(0).filter(({ delivery }) => delivery !== undefined)
      if (running.length > 0) this.#leases.renewSoon(running)
    })
  }

  /** Notes that a lease's handler has ended. Returns false if the worker has stopped waiting for it, so its result does not count. */
  #end(lease: OwnLease): boolean {
    const delivery = lease.delivery as EventDelivery
    lease.delivery = undefined
    if (this.handlers.end(delivery)) return true
    this.#leases.report(lease, { action: 'release' })
    return false
  }

  async #failed(
    lease: OwnLease,
    event: RecordedEvent,
    error: unknown,
    tracked: HandlerAttempt | undefined,
  ): Promise<void> {
    const delivery = lease.delivery as EventDelivery
    const failure = { event, attempt: delivery.attempt, error }
    if (delivery.hasUncertainAppends) await delivery.locateAppends()
    const deferral = deferralOf(error, event, this.#job.context.session)
    const text = textOf(error)
    const message = tracked && !deferral ? await savedMessage(tracked, event, text) : text
    if (!this.#end(lease)) return
    if (delivery.signal.aborted) return this.#leases.report(lease, { action: 'release' })
    const failedUpTo = delivery.appendedUpTo
    if (deferral) {
      this.#failures.deferred(failure)
      return this.#leases.report(lease, { failedUpTo, action: 'defer', ...deferral })
    }
    const errorSummary = tracked && impersonalSummary(error)
    const action = ACTIONS[causeOf(error, event)]
    this.#leases.report(lease, { failedUpTo, action, error: message, errorSummary }, (result) => {
      const outcome = result === 'ok' || result === 'ignored' ? 'retry' : result
      this.#failures.report(failure, outcome, tracked?.use)
    })
  }
}

// Implements `subscribe()`. A subscription delivers what a follower reads, as single events or in batches, and tracks
// its position.

import { EventEmitter } from 'node:events'
import { inspect } from 'node:util'
import type {
  Checkpoint,
  EventType,
  RecordedEvent,
  Subscription,
  SubscriptionTrace,
} from '../../types/index.js'
import { coded, invalidArgument, subscriptionClosed } from '../errors/errors.js'
import { channels, tracedWithoutResult } from '../health/telemetry.js'
import { bindAsyncContext } from '../loop/context.js'
import { isThenable } from '../loop/thenable.js'
import { formatFilters, formatForInspect, type InspectArguments } from '../read/inspection.js'
import { EVENTS_MISSED, MissedCheck } from '../read/missed-check.js'
import type { Session } from '../read/session.js'
import { strictMethods } from '../validate/arity.js'
import { publishBegin } from './changes.js'
import type { StartContext } from './follower.js'
import { checkpointBefore, type FollowedBatch, Follower, resolveStart } from './follower.js'
import { followedFilters, subscribeOptions } from './options.js'

type SubscriptionEvent = 'caughtUp' | 'fellBehind'
type Listener = (position: number) => void
type Result<T> = IteratorResult<T, undefined>

const END: IteratorReturnResult<undefined> = Object.freeze({ done: true, value: undefined })

/**
 * A loop over batches receives an empty batch after this many non-matching events, so that it can save its position.
 */
const IDLE_EVENTS = 4096

interface Settings {
  readonly partial: boolean
  readonly signal: AbortSignal | undefined
  readonly idleEvents: number
}

export const eventsMissed = (): Error =>
  coded('ERR_HISTORY_HIDDEN', EVENTS_MISSED, { entity: '', version: -1 })

export function subscribe<E extends EventType>(
  context: StartContext,
  match: unknown,
  options: unknown,
  idleEvents = IDLE_EVENTS,
): Subscription<E> {
  const { session } = context
  const given = session.onStored(followedFilters(match, 'filter'), 'filter')
  const filters = session.hook?.filters?.forFollower(given) ?? given
  const { start, partial, signal } = subscribeOptions(options)
  session.refuseIfClosed()
  const present = resolveStart(context, start)
  const follower = new Follower<E>(session, filters, present, signal).sharingReads()
  return new LogSubscription(
    follower,
    session,
    isThenable(present) ? undefined : checkpointBefore(present),
    { partial, signal, idleEvents },
  )
}

export class LogSubscription<E extends EventType> implements Subscription<E> {
  readonly caughtUp: Promise<void>
  readonly #follower: Follower<E>
  readonly #idleEvents: number
  readonly #checkpointAt: (position: number) => Checkpoint | undefined
  /** The last known checkpoint before the current batch. Nothing matches between it and the batch. */
  #before: Checkpoint | undefined
  readonly #path: string | undefined
  readonly #missedCheck: MissedCheck
  #missedInBatch = 0
  /** The number of missed events up to the end of the current batch. */
  #missedFound = 0
  /** The position at which the latest batch was requested. */
  #askedAt = -1
  readonly #emitter = new EventEmitter()
  #settle!: { readonly resolve: () => void; readonly reject: (error: unknown) => void }
  /** The current batch, and the number of its events that were delivered. */
  #batch: FollowedBatch<E> = { events: [], upTo: -1, live: false }
  #delivered = 0
  /** Whether the program's loop has caught up, which means that it has asked for more after the last stored event. */
  #isLive = false
  #filling: Promise<boolean> | undefined
  readonly #publishEnd: ((error?: unknown) => void) | undefined

  constructor(
    follower: Follower<E>,
    session: Session,
    start: number | Checkpoint | undefined,
    { partial, signal, idleEvents }: Settings,
  ) {
    this.#follower = follower
    this.#idleEvents = idleEvents
    this.#checkpointAt = session.checkpoints()
    this.#before = typeof start === 'string' ? start : undefined
    this.#path = session.path
    this.#missedCheck = new MissedCheck(partial, start === -1 || start === '')
    this.caughtUp = new Promise<void>((resolve, reject) => {
      this.#settle = { resolve, reject }
    })
    // An error that the loop throws must not count as an unhandled rejection too.
    this.caughtUp.catch(() => {})
    this.#publishEnd = publishBegin(session, this, signal)
  }

  [Symbol.asyncIterator](): AsyncIterableIterator<RecordedEvent<E>, undefined> {
    return this.#iterator(() => Promise.resolve(this.#nextEvent()))
  }

  batches(): AsyncIterable<readonly RecordedEvent<E>[], undefined> {
    return { [Symbol.asyncIterator]: () => this.#iterator(() => this.#nextBatch()) }
  }

  #iterator<T>(next: () => Promise<Result<T>>): AsyncIterableIterator<T, undefined> {
    const iterator: AsyncIterableIterator<T, undefined> = {
      next,
      return: async () => {
        await this.close()
        return END
      },
      [Symbol.asyncIterator]: () => iterator,
    }
    return iterator
  }

  #nextEvent(): Result<RecordedEvent<E>> | Promise<Result<RecordedEvent<E>>> {
    const { events } = this.#batch
    if (this.#delivered < events.length && !this.#follower.isStopped)
      return { done: false, value: events[this.#delivered++] as RecordedEvent<E> }
    return this.#fill(Number.POSITIVE_INFINITY).then(this.#nextEventIfMore)
  }

  readonly #nextEventIfMore = (isMore: boolean) => (isMore ? this.#nextEvent() : END)

  async #nextBatch(): Promise<Result<readonly RecordedEvent<E>[]>> {
    // A concurrent loop over single events may have consumed part of this batch, or all of the next one.
    while (this.#isDelivered() || this.#follower.isStopped) {
      if (!(await this.#fill(this.#idleEvents))) return END
      if (this.#batch.events.length === 0) break
    }
    const { events } = this.#batch
    const value = this.#delivered === 0 ? events : events.slice(this.#delivered)
    this.#delivered = events.length
    return { done: false, value }
  }

  /**
   * Gets the next batch. Returns false at the end. Calls that overlap share one batch. It takes as few promises as it
   * can, because with a shared read they are most of a subscriber's cost.
   */
  #fill(idleEvents: number): Promise<boolean> {
    this.#filling ??= this.#ask(idleEvents).then(this.#receive, this.#fail)
    return this.#filling
  }

  #ask(idleEvents: number): Promise<FollowedBatch<E> | undefined> {
    try {
      if (this.#batch.live && !this.#isLive && !this.#follower.isStopped) {
        this.#isLive = true
        this.#settle.resolve()
        this.#emitter.emit('caughtUp', this.position)
      }
      this.#askedAt = this.position
      return this.#follow(idleEvents)
    } catch (error) {
      return Promise.reject(error)
    }
  }

  readonly #receive = (batch: FollowedBatch<E> | undefined): boolean => {
    this.#filling = undefined
    try {
      if (batch === undefined) {
        this.#end(subscriptionClosed())
        return false
      }
      const { found } = this.#follower.missed
      this.#missedInBatch = found - this.#missedFound
      this.#missedFound = found
      if (this.#missedCheck.refuses(this.#missedInBatch, batch.live)) throw eventsMissed()
      this.#before = this.#batch.checkpoint ?? this.#before
      this.#batch = batch
      this.#delivered = 0
      if (this.#isLive && !batch.live) {
        this.#isLive = false
        this.#emitter.emit('fellBehind', this.#askedAt)
      }
      return true
    } catch (error) {
      return this.#fail(error)
    }
  }

  readonly #fail = (error: unknown): never => {
    this.#filling = undefined
    this.#publishEnd?.(error)
    this.#end(error)
    throw error
  }

  #follow(idleEvents: number): Promise<FollowedBatch<E> | undefined> {
    if (!channels.subscription.hasSubscribers) return this.#follower.next(idleEvents)
    const start: SubscriptionTrace = {
      path: this.#path,
      events: 0,
      position: this.position,
      live: this.#isLive,
    }
    return tracedWithoutResult(channels.subscription, start, async (trace) => {
      const batch = await this.#follower.next(idleEvents)
      if (batch === undefined) return undefined
      trace.events = batch.events.length
      trace.position = batch.upTo
      trace.live = batch.live
      return batch
    })
  }

  #end(error: unknown): void {
    this.#follower.close()
    this.#isLive = false
    this.#settle.reject(error)
    this.#publishEnd?.()
  }

  #isDelivered(): boolean {
    return this.#delivered === this.#batch.events.length
  }

  /** Returns the last delivered event, if its batch has further events. */
  #last(): RecordedEvent<E> | undefined {
    return this.#isDelivered() ? undefined : this.#batch.events[this.#delivered - 1]
  }

  get position(): number {
    // The follower's position stays before the batch until the loop asks for more. Then it also advances past
    // non-matching events.
    const { position } = this.#follower
    return this.#isDelivered()
      ? Math.max(this.#batch.upTo, position)
      : (this.#last()?.position ?? position)
  }

  get checkpoint(): Checkpoint {
    const ofBatch = this.#isDelivered() ? this.#batch.checkpoint : undefined
    const checkpoint =
      this.#last()?.checkpoint ?? this.#checkpointAt(this.position) ?? ofBatch ?? this.#before
    if (checkpoint === undefined) {
      throw invalidArgument(
        'checkpoint',
        'is not known before the subscription has read once: await caughtUp, or take its position',
      )
    }
    return checkpoint
  }

  get missed(): number {
    return this.#follower.missed.upTo(this.position)
  }

  /**
   * Returns `missed` as of an event in the last delivered batch. Call it before reading `missed`, which advances the
   * count.
   */
  static missedUpTo(subscription: object, position: number): number {
    return #follower in subscription ? subscription.#follower.missed.upTo(position) : 0
  }

  /** Returns the number of events that the last batch has skipped. */
  static missedIn(subscription: object): number {
    return #missedInBatch in subscription ? subscription.#missedInBatch : 0
  }

  get live(): boolean {
    return LogSubscription.isAtEnd(this) && this.#follower.isConnected
  }

  /** Whether a subscription has delivered everything that its store has, even if the store is disconnected. */
  static isAtEnd(subscription: object): boolean {
    if (!(#batch in subscription)) return false
    return (
      subscription.#batch.live && subscription.#isDelivered() && !subscription.#follower.isStopped
    )
  }

  on(event: SubscriptionEvent, listener: Listener): this {
    // EventEmitter.off() finds a wrapped listener through its `listener` property.
    this.#emitter.on(event, Object.assign(bindAsyncContext(listener), { listener }))
    return this
  }

  off(event: SubscriptionEvent, listener: Listener): this {
    this.#emitter.off(event, listener)
    return this
  }

  ref(): this {
    this.#follower.ref()
    return this
  }

  unref(): this {
    this.#follower.unref()
    return this
  }

  close(): Promise<void> {
    this.#end(subscriptionClosed())
    return Promise.resolve()
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  [inspect.custom](...inspecting: InspectArguments): string {
    const fieldsOf = (): object => {
      const { position, live } = this
      const { filters, isStopped: closed } = this.#follower
      return { filters: formatFilters(filters), position, live, closed }
    }
    return formatForInspect('Subscription', fieldsOf, inspecting)
  }
}

strictMethods(LogSubscription.prototype)

export const { isAtEnd, missedIn, missedUpTo } = LogSubscription

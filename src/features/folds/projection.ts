// Projections: states that follow the log in this process.
import { inspect } from 'node:util'
import {
  closed,
  isBucketUnavailable,
  isWriterUnavailable,
  projectionClosed,
} from '../../base/errors.js'
import { inPresentContext } from '../../base/loop/context.js'
import { wait } from '../../base/platform.js'
import { rejectTraced, withCallerStack } from '../../base/rejection.js'
import { strictMethods } from '../../base/validate/arity.js'
import { boolean, integer, optionalSignal, readFields } from '../../base/validate/options.js'
import { progressListener } from '../../base/validate/progress.js'
import type { StoreContext } from '../../log/context.js'
import { type InspectArguments, shown, shownFilters } from '../../log/read/inspection.js'
import { readHead } from '../../log/read/single-events.js'
import { withoutSystemEvents } from '../../log/read/system-events.js'
import { type FollowedBatch, Follower } from '../../log/subscribe/follower.js'
import { followedFilters } from '../../log/subscribe/options.js'
import type {
  EventType,
  Fold,
  Projection,
  ProjectOptions,
  RecordedEvent,
} from '../../types/index.js'
import { hasErased, refreshKeys, type StateKeys, withKeysOf } from './encrypted-states.js'
import { applyEvents, checkFold } from './fold.js'
import { type MatchInput, matchInputOf, type StateAtOffset } from './input.js'
import { ModelState } from './model-state.js'
import { CatchingUp, type OnProgress } from './progress.js'

const RETRY_MS = 500

/** Somebody who waits until the state contains everything up to a position. */
interface Waiter<S> {
  readonly position: number
  resolve(state: S | PromiseLike<never>): void
}

/** The answer of upTo() once the projection has stopped. Without a failure each caller gets an error of its own. */
interface End {
  readonly error: () => unknown
  readonly isFailure: boolean
}

export function project<S, E extends EventType>(
  open: StoreContext,
  fold: Fold<S, E>,
  over: unknown,
  options: unknown,
): Projection<S> {
  const checked = checkFold(fold)
  const filters = followedFilters(over, 'over')
  const given =
    options === undefined ? {} : readFields(options, 'options', ['signal', 'partial', 'onProgress'])
  const onProgress: OnProgress | undefined = progressListener(given.onProgress)
  const signal = optionalSignal(given.signal)
  const partial = boolean(given.partial ?? false, 'options.partial')
  open.session.refuseIfClosed()
  const input = matchInputOf<E>(open, filters, checked)
  return new FoldProjection(open, checked, input, { signal, partial, onProgress })
}

class FoldProjection<S, E extends EventType> implements Projection<S> {
  readonly stopped: Promise<void>
  readonly #open: StoreContext
  readonly #fold: Fold<S, E>
  readonly #input: MatchInput<E>
  readonly #saved: ModelState<S, E>
  #follower: Follower<E> | undefined
  #state: S
  #keys: StateKeys
  /** Set while the state is made again after an erasure. No events are applied meanwhile. */
  #remaking: Promise<void> | undefined
  #position = -1
  /** False while events are applied, and for ever if that has failed: the state may contain a part of an event. */
  #isWhole = true
  #isLive = false
  #isClosed = false
  #end: End | undefined
  readonly #waiting = new Set<Waiter<S>>()
  readonly #unregister: () => void
  /** Applies events in the async context in which the projection was made. */
  readonly #apply = inPresentContext(applyEvents<S, E>)

  constructor(open: StoreContext, fold: Fold<S, E>, input: MatchInput<E>, options: ProjectOptions) {
    this.#open = open
    this.#fold = fold
    this.#input = input
    this.#state = fold.initial()
    this.#unregister = open.shutdown.add('projections', () => this.close())
    const progressing = {
      position: () => this.#position,
      present: () => this.#present(),
      reach: (position: number) => this.#reach(position, false),
    }
    this.#saved = new ModelState(open, fold, input, progressing, options.partial === true)
    this.stopped = this.#run(options)
    // The state and upTo() report the error too, so it must not count as an unhandled rejection.
    this.stopped.catch(() => {})
  }

  get state(): S {
    // After an error the state may contain a part of an event.
    if (this.#end?.isFailure) throw this.#end.error()
    return this.#state
  }

  get position(): number {
    return this.#position
  }

  get missed(): number {
    return this.#follower?.missed.upTo(this.#position) ?? 0
  }

  get live(): boolean {
    return this.#isLive && this.#follower?.isConnected === true
  }

  async upTo(position?: number): Promise<S> {
    const upTo =
      position === undefined
        ? await readHead(this.#open.session)
        : integer(position, 'position', -1, Number.MAX_SAFE_INTEGER)
    // No event is waited for, but retention rules have to know of the read model.
    if (upTo < 0) await this.#saved.begun
    if (this.#keys !== undefined && this.#end === undefined)
      await refreshKeys(this.#open.session.keys, this.#keys)
    return await this.#reach(upTo, true)
  }

  /** Waits for a position, and keeps the process alive for that if it `isAsked` for. */
  async #reach(upTo: number, isAsked: boolean): Promise<S> {
    while (this.#remaking !== undefined) await this.#remaking
    if (this.#position >= upTo) return this.state
    if (this.#end !== undefined) throw withCallerStack(this.#end.error(), this.upTo)
    return await new Promise<S>((resolve) => {
      this.#waiting.add({ position: upTo, resolve })
      if (isAsked) this.#follower?.ref()
      this.#follower?.hurry(true)
    })
  }

  #present(): StateAtOffset<S> {
    if (!this.#isWhole) throw new Error('apply() has failed')
    return { state: this.#state, offset: this.#position, keys: this.#keys }
  }

  async close(): Promise<void> {
    this.#isClosed = true
    this.#follower?.close()
    await this.stopped.catch(() => {})
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  [inspect.custom](...inspecting: InspectArguments): string {
    const fieldsOf = (): object => {
      const { position, live } = this
      const filters = shownFilters(this.#input.filters)
      const error = this.#end?.isFailure ? this.#end.error() : undefined
      return {
        name: this.#fold.name,
        filters,
        position,
        live,
        closed: this.#end !== undefined,
        error,
      }
    }
    return shown('Projection', fieldsOf, inspecting)
  }

  async #run(options: ProjectOptions): Promise<void> {
    const end = await this.#follow(options)
    await this.#saved.end(end.isFailure ? end.error() : undefined)
    this.#stop(end)
    if (end.isFailure) throw end.error()
  }

  async #follow({ signal, onProgress, partial = false }: ProjectOptions): Promise<End> {
    const { session } = this.#open
    const stopListening = session.keys?.onErased((key) => {
      if (this.#keys?.has(key)) this.#remakeSoon(partial)
    })
    let stopWatchingLimits: (() => void) | undefined
    try {
      const follower = await this.#begin(signal)
      stopWatchingLimits = this.#open.onLimitsChanged?.(() => this.#remakeSoon(partial))
      if (hasErased(this.#keys)) this.#remakeSoon(partial)
      const progress = onProgress && new CatchingUp(await readHead(session), onProgress)
      for (let batch = await follower.next(); batch !== undefined; batch = await follower.next()) {
        while (this.#remaking !== undefined) await this.#remaking
        this.#take(batch)
        progress?.tell(batch.events.length, batch.upTo)
        this.#saved.add(batch.events.length)
      }
      await this.#remaking
      const isStoreClosed = session.closed || this.#open.shutdown.isClosing
      return { error: isStoreClosed ? closed : projectionClosed, isFailure: false }
    } catch (error) {
      return { error: () => error, isFailure: !this.#isWhole || signal?.aborted !== true }
    } finally {
      stopListening?.()
      stopWatchingLimits?.()
    }
  }

  /** Replaces a state that has payloads of an erased subject, or was made under another token's limits. If that fails, the projection does. */
  #remakeSoon(partial: boolean): void {
    const remake = async (): Promise<void> => {
      for (;;) {
        try {
          const { state, offset, keys } = await this.#saved.remake(partial)
          ;[this.#state, this.#position, this.#keys] = [state, offset, keys]
          if (!hasErased(keys)) break
        } catch (error) {
          // Its follower would outlast an outage too.
          if (!(isWriterUnavailable(error) || isBucketUnavailable(error)) || this.#isClosed)
            throw error
          await wait(RETRY_MS)
        }
      }
      this.#remaking = undefined
    }
    if (this.#remaking !== undefined) return
    this.#remaking = remake()
    this.#remaking.catch(() => this.#follower?.close())
  }

  /** Takes the saved state, if there is one, and follows the log from there. */
  async #begin(signal: AbortSignal | undefined): Promise<Follower<E>> {
    const saved = await this.#saved.begun
    if (saved !== undefined) {
      this.#state = saved.state
      this.#position = saved.offset
      this.#keys = saved.keys
    }
    const { session } = this.#open
    const { decrypt } = this.#fold
    const follower = new Follower<E>(session, this.#input.filters, this.#position, signal, decrypt)
    this.#follower = follower
    if (this.#isClosed) follower.close()
    // Only those who wait for a state keep the process alive.
    if (this.#waiting.size === 0) follower.unref()
    follower.hurry(this.#waiting.size > 0)
    return follower
  }

  #take(batch: FollowedBatch<E>): void {
    // A state that was made again may be ahead of the follower.
    const isNew = ({ position }: RecordedEvent<E>): boolean => position > this.#position
    const wanted = withoutSystemEvents(batch.events, this.#input.filters)
    const [first] = wanted
    const events = first === undefined || isNew(first) ? wanted : wanted.filter(isNew)
    const upTo = Math.max(batch.upTo, this.#position)
    this.#isWhole = false
    if (this.#input.hasPlaintext) this.#keys = withKeysOf(events, this.#keys)
    this.#state = this.#apply(this.#fold, this.#state, events)
    this.#isWhole = true
    this.#position = upTo
    this.#isLive = batch.live
    for (const waiter of this.#waiting) {
      if (waiter.position > upTo) continue
      this.#waiting.delete(waiter)
      waiter.resolve(this.#state)
    }
    if (this.#waiting.size === 0) {
      this.#follower?.unref()
      this.#follower?.hurry(false)
    }
  }

  #stop(end: End): void {
    this.#unregister()
    this.#end = end
    this.#isLive = false
    this.#follower?.close()
    for (const { resolve } of this.#waiting) rejectTraced(resolve, end.error())
    this.#waiting.clear()
  }
}

strictMethods(FoldProjection.prototype, ['upTo', 'close'])

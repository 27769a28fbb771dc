// Delivers the events of a pull consumer to the receivers that wait, in the order of their calls.

import { overloaded } from '../../../base/errors.js'
import { offAbort, onAbort } from '../../../base/loop/abort.js'
import { Mutex } from '../../../base/loop/mutex.js'
import { clearTimeout, now, setTimeout } from '../../../base/platform.js'
import { readEvent } from '../../../log/read/single-events.js'
import type { ConsumerHooks, Delivering } from '../consumer.js'
import type { Positioned } from '../key.js'
import type { RunState } from '../records.js'
import { Retries } from '../retries.js'
import { type EntryResult, type Grant, type Receive, releasesOf, type Settle } from './calls.js'
import { EXPIRED, type LeasedKey, Leases, type LeasesDependencies } from './leases.js'

const MAX_RECEIVERS = 1024
/** For this long after a crash, leases are saved before their events go out. */
const CAUTIOUS_MS = 1500

interface Receiver {
  readonly limit: number
  readonly worker: string | undefined
  /** Whether its wait is over, so that an empty answer will do. */
  isDue: boolean
  answer(grants: readonly Grant[] | undefined): void
}

export class Leasing implements Delivering<Positioned> {
  readonly retries: Retries<Positioned>
  readonly #dependencies: LeasesDependencies & ConsumerHooks
  readonly #leases: Leases
  readonly #receivers = new Set<Receiver>()
  /** Granting and settling both read events in between, and must not see each other half done. */
  readonly #mutex = new Mutex()
  /** Undefined until the first event goes out, if the last run has crashed. */
  #cautiousUntil: number | undefined
  /** The last key that was given a final attempt after an expiry. */
  #suspect: LeasedKey | undefined
  #taken = 0
  #isQueued = false
  #isStopped = false

  constructor(dependencies: LeasesDependencies & ConsumerHooks) {
    const { earlier } = dependencies
    this.#dependencies = dependencies
    this.retries = new Retries(dependencies)
    this.#leases = new Leases(dependencies, this.retries)
    this.#cautiousUntil = earlier !== undefined && earlier.upTo === undefined ? undefined : 0
  }

  /** Whether somebody waits for events, or has some. */
  get isBusy(): boolean {
    return this.#receivers.size + this.#leases.size > 0
  }

  keep({ position }: Positioned): Positioned {
    return { position }
  }

  runState(isClosed: boolean): RunState {
    return { leasing: this.#leases.record(isClosed) }
  }

  inherit(): Promise<void> {
    return this.#mutex.run(() => this.#leases.inherit())
  }

  /** Returns undefined if the run ends first. */
  receive(
    { name, limit, waitMs, worker }: Receive,
    signal: AbortSignal | undefined,
  ): Promise<readonly Grant[] | undefined> {
    return new Promise((resolve) => {
      if (this.#isStopped || signal?.aborted) return resolve(undefined)
      if (this.#receivers.size >= MAX_RECEIVERS) {
        throw overloaded(
          `${MAX_RECEIVERS} receivers wait for the consumer '${name}' already: use fewer, with a higher limit.`,
        )
      }
      const leave = (): void => receiver.answer([])
      const endWait = (): void => {
        receiver.isDue = true
        this.run()
      }
      const timer = waitMs > 0 ? setTimeout(endWait, waitMs).unref() : undefined
      const receiver: Receiver = {
        limit,
        worker: worker?.id,
        isDue: waitMs === 0,
        answer: (grants) => {
          this.#receivers.delete(receiver)
          clearTimeout(timer)
          offAbort(signal, leave)
          resolve(grants)
        },
      }
      onAbort(signal, leave)
      this.#receivers.add(receiver)
      this.run()
    })
  }

  /** Returns undefined if the run has ended. */
  settle({ entries, leaving }: Settle): Promise<EntryResult[] | undefined> {
    return this.#mutex.run(async () => {
      if (this.#isStopped) return undefined
      const results = await this.#leases.settle(entries)
      if (leaving !== undefined) {
        for (const receiver of this.#receivers) if (receiver.worker === leaving) receiver.answer([])
        this.#leases.releaseAllOf(leaving)
      }
      this.#dependencies.onChange()
      return results
    })
  }

  run(): void {
    if (this.#isQueued || this.#receivers.size === 0) return
    const { timers, onFailure } = this.#dependencies
    this.#isQueued = true
    timers.during(this.#mutex.run(() => this.#serve()).catch(onFailure))
  }

  stop(): Promise<void> {
    this.#isStopped = true
    for (const receiver of this.#receivers) receiver.answer(undefined)
    // A program may open the store for a single poll, and its failures have to add up.
    return this.#mutex.run(async () => this.#dependencies.schedule.setAsideFailed())
  }

  async #serve(): Promise<void> {
    this.#isQueued = false
    const taken = this.#taken
    const receivers = [...this.#receivers]
    for (const receiver of receivers) {
      const keys = await this.#take(receiver)
      if (keys.length === 0) break
      const grants = keys.map((key) => this.#leases.grant(key, receiver.worker))
      if (receiver.worker !== undefined && this.#mayCrash(keys)) await this.#saveLeases()
      if (this.#receivers.has(receiver)) receiver.answer(grants)
      else await this.#leases.settle(releasesOf(grants))
    }
    for (const receiver of receivers) if (receiver.isDue) receiver.answer([])
    if (this.#taken !== taken) this.#dependencies.onChange()
  }

  /** A handler may run in the writer's process, and end it. Only a saved lease lets that count as an attempt. */
  #mayCrash(keys: readonly LeasedKey[]): boolean {
    this.#cautiousUntil ??= now() + CAUTIOUS_MS
    return now() < this.#cautiousUntil || keys.some(({ error }) => error === EXPIRED)
  }

  /** A save that fails is repeated with the next change. */
  async #saveLeases(): Promise<void> {
    await this.#dependencies.saveNow().catch(() => {})
  }

  async #take({ limit, worker }: Receiver): Promise<LeasedKey[]> {
    const { native } = this.#dependencies.origin.open.session
    const mayBeHidden = native.deletionEpoch > 0 || native.hasExpired
    const keys: LeasedKey[] = []
    const postponed: LeasedKey[] = []
    while (keys.length < limit && !this.#isStopped) {
      // Slow keys alternate with the others, because both use the same workers.
      const key = this.retries.next(this.#taken % 2 === 1)
      if (key === undefined) break
      if (worker !== undefined && !this.#admit(key)) {
        postponed.push(key)
        continue
      }
      this.#taken++
      if ((key.events.length > 0 && !mayBeHidden) || (await this.#load(key))) keys.push(key)
    }
    for (const key of postponed) this.#dependencies.schedule.putBack(key)
    return keys
  }

  /** Events whose workers have died get their final attempts one at a time, so that only the one that kills is parked. */
  #admit(key: LeasedKey): boolean {
    const isSuspect = ({ state, error, countedAttempts }: LeasedKey): boolean =>
      state === 'running' &&
      error === EXPIRED &&
      countedAttempts + 1 >= this.#dependencies.options.attempts
    if (!isSuspect(key)) return true
    if (this.#suspect !== undefined && this.#suspect !== key && isSuspect(this.#suspect))
      return false
    this.#suspect = key
    return true
  }

  /** Returns whether the next event of a key can be delivered. A deleted one counts as done. */
  async #load(key: LeasedKey): Promise<boolean> {
    const { origin, schedule } = this.#dependencies
    if (key.events.length === 0) {
      const { events, readTo } = await this.retries.readAgain(key)
      return schedule.load(key, events.map(this.keep), readTo)
    }
    const isVisible = (await readEvent(origin.open.session, key.nextPosition)) !== undefined
    if (!isVisible) schedule.done(key)
    return isVisible
  }
}

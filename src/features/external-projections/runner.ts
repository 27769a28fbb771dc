// The loop of a projection into another database. It applies events while this process has the lease, and otherwise watches the
// checkpoint. It is the only code that uses the database, so its calls never overlap.
import { messageOf } from '../../base/describe.js'
import { hasCode, isWriterUnavailable } from '../../base/errors.js'
import { clearInterval, clearTimeout, now, setInterval, setTimeout } from '../../base/platform.js'
import { SYNC } from '../../log/calls.js'
import type { StoreContext } from '../../log/context.js'
import { withoutSystemEvents } from '../../log/read/system-events.js'
import { subscribe } from '../../log/subscribe/subscription.js'
import type { RecordedEvent } from '../../types/index.js'
import { checkStart } from '../consumers/run/start.js'
import { diverged, eventsExpired } from './errors.js'
import { Failures } from './failures.js'
import { type LeaseHolder, ProjectionLease, type Status } from './lease.js'
import type { Definition } from './options.js'
import { type Tables, TargetFailure } from './tables.js'

/** How often an idle process reads the checkpoint, to notice a higher revision or a database that was restored. */
export const POLL_MS = 1000
/** A standby on which upTo() waits reads it after the first delay, and then at growing intervals. */
const WAITING_POLL_MS = { first: 2, longest: 100 }
/** After so many failed attempts to reach the database, another process gets a chance. Its network may be better. */
const ATTEMPTS_BEFORE_HANDOVER = 8
/** Events that do not match move the checkpoint only in steps of this size, which spares the database a write for each. */
const UNSAVED_POSITIONS = 4096

type Batches = AsyncIterator<readonly RecordedEvent[], undefined>

export class Runner implements LeaseHolder {
  readonly filters: Definition['filters']
  /** Resolves when the tables are ready, and the lease was granted or refused. */
  readonly begun: Promise<void>
  /** The name of the lease. */
  consumer = ''
  readonly #context: StoreContext
  readonly #definition: Definition
  readonly #tables: Tables
  readonly #failures: Failures
  #lease: ProjectionLease | undefined
  #noteBegun: (() => void) | undefined
  /** Nothing matches between the checkpoint and this position. */
  #passed = -1
  #isLive = false
  /** The events up to this position are known to be on disk. */
  #synced = -1
  #pollMs = POLL_MS
  #wake: (() => void) | undefined
  #isAwaited = false

  constructor(context: StoreContext, definition: Definition, tables: Tables) {
    this.filters = definition.filters
    this.#context = context
    this.#definition = definition
    this.#tables = tables
    this.#failures = new Failures(definition)
    this.begun = new Promise((resolve) => {
      this.#noteBegun = resolve
    })
  }

  get isActive(): boolean {
    return this.#lease?.isHeld === true && !this.#tables.isClosing
  }

  get isLive(): boolean {
    return this.isActive && this.#isLive && this.#context.session.health.problem === undefined
  }

  status(): Status {
    const position = Math.max(this.#tables.position, this.#passed)
    return { position, failure: this.#failures.newest }
  }

  onChange(): void {
    this.#wake?.()
  }

  /** Says whether upTo() waits, so that a standby reads the checkpoint more often. */
  setAwaited(isAwaited: boolean): void {
    this.#isAwaited = isAwaited
    this.#pollMs = isAwaited ? WAITING_POLL_MS.first : POLL_MS
    if (isAwaited && !this.isActive && this.#failures.count === 0) this.#wake?.()
  }

  /** Resolves once the tables are closing. Rejects with an error that trying again cannot cure. */
  async run(): Promise<void> {
    const reports = setInterval(() => this.#lease?.report(), POLL_MS).unref()
    try {
      while (!this.#tables.isClosing) await this.#round().catch((error) => this.#backOff(error))
    } catch (error) {
      this.#failures.newest = { error: messageOf(error), isOutage: false }
      throw error
    } finally {
      clearInterval(reports)
    }
  }

  async releaseLease(): Promise<void> {
    const lease = this.#lease
    this.#lease = undefined
    await lease?.release()
  }

  async #round(): Promise<void> {
    this.#passed = -1
    const { id, checkpoint } = await this.#tables.refresh()
    if (this.#noteBegun !== undefined) await checkStart(this.#context, checkpoint || -1)
    const lease = await this.#leaseOn(`${this.#definition.name}@${id}`)
    if (lease === undefined) return
    this.#noteBegun?.()
    this.#noteBegun = undefined
    if (lease.isHeld) return this.#follow(lease)
    this.#failures.clear()
    const delayMs = this.#pollMs
    if (this.#isAwaited) this.#pollMs = Math.min(2 * delayMs, WAITING_POLL_MS.longest)
    await this.#sleep(delayMs)
  }

  /** Asks for the lease, unless that is under way. Returns undefined if the projection has closed meanwhile. */
  async #leaseOn(name: string): Promise<ProjectionLease | undefined> {
    if (this.#lease?.name !== name) await this.releaseLease()
    if (this.#tables.isClosing) return undefined
    this.consumer = name
    this.#lease ??= new ProjectionLease(this.#context, name, this)
    const lease = this.#lease
    await lease.answered
    if (lease.lost === undefined) return lease
    this.#lease = undefined
    throw lease.lost.error
  }

  /** Applies events until the lease is lost, or the database has another checkpoint than this process has left there. */
  async #follow(lease: ProjectionLease): Promise<void> {
    const tables = this.#tables
    const start = { after: tables.state.checkpoint }
    const events = subscribe(this.#context.session, this.filters, start, 1).unref()
    const batches = events.batches()[Symbol.asyncIterator]()
    const missedBefore = start.after === '' ? 0 : lease.missed
    try {
      for (let batch = await this.#next(batches); batch; batch = await this.#next(batches)) {
        const { checkpoint, position, missed } = events
        if (missed > 0 && !this.#definition.partial) throw eventsExpired(this.#definition.name)
        const hasNews = batch.length > 0 || missedBefore + missed !== lease.missed
        this.#isLive = false
        if (hasNews || position - tables.position >= UNSAVED_POSITIONS) {
          await this.#syncUpTo(position)
          if (!(await tables.commit(withoutSystemEvents(batch, this.filters), checkpoint))) return
        }
        lease.missed = missedBefore + missed
        this.#passed = position
        this.#isLive = events.live
        this.#failures.clear()
      }
    } finally {
      this.#isLive = false
      await events.close()
    }
  }

  /** Waits for the next batch. Returns undefined if this process cannot go on from its checkpoint. */
  async #next(batches: Batches): Promise<readonly RecordedEvent[] | undefined> {
    const tables = this.#tables
    const { id, checkpoint } = tables.state
    const next = batches.next()
    let hasCome = false
    const note = (): void => {
      hasCome = true
      this.#wake?.()
    }
    next.then(note, note)
    while (this.isActive) {
      const untilPollMs = tables.checkedAt + POLL_MS - now()
      if (untilPollMs <= 0) {
        const saved = await tables.refresh()
        if (saved.id !== id || saved.checkpoint !== checkpoint) break
      } else if (hasCome) return (await next).value
      else await this.#sleep(untilPollMs)
    }
    return undefined
  }

  /** With a weak durability, a crash could otherwise take events from the log that the tables already have. */
  async #syncUpTo(position: number): Promise<void> {
    const { session, writer, info } = this.#context
    if (position <= this.#synced || info.isNode) return
    const newest = Math.max(position, session.native.newest())
    await writer.call(SYNC, undefined)
    this.#synced = newest
  }

  /** Waits before the next attempt, or throws if there is to be none. */
  async #backOff(error: unknown): Promise<void> {
    const tables = this.#tables
    if (tables.isClosing) return
    if (!(error instanceof TargetFailure)) {
      if (hasCode(error, 'ERR_CHECKPOINT_DIVERGED') && tables.state.revision >= 0)
        throw diverged(this.#definition.name, tables.state, this.#context.info.id)
      if (!isWriterUnavailable(error) && !hasCode(error, 'ERR_JOURNAL')) throw error
      return this.#sleep(POLL_MS)
    }
    // At the start, a wrong password or a mistake in `reset` is the caller's to handle.
    if (this.#noteBegun !== undefined && !error.isOutage) throw error.error
    this.#failures.add(error)
    this.#lease?.report()
    const handsOver =
      this.isActive && error.isOutage && this.#failures.count % ATTEMPTS_BEFORE_HANDOVER === 0
    if (handsOver) await this.releaseLease()
    await this.#sleep(this.#failures.delayMs)
    // If nobody has taken it, the status must go on showing the outage.
    if (handsOver && !tables.isClosing)
      this.#lease = new ProjectionLease(this.#context, this.consumer, this)
  }

  #sleep(ms: number): Promise<void> {
    if (this.#tables.isClosing) return Promise.resolve()
    return new Promise((resolve) => {
      const timer = setTimeout(resolve, ms).unref()
      this.#wake = () => {
        clearTimeout(timer)
        resolve()
      }
    })
  }
}

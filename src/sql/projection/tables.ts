// The transactions of a projection into another database: its rebuild, and its batches of events.

import { positionOf } from '../../core/codec/checkpoint.js'
import type { StoreContext } from '../../core/context.js'
import { projectionClosed } from '../../core/errors/errors.js'
import { now } from '../../core/loop/platform.js'
import { asStored } from '../../core/read/event.js'
import { countMissed } from '../../core/read/missed.js'
import { LogQuery } from '../../core/read/query.js'
import { dataKeys } from '../../personal/hook.js'
import { HandlerAttempt } from '../../personal/read/key-use.js'
import { keyOfEvent } from '../../personal/read/payloads.js'
import { SkippedEvents } from '../../personal/read/skipped-events.js'
import { isUndecryptable } from '../../personal/read/undecryptable.js'
import { fieldChecks } from '../../schemas/payloads/payload-schemas.js'
import type { Checkpoint, RecordedEvent } from '../../types/index.js'
import type { ProjectionTarget, Steps, TargetState, Transaction } from '../statements/target.js'
import { databaseClosed, diverged, eventsExpired, nameTaken, superseded } from './errors.js'
import { decodeMarks, encodeMarks, type Marks, NO_DELETIONS, NO_ERASURES } from './marks.js'
import { digestOfMatch, type ProjectionDefinition } from './options.js'
import { RowUse } from './row-use.js'

/**
 * Wraps an error from the database, or from the program's functions, to distinguish it from the store's own errors. Once the
 * projection has started, these errors are always retried.
 */
export class TargetFailure {
  readonly error: unknown
  readonly isOutage: boolean
  /** The event that was being applied. */
  event: RecordedEvent | undefined
  /** Whether several events were being applied in one call. */
  isBatch = false
  /** Whether `remove` was running. */
  isRemoval = false
  /** The position of the first event that could not be committed. */
  from: number | undefined
  /** Tracks whose personal data the failed transaction has used. It is set only if the store has encryption. */
  tracked: HandlerAttempt | undefined

  constructor(error: unknown, isOutage: boolean) {
    this.error = error
    this.isOutage = isOutage
  }
}

function cannotBeDecrypted(event: RecordedEvent): boolean {
  try {
    void asStored(event).payload
    return false
  } catch (error) {
    return isUndecryptable(error, event)
  }
}

/** What a transaction does before it applies its events, and the state that it commits. */
interface Plan {
  readonly next: TargetState
  /** The entities whose rows it removes. */
  readonly removed?: readonly string[]
}

export class Tables {
  /** The projection's row in the database, as of the last read or commit. */
  state: TargetState = { id: '', store: '', revision: -1, checkpoint: '', marks: '' }
  /** The decoded form of `state.marks`. */
  marks: Marks = decodeMarks('')
  /** The time of that read or commit. */
  checkedAt = 0
  /**
   * The digest of the `match` that the checkpoint belonged to at that time, or undefined if the row had no signature.
   */
  match: string | undefined
  /** The checkpoint's position when the row was last seen with this process's `match`, or without a signature. */
  ownPosition = -1
  /** Once this is set, no transaction is committed. */
  isClosing = false
  /** The call to the database that is under way: when it began, and whether it has got as far as the program's code. */
  pending: { readonly since: number; hasBegunWork: boolean } | undefined
  /** The undecryptable events that committed transactions have skipped. */
  readonly skipped: SkippedEvents
  /** The failure of a batch whose events were then committed one at a time. The runner reports and clears it. */
  batchFailure: TargetFailure | undefined
  /** Undefined without encryption. */
  readonly rowUse: RowUse | undefined
  readonly #context: StoreContext
  readonly #definition: ProjectionDefinition
  readonly #target: ProjectionTarget<unknown>
  readonly #onChange: () => void
  readonly #ownMatch: string

  /** `onChange` is called whenever `state` is set. */
  constructor(
    context: StoreContext,
    definition: ProjectionDefinition,
    target: ProjectionTarget<unknown>,
    onChange: () => void,
  ) {
    this.#context = context
    this.#definition = definition
    this.#target = target
    this.#ownMatch = digestOfMatch(definition.filters)
    this.skipped = new SkippedEvents(context.session)
    this.rowUse = dataKeys(context.session) && new RowUse()
    this.#onChange = onChange
  }

  get position(): number {
    return positionOf(this.state.checkpoint || -1)
  }

  /**
   * Returns a position that the checkpoint must still reach, or undefined if the tables have all matching events up to
   * `asOf`.
   */
  async firstMissing(asOf: number): Promise<number | undefined> {
    const { session } = this.#context
    const { filters, partial } = this.#definition
    const after = this.position
    if (after >= asOf) return undefined
    const first = await new LogQuery(session, filters, { after, asOf, decrypt: false }).first()
    if (first !== undefined) return first.position
    // The tables also lack events that expired before they were applied.
    return !partial && (await countMissed(session, filters, { after, asOf })) > 0
      ? after + 1
      : undefined
  }

  /**
   * Reads the projection's row, and resets the tables first if they have a lower revision. Throws if they have a higher
   * revision, or were built from another store or in another schema.
   */
  async refresh(): Promise<TargetState> {
    const { name, revision } = this.#definition
    const store = this.#context.info.id
    for (;;) {
      const { state: saved, match, hasOtherSchema } = await this.#call(() => this.#target.read())
      if (saved.revision > revision) throw superseded(name, revision, saved.revision)
      if (saved.revision < revision) await this.#reset(saved)
      else if (saved.store !== store) throw diverged(name, saved, store)
      else if (hasOtherSchema) throw nameTaken(name, 'schema')
      else return this.#setState(saved, match)
    }
  }

  /**
   * Changes the digest of `match` in the row, and returns the checkpoint. Returns undefined if the row's id, revision
   * or digest has changed since it was read.
   */
  sign(from: string | undefined, to: string): Promise<Checkpoint | undefined> {
    return this.#call(() => this.#target.sign(this.state, from, to))
  }

  /** Applies events and moves the checkpoint. Returns false, and changes nothing, if another process moved it first. */
  async commit(events: readonly RecordedEvent[], checkpoint: Checkpoint): Promise<boolean> {
    try {
      return await this.#commit(events, this.#movedTo(checkpoint))
    } catch (failure) {
      if (!(failure instanceof TargetFailure) || failure.isOutage) throw failure
      await this.#commitBefore(failure.event ?? events.at(-1), events).catch(() => {})
      failure.from = events.find(({ position }) => position > this.position)?.position
      throw failure
    }
  }

  /**
   * Removes the rows of some entities, applies their events again, and sets the marks. Returns false, and changes
   * nothing, if another process has changed the tables since their row was read.
   */
  async replay(
    removed: readonly string[],
    events: readonly RecordedEvent[],
    marks: Marks,
  ): Promise<boolean> {
    const next = { ...this.state, marks: encodeMarks({ ...marks, turn: this.marks.turn + 1 }) }
    try {
      return await this.#commit(events, { next, removed })
    } catch (failure) {
      if (failure instanceof TargetFailure && !failure.isOutage)
        failure.from = events[0]?.position ?? 0
      throw failure
    }
  }

  hasMarks(marks: Marks): boolean {
    return encodeMarks(marks) === encodeMarks(this.marks)
  }

  #movedTo(checkpoint: Checkpoint): Plan {
    return { next: { ...this.state, checkpoint } }
  }

  /** Resets the tables, unless another process has moved their checkpoint since it was read. */
  rebuild(): Promise<void> {
    return this.#reset(this.state)
  }

  close(): void {
    this.#target.close()
  }

  async #reset(saved: TargetState): Promise<void> {
    const { name, revision, filters, partial, reset } = this.#definition
    const { session, info } = this.#context
    // Catch up first, because another process or node may have just expired events.
    await session.catchUp?.()
    await session.native.head()
    if (!partial && (await countMissed(session, filters, {})) > 0) {
      // Another process may have reset the tables since `saved` was read, and applied those events before they expired.
      const { state: current } = await this.#call(() => this.#target.read())
      if (current.revision > saved.revision) return
      throw eventsExpired(name)
    }
    // Do not compare the checkpoint of an old revision, because a busy process would always have moved it.
    const expected =
      saved.revision === revision
        ? saved
        : { id: saved.id, marks: saved.marks, revision: saved.revision }
    const keys = dataKeys(session)
    const tracked = keys && new HandlerAttempt(keys, undefined)
    const marks = encodeMarks({
      deletions: NO_DELETIONS,
      erasures: dataKeys(session) && NO_ERASURES,
      stale: undefined,
      turn: decodeMarks(saved.marks).turn + 1,
    })
    const next = { ...saved, store: info.id, revision, checkpoint: '', marks }
    const throwIfClosing = this.#throwIfClosing
    function* work(transaction: Transaction<unknown>): Steps {
      throwIfClosing()
      yield transaction.call((sql) => (tracked ? tracked.run(reset, sql) : reset(sql)))
      throwIfClosing()
    }
    await this.#call(() => this.#target.reset(expected, next, work)).finally(() =>
      this.#endAttempt(tracked),
    )
  }

  #endAttempt(tracked: HandlerAttempt | undefined): void {
    tracked?.end()
    this.rowUse?.add(tracked?.use)
  }

  /**
   * After a failed batch, commits the events before the failing one, with one transaction per append. This also finds
   * the append at fault if the database fails only at the commit. The events of an append have the same recorded time.
   */
  async #commitBefore(
    failed: RecordedEvent | undefined,
    events: readonly RecordedEvent[],
  ): Promise<void> {
    let start = 0
    for (const [nth, event] of events.entries()) {
      if (event.recordedAtUs === failed?.recordedAtUs) return
      if (event.recordedAtUs === events[nth + 1]?.recordedAtUs) continue
      const append = events.slice(start, nth + 1).map(asStored)
      if (!(await this.#commit(append, this.#movedTo(event.checkpoint)))) return
      start = nth + 1
    }
  }

  /**
   * If a call with several events fails, or `apply` meets an undecryptable event, this repeats the transaction once. It
   * then has a call for each event, which finds the failing one, and a savepoint for each undecryptable one. Those
   * cannot simply be left out, because `apply` may not need their payloads.
   */
  async #commit(events: readonly RecordedEvent[], plan: Plan): Promise<boolean> {
    try {
      return await this.#commitAll(events, plan, this.#definition.applier.limit)
    } catch (failure) {
      if (!(failure instanceof TargetFailure) || this.isClosing) throw failure
      const { event, error, isBatch } = failure
      const suspects = isBatch ? events : event ? [event] : []
      const isSkipped = suspects.some((one) => isUndecryptable(error, one))
      if (!isBatch && !isSkipped) throw failure
      const again = events.map(asStored)
      const undecryptable = new Set(again.filter(cannotBeDecrypted))
      const isCommitted = await this.#commitAll(again, plan, 1, undecryptable)
      if (isCommitted && !isSkipped) this.batchFailure = failure
      return isCommitted
    }
  }

  /** Passes up to `limit` events in each call. With `undecryptable`, that must be 1. */
  async #commitAll(
    events: readonly RecordedEvent[],
    { next, removed = [] }: Plan,
    limit: number,
    undecryptable?: ReadonlySet<RecordedEvent>,
  ): Promise<boolean> {
    const [keys, requiredFields] = [dataKeys(this.#context.session), fieldChecks(this.#context)]
    const tracked = keys && new HandlerAttempt(keys, this.rowUse?.at(this.state))
    const apply = this.#definition.applier.call
    const remove = this.#definition.remove as (sql: unknown, entity: string) => unknown
    let isRemoving = false
    let isBatch = false
    let current: RecordedEvent | undefined
    const skipped = new Set<RecordedEvent>()
    const throwIfClosing = this.#throwIfClosing
    function* applyAll(transaction: Transaction<unknown>): Steps {
      for (const entity of removed) {
        throwIfClosing()
        isRemoving = true
        yield transaction.call((sql) =>
          tracked ? tracked.run(remove, sql, entity) : remove(sql, entity),
        )
        isRemoving = false
      }
      for (let at = 0; at < events.length; at += limit) {
        throwIfClosing()
        const some = events.slice(at, at + limit)
        for (const one of some) {
          current = one
          tracked?.add(keyOfEvent(one))
          requiredFields?.admit(one)
        }
        const event = some[0] as RecordedEvent
        isBatch = some.length > 1
        if (isBatch) current = undefined
        const work = (sql: unknown) => (tracked ? tracked.run(apply, sql, some) : apply(sql, some))
        if (undecryptable?.has(event)) {
          const isApplied = yield* transaction.callOrUndo(work, (error) =>
            isUndecryptable(error, event),
          )
          if (!isApplied) skipped.add(event)
        } else {
          // A yield passes through several generators, which a synchronous call can do without.
          const waiting = transaction.call(work)
          if (waiting !== undefined) yield waiting
        }
        isBatch = false
      }
      current = undefined
      throwIfClosing()
    }
    try {
      if (!(await this.#call(() => this.#target.commit(this.state, next, applyAll)))) return false
    } catch (failure) {
      if (failure instanceof TargetFailure) {
        failure.event = current
        failure.isBatch = isBatch
        failure.isRemoval = isRemoving
        failure.tracked = tracked
      }
      throw failure
    } finally {
      this.#endAttempt(tracked)
    }
    // A replay meets only events that were counted when they were first skipped.
    if (removed.length === 0) for (const event of skipped) this.skipped.add(event)
    this.rowUse?.noteCommit(next)
    this.#setState(next, this.#ownMatch)
    return true
  }

  /** Called before and after the program's code. The error rolls the transaction back. */
  readonly #throwIfClosing = (): void => {
    if (this.pending !== undefined) this.pending.hasBegunWork = true
    if (this.isClosing) throw projectionClosed()
  }

  /** Calls the database, and wraps its errors in a `TargetFailure`. */
  async #call<T>(call: () => Promise<T>): Promise<T> {
    this.pending = { since: now(), hasBegunWork: false }
    try {
      return await call()
    } catch (error) {
      if (this.#target.isClosed) throw databaseClosed(this.#definition.name)
      throw new TargetFailure(error, this.#target.isOutage(error))
    } finally {
      this.pending = undefined
    }
  }

  #setState(state: TargetState, match: string | undefined): TargetState {
    if (state.marks !== this.state.marks) this.marks = decodeMarks(state.marks)
    this.state = state
    this.match = match
    if (match === undefined || match === this.#ownMatch) this.ownPosition = this.position
    this.checkedAt = now()
    this.#onChange()
    return state
  }
}

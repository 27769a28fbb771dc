// The saved side of a projection. It loads the state that the projection starts from, saves the state periodically, and
// answers the writer, which asks projections to catch up and save before a retention rule expires their events.

import type { StoreContext } from '../../core/context.js'
import { messageOf } from '../../core/errors/describe.js'
import { isLogReplaced } from '../../core/errors/error-data.js'
import { fromNative, hasCode } from '../../core/errors/errors.js'
import { invariant } from '../../core/errors/invariant.js'
import { bindAsyncContext } from '../../core/loop/context.js'
import { Mutex } from '../../core/loop/mutex.js'
import { now } from '../../core/loop/platform.js'
import { longWait, Task } from '../../core/loop/task.js'
import { admitsFact } from '../../core/read/patterns.js'
import { refuseInvalidFilters } from '../../core/read/query.js'
import { readHead } from '../../core/read/single-events.js'
import { withheld } from '../../personal/read/impersonal.js'
import type { EventType, Fold } from '../../types/index.js'
import type { ProjectionReply, ProjectionRequest } from '../calls.js'
import {
  BEGIN_PROJECTION,
  type ProjectionStart,
  REFUSE_LOST_STATE,
  RUN_PROJECTION,
  SAVE_PROJECTION,
  TOUCH_PROJECTION,
} from '../calls.js'
import { encryptState, hasErased } from '../encrypted-states.js'
import type { MatchInput, StateAtOffset } from '../input.js'
import { assertSavable } from '../invariants.js'
import { copyToSave, DEFAULT_SNAPSHOT_EVERY, isDue, unsavedProblem } from '../keeping.js'
import { loadState } from '../load.js'
import { ADD_REVISION } from '../provisional-snapshots.js'
import { recentStates } from '../recent-states.js'
import { findSnapshots, newer } from '../snapshots/finding.js'
import { isOutdated } from '../snapshots/outdated.js'
import { type CopiedState, encryptedKeyOf, type StateKey } from '../snapshots/saved-states.js'
import { explainUnreadable, unreadableRecord } from '../snapshots/unreadable.js'
import { DAY_MS } from '../state-records.js'
import { watchDeletions } from './deletion-watch.js'
import type { OwnProjection } from './own.js'
import { ownProjections } from './own.js'
import { DONE, failed, type RequestOutcome, TRY_LATER } from './request-outcome.js'

export const titleOf = ({ name }: Pick<Fold<unknown>, 'name'>): string =>
  name === undefined ? 'A projection' : `The projection '${name}'`

/** The minimum time between two saves, unless a retention rule needs one sooner. */
const MIN_SAVE_INTERVAL_MS = 60_000
/** Serialising a state blocks the event loop, so the next save waits this many times as long as the last one took. */
const COOLDOWN_FACTOR = 100
/** The largest state that is saved. */
const MAX_BYTES = 512 << 20
const HAS_PLAINTEXT =
  'its state has decrypted payloads, and one erasure would destroy it: set decrypt: false on its fold'
const HAS_NO_REVISION = `its fold has no revision, so the next release must be able to rebuild its state. ${ADD_REVISION}`
const HAS_SKIPPED =
  'it has skipped events that cannot be decrypted: delete them, and start it again'

/** What this class needs from the projection that it belongs to. */
export interface ProjectionProgress<S> {
  position(): number
  /** Returns the current state. Throws if `apply` failed partway through an event. */
  current(): StateAtOffset<S>
  /** Resolves when the state includes all events up to a position. */
  reach(position: number): Promise<unknown>
  /** Starts a rebuild if a deletion has outdated the state. `reach()` then waits for that. */
  refresh(): Promise<void>
}

export class ProjectionState<S, E extends EventType> implements OwnProjection {
  key: StateKey | undefined
  readonly fold: string
  /** Resolves to the saved state that the projection starts from, if there is one. */
  readonly begun: Promise<StateAtOffset<S> | undefined>
  #hasBegun = false
  /**
   * Nothing is saved while this is set, because a rebuild resets the count of skipped events, which then says nothing
   * about the running state.
   */
  #isRebuilding = false
  /** Whether the start must be repeated, because another process may have saved a newer state during it. */
  #mustRepeatStart = false
  /** False for a read-only store or token. */
  readonly #maySave: boolean
  readonly #partial: boolean
  readonly #context: StoreContext
  readonly #fold: Fold<S, E>
  readonly #input: MatchInput<E>
  readonly #projection: ProjectionProgress<S>
  readonly #end: (error?: unknown) => void
  /** Aborting this ends the projection's registration with the writer. */
  #running = new AbortController()
  #heartbeat: Task | undefined
  /** The number of events applied since the last save. */
  #unsaved = 0
  /** The time of the last save, or of the start. */
  #savedAt: number
  /** Before this time, the state is not saved periodically or for a retention rule. Closing still saves it. */
  #cooldownUntil = Number.NEGATIVE_INFINITY
  /** The deletion epoch that the state reflects. */
  #deletionEpoch: number
  /** Describes the aliases of renamed fields with which the state's events were read. */
  #aliases = ''
  /** Loads a state in the async context in which the projection was created. */
  readonly #load = bindAsyncContext(loadState<S, E>)
  /** Serialises saves. */
  readonly #saving = new Mutex()
  #periodicSave: Promise<void> | undefined

  constructor(
    context: StoreContext,
    fold: Fold<S, E>,
    input: MatchInput<E>,
    projection: ProjectionProgress<S>,
    partial: boolean,
  ) {
    this.#partial = partial
    this.#context = context
    this.#fold = fold
    this.#input = input
    this.#projection = projection
    this.#savedAt = context.time.now()
    this.#deletionEpoch = context.session.native.deletionEpoch
    this.key = fold.name === undefined ? undefined : input.stateKey(fold.name)
    this.fold = fold.name ?? ''
    this.#maySave = context.access.maySaveState
    ownProjections(context).add(this)
    watchDeletions(context)
    this.#register()
    this.#end = (error) => {
      // The writer lists the reason as a problem, so it must not be a message that could quote decrypted data.
      const reason = () => (input.hasPlaintext ? withheld(error) : messageOf(error))
      this.#running.abort(error === undefined ? undefined : reason())
      ownProjections(context).delete(this)
      this.#heartbeat?.stop()
    }
    this.begun = this.#begin(partial)
  }

  #register(): void {
    if (!this.#maySave) return
    const call = {
      signal: this.#running.signal,
      ask: (request: ProjectionRequest) => this.#answer(request),
    }
    // Other errors are ignored here, because invalid filters also make `#begin()` fail.
    this.#context.writer
      .call(RUN_PROJECTION, { key: this.key, filters: this.filters, partial: this.#partial }, call)
      .catch((error: unknown) => isLogReplaced(error) && !call.signal.aborted && this.#register())
  }

  /** Continues under the key of an earlier run whose filters had another order. */
  async #findKey(): Promise<void> {
    await this.#input.findProjection(this.fold, true).catch((error: unknown) => {
      // `#begin()` reports the missing history later, unless the caller accepts a partial state.
      if (!hasCode(error, 'ERR_HISTORY_HIDDEN')) throw error
    })
    const [key, before] = [this.#input.stateKey(this.fold), this.#running]
    if (key === this.key) return
    this.key = key
    if (before.signal.aborted) return
    this.#running = new AbortController()
    this.#register()
    before.abort()
  }

  get filters(): MatchInput<E>['filters'] {
    return this.#input.filters
  }

  /**
   * Counts applied events, and starts a save in the background if one is due. The projection must not wait for it. A
   * save needs the node to make progress, and the node may be waiting for the projection before it applies a retention
   * rule.
   */
  add(events: number): void {
    this.#unsaved += events
    const isTime =
      this.#context.time.now() - this.#savedAt >= MIN_SAVE_INTERVAL_MS &&
      now() >= this.#cooldownUntil
    if (!isTime || !isDue(this.#fold, this.#unsaved)) return
    this.#periodicSave ??= this.#save(false)
      // A failed save only costs time at the next start. If a retention rule depends on it, the rule reports that.
      .catch(() => {})
      .then(() => {
        this.#periodicSave = undefined
      })
  }

  /** Rebuilds the state up to the head, from a saved state that is still valid, or else from the events. */
  async rebuild(partial: boolean, signal: AbortSignal): Promise<StateAtOffset<S>> {
    const { deletionEpoch } = this.#context.session.native
    const aliases = this.#aliasesNow()
    this.#isRebuilding = true
    const state = await this.#load(this.#context, this.#fold, this.#input, { signal }, partial)
    this.#isRebuilding = false
    this.#deletionEpoch = deletionEpoch
    this.#aliases = aliases
    this.#unsaved += this.#fold.snapshotEvery ?? DEFAULT_SNAPSHOT_EVERY
    return state
  }

  /** Whether the state reflects all deletions, redactions and undeletions that this process knows of. */
  get isAtEpoch(): boolean {
    return this.#context.session.native.deletionEpoch === this.#deletionEpoch
  }

  /** Whether the store has recorded or forgotten a rename in the projection's facts since the state was loaded. */
  get isBeforeRename(): boolean {
    return this.#aliases !== this.#aliasesNow()
  }

  #aliasesNow(): string {
    const admits = (fact: string): boolean => this.filters.some((one) => admitsFact(one, fact))
    return this.#context.session.conversions.describeAliases(admits)
  }

  refreshSoon(): void {
    // A failed check is repeated, and a failed rebuild stops the projection.
    if (!this.isAtEpoch) this.#projection.refresh().catch(() => {})
  }

  /** Advances the state to the current deletion epoch. Returns false instead if it may have read events that have changed. */
  async advanceEpoch(): Promise<boolean> {
    const { native } = this.#context.session
    const [before, { deletionEpoch }] = [this.#deletionEpoch, native]
    if (await this.#isOutdated(before, native.newest())) return false
    if (this.#deletionEpoch === before) this.#deletionEpoch = deletionEpoch
    return true
  }

  /** Saves the final state and unregisters the projection. Nothing is saved if it stopped with an `error`. */
  async end(error?: unknown): Promise<void> {
    if (error === undefined) await this.#save(false).catch(() => {})
    this.#context.session.health.conditions.end(this)
    this.#end(error)
  }

  async #answer(request: ProjectionRequest): Promise<ProjectionReply> {
    const outcome = await this.#handle(request).catch((error: unknown) => {
      // An unavailable journal counts as temporary. The node reports that itself.
      if (hasCode(error, 'ERR_JOURNAL')) return TRY_LATER
      return failed(this.#input.hasPlaintext ? withheld(error) : messageOf(fromNative(error)))
    })
    return { position: this.#projection.position(), hasBegun: this.#hasBegun, outcome }
  }

  async #handle(request: ProjectionRequest): Promise<RequestOutcome> {
    if (request.to === 'report') return DONE
    if (request.to === 'renew') return this.#projection.refresh().then(() => DONE)
    if (request.to === 'pass') return this.#catchUpForExpiry(request.position).then(() => DONE)
    if (!this.#hasBegun) return TRY_LATER
    await this.#projection.refresh()
    await this.#projection.reach(request.position)
    if (this.key === undefined || request.to === 'reach') return DONE
    if (this.#input.skipped?.count) return failed(HAS_SKIPPED)
    if (this.#projection.current().keys !== undefined) return failed(HAS_PLAINTEXT)
    // Events with a deadline expire in any case, and the state is then all that remains of them.
    if (this.#fold.revision === undefined && !request.isDeadline) return failed(HAS_NO_REVISION)
    if (now() < this.#cooldownUntil || this.#isRebuilding || this.isBeforeRename) return TRY_LATER
    await this.#save(true)
    return DONE
  }

  /**
   * Catches up before another node's rule is applied. A projection that is still starting may itself be waiting for
   * this node, so its start is repeated instead of awaited.
   */
  async #catchUpForExpiry(position: number): Promise<void> {
    if (this.#hasBegun) await this.#projection.reach(position)
    else this.#mustRepeatStart = true
  }

  /** Loads the saved state, if there is one, and records the start with the writer. */
  async #begin(partial: boolean): Promise<StateAtOffset<S> | undefined> {
    refuseInvalidFilters(this.#context.session, this.filters)
    const { session } = this.#context
    // An outdated epoch would make the projection rebuild for deletions that it has never seen.
    if (!session.native.catchUpNow()) await readHead(session)
    this.#deletionEpoch = session.native.deletionEpoch
    if (this.key !== undefined) await this.#findKey()
    const { key } = this
    const read = () => findSnapshots(this.#context, this.#fold, this.#input, {})
    let snapshot: StateAtOffset<S> | undefined
    let seen = -1
    const refuseIncomplete = async (): Promise<void> => {
      const hidden = await this.#input.hiddenAfter(snapshot?.offset ?? -1, {}, this.#fold.name)
      if (hidden !== undefined) throw hidden
    }
    do {
      this.#mustRepeatStart = false
      this.#aliases = this.#aliasesNow()
      const [plain, encrypted] = await read()
      snapshot = newer([plain, encrypted])
      // Only the plain state counts for retention, because an erasure can destroy the encrypted one.
      const after = plain?.offset ?? -1
      if (key === undefined) {
        if (!partial) await refuseIncomplete()
        continue
      }
      if (plain === undefined) await this.#refuseUnreadable(key)
      const start = { key, name: this.fold, filters: this.filters, position: after, partial, seen }
      const register = async () => {
        // A projection that is refused must leave no record, because a record says that it lacks nothing.
        if (!partial) await refuseIncomplete()
        return this.#registerStart(start)
      }
      const savedSince = await register().catch(async (error: unknown) => {
        const [saved] = hasCode(error, 'ERR_HISTORY_HIDDEN') ? await read() : []
        if (saved === undefined || saved.offset <= after) throw error
        return saved.offset
      })
      if (savedSince === undefined) continue
      seen = savedSince
      this.#mustRepeatStart = true
      recentStates(this.#context).delete(key)
    } while (this.#mustRepeatStart)
    if (key !== undefined && this.#maySave) this.#startHeartbeat(key)
    this.#hasBegun = true
    return snapshot
  }

  /**
   * Rejects if the only record of expired events is a state in another runtime's format. Even a partial start is
   * rejected, because its saves would replace that state.
   */
  async #refuseUnreadable(key: StateKey): Promise<void> {
    const unreadable = await unreadableRecord(this.#context, key)
    if (unreadable === undefined) return
    await this.#context.writer.call(REFUSE_LOST_STATE, { key, hasState: false }).catch((error) => {
      throw explainUnreadable(error, unreadable)
    })
  }

  /**
   * Records the start with the writer. Rejects if events have expired that the state would lack. Returns the position
   * of a saved state that may be newer, if there is one.
   */
  async #registerStart(start: ProjectionStart): Promise<number | undefined> {
    const { access, writer } = this.#context
    if (this.#maySave || access.mode === 'embedded') return writer.call(BEGIN_PROJECTION, start)
    await writer
      .call(REFUSE_LOST_STATE, { key: start.key, hasState: start.position >= 0 })
      .catch((error: unknown) => {
        if (!start.partial || !hasCode(error, 'ERR_HISTORY_HIDDEN')) throw error
      })
    return undefined
  }

  /**
   * Reports once a day that the projection is running, even if no events arrive, so that other nodes do not list it
   * as stopped.
   */
  #startHeartbeat(key: StateKey): void {
    const { time, writer } = this.#context
    const waiting = longWait(
      `The projection '${this.fold}' cannot record that it is still running.`,
    )
    const backoff = [1000, 30_000] as const
    this.#heartbeat = new Task({
      time,
      kind: 'maintenance',
      keeps: 'nothing',
      backoff,
      waiting,
      listedIn: this.#context.session.health.conditions,
    })
    void this.#heartbeat.run(async () => {
      await writer.call(TOUCH_PROJECTION, key)
      return DAY_MS
    }, DAY_MS)
  }

  /**
   * Whether deletions since the epoch `deletionEpoch` affect the events up to the position `version`. Deletions that were
   * undone count too, because the projection may have read the log while they were in force.
   */
  #isOutdated(deletionEpoch: number, version: number): Promise<boolean> {
    const origin = { deletionEpoch, version, filters: this.filters }
    return isOutdated(this.#context.session, origin, undefined, true)
  }

  /** Saves the state, and rejects if that fails. `isNeeded` means that a retention rule is waiting for it. */
  #save(isNeeded: boolean): Promise<void> {
    return this.#saving.run(() => this.#saveNow(isNeeded))
  }

  async #saveNow(isNeeded: boolean): Promise<void> {
    const { info } = this.#context
    const count = this.#unsaved
    if (this.key === undefined || (count === 0 && !isNeeded) || !this.#maySave || info.readOnly)
      return
    // A saved state would hide from later runs, and from loads, that it lacks events.
    if (this.#input.skipped?.count || this.#isRebuilding || this.isBeforeRename) return
    const snapshot = this.#projection.current()
    // Serialise before the first `await`, because the projection keeps applying events.
    const deletionEpoch = this.#deletionEpoch
    const write = this.#copy(this.key, snapshot, deletionEpoch)
    const isValid = !(await this.#isOutdated(deletionEpoch, snapshot.offset))
    if (isValid && (await write())) this.#unsaved -= count
  }

  /**
   * Serialises a state, and returns a function that saves it. That function returns false if a deletion has outdated
   * the copy.
   */
  #copy(
    plainKey: StateKey,
    snapshot: StateAtOffset<S>,
    deletionEpoch: number,
  ): () => Promise<boolean> {
    const { keys } = snapshot
    if (hasErased(keys) || this.#input.skipped?.count) return async () => true
    const key = keys ? encryptedKeyOf(plainKey) : plainKey
    const startedAt = now()
    let copy: CopiedState
    try {
      copy = copyToSave(this.#context, this.#fold, this.#input, snapshot, deletionEpoch)
      if (keys !== undefined) copy = encryptState(key, copy, keys)
      if (copy.state.length > MAX_BYTES) throw new Error('one is larger than 512 MiB')
      invariant(this.#hasBegun, 'a projection saves its state only after it has finished starting')
      assertSavable({ key, copy, plainKey, keys, skipped: this.#input.skipped?.count ?? 0 })
      this.#context.session.health.conditions.end(this)
    } catch (error) {
      this.#context.session.health.conditions.raise(
        this,
        unsavedProblem(this.fold, error as Error, keys !== undefined),
      )
      throw error
    } finally {
      this.#savedAt = this.#context.time.now()
      this.#cooldownUntil = now() + (now() - startedAt) * COOLDOWN_FACTOR
    }
    return async () => {
      const isValid = await this.#context.writer.call(SAVE_PROJECTION, { key, copy })
      recentStates(this.#context).delete(key)
      return isValid
    }
  }
}

// The saved side of a projection. It loads the state that the projection starts from, saves the state periodically, and
// answers the writer, which asks projections to catch up and save before a retention rule expires their events.

import { messageOf } from '../../base/describe.js'
import { isLogReplaced } from '../../base/error-data.js'
import { fromNative, hasCode } from '../../base/errors.js'
import { withheld } from '../../base/impersonal.js'
import { invariant } from '../../base/invariant.js'
import { bindAsyncContext } from '../../base/loop/context.js'
import { Mutex } from '../../base/loop/mutex.js'
import { isTemporary, longWait, Task } from '../../base/loop/task.js'
import { now } from '../../base/platform.js'
import { isFirstWarningOf, warn } from '../../base/warnings.js'
import type { OwnProjection, StoreContext } from '../../log/context.js'
import { countMissed } from '../../log/read/missed.js'
import { refuseInvalidFilters } from '../../log/read/query.js'
import { querySpec } from '../../log/read/spec.js'
import { type CopiedState, encryptedKeyOf, type StateKey } from '../../log/state/saved-states.js'
import type { EventType, Fold } from '../../types/index.js'
import { lossAmong } from '../snapshots/expired.js'
import { isOutdated } from '../snapshots/outdated.js'
import { explainUnreadable, unreadableRecord } from '../snapshots/unreadable.js'
import type { ProjectionReply, ProjectionRequest } from './calls.js'
import {
  BEGIN_PROJECTION,
  type ProjectionStart,
  REFUSE_LOST_STATE,
  RUN_PROJECTION,
  SAVE_PROJECTION,
  TOUCH_PROJECTION,
} from './calls.js'
import { encryptState, hasErased } from './encrypted-states.js'
import { warnOfOmitted } from './expiry-warnings.js'
import { fingerprintOf, OTHER_FUNCTIONS } from './fingerprint.js'
import type { MatchInput, StateAtOffset } from './input.js'
import { assertSavable } from './invariants.js'
import { copyState, DEFAULT_SNAPSHOT_EVERY, isDue, warnUnsaved } from './keeping.js'
import { loadState } from './load.js'
import { DONE, failed, type RequestOutcome, TRY_LATER } from './request-outcome.js'
import { findSnapshots, newer, warnOfMismatch } from './snapshots.js'
import { DAY_MS } from './state-records.js'

export const titleOf = ({ name }: Pick<Fold<unknown>, 'name'>): string =>
  name === undefined ? 'A projection' : `The projection '${name}'`

/** The minimum time between two saves, unless a retention rule needs one sooner. */
const MIN_SAVE_INTERVAL_MS = 60_000
/** Serialising a state blocks the event loop, so the next save waits this many times as long as the last one took. */
const COOLDOWN_FACTOR = 100
/** The largest state that is saved. */
const MAX_BYTES = 512 << 20
/** Suppresses a load's warnings about expired events, because a projection issues its own. */
const QUIET = { isQuiet: true }
const HAS_PLAINTEXT =
  'its state has decrypted payloads, and one erasure would destroy it: set decrypt: false on its fold'
const HAS_SKIPPED =
  'it has skipped events that cannot be decrypted: delete them, and start it again'

/** What this class needs from the projection that it belongs to. */
export interface ProjectionProgress<S> {
  position(): number
  /** Returns the current state. Throws if `apply` failed partway through an event. */
  current(): StateAtOffset<S>
  /** Resolves when the state includes all events up to a position. */
  reach(position: number): Promise<unknown>
  /** Pauses the projection, and replaces its state by the result of `load`, if there is one. Closing aborts that. */
  replace(load: (signal: AbortSignal) => Promise<StateAtOffset<S> | undefined>): Promise<void>
}

export class ProjectionState<S, E extends EventType> implements OwnProjection {
  key: StateKey | undefined
  readonly fold: string
  readonly functions: string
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
  /** False for a read-only store or token, and once the state may lack events. */
  #maySave: boolean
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
  /** The deletion epoch that the state reflects. Events that are deleted later stay in it until a compaction. */
  #deletionEpoch: number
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
    this.#context = context
    this.#fold = fold
    this.#input = input
    this.#projection = projection
    this.#savedAt = context.time.now()
    this.#deletionEpoch = context.session.native.deletionEpoch
    this.key = fold.name === undefined ? undefined : input.stateKey(fold.name)
    this.fold = fold.name ?? ''
    this.functions = fingerprintOf(fold, context.session.hasUpcast).functions
    this.#maySave = context.maySaveState
    const isOther = ({ key, functions }: OwnProjection): boolean =>
      key !== undefined && key === this.key && functions !== this.functions
    if ([...context.ownProjections].some(isOther)) warnOfMismatch(this.fold, OTHER_FUNCTIONS, false)
    context.ownProjections.add(this)
    this.#register()
    this.#end = (error) => {
      // The writer puts the reason into a warning, so it must not be a message that could quote decrypted data.
      const reason = () => (input.hasPlaintext ? withheld(error) : messageOf(error))
      this.#running.abort(error === undefined ? undefined : reason())
      context.ownProjections.delete(this)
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
      .call(RUN_PROJECTION, { key: this.key, filters: this.filters }, call)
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
      // A failed save only costs time at the next start. If a retention rule depends on it, the rule warns.
      .catch(() => {})
      .then(() => {
        this.#periodicSave = undefined
      })
  }

  /** Rebuilds the state up to the head, without the erased data. */
  async rebuild(partial: boolean): Promise<StateAtOffset<S>> {
    const { native } = this.#context.session
    const { deletionEpoch } = native
    this.#isRebuilding = true
    const state = await this.#load(this.#context, this.#fold, this.#input, QUIET, partial)
    const events = querySpec(this.filters, {}, undefined)
    if (this.key === undefined && native.hasExpired && (await native.mayHaveExpired(events))) {
      warn(
        'TETRALOG_READ_MODEL_PARTIAL',
        'A projection without a name was rebuilt after an erasure, and lacks events that retention rules have hidden: set name or decrypt: false on its fold.',
      )
    }
    this.#noteRebuilt(deletionEpoch)
    return state
  }

  /**
   * Rebuilds the state without deleted events, unless it already reflects the deletion epoch `epoch`. A compaction must
   * not stop a projection or make it lose expired events, so if the rebuild fails or may be incomplete, this warns and
   * returns undefined.
   */
  async #withoutDeleted(epoch: number, signal: AbortSignal): Promise<StateAtOffset<S> | undefined> {
    if (this.#deletionEpoch >= epoch) return undefined
    const { session } = this.#context
    const { skipped } = this.#input
    const skippedBefore = skipped?.count ?? 0
    const isComplete = async () => (await countMissed(session, this.filters, {})) === 0
    let why =
      'a rebuild may lose events that have expired. Remove the data with an event that apply handles'
    this.#isRebuilding = true
    try {
      const { deletionEpoch } = session.native
      const state =
        (await isComplete()) &&
        (await this.#load(this.#context, this.#fold, this.#input, { ...QUIET, signal }, false))
      if (state && (await isComplete())) {
        this.#noteRebuilt(deletionEpoch)
        return state
      }
    } catch (error) {
      // The error may quote personal data.
      why = isTemporary(error)
        ? 'the store was unavailable during its rebuild. Compact again'
        : 'its rebuild failed. Check that apply can handle the remaining events, and start the projection again'
    }
    this.#isRebuilding = false
    if (skipped) skipped.count = skippedBefore
    if (signal.aborted || session.closed || !isFirstWarningOf(this, 'deleted data'))
      return undefined
    warn(
      'TETRALOG_PROJECTION_OUTDATED',
      `${titleOf(this.#fold)} may still have deleted or redacted data in memory, because ${why}.`,
    )
    return undefined
  }

  #noteRebuilt(deletionEpoch: number): void {
    this.#isRebuilding = false
    this.#deletionEpoch = deletionEpoch
    this.#unsaved += this.#fold.snapshotEvery ?? DEFAULT_SNAPSHOT_EVERY
  }

  /** Saves the final state and unregisters the projection. Nothing is saved if it stopped with an `error`. */
  async end(error?: unknown): Promise<void> {
    if (error === undefined) await this.#save(false).catch(() => {})
    this.#end(error)
  }

  async #answer(request: ProjectionRequest): Promise<ProjectionReply> {
    const outcome = await this.#handle(request).catch((error: unknown) => {
      // An unavailable journal counts as temporary. The node issues its own warning about it.
      if (hasCode(error, 'ERR_JOURNAL')) return TRY_LATER
      return failed(this.#input.hasPlaintext ? withheld(error) : messageOf(fromNative(error)))
    })
    return { position: this.#projection.position(), hasBegun: this.#hasBegun, outcome }
  }

  async #handle(request: ProjectionRequest): Promise<RequestOutcome> {
    if (request.to === 'report') return DONE
    if (request.to === 'renew') return this.#renew().then(() => DONE)
    if (request.to === 'pass') return this.#catchUpForExpiry(request.position).then(() => DONE)
    if (request.to === 'lack') {
      this.#stopSaving()
      return DONE
    }
    if (!this.#hasBegun) return TRY_LATER
    await this.#projection.reach(request.position)
    if (this.key === undefined || request.to === 'reach') return DONE
    if (this.#input.skipped?.count) return failed(HAS_SKIPPED)
    if (this.#projection.current().keys !== undefined) return failed(HAS_PLAINTEXT)
    if (now() < this.#cooldownUntil || this.#isRebuilding) return TRY_LATER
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

  /** Stops saving a state that may lack events, so that it cannot replace the complete state of another node. */
  #stopSaving(): void {
    this.#maySave = false
    warn(
      'TETRALOG_READ_MODEL_PARTIAL',
      `The projection '${this.fold}' may lack events, because a retention rule on another node hid some before it reached them: close it, and call project() again.`,
    )
  }

  /** Loads the saved state, if there is one, and records the start with the writer. */
  async #begin(partial: boolean): Promise<StateAtOffset<S> | undefined> {
    refuseInvalidFilters(this.#context.session, this.filters)
    if (this.key !== undefined) await this.#findKey()
    const { key } = this
    const read = () => findSnapshots(this.#context, this.#fold, this.#input, {})
    let snapshot: StateAtOffset<S> | undefined
    let seen = -1
    do {
      this.#mustRepeatStart = false
      const [plain, encrypted] = await read()
      snapshot = newer([plain, encrypted])
      // Only the plain state counts for retention, because an erasure can destroy the encrypted one.
      const after = plain?.offset ?? -1
      const loss = partial
        ? undefined
        : await lossAmong(this.#context.session, this.filters, { after })
      if (loss !== undefined) throw loss
      if (key === undefined) continue
      if (plain === undefined) await this.#refuseUnreadable(key)
      const start = { key, name: this.fold, filters: this.filters, position: after, partial, seen }
      const savedSince = await this.#registerStart(start).catch(async (error: unknown) => {
        const [saved] = hasCode(error, 'ERR_HISTORY_HIDDEN') ? await read() : []
        if (saved === undefined || saved.offset <= after) throw error
        return saved.offset
      })
      if (savedSince === undefined) continue
      seen = savedSince
      this.#mustRepeatStart = true
      this.#context.recentStates.delete(key)
    } while (this.#mustRepeatStart)
    if (key === undefined && !partial && this.#context.session.native.hasExpired)
      await warnOfOmitted(this.#context, this.#fold, this.#input, -1)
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
    const { writer } = this.#context
    if (this.#maySave || !writer.isOverRpc) return writer.call(BEGIN_PROJECTION, start)
    await writer
      .call(REFUSE_LOST_STATE, { key: start.key, hasState: start.position >= 0 })
      .catch((error: unknown) => {
        if (!start.partial || !hasCode(error, 'ERR_HISTORY_HIDDEN')) throw error
      })
    return undefined
  }

  /**
   * Reports once a day that the projection is running, even if no events arrive, so that retention rules keep waiting
   * for it.
   */
  #startHeartbeat(key: StateKey): void {
    const { time, writer } = this.#context
    const warning = longWait(
      `The projection '${this.fold}' cannot record that it is still running.`,
    )
    const backoff = [DAY_MS / 24, DAY_MS] as const
    this.#heartbeat = new Task({
      time,
      kind: 'maintenance',
      keeps: 'nothing',
      backoff,
      warning,
      listedIn: this.#context.session.health.failingTasks,
    })
    void this.#heartbeat.run(async () => {
      await writer.call(TOUCH_PROJECTION, key)
      return this.#maySave ? DAY_MS : Infinity
    }, DAY_MS)
  }

  /**
   * Advances the state to the current deletion epoch. If the new deletions affect events that the projection may have
   * read, this starts a rebuild. The compaction does not wait for the rebuild.
   */
  async #renew(): Promise<void> {
    const { session } = this.#context
    const { deletionEpoch } = session.native
    if (!(await this.#isOutdated(this.#deletionEpoch, session.native.newest())))
      this.#deletionEpoch = deletionEpoch
    // This rejects only if the projection has failed, which it reports itself.
    else
      this.#projection
        .replace((signal) => this.#withoutDeleted(deletionEpoch, signal))
        .catch(() => {})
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
    const { session, info } = this.#context
    const count = this.#unsaved
    if (this.key === undefined || (count === 0 && !isNeeded) || !this.#maySave || info.readOnly)
      return
    // A saved state would hide from later runs, and from loads, that it lacks events.
    if (this.#input.skipped?.count || this.#isRebuilding) return
    const snapshot = this.#projection.current()
    // Serialise before the first `await`, because the projection keeps applying events.
    const write = this.#copy(this.key, snapshot, this.#deletionEpoch)
    if (!(await this.#isOutdated(this.#deletionEpoch, snapshot.offset))) {
      if (await write()) this.#unsaved -= count
    } else if (isNeeded) {
      // Deleted events stay in the running state, but must never be saved, so a clean state is loaded instead.
      const { deletionEpoch } = session.native
      const state = await this.#load(this.#context, this.#fold, this.#input, QUIET, false)
      if (!(await this.#isOutdated(deletionEpoch, state.offset)))
        await this.#copy(this.key, state, deletionEpoch)()
    }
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
      copy = copyState(this.#context, this.#fold, this.#input, snapshot, deletionEpoch)
      if (keys !== undefined) copy = encryptState(key, copy, keys)
      if (copy.state.length > MAX_BYTES) throw new Error('one is larger than 512 MiB')
      invariant(this.#hasBegun, 'a projection saves its state only after it has finished starting')
      assertSavable({ key, copy, plainKey, keys, skipped: this.#input.skipped?.count ?? 0 })
    } catch (error) {
      warnUnsaved(this.fold, error as Error, keys !== undefined)
      throw error
    } finally {
      this.#savedAt = this.#context.time.now()
      this.#cooldownUntil = now() + (now() - startedAt) * COOLDOWN_FACTOR
    }
    return async () => {
      const isValid = await this.#context.writer.call(SAVE_PROJECTION, { key, copy })
      this.#context.recentStates.delete(key)
      return isValid
    }
  }
}

// The state of a projection, as far as it is saved.

import { messageOf } from '../../base/describe.js'
import { fromNative, hasCode } from '../../base/errors.js'
import { inPresentContext } from '../../base/loop/context.js'
import { Mutex } from '../../base/loop/mutex.js'
import type { Timer } from '../../base/loop/time.js'
import { now } from '../../base/platform.js'
import { warn } from '../../base/warnings.js'
import type { OwnModel, StoreContext } from '../../log/context.js'
import { refuseInvalid } from '../../log/read/query.js'
import { querySpec } from '../../log/read/spec.js'
import { type CopiedState, encryptedKeyOf, type StateKey } from '../../log/state/saved-states.js'
import type { EventType, Fold } from '../../types/index.js'
import { lossAmong } from '../snapshots/expired.js'
import { isOutdated } from '../snapshots/outdated.js'
import {
  BEGIN_MODEL,
  type ModelStart,
  REFUSE_LOST_STATE,
  RUN_MODEL,
  SAVE_MODEL,
  TOUCH_MODEL,
} from './calls.js'
import { encryptState, hasErased } from './encrypted-states.js'
import { fingerprintOf, OTHER_FUNCTIONS } from './fingerprint.js'
import type { MatchInput, StateAtOffset } from './input.js'
import { loadState } from './load.js'
import type { ModelReply, ModelRequest } from './running-model.js'
import {
  copyState,
  EVERY_EVENTS,
  isDue,
  newer,
  snapshotsOf,
  warnOfDoubt,
  warnUnsaved,
} from './snapshots.js'
import { DAY_MS } from './state-records.js'

/** The shortest time between two saved states, unless a retention rule needs one. */
const SAVE_MS = 60_000
/** After a state was copied, which holds up the program, this many times as long passes before the next copy. */
const REST = 100
/** The largest state that is saved. */
const MAX_BYTES = 512 << 20
const HAS_PLAINTEXT =
  'its state has decrypted payloads, and one erasure would destroy it: give its fold decrypt: false'

/** The projection whose state it is. */
export interface ProjectionProgress<S> {
  position(): number
  /** The present state. Throws if an event was applied in part. */
  present(): StateAtOffset<S>
  /** Resolves when the state has everything up to a position. */
  reach(position: number): Promise<unknown>
}

export class ModelState<S, E extends EventType> implements OwnModel {
  readonly key: StateKey | undefined
  readonly fold: string
  readonly functions: string
  readonly begun: Promise<StateAtOffset<S> | undefined>
  #hasBegun = false
  /** Whether another process may have saved a newer state while it began. */
  #isOvertaken = false
  /** Whether states may be saved: not by a store that only reads, nor with a token that may only read. */
  #maySave: boolean
  readonly #open: StoreContext
  readonly #fold: Fold<S, E>
  readonly #input: MatchInput<E>
  readonly #projection: ProjectionProgress<S>
  readonly #end: (error?: unknown) => void
  #alive: Timer | undefined
  /** Number of events since the last saved state, and the time of that or of the beginning. */
  #unsaved = 0
  #savedAt: number
  /** Until then the state is not copied again, unless it is the last time. */
  #restsUntil = Number.NEGATIVE_INFINITY
  /** Number of deletions after which readers saw the events as the state has them. Those that are deleted later stay. */
  #deletionEpoch: number
  /** Loads a state in the async context in which the projection was made. */
  readonly #load = inPresentContext(loadState<S, E>)
  /** One state is saved after the other. */
  readonly #saving = new Mutex()
  #periodicSave: Promise<void> | undefined

  constructor(
    open: StoreContext,
    fold: Fold<S, E>,
    input: MatchInput<E>,
    projection: ProjectionProgress<S>,
    partial: boolean,
  ) {
    this.#open = open
    this.#fold = fold
    this.#input = input
    this.#projection = projection
    this.#savedAt = open.time.now()
    this.#deletionEpoch = open.session.native.deletionEpoch
    this.key = fold.name === undefined ? undefined : input.stateKey(fold.name)
    this.fold = fold.name ?? ''
    this.functions = fingerprintOf(fold, open.session.hasUpcast).functions
    this.#maySave = open.maySaveState
    const isOther = ({ key, functions }: OwnModel): boolean =>
      key !== undefined && key === this.key && functions !== this.functions
    if ([...open.ownModels].some(isOther)) warnOfDoubt(this.fold, OTHER_FUNCTIONS, false)
    open.ownModels.add(this)
    const running = new AbortController()
    if (this.#maySave) {
      const call = {
        signal: running.signal,
        ask: (request: ModelRequest) => this.#answer(request),
      }
      // Filters that are refused fail the beginning too.
      open.writer.call(RUN_MODEL, { key: this.key, filters: this.filters }, call).catch(() => {})
    }
    this.#end = (error) => {
      // The writer puts the reason into a warning, where a message that quotes a payload must not go.
      const reason = () => (input.hasPlaintext ? 'it has stopped with an error' : messageOf(error))
      running.abort(error === undefined ? undefined : reason())
      open.ownModels.delete(this)
      this.#alive?.cancel()
    }
    this.begun = this.#begin(partial)
  }

  get filters(): MatchInput<E>['filters'] {
    return this.#input.filters
  }

  /**
   * Counts events that were applied, and starts to save the state if it is time. The projection must not wait for the save: that
   * needs the node, which may itself be waiting for the projection before it applies a retention rule.
   */
  add(events: number): void {
    this.#unsaved += events
    const isTime = this.#open.time.now() - this.#savedAt >= SAVE_MS && now() >= this.#restsUntil
    if (!isTime || !isDue(this.#fold, this.#unsaved)) return
    this.#periodicSave ??= this.#save(false)
      // Retention rules report it if a state cannot be saved, and else only time is lost.
      .catch(() => {})
      .then(() => {
        this.#periodicSave = undefined
      })
  }

  /** Makes the state again, up to the head, without what was erased. */
  async remake(partial: boolean): Promise<StateAtOffset<S>> {
    const { native } = this.#open.session
    const { deletionEpoch } = native
    const state = await this.#load(this.#open, this.#fold, this.#input, {}, partial)
    const events = querySpec(this.filters, {}, undefined)
    if (this.key === undefined && native.hasExpired && (await native.mayHaveExpired(events))) {
      warn(
        'TETRALOG_READ_MODEL_PARTIAL',
        'A read model without a name was made again after an erasure, and lacks events that retention rules have hidden: give its fold a name, or decrypt: false.',
      )
    }
    this.#deletionEpoch = deletionEpoch
    this.#unsaved += this.#fold.snapshotEvery ?? EVERY_EVENTS
    return state
  }

  /** Saves the last state, unless it is broken. `error` is what has broken it. */
  async end(error?: unknown): Promise<void> {
    if (error === undefined) await this.#save(false).catch(() => {})
    this.#end(error)
  }

  async #answer(request: ModelRequest): Promise<ModelReply> {
    // A node warns by itself if its journal is unavailable.
    const why = await this.#do(request).catch((error: unknown) =>
      hasCode(error, 'ERR_JOURNAL') ? '' : (fromNative(error) as Error).message,
    )
    return { position: this.#projection.position(), hasBegun: this.#hasBegun, why }
  }

  /** Does what the writer asks for. Says why it cannot; '' if that will pass. */
  async #do(request: ModelRequest): Promise<string | undefined> {
    if (request.to === 'tell') return undefined
    if (request.to === 'renew') return this.#renew().then(() => undefined)
    if (request.to === 'lack') return void this.#stopSaving()
    if (request.to === 'pass') return void (await this.#pass(request.position))
    if (!this.#hasBegun) return ''
    await this.#projection.reach(request.position)
    if (this.key === undefined || request.to === 'reach') return undefined
    if (this.#projection.present().keys !== undefined) return HAS_PLAINTEXT
    if (now() < this.#restsUntil) return ''
    await this.#save(true)
    return undefined
  }

  /** Its beginning may wait for the node that asks this, so it is repeated instead of awaited. */
  async #pass(position: number): Promise<void> {
    if (this.#hasBegun) await this.#projection.reach(position)
    else this.#isOvertaken = true
  }

  /** The saved state is then that of a node which has had all events. */
  #stopSaving(): void {
    this.#maySave = false
    warn(
      'TETRALOG_READ_MODEL_PARTIAL',
      `The read model '${this.fold}' may lack events, because the retention rule of another node has hidden some before it reached them: close it, and project again.`,
    )
  }

  /** Takes the saved state, if there is one. */
  async #begin(partial: boolean): Promise<StateAtOffset<S> | undefined> {
    const { key } = this
    refuseInvalid(this.#open.session, this.filters)
    const read = () => snapshotsOf(this.#open, this.#fold, this.#input, {})
    let snapshot: StateAtOffset<S> | undefined
    let seen = -1
    do {
      this.#isOvertaken = false
      const [plain, encrypted] = await read()
      snapshot = newer([plain, encrypted])
      // Retention rules must not rely on a state that an erasure destroys.
      const after = plain?.offset ?? -1
      const loss = partial
        ? undefined
        : await lossAmong(this.#open.session, this.filters, { after })
      if (loss !== undefined) throw loss
      if (key === undefined) continue
      const start = { key, name: this.fold, filters: this.filters, position: after, partial, seen }
      const savedSince = await this.#tellWriter(start).catch(async (error: unknown) => {
        const [saved] = hasCode(error, 'ERR_HISTORY_HIDDEN') ? await read() : []
        if (saved === undefined || saved.offset <= after) throw error
        return saved.offset
      })
      if (savedSince === undefined) continue
      seen = savedSince
      this.#isOvertaken = true
      this.#open.recentStates.delete(key)
    } while (this.#isOvertaken)
    if (key !== undefined) this.#stayAlive()
    this.#hasBegun = true
    return snapshot
  }

  /** Rejects if rules have hidden what the state would lack. Returns the position of a state that may be newer. */
  async #tellWriter(start: ModelStart): Promise<number | undefined> {
    const { writer } = this.#open
    if (this.#maySave || !writer.isOverRpc) return writer.call(BEGIN_MODEL, start)
    await writer
      .call(REFUSE_LOST_STATE, { key: start.key, hasState: start.position >= 0 })
      .catch((error: unknown) => {
        if (!start.partial || !hasCode(error, 'ERR_HISTORY_HIDDEN')) throw error
      })
    return undefined
  }

  /** Lets rules know each day that it runs, however few events come. The timer must not keep the store. */
  #stayAlive(): void {
    const { time } = this.#open
    if (!this.#maySave) return
    const weak = new WeakRef(this)
    this.#alive = time.after(DAY_MS, () => {
      const running = weak.deref()
      if (running !== undefined) running.#touch()
    })
    this.#alive.unref()
  }

  #touch(): void {
    if (this.key !== undefined) this.#open.writer.call(TOUCH_MODEL, this.key).catch(() => {})
    this.#stayAlive()
  }

  /** Passes the deletions so far, if they concern no event that was read or may have been. */
  async #renew(): Promise<void> {
    const { session } = this.#open
    const { deletionEpoch } = session.native
    const version = session.native.newest()
    const read = { forgettings: this.#deletionEpoch, version, filters: this.filters }
    if (!(await isOutdated(session, read, undefined))) this.#deletionEpoch = deletionEpoch
  }

  /** Rejects with what keeps the state from being saved. */
  #save(isNeeded: boolean): Promise<void> {
    return this.#saving.run(() => this.#saveNow(isNeeded))
  }

  async #saveNow(isNeeded: boolean): Promise<void> {
    const { session, info } = this.#open
    const count = this.#unsaved
    if (this.key === undefined || count === 0 || !this.#maySave || info.readOnly) return
    const { filters } = this
    const current = this.#projection.present()
    const made = { forgettings: this.#deletionEpoch, version: current.offset, filters }
    // Copied before anything is awaited, because the projection goes on.
    const write = this.#copy(this.key, current, this.#deletionEpoch)
    if (!(await isOutdated(session, made, undefined))) {
      if (await write()) this.#unsaved -= count
    } else if (isNeeded) {
      // What was deleted stays in the state of the projection, but never in a saved one.
      const { deletionEpoch } = session.native
      const state = await this.#load(this.#open, this.#fold, this.#input, {}, false)
      await this.#copy(this.key, state, deletionEpoch)()
    }
  }

  /** Copies a state, and returns a function that saves the copy. That returns false if a newer copy is needed. */
  #copy(
    plainKey: StateKey,
    current: StateAtOffset<S>,
    deletionEpoch: number,
  ): () => Promise<boolean> {
    const { keys } = current
    if (hasErased(keys)) return async () => true
    const key = keys ? encryptedKeyOf(plainKey) : plainKey
    const startedAt = now()
    let copy: CopiedState
    try {
      copy = copyState(this.#open, this.#fold, this.#input, current, deletionEpoch)
      if (keys !== undefined) copy = encryptState(key, copy, keys)
      if (copy.state.length > MAX_BYTES) throw new Error('one has more than 512 MiB')
    } catch (error) {
      warnUnsaved(this.fold, error as Error)
      throw error
    } finally {
      this.#savedAt = this.#open.time.now()
      this.#restsUntil = now() + (now() - startedAt) * REST
    }
    return async () => {
      const isValid = await this.#open.writer.call(SAVE_MODEL, { key, copy })
      this.#open.recentStates.delete(key)
      return isValid !== false
    }
  }
}

// Keeps projections complete although retention rules expire events. This runs in the process that writes the store.
//
// Before a rule expires events, every running projection is asked to apply them, and to save its state if it has a
// name. Events that a projection still lacks are spared until a later run. A record for each named projection
// (state-records.ts) lets this work across restarts, and shows when a projection can no longer be complete.

import type { WriterContext } from '../../core/context.js'
import { perStore } from '../../core/context.js'
import {
  invalidArgument,
  projectionHistoryHidden,
  type TetralogError,
} from '../../core/errors/errors.js'
import type { StoreInfo } from '../../core/info.js'
import { Locks } from '../../core/loop/locks.js'
import { Mutex } from '../../core/loop/mutex.js'
import { now, wait } from '../../core/loop/platform.js'
import { longWait, Task } from '../../core/loop/task.js'
import { type Time, within } from '../../core/loop/time.js'
import { TIMEOUTS } from '../../core/loop/timeouts.js'
import type { CheckedFilter } from '../../core/read/checked-filter.js'
import type { Session } from '../../core/read/session.js'
import { readEvent, readVersion } from '../../core/read/single-events.js'
import type { StateLog } from '../../core/state/state-log.js'
import type { ProjectionStart } from '../calls.js'
import { EncryptedSnapshots } from '../encrypted-snapshots.js'
import { type ExpiryStep, holdName, newestDue, spare } from '../expiry-step.js'
import type { Needs } from '../needs.js'
import { validHead } from '../snapshots/encrypted.js'
import { type FilterTerms, widenFilters } from '../snapshots/filter-terms.js'
import {
  hashedKeyOf,
  isPartOf,
  isProvisional,
  keyOfPart,
  type StateKey,
} from '../snapshots/saved-states.js'
import { DAY_MS, type ProjectionRecord, type StateRecord, StateRecords } from '../state-records.js'
import { failed, type RequestOutcome, TRY_LATER } from './request-outcome.js'
import type { RunningProjection } from './running-projection.js'

const POLL_MS = 10
const RECORD_TIMEOUT_MS = 500
/** How long `problems()` waits for the position of a projection that holds events. */
const REPORT_MS = 200

export class ProjectionRegistry {
  readonly records: StateRecords
  readonly encryptedSnapshots: EncryptedSnapshots
  readonly #session: Session
  readonly #state: StateLog
  readonly #info: StoreInfo
  readonly #time: Time
  readonly #running = new Set<RunningProjection>()
  /** The errors with which projections have stopped. */
  readonly #errors = new Map<StateKey, string>()
  /** Serialises the starts of projections with the expiry of events. */
  readonly #mutex = new Mutex()
  readonly #saving = new Mutex()
  /** The starts that are not recorded yet, for example because the disk is full. */
  readonly #unrecorded = new Map<StateKey, ProjectionStart & { store(): Promise<void> }>()
  readonly #storing = new Locks()
  readonly #registrar: Task

  constructor(session: Session, state: StateLog, info: StoreInfo, time: Time) {
    this.#registrar = new Task({
      keeps: 'nothing',
      backoff: [1000, 60_000],
      waiting: longWait(
        'The start of a projection cannot be recorded, and retention rules wait for that.',
      ),
      listedIn: session.health.conditions,
    })
    this.#session = session
    this.#state = state
    this.#info = info
    this.#time = time
    this.records = new StateRecords(session, state, time)
    this.encryptedSnapshots = new EncryptedSnapshots({ session, state })
    void this.#registrar.run(async () => {
      const failure = await this.#registerAll()
      if (failure !== undefined && !session.closed) throw failure.reason
      return Infinity
    }, Infinity)
  }

  /**
   * Registers a running projection. Returns a function that unregisters it, and takes the error that stopped it, if
   * any.
   */
  add(projection: RunningProjection): (error: string | undefined) => void {
    this.#running.add(projection)
    return (error) => {
      this.#running.delete(projection)
      if (projection.key === undefined) return
      if (error === undefined) this.#errors.delete(projection.key)
      else this.#errors.set(projection.key, error)
    }
  }

  /** The filters of the running projections that have no saved state, and would fail without all their events. */
  get unsaved(): readonly (readonly CheckedFilter[])[] {
    const unsaved = [...this.#running].filter(({ key, partial }) => key === undefined && !partial)
    return unsaved.map(({ filters }) => filters)
  }

  /** Advances running projections to the current deletion epoch. */
  async renew(): Promise<void> {
    await Promise.all([...this.#running].map((projection) => projection.ask({ to: 'renew' })))
  }

  /** Waits for running projections to reach the head, because another node's rule is about to expire events. */
  async catchUpAll(): Promise<void> {
    const [position, until] = [this.#session.native.newest(), now() + TIMEOUTS.projectionCatchUp]
    const reach = async (projection: RunningProjection): Promise<void> => {
      while (
        this.#running.has(projection) &&
        (await projection.ask({ to: 'pass', position })).kind === 'tryLater'
      ) {
        // It then finds that it has missed events, and continues from the other node's saved state.
        if (now() >= until) return
        await wait(POLL_MS)
      }
    }
    await Promise.all([...this.#running].map(reach))
  }

  /** Serialises saves, because a large state is written as several values. */
  whileSaving(save: () => Promise<void>): Promise<void> {
    return this.#saving.run(save)
  }

  /**
   * Records that a projection starts after `position`, which is that of its saved state, or -1. Rejects if it would
   * silently lack expired events, unless `partial` is set. Returns the position of a newer saved state that the caller
   * has not seen, if there is one.
   */
  async begin(start: ProjectionStart): Promise<number | undefined> {
    const { key, name, filters, position, partial, seen } = start
    if (this.#info.readOnly) {
      const loss = await this.lossOf(key, position >= 0)
      if (loss !== undefined && !partial) throw loss
      return undefined
    }
    // The recorded position moves back only if the caller has read the saved state and cannot use it.
    const isUnseen = (record: StateRecord | undefined): boolean =>
      (record?.projection?.position ?? -1) > Math.max(position, seen)
    return this.#mutex.run(async () => {
      const loss = await this.lossOf(key, position >= 0)
      const record = await this.records.read(key).catch(() => undefined)
      if (isUnseen(record)) return record?.projection?.position
      if (loss !== undefined && !partial) throw loss
      const usedAt = this.#time.now()
      const change = (known: StateRecord | undefined): StateRecord | undefined => {
        if (isUnseen(known)) return known
        const { hidden, parts } = known?.projection ?? {}
        const isSame = loss === undefined && known?.projection?.position === position
        if (isSame && usedAt - known.usedAt < DAY_MS) return known
        const projection = { filters, position, parts, ...(position >= 0 && hidden && { hidden }) }
        return { name, usedAt, projection }
      }
      const store = () => this.records.update(key, change).then(() => this.#dropErased(key))
      this.#unrecorded.set(key, { ...start, store })
      // The projection may run before its record is stored, because each save and each rule first tries to store it.
      const settled = this.register(key).catch(() => this.#registrar.wake(1000))
      // On a node, the write waits for the journal. An unavailable journal must not block reads, hence the timeout.
      await (this.#info.isNode ? within(RECORD_TIMEOUT_MS, settled, undefined) : settled)
      return undefined
    })
  }

  /** Stores the record of a projection's start, unless it is stored already. */
  register(key: StateKey): Promise<void> {
    return this.#storing.run(key, async () => {
      const start = this.#unrecorded.get(key)
      await start?.store()
      if (this.#unrecorded.get(key) === start) this.#unrecorded.delete(key)
    })
  }

  /** Tries to record every start. Returns the first failure. */
  async #registerAll(): Promise<PromiseRejectedResult | undefined> {
    const tries = [...this.#unrecorded.keys()].map((key) => this.register(key))
    return (await Promise.allSettled(tries)).find((one) => one.status === 'rejected')
  }

  /** Removes the record under a projection's hashed key, which is obsolete once it has started again. */
  async #dropErased(key: StateKey): Promise<void> {
    if ((await this.#erasedRecord(key)) !== undefined) await this.records.remove(hashedKeyOf(key))
  }

  /** Returns the record that remains under a hashed key after a compaction erased terms of a projection's filters. */
  async #erasedRecord(key: StateKey): Promise<StateRecord | undefined> {
    if (this.#session.native.deletionEpoch === 0) return undefined
    return this.records.read(hashedKeyOf(key)).catch(() => undefined)
  }

  /**
   * Removes the projections whose filters contain terms that only deleted events had. A projection is kept if it is
   * running, or if its saved state is the only record of expired events. The names of entities that no longer exist are
   * removed from the remaining records.
   */
  eraseTerms(terms: FilterTerms): Promise<void> {
    return this.#mutex.run(async () => {
      await this.#registerAll()
      for (const [key, record] of [...(await this.records.all())]) {
        const { name, projection } = record
        if (projection === undefined) continue
        const erased = await terms.erased(projection.filters)
        const isNeeded = async () =>
          this.#isRunning(key) ||
          (projection.hidden !== undefined &&
            (await this.#state.get('snapshot', key)) !== undefined)
        if (erased.length > 0 && !(await isNeeded())) {
          await this.records.erase(key, record, widenFilters(projection.filters, erased))
          continue
        }
        terms.keep({ kind: 'projection', name }, erased)
        for (const member of ['hidden', 'missing'] as const)
          await this.#eraseEntity(key, member, projection[member]?.entity ?? '')
      }
    })
  }

  /** Removes the name of an entity that no longer exists from a record, which needs it only for an error message. */
  async #eraseEntity(key: StateKey, member: 'hidden' | 'missing', entity: string): Promise<void> {
    if (entity === '' || (await readVersion(this.#session, entity)) >= 0) return
    await this.records.update(key, (record) => {
      const event = record?.projection?.[member]
      if (record?.projection === undefined || event?.entity !== entity) return record
      return { ...record, projection: { ...record.projection, [member]: { ...event, entity: '' } } }
    })
  }

  /** Removes the states of idle projections where one fold has too many. Rules then keep all events of their facts. */
  removeExcess(needs: Needs): Promise<void> {
    return this.#mutex.run(() =>
      this.records.removeExcess(
        (key) => this.#isRunning(key),
        ({ name, projection }) => projection && needs.ofFilters('query', name, projection.filters),
      ),
    )
  }

  /** Removes the record and the saved state of the stopped projection with this hold name, if there is one. */
  release(hold: string): Promise<boolean> {
    return this.#mutex.run(async () => {
      await this.#registerAll()
      const [key] =
        [...(await this.records.all())].find(
          ([key, { name, projection }]) => projection && holdName(name, key) === hold,
        ) ?? []
      if (key === undefined) return false
      if (this.#isRunning(key))
        throw invalidArgument('name', 'is that of a projection which is running: close it first')
      await this.records.remove(key)
      return true
    })
  }

  /** Whether a value is a leftover part of a replaced state, as when a process ended during a save. */
  async isLeftOver(name: string): Promise<boolean> {
    const key = keyOfPart(name)
    if (key === undefined) return false
    const parts = await this.records.parts(key)
    return parts === undefined || !isPartOf(key, parts, name)
  }

  /**
   * Expires the events that a rule has found, except those that a projection or an encrypted snapshot needs, and those
   * that `spareOthers` then spares. Returns how many expired.
   */
  hide(step: ExpiryStep, spareOthers: () => Promise<void>): Promise<number> {
    return this.#mutex.run(async () => {
      await this.#registerAll()
      const records = await this.records.all()
      await this.#prepare(step, records)
      return this.encryptedSnapshots.spareAndHide(step, async () => {
        await spareOthers()
        // Recorded last, because only now is it known which events are spared.
        for (const [key, record] of [...records]) await this.#recordExpiry(key, record, step)
        return step.expiry.hide(step.isUnannounced === true)
      })
    })
  }

  /** Asks each projection to apply and save the events that are due to expire, and spares those that it still lacks. */
  async #prepare(step: ExpiryStep, records: ReadonlyMap<StateKey, StateRecord>): Promise<void> {
    await Promise.all([...this.#running].map((projection) => projection.ask({ to: 'report' })))
    const spareAll = async (
      key: StateKey,
      filters: readonly CheckedFilter[],
      why: string,
      isCurrent: () => boolean,
    ) => {
      if ((await newestDue(step, filters, { after: -1 })) === undefined) return
      await spare(step, filters, -1)
      const name = key.split('\0')[2] ?? ''
      const reason = `the start of the projection '${name}' ${why}`
      step.report({ name: holdName(name, key), reason, isCurrent })
    }
    // Without a record, nothing would show after a crash that a projection lacks events.
    for (const [key, { filters }] of [...this.#unrecorded])
      await spareAll(key, filters, 'cannot be recorded.', () => this.#unrecorded.has(key))
    for (const projection of this.#running) {
      const { key, filters, hasBegun } = projection
      const isRecorded = key !== undefined && hasBegun && records.get(key)?.projection !== undefined
      // The process that was the writer when this projection started may have ended before storing the record.
      const isKnown =
        key === undefined || this.#unrecorded.has(key) || records.has(hashedKeyOf(key))
      if (hasBegun && !isRecorded && !isKnown) {
        const why = 'was not recorded. Close it, and call project() again.'
        await spareAll(key, filters, why, () => this.#running.has(projection))
      }
      // The next loop handles recorded projections. But a record tracks only one instance, so if several run under the
      // same key, each is checked here.
      if (
        isRecorded &&
        ![...this.#running].some((other) => other !== projection && other.key === key)
      )
        continue
      const lacking = await newestDue(step, filters, { after: hasBegun ? projection.position : -1 })
      if (lacking === undefined) continue
      const outcome = await projection.ask({
        to: isRecorded ? 'reach' : 'keep',
        position: lacking.position,
        isDeadline: step.isDeadline,
      })
      if (outcome.kind === 'done') continue
      await spare(step, filters, hasBegun ? projection.position : -1)
      this.#reportBehind(step, projection, lacking.position)
    }
    const outcomes = new Map<StateKey, RequestOutcome>()
    const lackingIn = async (key: StateKey) => {
      const projection = records.get(key)?.projection
      if (projection === undefined) return undefined
      const after = await this.#savedUpTo(step, key, projection)
      const event = await newestDue(step, projection.filters, { after })
      return event && { filters: projection.filters, after, position: event.position }
    }
    for (const key of [...records.keys()]) {
      const lacking = await lackingIn(key)
      if (lacking !== undefined)
        outcomes.set(key, await this.#catchUpAndSave(step, key, lacking.position))
    }
    // Every record is checked again, because a deletion may have outdated one projection's state while the rule was
    // waiting for another projection.
    for (const [key, record] of [...records]) {
      const lacking = await lackingIn(key)
      if (lacking === undefined) continue
      await spare(step, lacking.filters, lacking.after)
      const outcome = outcomes.get(key)
      if (outcome?.kind === 'failed')
        this.#report(step, key, record, outcome.reason, lacking.position)
      else if (outcome?.kind === 'tryLater' && this.#keepsPuttingOff(key))
        this.#report(step, key, record, 'it does not answer, or is still busy', lacking.position)
    }
  }

  #keepsPuttingOff(key: StateKey): boolean {
    return [...this.#running].some((one) => one.key === key && one.keepsPuttingOff)
  }

  /** Reports a running projection that has not applied the events up to a position. */
  #reportBehind(step: ExpiryStep, projection: RunningProjection, position: number): void {
    const reason =
      'a running projection has not applied them. Its process may be frozen, or it may wait for a bucket or a vault. Resolve that, or close the projection.'
    const isBehind = () => this.#running.has(projection) && projection.position < position
    const isCurrent = async () => {
      if (isBehind()) await within(REPORT_MS, projection.ask({ to: 'report' }), undefined)
      return isBehind()
    }
    step.report({ name: 'running-projection', reason, isCurrent })
  }

  #report(
    step: ExpiryStep,
    key: StateKey,
    record: StateRecord,
    why: string,
    position: number,
  ): void {
    const [name, wasRunning] = [holdName(record.name, key), this.#isRunning(key)]
    const reason = `the projection '${record.name}' has not saved them: ${why.replace(/\.$/, '')}. If it is no longer used, remove its record and its saved state with retention.release('${name}').`
    const isCurrent = async () => {
      const projection = (await this.records.all()).get(key)?.projection
      if (projection === undefined || (!wasRunning && this.#isRunning(key))) return false
      return (await this.#savedUpTo(step, key, projection)) < position
    }
    step.report({ name, reason, isCurrent })
  }

  /** Returns the position up to which a rule can rely on a projection's saved state. */
  async #savedUpTo(
    { isDeadline }: ExpiryStep,
    key: StateKey,
    { position, hidden }: ProjectionRecord,
  ): Promise<number> {
    if (position < 0) return position
    const head = await validHead({ session: this.#session, state: this.#state }, key).catch(
      (error: unknown) => {
        if (hidden === undefined) throw error
      },
    )
    if (head && isProvisional(head) && !isDeadline) return -1
    // A state that includes expired events cannot be rebuilt even if it is outdated, so sparing its remaining events
    // would not help.
    return hidden === undefined ? Math.min(position, head?.version ?? -1) : position
  }

  /** Asks each running instance of a projection in turn to catch up to a position and save, until one succeeds. */
  async #catchUpAndSave(
    { isDeadline }: ExpiryStep,
    key: StateKey,
    position: number,
  ): Promise<RequestOutcome> {
    const error = this.#errors.get(key)
    let outcome = error === undefined ? undefined : failed(error)
    const running = [...this.#running].filter((projection) => projection.key === key)
    for (const projection of running) {
      outcome = await projection.ask({ to: 'keep', position, isDeadline })
      if (outcome.kind === 'done') break
    }
    if (outcome !== undefined) return outcome
    const { usedAt = 0 } = (await this.records.all()).get(key) ?? {}
    // A projection that runs on another node updates its record only once a day.
    const mayRunElsewhere = this.#info.isNode && this.#time.now() - usedAt < 2 * DAY_MS
    return mayRunElsewhere ? TRY_LATER : failed('no process runs it')
  }

  #isRunning(key: StateKey): boolean {
    return [...this.#running].some((projection) => projection.key === key)
  }

  /**
   * Records which of the expiring events are in a projection's saved state (`hidden`), and which are in none
   * (`missing`).
   */
  async #recordExpiry(key: StateKey, record: StateRecord, step: ExpiryStep): Promise<void> {
    const { projection } = record
    if (projection === undefined) return
    const { filters, position } = projection
    const hidden = projection.hidden ?? (await newestDue(step, filters, { asOf: position }))
    const missing = (await newestDue(step, filters, { after: position })) ?? projection.missing
    const usedAt = this.#isRunning(key) ? this.#time.now() : record.usedAt
    const isSame = hidden === projection.hidden && missing === projection.missing
    if (isSame && usedAt - record.usedAt < DAY_MS) return
    await this.records.update(key, (present) => {
      const noted = { ...(hidden && { hidden }), ...(missing && { missing }) }
      return (
        present?.projection && {
          ...present,
          usedAt,
          projection: { ...present.projection, ...noted },
        }
      )
    })
  }

  /** Returns the error for a query's state that cannot be rebuilt, because events that it needs have expired. */
  async lossOf(key: StateKey, hasState: boolean): Promise<TetralogError | undefined> {
    if (!this.#session.native.hasExpired) return undefined
    const record = this.#info.readOnly
      ? await this.records.read(key).catch(() => undefined)
      : (await this.records.all()).get(key)
    const known = record?.projection === undefined ? await this.#erasedRecord(key) : record
    const { hidden, missing } = known?.projection ?? {}
    const event = missing ?? (hasState ? undefined : hidden)
    if (known === undefined || event === undefined) return undefined
    // The record is written before the events expire, and the process may have ended in between.
    const isVisible =
      event.position >= 0 && (await readEvent(this.#session, event.position)) !== undefined
    return isVisible ? undefined : projectionHistoryHidden(known.name, event.entity, event.version)
  }
}

export const projectionRegistry = perStore(
  ({ session, state, info, time }: WriterContext) =>
    new ProjectionRegistry(session, state, info, time),
)

// Read models are kept complete: before a retention rule hides events, each state that project() makes of them has them, and is
// saved if it has a name. A rule spares the events that a state still lacks.

import { modelHistoryHidden, type TetralogError } from '../../base/errors.js'
import { Mutex } from '../../base/loop/mutex.js'
import { type Time, within } from '../../base/loop/time.js'
import { now, wait } from '../../base/platform.js'
import { warn } from '../../base/warnings.js'
import type { StoreInfo } from '../../log/info.js'
import type { CheckedFilter } from '../../log/read/filter.js'
import type { Session } from '../../log/read/session.js'
import { readEvent, readVersion } from '../../log/read/single-events.js'
import { querySpec } from '../../log/read/spec.js'
import { hashedKeyOf, isPartOf, keyOfPart, type StateKey } from '../../log/state/saved-states.js'
import type { StateLog } from '../../log/state/state-log.js'
import type { NativeExpiry, NativeFound } from '../../native/binding.js'
import { type FilterTerms, widenedPast } from '../snapshots/filter-terms.js'
import type { ModelStart } from './calls.js'
import { EncryptedSnapshots } from './encrypted-snapshots.js'
import type { RunningModel } from './running-model.js'
import { DAY_MS, type StateRecord, StateRecords, WAITING_MS } from './state-records.js'

/** A read model that has been idle for less is probably about to start. */
const RESTART_MS = 3_600_000
/** The longest time for which a node leaves its journal, so that its read models get events before a rule hides them. */
const REACHING_MS = 30_000
const PAUSE_MS = 10
const NOTING_MS = 500

export class ReadModels {
  readonly records: StateRecords
  readonly encryptedSnapshots: EncryptedSnapshots
  readonly #session: Session
  readonly #state: StateLog
  readonly #info: StoreInfo
  readonly #time: Time
  readonly #running = new Set<RunningModel>()
  /** Why read models have stopped. */
  readonly #errors = new Map<StateKey, string>()
  readonly #warned = new Set<string>()
  readonly #openedAt: number
  /** Beginnings of read models, and events that are being hidden, one after the other. */
  readonly #mutex = new Mutex()
  readonly #saving = new Mutex()

  constructor(session: Session, state: StateLog, info: StoreInfo, time: Time) {
    this.#session = session
    this.#state = state
    this.#info = info
    this.#time = time
    this.#openedAt = time.now()
    this.records = new StateRecords(session, state, time)
    this.encryptedSnapshots = new EncryptedSnapshots({ session, state })
  }

  /** Adds a read model that runs. Returns a function that takes it out, with what has stopped it. */
  add(model: RunningModel): (error: string | undefined) => void {
    this.#running.add(model)
    return (error) => {
      this.#running.delete(model)
      if (model.key === undefined) return
      if (error === undefined) this.#errors.delete(model.key)
      else this.#errors.set(model.key, error)
    }
  }

  /** Lets all that run pass the deletions so far. */
  async renew(): Promise<void> {
    await Promise.all([...this.#running].map((model) => model.ask({ to: 'renew' })))
  }

  /** Lets all that run have the events so far, because another node's rule is about to hide some. */
  async reachEnd(): Promise<void> {
    const [position, until] = [this.#session.native.newest(), now() + REACHING_MS]
    const reach = async (model: RunningModel): Promise<void> => {
      while (this.#running.has(model) && (await model.ask({ to: 'pass', position })) === '') {
        if (now() >= until) return void (await model.ask({ to: 'lack' }))
        await wait(PAUSE_MS)
      }
    }
    await Promise.all([...this.#running].map(reach))
  }

  /** Saves one state after the other, because a large one has several parts. */
  whileSaving(save: () => Promise<void>): Promise<void> {
    return this.#saving.run(save)
  }

  /**
   * Notes that a read model goes on from its saved state, up to a position, or from the first event: -1. Rejects if that
   * would leave something out without a word, unless the state may be partial.
   */
  async begin(start: ModelStart): Promise<number | undefined> {
    const { key, name, filters, position, partial, seen = Number.POSITIVE_INFINITY } = start
    if (this.#info.readOnly) {
      const loss = await this.lossOf(key, position >= 0)
      if (loss !== undefined && !partial) throw loss
      await this.#warnOfMissing(start)
      return undefined
    }
    // Only a state that the caller has read and cannot use sets the saved position back.
    const isUnseen = (record: StateRecord | undefined): boolean =>
      (record?.model?.position ?? -1) > Math.max(position, seen)
    return this.#mutex.run(async () => {
      const loss = await this.lossOf(key, position >= 0)
      const record = await this.records.read(key).catch(() => undefined)
      if (isUnseen(record)) return record?.model?.position
      if (loss !== undefined && !partial) throw loss
      await this.#warnOfMissing(start)
      const usedAt = this.#time.now()
      const noted = this.records.update(key, (known) => {
        if (isUnseen(known)) return known
        const { hidden, parts } = known?.model ?? {}
        const isSame = loss === undefined && known?.model?.position === position
        if (isSame && usedAt - known.usedAt < DAY_MS) return known
        const model = { filters, position, parts, ...(position >= 0 && hidden && { hidden }) }
        return { name, usedAt, model }
      })
      // Rules spare the events of one that has no record.
      const settled = noted.then(() => this.#dropErased(key)).catch(() => {})
      // Reads do not wait for a journal that is unavailable.
      await (this.#info.isNode ? within(NOTING_MS, settled, undefined) : settled)
      return undefined
    })
  }

  /** A read model that has begun again needs no record under its hashed key. */
  async #dropErased(key: StateKey): Promise<void> {
    if ((await this.#erased(key)) !== undefined) await this.records.remove(hashedKeyOf(key))
  }

  /** Returns the record that is left of a read model whose filters were erased. */
  async #erased(key: StateKey): Promise<StateRecord | undefined> {
    if (this.#session.native.deletionEpoch === 0) return undefined
    return this.records.read(hashedKeyOf(key)).catch(() => undefined)
  }

  /**
   * Removes the read models whose filters have terms that only deleted events had, and the names of gone entities from the records
   * of the others. One that runs, or alone has expired events, keeps its filters.
   */
  eraseTerms(terms: FilterTerms): Promise<void> {
    return this.#mutex.run(async () => {
      for (const [key, record] of [...(await this.records.all())]) {
        const { name, model } = record
        if (model === undefined) continue
        const erased = await terms.erased(model.filters)
        const isNeeded = async () =>
          this.#runs(key) ||
          (model.hidden !== undefined && (await this.#state.get('snapshot', key)) !== undefined)
        if (erased.length > 0 && !(await isNeeded())) {
          await this.records.erase(key, record, widenedPast(model.filters, erased))
          continue
        }
        terms.keep(`the projection '${name}'`, erased)
        for (const member of ['hidden', 'missing'] as const)
          await this.#eraseEntity(key, member, model[member]?.entity ?? '')
      }
    })
  }

  /** The name of an expired event's entity serves only the message of an error. */
  async #eraseEntity(key: StateKey, member: 'hidden' | 'missing', entity: string): Promise<void> {
    if (entity === '' || (await readVersion(this.#session, entity)) >= 0) return
    await this.records.update(key, (record) => {
      const event = record?.model?.[member]
      if (record?.model === undefined || event?.entity !== entity) return record
      return { ...record, model: { ...record.model, [member]: { ...event, entity: '' } } }
    })
  }

  /** Removes the states of read models that were many and do not run. */
  removeExcess(): Promise<void> {
    return this.#mutex.run(() => this.records.removeExcess((key) => this.#runs(key)))
  }

  /** Whether a value is a part of a state that was replaced, which a process has left when it ended. */
  async isLeftOver(name: string): Promise<boolean> {
    const key = keyOfPart(name)
    if (key === undefined) return false
    const parts = await this.records.parts(key)
    return parts === undefined || !isPartOf(key, parts, name)
  }

  /** Hides the events that a rule has found, but for those that a read model or an encrypted snapshot needs. Returns their number. */
  hide(rule: string, expiry: NativeExpiry): Promise<number> {
    return this.#mutex.run(async () => {
      const records = await this.records.all()
      await this.#prepare(rule, expiry, records)
      return this.encryptedSnapshots.spareAndHide(rule, expiry, async () => {
        // Looked up last, because events may have been spared for others.
        for (const [key, record] of [...records]) await this.#noteHidden(key, record, expiry)
        return expiry.hide()
      })
    })
  }

  async #prepare(
    rule: string,
    expiry: NativeExpiry,
    records: ReadonlyMap<StateKey, StateRecord>,
  ): Promise<void> {
    await Promise.all([...this.#running].map((model) => model.ask({ to: 'tell' })))
    for (const model of this.#running) {
      const { key, filters, hasBegun } = model
      // A full disk may have kept one from getting its record.
      const isRecorded = key !== undefined && hasBegun && records.get(key)?.model !== undefined
      // The record says where one of them is. Another one of its name may be behind.
      if (isRecorded && ![...this.#running].some((other) => other !== model && other.key === key))
        continue
      const lacking = await newest(expiry, filters, { after: hasBegun ? model.position : -1 })
      if (lacking === undefined) continue
      const why = await model.ask({ to: isRecorded ? 'reach' : 'keep', position: lacking.position })
      if (why !== undefined) await spare(expiry, filters, hasBegun ? model.position : -1)
    }
    for (const [key, { name, model }] of [...records]) {
      const lacking = model && (await newest(expiry, model.filters, { after: model.position }))
      if (lacking === undefined) continue
      const why = (await this.#bringUp(key, lacking.position)) ?? ''
      const present = records.get(key)
      if (present?.model === undefined || this.#isAbandoned(key, present)) continue
      const { filters, position } = present.model
      if ((await newest(expiry, filters, { after: position })) === undefined) continue
      await spare(expiry, filters, position)
      if (why !== '') this.#warn(rule, name, why)
    }
  }

  /** Lets the state of a read model have everything up to a position. Says why it has not; '' if that will pass. */
  async #bringUp(key: StateKey, position: number): Promise<string | undefined> {
    let why = this.#errors.get(key)
    const running = [...this.#running].filter((model) => model.key === key)
    for (const model of running) {
      why = await model.ask({ to: 'keep', position })
      if (why === undefined) return undefined
    }
    if (why !== undefined) return why
    const { usedAt = 0 } = (await this.records.all()).get(key) ?? {}
    // One that runs on another node says so once a day.
    const quietMs = this.#info.isNode ? 2 * DAY_MS : RESTART_MS
    const isStarting = this.#time.now() - Math.max(usedAt, this.#openedAt) < quietMs
    return isStarting
      ? ''
      : `it does not run. After ${WAITING_MS / DAY_MS} days the rule stops waiting`
  }

  #isAbandoned(key: StateKey, { usedAt }: StateRecord): boolean {
    return !this.#runs(key) && this.#time.now() - usedAt >= WAITING_MS
  }

  #runs(key: StateKey): boolean {
    return [...this.#running].some((model) => model.key === key)
  }

  /** Notes which of the events that are about to be hidden a saved state has, and which ones no state has. */
  async #noteHidden(key: StateKey, record: StateRecord, expiry: NativeExpiry): Promise<void> {
    const { model } = record
    if (model === undefined) return
    const { filters, position } = model
    const hidden = model.hidden ?? (await newest(expiry, filters, { asOf: position }))
    const missing = (await newest(expiry, filters, { after: position })) ?? model.missing
    const usedAt = this.#runs(key) ? this.#time.now() : record.usedAt
    const isSame = hidden === model.hidden && missing === model.missing
    if (isSame && usedAt - record.usedAt < DAY_MS) return
    await this.records.update(key, (present) => {
      const noted = { ...(hidden && { hidden }), ...(missing && { missing }) }
      return present?.model && { ...present, usedAt, model: { ...present.model, ...noted } }
    })
  }

  /** Returns the error for a state over a query that cannot be made again, because rules have hidden events that it had. */
  async lossOf(key: StateKey, hasState: boolean): Promise<TetralogError | undefined> {
    if (!this.#session.native.hasExpired) return undefined
    const record = this.#info.readOnly
      ? await this.records.read(key).catch(() => undefined)
      : (await this.records.all()).get(key)
    const known = record?.model === undefined ? await this.#erased(key) : record
    const { hidden, missing } = known?.model ?? {}
    const event = missing ?? (hasState ? undefined : hidden)
    if (known === undefined || event === undefined) return undefined
    // A process may have ended between the note and the hiding.
    const isThere =
      event.position >= 0 && (await readEvent(this.#session, event.position)) !== undefined
    return isThere ? undefined : modelHistoryHidden(known.name, event.entity, event.version)
  }

  /** Warns if a read model may have had what rules have hidden, and its saved state may not. One that is new never had it. */
  async #warnOfMissing({ key, name, filters, position }: ModelStart): Promise<void> {
    const { native } = this.#session
    if (!native.hasExpired) return
    const whyNoState = () =>
      this.records.read(key).then(
        () => this.#info.readOnly && 'its state is saved only where the store is written',
        (error: TetralogError) => error.code === 'ERR_STATE_LOST' && 'state/ was lost',
      )
    const why =
      (await this.#erased(key)) !== undefined
        ? 'a compaction has removed its state together with the deleted events that its filter names'
        : position < 0 && (await whyNoState())
    if (why === false || !(await native.mayHaveExpired(querySpec(filters, {}, undefined)))) return
    warn(
      'TETRALOG_READ_MODEL_PARTIAL',
      `The read model '${name}' lacks events that retention rules have hidden, because ${why}.`,
    )
  }

  #warn(rule: string, model: string, why: string): void {
    const key = `${rule}\0${model}\0${why}`
    if (this.#warned.has(key)) return
    this.#warned.add(key)
    warn(
      'TETRALOG_RETENTION_WAITS',
      `The retention rule '${rule}' waits with events that the read model '${model}' needs, because ${why.replace(/\.$/, '')}.`,
    )
  }
}

/** Returns the newest event that is about to be hidden and that a read model is about. */
async function newest(
  expiry: NativeExpiry,
  filters: readonly CheckedFilter[],
  window: { readonly after: number } | { readonly asOf: number },
): Promise<NativeFound | undefined> {
  return (await expiry.newest(querySpec(filters, window, undefined))) ?? undefined
}

function spare(
  expiry: NativeExpiry,
  filters: readonly CheckedFilter[],
  after: number,
): Promise<void> {
  return expiry.spare(querySpec(filters, { after }, undefined))
}

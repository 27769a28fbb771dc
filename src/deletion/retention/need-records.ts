// Keeps the records of what folds and conditions need, which folds/needs.ts sends to the writer. A record never times
// out. Its content is in its name, so it still holds if its value is lost to damage.

import type { NewValue } from '../../core/calls/writer.js'
import { invalidArgument, isStateLost } from '../../core/errors/errors.js'
import { parseJson, stringifyJson } from '../../core/loop/platform.js'
import { longWait, Task } from '../../core/loop/task.js'
import type { Time } from '../../core/loop/time.js'
import type { CheckedFilter } from '../../core/read/checked-filter.js'
import { checkStoredFilters } from '../../core/read/filter.js'
import { refuseInvalidFilters } from '../../core/read/query.js'
import type { Session } from '../../core/read/session.js'
import { decodeRecord, encodeRecord } from '../../core/state/records.js'
import type { StateLog } from '../../core/state/state-log.js'
import { oneOf, readFields } from '../../core/validate/options.js'
import { wellFormed } from '../../core/validate/text.js'
import { holdName } from '../../folds/expiry-step.js'
import type { Need } from '../../folds/needs.js'

const NEED = 'need\0'
/** The value that says until when the records may be incomplete. It is stored before the first rule. */
const INCOMPLETE = 'incomplete\0'
/** How long programs get to use their folds, if those may have been used before there were records. */
const WAIT_MS = 7 * 24 * 3_600_000
const RETRY_MS = 1000
/** A need past one of these limits is recorded as a need of everything, so that callers cannot fill the state log. */
const MAX_RECORDS = 2000
const MAX_LENGTH = 16_384
const EVERYTHING: Need = { by: 'query' }

const nameOf = (need: Need): string => `${NEED}${stringifyJson(need)}\0${need.fold ?? ''}`
const needIn = (name: string): Need => parseJson(name.split('\0')[1] as string) as Need

export const filterOf = ({ kind, facts }: Need): CheckedFilter => ({
  ...(kind && { entity: [{ prefix: kind }] }),
  ...(facts && { fact: facts }),
})

/** The name under which `problems()` lists a need, and `release()` removes it. */
export const holdNameOf = (need: Need): string =>
  holdName(need.fold ?? (need.by === 'condition' ? 'condition' : 'fold'), nameOf(need))

export class NeedRecords {
  readonly #session: Session
  readonly #state: StateLog
  readonly #time: Time
  /** The values that are not stored, as on a full disk. They count all the same, and a task keeps trying. */
  readonly #unstored = new Map<string, Uint8Array>()
  #retrying: Task | undefined
  /** The number of records, roughly. It is counted when the first is added. */
  #count: number | undefined

  constructor(session: Session, state: StateLog, time: Time) {
    this.#session = session
    this.#state = state
    this.#time = time
  }

  async add(given: unknown): Promise<void> {
    let name = nameOf(this.#checked(given))
    if (await this.#has(name)) return
    this.#count ??= (await this.#names()).length
    if (this.#count++ >= MAX_RECORDS || name.length > MAX_LENGTH) name = nameOf(EVERYTHING)
    if (!(await this.#has(name))) await this.#store(name, encodeRecord({}))
  }

  /** A record that the engine cannot apply would stop every rule, so a client's need is checked like a filter. */
  #checked(given: unknown): Need {
    const { by, fold, kind, facts } = readFields(given, 'need', ['by', 'fold', 'kind', 'facts'])
    const fact = checkStoredFilters(facts === undefined ? {} : { fact: facts }, 'need')[0]?.fact
    const need = {
      by: oneOf(by, 'need.by', ['stream', 'query', 'condition'] as const),
      fold: fold === undefined ? undefined : wellFormed(fold, 'need.fold'),
      kind: kind === undefined ? undefined : wellFormed(kind, 'need.kind'),
      facts: fact?.toSorted((one, other) => (stringifyJson(one) < stringifyJson(other) ? -1 : 1)),
    }
    if (need.fold?.includes('\0')) throw invalidArgument('need.fold', 'must have no NUL')
    refuseInvalidFilters(this.#session, [filterOf(need)])
    return need
  }

  async list(): Promise<Need[]> {
    return (await this.#names()).map(needIn)
  }

  async has(need: Need): Promise<boolean> {
    return this.#has(nameOf(need)).then((isThere) => isThere || this.#isListed(need))
  }

  /** Removes the need with this hold name through `commit`, and returns whether there was one. */
  async remove(hold: string, commit: (value: NewValue) => Promise<void>): Promise<boolean> {
    const name = (await this.#names()).find((one) => holdNameOf(needIn(one)) === hold)
    if (name === undefined) return false
    await commit({ kind: 'model', name, value: undefined, dependsOn: -1 })
    this.#unstored.delete(name)
    this.#count = undefined
    return true
  }

  /**
   * Returns the time until which folds may lack records, or 0. The first call decides that, and `hasEarlierUse` says
   * whether a release without records has used the store. A lost state log begins the wait again.
   */
  async incompleteUntil(hasEarlierUse: () => Promise<boolean> | boolean): Promise<number> {
    const stored = await this.#get(INCOMPLETE)
    if (stored) return (decodeRecord(stored) as { until: number }).until
    const until = stored === null || (await hasEarlierUse()) ? this.#time.now() + WAIT_MS : 0
    await this.#store(INCOMPLETE, encodeRecord({ until }))
    return until
  }

  async endWait(commit: (value: NewValue) => Promise<void>): Promise<void> {
    const value = encodeRecord({ until: 0 })
    if (this.#isInMemory) this.#unstored.set(INCOMPLETE, value)
    await commit({ kind: 'model', name: INCOMPLETE, value, dependsOn: -1 })
    if (!this.#isInMemory) this.#unstored.delete(INCOMPLETE)
  }

  /** A store in memory ends with its process, so it is spared the threads of a state log. */
  get #isInMemory(): boolean {
    return this.#session.path === undefined
  }

  async #store(name: string, value: Uint8Array): Promise<void> {
    this.#unstored.set(name, value)
    if (this.#isInMemory) return
    await this.#write(name, value).catch(() => this.#retryLater())
  }

  async #write(name: string, value: Uint8Array): Promise<void> {
    await this.#state.set('model', name, value, -1)
    this.#unstored.delete(name)
  }

  #retryLater(): void {
    if (this.#retrying !== undefined) return void this.#retrying.wake(RETRY_MS)
    const task = new Task({
      keeps: 'nothing',
      backoff: [RETRY_MS, 10_000],
      waiting: longWait(
        'The store has not recorded which events its folds need, and will try again:',
      ),
      listedIn: this.#session.health.conditions,
    })
    this.#retrying = task
    void task.run(async () => {
      if (this.#session.closed) task.stop()
      else for (const [name, value] of this.#unstored) await this.#write(name, value)
      return Infinity
    }, RETRY_MS)
  }

  /** Returns null for a value that may be lost. */
  async #get(name: string): Promise<Uint8Array | undefined | null> {
    if (this.#isInMemory || this.#unstored.has(name)) return this.#unstored.get(name)
    try {
      return await this.#state.get('model', name)
    } catch (error) {
      if (isStateLost(error)) return null
      throw error
    }
  }

  async #has(name: string): Promise<boolean> {
    return Boolean(await this.#get(name))
  }

  async #isListed(need: Need): Promise<boolean> {
    return (await this.#names()).includes(nameOf(need))
  }

  async #names(): Promise<string[]> {
    const names = new Set([...this.#unstored.keys()].filter((name) => name !== INCOMPLETE))
    if (this.#isInMemory) return [...names]
    for await (const page of this.#state.find('model', NEED))
      for (const { name } of page) if (isWhole(name)) names.add(name)
    return [...names]
  }
}

/** The name of a lost value may be cut short. */
const isWhole = (name: string): boolean => name.split('\0').length === 3

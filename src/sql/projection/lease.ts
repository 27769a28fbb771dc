// Lets a projection into another database use the ownership and the status of a consumer, without running one.
//
// The lease only keeps several processes from doing the same work. The consumer's record makes the projection known to
// the store: to operators, retention rules, deletions and erasures.

import { SAVE_CONSUMER } from '../../consumers/calls.js'
import { revealed, withoutPlaintext } from '../../consumers/encrypted-errors.js'
import { Ownership, type Run } from '../../consumers/ownership/ownership.js'
import type { ConsumerRequest, OwnerReply } from '../../consumers/ownership/protocol.js'
import type { OwnerProgress } from '../../consumers/progress.js'
import { newOwner } from '../../consumers/run/start.js'
import { ERASED } from '../../consumers/state/erasure.js'
import { encodeConsumer, readRecord } from '../../consumers/state/records.js'
import type { StoreContext } from '../../core/context.js'
import { aborted } from '../../core/loop/abort.js'
import { stringifyJson } from '../../core/loop/platform.js'
import { longWait, Task } from '../../core/loop/task.js'
import { within } from '../../core/loop/time.js'
import type { CheckedFilter } from '../../core/read/checked-filter.js'
import { dataKeys } from '../../personal/hook.js'
import type { TablesRecord, TablesStatus } from './records.js'

/** How long `release()` waits for the last status to be saved. */
const SAVING_MS = 3000
const DROPPED = 'The message was dropped when the projection lost its lease.'

export interface RunnerStatus {
  readonly position: number
  /** The revision and checkpoint at which the tables are known to contain no personal data. */
  readonly plainAt: string | undefined
  readonly tables: TablesStatus
  /** `summary` is set if `error` is encrypted. */
  readonly failure:
    | { readonly error: string; readonly summary?: string | undefined; readonly isOutage: boolean }
    | undefined
}

export interface LeaseHolder {
  readonly filters: readonly CheckedFilter[]
  /** Describes what the projection has been waiting for, unless that is the retry after a failure of its database. */
  problem(): string | undefined
  status(): RunnerStatus
  /** Receives the `plainAt` of the previous owner. */
  inherit(plainAt: string | undefined): void
  /** Replaces the message of the newest failure, and of the attempt that is under way. */
  replaceMessage(substitute: string): void
  /** Called when the store waits for the tables to follow a deletion or an erasure. */
  hurry(): void
  /** Called when the lease has been gained or lost. */
  onChange(): void
}

export class ProjectionLease {
  readonly name: string
  /** Resolves when the writer has granted the lease or put this process on standby. */
  readonly answered: Promise<void>
  /** Set if the request for the lease has failed, so that it will never be granted. */
  lost: { readonly error: unknown } | undefined
  /** The number of events that expired before they were applied. */
  missed = 0
  /** Whether the store has a record of the projection. Until then, no deletion or erasure would know of its rows. */
  isRecorded = false
  readonly #context: StoreContext
  readonly #holder: LeaseHolder
  readonly #owner = newOwner()
  readonly #ownership: Ownership<Run>
  /** Reports failed saves. The next report repeats them. */
  readonly #task: Task
  #saving: Promise<void> | undefined
  #saved = ''

  constructor(context: StoreContext, name: string, holder: LeaseHolder) {
    this.name = name
    this.#context = context
    this.#holder = holder
    const text = `The projection '${name}' cannot save its status, and keeps trying.`
    this.#task = new Task({ backoff: [0, 0], waiting: longWait(text) })
    this.#ownership = new Ownership({
      ...{ context, name, owner: this.#owner },
      prepare: (lost) => this.#prepare(lost),
      onChange: (left) => {
        // A compaction may have taken the lease, because the message quotes a deleted event.
        if (left !== undefined) holder.replaceMessage(DROPPED)
        holder.onChange()
      },
    })
    const onLost = (error: unknown): void => {
      this.lost = { error }
    }
    this.#ownership.ended.catch(onLost)
    this.answered = this.#ownership.begun.catch(onLost)
  }

  get isHeld(): boolean {
    return this.#ownership.isRunning
  }

  /**
   * Saves the status in the background, if it has changed. Other nodes see only the saved status, and so does everyone
   * once the projection has stopped.
   */
  report(): void {
    if (this.#saving === undefined) void this.#save()
  }

  release(): Promise<void> {
    return this.#ownership.close()
  }

  /**
   * Prepares the consumer's `Run` for this lease. The runner applies the events, so the `Run` only answers the writer's
   * requests and saves the last status.
   */
  async #prepare(lost: AbortSignal): Promise<() => Run> {
    const record = await readRecord(this.#context.state, this.name).catch(() => undefined)
    this.missed = record?.missed ?? 0
    this.isRecorded = record !== undefined
    this.#holder.inherit(record?.plainAt)
    this.#saved = ''
    this.#task.succeeded()
    await this.#save('first')
    const ending = new AbortController()
    const stopped = aborted(ending.signal).then(() =>
      lost.aborted ? undefined : within(SAVING_MS, this.#save('last'), undefined),
    )
    const end = (): Promise<void> => {
      ending.abort()
      return stopped
    }
    const problem = () => this.#task.status ?? this.#holder.problem()
    return () => ({ stopped, end, problem, answer: (request) => this.#answer(request) })
  }

  async #answer({ to, given }: ConsumerRequest): Promise<OwnerReply> {
    if (to === 'upTo' || to === 'readPause' || !this.isHeld) return undefined
    if (to === 'progress') return { value: this.#progress() }
    if (to === 'reveal')
      return { value: await revealed(dataKeys(this.#context.session), given as string[]) }
    if (to === 'passDeleted') this.#holder.replaceMessage(ERASED)
    if (to === 'saved') this.#holder.hurry()
    await this.#save()
    // Nothing is ever parked, so there is nothing to retry or skip.
    return { value: 0 }
  }

  #progress(): OwnerProgress {
    const { position, failure } = this.#holder.status()
    return {
      position,
      done: position,
      missed: { events: this.missed, upTo: position },
      unfinished: failure === undefined ? 0 : 1,
      parked: 0,
      error: failure?.error,
      errorSummary: failure?.summary,
      paused: failure?.isOutage === true,
    }
  }

  #record(isLast: boolean): TablesRecord {
    const { position, unfinished, error, errorSummary } = this.#progress()
    const { session } = this.#context
    const saved =
      error && (dataKeys(session) ? error : withoutPlaintext(session, this.#holder.filters, error))
    const newest =
      saved === undefined ? undefined : { key: '', error: saved, errorSummary, failedAt: 0 }
    const { plainAt, tables } = this.#holder.status()
    return {
      isExternal: true,
      plainAt,
      tables,
      after: position,
      filters: this.#holder.filters,
      order: 'log',
      since: this.name,
      missed: this.missed,
      owner: this.#context.access.mode !== 'embedded' && !isLast ? this.#owner : undefined,
      waiting: { unfinished, parked: 0, first: undefined, newest, successes: 0, index: undefined },
    }
  }

  #save(which?: 'first' | 'last'): Promise<void> {
    const save = async (): Promise<void> => {
      const record = this.#record(which === 'last')
      const text = stringifyJson(record)
      if (text === this.#saved) return this.#task.succeeded()
      if (!(this.isHeld || which)) return
      const { name } = this
      const { holding } = this.#owner
      const saved = { name, holding, record: encodeConsumer(record), dependsOn: -1 }
      await this.#context.writer.call(SAVE_CONSUMER, saved)
      this.#saved = text
      this.isRecorded = true
      this.#task.succeeded()
    }
    const saving = Promise.resolve(this.#saving)
      .then(save)
      .catch((error: unknown) => void this.#task.failed(error))
      .finally(() => {
        if (this.#saving === saving) this.#saving = undefined
      })
    this.#saving = saving
    return saving
  }
}

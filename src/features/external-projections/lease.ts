// Lets a projection into another database use the ownership and the status of a consumer, without running one.
//
// Correctness depends on neither. The lease only keeps several processes from doing the same work, and the consumer's
// record only informs operators, so losing either does no harm.
import { within } from '../../base/loop/time.js'
import { stringifyJson } from '../../base/platform.js'
import type { StoreContext } from '../../log/context.js'
import type { CheckedFilter } from '../../log/read/filter.js'
import { HOLD_CONSUMER, SAVE_CONSUMER } from '../consumers/calls.js'
import type { OwnerReply, OwnerRequest } from '../consumers/ownership/owners.js'
import { confirmRelease } from '../consumers/ownership/release.js'
import type { Progress } from '../consumers/progress.js'
import { newOwner } from '../consumers/run/start.js'
import { ERASED } from '../consumers/state/erasure.js'
import { type ConsumerRecord, encodeConsumer, readRecord } from '../consumers/state/records.js'

/** How long `release()` waits for the last status to be saved. */
const SAVING_MS = 3000

export interface Status {
  readonly position: number
  readonly failure: { error: string; readonly isOutage: boolean } | undefined
}

export interface LeaseHolder {
  readonly filters: readonly CheckedFilter[]
  status(): Status
  /** Called when the lease has been gained or lost. */
  onChange(): void
}

export class ProjectionLease {
  readonly name: string
  /** Resolves when the writer has granted the lease or put this process on standby. */
  readonly answered: Promise<void>
  isHeld = false
  /** Set if the request for the lease has failed, so that it will never be granted. */
  lost: { readonly error: unknown } | undefined
  /** The number of events that expired before they were applied. */
  missed = 0
  readonly #context: StoreContext
  readonly #holder: LeaseHolder
  readonly #owner = newOwner()
  readonly #release = new AbortController()
  #saving: Promise<void> | undefined
  #saved = ''

  constructor(context: StoreContext, name: string, holder: LeaseHolder) {
    this.name = name
    this.#context = context
    this.#holder = holder
    this.answered = new Promise((resolve) => {
      const ask = (request: OwnerRequest) => this.#answer(request).finally(resolve)
      context.writer
        .call(HOLD_CONSUMER, { name, holder: this.#owner }, { signal: this.#release.signal, ask })
        .catch((error: unknown) => {
          this.lost = { error }
          this.#setHeld(false)
        })
        .finally(resolve)
    })
  }

  /**
   * Saves the status in the background, if it has changed. Other nodes see only the saved status, and so does everyone
   * once the projection has stopped.
   */
  report(): void {
    if (this.#saving === undefined) void this.#save()
  }

  async release(): Promise<void> {
    const wasHeld = this.isHeld
    await within(SAVING_MS, this.#save(true), undefined)
    this.#release.abort()
    this.isHeld = false
    if (wasHeld) await confirmRelease(this.#context)
  }

  #setHeld(isHeld: boolean): void {
    this.isHeld = isHeld && !this.#release.signal.aborted
    this.#saved = ''
    this.#holder.onChange()
  }

  /** Handles a request from the writer, in place of the consumer that would normally do so. */
  async #answer(request: OwnerRequest): Promise<OwnerReply> {
    const { to } = request
    if (to === 'run') {
      const record = await readRecord(this.#context.state, this.name).catch(() => undefined)
      this.missed = record?.missed ?? 0
    }
    if (to === 'run' || to === 'standBy') this.#setHeld(to === 'run')
    if (!this.isHeld || to === 'upTo') return undefined
    if (to === 'progress') return { value: this.#progress() }
    const { failure } = this.#holder.status()
    // A compaction sends this request, because the message may quote a deleted event. The next failure sets a new
    // message.
    if (to === 'passDeleted' && failure !== undefined) failure.error = ERASED
    await this.#save()
    // Nothing is ever parked, so there is nothing to retry or skip.
    return { value: 0 }
  }

  #progress(): Progress {
    const { position, failure } = this.#holder.status()
    return {
      position,
      done: position,
      missed: { events: this.missed, upTo: position },
      unfinished: failure === undefined ? 0 : 1,
      parked: 0,
      error: failure?.error,
      paused: failure?.isOutage === true,
    }
  }

  #record(isLast: boolean): ConsumerRecord {
    const { position, unfinished, error } = this.#progress()
    const newest = error === undefined ? undefined : { key: '', error, failedAt: 0 }
    return {
      isExternal: true,
      after: position,
      filters: this.#holder.filters,
      order: 'log',
      since: this.name,
      missed: this.missed,
      holder: this.#context.writer.isOverRpc && !isLast ? this.#owner : undefined,
      waiting: { unfinished, parked: 0, first: undefined, newest, successes: 0, index: undefined },
    }
  }

  #save(isLast = false): Promise<void> {
    const save = async (): Promise<void> => {
      const record = this.#record(isLast)
      const text = stringifyJson(record)
      if (!this.isHeld || text === this.#saved) return
      const { name } = this
      const { holding } = this.#owner
      const saved = { name, holding, record: encodeConsumer(record), restsOn: -1 }
      await this.#context.writer.call(SAVE_CONSUMER, saved)
      this.#saved = text
    }
    const saving = Promise.resolve(this.#saving)
      .then(save)
      // The next report tries again.
      .catch(() => {})
      .finally(() => {
        if (this.#saving === saving) this.#saving = undefined
      })
    this.#saving = saving
    return saving
  }
}

// Tracks the workers that are attached to a pull consumer, and their health.
//
// A worker that cannot reach a downstream service fails quickly, so it is always free. It would get most of the events,
// and use up their attempts. Therefore, as long as other workers do better, its failures do not count as attempts, and
// it gets only one event at a time, at growing intervals.
import type { WorkerInfo } from '../../types/index.js'
import type { LeasingRecord } from '../state/records.js'
import type { WorkerIdentity } from './calls.js'

/** A worker with no lease and no open request stays attached for this long, because it may be between two requests. */
const GAP_MS = 2000
/** The longest backoff. A worker backs off only if another one has succeeded within this time. */
const MAX_BACKOFF_MS = 5000
/** After this many consecutive failures, the worker is suspected rather than the events. */
const FAILURES_IN_A_ROW = 2

export class AttachedWorker {
  readonly id: string
  /**
   * False for a caller of `receive()`. Its health is tracked too, but it does not fix the consumer's definition, and
   * its leases are not saved.
   */
  isDistributed = true
  host = ''
  pid = 0
  seenAt = -Infinity
  /** The number of its leases and open requests. */
  busy = 0
  failures = 0
  failingSince = 0
  failedAt = 0
  succeededAt = -Infinity

  constructor(id: string) {
    this.id = id
  }

  get isFailing(): boolean {
    return this.failures >= FAILURES_IN_A_ROW
  }
}

export class Workers {
  readonly #now: () => number
  readonly #byId = new Map<string, AttachedWorker>()

  /** The previous run's workers start out attached, which leaves them `GAP_MS` to reconnect. */
  constructor(now: () => number, earlier: LeasingRecord | undefined) {
    this.#now = now
    for (const [id, info] of earlier?.workers ?? []) this.see({ ...info, id })
  }

  /** Records that a worker is alive, and attaches it if it is new. */
  see({
    id,
    host,
    pid,
  }: { id: string } & Partial<Pick<WorkerIdentity, 'host' | 'pid'>>): AttachedWorker {
    const worker = this.#byId.get(id) ?? new AttachedWorker(id)
    this.#byId.set(id, worker)
    worker.host = host ?? worker.host
    worker.pid = pid ?? worker.pid
    worker.seenAt = this.#now()
    return worker
  }

  seeCaller(name: string): AttachedWorker {
    return Object.assign(this.see({ id: `caller ${name}` }), { isDistributed: false })
  }

  remove(id: string): void {
    this.#byId.delete(id)
  }

  get attached(): AttachedWorker[] {
    const since = this.#now() - GAP_MS
    for (const { id, busy, seenAt } of this.#byId.values())
      if (busy === 0 && seenAt < since) this.remove(id)
    return [...this.#byId.values()]
  }

  get infos(): (readonly [id: string, info: WorkerInfo])[] {
    return this.attached
      .filter(({ isDistributed }) => isDistributed)
      .map(({ id, host, pid, isFailing }) => [id, { host, pid, failing: isFailing }])
  }

  succeeded(worker: AttachedWorker): void {
    worker.failures = 0
    worker.succeededAt = this.#now()
  }

  /** Records a failure. Returns true if the worker is to blame rather than the event. */
  failed(worker: AttachedWorker): boolean {
    worker.failedAt = this.#now()
    if (worker.failures++ === 0) worker.failingSince = worker.failedAt
    return worker.isFailing && this.attached.some((other) => other.failures === 0)
  }

  /** Returns the time until which a failing worker gets no events, or undefined if it is served normally. */
  backsOffUntil(worker: AttachedWorker): number | undefined {
    if (!worker.isFailing) return undefined
    const { failingSince, failedAt } = worker
    const since = Math.max(failingSince, this.#now() - MAX_BACKOFF_MS)
    if (!this.attached.some((other) => !other.isFailing && other.succeededAt >= since))
      return undefined
    return failedAt + Math.min(failedAt - failingSince + 1, MAX_BACKOFF_MS)
  }
}

// The workers that are attached to a pull consumer, and their health.
//
// A worker that cannot reach a service fails fast, so it is always free, and would get most events and use up their attempts.
// While other workers do better, its failures do not count, and it gets one event at a time, at growing intervals.
import type { WorkerInfo } from '../../../types/index.js'
import type { LeasingRecord } from '../state/records.js'

/** A worker without a lease or a waiting call may be between two calls for this long. */
const GAP_MS = 2000
/** The longest backoff. It applies only while another worker has succeeded within this time. */
const MAX_BACKOFF_MS = 5000
/** After this many failures in a row, the worker is suspected instead of the events. */
const FAILURES_IN_A_ROW = 2

export class AttachedWorker {
  readonly id: string
  /** False for a caller of `receive()`. Its health is judged too, but it has no say in the definition, and its leases are not saved. */
  isDistributed = true
  host = ''
  pid = 0
  seenAt = -Infinity
  /** Its leases, and its calls that wait for events. */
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

  /** The workers of the last run get a moment to come back. */
  constructor(now: () => number, earlier: LeasingRecord | undefined) {
    this.#now = now
    for (const [id, info] of earlier?.workers ?? []) this.see({ ...info, id })
  }

  /** Notes a sign of life. Workers of earlier releases do not say where they run. */
  see({
    id,
    host,
    pid,
  }: {
    id: string
    host?: string | undefined
    pid?: number | undefined
  }): AttachedWorker {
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

  /** Returns whether the worker is to blame for the failure. */
  failed(worker: AttachedWorker): boolean {
    worker.failedAt = this.#now()
    if (worker.failures++ === 0) worker.failingSince = worker.failedAt
    return worker.isFailing && this.attached.some((other) => other.failures === 0)
  }

  /** Returns the time until which a worker gets nothing, or undefined if it is served as usual. */
  backsOffUntil(worker: AttachedWorker): number | undefined {
    if (!worker.isFailing) return undefined
    const { failingSince, failedAt } = worker
    const since = Math.max(failingSince, this.#now() - MAX_BACKOFF_MS)
    if (!this.attached.some((other) => !other.isFailing && other.succeededAt >= since))
      return undefined
    return failedAt + Math.min(failedAt - failingSince + 1, MAX_BACKOFF_MS)
  }
}

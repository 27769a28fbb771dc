// Cluster membership: each node reports itself in a value of the state log.

import { hostname } from 'node:os'
import { dateNow, now } from '../base/platform.js'
import { warn } from '../base/warnings.js'
import { decodeRecord, encodeRecord } from '../log/state/records.js'
import type { StateLog } from '../log/state/state-log.js'
import type { NodeInfo } from '../types/index.js'
import type { AppliedIndex } from './chain.js'
import { ITEM_FORMAT, randomId } from './items.js'

export const REPORTS = 'report/'
/** A node that has been silent for this long loses its leases, and later counts as unavailable. */
const GONE_MS = 10_000
export const AWAY_MS = 30_000
/** A clock that differs from those of the others by more is wrong. */
const SKEW_MS = 10_000

export interface Report {
  /** Differs each time that the node is opened. */
  readonly run: string
  readonly host: string
  readonly url?: string | undefined
  /** The last item that is on its disk for good, and the id of the journal with that item. */
  readonly item: number
  readonly journal: string
  readonly at: number
  /** The newest format of items that it reads. */
  readonly format: number
  /** Whether it reads tombstones that redact tags. */
  readonly redactsTags?: true
  readonly isClosed?: true | undefined
}

interface Known {
  readonly report: Report
  /** When it came here, by this machine's monotonic clock. */
  seenAt: number
  /** Milliseconds by which that node's clock is ahead of this one. Known if the report came without delay. */
  readonly aheadMs: number | undefined
}

export class Members {
  readonly id: string
  readonly run = randomId()
  readonly #state: StateLog
  readonly #url: string | undefined
  readonly #known = new Map<string, Known>()
  #hasWarned = false

  constructor(state: StateLog, id: string, url: string | undefined) {
    this.#state = state
    this.id = id
    this.#url = url
  }

  async load(): Promise<void> {
    for await (const page of this.#state.list('node', REPORTS)) {
      for (const { name, value } of page) this.#note(name, value, false)
    }
  }

  /** Reads a report that has changed. It `isFresh` if this node had the items before it a moment ago. */
  async changed(name: string, isFresh: boolean): Promise<void> {
    this.#note(name, await this.#state.get('node', name), isFresh)
    if (this.#hasWarned || !this.isClockOff) return
    this.#hasWarned = true
    warn(
      'TETRALOG_CLOCK_OFF',
      `The clock of this machine is more than ${SKEW_MS / 1000} seconds off those of the other nodes: set it. Until then this node applies no retention rules.`,
    )
  }

  #note(name: string, value: Uint8Array | undefined, isFresh: boolean): void {
    const id = name.slice(REPORTS.length)
    if (value === undefined) {
      this.#known.delete(id)
      return
    }
    const report = decodeRecord(value) as Report
    const aheadMs = isFresh ? report.at - dateNow() : this.#known.get(id)?.aheadMs
    this.#known.set(id, { report, seenAt: now(), aheadMs })
  }

  report(
    { journal, n: item }: Pick<AppliedIndex, 'journal' | 'n'>,
    isClosed?: true,
  ): Promise<void> {
    const own = { run: this.run, host: hostname(), url: this.#url, format: ITEM_FORMAT }
    const report: Report = { ...own, redactsTags: true, item, journal, at: dateNow(), isClosed }
    return this.#state.set('node', REPORTS + this.id, encodeRecord(report), -1)
  }

  /** Whether the others know of this run. */
  get hasReported(): boolean {
    return this.#known.get(this.id)?.report.run === this.run
  }

  get reports(): ReadonlyMap<string, Report> {
    return new Map([...this.#known].map(([id, { report }]) => [id, report]))
  }

  urlOf(id: string): string | undefined {
    const report = this.#known.get(id)?.report
    return report?.isClosed ? undefined : report?.url
  }

  /** Whether a run of a node has ended, or was silent for long when this node last had all items. */
  isGone(id: string, run: string, currentAt: number): boolean {
    const known = this.#known.get(id)
    return (
      known?.report.run !== run ||
      known.report.isClosed === true ||
      currentAt - known.seenAt >= GONE_MS
    )
  }

  /** Counts silence from now on, because the others may not have reached the journal either. */
  forgive(): void {
    for (const known of this.#known.values()) known.seenAt = now()
  }

  #isAway({ report, aheadMs = 0 }: Known): boolean {
    return report.isClosed === true || dateNow() + aheadMs - report.at >= AWAY_MS
  }

  /** Whether the clocks of most other nodes that run are far from this one. */
  get isClockOff(): boolean {
    const others = [...this.#known].filter(
      ([id, known]) =>
        id !== this.id && known.aheadMs !== undefined && now() - known.seenAt < AWAY_MS,
    )
    return (
      2 * others.filter(([, { aheadMs = 0 }]) => Math.abs(aheadMs) > SKEW_MS).length > others.length
    )
  }

  /**
   * Whether the last reports of all other nodes that may run are far from this clock, and none has come since the store was
   * opened. Those nodes are dead or this clock is wrong: their next reports, or their silence, will show which.
   */
  get isClockInDoubt(): boolean {
    const others = [...this.#known].filter(
      ([id, { report, seenAt }]) => id !== this.id && !report.isClosed && now() - seenAt < AWAY_MS,
    )
    const isFar = ({ report, aheadMs }: Known): boolean =>
      aheadMs === undefined && Math.abs(dateNow() - report.at) >= AWAY_MS
    return others.length > 0 && others.every(([, known]) => isFar(known))
  }

  /** The time by which timers are due. A node whose clock is wrong goes by the median of all clocks, so that no timer fires early. */
  get trustedTime(): number {
    const others = [...this.#known].filter(
      ([id, { seenAt }]) => id !== this.id && now() - seenAt < AWAY_MS,
    )
    if (this.isClockInDoubt)
      return Math.min(dateNow(), Math.max(...others.map(([, { report }]) => report.at)))
    if (!this.isClockOff) return dateNow()
    const offsets = [0, ...others.flatMap(([, { aheadMs }]) => aheadMs ?? [])].sort((a, b) => a - b)
    return dateNow() + (offsets[(offsets.length - 1) >> 1] as number)
  }

  list(): NodeInfo[] {
    const nodes = [...this.#known].map(([id, known]) => {
      const { host, url, item, at } = known.report
      return { id, host, url, item, reportedAt: at, away: this.#isAway(known) }
    })
    return nodes.sort((one, other) => (one.id < other.id ? -1 : 1))
  }
}

// Metrics of a server and its store, in the Prometheus text format.

import { memoryUsage } from 'node:process'
import { printableInQuotes } from '../../core/errors/printable.js'
import { MEMORY_LEVELS, type MemoryBudget } from '../../remote/rpc/memory-budget.js'
import type { Store } from '../../store.js'
import type { BucketStats, ClusterStats, ConsumerInfo, Problem } from '../../types/index.js'
import type { Load } from '../core/admission.js'
import { BUCKET_PROBLEMS, NODE_PROBLEMS } from '../core/readiness.js'

export const METRICS_TYPE = 'text/plain; version=0.0.4; charset=utf-8'

const BUCKET_SECONDS = [
  0.001,
  0.0025,
  0.005,
  0.01,
  0.025,
  0.05,
  0.1,
  0.25,
  0.5,
  1,
  2.5,
  10,
  Infinity,
]
const REFUSALS = [
  'connections',
  'requests',
  'streams',
  'anonymous',
  'body',
  'bodies',
  'slow_sender',
  'slow_reader',
] as const

type Sample = readonly [rest: string, value: number]

export class Metrics {
  /** Events that came by POST. */
  appended = 0
  readonly #load: Load
  readonly #memory: MemoryBudget
  readonly #connections: () => number
  readonly #answers = new Map<string, number>()
  readonly #times = new Map<string, { seconds: number; readonly counts: number[] }>()
  readonly #refusals = new Map(REFUSALS.map((limit) => [limit, 0]))

  constructor(load: Load, memory: MemoryBudget, connections: () => number) {
    this.#memory = memory
    this.#load = load
    this.#connections = connections
  }

  /** Records a finished request. `route` comes from the route table, never from the client. `ms` is undefined for streams. */
  answered(route: string, status: number, ms: number | undefined): void {
    const labels = `{route="${route}",status="${status}"}`
    this.#answers.set(labels, (this.#answers.get(labels) ?? 0) + 1)
    if (ms === undefined) return
    const times = this.#times.get(route) ?? { seconds: 0, counts: BUCKET_SECONDS.map(() => 0) }
    this.#times.set(route, times)
    times.seconds += ms / 1000
    for (const [at, bound] of BUCKET_SECONDS.entries()) {
      if (ms / 1000 <= bound) (times.counts[at] as number)++
    }
  }

  refused(limit: (typeof REFUSALS)[number]): void {
    this.#refusals.set(limit, (this.#refusals.get(limit) ?? 0) + 1)
  }

  async text(store: Store, listProblems: () => Promise<Problem[]>): Promise<string> {
    const [stats, consumers, problems] = await Promise.all([
      store.stats(),
      store.consumers.list().toArray(),
      listProblems(),
    ])
    const labels = consumers.map(({ name }) => `{consumer="${printableInQuotes(name)}"}`)
    const ofConsumers = (
      read: (consumer: ConsumerInfo) => number | boolean | undefined,
    ): Sample[] =>
      consumers.flatMap((consumer, index): Sample[] => {
        const value = read(consumer)
        return value === undefined ? [] : [[labels[index] as string, Number(value)]]
      })
    const refusals = [...this.#refusals].map(([limit, n]): Sample => [`{limit="${limit}"}`, n])
    return [
      ...ofProblems(problems),
      gauge('events', 'Events in the store.', stats.events),
      gauge('entities', 'Entities in the store.', stats.entities),
      gauge('head_position', 'Position of the newest event.', stats.head),
      gauge('synced_position', 'Newest position that is on the device.', stats.syncedPosition),
      gauge('size_bytes', 'Size of the store.', stats.bytes),
      gauge('disk_bytes', 'Size of the log on disk, after compression.', stats.diskBytes),
      gauge(
        'cold_bytes',
        'Size of the segments that are only in the bucket, before compression.',
        stats.coldBytes,
      ),
      gauge('segments', 'Segments of the log.', stats.segments),
      gauge('pending_appends', 'Appends that wait for the writer.', stats.pendingAppends),
      gauge('pending_bytes', 'Size of the appends that wait.', stats.pendingBytes),
      gauge('read_only', '1 if the store refuses appends.', Number(store.readOnly)),
      gauge('damaged_places', 'Damaged locations that were found.', store.damage.length),
      ...(stats.bucket === undefined ? [] : ofBucket(stats.bucket)),
      ...(stats.cluster === undefined ? [] : ofNode(stats.cluster)),
      gauge(
        'consumer_lag',
        'Positions that a consumer is behind, plus its timers that are due.',
        ofConsumers((one) => one.lag),
      ),
      gauge(
        'consumer_unfinished',
        'Keys that are running or wait for a retry.',
        ofConsumers((one) => one.unfinished),
      ),
      gauge(
        'consumer_parked',
        'Keys that a consumer has parked.',
        ofConsumers((one) => one.parked),
      ),
      gauge(
        'consumer_running',
        '1 if a consumer runs.',
        ofConsumers((one) => one.running),
      ),
      gauge(
        'consumer_problem',
        '1 if a consumer reports a problem.',
        ofConsumers((one) => one.problem !== undefined),
      ),
      gauge(
        'consumer_paused',
        '1 if nothing succeeds in a consumer, or an operator has paused it.',
        ofConsumers((one) => one.paused),
      ),
      gauge(
        'consumer_workers',
        'Workers that are attached to a consumer.',
        ofConsumers((one) => one.pull && one.workers.length),
      ),
      gauge(
        'consumer_scheduled',
        'Timers that a consumer has not delivered.',
        ofConsumers((one) => one.due && one.scheduled),
      ),
      gauge(
        'consumer_next_due_timestamp_seconds',
        "Due time of a consumer's next timer.",
        ofConsumers((one) => one.nextDueAt && +one.nextDueAt / 1000),
      ),
      gauge('connections', 'Open connections.', this.#connections()),
      gauge('requests_under_way', 'Requests in progress, without streams.', this.#load.requests),
      gauge('streams', 'Open event streams, RPC connections and gRPC calls.', this.#load.streams),
      gauge(
        'reserved_memory_bytes',
        'Memory that large calls and responses hold.',
        this.#memory.used,
      ),
      gauge(
        'memory_level',
        '1 for how much of the memory for large calls and responses is in use.',
        MEMORY_LEVELS.map((level) => [`{level="${level}"}`, Number(level === this.#memory.level)]),
      ),
      gauge('resident_memory_bytes', 'Memory of the process.', memoryUsage.rss()),
      family('counter', 'refusals_total', 'Calls that a limit has refused or cut.', refusals),
      family('counter', 'http_appended_events_total', 'Events that came by POST.', this.appended),
      family('counter', 'http_requests_total', 'Requests that have ended.', [...this.#answers]),
      family('histogram', 'http_request_duration_seconds', 'Request durations.', this.#buckets()),
    ].join('')
  }

  #buckets(): Sample[] {
    return [...this.#times].flatMap(([route, { seconds, counts }]): Sample[] => [
      ...counts.map((count, at): Sample => {
        const bound = String(BUCKET_SECONDS[at]).replace('Infinity', '+Inf')
        return [`_bucket{route="${route}",le="${bound}"}`, count]
      }),
      [`_sum{route="${route}"}`, seconds],
      [`_count{route="${route}"}`, counts.at(-1) as number],
    ])
  }
}

function ofProblems(problems: readonly Problem[]): string[] {
  const counts = new Map<string, number>()
  for (const { code, name = '' } of problems) {
    const labels = `{code="${code}",name="${printableInQuotes(name)}"}`
    counts.set(labels, (counts.get(labels) ?? 0) + 1)
  }
  return [
    gauge('problems', 'Entries in the list of GET /problems.', problems.length),
    gauge('problem', 'Entries in that list, by code and name.', [...counts]),
  ]
}

function ofBucket({ position, lagMs, problem }: BucketStats): string[] {
  const problems = BUCKET_PROBLEMS.map(
    (reason): Sample => [`{reason="${reason}"}`, Number(reason === problem?.reason)],
  )
  return [
    gauge('bucket_position', 'Newest event in the bucket.', position),
    gauge(
      'bucket_lag_seconds',
      'Time for which writes have waited for their upload.',
      lagMs / 1000,
    ),
    gauge('bucket_problem', '1 for what keeps the store from using its bucket.', problems),
  ]
}

function ofNode({ node, item, lag, lagMs, writer, nodes, problem }: ClusterStats): string[] {
  const away = nodes.filter((one) => one.away).length
  const problems = NODE_PROBLEMS.map(
    (reason): Sample => [`{reason="${reason}"}`, Number(reason === problem?.reason)],
  )
  return [
    gauge('node_item', 'Last journal entry that the node has applied.', item),
    gauge('node_lag_items', 'Journal entries that the node has yet to apply.', lag),
    gauge('node_lag_seconds', 'Time since the node was last up to date.', lagMs / 1000),
    gauge('node_is_writer', '1 if the node wrote the newest events.', Number(writer === node)),
    gauge('node_problem', '1 for what keeps the node from writing.', problems),
    gauge('nodes', 'Nodes of the cluster, with this one.', [
      ['{state="up"}', nodes.length - away],
      ['{state="away"}', away],
    ]),
  ]
}

function gauge(name: string, help: string, samples: number | Sample[]): string {
  return family('gauge', name, help, samples)
}

function family(type: string, short: string, help: string, samples: number | Sample[]): string {
  const name = `tetralog_${short}`
  const all = typeof samples === 'number' ? [['', samples]] : samples
  const lines = all.map(([rest, value]) => `${name}${rest} ${value}\n`)
  return `# HELP ${name} ${help}\n# TYPE ${name} ${type}\n${lines.join('')}`
}

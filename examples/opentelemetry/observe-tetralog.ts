// Turns what Tetralog does into spans and metrics of OpenTelemetry, by its semantic conventions for databases and
// messaging. Call observeTetralog() when the SDK is set up, as by NodeSDK or by a provider of yours.
import { subscribe, tracingChannel, unsubscribe } from 'node:diagnostics_channel'
import {
  type Attributes,
  type Histogram,
  metrics,
  type Span,
  SpanKind,
  SpanStatusCode,
  trace,
} from '@opentelemetry/api'
import type { ConsumerChange, NodeChange } from 'tetralog'

/** The fields of all traces that are used here. Each kind has some of them. */
interface Trace {
  readonly path?: string | undefined
  readonly durationMs?: number
  readonly error?: unknown
  /** The kind of a deletion. */
  readonly kind?: string
  /** The name of a consumer, fold or retention rule. */
  readonly name?: string
  readonly events?: number
  readonly items?: number
  readonly position?: number
  readonly attempt?: number
  /** The number of an item of the journal. Its put returns false if another node was faster. */
  readonly item?: number
  readonly result?: unknown
}

const DATABASE = [
  'append',
  'read',
  'snapshot',
  'opening',
  'closing',
  'deletion',
  'retention',
  'compaction',
  'backup',
  'journal',
]
const MESSAGING = { subscription: 'receive', consumer: 'process' } as const
const SECONDS = {
  database: [0.001, 0.005, 0.01, 0.05, 0.1, 0.5, 1, 5, 10],
  messaging: [0.005, 0.01, 0.025, 0.05, 0.075, 0.1, 0.25, 0.5, 0.75, 1, 2.5, 5, 7.5, 10],
}

/** How a kind of trace is reported. */
interface Told {
  readonly operation: string
  readonly spanKind: SpanKind
  readonly durations: Histogram
  /** Attributes of few different values, for spans and metrics. */
  attributes(trace: Trace): Attributes
  /** Further ones for the span. */
  details(trace: Trace): Attributes
  /** Counts what has succeeded. */
  count(trace: Trace, attributes: Attributes): void
}

/** Begins to observe the stores of this process. The function that it returns ends that. */
export function observeTetralog(): () => void {
  const meter = metrics.getMeter('tetralog')
  const duration = (name: string, boundaries: number[]): Histogram =>
    meter.createHistogram(name, {
      unit: 's',
      advice: { explicitBucketBoundaries: boundaries },
    })
  const operations = duration('db.client.operation.duration', SECONDS.database)
  const receiving = duration('messaging.client.operation.duration', SECONDS.messaging)
  const processing = duration('messaging.process.duration', SECONDS.messaging)
  const rows = meter.createHistogram('db.client.response.returned_rows', { unit: '{row}' })
  const messages = meter.createCounter('messaging.client.consumed.messages', { unit: '{message}' })
  const events = meter.createCounter('tetralog.events', { unit: '{event}' })
  const changes = meter.createCounter('tetralog.consumer.changes', { unit: '{change}' })
  const nodeChanges = meter.createCounter('tetralog.node.changes', { unit: '{change}' })

  const database = (name: string): Told => ({
    operation: name,
    spanKind: SpanKind.INTERNAL,
    durations: operations,
    attributes: ({ path, kind }) => ({
      'db.system.name': 'tetralog',
      'db.operation.name': kind ?? name,
      ...(path !== undefined && { 'db.namespace': path }),
    }),
    details: ({ events = 0, items, name, item, result }) => ({
      ...(item !== undefined && { 'tetralog.item': item, 'tetralog.item.stored': result === true }),
      ...(events > 1 && { 'db.operation.batch.size': events }),
      ...(items !== undefined && { 'db.response.returned_rows': items }),
      ...(name !== undefined && { 'tetralog.name': name }),
    }),
    count({ events: count, items }, attributes) {
      if (count !== undefined) events.add(count, attributes)
      if (items !== undefined) rows.record(items, attributes)
    },
  })
  const messaging = (name: keyof typeof MESSAGING): Told => ({
    operation: MESSAGING[name],
    spanKind: SpanKind.CONSUMER,
    durations: name === 'consumer' ? processing : receiving,
    attributes: ({ path, name: consumer }) => ({
      'messaging.system': 'tetralog',
      'messaging.operation.name': MESSAGING[name],
      'messaging.operation.type': MESSAGING[name],
      ...(path !== undefined && { 'messaging.destination.name': path }),
      ...(consumer !== undefined && { 'messaging.consumer.group.name': consumer }),
    }),
    details: ({ events, position, attempt }) => ({
      ...(events !== undefined && { 'messaging.batch.message_count': events }),
      ...(position !== undefined && { 'tetralog.position': position }),
      ...(attempt !== undefined && { 'tetralog.attempt': attempt }),
    }),
    count: ({ events: count = 1 }, attributes) => messages.add(count, attributes),
  })

  const stops = [
    ...DATABASE.map((name) => observe(name, database(name))),
    ...(['subscription', 'consumer'] as const).map((name) => observe(name, messaging(name))),
  ]
  // Alert on `park` and `pause`: somebody has to investigate.
  const countChange = (message: unknown): void => {
    const { name, change, error } = message as ConsumerChange
    changes.add(1, {
      'messaging.consumer.group.name': name,
      'tetralog.consumer.change': change,
      ...errorType(error),
    })
  }
  subscribe('tetralog:consumer-change', countChange)
  // Alert on each problem but `none`, and on `away` if it lasts. A shared store's node runs in a thread with channels of its own.
  const countNodeChange = (message: unknown): void => {
    const { path, problem } = message as NodeChange
    nodeChanges.add(1, { 'db.namespace': path, 'tetralog.node.problem': problem?.reason ?? 'none' })
  }
  subscribe('tetralog:node-change', countNodeChange)
  return () => {
    unsubscribe('tetralog:node-change', countNodeChange)
    unsubscribe('tetralog:consumer-change', countChange)
    for (const stop of stops) stop()
  }
}

/** Makes a span of each trace of a channel, and measures it. */
function observe(name: string, told: Told): () => void {
  const tracer = trace.getTracer('tetralog')
  const spans = new WeakMap<object, Span>()
  const finish = (trace: Trace): void => {
    // A call returns before its work has ended, unless it is appendSync().
    if (trace.durationMs === undefined) return
    const attributes = { ...told.attributes(trace), ...errorType(trace.error) }
    told.durations.record(trace.durationMs / 1000, attributes)
    if (trace.error === undefined) told.count(trace, attributes)
    const span = spans.get(trace)
    if (span === undefined) return
    span.setAttributes({ ...attributes, ...told.details(trace) })
    if (trace.error !== undefined) {
      span.recordException(trace.error as Error)
      span.setStatus({ code: SpanStatusCode.ERROR, message: String(trace.error) })
    }
    span.end()
  }
  const listeners = {
    start(trace: Trace): void {
      const target = trace.path === undefined ? '' : ` ${trace.path}`
      const options = { kind: told.spanKind }
      spans.set(trace, tracer.startSpan(`${trace.kind ?? told.operation}${target}`, options))
    },
    end: finish,
    asyncStart: () => {},
    asyncEnd: finish,
    error: () => {},
  }
  const channel = tracingChannel<Trace>(`tetralog:${name}`)
  channel.subscribe(listeners)
  return () => channel.unsubscribe(listeners)
}

/** Names the error, if there is one: the code of a TetralogError, or the class of another one. */
function errorType(error: unknown): Attributes {
  if (error === undefined) return {}
  const { code, name } = error as { readonly code?: unknown; readonly name?: unknown }
  return { 'error.type': String(code ?? name ?? '_OTHER') }
}

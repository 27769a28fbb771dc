import { tracingChannel } from 'node:diagnostics_channel'
import { metrics, SpanStatusCode, trace } from '@opentelemetry/api'
import {
  AggregationTemporality,
  InMemoryMetricExporter,
  MeterProvider,
  PeriodicExportingMetricReader,
} from '@opentelemetry/sdk-metrics'
import { InMemorySpanExporter, SimpleSpanProcessor, TracerProvider } from '@opentelemetry/sdk-trace'
import { afterEach, expect, test, vi } from 'vitest'
import { journalOnFiles } from '../../__test__/server/journal-on-files.js'
import { type AppendTrace, Store } from '../../index.js'
import { observeTetralog } from './observe-tetralog.js'

afterEach(() => {
  trace.disable()
  metrics.disable()
})

test('what a store does becomes spans and metrics by the conventions of OpenTelemetry', async () => {
  const spans = new InMemorySpanExporter()
  trace.setGlobalTracerProvider(
    new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter: spans })] }),
  )
  const exporter = new InMemoryMetricExporter(AggregationTemporality.CUMULATIVE)
  const meters = new MeterProvider({ readers: [new PeriodicExportingMetricReader({ exporter })] })
  metrics.setGlobalMeterProvider(meters)

  const stop = observeTetralog()
  const store = await Store.memory()
  const event = { entity: 'order:1', fact: 'placed' }
  const traces: AppendTrace[] = []
  const note = (one: unknown) => void traces.push(one as AppendTrace)
  const { start } = tracingChannel('tetralog:append')
  start.subscribe(note)
  const before = performance.now()
  await store.append([event, event])
  store.appendSync(event)
  const elapsed = (performance.now() - before) / 1000
  start.unsubscribe(note)
  await store.append(event, { expect: 'none' }).catch(() => {})
  await store.stream('order:1').toArray()
  const mails = await store.consume('mails', {}, () => {}, { from: 'start' })
  await mails.upTo()
  await mails.close()
  stop()
  await store.append(event)
  await store.close()

  const database = { 'db.system.name': 'tetralog' }
  const append = { ...database, 'db.operation.name': 'append' }
  const read = { ...database, 'db.operation.name': 'read' }
  const refused = { 'error.type': 'ERR_WRONG_EXPECTED_VERSION' }
  const consumer = {
    'messaging.system': 'tetralog',
    'messaging.operation.name': 'process',
    'messaging.operation.type': 'process',
    'messaging.consumer.group.name': 'mails',
  }
  // Consumers read, too.
  const finished = spans.getFinishedSpans().filter(({ name }, nth) => nth < 4 || name === 'process')
  expect(finished.map(({ name, attributes, status }) => [name, attributes, status.code])).toEqual([
    ['append', { ...append, 'db.operation.batch.size': 2 }, SpanStatusCode.UNSET],
    ['append', append, SpanStatusCode.UNSET],
    ['append', { ...append, ...refused }, SpanStatusCode.ERROR],
    ['read', { ...read, 'db.response.returned_rows': 3 }, SpanStatusCode.UNSET],
    ...[0, 1, 2].map((position) => [
      'process',
      { ...consumer, 'tetralog.position': position, 'tetralog.attempt': 1 },
      SpanStatusCode.UNSET,
    ]),
  ])

  await meters.forceFlush()
  const measured = exporter
    .getMetrics()
    .flatMap(({ scopeMetrics }) => scopeMetrics[0]?.metrics ?? [])
  const points = measured.flatMap(({ descriptor: { name, unit }, dataPoints }) =>
    dataPoints.map(({ attributes, value }) => ({ name, unit, attributes, value })),
  )
  const times = (count: number) => expect.objectContaining({ count })
  const duration = { name: 'db.client.operation.duration', unit: 's' }
  const changes = { name: 'tetralog.consumer.changes', unit: '{change}', value: 1 }
  const change = (change: string) => ({
    'messaging.consumer.group.name': 'mails',
    'tetralog.consumer.change': change,
  })
  expect(points).toEqual(
    expect.arrayContaining([
      { ...duration, attributes: append, value: times(2) },
      { ...duration, attributes: { ...append, ...refused }, value: times(1) },
      { name: 'tetralog.events', unit: '{event}', attributes: append, value: 3 },
      { name: 'messaging.process.duration', unit: 's', attributes: consumer, value: times(3) },
      { ...changes, attributes: change('begin') },
      { ...changes, attributes: change('end') },
    ]),
  )
  const [appends] = points.filter(({ name }) => name === duration.name)
  const sum = traces.reduce((sum, { durationMs = 0 }) => sum + durationMs / 1000, 0)
  expect(appends?.value).toMatchObject({ sum: expect.closeTo(sum, 6) })
  const inSpans = finished.slice(0, 2).reduce((sum, { duration: [s, ns] }) => sum + s + ns / 1e9, 0)
  expect(inSpans).toBeGreaterThan(0)
  expect(inSpans).toBeLessThanOrEqual(elapsed)
  await meters.shutdown()
})

test("a node's puts become spans, and its problems are counted", async () => {
  const spans = new InMemorySpanExporter()
  trace.setGlobalTracerProvider(
    new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter: spans })] }),
  )
  const exporter = new InMemoryMetricExporter(AggregationTemporality.CUMULATIVE)
  const meters = new MeterProvider({ readers: [new PeriodicExportingMetricReader({ exporter })] })
  metrics.setGlobalMeterProvider(meters)

  const stop = observeTetralog()
  const { open, cut } = await journalOnFiles()
  const store = await open('node')
  await store.append({ entity: 'order:1', fact: 'placed' })
  for (const reason of ['away', undefined]) {
    cut(reason !== undefined)
    await vi.waitFor(
      async () => expect((await store.stats()).cluster?.problem?.reason).toBe(reason),
      20_000,
    )
  }
  stop()

  const put = spans.getFinishedSpans().find(({ name }) => name.startsWith('journal'))
  expect(put?.attributes).toMatchObject({ 'tetralog.item': 2, 'tetralog.item.stored': true })
  await meters.forceFlush()
  const changes = exporter
    .getMetrics()
    .flatMap(({ scopeMetrics }) => scopeMetrics[0]?.metrics ?? [])
    .find(({ descriptor }) => descriptor.name === 'tetralog.node.changes')
  const problems = changes?.dataPoints.map(({ attributes }) => attributes['tetralog.node.problem'])
  expect(problems).toEqual(['away', 'none'])
  await meters.shutdown()
}, 60_000)

// Callers of HTTP and gRPC that a load balancer sends from one node to another.
import { randomUUID } from 'node:crypto'
import { text } from 'node:stream/consumers'
import { expect, test, vi } from 'vitest'
import { MemoryJournal } from '../cluster/memory-journal.js'
import { deafWay, hold, nodeOf, problemOf } from '../cluster/nodes.js'
import { allowWarnings, OUTAGE_WARNINGS } from '../helpers/warnings.js'
import { appending, clientOf, proposed, requestOf, statusOf } from './grpc-clients.js'
import { eventually, FOLLOW, objectsIn, PLACED, positionsIn, served } from './servers.js'

allowWarnings(...OUTAGE_WARNINGS)

/** The second node learns of entries only when it asks for them. */
async function twoServers(reads?: 'local') {
  const journal = new MemoryJournal()
  const first = await nodeOf(journal)
  const { store, way } = await nodeOf(journal, { way: deafWay(journal), reads })
  const [one, two] = [
    await served({ store: first.store }),
    await served({ store, limits: { heartbeatMs: 100 } }),
  ]
  const cutOff = async (): Promise<void> => {
    await store.sync()
    way.isCut = true
    await eventually(async () => expect(await problemOf(store)).toBeDefined())
  }
  const grpc = [one, two].map(({ port }) => clientOf(`http://127.0.0.1:${port}`))
  return {
    one,
    two,
    way,
    cutOff,
    grpc: grpc as [ReturnType<typeof clientOf>, ReturnType<typeof clientOf>],
  }
}

test('every read at one node has what another has acknowledged', async () => {
  const { one, two, grpc } = await twoServers()
  const counts: ((entity: string, position: number) => Promise<number | undefined>)[] = [
    async (_, position) => Number((await two.call(`/events/${position}`)).status === 200),
    async (entity) => positionsIn((await two.call(`/events?entity=${entity}`)).text).length,
    async (entity) => objectsIn((await two.call(`/entities?prefix=${entity}`)).text).length,
    async (_, position) => (await two.call('/stats')).json.head - position + 1,
    async (stream_id) =>
      (await grpc[1].call('ReadStream', { stream_id, max_count: 9 })).events.length,
    async (_, from_position) =>
      (await grpc[1].call('ReadAll', { from_position, max_count: 9 })).events.length,
    async (_, position) => (await grpc[1].call('ListStreams')).streams.length - position,
    async (stream_id) => {
      const { seen } = grpc[1].follow('SubscribeStream', { stream_id })
      await eventually(() => expect(seen).toContain('caught up'))
      return seen.indexOf('caught up')
    },
  ]
  for (const [nth, count] of counts.entries()) {
    const entity = randomUUID()
    const { position } = await one.store.append({ entity, fact: 'placed' })
    expect([nth, await count(entity, position)]).toEqual([nth, 1])
  }
  await one.store.delete({ fact: 'placed' })
  expect((await two.call('/events/0')).status).toBe(404)
  const consumer = await one.store.consume('job', {}, () => {}, { from: 'start' })
  // It stands by while its lease is slow to come, and exists only when it has run.
  await eventually(() => expect(consumer.active).toBe(true))
  await consumer.close()
  expect((await two.call('/consumers')).json).toHaveLength(1)
})

test('reads that wait together share their round trips', async () => {
  const { two, way } = await twoServers()
  const release = hold(way)
  const last = vi.spyOn(way, 'last')
  const reads = Array.from({ length: 30 }, () => two.call('/events'))
  await eventually(async () => expect(await two.metric('requests_under_way')).toBe(30))
  release()
  await Promise.all(reads)
  // The node's periodic check may ask too.
  expect(last.mock.calls.length).toBeLessThanOrEqual(4)
})

test('a node with local reads that is cut off reads on, but not for a caller that has seen more', {
  tags: 'slow',
}, async () => {
  const { one, two, way, cutOff } = await twoServers('local')
  const tokenOf = async (path: string, body?: object) => ({
    'tetralog-session': String((await one.call(path, { body })).headers['tetralog-session']),
  })
  const old = await tokenOf('/events', PLACED)
  await cutOff()
  await one.store.delete('order:1')
  const deleted = await tokenOf('/events')
  const appended = await tokenOf('/events', PLACED)
  const checkpoint = (await one.store.event(1))?.checkpoint

  for (const headers of [{}, old]) {
    const answer = await two.call('/events?asOf=0', { headers })
    expect([positionsIn(answer.text), answer.headers['tetralog-stale']]).toEqual([[0], 'true'])
  }
  for (const [path, headers] of [
    ['/events/0', deleted],
    ['/entities', appended],
    ['/consumers', old],
    ['/events/1', {}],
    ['/events?asOf=1', {}],
    ['/events?after=1', {}],
    ['/events', { ...FOLLOW, 'last-event-id': String(checkpoint) }],
  ] as const) {
    expect([path, (await two.call(path, { headers })).json]).toMatchObject([
      path,
      { status: 503, code: 'ERR_JOURNAL', reason: 'away', retryable: true },
    ])
  }
  expect(await two.call('/stats', { headers: appended })).toMatchObject({
    status: 200,
    headers: appended,
  })
  expect((await two.call('/events', { headers: { 'tetralog-session': 'x' } })).status).toBe(400)

  way.isCut = false
  await eventually(async () => {
    expect(positionsIn((await two.call('/events', { headers: appended })).text)).toEqual([1])
  })
  expect((await two.call('/events?asOf=2')).json.code).toBe('ERR_POSITION_AHEAD')
})

test('the same holds for gRPC', { tags: 'slow' }, async () => {
  const { one, two, cutOff, grpc } = await twoServers('local')
  const stream_id = randomUUID()
  await grpc[0].call('Append', appending(stream_id, [proposed()]))
  await cutOff()
  const call = one.session().request({
    ...{ ':method': 'POST', ':path': '/eventfold.EventStore/Append' },
    'content-type': 'application/grpc',
  })
  const response = new Promise<Record<string, string>>((resolve) => call.on('response', resolve))
  call.resume().end(requestOf('Append', appending(stream_id, [proposed()])))
  const headers = { 'tetralog-session': String((await response)['tetralog-session']) }
  const session = clientOf(`http://127.0.0.1:${two.port}`, { headers })

  expect((await grpc[1].call('ReadStream', { stream_id, max_count: 9 })).events).toHaveLength(1)
  expect([
    await statusOf(session.call('ReadStream', { stream_id, max_count: 9 })),
    await statusOf(session.call('ListStreams')),
    await statusOf(grpc[1].call('ReadStream', { stream_id, from_version: 2, max_count: 9 })),
    await statusOf(grpc[1].call('ReadAll', { from_position: 2, max_count: 9 })),
    await grpc[1].follow('SubscribeAll', { from_position: 2 }).ended,
    await grpc[1].follow('SubscribeStream', { stream_id, from_version: 2 }).ended,
  ]).toEqual(Array(6).fill('UNAVAILABLE'))
})

test('by default, a node that is cut off refuses reads', { tags: 'slow' }, async () => {
  const { store, way } = await nodeOf(new MemoryJournal(), { journalTimeoutMs: 100 })
  const { call, port } = await served({ store })
  const grpc = clientOf(`http://127.0.0.1:${port}`)
  way.isCut = true
  expect((await call('/events')).json).toMatchObject({ status: 503, code: 'ERR_JOURNAL' })
  expect(await statusOf(grpc.call('ListStreams'))).toBe('UNAVAILABLE')
  way.isCut = false
})

test('a store that is no node has no sessions', async () => {
  const { headers, status } = await (await served()).call('/events', {
    headers: { 'tetralog-session': 'x' },
  })
  expect([status, headers['tetralog-session']]).toEqual([200, undefined])
})

test('a stream ends at a node that stays cut off, so that its client can try another', {
  tags: 'slow',
}, async () => {
  const { one, two, way, cutOff } = await twoServers()
  await one.store.append(PLACED)
  const { body } = await two.open('/events', { headers: FOLLOW })
  const streamed = text(body)
  await cutOff()
  expect(positionsIn(await streamed)).toEqual([0])
  way.isCut = false
})

// Streams, through the official client.

import {
  binaryEvent,
  eventTypeFilter,
  excludeSystemEvents,
  jsonEvent,
  streamNameFilter,
} from '@kurrent/kurrentdb-client'
import { describe, expect, test } from 'vitest'
import { SIGNING } from '../helpers/keys.js'
import { hasOpenssl } from '../helpers/openssl.js'
import { memoryStore, openStore, temporaryFolder } from '../helpers/stores.js'
import { certificate, eventually, served, TOKENS, tokensFile } from '../server/servers.js'
import { addressOf, listOf, watched } from './bare.js'
import { clientAt, events, nameOf, namesIn, withClient } from './official.js'

const at = (commit: bigint) => ({ commit, prepare: commit })

test.each([
  ['an embedded', {}],
  ['a shared', { shared: true }],
  ['a protected', SIGNING],
])('clients and %s store read each other’s events', { tags: 'slow' }, async (_, options) => {
  const store = await openStore(temporaryFolder(), options)
  const { url } = await store.serve({ host: '127.0.0.1', port: 0, anonymous: true })
  const client = clientAt(addressOf(url).replace('://', '+discover://'))
  const placed = jsonEvent({ type: 'placed', data: { total: 3 }, metadata: { by: 'ada' } })
  const scanned = binaryEvent({ type: 'scanned', data: Uint8Array.of(255, 0) })
  expect(
    await client.appendToStream('größe-1', [placed, scanned], { streamState: 'no_stream' }),
  ).toEqual({ success: true, nextExpectedRevision: 1n, position: at(2n) })
  await store.append({ entity: 'größe-1', fact: 'paid', payload: [1], clock: new Date(5000) })
  expect((await store.query({ payload: { total: 3 }, metadata: { by: 'ada' } }).first())?.id).toBe(
    placed.id,
  )
  expect((await listOf(client.readStream('größe-1'))).map(({ event }) => event)).toMatchObject([
    { id: placed.id, type: 'placed', isJson: true, data: { total: 3 }, metadata: { by: 'ada' } },
    { revision: 1n, isJson: false, data: { 0: 255, 1: 0 }, position: at(2n) },
    { data: [1], created: new Date(5000) },
  ])
  await client.deleteStream('größe-1')
  await client.appendToStream('größe-1', events(), { streamState: 'no_stream' })
  expect(await namesIn(client.readStream('größe-1'))).toEqual(['3@größe-1'])
})

// A call with its own credentials uses Append.
describe.each([
  ['BatchAppend', {}],
  ['Append', { credentials: { username: 'admin', password: 'changeit' } }],
])('%s', (_, way) => {
  test('a retry is stored once, and only at its revision', async () => {
    const { client, store } = await withClient()
    const first = events(2)
    const append = (streamState: bigint | 'any' | 'no_stream', given = first) =>
      client.appendToStream('s', given, { streamState, ...way })
    const result = await append('no_stream')
    await append(1n, events())
    expect([await append('no_stream'), await append('any')]).toEqual([result, result])
    await expect(append(0n)).rejects.toMatchObject({
      type: 'wrong-expected-version',
      expectedState: 0n,
      actualState: 2n,
    })
    await expect(append('any', [...first, ...events()])).rejects.toMatchObject({
      type: 'wrong-expected-version',
    })
    await expect(append(2n)).rejects.toThrow('give each event its own')
    expect(await append(2n, [])).toMatchObject({ nextExpectedRevision: 2n })
    expect(await store.head()).toBe(2)
  })

  test('a refusal has the class that programs catch', async () => {
    const { client } = await withClient({ store: await memoryStore({ maxPayloadBytes: 100 }) })
    const append = (stream: string, bytes = 0) =>
      client.appendToStream(stream, binaryEvent({ type: 't', data: new Uint8Array(bytes) }), way)
    await client.tombstoneStream('gone')
    await expect(append('gone')).rejects.toMatchObject({
      type: 'stream-deleted',
      streamName: 'gone',
    })
    await expect(append('s', 101)).rejects.toMatchObject({ maxAppendSize: 100 })
    for (const name of ['$ce-order', '$consumer/c', '$$$consumer/c'])
      await expect(append(name)).rejects.toMatchObject({ type: 'access-denied' })
    await expect(append('s*')).rejects.toThrow('A stream name must')
    await expect(append('s')).resolves.toMatchObject({ success: true })
  })

  test('half of an emoji in a type fails only its own append', async () => {
    const { client } = await withClient()
    const append = (type: string) => client.appendToStream('s', events(1, type), way)
    await append('first')
    const outcomes = await Promise.allSettled(['before', '😀'.slice(0, 1), 'after'].map(append))
    expect(outcomes).toMatchObject([
      { value: { success: true } },
      { reason: { type: 'unknown', message: expect.stringContaining('is not UTF-8') } },
      { value: { success: true } },
    ])
    expect(await namesIn(client.readStream('s'))).toEqual(['0@s', '1@s', '2@s'])
  })
})

test('appends that nobody awaits keep their order, also with metadata', {
  tags: 'slow',
}, async () => {
  const { client } = await withClient()
  await client.setStreamMetadata('s', { maxCount: 2 })
  await Promise.all(
    events(50).map((event, n) =>
      client.appendToStream('s', event, { streamState: n === 0 ? 'no_stream' : BigInt(n - 1) }),
    ),
  )
  expect(await namesIn(client.readStream('s'))).toEqual(['48@s', '49@s'])
  expect((await client.getStreamMetadata('s')).metadata).toEqual({ maxCount: 2 })
})

test('an append to several streams is atomic, and reports every failed check', async () => {
  const { client, store } = await withClient()
  const both = (expectedState: bigint | 'no_stream') =>
    client.multiStreamAppend([
      {
        streamName: 'a',
        events: [jsonEvent({ type: 't', data: {}, metadata: { by: 'ada' } })],
        expectedState: 'any',
      },
      { streamName: 'b', events: events(2), expectedState },
    ])
  expect(await both('no_stream')).toEqual({
    position: 3n,
    responses: [
      { streamName: 'a', revision: 0n },
      { streamName: 'b', revision: 1n },
    ],
  })
  await expect(both(7n)).rejects.toMatchObject({ streamName: 'b', actualState: 1n })
  const records = events().map((record) => ({ streamName: 'c', record }))
  const checks = ['a', 'b', 'c'].map((streamName) => ({
    type: 'stream_state' as const,
    streamName,
    expectedState: 1n,
  }))
  await expect(client.appendRecords(records, checks)).rejects.toMatchObject({
    violations: [{ checkIndex: 0 }, { checkIndex: 2 }],
  })
  expect(await client.appendRecords(records, checks.slice(1, 2))).toMatchObject({ position: 4n })
  expect((await store.latest('a'))?.metadata).toEqual({
    by: 'ada',
    '$schema.name': 't',
    '$schema.format': 'Json',
  })
})

test('reads begin at a place, and subscriptions behind it', async () => {
  const { client } = await withClient()
  await client.appendToStream('s-1', events(3))
  const back = { direction: 'backwards' } as const
  expect(await namesIn(client.readStream('s-1', { fromRevision: 1n, maxCount: 1 }))).toEqual([
    '1@s-1',
  ])
  expect(await namesIn(client.readStream('s-1', { fromRevision: 1n, ...back }))).toEqual([
    '1@s-1',
    '0@s-1',
  ])
  expect(await namesIn(client.readAll({ fromPosition: at(2n) }))).toEqual(['1@s-1', '2@s-1'])
  expect(await namesIn(client.readAll({ fromPosition: at(2n), ...back }))).toEqual(['0@s-1'])
  await expect(listOf(client.readStream('none'))).rejects.toMatchObject({
    type: 'stream-not-found',
  })
  const behind = [
    watched(client.subscribeToStream('s-1', { fromRevision: 1n })),
    watched(client.subscribeToStream('$ce-s', { fromRevision: 2n, resolveLinkTos: true })),
    watched(client.subscribeToAll({ fromPosition: at(2n) })),
  ]
  const live = watched(client.subscribeToStream('s-1', { fromRevision: 'end' }))
  expect(await live.caughtUp).toMatchObject({ revision: 2n })
  await client.appendToStream('s-1', events())
  for (const { got } of behind)
    await eventually(() => expect(got.map(nameOf)).toEqual(['2@s-1', '3@s-1']))
  await eventually(() => expect(live.got.map(nameOf)).toEqual(['3@s-1']))
  await client.tombstoneStream('s-1')
  expect(await live.failed).toMatchObject({ type: 'stream-deleted' })
  expect(
    String(await watched(client.subscribeToAll({ fromPosition: at(4711n) })).failed),
  ).toContain('past the end')
})

test('$all keeps what is deleted, and categories and links do not', async () => {
  const { client, store } = await withClient()
  await store.append({ entity: 'order-old', fact: 'placed', clock: new Date(0) })
  for (const stream of ['order-1', 'order-2', 'orders-1', 'order-1'])
    await client.appendToStream(stream, events(1, 'placed'))
  await client.appendToStream(
    'links',
    ['1@order-1', '0@order-2'].map((text) => binaryEvent({ type: '$>', data: Buffer.from(text) })),
  )
  await client.tombstoneStream('order-2')
  await client.setStreamMetadata('order-old', { maxAge: 3600 })
  await client.enableProjection('$by_category')
  const read = (name: string) => namesIn(client.readStream(name, { resolveLinkTos: true }))
  expect(await read('$ce-order')).toEqual(['0@order-1', '1@order-1'])
  expect(await read('$et-placed')).toEqual(['0@order-1', '0@orders-1', '1@order-1'])
  expect(await read('$streams')).toEqual([
    'undefined@undefined',
    '0@order-1',
    '0@orders-1',
    '0@links',
  ])
  expect(await read('links')).toEqual(['1@order-1', 'undefined@undefined'])
  expect(await namesIn(client.readStream('$ce-order', { maxCount: 2 }))).toEqual([
    '2@$ce-order',
    '5@$ce-order',
  ])
  const withPrefix = async (prefix: string) => {
    const { got, caughtUp } = watched(
      client.subscribeToAll({ filter: streamNameFilter({ prefixes: [prefix] }) }),
    )
    await caughtUp
    return got.map(nameOf)
  }
  expect(await withPrefix('order-2')).toEqual(['0@order-2', '9223372036854775807@order-2'])
  expect(await withPrefix('$idx-ce-order')).toEqual(['0@order-1', '1@order-1'])
  await expect(client.createProjection('p', 'fromAll()')).rejects.toThrow(
    /UNIMPLEMENTED.*consumers and projections/,
  )
})

test('what the store appends after a soft delete is seen, and older events stay hidden', async () => {
  const { client, store } = await withClient()
  await client.appendToStream('s', events(2))
  await client.deleteStream('s')
  await store.append({ entity: 's', fact: 'back' })
  expect(await namesIn(client.readStream('s'))).toEqual(['2@s'])
  await client.setStreamMetadata('s', { maxCount: 9 })
  expect(await namesIn(client.readStream('s'))).toEqual(['2@s'])
  expect(await namesIn(client.readAll({ filter: excludeSystemEvents() }))).toEqual([
    '0@s',
    '1@s',
    '2@s',
  ])
})

test('a filter that matches little sends checkpoints', async () => {
  const { client } = await withClient()
  await client.appendToStream('s', [...events(24), ...events(1, 'rare')])
  const checkpoints: bigint[] = []
  const filter = eventTypeFilter({
    regex: '^ra',
    maxSearchWindow: 5,
    checkpointInterval: 2,
    checkpointReached: (_, { commit }) => void checkpoints.push(commit),
  })
  const { got } = watched(client.subscribeToAll({ filter }))
  await eventually(() =>
    expect([got.map(nameOf), checkpoints]).toEqual([['24@s'], [10n, 20n, 25n]]),
  )
})

test.skipIf(!hasOpenssl)('over TLS, the password is a token', async () => {
  const tls = certificate()
  const { port } = await served({ tls, tokens: tokensFile() })
  const as = (password: string) =>
    clientAt(`kurrentdb://ada:${password}@localhost:${port}?tlsCAFile=${tls.cert}`)
  for (const password of ['changeit', TOKENS.read])
    await expect(as(password).appendToStream('s', events())).rejects.toMatchObject({
      type: 'access-denied',
    })
  const client = as(TOKENS.append)
  await client.appendToStream('s', events())
  await expect(client.setStreamMetadata('s', { acl: { readRoles: ['x'] } })).rejects.toThrow(
    'does not enforce',
  )
})

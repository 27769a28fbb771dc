// EventfoldDB's calls, as a client that is made from docs/eventfold.proto sees them.
import { randomUUID } from 'node:crypto'
import * as fc from 'fast-check'
import { describe, expect, test, vi } from 'vitest'
import { fromNativeText } from '../../src/core/errors/errors.js'
import { EVENTFOLD } from '../../src/server/eventfold/methods.js'
import { healthOf } from '../../src/server/grpc/health.js'
import { anyCharacter } from '../helpers/characters.js'
import { cases } from '../helpers/seeded.js'
import { eventsOf, openStore, temporaryFolder } from '../helpers/stores.js'
import {
  ALL,
  appending,
  clientOf,
  METHODS,
  type Name,
  proposed,
  type Recorded,
  served,
  statusOf,
} from './grpc-clients.js'

const A = '0190163d-8694-739b-aea5-966c26f8ad91'
const B = 'ffffffff-0000-5000-8000-00000000000b'
const NIL = '00000000-0000-0000-0000-000000000000'
const soon = (read: () => unknown) => expect.poll(read, { timeout: 20_000, interval: 10 })
const positions = ({ events }: { events: Recorded[] }) => events.map((e) => e.global_position)

describe('Append', () => {
  test('events come back with their places, and are ordinary events of the store', async () => {
    const { call, store } = await served()
    await call('Append', appending(B, [proposed()]))
    const metadata = Buffer.from(' { "instance_id" : 12345678901234567890 }\n')
    const first = proposed({ event_type: 'geöffnet', metadata, payload: Buffer.from('{ "a": 1 }') })
    const binary = proposed({ metadata: Buffer.of(255), payload: Buffer.from('{') })
    expect(await call('Append', appending(A, [first, binary, proposed()]))).toEqual({
      first_stream_version: 0,
      last_stream_version: 2,
      first_global_position: 1,
      last_global_position: 3,
    })
    const stored = await store.stream(A).toArray()
    const { events } = await call('ReadStream', { stream_id: A, max_count: ALL })
    const recorded_at = stored[0]?.recordedAt.getTime()
    expect(events[0]).toEqual({
      ...first,
      stream_id: A,
      stream_version: 0,
      global_position: 1,
      recorded_at,
    })
    expect(stored).toMatchObject([
      { id: first.event_id, fact: 'geöffnet', contentType: 'application/json', payload: { a: 1 } },
      { contentType: 'application/octet-stream', metadata: Uint8Array.of(255) },
      { contentType: '', payload: undefined, metadata: undefined },
    ])
    expect(stored[0]?.metadata).toEqual(JSON.parse(metadata.toString()))
  })

  test('payload and metadata keep their bytes, whatever they are', { tags: 'slow' }, async () => {
    const { call } = await served()
    const space = fc.constantFrom('', ' ', '\r\n\t', '\ufeff')
    const json = fc
      .tuple(space, fc.json({ stringUnit: anyCharacter }), space)
      .map((parts) => parts.join(''))
    const odd = fc.constantFrom(
      'null',
      '"\\ud800"',
      '1e999',
      `${'['.repeat(5000)}${']'.repeat(5000)}`,
    )
    const bytes = fc.oneof(
      fc.uint8Array().map((given) => Buffer.from(given)),
      fc.oneof(json, odd).map((text) => Buffer.from(text)),
    )
    await fc.assert(
      fc.property(
        fc.array(fc.record({ metadata: bytes, payload: bytes }), { minLength: 1 }),
        async (given) => {
          const stream_id = randomUUID()
          await call('Append', appending(stream_id, given.map(proposed)))
          const { events } = await call('ReadStream', { stream_id, max_count: ALL })
          const hex = (event: { metadata: Buffer; payload: Buffer }) => [
            event.metadata.toString('hex'),
            event.payload.toString('hex'),
          ]
          expect(events.map(hex)).toEqual(given.map(hex))
        },
      ),
      cases(50),
    )
  })

  test('expected versions hold or give FAILED_PRECONDITION', async () => {
    const { call } = await served()
    for (const [expected, status] of [
      [{ exact: 0 }, 'FAILED_PRECONDITION'],
      [{ exact: ALL }, 'FAILED_PRECONDITION'],
      [{ no_stream: {} }, 'OK'],
      [{ no_stream: {} }, 'FAILED_PRECONDITION'],
      [{ exact: 1 }, 'FAILED_PRECONDITION'],
      [{ exact: 2 ** 32 }, 'FAILED_PRECONDITION'],
      [{ exact: 0 }, 'OK'],
      [{ any: {} }, 'OK'],
    ] as const) {
      const got = await statusOf(call('Append', appending(A, [proposed()], expected)))
      expect([expected, got]).toEqual([expected, status])
    }
  })

  test('of callers that expect the same version, one wins', async () => {
    const { call } = await served()
    const race = () => statusOf(call('Append', appending(A, [proposed()], { no_stream: {} })))
    const statuses = await Promise.all(Array.from({ length: 20 }, race))
    expect(statuses.sort()).toEqual([...Array(19).fill('FAILED_PRECONDITION'), 'OK'])
  })

  test('a repetition gets the first answer, and half of one is refused', async () => {
    const { call, store } = await served()
    const [one, two] = [proposed(), proposed()]
    const request = appending(A, [one, two], { no_stream: {} })
    const answer = await call('Append', request)
    await call('Append', appending(A, [proposed()]))
    expect(await call('Append', request)).toEqual(answer)
    expect(await call('Append', appending(A, [{ ...one, event_type: '' }, two]))).toEqual(answer)
    expect(await statusOf(call('Append', appending(A, [one, proposed()])))).toBe('INVALID_ARGUMENT')
    expect(await store.head()).toBe(2)
    expect((await call('Append', appending(B, [one]))).first_global_position).toBe(3)
    await store.delete(A)
    expect(await call('Append', request)).toEqual(answer)
  })

  test('UUIDs come in any spelling and leave in one', async () => {
    const { call } = await served()
    const spellings = (id: string) => [
      id.toUpperCase(),
      id.replaceAll('-', ''),
      `{${id}}`,
      `urn:uuid:${id}`,
    ]
    const ids = [NIL, A, B, randomUUID()]
    for (const [index, stream] of spellings(A).entries()) {
      const event_id = spellings(ids[index] as string)[3 - index]
      await call('Append', appending(stream, [proposed({ event_id })]))
    }
    const { events } = await call('ReadStream', { stream_id: `{${A}}`, max_count: 9 })
    expect(events.map((event) => [event.stream_id, event.event_id])).toEqual(
      ids.map((id) => [A, id]),
    )
  })

  test('a wrong request is refused by the name of its field, and writes nothing', async () => {
    const { call, store } = await served()
    const sized = (bytes: number) =>
      proposed({ event_type: 'é', metadata: Buffer.alloc(10), payload: Buffer.alloc(bytes - 12) })
    for (const [request, words] of [
      [
        appending('größe 100%\r\n', []),
        "stream_id must be a UUID like '0190163d-8694-739b-aea5-966c26f8ad91', not 'größe 100%\r\n'",
      ],
      [appending(`{${A.replaceAll('-', '')}}`, []), 'stream_id'],
      [{ stream_id: A }, 'expected_version'],
      [appending(A, [proposed()], {}), 'expected_version'],
      [appending(A, []), 'events is empty'],
      [appending(A, [proposed(), proposed({ event_id: '' })]), 'events[1].event_id must'],
      [
        appending(A, [proposed({ event_id: B }), proposed({ event_id: B.toUpperCase() })]),
        'events[1].event_id is',
      ],
      [appending(A, [proposed(), proposed({ event_type: '' })]), 'events[1].event_type'],
      [appending(A, [proposed({ event_type: 'é'.repeat(129) })]), 'events[0].event_type'],
      [appending(A, [proposed({ event_type: 'a\0' })]), 'events[0].event_type'],
      [appending(A, [sized(65_463)], { no_stream: {} }), 'events[0] has 65463 bytes'],
      [appending(A, Array(65_537).fill({})), 'more than 65536'],
    ] as const) {
      await expect(call('Append', request)).rejects.toMatchObject({
        code: 3,
        details: expect.stringContaining(words),
      })
    }
    const twoFaults = appending(A, [sized(65_463)], { exact: 0 })
    expect(await statusOf(call('Append', twoFaults))).toBe('FAILED_PRECONDITION')
    expect(await store.head()).toBe(-1)
    await call('Append', appending(A, [sized(65_462), proposed({ event_type: 'é'.repeat(128) })]))
  })

  test.each([
    ['ERR_OVERLOADED', 'UNAVAILABLE'],
    ['ERR_POISONED', 'UNAVAILABLE'],
    ['ERR_LOCKED', 'UNAVAILABLE'],
    ['ERR_DISK_FULL', 'RESOURCE_EXHAUSTED'],
    ['ERR_IO', 'INTERNAL'],
    ['ERR_CORRUPT', 'DATA_LOSS'],
  ])('%s becomes %s', async (code, status) => {
    const { call, store } = await served()
    vi.spyOn(store, 'append').mockRejectedValue(
      fromNativeText(JSON.stringify({ code, message: 'é'.repeat(20_000) })),
    )
    expect(await statusOf(call('Append', appending(A, [proposed()])))).toBe(status)
  })

  test('a read-only store refuses it, but not as a conflict', async () => {
    const folder = temporaryFolder()
    await openStore(folder)
    const { call } = await served({}, await openStore(folder, { readOnly: true }))
    expect(await statusOf(call('Append', appending(A, [proposed()])))).toBe('PERMISSION_DENIED')
  })
})

describe('reads', () => {
  test('ReadStream includes its start, and tells an unknown stream from the end of one', async () => {
    const { call, store } = await served()
    await store.append([...eventsOf(B, 1), ...eventsOf(A, 3)])
    const read = (from_version: unknown, max_count: unknown, stream_id = A) =>
      call('ReadStream', { stream_id, from_version, max_count }).then(positions)
    expect(await read(1, ALL)).toEqual([2, 3])
    expect(await read(1, 1)).toEqual([2])
    expect([await read(0, 0), await read(3, 5), await read(ALL, ALL)]).toEqual([[], [], []])
    expect(await statusOf(read(0, ALL, NIL))).toBe('NOT_FOUND')
    expect(await statusOf(read(0, 0, NIL))).toBe('NOT_FOUND')
    expect(await statusOf(read(0, 1, '*'))).toBe('INVALID_ARGUMENT')
  })

  test('ReadAll and ListStreams leave other entities out, and count what is sent', async () => {
    const { call, store } = await served()
    await store.append([
      ...eventsOf(B, 1),
      ...eventsOf('order:1', 1000),
      ...eventsOf(A.toUpperCase(), 1),
      ...eventsOf(A, 3),
    ])
    const read = (from_position: unknown, max_count: unknown) =>
      call('ReadAll', { from_position, max_count }).then(positions)
    expect(await read(0, ALL)).toEqual([0, 1002, 1003, 1004])
    expect(await read(0, 3)).toEqual([0, 1002, 1003])
    expect(await read(1003, 1)).toEqual([1003])
    expect([await read(0, 0), await read(1005, 5), await read(ALL, ALL)]).toEqual([[], [], []])
    expect((await call('ListStreams')).streams).toEqual([
      { stream_id: A, event_count: 3, latest_version: 2 },
      { stream_id: B, event_count: 1, latest_version: 0 },
    ])
  })

  test('a deleted stream is unknown, and begins again behind its old versions', async () => {
    const { call, store } = await served()
    await store.append(eventsOf(A, 2))
    await store.delete(A)
    expect(await statusOf(call('ReadStream', { stream_id: A, max_count: 1 }))).toBe('NOT_FOUND')
    expect((await call('ListStreams')).streams).toEqual([])
    const again = await call('Append', appending(A, [proposed()], { no_stream: {} }))
    expect(again.first_stream_version).toBe(2)
  })

  test('a long stream comes whole or not at all', { tags: 'slow' }, async () => {
    const { url, call, store } = await served({ answerBytes: 20 << 20 })
    const large = { entity: A, fact: 'large', payload: Buffer.alloc(12 << 20, 7) }
    await store.append([...eventsOf(A, 2000), large])
    const roomy = clientOf(url, { options: { 'grpc.max_receive_message_length': -1 } })
    const request = { stream_id: A, max_count: ALL }
    const { events } = await roomy.call('ReadStream', request)
    expect([events.length, events[2000]?.payload.equals(large.payload)]).toEqual([2001, true])
    expect(await statusOf(call('ReadStream', request))).toBe('RESOURCE_EXHAUSTED')
    await store.append(large)
    await expect(roomy.call('ReadStream', request)).rejects.toMatchObject({
      code: 8,
      details: expect.stringContaining('max_count'),
    })
  })
})

describe('subscriptions', () => {
  test('they begin at their place, say once that they have caught up, and go on', async () => {
    const { follow, store } = await served()
    await store.append([...eventsOf(B, 1), ...eventsOf(A, 2), ...eventsOf('other', 1)])
    const cases = [
      [follow('SubscribeAll', { from_position: 1 }), [1, 2, 'caught up', 4, 5, 7, 8]],
      [follow('SubscribeAll', { from_position: 4 }), ['caught up', 4, 5, 7, 8]],
      [follow('SubscribeAll', { from_position: 7 }), ['caught up', 7, 8]],
      [follow('SubscribeAll', { from_position: ALL }), ['caught up']],
      [follow('SubscribeStream', { stream_id: A, from_version: 1 }), [2, 'caught up', 4, 7]],
      [follow('SubscribeStream', { stream_id: A, from_version: 3 }), ['caught up', 7]],
      [follow('SubscribeStream', { stream_id: NIL }), ['caught up', 8]],
    ] as const
    for (const [{ seen }] of cases) await soon(() => seen).toContain('caught up')
    for (const entity of [A, B, 'other', A, NIL]) await store.append({ entity, fact: 'new' })
    for (const [{ seen }, expected] of cases) await soon(() => seen).toEqual(expected)
  })

  test('an empty store has caught up at once, and a closed one ends them with UNAVAILABLE', async () => {
    const { follow, call, store } = await served()
    const { seen, ended } = follow('SubscribeAll')
    await soon(() => seen).toEqual(['caught up'])
    expect(await follow('SubscribeStream', { stream_id: 'x' }).ended).toBe('INVALID_ARGUMENT')
    await store.close()
    expect(await ended).toBe('UNAVAILABLE')
    expect(await statusOf(call('ReadAll', { max_count: 1 }))).toBe('UNAVAILABLE')
    expect(await call('Check')).toEqual({ status: 'NOT_SERVING' })
  })

  test('beside a writer, each event comes once, and caught_up after all that was stored', async () => {
    const { follow, store } = await served()
    await store.append(eventsOf(A, 5000))
    const { seen } = follow('SubscribeAll')
    for (let i = 0; i < 100; i++) await store.append(eventsOf(B, 10))
    await soon(() => seen.length).toBe(6001)
    expect(seen.indexOf('caught up')).toBeGreaterThanOrEqual(5000)
    expect(seen.filter((one) => one !== 'caught up')).toEqual([...Array(6000).keys()])
  })

  test('hanging up ends the subscription of the store', async () => {
    // A write that counts as stalled would replace the subscription.
    const { follow, store, streams } = await served({ stalledMs: 600_000 })
    const subscribe = vi.spyOn(store, 'subscribe')
    const { seen, cancel } = follow('SubscribeAll')
    await soon(() => seen).toEqual(['caught up'])
    expect(subscribe.mock.results[0]?.value.live).toBe(true)
    cancel()
    await soon(() => streams.size).toBe(0)
    expect(subscribe.mock.results.map(({ value }) => value.live)).toEqual([false])
  })
})

test('health knows the server and its one service', async () => {
  const { call, follow } = await served()
  expect(await call('Check')).toEqual({ status: 'SERVING' })
  expect(await call('Check', { service: 'eventfold.EventStore' })).toEqual({ status: 'SERVING' })
  expect(await statusOf(call('Check', { service: 'other' }))).toBe('NOT_FOUND')
  expect(await follow('Watch', { service: 'other' }).ended).toBe('NOT_FOUND')
})

test('each call needs its right', async () => {
  const { url, store } = await served()
  await store.append(eventsOf(A, 1))
  const reading = ['UNAUTHENTICATED', 'OK', 'OK', 'OK']
  const table: Record<Name, string[]> = {
    Append: ['UNAUTHENTICATED', 'PERMISSION_DENIED', 'OK', 'OK'],
    ReadStream: reading,
    ReadAll: reading,
    ListStreams: reading,
    SubscribeAll: reading,
    SubscribeStream: reading,
    Check: ['OK', 'OK', 'OK', 'OK'],
    Watch: ['OK', 'OK', 'OK', 'OK'],
  }
  const names = Object.keys(table) as Name[]
  const paths = [EVENTFOLD, healthOf([])].flatMap(({ service, methods }) =>
    Object.keys(methods).map((name) => `/${service}/${name}`),
  )
  expect(paths.sort()).toEqual(names.map((name) => METHODS[name].path).sort())
  for (const [index, right] of ['none', 'read', 'append', 'admin'].entries()) {
    const { call, follow } = clientOf(url, { headers: { right } })
    for (const name of names) {
      const request = appending(A, [proposed()])
      const following = METHODS[name].responseStream ? follow(name, request) : undefined
      let status: unknown
      void (following?.ended ?? statusOf(call(name, request))).then((got) => {
        status = got
      })
      await soon(() => [name, right, following?.seen.length ? 'OK' : status]).toEqual([
        name,
        right,
        table[name][index],
      ])
    }
  }
  expect(await store.head()).toBe(2)
})

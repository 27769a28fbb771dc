// Numbers and times that arrive as text count with all their digits, over HTTP and on the command line.
import { expect, test } from 'vitest'
import { clock, type Store } from '../../index.js'
import { tetralog } from '../helpers/command.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { bearer, objectsIn, positionsIn, served } from './servers.js'

const [ADA, BOB] = ['1420000000000000001', '1420000000000000002']
const by = (author: string) => `{"author":${author}}`
const post = (author: string) =>
  `{"entity":"post","fact":"written","payload":${by(author)},"metadata":${by(author)}}`

test.each([0, 100_000])('filters and conditions of HTTP, beside %i other bytes', async (bytes) => {
  const { call, token } = await served()
  await call('/events', { body: `[${post(ADA)},${post(BOB)}]` })
  for (const field of ['payload', 'metadata'])
    expect(positionsIn((await call(`/events?${field}=${by(BOB)}`)).text)).toEqual([1])

  const event = `{"entity":"e","fact":"f","payload":"${'x'.repeat(bytes)}"}`
  const unless = (author: string) =>
    call('/events', { body: `{"events":[${event}],"unless":{"match":{"payload":${by(author)}}}}` })
  expect((await unless(BOB)).json).toMatchObject({ status: 409, position: 1 })
  expect((await unless('1420000000000000003')).status).toBe(201)

  const body = (author: string) => `{"match":{"payload":${by(author)}}}`
  await call('/consumers/c', { method: 'PUT', body: `{"from":"start",${body(BOB).slice(1)}` })
  const { json: leases } = await call('/consumers/c/receive', { body: { waitMs: 10_000 } })
  expect(leases).toMatchObject([{ event: { position: 1 } }])

  const headers = bearer(token)
  expect(
    (await call('/redactions', { body: body('1420000000000000000'), headers })).json.events,
  ).toBe(0)
  expect((await call('/deletions', { body: body(ADA), headers })).json.events).toBe(1)
  expect(positionsIn((await call('/events?fact=written')).text)).toEqual([1])
})

test('a short number in a filter does not match a longer one that JavaScript rounds to it', async () => {
  const { call, token } = await served()
  await call('/events', { body: `[${['1.000000000000000001', '1.0', '1e0'].map(post)}]` })
  expect(positionsIn((await call(`/events?payload=${by('[1,2e0]')}`)).text)).toEqual([1, 2])
  const body = `{"match":[{"metadata":${by('1')}}],"upTo":2}`
  expect((await call('/deletions', { body, headers: bearer(token) })).json.events).toBe(2)
  const unless = `{"events":[],"unless":[{"match":{"payload":${by('1')}},"after":-1}]}`
  expect((await call('/events', { body: unless })).status).toBe(200)
})

test('the command line appends, finds and deletes by a long number, and keeps nanoseconds', async () => {
  const folder = temporaryFolder()
  await (await openStore(folder)).close()
  for (const [nth, author] of [ADA, BOB].entries()) {
    const time = `2026-03-03T08:00:00.00000000${nth}Z`
    await tetralog([
      'append',
      folder,
      'post',
      'written',
      by(author),
      '--metadata',
      by(author),
      '--time',
      time,
    ])
  }
  const read = async (...flags: string[]) =>
    (await tetralog(['read', folder, '--json', ...flags])).stdout
  expect(await read('--metadata', by(BOB))).toContain(`"payload":${by(BOB)}`)
  expect(positionsIn(await read('--since', '2026-03-03T08:00:00.000000001Z'))).toEqual([1])
  expect((await tetralog(['delete', folder, '--payload', by(ADA), '--yes'])).code).toBe(0)
  expect(positionsIn(await read())).toEqual([1])
})

async function appendAt(store: Store, ...nanoseconds: number[]): Promise<void> {
  const start = BigInt(Date.parse('2026-03-03T08:00:00Z')) * 1_000_000n
  const clocks = nanoseconds.map((ns) => clock.fromNs(start + BigInt(ns)))
  await store.append(clocks.map((clock) => ({ entity: 'e', fact: 'f', clock })))
}

test.each([
  ['since=2026-03-03T08:00:00.123456Z', [1, 2, 3, 4]],
  ['until=2026-03-03T08:00:00.123456Z', [0, 1, 2]],
  ['until=2026-03-03T08:00:00.1234560Z', [0, 1]],
  ['since=2026-03-03T08:00:00.123456001Z', [2, 3, 4]],
  ['until=2026-03-03T08:00:00.123000Z', [0]],
  ['until=2026-03-03T08:00:00.123Z', [0, 1, 2, 3]],
  ['since=0001-01-01T00:00:00Z&until=9999-12-31T23:59:59.9999999Z', [0, 1, 2, 3, 4]],
  ['since=0001-01-01T00:00:00.0000000%2B01:00', [0, 1, 2, 3, 4]],
  ['until=0099-01-01', []],
  ['until=1969-12-31T23:59:59.999999Z', []],
  ['asOf=0001-01-01T00:00:00.000001Z', []],
  ['asOf=9999-12-31T23:59:59.999999Z', [0, 1, 2, 3, 4]],
])('%s selects %j', async (parameters, expected) => {
  const { call, store } = await served()
  await appendAt(store, 123_000_000, 123_456_000, 123_456_999, 123_457_000, 124_000_000)
  const { status, text } = await call(`/events?${parameters}`)
  expect([status, positionsIn(text)]).toEqual([200, expected])
})

test("the log as of an event's recordedAt has no event that was recorded later", async () => {
  const { call, store } = await served()
  for (let nth = 0; nth < 100; nth++) store.appendSync({ entity: 'e', fact: 'f' })
  const times: string[] = objectsIn((await call('/events')).text).map((one) => one.recordedAt)
  for (const time of times) {
    const { count } = (await call(`/events/count?asOf=${time}`)).json
    expect(count, time).toBe(times.filter((one) => one <= time).length)
  }
})

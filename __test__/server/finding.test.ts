// Globs, ids, members, times and lineage, over HTTP and in commands.
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { gunzipSync } from 'node:zlib'
import { expect, onTestFinished, test, vi } from 'vitest'
import { manualTime, Store, uuidFrom } from '../../index.js'
import { tetralog } from '../helpers/command.js'
import { eventsOf, positions, temporaryFolder } from '../helpers/stores.js'
import { FOLLOW, PLACED, positionsIn, served } from './servers.js'

vi.setConfig({ testTimeout: 120_000 })

const id = (nth: number): string => uuidFrom(`${nth}`)

/** Serves three events, recorded at noon from 2 March 2026 on, with clocks from 1 January 2020 on. */
async function shop() {
  const time = manualTime(new Date('2026-03-02T12:00Z'))
  const store = await Store.memory({ time })
  onTestFinished(() => store.close())
  for (const [nth, region] of ['eu', 'us', 'eu'].entries()) {
    await store.append({
      entity: `order-${nth}-${region}`,
      fact: `${region}.placed`,
      scope: `shop/${region}`,
      id: id(nth),
      clock: new Date(Date.UTC(2020, 0, nth + 1, 12)),
      payload: { nth },
      metadata: nth === 2 ? { correlationId: id(0), causationId: id(0) } : { region },
    })
    await time.advance(86_400_000)
  }
  const server = await served({ store, host: '127.0.0.1' })
  const run = (command: string, ...words: string[]) =>
    tetralog([command, server.url, `--token=${server.token}`, ...words])
  return { ...server, run }
}

const flagsOf = (query: string): string[] =>
  query.split('&').map((one) => `--${one.replace('Glob', '-glob').replace('asOf', 'as-of')}`)

test('parameters and flags select the same events', async () => {
  const { call, run } = await shop()
  const selections: [string, number[]][] = [
    ['entityGlob=order-*-eu', [0, 2]],
    ['entityGlob=*0*&entity=order-1-us', [0, 1]],
    ['factGlob=?s.*', [1]],
    ['scopeGlob=*/eu&entityGlob=*1*&entityGlob=*2*', [2]],
    [`id=${id(2)}&id=${id(1)}`, [1, 2]],
    ['payload={"nth":[0,1]}', [0, 1]],
    ['metadata={"region":"us"}', [1]],
    ['since=2020-01-02&until=2020-01-02', [1]],
    ['asOf=0', [0]],
    ['asOf=2026-03-01', []],
    ['asOf=2026-03-03', [0, 1]],
    ['asOf=2026-03-03T12:30+01:00', [0]],
    ['asOf=2026-03-03T12:30+01', [0]],
    ['asOf=2100-01-01&after=0', [1, 2]],
  ]
  for (const [query, expected] of selections) {
    const { status, text } = await call(`/events?${encodeURI(query)}`)
    expect([status, positionsIn(text)], query).toEqual([200, expected])
    const { code, stdout } = await run('read', ...flagsOf(query))
    expect([code, positionsIn(stdout)], query).toEqual([0, expected])
  }
  expect((await call('/events?asOf=2026-03-03')).headers['tetralog-head']).toBe('1')
  expect(positionsIn((await run('read', '--as-of=2026-03-03', '--last=1')).stdout)).toEqual([1])
  const stream = await call('/events?factGlob=e?.*&limit=2', { headers: FOLLOW })
  expect(positionsIn(stream.text)).toEqual([0, 2])
})

test('bad values are refused, also for a stream', async () => {
  const { call, run } = await shop()
  const queries =
    'entityGlob=a\\ id=7 payload={ payload=null metadata={} since=x until=2026-02-30 asOf=x asOf= asOf=-2'
  for (const query of queries.split(' ')) {
    for (const headers of [{}, FOLLOW]) {
      const { status, json } = await call(`/events?${encodeURI(query)}`, { headers })
      expect([status, json.code], query).toEqual([400, 'ERR_INVALID_ARGUMENT'])
    }
    const { code, stdout } = await run('read', ...flagsOf(query))
    expect([code !== 0, stdout], query).toEqual([true, ''])
  }
})

test('conditions take globs and ids, but not so many that the writer stalls', async () => {
  const { call, store } = await shop()
  const statusOf = async (match: object) =>
    (await call('/events', { body: { events: [PLACED], unless: { match } } })).status
  expect(await statusOf({ fact: { glob: '*.placed' } })).toBe(409)
  expect(await statusOf({ id: id(1) })).toBe(409)
  expect(await statusOf({ id: id(1), entity: { glob: '*eu' } })).toBe(201)
  await store.append(eventsOf('e', 2000))
  expect(await statusOf({ entity: Array(3000).fill({ glob: '*x' }) })).toBe(413)
})

test('the lineage of an event is a route and a command', async () => {
  const { call, run } = await shop()
  const { json } = await call('/events/2/lineage')
  expect([positions(json.events), json.edges]).toEqual([[0, 2], [[0, 2]]])
  expect(await call('/events/2/lineage', { method: 'HEAD' })).toMatchObject({
    status: 200,
    text: '',
  })
  expect((await call('/events/3/lineage')).status).toBe(404)
  expect((await call('/events/x/lineage')).status).toBe(400)
  expect(positionsIn((await run('lineage', '0')).stdout)).toEqual([0, 2])
  expect((await run('lineage', '0', '--dot')).stdout).toContain('\n  0 -> 2;\n}\n')
  expect(await run('lineage', '3')).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('no event at position 3'),
  })
  expect((await run('lineage', 'x')).code).toBe(2)
})

test('commands export with gzip, and delete by id', async () => {
  const { run, store } = await shop()
  const file = join(temporaryFolder(), 'eu.ndjson.gz')
  await run('export', file, '--scope-glob=*eu')
  expect(positionsIn(gunzipSync(readFileSync(file)).toString())).toEqual([0, 2])
  await run('delete', `--id=${id(1)}`, '--yes')
  expect(positions(await store.all().toArray())).toEqual([0, 2])
})

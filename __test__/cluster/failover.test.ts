// Clients of several nodes: they never read older state, leave a node that falls behind, and all get their turn.
import { describe, expect, test, vi } from 'vitest'
import type { Store } from '../../index.js'
import { allowWarnings, OUTAGE_WARNINGS } from '../helpers/warnings.js'
import { connected } from '../remote/processes.js'
import { eventually, TOKENS } from '../server/servers.js'
import { MemoryJournal } from './memory-journal.js'
import { clusterOf, EVENT, expectEqual, linkedNode, nodeOf, servedNode, twoNodes } from './nodes.js'

allowWarnings(...OUTAGE_WARNINGS)

vi.setConfig({ testTimeout: 120_000 })

const count = { initial: () => 0, apply: (n: number) => n + 1 }

async function clientOfTwo(start: typeof servedNode = servedNode) {
  const journal = new MemoryJournal()
  const [a, b] = [await start(journal), await start(journal)]
  const urls = [a.proxy.url, b.proxy.url] as never
  const client = await connected(urls, { token: TOKENS.admin, onConnectionChange() {} })
  const loseFirst = (): void => {
    a.proxy.target = undefined
    a.proxy.reset()
  }
  return { a, b, urls, client, loseFirst }
}

type Use = (client: Store, node: Store) => Promise<unknown>

describe('after a failover to a node that is behind, a client waits for', () => {
  test.each<[string, Use, Use, unknown]>([
    ['its deletion', (client) => client.delete('e'), (client) => client.exists('e'), false],
    ['its value', (client) => client.meta.set('n', 2), (client) => client.meta.get('n'), 2],
    [
      'a value that it has only read',
      (client, node) => node.meta.set('n', 3).then(() => client.meta.get('n')),
      (client) => client.meta.get('n'),
      3,
    ],
  ])('%s', { tags: 'slow' }, async (_, write, read, due) => {
    const { a, b, client, loseFirst } = await clientOfTwo()
    await Promise.all([a.store.append(EVENT), a.store.meta.set('n', 1)])
    await b.store.sync()
    b.way.isCut = true
    await write(client, a.store)
    loseFirst()
    const reading = read(client, b.store)
    await eventually(() =>
      expect(client.connection?.problem).toMatch(/may lack what the client has seen/),
    )
    b.way.isCut = false
    expect(await reading).toBe(due)
  })
})

test('without the journal, local reads go on at a node that has all that the client has seen', {
  tags: 'slow',
}, async () => {
  const { a, b, client, loseFirst } = await clientOfTwo((journal) =>
    servedNode(journal, { reads: 'local' }),
  )
  await client.append(EVENT)
  await b.store.sync()
  for (const { way } of [a, b]) way.isCut = true
  await eventually(() => expect(client.connection?.state).toBe('degraded'))
  loseFirst()
  await eventually(() =>
    expect(client.connection).toMatchObject({ state: 'degraded', url: `${b.proxy.url}/` }),
  )
  expect(await client.head()).toBe(0)
  for (const { way } of [a, b]) way.isCut = false
  await eventually(() => expect(client.connection?.state).toBe('connected'))
})

test('a client that only follows leaves a node that has lost its journal', {
  tags: 'slow',
}, async () => {
  // The news has to pass from the node's thread to the server's.
  const { a, b, urls, client } = await clientOfTwo(linkedNode)
  const [model, own] = [client.project(count), a.store.project(count)]
  await eventually(() => expect([model.live, own.live]).toEqual([true, true]))
  a.way.isCut = true
  await b.store.append(EVENT)
  expect(await model.upTo(0)).toBe(1)
  expect([client.connection?.url, own.live]).toEqual([`${b.proxy.url}/`, false])
  const late = await connected(urls, { token: TOKENS.admin })
  expect(late.connection).toMatchObject({ state: 'connected', url: `${b.proxy.url}/` })
  a.way.isCut = false
})

test('so it does behind a load balancer', async () => {
  const { a, b } = await clientOfTwo()
  const client = await connected(a.proxy.url, { token: TOKENS.admin })
  const model = client.project(count)
  a.proxy.target = b.proxy.target
  a.way.isCut = true
  await b.store.meta.set('n', 1)
  await b.store.append(EVENT)
  expect(await model.upTo(0)).toBe(1)
  a.way.isCut = false
})

test('a consumer goes on at the next node, although its last one has not seen the connection end', {
  tags: 'slow',
}, async () => {
  const { a, b, client } = await clientOfTwo()
  const consumer = await client.consume('work', {}, () => {}, { from: 'start' })
  a.proxy.target = undefined
  for (const passage of a.proxy.passages) {
    passage.silence()
    passage.abandon()
  }
  await b.store.append(EVENT)
  // The first node would give up the client after a minute.
  await eventually(() => expect([consumer.active, consumer.position]).toEqual([true, 0]))
})

describe('execute() among nodes', () => {
  test.each(['linked', 'not linked'])(
    'gives all 64 callers of three nodes that are %s their turn',
    { tags: 'slow' },
    async (how) => {
      const journal = new MemoryJournal()
      const stores: Store[] = []
      for (const _ of [1, 2, 3])
        stores.push((await (how === 'linked' ? servedNode : nodeOf)(journal)).store)
      // Nobody stops until every caller has had three turns, so a node that waits until the others are done waits for ever.
      const turns = Array.from({ length: 64 }, () => 0)
      const caller = async (nth: number): Promise<void> => {
        for (let own = 1; Math.min(...turns) < 3; own += 1) {
          await stores[nth % 3]?.execute(count, 'e', () => ({ fact: 'f', payload: nth }))
          turns[nth] = own
        }
      }
      await Promise.all(turns.map((_, nth) => caller(nth)))
      await expectEqual(...stores)
      const events = await (stores[0] as Store).stream('e').toArray()
      const stored = turns.map((_, nth) => events.filter(({ payload }) => payload === nth).length)
      expect(stored).toEqual(turns)
    },
  )

  test('goes on when the node whose turn it is has gone', { tags: 'slow' }, async () => {
    const { a, b } = await twoNodes()
    await a.store.append(EVENT)
    const { tickets } = clusterOf(a.store)
    const take = vi.spyOn(tickets, 'take')
    let decisions = 0
    const stuck = a.store.execute(
      count,
      'e',
      async () => {
        if (++decisions === 1) await b.store.append(EVENT)
        else await b.store.execute(count, 'e', () => ({ fact: 'other' }))
        return decisions === 1 ? { fact: 'f' } : undefined
      },
      { attempts: 2 },
    )
    await eventually(async () => expect((await b.store.latest('e'))?.fact).toBe('other'))
    await stuck
    expect(take).toHaveBeenCalledTimes(1)
  })
})

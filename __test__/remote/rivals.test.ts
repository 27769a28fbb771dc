// Commands take no lock until one has lost a conflict. From then on its rivals must queue, wherever they run.
import { randomUUID } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import type { Fold, Store } from '../../index.js'
import { RpcClient } from '../../src/remote/rpc/client.js'
import { MemoryJournal } from '../cluster/memory-journal.js'
import { gate, nodeOf } from '../cluster/nodes.js'
import { Relay } from '../helpers/relay.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { eventually } from '../server/servers.js'
import { fileWith, grant, SECRET, signed } from '../server/signing.js'
import { connected } from './processes.js'

vi.setConfig({ testTimeout: 120_000 })

const HOT = 'acme/hot'
const count: Fold<number> = { name: 'count', initial: () => 0, apply: (n) => n + 1 }
const counted = (before: number) => ({ fact: 'counted', payload: before })
const ACME = { entity: { prefix: 'acme/' } }

const three = <T>(make: () => Promise<T>): Promise<T[]> => Promise.all([make(), make(), make()])

async function serve(store: Store): Promise<(limits?: object) => Promise<Store>> {
  const { url } = await store.serve({
    host: '127.0.0.1',
    port: 0,
    jwt: { secret: fileWith(SECRET) },
  })
  return (limits) => connected(url, { token: signed({ tetralog: grant('append', limits) }) })
}

const plainServer = async () => serve(await openStore(temporaryFolder(), { durability: 'none' }))

function sharing(): () => Promise<Store> {
  const folder = temporaryFolder()
  return () => openStore(folder, { shared: true, durability: 'none' })
}

function nodes(): () => Promise<Store> {
  const journal = new MemoryJournal()
  return async () => (await nodeOf(journal)).store
}

const WAYS: Record<string, () => Promise<Store[]>> = {
  'processes of a directory': () => three(sharing()),
  'clients of a server': async () => three(await plainServer()),
  async 'limited clients'() {
    const connect = await plainServer()
    return three(() => connect(ACME))
  },
  async 'a process and clients of two servers'() {
    const stores = await three(sharing())
    const clients = stores.slice(1).map(async (store) => (await serve(store))())
    return [stores[0] as Store, ...(await Promise.all(clients))]
  },
  nodes: () => three(nodes()),
  async 'limited clients of three nodes'() {
    const stores = await three(nodes())
    return Promise.all(stores.map(async (store) => (await serve(store))(ACME)))
  },
}

describe.each(Object.entries(WAYS))('among %s', (_, open) => {
  test('64 callers on one entity and a slow one all succeed, and then take no lock', {
    tags: 'slow',
  }, async () => {
    const stores = await open()
    const [own, ...others] = stores as [Store, ...Store[]]
    const callers = Array.from({ length: 64 }, (_, nth) => stores[nth % 3] as Store)
    await Promise.all(callers.map((store) => store.execute(count, HOT, counted)))

    let isDone = false
    const fast = others.map(async (store) => {
      while (!isDone) await store.execute(count, HOT, counted)
    })
    try {
      for (let nth = 0; nth < 4; nth++) await own.execute(count, HOT, (n) => sleep(60, counted(n)))
    } finally {
      isDone = true
      await Promise.all(fast)
    }
    await own.sync()
    const events = await own.stream(HOT).toArray()
    expect(events.map(({ payload }) => payload)).toEqual(events.map(({ version }) => version))

    const call = vi.spyOn(RpcClient.prototype, 'call')
    onTestFinished(() => call.mockRestore())
    await eventually(async () => {
      call.mockClear()
      await own.execute(count, HOT, counted)
      expect(call.mock.calls.filter(([{ name }]) => /turn|joinLock/.test(name))).toEqual([])
    })
  })

  test('a command with an id never decides on its own events', { tags: 'slow' }, async () => {
    const stores = await open()
    const place = (placed: number) => (placed === 0 ? counted(0) : expect.fail('placed twice'))
    for (let nth = 0; nth < 30; nth++) {
      const id = randomUUID()
      const results = await Promise.all(
        stores.map((store, lag) =>
          sleep(lag * (nth % 4)).then(() => store.execute(count, `acme/${nth}`, place, { id })),
        ),
      )
      expect(results.map(({ state }) => state)).toEqual([1, 1, 1])
      expect(results.filter(({ receipt }) => !receipt?.duplicate)).toHaveLength(1)
    }
  })
})

test('commands with one attempt queue from the start', async () => {
  const stores = await three(await plainServer())
  const once = (store: Store) =>
    store.execute(count, HOT, (n) => sleep(5, counted(n)), { attempts: 1 })
  const results = await Promise.all([...stores, ...stores].map(once))
  expect(results.map(({ state }) => state).sort()).toEqual([1, 2, 3, 4, 5, 6])
})

test("a tenant's locks, however many, do not make another tenant queue", async () => {
  const connect = await serve(await sharing()())
  const [acme, globex] = [await connect(ACME), await connect({ entity: { prefix: 'globex/' } })]
  const names = [HOT, ...Array.from({ length: 200 }, (_, nth) => `globex/${nth}`)]
  const leave = gate()
  let entered = 0
  const decide = (): Promise<undefined> => {
    entered++
    return leave.promise.then(() => undefined)
  }
  const holding = names.map((name) => globex.execute(count, name, decide, { attempts: 1 }))
  await eventually(() => expect(entered).toBe(names.length))
  const call = vi.spyOn(RpcClient.prototype, 'call')
  onTestFinished(() => call.mockRestore())
  await acme.execute(count, HOT, counted)
  expect(call.mock.calls.filter(([{ name }]) => name === 'joinLock')).toEqual([])
  leave.resolve()
  await Promise.all(holding)
})

test.each(Object.entries(WAYS).slice(0, 2))(
  'among %s, a decision that takes most of the time of a lock succeeds',
  { tags: 'slow' },
  async (_, open) => {
    const [own, ...others] = (await open()) as [Store, ...Store[]]
    let isDone = false
    const fast = others.map(async (store) => {
      while (!isDone) await store.execute(count, HOT, (n) => sleep(20, counted(n)))
    })
    const slow = own.execute(count, HOT, (n) => sleep(550, counted(n)))
    await expect(slow.finally(() => (isDone = true))).resolves.toHaveProperty('receipt.count', 1)
    await Promise.all(fast)
  },
)

test.each([
  ['a server', () => openStore(temporaryFolder(), { durability: 'none' })],
  ['a node', nodes()],
])(
  'a slow client of %s queues again after a cut connection took its lock',
  { tags: 'slow' },
  async (_, open) => {
    const { url } = await (await open()).serve({ host: '127.0.0.1', port: 0, anonymous: true })
    const relay = await Relay.to(Number(new URL(url).port))
    onTestFinished(() => relay.close())
    const [own, rivals] = [await connected(relay.url), await three(() => connected(url))]
    let isDone = false
    const fast = rivals.map(async (store) => {
      while (!isDone) await store.execute(count, HOT, counted)
    })
    let decisions = 0
    const slow = own.execute(count, HOT, (n) => {
      // By the second decision, it has the lock.
      if (++decisions === 2) relay.reset()
      return sleep(200, counted(n))
    })
    await expect(slow.finally(() => (isDone = true))).resolves.toHaveProperty('receipt.count', 1)
    await Promise.all(fast)
  },
)

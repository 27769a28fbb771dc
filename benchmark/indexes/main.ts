// The program behind `npm run bench indexes`. It measures a declared index beside a tag, and beside an expression index of SQLite.
import { join } from 'node:path'
import { type Filter, Store } from 'tetralog'
import { appendAhead, batchSize, fillStore, inFreshStore } from '../contenders/subjects.js'
import { type Contender, type Kind, rate, type Settings } from '../measurement.js'
import { touch } from '../measurements/sink.js'
import { type Measure, runProgram } from '../program.js'
import { batchesOfOrders, customerOf, type Order, ordersOfCustomer } from './orders.js'
import { ordersInSqlite } from './sqlite.js'

const index = { name: 'customer', on: 'payload.customer.id' }
const smoke = 5000

type Find = (id: string) => Order['payload'][] | Promise<Order['payload'][]>

async function measureAppends(settings: Settings, measure: Measure): Promise<void> {
  const count = Math.min(settings.events, 300_000)
  const batches = [...batchesOfOrders(count)]
  const append = (isIndexed: boolean) =>
    inFreshStore(settings, {}, async (store) => {
      if (isIndexed) await store.indexes.create(index)
      // Closing waits for the work in the background, so that counts too.
      return rate(count, () => appendAhead(store, batches).then(() => store.close()))
    })
  await measure({
    name: `append batches of ${batchSize}, 4 in flight`,
    unit: 'events/s',
    size: `${count} events`,
    contenders: [
      { name: 'one index', kind: 'tetralog', round: () => append(true) },
      { name: 'none', kind: 'control', round: () => append(false) },
    ],
  })
}

async function measureFilled({ events, folder, rounds }: Settings, measure: Measure) {
  await fillStore(join(folder, 'store'), batchesOfOrders(events))
  await fillStore(join(folder, 'tagged'), batchesOfOrders(events, true))
  // A smoke run installs nothing.
  const peers = events > smoke ? [ordersInSqlite(join(folder, 'orders.db'), events)] : []
  await using store = await Store.open(join(folder, 'store'))
  await using tagged = await Store.open(join(folder, 'tagged'))
  const size = `${events} events`

  let builds = 0
  const build = () => {
    // Another list of facts makes another definition, which cannot reuse the files of the last round.
    const fact = ['placed', `round ${builds++}`]
    return rate(events, () => store.indexes.create({ ...index, fact }))
  }
  const peerBuilds = peers.map(({ name, createIndex, deleteIndex }): Contender => {
    const round = () => {
      deleteIndex()
      return rate(events, createIndex)
    }
    return { name, kind: 'peer', round }
  })
  await measure({
    ...{ name: 'build an index', unit: 'events/s', size, rounds: Math.min(rounds, 3) },
    contenders: [{ name: 'indexes.create()', kind: 'tetralog', round: build }, ...peerBuilds],
  })

  await store.indexes.create(index)
  for (const peer of peers) peer.createIndex()
  const length = Math.min(4000, events / ordersOfCustomer)
  const ids = Array.from({ length }, (_, nth) => customerOf((nth * 7919) % events, events))
  const reader = (name: string, kind: Kind, find: Find): Contender => ({
    ...{ name, kind },
    round: () =>
      rate(ids.length, async () => {
        for (const id of ids) {
          const orders = await find(id)
          if (orders.length < ordersOfCustomer) throw new Error(`${name} lacks orders of ${id}.`)
          for (const { total } of orders) touch(total)
        }
      }),
  })
  const query = async (of: Store, filter: Filter<Order>) =>
    (await of.query<Order>(filter).toArray()).map(({ payload }) => payload)
  await measure({
    name: `${ordersOfCustomer} events of a customer`,
    ...{ unit: 'reads/s', size, isWarmedUp: true, keepsGarbage: true },
    // A round takes a fifth of a second, and rounds differ by more than the contenders do.
    rounds: rounds * 7,
    contenders: [
      reader('by an indexed member', 'tetralog', (id) =>
        query(store, { payload: { customer: { id } } }),
      ),
      reader('by a tag', 'tetralog', (id) => query(tagged, { tags: { all: [id] } })),
      ...peers.map(({ name, find }) => reader(name, 'peer', find)),
    ],
  })
  for (const peer of peers) peer.close()
}

await runProgram({
  name: 'indexes',
  events: 'events of the store that is searched',
  usual: { events: 5_000_000, rounds: 7, smoke },
  work: async (settings, measure) => {
    await measureAppends(settings, measure)
    await measureFilled(settings, measure)
  },
})

// The program behind `npm run bench trust`. It measures protected stores and encrypted payloads beside a plain store,
// and unique encrypted values beside unique tags.
import { join } from 'node:path'
import { generateKey, generateSigner, Store, type StoreOptions } from 'tetralog'
import { appendAhead, batchSize, inFreshStore } from '../contenders/subjects.js'
import { type Contender, rate } from '../measurement.js'
import { nameOfTwo, touchTwo } from '../measurements/scan.js'
import { touch } from '../measurements/sink.js'
import { runProgram } from '../program.js'
import {
  EventSource,
  type Events,
  groupsOf,
  randomEntities,
  type WorkloadEvent,
} from '../workload.js'
import { uniqueValues } from './unique.js'

/** A round lasts about a second, so a head every second would hardly fall into it. */
const headMs = 250

interface Way {
  readonly name: string
  readonly options: StoreOptions
  readonly events: Events
}

/** Makes a payload whose JSON has about 256 bytes. */
const orderOf = (nth: number) => ({
  name: `Customer number ${nth}`,
  email: `customer${nth}@example.com`,
  address: { street: `${nth} Harbour Lane`, city: 'Portsmouth', postcode: `PO1 ${nth % 1000}` },
  total: nth,
  currency: 'EUR',
  note: 'If nobody is at home, leave the parcel with the neighbour',
})

await runProgram({
  name: 'trust',
  events: 'events of each store; those with unique values have five times as many',
  usual: { events: 200_000, rounds: 9, smoke: 5000 },
  work: async (settings, measure) => {
    const { events: count, folder } = settings
    const events = new EventSource().next(count)
    await using vault = await Store.open(join(folder, 'vault'))
    const encrypted = events.map(({ entity, fact, scope, clock, payload, expect }) => {
      return { entity, fact, scope, clock, payload, expect, encrypt: { subject: entity } }
    })
    const integrity = { keys: generateKey(), signer: generateSigner('benchmark').signer }
    const ways: Way[] = [
      { name: 'plain', options: {}, events },
      { name: 'protected', options: { integrity }, events },
      {
        name: 'encrypted',
        options: { encryption: { keys: generateKey(), vault } },
        events: encrypted,
      },
    ]
    const stores = new Map<Way, Store>()
    for (const way of ways) {
      const store = await Store.open(join(folder, way.name), way.options)
      stores.set(way, store)
      await appendAhead(store, groupsOf(way.events, batchSize))
    }
    const contenders = (round: (store: Store, way: Way) => Promise<number>): Contender[] =>
      [...stores].map(([way, store]) => ({
        name: way.name,
        kind: way.name === 'plain' ? 'control' : 'tetralog',
        round: () => round(store, way),
      }))
    const size = `${count} events`
    const append = (way: Way, signs = false) =>
      inFreshStore(settings, way.options, async (store) => {
        // The first tenth has nearly every subject, so the rest finds the data keys cached.
        const batches = groupsOf(way.events, batchSize)
        const first = batches.splice(0, Math.floor(batches.length / 10))
        await appendAhead(store, first)
        const heads = signs ? [store.signHead()] : []
        const timer = setInterval(() => signs && heads.push(store.signHead()), headMs)
        const result = await rate(count - first.length * batchSize, () =>
          appendAhead(store, batches),
        )
        clearInterval(timer)
        await Promise.all(heads)
        return result
      })
    const signing: Contender = {
      name: `protected, with a signed head every ${headMs} ms`,
      kind: 'tetralog',
      round: () => append(ways[1] as Way, true),
    }
    await measure({
      name: `append batches of ${batchSize}, 4 in flight`,
      unit: 'events/s',
      size,
      contenders: [...contenders((_, way) => append(way)), signing],
    })
    const read = (
      name: string,
      unit: 'events/s' | 'reads/s',
      items: number,
      work: (store: Store) => Promise<void>,
    ) =>
      measure({
        ...{ name, unit, size, isWarmedUp: true, keepsGarbage: true },
        contenders: contenders((store) => rate(items, () => work(store))),
      })
    await read(nameOfTwo, 'events/s', count, async (store) => {
      let sum = 0
      for await (const batch of store.all<WorkloadEvent>().batches()) {
        for (const event of batch) sum += touchTwo(event)
      }
      touch(sum)
    })
    const entities = randomEntities(Math.ceil(count / 3), count)
    const some = entities.slice(0, Math.ceil(count / 60))
    await read('stream of a random entity', 'reads/s', some.length, async (store) => {
      for (const entity of some) {
        for (const event of await store.stream<WorkloadEvent>(entity).toArray())
          touch(touchTwo(event))
      }
    })
    await read('latest of a random entity', 'reads/s', entities.length, async (store) => {
      for (const entity of entities) {
        const event = await store.latest<WorkloadEvent>(entity)
        if (event !== undefined) touch(touchTwo(event))
      }
    })
    for (const [way, store] of stores) {
      const orders = way.events.map(({ expect: _, ...rest }, nth) => ({
        ...rest,
        payload: orderOf(nth),
      }))
      for (let at = 0; at < count; at += batchSize)
        await store.append(orders.slice(at, at + batchSize))
    }
    await read('scan, payloads of JSON', 'events/s', count, async (store) => {
      type Order = { fact: string; payload: ReturnType<typeof orderOf> }
      for await (const batch of store.all<Order>({ after: count - 1 }).batches()) {
        for (const event of batch) touch(event.payload.total)
      }
    })
    for (const store of stores.values()) await store.close()
    await uniqueValues(settings, measure)
  },
})

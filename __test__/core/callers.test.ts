// The stack of an error names the function that made the call, even if the engine answers long after it.
import { AsyncLocalStorage } from 'node:async_hooks'
import { tracingChannel } from 'node:diagnostics_channel'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import type { NewEvent, Store } from '../../index.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'

const event = { entity: 'e', fact: 'f', payload: 'x'.repeat(1000) }
const wrong = { entity: 'e' } as NewEvent
const count = { initial: () => 0, apply: (count: number) => count + 1 }
/** No system can read or create this path. */
const belowFile = new URL(`${import.meta.url}/below`)

const CALLS: Record<string, (store: Store) => Promise<unknown>> = {
  'an append that the engine refuses': (store) => store.append(event, { expect: 'none' }),
  'an append that blocks': async (store) => store.appendSync(event, { expect: 'none' }),
  'an append of a wrong event': (store) => store.append(wrong),
  'a large append of a wrong event': (store) => store.append([...Array(5000).fill(event), wrong]),
  latest: (store) => store.latest(3 as never),
  version: (store) => store.version(3 as never),
  event: (store) => store.event(-1),
  verify: (store) => store.verify({ entity: 3 as never }),
  toArray: (store) => store.all({ asOf: 1e9 }).toArray(),
  first: (store) => store.all({ asOf: 1e9 }).first(),
  count: (store) => store.all({ asOf: 1e9 }).count(),
  explain: (store) => store.query().asOf(1e9).explain(),
  'for await': async (store) => {
    for await (const _ of store.stream('e', { asOf: 1e9 })) break
  },
  reduce: (store) => store.all({ asOf: 1e9 }).reduce((count) => count, 0),
  'a conflict of execute': (store) =>
    store.execute(count, 'e', () => store.append(event).then(() => ({ fact: 'f' })), {
      attempts: 1,
    }),
  'a wrong event of execute': (store) => store.execute(count, 'e', () => wrong as never),
  'load of an entity': (store) => store.load(count, 'e', { asOf: 1e9 }),
  'load over filters': (store) => store.load(count, [{ fact: 'f' }], { asOf: 1e9 }),
  'upTo() of a read model that is closed': (store) => {
    const model = store.project(count, { fact: 'other' })
    setTimeout(() => model.close(), 10)
    return model.upTo(1e9)
  },
  'upTo() of a consumer that is closed': async (store) => {
    const consumer = await store.consume('closed', { fact: 'other' }, () => {}, { from: 'start' })
    setTimeout(() => consumer.close(), 10)
    await consumer.upTo(1e9)
  },
  'a loop over a subscription': async (store) => {
    for await (const _ of store.subscribe({}, { after: 1e9 })) break
  },
  consume: (store) => store.consume('c', {}, () => {}, { from: 1e9 }),
  'consumers.retry': (store) => store.consumers.retry('none'),
  'meta.set': (store) => store.meta.set('a', 3n),
  'snapshots.save': (store) => store.snapshots.save('e', { version: 1e6, state: 3 }),
  delete: (store) => store.delete('e', { expect: 1e6 }),
  undelete: (store) => store.undelete('0197a3b0-0000-7000-8000-000000000001'),
  'retention.set': (store) => store.retention.set({ name: 'a' } as never),
  export: (store) => store.export(belowFile),
  import: (store) => store.import(belowFile),
  backup: (store) => store.backup(belowFile),
  'a read that close() ends': async (store) => {
    const reading = store.all().toArray()
    await Promise.all([reading, store.close()])
  },
  'head of a closed store': (store) => closed(store, () => store.head()),
  'stats of a closed store': (store) => closed(store, () => store.stats()),
  'sync of a closed store': (store) => closed(store, () => store.sync()),
}

async function closed(store: Store, call: () => Promise<unknown>): Promise<void> {
  await store.close()
  await call()
}

const channels = [
  ...['append', 'read', 'subscription', 'consumer', 'snapshot', 'compaction'],
  ...['opening', 'closing', 'deletion', 'retention', 'backup'],
]
const listeners = { start() {}, end() {}, asyncStart() {}, asyncEnd() {}, error() {} }

function listen(isOn: boolean): void {
  for (const name of channels) {
    const channel = tracingChannel(`tetralog:${name}`)
    if (isOn) channel.subscribe(listeners)
    else channel.unsubscribe(listeners)
  }
}

describe.each(['no listener', 'a listener'])('with %s, an error names its caller:', (who) => {
  beforeAll(() => listen(who === 'a listener'))
  afterAll(() => listen(false))

  test.each(Object.entries(CALLS))('%s', async (_, call) => {
    const store = await openStore(temporaryFolder(), { durability: 'none' })
    await store.append(Array(5000).fill(event))
    async function theCaller(): Promise<void> {
      await call(store)
    }
    const context = new AsyncLocalStorage<string>()
    for (const run of [theCaller, () => context.run('a context', theCaller)]) {
      const error = await run().then(undefined, (error: unknown) => error)
      expect(error).toMatchObject({ code: expect.stringMatching(/^ERR_/) })
      expect((error as Error).stack).toMatch(/^TetralogError: .*\n[\s\S]*theCaller/)
    }
  })
})

test('refused appends settle in the order of the calls, as all others do', async () => {
  const store = await openStore(temporaryFolder())
  const settled: number[] = []
  const appends = Array.from({ length: 100 }, (_, nth) => {
    const options = nth % 3 === 0 ? { expect: 9999 } : {}
    const done = (): unknown => settled.push(nth)
    return store.append(event, options).then(done, done)
  })
  await Promise.all(appends)
  expect(settled).toEqual(appends.map((_, nth) => nth))
})

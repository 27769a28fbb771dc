// Each way to store an event, and each that waits for one.
import { Readable } from 'node:stream'
import { expect, test } from 'vitest'
import type { Consumer, Fold, Store } from '../../index.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'

const event = { entity: 'a', fact: 'awaited' }
const count: Fold<number> = { initial: () => 0, apply: (count) => count + 1 }

const ways: Record<string, (store: Store) => unknown> = {
  'append()': (store) => store.append(event),
  'appendSync()': (store) => store.appendSync(event),
  'execute()': (store) => store.execute(count, 'a', () => ({ fact: 'awaited' })),
  'import()': (store) => store.import(Readable.from(`${JSON.stringify(event)}\n`)),
  'delete()': (store) => store.delete('old', { append: event }),
  'redact()': (store) => store.redact('old', { append: event }),
  'a handler': async (store) => {
    const handler: Parameters<Store['consume']>[2] = (_, { append }) => append(event)
    await store.consume('handler', { fact: 'asked' }, handler, { from: 'start' })
    await store.append({ entity: 'a', fact: 'asked' })
  },
  'the execute() of a handler': async (store) => {
    const handler: Parameters<Store['consume']>[2] = (_, { execute }) =>
      execute(count, 'a', () => ({ fact: 'awaited' }))
    await store.consume('handler', { fact: 'asked' }, handler, { from: 'start' })
    await store.append({ entity: 'a', fact: 'asked' })
  },
}

/** Waits in every way for an event. Resolves when everybody waits. */
async function wait(store: Store): Promise<{ readonly told: Promise<unknown> }> {
  const events = store.subscribe({ fact: 'awaited' })
  const batches = store.subscribe({ fact: 'awaited' })
  const model = store.project(count, { fact: 'awaited' })
  const first = batches.batches()[Symbol.asyncIterator]()
  await Promise.all([first.next(), model.upTo()])
  const told: Promise<unknown>[] = [
    events[Symbol.asyncIterator]().next(),
    first.next(),
    model.upTo((await store.head()) + 1),
  ]
  if (!store.readOnly) {
    told.push(
      new Promise<void>((resolve, reject) => {
        const consumer: Promise<Consumer> = store.consume(
          'c',
          { fact: 'awaited' },
          () => resolve(),
          { from: 'start' },
        )
        consumer.catch(reject)
      }),
    )
  }
  await Promise.all([events.caughtUp, batches.caughtUp])
  await new Promise((resolve) => setTimeout(resolve, 50))
  return { told: Promise.all(told) }
}

test.each(Object.entries(ways))(
  '%s wakes those who wait, here and in other openers',
  async (_, act) => {
    const folder = temporaryFolder()
    const store = await openStore(folder)
    await store.append({ entity: 'old', fact: 'first', payload: { name: 'Ada' } })
    const [here, elsewhere] = [
      await wait(store),
      await wait(await openStore(folder, { readOnly: true })),
    ]
    await act(store)
    expect(await Promise.all([here.told, elsewhere.told])).toHaveLength(2)
  },
)

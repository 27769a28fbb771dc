// Handlers that wait for their own consumer, or close it.
import { setImmediate } from 'node:timers/promises'
import { expect, test } from 'vitest'
import type { Consumer, Fold } from '../../index.js'
import { eventsOf, memoryStore, openStore, temporaryFolder } from '../helpers/stores.js'

test('a handler may call upTo() if it does not wait for it, or only for earlier events', async () => {
  const store = await memoryStore()
  await store.append(eventsOf('a', 2))
  const reached: Promise<void>[] = []
  const consumer: Consumer = await store.consume(
    'c',
    {},
    async ({ position }) => {
      reached.push(consumer.upTo())
      await consumer.upTo(position - 1)
    },
    { from: 'start' },
  )
  await consumer.upTo()
  expect(await Promise.all(reached)).toHaveLength(2)
})

test('a handler can close its own consumer, and its event does not come again', async () => {
  const folder = temporaryFolder()
  const store = await openStore(folder)
  await store.append(eventsOf('a', 2))
  const handled: number[] = []
  const closeAtOnce = async (): Promise<void> => {
    const consumer: Consumer = await store.consume(
      'c',
      {},
      async (event, { append }) => {
        await consumer.close()
        await append({ entity: 'b', fact: 'done' })
        handled.push(event.position)
      },
      { from: 'start' },
    )
    await consumer.stopped
  }
  await closeAtOnce()
  await closeAtOnce()
  expect(handled).toEqual([0, 1])
})

test('a store that a handler closes waits for this handler', async () => {
  const folder = temporaryFolder()
  const store = await openStore(folder)
  await store.append(eventsOf('a', 1))
  const consumer = await store.consume(
    'c',
    {},
    async (_event, { append }) => {
      void store.close()
      await setImmediate()
      await append({ entity: 'b', fact: 'done' })
    },
    { from: 'start' },
  )
  await consumer.stopped
  await store.close()
  const again = await openStore(folder)
  expect(await again.version('b')).toBe(0)
  expect((await again.consumers.get('c'))?.position).toBe(0)
})

test('a handler can decide on the entity of its event, and compact the store', async () => {
  const store = await memoryStore()
  await store.append([...eventsOf('a', 1), ...eventsOf('b', 1)])
  await store.delete('b')
  const count: Fold<number> = { initial: () => 0, apply: (sum) => sum + 1 }
  const consumer = await store.consume(
    'c',
    { fact: 'f0' },
    async ({ entity }, { execute }) => {
      await store.execute(count, entity, () => ({ fact: 'one' }))
      await execute(count, entity, () => ({ fact: 'two' }))
      await store.compact()
    },
    { from: 'start' },
  )
  await consumer.upTo()
  expect(await store.version('a')).toBe(2)
})

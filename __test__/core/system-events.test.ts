// The events that the store keeps for itself reach folds, projections and consumers only if their filter names them.
import { expect, test, vi } from 'vitest'
import type { Filter, RecordedEvent, Store } from '../../index.js'
import { memoryStore } from '../helpers/stores.js'

const facts = {
  initial: (): string[] => [],
  apply: (all: string[], { fact }: RecordedEvent) => void all.push(fact),
}
const METADATA = { entity: '$$order', fact: '$metadata', payload: {} }

async function storeWithOwnEvents(): Promise<Store> {
  const store = await memoryStore()
  await store.append([{ entity: 'order', fact: 'placed' }, METADATA])
  await (await store.consume('mails', { fact: 'placed' }, () => {}, { from: 'start' })).close()
  await store.consumers.reset('mails', { from: 'start', again: true })
  await store.append({ entity: '$mine', fact: '$own' })
  return store
}

test.each<[Filter[], string[]]>([
  [[{}], ['placed', '$own']],
  [
    [{ entity: { prefix: '' } }, { scope: '' }],
    ['placed', '$own'],
  ],
  [[{ fact: { glob: '*' } }], ['placed', '$own']],
  [[{ fact: '$again' }], ['$again']],
  [
    [{}, { entity: { prefix: '$consumer/' } }],
    ['placed', '$again', '$own'],
  ],
  [[{ fact: { glob: '$*' } }], ['$metadata', '$again', '$own']],
])('%j gets %j', async (filters, expected) => {
  const store = await storeWithOwnEvents()
  expect((await store.load(facts, filters)).state).toEqual(expected)
  expect((await store.execute(facts, filters, () => undefined)).state).toEqual(expected)
  expect(await store.project(facts, filters).upTo()).toEqual(expected)

  const handled: string[] = []
  const handle = ({ fact }: RecordedEvent) => void handled.push(fact)
  await (await store.consume('pushed', filters, handle, { from: 'start', order: 'log' })).upTo()
  expect(handled).toEqual(expected)
  await store.consumers.create('pulled', filters, { from: 'start', order: 'none' })
  const leases = await store.consumers.receive('pulled', { waitMs: 10_000 })
  expect(leases.map(({ event }) => event.fact)).toEqual(expected)
})

test('reads and subscriptions show them, and so does a fold over their entity', async () => {
  const store = await storeWithOwnEvents()
  expect(await store.all().count()).toBe(4)
  for await (const batch of store.subscribe().batches()) {
    expect(batch).toHaveLength(4)
    break
  }
  expect((await store.load(facts, '$$order')).state).toEqual(['$metadata'])
})

test('a key that is read again after a dead letter passes over any number of them', async () => {
  const store = await memoryStore()
  const event = (fact: string) => ({ entity: 'order', fact })
  await store.append([event('first'), ...Array(1500).fill(METADATA), event('second')])
  const handled: string[] = []
  const handle = ({ fact }: RecordedEvent) => {
    if (fact === 'first') throw new Error('it is parked')
    handled.push(fact)
  }
  const options = { order: 'scope', attempts: 1, onRetry() {}, onParked() {} } as const
  await (await store.consume('work', {}, handle, { from: 'start', ...options })).upTo()
  await store.consumers.skip('work', '')
  await vi.waitFor(() => expect(handled).toEqual(['second']), 10_000)
})

// Checkpoints. A read that continues after one notices if the log is another one.
import { cpSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import type { RecordedEvent, Store } from '../../index.js'
import { refusedArgument, rejected } from '../helpers/refusals.js'
import {
  memoryStore,
  onEachBackend,
  openStore,
  positions,
  temporaryFolder,
} from '../helpers/stores.js'

const ENTITIES = ['a', 'b', 'a', 'c', 'b', 'a', 'a', 'c']

async function fill(store: Store): Promise<RecordedEvent[]> {
  for (const [nth, entity] of ENTITIES.entries()) {
    // The order of clocks is the reverse of the order of positions.
    await store.append({ entity, fact: 'f', payload: nth, clock: Uint8Array.of(99 - nth) })
  }
  return await store.all().toArray()
}

onEachBackend((open) => {
  test('a checkpoint is a place, and a later one is a greater string', async () => {
    const events = await fill(await open())
    const places = events.map((event) => event.checkpoint)
    expect([...places].sort()).toEqual(places)
    for (const event of events) {
      const link = event.toJSON().link.slice(0, 16)
      expect(event.checkpoint).toBe(`${String(event.position).padStart(16, '0')}:${link}`)
      expect(event.detach().checkpoint).toBe(event.checkpoint)
      expect(event.toJSON()).not.toHaveProperty('checkpoint')
    }
  })

  test('every read can continue after one', async () => {
    const store = await open()
    const events = await fill(store)
    const clockwise = [...events].reverse()
    for (const [nth, { checkpoint: after, position }] of events.entries()) {
      const later = events.slice(nth + 1)
      const before = events.slice(0, nth).reverse()
      const ofA = (event: RecordedEvent) => event.entity === 'a'
      for (const [reading, expected] of [
        [store.all({ after }), later],
        [store.all({ after, backwards: true }), before],
        [store.all({ after, limit: 2 }), later.slice(0, 2)],
        [store.stream('a', { after }), later.filter(ofA)],
        [store.stream('a', { after, backwards: true }), before.filter(ofA)],
        [store.stream('none', { after }), []],
        [store.query({ entity: 'a' }, { after }), later.filter(ofA)],
        [store.query({ entity: 'a' }).after(after), later.filter(ofA)],
        [store.query().after(after).orderBy('clock'), clockwise.slice(events.length - nth)],
        [store.all({ after, asOf: position }), []],
      ] as const) {
        expect(positions(await reading.toArray())).toEqual(positions(expected))
        expect(await reading.count()).toBe(expected.length)
        expect((await reading.first())?.position).toBe(expected[0]?.position)
      }
    }
    expect(await store.all({ after: '' }).count()).toBe(events.length)
    expect(await store.stream('a', { after: '' }).count()).toBe(4)
  })
})

test('every read refuses a log without the event, and says what to do', async () => {
  const [data, backup] = [join(temporaryFolder(), 'data'), join(temporaryFolder(), 'backup')]
  const first = await openStore(data)
  await first.append({ entity: 'a', fact: 'f' })
  await first.close()
  cpSync(data, backup, { recursive: true })
  const second = await openStore(data)
  await second.append({ entity: 'a', fact: 'f' })
  const kept = (await second.event(0)) as RecordedEvent
  const lost = (await second.event(1)) as RecordedEvent
  await second.close()
  rmSync(data, { recursive: true })
  cpSync(backup, data, { recursive: true })

  const restored = await openStore(data)
  const after = lost.checkpoint
  const refusals = async (says: RegExp) => {
    for (const call of [
      () => restored.all({ after }).toArray(),
      () => restored.all({ after }).count(),
      () => restored.stream('a', { after }).first(),
      () => restored.stream('b', { after }).toArray(),
      () => restored.query({ fact: 'f' }, { after }).toArray(),
      () => restored.query({ fact: 'f' }).after(after).count(),
      () => restored.query({ fact: 'f' }).after(after).explain(),
    ]) {
      const error = await rejected(call, 'ERR_CHECKPOINT_DIVERGED', { position: 1 })
      expect(error.message).toMatch(says)
      expect(error.message).toContain('an older backup was restored')
    }
  }
  await refusals(/ends at position 0/)
  await restored.append({ entity: 'a', fact: 'f' })
  await refusals(/another event at position 1/)
  expect(await restored.all({ after: kept.checkpoint }).count()).toBe(1)
  const reader = await openStore(data, { readOnly: true })
  await rejected(() => reader.all({ after }).toArray(), 'ERR_CHECKPOINT_DIVERGED')
  expect(await reader.all({ after: kept.checkpoint }).count()).toBe(1)
})

test('a text that is no checkpoint is refused at the call', async () => {
  const store = await memoryStore()
  const [event] = await fill(store)
  const { checkpoint } = event as RecordedEvent
  const wrong = [
    '7',
    'start',
    `${checkpoint}0`,
    checkpoint.slice(1),
    ` ${checkpoint}`,
    `99${checkpoint.slice(2)}`,
  ]
  for (const after of [...wrong, `${checkpoint}\n`, checkpoint.replace(':', '-')]) {
    refusedArgument(() => store.all({ after }), 'options.after')
    refusedArgument(() => store.stream('a', { after }), 'options.after')
    refusedArgument(() => store.query().after(after), 'position')
  }
  refusedArgument(() => store.all({ from: 1, after: checkpoint }), 'options.after')
})

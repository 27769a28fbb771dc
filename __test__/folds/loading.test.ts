import { beforeEach, expect, test } from 'vitest'
import type { Fold, Store } from '../../index.js'
import { refused, rejected, rejectedArgument } from '../helpers/refusals.js'
import { eventsOf, memoryStore } from '../helpers/stores.js'

const facts: Fold<string[]> = {
  initial: () => [],
  apply: (all, event) => {
    all.push(event.fact)
  },
}

let store: Store
beforeEach(async () => {
  store = await memoryStore()
  await store.append([...eventsOf('a', 2), ...eventsOf('b', 1, 7), ...eventsOf('a', 1, 2)])
})

test('load() gives the state and the version of an entity', async () => {
  expect(await store.load(facts, 'a')).toEqual({ state: ['f0', 'f1', 'f2'], version: 2 })
  expect(await store.load(facts, 'c')).toEqual({ state: [], version: -1 })
})

test('load() over a query or filters gives a condition that fails when another event matches', async () => {
  for (const over of [[{ fact: ['f0', 'f7'] }], store.query().fact('f0', 'f7')]) {
    const { state, head, unless } = await store.load(facts, over)
    expect(state).toEqual(['f0', 'f7'])
    expect(head).toBe(await store.head())
    await store.append({ entity: 'a', fact: 'f1' }, { unless })
    await store.append({ entity: 'a', fact: 'x' }, { unless })
  }
  const { unless } = await store.load(facts, [{ fact: 'f0' }])
  await store.append({ entity: 'z', fact: 'f0' })
  await rejected(() => store.append({ entity: 'a', fact: 'x' }, { unless }), 'ERR_CONDITION_FAILED')
})

test('load() gives the state as of a position', async () => {
  expect(await store.load(facts, 'a', { asOf: 2 })).toEqual({ state: ['f0', 'f1'], version: 1 })
  expect(await store.load(facts, 'a', { asOf: -1 })).toEqual({ state: [], version: -1 })
  const over = await store.load(facts, [{ entity: 'a' }], { asOf: 2 })
  expect([over.state, over.head]).toEqual([['f0', 'f1'], 2])
})

test('a fold may be an instance of a class', async () => {
  class Sum implements Fold<number> {
    readonly step = 2
    initial(): number {
      return this.step
    }
    apply(sum: number): number {
      return sum + this.step
    }
  }
  expect(await store.load(new Sum(), 'a')).toEqual({ state: 8, version: 2 })
})

test('load() rejects with what a fold throws, and can be called again', async () => {
  const failed = new Error('failed')
  const failing: Fold<number> = {
    initial: () => 0,
    apply: () => {
      throw failed
    },
  }
  await expect(store.load(failing, 'a')).rejects.toBe(failed)
  await expect(store.load(failing, [{ fact: 'f7' }])).rejects.toBe(failed)
  expect((await store.load(failing, 'c')).state).toBe(0)
})

test('a number or boolean that a fold returns by mistake does not take the place of an object', async () => {
  const listing = {
    initial: () => [] as string[],
    apply: (list: string[]) => list.push('f') as never,
  }
  const { message } = await rejectedArgument(() => store.load(listing, 'a'), 'fold.apply')
  expect(message).toMatch(/^fold.apply returned 1 .*return nothing/)
  const removing = {
    initial: () => new Set(),
    apply: (set: Set<unknown>) => set.delete(1) as never,
  }
  await rejectedArgument(() => store.load(removing, 'a'), 'fold.apply')
  await expect(store.project(listing).upTo()).rejects.toThrow('return nothing')
})

test('a fold that begins without an object may go from an object to a number or boolean', async () => {
  const toggling: Fold<{ open: true } | false> = {
    initial: () => false,
    apply: (state) => (state ? false : { open: true }),
  }
  expect((await store.load(toggling, 'a', { asOf: 1 })).state).toBe(false)
  expect((await store.load(toggling, 'a')).state).toEqual({ open: true })
})

test.each([
  ['fold', () => store.load((() => 0) as never, 'a')],
  ['fold.initial', () => store.load({ apply: () => 0 } as never, 'a')],
  ['fold.apply', () => store.load({ initial: () => 0, apply: 3 } as never, 'a')],
  ['apply', () => store.load({ initial: () => 0, apply: async () => 0 } as never, 'a')],
  ['fold.name', () => store.load({ ...facts, name: 'a\0b' }, 'a')],
  ['fold.name', () => store.load({ ...facts, name: '' }, 'a')],
  ['fold.revision', () => store.load({ ...facts, revision: -1 }, 'a')],
  ['fold.upgrade', () => store.load({ ...facts, upgrade: 3 as never }, 'a')],
  ['fold.snapshotEvery', () => store.load({ ...facts, snapshotEvery: 0 }, 'a')],
  ['over', () => store.load(facts, undefined as never)],
  ['over', () => store.load(facts, store.query().limit(3))],
  ['over[0].fcat', () => store.load(facts, [{ fcat: 'f0' } as never])],
  ['options.asOf', () => store.load(facts, 'a', { asOf: 0.5 })],
  ['options.as', () => store.load(facts, 'a', { as: 1 } as never)],
])('a wrong argument is named: %s', async (argument, call) => {
  await rejectedArgument(call, argument)
})

test('a method that was taken off its store says so, and a closed store too', async () => {
  const { load } = store
  await rejectedArgument(async () => load(facts, 'a'), 'load()')
  await store.close()
  await rejected(() => store.load(facts, 'a'), 'ERR_CLOSED')
  await rejected(() => store.load(facts, [{ fact: 'f0' }]), 'ERR_CLOSED')
  refused(() => store.query(), 'ERR_CLOSED')
})

test('an error of a fold stays the same object, and its stack names the event', async () => {
  const store = await memoryStore()
  await store.append(['a', 'b', 'c'].map((entity) => ({ entity, fact: 'booked' })))
  const error = new TypeError('no seats')
  const failingAt = (entity: string) => ({
    initial: () => 0,
    apply(count: number, event: { entity: string }) {
      if (event.entity === entity) throw error
      return count + 1
    },
  })
  const projected = () => {
    const model = store.project(failingAt('b'))
    model.stopped.catch(() => {})
    return model.upTo()
  }
  const calls: [string, () => Promise<unknown>][] = [
    ["0 (entity 'a'", () => store.load(failingAt('a'), 'a')],
    ["1 (entity 'b'", projected],
    ["2 (entity 'c'", () => store.execute(failingAt('c'), [{ fact: 'booked' }], () => undefined)],
    ["1 (entity 'b'", () => store.query().reduce(failingAt('b').apply, 0)],
  ]
  for (const [named, call] of calls) {
    await expect(call()).rejects.toBe(error)
    expect(error.stack?.match(/event at position .*/g)).toEqual([expect.stringContaining(named)])
  }
  expect(error.message).toBe('no seats')
})

// store.latest() with a list of entities.
import { expect, onTestFinished, test, vi } from 'vitest'
import { Cursor } from '../../src/core/read/cursor.js'
import { rejected } from '../helpers/refusals.js'
import { eventsOf, memoryStore, onEachBackend, testOfWriter } from '../helpers/stores.js'

onEachBackend((make) => {
  test('the newest events come in the order of the names, with undefined for those that have none', async () => {
    const store = await make()
    await store.append([...eventsOf('a', 3), ...eventsOf('ü', 2), ...eventsOf('c', 1)])
    const found = await store.latest(['c', 'none', 'a', 'ü', 'a'])
    expect(found.map((event) => event && [event.entity, event.version])).toEqual([
      ['c', 0],
      undefined,
      ['a', 2],
      ['ü', 1],
      ['a', 2],
    ])
    expect(found[2]?.toJSON()).toEqual((await store.latest('a'))?.toJSON())
    expect((await store.latest(['ü', 'a', 'ü'])).map((event) => event?.position)).toEqual([4, 2, 4])
    expect(await store.latest(['none'])).toEqual([undefined])
    expect(await store.latest([])).toEqual([])
  })

  test('what is deleted or redacted is left out, as for one entity', async () => {
    const store = await make()
    await store.append([...eventsOf('a', 2), ...eventsOf('b', 1), { entity: 'a', fact: 'wrong' }])
    await store.append({ entity: 'c', fact: 'named', payload: { name: 'Ada', n: 1 } })
    await store.delete({ fact: 'wrong' })
    await store.delete('b')
    await store.redact('c', { members: ['name'] })
    for (const _ of ['before', 'after a compaction']) {
      const [a, b, c] = await store.latest(['a', 'b', 'c'])
      expect([a?.version, b, c?.payload]).toEqual([1, undefined, { n: 1 }])
      await store.compact()
    }
  })

  test('a list that takes many batches is of one moment', async () => {
    const store = await make()
    const names = Array.from({ length: 3000 }, (_, nth) => `order:${nth}`)
    const round = () => names.map((entity) => ({ entity, fact: 'f', payload: 'x'.repeat(1000) }))
    await store.append(round())
    const appends = Promise.all([store.append(round()), store.append(round())])
    const found = await store.latest(names.toReversed())
    await appends
    expect(found.map((event) => event?.entity)).toEqual(names.toReversed())
    expect(new Set(found.map((event) => event?.version)).size).toBe(1)
  })

  test('a wrong name refuses the whole call', async () => {
    const store = await make()
    const wrong = (names: unknown[]) => store.latest(names as string[])
    await rejected(() => wrong(['a', 7]), 'ERR_INVALID_ARGUMENT', { argument: 'entities[1]' })
    expect((await rejected(() => wrong(['a\0b']), 'ERR_INVALID_ARGUMENT')).message).toContain('NUL')
    await rejected(() => wrong(['a', '']), 'ERR_INVALID_ARGUMENT', { argument: 'entities[1]' })
    await rejected(() => wrong(['x'.repeat(1025)]), 'ERR_LIMIT_EXCEEDED', {
      argument: 'entities[0]',
    })
    await rejected(() => wrong(Array(65_537).fill('a')), 'ERR_LIMIT_EXCEEDED', {
      argument: 'entities',
    })
    await store.close()
    await rejected(() => wrong([]), 'ERR_CLOSED')
  })
})

testOfWriter(
  'an entity is found although its event is replaced during the read, as by a rewrap',
  async () => {
    const store = await memoryStore()
    const names = Array.from({ length: 50 }, (_, n) => `person:${n}`)
    // Large events make the read take several batches.
    const events = names.map((entity) => ({ entity, fact: 'key', payload: 'x'.repeat(200_000) }))
    const { lastPosition } = await store.append(events)
    const { pull } = Cursor.prototype
    const pulling = vi.spyOn(Cursor.prototype, 'pull')
    onTestFinished(() => pulling.mockRestore())
    pulling.mockImplementationOnce(async function (this: Cursor<unknown>) {
      const items = await pull.call(this)
      await store.append(events)
      await store.delete({ fact: 'key' }, { upTo: lastPosition })
      return items
    })
    const found = await store.latest([...names, 'none'])
    expect(found.map((event) => event?.entity)).toEqual([...names, undefined])
    expect(found.at(-2)?.version).toBe(1)
  },
)

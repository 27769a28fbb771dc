import { describe, expect, test } from 'vitest'
import { refusedArgument, rejected, rejectedArgument } from '../helpers/refusals.js'
import { eventsOf, memoryStore, openStore, temporaryFolder } from '../helpers/stores.js'

describe('store.snapshots', () => {
  test('gives back a state with all that is in it', async () => {
    const folder = temporaryFolder()
    const store = await openStore(folder)
    await store.append(eventsOf('a', 3))
    const state = { map: new Map([['k', 1n]]), date: new Date(5), set: new Set([1]), u: undefined }
    await store.snapshots.save('a', { version: 1, state, metadata: { by: 'me' }, revision: 3 })
    await store.close()
    const { snapshots } = await openStore(folder)
    const snapshot = await snapshots.load('a')
    expect(snapshot).toEqual({
      entity: 'a',
      name: '',
      revision: 3,
      version: 1,
      state,
      metadata: { by: 'me' },
      savedAt: expect.any(Date),
    })
    expect(await snapshots.load('b')).toBeUndefined()
    expect(await snapshots.load('a', { name: 'other' })).toBeUndefined()
  })

  test('lists those of all entities, except deleted ones', async () => {
    const store = await memoryStore()
    const fold = { name: 'n', snapshotEvery: 1, initial: () => 0, apply: (n: number) => n + 1 }
    for (const entity of ['b', 'gone', 'a']) {
      await store.append(eventsOf(entity, 2))
      await store.snapshots.save(entity, { version: 1, state: 0, name: 'n' })
    }
    for (const version of [0, 1]) await store.snapshots.save('a', { version, state: 0 })
    await store.delete('gone')
    await store.load(fold, [{ entity: 'a' }])
    const listed = async (name?: string) =>
      (await store.snapshots.list(undefined, { name }).toArray()).map(
        (one) => `${one.entity}/${one.name}/${one.version}`,
      )
    expect(await listed()).toEqual(['a//1', 'a//0', 'a/n/1', 'b/n/1'])
    expect(await listed('n')).toEqual(['a/n/1', 'b/n/1'])
    expect(await store.snapshots.list().count()).toBe(4)
  })

  test('keeps every version that was saved, and lists the newest first', async () => {
    const { append, snapshots } = await bound()
    await append(eventsOf('a', 12))
    await append(eventsOf('a/b', 1))
    for (const version of [2, 11, 7]) await snapshots.save('a', { version, state: version })
    await snapshots.save('a', { version: 3, state: null, name: 'total' })
    await snapshots.save('a/b', { version: 0, state: 0 })
    const listed = await snapshots.list('a').toArray()
    expect(listed.map(({ name, version }) => [name, version])).toEqual([
      ['', 11],
      ['', 7],
      ['', 2],
      ['total', 3],
    ])
    expect(listed[0]).not.toHaveProperty('state')
    expect(await snapshots.list('a', { name: 'total' }).count()).toBe(1)
    expect((await snapshots.load('a'))?.state).toBe(11)
    expect((await snapshots.load('a', { atMost: 10 }))?.state).toBe(7)
    expect(await snapshots.load('a', { atMost: 1 })).toBeUndefined()
    expect((await snapshots.load('a', { name: 'total' }))?.state).toBeNull()
  })

  test('deletes those of a version, of a name, or all of an entity', async () => {
    const { append, snapshots } = await bound()
    await append(eventsOf('a', 5))
    for (const name of ['x', 'y']) {
      for (const version of [1, 2, 3]) await snapshots.save('a', { version, state: version, name })
    }
    expect(await snapshots.delete('a', { version: 3, name: 'x' })).toBe(1)
    expect((await snapshots.load('a', { name: 'x' }))?.version).toBe(2)
    expect(await snapshots.delete('a', { name: 'y' })).toBe(3)
    expect(await snapshots.delete('a')).toBe(2)
    expect(await snapshots.delete('a')).toBe(0)
    expect(await snapshots.list('a').toArray()).toEqual([])
  })

  test('shows none with events that were deleted since', async () => {
    const store = await memoryStore()
    await store.append([...eventsOf('a', 3), ...eventsOf('b', 3)])
    for (const version of [0, 2]) {
      await store.snapshots.save('a', { version, state: version })
      await store.snapshots.save('b', { version, state: version })
    }
    await store.delete({ entity: 'a', fact: 'f1' })
    expect((await store.snapshots.list('a').toArray()).map(({ version }) => version)).toEqual([0])
    expect((await store.snapshots.load('a'))?.version).toBe(0)
    expect(await store.snapshots.list('b').count()).toBe(2)
  })

  test('refuses versions that do not exist, and states that cannot be copied', async () => {
    const { append, snapshots } = await bound()
    await append(eventsOf('a', 2))
    const save = (snapshot: object) => () => snapshots.save('a', snapshot as never)
    await rejectedArgument(save({ version: 2, state: 1 }), 'snapshot.version')
    await rejectedArgument(save({ state: 1 }), 'snapshot.version')
    await rejectedArgument(save({ version: 1, state: () => 1 }), 'snapshot')
    await rejectedArgument(save({ version: 1, stat: 1 }), 'snapshot.stat')
    await rejectedArgument(save({ version: 1, state: 1, name: 'a\0b' }), 'snapshot.name')
    await rejectedArgument(() => snapshots.load('a', { atMost: -1 }), 'options.atMost')
    refusedArgument(() => snapshots.list('a', { version: 1 } as never), 'options.version')
    expect(await snapshots.list('a').toArray()).toEqual([])
  })

  test('ends with the store', async () => {
    const store = await memoryStore()
    await store.append(eventsOf('a', 1))
    const { snapshots } = store
    await store.close()
    await rejected(() => snapshots.load('a'), 'ERR_CLOSED')
    await rejected(() => snapshots.save('a', { version: 0, state: 1 }), 'ERR_CLOSED')
  })
})

/** A store in memory whose parts can be taken off it. */
async function bound() {
  const store = await memoryStore()
  return { append: store.append.bind(store), snapshots: store.snapshots }
}

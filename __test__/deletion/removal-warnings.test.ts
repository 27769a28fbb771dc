// What a program is told when deletions and retention rules take more, or less, than it may expect.

import { beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest'
import { type Fold, generateKey, manualTime, type RecordedEvent, Store } from '../../index.js'
import { holdMessages } from '../helpers/retention.js'
import { openStore, temporaryFolder, testOfWriter } from '../helpers/stores.js'

const count: Fold<number> = { initial: () => 0, apply: (events) => events + 1 }
const named = { ...count, name: 'count', revision: 1 }
const entity = 'machine:1'
const measured = { fact: 'measured' }
const once = (text: string) => [expect.stringContaining(text)]

let store: Store
beforeEach(async () => {
  store = await openStore(temporaryFolder(), { durability: 'none' })
  const facts = ['installed', 'measured', 'measured', 'measured']
  await store.append(facts.map((fact) => ({ entity, fact, tags: [fact], payload: { by: 'Ada' } })))
})

const expire = () => store.retention.set({ name: 'last', match: measured, maxCount: 1 })

describe('a state that would omit expired events', () => {
  const hidden = { code: 'ERR_HISTORY_HIDDEN' }

  test.each<[string, () => Promise<unknown>]>([
    ['a load of an entity', () => store.load({ ...count }, entity)],
    ['a command', () => store.execute(named, entity, () => {})],
    ['a command over a query', () => store.execute(named, [measured], () => {})],
    ['a load of a query', () => store.load(count, [measured])],
    ['a load of the past', () => store.load(count, [measured], { asOf: 1 })],
    ['a load by tag', () => store.load(count, [{ tags: { any: ['measured'] } }])],
    ['a load by content', () => store.load(count, [{ payload: { by: 'Ada' } }])],
    ['a projection without a name', () => store.project(count).upTo()],
  ])('is refused in %s, also after a purge', async (_, run) => {
    await expire()
    await expect(run()).rejects.toMatchObject(hidden)
    await store.compact()
    await expect(run()).rejects.toMatchObject(hidden)
  })

  test('is returned if it does not need them, has them in a snapshot, or is partial', async () => {
    await store.snapshots.save(entity, { name: 'count', revision: 1, version: 3, state: 4 })
    await expire()
    await store.compact()
    const loaded = await Promise.all([
      store.load({ ...count, facts: ['installed'] }, entity),
      store.load(count, [{ fact: 'installed' }]),
      store.load(count, [{ fact: 'installed', tags: { any: ['installed'] } }]),
      store.load(count, 'machine:2'),
      store.load(named, entity),
      store.load(count, entity, { partial: true }),
    ])
    expect(loaded.map(({ state }) => state)).toEqual([1, 1, 1, 0, 4, 2])
    expect(await store.project(count, {}, { partial: true }).upTo()).toBe(2)
  })

  test('is refused in a projection whose filter has changed, but not in an unrelated one', async () => {
    await store.project(named, measured).upTo()
    await expire()
    expect(await store.project(named, { fact: 'installed' }).upTo()).toBe(1)
    const widen = () => store.project(named, { fact: ['measured', 'moved'] }).upTo()
    await expect(widen()).rejects.toMatchObject(hidden)
  })
})

test('a deletion that would destroy states is refused, unless it is partial', async () => {
  const projection = store.project(named)
  await projection.upTo()
  await store.snapshots.save(entity, { name: 'count', revision: 1, version: 3, state: 4 })
  await store.retention.set({ name: 'behind', match: {}, behindSnapshot: 'count' })
  await projection.close()
  const lost = { lostStates: [entity], lostReadModels: ['count'] }
  expect(await store.redact(measured, { dryRun: true })).toMatchObject(lost)
  for (const call of ['delete', 'redact'] as const)
    await expect(store[call](measured)).rejects.toMatchObject({
      code: 'ERR_HISTORY_HIDDEN',
      written: false,
      message: expect.stringMatching(/1 entity and the projection 'count'.*partial: true/),
    })
  expect((await store.load(named, entity)).state).toBe(4)
  expect(await store.redact(measured, { partial: true })).toMatchObject(lost)
})

describe('a running projection', () => {
  const authorOf = ({ payload }: RecordedEvent) => (payload as { by?: string }).by

  test.each([undefined, 'authors'])(
    'with the name %s drops deleted and redacted data',
    async (name) => {
      const apply = vi.fn((all: unknown[], event: RecordedEvent) => [...all, authorOf(event)])
      const projection = store.project(
        { name, revision: 1, initial: (): unknown[] => [], apply },
        { entity },
      )
      await projection.upTo()
      await store.delete(measured)
      await store.redact(entity, { members: ['by'] })
      await store.compact()
      expect(await projection.upTo()).toEqual([undefined])

      apply.mockClear()
      await store.append(
        [entity, 'other'].map((entity) => ({ entity, fact: 'moved', payload: { by: 'Bo' } })),
      )
      await store.delete('other')
      await store.compact()
      expect(await projection.upTo()).toEqual([undefined, 'Bo'])
      expect(apply).toHaveBeenCalledOnce()
    },
  )

  test('stops if its apply cannot handle what is left', async () => {
    const projection = store.project<number>({
      initial: () => 0,
      apply: (letters, event) => letters + (authorOf(event) as string).length,
    })
    await projection.upTo()
    const stopped = expect(projection.stopped).rejects.toThrow(TypeError)
    await store.redact({ fact: 'installed' }, { members: ['by'] })
    await expect(projection.upTo()).rejects.toThrow(TypeError)
    await stopped
  })
})

testOfWriter(
  'a rule spares the keys of a vault, but not other events with their fact',
  async () => {
    const time = manualTime()
    await using vault = await Store.memory({ time })
    await using piano = await Store.memory({ time })
    for (const one of [vault, piano])
      await one.retention.set({ name: 'all', match: {}, maxAgeMs: 60_000 })
    const personal = { registered: { subject: 'entity' } } as const
    await using people = await Store.memory({
      encryption: { keys: generateKey(), vault, personal },
    })
    await people.append(
      ['a', 'b'].map((entity) => ({ entity, fact: 'registered', payload: { by: 'Ada' } })),
    )
    await people.erase('b')
    await piano.append({ entity, fact: 'key', payload: 'C' })
    const before = await vault.query().count()
    await time.advance(600_000)
    expect(await holdMessages(vault)).toEqual(once('vault'))
    expect([await vault.query().count(), await piano.query().count()]).toEqual([before, 0])
  },
)

async function vaultWithRule() {
  const time = manualTime()
  const vault = await Store.memory({ time })
  await vault.retention.set({ name: 'all', match: {}, maxAgeMs: 60_000 })
  const personal = { registered: { subject: 'entity' } } as const
  const encryption = { keys: generateKey(), vault, personal }
  const people = await Store.memory({ encryption })
  onTestFinished(() => people.close().then(() => vault.close()))
  return {
    vault,
    people,
    register: (entity: string) => people.append({ entity, fact: 'registered', payload: {} }),
    runRule: () => time.advance(600_000).then(() => holdMessages(vault)),
  }
}

testOfWriter('a rule spares the erasures in a vault that has no key left', async () => {
  const { vault, people, register, runRule } = await vaultWithRule()
  await register('a')
  await people.erase('a')
  await vault.append({ entity: 'probe', fact: 'pinged' })
  expect(await runRule()).toEqual(once('vault'))
  expect((await vault.query().toArray()).map(({ fact }) => fact)).toEqual(['erased'])
})

testOfWriter('a rule spares the keys of a vault whose newest key is redacted', async () => {
  const { vault, register, runRule } = await vaultWithRule()
  await register('a')
  await register('b')
  await vault.redact('b')
  expect(await runRule()).toEqual(once('vault'))
  expect((await vault.latest('a'))?.fact).toBe('key')
})

testOfWriter("a rule expires events with the fact 'erased' in other stores", async () => {
  const time = manualTime()
  await using audit = await Store.memory({ time })
  await audit.retention.set({ name: 'all', match: {}, maxAgeMs: 60_000 })
  await audit.append({ entity, fact: 'erased' })
  await time.advance(600_000)
  expect(await audit.query().count()).toBe(0)
})

test('close() ends the rebuild that a deletion has started', async () => {
  const events = 20_000
  await store.append(Array(events).fill({ entity, fact: 'kept' }))
  let applied = 0
  const projection = store.project({
    initial: () => 0,
    apply() {
      if (++applied === events + 5) void projection.close()
      return 0
    },
  })
  await projection.upTo()
  await store.delete(measured)
  await store.compact()
  await projection.stopped
  expect(applied).toBeLessThan(2 * events)
})

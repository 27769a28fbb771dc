// The saved state of a read model may be all that is left of expired events. No race between nodes may lose it.
import { expect, test, vi } from 'vitest'
import type { Store } from '../../index.js'
import { projectionRegistry } from '../../src/folds/projections/registry.js'
import { embeddedContextOf } from '../helpers/stores.js'
import { allowWarnings, OUTAGE_WARNINGS } from '../helpers/warnings.js'
import { eventually } from '../server/servers.js'
import { EVENT, filesWith, gate, nodeOf, twoNodes } from './nodes.js'

allowWarnings(...OUTAGE_WARNINGS)

const count = { name: 'count', revision: 1, initial: () => 0, apply: (n: number) => n + 1 }
const OVER = [{ fact: EVENT.fact }]
const LAST = { name: 'last', match: OVER, maxCount: 1 }
const OTHER = { entity: 'other', fact: 'other', payload: 'a secret' }

/** Holds the next writer call of a name. Resolves when it was made, with the function that lets it go on. */
function holdCall(store: Store, name: string): Promise<() => void> {
  const { writer } = embeddedContextOf(store)
  const call = writer.call.bind(writer)
  return new Promise((reached) => {
    const spy = vi.spyOn(writer, 'call').mockImplementation(async (declaration, ...rest) => {
      if (declaration.name === name) {
        spy.mockRestore()
        const { promise, resolve } = gate()
        reached(resolve)
        await promise
      }
      return call(declaration, ...rest)
    })
  })
}

/** Gives two nodes. The first one runs the read model, which has five events. */
async function withModel() {
  const nodes = await twoNodes()
  await nodes.a.store.append([OTHER, ...Array(5).fill(EVENT)])
  const model = nodes.a.store.project(count, OVER)
  await model.upTo()
  return { ...nodes, model }
}

async function expire(store: Store): Promise<void> {
  await store.retention.set(LAST)
  await eventually(async () => expect(await store.query(OVER).count()).toBe(1))
}

test('a read model that starts while another node saves the first state goes on from that', async () => {
  const { a, b } = await withModel()
  const held = holdCall(b.store, 'beginProjection')
  const late = b.store.project(count, OVER)
  const release = await held
  await expire(a.store)
  await b.store.sync()
  release()
  expect(await late.upTo()).toBe(5)
})

test('it does not set back the saved position, which retention rules rely on', async () => {
  const { a, b, model } = await withModel()
  const held = holdCall(b.store, 'beginProjection')
  const late = b.store.project(count, OVER)
  const release = await held
  await model.close()
  release()
  await late.upTo()
  await a.store.sync()
  const [record] = (await projectionRegistry(embeddedContextOf(a.store)).records.all()).values()
  expect(record?.projection?.position).toBe(5)
})

test('a state that was copied before a deletion and its compaction does not replace a valid one', async () => {
  const { a, b, journal, model } = await withModel()
  await expire(a.store)
  await model.upTo((await a.store.append(EVENT)).position)
  const held = holdCall(a.store, 'saveProjection')
  const closed = model.close()
  const release = await held
  await b.store.delete('other')
  await b.store.compact()
  release()
  await closed
  await b.store.sync()
  expect(await b.store.project(count, OVER).upTo()).toBe(6)
  expect(await (await nodeOf(journal)).store.project(count, OVER).upTo()).toBe(6)
})

/** Compacts, and runs something after the saved states were renewed and before the engine begins. */
async function compactDuring(store: Store, between: () => Promise<unknown>): Promise<void> {
  const { addon } = embeddedContextOf(store).session
  const compact = addon.compact.bind(addon)
  const spy = vi.spyOn(addon, 'compact').mockImplementation(async (...args) => {
    if (args[0] === 'all') {
      spy.mockRestore()
      await between()
    }
    return compact(...args)
  })
  await store.compact()
}

test('a deletion during a compaction waits for the next one, and leaves the saved state valid', async () => {
  const { a, b, model } = await withModel()
  await expire(a.store)
  await model.close()
  await compactDuring(a.store, () => b.store.delete('other'))
  expect(await a.store.project(count, OVER).upTo()).toBe(5)
  await a.store.compact()
  await eventually(() => expect(filesWith(a.folder, OTHER.payload)).toEqual([]))
})

test('what is undeleted during a compaction stays on all nodes', async () => {
  const { a, b } = await withModel()
  const { id } = await a.store.delete('other')
  await compactDuring(a.store, () => b.store.undelete(id))
  await b.store.compact()
  for (const { store } of [a, b]) expect((await store.latest('other'))?.payload).toBe(OTHER.payload)
})

test('deletions that are made and undone during a compaction do not make it begin again', async () => {
  const { a, b } = await withModel()
  const { addon } = embeddedContextOf(a.store).session
  const compact = addon.compact.bind(addon)
  let attempts = 0
  vi.spyOn(addon, 'compact').mockImplementation(async (...args) => {
    if (args[0] === 'all' && ++attempts < 3) {
      await b.store.undelete((await b.store.delete('other')).id)
      await a.store.sync()
    }
    return compact(...args)
  })
  await a.store.compact()
  expect(attempts).toBe(1)
  for (const { store } of [a, b]) expect((await store.latest('other'))?.payload).toBe(OTHER.payload)
})

test('a read model goes on while its state is saved, because the node may be waiting for it', async () => {
  const { a, b } = await twoNodes()
  const model = a.store.project({ ...count, snapshotEvery: 1 }, OVER)
  await model.upTo()
  const time = vi.spyOn(embeddedContextOf(a.store).time, 'now').mockReturnValue(Date.now() + 60_000)
  const held = holdCall(a.store, 'saveProjection')
  await b.store.append(EVENT)
  const release = await held
  time.mockRestore()
  try {
    await b.store.append(EVENT)
    await eventually(() => expect(model.state).toBe(2))
  } finally {
    release()
  }
})

test('a conditional write whose check fails after a conflict is rejected, and the value stays', async () => {
  const { a, b } = await twoNodes()
  const set = ({ store }: typeof a, value: string, unless?: () => Promise<boolean>) =>
    embeddedContextOf(store).state.set('meta', 'name', Buffer.from(value), -1, unless)
  await set(a, 'first')
  let checks = 0
  const unless = async () => {
    if (++checks > 1) throw new Error('the store is closing')
    await set(b, 'rival')
    return false
  }
  await expect(set(a, 'late', unless)).rejects.toThrow('the store is closing')
  expect(Buffer.from((await embeddedContextOf(a.store).state.get('meta', 'name')) ?? [])).toEqual(
    Buffer.from('rival'),
  )
})

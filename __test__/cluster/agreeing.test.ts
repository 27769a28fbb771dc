// A decision of one node holds on all, also if its copy was stale.
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { describe, expect, test } from 'vitest'
import { eventsOf, memoryStore, temporaryFolder } from '../helpers/stores.js'
import { allowWarnings, OUTAGE_WARNINGS, warningsOf } from '../helpers/warnings.js'
import { eventually } from '../server/servers.js'
import { childNode, clockAhead, IS_LINUX } from './children.js'
import { MemoryJournal } from './memory-journal.js'
import {
  clusterOf,
  deafWay,
  EVENT,
  expectEqual,
  failureOf,
  filesWith,
  gate,
  hold,
  nodeOf,
  twoNodes,
} from './nodes.js'

allowWarnings(...OUTAGE_WARNINGS)

const count = { name: 'count', revision: 1, initial: () => 0, apply: (n: number) => n + 1 }
const DAY_S = 24 * 3600

/** Gives a node, and one that does not hear of its items. */
async function withStale() {
  const journal = new MemoryJournal()
  const [a, b] = [await nodeOf(journal), await nodeOf(journal, { way: deafWay(journal) })]
  return { journal, store: a.store, stale: b.store, way: b.way }
}

describe('a node with a stale copy', () => {
  test('refuses nothing that is right, and takes nothing that is wrong', async () => {
    const { store, stale } = await withStale()
    await store.append(EVENT)
    expect(await stale.append(EVENT, { expect: 0 })).toMatchObject({ version: 1 })
    await store.append(EVENT)
    await expect(stale.append(EVENT, { expect: 1 })).rejects.toMatchObject({
      code: 'ERR_WRONG_EXPECTED_VERSION',
      actual: 2,
    })
    await store.append({ entity: 'name', fact: 'taken' })
    await expect(
      stale.append(EVENT, { unless: { match: { fact: 'taken' } } }),
    ).rejects.toMatchObject({ code: 'ERR_CONDITION_FAILED' })
  })

  test('judges all that waits again in its order, when its item has lost', async () => {
    const { store, stale } = await withStale()
    await store.append(EVENT)
    const outcomes = await Promise.allSettled(
      (['none', 0, 1, 1] as const).map((expect) => stale.append(EVENT, { expect })),
    )
    expect(outcomes.map(({ status }) => status)).toEqual([
      'rejected',
      'fulfilled',
      'fulfilled',
      'rejected',
    ])
    await expectEqual(store, stale)
  })

  test('reads on from a checkpoint of another node, and refuses a place that nobody has', async () => {
    const { store, stale } = await withStale()
    const checkpoint = async () => {
      const { position } = await store.append(eventsOf('e', 2))
      return (await store.event(position))?.checkpoint
    }
    expect(await stale.all({ after: await checkpoint() }).toArray()).toMatchObject([
      { position: 1 },
    ])
    expect(await stale.stream('e', { after: await checkpoint() }).count()).toBe(1)
    expect(await stale.query({ entity: 'e' }, { after: await checkpoint() }).first()).toMatchObject(
      { position: 5 },
    )
    for await (const { position } of stale.subscribe({}, { after: await checkpoint() })) {
      expect(position).toBe(7)
      break
    }
    await expect(
      stale.subscribe({}, { after: 99 })[Symbol.asyncIterator]().next(),
    ).rejects.toMatchObject({ code: 'ERR_POSITION_AHEAD' })
  })

  test('executes on what the others have written', async () => {
    const { store, stale } = await withStale()
    await store.append(EVENT)
    await stale.execute(count, 'e', (before) => ({ fact: 'f', payload: before }))
    expect(await stale.latest('e')).toMatchObject({ version: 1, payload: 1 })
  })

  test('lets no decision refuse on an event that another node has deleted', async () => {
    const { store, stale } = await withStale()
    await stale.append([
      { entity: 'user:1', fact: 'registered' },
      { entity: 'other', fact: 'f' },
    ])
    await store.delete('user:1')
    const { state } = await stale.execute(count, [{ fact: 'registered' }], (users) => {
      if (users > 0) throw new Error('The address is taken.')
      return { entity: 'user:2', fact: 'registered' }
    })
    expect(state).toBe(1)
  })

  test('lets no decision refuse or do nothing on what is outdated', async () => {
    const { store, stale } = await withStale()
    const decisions = [(): never => expect.fail('nothing is placed'), () => []]
    for (const [nth, otherwise] of decisions.entries()) {
      await store.append({ entity: `order:${nth}`, fact: 'placed' })
      await stale.execute(count, `order:${nth}`, (n) =>
        n === 0 ? otherwise() : [{ fact: 'shipped' }],
      )
      expect(await stale.version(`order:${nth}`)).toBe(1)
    }
  })

  test('saves a snapshot of a version that another node has written', async () => {
    const { store, stale } = await withStale()
    await store.append(EVENT)
    await stale.snapshots.save('e', { version: 0, state: 1 })
    await store.sync()
    expect(await store.snapshots.load('e')).toMatchObject({ state: 1 })
  })

  test('deletes snapshots that another node has saved', async () => {
    const { store, stale } = await withStale()
    await stale.append(EVENT)
    await store.sync()
    await store.snapshots.save('e', { version: 0, state: 1 })
    expect(await stale.snapshots.delete('e')).toBe(1)
  })

  test('waits in upTo() for a position of another node', { tags: 'slow' }, async () => {
    const { store, stale } = await withStale()
    const [projection, consumer] = [
      stale.project(count),
      await stale.consume('c', {}, () => {}, { from: 'start' }),
    ]
    expect(await projection.upTo((await store.append(EVENT)).position)).toBe(1)
    await consumer.upTo((await store.append(EVENT)).position)
  })

  test('deletes what the others have written', async () => {
    const { store, stale } = await withStale()
    await store.append(eventsOf('e', 2))
    const { id, events } = await stale.delete('e')
    expect([events, (await store.undelete(id)).events]).toEqual([2, 2])
    await expectEqual(store, stale)
  })
})

test('appendSync() throws, and writes nothing', async () => {
  const { a } = await twoNodes()
  expect(() => a.store.appendSync(EVENT)).toThrow(/journal/)
  expect(await a.store.append(EVENT)).toMatchObject({ position: 0 })
})

test('what two nodes import at once is stored once', async () => {
  const [{ a, b }, source] = [await twoNodes(), await memoryStore()]
  await source.append([...eventsOf('x', 300), ...eventsOf('y', 300)])
  const file = join(temporaryFolder(), 'events')
  await source.export(file)
  await Promise.all([a.store.import(file), b.store.import(file)])
  await expectEqual(a.store, b.store)
  expect(await a.store.head()).toBe(599)
})

test('figures name the nodes, the writer and the item', async () => {
  const { journal, a, b } = await twoNodes()
  await a.store.append(EVENT)
  const { cluster, syncedPosition } = await a.store.stats()
  expect(syncedPosition).toBe(0)
  await a.store.close()
  await b.store.sync()
  const own = (await b.store.stats()).cluster
  expect(own).toMatchObject({
    journal: 'in memory',
    item: journal.last,
    lag: 0,
    writer: cluster?.node,
    problem: undefined,
  })
  expect(Object.fromEntries(own?.nodes.map(({ id, away }) => [id, away]) ?? [])).toEqual({
    [cluster?.node as string]: true,
    [own?.node as string]: false,
  })
})

test('a node compacts while another node deletes', { tags: 'slow', timeout: 120_000 }, async () => {
  const journal = new MemoryJournal()
  const { store } = await nodeOf(journal)
  for (let n = 0; n < 120; n++) {
    await store.append([
      { entity: `doomed:${n}`, fact: 'f', payload: 'x'.repeat(n % 20 === 3 ? 600_000 : n) },
      EVENT,
    ])
    await store.delete(`doomed:${n}`)
    if (n % 10 === 5) await store.compact()
  }
  // One that catches up applies deletion after deletion, and compacts beside that.
  for (const items of [10, 17, 24, 31, 24]) {
    const way = journal.way()
    const { read } = way
    way.read = async (after) => (await read(after)).slice(0, items)
    const { store: late } = await nodeOf(journal, {
      way,
      durability: 'sync',
      segmentMaxBytes: 1 << 20,
    })
    await late.compact()
    expect(late.damage).toEqual([])
    expect([await late.all().count(), (await late.verify()).ok]).toEqual([120, true])
    await late.close()
  }
})

describe('after a compaction on one node', () => {
  test('what was erased leaves the files of all, also of one that was closed and of a new one', {
    tags: 'slow',
  }, async () => {
    const { journal, a, b } = await twoNodes()
    const c = await nodeOf(journal)
    await a.store.append(
      ['deleted', 'redacted'].map((entity) => ({
        entity,
        fact: 'f',
        payload: { name: 'Secret Name' },
      })),
    )
    await a.store.snapshots.save('deleted', { version: 0, state: 'Secret Name' })
    await c.store.sync()
    await c.store.close()
    expect(filesWith(c.folder, 'Secret Name')).not.toEqual([])
    await b.store.delete('deleted')
    await b.store.redact('redacted', { members: ['name'] })
    await a.store.compact()
    const nodes = [a, b, await nodeOf(journal, { folder: c.folder }), await nodeOf(journal)]
    for (const { folder } of nodes)
      await eventually(() => expect(filesWith(folder, 'Secret Name')).toEqual([]))
    await expectEqual(...nodes.map(({ store }) => store))
  })

  test('no node takes a deletion back, even if it had decided so before', async () => {
    const { a, b } = await twoNodes()
    await a.store.append(EVENT)
    const { id } = await a.store.delete('e')
    const [{ put }, reached, end] = [b.way, gate(), gate()]
    b.way.put = (...args) => {
      reached.resolve()
      return end.promise.then(() => put(...args))
    }
    const failure = failureOf(b.store.undelete(id))
    await reached.promise
    await a.store.compact()
    end.resolve()
    expect(await failure).toMatchObject({ code: (await failureOf(a.store.undelete(id))).code })
    await expectEqual(a.store, b.store)
    expect(await b.store.all().count()).toBe(0)
  })
})

describe('a rule of one node', () => {
  const last = { name: 'last', match: { entity: 'e' }, maxCount: 1 }

  test('hides nothing that a read model on another has not had', { tags: 'slow' }, async () => {
    const { journal, a, b } = await twoNodes()
    const projection = b.store.project(count)
    await projection.upTo()
    await a.store.retention.set(last)
    for (let n = 0; n < 3; n++) {
      await a.store.append(eventsOf('e', 5))
      await a.store.retention.set(last)
    }
    await b.store.sync()
    expect(await projection.upTo()).toBe(15)
    await eventually(async () => expect(await a.store.all().count()).toBe(1))
    await b.store.close()
    expect(await (await nodeOf(journal)).store.project(count).upTo()).toBe(15)
  })

  const TEN = Array.from({ length: 10 }, () => EVENT)
  const BEHIND = { name: 'behind', match: { entity: 'e' }, behindSnapshot: 's' }

  test('behind a snapshot is not undone by older ones of a node that lags', async () => {
    const { a, b } = await twoNodes()
    await a.store.append(TEN)
    await b.store.sync()
    const release = hold(b.way)
    await a.store.snapshots.save('e', { name: 's', version: 9, state: 10 })
    await a.store.retention.set(BEHIND)
    const saved = [3, 4].map((version) =>
      b.store.snapshots.save('e', { name: 's', version, state: version + 1 }),
    )
    await sleep(100)
    release()
    await Promise.all(saved)
    await a.store.sync()
    expect(await a.store.snapshots.load('e', { name: 's' })).toMatchObject({ version: 9 })
  })

  test('behind a snapshot keeps it from a node that is about to delete it', async () => {
    const { a, b } = await twoNodes()
    await a.store.append(TEN)
    await a.store.snapshots.save('e', { name: 's', version: 9, state: 10 })
    const [reached, released] = [gate(), gate()]
    const put = b.way.put.bind(b.way)
    b.way.put = (...given) => {
      reached.resolve()
      return released.promise.then(() => put(...given))
    }
    const deleting = failureOf(b.store.snapshots.delete('e'))
    await reached.promise
    await a.store.retention.set(BEHIND)
    released.resolve()
    expect(await deleting).toMatchObject({ code: 'ERR_HISTORY_HIDDEN' })
    expect(await b.store.snapshots.load('e', { name: 's' })).toMatchObject({ version: 9 })
  })

  test('behind a snapshot leaves every node a state to load', async () => {
    const { journal, a } = await twoNodes()
    await a.store.append(eventsOf('e', 9))
    await a.store.load({ ...count, snapshotEvery: 2 }, 'e')
    await eventually(async () => expect(await a.store.snapshots.list('e').count()).toBe(1))
    await a.store.retention.set({ name: 'folded', match: {}, behindSnapshot: 'count' })
    const { store } = await nodeOf(journal)
    expect([await store.all().count(), (await store.load(count, 'e')).state]).toEqual([1, 9])
  })
})

describe.runIf(IS_LINUX)('clocks', () => {
  test('a node whose clock is ahead hides nothing by age, from its opening on, and says so', {
    tags: 'slow',
  }, async () => {
    allowWarnings('CLOCK_OFF', 'RECORDED_AHEAD')
    const { journal, a, b } = await twoNodes()
    const folder = temporaryFolder()
    await a.store.append(eventsOf('e', 3))
    await a.store.retention.set({ name: 'month', match: {}, maxAgeMs: 30 * DAY_S * 1000 })
    await a.store.backup(folder)
    const child = await childNode(journal.way(), { folder, env: clockAhead(60 * DAY_S) })
    // Its first pass over the rules comes soon after the opening.
    await sleep(2000)
    await eventually(async () => {
      for (const { store } of [a, b]) await clusterOf(store).report()
      expect(await child.run('return store.problems()')).toContainEqual(
        expect.objectContaining({ code: 'CLOCK_OFF' }),
      )
    })
    await a.store.sync()
    expect(await a.store.all().count()).toBe(3)
  })

  test('a node whose clock is ahead fires no timer early', { tags: 'slow' }, async () => {
    allowWarnings('CLOCK_OFF', 'RECORDED_AHEAD')
    const { journal, a, b } = await twoNodes()
    const child = await childNode(journal.way(), { env: clockAhead(60 * DAY_S) })
    const timers = [-1000, DAY_S * 1000].map((ms) => ({
      ...EVENT,
      payload: { at: Date.now() + ms },
    }))
    await a.store.append(timers)
    await child.run(`
      scope.fired = []
      await store.consume('c', {}, ({ position }) => fired.push(position), { from: 'start', due: { at: 'payload.at' } })`)
    await eventually(async () => {
      for (const { store } of [a, b]) await clusterOf(store).report()
      expect(await child.run('return fired')).toEqual([0])
      expect(await child.run('return store.problems()')).toContainEqual(
        expect.objectContaining({ message: expect.stringMatching(/^The clock of this machine/) }),
      )
      expect(await a.store.consumers.get('c')).toMatchObject({ scheduled: 1, lag: 0 })
    })
  })

  test('the last report of a node that was closed an hour ago says nothing of the clock', async () => {
    const journal = new MemoryJournal()
    const child = await childNode(journal.way(), { env: clockAhead(-3600) })
    await child.run('await store.close()')
    expect(await warningsOf('CLOCK_OFF', () => nodeOf(journal))).toEqual([])
  })

  test('nor does that of one that was killed then', async () => {
    const journal = new MemoryJournal()
    await (await childNode(journal.way(), { env: clockAhead(-3600) })).kill()
    expect(await warningsOf('CLOCK_OFF', () => nodeOf(journal))).toEqual([])
  })

  test('recorded times never go back, whichever node writes', async () => {
    allowWarnings('CLOCK_OFF', 'RECORDED_AHEAD')
    const journal = new MemoryJournal()
    const { store } = await nodeOf(journal)
    const child = await childNode(journal.way(), { env: clockAhead(-3600) })
    await store.append(EVENT)
    await child.run(`await store.append({ entity: 'e', fact: 'f' })`)
    await store.sync()
    const [first, second] = (await store.all().toArray()).map(({ recordedAt }) =>
      recordedAt.getTime(),
    )
    expect(second).toBeGreaterThanOrEqual(first as number)
  })
})

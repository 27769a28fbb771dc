// After a deletion and a compaction, state/ has no name, tag or value that only the deleted events had.

import { beforeEach, describe, expect, test } from 'vitest'
import type { Filter, Fold, Store } from '../../index.js'
import { MemoryJournal } from '../cluster/memory-journal.js'
import { filesWith, nodeOf } from '../cluster/nodes.js'
import { setAndRelease } from '../helpers/retention.js'
import { openStore, temporaryFolder, testOfWriter } from '../helpers/stores.js'
import { allowWarnings } from '../helpers/warnings.js'

const SECRET = 'ada@example.org'
const count: Fold<number> = {
  name: 'count',
  revision: 1,
  snapshotEvery: 1,
  initial: () => 0,
  apply: (n) => n + 1,
}
const HERS = {
  entity: `user:${SECRET}`,
  fact: 'mailed',
  scope: `people/${SECRET}`,
  tags: [`email:${SECRET}`],
  payload: { to: { address: SECRET } },
  metadata: { by: SECRET },
}
const OTHER = { entity: 'shop', fact: 'opened', tags: ['public'] }
const FILTERS: [string, Filter][] = [
  ['entity', { entity: HERS.entity }],
  ['list of entities', { entity: ['shop', HERS.entity] }],
  ['prefix', { scope: `${HERS.scope}/*` }],
  ['tag', { tags: { any: ['public', ...HERS.tags] } }],
  ['payload', { payload: { to: { address: [SECRET, 'nobody'] } } }],
  ['metadata', { metadata: HERS.metadata }],
]

let path: string
let store: Store
beforeEach(async () => {
  path = temporaryFolder()
  store = await openStore(path, { durability: 'none' })
})

/** Waits for the states that are saved in the background. */
async function reopen(): Promise<void> {
  await store.close()
  store = await openStore(path, { durability: 'none' })
}

async function erase(): Promise<string[]> {
  await store.delete(HERS.entity, { partial: true })
  await store.compact()
  return filesWith(path, SECRET)
}

async function project(filter: Filter): Promise<number> {
  await using projection = store.project(count, filter)
  return await projection.upTo()
}

describe.each(FILTERS)('a filter with her %s', (_, filter) => {
  beforeEach(() => store.append([OTHER, HERS]))

  test('is erased with the saved state of a query', async () => {
    await store.load(count, [filter])
    await reopen()
    expect(filesWith(`${path}/state`, SECRET)).not.toEqual([])
    expect(await erase()).toEqual([])
  })

  test('is erased with a closed projection, which starts again from what is left', async () => {
    const before = await project(filter)
    expect(await erase()).toEqual([])
    expect(await project(filter)).toBe(before - 1)
  })

  test('is erased from a closed consumer, which keeps its checkpoint', async () => {
    const handled: number[] = []
    const run = async () => {
      await using consumer = await store.consume(
        'mails',
        filter,
        ({ position }) => {
          handled.push(position)
        },
        { from: 'start' },
      )
      await consumer.upTo()
    }
    await run()
    expect(await erase()).toEqual([])
    handled.length = 0
    await store.append(HERS)
    await run()
    expect(handled).toEqual([2])
  })
})

test('a query that was saved before her first event is erased too, and one of others stays', async () => {
  await store.append(OTHER)
  for (const filters of [[{ fact: 'opened' }, { tags: { all: HERS.tags } }], [{ entity: 'shop' }]])
    await store.load(count, filters)
  await store.append(HERS)
  await reopen()
  expect(await erase()).toEqual([])
  expect(filesWith(`${path}/state`, '"entity":["shop"]')).not.toEqual([])
})

test.each([
  ['redacted', () => store.redact('shop', { tags: true })],
  ['expired', () => setAndRelease(store, { name: 'one', match: { entity: 'shop' }, maxCount: 1 })],
])('the query for a tag that is %s is erased', async (_, hide) => {
  await store.append([{ ...OTHER, tags: HERS.tags }, OTHER])
  await store.load(count, [{ tags: { all: HERS.tags } }])
  await reopen()
  await hide()
  await store.compact()
  expect(filesWith(path, SECRET)).toEqual([])
})

test('a snapshot about other facts does not keep the name of its entity', async () => {
  await store.append([{ entity: HERS.entity, fact: 'paid' }, HERS])
  await store.delete({ fact: 'paid' })
  await store.load({ ...count, facts: ['mailed'] }, HERS.entity)
  await reopen()
  expect(await erase()).toEqual([])
})

test('the earlier filters of a consumer are erased', async () => {
  await store.append([OTHER, HERS])
  for (const entity of [HERS.entity, 'shop']) {
    const from = entity === 'shop' ? 'now' : 'start'
    await using consumer = await store.consume('mails', { entity }, () => {}, { from })
    await consumer.upTo()
  }
  expect(await erase()).toEqual([])
})

test('her address is erased where it is the name of a member in a filter', async () => {
  await store.append({ ...HERS, payload: { members: { [SECRET]: true } } })
  expect(await project({ payload: { members: { [SECRET.replace('.', '\\.')]: true } } })).toBe(1)
  expect(await erase()).toEqual([])
})

test('a consumer that was retrying her event does not write her name back', async () => {
  await store.append(HERS)
  await store.consumers.create('mails', {}, { from: 'start' })
  const [{ lease = '' } = {}] = await store.consumers.receive('mails')
  await store.consumers.settle('mails', { retry: [lease] })
  await erase()
  await store.close()
  expect(filesWith(path, SECRET)).toEqual([])
})

describe('under a retention rule', () => {
  const expire = () => store.retention.set({ name: 'one', match: { fact: 'mailed' }, maxCount: 1 })

  test.each([
    ['dates', { from: new Date(0), to: new Date('2200-01-01') }],
    ['bytes', { from: Uint8Array.of(0) }],
    ['a buffer', { from: Buffer.of(0) }],
  ])('a compaction keeps the state of a query over a range of %s', async (_, clock) => {
    await store.append([HERS, HERS])
    const over = [{ clock, entity: [HERS.entity, 'nobody'] }]
    await store.load(count, over)
    await reopen()
    await expire()
    await store.compact()
    await reopen()
    expect((await store.load(count, over)).state).toBe(2)
  })

  test('a projection that has lost expired events with her is still refused', async () => {
    await store.append([HERS, HERS])
    const filter = { entity: HERS.entity }
    await project(filter)
    await expire()
    expect(await erase()).toEqual([])
    await expect(project(filter)).rejects.toMatchObject({ code: 'ERR_HISTORY_HIDDEN' })
    await store.project(count, filter, { partial: true }).upTo()
    expect(await project(filter)).toBe(0)
  })

  test('a projection that has lost its state with her name still gets the events of the others', async () => {
    const [bob, eve] = [
      { entity: 'user:bob', fact: 'mailed' },
      { entity: 'user:eve', fact: 'mailed' },
    ]
    await store.append([HERS, eve, bob, bob, bob])
    const filter = { entity: [HERS.entity, eve.entity, bob.entity] }
    await project(filter)
    expect(await erase()).toEqual([])
    await store.delete(eve.entity, { partial: true })
    await store.compact()
    expect(filesWith(path, eve.entity)).toEqual([])
    await expire()
    expect(await project(filter)).toBe(3)
  })

  const PAID = { entity: 'order:1', fact: 'mailed', payload: { status: 'paid' } }

  test.each([
    ['one of its values', { payload: { status: ['paid', 'refunded'] } }, 3],
    ['its only value', { payload: { status: 'refunded' } }, 2],
    ['one of its tags', { tags: { any: ['paid', 'refunded'] } }, 2],
  ])('a closed projection gets the first events with %s', async (_, filter, expected) => {
    await store.append([HERS, PAID])
    await erase()
    await project(filter)
    await store.append({ entity: 'user:eve', fact: 'left' })
    await store.delete('user:eve')
    await store.compact()
    const refunded = { ...PAID, tags: ['refunded'], payload: { status: 'refunded' } }
    await store.append([refunded, refunded])
    await expire()
    expect(await project(filter)).toBe(expected)
  })

  test('a compaction without deletions leaves a saved query that has expired events', async () => {
    const query = [{ payload: { status: ['paid', 'refunded'] } }]
    const fold = {
      name: 'paid',
      revision: 1,
      snapshotEvery: 1,
      initial: () => 0,
      apply: (n: number) => n + 1,
    }
    await store.append([PAID, PAID, PAID])
    await store.load(fold, query)
    await store.close()
    store = await openStore(path)
    await expire()
    await store.compact()
    expect((await store.load(fold, query)).state).toBe(3)
  })

  test('the record of a projection over everybody does not keep her name', async () => {
    allowWarnings('TASK_FAILING')
    await store.append([HERS, HERS])
    await project({ fact: 'mailed' })
    await expire()
    expect(await erase()).toEqual([])
  })

  test('a parked event that has expired does not keep her name', async () => {
    await store.append(HERS)
    const fail = () => Promise.reject(new Error(SECRET))
    const consumer = await store.consume('mails', {}, fail, {
      from: 'start',
      attempts: 1,
      onRetry() {},
      onParked() {},
    })
    await consumer.upTo()
    await consumer.close()
    await new Promise((resolve) => setTimeout(resolve, 5))
    await store.retention.set({ name: 'all', match: {}, maxAgeMs: 1, legalDeadline: true })
    await store.compact()
    expect(filesWith(path, SECRET)).toEqual([])
  })
})

testOfWriter('a filter in use stays and is named, and goes once it is not', async () => {
  await store.append(HERS)
  const filter = { tags: { all: HERS.tags } }
  const running = [
    store.project(count, filter),
    await store.consume('mails', filter, () => {}, { from: 'start' }),
  ]
  for (const one of running) await one.upTo()
  await store.delete(HERS.entity, { partial: true })
  const keptFilters = [
    { kind: 'projection', name: 'count' },
    { kind: 'consumer', name: 'mails' },
  ]
  expect(await store.compact()).toMatchObject({ keptFilters })
  expect(await store.compact()).toMatchObject({ keptFilters })
  for (const one of running) await one.close()
  expect(await store.compact()).not.toHaveProperty('keptFilters')
  expect(filesWith(path, SECRET)).toEqual([])
})

testOfWriter('all nodes erase a saved filter', async () => {
  const journal = new MemoryJournal()
  const nodes = [await nodeOf(journal), await nodeOf(journal)]
  const [first, second] = nodes.map((node) => node.store) as [Store, Store]
  await first.append(HERS)
  const projection = first.project(count, { tags: { all: HERS.tags } })
  await projection.upTo()
  await projection.close()
  await second.delete(HERS.entity)
  await second.compact()
  const left = () => nodes.flatMap(({ folder }) => filesWith(folder, SECRET))
  await expect.poll(left, { timeout: 10_000 }).toEqual([])
})

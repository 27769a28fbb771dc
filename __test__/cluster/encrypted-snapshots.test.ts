// One node saves an encrypted snapshot while another applies a rule. The snapshot never ends up as the only holder of events.
import { expect, test, vi } from 'vitest'
import type { Store } from '../../index.js'
import { retentionRules } from '../../src/deletion/retention/retention.js'
import { programNeeds } from '../../src/folds/needs.js'
import { projectionRegistry } from '../../src/folds/projections/registry.js'
import { keys, memoryVault, secretOf } from '../helpers/encryption.js'
import { embeddedContextOf } from '../helpers/stores.js'
import { allowWarnings, OUTAGE_WARNINGS } from '../helpers/warnings.js'
import { eventually } from '../server/servers.js'
import { gate, hold, twoNodes } from './nodes.js'

allowWarnings(...OUTAGE_WARNINGS)

const count = {
  name: 'count',
  revision: 1,
  snapshotEvery: 10,
  initial: () => 0,
  apply: (n: number) => n + 1,
}
const FEW = { name: 'few', match: {}, maxCount: 5 }

async function withEvents() {
  const nodes = await twoNodes({ encryption: { keys, vault: await memoryVault() } })
  const eventsOf = (entity: string) => Array(20).fill(secretOf('a', 1, entity))
  await nodes.a.store.append([...eventsOf('e'), ...eventsOf('other')])
  await nodes.b.store.sync()
  // The fold holds nothing, as after its release.
  for (const { store } of [nodes.a, nodes.b])
    vi.spyOn(programNeeds(embeddedContextOf(store)), 'ofStream').mockReturnValue(undefined)
  // Only the second node applies rules.
  retentionRules(embeddedContextOf(nodes.a.store)).close()
  return nodes
}

const snapshots = (store: Store) => store.snapshots.list('e').toArray()

async function snapshot(store: Store): Promise<void> {
  await store.load(count, 'e')
  await eventually(async () => expect(await snapshots(store)).toHaveLength(1))
}

async function expectKept(store: Store): Promise<void> {
  await eventually(async () => expect(await store.stream('other').count()).toBe(5))
  // The erasure removes the snapshot, after which the rule's next run would rightly expire its events.
  await store.retention.delete(FEW.name)
  await store.erase('a')
  expect((await store.load(count, 'e')).state).toBe(20)
}

/** Holds a node's rule after it has looked for snapshots. Resolves then, with the function that lets it go on. */
function holdRule(store: Store): Promise<() => void> {
  const { encryptedSnapshots } = projectionRegistry(embeddedContextOf(store))
  const spareAndHide = encryptedSnapshots.spareAndHide.bind(encryptedSnapshots)
  const { promise, resolve } = gate()
  return new Promise((reached) => {
    vi.spyOn(encryptedSnapshots, 'spareAndHide').mockImplementationOnce((step, hide) =>
      spareAndHide(step, () => {
        reached(resolve)
        return promise.then(hide)
      }),
    )
  })
}

test('a rule keeps the events of a snapshot that another node has saved', async () => {
  const { a, b } = await withEvents()
  await snapshot(a.store)
  await b.store.retention.set(FEW)
  await expectKept(b.store)
})

test('it does so too if that node saves it after the rule has looked', {
  tags: 'slow',
}, async () => {
  const { a, b } = await withEvents()
  const held = holdRule(b.store)
  const setting = b.store.retention.set(FEW)
  const release = await held
  await snapshot(a.store)
  await eventually(async () => expect(await snapshots(b.store)).toHaveLength(1))
  release()
  await setting
  await expectKept(b.store)
})

test('it does so too if the snapshot gets into the journal just before the tombstone', {
  tags: 'slow',
}, async () => {
  const { a, b } = await withEvents()
  const held = holdRule(b.store)
  const setting = b.store.retention.set(FEW)
  const releaseRule = await held
  const releaseJournal = hold(b.way)
  const put = vi.spyOn(b.way, 'put')
  releaseRule()
  await eventually(() => expect(put).toHaveBeenCalled())
  await snapshot(a.store)
  releaseJournal()
  await setting
  await expectKept(b.store)
})

test('a snapshot that gets there just after the tombstone is not saved', async () => {
  const { a, b } = await withEvents()
  const releaseJournal = hold(a.way, ['put'])
  const commit = vi.spyOn(embeddedContextOf(a.store).state, 'commit')
  const call = vi.spyOn(embeddedContextOf(a.store).writer, 'call')
  await a.store.load(count, 'e')
  await eventually(() => expect(commit).toHaveBeenCalled())
  await b.store.retention.set(FEW)
  releaseJournal()
  await Promise.all(call.mock.results.map(({ value }) => value))
  expect(await a.store.stream('e').count()).toBe(5)
  expect(await snapshots(a.store)).toEqual([])
})

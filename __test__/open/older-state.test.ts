// A copy of state/ that does not belong to the log: it destroys no signed events, and verify() reports what it lacks.
import { cpSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { crc32 } from 'node:zlib'
import { beforeEach, describe, expect, test } from 'vitest'
import { type Fold, Store, type StoreOptions } from '../../index.js'
import { MemoryJournal } from '../cluster/memory-journal.js'
import { copyOf, nodeOf } from '../cluster/nodes.js'
import { overwrite } from '../helpers/damage.js'
import { keys, SIGNING } from '../helpers/keys.js'
import { eventsOf, openStore, temporaryFolder } from '../helpers/stores.js'
import { allowWarnings, warningsOf } from '../helpers/warnings.js'

const count: Fold<number> = { name: 'count', revision: 1, initial: () => 0, apply: (n) => n + 1 }
const trial = { name: 'trial', match: {}, maxCount: 1 }
const lost = { code: 'ERR_STATE_LOST' }

let path: string
let store: Store
let options: StoreOptions

async function begin(given: StoreOptions): Promise<void> {
  path = temporaryFolder()
  options = given
  store = await openStore(path, options)
}

/** Runs a change of the files while the store is closed. */
async function whileClosed<T>(change: () => T): Promise<Awaited<T>> {
  await store.close()
  const result = await change()
  store = await openStore(path, options)
  return result
}

const copyNow = () => whileClosed(() => copyOf(path))

function takeState(from: string, to = path): void {
  rmSync(join(to, 'state'), { recursive: true })
  cpSync(join(from, 'state'), join(to, 'state'), { recursive: true })
}

const ruleNames = async (of = store) =>
  (await of.retention.list().toArray()).map(({ name }) => name)

describe('in a protected store', () => {
  beforeEach(async () => {
    await begin(SIGNING)
    await store.append(eventsOf('a', 1))
  })

  test.each([
    ['removed', () => store.retention.delete('trial')],
    ['relaxed', () => store.retention.set({ ...trial, maxCount: 100 })],
  ])('a rule that was %s does not come back', async (_, change) => {
    await store.retention.set(trial)
    const older = await copyNow()
    await change()
    await store.append(eventsOf('a', 9))
    await whileClosed(() => takeState(older))
    await expect(ruleNames()).rejects.toMatchObject(lost)
    const warnings = await warningsOf(
      'TASK_FAILING',
      () => new Promise((done) => process.once('warning', done)),
    )
    expect(warnings).toHaveLength(1)
    expect((await store.verify()).damage).toMatchObject([{ file: 'state' }])

    // Another rule does not make the log vouch for this one.
    await store.retention.set({ name: 'other', match: { fact: 'none' }, maxCount: 1 })
    expect(await ruleNames()).toEqual(['other'])
    expect([await store.all().count(), (await store.verify()).ok]).toEqual([10, false])
    await whileClosed(() => Store.repair(path, { keys }))
    expect([await ruleNames(), (await store.verify()).ok]).toEqual([['other'], true])
  })

  test('values count as lost if state/ is removed, whatever the manifest says', async () => {
    allowWarnings('TASK_FAILING')
    await store.meta.set('frozen', true)
    await whileClosed(() => {
      rmSync(join(path, 'state'), { recursive: true })
      const manifest = readFileSync(join(path, 'MANIFEST'))
      manifest[32] = 0
      manifest.writeUInt32LE(crc32(manifest.subarray(0, -4)), manifest.length - 4)
      writeFileSync(join(path, 'MANIFEST'), manifest)
    })
    const reader = await openStore(path, { ...options, readOnly: true })
    for (const one of [reader, store]) {
      await expect(one.meta.get('frozen')).rejects.toMatchObject(lost)
      expect((await one.verify()).ok).toBe(false)
    }
    await reader.close()
    await expect(store.consume('payouts', {}, () => {}, { from: 'start' })).rejects.toMatchObject(
      lost,
    )
    await whileClosed(() => Store.repair(path, { keys }))
    await expect(store.meta.get('frozen')).rejects.toMatchObject(lost)
    await store.meta.set('frozen', true)
    expect([await store.meta.get('frozen'), (await store.verify()).ok]).toEqual([true, true])
  })

  test('a repair names and drops the rules of an older state, and a backup waits for that', async () => {
    await store.retention.set(trial)
    const [older, backup] = [await copyNow(), temporaryFolder()]
    await store.retention.delete('trial')
    await store.backup(backup)
    await whileClosed(() => takeState(older))
    await expect(store.backup(backup)).rejects.toMatchObject({ code: 'ERR_FORMAT' })
    const report = await whileClosed(() => Store.repair(path, { keys }))
    expect(report.lost.values).toEqual([{ kind: 'retention', name: 'trial' }])
    expect([await ruleNames(), (await store.verify()).ok]).toEqual([[], true])
    await store.backup(backup)
  })

  test('the rule of a copy that went its own way does not count', async () => {
    const fork = await copyNow()
    await store.meta.set('a', 1)
    const other = await openStore(fork, SIGNING)
    await other.retention.set(trial)
    await other.close()
    await whileClosed(() => takeState(fork))
    await expect(ruleNames()).rejects.toMatchObject(lost)
  })

  test('a snapshot that was deleted releases no events', async () => {
    await store.retention.set({ name: 'old', match: {}, behindSnapshot: 'count' })
    await store.append(eventsOf('a', 4))
    await store.snapshots.save('a', { name: 'count', version: 4, state: 5 })
    const older = await copyNow()
    await store.snapshots.delete('a')
    await whileClosed(() => takeState(older))
    await expect(ruleNames()).rejects.toMatchObject(lost)
    expect(await store.all().count()).toBe(5)
  })

  test('an older state with the same rules is valid, and changes of rules are no deletions', async () => {
    await store.retention.set({ ...trial, maxCount: 100 })
    const older = await copyNow()
    await store.meta.set('a', 1)
    await whileClosed(() => takeState(older))
    expect([await ruleNames(), (await store.verify()).ok]).toEqual([['trial'], true])
    expect([await store.deletions().count(), await store.head()]).toEqual([0, 0])
  })

  test('rules outlast a compaction, a new key, a backup and a cut', async () => {
    await store.append({ entity: 'b', fact: 'f', payload: 'to be damaged' })
    await store.retention.set({ ...trial, maxCount: 100 })
    await store.delete('a')
    await store.compact({ rekey: true })
    const backup = temporaryFolder()
    await store.backup(backup)
    expect(await ruleNames(await openStore(backup, SIGNING))).toEqual(['trial'])
    await whileClosed(() => {
      overwrite(join(path, 'segments'), 'to be damaged')
      return Store.repair(path, { keys, cut: true })
    })
    expect(await ruleNames()).toEqual(['trial'])
  })

  test('a node with an older state gets the removal from its journal', async () => {
    const journal = new MemoryJournal()
    const { store: node, folder } = await nodeOf(journal, SIGNING)
    await node.retention.set(trial)
    await node.close()
    const older = copyOf(folder)
    const again = (await nodeOf(journal, { ...SIGNING, folder })).store
    await again.retention.delete('trial')
    await again.append(eventsOf('a', 5))
    await again.close()
    takeState(older, folder)
    for (const given of [{ folder }, {}]) {
      const { store: last } = await nodeOf(journal, { ...SIGNING, ...given })
      await last.sync()
      expect([await ruleNames(last), await last.all().count()]).toEqual([[], 5])
      expect((await last.verify()).ok).toBe(true)
    }
  })

  test('a repair says that heads break, also if only a deleted event was damaged', async () => {
    await store.append({ entity: 'b', fact: 'f', payload: 'to be damaged' })
    await store.delete('b')
    await store.append(eventsOf('c', 1))
    const since = await store.signHead()
    const report = await whileClosed(() => {
      overwrite(join(path, 'segments'), 'to be damaged')
      return Store.repair(path, { keys })
    })
    expect(report.lost).toMatchObject({ events: 0, signedHeadsFrom: 1 })
    await expect(store.verify({ since })).rejects.toMatchObject({ code: 'ERR_CHECKPOINT_DIVERGED' })
  })

  test('a repair that corrects a byte keeps heads valid', async () => {
    await store.append({ entity: 'b', fact: 'f', payload: 'to be damaged' })
    const since = await store.signHead()
    const report = await whileClosed(() => {
      const file = join(path, 'segments/0000000001.seg')
      const bytes = readFileSync(file)
      writeFileSync(file, bytes.fill(0, bytes.indexOf('damaged'), bytes.indexOf('damaged') + 1))
      return Store.repair(path, { keys })
    })
    expect(report.lost).not.toHaveProperty('signedHeadsFrom')
    expect((await store.verify({ since })).ok).toBe(true)
  })
})

describe('verify() reports', () => {
  beforeEach(async () => {
    allowWarnings('TASK_FAILING')
    await begin({})
    await store.append(eventsOf('a', 5))
    await store.meta.set('a', 1)
  })

  async function expectReportedUntilRepair(): Promise<void> {
    const { ok, damage } = await store.verify()
    expect({ ok, damage }).toMatchObject({ ok: false, damage: [{ file: 'state' }] })
    await whileClosed(() => Store.repair(path))
    expect((await store.verify()).ok).toBe(true)
  }

  async function saveProjection(): Promise<void> {
    await using projection = store.project(count, { fact: (await store.latest('a'))?.fact ?? '' })
    await projection.upTo()
  }

  test('a state log without the snapshot behind which events have expired', async () => {
    const older = await copyNow()
    await store.snapshots.save('a', { name: 'count', version: 4, state: 5 })
    await store.retention.set({ name: 'old', match: {}, behindSnapshot: 'count' })
    expect((await store.verify()).ok).toBe(true)
    await whileClosed(() => takeState(older))
    await expectReportedUntilRepair()
  })

  test('a state log from before a compaction that its projections cannot pass', async () => {
    await store.append({ entity: 'person', fact: 'registered' })
    await saveProjection()
    await store.retention.set({ ...trial, match: { entity: 'a' } })
    const older = await copyNow()
    await store.delete('person')
    await store.compact()
    expect((await store.verify()).ok).toBe(true)
    await whileClosed(() => takeState(older))
    await expectReportedUntilRepair()
  })

  test('a state log that depends on events which the log lacks', async () => {
    const older = await copyNow()
    await store.append(eventsOf('a', 1))
    await store.snapshots.save('a', { version: 5, state: 6 })
    await store.close()
    takeState(path, older)
    path = older
    store = await openStore(path)
    await expectReportedUntilRepair()
    expect(await store.meta.get('a')).toBe(1)
  })
})

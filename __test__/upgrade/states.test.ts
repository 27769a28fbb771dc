// Rules, saved states and backups between this release and c4ead1f1, which writes no anchors.
// @module-tag releases
import { execFile } from 'node:child_process'
import { cpSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { promisify } from 'node:util'
import { describe, expect, test, vi } from 'vitest'
import { type Fold, Store } from '../../index.js'
import { folderOf, isBuilt } from '../../scripts/build-release.mjs'
import { copyOf, filesWith } from '../cluster/nodes.js'
import { SIGNING } from '../helpers/keys.js'
import { eventsOf, openStore, temporaryFolder } from '../helpers/stores.js'

vi.setConfig({ testTimeout: 60_000 })

const OLD = join(folderOf('c4ead1f1'), 'dist')
const count: Fold<number> = {
  name: 'count',
  snapshotEvery: 1,
  initial: () => 0,
  apply: (n) => n + 1,
}

/** Runs code on a protected store in a process of the earlier release. Returns what the code returns. */
async function inOlder(path: string, code: string): Promise<unknown> {
  const program = `
    const { Store } = await import(${JSON.stringify(pathToFileURL(join(OLD, 'index.js')))})
    const store = await Store.open(${JSON.stringify(path)}, ${JSON.stringify(SIGNING)})
    const count = { name: 'count', snapshotEvery: 1, initial: () => 0, apply: (n) => n + 1 }
    const append = (entity, length, more) => store.append(Array.from({ length }, () => ({ entity, fact: entity, ...more })))
    const project = async (filter) => {
      const projection = store.project(count, filter)
      return projection.upTo().finally(() => projection.close())
    }
    console.log(JSON.stringify((await (async () => { ${code} })()) ?? null))
    await store.close()`
  const { stdout } = await promisify(execFile)(process.execPath, [
    '--input-type=module',
    '-e',
    program,
  ])
  return JSON.parse(stdout)
}

const ruleNames = async (store: Store) =>
  (await store.retention.list().toArray()).map(({ name }) => name)

describe.runIf(isBuilt('c4ead1f1'))('beside the release c4ead1f1', () => {
  test('its rules stay in force and its states usable, in its store and its backup, and back again', async () => {
    const [folder, backup] = [temporaryFolder(), temporaryFolder()]
    await inOlder(
      folder,
      `await append('account', 10)
      await append('sensor', 10)
      await store.snapshots.save('account', { name: 'count', version: 9, state: 10 })
      await project({ fact: 'sensor' })
      await store.retention.set({ name: 'accounts', match: { entity: 'account' }, behindSnapshot: 'count' })
      await store.retention.set({ name: 'sensors', match: { fact: 'sensor' }, maxCount: 1 })
      await store.backup(${JSON.stringify(backup)})`,
    )
    for (const path of [copyOf(backup), folder]) {
      const store = await openStore(path, SIGNING)
      await store.signHead()
      expect(await ruleNames(store)).toEqual(['accounts', 'sensors'])
      expect((await store.load(count, 'account')).state).toBe(10)
      await store.append({ entity: 'sensor', fact: 'sensor' })
      const projection = store.project(count, { fact: 'sensor' })
      expect(await projection.upTo()).toBe(11)
      await projection.close()
      await expect.poll(() => store.stream('sensor').count(), { timeout: 20_000 }).toBe(1)
      await store.compact()
      expect((await store.verify()).ok).toBe(true)
      if (path === folder) await store.backup(backup)
      await store.close()
    }
    for (const path of [folder, backup]) {
      const code = `await store.retention.set({ name: 'later', match: { fact: 'none' }, maxCount: 1 })
        return [(await store.load(count, 'account')).state, await project({ fact: 'sensor' }), (await store.verify()).ok]`
      expect(await inOlder(path, code)).toEqual([10, 11, true])
      const store = await openStore(path, SIGNING)
      expect(await ruleNames(store)).toEqual(['accounts', 'later', 'sensors'])
      expect((await store.verify()).ok).toBe(true)
    }
  })

  test('a rule that it has removed does not come back once this release has signed a head', async () => {
    const folder = temporaryFolder()
    await inOlder(folder, "await store.retention.set({ name: 'trial', match: {}, maxCount: 1 })")
    const older = copyOf(folder)
    await inOlder(folder, "await store.retention.delete('trial')")
    const store = await Store.open(folder, SIGNING)
    await store.signHead()
    await store.append(eventsOf('a', 5))
    await store.close()
    rmSync(join(folder, 'state'), { recursive: true })
    cpSync(join(older, 'state'), join(folder, 'state'), { recursive: true })
    await using swapped = await Store.open(folder, SIGNING)
    await expect(ruleNames(swapped)).rejects.toMatchObject({ code: 'ERR_STATE_LOST' })
  })

  test('its index of correlation ids gains the other spellings without being created again', async () => {
    const folder = temporaryFolder()
    await inOlder(
      folder,
      `await store.indexes.create({ name: 'correlation', on: 'metadata.correlationId' })
      await append('order', 100, { metadata: { correlationID: 'other' } })
      await append('order', 1, { metadata: { correlationID: 'wanted' } })`,
    )
    const store = await openStore(folder, SIGNING)
    const filter = { metadata: { correlationID: 'wanted' } }
    await vi.waitFor(
      async () => expect(await store.query(filter).explain()).toMatchObject({ recordsTouched: 1 }),
      20_000,
    )
  })

  test('a compaction erases the filters that its compaction has left', async () => {
    const folder = temporaryFolder()
    await inOlder(
      folder,
      `await append('user', 3, { tags: ['ada@example.org'] })
      await store.load(count, [{ tags: { all: ['ada@example.org'] } }])
      await project({ tags: { any: ['ada@example.org'] } })
      await store.delete('user')
      await store.compact()`,
    )
    expect(filesWith(folder, 'ada@example.org')).not.toEqual([])
    await (await openStore(folder, SIGNING)).compact()
    expect(filesWith(folder, 'ada@example.org')).toEqual([])
  })
})

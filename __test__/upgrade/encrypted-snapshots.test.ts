// Encrypted events and snapshots that c4ead1f1 has written. Its rules spare nothing for such snapshots.
// @module-tag releases
import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { promisify } from 'node:util'
import { describe, expect, test, vi } from 'vitest'
import { folderOf, isBuilt } from '../../scripts/build-release.mjs'
import { statesLostWith } from '../../src/features/encryption/lost-states.js'
import { contextOf } from '../../src/store.js'
import { tetralog } from '../helpers/command.js'
import { keys } from '../helpers/encryption.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { allowWarnings } from '../helpers/warnings.js'

vi.setConfig({ testTimeout: 60_000 })
allowWarnings('TETRALOG_RETENTION_WAITS')

const OLD = join(folderOf('c4ead1f1'), 'dist')
const count = { name: 'count', snapshotEvery: 10, initial: () => 0, apply: (n: number) => n + 1 }

/** Makes a store in which two entities have encrypted snapshots, and a rule has expired events of one. */
async function olderStore() {
  const [path, vault] = [temporaryFolder(), temporaryFolder()]
  const program = `
    const { Store } = await import(${JSON.stringify(pathToFileURL(join(OLD, 'index.js')))})
    const vault = await Store.open(${JSON.stringify(vault)})
    const store = await Store.open(${JSON.stringify(path)}, { encryption: { keys: ${JSON.stringify(keys)}, vault } })
    for (const entity of ['expired', 'whole']) {
      await store.append(Array(20).fill({ entity, fact: 'f', payload: 1, encrypt: { subject: 'courier' } }))
      await store.load({ name: 'count', snapshotEvery: 10, initial: () => 0, apply: (n) => n + 1 }, entity)
    }
    await store.retention.set({ name: 'few', match: { entity: 'expired' }, maxCount: 5 })
    await store.close()
    await vault.close()`
  await promisify(execFile)(process.execPath, ['--input-type=module', '-e', program])
  return { path, vault }
}

describe.runIf(isBuilt('c4ead1f1'))('a store of the release c4ead1f1', () => {
  test('gets the note about its vault from backup and verify', async () => {
    const { path } = await olderStore()
    expect((await tetralog(['backup', path, temporaryFolder()])).stderr).toContain('vault')
    expect((await tetralog(['verify', path])).stderr).toContain('vault')
  })

  test('keeps loading, and an erasure loses only what had expired before, which it names', async () => {
    const { path, vault } = await olderStore()
    const store = await openStore(path, { encryption: { keys, vault: await openStore(vault) } })
    await store.retention.set({ name: 'few', match: {}, maxCount: 5 })
    expect((await store.load(count, 'expired')).state).toBe(20)
    await store.erase('courier')
    expect(await statesLostWith(contextOf(store, 'erase'), ['courier'])).toEqual(['expired'])
    expect((await store.load(count, 'whole')).state).toBe(20)
  })
})

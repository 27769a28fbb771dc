// An older copy of a vault, which makes erased subjects readable again.
import { join } from 'node:path'
import { expect } from 'vitest'
import { Store } from '../../index.js'
import { keys, secretOf } from '../helpers/encryption.js'
import { openStore, temporaryFolder, testWithFiles } from '../helpers/stores.js'

testWithFiles(
  'an erasure through a read-only store is incomplete, and acceptVault() says that a vault lacks it',
  async () => {
    const [path, backup] = [temporaryFolder(), join(temporaryFolder(), 'backup')]
    const encryption = { keys, vault: await openStore(temporaryFolder()) }
    const store = await openStore(path, { encryption })
    await store.append(secretOf('a'))
    await encryption.vault.backup(backup)
    await using reader = await Store.open(path, { encryption, readOnly: true })
    const codesOf = async (one: Store) =>
      (await one.erase('a')).reasons?.map(({ code }) => code) ?? []
    expect(await codesOf(reader)).toContain('unrecorded')
    expect(await codesOf(store)).not.toContain('unrecorded')
    await store.close()
    const plain = await openStore(path)
    const isOlder = async (vault: Store, dryRun = false) =>
      (await plain.acceptVault({ keys, vault }, { dryRun })).olderCopy
    const older = await openStore(backup)
    expect(await isOlder(encryption.vault)).toBeUndefined()
    expect([await isOlder(older, true), await isOlder(older), await isOlder(older)]).toEqual([
      true,
      true,
      undefined,
    ])
  },
)

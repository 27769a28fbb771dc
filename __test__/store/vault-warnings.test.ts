// Uses of encryption that succeed, but would lose data or leave it readable.
import { join } from 'node:path'
import { expect } from 'vitest'
import { Store } from '../../index.js'
import { keys, secretOf } from '../helpers/encryption.js'
import { openStore, temporaryFolder, testWithFiles } from '../helpers/stores.js'
import { warningsOf } from '../helpers/warnings.js'

testWithFiles(
  'an erasure through a read-only store warns, and so does accepting a vault that lacks it',
  async () => {
    const [path, backup] = [temporaryFolder(), join(temporaryFolder(), 'backup')]
    const encryption = { keys, vault: await openStore(temporaryFolder()) }
    const store = await openStore(path, { encryption })
    await store.append(secretOf('a'))
    await encryption.vault.backup(backup)
    await using reader = await Store.open(path, { encryption, readOnly: true })
    expect(await warningsOf('TETRALOG_VAULT', () => reader.erase('a'))).toEqual([
      expect.stringContaining('on a writable store'),
    ])
    expect(await warningsOf('TETRALOG_VAULT', () => store.erase('a'))).toEqual([])
    await store.close()
    const plain = await openStore(path)
    const accept = (vault: Store) =>
      warningsOf('TETRALOG_VAULT', () => plain.acceptVault({ keys, vault }))
    expect(await accept(encryption.vault)).toEqual([])
    expect(await accept(await openStore(backup))).toEqual([
      expect.stringContaining('readable again'),
    ])
  },
)

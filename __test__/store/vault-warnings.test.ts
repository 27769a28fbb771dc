// Uses of encryption that succeed, but would lose data or leave it readable.
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { Store } from '../../index.js'
import { encryptingStore, keys, memoryVault, secretOf } from '../helpers/encryption.js'
import { openStore, temporaryFolder, testWithFiles } from '../helpers/stores.js'
import { nextWarning, warningsOf } from '../helpers/warnings.js'

test('erase() warns of subjects that never had a key, by their index, but not when it is repeated', async () => {
  const { store } = await encryptingStore()
  await store.append(secretOf('customer:7'))
  const erase = (subjects: string | string[]) =>
    warningsOf('TETRALOG_SUBJECT', () => store.erase(subjects))
  expect(await erase('7')).toEqual([expect.stringContaining('no data for its subject,')])
  expect(await erase(['customer:7', 'customer:7', 'ada'])).toEqual([
    expect.stringContaining('no data for subjects[2], which'),
  ])
  expect(await erase('customer:7')).toEqual([])
})

test('an address as a subject warns once, and is not quoted', async () => {
  const { store } = await encryptingStore()
  const append = (...subjects: string[]) =>
    warningsOf('TETRALOG_SUBJECT', () => store.append(subjects.map((one) => secretOf(one))))
  expect(await append('7@acme', 'user@1.2')).toEqual([])
  expect(await append('user:ada@example.org', 'bob@example.org')).toEqual([
    expect.not.stringContaining('example'),
  ])
})

test.each(['userRegistred', 'UserRegistered', 'user.registered', 'user_registered'])(
  'a declaration of %s warns when userRegistered is appended',
  async (declared) => {
    const personal = { [declared]: { subject: 'entity' }, linked: { subject: 'entity' } } as const
    const store = await openStore(temporaryFolder(), {
      encryption: { keys, vault: await memoryVault(), personal } as never,
    })
    const warning = nextWarning('TETRALOG_DECLARATION')
    for (const fact of ['linked', 'liked', 'userUnregistered', 'userRegistered'])
      await store.append({ entity: 'a', fact, payload: {} })
    expect(await warning).toMatch(/^'userRegistered' events are stored as plaintext/)
  },
)

test('a fact that resembles a declared one is quiet if the store closes at once', async () => {
  const personal = { linked: { subject: 'entity' } } as const
  const store = await Store.memory({ encryption: { keys, vault: await memoryVault(), personal } })
  const append = (fact: string) => store.append({ entity: 'a', fact, payload: {} })
  await append('linked')
  const end = () => Promise.all([append('liked'), store.close()])
  expect(await warningsOf('TETRALOG_DECLARATION', end)).toEqual([])
})

test("a client's vault in memory warns in production", async () => {
  await using store = await Store.open(temporaryFolder())
  const server = await store.serve({ port: 0 })
  const options = { token: server.token, encryption: { keys, vault: await memoryVault() } }
  const connect = () =>
    warningsOf('TETRALOG_VAULT', async () => (await Store.connect(server.url, options)).close())
  expect(await connect()).toEqual([])
  onTestFinished(() => void vi.unstubAllEnvs())
  vi.stubEnv('NODE_ENV', 'production')
  expect(await connect()).toEqual([expect.stringContaining('on a server, but its vault')])
})

test('a vault in memory warns if its store is outside the temporary folder', async () => {
  const [path, temporary] = [temporaryFolder(), temporaryFolder()]
  const open = (vault: Store) =>
    warningsOf('TETRALOG_VAULT', async () =>
      (await Store.open(path, { encryption: { keys, vault } })).close(),
    )
  const [inMemory, onDisk] = [await memoryVault(), await openStore(temporaryFolder())]
  expect(await open(inMemory)).toEqual([])
  onTestFinished(() => void vi.unstubAllEnvs())
  for (const name of ['TMPDIR', 'TEMP']) vi.stubEnv(name, temporary)
  expect(await open(inMemory)).toEqual([expect.stringContaining('vault is in memory')])
  expect(await open(onDisk)).toEqual([])
})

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

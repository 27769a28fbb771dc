// GET /erasures and GET /vault, by which the console marks erased events and shows the vault's backup.
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { expect, onTestFinished, test } from 'vitest'
import { Store } from '../../index.js'
import { startCommand, tetralog } from '../helpers/command.js'
import { keys, secretOf } from '../helpers/encryption.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { journalOnFiles } from './journal-on-files.js'
import { collected, eventually, served } from './servers.js'

async function ask(url: string, query = 'subject=a&subject=b&subject=c') {
  const response = await fetch(`${url}/erasures?${query}`)
  return [response.status, await response.json()]
}

const statusAt = async (url: string) =>
  ((await (await fetch(`${url}/vault`)).json()) as { vault: unknown }).vault

test.each([false, true])('a served store with shared: %s asks its own vault', async (shared) => {
  await using vault = await Store.memory()
  await using store = await Store.open(temporaryFolder(), {
    shared,
    encryption: { keys, vault, vaultIsBackedUp: true },
  })
  await store.append([secretOf('a'), secretOf('b')])
  const { url } = await store.serve({ port: 0, anonymous: true })
  await store.erase('b')
  expect(await ask(url)).toEqual([200, { erased: ['b'] }])
  expect(await ask(url, 'subject=a%00b')).toMatchObject([400, { argument: 'subject' }])
  await vault.close()
  expect(await ask(url)).toMatchObject([503, { code: 'ERR_CLOSED' }])
  expect((await fetch(`${url}/vault`)).status).toBe(503)
})

test('a server without a vault says that it cannot tell', async () => {
  const { url } = await served()
  expect(await statusAt(url)).toBeNull()
  expect(await ask(url)).toEqual([200, { erased: null }])
})

test('the command reads a vault without master keys', { tags: 'slow' }, async () => {
  const [path, vaultPath] = [temporaryFolder(), temporaryFolder()]
  const encryption = { keys, vault: await openStore(vaultPath) }
  const store = await openStore(path, { shared: true, encryption })
  const command = startCommand(['serve', path, '--port', '0', '--anonymous', '--vault', vaultPath])
  onTestFinished(() => void command.process.kill('SIGKILL'))
  const printed = collected(command.process.stdout as NodeJS.ReadableStream)
  const { url } = await eventually(() => JSON.parse(printed()))
  await store.append(secretOf('c'))
  await store.erase('c')
  expect(await ask(url)).toEqual([200, { erased: ['c'] }])
  expect(await statusAt(url)).toEqual({ id: encryption.vault.id, backup: 'unknown' })
})

test("serve refuses another store's vault", async () => {
  const [path, other] = [temporaryFolder(), temporaryFolder()]
  const store = await openStore(path, {
    encryption: { keys, vault: await openStore(temporaryFolder()) },
  })
  await store.append(secretOf('a'))
  await store.close()
  await openStore(other)
  const { stderr } = await tetralog(['serve', path, '--port', '0', '--vault', other])
  expect(stderr).toContain("is not this store's vault")
})

test.each<[string, string, () => Promise<Store>]>([
  ['without a bucket', 'none', () => openStore(temporaryFolder())],
  ['that is a node', 'journal', async () => (await journalOnFiles()).open('one')],
])('the backup of a vault %s is %s', async (_, backup, open) => {
  const vault = await open()
  await using store = await Store.memory({ encryption: { keys, vault } })
  expect(await statusAt((await store.serve({ port: 0, anonymous: true })).url)).toEqual({
    id: vault.id,
    backup,
  })
})

test('a connected vault reports the uploads of its server', { tags: 'slow' }, async () => {
  const bucket = { url: pathToFileURL(join(temporaryFolder(), 'bucket')) }
  await using own = await Store.open(temporaryFolder(), { bucket })
  const { url, token } = await own.serve({ port: 0 })
  await using vault = await Store.connect(url, { token })
  await using store = await Store.open(temporaryFolder(), {
    shared: true,
    encryption: { keys, vault },
  })
  await store.append(secretOf('a'))
  const serving = await store.serve({ port: 0, anonymous: true })
  const expected = { id: own.id, backup: 'bucket', bucket: { lagMs: 0 } }
  await eventually(async () => expect(await statusAt(serving.url)).toEqual(expected))
})

// GET /erasures, by which the console marks erased events.
import { expect, onTestFinished, test } from 'vitest'
import { Store } from '../../index.js'
import { startCommand } from '../helpers/command.js'
import { keys, secretOf } from '../helpers/encryption.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { allowWarnings } from '../helpers/warnings.js'
import { collected, eventually, served } from './servers.js'

async function ask(url: string, query = 'subject=a&subject=b&subject=c') {
  const response = await fetch(`${url}/erasures?${query}`)
  return [response.status, await response.json()]
}

test.each([false, true])('a served store with shared: %s asks its own vault', async (shared) => {
  await using vault = await Store.memory()
  await using store = await Store.open(temporaryFolder(), { shared, encryption: { keys, vault } })
  await store.append([secretOf('a'), secretOf('b')])
  const { url } = await store.serve({ port: 0 })
  await store.erase('b')
  expect(await ask(url)).toEqual([200, { erased: ['b'] }])
  expect(await ask(url, 'subject=a%00b')).toMatchObject([400, { argument: 'subject' }])
  await vault.close()
  expect(await ask(url)).toMatchObject([503, { code: 'ERR_CLOSED' }])
})

test('a server without a vault says that it cannot tell', async () => {
  expect(await ask((await served()).url)).toEqual([200, { erased: null }])
})

test('the command reads a vault without master keys', async () => {
  allowWarnings('TETRALOG_SUBJECT')
  const [path, vaultPath] = [temporaryFolder(), temporaryFolder()]
  const encryption = { keys, vault: await openStore(vaultPath) }
  const store = await openStore(path, { shared: true, encryption })
  const command = startCommand(['serve', path, '--port', '0', '--vault', vaultPath])
  onTestFinished(() => void command.process.kill('SIGKILL'))
  const printed = collected(command.process.stdout as NodeJS.ReadableStream)
  const { url } = await eventually(() => JSON.parse(printed()))
  await store.erase('c')
  expect(await ask(url)).toEqual([200, { erased: ['c'] }])
})

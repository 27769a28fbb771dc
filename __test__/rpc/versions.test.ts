// Processes of different versions, as in a rolling restart.
import { expect, test, vi } from 'vitest'
import { OLDEST_SHARING_VERSION } from '../../src/open/shared/releases.js'
import { VERSION } from '../../src/rpc/messages.js'
import { rejected } from '../helpers/refusals.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { PLACED, served, TOKENS, tokensFile } from '../server/servers.js'
import {
  connected,
  finish,
  olderPackage,
  opener,
  server,
  UNTIL_FINISHED,
  writerOf,
} from './processes.js'
import { rawClient } from './raw-client.js'

vi.setConfig({ testTimeout: 90_000 })

test('a server uses the smaller of both versions', async () => {
  const { url, token } = await served()
  for (const [own, used] of [
    [VERSION - 1, VERSION - 1],
    [VERSION, VERSION],
    [VERSION + 1, VERSION],
  ]) {
    expect(await (await rawClient(url, token)).handshake(own)).toMatchObject({ version: used })
  }
})

test('an older writer serves the calls that it has, and gives up the lock for one that it lacks', {
  tags: 'slow',
}, async () => {
  const folder = temporaryFolder()
  const older = await opener(
    { folder, main: olderPackage('forget', OLDEST_SHARING_VERSION) },
    `console.log('ready')\n${UNTIL_FINISHED}\nawait store.append({ entity: 'older', fact: 'went on' })\nawait store.close()\nprocess.exit()`,
  )
  const store = await openStore(folder, { shared: true })
  await store.append(PLACED)
  expect(writerOf(folder)).toBe(older.process.pid)
  expect(await store.delete(PLACED.entity)).toMatchObject({ events: 1 })
  expect(writerOf(folder)).toBe(process.pid)
  expect(await finish(older)).toMatchObject({ code: 0, stderr: '' })
  expect(await store.all().toArray()).toMatchObject([{ entity: 'older' }])
})

test('an older server says which call it lacks, and goes on with the others', {
  tags: 'slow',
}, async () => {
  const opening = { folder: temporaryFolder(), main: olderPackage('compact') }
  const { port } = await server(opening, tokensFile())
  const url = `http://127.0.0.1:${port}`
  expect(await (await rawClient(url, TOKENS.read)).handshake()).toMatchObject({ version: 0 })
  const store = await connected(url, { token: TOKENS.admin })
  const { message } = await rejected(() => store.compact(), 'ERR_FORMAT')
  expect(message).toMatch(/older version.*'compact'.*upgrade/)
  expect(await store.append(PLACED)).toMatchObject({ position: 0 })
})

// `problems()` of the files, the writer, the bucket and the journal, and the same list over HTTP and on the command line.
import { renameSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { PermanentError, type Store } from '../../index.js'
import { FolderBucket } from '../bucket/backups.js'
import { twoNodes } from '../cluster/nodes.js'
import { tetralog } from '../helpers/command.js'
import { overwrite } from '../helpers/damage.js'
import { keys, memoryVault, secretOf } from '../helpers/encryption.js'
import { memoryStore, openStore, temporaryFolder } from '../helpers/stores.js'
import { relayTo } from '../helpers/test-relay.js'
import { shrinkTimeouts } from '../helpers/timeouts.js'
import { allowWarnings, OUTAGE_WARNINGS } from '../helpers/warnings.js'
import { connected } from '../remote/processes.js'
import { bearer, PLACED, served } from './servers.js'
import { limitedAccess } from './signing.js'

const listed = async (store: Store) =>
  (await store.problems()).map(({ code, name }) => [code, name].join(' ').trim())
const polled = (store: Store) => expect.poll(() => listed(store))
const ofCommand = async (location: string) =>
  JSON.parse((await tetralog(['info', location])).stdout).problems

async function addDeadLetter(store: Store) {
  await store.append(PLACED)
  const failing = () => Promise.reject(new PermanentError('no such address'))
  await (await store.consume('mailer', {}, failing, { from: 'start', onParked() {} })).upTo()
}

test.each([false, true])('clients, HTTP, metrics and info agree (shared: %s)', async (shared) => {
  const folder = temporaryFolder()
  const store = await openStore(folder, { shared })
  const server = await served({ store })
  expect(await server.metric('problems')).toBe(0)
  await addDeadLetter(store)
  const problems = await store.problems()
  expect(problems).toMatchObject([{ code: 'DEAD_LETTERS' }])
  expect(await (await connected(server.url)).problems()).toEqual(problems)
  expect((await server.call('/problems')).json).toEqual(problems)
  expect(await ofCommand(server.url)).toEqual(problems)
  // A store that is not shared begins to listen for commands a moment after it has opened.
  await expect.poll(() => ofCommand(folder)).toEqual(problems)
  expect(await server.metric('problems')).toBe(1)
  expect(await server.metric('problem{code="DEAD_LETTERS",name="mailer"}')).toBe(1)
  expect((await server.call('/health/ready')).status).toBe(200)
})

test('a read-only store says what it cannot know, and lists what the files show', async () => {
  const folder = temporaryFolder()
  const store = await openStore(folder)
  await addDeadLetter(store)
  await store.append({ ...PLACED, entity: 'order:2' })
  await store.close()
  const reader = await openStore(folder, { readOnly: true })
  expect(await listed(reader)).toEqual(['UNKNOWN writer', 'DEAD_LETTERS mailer'])
  expect(await ofCommand(folder)).toEqual(await reader.problems())
})

test.each([false, true])(
  'a client hears of the vault from its server (shared: %s)',
  async (shared) => {
    const vault = await memoryVault()
    const encryption = { keys, vault }
    const store = await openStore(temporaryFolder(), { shared, encryption })
    await store.append(secretOf('ada'))
    const { url } = await store.serve({ port: 0, host: '127.0.0.1', anonymous: true })
    const ofServer = async () => (await fetch(`${url}/problems`)).json()
    const client = await connected(url)
    expect([await client.problems(), await ofCommand(url)]).toEqual([[], []])
    expect(await ofServer()).toEqual([])
    await vault.close()
    expect(await ofServer()).toMatchObject([{ code: 'VAULT_FAILING' }])
    expect(await client.problems()).toEqual(await ofServer())
  },
)

test('the vault is unknown if neither a client nor its server has it', async () => {
  const { url } = await served()
  const writing = await connected(url, { encryption: { keys, vault: await memoryVault() } })
  await writing.append(secretOf('ada'))
  expect(await listed(await connected(url))).toEqual(['UNKNOWN vault'])
})

test('a consumer that has stopped on an error needs its cause fixed first', async () => {
  allowWarnings('TETRALOG_HANDLER_FAILED')
  const store = await memoryStore()
  await store.append(PLACED)
  const options = { from: 'start', attempts: 1, onExhausted: 'stop' } as const
  const consumer = await store.consume('mailer', {}, () => expect.fail('no paper'), options)
  await expect(consumer.stopped).rejects.toThrow()
  const message = expect.stringMatching(/Fix the cause first, and then start it.*no paper/)
  await expect
    .poll(() => store.problems())
    .toEqual([{ code: 'CONSUMER_STOPPED', name: 'mailer', message }])
})

test('a limited token sees its own projection, and nothing of the store', async () => {
  const store = await memoryStore()
  await addDeadLetter(store)
  const { jwt, token } = limitedAccess('order:1')
  const server = await served({ store, jwt })
  const client = await connected(server.url, { token })
  expect(await client.problems()).toEqual([])
  expect((await server.call('/problems', { headers: bearer(token) })).json).toEqual([])
  await expect(
    client.project({ initial: () => 0, apply: () => expect.fail() }).stopped,
  ).rejects.toThrow()
  expect(await listed(client)).toEqual(['PROJECTION_STOPPED'])
})

test.each(['whole', 'limited'])('a client with a %s token lists a silent server', async (kind) => {
  allowWarnings(...OUTAGE_WARNINGS)
  const { jwt, token } = limitedAccess('order:1')
  const relay = await relayTo((await served(kind === 'limited' ? { jwt } : {})).port)
  const client = await connected(relay.url, kind === 'limited' ? { token } : {})
  shrinkTimeouts({ problems: 300 })
  relay.partition()
  expect(await listed(client)).toEqual(['WRITER_UNREACHABLE'])
  relay.heal()
  await polled(client).toEqual([])
})

test('damage is listed once a read has found it', async () => {
  const folder = temporaryFolder()
  const store = await openStore(folder)
  await store.append({ ...PLACED, payload: 'a payload to be destroyed' })
  await store.append(PLACED)
  overwrite(folder, 'a payload to be destroyed')
  await store.verify()
  expect(await listed(store)).toEqual(['DAMAGED'])
  expect(await listed(await connected((await served({ store })).url))).toEqual(['DAMAGED'])
})

test.skipIf(process.platform === 'win32')(
  'a moved directory is listed until it is back',
  async () => {
    const folder = join(temporaryFolder(), 'data')
    const store = await openStore(folder)
    renameSync(folder, `${folder}-moved`)
    expect(await store.problems()).toEqual([
      { code: 'WRITER_FAILING', message: expect.stringContaining('put it back') },
    ])
    renameSync(`${folder}-moved`, folder)
    expect(await store.problems()).toEqual([])
  },
)

test('a bucket is listed during its outage, and while the writer lacks it', async () => {
  allowWarnings('BUCKET_FAILING')
  const [folder, bucket] = [temporaryFolder(), new FolderBucket()]
  const store = await openStore(folder, { bucket: { url: bucket.url, intervalMs: 20 } })
  await store.upload()
  expect(await listed(store)).toEqual([])
  const bringBack = bucket.takeAway()
  await store.append(PLACED)
  await polled(store).toEqual(['BUCKET_FAILING'])
  bringBack()
  await store.upload()
  await polled(store).toEqual([])
  await store.close()
  expect(await listed(await openStore(folder, { bucket: false }))).toEqual(['BUCKET_UNUSED'])
})

test('a node without its journal is listed there and by its clients', async () => {
  allowWarnings(...OUTAGE_WARNINGS)
  const { a, b } = await twoNodes()
  const client = await connected((await served({ store: a.store })).url)
  expect(await listed(a.store)).toEqual([])
  a.way.isCut = true
  await polled(a.store).toEqual(['JOURNAL_FAILING'])
  expect(await listed(client)).toEqual(['JOURNAL_FAILING'])
  expect(await listed(b.store)).toEqual([])
  a.way.isCut = false
  await polled(client).toEqual([])
})

test("a node lists the dead letters of another node's consumer", async () => {
  const { a, b } = await twoNodes()
  await addDeadLetter(a.store)
  await polled(b.store).toEqual(['DEAD_LETTERS mailer'])
})

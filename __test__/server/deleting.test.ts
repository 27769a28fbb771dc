// Deletions through a server, and the record of who made them.
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { Store } from '../../index.js'
import { uuidBytes } from '../../src/core/codec/uuid.js'
import { streamSpec } from '../../src/core/read/spec.js'
import { DELETE } from '../../src/deletion/calls.js'
import { contextOf } from '../../src/store.js'
import { MemoryJournal } from '../cluster/memory-journal.js'
import { nodeOf } from '../cluster/nodes.js'
import { tetralog } from '../helpers/command.js'
import { rejectedArgument } from '../helpers/refusals.js'
import { eventsOf, openStore, temporaryFolder } from '../helpers/stores.js'
import { counting, countsIn, memoryDatabase } from '../sql/databases.js'
import { bearer, PLACED, served, TOKENS, tokensFile } from './servers.js'
import { fileWith, SECRET, signed } from './signing.js'

const ORDER = { ...PLACED, payload: { name: 'Ada', cents: 3 }, tags: ['ada', 'vip'] }
const authorsOf = async (store: Store) => (await store.deletions().toArray()).map(({ by }) => by)

async function connect(url: string, token: string): Promise<Store> {
  const client = await Store.connect(url, { token })
  onTestFinished(() => client.close())
  return client
}

test('HTTP deletes, redacts, undoes and purges', async () => {
  const { call, store, token } = await served()
  const admin = async (path: string, body?: object) =>
    (await call(path, { method: body ? 'POST' : 'DELETE', body, headers: bearer(token) })).json
  const append = () =>
    call('/events', { body: [ORDER, ORDER], headers: { 'idempotency-key': 'k' } })
  await append()
  const match = { id: (await store.event(0))?.id }
  for (const wrong of [
    {},
    { match: {} },
    { match, by: 'x' },
    { match, members: null },
    { match: { ...match, entity: null } },
  ])
    expect(await admin('/redactions', wrong)).toMatchObject({ status: 400 })
  expect(await admin('/deletions', { match: 'order:1', expect: 0 })).toMatchObject({ status: 409 })
  expect(await admin('/deletions', { match: { until: '2000-01-01' } })).toMatchObject({ events: 0 })
  expect(await admin('/deletions', { match: 'order:1', dryRun: true })).toMatchObject({ events: 2 })
  expect((await contextOf(store, 'test').state.list('node', 'deletion/').next()).value).toEqual([])

  await admin('/redactions', { match, members: ['name'], tags: ['ada'] })
  expect((await append()).status).toBe(200)
  const { id } = await admin('/events/1')
  expect(await admin('/events/1')).toMatchObject({ status: 404 })
  expect((await call('/deletions?limit=1')).json).toMatchObject([
    { id, kind: 'delete', events: 1, by: 'startup token' },
  ])
  expect(await admin(`/deletions/${id}`)).toMatchObject({ events: 1 })
  expect(await admin('/compactions', {})).toMatchObject({ events: 1 })
  expect((await store.all().toArray()).map(({ payload, tags }) => [payload, tags])).toEqual([
    [{ cents: 3 }, ['vip']],
    [ORDER.payload, ORDER.tags],
  ])
})

test('the server names the token, never a secret, whatever the client says', async () => {
  const [unnamed, doubled] = ['0f9e8d7c6b5a49382716', '1f9e8d7c6b5a49382716']
  const tokens = fileWith(
    `admin ${TOKENS.admin} privacy desk\nadmin ${unnamed}\nadmin ${doubled} ${unnamed}`,
  )
  const { call, store, url } = await served({ tokens, jwt: { secret: fileWith(SECRET) } })
  await store.append([...eventsOf('a', 4), PLACED])
  for (const [nth, token] of [
    unnamed,
    doubled,
    signed({ sub: 'ada', tetralog: { right: 'admin', all: true } }),
  ].entries())
    await call(`/events/${nth}`, { method: 'DELETE', headers: bearer(token) })
  const { writer, queue } = contextOf(await connect(url, TOKENS.admin), 'test')
  const remove = async (id: string) =>
    writer.call(DELETE, {
      spec: new Uint8Array(streamSpec('a', {}, undefined)),
      members: null,
      append: await queue.pack([], {}),
      id: uuidBytes(id),
      by: 'another',
    })
  await rejectedArgument(async () => remove((await store.deletions().first())?.id as string), 'id')
  await remove(crypto.randomUUID())
  await store.delete('order:1')
  expect(await authorsOf(store)).toEqual([
    undefined,
    'privacy desk',
    'ada',
    'token in line 3',
    'token in line 2',
  ])
})

test('the command redacts a tag of one event, through the server of a shared store', async () => {
  const store = await openStore(temporaryFolder(), { shared: true })
  const { url } = await served({ store, tokens: tokensFile() })
  await store.append([ORDER, ORDER])
  const words = ['redact', url, '--token', TOKENS.admin]
  await tetralog([
    ...words,
    '--id',
    String((await store.event(1))?.id),
    '--remove-tag',
    'ada',
    '--yes',
  ])
  expect(await store.all().toArray()).toMatchObject([ORDER, { ...ORDER, tags: ['vip'] }])
  expect(await authorsOf(store)).toEqual(['some name'])
})

test('nodes replicate a redacted tag and its author', async () => {
  const journal = new MemoryJournal()
  const [{ store }, { store: other }] = [await nodeOf(journal), await nodeOf(journal)]
  const client = await connect((await served({ store, tokens: tokensFile() })).url, TOKENS.admin)
  await client.append(ORDER)
  await client.redact('order:1', { tags: ['ada'] })
  await other.sync()
  expect([(await other.event(0))?.tags, await authorsOf(other)]).toEqual([['vip'], ['some name']])
})

test('a limited token gets the hidden version of its own entities only', async () => {
  const { store, url } = await served({ jwt: { secret: fileWith(SECRET) } })
  await store.append(['a1', 'a1', 'b'].map((entity) => ({ entity, fact: 'f', scope: 's' })))
  await store.delete({ fact: 'f' })
  await store.append({ entity: 'a2', fact: 'f', scope: 'foreign' })
  const client = await connect(
    url,
    signed({ tetralog: { right: 'read', entity: 'a*', scope: 's' } }),
  )
  expect(
    await Promise.all(['a1', 'a2', 'b'].map((entity) => client.version(entity, { hidden: true }))),
  ).toEqual([1, -1, -1])
})

/** Counts the events of an order in a table, and then lets the first of its three expire. */
async function tableWithExpired(store: Store) {
  const database = memoryDatabase()
  const table = await counting(store, database)
  await table.upTo(await store.append([ORDER, ORDER, { ...ORDER, fact: 'paid' }]))
  await table.close()
  await store.retention.set({ name: 'newest', match: {}, maxCount: 2 })
  return { database, partialTables: [table.consumer] }
}

test('HTTP needs partial for a deletion that costs a table its expired events', async () => {
  const { call, store, token } = await served()
  const { database, partialTables } = await tableWithExpired(store)
  const remove = (more: object) =>
    call('/deletions', { body: { match: { fact: 'paid' }, ...more }, headers: bearer(token) })
  expect((await remove({ dryRun: true })).json).toMatchObject({ partialTables })
  expect((await remove({})).json).toMatchObject({ status: 409, code: 'ERR_HISTORY_HIDDEN' })
  expect((await remove({ partial: true })).json).toMatchObject({ events: 1, partialTables })
  await (await counting(store, database)).upTo()
  expect(countsIn(database)).toEqual({ 'order:1': 1 })
})

test.each(['delete', 'redact'])('so does the command %s', async (command) => {
  const [path, archive] = [temporaryFolder(), join(temporaryFolder(), 'archive.ndjson')]
  const store = await openStore(path)
  const { partialTables } = await tableWithExpired(store)
  await store.close()
  const run = (...more: string[]) => tetralog([command, path, '--fact', 'paid', ...more])
  expect((await run('--table')).stdout).toContain("needs '--partial'")
  expect((await run('--yes', '--archive', archive)).stderr).toContain('--partial')
  expect(existsSync(archive)).toBe(false)
  const { stdout } = await run('--yes', '--archive', archive, '--partial')
  expect(JSON.parse(stdout)).toMatchObject({ events: 1, partialTables })
})

test.each(['own', 'shared', 'readOnly'] as const)(
  'the statistics count each removal and undo, without another read (%s store)',
  async (how) => {
    const [path, shared] = [temporaryFolder(), how === 'shared']
    await using writer = await Store.open(path, { shared })
    await writer.append(eventsOf('a', 3))
    await using other = how === 'own' ? undefined : await Store.open(path, { [how]: true })
    const { url } = await (other ?? writer).serve({ port: 0, anonymous: true })
    const counts = (tombstones: number) =>
      expect
        .poll(async () => (await fetch(`${url}/stats`)).json(), { timeout: 20_000 })
        .toMatchObject({ tombstones })
    await counts(0)
    const { id } = await writer.delete('a', { upTo: 0 })
    await counts(1)
    await writer.undelete(id)
    await counts(2)
    await writer.retention.set({ name: 'last', match: {}, maxCount: 1 })
    await counts(3)
  },
)

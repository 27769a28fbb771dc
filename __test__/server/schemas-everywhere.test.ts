// A store's schemas hold for its server, for other programs and for commands.
import { randomUUID } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { describe, expect, test, vi } from 'vitest'
import * as z from 'zod'
import { Store } from '../../index.js'
import { connect as connectHttp } from '../../src/client/index.js'
import { tetralog } from '../helpers/command.js'
import { keys } from '../helpers/keys.js'
import { rejectedArgument } from '../helpers/refusals.js'
import { memoryStore, openStore, temporaryFolder } from '../helpers/stores.js'
import { bareClient } from '../kurrent/bare.js'
import { appending, clientOf, proposed, statusOf } from './grpc-clients.js'
import { startServe } from './serve-process.js'
import { bearer, PLACED } from './servers.js'
import { fileWith, SECRET, signed } from './signing.js'

vi.setConfig({ testTimeout: 60_000 })

const MODULE = fileURLToPath(new URL('./schemas-module.mjs', import.meta.url))
const ARGUMENT = 'options.schemas'
const schemas = {
  placed: z.object({ total: z.number().positive(), currency: z.string().default('EUR') }),
}
const placed = (total: number) => ({ ...PLACED, payload: { total } })
const REFUSED = { argument: 'events[0].payload.total', issues: [{ path: ['total'] }] }

const post = (url: string, body: unknown, headers = {}) =>
  fetch(`${url}/events`, {
    method: 'POST',
    headers,
    body: typeof body === 'string' ? body : JSON.stringify(body),
  })

async function recorded(): Promise<string> {
  const path = temporaryFolder()
  await (await Store.open(path, { schemas })).close()
  return path
}

describe.each([false, true])(
  "store.serve() with shared: %s applies its store's schemas",
  (shared) => {
    const open = () => openStore(temporaryFolder(), { schemas, shared })

    test('over HTTP, RPC and gRPC, also for a limited token', async () => {
      const store = await open()
      const { url, token: admin } = await store.serve({
        port: 0,
        jwt: { secret: fileWith(SECRET) },
      })
      const stream = randomUUID()
      const limited = signed({ tetralog: { right: 'append', entity: ['order:*', stream] } })
      for (const token of [admin, limited]) {
        const headers = { ...bearer(token), 'idempotency-key': randomUUID() }
        expect(await (await post(url, placed(-1), headers)).json()).toMatchObject(REFUSED)
        for (const [total, status] of [
          [1, 201],
          [1, 200],
          [9, 422],
        ] as const)
          expect((await post(url, placed(total), headers)).status).toBe(status)
        await using client = await Store.connect(url, { token })
        await expect(client.append(placed(-1))).rejects.toMatchObject(REFUSED)
        await client.append(placed(2))
        const grpc = clientOf(url, { headers: bearer(token) })
        const call = (total: number) => {
          const payload = Buffer.from(JSON.stringify({ total }))
          const events = [proposed({ event_type: 'placed', payload })]
          return statusOf(grpc.call('Append', appending(stream, events)))
        }
        expect([await call(-1), await call(3)]).toEqual(['INVALID_ARGUMENT', 'OK'])
      }
      expect((await store.all().toArray()).map(({ payload }) => payload)).toEqual(
        [1, 2, 3, 1, 2, 3].map((total) => ({ total, currency: 'EUR' })),
      )
    })

    test('to imports, deletions and KurrentDB, in order, and with all digits', async () => {
      const store = await open()
      const { url, token } = await store.serve({ port: 0, anonymous: true })
      await using client = await Store.connect(url, { token })
      await expect(client.import([placed(-1)])).rejects.toThrow('does not fit the schema')
      await expect(client.delete('order:1', { append: placed(-1) })).rejects.toMatchObject(REFUSED)
      expect(await bareClient(url).append('a')).toBe('INVALID_ARGUMENT')
      expect(await store.head()).toBe(-1)
      const appends = Array.from({ length: 50 }, (_, nth) =>
        client.append(placed(1), { expect: nth === 0 ? 'none' : nth - 1 }),
      )
      await Promise.all(appends)
      await post(url, '{"entity":"a","fact":"placed","payload":{"total":1420000000000000001}}')
      expect((await store.latest('a'))?.text()).toBe(
        '{"total":1420000000000000001,"currency":"EUR"}',
      )
    })
  },
)

test("a client's envelopes pass the store's server", async () => {
  const store = await openStore(temporaryFolder(), { schemas })
  const { url, token } = await store.serve({ port: 0 })
  const encryption = { keys, vault: await memoryStore(), vaultIsBackedUp: true }
  await using client = await Store.connect(url, { token, encryption })
  await client.append({ ...placed(1), encrypt: { subject: 'ada' } })
  expect((await client.event(0))?.payload).toEqual({ total: 1 })
})

test('a server names the malformed event of an append, and stores none', async () => {
  const store = await openStore(temporaryFolder(), { schemas })
  const { url } = await store.serve({ port: 0, anonymous: true })
  const response = await post(url, [placed(1), { ...placed(1), fact: 7 }, placed(-1)])
  expect(await response.json()).toMatchObject({ argument: 'events[1].fact' })
  expect(await store.head()).toBe(-1)
})

test("a server's workers get old events as they are stored, because it has no upcast", async () => {
  const store = await openStore(temporaryFolder())
  await store.append(placed(1))
  await store.consumers.create('jobs', {}, { from: 'start' })
  const { url } = await store.serve({ port: 0, anonymous: true, schemas: MODULE })
  const [lease] = await connectHttp(url).consumers.receive('jobs', { waitMs: 20_000 })
  expect(lease?.event.payload).toEqual({ total: 1 })
})

test('schemas: false turns the validation off, in serve() or in the store that it serves', async () => {
  const stores = [
    [await openStore(temporaryFolder(), { schemas }), false],
    [await openStore(await recorded(), { schemas: false }), undefined],
  ] as const
  for (const [store, given] of stores) {
    const { url } = await store.serve({ port: 0, anonymous: true, schemas: given })
    expect((await post(url, placed(-1))).status).toBe(201)
  }
})

test('a program without the schemas may only read, until an admin removes the record', async () => {
  const path = await recorded()
  for (const shared of [false, true]) {
    const error = await rejectedArgument(() => Store.open(path, { shared }), ARGUMENT)
    expect(error.message).toMatch(/'placed' has a schema.*schemas: false.*forgetSchemas/)
  }
  await (await Store.open(path, { readOnly: true })).close()
  const copy = join(temporaryFolder(), 'copy')
  {
    await using store = await Store.open(path, { schemas: false })
    await store.backup(copy)
    await store.forgetSchemas()
  }
  await (await Store.open(path)).close()
  await rejectedArgument(() => Store.open(copy), ARGUMENT)
})

test('a program whose server alone has schemas starts again without them', async () => {
  const path = temporaryFolder()
  for (const _ of [1, 2]) {
    await using store = await Store.open(path)
    await store.serve({ port: 0, schemas: MODULE })
  }
})

test('a process that ran before the schemas came stops appending, and so does its server', async () => {
  const path = temporaryFolder()
  const early = await openStore(path, { shared: true })
  const { url, token } = await early.serve({ port: 0, anonymous: true })
  await using client = await Store.connect(url, { token })
  await openStore(path, { shared: true, schemas })
  await vi.waitFor(async () => {
    await rejectedArgument(() => early.append(placed(-1)), ARGUMENT)
    await rejectedArgument(() => client.append(placed(-1)), ARGUMENT)
  }, 20_000)
  expect(await (await post(url, placed(-1))).json()).toMatchObject({ argument: 'schemas' })
  await client.delete('order:1')
  await client.forgetSchemas()
  await vi.waitFor(() => client.append(placed(-1)), 20_000)
})

test.each(['beside its program', 'beside a sharing one', 'alone'])(
  'a command that appends %s needs them',
  async (when) => {
    const path = await recorded()
    if (when !== 'alone') await openStore(path, { schemas, shared: when.includes('sharing') })
    const file = join(temporaryFolder(), 'events.ndjson')
    writeFileSync(file, JSON.stringify(placed(-1)))
    for (const command of [
      ['append', path, 'order:1', 'placed', '{"total":-1}'],
      ['import', path, file],
    ]) {
      expect((await tetralog(command)).stderr).toMatch(/--schemas is missing.*--no-schemas/s)
      expect((await tetralog([...command, '--schemas', MODULE])).stderr).toContain('does not fit')
      expect((await tetralog([...command, '--no-schemas'])).code).toBe(0)
    }
    await tetralog(['append', path, 'order:2', 'placed', '{"total":1}', '--schemas', MODULE])
    expect((await tetralog(['delete', path, '--entity', 'order:1', '--yes'])).code).toBe(0)
    await using reader = await Store.open(path, { readOnly: true })
    expect((await reader.all().toArray()).map(({ payload }) => payload)).toEqual([
      { total: 1, currency: 'EUR' },
    ])
  },
)

test('tetralog serve records its schemas, and then does not start without them', async () => {
  const path = temporaryFolder()
  await startServe([path, '--create', '--port', '0', '--schemas', MODULE]).started()
  const { code, stderr } = await tetralog(['serve', path, '--port', '0'])
  expect([code, JSON.parse(stderr).message]).toEqual([
    1,
    expect.stringMatching(/^--schemas is missing/),
  ])
  for (const flag of ['--no-schemas', '--read-only'])
    await startServe([path, '--port', '0', flag]).started()
})

// What a server's schemas fill in or convert does not turn a retry into another append.
import { randomUUID } from 'node:crypto'
import { expect, test } from 'vitest'
import * as z from 'zod'
import { Store, uuidFrom } from '../../index.js'
import { connect as connectHttp } from '../../src/client/index.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { bearer } from './servers.js'

const schemas = {
  placed: z.object({ total: z.number(), key: z.string().default(() => randomUUID()) }),
}
const placed = (total: number, entity = 'order:1') => ({
  entity,
  fact: 'placed',
  payload: { total },
})

test('a retry with ids is a duplicate over RPC and HTTP, and another payload is refused', async () => {
  const store = await openStore(temporaryFolder(), { schemas })
  const { url, token } = await store.serve({ port: 0 })
  await using rpc = await Store.connect(url, { token })
  const events = (total: number) =>
    [placed(1), placed(total, 'order:2')].map((event) => ({ ...event, id: uuidFrom('a') }))
  await store.append(placed(9, 'order:2'))
  const first = await store.append(events(2))
  for (const client of [rpc, connectHttp(url, { token })]) {
    const [retry, other] = await Promise.allSettled(
      [2, 3].map((total) => client.append(events(total))),
    )
    expect(retry).toEqual({ status: 'fulfilled', value: { ...first, duplicate: true } })
    expect(other).toMatchObject({ reason: { code: 'ERR_ID_CONFLICT' } })
  }
  expect(await store.head()).toBe(2)
})

test('a retry with an Idempotency-Key is a duplicate, and another payload is refused', async () => {
  const store = await openStore(temporaryFolder(), { schemas })
  const { url, token } = await store.serve({ port: 0 })
  const headers = { ...bearer(token), 'idempotency-key': 'a' }
  const statuses: number[] = []
  for (const total of [1, 1, 2]) {
    const body = JSON.stringify(placed(total))
    statuses.push((await fetch(`${url}/events`, { method: 'POST', headers, body })).status)
  }
  expect(statuses).toEqual([201, 200, 422])
})

test("the manual's schema for dates works in a program, through a server and in an import", async () => {
  const instant = z.union([z.iso.datetime(), z.date().transform((date) => date.toISOString())])
  const options = { schemas: { paid: z.object({ at: instant }) } }
  const store: Store = await openStore(temporaryFolder(), options)
  const { url, token } = await store.serve({ port: 0 })
  await using rpc: Store = await Store.connect(url, { token, ...options })
  const [date, text] = [new Date(0), '1970-01-01T00:00:00.000Z']
  const paid = (at: unknown) => ({ entity: 'order:1', fact: 'paid', payload: { at } })
  await store.append(paid(date))
  await rpc.append(paid(date))
  await connectHttp(url, { token }).append(paid(text))
  const copy: Store = await openStore(temporaryFolder(), options)
  await copy.import(store.all())
  const times = {
    initial: (): unknown[] => [],
    apply: (all: unknown[], { payload }: { payload: unknown }) => [...all, Object(payload).at],
  }
  expect((await copy.load(times, 'order:1')).state).toEqual([text, text, text])
})

// A fold that reads no snapshots is refused if it would ignore a correction.
import { describe, expect, test } from 'vitest'
import { type Fold, Store } from '../../index.js'
import { connect as connectHttp } from '../../src/client/index.js'
import { rejected } from '../helpers/refusals.js'
import { memoryStore } from '../helpers/stores.js'
import { fileWith, SECRET, signed } from './signing.js'

const count = {
  name: 'count',
  revision: 1,
  initial: () => 0,
  apply: (sum) => sum + 1,
} satisfies Fold<number>
const CORRECTION = { name: 'count', version: 1, state: 100 }

async function corrected() {
  const store = await memoryStore()
  for (const entity of ['a/1', 'a/2', 'b/1'])
    await store.append([0, 1].map(() => ({ entity, fact: 'paid', scope: 'org:x' })))
  for (const entity of ['a/1', 'b/1']) await store.snapshots.save(entity, CORRECTION)
  const { url, token } = await store.serve({ port: 0, jwt: { secret: fileWith(SECRET) } })
  return { store, url, token }
}

const limited = (limits: object) => signed({ tetralog: { right: 'append', ...limits } })

describe.each([
  ['a client over HTTP', false, false],
  ['a limited token over HTTP', false, true],
  ['a limited token', true, true],
])('%s', (_, isRpc, isLimited) => {
  const connect = async (url: string, token: string | undefined) =>
    isRpc ? Store.connect(url, { token }) : (connectHttp(url, { token }) as unknown as Store)

  test('is refused exactly the states that a correction changes', async () => {
    const { store, url, token } = await corrected()
    const client = await connect(url, isLimited ? limited({ entity: 'a/*' }) : token)
    const refused = async (call: () => Promise<unknown>) =>
      expect((await rejected(call, 'ERR_HISTORY_HIDDEN')).message).toContain('corrects the state')
    await refused(() => client.load(count, 'a/1'))
    await refused(() => client.load(count, 'a/1', { partial: true }))
    await refused(() => client.execute(count, 'a/1', () => ({ fact: 'paid' })))
    await refused(() => client.load({ ...count, revision: 2, upgrade: Number }, 'a/1'))
    const unaffected = await Promise.all([
      client.load(count, 'a/2'),
      client.load(count, 'a/1', { asOf: 0 }),
      client.load({ ...count, revision: 2 }, 'a/1'),
      client.load({ ...count, name: 'other' }, 'a/1'),
    ])
    expect(unaffected.map(({ state }) => state)).toEqual([2, 1, 2, 2])

    // The fold's own snapshot now continues the correction.
    await store.append(Array(2000).fill({ entity: 'a/1', fact: 'paid' }))
    expect((await store.load(count, 'a/1')).state).toBe(2100)
    await refused(() => client.load(count, 'a/1'))
    await store.snapshots.delete('a/1')
    expect((await client.load(count, 'a/1')).state).toBe(2002)
    if (isRpc) await client.close()
  })

  if (isLimited)
    test("learns nothing of another tenant's correction", async () => {
      const { url } = await corrected()
      for (const limits of [{ entity: 'a/*' }, { entity: 'b/*', scope: 'org:y' }]) {
        const client = await connect(url, limited(limits))
        expect(await client.load(count, 'b/1')).toEqual(await client.load(count, 'b/none'))
        if (isRpc) await client.close()
      }
    })
})

test('a correction outlasts a later snapshot that a deletion has outdated', async () => {
  const { store } = await corrected()
  await store.append(Array(2000).fill({ entity: 'a/1', fact: 'late' }))
  await store.load(count, 'a/1')
  await expect
    .poll(async () => (await store.snapshots.load('a/1', { name: 'count' }))?.state)
    .toBe(2100)
  expect((await store.load(count, 'a/1', { asOf: 6 })).state).toBe(101)
  await store.delete({ entity: 'a/1', fact: 'late' })
  expect((await store.load(count, 'a/1')).state).toBe(100)
})

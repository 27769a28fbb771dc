// A client's retry is compared with its stored events, also with a limited token or with schemas on either side.
import { expect, test } from 'vitest'
import * as z from 'zod'
import { type StoreOptions, uuidFrom } from '../../index.js'
import { keys, memoryVault } from '../helpers/encryption.js'
import { rejected } from '../helpers/refusals.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { connected } from '../remote/processes.js'
import { bearer } from './servers.js'
import { inSeconds, limitedAccess, signed } from './signing.js'

const schemas = { paid: z.object({ cents: z.number(), nonce: z.number().default(Math.random) }) }
const PAID = { entity: 'order:1', fact: 'paid', id: uuidFrom('p-1'), payload: { cents: 5 } }

async function limitedServer(options: StoreOptions) {
  const store = await openStore(temporaryFolder(), options)
  const { url } = await store.serve({ port: 0, jwt: limitedAccess('order:1').jwt })
  const token = signed({ exp: inSeconds(3600), tetralog: { right: 'append', entity: 'order:1' } })
  return { store, url, token }
}

test.each([
  ['the client', {}, { schemas }, false],
  ['the server', { schemas }, {}, false],
  ['the server of a client with keys', { schemas }, {}, true],
])(
  'a default that %s fills in does not make a retry conflict',
  async (_, ofStore, own, hasKeys) => {
    const { store, url, token } = await limitedServer(ofStore)
    const encryption = hasKeys ? { keys, vault: await memoryVault() } : undefined
    const client = await connected(url, { token, encryption, ...own })
    const first = await client.append(PAID)
    expect((await store.event(0))?.payload).toHaveProperty('nonce')
    expect(await client.append(PAID)).toEqual({ ...first, duplicate: true })
    await rejected(() => client.append({ ...PAID, payload: { cents: 6 } }), 'ERR_ID_CONFLICT')
  },
)

test('a retry over HTTP is a duplicate too', async () => {
  const { store, url, token } = await limitedServer({ schemas })
  const request = { method: 'POST', headers: bearer(token), body: JSON.stringify([PAID]) }
  const post = async () => (await fetch(`${url}/events`, request)).json()
  expect(await post()).toMatchObject({ duplicate: false })
  expect((await store.event(0))?.payload).toHaveProperty('nonce')
  expect(await post()).toMatchObject({ duplicate: true })
})

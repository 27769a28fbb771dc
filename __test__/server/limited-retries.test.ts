// A retry is compared with its stored events, which a limited token must be able to read.
import { expect, test } from 'vitest'
import * as z from 'zod'
import { uuidFrom } from '../../index.js'
import { rejected } from '../helpers/refusals.js'
import { memoryStore } from '../helpers/stores.js'
import { connected } from '../rpc/processes.js'
import { bearer, served } from './servers.js'
import { inSeconds, limitedAccess, signed } from './signing.js'

const paid = z.object({ cents: z.number(), nonce: z.number().default(Math.random) })
const PAID = { entity: 'order:1', fact: 'paid', id: uuidFrom('p-1'), payload: { cents: 5 } }

async function limitedServer(schemas?: object) {
  const store = await memoryStore({ schemas } as object)
  const { jwt } = limitedAccess('order:1')
  const token = signed({ exp: inSeconds(3600), tetralog: { right: 'append', entity: 'order:1' } })
  return { server: await served({ store, jwt }), token }
}

test.each([
  ['the client', undefined, { paid }],
  ['the server', { paid }, undefined],
])('a default that %s fills in does not make a retry conflict', async (_, ofStore, schemas) => {
  const { server, token } = await limitedServer(ofStore)
  const client = await connected(server.url, { token, schemas } as object)
  const first = await client.append(PAID)
  expect(await client.append(PAID)).toEqual({ ...first, duplicate: true })
  await rejected(() => client.append({ ...PAID, payload: { cents: 6 } }), 'ERR_ID_CONFLICT')
})

test('a retry over HTTP is a duplicate too', async () => {
  const { server, token } = await limitedServer({ paid })
  const post = () =>
    server.call('/events', { method: 'POST', body: [PAID], headers: bearer(token) })
  expect((await post()).json).toMatchObject({ duplicate: false })
  expect((await post()).json).toMatchObject({ duplicate: true })
})

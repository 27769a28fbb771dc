// A server that knows the declared facts refuses plaintext for them, and searches that it cannot answer.
import { randomUUID } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test, vi } from 'vitest'
import { Store } from '../../index.js'
import { loadSchemas } from '../../src/server/schema-module.js'
import {
  declaringStore,
  keys,
  memoryVault,
  personal,
  register,
  registered,
} from '../helpers/encryption.js'
import { memoryStore, temporaryFolder } from '../helpers/stores.js'
import { bearer } from './servers.js'

vi.setConfig({ testTimeout: 60_000 })

function moduleWith(declared: object): string {
  const path = join(temporaryFolder(), 'schemas.mjs')
  const source = `
    const any = { '~standard': { version: 1, vendor: 'test', validate: (value) => ({ value }) } }
    export default { registered: any, moved: any, shipped: any, noted: any, other: any }
    export const personal = ${JSON.stringify(declared)}`
  writeFileSync(path, source)
  return path
}

test.each(
  Object.entries({
    async 'by its schema module'() {
      const server = await (await memoryStore()).serve({ port: 0, schemas: moduleWith(personal) })
      return { ...server, vault: await memoryVault() }
    },
    async 'from the store that it serves'() {
      const { store, vault } = await declaringStore()
      return { ...(await store.serve({ port: 0 })), vault }
    },
  }),
)('a server knows them %s', async (_, serve) => {
  const { url, token, vault } = await serve()
  const headers = bearer(token)
  const post = async (body: object) =>
    (await fetch(`${url}/events`, { method: 'POST', headers, body: JSON.stringify(body) })).json()
  const refused = {
    code: 'ERR_INVALID_ARGUMENT',
    message: expect.stringMatching(/hold personal data/),
  }
  const event = { ...registered('a', 'ada'), id: randomUUID() }
  expect(await post(event)).toMatchObject({ code: refused.code, detail: refused.message })
  const disguised = { ...event, contentType: 'application/vnd.tetralog.encrypted+json' }
  expect(await post(disguised)).toMatchObject({
    detail: expect.stringMatching(/is not an envelope/),
  })
  expect(await post({ entity: 'e', fact: 'other', payload: 1 })).toMatchObject({
    detail: expect.stringMatching(/not told to keep in the clear/),
  })
  expect(await post({ entity: 'e', fact: 'other' })).toMatchObject({ position: 0 })

  await using plain = await Store.connect(url, { token })
  await expect(plain.append(event)).rejects.toMatchObject(refused)
  await expect(plain.import([event])).rejects.toThrow(/hold personal data/)
  await using earlier = await Store.connect(url, {
    token,
    encryption: {
      keys,
      vault,
      vaultIsBackedUp: true,
      personal: { registered: { subject: 'entity', except: ['plan'] } },
    },
  })
  await expect(earlier.append(event)).rejects.toThrow(/lack the entries for 'email'/)
  await using client = await Store.connect(url, {
    token,
    encryption: { keys, vault, vaultIsBackedUp: true, personal },
  } as never)
  await register(client, 'a', 'ada')
  await expect(register(client, 'b', 'ada')).rejects.toMatchObject({ code: 'ERR_CONDITION_FAILED' })

  const search = (payload: object) =>
    fetch(`${url}/events?fact=registered&payload=${encodeURIComponent(JSON.stringify(payload))}`, {
      headers,
    })
  expect(await (await search({ email: 'ada' })).json()).toMatchObject({ code: 'ERR_KEY' })
  expect(await (await search({ name: 'ada' })).json()).toMatchObject({
    code: 'ERR_INVALID_ARGUMENT',
  })
  expect(await (await search({ plan: 'free' })).text()).toContain('"entity":"a"')
  const unless = { match: { fact: 'registered', payload: { email: 'ada' } } }
  expect(await post({ events: [{ entity: 'e', fact: 'other' }], unless })).toMatchObject({
    code: 'ERR_KEY',
  })
})

test('a wrong declaration in a schema module is refused', async () => {
  await expect(loadSchemas(moduleWith({ registred: { subject: 'entity' } }))).rejects.toThrow(
    /'registred', for which there is no schema/,
  )
  await expect(loadSchemas(moduleWith(['registered']))).rejects.toThrow(
    /whose export personal must be an object/,
  )
})

// No writer loses a value because it has used another name of a renamed field, and no import loses an edit.
import { describe, expect, onTestFinished, test } from 'vitest'
import * as z from 'zod'
import { Store, type StoreOptions, uuidFrom } from '../../index.js'
import { rejectedArgument } from '../helpers/refusals.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'

const formerly = { held: { quantity: 'seats' } }
const held = (payload: unknown, entity = 'a') => ({ entity, fact: 'held', payload })
const textsIn = async (store: Store) => (await store.all().toArray()).map((event) => event.text())

async function memory(options: StoreOptions = {}): Promise<Store> {
  const store = await Store.memory(options)
  onTestFinished(() => store.close())
  return store
}

async function doors(options: StoreOptions) {
  const store = await memory(options)
  const { url, token } = await store.serve({ host: '127.0.0.1', port: 0 })
  const client = await Store.connect(url, { token })
  onTestFinished(() => client.close())
  const http = (path: string, body?: unknown) =>
    fetch(new URL(path, url), {
      headers: { authorization: `Bearer ${token}` },
      ...(body !== undefined && { method: 'POST', body: JSON.stringify(body) }),
    })
  return { store, client, http }
}

async function exportOf(payload: unknown) {
  const old = await memory()
  await old.append(held(payload))
  return old.all().toArray()
}

describe.each([
  ['optional', z.object({ quantity: z.number().optional() })],
  ['required', z.object({ quantity: z.number() })],
  ['given a default', z.object({ quantity: z.number().default(1) })],
])('a renamed field that is %s', (_, schema) => {
  const schemas = { held: schema }

  test('keeps its value if it arrives under its former name', async () => {
    const { store, client, http } = await doors({ formerly, schemas })
    await store.append(held({ seats: 4 }))
    await client.append(held({ seats: 4 }))
    expect((await http('/events', held({ seats: 4 }))).status).toBe(201)
    await store.import([{ ...held({ seats: 4 }), id: 1 }])
    await client.import(await exportOf({ seats: 4 }))
    expect(await textsIn(store)).toEqual(Array(5).fill('{"quantity":4}'))
    await expect(store.append(held({ seats: 'four' }))).rejects.toThrow('quantity')
  })

  test('keeps its value in a program that knows the rename only from the record', async () => {
    const folder = temporaryFolder()
    await (await openStore(folder, { formerly })).close()
    const store = await openStore(folder, { schemas })
    await store.append([held({ seats: 4 }), held({ quantity: 4 })])
    expect(await textsIn(store)).toEqual(Array(2).fill('{"quantity":4}'))
  })
})

test('two values for one field are refused from writers that read both names, except in an export', async () => {
  const { store, client, http } = await doors({ formerly })
  await store.append(held({ quantity: 1 }))
  const payload = (await client.latest('a'))?.payload as object
  const changed = held({ ...payload, seats: 2 })
  await rejectedArgument(() => client.append(changed), 'events[0].payload.seats')
  expect((await http('/events', changed)).status).toBe(400)
  await client.append(held(payload))
  for (const writer of [store, client]) await writer.import(await exportOf(changed.payload))
  expect(await store.all().count()).toBe(4)
})

test.each([
  ['strip', z.object({ seats: z.number() })],
  ['add', z.looseObject({ plan: z.string().default('free') })],
  ['change', z.looseObject({ note: z.string().toUpperCase() })],
])('a server refuses an exported event in which its schema would %s a field', async (_, schema) => {
  const { store, client } = await doors({ schemas: { held: schema } })
  const payload = { seats: 4, note: 'aisle' }
  await expect(client.import(await exportOf(payload))).rejects.toThrow("the store's directory")
  expect(await store.all().count()).toBe(0)
  await client.append(held(payload))
  expect(await client.import(await exportOf((await store.latest('a'))?.payload))).toEqual({
    events: 1,
    skipped: 0,
  })
})

describe('an edited line', () => {
  const payload = { seats: 4, card: '4111' }
  const upcast = {
    writes: ['paid'],
    apply: (event: { payload: unknown }) => ({ ...Object(event.payload), paid: true }),
  }

  test.each(['served', 'toJSON'])('is refused while it has the member stored (%s)', async (way) => {
    const { store, http } = await doors({ formerly, upcast })
    await store.append(held(payload))
    const line = JSON.parse(
      way === 'served'
        ? await (await http('/events')).text()
        : JSON.stringify(await store.latest('a')),
    )
    const importing = async (one: object) => {
      const copy = await memory()
      await copy.import([JSON.stringify(one)])
      return (await copy.latest('a'))?.payload
    }
    const { card: _, ...without } = line.payload
    for (const edited of [{ ...line.payload, card: '****' }, without]) {
      await expect(importing({ ...line, payload: edited })).rejects.toThrow('has been edited')
      expect(await importing({ ...line, payload: edited, stored: undefined })).toEqual(edited)
    }
    const reordered = Object.fromEntries(Object.entries(line.payload).reverse())
    expect(await importing({ ...line, payload: reordered })).toEqual(payload)
  })

  test('is not taken for its original in the same store', async () => {
    const store = await memory()
    await store.append({ ...held(payload), metadata: { by: 'ada' } })
    const line = (await store.latest('a'))?.toJSON()
    const importing = (changes: object) =>
      store.import([JSON.stringify({ ...line, ...changes }, null, 1)])
    for (const changes of [
      { payload: { seats: 5 } },
      { fact: 'sold' },
      { metadata: { by: 'bob' } },
    ])
      await expect(importing(changes)).rejects.toThrow('the same id')
    expect(await importing({ payload: { card: '4111', seats: 4 } })).toEqual({
      events: 0,
      skipped: 1,
    })
    for (const changes of [{ entity: 'b' }, { id: uuidFrom('other') }])
      expect(await importing(changes)).toEqual({ events: 1, skipped: 0 })
  })
})

test('metadata that looks like bytes survives toJSON() and an import', async () => {
  const [store, copy] = [await memory(), await memory()]
  await store.append({ ...held({}), metadata: { base64: 'AQID' } })
  await copy.import([{ ...(await store.latest('a'))?.toJSON() } as never])
  expect((await copy.latest('a'))?.metadata).toEqual({ base64: 'AQID' })
})

test('a schema cannot leave two values under the names of one field', async () => {
  const folder = temporaryFolder()
  await (await openStore(folder, { formerly })).close()
  const schemas = { held: z.looseObject({ quantity: z.string().toLowerCase() }) }
  const store = await openStore(folder, { schemas })
  await rejectedArgument(() => store.append(held({ seats: 'X' })), 'events[0].payload.seats')
})

test('a store recognises its own event after JSON.stringify() has changed its numbers', async () => {
  const store = await memory()
  await store.import([
    '{"entity":"a","fact":"held","payload":{"a":-0.0},"metadata":{"n":12345678901234567890}}',
  ])
  const line = JSON.stringify(await store.latest('a'))
  expect(await store.import([line])).toEqual({ events: 0, skipped: 1 })
})

test('a program with formerly cannot append two values either, because stored filters would disagree', async () => {
  const store = await memory({ formerly })
  await rejectedArgument(
    () => store.append(held({ quantity: 1, seats: 2 })),
    'events[0].payload.seats',
  )
  await store.append(held({ quantity: 1, seats: 1 }))
})

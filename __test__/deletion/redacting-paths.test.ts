// Redactions of nested members.
import { expect, test } from 'vitest'
import { declaringStore, registered } from '../helpers/encryption.js'
import { rejectedArgument } from '../helpers/refusals.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'

const payload = { by: { ip: 1, at: 2 }, lines: [{ to: 3 }, { to: 4 }], 'a.b': 5 }
const metadata = { by: { ip: 6 } }
const paid = { entity: 'order:1', fact: 'paid', payload, metadata }

test.each<[string, object, object]>([
  ['by.ip', { ...payload, by: { at: 2 } }, { by: {} }],
  ['payload.by.ip', { ...payload, by: { at: 2 } }, metadata],
  ['metadata.by', payload, {}],
  ['lines.to', { ...payload, lines: [{}, {}] }, metadata],
  ['lines.1.to', { ...payload, lines: [{ to: 3 }, {}] }, metadata],
  ['lines.0', { ...payload, lines: [null, { to: 4 }] }, metadata],
  ['a.b', { by: payload.by, lines: payload.lines }, metadata],
])('%s is hidden, restored and purged', async (member, left, leftMetadata) => {
  const path = temporaryFolder()
  let store = await openStore(path)
  const read = async () => {
    const event = await store.event(0)
    return [event?.payload, event?.metadata]
  }
  await store.append([paid, { ...paid, payload: { to: 1 }, metadata: {} }])
  const { id, events } = await store.redact('order:1', { members: [member] })
  expect([events, await read()]).toEqual([1, [left, leftMetadata]])
  await store.undelete(id as string)
  expect(await read()).toEqual([payload, metadata])
  await store.redact('order:1', { members: [member] })
  await store.compact()
  await store.close()
  store = await openStore(path)
  expect([await read(), (await store.verify()).ok]).toEqual([[left, leftMetadata], true])
})

test.each(['lines[0].to', 'lines.*.to', '$.by', 'a\\.b'])('%s is refused', async (member) => {
  const store = await openStore(temporaryFolder())
  await rejectedArgument(() => store.redact('order:1', { members: [member] }), 'options.members')
})

test('the items of a payload that is a list lose their member', async () => {
  const store = await openStore(temporaryFolder())
  await store.append({ ...paid, payload: [{ card: 1, at: 2 }] })
  await store.redact({ payload: { card: 1 } }, { members: ['card'] })
  expect((await store.event(0))?.payload).toEqual([{ at: 2 }])
})

test("a payload's own field metadata is not taken for the event's", async () => {
  const store = await openStore(temporaryFolder())
  const read = async () => (await store.all().toArray()).map((one) => [one.payload, one.metadata])
  await store.append({ ...paid, payload: { metadata: { ip: 1 } }, metadata: { ip: 2 } })
  await store.redact('order:1', { members: ['metadata.ip'] })
  expect(await read()).toEqual([[{ metadata: { ip: 1 } }, {}]])
  await store.append({ ...paid, entity: 'order:2', payload: { metadata: { ip: 3 } } })
  await expect(store.redact('order:2', { members: ['metadata.ip'] })).rejects.toThrow(
    /write .payload\.metadata\.ip/,
  )
  await store.redact('order:2', { members: ['payload.metadata.ip'] })
  expect((await read())[1]).toEqual([{ metadata: {} }, metadata])
})

test('a name with brackets is taken as it is, or refused if it would miss an item', async () => {
  const store = await openStore(temporaryFolder())
  await store.append([paid, { ...paid, entity: 'form:1', payload: { 'lines[0]': 1 } }])
  const members = ['lines[0]']
  await expect(store.redact('order:1', { members })).rejects.toThrow(/write .payload\.lines\.0/)
  expect(await store.redact('form:1', { members })).toMatchObject({ events: 1 })
})

test.each(['home.street', 'payload.home'])('%s is refused if it is encrypted', async (member) => {
  const { store } = await declaringStore()
  await store.append(registered('user:1', 'x', { home: { street: 'Lane' } }))
  await expect(store.redact('user:1', { members: [member] })).rejects.toThrow('is encrypted')
})

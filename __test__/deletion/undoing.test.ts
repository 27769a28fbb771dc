// What an undo would restore, and redactions that one undo reverses whole.
import { expect, test } from 'vitest'
import { declaringStore, registered } from '../helpers/encryption.js'
import { rejectedArgument } from '../helpers/refusals.js'
import { eventsOf, openStore, temporaryFolder } from '../helpers/stores.js'

const placed = {
  entity: 'order:1',
  fact: 'placed',
  payload: 'for Ada',
  metadata: { by: 'Ada' },
  tags: ['ada', 'vip'],
}

test('a dry run counts what an undo would restore now, and changes nothing', async () => {
  const store = await openStore(temporaryFolder())
  await store.append(eventsOf('a', 2))
  const first = await store.delete('a', { upTo: 0 })
  const both = await store.delete('a')
  expect(both.events).toBe(1)
  const dryRun = true
  expect(await store.undelete(first.id, { dryRun })).toEqual({ ...first, events: 0, entities: 0 })
  await store.undelete(first.id)
  expect(await store.undelete(both.id, { dryRun })).toEqual({ ...both, events: 2 })
  expect(await store.exists('a')).toBe(false)
  await rejectedArgument(() => store.undelete(first.id, { dryRun }), 'id')
  expect(await store.undelete(both.id)).toEqual({ ...both, events: 2 })
})

test('the undo of a redaction restores nothing that another tombstone covers', async () => {
  const store = await openStore(temporaryFolder())
  await store.append(placed)
  const restored = async (id: string) => (await store.undelete(id, { dryRun: true })).events
  const whole = await store.redact('order:1')
  expect(await restored(whole.id)).toBe(1)
  const withTag = await store.redact('order:1', { content: true, tags: ['ada'] })
  expect([withTag.events, await restored(whole.id), await restored(withTag.id)]).toEqual([1, 0, 1])
  await store.delete('order:1')
  expect(await restored(withTag.id)).toBe(0)
})

test('content and tags are hidden, restored and purged as one redaction', async () => {
  const path = temporaryFolder()
  let store = await openStore(path)
  await store.append([placed, { ...placed, tags: [] }])
  const read = async () =>
    (await store.all().toArray()).map(({ payload, metadata, tags }) => [payload, metadata, tags])
  const before = await read()
  const left = [['vip'], []].map((tags) => [undefined, undefined, tags])
  const options = { content: true, tags: ['ada'] }
  const { id, events } = await store.redact('order:1', options)
  expect([events, await read()]).toEqual([2, left])
  expect(await store.deletions().toArray()).toMatchObject([{ id, content: true, tags: 1 }])
  expect(await store.query({ tags: { all: ['ada'] } }).count()).toBe(0)
  expect(await store.query({ metadata: { by: 'Ada' } }).count()).toBe(0)
  await store.undelete(id)
  expect(await read()).toEqual(before)

  const again = await store.redact('order:1', options)
  await store.close()
  store = await openStore(path)
  expect(await read()).toEqual(left)
  await store.compact()
  expect(await read()).toEqual(left)
  expect(await store.deletions().toArray()).toMatchObject([{ id: again.id, compacted: true }])
  await rejectedArgument(() => store.undelete(again.id), 'id')
  await rejectedArgument(
    () => store.redact('order:1', { content: true, members: ['by'] }),
    'options.members',
  )
})

test('the tags of the blind index may go together with the content that they index', async () => {
  const { store } = await declaringStore()
  await store.append(registered('c', 'ada@example.org'))
  await rejectedArgument(() => store.redact('c', { tags: true }), 'options.tags')
  await store.redact('c', { content: true, tags: true })
  const left = await store.event(0)
  expect([left?.payload, left?.tags]).toEqual([undefined, []])
})

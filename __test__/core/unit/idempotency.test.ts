import { expect, test } from 'vitest'
import type { Store } from '../../../index.js'
import { appendOnce, receiptFor } from '../../../src/core/append/idempotency.js'
import { contextOf } from '../../../src/store.js'
import { rejectedArgument } from '../../helpers/refusals.js'
import { eventsOf, memoryStore } from '../../helpers/stores.js'

const idempotencyKey = (text: string): Uint8Array => Buffer.from(text)

test('the first append for a purpose stands, and its receipt names what it has written', async () => {
  const store: Store = await memoryStore()
  const open = contextOf(store, 'append')
  await store.append(eventsOf('before', 2))
  expect(await receiptFor(open.session, idempotencyKey('a'))).toBe(undefined)
  const events = [...eventsOf('x', 2), ...eventsOf('y', 1)]
  const first = await appendOnce(open, idempotencyKey('a'), events, undefined)
  expect(first).toMatchObject({ position: 2, count: 3, duplicate: false })
  const again = {
    ...first,
    duplicate: true,
    versions: new Map([
      ['x', 1],
      ['y', 0],
    ]),
  }
  for (const other of [
    eventsOf('elsewhere', 1),
    eventsOf('x', 5),
    { entity: 'x', fact: 'f' },
    [],
  ]) {
    const options = { expect: { x: 'none' }, unless: { match: {} } }
    expect(await appendOnce(open, idempotencyKey('a'), other, options)).toEqual(again)
  }
  expect(await receiptFor(open.session, idempotencyKey('a'))).toEqual(again)
  expect(await appendOnce(open, idempotencyKey('b'), [], undefined)).toMatchObject({ count: 0 })
  expect(await store.head()).toBe(4)
})

test('a large append is made once too', async () => {
  const store = await memoryStore()
  const open = contextOf(store, 'append')
  const events = eventsOf('x', 20_000)
  const appends = await Promise.all(
    [1, 2, 3].map(() => appendOnce(open, idempotencyKey('a'), events, undefined)),
  )
  expect(appends.map(({ duplicate }) => duplicate)).toEqual([false, true, true])
  expect(await store.head()).toBe(19_999)
})

test('events that are appended once cannot have ids of their own', async () => {
  const store = await memoryStore()
  const open = contextOf(store, 'append')
  const id = '0190163d-8694-739b-aea5-966c26f8ad91'
  const append = () =>
    appendOnce(open, idempotencyKey('a'), { entity: 'a', fact: 'f', id }, undefined)
  await rejectedArgument(append, 'events[0].id')
})

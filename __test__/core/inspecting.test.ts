// What console.log() shows of a store, and of what it gives.
import { inspect } from 'node:util'
import { expect, test } from 'vitest'
import { Store } from '../../index.js'
import { memoryStore } from '../helpers/stores.js'

const inOneLine = (value: unknown) => inspect(value).replaceAll(/\s+/g, ' ')
const fold = { name: 'orders', initial: () => 0, apply: (count: number) => count + 1 }

test('queries and readings show what they read', async () => {
  const store = await memoryStore()
  const shown = {
    all: store.query(),
    one: store
      .query({ fact: 'placed', entity: { prefix: 'order:' } })
      .backwards()
      .limit(5),
    nested: store
      .query([{ scope: { exact: 'a*' } }, { payload: { lines: { sku: [7, 8] } } }])
      .until(new Date('2026-01-02')),
    stream: store.stream('order:1', { after: 3, signal: new AbortController().signal }),
    facts: store.facts({ prefix: 'p' }),
    deletions: store.deletions(),
    values: store.meta.list(),
  }
  expect(Object.values(shown).map(inOneLine)).toEqual([
    'Query {}',
    "Query { filters: { entity: { prefix: 'order:' }, fact: 'placed' }, backwards: true, limit: 5 }",
    "Query { filters: [ { scope: { exact: 'a*' }, clock: { to: 2026-01-02T00:00:00.000Z } }, { payload: { lines: { sku: [ 7, 8 ] } }, clock: { to: 2026-01-02T00:00:00.000Z } } ] }",
    "Reading { of: 'events', entity: 'order:1', after: 3 }",
    "Reading { of: 'facts', prefix: 'p' }",
    "Reading { of: 'deletions' }",
    "Reading { of: 'values' }",
  ])
  expect(inspect([[[store.query()]]])).toBe('[ [ [ [Query] ] ] ]')
})

test('what follows the log shows its place, and whether it is closed', async () => {
  const store = await Store.memory()
  await store.append({ entity: 'order:1', fact: 'placed' })
  const filter = { fact: 'placed' }
  const subscription = store.subscribe(filter, { from: 'now' })
  const projection = store.project(fold, filter)
  const consumer = await store.consume(
    'mails',
    filter,
    (_, delivery) => {
      expect(inOneLine(delivery)).toBe("Delivery { consumer: 'mails', position: 0, attempt: 1 }")
    },
    { from: 'start' },
  )
  await Promise.all([projection.upTo(), consumer.upTo()])
  const followers = { subscription, projection, consumer }
  const shown = () => Object.values(followers).map(inOneLine)
  const filters = "filters: { fact: 'placed' }"
  expect(shown()).toEqual([
    `Subscription { ${filters}, position: 0, live: false, closed: false }`,
    `Projection { name: 'orders', ${filters}, position: 0, live: true, closed: false }`,
    expect.stringMatching(/^Consumer { name: 'mails', filters: .* position: 0,.* closed: false }$/),
  ])
  await store.close()
  for (const text of [...shown(), inOneLine(store)]) expect(text).toContain('closed: true')
})

test('a projection that has failed shows with what', async () => {
  const store = await memoryStore()
  await store.append({ entity: 'order:1', fact: 'placed' })
  const apply = () => {
    throw new Error('no such state')
  }
  const projection = store.project({ initial: () => 0, apply })
  await projection.stopped.catch(() => {})
  expect(inspect(projection)).toMatch(/closed: true,\s+error: Error: no such state/)
})

test('nothing throws that only looks like one of these', async () => {
  const store = await memoryStore()
  const real = [store, store.query(), store.all(), store.meta.list(), store.subscribe()]
  for (const each of real) {
    const name = /^\w+/.exec(inspect(each))?.[0]
    expect(inspect(Object.create(each))).toBe(name)
    expect(inspect(new Proxy(each, {}))).toBe(name)
  }
})

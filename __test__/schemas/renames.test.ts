// The option `formerly`, and filters on the fields that `upcast` writes.
import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { type Filter, type Fold, generateKey, Store } from '../../index.js'
import { rejected, rejectedArgument } from '../helpers/refusals.js'
import { openStore, positions, temporaryFolder } from '../helpers/stores.js'

const [entity, fact] = ['user:1', 'registered']
const formerly = { registered: { email: ['mail', 'address'], contact: 'reach' } }
const match = { fact, payload: { email: 'x' } }
const count: Fold<number> = { initial: () => 0, apply: (sum) => sum + 1 }

/** The first three events match. */
async function renamingStore() {
  const path = temporaryFolder()
  const earlier = await openStore(path)
  const payloads = [{ address: 'x' }, { mail: 'x' }, { email: 'x' }, { mail: 'x', email: 'y' }]
  await earlier.append(payloads.map((payload) => ({ entity, fact, payload })))
  await earlier.close()
  const store = await openStore(path, { formerly })
  await store.append({ entity: 'letter:1', fact: 'sent', payload: { mail: 'x' } })
  return store
}

test('folds, consumers, exports and rules reach the older events', async () => {
  const store = await renamingStore()
  expect((await store.load(count, [match])).state).toBe(3)
  expect(await store.project(count, match).upTo()).toBe(3)
  expect(await store.execute(count, [match], () => ({ entity, fact: 'seen' }))).toMatchObject({
    state: 3,
  })
  const seen: unknown[] = []
  const consumer = await store.consume('c', match, ({ payload }) => void seen.push(payload), {
    from: 'start',
  })
  await consumer.upTo()
  expect(seen).toEqual(Array(3).fill(match.payload))
  await store.consumers.create('pull', match, { from: 'start', order: 'none' })
  expect(await store.consumers.receive('pull', { limit: 9, waitMs: 60_000 })).toHaveLength(3)
  expect((await store.consumers.get('pull'))?.filters).toEqual([{ ...match, fact: [fact] }])
  const file = `${temporaryFolder()}/out.ndjson`
  expect(await store.export(file, { match })).toMatchObject({ events: 3 })
  expect(readFileSync(file, 'utf8')).toContain('{"address":"x"}')

  const other = await renamingStore()
  const rule = { name: 'r', match, maxCount: 1 }
  expect(await other.retention.set(rule, { dryRun: true })).toMatchObject({ events: 2 })
})

test('the condition of a boundary covers the former names', async () => {
  const store = await renamingStore()
  const { events, unless } = await store.query(match).boundary()
  expect(positions(events)).toEqual([0, 1, 2])
  await store.append({ entity, fact, payload: { mail: 'x' } }, { unless })
  await rejected(() => store.append({ entity, fact }, { unless }), 'ERR_CONDITION_FAILED')
})

test('one index has the values under all names', async () => {
  const store = await renamingStore()
  await store.append({ entity, fact, payload: { reach: { city: 'York' } } })
  await store.append(
    Array(500).fill({ entity, fact, payload: { mail: 'z', reach: { city: 'z' } } }),
  )
  await store.indexes.create({ name: 'email', on: 'payload.email', fact })
  await store.indexes.create({ name: 'city', on: 'payload.contact.city' })
  const inYork = { fact, payload: { contact: { city: 'York' } } }
  for (const [filter, found] of [
    [match, [0, 1, 2]],
    [inYork, [5]],
  ] as const) {
    expect(positions(await store.query(filter).toArray())).toEqual(found)
    expect((await store.query(filter).explain()).recordsTouched).toBeLessThan(20)
  }
})

test('a redaction removes a field under all its names, and not that of another fact', async () => {
  const store = await renamingStore()
  await store.append({ entity, fact, payload: { reach: { city: 'York', on: 'foot' } } })
  const everything = { entity: [entity, 'letter:1'] }
  await expect(store.redact(everything, { members: ['email'] })).rejects.toThrow("in 'sent' events")
  await store.redact(entity, { members: ['email', 'contact.city'] })
  const stored = (await store.all().toArray()).map((event) => event.json())
  expect(stored).toEqual([{}, {}, {}, {}, { mail: 'x' }, { reach: { on: 'foot' } }])
})

test.each<[Filter, string]>([
  [{ fact, payload: { mail: 'x' } }, "write 'email'"],
  [{ payload: { currency: 'EUR' } }, 'upcast.writes'],
  [{ fact: { glob: 'p*' }, payload: { currency: 'EUR' } }, 'upcast.writes'],
])('every call refuses %j', async (match, advice) => {
  const upcast = { writes: { placed: ['currency'] }, apply() {} }
  const store = await openStore(temporaryFolder(), { formerly, upcast })
  for (const call of [
    () => store.query(match).count(),
    () => store.append({ entity, fact }, { unless: { match } }),
    () => store.subscribe(match),
    () => store.load(count, [match]),
    () => store.project(count, match),
    () => store.consume('c', match, () => {}, { from: 'start' }),
    () => store.consumers.create('c', match, { from: 'start' }),
    () => store.delete(match),
    () => store.redact(match),
    () => store.retention.set({ name: 'r', match, maxCount: 1 }),
    () => store.export(`${temporaryFolder()}/out.ndjson`, { match }),
  ])
    expect((await rejected(async () => call(), 'ERR_INVALID_ARGUMENT')).message).toContain(advice)
  expect(await store.query({ ...match, fact: 'other' }).count()).toBe(0)
})

test.each<[unknown, string]>([
  ['mail', ''],
  [{ f: 'mail' }, '.f'],
  [{ f: { a: { b: 'c' } } }, '.f.a'],
  [{ f: { a: 'b.c' } }, '.f.a'],
  [{ f: { a: 'b', b: 'c' } }, '.f.b'],
  [{ f: { a: 'c', b: 'c' } }, '.f.b'],
])('formerly: %j is refused', async (given, argument) => {
  await rejectedArgument(
    () => Store.memory({ formerly: given as never }),
    `options.formerly${argument}`,
  )
})

test('a rename without its fact is told where the fact goes', async () => {
  await expect(Store.memory({ formerly: { email: 'mail' } as never })).rejects.toThrow(
    "formerly: { registered: { email: 'mail' } }",
  )
})

test('a declaration of personal data has no formerly of its own', async () => {
  await using vault = await Store.memory()
  const personal = { f: { subject: 'entity', except: ['a'], formerly: { a: 'b' } } } as never
  const opening = Store.memory({ encryption: { keys: generateKey(), vault, personal } })
  await expect(opening).rejects.toThrow("move it to formerly: { 'f'")
})

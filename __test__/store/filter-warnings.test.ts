// Filters that are valid, but miss the events that they are meant for.
import { expect, test } from 'vitest'
import type { RecordedEvent, Store } from '../../index.js'
import { memoryStore, openStore, temporaryFolder } from '../helpers/stores.js'
import { nextWarning, warningsOf } from '../helpers/warnings.js'

const [entity, fact] = ['a', 'registered']
const match = { fact, payload: { email: 'x' } }

test.each<[string, (store: Store) => unknown]>([
  ['a query', (store) => store.query(match).count()],
  ['a condition', (store) => store.append({ entity, fact }, { unless: { match } })],
  ['a subscription', (store) => store.subscribe(match).close()],
  ['a load', (store) => store.load({ initial: () => 0, apply: (count) => count + 1 }, [match])],
  ['a pull consumer', (store) => store.consumers.create('c', match, { from: 'start' })],
  ['a deletion', (store) => store.delete(match)],
  ['a rule', (store) => store.retention.set({ name: 'r', match, maxAgeMs: 86_400_000 })],
])('%s warns if it lacks the stored name of a field that upcast renames', async (_, use) => {
  const upcast = ({ payload }: RecordedEvent) => {
    const { mail, tel, paid } = Object(payload)
    return { email: mail, phone: tel, plan: 'free', paid, archived: false }
  }
  const store = await openStore(temporaryFolder(), { upcast })
  await store.append({ entity, fact, payload: { mail: 'x', tel: '5', paid: false } })
  const warning = nextWarning('TETRALOG_FILTER')
  await store.query({ fact, payload: { plan: 'pro', archived: true } }).count()
  await store
    .query([
      { fact, payload: { phone: '5' } },
      { fact, payload: { tel: '5' } },
    ])
    .count()
  await use(store)
  expect(await warning).toMatch(/on 'email' misses older 'registered' .* 'mail'/)
})

test('a condition on an item of a list warns once', async () => {
  const store = await memoryStore()
  const append = (stored: unknown, wanted: string | string[]) =>
    warningsOf('TETRALOG_FILTER', () =>
      store.append(
        { entity, fact, payload: { user: { email: stored }, others: [wanted] } },
        { unless: { match: { fact, payload: { user: { email: wanted } } } } },
      ),
    )
  expect(await append('a', ['a', 'b'])).toEqual([])
  expect(await append(['c'], 'c')).toEqual([
    expect.stringContaining('payload.user.email is a list'),
  ])
  expect(await append(['c'], 'c')).toEqual([])
})

test('a rounded 64-bit id warns once for its field', async () => {
  const store = await memoryStore()
  const find = (...snowflake: (number | bigint)[]) =>
    warningsOf('TETRALOG_FILTER', () => store.query({ payload: { snowflake } }).count())
  expect(await find(2 ** 53 - 1, 2n ** 60n, 6e23)).toEqual([])
  expect(await find(2 ** 60, 2 ** 61)).toEqual([expect.stringContaining('Pass a bigint')])
})

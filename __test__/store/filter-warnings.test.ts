// Filters that are valid, but miss the events that they are meant for.
import { expect, test } from 'vitest'
import type { RecordedEvent, Store } from '../../index.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { nextWarning } from '../helpers/warnings.js'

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

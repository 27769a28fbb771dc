// Folds that are about some facts. The program must compile, errors included, and is not run.
import { type Fold, Store } from '../../index.js'

type SensorEvent =
  | { fact: 'moved'; payload: { to: string } }
  | { fact: 'measured'; payload: { celsius: number } }
  | { fact: 'retired' }

const store = await Store.open<SensorEvent>('data')

// apply() gets events of these facts alone, in place and in every call.
const loaded = await store.load(
  { facts: ['moved'], initial: () => '', apply: (_, event) => event.payload.to },
  'sensor:1',
)
loaded.state.trim()
const warmest = await store.load(
  {
    facts: ['measured'],
    initial: () => 0,
    apply: (most, { payload }) => Math.max(most, payload.celsius),
  },
  [{ entity: { prefix: 'sensor:' } }],
)
warmest.state.toFixed()
await store.execute(
  { facts: ['moved'], initial: () => '', apply: (_, event) => event.payload.to },
  'sensor:1',
  (place) => (place === 'roof' ? undefined : { fact: 'retired' }),
)
const read = store.project({
  facts: ['moved', 'retired'],
  initial: () => 0,
  apply: (count, event) => (event.fact === 'moved' ? count + event.payload.to.length : count),
})
;(await read.upTo()).toFixed()

// A fold that is declared elsewhere names the events that it gets.
type Moved = Extract<SensorEvent, { fact: 'moved' }>
const place = {
  facts: ['moved'],
  initial: () => '',
  apply: (_, event) => event.payload.to,
} satisfies Fold<string, Moved>
await store.load(place, 'sensor:1')
await store.execute(place, 'sensor:1', () => ({ fact: 'measured', payload: { celsius: 20 } }))
store.project(place)
const declared: Fold<string, Moved> = place
await store.load(declared, 'sensor:1')
store.project(declared)

// @ts-expect-error there is no such fact
await store.load({ facts: ['mvoed'], initial: () => 0, apply: () => 1 }, 'sensor:1')

// A store without a type of its own takes any facts.
const plain = await Store.open('data')
await plain.load({ facts: ['moved'], initial: () => 0, apply: (n) => n + 1 }, 'sensor:1')
await plain.load(declared, 'sensor:1')
await plain.execute(declared, 'sensor:1', () => ({ fact: 'moved', payload: { to: 'roof' } }))

// A glob may match any fact, and names beside it are still checked.
for (const query of [
  store.query({ fact: ['moved', { glob: 'm*' }] }),
  store.query().fact({ glob: 'm*' }),
]) {
  for await (const event of query.asOf(new Date()))
    if (event.fact === 'measured') event.payload.celsius.toFixed()
}
// @ts-expect-error there is no such fact
store.query({ fact: ['mvoed', { glob: 'm*' }] })

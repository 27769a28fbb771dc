// The types of a command over several entities. Each directive covers only the line below it.
import { expectTypeOf } from 'vitest'
import type { Delivery, ExecutedJointly, Fold, Store } from '../../index.js'

type Moved = { fact: 'sent' | 'received'; payload: { cents: number } }
type Frozen = { fact: 'frozen' }
type Bank = Moved | Frozen
declare const store: Store<Bank>
declare const untyped: Store
declare const delivery: Delivery<Bank>
declare const wallet: Fold<{ cents: number }, Bank>
declare const isFrozen: Fold<boolean, Frozen> & { facts: ['frozen'] }
declare const foreign: Fold<number, { fact: 'other' }>
declare const isPoor: boolean

const result = await store.execute(
  { from: [wallet, 'a'], to: [wallet, 'b'], bank: [isFrozen, 'bank'] },
  (states, versions, now) => {
    expectTypeOf(states.from).toEqualTypeOf<{ cents: number }>()
    expectTypeOf(states.bank).toEqualTypeOf<boolean>()
    expectTypeOf(versions.to).toEqualTypeOf<number>()
    expectTypeOf(now).toEqualTypeOf<Date>()
    if (states.bank) return
    if (isPoor) return { from: { fact: 'frozen' } }
    return {
      from: { fact: 'sent', payload: { cents: 1 } },
      to: [{ fact: 'received', payload: { cents: 1 } }],
    }
  },
  { id: 'id', unless: { match: { fact: 'frozen' } } },
)
expectTypeOf(result).toEqualTypeOf<
  ExecutedJointly<{ from: { cents: number }; to: { cents: number }; bank: boolean }>
>()

await store.execute({ a: [wallet, 'a'] }, () => ({ a: { fact: 'frozen' } }))
await store.execute({ a: [wallet, 'a'] }, async () => ({ a: [{ fact: 'frozen' }] }))
await store.execute({ a: [wallet, 'a'] }, () => {})
await delivery.execute({ a: [wallet, 'a'] }, () => ({ a: { fact: 'frozen' } }))
await untyped.execute({ a: [wallet, 'a'], b: [foreign, 'b'] }, () => ({
  a: { fact: 'frozen' },
  b: { fact: 'other' },
}))
await store.execute(
  wallet,
  'a',
  (_state, _version, now) => void expectTypeOf(now).toEqualTypeOf<Date>(),
)

const both = { from: [wallet, 'a'], to: [wallet, 'b'] } as const
// @ts-expect-error: the payload is wrong
await store.execute(both, () => ({ from: { fact: 'sent', payload: { cents: '1' } } }))
// @ts-expect-error: there is no such fact
await store.execute(both, () => ({ from: { fact: 'lost' } }))
// @ts-expect-error: there is no such name
await store.execute(both, () => ({ from: { fact: 'frozen' }, too: { fact: 'frozen' } }))
// @ts-expect-error: the event is under no name
await store.execute(both, () => ({ fact: 'frozen' }))
// @ts-expect-error: there is no such state
await store.execute(both, ({ too }) => void too)
// @ts-expect-error: the fold is of other events
await store.execute({ a: [foreign, 'a'] }, () => {})
// @ts-expect-error: a query is no entity
await store.execute({ a: [wallet, [{ fact: 'sent' }]] }, () => {})
// @ts-expect-error: the event is not of that entity's fold
await untyped.execute({ a: [wallet, 'a'], b: [foreign, 'b'] }, () => ({ b: { fact: 'frozen' } }))

// With options, a mistake is still reported where it is.
await store.execute(
  both,
  ({ from }) => ({
    // @ts-expect-error: the payload is wrong
    from: { fact: 'sent', payload: { cents: `${from.cents}` } },
  }),
  { id: 'id' },
)
await store.execute(both, ({ from }) => void from.cents, {
  // @ts-expect-error: there is no such option
  ids: 'id',
})

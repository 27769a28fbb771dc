// An invalid command is reported at the argument that is wrong. Each directive covers only the line below it.
import type { Executed, Fold, Store } from '../../index.js'

type Issued = { fact: 'issued'; payload: { amount: number } }
type Billing = Issued | { fact: 'paid' }
declare const store: Store<Billing>
declare const count: Fold<number, Billing>
declare const total: Fold<number, Issued> & { facts: ['issued'] }
declare const either: string | { fact: 'paid' }[]

await store.execute(count, [{ fact: 'issued' }], () =>
  // @ts-expect-error
  ({ entity: 'invoice:1', fact: 'issued', payload: { cents: 500 } }),
)
await store.execute(total, store.query({}), () => [
  { entity: 'invoice:1', fact: 'paid' },
  // @ts-expect-error
  { entity: 'invoice:1', fact: 'issued', payload: { cents: 500 } },
])
await store.execute(total, 'invoice:1', () =>
  // @ts-expect-error
  ({ fact: 'issued', payload: { amount: '5' } }),
)
await store.execute(
  count,
  [{ fact: 'issued' }],
  // @ts-expect-error: the entity is missing
  async () => ({ fact: 'paid' }),
)
await store.execute(
  count,
  // @ts-expect-error
  [{ fact: 'issued', entiti: 'a' }],
  () => ({ entity: 'invoice:1', fact: 'paid' }),
)
// @ts-expect-error
await store.execute(count, either, () => {})

// Types that are derived from the method describe a command on an entity.
export const wrapped = (
  ...args: Parameters<Store<Billing>['execute']>
): [string, Promise<Executed<unknown>>] => [args[1], store.execute(...args)]

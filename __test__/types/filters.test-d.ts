// The compiler refuses the mistakes in filters that it can see, and nothing else.
import type { AppendOptions, Filter, Fold, JsonMatch, Store } from '../../index.js'
import type { Client } from '../../src/client/index.js'

type OrderEvent = { fact: 'placed'; payload: { total: number } } | { fact: 'paid' }
const paid = { entity: 'order:1', fact: 'paid' } as const
const count: Fold<number, OrderEvent> = { initial: () => 0, apply: (sum) => sum + 1 }

export async function refused(store: Store<OrderEvent>, client: Client<OrderEvent>, kind: string) {
  // @ts-expect-error: the fact is misspelt
  await store.append(paid, { unless: { match: { fact: 'payd' } } })
  // @ts-expect-error: the fact is misspelt
  await store.execute(count, 'order:1', () => paid, { unless: [{ match: [{ fact: 'payd' }] }] })
  // @ts-expect-error: the fact is misspelt
  await client.append(paid, { unless: { match: { fact: 'payd' } } })
  // @ts-expect-error: a string is a name
  store.query({ entity: 'order:*' })
  // @ts-expect-error: a string is a name
  store.subscribe([{ fact: 'paid' }, { entity: `${kind}:*` }])
  // @ts-expect-error: a string is a name
  await store.delete('order:*')
  // @ts-expect-error: a string is a name
  await store.load(count, [{ entity: 'order:*' }])
  // @ts-expect-error: a string is a name
  client.query({ entity: 'order:*' })
  // @ts-expect-error: a filter takes no paths
  await store.consume('c', { fact: 'placed', payload: { 'contact.email': 'a' } }, () => {})
  // @ts-expect-error: a filter takes no paths
  await store.append(paid, { unless: { match: { payload: { 'contact.email': 'a' } } } })
  // @ts-expect-error: a filter takes no paths
  await store.redact({ metadata: { by: { 'user.id': 1 } } })
  // @ts-expect-error: a filter has no operators
  store.query({ fact: 'placed', payload: { total: { $gt: 5 } } })
  // @ts-expect-error: a filter has no operators
  store.project(count, { payload: { order: { total: { $in: [1, 2] } } } })
}

export async function accepted<Text extends string, Wanted extends JsonMatch>(
  store: Store<OrderEvent>,
  [text, wanted, fields]: [Text, Wanted, Record<string, string>],
  [filter, options]: [Filter<OrderEvent>, AppendOptions],
  given: Parameters<Store['query']>,
) {
  store.query({ entity: [text, `${text}:1`, { prefix: 'a' }, { glob: 'a*' }], scope: 'org:a/*' })
  store.query({
    payload: { 'service\\.name': 'a.b', '\\$gt': 1 },
    metadata: { $correlationId: 'a' },
  })
  store.query({ payload: wanted, metadata: fields })
  store.query({ payload: { [text]: 1, inner: wanted } })
  store.query(filter)
  ;(store as Store).query(...given)
  await store.delete(text)
  await (store as Store).execute(count, 'a', () => paid, { unless: { match: { fact: 'other' } } })
  await store.append(paid, options)
  await store.append(paid, { unless: { match: [filter, store.query({ fact: 'paid' })] } })
  await store.append(paid, { unless: (await store.load(count, [filter])).unless })
}

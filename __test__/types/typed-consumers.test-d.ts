// Programs with consumers. They must compile, errors included.
import { type Consumer, type Fold, Store } from '../../index.js'

type ShopEvent =
  | { fact: 'placed'; payload: { customer: string; cents: number } }
  | { fact: 'paid'; payload: { payment: string } }
  | { fact: 'shipped' }

declare const order: Fold<'new' | 'placed' | 'paid', ShopEvent>

export async function typed(): Promise<void> {
  const store = await Store.open<ShopEvent>('data')
  const mails: Consumer = await store.consume(
    'mails',
    { fact: 'placed' },
    async (event, { append, execute, signal }) => {
      event.payload.customer.trim()
      await append({ entity: event.entity, fact: 'shipped' }, { step: 'ship' })
      // @ts-expect-error there is no such fact
      await append({ entity: event.entity, fact: 'shiped' })
      await execute(order, event.entity, (state) =>
        state === 'paid' ? { fact: 'shipped' } : undefined,
      )
      signal.throwIfAborted()
    },
    { concurrency: 8, onParked: ({ event, error }) => console.error(event.position, error) },
  )
  await mails.upTo()
  await mails.close({ timeoutMs: 1000 })
  // @ts-expect-error there is no such order
  await store.consume('x', {}, () => {}, { order: 'fact' })
}

export async function untyped(): Promise<void> {
  const store = await Store.open('data')
  await store.consume<ShopEvent>('x', { fact: 'placed' }, (event) => {
    if (event.fact === 'placed') event.payload.cents.toFixed()
  })
  await store.consume('y', store.query<ShopEvent>({ fact: 'placed' }), (event) => event.entity)
  await store.consume('z', [{ fact: 'a' }, { entity: { prefix: 'b:' } }], (event, { append }) =>
    append({ entity: event.entity, fact: 'anything', payload: 3 }),
  )
}

export async function limits(store: Store): Promise<void> {
  const rateLimit = { max: 100, windowMs: 60_000 }
  await store.consume('c', {}, () => {}, { globalConcurrency: 4, rateLimit })
  await store.consumers.create('c', {}, { globalConcurrency: 4, rateLimit })
  // @ts-expect-error A number does not say in what time.
  await store.consumers.create('c', {}, { rateLimit: 100 })
  // @ts-expect-error The window is missing.
  await store.consumers.create('c', {}, { rateLimit: { max: 100 } })
  // @ts-expect-error A pull consumer has no process whose handlers it could count.
  await store.consumers.create('c', {}, { concurrency: 4 })
}

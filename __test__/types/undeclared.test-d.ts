// Programs without a declaration of personal data, which its types must not disturb. They must compile, and are not run.
import * as z from 'zod'
import {
  type ConnectOptions,
  type Consumers,
  type Decision,
  type Delivery,
  type Encrypt,
  type EncryptionOptions,
  type EventsOf,
  type EventType,
  type EventView,
  type Fold,
  type Lease,
  type MemoryOptions,
  type NewEvent,
  type Query,
  type Reading,
  type RecordedEvent,
  type Schemas,
  Store,
  type StoreOptions,
} from '../../index.js'
import { given, type Scenario, type Setup } from '../../src/testing/index.js'

type Equal<A, B> =
  (<T>() => T extends A ? 1 : 2) extends <T>() => T extends B ? 1 : 2 ? true : false
function same<A, B>(..._: Equal<A, B> extends true ? [] : ['the types differ']): void {}

type Issued = { fact: 'issued'; payload: { cents: number; address: string } }
type ShopEvent = Issued | { fact: 'registered'; payload: { email: string; plan: string } }
type Other = { fact: 'other'; payload: { size: number } }
const schemas = { issued: z.object({ cents: z.number(), address: z.string() }) }

declare const store: Store<ShopEvent>
declare const untyped: Store
declare const fold: Fold<number, ShopEvent>
declare const encryption: EncryptionOptions

export async function optionsInVariables(
  options: StoreOptions,
  memory: MemoryOptions,
  remote: ConnectOptions,
): Promise<void> {
  await Store.open<ShopEvent>('data', options)
  await Store.memory<ShopEvent>(memory)
  await Store.connect<ShopEvent>('http://localhost:2113', remote)
  await Store.open<ShopEvent>('data', { schemas, encryption })
  const annotated: Store<ShopEvent> = await Store.open('data', options)
  const opened = await Store.open('data', { ...options, schemas })
  const inMemory = await Store.memory({ schemas, encryption })
  const connected = await Store.connect('http://localhost:2113', { ...remote, schemas })
  const inline = await Store.memory({ schemas, encryption: { keys: 'key', vault: annotated } })
  type Typed = Store<EventsOf<typeof schemas>>
  same<[typeof opened, typeof inMemory], [Typed, Typed]>()
  same<[typeof connected, typeof inline], [Typed, Typed]>()
  same<Awaited<ReturnType<typeof Store.open>>, Store<EventType>>()
  const setup: Setup = memory
  given<ShopEvent>().with(memory).with({ encryption })
  given().with(setup)
  given<ShopEvent>().with(setup)
  await Store.memory<ShopEvent>(setup)
}

export const forwarding = (...given: Parameters<typeof Store.open>) =>
  Store.open<ShopEvent>(...given)
export const asOptions = (given: Parameters<typeof Store.memory>[0]): MemoryOptions => given ?? {}
export const openAny = <E extends EventType>(options?: StoreOptions): Promise<Store<E>> =>
  Store.open<E>('data', { ...options, encryption })
export const openInferred = <E extends EventType>(options: StoreOptions): Promise<Store<E>> =>
  Store.open('data', options)
export const openWith = <S extends Schemas>(schemas: S): Promise<Store<EventsOf<S>>> =>
  Store.open('data', { schemas, encryption })
export const scenario = <E extends EventType>(options: MemoryOptions): Scenario<E> =>
  given<E>().with(options)

export async function generic<S, E extends EventType>(
  store: Store<E>,
  fold: Fold<S, E>,
  event: NewEvent<E>,
  query: Query<E>,
  handler: (event: RecordedEvent<E>, delivery: Delivery<E>) => void,
): Promise<S> {
  await store.append(event)
  await store.append([event])
  await store.append<E>(event)
  await untyped.append(event)
  await store.load(fold, query)
  await untyped.load(fold, 'a')
  await store.project(fold).upTo()
  await store.consume('a', query, handler)
  await store.consume<E>('a', {}, handler)
  await store.consume('a', query, async (got, delivery) => {
    handler(got, delivery)
    await delivery.append(event)
  })
  const events: Reading<RecordedEvent<E>> = store.stream<E>('a')
  const inferred: Reading<RecordedEvent<E>> = store.all()
  const latest: RecordedEvent<E> | undefined = await store.latest('a')
  for await (const one of store.stream<E>('a')) fold.apply(fold.initial(), one)
  for await (const one of store.all()) console.log(one.fact.length, one.erased ? 0 : one.payload)
  const erased: boolean | undefined = latest?.erased
  const anyEvent: RecordedEvent | undefined = latest
  const anyStore: Store = store
  const consumers: Consumers = store.consumers
  const leases: Lease[] = await store.consumers.receive('a')
  for (const { event } of await store.consumers.receive('a')) event.fact.trim()
  await given<E>().folds(fold, 'a', fold.initial())
  console.log(events, inferred, erased, anyEvent, anyStore, consumers, leases)
  return (await store.load(fold, 'a')).state
}

export async function constrained<E extends ShopEvent>(store: Store<E>, fold: Fold<number, E>) {
  for await (const event of store.stream<E>('a'))
    if (event.fact === 'issued') event.payload.cents.toFixed()
  return await store.load(fold, 'a')
}

export async function genericCommand<S, E extends EventType>(
  fold: Fold<S, E>,
  decide: (state: S) => Decision<E>,
): Promise<void> {
  await untyped.execute(fold, 'a', decide)
  await store.load(fold, 'a')
}

export async function decisions(decide: (state: number) => Decision<ShopEvent>): Promise<void> {
  await store.execute(fold, 'a', decide)
  await store.execute<number>(fold, 'a', decide)
  await store.execute(fold, 'a', () => {})
  await store.execute(fold, 'a', async () => {})
  await store.execute({ ...fold, facts: ['issued'] }, 'a', decide)
  await store.execute(
    { facts: ['issued'], initial: () => 0, apply: (_, e) => e.payload.cents },
    'a',
    async () => {},
  )
}

export async function oneEventOrSeveral(): Promise<void> {
  const payload = { cents: 1, address: '' }
  await store.execute(
    { facts: ['issued'], initial: () => 0, apply: (_, e) => e.payload.cents },
    [{}],
    (cents) => {
      if (cents > 0) return { entity: 'a', fact: 'issued', payload }
      return [{ entity: 'b', fact: 'issued', payload }]
    },
  )
}

export async function clearFields<Name extends string>(
  generic: Name[],
  names: string[],
  name: string,
  encrypt: Encrypt,
): Promise<void> {
  const entity = 'invoice:1'
  const subject = 'ada'
  const decided = { fact: 'issued', payload: { cents: 1, address: '' } } as const
  const event = { ...decided, entity }
  const shared = ['cents', 'plan'] as const
  await store.append({ ...event, encrypt })
  await store.append({ ...event, encrypt: undefined })
  await store.append({ ...event, encrypt: { subject, except: shared } })
  await store.append({ ...event, encrypt: { subject, except: names } })
  await store.append({ ...event, encrypt: { subject, except: generic } })
  await store.append({ ...event, encrypt: { subject, except: [] } })
  await store.append({ ...event, encrypt: { subject, except: [name] } })
  await store.append({ ...event, encrypt: { subject, except: ['cents', ...names] } })
  await store.append([
    event,
    { ...event, encrypt },
    { ...event, encrypt: { subject, except: shared } },
  ])
  await store.execute(fold, entity, () => ({ ...decided, encrypt }))
  await store.execute(fold, entity, async () => [
    { ...decided, encrypt: { subject, except: shared } },
  ])
  await store.execute(fold, entity, () => ({ ...decided, encrypt: { subject, except: [name] } }))
  await untyped.append({ ...event, encrypt: { subject, except: ['anything'] } })
  await untyped.append<Issued>({ ...event, encrypt: { subject, except: shared } })
  const typed: NewEvent<Issued> = { ...event, encrypt: { subject, except: shared } }
  await store.append(typed)
  await store.append<Other>({
    entity,
    fact: 'other',
    payload: { size: 1 },
    encrypt: { subject, except: ['size'] },
  })
}

export async function otherEvents(
  other: Fold<number, Other>,
  handler: (event: RecordedEvent<Other | Issued>) => void,
  open: RecordedEvent<{ fact: 'a'; [more: string]: unknown }>,
): Promise<void> {
  await store.load(other, 'a')
  await store.consume('a', { fact: 'issued' }, handler)
  const [lease] = await store.consumers.receive('a')
  if (lease) same<typeof lease.event, RecordedEvent>()
  same<Lease['event'], EventView<string, unknown, unknown>>()
  same<RecordedEvent<Other>, EventView<'other', { size: number }, undefined>>()
  same<typeof open.erased, boolean>()
}

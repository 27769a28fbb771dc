// Stores that declare personal data. The programs must compile, errors included, and are not run.
import * as z from 'zod'
import {
  type Consumers,
  type EncryptionOptions,
  type EventsOf,
  type EventType,
  type Fold,
  type Lease,
  type Lineage,
  type NewEvent,
  type Personal,
  type Query,
  type RecordedEvent,
  Store,
  type StoreOptions,
  type Subscription,
  type WithPersonal,
} from '../../index.js'
import { emmettStore } from '../../src/emmett/index.js'
import { given } from '../../src/testing/index.js'

type Equal<A, B> =
  (<T>() => T extends A ? 1 : 2) extends <T>() => T extends B ? 1 : 2 ? true : false
function same<A, B>(..._: Equal<A, B> extends true ? [] : ['the types differ']): void {}

declare const keys: string
declare const vault: Store

const schemas = {
  registered: z.object({ email: z.string(), plan: z.string(), since: z.iso.datetime().optional() }),
  shipped: z.object({ customer: z.string(), address: z.string(), cents: z.number() }),
  noted: z.string(),
  paid: z.object({ cents: z.number() }),
}
const personal = {
  registered: { subject: 'entity', except: ['plan', 'since'], searchable: ['email'] },
  shipped: { subject: 'payload.customer', except: ['customer', 'cents'] },
  noted: { subject: 'metadata.user' },
} as const
const encryption = { keys, vault, personal }
type ShopEvent = EventsOf<typeof schemas, typeof personal>
type Undeclared = EventsOf<typeof schemas>

const store = await Store.open('data', { schemas, encryption })
same<typeof store, Store<ShopEvent>>()

export async function narrowing(): Promise<void> {
  for await (const event of store.stream('user:1')) {
    if (event.fact === 'paid') same<typeof event.payload, { cents: number }>()
    if (event.fact === 'noted') same<typeof event.payload, string | undefined>()
    if (event.fact === 'registered') {
      event.payload.plan.trim()
      // @ts-expect-error it may be erased
      event.payload.email
      if (event.erased) same<typeof event.payload, { plan: string; since?: string | undefined }>()
      else event.payload.email.trim()
    }
    if (event.erased) continue
    if (event.fact === 'shipped') event.payload.address.trim()
    if (event.fact === 'noted') event.payload.trim()
  }
  for await (const { erased, payload } of store.query({ fact: 'shipped' }))
    if (!erased) payload.address.trim()
}

export async function inferredInPlace(): Promise<void> {
  const opened = await Store.open('data', {
    schemas,
    encryption: { keys, vault, personal: { registered: { subject: 'entity', except: ['plan'] } } },
  })
  const inMemory = await Store.memory({
    schemas,
    encryption: { keys, vault, personal: { registered: { subject: 'entity', except: ['plan'] } } },
  })
  const connected = await Store.connect('http://localhost:2113', {
    schemas,
    encryption: { keys, vault, personal: { registered: { subject: 'entity', except: ['plan'] } } },
  })
  const shared = { registered: { subject: 'entity', except: ['plan'] } } satisfies Personal
  const options: StoreOptions<typeof shared> = { encryption: { keys, vault, personal: shared } }
  const satisfying = await Store.open('data', { ...options, schemas })
  for (const event of [
    await opened.query({ fact: 'registered' }).first(),
    await inMemory.query({ fact: 'registered' }).first(),
    await connected.query({ fact: 'registered' }).first(),
    await satisfying.query({ fact: 'registered' }).first(),
  ]) {
    event?.payload.plan.trim()
    // @ts-expect-error it may be erased
    event?.payload.email
  }
}

export async function widened(anyFact: Personal): Promise<void> {
  const personal = { registered: { subject: 'entity', except: ['plan'] } }
  const store = await Store.memory({ schemas, encryption: { keys, vault, personal } })
  for await (const event of store.all()) {
    if (event.fact === 'shipped') event.payload.address.trim()
    if (event.fact !== 'registered') continue
    const plan = event.payload?.plan
    same<typeof plan, string | undefined>()
    if (!event.erased) event.payload.email.trim()
  }
  const unknown = await Store.memory({ schemas, encryption: { keys, vault, personal: anyFact } })
  for await (const event of unknown.query({ fact: 'paid' })) {
    // @ts-expect-error any fact may be declared
    event.payload.cents
    if (!event.erased) event.payload.cents.toFixed()
  }
}

export async function chosenAtRunTime(isStrict: boolean): Promise<void> {
  const { registered, shipped } = personal
  const some = { registered } as const
  const all = { registered, shipped } as const
  const either = await Store.memory({
    schemas,
    encryption: { keys, vault, personal: isStrict ? all : some },
  })
  const optional = await Store.memory({
    schemas,
    encryption: { keys, vault, personal: { registered, ...(isStrict && { shipped }) } },
  })
  for (const event of [
    await either.query({ fact: 'shipped' }).first(),
    await optional.query({ fact: 'shipped' }).first(),
  ]) {
    event?.payload.cents.toFixed()
    // @ts-expect-error it may be erased
    event?.payload.address
  }
}

export async function everyWayToGetAnEvent(): Promise<void> {
  const registered = store.query({ fact: 'registered', payload: { email: 'ada@example.org' } })
  type Registered = RecordedEvent<Extract<ShopEvent, { fact: 'registered' }>>
  const all = await store.all().first()
  const latest = await store.latest('user:1')
  const [several] = await store.latest(['user:1'])
  const single = await store.event(0)
  const related = (await store.lineage({ id: '' })).events.at(0)
  const leased = (await store.consumers.receive('mails')).at(0)?.event
  same<typeof all, RecordedEvent<ShopEvent> | undefined>()
  same<[typeof latest, typeof several, typeof single], [typeof all, typeof all, typeof all]>()
  same<[typeof related, typeof leased], [typeof all, typeof all]>()
  for await (const event of registered) same<typeof event, Registered>()
  for await (const event of store.query().fact('registered')) same<typeof event, Registered>()
  for (const event of (await registered.boundary()).events) same<typeof event, Registered>()
  for await (const event of store.subscribe(registered)) same<typeof event, Registered>()
  for await (const event of store.subscribe({ fact: 'registered' }))
    same<typeof event, Registered>()
  await store.consume('a', registered, (event) => same<typeof event, Registered>())
  await store.consume('b', { fact: 'registered' }, (event) => same<typeof event, Registered>())

  const initial = () => ''
  await store.load(
    { facts: ['registered'], initial, apply: (_, e) => (e.erased ? '' : e.payload.email) },
    'user:1',
  )
  await store.load(
    { initial, apply: (_, e) => (e.fact === 'registered' && !e.erased ? e.payload.email : '') },
    'user:1',
  )
  // @ts-expect-error it may be erased
  await store.load({ facts: ['registered'], initial, apply: (_, e) => e.payload.email }, 'user:1')
  // @ts-expect-error it may be erased
  store.project({ initial, apply: (_, e) => (e.fact === 'registered' ? e.payload.email : '') })
  await store.execute(
    // @ts-expect-error it may be erased
    { initial, apply: (_, e) => (e.fact === 'registered' ? e.payload.email : '') },
    'user:1',
    () => undefined,
  )
}

declare const heeding: Fold<number, ShopEvent>
declare const ignoring: Fold<number, Undeclared>

export async function appendsTakeTheWholePayload(): Promise<void> {
  const payload = { email: 'ada@example.org', plan: 'pro', since: new Date().toISOString() }
  const event: NewEvent<ShopEvent> = { entity: 'user:1', fact: 'registered', payload }
  await store.append(event)
  await store.import([event])
  await store.import(store.all())
  await store.execute(heeding, 'user:1', () => ({ fact: 'registered', payload }))
  await store.erase('user:1', { append: { entity: 'log', fact: 'paid', payload: { cents: 0 } } })
  // @ts-expect-error a field is missing
  await store.append({ entity: 'user:1', fact: 'registered', payload: { plan: 'pro' } })
  // @ts-expect-error a field is missing
  await store.import([{ entity: 'user:1', fact: 'registered', payload: { plan: 'pro' } }])
  // @ts-expect-error a field is missing
  await store.execute(heeding, 'user:1', () => ({ fact: 'registered', payload: { plan: 'pro' } }))
  // @ts-expect-error an event is missing
  await store.execute(heeding, 'user:1', () => ({}))
}

export async function mistakesInTheDeclaration(): Promise<void> {
  const both = { keys, vault }
  const subject = 'entity'
  // @ts-expect-error there is no such fact
  await Store.memory({ schemas, encryption: { ...both, personal: { payed: { subject } } } })
  const fact = { ...both, personal: { ...personal, payed: { subject } } } as const
  // @ts-expect-error there is no such fact
  await Store.open('data', { schemas, encryption: fact })
  const clear = { ...both, personal: { paid: { subject, except: ['cents', 'plan'] } } } as const
  // @ts-expect-error only another fact has this field
  await Store.open('data', { schemas, encryption: clear })
  // @ts-expect-error only another fact has this field
  await Store.connect('http://localhost:2113', { schemas, encryption: clear })
  type Mistaken = EventsOf<typeof schemas, typeof clear.personal>
  // @ts-expect-error only another fact has this field
  await Store.memory<Mistaken>({ schemas, encryption: clear })
  const search = { ...both, personal: { registered: { subject, searchable: ['mail'] } } } as const
  // @ts-expect-error there is no such field
  await Store.memory({ schemas, encryption: search })
  const text = { ...both, personal: { noted: { subject, except: ['length'] } } } as const
  // @ts-expect-error a string has no fields
  await Store.memory({ schemas, encryption: text })
  const path = { ...both, personal: { shipped: { subject: 'payload.client' } } } as const
  // @ts-expect-error there is no such field
  await Store.memory({ schemas, encryption: path })
  const list = { ...both, personal: { shipped: { subject: ['payload', 'client'] } } } as const
  // @ts-expect-error there is no such field
  await Store.memory({ schemas, encryption: list })
  const option = { ...both, personal: { paid: { subject, exept: ['cents'] } } } as const
  // @ts-expect-error there is no such option
  await Store.memory({ schemas, encryption: option })
  await Store.memory({
    schemas,
    encryption: { ...both, personal: { shipped: { subject: ['payload', 'customer'] } } },
  })
}

type UserEvent =
  | { fact: 'registered'; payload: { email: string; plan: string }; metadata: { by: string } }
  | { fact: 'invited' | 'reminded'; payload: { email: string } | { phone: string; plan: string } }
  | { fact: 'closed' }

export async function handWrittenEvents(anyFact: Personal): Promise<void> {
  const personal = {
    registered: { subject: 'entity', except: ['plan'] },
    invited: { subject: 'entity', except: ['plan'] },
  } as const
  const encryption = { keys, vault, personal }
  type Events = WithPersonal<UserEvent, typeof personal>
  const users = await Store.open<Events>('data', { encryption })
  await Store.memory<Events>({ encryption })
  await Store.connect<Events>('http://localhost:2113', { encryption })
  await Store.open<ShopEvent>('data', { schemas, encryption: { keys, vault } })
  await users.append({ entity: 'user:1', fact: 'closed' })
  await users.append({ entity: 'user:1', fact: 'invited', payload: { email: 'a@example.org' } })
  for await (const event of users.query({ fact: 'registered' })) {
    event.payload.plan.trim()
    event.metadata.by.trim()
    // @ts-expect-error it may be erased
    event.payload.email
    if (!event.erased) event.payload.email.trim()
  }
  const annotated: Store<Events> = await Store.open('data', { encryption })
  await annotated.close()

  // @ts-expect-error these events cannot be erased
  await Store.open<UserEvent>('data', { encryption })
  // @ts-expect-error these events cannot be erased
  const plain: Store<UserEvent> = await Store.memory({ encryption })
  // @ts-expect-error these events cannot be erased
  const narrowed: Store<UserEvent> = users
  // @ts-expect-error these events cannot be erased
  await Store.memory<UserEvent>({ encryption: { keys, vault, personal: anyFact } })
  await Store.memory<WithPersonal<UserEvent, Personal>>({
    encryption: { keys, vault, personal: anyFact },
  })
  console.log(plain, narrowed)
  const more = { ...personal, closed: { subject: 'entity' } } as const
  // @ts-expect-error the type lacks one of the declared facts
  await Store.memory<Events>({ encryption: { keys, vault, personal: more } })
  const fewer = { ...personal, registered: { subject: 'entity', except: [] } } as const
  // @ts-expect-error the type promises a field that is not clear
  await Store.memory<Events>({ encryption: { keys, vault, personal: fewer } })
  const mistyped = {
    ...encryption,
    personal: { registered: { subject: 'entity', except: ['plna'] } },
  } as const
  // @ts-expect-error there is no such field
  await Store.memory<WithPersonal<UserEvent, typeof mistyped.personal>>({ encryption: mistyped })
  // @ts-expect-error the type would hide the declaration
  const hidden: EncryptionOptions = encryption
  await Store.memory({ encryption: hidden })
}

export async function untyped(options: StoreOptions<Personal>): Promise<void> {
  const inferred = await Store.open('data', { encryption })
  const fromOptions = await Store.open('data', options)
  same<[typeof inferred, typeof fromOptions], [Store, Store]>()
  await Store.memory({ encryption: { keys, vault, personal: { a: { subject: 'payload.b' } } } })
}

declare function loadWith<S, E extends EventType>(store: Store<E>, fold: Fold<S, E>): Promise<S>
declare function handle(event: RecordedEvent<Undeclared>): void
declare function handleAny(event: RecordedEvent): void

export async function codeThatIgnoresErasures(): Promise<void> {
  // @ts-expect-error it may be erased
  await store.load(ignoring, 'user:1')
  // @ts-expect-error it may be erased
  await store.load(ignoring, [{ fact: 'registered' }])
  // @ts-expect-error it may be erased
  await store.load(ignoring, store.query())
  // @ts-expect-error it may be erased
  await store.load({ ...ignoring, facts: ['registered'] }, 'user:1')
  // @ts-expect-error it may be erased
  store.project(ignoring)
  // @ts-expect-error it may be erased
  await store.execute(ignoring, 'user:1', () => undefined)
  // @ts-expect-error it may be erased
  await store.execute(ignoring, [{ fact: 'registered' }], () => undefined)
  // @ts-expect-error it may be erased
  await store.consume('a', { fact: 'registered' }, handle)
  // @ts-expect-error it may be erased
  await store.consume('a', store.query(), handle)
  // @ts-expect-error it may be erased
  await store.consume<Undeclared>('a', {}, handle)
  // @ts-expect-error it may be erased
  await store.consume('a', {}, (_, { execute }) => execute(ignoring, 'user:1', () => undefined))
  // @ts-expect-error it may be erased
  store.stream<Undeclared>('user:1')
  // @ts-expect-error it may be erased
  store.all<Undeclared>()
  // @ts-expect-error it may be erased
  store.query<Undeclared>()
  // @ts-expect-error it may be erased
  store.subscribe<Undeclared>()
  // @ts-expect-error it may be erased
  await store.latest<Undeclared>('user:1')
  // @ts-expect-error it may be erased
  await store.event<Undeclared>(0)
  // @ts-expect-error it may be erased
  await store.lineage<Undeclared>({ id: '' })
  // @ts-expect-error it may be erased
  const latest: RecordedEvent<Undeclared> | undefined = await store.latest('user:1')
  // @ts-expect-error it may be erased
  const annotated: Store<Undeclared> = store
  // @ts-expect-error it may be erased
  const opened: Store<Undeclared> = await Store.open('data', { schemas, encryption })
  // @ts-expect-error it may be erased
  const query: Query<Undeclared> = store.query()
  // @ts-expect-error it may be erased
  const fold: Fold<number, ShopEvent> = ignoring
  // @ts-expect-error it may be erased
  await loadWith(store, ignoring)
  // @ts-expect-error it may be erased
  await given<ShopEvent>().folds(ignoring, 'user:1', 0)
  const [subscribed, related] = [store.subscribe(), await store.lineage({ id: '' })]
  // @ts-expect-error it may be erased
  const subscription: Subscription<Undeclared> = subscribed
  // @ts-expect-error it may be erased
  const lineage: Lineage<Undeclared> = related
  console.log(latest, annotated, opened, query, fold, subscription, lineage)
}

declare const anyEvents: Fold<number>
declare const payments: Fold<number, Extract<Undeclared, { fact: 'paid' }>>
declare const plans: Fold<number, { fact: 'registered'; payload: { plan: string } }>

export async function codeThatErasuresDoNotConcern(): Promise<void> {
  await store.load(heeding, 'user:1')
  await store.load(heeding, store.query())
  await store.load(anyEvents, 'user:1')
  await store.load(payments, 'user:1')
  await store.load(plans, [{ fact: 'registered' }])
  await store.load({ initial: () => 0, apply: (count: number) => count + 1 }, 'user:1')
  store.project(heeding, { fact: 'registered' })
  await store.consume('a', { fact: 'paid' }, handle)
  await store.consume('a', {}, handleAny)
  await loadWith(store, heeding)
  store.stream<Extract<ShopEvent, { fact: 'registered' }>>('user:1')
  store.stream<Extract<Undeclared, { fact: 'paid' }>>('order:1')
  store.query<EventType>()
  const any: Store = store
  const consumers: Consumers = store.consumers
  const leases: Lease[] = await store.consumers.receive('mails')
  emmettStore(store)
  console.log(any, consumers, leases)

  const setup = { schemas, encryption }
  await given<ShopEvent>().with(setup).folds(heeding, 'user:1', 0)
  await given().with(setup).appends()
  // @ts-expect-error these events cannot be erased
  given<Undeclared>().with(setup)
}

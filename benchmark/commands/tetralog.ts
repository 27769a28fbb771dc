// Entities and coupons in Tetralog, in each way to run it.
import { randomUUID } from 'node:crypto'
import { mkdtempSync } from 'node:fs'
import { join } from 'node:path'
import { type EventType, type Fold, type NewEvent, type Schemas, Store } from 'tetralog'
import { postgresJournal } from 'tetralog/postgres'
import { appendAhead, batchSize } from '../contenders/subjects.js'
import { Server } from '../link/processes.js'
import { groupsOf } from '../workload.js'
import { type CouponEvent, redeem, tagsOf, usageFold } from './coupons.js'
import type { Domain, Handler } from './domain.js'
import { variantName, variants } from './names.js'
import type { CouponStore, Executor, RemoteStreams, Row, Side } from './stores.js'

/** A node has the address of its journal. */
export type Way = 'embedded' | 'shared' | 'connected' | { readonly connectionString: string }

const newPath = (folder: string) => mkdtempSync(join(folder, 'store-'))

async function open<E extends EventType = EventType>(
  folder: string,
  way: Way,
  cleanup: AsyncDisposableStack,
  options: { readonly schemas?: Schemas } = {},
) {
  const path = newPath(folder)
  if (way === 'embedded') return Store.open<E>(path, options)
  if (way === 'shared') return Store.open<E>(path, { ...options, shared: true })
  if (way === 'connected') return Store.connect<E>(await cleanup.use(new Server(path)).url, options)
  const journal = postgresJournal({ connectionString: way.connectionString, name: 'orders' })
  return Store.open<E>(path, { ...options, journal })
}

function sideOf<T>(store: Store, calls: T, name = 'Tetralog') {
  const count = () => store.query().count()
  return { name, kind: 'tetralog', store: { ...calls, count } } as const
}

function eventOf({ entity, version, event }: Row<EventType>): NewEvent {
  return { entity, expect: version === 0 ? 'none' : version - 1, ...event }
}

/** The compiler cannot resolve a store's types for generic events, so these stores are untyped. Each holds one domain. */
const foldOf = <S, E extends EventType>({ fold }: Domain<S, E>) => fold as unknown as Fold<S>

export async function plainTetralog<S, E extends EventType>(
  domain: Domain<S, E>,
  folder: string,
  way: Way,
  cleanup: AsyncDisposableStack,
): Promise<Side<Executor<S, E> & RemoteStreams<E>>> {
  const store = cleanup.use(await open(folder, way, cleanup))
  const fold = foldOf(domain)
  return sideOf<Omit<Executor<S, E> & RemoteStreams<E>, 'count'>>(store, {
    execute: ({ entity, decide }) => store.execute(fold, entity, decide),
    stream: (entity) => store.stream(entity).toArray() as Promise<EventType[]> as Promise<E[]>,
    latest: (entity) => store.latest(entity) as Promise<E | undefined>,
    append: (row) => store.append(eventOf(row)),
    fill: (rows) => appendAhead(store, groupsOf(rows.map(eventOf), batchSize)),
  })
}

/** Follows the guides: the store has schemas, the fold lists its facts, and each command has an id. */
export async function guidedTetralog<S, E extends EventType>(
  domain: Domain<S, E>,
  folder: string,
  way: Way,
  cleanup: AsyncDisposableStack,
): Promise<Side<Executor<S, E>>> {
  const { schemas } = domain
  const store = cleanup.use(await open(folder, way, cleanup, { schemas }))
  const fold = { ...foldOf(domain), facts: Object.keys(schemas) }
  const execute: Handler<S, E> = ({ entity, decide }) =>
    store.execute(fold, entity, decide, { id: randomUUID() })
  return sideOf(store, { execute }, variantName('Tetralog', variants.guided))
}

/** Two clients alternate on each entity, so any state that one of them keeps is outdated at its next command. */
export async function alternatingClients<S, E extends EventType>(
  domain: Domain<S, E>,
  folder: string,
  cleanup: AsyncDisposableStack,
): Promise<Side<Executor<S, E>>> {
  const url = await cleanup.use(new Server(newPath(folder))).url
  const first = cleanup.use(await Store.connect(url))
  const second = cleanup.use(await Store.connect(url))
  const fold = foldOf(domain)
  const dueAtSecond = new Set<string>()
  const execute: Handler<S, E> = ({ entity, decide }) => {
    if (dueAtSecond.delete(entity)) return second.execute(fold, entity, decide)
    dueAtSecond.add(entity)
    return first.execute(fold, entity, decide)
  }
  return sideOf(first, { execute })
}

export async function couponsInTetralog(
  folder: string,
  cleanup: AsyncDisposableStack,
): Promise<Side<CouponStore>> {
  const store = cleanup.use(await open<CouponEvent>(folder, 'connected', cleanup))
  const coupons: CouponStore = {
    async redeem(redemption) {
      const query = [{ tags: { any: tagsOf(redemption) } }]
      const { receipt } = await store.execute(usageFold, query, (usage) =>
        redeem(usage, redemption),
      )
      return receipt !== undefined
    },
    fill: (events) => appendAhead(store, groupsOf(events, batchSize)),
    count: () => store.query().count(),
  }
  return { name: 'Tetralog', kind: 'tetralog', store: coupons }
}

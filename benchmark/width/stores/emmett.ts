// The shop on Emmett's event stores.
import type { EventStore } from '@event-driven-io/emmett'
import type pg from 'pg'
import { peer, type Setting } from '../setting.js'
import { type Cart, cart, decide, retrying, type Shop, type ShopEvent } from '../shop.js'

export const EMMETT = '@event-driven-io/emmett-postgresql'

interface Context {
  readonly connection: { readonly client: pg.PoolClient }
}

interface Message {
  readonly data: unknown
  readonly metadata: { readonly streamName: string }
}

/** The part of the package that is used here. */
export interface Emmett {
  getPostgreSQLEventStore(
    connectionString: string,
    options?: object,
  ): EventStore & {
    readonly schema: { migrate(): Promise<unknown> }
    close(): Promise<void>
  }
  postgreSQLProjection(definition: {
    name: string
    canHandle: string[]
    truncate(context: Context): Promise<unknown>
    handle(events: Message[], context: Context): Promise<void>
  }): unknown
  rebuildPostgreSQLProjections(options: object): { start(): Promise<void>; close(): Promise<void> }
}

const fold = {
  initialState: cart.initial,
  evolve(state: Cart, { data }: { data: unknown }): Cart {
    cart.apply(state, { payload: data })
    return state
  },
}

const messageOf = ({ fact, payload }: Omit<ShopEvent, 'entity'>) => ({
  type: fact,
  data: payload as Record<string, unknown>,
})

export function emmettShop(store: EventStore): Shop {
  return {
    async append(events) {
      for (const [entity, own] of Map.groupBy([events].flat(), (event) => event.entity))
        await store.appendToStream(entity, own.map(messageOf))
    },
    read: async (entity) =>
      (await store.readStream(entity)).events.map(({ data }) => ({ payload: data })),
    command: retrying(
      ({ message }) => /version/i.test(message),
      async (entity) => {
        const { state, currentStreamVersion } = await store.aggregateStream(entity, fold)
        const options = { expectedStreamVersion: currentStreamVersion }
        await store.appendToStream(entity, [messageOf(decide(state))], options)
      },
    ),
  }
}

export async function emmettOnPostgres(setting: Setting, options?: object): Promise<Shop> {
  const store = peer<Emmett>(EMMETT).getPostgreSQLEventStore(setting.address('postgres'), options)
  setting.later(() => store.close())
  await store.schema.migrate()
  return emmettShop(store)
}

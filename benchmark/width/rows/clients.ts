// Client libraries: tetralog/client beside fetch() and a route, and KurrentDB's client beside PostgreSQL's.
import { connect } from 'tetralog/client'
import { formatWhole } from '../../format.js'
import { callersOf, control, type Open, ours, type Row, rival, rowOf, type Side } from '../row.js'
import { concurrent, scaled } from '../scale.js'
import type { Setting } from '../setting.js'
import {
  added,
  decide,
  fill,
  type HasPayload,
  newCart,
  replay,
  type Shop,
  type ShopEvent,
  shopOn,
  shopper,
} from '../shop.js'
import { postgresShop, USE_INDEXES } from '../stores/postgres.js'
import { check, random, rateOf, rateOfCallers, times } from '../timing.js'

function fetching(setting: Setting): Shop {
  async function request(query: string, body?: unknown): Promise<unknown> {
    const post = body === undefined ? {} : { method: 'POST', body: JSON.stringify(body) }
    const response = await fetch(`${setting.address('route')}/events?${query}`, post)
    check(response.ok, true)
    return response.json()
  }
  const read = (entity: string) => request(`entity=${entity}`) as Promise<HasPayload[]>
  return {
    read,
    append: (events) => request('', events),
    async command(entity) {
      const events = await read(entity)
      await request(`version=${events.length}`, { entity, ...decide(replay(events)) })
    },
  }
}

async function openKurrent(setting: Setting) {
  const library = await import('@kurrent/kurrentdb-client')
  const { host } = new URL(setting.address('tetralog'))
  const client = library.KurrentDBClient.connectionString(`kurrentdb://${host}?tls=false`)
  setting.later(() => client.dispose())
  const eventOf = ({ fact, payload }: Omit<ShopEvent, 'entity'>) =>
    library.jsonEvent({ type: fact, data: payload as Record<string, unknown> })
  return { ...library, client, eventOf }
}

async function kurrent(setting: Setting): Promise<Shop> {
  const { client, eventOf, NO_STREAM, StreamNotFoundError } = await openKurrent(setting)
  async function read(entity: string): Promise<HasPayload[]> {
    const events: HasPayload[] = []
    try {
      for await (const { event } of client.readStream(entity)) events.push({ payload: event?.data })
    } catch (error) {
      if (!(error instanceof StreamNotFoundError)) throw error
    }
    return events
  }
  return {
    read,
    async append(events) {
      for (const [entity, own] of Map.groupBy([events].flat(), (event) => event.entity))
        await client.appendToStream(entity, own.map(eventOf))
    },
    async command(entity) {
      const events = await read(entity)
      const streamState = events.length > 0 ? BigInt(events.length - 1) : NO_STREAM
      await client.appendToStream(entity, eventOf(decide(replay(events))), { streamState })
    },
  }
}

const CONNECTED = control(
  'Store.connect()',
  async (setting) => shopOn(await setting.connected()),
  'tetralog',
)

function rowsOf(title: string, pair: readonly Side<Shop>[]): Row[] {
  const sides = [...pair, CONNECTED]
  const append = (callers: number) =>
    rowOf(`${title}, append, ${callersOf(callers)}`, 'events/s', sides, (shop) =>
      rateOfCallers(callers, () => {
        const next = shopper()
        return () => shop.append(added(next(), random(1000)))
      }),
    )
  const batch = (size: number) =>
    rowOf(`${title}, appends of ${formatWhole(size)}`, 'events/s', sides, (shop) =>
      rateOf(() => shop.append(times(size, added.bind(undefined, newCart()))), size),
    )
  const command = (callers: number) =>
    rowOf(`${title}, command, ${callersOf(callers)}`, 'commands/s', sides, (shop) =>
      rateOfCallers(callers, () => {
        const next = shopper()
        return () => shop.command(next())
      }),
    )
  const stream = (streams: number, length: number) =>
    rowOf(
      `${title}, a stream of ${formatWhole(length)}`,
      'events/s',
      sides,
      async (shop, { id }) => {
        await fill(shop, streams * length, (n) => added(`${id}-${n % streams}`, n))
        const read = async () => check((await shop.read(`${id}-${random(streams)}`)).length, length)
        return rateOf(read, length)
      },
    )
  return [
    ...[64, 1].flatMap((callers) => [append(callers), command(callers)]),
    batch(scaled(100)),
    stream(scaled(100), scaled(20)),
    stream(1, scaled(10_000)),
  ]
}

/** Each caller appends to a stream of its own, whose metadata keeps it short. */
function metadataRow(callers: number): Row {
  const appending =
    (hasMetadata: boolean): Open =>
    async (setting) => {
      const { client, eventOf } = await openKurrent(setting)
      const streamOf = (caller: number) => `${setting.id}-${caller}`
      if (hasMetadata)
        for (const stream of times(concurrent(callers), streamOf))
          await client.setStreamMetadata(stream, { maxCount: 10 })
      return rateOfCallers(
        callers,
        (caller) => () => client.appendToStream(streamOf(caller), eventOf(added('', caller))),
      )
    }
  return {
    name: `KurrentDB's client, append to streams with metadata, ${callersOf(callers)}`,
    unit: 'events/s',
    sides: [ours(appending(true), 'tetralog'), control('without', appending(false), 'tetralog')],
  }
}

/** A new group receives a stream from its start, and acknowledges each event. */
function groupRow(count: number): Row {
  const receiving: Open = async (setting) => {
    const { id } = setting
    const { client, eventOf, persistentSubscriptionToStreamSettingsFromDefaults } =
      await openKurrent(setting)
    const append = (events: ShopEvent[]) => client.appendToStream(id, events.map(eventOf))
    await fill({ append }, count, (n) => added(id, n))
    const settings = persistentSubscriptionToStreamSettingsFromDefaults({ startFrom: 'start' })
    return rateOf(async () => {
      await client.createPersistentSubscriptionToStream(id, 'group', settings)
      const group = client.subscribeToPersistentSubscriptionToStream(id, 'group', {
        bufferSize: 100,
      })
      let left = count
      for await (const event of group) {
        await group.ack(event)
        if (--left === 0) await group.unsubscribe()
      }
      await client.deletePersistentSubscriptionToStream(id, 'group')
    }, count)
  }
  return {
    name: `KurrentDB's client, a persistent subscription to ${formatWhole(count)} events`,
    unit: 'events/s',
    sides: [ours(receiving, 'tetralog')],
  }
}

export const clientRows = (): Row[] => [
  ...rowsOf('tetralog/client', [
    ours((setting) => shopOn(connect(setting.address('tetralog'))), 'tetralog'),
    rival('fetch() and a route', fetching, 'route'),
  ]),
  ...rowsOf("KurrentDB's client", [
    ours(kurrent, 'tetralog'),
    rival('PostgreSQL', (setting) => postgresShop(setting.pool(16, USE_INDEXES)), 'postgres'),
  ]),
  metadataRow(64),
  groupRow(scaled(2000)),
]

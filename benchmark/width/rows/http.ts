// The HTTP API and its server-sent events, beside a route that a user would write.
import { formatWhole } from '../../format.js'
import type { Unit } from '../../measurement.js'
import { eventStream, httpConnection, type Request } from '../http-client.js'
import { callersOf, control, ours, type Round, type Row, rival, rowOf } from '../row.js'
import { concurrent, scaled } from '../scale.js'
import { added, fill, itemOf, newCart, shopper } from '../shop.js'
import { Countdown, check, latencyOf, random, rateOfCallers, times } from '../timing.js'

/** Makes the round from a function that returns the connection of each caller. `id` is free for names of entities. */
type Work = (connectionOf: (caller: number) => Request, id: string) => Round | Promise<Round>

const SERVERS = [
  ours((setting) => new URL(setting.address('tetralog')), 'tetralog'),
  rival('a route', (setting) => new URL(setting.address('route')), 'route'),
  control('a route on Tetralog', (setting) => new URL(setting.address('embedding')), 'embedding'),
]

function requestRow(name: string, unit: Unit, callers: number, work: Work): Row {
  return rowOf(`HTTP, ${name}, ${callersOf(callers)}`, unit, SERVERS, async (url, setting) => {
    const all = await Promise.all(times(concurrent(callers), () => httpConnection(setting, url)))
    return work((caller) => all[caller] as Request, setting.id)
  })
}

const appendRow = (callers: number): Row =>
  requestRow('append', 'events/s', callers, (connectionOf) =>
    rateOfCallers(callers, (caller) => {
      const [request, next] = [connectionOf(caller), shopper()]
      return () => request('/events', added(next(), random(1000)))
    }),
  )

const batchRow = (size: number): Row =>
  requestRow(`appends of ${formatWhole(size)}`, 'events/s', 1, (connectionOf) => {
    const append = () => connectionOf(0)('/events', times(size, added.bind(null, newCart())))
    return rateOfCallers(1, () => append, size)
  })

function streamRow(streams: number, length: number, callers: number): Row {
  const name = `a stream of ${formatWhole(length)}`
  return requestRow(name, 'events/s', callers, async (connectionOf, id) => {
    const server = { append: (events: unknown) => connectionOf(0)('/events', events) }
    await fill(server, streams * length, (n) => added(`${id}-${n % streams}`, n))
    const leastBytes = length * (JSON.stringify(itemOf(0)).length + 50)
    async function read(caller: number): Promise<void> {
      const bytes = await connectionOf(caller)(`/events?entity=${id}-${random(streams)}`)
      check(bytes > leastBytes, true)
    }
    return rateOfCallers(callers, (caller) => () => read(caller), length)
  })
}

function sentEventsRow(readers: number): Row {
  const count = concurrent(readers)
  const name = `server-sent events, ${formatWhole(readers)} reading`
  return rowOf(name, 'ms', SERVERS, async (url, setting) => {
    const request = await httpConnection(setting, url)
    const arrivals = new Countdown()
    const path = `/events?entity=${setting.id}&after=now`
    for (let nth = 0; nth < count; nth++)
      await eventStream(setting, url, path, (text) => text.includes('"added"') && arrivals.tick())
    return latencyOf(() =>
      Promise.all([arrivals.expect(count), request('/events', added(setting.id, 0))]),
    )
  })
}

export const httpRows = (): Row[] => [
  ...[64, 1].map(appendRow),
  batchRow(scaled(100)),
  ...[64, 1].map((callers) => streamRow(100, scaled(20), callers)),
  streamRow(1, scaled(10_000), 1),
  ...[1, 100, 1000].map(sentEventsRow),
]

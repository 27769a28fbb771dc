// The entry 'tetralog/client': a store on a server, for every runtime that has fetch(). It loads no addon and nothing of Node.js.
/// <reference lib="esnext.disposable" preserve="true" />
import { invalidArgument } from '../base/coded-error.js'
import { integer, readFields } from '../base/validate/options.js'
import { wellFormed } from '../base/validate/text.js'
import type { AnyEvents, EventType, OneOrMore, RecordedEvent } from '../types/index.js'
import { Commands } from './commands.js'
import { consumersOf } from './consumers.js'
import { encodeMatch, filtersOf, listOf } from './encode.js'
import { batchesOf, ClientQuery, ClientReading, READ_KEYS, windowOf } from './reads.js'
import { ClientSubscription } from './subscription.js'
import { type Token, Transport } from './transport.js'
import type { Client, ClientOptions } from './types.js'

export { type ErrorCode, type ErrorDetails, TetralogError } from '../base/coded-error.js'
export type {
  AppendCondition,
  AppendOptions,
  Checkpoint,
  ConsumerInfo,
  Decision,
  EventJson,
  EventsOf,
  EventType,
  Executed,
  ExecutedOver,
  ExecuteOptions,
  Filter,
  Fold,
  Lease,
  Loaded,
  LoadedOver,
  LoadOptions,
  NewEvent,
  PullOptions,
  Query,
  QueryOptions,
  Reading,
  ReadOptions,
  Receipt,
  ReceiveOptions,
  RecordedEvent,
  Settlement,
  SubscribeOptions,
  Subscription,
  WithPersonal,
} from '../types/index.js'
export type { Client, ClientOptions }

/**
 * Returns a client of a server. It sends nothing before its first call, and needs no closing.
 *
 * @param url The server's address, or those of some cluster nodes. In a page, it may be relative.
 * @param options The access token, and the timeout.
 */
export function connect<Events extends EventType = AnyEvents>(
  url: OneOrMore<string | URL>,
  options: ClientOptions = {},
): Client<Events> {
  const { token, timeoutMs = 30_000 } = readFields(options, 'options', ['token', 'timeoutMs'])
  const urls = listOf(url).map(addressOf)
  if (urls.length === 0) throw invalidArgument('url', 'must have an address')
  const transport = new Transport(
    urls,
    token as Token,
    integer(timeoutMs, 'options.timeoutMs', 1, 2 ** 30),
  )
  const commands = new Commands(transport)
  const client = {
    append: commands.append.bind(commands),
    load: commands.load.bind(commands),
    execute: commands.execute.bind(commands),
    stream: (entity: unknown, window?: unknown) =>
      new ClientReading(transport, { entity: checkName(entity) }, windowOf(window, READ_KEYS)),
    query: (filter: unknown = {}, window?: unknown) =>
      new ClientQuery(
        transport,
        filtersOf(filter, 'filter'),
        windowOf(window, [...READ_KEYS, 'orderBy']),
      ),
    subscribe: (match: unknown = {}, start?: unknown) =>
      new ClientSubscription(
        transport,
        encodeMatch(match, 'filter'),
        windowOf(start, ['from', 'after', 'signal']),
      ),
    async latest(given: unknown) {
      const entities = listOf(given).map(checkName)
      const found = new Map<string, RecordedEvent>()
      // After a cut, it asks only for the rest.
      const body = () => ({ entities: entities.filter((entity) => !found.has(entity)) })
      for await (const events of batchesOf(transport, { path: '/queries/latest', body }))
        for (const event of events) found.set(event.entity, event)
      return Array.isArray(given)
        ? entities.map((entity) => found.get(entity))
        : found.get(given as string)
    },
    consumers: consumersOf(transport),
  }
  return client as unknown as Client<Events>
}

const checkName = (entity: unknown): string => wellFormed(entity, 'entity')

function addressOf(given: string | URL): string {
  try {
    const url = new URL(given, Object(globalThis).location?.href)
    const isPlain = /^https?:$/.test(url.protocol) && !(url.username || url.password || url.search)
    if (isPlain && given != null) return url.origin + url.pathname.replace(/\/$/, '')
  } catch {
    // The same error as for other mistakes follows. It does not quote the address, which may have a password.
  }
  throw invalidArgument(
    'url',
    "must be an address like 'https://events.example.org', without a password or a query",
  )
}

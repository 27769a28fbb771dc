// The entry 'tetralog/client': access to a server from any runtime that has `fetch()`, such as a browser.
//
// It has to behave like a `Store` without the addon or Node.js, in a bundle of at most 18,000 bytes gzipped. So it
// leaves validation and most rules to the server. Messages count towards that size, but comments do not.
// docs/internals/client.md explains the design.
/// <reference lib="esnext.disposable" preserve="true" />
import { invalidArgument } from '../core/errors/coded-error.js'
import { integer, readFields } from '../core/validate/options.js'
import { wellFormed } from '../core/validate/text.js'
import type { AnyEvents, EventType, OneOrMore } from '../types/index.js'
import { Commands } from './commands.js'
import { consumersOf } from './consumers.js'
import { encodeMatch, filtersOf, listOf } from './encode.js'
import { latestOf } from './latest.js'
import { ClientQuery, ClientReading, READ_KEYS, windowOf } from './reads.js'
import { ClientSubscription } from './subscription.js'
import type { Token } from './tokens.js'
import { HttpTransport } from './transport.js'
import type { Client, ClientOptions, DecryptOption } from './types.js'

export { type ErrorCode, type ErrorDetails, TetralogError } from '../core/errors/coded-error.js'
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
  ExecutedJointly,
  ExecutedOver,
  ExecuteOptions,
  Filter,
  Fold,
  Lease,
  Loaded,
  LoadedOver,
  LoadOptions,
  NewEvent,
  Parked,
  ParkedOptions,
  PullOptions,
  Query,
  QueryOptions,
  RateLimit,
  Reading,
  ReadOptions,
  Receipt,
  ReceiveOptions,
  RecordedEvent,
  Settlement,
  SubscribeOptions,
  Subscription,
  Unparked,
  WithPersonal,
} from '../types/index.js'
export type { Client, ClientOptions, DecryptOption }

/**
 * Creates a client for a Tetralog server. It needs only `fetch()`, so it also works in browsers and serverless
 * functions. Wherever the addon can be loaded, prefer `Store.connect()`, which is faster and has all methods.
 *
 * The client sends nothing before its first call, and does not need to be closed. A serverless function can therefore
 * create it once, outside its handler.
 *
 * @typeParam Events The union of the store's event types.
 * @param url The server's address, or the addresses of several cluster nodes. In a web page, it may be relative. It
 *   must not contain a user name, a password or a query string. Redirects are not followed.
 * @param options The access token and the timeout.
 * @throws {TetralogError} ERR_INVALID_ARGUMENT if an address or an option is invalid.
 *
 * @example
 * ```ts
 * import { connect } from 'tetralog/client'
 *
 * const { url, token } = await store.serve({ port: 0 }) // stands in for `npx tetralog serve`
 *
 * const client = connect(url, { token })
 * await client.append({ entity: 'order:1', fact: 'placed', payload: { total: 30 } })
 * console.log((await client.latest('order:1'))?.fact) // placed
 * ```
 */
export function connect<Events extends EventType = AnyEvents>(
  url: OneOrMore<string | URL>,
  options: ClientOptions = {},
): Client<Events, DecryptOption> {
  const { token, timeoutMs = 30_000 } = readFields(options, 'options', ['token', 'timeoutMs'])
  const urls = listOf(url).map(addressOf)
  if (urls.length === 0) throw invalidArgument('url', 'must have an address')
  const transport = new HttpTransport(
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
        windowOf(start, ['from', 'after', 'partial', 'signal', 'decrypt']),
      ),
    async latest(given: unknown) {
      const events = await latestOf(transport, listOf(given).map(checkName))
      return Array.isArray(given) ? events : events[0]
    },
    consumers: consumersOf(transport),
  }
  return client as unknown as Client<Events, DecryptOption>
}

const checkName = (entity: unknown): string => wellFormed(entity, 'entity')

function addressOf(given: string | URL): string {
  try {
    const url = new URL(given, Object(globalThis).location?.href)
    const isPlain = /^https?:$/.test(url.protocol) && !(url.username || url.password || url.search)
    if (isPlain && given != null) return url.origin + url.pathname.replace(/\/$/, '')
  } catch {
    // Fall through to the error below. It does not quote the address, which may contain a password.
  }
  throw invalidArgument(
    'url',
    "must be an address like 'https://events.example.org', without a password or a query",
  )
}

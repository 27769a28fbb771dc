// The entry 'tetralog/nats': a journal in a stream of NATS JetStream. The number of an item is its sequence in the stream.
import { createConnection } from 'node:net'
import { type JetStreamManager, jetstreamManager, type StreamInfo } from '@nats-io/jetstream'
import { type ConnectionOptions, connect, type NatsConnection } from '@nats-io/transport-node'
import { readFields } from '../arguments/options.js'
import { invalidArgument } from '../engine/errors.js'
import { pause, stringifyJson } from '../platform.js'
import type { Journal, JournalItem } from '../types/cluster.js'
import {
  addressOf,
  checked,
  clientOptions,
  ESCAPING,
  journalName,
  plainObject,
} from './arguments.js'
import {
  type Connection,
  Gone,
  hashOf,
  ITEM_MAX_BYTES,
  journalOver,
  type Opening,
  READ_MAX_BYTES,
  reasonOf,
} from './journal.js'
import { SILENCE_MS } from './line.js'

export interface NatsJournalSettings {
  /** All servers, as in `nats://user:password@host:4222` or `nats://token@host`. With `tls://`, TLS is required. */
  readonly servers: string | readonly string[]
  /** Tells the stores in one account apart: 1 to 64 letters from a to z, digits, `-` or `_`. */
  readonly name: string
  /** Is passed to `connect()` of `@nats-io/transport-node`, as in `{ tls: { caFile } }` or `{ authenticator }`. What a URL says comes first. */
  readonly options?: object | undefined
}

/** Codes of JetStream's errors. */
const NO_MESSAGE = 10037
const NAME_IN_USE = 10058
const NO_STREAM = 10059
const WRONG_SEQUENCE = [10071, 10164]
const NO_CLUSTER = 10074

/** An item with its headers. */
const MESSAGE_MAX_BYTES = ITEM_MAX_BYTES + 1024
const READ_MAX_ITEMS = 1024
/** How long a server may take before the next one is tried beside it. */
const HEAD_START_MS = 250
/** The time of one request. It is long, because a silent server is noticed earlier, and a slow one may go on. */
const REQUEST_MS = 4 * SILENCE_MS

const codeOf = (error: unknown) => (error as { code?: number }).code ?? 0
const namesOf = (name: string) => ({
  stream: `tetralog-${name}`,
  subject: `tetralog.${name}.items`,
  hint: `tetralog.${name}.put`,
})

interface Server {
  readonly host: string
  readonly options: ConnectionOptions
}

/**
 * Resolves when a server has sent its greeting. The client cannot end a connection that still waits for one: with a frozen
 * server each attempt would leave a socket, and the process could not exit.
 */
function greeting({ host, options }: Server, signal: AbortSignal): Promise<unknown> {
  if (options.tls?.handshakeFirst) return Promise.resolve()
  const { hostname, port } = new URL(`nats://${host}`)
  const socket = createConnection(Number(port || 4222), hostname.replace(/[[\]]/g, ''))
  signal.addEventListener('abort', () => socket.destroy())
  return new Promise((resolve, reject) => {
    socket.on('data', resolve).on('error', reject)
    socket.on('close', () => reject(new Error('the connection has ended without a greeting')))
  }).finally(() => socket.destroy())
}

/** Gives a connection to the first server that answers. */
async function dial(
  servers: readonly Server[],
  signal: AbortSignal,
): Promise<[Server, NatsConnection]> {
  let isDone = false
  const attempts: Promise<[Server, NatsConnection]>[] = []
  for (const server of servers) {
    if (isDone || signal.aborted) break
    const attempt = greeting(server, signal)
      .then(() => connect(server.options))
      .then(
        (client): [Server, NatsConnection] => {
          if (isDone || signal.aborted) {
            void client.close()
            throw new Error('it is not needed')
          }
          isDone = true
          signal.addEventListener('abort', () => void client.close())
          return [server, client]
        },
        (error) => Promise.reject(new Error(`${server.host}: ${reasonOf(error)}`)),
      )
    attempts.push(attempt)
    await Promise.race([Promise.any(attempts).catch(() => {}), pause(HEAD_START_MS)])
  }
  return Promise.any(attempts).catch(({ errors }: AggregateError) => {
    throw new Error(errors.map(reasonOf).join('; '))
  })
}

/** A cluster with fewer than three servers up gets no stream: one with fewer replicas would keep them for good. */
async function makeStream({ streams }: JetStreamManager, name: string): Promise<StreamInfo> {
  const { stream, subject } = namesOf(name)
  try {
    return await streams.info(stream)
  } catch (error) {
    if (codeOf(error) !== NO_STREAM) throw error
  }
  const add = (num_replicas: number) =>
    streams.add({
      name: stream,
      subjects: [subject],
      num_replicas,
      storage: 'file',
      discard: 'new',
      max_msg_size: MESSAGE_MAX_BYTES,
      deny_delete: true,
    })
  try {
    return await add(3).catch((error) =>
      codeOf(error) === NO_CLUSTER ? add(1) : Promise.reject(error),
    )
  } catch (error) {
    if (codeOf(error) === NAME_IN_USE) return streams.info(stream)
    throw new Error(
      `the stream ${stream} is missing, and could not be made (a cluster needs three servers for it): ${reasonOf(error)}`,
    )
  }
}

/** Gives what is unsafe, as far as a client can see it. No server tells its sync_interval. */
function problemsOf({ info: server }: NatsConnection, { config, state }: StreamInfo): string[] {
  const isOld = /^2\.\d\./.test(server?.version ?? '')
  const hasLimit = [config.max_msgs, config.max_bytes].some((limit) => limit > 0)
  const checks: [boolean, string][] = [
    [config.max_age > 0, 'loses items by their age: take max_age from its stream'],
    [
      (hasLimit && config.discard !== 'new') || config.max_msgs_per_subject > 0,
      'loses items at a limit: take max_msgs, max_bytes and max_msgs_per_subject from its stream',
    ],
    [
      config.retention !== 'limits',
      "loses items that no consumer waits for: its stream needs the retention 'limits'",
    ],
    [config.storage !== 'file', "loses items in a restart: its stream needs the storage 'file'"],
    [
      config.persist_mode === 'async',
      "loses items in a crash: its stream must not have the persist_mode 'async'",
    ],
    [
      Boolean(server?.cluster) && config.num_replicas < 3,
      'does not outlast the loss of a server: give its stream 3 replicas',
    ],
    [
      isOld && config.num_replicas > 1,
      'can lose items or stall when a server fails while nodes put at once: do not use a cluster of NATS 2.9 or older',
    ],
    [isOld, 'can lose items in a power cut: use NATS 2.15 or newer, with sync_interval: always'],
    [
      [server?.max_payload ?? 0, config.max_msg_size].some(
        (max) => max > 0 && max < MESSAGE_MAX_BYTES,
      ),
      'cannot take large items: max_payload of the server and max_msg_size of the stream must allow 1 MB',
    ],
    [
      state.messages === 0 && state.last_seq > 0,
      'was emptied, and takes no items: delete its stream to begin a new one',
    ],
  ]
  return checks.filter(([isSo]) => isSo).map(([, problem]) => problem)
}

interface Got {
  readonly message?: { readonly seq: number; readonly data?: string }
  readonly error?: { readonly err_code: number; readonly description: string }
}

async function connectionOf(
  client: NatsConnection,
  name: string,
  { session, wake, warn }: Opening,
): Promise<Connection> {
  const { stream, subject, hint } = namesOf(name)
  // Hints do not count: they may come although the stream does not answer.
  let answers = 0
  session.received = () => (wake === undefined ? client.stats().inBytes : answers)
  void client
    .closed()
    .then((error) => session.end(error ?? new Error('the server has ended the connection')))
  const manager = await jetstreamManager(client, { checkAPI: false, timeout: REQUEST_MS })
  const publisher = manager.jetstream()
  problemsOf(client, await makeStream(manager, name)).forEach(warn)
  answers++
  if (wake !== undefined) client.subscribe(hint, { callback: () => wake() })

  /** Asks the leader: a direct get may be answered by a replica that lags. The client's own call decodes byte by byte. */
  async function get(request: object): Promise<JournalItem | undefined> {
    const answer = await client.request(
      `$JS.API.STREAM.MSG.GET.${stream}`,
      stringifyJson(request),
      { timeout: REQUEST_MS },
    )
    const { message, error } = answer.json<Got>()
    if (message) return { n: message.seq, item: Buffer.from(message.data ?? '', 'base64') }
    if (error?.err_code === NO_MESSAGE) return undefined
    throw Object.assign(new Error(error?.description), { code: error?.err_code })
  }

  async function state(): Promise<StreamInfo['state']> {
    const { config, cluster, state } = await manager.streams.info(stream)
    // A replica answers for a stream that has no leader, with what it happens to have.
    if (config.num_replicas > 1 && !cluster?.leader) throw new Error('the stream has no leader')
    return state
  }

  async function put(n: number, item: Uint8Array, hashBefore: Uint8Array): Promise<boolean> {
    // The item before is read each time: the stream may have lost the one that was put here, and got another.
    if (n === 1) {
      if (hashBefore.length > 0 || (await state()).last_seq > 0) return false
    } else {
      const before = await get({ seq: n - 1 })
      if (before === undefined || !hashOf(before.item).equals(hashBefore)) return false
    }
    // Older servers take an expected sequence of 0 for none, except that of a subject.
    const expect = { lastSequence: n - 1, ...(n === 1 && { lastSubjectSequence: 0 }) }
    try {
      const { seq } = await publisher.publish(subject, item, { expect, timeout: REQUEST_MS })
      if (seq !== n) throw new Error(`the stream has stored item ${n} as ${seq}`)
    } catch (error) {
      if (WRONG_SEQUENCE.includes(codeOf(error))) return false
      throw error
    }
    client.publish(hint)
    return true
  }

  /** Asks for several items at once, and for no more than would fit if all were of the largest size. */
  async function read(after: number): Promise<JournalItem[]> {
    const items: JournalItem[] = []
    let room = READ_MAX_BYTES
    let next = after + 1
    for (let count = 2; count > 0 && items.length < READ_MAX_ITEMS; ) {
      const asked = Array.from({ length: count }, (_, index) =>
        get({ seq: next + index, ...(items.length + index === 0 && { next_by_subj: subject }) }),
      )
      for (const got of await Promise.all(asked)) {
        if (got === undefined || got.item.length > room) return items
        items.push(got)
        room -= got.item.length
        const isAfterPruned = got.n !== next
        next = got.n + 1
        if (isAfterPruned) break
      }
      count = Math.min(4 * count, Math.floor(room / ITEM_MAX_BYTES))
    }
    return items
  }

  async function last(): Promise<number> {
    // A stream that was emptied keeps its sequence.
    const { messages, last_seq } = await state()
    return messages === 0 ? 0 : last_seq
  }

  async function prune(below: number): Promise<boolean> {
    const seq = Math.min(below, await last())
    // A purge up to 0 or 1 is one of everything.
    if (seq > 1) await manager.streams.purge(stream, { seq })
    return false
  }

  /** Any failure ends the connection, because its server may be cut off from the others. */
  const ending =
    <A extends unknown[], T>(call: (...args: A) => Promise<T>) =>
    (...args: A) =>
      call(...args).catch((error) => {
        session.end(codeOf(error) === NO_STREAM ? new Gone(reasonOf(error)) : error)
        throw error
      })
  return { put: ending(put), read: ending(read), last: ending(last), prune: ending(prune) }
}

function serversOf(value: unknown, options: object): Server[] {
  const wrong = () =>
    invalidArgument(
      'settings.servers',
      `must be a URL such as 'nats://user:password@host:4222', or an array of them; ${ESCAPING}`,
    )
  const texts: unknown[] = Array.isArray(value)
    ? [...value]
    : typeof value === 'string'
      ? value.split(/,(?=\s*\w+:\/\/)/)
      : []
  if (texts.length === 0) throw wrong()
  return texts.flatMap((text) => {
    const address =
      typeof text === 'string'
        ? addressOf(text.includes('://') ? text : `nats://${text}`)
        : undefined
    if (!address?.hosts[0] || !/^(nats|tls)$/.test(address.scheme) || !/^\/?$/.test(address.rest))
      throw wrong()
    // The client takes neither credentials nor the wish for TLS from a URL.
    const [user, ...others] = address.credentials.split(':')
    let login: object
    try {
      const [first, pass] = [user ?? '', others.join(':')].map(decodeURIComponent)
      login = others.length > 0 ? { user: first, pass } : first ? { token: first } : {}
    } catch {
      throw wrong()
    }
    const tls = address.scheme === 'tls' && { tls: (options as ConnectionOptions).tls || {} }
    const common = {
      name: 'tetralog',
      timeout: SILENCE_MS,
      noAsyncTraces: true,
      ...options,
      ...login,
      ...tls,
      reconnect: false,
      waitOnFirstConnect: false,
    }
    return address.hosts.map((host) => ({ host, options: { ...common, servers: host } }))
  })
}

/**
 * Gives a journal in the stream `tetralog-NAME`, which is made if it is missing. It needs the packages `@nats-io/transport-node`
 * and `@nats-io/jetstream`. It connects when it is first used, with up to three connections, and keeps the process alive until
 * it is closed.
 */
export function natsJournal(settings: NatsJournalSettings): Journal {
  const { name, servers } = checked(() => {
    const fields = readFields(plainObject(settings, 'settings'), 'settings', [
      'servers',
      'name',
      'options',
    ])
    const options = clientOptions(fields.options, ['servers', 'port'], 'servers')
    return { servers: serversOf(fields.servers, options), name: journalName(fields.name) }
  })
  const label = `'${name}' at nats://${servers.map(({ host }) => host).join(',')}`
  let order = servers
  return journalOver(label, async (opening) => {
    const { signal } = opening.session
    const [server, client] = await dial(order, signal)
    signal.throwIfAborted()
    // A server with which a connection has ended is tried last.
    signal.addEventListener('abort', () => {
      order = [...order.filter((other) => other !== server), server]
    })
    return connectionOf(client, name, opening)
  })
}

// The entry 'tetralog/nats': a journal in a stream of NATS JetStream. The number of an item is its sequence in the stream.
import { createConnection, type Socket } from 'node:net'
import { type JetStreamManager, jetstreamManager, type StreamInfo } from '@nats-io/jetstream'
import {
  type ConnectionOptions,
  connect,
  type NatsConnection,
  type TlsOptions,
} from '@nats-io/transport-node'
import { invalidArgument } from '../base/errors.js'
import { pause, stringifyJson } from '../base/platform.js'
import { refuseExtraArguments } from '../base/validate/arity.js'
import { readFields } from '../base/validate/options.js'
import type { Journal, JournalItem } from '../types/cluster.js'
import { addressOf, clientOptions, ESCAPING, journalName, plainObject } from './arguments.js'
import {
  type ConnectContext,
  type Connection,
  hashOf,
  ITEM_MAX_BYTES,
  JournalGoneError,
  journalOver,
  READ_MAX_BYTES,
  reasonOf,
} from './journal.js'

export interface NatsJournalSettings {
  /** The server URLs, such as `nats://user:password@host:4222` or `nats://token@host`. With `tls://`, TLS is required. */
  readonly servers: string | readonly string[]
  /** Identifies the store within the account: 1 to 64 characters from a to z, digits, `-` or `_`. */
  readonly name: string
  /**
   * Passed to `connect()` of `@nats-io/transport-node`, such as `{ tls: { caFile } }` or `{ authenticator }`. Settings in a URL
   * take precedence.
   */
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
/**
 * The largest item that nodes put. It is read in base64, which has to fit the default max_payload at a leaf node or gateway,
 * and to pass a line of 100 kB/s within the server's write_deadline of 10 seconds.
 */
const PUT_MAX_BYTES = 500_000
const READ_MAX_ITEMS = 1024
/** How long a server may take before the next one is tried beside it. */
const HEAD_START_MS = 250
/** Ends a handshake that hangs after the greeting, which cannot be aborted. */
const CONNECT_MS = 20_000
/** The client demands a timeout for each request. The liveness rule ends requests, so it is never reached. */
const NEVER_MS = 2 ** 31 - 1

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

const hostnameOf = (host: string) => new URL(`nats://${host}`).hostname.replace(/[[\]]/g, '')

/** The client names no host for an IP address, so Node.js would check the certificate against `localhost`. */
function optionsOf({ host, options }: Server, offersTls: boolean): ConnectionOptions {
  if (!options.tls && !(offersTls && options.tls !== null)) return options
  return { ...options, tls: { host: hostnameOf(host), ...options.tls } as TlsOptions }
}

/**
 * Resolves with whether a server's greeting offers TLS. The client cannot end a connection that still waits for one: with a frozen
 * server each attempt would leave a socket, and the process could not exit.
 */
function handshakeRequest({ host, options }: Server, signal: AbortSignal): Promise<boolean> {
  if (options.tls?.handshakeFirst) return Promise.resolve(true)
  const socket = createConnection(Number(new URL(`nats://${host}`).port || 4222), hostnameOf(host))
  signal.addEventListener('abort', () => socket.destroy())
  let text = ''
  return new Promise<boolean>((resolve, reject) => {
    socket.on('error', reject).on('data', (bytes) => {
      text += bytes
      if (text.includes('\n') || !'INFO'.startsWith(text.slice(0, 4)))
        resolve(/"tls_(required|available)": *true/.test(text))
    })
    socket.on('close', () => reject(new Error('the connection has ended before the handshake')))
  }).finally(() => socket.destroy())
}

/** Returns a connection to the first server that answers. */
async function dial(
  servers: readonly Server[],
  signal: AbortSignal,
): Promise<[Server, NatsConnection]> {
  let isDone = false
  const attempts: Promise<[Server, NatsConnection]>[] = []
  for (const server of servers) {
    if (isDone || signal.aborted) break
    const attempt = handshakeRequest(server, signal)
      .then((offersTls) => connect(optionsOf(server, offersTls)))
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

/** Returns what is unsafe, as far as a client can see it. No server reports its sync_interval. */
function problemsOf({ info: server }: NatsConnection, { config, state }: StreamInfo): string[] {
  const isOld = /^2\.\d\./.test(server?.version ?? '')
  const hasLimit = [config.max_msgs, config.max_bytes].some((limit) => limit > 0)
  const checks: [boolean, string][] = [
    [config.max_age > 0, 'loses entries by their age: remove max_age from its stream'],
    [
      (hasLimit && config.discard !== 'new') || config.max_msgs_per_subject > 0,
      'loses entries at a limit: remove max_msgs, max_bytes and max_msgs_per_subject from its stream',
    ],
    [
      config.retention !== 'limits',
      "loses entries that no consumer waits for: its stream needs the retention 'limits'",
    ],
    [config.storage !== 'file', "loses entries in a restart: its stream needs the storage 'file'"],
    [
      config.persist_mode === 'async',
      "loses entries in a crash: its stream must not have the persist_mode 'async'",
    ],
    [
      Boolean(server?.cluster) && config.num_replicas < 3,
      'does not survive the loss of a server: give its stream 3 replicas',
    ],
    [
      config.deny_purge && config.num_replicas > 1,
      'cannot be pruned, and sync() may miss entries at a leader that is cut off: its stream must not have deny_purge',
    ],
    [
      isOld && config.num_replicas > 1,
      'can lose entries or stall when a server fails while nodes write concurrently: do not use a cluster of NATS 2.9 or older',
    ],
    [isOld, 'can lose entries in a power cut: use NATS 2.15 or newer, with sync_interval: always'],
    [
      [server?.max_payload ?? 0, config.max_msg_size].some(
        (max) => max > 0 && max < MESSAGE_MAX_BYTES,
      ),
      'cannot take large entries: max_payload of the server and max_msg_size of the stream must allow 1 MB',
    ],
    [
      state.messages === 0 && state.last_seq > 0,
      'was emptied, and takes no entries: delete its stream to begin a new one',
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
  { session, wake, warn }: ConnectContext,
): Promise<Connection> {
  const { stream, subject, hint } = namesOf(name)
  // The client's own figures count complete messages only, so they do not advance during a large one.
  const socket = (client as { protocol?: { transport?: { socket?: Socket } } }).protocol?.transport
    ?.socket
  // Hints do not count: they may come although the stream does not answer.
  session.traffic = () => ({
    received: wake === undefined ? (socket?.bytesRead ?? client.stats().inBytes) : 0,
    sent: client.stats().outBytes,
  })
  void client
    .closed()
    .then((error) => session.end(error ?? new Error('the server has ended the connection')))
  const manager = await jetstreamManager(client, { checkAPI: false, timeout: NEVER_MS })
  const publisher = manager.jetstream()
  let info = await makeStream(manager, name)
  problemsOf(client, info).forEach(warn)
  if (wake !== undefined) client.subscribe(hint, { callback: () => wake() })

  /** Asks the leader: a direct get may be answered by a replica that lags. The client's own call decodes byte by byte. */
  async function get(request: object): Promise<JournalItem | undefined> {
    const answer = await client.request(
      `$JS.API.STREAM.MSG.GET.${stream}`,
      stringifyJson(request),
      { timeout: NEVER_MS },
    )
    const { message, error } = answer.json<Got>()
    if (message) return { n: message.seq, item: Buffer.from(message.data ?? '', 'base64') }
    if (error?.err_code === NO_MESSAGE) return undefined
    throw Object.assign(new Error(error?.description), { code: error?.err_code })
  }

  async function state(): Promise<StreamInfo['state']> {
    info = await manager.streams.info(stream)
    const { config, cluster, state } = info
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
      const { seq } = await publisher.publish(subject, item, { expect, timeout: NEVER_MS })
      if (seq !== n) throw new Error(`the stream has stored entry ${n} as ${seq}`)
    } catch (error) {
      if (WRONG_SEQUENCE.includes(codeOf(error))) return false
      throw error
    }
    client.publish(hint)
    return true
  }

  /** The size of the largest item of the last batch, by which the next ones are estimated. */
  let largest = 1

  /** Asks for several items at once: as many as fit `maxBytes` by the estimate, and 16 MiB whatever their size. */
  async function read(after: number, maxBytes: number): Promise<JournalItem[]> {
    const items: JournalItem[] = []
    let [total, next] = [0, after + 1]
    const fitting = () =>
      Math.floor(Math.min((maxBytes - total) / largest, (READ_MAX_BYTES - total) / ITEM_MAX_BYTES))
    for (let count = fitting() > 1 ? 2 : 1; count > 0 && items.length < READ_MAX_ITEMS; ) {
      const asked = Array.from({ length: count }, (_, index) =>
        get({ seq: next + index, ...(items.length + index === 0 && { next_by_subj: subject }) }),
      )
      const batch = await Promise.all(asked)
      if (batch[0] !== undefined) largest = Math.max(...batch.map((got) => got?.item.length || 1))
      for (const got of batch) {
        if (got === undefined || total + got.item.length > READ_MAX_BYTES) return items
        items.push(got)
        total += got.item.length
        const isAfterPruned = got.n !== next
        next = got.n + 1
        if (isAfterPruned) break
      }
      count = Math.min(4 * count, fitting())
    }
    return items
  }

  /**
   * A leader that is cut off answers queries for up to 20 seconds. Only a write proves that it still leads, and a purge that
   * keeps everything is one that changes nothing.
   */
  async function last(): Promise<number> {
    if (info.config.num_replicas > 1 && !info.config.deny_purge)
      await manager.streams.purge(stream, { keep: Number.MAX_SAFE_INTEGER })
    return peek()
  }

  async function peek(): Promise<number> {
    // A stream that was emptied keeps its sequence.
    const { messages, last_seq } = await state()
    return messages === 0 ? 0 : last_seq
  }

  async function prune(below: number): Promise<boolean> {
    const seq = Math.min(below, await peek())
    // A purge up to 0 or 1 is one of everything.
    if (seq > 1) await manager.streams.purge(stream, { seq })
    return false
  }

  /** Any failure ends the connection, because its server may be cut off from the others. */
  const ending =
    <A extends unknown[], T>(call: (...args: A) => Promise<T>) =>
    (...args: A) =>
      call(...args).catch((error) => {
        session.end(codeOf(error) === NO_STREAM ? new JournalGoneError(reasonOf(error)) : error)
        throw error
      })
  return {
    canListen: true,
    put: ending(async (n, item, hashBefore) => ({
      isStored: await put(n, item, hashBefore),
      owesHint: false,
    })),
    read: ending(read),
    last: ending(last),
    peek: ending(peek),
    prune: ending(prune),
  }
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
      timeout: CONNECT_MS,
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
 * Returns a journal (replication log) in the stream `tetralog-NAME`, which is created if it is missing. Requires the packages
 * `@nats-io/transport-node` and `@nats-io/jetstream`. It opens up to three connections on first use, and keeps the process
 * alive until it is closed.
 */
export function natsJournal(settings: NatsJournalSettings): Journal
export function natsJournal(...args: [NatsJournalSettings]): Journal {
  refuseExtraArguments('natsJournal', args, 1)
  const [settings] = args
  const { name, servers, connectMs } = readSettings(settings)
  const label = `'${name}' at nats://${servers.map(({ host }) => host).join(',')}`
  let order = servers
  const open = async (opening: ConnectContext) => {
    const { signal } = opening.session
    const [server, client] = await dial(order, signal)
    signal.throwIfAborted()
    const others = () => order.filter((other) => other !== server)
    // A server is tried last while it has not answered for the stream, and after a connection with it has ended.
    const demote = () => {
      order = [...others(), server]
    }
    demote()
    signal.addEventListener('abort', demote)
    const connection = await connectionOf(client, name, opening)
    order = [server, ...others()]
    return connection
  }
  return journalOver({ label, maxItemBytes: PUT_MAX_BYTES, connectMs, open })
}

function readSettings(settings: NatsJournalSettings) {
  const fields = readFields(plainObject(settings, 'settings'), 'settings', [
    'servers',
    'name',
    'options',
  ])
  const options = clientOptions(fields.options, ['servers', 'port'], 'servers')
  const servers = serversOf(fields.servers, options)
  return { servers, name: journalName(fields.name), connectMs: options.timeout }
}

// A journal in a NATS JetStream stream. The number of an entry is its sequence number in the stream.
import { createConnection, type Socket } from 'node:net'
import type { JetStreamManager, StreamInfo } from '@nats-io/jetstream'
import type { ConnectionOptions, NatsConnection, TlsOptions } from '@nats-io/transport-node'
import loadNats from '#peers/nats'
import { invalidArgument } from '../../core/errors/errors.js'
import { pause, stringifyJson } from '../../core/loop/platform.js'
import { refuseExtraArguments } from '../../core/validate/arity.js'
import { readFields } from '../../core/validate/options.js'
import { loadPeers } from '../../files/peers.js'
import type { Journal, JournalItem } from '../../types/cluster.js'
import { addressOf, clientOptions, ESCAPING, journalName, plainObject } from './arguments.js'
import {
  type ConnectContext,
  ConnectError,
  hashOf,
  ITEM_MAX_BYTES,
  type JournalConnection,
  JournalGoneError,
  journalOver,
  READ_MAX_BYTES,
  reasonOf,
} from './journal.js'

const [{ connect }, { jetstreamManager }] = loadPeers(
  'A journal in NATS',
  { '@nats-io/transport-node': '3.4.0', '@nats-io/jetstream': '3.4.0' },
  loadNats,
)

/** The settings of {@link natsJournal}. */
export interface NatsJournalSettings {
  /**
   * The URLs of the NATS servers, as an array or separated by commas. List all servers of a cluster: the journal uses
   * the first that responds, and moves to another if it fails.
   *
   * A URL may contain a user and password (`nats://user:password@host:4222`) or a token (`nats://token@host`). Escape
   * special characters in them with `encodeURIComponent()`. Use `tls://` to require TLS. The scheme defaults to
   * `nats://`, and the port to 4222.
   */
  readonly servers: string | readonly string[]
  /**
   * The name of the journal, which must be the same on all nodes of a store. Several stores can share a NATS account
   * under different names. It has 1 to 64 characters: ASCII letters, digits, `-` and `_`.
   */
  readonly name: string
  /**
   * Options for `connect()` of `@nats-io/transport-node`, such as `{ tls: { caFile } }` or `{ authenticator }`.
   *
   * Credentials in a URL take precedence. Setting `servers` or `port` here is an error. `reconnect` and
   * `waitOnFirstConnect` are ignored, because the journal reconnects by itself.
   */
  readonly options?: object | undefined
}

/** JetStream error codes. */
const NO_MESSAGE = 10037
const NAME_IN_USE = 10058
const NO_STREAM = 10059
const WRONG_SEQUENCE = [10071, 10164]
const NO_CLUSTER = 10074

/** The largest entry, plus room for its headers. */
const MESSAGE_MAX_BYTES = ITEM_MAX_BYTES + 1024
/**
 * The largest entry that nodes put. Entries are read as base64, which must fit the default max_payload of a leaf node
 * or gateway, and must cross a 100 kB/s connection within the server's write_deadline of 10 seconds.
 */
const PUT_MAX_BYTES = 500_000
const READ_MAX_ITEMS = 1024
/** How long to wait for one server before also trying the next. */
const HEAD_START_MS = 250
/** The timeout for a handshake that hangs after the server's greeting, where it cannot be aborted. */
const CONNECT_MS = 20_000
/**
 * The client requires a timeout for each request. This one never expires, since silent connections are replaced anyway.
 */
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

/**
 * Adds the host to the TLS options. The client omits it for an IP address, and Node.js would then check the certificate
 * against `localhost`.
 */
function optionsOf({ host, options }: Server, offersTls: boolean): ConnectionOptions {
  if (!options.tls && !(offersTls && options.tls !== null)) return options
  return { ...options, tls: { host: hostnameOf(host), ...options.tls } as TlsOptions }
}

/**
 * Reads a server's greeting on a socket of our own, and returns whether it offers TLS. The client cannot close a
 * connection that is still waiting for the greeting. With a frozen server, each attempt would leak a socket and keep
 * the process from exiting.
 */
function readGreeting({ host, options }: Server, signal: AbortSignal): Promise<boolean> {
  if (options.tls?.handshakeFirst) return Promise.resolve(true)
  const socket = createConnection(Number(new URL(`nats://${host}`).port || 4222), hostnameOf(host))
  signal.addEventListener('abort', () => socket.destroy())
  let text = ''
  return new Promise<boolean>((resolve, reject) => {
    socket.on('error', reject).on('data', (bytes) => {
      text += bytes
      if (text.length > MESSAGE_MAX_BYTES) reject(new Error('its greeting does not end'))
      else if (text.includes('\n') || !'INFO'.startsWith(text.slice(0, 4)))
        resolve(/"tls_(required|available)": *true/.test(text))
    })
    socket.on('close', () => reject(new Error('the connection closed before the handshake')))
  }).finally(() => socket.destroy())
}

/** Connects to the first server that responds. Each server gets a head start before the next one is tried. */
async function dial(
  servers: readonly Server[],
  signal: AbortSignal,
): Promise<[Server, NatsConnection]> {
  let isDone = false
  const attempts: Promise<[Server, NatsConnection]>[] = []
  for (const server of servers) {
    if (isDone || signal.aborted) break
    const attempt = readGreeting(server, signal)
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
        (error) => Promise.reject({ server, error }),
      )
    attempts.push(attempt)
    await Promise.race([Promise.any(attempts).catch(() => {}), pause(HEAD_START_MS)])
  }
  return Promise.any(attempts).catch(({ errors }: AggregateError) => {
    const failures = errors.map((one) => [one.server?.host ?? 'NATS', one.error ?? one] as const)
    throw new ConnectError(failures, 'with the option tls: { caFile }, or in NODE_EXTRA_CA_CERTS')
  })
}

/**
 * Returns the stream, and creates it if it is missing. That fails in a cluster with fewer than three servers up,
 * because a stream created with fewer replicas would keep that number for good.
 */
async function ensureStream({ streams }: JetStreamManager, name: string): Promise<StreamInfo> {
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
      `the stream ${stream} is missing, and could not be created (a cluster needs three servers for it): ${reasonOf(error)}`,
    )
  }
}

/** Returns the unsafe settings that a client can detect. Servers do not report their sync_interval. */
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
      'was emptied, and accepts no entries: delete its stream to start a new one',
    ],
  ]
  return checks.filter(([applies]) => applies).map(([, problem]) => problem)
}

interface MessageResponse {
  readonly message?: { readonly seq: number; readonly data?: string }
  readonly error?: { readonly err_code: number; readonly description: string }
}

async function connectionOf(
  client: NatsConnection,
  name: string,
  { session, wake, reportUnsafe }: ConnectContext,
): Promise<JournalConnection> {
  const { stream, subject, hint } = namesOf(name)
  // Count bytes on the socket. The client counts only complete messages, so it shows no progress during a large one.
  const socket = (client as { protocol?: { transport?: { socket?: Socket } } }).protocol?.transport
    ?.socket
  // Ignore traffic on the connection that listens, because hints may arrive even though the stream does not respond.
  session.traffic = () => ({
    received: wake === undefined ? (socket?.bytesRead ?? client.stats().inBytes) : 0,
    sent: client.stats().outBytes,
  })
  void client
    .closed()
    .then((error) => session.end(error ?? new Error('the server closed the connection')))
  const manager = await jetstreamManager(client, { checkAPI: false, timeout: NEVER_MS })
  const publisher = manager.jetstream()
  let info = await ensureStream(manager, name)
  problemsOf(client, info).forEach(reportUnsafe)
  if (wake !== undefined) client.subscribe(hint, { callback: () => wake() })

  /**
   * Gets one message from the stream's leader, since a direct get may be served by a lagging replica. It bypasses the
   * client's own method, which slowly decodes byte by byte.
   */
  async function get(request: object): Promise<JournalItem | undefined> {
    const answer = await client.request(
      `$JS.API.STREAM.MSG.GET.${stream}`,
      stringifyJson(request),
      { timeout: NEVER_MS },
    )
    const { message, error } = answer.json<MessageResponse>()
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
    // Check the previous entry every time. Even if this node put it, the stream may have lost it and stored another.
    if (n === 1) {
      if (hashBefore.length > 0 || (await state()).last_seq > 0) return false
    } else {
      const before = await get({ seq: n - 1 })
      if (before === undefined || !hashOf(before.item).equals(hashBefore)) return false
    }
    // Older servers ignore an expected stream sequence of 0, but honour an expected subject sequence of 0.
    const expect = { lastSequence: n - 1, ...(n === 1 && { lastSubjectSequence: 0 }) }
    try {
      const { seq } = await publisher.publish(subject, item, { expect, timeout: NEVER_MS })
      if (seq !== n) throw new Error(`the stream stored entry ${n} as ${seq}`)
    } catch (error) {
      if (WRONG_SEQUENCE.includes(codeOf(error))) return false
      throw error
    }
    client.publish(hint)
    return true
  }

  /** The size of the largest entry in the last batch, which serves as an estimate for the next ones. */
  let largest = 1

  /**
   * Requests entries in parallel: as many as are estimated to fit `maxBytes`, and never more than could exceed 16 MiB.
   */
  async function read(after: number, maxBytes: number): Promise<JournalItem[]> {
    const items: JournalItem[] = []
    let [total, next] = [0, after + 1]
    const fitting = () =>
      Math.floor(Math.min((maxBytes - total) / largest, (READ_MAX_BYTES - total) / ITEM_MAX_BYTES))
    for (let count = fitting() > 1 ? 2 : 1; count > 0 && items.length < READ_MAX_ITEMS;) {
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
   * A leader that is cut off keeps answering queries for up to 20 seconds. Only a write proves that it is still the
   * leader, so this first sends a purge that keeps every message.
   */
  async function last(): Promise<number> {
    if (info.config.num_replicas > 1 && !info.config.deny_purge)
      await manager.streams.purge(stream, { keep: Number.MAX_SAFE_INTEGER })
    return peek()
  }

  async function peek(): Promise<number> {
    // An emptied stream still reports its last sequence number.
    const { messages, last_seq } = await state()
    return messages === 0 ? 0 : last_seq
  }

  async function prune(below: number): Promise<boolean> {
    const seq = Math.min(below, await peek())
    // The server would take a purge up to 0 or 1 as a purge of everything.
    if (seq > 1) await manager.streams.purge(stream, { seq })
    return false
  }

  /** Wraps a call so that any failure closes the connection, because its server may be cut off from the others. */
  const closingOnError =
    <A extends unknown[], T>(call: (...args: A) => Promise<T>) =>
    (...args: A) =>
      call(...args).catch((error) => {
        session.end(codeOf(error) === NO_STREAM ? new JournalGoneError(reasonOf(error)) : error)
        throw error
      })
  return {
    canListen: true,
    put: closingOnError(async (n, item, hashBefore) => ({
      isStored: await put(n, item, hashBefore),
      owesHint: false,
    })),
    read: closingOnError(read),
    last: closingOnError(last),
    peek: closingOnError(peek),
    prune: closingOnError(prune),
  }
}

function serversOf(value: unknown, options: object): Server[] {
  const wrong = () =>
    invalidArgument(
      'settings.servers',
      `must be a URL such as 'nats://user:password@host:4222', or several with commas or in an array; ${ESCAPING}`,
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
    // The client ignores a URL's credentials and its tls:// scheme, so pass them as options.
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
 * Creates a journal in a NATS JetStream stream. Pass it to `Store.open()` as `journal` on each machine to replicate a
 * store between them. It needs the packages `@nats-io/transport-node` and `@nats-io/jetstream`.
 *
 * The journal uses the stream `tetralog-NAME`, and creates it if it is missing. In a NATS cluster the stream gets three
 * replicas, so three servers must be up at that time. Never purge the stream, and never set `max_age`, `deny_purge` or
 * a limit that discards messages.
 *
 * Use NATS 2.15 or later, with `sync_interval: always` on every server. Without that setting, a power failure can lose
 * acknowledged writes, and a client cannot detect that it is missing. Other unsafe settings are listed by `problems()` as
 * `JOURNAL_UNSAFE`.
 *
 * This function does not connect. The journal opens three connections as it needs them, replaces those that fail, and
 * keeps the process alive until it is closed. Closing the store closes the journal too.
 *
 * @param settings The servers, the name of the journal, and options for the client.
 * @returns The journal, for the option `journal` of `Store.open()`.
 * @throws {TetralogError} `ERR_INVALID_ARGUMENT` if a setting is missing, unknown or malformed.
 *
 * @example
 * ```ts
 * import { Store } from 'tetralog'
 * import { natsJournal } from 'tetralog/nats'
 *
 * // Call this on each machine.
 * export function openNode(): Promise<Store> {
 *   const servers = ['one', 'two', 'three'].map((host) => `nats://${host}:4222`)
 *   const journal = natsJournal({ servers, name: 'shop' })
 *   return Store.open('./data', { journal })
 * }
 * ```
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
    // Move a server to the end of the list until it has answered for the stream, and again when its connection closes.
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

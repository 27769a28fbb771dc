// A client for the few calls that an import makes to a KurrentDB server.
import { once, setMaxListeners } from 'node:events'
import {
  type ClientHttp2Session,
  connect,
  type IncomingHttpHeaders,
  type SecureClientSessionOptions,
} from 'node:http2'
import { unescape as decoded } from 'node:querystring'
import { readTextFile } from '../../files/bounded-reads.js'
import { plainText } from '../../files/plain-text.js'
import { InfoResponse, ListRequest } from '../../kurrent/messages/groups.js'
import { END, type EventRecord } from '../../kurrent/messages/shared.js'
import {
  type KurrentReadOptions,
  ReadRequest,
  ReadResponse,
} from '../../kurrent/messages/streams.js'
import { Frames } from '../../server/grpc/frames.js'
import { Empty, message, string } from '../../server/grpc/schema.js'
import { GrpcError, STATUS } from '../../server/grpc/status.js'
import { UsageError } from '../command.js'

const CONNECTION_STRING =
  /^(?:kurrentdb|kurrent|kdb|esdb)(?:\+discover)?:\/\/(?:([^?]*)@)?([^/?@]+)\/?(?:\?(.*))?$/
const READ = '/event_store.client.streams.Streams/Read'
const LIST = '/event_store.client.persistent_subscriptions.PersistentSubscriptions/List'
const FEATURES = '/event_store.client.server_features.ServerFeatures/GetSupportedMethods'
const FeaturesResponse = message({ version: [2, string] })
/** The values of `nodePreference` that allow reading from a node other than the leader. */
const OTHER_PREFERENCES = ['follower', 'readonlyreplica', 'random']
/** The status with which nodes answer during an election. */
const UNKNOWN = 2
const MAX_REDIRECTS = 8
/** The maximum number of concurrent calls. */
const MAX_CALLS = 32
const MAX_MESSAGE_BYTES = 65 * 1024 * 1024
/** The HTTP/2 window. It limits how much arrives while the store is writing, and thus the size of the next batch. */
const WINDOW_BYTES = 4 * 1024 * 1024
/** After this much silence the server is pinged, and after as much again the connection is closed. */
const SILENCE_MS = 10_000

/** A call that the server refused. Without a `status`, the connection failed. */
export class SourceError extends Error {
  readonly status: number | undefined
  /** KurrentDB's name for the refusal. */
  readonly exception: string | undefined
  /** The host and port to which a follower refers. */
  readonly leader: string | undefined

  constructor(message: string, status?: number, trailers: IncomingHttpHeaders = {}) {
    super(message)
    this.status = status
    this.exception = trailers.exception?.toString()
    const { 'leader-endpoint-host': host, 'leader-endpoint-port': port } = trailers
    this.leader = host && `${/^[^[].*:/.test(String(host)) ? `[${host}]` : host}:${port}`
  }

  get isTransient(): boolean {
    const { UNAVAILABLE, ABORTED, DEADLINE_EXCEEDED } = STATUS
    return [undefined, UNAVAILABLE, ABORTED, DEADLINE_EXCEEDED].some((one) => one === this.status)
  }
}

/** A `catch` handler that turns a permanent refusal into undefined, and rethrows all other errors. */
export function unlessRefused(error: unknown): undefined {
  if (error instanceof SourceError && !error.isTransient) return undefined
  throw error
}

/** Makes calls for many items, several at a time, because each waits for the network. */
export async function callForEach<T, R>(
  items: readonly T[],
  call: (item: T) => Promise<R>,
): Promise<R[]> {
  const results: R[] = []
  const entries = items.entries()
  const work = async (): Promise<void> => {
    for (const [index, item] of entries) results[index] = await call(item)
  }
  for (const worker of await Promise.allSettled(Array.from({ length: MAX_CALLS }, work)))
    if (worker.status === 'rejected') throw worker.reason
  return results
}

const readRequest = (options: KurrentReadOptions): Buffer =>
  ReadRequest.frame({
    options: { ...options, noFilter: !options.filter || undefined, uuids: { text: true } },
  }).take()

interface Node {
  readonly session: ClientHttp2Session
  readonly isLeader: boolean
}

export class KurrentSource {
  readonly #scheme: string
  readonly #hosts: readonly string[]
  readonly #needsLeader: boolean
  readonly #options: () => Promise<SecureClientSessionOptions>
  readonly #credentials: { authorization?: string }
  readonly #signal: AbortSignal
  #node: Node | undefined
  #connecting: Promise<Node> | undefined

  constructor(connectionString: string, signal: AbortSignal) {
    const [, user, hosts = '', query] = CONNECTION_STRING.exec(connectionString) ?? []
    const settings = new Map(
      [...new URLSearchParams(query)].map(([name, value]) => [name.toLowerCase(), value]),
    )
    const isOn = (name: string): boolean => settings.get(name)?.toLowerCase() !== 'false'
    const file = async (name: string): Promise<string | undefined> =>
      settings.has(name) ? plainText(await readTextFile(settings.get(name) as string)) : undefined
    this.#scheme = isOn('tls') ? 'https' : 'http'
    this.#hosts = hosts.split(',').map((host) => (/:\d+$/.test(host) ? host : `${host}:2113`))
    this.#needsLeader = !OTHER_PREFERENCES.includes(
      settings.get('nodepreference')?.toLowerCase() ?? '',
    )
    if (!this.#hosts.every((host) => URL.canParse(`${this.#scheme}://${host}`)))
      throw new UsageError('--from must be like kurrentdb://user:password@host:2113?tls=false')
    this.#options = async () => ({
      ca: await file('tlscafile'),
      cert: await file('usercertfile'),
      key: await file('userkeyfile'),
      rejectUnauthorized: isOn('tlsverifycert'),
      settings: { initialWindowSize: WINDOW_BYTES },
    })
    this.#credentials = user
      ? { authorization: `Basic ${Buffer.from(decoded(user)).toString('base64')}` }
      : {}
    this.#signal = signal
    setMaxListeners(2 * MAX_CALLS, signal)
  }

  /** Whether the last call went to the leader. Another node may lag. */
  get isLeader(): boolean {
    return this.#node?.isLeader ?? true
  }

  /** Reads or subscribes to $all, and yields the events in batches as they arrive. */
  async *read(options: KurrentReadOptions): AsyncGenerator<EventRecord[], void> {
    for await (const responses of this.#call(READ, readRequest(options), ReadResponse.decode)) {
      const events = responses.flatMap(({ event }) => event?.event ?? [])
      if (events.length > 0) yield events
    }
  }

  async readOne(options: KurrentReadOptions): Promise<EventRecord | undefined> {
    let found: EventRecord | undefined
    for await (const [event] of this.read({ ...options, count: 1 })) found ??= event
    return found
  }

  /** Reads a stream forwards, as far as its metadata allows. The last response names its last revision. */
  readStream(
    name: string,
    { revision, count = END }: { readonly revision: number; readonly count?: number },
  ): AsyncGenerator<ReadResponse[], void> {
    const request = readRequest({
      stream: { name, revision },
      count,
      control: { compatibility: 1 },
    })
    return this.#call(READ, request, ReadResponse.decode)
  }

  /** Returns the newest event that a stream shows at or before a revision. */
  newestUpTo(name: string, revision: number): Promise<EventRecord | undefined> {
    return this.readOne({ stream: { name, revision }, backwards: true }).catch(unlessRefused)
  }

  /** Returns the names of the persistent subscriptions. Only the leader knows them. */
  async groups(): Promise<string[]> {
    const request = ListRequest.frame({ options: { everything: true } }).take()
    for await (const [response] of this.#call(LIST, request, InfoResponse.decode))
      return (response?.groups ?? []).map(({ stream, group }) => `${stream}::${group}`)
    return []
  }

  /** Returns the server's version. Servers before 21.10 do not report it. */
  async version(): Promise<string | undefined> {
    try {
      const request = Empty.frame({}).take()
      for await (const [response] of this.#call(FEATURES, request, FeaturesResponse.decode))
        return response?.version
    } catch (error) {
      unlessRefused(error)
    }
    return undefined
  }

  close(): void {
    this.#node?.session.destroy()
  }

  async *#call<T>(
    path: string,
    request: Buffer,
    decode: (bytes: Buffer) => T,
  ): AsyncGenerator<T[], void> {
    const node = await this.#connected()
    try {
      yield* this.#callAt(node, path, request, decode)
    } catch (error) {
      // The next call looks for the new leader.
      if (error instanceof SourceError && error.isTransient) node.session.close()
      throw error
    }
  }

  async *#callAt<T>(
    { session, isLeader }: Node,
    path: string,
    request: Buffer,
    decode: (bytes: Buffer) => T,
  ): AsyncGenerator<T[], void> {
    const headers = {
      ':method': 'POST',
      ':path': path,
      'content-type': 'application/grpc',
      te: 'trailers',
      'requires-leader': String(isLeader),
      ...this.#credentials,
    }
    const stream = session.request(headers, { signal: this.#signal })
    const answer: IncomingHttpHeaders = {}
    for (const part of ['response', 'trailers'])
      stream.on(part, (more) => Object.assign(answer, more))
    const frames = new Frames(MAX_MESSAGE_BYTES)
    try {
      for await (const chunk of stream.end(request)) {
        if (Number(answer[':status']) !== 200) break
        frames.add(chunk)
        const messages: T[] = []
        for (let bytes = frames.take(); bytes !== undefined; bytes = frames.take())
          messages.push(decode(bytes))
        if (messages.length > 0) yield messages
      }
    } catch (error) {
      this.#signal.throwIfAborted()
      if (error instanceof GrpcError)
        throw new SourceError("the source's answer is not KurrentDB's gRPC", STATUS.INTERNAL)
      throw new SourceError(`the connection to the source failed (${(error as Error).message})`)
    }
    if (answer['grpc-status'] !== '0' || frames.length > 0) throw refusalIn(answer)
  }

  async #connected(): Promise<Node> {
    const node = this.#node
    if (node?.session.closed === false && !node.session.destroyed) return node
    this.#connecting ??= this.#findLeader().finally(() => {
      this.#connecting = undefined
    })
    this.#node = await this.#connecting
    return this.#node
  }

  /** Tries the hosts, and those to which followers refer. The leader may be reachable under only one of its names. */
  async #findLeader(): Promise<Node> {
    const waiting = [...this.#hosts]
    const problems = new Map<string, string>()
    const probe = readRequest({ all: { end: true }, backwards: true, count: 1 })
    let follower: string | undefined
    for (let host = waiting.shift(); host !== undefined; host = waiting.shift()) {
      if (problems.has(host) || problems.size > this.#hosts.length + MAX_REDIRECTS) continue
      let node: Node | undefined
      try {
        node = { session: await this.#connect(host), isLeader: true }
        for await (const _ of this.#callAt(node, READ, probe, () => undefined));
        return node
      } catch (error) {
        node?.session.destroy()
        if (!(error instanceof SourceError) || !(error.isTransient || error.status === UNKNOWN))
          throw error
        problems.set(host, error.message)
        if (error.leader === undefined) continue
        follower ??= host
        waiting.unshift(error.leader)
      }
    }
    if (follower !== undefined && !this.#needsLeader)
      return { session: await this.#connect(follower), isLeader: false }
    const tried = [...problems].map(([host, problem]) => `${host}: ${problem}`).join('; ')
    throw new SourceError(
      follower === undefined
        ? `cannot connect to the source (${tried}): check its address, and 'tls' and 'tlsCAFile' in it`
        : `cannot reach the source's leader (${tried}): list its address, or add nodePreference=follower to copy a node that may lag`,
    )
  }

  async #connect(host: string): Promise<ClientHttp2Session> {
    const options = await this.#options()
    let session: ClientHttp2Session | undefined
    try {
      session = connect(`${this.#scheme}://${host}`, options).on('error', () => {})
      destroyIfSilent(session)
      await once(session, 'connect', { signal: this.#signal })
      session.setLocalWindowSize(WINDOW_BYTES)
      return session
    } catch (error) {
      session?.destroy()
      this.#signal.throwIfAborted()
      const { code, message } = error as NodeJS.ErrnoException
      throw new SourceError(code ?? message)
    }
  }
}

function destroyIfSilent(session: ClientHttp2Session): void {
  let isPinged = false
  session.setTimeout(SILENCE_MS)
  session.on('timeout', () => {
    if (isPinged || session.connecting) return session.destroy(new Error('no answer'))
    isPinged = true
    session.ping((error) => {
      isPinged = error !== null
    })
    session.setTimeout(SILENCE_MS)
  })
}

function refusalIn(answer: IncomingHttpHeaders): SourceError {
  const http = Number(answer[':status'] ?? 200)
  const status = http === 401 ? STATUS.UNAUTHENTICATED : Number(answer['grpc-status'])
  if (status === STATUS.UNAUTHENTICATED || status === STATUS.PERMISSION_DENIED)
    return new SourceError(
      'the source denies access: pass a user and password that may read $all',
      status,
    )
  if (answer.exception === 'not-leader')
    return new SourceError('the node is not the leader', STATUS.UNAVAILABLE, answer)
  if (status > 0)
    return new SourceError(
      `the source answers with gRPC status ${status}: ${decoded(String(answer['grpc-message'] ?? ''))}`,
      status,
      answer,
    )
  return new SourceError(
    http === 200
      ? 'the connection to the source was lost'
      : `the source answers with HTTP status ${http}`,
  )
}

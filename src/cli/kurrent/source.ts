// A client for the few calls that an import makes to a KurrentDB server.
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import {
  type ClientHttp2Session,
  connect,
  type IncomingHttpHeaders,
  type SecureClientSessionOptions,
} from 'node:http2'
import { unescape as decoded } from 'node:querystring'
import { Frames } from '../../server/grpc/frames.js'
import { GrpcError, STATUS } from '../../server/grpc/status.js'
import { InfoResponse, ListRequest } from '../../server/kurrent/messages/groups.js'
import { END, type EventRecord } from '../../server/kurrent/messages/shared.js'
import {
  type ReadOptions,
  ReadRequest,
  ReadResponse,
} from '../../server/kurrent/messages/streams.js'
import { UsageError } from '../command.js'

const CONNECTION_STRING =
  /^(?:kurrentdb|kurrent|kdb|esdb)(?:\+discover)?:\/\/(?:([^?]*)@)?([^/?@]+)\/?(?:\?(.*))?$/
const READ = '/event_store.client.streams.Streams/Read'
const LIST = '/event_store.client.persistent_subscriptions.PersistentSubscriptions/List'
const MAX_MESSAGE_BYTES = 65 * 1024 * 1024
/** What arrives while the store writes, and so the size of the next batch. */
const WINDOW_BYTES = 4 * 1024 * 1024
/** After this much silence the server is pinged, and after as much again it is given up. */
const SILENCE_MS = 10_000

/** The server has refused a call, or has no `status` because the connection has failed. */
export class SourceError extends Error {
  readonly status: number | undefined

  constructor(message: string, status?: number) {
    super(message)
    this.status = status
  }

  get isTransient(): boolean {
    const { UNAVAILABLE, ABORTED, DEADLINE_EXCEEDED } = STATUS
    return [undefined, UNAVAILABLE, ABORTED, DEADLINE_EXCEEDED].some((one) => one === this.status)
  }
}

export class Source {
  readonly #urls: readonly string[]
  readonly #options: SecureClientSessionOptions
  readonly #credentials: { authorization?: string }
  readonly #signal: AbortSignal
  #session: ClientHttp2Session | undefined

  constructor(connectionString: string, signal: AbortSignal) {
    const [, user, hosts = '', query] = CONNECTION_STRING.exec(connectionString) ?? []
    const given = new Map(
      [...new URLSearchParams(query)].map(([name, value]) => [name.toLowerCase(), value]),
    )
    const isOn = (name: string): boolean => given.get(name)?.toLowerCase() !== 'false'
    const file = (name: string): Buffer | undefined =>
      given.has(name) ? readFileSync(given.get(name) as string) : undefined
    this.#urls = hosts
      .split(',')
      .map(
        (host) => `${isOn('tls') ? 'https' : 'http'}://${host}${/:\d+$/.test(host) ? '' : ':2113'}`,
      )
    if (!this.#urls.every((url) => URL.canParse(url)))
      throw new UsageError('--from must be like kurrentdb://user:password@host:2113?tls=false')
    this.#options = {
      ca: file('tlscafile'),
      cert: file('usercertfile'),
      key: file('userkeyfile'),
      rejectUnauthorized: isOn('tlsverifycert'),
      settings: { initialWindowSize: WINDOW_BYTES },
    }
    this.#credentials = user
      ? { authorization: `Basic ${Buffer.from(decoded(user)).toString('base64')}` }
      : {}
    this.#signal = signal
  }

  /** Reads or subscribes to $all. Yields what has arrived since the last time. */
  async *read(given: ReadOptions): AsyncGenerator<EventRecord[], void> {
    const request = ReadRequest.frame({
      options: { ...given, noFilter: true, uuids: { text: true } },
    })
    for await (const responses of this.#call(READ, request.take(), ReadResponse.decode)) {
      const events = responses.flatMap(({ event }) => event?.event ?? [])
      if (events.length > 0) yield events
    }
  }

  async readOne(options: ReadOptions): Promise<EventRecord | undefined> {
    for await (const [event] of this.read({ ...options, count: 1 })) return event
    return undefined
  }

  /** Returns the last revision of a stream, even if that event is scavenged; -1 if the source names none. */
  async lastRevision(name: string): Promise<number> {
    const request = ReadRequest.frame({
      options: {
        stream: { name, end: true },
        backwards: true,
        count: 1,
        noFilter: true,
        uuids: { text: true },
        control: { compatibility: 1 },
      },
    })
    let last = -1
    for await (const responses of this.#call(READ, request.take(), ReadResponse.decode))
      for (const { lastRevision = END } of responses) if (lastRevision < END) last = lastRevision
    return last
  }

  /** Returns the names of the persistent subscriptions. */
  async groups(): Promise<string[]> {
    const request = ListRequest.frame({ options: { everything: true } }).take()
    for await (const [response] of this.#call(LIST, request, InfoResponse.decode))
      return (response?.groups ?? []).map(({ stream, group }) => `${stream}::${group}`)
    return []
  }

  close(): void {
    this.#session?.destroy()
  }

  async *#call<T>(
    path: string,
    request: Buffer,
    decode: (bytes: Buffer) => T,
  ): AsyncGenerator<T[], void> {
    const session = await this.#connect()
    const headers = {
      ':method': 'POST',
      ':path': path,
      'content-type': 'application/grpc',
      te: 'trailers',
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
      throw new SourceError(
        `the connection to the source has failed (${(error as Error).message}): check its address, and 'tls' in it`,
      )
    }
    if (answer['grpc-status'] !== '0' || frames.length > 0) throw refusalIn(answer)
  }

  /** Takes the first host that answers. */
  async #connect(): Promise<ClientHttp2Session> {
    if (this.#session?.closed === false && !this.#session.destroyed) return this.#session
    const problems: string[] = []
    for (const url of this.#urls) {
      this.close()
      const session = connect(url, this.#options).on('error', () => {})
      this.#session = session
      destroyIfSilent(session)
      try {
        await once(session, 'connect', { signal: this.#signal })
        session.setLocalWindowSize(WINDOW_BYTES)
        return session
      } catch (error) {
        this.#signal.throwIfAborted()
        const { code, message } = error as NodeJS.ErrnoException
        problems.push(`${url}: ${code ?? message}`)
      }
    }
    throw new SourceError(
      `cannot connect to the source (${problems.join(', ')}): check its address, and 'tls' and 'tlsCAFile' in it`,
    )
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
      'the source denies access: give a user and password that may read $all',
      status,
    )
  if (status > 0)
    return new SourceError(
      `the source answers with gRPC status ${status}: ${decoded(String(answer['grpc-message'] ?? ''))}`,
      status,
    )
  return new SourceError(
    http === 200
      ? 'the connection to the source was lost'
      : `the source answers with HTTP status ${http}`,
  )
}

// The server's side of one RPC connection: runs its calls, as far as its permission allows.

import { type ErrorData, fromData, toData, unknownCall } from '../base/error-data.js'
import {
  closed,
  fromNative,
  hasCode,
  invalidArgument,
  isWriterUnavailable,
  overloaded,
} from '../base/errors.js'
import { type MemoryBudget, Reservation, SMALL_CALL_BYTES } from '../base/loop/memory-budget.js'
import { within } from '../base/loop/time.js'
import { demand, type Permission } from '../base/permissions.js'
import { clearTimeout, setTimeout } from '../base/platform.js'
import type { KeyRing } from '../base/secrets.js'
import { isThenable } from '../base/thenable.js'
import { type AppendSettings, updateRetryHeaders } from '../log/append/packed.js'
import { hasError } from '../log/append/receipt.js'
import { APPENDING_RESERVED, hasReserved } from '../log/append/reserved.js'
import { APPEND_CALL } from '../log/calls.js'
import type { StoreContext } from '../log/context.js'
import type { CallDeclaration } from '../log/writer.js'
import { answerChallenge } from './authentication.js'
import type { Channel, Receiver } from './channel.js'
import type { HandshakeRequest, HandshakeResponse } from './handshake.js'
import { EngineBytes, encode, KIND, type Message, VERSION } from './messages.js'
import { Reads } from './open-reads.js'
import { withEvents } from './read-backs.js'
import { READING_CALLS, type ReadingRow } from './reading-calls.js'
import { reachSeen } from './seen.js'
import { type CallMessage, ServedCall } from './served-call.js'
import { Share } from './share.js'
import { borrow } from './spare-buffers.js'
import { StatusSender } from './status-sender.js'

/** The size limit and the timeout of a handshake request. */
export const HANDSHAKE_BYTES = 4096
const HANDSHAKE_MS = 60_000
/** Calls of a connection at a time. Each subscription, consumer and read model has one or two. */
const MAX_CALLS = 16_384
/** Reads of a connection that make batches at a time, and the unsent bytes from which on none begins. */
const MAX_READING = 4
const FULL_BYTES = 2 << 20
/** Unsent bytes, and bytes of calls under way, from which on nothing more is taken from a connection. */
const PAUSE_BYTES = 64 << 20
/** What a connection may hold in answers and filters without a share of the server's memory. */
const UNCOUNTED_BYTES = 8 << 20
/** Unsent bytes of all connections of a token from which on each gets one batch at a time, and larger answers are counted. */
const CROWDED_BYTES = 64 << 20
/** The time that a connection has to take its last answers. */
const LAST_MS = 2000

/** What a listener says of its connections. */
export interface ConnectionOptions {
  readonly open: StoreContext
  /** The calls of the writer, by name. */
  readonly calls: ReadonlyMap<string, { readonly declared: CallDeclaration<never, unknown, never> }>
  /** Reading calls of features, beside `READING_CALLS`. */
  readonly moreReads?: Readonly<Record<string, ReadingRow>>
  /** The client's permission. */
  readonly right: Permission
  /** The most bytes of a message. */
  readonly maxBytes: number
  /** Set for clients on the network: these count for their appends, whatever they say. They read here too. */
  readonly settings?: AppendSettings
  /** The memory of all clients of a server. Large answers are reserved in it. */
  readonly memory?: MemoryBudget
  /** The share of the client's token in a server. */
  readonly share?: Share
  /** Throws if a handshake request is not that of a process of this directory. Returns what proves the same in return. */
  admit?(handshakeRequest: HandshakeRequest): Pick<HandshakeResponse, 'proof' | 'key'>
  /** Set if the client has to prove that it has one of these keys. */
  readonly keys?: KeyRing | undefined
  /** Called with the action of a call that was refused for the client's token, as a whole or for some of its appends. */
  readonly onForbidden?: ((action: string) => void) | undefined
  /** Gives up the lock of a shared directory. */
  resign?(): void
  /** Ends the connection that a client has had before. Resolves when its calls have ended. */
  replace?(client: string): Promise<void>
}

const mayBeLarge = (value: unknown): value is { readonly length: number } =>
  value instanceof Uint8Array || value instanceof EngineBytes || typeof value === 'string'

/** An answer has the engine's bytes as its whole value, or as the last member of a list. */
function releaseBytes(value: unknown): void {
  const bytes: unknown = Array.isArray(value) ? value.at(-1) : value
  if (bytes instanceof EngineBytes) bytes.batch.release()
}

const rowOf = (rows: ConnectionOptions['moreReads'], name: string): ReadingRow | undefined =>
  rows !== undefined && Object.hasOwn(rows, name) ? rows[name] : undefined

interface Callback {
  readonly of: number
  resolve(answer: unknown): void
  reject(error: unknown): void
}

export class Connection implements Receiver {
  /** Resolves when the connection has ended, and its calls too. */
  readonly done: Promise<void>
  readonly #channel: Channel
  readonly #options: ConnectionOptions
  readonly #reads: Reads
  readonly #calls = new Map<number, ServedCall>()
  readonly #callbacks = new Map<number, Callback>()
  #lastCallback = 0
  isEstablished = false
  #isClosing = false
  readonly #status: StatusSender
  /** Until its first call, a client may ignore a status. */
  #hasCalled = false
  #reading = 0
  readonly #waitingForRoom: (() => void)[] = []
  /** Bytes of the calls under way. A pause frees only those that pass. */
  readonly #callBytes = { short: 0, longLived: 0 }
  /** Holds the large answers that have not left, and the filters of long-lived calls. */
  readonly #reservation: Reservation | undefined
  readonly #share: Share
  /** What it has added to the unsent bytes of its share. */
  #sharedBytes = 0
  readonly #unwatch: (() => void)[] = []
  #onDone!: () => void

  constructor(channel: Channel, terms: ConnectionOptions) {
    this.#channel = channel
    this.#options = terms
    this.#status = new StatusSender(terms.open)
    this.#share = terms.share ?? new Share(false)
    this.#reads = new Reads(terms.open.session, this.#share.turns, (work) => this.#whenRoom(work))
    this.#reservation = terms.memory && new Reservation(terms.memory, this.#share)
    this.done = new Promise((resolve) => {
      this.#onDone = resolve
    })
    channel.receiver = this
    Connection.#endUnlessEstablished(new WeakRef(this))
  }

  static #endUnlessEstablished(own: WeakRef<Connection>): void {
    setTimeout(() => {
      const connection = own.deref()
      if (connection !== undefined && !connection.isEstablished) connection.#channel.destroy()
    }, HANDSHAKE_MS).unref()
  }

  /** The bytes of its calls that will end by themselves. */
  get callBytes(): number {
    return this.#callBytes.short
  }

  receive({ kind, id, value, bytes }: Message): void {
    if (kind === KIND.call || kind === KIND.repeat) {
      const [name, given] = value as CallMessage
      this.#hasCalled = this.isEstablished
      if (!this.isEstablished) void this.#handshake(id, name, given as HandshakeRequest)
      // What a closing server does not answer is sent to the next one, in order.
      else if (!this.#isClosing) this.#run(id, value as CallMessage, kind === KIND.repeat, bytes)
    } else if (kind === KIND.stop) this.#stop(id, typeof value === 'string' ? value : undefined)
    else if (kind === KIND.ping) this.#send(KIND.pong, 0, null)
    else if (kind === KIND.reply || kind === KIND.refusal) {
      const request = this.#callbacks.get(id)
      this.#callbacks.delete(id)
      if (kind === KIND.reply) request?.resolve(value)
      else request?.reject(fromData({ ...(value as ErrorData) }))
    }
  }

  async #handshake(
    id: number,
    name: string,
    handshakeRequest: HandshakeRequest | null,
  ): Promise<void> {
    const { right, maxBytes, admit, keys, resign, replace } = this.#options
    if (
      name !== 'hello' ||
      typeof handshakeRequest?.version !== 'number' ||
      !(handshakeRequest.version >= 0)
    ) {
      this.#channel.destroy()
      return
    }
    try {
      const proofs = admit?.(handshakeRequest)
      if (keys !== undefined && !this.#channel.isAuthenticated) {
        const { challenge, records } = answerChallenge(keys, handshakeRequest.challenge)
        this.#send(KIND.result, id, { challenge })
        return this.#channel.authenticate(records)
      }
      if (typeof handshakeRequest.client === 'string') await replace?.(handshakeRequest.client)
      const { session, isLimited, limits } = this.#options.open
      const { seen } = handshakeRequest
      const hasDiverged = seen !== undefined && !(await reachSeen(session, seen, isLimited))
      const version = Math.min(handshakeRequest.version, VERSION)
      const peer = {
        version,
        right,
        isLimited,
        limits: limits?.digest,
        status: this.#status.current(),
        node: session.health.node,
        canResign: resign !== undefined,
        hasDiverged,
        marks: this.#isLocal ? this.#options.open.contention.marks : [],
        ...proofs,
      }
      this.#send(KIND.result, id, peer)
      this.isEstablished = true
      this.#channel.maxBytes = maxBytes
      if (this.#channel.isOpen && this.#unwatch.length === 0) this.#watch(version)
    } catch (error) {
      // A node that is behind says so, and a writer that wants other keys. Else it is a listener of another store, or one that
      // closes. The client goes on to the next.
      const isBehind = isWriterUnavailable(error) && handshakeRequest.seen?.hasValues !== undefined
      if (!isBehind && !hasCode(error, 'ERR_KEY')) return this.#channel.destroy()
      this.#send(KIND.error, id, toData(error))
      this.#channel.end()
    }
  }

  /** Whether the client is a thread or process on this machine, which reads the files itself. */
  get #isLocal(): boolean {
    return this.#options.settings === undefined
  }

  #watch(version: number): void {
    const { session, contention } = this.#options.open
    if (session.health.node !== undefined)
      this.#unwatch.push(session.health.watch(() => this.#sendStatus()))
    if (this.#isLocal && version >= 3)
      this.#unwatch.push(contention.watch((mark, isSet) => this.#send(KIND.mark, 0, [mark, isSet])))
  }

  #sendStatus(): void {
    // Over the network, a new status goes before any message.
    if (!this.#isLocal) this.#send(KIND.pong, 0, null)
    else if (!this.#options.open.session.closed) this.#send(KIND.status, 0, this.#status.current())
  }

  first(): Buffer | undefined {
    if (this.#isLocal || !this.isEstablished || this.#options.open.session.closed) return undefined
    const status = this.#status.news(this.#hasCalled)
    return status && encode(KIND.status, 0, status)
  }

  /** Answers within the callback of the socket if the call needs no waiting, as most short reads do. */
  #run(id: number, message: CallMessage, isRepeated: boolean, bytes: number): void {
    const [name, given] = message
    const { calls, moreReads, resign } = this.#options
    const declared = calls.get(name)?.declared
    const row = declared ?? rowOf(READING_CALLS, name) ?? rowOf(moreReads, name)
    if (name === 'resign') resign?.()
    else if (row === undefined) this.#send(KIND.error, id, unknownCall(String(name).slice(0, 100)))
    else if (this.#calls.has(id)) this.#channel.destroy()
    else {
      const ask = (request: unknown) => this.#ask(id, request)
      const call = new ServedCall({ id, message, bytes, isRepeated }, declared, row.lasts, ask)
      this.#calls.set(id, call)
      this.#callBytes[call.span] += bytes
      this.#settle(call, () => {
        this.#admit(call)
        return 'run' in row
          ? row.run(this.#reads, given as never, call, this.#options.open)
          : this.#write(row, given, call)
      })
    }
  }

  #admit(call: ServedCall): void {
    if (this.#calls.size > MAX_CALLS || this.#callBytes.longLived > PAUSE_BYTES) {
      throw overloaded(
        `A connection may have ${MAX_CALLS} calls and subscriptions at a time, with ${PAUSE_BYTES >> 20} MiB of filters: end some, or connect once more.`,
      )
    }
    demand(this.#options.right, call.declared?.right ?? 'read', call.action)
    if (call.span === 'longLived') this.#reserve(0)
  }

  #settle(call: ServedCall, work: () => unknown): void {
    let result: unknown
    try {
      result = work()
    } catch (error) {
      this.#fail(call, error)
      return
    }
    if (!isThenable(result)) this.#succeed(call, result)
    else {
      this.#pauseIfFull()
      result.then(
        (value) => this.#succeed(call, value),
        (error: unknown) => this.#fail(call, error),
      )
    }
  }

  #succeed(call: ServedCall, result: unknown): void {
    let value = result
    try {
      if (call.declared === APPEND_CALL) value = this.#appended(call, result as Uint8Array)
      else if (call.declared === undefined && mayBeLarge(value)) this.#reserve(value.length)
      this.#send(KIND.result, call.id, value)
    } catch (error) {
      this.#fail(call, error)
      return
    } finally {
      releaseBytes(value)
    }
    this.#endCall(call)
  }

  /** Returns the answer to a submission. */
  #appended({ action, readBack }: ServedCall, outcomes: Uint8Array): unknown {
    const { open, onForbidden } = this.#options
    // The engine refuses the appends of a limited token one by one, in their outcomes.
    if (open.isLimited && hasError(outcomes, 'ERR_FORBIDDEN')) onForbidden?.(action)
    const isWanted = Array.isArray(readBack) && this.#hasRoomForBytes()
    return isWanted ? withEvents(this.#reads, outcomes, readBack) : outcomes
  }

  #fail(call: ServedCall, thrown: unknown): void {
    const error = fromNative(thrown)
    if (hasCode(error, 'ERR_FORBIDDEN')) this.#options.onForbidden?.(call.action)
    this.#refuse(call, error)
    this.#endCall(call)
  }

  #endCall({ id, span, bytes }: ServedCall): void {
    this.#calls.delete(id)
    this.#callBytes[span] -= bytes
    this.#dropCallbacks(id)
    this.#pauseIfFull()
    this.#endIfDone()
  }

  /** Refuses a large answer, or a long-lived call with large filters, for which the server has no memory. */
  #reserve(answerBytes: number): void {
    if (this.#reservation?.growTo(this.#heldBytes(answerBytes)) !== false) return
    const { limit, used } = this.#options.memory as MemoryBudget
    throw overloaded(
      `The clients of the server hold its ${limit} bytes for large calls and responses: try again later.`,
      used,
    )
  }

  /** Ordinary batches and filters are not counted, so they are never refused. */
  #heldBytes(answerBytes = 0): number {
    const bytes = this.#channel.unsentBytes + this.#callBytes.longLived + answerBytes
    const uncounted = this.#isCrowded ? FULL_BYTES : UNCOUNTED_BYTES
    return this.#channel.isOpen && bytes > uncounted ? bytes : 0
  }

  get #isCrowded(): boolean {
    return this.#share.unsentBytes > CROWDED_BYTES
  }

  #countUnsent(): void {
    const bytes = this.#channel.isOpen ? this.#channel.unsentBytes : 0
    this.#share.unsentBytes += bytes - this.#sharedBytes
    this.#sharedBytes = bytes
    this.#reservation?.setTo(this.#heldBytes())
  }

  #write(
    declared: CallDeclaration<never, unknown, never>,
    given: unknown,
    call: ServedCall,
  ): Promise<unknown> {
    const { open, settings } = this.#options
    if (declared.appendsOf !== undefined) {
      const appends = declared.appendsOf(given as never)
      if (!(appends instanceof Uint8Array)) throw invalidArgument('submission', 'is missing')
      updateRetryHeaders(appends, call.isRepeated, settings)
    }
    if (declared !== APPEND_CALL) return open.writer.call(declared, given as never, call as never)
    const { right } = this.#options
    if (right !== 'admin' && hasReserved(given as Uint8Array))
      demand(right, 'admin', APPENDING_RESERVED)
    // An append is never stopped.
    return open.writer.call(APPEND_CALL, given as Uint8Array)
  }

  #refuse(call: ServedCall, error: unknown): void {
    if (this.#isClosing && call.signal.aborted) return
    // The store has closed. Later appends must not pass this one, so the connection takes nothing more.
    if (hasCode(error, 'ERR_CLOSED') && this.#options.open.session.closed) void this.close()
    else this.#send(KIND.error, call.id, toData(error))
  }

  #send(kind: number, id: number, value: unknown): void {
    // A call that a closing server has stopped has not ended for its caller.
    if (
      kind === KIND.result &&
      this.#isClosing &&
      this.#calls.get(id)?.mayLast &&
      this.#calls.get(id)?.signal.aborted
    )
      return
    this.#channel.send(encode(kind, id, value, borrow))
    this.#pauseIfFull()
  }

  #ask(of: number, request: unknown): Promise<unknown> {
    return new Promise((resolve, reject) => {
      if (this.#calls.get(of)?.signal.aborted !== false) throw closed()
      this.#lastCallback = (this.#lastCallback % 0xffff_ffff) + 1
      this.#callbacks.set(this.#lastCallback, { of, resolve, reject })
      this.#send(KIND.callback, this.#lastCallback, [of, request])
    })
  }

  #stop(id: number, reason?: string): void {
    this.#calls.get(id)?.stop(reason)
    this.#dropCallbacks(id)
  }

  #dropCallbacks(call: number): void {
    for (const [id, { of, reject }] of this.#callbacks) {
      if (of === call && this.#callbacks.delete(id)) reject(closed())
    }
  }

  #hasRoomForBytes(): boolean {
    return this.#channel.unsentBytes < (this.#isCrowded ? SMALL_CALL_BYTES : FULL_BYTES)
  }

  #hasRoom(): boolean {
    if (!this.#channel.isOpen) return true
    return this.#reading < (this.#isCrowded ? 1 : MAX_READING) && this.#hasRoomForBytes()
  }

  /** So a client that does not read costs no memory, however much it asks for. */
  #whenRoom<T>(work: () => T | Promise<T>): T | Promise<T> {
    if (this.#waitingForRoom.length > 0 || !this.#hasRoom())
      return new Promise<void>((go) => this.#waitingForRoom.push(go)).then(() => this.#read(work))
    this.#reading++
    return this.#read(work)
  }

  #read<T>(work: () => T | Promise<T>): T | Promise<T> {
    let result: T | Promise<T> | undefined
    try {
      if (!this.#channel.isOpen) throw closed()
      result = work()
      return result
    } finally {
      if (isThenable(result)) result.then(this.#endRead, this.#endRead)
      else this.#endRead()
    }
  }

  readonly #endRead = (): void => {
    this.#reading--
    this.#makeRoom()
  }

  #makeRoom(): void {
    while (this.#waitingForRoom.length > 0 && this.#hasRoom()) {
      this.#reading++
      this.#waitingForRoom.shift()?.()
    }
  }

  sent(): void {
    this.#makeRoom()
    this.#pauseIfFull()
  }

  #pauseIfFull(): void {
    const isFull = this.#channel.unsentBytes > PAUSE_BYTES || this.#callBytes.short > PAUSE_BYTES
    this.#channel.pause('calls', isFull)
    this.#countUnsent()
  }

  ended(): void {
    for (const unwatch of this.#unwatch) unwatch()
    this.#countUnsent()
    for (const id of this.#calls.keys()) this.#stop(id)
    this.#makeRoom()
    this.#endIfDone()
  }

  /** Ends it at once, and stops its calls. */
  destroy(): Promise<void> {
    this.#channel.destroy()
    return this.done
  }

  /** Takes no more calls, lets short ones finish, and stops the others, which the client makes again elsewhere. */
  close(): Promise<void> {
    if (this.#isClosing) return this.done
    this.#isClosing = true
    const timer = setTimeout(() => this.#channel.destroy(), LAST_MS)
    void this.done.then(() => clearTimeout(timer))
    for (const [id, call] of this.#calls) if (call.mayLast) this.#stop(id)
    this.#endIfDone()
    return this.done
  }

  #endIfDone(): void {
    if (this.#calls.size > 0) return
    if (!this.#channel.isOpen) {
      this.#reads.close()
      this.#onDone()
    } else if (this.#isClosing) this.#channel.end()
  }
}

/** The connections of a listener. */
export class Connections {
  readonly #all = new Set<Connection>()
  /** The newest one of each client. */
  readonly #ofClients = new Map<string, Connection>()

  add(channel: Channel, terms: ConnectionOptions): Connection {
    let own: string | undefined
    // Bytes of a connection that its client has given up may still come. They must not be run after those of the next one.
    const replace = async (client: string): Promise<void> => {
      if (own !== undefined) throw new Error('greeted twice')
      own = client
      const before = this.#ofClients.get(client)
      this.#ofClients.set(client, connection)
      if (before !== undefined) await within(LAST_MS, before.destroy(), undefined)
    }
    const connection = new Connection(channel, { ...terms, replace })
    this.#all.add(connection)
    void connection.done.then(() => {
      this.#all.delete(connection)
      if (own !== undefined && this.#ofClients.get(own) === connection) this.#ofClients.delete(own)
    })
    return connection
  }

  async close(): Promise<void> {
    await Promise.all([...this.#all].map((connection) => connection.close()))
  }
}

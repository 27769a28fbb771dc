// The server's side of an RPC connection. It performs the handshake, checks permissions, runs calls, and limits the
// memory that a slow or greedy client can hold.

import { PROTOCOL } from '../../core/addon/layouts.js'
import { type AppendSettings, updateRetryHeaders } from '../../core/append/packed.js'
import { hasError } from '../../core/append/receipt.js'
import { APPENDING_RESERVED, hasReserved } from '../../core/append/reserved.js'
import { APPEND_CALL } from '../../core/calls/declared.js'
import type { CallDeclaration } from '../../core/calls/writer.js'
import type { StoreContext } from '../../core/context.js'
import { type ErrorData, fromData, otherRelease, toData } from '../../core/errors/error-data.js'
import {
  closed,
  fromNative,
  hasCode,
  invalidArgument,
  isWriterUnavailable,
  overloaded,
} from '../../core/errors/errors.js'
import { invariant } from '../../core/errors/invariant.js'
import { clearTimeout, setTimeout, type Weak, weakRef } from '../../core/loop/platform.js'
import { isThenable } from '../../core/loop/thenable.js'
import { within } from '../../core/loop/time.js'
import { rpcReadBudget } from '../../core/loop/turn-budget.js'
import type { CallHandler } from '../../core/part.js'
import { demand, type Permission } from '../../core/permissions.js'
import type { KeyRing } from '../../files/secrets.js'
import { contention } from '../../folds/commands/contention.js'
import { knownDeclarations } from '../../personal/hook.js'
import { answerChallenge } from './authentication.js'
import type { Channel, Receiver } from './channel.js'
import type { HandshakeRequest, HandshakeResponse } from './handshake.js'
import { type MemoryBudget, Reservation, SMALL_CALL_BYTES } from './memory-budget.js'
import { EngineBytes, encode, KIND, type Message } from './messages.js'
import { OpenReads } from './open-reads.js'
import { ClientConditions } from './problem-sharing.js'
import { withEvents } from './read-backs.js'
import { READING_CALLS, type ReadingRow } from './reading-calls.js'
import { reachSeen } from './seen.js'
import { type CallMessage, ServedCall } from './served-call.js'
import { Share } from './share.js'
import { borrow } from './spare-buffers.js'
import { StatusSender } from './status-sender.js'
import { UntrustedConditions } from './untrusted-conditions.js'

/** The size limit and the timeout of a handshake request. */
export const HANDSHAKE_BYTES = 4096
const HANDSHAKE_MS = 60_000
/** The limit on concurrent calls for each connection. Each subscription, consumer and projection uses one or two. */
const MAX_CALLS = 16_384
/** How many reads of one connection may build batches at the same time. */
const MAX_READING = 4
/** No new batch is built while this many bytes are unsent. */
const FULL_BYTES = 2 << 20
/** The server stops reading from a connection whose unsent responses, or whose running calls, exceed this size. */
const PAUSE_BYTES = 64 << 20
/** How much a connection may hold in responses and filters before that counts against the server's memory budget. */
const UNCOUNTED_BYTES = 8 << 20
/**
 * Once all connections of a token have this many unsent bytes in total, each gets only one batch at a time, and smaller
 * responses count against the budget too.
 */
const CROWDED_BYTES = 64 << 20
/** How long a closing connection gets to finish its calls and deliver their responses. */
const CLOSING_MS = 2000

/** The settings that a listener passes to each of its connections. */
export interface ConnectionOptions {
  readonly context: StoreContext
  /** The writer's calls, by name. */
  readonly calls: ReadonlyMap<string, Pick<CallHandler, 'declared'>>
  /** Reading calls that other parts add to `READING_CALLS`. */
  readonly moreReads?: Readonly<Record<string, ReadingRow>>
  /** The client's permission. */
  readonly right: Permission
  /** The IP address of a network client. */
  readonly address?: string | undefined
  /** The size limit of a message. */
  readonly maxBytes: number
  /** Set for network clients, which also read through this connection. It overrides the settings in their appends. */
  readonly settings?: AppendSettings
  /** The memory budget that all clients of a server share. Large responses reserve from it. */
  readonly memory?: MemoryBudget
  /** The server resources that the client's token is using. */
  readonly share?: Share
  /** Throws unless the request comes from a process of this directory. Returns the writer's own proof for the response. */
  admit?(handshakeRequest: HandshakeRequest): Pick<HandshakeResponse, 'proof' | 'key'>
  /** Set if the client has to prove that it has one of these keys. */
  readonly keys?: KeyRing | undefined
  /** Called when a call, or some of its appends, is denied to the client's token. */
  readonly onForbidden?: ((action: string) => void) | undefined
  /** Releases the writer lock of a shared directory. */
  resign?(): void
  /** Closes the client's previous connection, and resolves when its calls have ended. */
  replace?(client: string): Promise<void>
}

const mayBeLarge = (value: unknown): value is { readonly length: number } =>
  value instanceof Uint8Array || value instanceof EngineBytes || typeof value === 'string'

/** Frees the engine's memory in a response. Such bytes are either the whole value, or the last element of an array. */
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

export class RpcConnection implements Receiver {
  /** Resolves when the connection is closed and all its calls have ended. */
  readonly done: Promise<void>
  readonly #channel: Channel
  readonly #options: ConnectionOptions
  readonly #reads: OpenReads
  readonly #calls = new Map<number, ServedCall>()
  readonly #callbacks = new Map<number, Callback>()
  #lastCallback = 0
  isEstablished = false
  #isClosing = false
  readonly #status: StatusSender
  /** Whether the client has made a call since the handshake. Until then, it may ignore a status. */
  #hasCalled = false
  #reading = 0
  readonly #waitingForRoom: (() => void)[] = []
  /** The size of the running calls. Long-lived ones are counted separately, because pausing does not make them end. */
  readonly #callBytes = { short: 0, longLived: 0 }
  /** Reserves memory for large unsent responses, and for the filters of long-lived calls. */
  readonly #reservation: Reservation | undefined
  readonly #share: Share
  /** This connection's contribution to `Share.unsentBytes`. */
  #sharedBytes = 0
  readonly #unwatch: (() => void)[] = []
  #conditions: ClientConditions | undefined
  #untrusted: UntrustedConditions | undefined
  #onDone!: () => void

  constructor(channel: Channel, options: ConnectionOptions) {
    this.#channel = channel
    this.#options = options
    this.#status = new StatusSender(options.context)
    this.#share = options.share ?? new Share(false)
    this.#reads = new OpenReads(options.context.session, this.#share.turns, (work) =>
      this.#whenRoom(work),
    )
    this.#reservation = options.memory && new Reservation(options.memory, this.#share)
    this.done = new Promise((resolve) => {
      this.#onDone = resolve
    })
    channel.receiver = this
    RpcConnection.#endUnlessEstablished(weakRef(this))
  }

  static #endUnlessEstablished(own: Weak<RpcConnection>): void {
    setTimeout(() => {
      const connection = own.deref()
      if (connection !== undefined && !connection.isEstablished) connection.#channel.destroy()
    }, HANDSHAKE_MS).unref()
  }

  /** The size of the running calls, excluding long-lived ones. */
  get callBytes(): number {
    return this.#callBytes.short
  }

  receive({ kind, id, value, bytes }: Message): void {
    if (kind === KIND.call || kind === KIND.repeat) {
      const [name, given] = value as CallMessage
      this.#hasCalled = this.isEstablished
      if (!this.isEstablished) void this.#handshake(id, name, given as HandshakeRequest)
      // A closing server ignores new calls. The client resends them to the next server, in order.
      else if (!this.#isClosing) this.#run(id, value as CallMessage, kind === KIND.repeat, bytes)
    } else if (kind === KIND.stop) this.#stop(id, typeof value === 'string' ? value : undefined)
    else if (kind === KIND.ping) this.#send(KIND.pong, 0, null)
    else if (kind === KIND.conditions) this.#takeConditions(value)
    else if (kind === KIND.reply || kind === KIND.refusal) {
      const request = this.#callbacks.get(id)
      this.#callbacks.delete(id)
      if (kind === KIND.reply) request?.resolve(value)
      else request?.reject(fromData({ ...(value as ErrorData) }))
    }
  }

  /** A limited token does not learn of the store's problems, and only an unlimited one that may write adds its own text. */
  #takeConditions(given: unknown): void {
    const { context, right, address } = this.#options
    const { conditions } = context.session.health
    if (!this.isEstablished || !this.#channel.isOpen) return
    if (!context.access.isLimited)
      this.#conditions ??= new ClientConditions(conditions, (known) =>
        this.#send(KIND.conditions, 0, known),
      )
    if (context.access.isLimited || right === 'read') {
      this.#untrusted ??= UntrustedConditions.of(conditions)
      this.#untrusted.receive(this, given, address)
    } else this.#conditions?.receive(given)
  }

  async #handshake(
    id: number,
    name: string,
    handshakeRequest: HandshakeRequest | null,
  ): Promise<void> {
    const { right, maxBytes, admit, keys, resign, replace } = this.#options
    if (name !== 'hello' || typeof handshakeRequest?.version !== 'number') {
      this.#channel.destroy()
      return
    }
    try {
      const proofs = admit?.(handshakeRequest)
      if (handshakeRequest.version !== PROTOCOL)
        return this.#refuseHandshake(id, otherRelease(handshakeRequest.version, PROTOCOL))
      if (keys !== undefined && !this.#channel.isAuthenticated) {
        const { challenge, records } = answerChallenge(keys, handshakeRequest.challenge)
        this.#send(KIND.result, id, { challenge })
        return this.#channel.authenticate(records)
      }
      if (typeof handshakeRequest.client === 'string') await replace?.(handshakeRequest.client)
      const { session, path, access } = this.#options.context
      const { seen } = handshakeRequest
      const hasDiverged = seen !== undefined && !(await reachSeen(session, seen, access.isLimited))
      const peer = {
        version: PROTOCOL,
        right,
        isLimited: access.isLimited,
        ...(path === undefined && { isInMemory: true as const }),
        limits: access.limits?.digest,
        status: this.#status.current(),
        node: session.health.node,
        ...(session.health.hasCurrentReads && { hasCurrentReads: true as const }),
        canResign: resign !== undefined,
        hasDiverged,
        marks: this.#isLocal ? contention(this.#options.context).marks : [],
        ...proofs,
      }
      this.#send(KIND.result, id, peer)
      this.isEstablished = true
      this.#channel.maxBytes = maxBytes
      if (this.#channel.isOpen && this.#unwatch.length === 0) this.#watch()
    } catch (error) {
      // Report the error if this node is behind the client, or if the keys do not match. Otherwise this listener
      // belongs to another store or is closing, so just hang up, and the client tries the next.
      const isBehind = isWriterUnavailable(error) && handshakeRequest.seen !== undefined
      if (isBehind || hasCode(error, 'ERR_KEY')) this.#refuseHandshake(id, toData(error))
      else this.#channel.destroy()
    }
  }

  #refuseHandshake(id: number, error: ErrorData): void {
    this.#send(KIND.error, id, error)
    this.#channel.end()
  }

  /** Whether the client is a thread or process on this machine, which reads the store's files itself. */
  get #isLocal(): boolean {
    return this.#options.settings === undefined
  }

  #watch(): void {
    const { session, queue } = this.#options.context
    this.#unwatch.push(knownDeclarations(queue).watch(() => this.#sendStatus()))
    if (session.health.node !== undefined)
      this.#unwatch.push(session.health.watch(() => this.#sendStatus()))
    if (this.#isLocal)
      this.#unwatch.push(
        contention(this.#options.context).watch((mark, isSet) =>
          this.#send(KIND.mark, 0, [mark, isSet]),
        ),
      )
  }

  #sendStatus(): void {
    // Over the network, a changed status is sent ahead of any message, so a pong is enough to trigger it.
    if (!this.#isLocal) this.#send(KIND.pong, 0, null)
    else if (!this.#options.context.session.closed)
      this.#send(KIND.status, 0, this.#status.current())
  }

  first(): Buffer | undefined {
    if (this.#isLocal || !this.isEstablished || this.#options.context.session.closed)
      return undefined
    const status = this.#status.news(this.#hasCalled)
    return status && encode(KIND.status, 0, status)
  }

  /**
   * Runs a call. If it does not have to wait, as most short reads do not, it is answered within the socket's callback.
   */
  #run(id: number, message: CallMessage, isRepeated: boolean, bytes: number): void {
    const [name, given, , , isCurrent] = message
    const { calls, moreReads, resign } = this.#options
    const declared = calls.get(name)?.declared
    const row = declared ?? rowOf(READING_CALLS, name) ?? rowOf(moreReads, name)
    if (name === 'resign') resign?.()
    else if (row === undefined)
      this.#send(KIND.error, id, toData(invalidArgument('call', 'is not known')))
    else if (this.#calls.has(id)) this.#channel.destroy()
    else {
      const ask = (request: unknown) => this.#ask(id, request)
      const call = new ServedCall({ id, message, bytes, isRepeated }, declared, row.lasts, ask)
      this.#calls.set(id, call)
      this.#callBytes[call.span] += bytes
      this.#settle(call, () => {
        this.#admit(call)
        if (!('run' in row)) return this.#write(row, given, call)
        const { context } = this.#options
        const read = () => row.run(this.#reads, given as never, call, context)
        const { catchUp, health } = context.session
        return isCurrent === true && health.hasCurrentReads && catchUp
          ? catchUp('read').then(read)
          : read()
      })
    }
  }

  #admit(call: ServedCall): void {
    invariant(this.isEstablished, 'no call runs before the handshake is complete')
    const { short, longLived } = this.#callBytes
    invariant(
      this.#calls.size > 1 || short + longLived === call.bytes,
      'a call that has ended no longer counts against its connection',
    )
    if (this.#calls.size > MAX_CALLS || this.#callBytes.longLived > PAUSE_BYTES) {
      throw overloaded(
        `A connection may have ${MAX_CALLS} calls and subscriptions at a time, with ${PAUSE_BYTES >> 20} MiB of filters: close some, or open another connection.`,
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
      invariant(this.#calls.get(call.id) === call, 'a call is answered only once')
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

  /** Builds the response to a submission: its outcomes, and the stored events if the client asked for them. */
  #appended({ action, readBack }: ServedCall, outcomes: Uint8Array): unknown {
    const { context, onForbidden } = this.#options
    // The engine denies a limited token's appends individually, in their outcomes.
    if (context.access.isLimited && hasError(outcomes, 'ERR_FORBIDDEN')) onForbidden?.(action)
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

  /** Reserves memory for a large response or large filters, and throws ERR_OVERLOADED if the budget is exhausted. */
  #reserve(answerBytes: number): void {
    if (this.#reservation?.growTo(this.#heldBytes(answerBytes)) !== false) return
    const { limit, used } = this.#options.memory as MemoryBudget
    throw overloaded(
      `Clients are using all ${limit} bytes that the server has for large calls and responses: try again later.`,
      used,
    )
  }

  /** Returns the bytes to reserve. Ordinary batches and filters count as 0, so they are never rejected. */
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
    const { context, settings } = this.#options
    if (declared.appendsOf !== undefined) {
      const appends = declared.appendsOf(given as never)
      if (!(appends instanceof Uint8Array)) throw invalidArgument('submission', 'is missing')
      updateRetryHeaders(appends, call.isRepeated, settings)
    }
    if (declared !== APPEND_CALL)
      return context.writer.call(declared, given as never, call as never)
    const { right } = this.#options
    if (right !== 'admin' && hasReserved(given as Uint8Array))
      demand(right, 'admin', APPENDING_RESERVED)
    // Appends cannot be cancelled, so they get no signal.
    return context.writer.call(APPEND_CALL, given as Uint8Array)
  }

  #refuse(call: ServedCall, error: unknown): void {
    if (this.#isClosing && call.signal.aborted) return
    // The store has closed. Close the connection instead of replying, so that later appends cannot overtake this one.
    if (hasCode(error, 'ERR_CLOSED') && this.#options.context.session.closed) void this.close()
    else this.#send(KIND.error, call.id, toData(error))
  }

  #send(kind: number, id: number, value: unknown): void {
    // Send no result for a call that the closing server stopped. The client must resend it to the next server.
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

  /**
   * Runs a read once the client has received enough of the earlier responses. A client that stops reading therefore
   * cannot fill the memory, however much it requests.
   */
  #whenRoom<T>(work: () => T | Promise<T>): T | Promise<T> {
    if (this.#waitingForRoom.length > 0 || !this.#hasRoom())
      return new Promise<void>((go) => this.#waitingForRoom.push(go)).then(() =>
        this.#readInTurn(work),
      )
    this.#reading++
    return this.#readInTurn(work)
  }

  #readInTurn<T>(work: () => T | Promise<T>): T | Promise<T> {
    if (!rpcReadBudget.isSpent()) return this.#read(work)
    return rpcReadBudget.nextTurn(this.#share.turns).then(() => this.#read(work))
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
    this.#conditions?.close()
    this.#untrusted?.receive(this, [])
    this.#countUnsent()
    for (const id of this.#calls.keys()) this.#stop(id)
    this.#makeRoom()
    this.#endIfDone()
  }

  /** Closes the connection at once, and stops its calls. */
  destroy(): Promise<void> {
    this.#channel.destroy()
    return this.done
  }

  /**
   * Closes gracefully: accepts no new calls, lets short ones finish, and stops long ones, which the client resends
   * elsewhere.
   */
  close(): Promise<void> {
    if (this.#isClosing) return this.done
    this.#isClosing = true
    const timer = setTimeout(() => this.#channel.destroy(), CLOSING_MS)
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
  readonly #all = new Set<RpcConnection>()
  /** The newest connection of each client. */
  readonly #byClient = new Map<string, RpcConnection>()

  add(channel: Channel, options: ConnectionOptions): RpcConnection {
    let own: string | undefined
    // Calls may still arrive on a connection that its client has abandoned. They must not run after those of the new
    // one.
    const replace = async (client: string): Promise<void> => {
      if (own !== undefined) throw new Error('the handshake was repeated')
      own = client
      const before = this.#byClient.get(client)
      this.#byClient.set(client, connection)
      if (before !== undefined) await within(CLOSING_MS, before.destroy(), undefined)
    }
    const connection = new RpcConnection(channel, { ...options, replace })
    this.#all.add(connection)
    void connection.done.then(() => {
      this.#all.delete(connection)
      if (own !== undefined && this.#byClient.get(own) === connection) this.#byClient.delete(own)
    })
    return connection
  }

  async close(): Promise<void> {
    await Promise.all([...this.#all].map((connection) => connection.close()))
  }
}

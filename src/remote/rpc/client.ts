// The RPC client. A store uses RPC when its writer is elsewhere: in another thread or process of a shared directory, or
// on a server. Connections break and writers change, so the client keeps each call until it is answered, and resends it
// over the next connection. Deduplication in the writer makes that safe.
//
// A `Dialer` makes the connections, and `connection.ts` is the server's side. See docs/internals/rpc.md.

import { isUint8Array } from 'node:util/types'
import type { NativeStore } from '../../core/addon/binding.js'
import { hasConditions, updateRetryHeaders } from '../../core/append/packed.js'
import { hasError } from '../../core/append/receipt.js'
import { APPEND_CALL } from '../../core/calls/declared.js'
import {
  diverged,
  type ErrorData,
  fromData,
  limitsChanged,
  toData,
} from '../../core/errors/error-data.js'
import { appendAborted, closed, hasCode, limitExceeded } from '../../core/errors/errors.js'
import { invariant } from '../../core/errors/invariant.js'
import type { Condition } from '../../core/health/conditions.js'
import { offAbort, onAbort } from '../../core/loop/abort.js'
import { clearInterval, pause, queueMicrotask, setInterval } from '../../core/loop/platform.js'
import { TIMEOUTS } from '../../core/loop/timeouts.js'
import type { ConnectionState } from '../../types/index.js'
import { Submissions } from '../submissions.js'
import type { Dialer } from './dialer.js'
import {
  type EstablishedChannel,
  type LogStatus,
  type Peer,
  seenOf,
  takeMark,
} from './handshake.js'
import { Heartbeat } from './heartbeat.js'
import { silenceLimitOf, tickOf } from './liveness.js'
import { encode, KIND, type Message } from './messages.js'
import { PendingCall, type RemoteCall, type RemoteOptions } from './pending-call.js'
import type { OutcomesWithEvents } from './read-backs.js'
import { RetryHeaders } from './retry-headers.js'
import { afterRetry, outcomesAfterRetry } from './written.js'

/** The limit on short calls in flight. Further ones queue in the client, so that the server need not reject them. */
const MAX_IN_FLIGHT = 1024
/**
 * A faulty network may allow connections but drop every large call, which would then be retried for ever. So after this
 * many attempts, traffic no longer resets a call's timeout, and each further attempt uses up 1/`MAX_ATTEMPTS` of it.
 */
const FREE_ATTEMPTS = 3
const MAX_ATTEMPTS = 50
/** The timeout for calls while the store is closing. */
const CLOSING_MS = 5000
/** The pause before reconnecting after a writer failed to open the store because the disk is full. */
const REDIAL_MS = 1000
/** Errors that are specific to one node, so that another node may still be able to write. */
const NODE_FAILURES = ['ERR_JOURNAL', 'ERR_DISK_FULL', 'ERR_POISONED', 'ERR_READ_ONLY'] as const

export class RpcClient {
  /** The other side's response to the latest handshake. */
  peer!: Peer
  /** The other side's latest status. */
  status!: LogStatus
  info!: string
  /** The store's declaration of personal data. */
  declaration = ''
  /** Listeners that are called when the server's log turns out to lack what this client has seen, as after a restore. */
  readonly onDiverged = new Set<(error: () => Error) => void>()
  /** Listeners that are called when the client has reconnected, and earlier events may look different to it. */
  readonly onViewChanged = new Set<() => void>()
  /**
   * Whether this client has read or written state values. The status does not count those, so failover needs to know.
   */
  hasUsedValues = false
  /** Receives the conditions that the other side knows. */
  onConditions: ((conditions: readonly Condition[]) => void) | undefined
  /** While this is set, appends fail with it, and are not sent. */
  appendRefusal: ErrorData | undefined
  readonly #dialer: Dialer
  readonly #closing = new AbortController()
  readonly #headers = new RetryHeaders()
  readonly #listeners: (() => void)[] = []
  #timeoutMs: number
  #established: EstablishedChannel | undefined
  #heartbeat: Heartbeat | undefined
  /** Submits appends directly to the engine, bypassing the connection, if the writer is a thread of this process. */
  #direct: Submissions | undefined
  #dialing: Promise<void> | undefined
  /** The error with which the last attempt to reconnect gave up. */
  #refusal: ErrorData | undefined
  /** The error of the latest divergence. */
  #divergence: ErrorData | undefined
  #changesOfLimits = 0
  /** Cancels the search for a healthy node. */
  #search: AbortController | undefined
  /** The unanswered calls, in the order in which they were made. */
  readonly #pending = new Map<number, PendingCall>()
  readonly #unsent = new Set<PendingCall>()
  #lastId = 0
  #inFlight = 0
  /** The number of pending calls that keep the process alive. */
  #alive = 0
  #ticker: NodeJS.Timeout | undefined

  constructor(dialer: Dialer, first: EstablishedChannel) {
    this.#dialer = dialer
    this.#timeoutMs = dialer.timeoutMs
    this.#use(first)
  }

  get state(): ConnectionState {
    if (this.#closing.signal.aborted) return 'closed'
    if (this.#established !== undefined)
      return this.problem === undefined ? 'connected' : 'degraded'
    return this.#dialing === undefined ? 'disconnected' : 'reconnecting'
  }

  get isConnected(): boolean {
    return this.#established !== undefined
  }

  /** Why this client may currently miss what others write, or undefined if all is well. */
  get problem(): string | undefined {
    if (this.#closing.signal.aborted) return closed().message
    if (this.#established === undefined) return (this.#refusal ?? this.silence).message
    const isStalled =
      !this.#dialer.isNetwork && (this.#heartbeat?.silentMs ?? 0) >= TIMEOUTS.nodeStalled
    return isStalled ? 'The process of the node is busy or stopped.' : this.status.problem
  }

  /** Calls back whenever `state` or `problem` may have changed. */
  watch(listener: () => void): void {
    this.#listeners.push(listener)
  }

  call<Args, Result>(
    declared: RemoteCall<Args, Result>,
    args: NoInfer<Args>,
    options: RemoteOptions = {},
  ): Promise<Result> {
    return new Promise((resolve, reject) => {
      if (this.#closing.signal.aborted) throw closed()
      if (this.appendRefusal !== undefined && declared.writes === 'append')
        throw fromData({ ...this.appendRefusal })
      const { signal } = options
      signal?.throwIfAborted()
      const pending = new PendingCall(this.#nextId(), declared, args, options)
      pending.resolve = resolve
      pending.reject = reject
      if (declared.writes === 'once' && !options.isOverRpc)
        pending.ownHeader = this.#headers.next(declared.runsBeside === true)
      this.#pending.set(pending.id, pending)
      this.#unsent.add(pending)
      if (signal !== undefined) {
        pending.onAbort = () => this.#stop(pending)
        onAbort(signal, pending.onAbort)
      }
      const ticker = this.#startTicker()
      if (declared.lasts !== 'long-lived' && this.#alive++ === 0) ticker.ref()
      if (this.#established === undefined) this.#redial()
      else if (declared.lasts === undefined) this.#sendQueued()
      else this.#send(pending)
    })
  }

  /** Cancels the call with these arguments. Used when all of its appends have been aborted. */
  drop(args: unknown): void {
    for (const pending of this.#pending.values())
      if (pending.args === args) this.#fail(pending, toData(appendAborted(undefined, false)))
  }

  /**
   * Returns a function that throws if, since this call, the log has diverged or the token's limits have changed. For a
   * follower it ignores changed limits, because the follower continues within the new ones.
   */
  pinLog(isFollower = false): () => void {
    const [before, changes] = [this.#divergence, this.#changesOfLimits]
    return () => {
      if (this.#divergence !== before) throw fromData({ ...(this.#divergence as ErrorData) })
      if (this.#changesOfLimits !== changes && !isFollower) throw fromData(limitsChanged())
    }
  }

  /** Sends a call on the current connection only. It is never resent, and its response is ignored. */
  sendOneWay(name: string, given?: unknown): void {
    this.#established?.channel.send(encode(KIND.call, this.#nextId(), [name, given]))
  }

  sendConditions(conditions: readonly Condition[]): void {
    this.#established?.channel.send(encode(KIND.conditions, 0, conditions))
  }

  #nextId(): number {
    this.#lastId = (this.#lastId % 0xffff_ffff) + 1
    return this.#lastId
  }

  /** The error for a call that got no response. */
  get silence(): ErrorData {
    return this.#dialer.silence()
  }

  /** Returns the unanswered appends, so that another RPC client can send them. From then on they count as sent. */
  handOverAppends(): Uint8Array[] {
    const appends = [...this.#pending.values()].filter(({ declared }) => declared === APPEND_CALL)
    for (const pending of appends) {
      pending.attempts++
      pending.options.onSend?.()
    }
    return appends.map(({ args }) => args as Uint8Array)
  }

  /** Whether the writer is the thread that this client's dialer has started. */
  get hasLock(): boolean {
    return this.#dialer.hasLock === true
  }

  /** The writer's engine, if it is in this process. Use it only for reading. */
  get writerEngine(): NativeStore | undefined {
    return this.#direct?.native ?? undefined
  }

  /** Appends to the writer's engine, if that is in this process and no earlier call is still waiting to be sent. */
  get directEngine(): Submissions | undefined {
    return this.#unsent.size === 0 ? this.#direct : undefined
  }

  /** Starts using a new connection, and resends the pending calls. */
  #use(established: EstablishedChannel): void {
    const { channel, peer } = established
    if (peer.hasDiverged) {
      // Every pending call may depend on events that no longer exist.
      const divergence = diverged(this.status.newest)
      this.#divergence = divergence
      for (const listener of this.onDiverged) listener(() => fromData(divergence))
      for (const pending of this.#pending.values()) this.#fail(pending, this.#divergence)
    }
    const mayLackDeletions = peer.hasDiverged && this.status.deletionEpoch > 0
    const hasOtherLimits = this.peer !== undefined && this.peer.limits !== peer.limits
    if (hasOtherLimits) this.#failWithEarlierLimits()
    this.#established = established
    this.#heartbeat = new Heartbeat(channel)
    this.peer = peer
    this.#takeStatus(peer.status)
    const { key } = peer
    const direct = key === undefined ? undefined : new Submissions(() => key)
    this.#direct = direct?.native === null ? undefined : direct
    channel.receiver = {
      receive: (message) => this.#receive(message, established),
      ended: () => this.#onDisconnect(established),
    }
    // Notify later, because calls made by the listeners must not overtake the pending ones.
    if (hasOtherLimits || mayLackDeletions)
      queueMicrotask(() => {
        for (const listener of this.onViewChanged) listener()
      })
    if (!channel.isOpen) {
      this.#onDisconnect(established)
      return
    }
    for (const pending of this.#unsent)
      if (pending.declared.lasts === 'long-lived') this.#send(pending)
    for (const pending of this.#unsent) {
      if (pending.declared.lasts !== undefined || this.#inFlight < MAX_IN_FLIGHT)
        this.#send(pending)
    }
    if (this.#isWatched) this.#startTicker()
    this.#changed()
  }

  /** Fails the calls that depend on what the previous token could see: those already sent, and conditional appends. */
  #failWithEarlierLimits(): void {
    this.#changesOfLimits++
    for (const pending of this.#pending.values()) {
      const { declared, args, attempts, hasNoTimeout } = pending
      if (declared.lasts === 'long-lived' || hasNoTimeout) continue
      if (attempts > 0 || (declared === APPEND_CALL && hasConditions(args as Uint8Array)))
        this.#fail(pending, limitsChanged())
    }
  }

  #takeStatus(status: LogStatus): void {
    this.status = status
    this.info = status.info ?? this.info
    this.declaration = status.declaration ?? this.declaration
  }

  /** Notifies the watchers. While the connected node is unhealthy, it also searches for a healthy one to move to. */
  #changed(): void {
    const established = this.#established
    if (established === undefined || this.status.problem === undefined) {
      this.#search?.abort()
      this.#search = undefined
    } else if (this.#search === undefined) {
      this.#search = new AbortController()
      const { signal } = this.#search
      const seen = seenOf(this.status, this.peer, this.hasUsedValues)
      this.#dialer.findHealthy?.(signal, seen).then(
        () => signal.aborted || established.channel.destroy(),
        () => {},
      )
    }
    for (const listener of this.#listeners) listener()
  }

  /** Handles a lost connection: queues its calls to be resent, and reconnects if necessary. */
  #onDisconnect(established: EstablishedChannel): void {
    if (this.#established !== established) return
    this.#established = undefined
    this.#heartbeat = undefined
    this.#direct?.close()
    this.#direct = undefined
    this.#inFlight = 0
    this.#unsent.clear()
    for (const pending of this.#pending.values()) {
      if (pending.isSent && pending.attempts > FREE_ATTEMPTS)
        pending.waitedMs += this.#timeoutMs / MAX_ATTEMPTS
      pending.isSent = false
      if (pending.options.signal?.aborted) this.#stop(pending)
      else this.#unsent.add(pending)
    }
    const { canTakeOver, isNetwork } = this.#dialer
    if (canTakeOver || isNetwork || this.#pending.size > 0) this.#redial()
    this.#changed()
  }

  #redial(): void {
    const { signal } = this.#closing
    if (signal.aborted || this.#dialing !== undefined) return
    this.#refusal = undefined
    const seen = seenOf(this.status, this.peer, this.hasUsedValues)
    this.#dialing = this.#dialer.dial(signal, seen).then(
      (established) => {
        this.#dialing = undefined
        if (signal.aborted) established.channel.destroy()
        else this.#use(established)
      },
      (error: unknown) => {
        // The next call will try to connect again.
        this.#dialing = undefined
        this.#refusal = toData(error)
        const isTransient = hasCode(error, 'ERR_DISK_FULL')
        for (const pending of this.#pending.values()) {
          if (!isTransient || !pending.hasNoTimeout) this.#fail(pending, toData(error))
        }
        if (this.#pending.size > 0)
          void pause(REDIAL_MS).then(() => this.#established ?? this.#redial())
        this.#changed()
      },
    )
    this.#changed()
  }

  #sendQueued(): void {
    for (const pending of this.#unsent) {
      if (this.#inFlight >= MAX_IN_FLIGHT) return
      this.#send(pending)
    }
  }

  #isNext(pending: PendingCall): boolean {
    return this.#unsent.size === 1 || this.#unsent.values().next().value === pending
  }

  #send(pending: PendingCall): void {
    const established = this.#established
    if (established === undefined) return
    const isAppend = pending.declared === APPEND_CALL
    const direct = isAppend ? this.#direct : undefined
    let bytes: Uint8Array
    try {
      invariant(this.#pending.get(pending.id) === pending, 'a settled call is never sent')
      invariant(!isAppend || this.#isNext(pending), 'appends are sent in the order of their calls')
      bytes = direct === undefined ? pending.encode() : (pending.args as Uint8Array)
      const { maxBytes } = established.channel
      if (bytes.length > maxBytes)
        throw limitExceeded(isAppend ? 'events' : 'value', 'bytes', maxBytes, bytes.length)
    } catch (error) {
      // Fail only this call. A server may be relaying arguments from its own client, which can be anything.
      this.#settle(pending).reject(error)
      return
    }
    this.#unsent.delete(pending)
    pending.isSent = true
    const isRepeated = pending.attempts++ > 0
    pending.options.onSend?.()
    if (pending.declared.lasts === undefined) this.#inFlight++
    if (direct === undefined) {
      established.channel.send(bytes as Buffer)
      return
    }
    if (isRepeated) updateRetryHeaders(bytes, true)
    const answer = (kind: number, value: unknown): void =>
      this.#receive({ kind, id: pending.id, value }, established)
    direct.append(bytes).then(
      (outcomes) => answer(KIND.result, outcomes),
      // A closing writer also closes the connection, and the append is then resent to the next writer.
      (error: unknown) => toData(error).code !== 'ERR_CLOSED' && answer(KIND.error, toData(error)),
    )
  }

  #receive({ kind, id, value }: Omit<Message, 'bytes'>, established: EstablishedChannel): void {
    if (this.#established !== established) return
    if (kind === KIND.status) {
      const { problem } = this.status
      this.#takeStatus(value as LogStatus)
      if (this.status.problem !== problem || this.status.declaration !== undefined) this.#changed()
    } else if (kind === KIND.mark) takeMark(established.peer, value)
    else if (kind === KIND.conditions) this.onConditions?.(value as Condition[])
    else if (kind === KIND.callback)
      void this.#runCallback(id, value as [number, never], established)
    else {
      const pending = this.#pending.get(id)
      if (pending !== undefined && kind === KIND.result) this.#takeResult(pending, value)
      else if (pending !== undefined && kind === KIND.error)
        this.#takeError(pending, value as ErrorData)
      this.#sendQueued()
    }
  }

  #takeResult(pending: PendingCall, result: unknown): void {
    if (pending.ownHeader !== undefined) this.#headers.settle(pending.ownHeader, 'done')
    if (pending.declared !== APPEND_CALL) {
      this.#settle(pending).resolve(result as never)
      return
    }
    const sent = result as Uint8Array | OutcomesWithEvents
    const outcomes = isUint8Array(sent) ? sent : sent[0]
    if (!isUint8Array(sent)) pending.options.readBack?.take(sent)
    this.#settle(pending).resolve(
      (pending.attempts > 1 ? outcomesAfterRetry(outcomes) : outcomes) as never,
    )
    if (this.peer.canResign && hasError(outcomes, 'ERR_POISONED')) this.#leavePoisoned()
    else if (this.#dialer.hasAlternatives && NODE_FAILURES.some((code) => hasError(outcomes, code)))
      this.#established?.channel.destroy()
  }

  #takeError(pending: PendingCall, error: ErrorData): void {
    const { ownHeader, attempts, declared, options } = pending
    if (ownHeader !== undefined && attempts === 1 && typeof error.horizon === 'number') {
      // The writer rejected the call because this machine's clock is behind its deduplication horizon. The call has not
      // run and has no other attempt, so it is safe to resend with a later time.
      pending.ownHeader = this.#headers.after(error.horizon, ownHeader)
      pending.attempts = 0
      if (declared.lasts === undefined) this.#inFlight--
      this.#send(pending)
    } else {
      const known = attempts > 1 && declared.writes !== undefined ? afterRetry(error) : error
      this.#reject(pending, known, options.signal?.aborted)
      const isNodeFailure =
        declared.writes !== undefined && NODE_FAILURES.includes(error.code as never)
      if (isNodeFailure && this.#dialer.hasAlternatives) this.#established?.channel.destroy()
    }
  }

  /** Asks a poisoned writer to resign, since it cannot write any more. The next writer recovers the log. */
  #leavePoisoned(): void {
    const established = this.#established as EstablishedChannel
    this.sendOneWay('resign')
    established.channel.end()
    this.#onDisconnect(established)
  }

  /** Runs a callback from the writer, and sends the reply. */
  async #runCallback(
    id: number,
    [of, request]: [number, never],
    { channel }: EstablishedChannel,
  ): Promise<void> {
    const pending = this.#pending.get(of)
    if (pending?.declared.lasts === 'long-lived') pending.hasNoTimeout = true
    try {
      channel.send(encode(KIND.reply, id, await pending?.options.ask?.(request)))
    } catch (error) {
      channel.send(encode(KIND.refusal, id, toData(error)))
    }
  }

  /**
   * Handles an aborted call. One that was already sent may still take effect, so it normally waits for its response.
   */
  #stop(pending: PendingCall): void {
    const { signal, hasNoTimeout } = pending.options
    const reason: unknown = signal?.reason
    if (pending.isSent) {
      this.#established?.channel.send(
        encode(KIND.stop, pending.id, typeof reason === 'string' ? reason : undefined),
      )
    }
    if (pending.declared.lasts === 'long-lived') this.#settle(pending).resolve(undefined as never)
    else if (!pending.isSent || hasNoTimeout) this.#fail(pending, this.silence, true)
  }

  /** Removes a call from the bookkeeping, and returns it for the caller to resolve or reject. */
  #settle(pending: PendingCall): PendingCall {
    if (!this.#pending.delete(pending.id)) return pending
    this.#unsent.delete(pending)
    if (pending.onAbort !== undefined) offAbort(pending.options.signal, pending.onAbort)
    if (pending.isSent && pending.declared.lasts === undefined) this.#inFlight--
    if (pending.declared.lasts !== 'long-lived' && --this.#alive === 0) this.#ticker?.unref()
    return pending
  }

  /** Rejects a call that got no response. If it may have been executed, the error has `written: 'unknown'`. */
  #fail(pending: PendingCall, error: ErrorData, isAborted = false): void {
    this.#reject(pending, { ...error, written: pending.mayBeWritten && 'unknown' }, isAborted)
  }

  #reject(pending: PendingCall, error: ErrorData, isAborted = false): void {
    if (pending.ownHeader !== undefined)
      this.#headers.settle(pending.ownHeader, error.written === 'unknown' ? 'unknown' : 'refused')
    // An aborted call rejects with the signal's reason, unless it may have hidden events, which only our error can
    // report.
    const isReason = isAborted && !(error.written && pending.declared.hides)
    this.#settle(pending).reject(isReason ? pending.options.signal?.reason : fromData(error))
  }

  /** Whether to ping the connection even while no call is pending, to keep `state` accurate. */
  get #isWatched(): boolean {
    return this.#established !== undefined && (this.#dialer.isNetwork || !!this.peer.node)
  }

  #startTicker(): NodeJS.Timeout {
    this.#ticker ??= setInterval(() => this.#tick(), tickOf(this.#dialer.timeoutMs)).unref()
    return this.#ticker
  }

  #tick(): void {
    if (this.#pending.size === 0 && !this.#isWatched) {
      clearInterval(this.#ticker)
      this.#ticker = undefined
      return
    }
    const { timeoutMs, isNetwork } = this.#dialer
    const [tickMs, channel, heartbeat] = [
      tickOf(timeoutMs),
      this.#established?.channel,
      this.#heartbeat,
    ]
    const load = this.#alive > 0 ? 'calls' : this.#pending.size > 0 ? 'followers' : 'nothing'
    const hasProgressed = heartbeat?.tick(tickMs, load) === true
    for (const pending of this.#pending.values()) {
      if (!hasProgressed) pending.waitedMs += tickMs
      else if (pending.attempts <= FREE_ATTEMPTS) pending.waitedMs = 0
      if (pending.waitedMs < this.#timeoutMs || pending.hasNoTimeout) continue
      if (pending.isSent) channel?.send(encode(KIND.stop, pending.id, undefined))
      this.#fail(pending, this.#dialer.silence())
    }
    if (isNetwork && (heartbeat?.silentMs ?? 0) >= silenceLimitOf(timeoutMs)) channel?.destroy()
    this.#changed()
  }

  /** Shortens the timeout of all calls, because the store is closing. */
  hurry(): void {
    this.#timeoutMs = Math.min(this.#timeoutMs, CLOSING_MS)
  }

  /** Rejects all calls with ERR_CLOSED, and closes the connection. */
  async close(): Promise<void> {
    this.#closing.abort(closed())
    clearInterval(this.#ticker)
    for (const pending of this.#pending.values()) this.#fail(pending, toData(closed()))
    this.#direct?.close()
    this.#established?.channel.end()
    this.#established = undefined
    this.#changed()
    await this.#dialer.close()
  }
}

// The RPC client. It keeps each call until it is answered, and sends it again over the next connection.

import { isUint8Array } from 'node:util/types'
import { diverged, type ErrorData, fromData, limitsChanged, toData } from '../base/error-data.js'
import { appendAborted, closed, hasCode, limitExceeded } from '../base/errors.js'
import { offAbort, onAbort } from '../base/loop/abort.js'
import { silenceLimitOf, tickOf } from '../base/loop/liveness.js'
import { clearInterval, pause, queueMicrotask, setInterval } from '../base/platform.js'
import { hasConditions, updateRetryHeaders } from '../log/append/packed.js'
import { hasError } from '../log/append/receipt.js'
import { Submissions } from '../log/append/submissions.js'
import { APPEND_CALL } from '../log/calls.js'
import type { ConnectionState } from '../types/index.js'
import type { Dialer } from './dialer.js'
import { type Established, type Peer, type Status, seenOf, takeMark } from './handshake.js'
import { Heartbeat } from './heartbeat.js'
import { encode, KIND, type Message } from './messages.js'
import { PendingCall, type RemoteCall, type RemoteOptions } from './pending-call.js'
import type { WithEvents } from './read-backs.js'
import { RetryHeaders } from './retry-headers.js'
import { afterRetry, outcomesAfterRetry } from './written.js'

/** Calls that are under way at a time, without those that last. The others wait here, so that the server need not refuse them. */
const MAX_UNDER_WAY = 1024
/**
 * A network may let connections be made, and never a large call through. After this many attempts, all silence counts towards the
 * call's timeout, and each further attempt takes a share of it.
 */
const FREE_ATTEMPTS = 3
const MAX_ATTEMPTS = 50
/** The timeout of calls while their store closes. */
const CLOSING_MS = 5000
/** The pause after a writer could not open the store for lack of space. */
const REDIAL_MS = 1000
/** A node on this machine counts as stalled after this much silence. */
const STALLED_MS = 10_000
/** Failures after which another node may be able to write. */
const OF_A_NODE = ['ERR_JOURNAL', 'ERR_DISK_FULL', 'ERR_POISONED', 'ERR_READ_ONLY'] as const

/** Returns undefined if that is unknown: an older server says only whether there are limits. */
function haveOtherLimits(one: Peer, other: Peer): boolean | undefined {
  if (!one.isLimited || !other.isLimited) return !one.isLimited !== !other.isLimited
  if (one.limits === undefined || other.limits === undefined) return undefined
  return one.limits !== other.limits
}

export class RpcClient {
  /** What the other side has said at the last connection, and since. */
  peer!: Peer
  status!: Status
  info!: string
  /** Called when the remote log is no longer the one that this side has seen. */
  onDiverged: (() => void) | undefined
  /** Each is called when the client has reconnected with a token that may cover other events. */
  readonly onLimitsChanged = new Set<() => void>()
  /** Whether this side has read or written values, of which the status has no count. */
  hasUsedValues = false
  readonly #dialer: Dialer
  readonly #closing = new AbortController()
  readonly #headers = new RetryHeaders()
  readonly #listeners: (() => void)[] = []
  #timeoutMs: number
  #established: Established | undefined
  #heartbeat: Heartbeat | undefined
  /** The way past the connection, if the writer is a thread of this process. */
  #direct: Submissions | undefined
  #dialing: Promise<void> | undefined
  /** Why the last dialing was given up. */
  #refusal: ErrorData | undefined
  /** The error of the latest divergence. */
  #divergence: ErrorData | undefined
  #changesOfLimits = 0
  /** Ends the search for a node that follows its journal. */
  #search: AbortController | undefined
  /** In the order of the calls. */
  readonly #pending = new Map<number, PendingCall>()
  readonly #unsent = new Set<PendingCall>()
  #lastId = 0
  #underWay = 0
  /** Number of calls that keep the process alive. */
  #alive = 0
  #ticker: NodeJS.Timeout | undefined

  constructor(dialer: Dialer, first: Established) {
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

  /** Why this side may not receive what others write. */
  get problem(): string | undefined {
    if (this.#closing.signal.aborted) return closed().message
    if (this.#established === undefined) return (this.#refusal ?? this.silence).message
    const isStalled = !this.#dialer.isNetwork && (this.#heartbeat?.silentMs ?? 0) >= STALLED_MS
    return isStalled ? 'The process of the node is busy or stopped.' : this.status.problem
  }

  /** Calls back whenever `state` or `problem` may have changed. */
  watch(listener: () => void): void {
    this.#listeners.push(listener)
  }

  /** Whether calls or followers wait. */
  get isNeeded(): boolean {
    return this.#pending.size > 0
  }

  call<Args, Result>(
    declared: RemoteCall<Args, Result>,
    args: NoInfer<Args>,
    options: RemoteOptions = {},
  ): Promise<Result> {
    return new Promise((resolve, reject) => {
      if (this.#closing.signal.aborted) throw closed()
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
      else if (declared.lasts === undefined) this.#sendSome()
      else this.#send(pending)
    })
  }

  /** Gives up the call that has these arguments, because all its appends are aborted. */
  drop(args: unknown): void {
    for (const pending of this.#pending.values())
      if (pending.args === args) this.#fail(pending, toData(appendAborted(undefined, false)))
  }

  /**
   * Returns a function that throws if the log has been replaced since this call, as by a restore, or if the token's limits have
   * changed. A follower goes on within the new limits.
   */
  guardLog(isFollower = false): () => void {
    const [before, changes] = [this.#divergence, this.#changesOfLimits]
    return () => {
      if (this.#divergence !== before) throw fromData({ ...(this.#divergence as ErrorData) })
      if (this.#changesOfLimits !== changes && !isFollower) throw fromData(limitsChanged())
    }
  }

  /** Makes a call that matters only to the present connection, and whose answer nobody needs. */
  tell(name: string, given?: unknown): void {
    this.#established?.channel.send(encode(KIND.call, this.#nextId(), [name, given]))
  }

  #nextId(): number {
    this.#lastId = (this.#lastId % 0xffff_ffff) + 1
    return this.#lastId
  }

  /** The error of a call that nobody has answered. */
  get silence(): ErrorData {
    return this.#dialer.silence()
  }

  /** Returns the appends that have no outcomes yet, for another RPC client to send. So they count as sent. */
  lendAppends(): Uint8Array[] {
    const appends = [...this.#pending.values()].filter(({ declared }) => declared === APPEND_CALL)
    for (const pending of appends) {
      pending.attempts++
      pending.options.onSend?.()
    }
    return appends.map(({ args }) => args as Uint8Array)
  }

  /** The writer's engine, if it is in this process and has all appends so far. */
  get directEngine(): Submissions['native'] {
    return this.#unsent.size === 0 ? (this.#direct?.native ?? null) : null
  }

  #use(established: Established): void {
    const { channel, peer } = established
    if (peer.hasDiverged === true) {
      // All that waits depends on events that are gone.
      this.onDiverged?.()
      this.#divergence = diverged(this.status.newest)
      for (const pending of this.#pending.values()) this.#fail(pending, this.#divergence)
    }
    const hasOtherLimits = this.peer !== undefined && haveOtherLimits(this.peer, peer)
    if (hasOtherLimits === true) this.#failWithEarlierLimits()
    this.#established = established
    this.#heartbeat = new Heartbeat(channel)
    this.peer = peer
    this.#takeStatus(peer.status)
    const { key } = peer
    const direct = key === undefined ? undefined : new Submissions(() => key)
    this.#direct = direct?.native === null ? undefined : direct
    channel.receiver = {
      receive: (message) => this.#receive(message, established),
      ended: () => this.#lose(established),
    }
    // The listeners may make calls, which must not overtake those that wait.
    if (hasOtherLimits !== false)
      queueMicrotask(() => {
        for (const listener of this.onLimitsChanged) listener()
      })
    if (!channel.isOpen) {
      this.#lose(established)
      return
    }
    for (const pending of this.#unsent)
      if (pending.declared.lasts === 'long-lived') this.#send(pending)
    for (const pending of this.#unsent) {
      if (pending.declared.lasts !== undefined || this.#underWay < MAX_UNDER_WAY)
        this.#send(pending)
    }
    if (this.#isWatched) this.#startTicker()
    this.#changed()
  }

  /** Ends the calls that depend on what the last token could see: those that were begun, and appends with conditions. */
  #failWithEarlierLimits(): void {
    this.#changesOfLimits++
    for (const pending of this.#pending.values()) {
      const { declared, args, attempts, hasNoTimeout } = pending
      if (declared.lasts === 'long-lived' || hasNoTimeout) continue
      if (attempts > 0 || (declared === APPEND_CALL && hasConditions(args as Uint8Array)))
        this.#fail(pending, limitsChanged())
    }
  }

  #takeStatus(status: Status): void {
    this.status = status
    this.info = status.info ?? this.info
  }

  /** Searches for another node while this one does not follow its journal. */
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

  #lose(established: Established): void {
    if (this.#established !== established) return
    this.#established = undefined
    this.#heartbeat = undefined
    this.#direct?.close()
    this.#direct = undefined
    this.#underWay = 0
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
        // The next call tries again.
        this.#dialing = undefined
        this.#refusal = toData(error)
        const mayPass = hasCode(error, 'ERR_DISK_FULL')
        for (const pending of this.#pending.values()) {
          if (!mayPass || !pending.hasNoTimeout) this.#fail(pending, toData(error))
        }
        if (this.#pending.size > 0)
          void pause(REDIAL_MS).then(() => this.#established ?? this.#redial())
        this.#changed()
      },
    )
    this.#changed()
  }

  #sendSome(): void {
    for (const pending of this.#unsent) {
      if (this.#underWay >= MAX_UNDER_WAY) return
      this.#send(pending)
    }
  }

  #send(pending: PendingCall): void {
    const established = this.#established
    if (established === undefined) return
    const isAppend = pending.declared === APPEND_CALL
    const direct = isAppend ? this.#direct : undefined
    let bytes: Uint8Array
    try {
      bytes = direct === undefined ? pending.encode() : (pending.args as Uint8Array)
      const { maxBytes } = established.channel
      if (bytes.length > maxBytes)
        throw limitExceeded(isAppend ? 'events' : 'value', 'bytes', maxBytes, bytes.length)
    } catch (error) {
      // What a server passes on for a client may be anything.
      this.#settle(pending).reject(error)
      return
    }
    this.#unsent.delete(pending)
    pending.isSent = true
    const isRepeated = pending.attempts++ > 0
    pending.options.onSend?.()
    if (pending.declared.lasts === undefined) this.#underWay++
    if (direct === undefined) {
      established.channel.send(bytes as Buffer)
      return
    }
    if (isRepeated) updateRetryHeaders(bytes, true)
    const answer = (kind: number, value: unknown): void =>
      this.#receive({ kind, id: pending.id, value }, established)
    direct.append(bytes).then(
      (outcomes) => answer(KIND.result, outcomes),
      // A writer that closes ends the connection too.
      (error: unknown) => toData(error).code !== 'ERR_CLOSED' && answer(KIND.error, toData(error)),
    )
  }

  #receive({ kind, id, value }: Omit<Message, 'bytes'>, established: Established): void {
    if (this.#established !== established) return
    if (kind === KIND.status) {
      const { problem } = this.status
      this.#takeStatus(value as Status)
      if (this.status.problem !== problem) this.#changed()
    } else if (kind === KIND.mark) takeMark(established.peer, value)
    else if (kind === KIND.callback) void this.#answer(id, value as [number, never], established)
    else {
      const pending = this.#pending.get(id)
      if (pending !== undefined && kind === KIND.result) this.#takeResult(pending, value)
      else if (pending !== undefined && kind === KIND.error)
        this.#takeError(pending, value as ErrorData)
      this.#sendSome()
    }
  }

  #takeResult(pending: PendingCall, result: unknown): void {
    if (pending.ownHeader !== undefined) this.#headers.settle(pending.ownHeader, 'done')
    if (pending.declared !== APPEND_CALL) {
      this.#settle(pending).resolve(result as never)
      return
    }
    const sent = result as Uint8Array | WithEvents
    const outcomes = isUint8Array(sent) ? sent : sent[0]
    if (!isUint8Array(sent)) pending.options.readBack?.take(sent)
    this.#settle(pending).resolve(
      (pending.attempts > 1 ? outcomesAfterRetry(outcomes) : outcomes) as never,
    )
    if (this.peer.canResign && hasError(outcomes, 'ERR_POISONED')) this.#leavePoisoned()
    else if (this.#dialer.hasAlternatives && OF_A_NODE.some((code) => hasError(outcomes, code)))
      this.#established?.channel.destroy()
  }

  #takeError(pending: PendingCall, error: ErrorData): void {
    const { ownHeader, attempts, declared, options } = pending
    const needsNewer = error.isUnknownCall === true && declared.since === undefined
    if (this.peer.canResign && needsNewer) this.tell('resign')
    else if (ownHeader !== undefined && attempts === 1 && typeof error.horizon === 'number') {
      // It has not run, and no other attempt exists.
      pending.ownHeader = this.#headers.after(error.horizon, ownHeader)
      pending.attempts = 0
      if (declared.lasts === undefined) this.#underWay--
      this.#send(pending)
    } else {
      const known = attempts > 1 && declared.writes !== undefined ? afterRetry(error) : error
      this.#reject(pending, known, options.signal?.aborted)
      const isOfNode = declared.writes !== undefined && OF_A_NODE.includes(error.code as never)
      if (isOfNode && this.#dialer.hasAlternatives) this.#established?.channel.destroy()
    }
  }

  /** A writer that is poisoned writes nothing more. The next one recovers the log, and gets all further calls. */
  #leavePoisoned(): void {
    const established = this.#established as Established
    this.tell('resign')
    established.channel.end()
    this.#lose(established)
  }

  async #answer(
    id: number,
    [of, request]: [number, never],
    { channel }: Established,
  ): Promise<void> {
    const pending = this.#pending.get(of)
    if (pending?.declared.lasts === 'long-lived') pending.hasNoTimeout = true
    try {
      channel.send(encode(KIND.reply, id, await pending?.options.ask?.(request)))
    } catch (error) {
      channel.send(encode(KIND.refusal, id, toData(error)))
    }
  }

  /** Stops a call. One that is under way may be done all the same, so its answer is waited for. */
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

  #settle(pending: PendingCall): PendingCall {
    if (!this.#pending.delete(pending.id)) return pending
    this.#unsent.delete(pending)
    if (pending.onAbort !== undefined) offAbort(pending.options.signal, pending.onAbort)
    if (pending.isSent && pending.declared.lasts === undefined) this.#underWay--
    if (pending.declared.lasts !== 'long-lived' && --this.#alive === 0) this.#ticker?.unref()
    return pending
  }

  /** Rejects a call that has no answer. */
  #fail(pending: PendingCall, error: ErrorData, isAborted = false): void {
    this.#reject(pending, { ...error, written: pending.mayBeWritten && 'unknown' }, isAborted)
  }

  #reject(pending: PendingCall, error: ErrorData, isAborted = false): void {
    if (pending.ownHeader !== undefined)
      this.#headers.settle(pending.ownHeader, error.written === 'unknown' ? 'unknown' : 'refused')
    // The signal's reason cannot say that events may be hidden.
    const isReason = isAborted && !(error.written && pending.declared.hides)
    this.#settle(pending).reject(isReason ? pending.options.signal?.reason : fromData(error))
  }

  /** Whether the connection is pinged also while no call waits, so that `state` is true. */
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
    const { timeoutMs, isNetwork, hasAlternatives } = this.#dialer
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
    // A server of version 1 does not acknowledge uploads, so it seems silent for as long as they take.
    const isReplaceable = this.peer.version > 1 || hasAlternatives
    const limitMs = isReplaceable ? silenceLimitOf(timeoutMs) : timeoutMs
    if (isNetwork && (heartbeat?.silentMs ?? 0) >= limitMs) channel?.destroy()
    this.#changed()
  }

  /** Lets calls wait less long from now on. */
  hurry(): void {
    this.#timeoutMs = Math.min(this.#timeoutMs, CLOSING_MS)
  }

  /** Ends all calls with ERR_CLOSED, and the connection. */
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

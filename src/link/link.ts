// The client's side of the link. It keeps each call until it is answered, and sends it again over the next connection.
import { hasError } from '../append/receipt.js'
import { closed, hasCode, limitExceeded } from '../engine/errors.js'
import { offAbort, onAbort } from '../loop/abort.js'
import { clearInterval, pause, setInterval } from '../platform.js'
import { APPEND_CALL } from '../writer/calls.js'
import { restamp } from '../writer/packed.js'
import { Submissions } from '../writer/submissions.js'
import type { Call, CallDeclaration } from '../writer/writer.js'
import { diverged, type ErrorData, fromData, toData } from './errors.js'
import type { Greeted, Status, Welcome } from './greeting.js'
import { asRepeat, decode, encode, KIND, type Message } from './messages.js'

/** Calls that are under way at a time, without those that last. The others wait here, so that the server need not refuse them. */
const MOST_UNDER_WAY = 1024
/** A silent connection is asked for a sign of life after this long, if only standing calls wait. */
const PING_MS = 20_000
const TICK_MS = 1000
/** The patience of a store that closes. */
const CLOSING_MS = 5000

/** Finds the other side. */
export interface Dialer {
  /** Makes a connection, and tries until it has one or the signal is aborted. Rejects if trying again is of no use. */
  dial(signal: AbortSignal, last: Status): Promise<Greeted>
  /** How long calls wait while nobody answers. */
  readonly patienceMs: number
  /** The error of calls that have waited so long. */
  silence(): ErrorData
  /** Whether a silent connection may be dead. Between processes of one machine the system says when it is. */
  readonly isNetwork: boolean
  /** Set if there are other servers to go to: the silence after which a connection is given up for them. */
  readonly leaveAfterMs?: number | undefined
  /** Whether another process can take the writer's place. */
  readonly canTakeOver: boolean
  close(): Promise<void>
}

/** What the client needs of a declaration. */
export type RemoteCall<Args = unknown, Result = unknown> = Pick<
  CallDeclaration<Args, Result, never>,
  'name' | 'lasts' | 'timesOutAtFirst' | 'writes' | 'signature'
>

export interface LinkCall extends Call<never> {
  /** Whether it waits for the other side however long that is away. A standing call does. */
  readonly isPatient?: boolean
}

interface Pending {
  readonly id: number
  readonly declared: RemoteCall<never>
  message: Buffer
  readonly call: LinkCall
  /** Whether it was sent over the present connection, and over any. */
  isSent: boolean
  wasSent: boolean
  /** Milliseconds for which it has waited while nobody answered. */
  waited: number
  /** Whether it waits for the other side however long that is away. */
  isPatient: boolean
  readonly stop: () => void
  resolve(value: unknown): void
  reject(error: unknown): void
}

export class Link {
  /** What the other side has said at the last connection, and since. */
  welcome!: Welcome
  status!: Status
  info!: string
  /** Called when the log behind the link is no longer the one that this side has seen. */
  onDiverged: (() => void) | undefined
  readonly #dialer: Dialer
  readonly #closing = new AbortController()
  #patienceMs: number
  #greeted: Greeted | undefined
  /** The way past the connection, if the writer is a thread of this process. */
  #direct: Submissions | undefined
  #dialing: Promise<void> | undefined
  /** In the order of the calls. */
  readonly #pending = new Map<number, Pending>()
  readonly #unsent = new Set<Pending>()
  #lastId = 0
  #underWay = 0
  /** Number of calls that keep the process alive. */
  #alive = 0
  #ticker: NodeJS.Timeout | undefined
  #silentMs = 0

  constructor(dialer: Dialer, first: Greeted) {
    this.#dialer = dialer
    this.#patienceMs = dialer.patienceMs
    this.#use(first)
  }

  call<Args, Result>(
    declared: RemoteCall<Args, Result>,
    given: NoInfer<Args>,
    call: LinkCall = {},
  ): Promise<Result> {
    const { name, lasts, timesOutAtFirst } = declared
    return new Promise((resolve, reject) => {
      if (this.#closing.signal.aborted) throw closed()
      const { signal, isRepeated = false } = call
      signal?.throwIfAborted()
      this.#lastId = (this.#lastId % 0xffff_ffff) + 1
      const id = this.#lastId
      const message = encode(isRepeated ? KIND.repeat : KIND.call, id, [name, given])
      const stop = (): void => this.#stop(pending)
      const pending = {
        id,
        declared,
        message,
        call,
        isSent: false,
        wasSent: isRepeated,
        waited: 0,
        isPatient: call.isPatient ?? (lasts === 'standing' && !timesOutAtFirst),
        stop,
        resolve,
        reject,
      }
      this.#pending.set(id, pending)
      this.#unsent.add(pending)
      onAbort(signal, stop)
      this.#ticker ??= setInterval(() => this.#tick(), this.#tickMs()).unref()
      if (lasts !== 'standing' && this.#alive++ === 0) this.#ticker.ref()
      if (this.#greeted === undefined) this.#redial()
      else if (lasts === undefined) this.#sendSome()
      else this.#send(pending)
    })
  }

  /** Makes a call that matters only to the present connection, and whose answer nobody needs. */
  tell(name: string, given?: unknown): void {
    this.#lastId = (this.#lastId % 0xffff_ffff) + 1
    this.#greeted?.channel.send(encode(KIND.call, this.#lastId, [name, given]))
  }

  /** The error of a call that nobody has answered. */
  get silence(): ErrorData {
    return this.#dialer.silence()
  }

  /** Gives the appends that have no outcomes yet, for another link to send. So they count as sent. */
  lendAppends(): Uint8Array[] {
    const appends = [...this.#pending.values()].filter(({ declared }) => declared === APPEND_CALL)
    for (const pending of appends) pending.wasSent = true
    return appends.map(({ message }) => givenOf(message) as Uint8Array)
  }

  /** The writer's engine, if it is in this process and has all appends so far. */
  get directEngine(): Submissions['native'] {
    return this.#unsent.size === 0 ? (this.#direct?.native ?? null) : null
  }

  #use(greeted: Greeted): void {
    const { channel, welcome } = greeted
    if (welcome.hasDiverged === true) {
      // All that waits rests on events that are gone.
      this.onDiverged?.()
      for (const pending of this.#pending.values())
        this.#fail(pending, diverged(this.status.newest))
    }
    this.#greeted = greeted
    this.welcome = welcome
    this.#takeStatus(welcome.status)
    this.#silentMs = 0
    const { key } = welcome
    const direct = key === undefined ? undefined : new Submissions(() => key)
    this.#direct = direct?.native === null ? undefined : direct
    channel.receiver = {
      receive: (message) => this.#receive(message, greeted),
      ended: () => this.#lose(greeted),
    }
    if (!channel.isOpen) {
      this.#lose(greeted)
      return
    }
    for (const pending of this.#unsent)
      if (pending.declared.lasts === 'standing') this.#send(pending)
    for (const pending of this.#unsent) {
      if (pending.declared.lasts !== undefined || this.#underWay < MOST_UNDER_WAY)
        this.#send(pending)
    }
  }

  #takeStatus(status: Status): void {
    this.status = status
    this.info = status.info ?? this.info
  }

  #lose(greeted: Greeted): void {
    if (this.#greeted !== greeted) return
    this.#greeted = undefined
    this.#direct?.close()
    this.#direct = undefined
    this.#underWay = 0
    this.#unsent.clear()
    for (const pending of this.#pending.values()) {
      pending.isSent = false
      if (pending.call.signal?.aborted) this.#stop(pending)
      else this.#unsent.add(pending)
    }
    if (this.#dialer.canTakeOver || this.#pending.size > 0) this.#redial()
  }

  #redial(): void {
    const { signal } = this.#closing
    if (signal.aborted) return
    this.#dialing ??= this.#dialer.dial(signal, this.status).then(
      (greeted) => {
        this.#dialing = undefined
        if (signal.aborted) greeted.channel.destroy()
        else this.#use(greeted)
      },
      (error: unknown) => {
        // The next call tries again.
        this.#dialing = undefined
        const mayPass = hasCode(error, 'ERR_DISK_FULL')
        for (const pending of this.#pending.values()) {
          if (!mayPass || !pending.isPatient) this.#fail(pending, toData(error))
        }
        if (this.#pending.size > 0) void pause(TICK_MS).then(() => this.#greeted ?? this.#redial())
      },
    )
  }

  #sendSome(): void {
    for (const pending of this.#unsent) {
      if (this.#underWay >= MOST_UNDER_WAY) return
      this.#send(pending)
    }
  }

  #send(pending: Pending): void {
    const greeted = this.#greeted
    if (greeted === undefined) return
    const { maxBytes } = greeted.channel
    if (pending.message.length > maxBytes) {
      const argument = pending.declared === APPEND_CALL ? 'events' : 'value'
      this.#settle(pending).reject(
        limitExceeded(argument, 'bytes', maxBytes, pending.message.length),
      )
      return
    }
    const { wasSent } = pending
    if (wasSent) pending.message = asRepeat(pending.message)
    this.#unsent.delete(pending)
    pending.isSent = true
    pending.wasSent = true
    if (pending.declared.lasts === undefined) this.#underWay++
    if (pending.declared !== APPEND_CALL || this.#direct === undefined) {
      greeted.channel.send(pending.message)
      return
    }
    const submission = givenOf(pending.message) as Uint8Array
    if (wasSent) restamp(submission, true)
    const answer = (kind: number, value: unknown): void =>
      this.#receive({ kind, id: pending.id, value }, greeted)
    this.#direct.append(submission).then(
      (outcomes) => answer(KIND.result, outcomes),
      // A writer that closes ends the connection too.
      (error: unknown) => toData(error).code !== 'ERR_CLOSED' && answer(KIND.error, toData(error)),
    )
  }

  #receive({ kind, id, value }: Omit<Message, 'bytes'>, greeted: Greeted): void {
    if (this.#greeted !== greeted) return
    if (kind === KIND.status) this.#takeStatus(value as Status)
    else if (kind === KIND.question) void this.#answer(id, value as [number, never], greeted)
    else this.#take(kind, id, value)
  }

  /** Takes the outcome of a call. */
  #take(kind: number, id: number, value: unknown): void {
    const pending = this.#pending.get(id)
    if (pending === undefined || (kind !== KIND.result && kind !== KIND.error)) return
    const canResign = this.welcome.canResign === true
    if (kind === KIND.result) {
      this.#settle(pending).resolve(value)
      if (
        canResign &&
        pending.declared === APPEND_CALL &&
        hasError(value as Uint8Array, 'ERR_POISONED')
      ) {
        this.#leavePoisoned()
      } else if (this.#dialer.leaveAfterMs !== undefined && pending.declared === APPEND_CALL) {
        // Another node may be able to write.
        if (OF_A_NODE.some((code) => hasError(value as Uint8Array, code)))
          this.#greeted?.channel.destroy()
      }
    } else if (canResign && (value as ErrorData).isUnknownCall === true) {
      this.tell('resign')
      return
    } else {
      const { signal } = pending.call
      this.#settle(pending).reject(signal?.aborted ? signal.reason : fromData(value as ErrorData))
    }
    this.#sendSome()
  }

  /** A writer that is poisoned writes nothing more. The next one recovers the log, and gets all further calls. */
  #leavePoisoned(): void {
    const greeted = this.#greeted as Greeted
    this.tell('resign')
    greeted.channel.end()
    this.#lose(greeted)
  }

  async #answer(id: number, [of, question]: [number, never], { channel }: Greeted): Promise<void> {
    const pending = this.#pending.get(of)
    if (pending?.declared.lasts === 'standing') pending.isPatient = true
    try {
      channel.send(encode(KIND.answer, id, await pending?.call.ask?.(question)))
    } catch (error) {
      channel.send(encode(KIND.refusal, id, toData(error)))
    }
  }

  /** Stops a call. One that is under way may be done all the same, so its answer is waited for. */
  #stop(pending: Pending): void {
    const { signal, isPatient } = pending.call
    const { lasts } = pending.declared
    const reason: unknown = signal?.reason
    if (pending.isSent) {
      this.#greeted?.channel.send(
        encode(KIND.stop, pending.id, typeof reason === 'string' ? reason : undefined),
      )
    }
    if (lasts === 'standing') this.#settle(pending).resolve(undefined)
    else if (!pending.isSent || isPatient) this.#settle(pending).reject(reason)
  }

  #settle(pending: Pending): Pending {
    if (!this.#pending.delete(pending.id)) return pending
    this.#unsent.delete(pending)
    offAbort(pending.call.signal, pending.stop)
    if (pending.isSent && pending.declared.lasts === undefined) this.#underWay--
    if (pending.declared.lasts !== 'standing' && --this.#alive === 0) this.#ticker?.unref()
    return pending
  }

  #fail(pending: Pending, error: ErrorData): void {
    const mayBeWritten = pending.wasSent && pending.declared.writes !== undefined
    this.#settle(pending).reject(fromData({ ...error, written: mayBeWritten && 'unknown' }))
  }

  #tickMs(): number {
    return Math.max(Math.min(TICK_MS, this.#dialer.patienceMs / 4), 1)
  }

  /** Counts ticks and not the time, because this thread may have been too busy to hear. */
  #tick(): void {
    const tickMs = this.#tickMs()
    const channel = this.#greeted?.channel
    if (this.#pending.size === 0) {
      clearInterval(this.#ticker)
      this.#ticker = undefined
      this.#silentMs = 0
      return
    }
    const hasHeard = channel?.hasHeard === true
    if (channel !== undefined) channel.hasHeard = false
    this.#silentMs = hasHeard ? 0 : this.#silentMs + tickMs
    const { leaveAfterMs, patienceMs, isNetwork } = this.#dialer
    if (
      this.#alive > 0 ||
      leaveAfterMs !== undefined ||
      this.#silentMs >= Math.min(PING_MS, this.#patienceMs / 2)
    )
      channel?.send(encode(KIND.ping, 0, null))
    for (const pending of this.#pending.values()) {
      pending.waited = hasHeard ? 0 : pending.waited + tickMs
      if (pending.waited < this.#patienceMs || pending.isPatient) continue
      if (pending.isSent) channel?.send(encode(KIND.stop, pending.id, undefined))
      this.#fail(pending, this.#dialer.silence())
    }
    if (isNetwork && this.#silentMs >= (leaveAfterMs ?? patienceMs)) channel?.destroy()
  }

  /** Lets calls wait less long from now on. */
  hurry(): void {
    this.#patienceMs = Math.min(this.#patienceMs, CLOSING_MS)
  }

  /** Ends all calls with ERR_CLOSED, and the connection. */
  async close(): Promise<void> {
    this.#closing.abort(closed())
    clearInterval(this.#ticker)
    for (const pending of this.#pending.values()) this.#fail(pending, toData(closed()))
    this.#direct?.close()
    this.#greeted?.channel.end()
    this.#greeted = undefined
    await this.#dialer.close()
  }
}

const OF_A_NODE = ['ERR_JOURNAL', 'ERR_DISK_FULL', 'ERR_POISONED', 'ERR_READ_ONLY'] as const

const givenOf = (message: Buffer): unknown => (decode(message).value as [string, unknown])[1]

// A subscription over HTTP. After a broken connection it resumes from the last event that it received, so it has
// neither gaps nor duplicates.
import { invalidArgument } from '../core/errors/coded-error.js'
import { offAbort, onAbort } from '../core/loop/abort.js'
import { EVENTS_MISSED, MissedCheck } from '../core/read/missed-check.js'
import type { Checkpoint, RecordedEvent, SubscribeOptions, Subscription } from '../types/index.js'
import { eventOf } from './decode.js'
import type { RawJson } from './encode.js'
import { errorOf } from './errors.js'
import { CallToken } from './tokens.js'
import type { HttpTransport } from './transport.js'
import type { DecryptOption } from './types.js'
import { Unproxied } from './unproxied.js'
import { throwIfAborted } from './waiting.js'

const BATCH_EVENTS = 512

type Change = 'caughtUp' | 'fellBehind'
type Listener = (position: number) => void

/** The message that the server sends after each batch. It may also send one with only `missed`, before an event. */
interface Progress {
  /** The number of events that were missed since the last such message. */
  readonly missed: number
  readonly checkpoint?: Checkpoint
  readonly live?: boolean
}

interface Batch extends Required<Progress> {
  readonly events: readonly RecordedEvent[]
}

const positionOf = (checkpoint: number | Checkpoint): number =>
  typeof checkpoint === 'number'
    ? checkpoint
    : checkpoint === ''
      ? -1
      : Number.parseInt(checkpoint, 10)

export class ClientSubscription extends Unproxied implements Subscription {
  missed = 0
  readonly caughtUp: Promise<void>
  readonly #batches: AsyncGenerator<Batch, void>
  readonly #ending = new AbortController()
  readonly #signal: AbortSignal | undefined
  readonly #listeners: Record<Change, Set<Listener>> = {
    caughtUp: new Set(),
    fellBehind: new Set(),
  }
  readonly #transport: HttpTransport
  readonly #missedCheck: MissedCheck
  #token: CallToken | undefined
  #settle!: { resolve(): void; reject(error: unknown): void }
  /** How far the caller has read. It is a position until the server has sent a checkpoint. */
  #at: number | Checkpoint
  #batch: Batch | undefined
  /** How many events of the current batch the caller has taken. */
  #taken = 0
  #filling: Promise<boolean> | undefined
  #isConnected = false
  #wasLive = false
  #isClosed = false

  constructor(
    transport: HttpTransport,
    match: RawJson,
    { signal, decrypt, partial = false, ...start }: SubscribeOptions & DecryptOption,
  ) {
    super()
    this.#transport = transport
    this.#signal = signal
    this.#at = start.after ?? (typeof start.from === 'number' ? start.from - 1 : -1)
    this.caughtUp = new Promise((resolve, reject) => {
      this.#settle = { resolve, reject }
    })
    // The caller's loop throws the same error, so this must not also be an unhandled rejection.
    this.caughtUp.catch(() => {})
    onAbort(signal, this.#abort)
    if (signal?.aborted) this.#abort()
    const isNow = start.from === 'now' && start.after === undefined
    this.#missedCheck = new MissedCheck(partial, !isNow && this.position < 0)
    this.#batches = this.#receive(match, isNow ? this.#findHead() : start, decrypt)
  }

  get position(): number {
    return positionOf(this.#at)
  }

  get checkpoint(): Checkpoint {
    if (typeof this.#at === 'string') return this.#at
    throw invalidArgument(
      'checkpoint',
      'is not known before the subscription has read once: await caughtUp, or take its position',
    )
  }

  get live(): boolean {
    return (
      this.#isConnected &&
      !this.#isClosed &&
      this.#batch?.live === true &&
      this.#taken === this.#batch.events.length
    )
  }

  [Symbol.asyncIterator](): AsyncIterableIterator<RecordedEvent, undefined> {
    return this.#iterator(async () => {
      for (let events = await this.#take(1); events; events = await this.#take(1))
        if (events[0]) return events[0]
      return undefined
    })
  }

  batches(): AsyncIterable<readonly RecordedEvent[], undefined> {
    return { [Symbol.asyncIterator]: () => this.#iterator(() => this.#take(Infinity)) }
  }

  on(change: Change, listener: Listener): this {
    this.#listeners[change].add(listener)
    return this
  }

  off(change: Change, listener: Listener): this {
    this.#listeners[change].delete(listener)
    return this
  }

  /** This and `unref()` do nothing, because `fetch()` cannot let a process exit during a request. */
  ref(): this {
    return this
  }

  unref(): this {
    return this
  }

  async close(): Promise<void> {
    this.#end(
      errorOf({
        code: 'ERR_CLOSED',
        detail: 'The subscription is closed: subscribe again to continue.',
      }),
    )
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  readonly #abort = (): void => this.#ending.abort(this.#signal?.reason)

  #end(error: unknown): void {
    this.#isClosed = true
    this.#settle.reject(error)
    this.#ending.abort(error)
    offAbort(this.#signal, this.#abort)
  }

  #iterator<T>(take: () => Promise<T | undefined>): AsyncIterableIterator<T, undefined> {
    const end = { done: true, value: undefined } as const
    const iterator: AsyncIterableIterator<T, undefined> = {
      next: () => take().then((value) => (value === undefined ? end : { done: false, value })),
      return: () => this.close().then(() => end),
      [Symbol.asyncIterator]: () => iterator,
    }
    return iterator
  }

  /** Takes up to `count` events. Returns an empty list for a batch without matches, and undefined after closing. */
  async #take(count: number): Promise<readonly RecordedEvent[] | undefined> {
    if (this.#ending.signal.aborted || this.#taken === (this.#batch?.events.length ?? 0)) {
      this.#filling ??= this.#fill().finally(() => (this.#filling = undefined))
      if (!(await this.#filling)) return undefined
    }
    if (this.#token?.isInDoubt && !(await this.#confirmUser(this.#token))) return undefined
    const { events, checkpoint } = this.#batch as Batch
    const taken = events.slice(this.#taken, this.#taken + count)
    this.#taken += taken.length
    this.#at = this.#taken < events.length ? (taken.at(-1) as RecordedEvent).checkpoint : checkpoint
    return taken
  }

  async #fill(): Promise<boolean> {
    try {
      throwIfAborted(this.#ending.signal)
      if (this.#batch?.live) this.#noteLive(true)
      const batch = (await this.#batches.next()).value as Batch
      throwIfAborted(this.#ending.signal)
      if (this.#missedCheck.refuses(batch.missed, batch.live))
        throw errorOf({
          code: 'ERR_HISTORY_HIDDEN',
          detail: EVENTS_MISSED,
          entity: '',
          version: -1,
        })
      this.#batch = batch
      this.#taken = 0
      this.missed += this.#batch.missed
      if (!this.#batch.live) this.#noteLive(false)
      return true
    } catch (error) {
      return this.#fail(error)
    }
  }

  /**
   * Ends the subscription if its user has changed, and waits while there is none. Another call's token proves neither,
   * because a backend's token function may return a different token for each incoming request.
   * So this asks for a fresh one. If that fails, a request does the retrying and reporting.
   */
  #confirmUser(token: CallToken): Promise<boolean> {
    token.forget()
    return token
      .bearer()
      .then(
        (bearer) => token.accept(bearer),
        () => this.#readHead(),
      )
      .then(
        () => true,
        (error) => this.#fail(error),
      )
  }

  #fail(error: unknown): false {
    if (this.#isClosed) return false
    this.#end(error)
    throw error
  }

  #ownToken(): CallToken {
    this.#token ??= new CallToken(this.#transport.tokens, 'subscription')
    return this.#token
  }

  async #readHead(): Promise<number> {
    const line = await this.#transport.call({
      path: '/queries',
      body: () => ({ limit: 0 }),
      member: 'end',
      signal: this.#ending.signal,
      token: this.#ownToken(),
      isPatient: this.#batch !== undefined,
    })
    return JSON.parse(line).end.head
  }

  #noteLive(isLive: boolean): void {
    if (this.#wasLive === isLive) return
    this.#wasLive = isLive
    if (isLive) this.#settle.resolve()
    for (const listener of this.#listeners[isLive ? 'caughtUp' : 'fellBehind'])
      listener(this.position)
  }

  /**
   * Asks for the head immediately, because `'now'` means the time of the call, and the caller may start reading later.
   */
  #findHead(): Promise<SubscribeOptions> {
    const transport = this.#transport
    const found = this.#readHead().then((head) => {
      this.#at = head
      return { after: this.#at }
    })
    const forget = (): boolean => transport.starting.delete(found)
    transport.starting.add(found)
    found.then(forget, forget)
    return found
  }

  async *#receive(
    match: RawJson,
    given: SubscribeOptions | Promise<SubscribeOptions>,
    decrypt: boolean | undefined,
  ): AsyncGenerator<Batch, void> {
    const transport = this.#transport
    let start = await given
    // A `fetch()` without streams would wait for the end of an endless response, so try it on a short one first.
    if (!transport.hasStreams) await this.#readHead()
    if (!transport.hasStreams)
      throw invalidArgument(
        'fetch',
        'returns responses without a body stream, which subscribe() needs: install one that streams, or poll with query().after()',
      )
    let events: RecordedEvent[] = []
    // An announcement of missed events counts only once a checkpoint follows. If the connection breaks before that, the
    // server announces them again.
    let missed = 0
    let announced = 0
    const batchUpTo = (checkpoint: Checkpoint, live: boolean): Batch => {
      const batch = { events, checkpoint, live, missed }
      events = []
      missed = 0
      return batch
    }
    const onFailure = (): void => {
      this.#isConnected = false
      announced = 0
    }
    const lines = transport.lines({
      path: '/subscriptions',
      body: () => ({ match, ...start }),
      signal: this.#ending.signal,
      token: this.#ownToken(),
      isEndless: true,
      onFailure,
      isLast: () => false,
    })
    for await (const part of lines) {
      this.#isConnected = true
      // A `problem` message can be ignored. The stream ends after it, and the next request fails with the same error.
      for (const data of part.flatMap((line) =>
        /^data: \{"(position|missed)"/.test(line) ? line.slice(6) : [],
      )) {
        const event = data.startsWith('{"position"') ? eventOf(data, decrypt) : undefined
        const progress: Progress = event
          ? { missed: 0, checkpoint: event.checkpoint }
          : JSON.parse(data)
        announced += progress.missed
        if (progress.checkpoint === undefined) continue
        // On a bad connection, the end of a batch may never arrive. So a full batch is yielded at the start of the next
        // append.
        const last = events.at(-1)
        if (
          event &&
          last &&
          events.length >= BATCH_EVENTS &&
          event.recordedAtUs > last.recordedAtUs
        )
          yield batchUpTo(last.checkpoint, false)
        start = { after: progress.checkpoint }
        missed += announced
        announced = 0
        if (event) events.push(event)
        else yield batchUpTo(progress.checkpoint, progress.live === true)
      }
    }
  }
}

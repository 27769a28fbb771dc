// Sends the client's requests, and retries them during an outage. This file also handles
// the timeouts, and failover between addresses.
import { CodedError } from '../core/errors/coded-error.js'
import { messageOf } from '../core/errors/describe.js'
import { offAbort, onAbort, unlessAborted } from '../core/loop/abort.js'
import { jsonOf } from './encode.js'
import {
  errorOf,
  foreignResponse,
  isOwnProblem,
  type ProblemDetails,
  problemOf,
  timedOut,
  withStoreErrorCode,
  withWritten,
} from './errors.js'
import { hasStream, textsOf, uncached, type Watch } from './fetching.js'
import { CallToken, type Token, type TokenSource, tokenFailed } from './tokens.js'
import { sleep, throwIfAborted } from './waiting.js'

const FIRST_DELAY_MS = 50
const LONGEST_DELAY_MS = 2000
/** An idle subscription gets a heartbeat at this interval. */
const HEARTBEAT_MS = 15_000
const SESSION = 'tetralog-session'
const CONFLICT = /^ERR_(?:WRONG_EXPECTED_VERSION|CONDITION_FAILED)$/

export interface TransportRequest {
  readonly method?: 'GET' | 'PUT'
  readonly path: string
  /** Returns the body for the next attempt, so that a read can resume where its connection broke. */
  body?(): object
  readonly headers?: Readonly<Record<string, string>>
  readonly signal?: AbortSignal | undefined
  /** Set for a write, whose errors must report whether it may have been stored. */
  readonly isWrite?: true
  /** Set for a subscription, which retries for ever once it has had a response. */
  readonly isEndless?: true
  /** Set for a further request of a subscription that has connected, which retries for ever too. */
  readonly isPatient?: boolean
  /** Set if the call has several requests, or has begun before this one. */
  readonly token?: CallToken | undefined
  /** The request is sent only after this has resolved. */
  readonly turn?: Promise<void>
  /** A member that the server's response always has. */
  readonly member?: string
  /** How long the server may wait for events, in addition to the timeout. */
  readonly waitMs?: number
  onResponse?(headers: Headers): void
  onFailure?(): void
  /** Reports whether a write may be stored, when an attempt begins and when it fails. */
  onWritten?(written: boolean | 'unknown'): void
  /** Whether a line is the last of the response. */
  isLast(line: string): boolean
}

/** The failure of one attempt. */
interface Failure {
  readonly problem: ProblemDetails
  readonly isTransient: boolean
  readonly cause?: unknown
}

export class HttpTransport {
  /**
   * Subscriptions from `'now'` that are still asking for the head. Appends wait for them, so that they get the new
   * events.
   */
  readonly starting = new Set<Promise<unknown>>()
  readonly tokens: TokenSource
  /** Whether the latest response had a stream. */
  hasStreams = false
  readonly #urls: readonly string[]
  readonly #timeoutMs: number
  /** The index of the address that is in use. */
  #current = 0
  #uncached: object | undefined
  /**
   * The newest cluster state that this client has seen. It is sent with each request, so that no node responds from an
   * older copy.
   */
  #session: readonly number[] = []

  constructor(urls: readonly string[], token: Token, timeoutMs: number) {
    this.#urls = urls
    this.tokens = { token, changes: 0 }
    this.#timeoutMs = timeoutMs
  }

  /** Sends a request whose response is one JSON value, and returns its text. */
  async call(request: Omit<TransportRequest, 'isLast'>): Promise<string> {
    const lines: string[] = []
    for await (const part of this.lines({ ...request, isLast: () => true })) lines.push(...part)
    const text = lines[0] as string
    if (request.member === undefined || text.includes(`"${request.member}":`)) return text
    const problem = foreignResponse(this.#urls[this.#current] as string, 200)
    throw errorOf({ ...problem, written: request.isWrite ? 'unknown' : false })
  }

  /** Sends a request, and yields the lines of its response as they arrive, retrying as often as necessary. */
  async *lines(request: TransportRequest): AsyncGenerator<string[], void> {
    const { signal, isWrite, waitMs = 0 } = request
    const token = request.token ?? new CallToken(this.tokens, isWrite ? 'write' : 'read')
    let failures = 0
    let refusals = 0
    let written: boolean | 'unknown' = false
    let isEndless = request.isPatient === true
    try {
      await unlessAborted(request.turn, signal)
      let since = Date.now()
      if (isWrite && this.starting.size > 0)
        await sleep(this.#timeoutMs, signal, Promise.allSettled(this.starting))
      for (;;) {
        throwIfAborted(signal)
        const index = this.#current
        const wasWritten: boolean | 'unknown' = written
        const attempt = this.#attempt(this.#urls[index] as string, request, token, () => {
          if (isWrite) written ||= 'unknown'
          request.onWritten?.(written)
        })
        let step = await attempt.next()
        try {
          for (; !step.done; step = await attempt.next()) {
            token.isUsed = true
            yield step.value
            failures = refusals = 0
            since = Date.now()
            isEndless = request.isEndless === true
          }
        } finally {
          await attempt.return(undefined)
        }
        if (step.value === undefined) return
        const { problem, isTransient, cause } = step.value
        request.onFailure?.()
        // The server checks ids before conditions, so a conflict proves that no earlier attempt was stored.
        if (CONFLICT.test(problem.code)) written = false
        else if (isWrite)
          written = problem.written === true || wasWritten || (problem.written ?? 'unknown')
        if (written) token.isUsed = true
        request.onWritten?.(written)
        const isRefused = problem.status === 401
        // The server ends a subscription when its token expires, so get a new one before reconnecting.
        if (isRefused || isEndless) token.forget()
        if (isTransient) this.#current = (index + 1) % this.#urls.length
        // A function may return a refused token from its cache for a while. An outage does not count towards that time.
        if (isEndless && isTransient) since = Date.now()
        const mayRenew =
          isRefused &&
          token.isRenewable &&
          (refusals++ === 0 || isEndless || problem.isTokenExpired === true)
        const leftMs =
          isEndless && isTransient ? Infinity : since + this.#timeoutMs + waitMs - Date.now()
        if (!(isTransient || mayRenew) || leftMs <= 0) {
          const error = errorOf({ ...problem, written }, cause)
          if (leftMs <= 0 && (isTransient || mayRenew)) timedOut.add(error)
          throw error
        }
        const delayMs = Math.min(FIRST_DELAY_MS * 2 ** failures++, LONGEST_DELAY_MS)
        await sleep(Math.min(delayMs * (0.5 + Math.random() / 2), leftMs), signal)
      }
    } catch (error) {
      if (!signal?.aborted) throw withWritten(error, written)
      if (!isWrite) throw signal.reason
      const detail = `The append was aborted, and ${written ? 'may be stored: repeat it with the same ids' : 'is not stored'}.`
      throw errorOf({ code: 'ERR_ABORTED', detail, written, retryable: true }, signal.reason)
    }
  }

  /**
   * Makes one attempt, and yields its lines. Returns undefined if the response was complete, and otherwise the failure.
   */
  async *#attempt(
    url: string,
    request: TransportRequest,
    token: CallToken,
    onSending: () => void,
  ): AsyncGenerator<string[], Failure | undefined> {
    const { path, signal, waitMs = request.isEndless ? HEARTBEAT_MS : 0 } = request
    const body = request.body && jsonOf(request.body(), 'options')
    const connection = new AbortController()
    const cut = (): void => connection.abort()
    const watched: Watch = (step) => {
      // With several addresses, each gets an equal share of the timeout.
      const timer = setTimeout(cut, this.#timeoutMs / this.#urls.length + waitMs)
      return Promise.resolve(unlessAborted(step, connection.signal)).finally(() =>
        clearTimeout(timer),
      )
    }
    onAbort(signal, cut)
    let isComplete = false
    try {
      let bearer: string | undefined
      try {
        bearer = await watched(token.bearer())
      } catch (thrown) {
        throwIfAborted(signal)
        token.forget()
        this.tokens.changes++
        const error = connection.signal.aborted
          ? tokenFailed('it timed out', thrown)
          : (thrown as CodedError)
        const isTransient = error.retryable || (token.isRenewable && token.kind === 'subscription')
        return { problem: problemOf(error), isTransient, cause: error.cause }
      }
      token.accept(bearer)
      const headers = {
        accept: '*/*;payload=exact',
        ...(body && { 'content-type': 'application/json' }),
        ...(bearer && { authorization: `Bearer ${bearer}` }),
        ...(this.#session.length > 0 && { [SESSION]: this.#session.join('.') }),
        ...request.headers,
      }
      const method = request.method ?? 'POST'
      this.#uncached ??= uncached(url)
      onSending()
      const response = await watched(
        fetch(url + path, {
          ...this.#uncached,
          method,
          headers,
          body: body ?? null,
          redirect: 'manual',
          signal: connection.signal,
        }),
      )
      const { status } = response
      const type = response.headers.get('content-type') ?? ''
      // Responses to concurrent requests arrive in any order, so keep the maximum of each count.
      const counts = response.headers.get(SESSION)?.split('.')
      if (counts)
        this.#session = counts.map((count, nth) => Math.max(+count, this.#session[nth] ?? 0))
      const details: unknown =
        type.includes('problem+json') && JSON.parse(await watched(response.text()))
      if (isOwnProblem(details)) {
        const problem = withStoreErrorCode(details, url)
        isComplete = true
        const isTransient =
          status === 503 &&
          (token.kind === 'subscription' || problem.retryable || this.#urls.length > 1)
        return { problem, isTransient: isTransient || status === 408 }
      }
      if (status >= 500 || status === 408 || status === 429)
        throw new Error(`a proxy returned status ${status}`)
      if (!response.ok || !/json|event-stream/.test(type))
        return { problem: foreignResponse(url, status), isTransient: false }
      this.hasStreams = hasStream(response)
      request.onResponse?.(response.headers)
      const texts = textsOf(response, watched)
      for (let rest = ''; !isComplete;) {
        const { done, value } = await texts.next()
        if (done) throw new Error('its response was cut off')
        const lines = value.split('\n')
        lines[0] = rest + lines[0]
        rest = lines.pop() as string
        if (lines.length === 0) continue
        // Reading the body to its end lets the runtime reuse the connection.
        isComplete = request.isLast(lines.at(-1) as string)
        if (isComplete) await texts.next().catch(() => {})
        yield lines
      }
      return undefined
    } catch (cause) {
      if (cause instanceof CodedError || signal?.aborted) throw cause
      const { code = messageOf(cause) } = Object(Object(cause).cause)
      const reason = connection.signal.aborted ? 'it timed out' : code
      const detail = `The server at ${url} cannot be reached: ${reason}. Check that it runs, and that it allows this page's origin.`
      const written = code !== 'ECONNREFUSED' && 'unknown'
      return {
        problem: { code: 'ERR_UNREACHABLE', detail, url, retryable: true, written },
        isTransient: true,
        cause,
      }
    } finally {
      offAbort(signal, cut)
      if (!isComplete) cut()
    }
  }
}

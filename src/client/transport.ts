// Sends the client's requests, and retries them during an outage. Every request is safe to repeat. This file also
// handles the access token, the timeouts, and failover between addresses.
import { CodedError, invalidArgument } from '../base/coded-error.js'
import { messageOf } from '../base/describe.js'
import { offAbort, onAbort, unlessAborted } from '../base/loop/abort.js'
import { jsonOf } from './encode.js'
import { errorOf, isOwnProblem, type Problem, withStoreErrorCode, withWritten } from './errors.js'

const FIRST_DELAY_MS = 50
const LONGEST_DELAY_MS = 2000
/** An idle subscription gets a heartbeat at this interval. */
const HEARTBEAT_MS = 15_000
/** How long a call waits for a token that another call has requested. In workerd, that other call may never resume. */
const SHARING_MS = 2000
const SESSION = 'tetralog-session'
const CONFLICT = /^ERR_(?:WRONG_EXPECTED_VERSION|CONDITION_FAILED)$/

export type Token = string | (() => string | PromiseLike<string>) | undefined

/** The claims of the token with which a call has already read or written. A renewed token must have the same claims. */
export interface CallClaims {
  claims?: string
}

export interface Request {
  readonly method?: 'GET' | 'PUT'
  readonly path: string
  /** Returns the body for the next attempt, so that a read can resume where its connection broke. */
  body?(): object
  readonly headers?: Readonly<Record<string, string>>
  readonly signal?: AbortSignal | undefined
  /** Set for an append, whose errors must report whether it may have been stored. */
  readonly isWrite?: true
  /** Set for a subscription, which retries for ever once it has had a response. */
  readonly isEndless?: true
  /** Shared by the requests of one command, which must all use tokens with the same limits. */
  readonly view?: CallClaims | undefined
  /** How long the server may wait for events, in addition to the timeout. */
  readonly waitMs?: number
  onResponse?(headers: Headers): void
  onFailure?(): void
  /** Whether a line is the last of the response. */
  isLast(line: string): boolean
}

/** The failure of one attempt. */
interface Failure {
  readonly problem: Problem
  readonly isTransient: boolean
  readonly cause?: unknown
}

/** Resolves after `ms`, or as soon as `early` settles. It always clears its timer. */
export async function sleep(
  ms: number,
  signal?: AbortSignal,
  early?: Promise<unknown>,
): Promise<void> {
  let timer: ReturnType<typeof setTimeout> | undefined
  const elapsed = new Promise((resolve) => {
    timer = setTimeout(resolve, ms)
    early?.then(resolve, resolve)
  })
  await Promise.resolve(unlessAborted(elapsed, signal)).finally(() => clearTimeout(timer))
}

/** Returns the claims of a JWT, without those that change at every renewal. */
function claimsOf(bearer = ''): string {
  try {
    const payload = bearer.split('.')[1] ?? ''
    return atob(payload.replace(/-/g, '+').replace(/_/g, '/')).replace(
      /"(?:exp|iat|nbf|jti)":[^,}]*/g,
      '',
    )
  } catch {
    return ''
  }
}

export class Transport {
  /**
   * Subscriptions from `'now'` that are still asking for the head. Appends wait for them, so that they get the new
   * events.
   */
  readonly starting = new Set<Promise<unknown>>()
  readonly #urls: readonly string[]
  readonly #token: Token
  readonly #timeoutMs: number
  /** The index of the address that is in use. */
  #current = 0
  #bearer: string | undefined
  /** The request for a token that is in progress. */
  #asking: Promise<unknown> | undefined
  /**
   * The newest cluster state that this client has seen. It is sent with each request, so that no node responds from an
   * older copy.
   */
  #session: readonly number[] = []

  constructor(urls: readonly string[], token: Token, timeoutMs: number) {
    this.#urls = urls
    this.#token = token
    this.#timeoutMs = timeoutMs
  }

  /** Sends a request whose response is one JSON value, and returns its text. */
  async call(request: Omit<Request, 'isLast'>): Promise<string> {
    const lines: string[] = []
    for await (const part of this.lines({ ...request, isLast: () => true })) lines.push(...part)
    return lines[0] as string
  }

  /** Sends a request, and yields the lines of its response as they arrive, retrying as often as necessary. */
  async *lines(request: Request): AsyncGenerator<string[], void> {
    const { signal, isWrite, view = {}, waitMs = 0 } = request
    let failures = 0
    let refusals = 0
    let since = Date.now()
    let written: boolean | 'unknown' = false
    let isEndless = false
    let claims = ''
    try {
      if (isWrite && this.starting.size > 0)
        await sleep(this.#timeoutMs, signal, Promise.allSettled(this.starting))
      for (;;) {
        signal?.throwIfAborted()
        const index = this.#current
        const wasWritten: boolean | 'unknown' = written
        const attempt = this.#attempt(this.#urls[index] as string, request, (bearer) => {
          claims = claimsOf(bearer)
          // A token with other limits would see other events, and have other idempotency keys.
          if ((view.claims ?? claims) !== claims) {
            const detail = 'The token was renewed with other claims during the call.'
            throw errorOf({ code: 'ERR_FORBIDDEN', detail, written, needed: 'read' })
          }
          if (isWrite) written ||= 'unknown'
        })
        let step = await attempt.next()
        try {
          for (; !step.done; step = await attempt.next()) {
            if (!request.isEndless) view.claims = claims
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
        if (written) view.claims = claims
        // The server ends a subscription when its token expires, so get a new one before reconnecting.
        if (problem.status === 401 || isEndless) this.#bearer = undefined
        if (isTransient) this.#current = (index + 1) % this.#urls.length
        const mayRenew =
          problem.status === 401 &&
          typeof this.#token === 'function' &&
          (refusals++ === 0 || /expired/.test(problem.detail))
        const leftMs =
          isEndless && isTransient ? Infinity : since + this.#timeoutMs + waitMs - Date.now()
        if (!(isTransient || mayRenew) || leftMs <= 0) throw errorOf({ ...problem, written }, cause)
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
    request: Request,
    onSending: (bearer: string | undefined) => void,
  ): AsyncGenerator<string[], Failure | undefined> {
    const { path, signal, waitMs = request.isEndless ? HEARTBEAT_MS : 0 } = request
    const body = request.body && jsonOf(request.body(), 'options')
    const connection = new AbortController()
    const cut = (): void => connection.abort()
    const watched = <T>(step: Promise<T>): Promise<T> => {
      // With several addresses, each gets an equal share of the timeout.
      const timer = setTimeout(cut, this.#timeoutMs / this.#urls.length + waitMs)
      return Promise.resolve(unlessAborted(step, connection.signal)).finally(() =>
        clearTimeout(timer),
      )
    }
    onAbort(signal, cut)
    let isSent = false
    let isComplete = false
    try {
      const bearer = await watched(this.#authorize())
      const headers = {
        ...(body && { 'content-type': 'application/json' }),
        ...(bearer && { authorization: `Bearer ${bearer}` }),
        ...(this.#session.length > 0 && { [SESSION]: this.#session.join('.') }),
        ...request.headers,
      }
      const method = request.method ?? 'POST'
      isSent = true
      onSending(bearer)
      const response = await watched(
        fetch(url + path, {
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
      const details: unknown = type.includes('problem+json') && (await watched(response.json()))
      if (isOwnProblem(details)) {
        const problem = withStoreErrorCode(details, url)
        isComplete = true
        const isTransient =
          status === 503 && (request.isEndless || problem.retryable || this.#urls.length > 1)
        return { problem, isTransient: isTransient || status === 408 }
      }
      if (status >= 500 || status === 408 || status === 429)
        throw new Error(`a proxy returned status ${status}`)
      if (!response.ok || !/json|event-stream/.test(type) || !response.body) {
        const detail = `The response from ${url} has status ${status}, and is not from Tetralog: check the address, and the limits of your proxy.`
        return {
          problem: { code: 'ERR_FORMAT', detail, status, path: url, written: false },
          isTransient: false,
        }
      }
      request.onResponse?.(response.headers)
      const [reader, decoder] = [response.body.getReader(), new TextDecoder()]
      for (let rest = ''; !isComplete; ) {
        const { done, value } = await watched(reader.read())
        if (done) throw new Error('its response was cut off')
        const lines = decoder.decode(value, { stream: true }).split('\n')
        lines[0] = rest + lines[0]
        rest = lines.pop() as string
        if (lines.length === 0) continue
        // Reading the body to its end lets the runtime reuse the connection.
        isComplete = request.isLast(lines.at(-1) as string)
        if (isComplete) await watched(reader.read()).catch(() => {})
        yield lines
      }
      return undefined
    } catch (cause) {
      if (cause instanceof CodedError || signal?.aborted) throw cause
      const { code = messageOf(cause) } = Object(Object(cause).cause)
      const reason = connection.signal.aborted ? 'it timed out' : code
      const problem = isSent
        ? {
            code: 'ERR_UNREACHABLE',
            detail: `The server at ${url} cannot be reached: ${reason}. Check that it runs, and that it allows this page's origin.`,
            url,
          }
        : {
            code: 'ERR_FORBIDDEN',
            detail: `The token function failed: ${reason}.`,
            needed: 'read',
          }
      const isUnsent = !isSent || code === 'ECONNREFUSED'
      return {
        problem: { ...problem, retryable: true, written: !isUnsent && 'unknown' },
        isTransient: true,
        cause,
      }
    } finally {
      offAbort(signal, cut)
      if (!isComplete) cut()
    }
  }

  async #authorize(): Promise<string | undefined> {
    const token = this.#token
    if (this.#asking) await sleep(SHARING_MS, undefined, this.#asking)
    if (token === undefined || this.#bearer !== undefined) return this.#bearer
    const asked = Promise.resolve(typeof token === 'function' ? token() : token)
    const answered = asked.then((bearer) => this.#accept(bearer))
    this.#asking = answered
    return answered.finally(() => (this.#asking = undefined))
  }

  #accept(bearer: unknown): string {
    // Check the token here, because the error from `fetch()` would quote it.
    if (typeof bearer !== 'string' || !/^\s*[!-~]+\s*$/.test(bearer))
      throw invalidArgument(
        'options.token',
        'must be, or return, a string of visible ASCII characters',
      )
    this.#bearer = bearer.trim()
    return this.#bearer
  }
}

// Sends requests, and repeats them after an outage. Every request of the client is safe to repeat.
import { CodedError, invalidArgument } from '../base/coded-error.js'
import { messageOf } from '../base/describe.js'
import { offAbort, onAbort, unlessAborted } from '../base/loop/abort.js'
import { jsonOf } from './encode.js'
import { asOfStore, errorOf, type Problem } from './errors.js'

const FIRST_DELAY_MS = 50
const LONGEST_DELAY_MS = 2000
/** An idle subscription gets a heartbeat at this interval. */
const HEARTBEAT_MS = 15_000
/** How long a call waits for the token that another call has asked for. In workerd, that one may never continue. */
const SHARING_MS = 2000
const SESSION = 'tetralog-session'
const CONFLICT = /^ERR_(?:WRONG_EXPECTED_VERSION|CONDITION_FAILED)$/

export type Token = string | (() => string | PromiseLike<string>) | undefined

/** The claims of the token with which a call has read or written something. */
export interface View {
  claims?: string
}

export interface Request {
  readonly method?: 'GET' | 'PUT'
  readonly path: string
  /** Returns the body of the next attempt, so that a read can resume where it was cut. */
  body?(): object
  readonly headers?: Readonly<Record<string, string>>
  readonly signal?: AbortSignal | undefined
  /** Set for an append, whose errors say whether it may be stored. */
  readonly isWrite?: true
  /** Set for a subscription. Once it was answered, it never gives up. */
  readonly isEndless?: true
  /** Shared by the requests of one command, which must all see the store through the same token limits. */
  readonly view?: View | undefined
  /** How long the server may wait for events, in addition to the timeout. */
  readonly waitMs?: number
  onResponse?(headers: Headers): void
  onFailure?(): void
  /** Whether a line completes the answer. */
  isLast(line: string): boolean
}

/** The failure of one attempt. */
interface Failure {
  readonly problem: Problem
  readonly isTransient: boolean
  readonly cause?: unknown
}

/** Resolves after some milliseconds, or earlier with `early`. It leaves no timer behind. */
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
  /** Subscriptions from `'now'` that have yet to learn the head. A later append waits for them, so that they get its events. */
  readonly starting = new Set<Promise<unknown>>()
  readonly #urls: readonly string[]
  readonly #token: Token
  readonly #timeoutMs: number
  #current = 0
  #bearer: string | undefined
  #asking: Promise<unknown> | undefined
  /** What the cluster's nodes have shown so far. With it, none of them answers from an older copy. */
  #session: readonly number[] = []

  constructor(urls: readonly string[], token: Token, timeoutMs: number) {
    this.#urls = urls
    this.#token = token
    this.#timeoutMs = timeoutMs
  }

  /** Makes a request whose answer is one JSON value, and returns its text. */
  async call(request: Omit<Request, 'isLast'>): Promise<string> {
    const lines: string[] = []
    for await (const part of this.lines({ ...request, isLast: () => true })) lines.push(...part)
    return lines[0] as string
  }

  /** Yields the lines of the answer as they arrive, from as many attempts as it takes. */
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
        await sleep(this.#timeoutMs, signal, Promise.all(this.starting))
      for (;;) {
        signal?.throwIfAborted()
        const index = this.#current
        const wasWritten: boolean | 'unknown' = written
        const attempt = this.#attempt(this.#urls[index] as string, request, (bearer) => {
          claims = claimsOf(bearer)
          // Other limits mean other events, and other idempotency keys.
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
        // A conflict is checked after the ids, so it proves that no attempt was stored.
        if (CONFLICT.test(problem.code)) written = false
        else if (isWrite)
          written = problem.written === true || wasWritten || (problem.written ?? 'unknown')
        if (written) view.claims = claims
        // A server ends a stream when its token expires.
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
      if (!signal?.aborted) throw error
      if (!isWrite) throw signal.reason
      const detail = `The append was aborted, and ${written ? 'may be stored: repeat it with the same ids' : 'is not stored'}.`
      throw errorOf({ code: 'ERR_ABORTED', detail, written, retryable: true }, signal.reason)
    }
  }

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
      // With several addresses, the others need a part of the time.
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
      // Answers to concurrent requests arrive in any order, so each count keeps its maximum.
      const counts = response.headers.get(SESSION)?.split('.')
      if (counts)
        this.#session = counts.map((count, nth) => Math.max(+count, this.#session[nth] ?? 0))
      if (type.includes('problem+json')) {
        const problem = asOfStore((await watched(response.json())) as Problem, url)
        isComplete = true
        const isTransient =
          status === 503 && (request.isEndless || problem.retryable || this.#urls.length > 1)
        return { problem, isTransient: isTransient || status === 408 }
      }
      if (status >= 500 || status === 408 || status === 429)
        throw new Error(`a proxy has answered with status ${status}`)
      if (!response.ok || !/json|event-stream/.test(type) || !response.body) {
        const detail = `The answer from ${url} has status ${status}, and is not from Tetralog: check the address, and the limits of your proxy.`
        return {
          problem: { code: 'ERR_FORMAT', detail, path: url, written: false },
          isTransient: false,
        }
      }
      request.onResponse?.(response.headers)
      const [reader, decoder] = [response.body.getReader(), new TextDecoder()]
      for (let rest = ''; !isComplete; ) {
        const { done, value } = await watched(reader.read())
        if (done) throw new Error('its answer was cut off')
        const lines = decoder.decode(value, { stream: true }).split('\n')
        lines[0] = rest + lines[0]
        rest = lines.pop() as string
        if (lines.length === 0) continue
        // Reading to the end lets the runtime use the connection again.
        isComplete = request.isLast(lines.at(-1) as string)
        if (isComplete) await watched(reader.read()).catch(() => {})
        yield lines
      }
      return undefined
    } catch (cause) {
      if (cause instanceof CodedError || signal?.aborted) throw cause
      const { code = messageOf(cause) } = Object(Object(cause).cause)
      const reason = connection.signal.aborted ? 'there was no answer in time' : code
      const problem = isSent
        ? {
            code: 'ERR_UNREACHABLE',
            detail: `The server at ${url} cannot be reached: ${reason}. Check that it runs, and that it allows this page's origin.`,
            url,
          }
        : {
            code: 'ERR_FORBIDDEN',
            detail: `The token function has failed: ${reason}.`,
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
    // An error of fetch() would quote it.
    if (typeof bearer !== 'string' || !/^\s*[!-~]+\s*$/.test(bearer))
      throw invalidArgument(
        'options.token',
        'must be, or return, a text of visible ASCII characters: check what it gives',
      )
    this.#bearer = bearer.trim()
    return this.#bearer
  }
}

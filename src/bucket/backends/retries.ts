// Retries an operation on a bucket. The timeout measures silence instead of duration, because a large object may take
// minutes.
//
// An attempt continues for as long as its bytes are moving. New attempts may start only for a limited time after one
// has got further than all earlier ones. Otherwise a server that fails at the end of every upload would be retried for
// ever.
import { offAbort, onAbort } from '../../core/loop/abort.js'
import { clearInterval, clearTimeout, setInterval, setTimeout } from '../../core/loop/platform.js'
import { backoffMs, jittered } from '../../core/loop/task.js'

/** A failure that a retry cannot fix. Its message says what happened and what to do. */
export class Refusal extends Error {}

/** An object or a response has more bytes than its reader accepts. */
export class ObjectTooLarge extends Refusal {
  constructor(maxBytes: number) {
    super(
      `it has sent more than the ${maxBytes} bytes that were expected: check that nothing else writes there, and that the endpoint is right`,
    )
  }
}

export interface RequestAttempt {
  /** Aborted when the result is not needed any more. */
  readonly signal: AbortSignal
  readonly isFirst: boolean
  /** Reports the total bytes or steps done so far, which resets the silence timer. */
  progress(done: number): void
  /** Extends the current timeout, because this many bytes are in transit where their progress cannot be observed. */
  allowFor(bytes: number): void
}

export type Operation<T> = (attempt: RequestAttempt) => Promise<T>

export interface RetrySettings {
  readonly silenceMs: number
  readonly signal: AbortSignal
  /**
   * Whether to start a second attempt when the first has been silent for half its timeout. The first to finish wins.
   */
  readonly hedges: boolean
}

/** Silence is counted in timer ticks, so that time in which this thread was blocked or suspended does not count. */
const TICKS = 20
/** This many unobserved bytes extend the timeout by its normal length. At ten seconds, that assumes 50 kB/s. */
const BYTES_PER_SILENCE = 512 * 1024

interface RunningAttempt {
  readonly controller: AbortController
  silentTicks: number
  allowedTicks: number
}

/** Retries an operation. Rejects with a `Refusal`, the signal's reason, or the last failure after the timeout. */
export function withRetries<T>(operation: Operation<T>, settings: RetrySettings): Promise<T> {
  const { silenceMs, signal, hedges } = settings
  return new Promise((resolve, reject) => {
    signal.throwIfAborted()
    const running = new Set<RunningAttempt>()
    let furthest = -1
    let leader: RunningAttempt | undefined
    /** For how many more ticks new attempts may start. */
    let ticksLeft = TICKS
    let attempts = 0
    let failure: unknown
    let backoff: NodeJS.Timeout | undefined

    function cancel(attempt: RunningAttempt): void {
      running.delete(attempt)
      attempt.controller.abort()
    }

    function finish(): void {
      clearInterval(ticker)
      clearTimeout(backoff)
      offAbort(signal, abort)
      for (const attempt of running) cancel(attempt)
    }

    function fail(error: unknown): void {
      finish()
      reject(error)
    }

    function abort(): void {
      fail(signal.reason)
    }

    function progressed(attempt: RunningAttempt, done: number): void {
      if (!running.has(attempt)) return
      attempt.silentTicks = 0
      attempt.allowedTicks = TICKS
      if (done <= furthest) return
      furthest = done
      leader = attempt
      ticksLeft = TICKS
      failure = undefined
      for (const other of running) if (other !== attempt) cancel(other)
    }

    function failed(attempt: RunningAttempt, error: unknown): void {
      failure = error
      if (attempt === leader) ticksLeft = TICKS
      if (error instanceof Refusal) fail(error)
      else if (running.size === 0 && ticksLeft > 0) {
        backoff = setTimeout(start, jittered(backoffMs(attempts, [silenceMs / 100, silenceMs / 5])))
      }
    }

    async function start(): Promise<void> {
      const controller = new AbortController()
      const attempt: RunningAttempt = { controller, silentTicks: 0, allowedTicks: ticksLeft }
      running.add(attempt)
      try {
        const result = await operation({
          signal: controller.signal,
          isFirst: attempts++ === 0,
          progress: (done) => progressed(attempt, done),
          allowFor(bytes) {
            attempt.allowedTicks = TICKS + Math.floor((TICKS * bytes) / BYTES_PER_SILENCE)
          },
        })
        if (!running.delete(attempt)) return
        finish()
        resolve(result)
      } catch (error) {
        if (running.delete(attempt)) failed(attempt, error)
      }
    }

    function tick(): void {
      ticksLeft--
      for (const attempt of [...running]) {
        if (++attempt.silentTicks > attempt.allowedTicks) cancel(attempt)
        else if (attempt.silentTicks === Math.ceil(attempt.allowedTicks / 2)) hedge(attempt)
      }
      if (running.size > 0 || ticksLeft >= 0) return
      fail(failure ?? new Error(`it was silent for ${silenceMs / 1000} seconds`))
    }

    function hedge(attempt: RunningAttempt): void {
      if (!hedges || running.size > 1) return
      if (attempt === leader) ticksLeft = TICKS / 2
      if (ticksLeft > 0) void start()
    }

    const ticker = setInterval(tick, silenceMs / TICKS)
    onAbort(signal, abort)
    void start()
  })
}

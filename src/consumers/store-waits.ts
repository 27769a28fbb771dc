// Decides which errors are the store's own and will pass. An event that meets one waits, and uses up no attempt.

import { causesOf } from '../core/errors/causes.js'
import { fromData, isLogReplaced } from '../core/errors/error-data.js'
import { TetralogError } from '../core/errors/errors.js'
import { hasEndedStalledCall } from '../core/loop/stalled-calls.js'
import type { Session } from '../core/read/session.js'
import { dataKeys } from '../personal/hook.js'
import { impersonalSummary } from '../personal/read/impersonal.js'
import { isPermanent } from './handler-errors.js'
import type { Deferral } from './run/retries.js'
import type { StoreWait } from './state/key.js'

const FIRST_PAUSE_MS = 1000
/** Each delivery may repeat a handler's side effects, so the pauses grow during an outage. */
const LONGEST_PAUSE_MS = 60_000

function willPass(error: TetralogError): boolean {
  switch (error.code) {
    case 'ERR_CALL_EXPIRED':
    case 'ERR_DISK_FULL':
    case 'ERR_LOCKED':
    case 'ERR_MISSING_FIELD':
    case 'ERR_POISONED':
    case 'ERR_UNREACHABLE':
      return true
    case 'ERR_BUCKET':
      // Asking a store without a bucket for that durability is the program's mistake.
      return error.reason !== 'unconfigured' || error.written === true
    case 'ERR_JOURNAL':
      return error.reason !== 'missing'
    case 'ERR_OVERLOADED':
      // A handler can exceed a limit on pending bytes by itself, and would do so on every delivery.
      return !error.pendingBytes
    case 'ERR_KEY':
      return error.reason === 'vault'
    case 'ERR_IO':
      // The other errors may concern a path that the handler has passed.
      return error.errno === 'EMFILE' || error.errno === 'ENFILE'
    default:
      return isLogReplaced(error)
  }
}

/**
 * Returns the passing error of the store that an error is, or wraps. A `PermanentError` rules out any further delivery.
 * A handler may give up before the store does. So a timeout counts if it has ended a stalled call, and with a `session`,
 * also during an outage.
 */
export function passingErrorIn(thrown: unknown, session?: Session): TetralogError | undefined {
  if (isPermanent(thrown)) return undefined
  const passingIn = (error: unknown): TetralogError | undefined => {
    const causes = causesOf(error)
    const own = causes.find((one) => one instanceof TetralogError && willPass(one))
    if (own !== undefined) return own as TetralogError
    const timeout = causes.find(isTimeout)
    if (timeout && hasEndedStalledCall(timeout)) return timedOut('it waited for the store.')
    return timeout && session && outageOf(session)
  }
  const all = thrown instanceof AggregateError ? [...thrown.errors].map(passingIn) : []
  return passingIn(thrown) ?? (all.includes(undefined) ? undefined : all[0])
}

const isTimeout = (error: object): boolean =>
  error instanceof DOMException && error.name === 'TimeoutError'

function outageOf(session: Session): TetralogError | undefined {
  const { health } = session
  const keys = dataKeys(session)
  const problem = health.problem ?? keys?.vaultProblem
  if (problem === undefined) return undefined
  return timedOut(`the store or its vault was unavailable. ${problem}`)
}

function timedOut(during: string): TetralogError {
  const message = `A handler timed out while ${during}`
  return fromData({ code: 'ERR_UNREACHABLE', message, retryable: true }) as TetralogError
}

/**
 * Returns how the event at `position` waits. If it lacks a field itself, no handler has run, and another process should
 * get it soon, so its pauses do not grow.
 */
export const waitFor = (error: TetralogError, position?: number): Deferral => ({
  retryAfterMs: FIRST_PAUSE_MS,
  waitsFor: impersonalSummary(error),
  ...((error.code !== 'ERR_MISSING_FIELD' || error.position !== position) && {
    longestMs: LONGEST_PAUSE_MS,
  }),
})

/** The `problem` of a consumer whose events wait. */
export const waitProblem = (consumer: string, { reason, since }: StoreWait): string =>
  `Events of the consumer '${consumer}' have waited since ${new Date(since).toISOString()}, and use up no attempts. They continue once this has been resolved: ${reason}`

// Errors that a consumer's handler throws to control what happens to the event next.
import { describe } from '../core/errors/describe.js'
import { invalidArgument } from '../core/errors/errors.js'
import { isDateValue } from '../core/validate/clock.js'

// A program may load two copies of the package, and throw the errors of one in a consumer of the other.
const PERMANENT = Symbol.for('tetralog.PermanentError')
const LATER = Symbol.for('tetralog.RetryLater')

const has = (value: unknown, brand: symbol): boolean =>
  typeof value === 'object' && value !== null && brand in value

/**
 * Throw this from a consumer's handler when retrying cannot help. The event is dead-lettered (parked) immediately. With
 * `onExhausted: 'stop'`, the consumer stops instead.
 *
 * It takes the same arguments as `Error`: `new PermanentError(message, { cause })`.
 *
 * @example
 * ```ts
 * import { PermanentError } from 'tetralog'
 *
 * await store.append({ entity: 'invoice:1', fact: 'issued' })
 * const charge = () => {
 *   throw new PermanentError('No such customer.')
 * }
 * const payments = await store.consume('payments', { fact: 'issued' }, charge, {
 *   from: 'start',
 *   onParked() {},
 * })
 * await payments.upTo()
 * console.log((await store.consumers.parked('payments').first())?.error) // No such customer.
 * ```
 */
export class PermanentError extends Error {}
Object.defineProperties(PermanentError.prototype, {
  name: { value: 'PermanentError', writable: true, configurable: true },
  [PERMANENT]: { value: true },
})

/**
 * Throw this from a consumer's handler to receive the event again at a known time, for example when a rate limit ends.
 * It does not count as a failure: it uses no attempt, and calls no listener.
 *
 * @example
 * ```ts
 * import { RetryLater } from 'tetralog'
 *
 * await store.append({ entity: 'invoice:1', fact: 'issued' })
 * let isLimited = true
 * const mails = await store.consume('mails', { fact: 'issued' }, (_, { attempt }) => {
 *   if (!isLimited) return console.log(attempt) // 1
 *   isLimited = false
 *   throw new RetryLater(50)
 * }, { from: 'start' })
 * await mails.upTo()
 * ```
 */
export class RetryLater extends Error {
  /** The time of the next delivery, or the delay until then in milliseconds. A time in the past means immediately. */
  readonly when: Date | number

  /** @throws {TetralogError} ERR_INVALID_ARGUMENT if `when` is neither a valid date nor a delay of up to 10 years. */
  constructor(when: Date | number, options?: { readonly cause?: unknown }) {
    const text = isDateValue(when) && !Number.isNaN(+when) ? `at ${when.toISOString()}` : undefined
    // A larger number is almost certainly a timestamp, which would postpone the event by decades.
    const isDelay = typeof when === 'number' && Number.isFinite(when) && when <= 3650 * 86_400_000
    if (text === undefined && !isDelay) {
      const problem = `must be a valid Date, or a delay in milliseconds of up to 10 years, not ${describe(when)}`
      throw invalidArgument('when', problem)
    }
    super(`The handler asked for the event again ${text ?? `in ${when} ms`}.`, options)
    this.when = when
  }
}
Object.defineProperties(RetryLater.prototype, {
  name: { value: 'RetryLater', writable: true, configurable: true },
  [LATER]: { value: true },
})

export const isPermanent = (error: unknown): error is PermanentError => has(error, PERMANENT)
export const isRetryLater = (error: unknown): error is RetryLater => has(error, LATER)

// Defines `TetralogError`. 'tetralog/client' runs in browsers and uses this file, so it must not import from Node.js.

import type { ErrorDetails } from '../../types/errors.js'
import { receiptOf } from '../append/versions.js'
import { ERROR_BRAND } from './brand.js'

export type { ErrorDetails }

/** The codes of {@link TetralogError}. {@link ErrorDetails} describes each code and its fields. */
export type ErrorCode = keyof ErrorDetails

type Written = boolean | 'unknown'

type Coded<C extends ErrorCode> = Error & {
  /** Identifies the kind of error. Codes are stable across releases, unlike messages. */
  readonly code: C
  /**
   * Whether the call changed the store.
   *
   * It is `false` if nothing was written, and `true` if the call took effect and only a later step failed, such as
   * reading the state after `execute()`. It is `'unknown'` if only reopening the store can determine the outcome
   * (`ERR_POISONED`), or if a remote writer or the journal did not respond. In that case, retry with the same ids.
   */
  readonly written: Written
  /** Whether the same call may succeed later, for example once a full disk has space again. */
  readonly retryable: boolean
} & Readonly<ErrorDetails[C]>

/**
 * An error from Tetralog. Check its `code`, which is stable across releases, rather than its message, which is not.
 * In TypeScript, that check also narrows the error to the further fields of that code, which {@link ErrorDetails} lists.
 *
 * Every error has two more fields:
 *
 * - `written` says whether the call changed the store. It is `false` if nothing was written, and `true` if the call took
 *   effect and only a later step failed, such as reading the state after `execute()`. It is `'unknown'` if only reopening
 *   the store can determine the outcome (`ERR_POISONED`), or if a remote writer or the journal did not respond. In that
 *   case, retry with the same ids.
 * - `retryable` says whether the same call may succeed later, for example once a full disk has space again.
 *
 * @example
 * ```ts
 * import { TetralogError } from 'tetralog'
 *
 * await store.append({ entity: 'order:1', fact: 'placed' })
 * try {
 *   await store.append({ entity: 'order:1', fact: 'placed' }, { expect: 'none' })
 * } catch (error) {
 *   if (error instanceof TetralogError && error.code === 'ERR_WRONG_EXPECTED_VERSION') {
 *     console.log(error.actual, error.written) // 0 false
 *   } else throw error
 * }
 * ```
 */
export type TetralogError<C extends ErrorCode = ErrorCode> = { [K in C]: Coded<K> }[C]

/** The fields that all errors share. `written` and `retryable` default to false. */
export interface ErrorFields {
  readonly code: string
  readonly message: string
  readonly written?: Written | undefined
  readonly retryable?: boolean | undefined
}

/** The number of this package's own frames that may come before the caller's in a stack trace. */
const OWN_FRAMES = 25

/**
 * Raises `Error.stackTraceLimit`, so that a stack captured deep inside the package still shows the caller. Returns a
 * function that restores the limit.
 */
export function raiseStackTraceLimit(): () => void {
  const { stackTraceLimit } = Error
  // The program may have disabled stack traces, or frozen Error.
  const set = (limit: number) => stackTraceLimit > 0 && Reflect.set(Error, 'stackTraceLimit', limit)
  set(stackTraceLimit + OWN_FRAMES)
  return () => set(stackTraceLimit)
}

/** Also recognises the errors of other realms. */
const isError = (value: unknown): value is Error =>
  Object.prototype.toString.call(value) === '[object Error]'

/** The implementation of `TetralogError`. The public type narrows its fields by `code`, which a class cannot express. */
export class CodedError extends Error {
  readonly code: string
  readonly written: Written
  declare readonly retryable: boolean

  constructor(
    { code, message, written = false, retryable = false }: ErrorFields,
    details: object,
    options?: ErrorOptions,
  ) {
    const done = raiseStackTraceLimit()
    super(message, options)
    done()
    this.code = code
    this.written = written
    // Not enumerable, like the message, so that inspecting an error lists only the fields of its kind.
    Object.defineProperty(this, 'retryable', { value: retryable })
    // The brand keeps the store's own text, to which a program may add personal data before it rethrows the error.
    Object.defineProperty(this, ERROR_BRAND, { value: message })
    Object.assign(this, details)
    const { receipt } = details as Partial<ErrorDetails['ERR_ID_CONFLICT']>
    if (receipt) Object.assign(this, { receipt: receiptOf(receipt) })
  }

  static override [Symbol.hasInstance](value: unknown): boolean {
    // biome-ignore-start lint/complexity/noThisInStatic: a subclass inherits this method
    if (Function.prototype[Symbol.hasInstance].call(this, value)) return true
    return this === CodedError && isError(value) && ERROR_BRAND in value
    // biome-ignore-end lint/complexity/noThisInStatic: a subclass inherits this method
  }

  // A getter of the prototype, so that inspecting an error does not list its name as a field.
  override get name(): string {
    return 'TetralogError'
  }
}
Object.defineProperty(CodedError, 'name', { value: 'TetralogError' })

/**
 * The class of Tetralog's errors, for use with `instanceof`. It also recognises errors from the package's other
 * entries. Programs cannot construct one.
 */
export const TetralogError: {
  readonly prototype: TetralogError
  new (internal: never): TetralogError
} = CodedError as unknown as {
  readonly prototype: TetralogError
  new (internal: never): TetralogError
}

export function coded<C extends ErrorCode>(
  code: C,
  message: string,
  details: ErrorDetails[C],
  options?: ErrorOptions,
): TetralogError {
  return new CodedError({ code, message }, details, options) as unknown as TetralogError
}

/**
 * Creates an ERR_INVALID_ARGUMENT. `argument` is spelled as in the caller's code, for example
 * `events[3].payload.total`, and `problem` continues the sentence that it begins.
 */
export function invalidArgument(
  argument: string,
  problem: string,
  suggestion?: string,
  options?: ErrorOptions,
): TetralogError {
  const hint = suggestion === undefined ? '' : ` Did you mean '${suggestion}'?`
  return coded(
    'ERR_INVALID_ARGUMENT',
    `${argument} ${problem}.${hint}`,
    { argument, suggestion },
    options,
  )
}

/**
 * Marks an error as `written`, because the call took effect before the step that failed. That step may have been the
 * program's own `apply`, so the error can be of any class.
 */
export function afterAppend(error: unknown): unknown {
  if (typeof error === 'object' && error !== null) Reflect.set(error, 'written', true)
  return error
}

/**
 * Wraps an error that the caller's getter or proxy threw while an argument was read. A TetralogError is returned
 * unchanged.
 */
export function wrapThrown(argument: string, error: unknown): TetralogError {
  if (error instanceof CodedError) return error as unknown as TetralogError
  const reason = isError(error) ? error.message : 'see the cause'
  return invalidArgument(argument, `could not be read: ${reason}`, undefined, { cause: error })
}

// The package's only error class. It imports nothing of Node.js, because 'tetralog/client' runs in browsers.
import type { ErrorDetails } from '../types/errors.js'
import { ERROR_BRAND } from './signed-formats.js'

export type { ErrorDetails }

/** The stable codes of {@link TetralogError}. */
export type ErrorCode = keyof ErrorDetails

type Written = boolean | 'unknown'

type Coded<C extends ErrorCode> = Error & {
  readonly code: C
  /**
   * False if nothing was written; 'unknown' if only reopening the store can determine that. Then retry with the same ids.
   * True if `execute()` has stored its events, and only their state could not be read.
   */
  readonly written: Written
  /** Whether the same call may succeed later. */
  readonly retryable: boolean
} & Readonly<ErrorDetails[C]>

/**
 * Every error of this package. Its `code` narrows the type to its further fields. `written` says whether an append may have
 * been stored all the same, `retryable` whether the same call may succeed later.
 *
 * @example
 * ```ts
 * import { Store, TetralogError } from 'tetralog'
 *
 * const store = await Store.memory()
 * await store.append({ entity: 'order:1', fact: 'placed' })
 * try {
 *   await store.append({ entity: 'order:1', fact: 'placed' }, { expect: 'none' })
 * } catch (error) {
 *   if (error instanceof TetralogError && error.code === 'ERR_WRONG_EXPECTED_VERSION') {
 *     console.log(error.actual) // 0
 *   } else throw error
 * }
 * await store.close()
 * ```
 */
export type TetralogError<C extends ErrorCode = ErrorCode> = { [K in C]: Coded<K> }[C]

/** The fields of every error. Only errors of the engine have `written` or `retryable` other than false. */
export interface ErrorFields {
  readonly code: string
  readonly message: string
  readonly written?: Written | undefined
  readonly retryable?: boolean | undefined
}

/** Frames of the package that may be above the caller in a stack. */
const OWN_FRAMES = 25

/**
 * Returns the stacks that are taken next room for the caller, however deep in the package that is done. Returns the function
 * that ends this.
 */
export function makeRoomForCallers(): () => void {
  const { stackTraceLimit } = Error
  // A program may want no stacks, or have frozen Error.
  const set = (limit: number) => stackTraceLimit > 0 && Reflect.set(Error, 'stackTraceLimit', limit)
  set(stackTraceLimit + OWN_FRAMES)
  return () => set(stackTraceLimit)
}

/** Also recognises the errors of other realms. */
const isError = (value: unknown): value is Error =>
  Object.prototype.toString.call(value) === '[object Error]'

export class CodedError extends Error {
  readonly code: string
  readonly written: Written
  declare readonly retryable: boolean

  constructor(
    { code, message, written = false, retryable = false }: ErrorFields,
    details: object,
    options?: ErrorOptions,
  ) {
    const done = makeRoomForCallers()
    super(message, options)
    done()
    this.code = code
    this.written = written
    // Not enumerable, like the message, so that inspecting an error lists only the fields of its kind.
    Object.defineProperty(this, 'retryable', { value: retryable })
    Object.assign(this, details)
  }

  static override [Symbol.hasInstance](value: unknown): boolean {
    // biome-ignore-start lint/complexity/noThisInStatic: a subclass inherits this method
    if (Function.prototype[Symbol.hasInstance].call(this, value)) return true
    return this === CodedError && isError(value) && ERROR_BRAND in value
    // biome-ignore-end lint/complexity/noThisInStatic: a subclass inherits this method
  }

  get [ERROR_BRAND](): boolean {
    return true
  }

  // A getter of the prototype, so that inspecting an error does not list its name as a field.
  override get name(): string {
    return 'TetralogError'
  }
}
Object.defineProperty(CodedError, 'name', { value: 'TetralogError' })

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
 * Makes the error for a wrong argument. Its name is written like the caller's code, as in `events[3].payload.total`.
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

/** Returns a TetralogError as it is. An error that a getter or proxy of the caller threw becomes the cause of one. */
export function wrapThrown(argument: string, error: unknown): TetralogError {
  if (error instanceof CodedError) return error as unknown as TetralogError
  const reason = isError(error) ? error.message : 'see the cause'
  return invalidArgument(argument, `could not be read: ${reason}`, undefined, { cause: error })
}

// Makes the errors of the API name the command's flags instead of the API's options.
import { messageOf } from '../base/describe.js'
import { TetralogError } from '../base/errors.js'

/** Finds the `TetralogError` in an error's chain of causes. */
export function causeOf(error: unknown): TetralogError | undefined {
  if (error instanceof TetralogError) return error
  return error instanceof Error ? causeOf(error.cause) : undefined
}

/**
 * The message of an `ERR_INVALID_ARGUMENT` begins with its field `argument`. Replaces that by the result of `flagOf`, unless
 * it is undefined. `message` may also be that of an error which wraps this one.
 */
export function withFlag(
  error: unknown,
  flagOf: (argument: string) => string | undefined,
  message = messageOf(error),
): string {
  const cause = causeOf(error)
  if (cause?.code !== 'ERR_INVALID_ARGUMENT' || !message.startsWith(cause.argument)) return message
  return (flagOf(cause.argument) ?? cause.argument) + message.slice(cause.argument.length)
}

// Makes the errors of the API name the command's flags instead of the API's options.
import { messageOf } from '../core/errors/describe.js'
import { TetralogError, withArgumentNamed } from '../core/errors/errors.js'

/** Finds the `TetralogError` in an error's chain of causes. */
export function causeOf(error: unknown): TetralogError | undefined {
  if (error instanceof TetralogError) return error
  return error instanceof Error ? causeOf(error.cause) : undefined
}

/** Returns an error's message, in which the flag from `flagOf`, if it has one, stands for an invalid argument. */
export function withFlag(
  error: unknown,
  flagOf: (argument: string) => string | undefined,
  message = messageOf(error),
): string {
  const cause = causeOf(error)
  if (cause?.code !== 'ERR_INVALID_ARGUMENT') return message
  return withArgumentNamed({ message, argument: cause.argument }, (name) => flagOf(name) ?? name)
}

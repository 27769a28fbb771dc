// Validates the option `onProgress`.
import { bindAsyncContext } from '../loop/context.js'
import { optionalFunction } from './options.js'

/** Returns `options.onProgress`, if there is one. */
export function progressListener<P>(value: unknown): ((progress: P) => void) | undefined {
  const given = optionalFunction<(progress: P) => void>(value, 'options.onProgress')
  return given && bindAsyncContext(given)
}

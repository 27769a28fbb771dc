// The error for a mistake in a projection's functions.
import { coded } from '../core/errors/errors.js'

export const misuse = (problem: string): Error =>
  coded('ERR_INVALID_ARGUMENT', `The projection's reset, apply or remove ${problem}.`, {
    argument: 'options',
    suggestion: undefined,
  })

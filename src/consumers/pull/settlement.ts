// The checks of a settlement that 'tetralog/client' shares with a store, because JSON cannot carry these mistakes.
import { invalidArgument } from '../../core/errors/coded-error.js'
import { describe } from '../../core/errors/describe.js'

export function settlementError(error: unknown): string | undefined {
  if (error === undefined || typeof error === 'string') return error
  const advice = 'message' in Object(error) ? ': pass its message' : ''
  throw invalidArgument('settlement.error', `must be a string, not ${describe(error)}${advice}`)
}

/** Throws for an item of the result of `receive()`. */
export function refuseReceived(value: unknown, argument: string): void {
  if (typeof value === 'object' && value !== null && 'lease' in value)
    throw invalidArgument(argument, 'is an object that receive() returned: pass its lease property')
}

import { coded } from './coded-error.js'

/**
 * Stops the work at hand if something is false that the code relies on, before a wrong state can be saved. `claim` says
 * what should hold, and must not contain the application's data.
 */
export function invariant(holds: boolean, claim: string): asserts holds {
  if (holds) return
  const message = `Tetralog has stopped this work because of a bug in it, and has saved nothing wrong. Start the work again, and please report that this did not hold: ${claim}.`
  throw coded('ERR_INTERNAL', message, {})
}

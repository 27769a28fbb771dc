// Replaces src/core/errors/invariant.ts. It fails the run even if the product catches the error and tries again.
import { fail } from '../scheduler.js'

export function invariant(holds: boolean, claim: string): asserts holds {
  if (holds) return
  fail('an invariant does not hold', claim)
  throw new Error(claim)
}

import { onTestFinished } from 'vitest'
import { TIMEOUTS } from '../../src/core/loop/timeouts.js'

/** Changes some of the package's timeouts until the running test ends. Other threads and processes keep theirs. */
export function shrinkTimeouts(changed: Partial<typeof TIMEOUTS>): void {
  const usual = { ...TIMEOUTS }
  Object.assign(TIMEOUTS, changed)
  onTestFinished(() => void Object.assign(TIMEOUTS, usual))
}

/** Lets a command keep its lock for so long that no pause of the machine lets the next one run beside it. */
export const lengthenTurns = (): void => shrinkTimeouts({ commandTurn: 10_000 })

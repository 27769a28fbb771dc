import { onTestFinished } from 'vitest'
import { TIMEOUTS } from '../../src/core/loop/timeouts.js'

/** Changes some of the package's timeouts until the running test ends. Other threads and processes keep theirs. */
export function shrinkTimeouts(changed: Partial<typeof TIMEOUTS>): void {
  const usual = { ...TIMEOUTS }
  Object.assign(TIMEOUTS, changed)
  onTestFinished(() => void Object.assign(TIMEOUTS, usual))
}

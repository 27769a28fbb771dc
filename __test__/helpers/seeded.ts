// The configuration of every property test. The seed is fixed, so that no run fails by chance.

/** The number in an environment variable; 1 if it is not set. */
function numberIn(name: string): number {
  const text = process.env[name] ?? '1'
  if (!/^\d+$/.test(text)) throw new Error(`${name} must be a whole number, not '${text}'`)
  return Number(text)
}

/** Selects the cases. */
export const SEED = numberIn('TETRALOG_SEED')

/** Multiplies the number of cases, and the timeouts of tests. */
export const SCALE = numberIn('TETRALOG_CASES')

/** The parameters of `fc.assert()` for a number of cases. */
export const cases = (count: number): { seed: number; numRuns: number } => ({
  seed: SEED,
  numRuns: count * SCALE,
})

// Lets a test write the former names of fields beside the declaration of personal data that lists them.
import type { Formerly } from '../../index.js'

/** Returns the declarations, and the option `formerly` with the names that they had. */
export function withRenames(declared: object | undefined): {
  personal: never
  formerly: Formerly
} {
  const facts = Object.entries(declared ?? {})
  return {
    personal: Object.fromEntries(
      facts.map(([fact, { formerly, ...rest }]) => [fact, rest]),
    ) as never,
    formerly: Object.fromEntries(facts.map(([fact, { formerly }]) => [fact, formerly])),
  }
}

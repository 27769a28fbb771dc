// Warns about a name that ends in `*` where names are literal. The caller probably meant a pattern, and would otherwise
// get an empty result with no explanation.

import { inspect } from 'node:util'
import { isFirstWarning, warn } from '../warnings.js'

const STAR = 42

/** Warns once per process for each `use`. `explain` receives the quoted name, and returns the message. */
export function warnOfStar(name: string, use: string, explain: (quoted: string) => string): void {
  if (name.charCodeAt(name.length - 1) !== STAR || !isFirstWarning('no pattern', use)) return
  const quoted = inspect(name.slice(-40))
  warn('TETRALOG_NO_PATTERN', explain(quoted))
}

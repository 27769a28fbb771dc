// Warns of names that end in `*` where names are taken literally. The caller probably means a pattern, and would silently get
// nothing.

import { inspect } from 'node:util'
import { warn } from '../warnings.js'

const STAR = 42
const warned = new Set<string>()

/** Warns of such a name, once in a process for each `use` of names. `explain` gets the name in quotes. */
export function warnOfStar(name: string, use: string, explain: (quoted: string) => string): void {
  if (name.charCodeAt(name.length - 1) !== STAR || warned.has(use)) return
  warned.add(use)
  const quoted = inspect(name.slice(-40))
  warn('TETRALOG_NO_PATTERN', explain(quoted))
}

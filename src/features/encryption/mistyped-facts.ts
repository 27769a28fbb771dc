// Warns if a declaration seems to misspell a fact, which would leave the events of the real fact in plaintext. Without
// schemas, such a typo can only be found by comparing the declared names with the facts of appended events.

import { warn } from '../../base/warnings.js'
import { isNearlySame } from '../../log/append/payload-fields.js'
import type { StoreContext } from '../../log/context.js'
import { LogQuery } from '../../log/read/query.js'
import { CODE } from './declaration-warnings.js'

/** Limits the memory for a program that generates the names of its facts. */
const MAX_FACTS = 4096

export function watchForMistypedFacts({ session, queue }: StoreContext): void {
  const { declarations, schemas } = queue
  if (declarations.own.size === 0 || schemas !== undefined) return
  const isInUse = async (declared: string): Promise<boolean> => {
    // Yield before reading, because the caller is in the middle of packing an append.
    await undefined
    const events = new LogQuery(session, [{ fact: [declared] }], { decrypt: false })
    if (await events.first()) return true
    // The append that is being packed may contain the first event of the declared fact, so wait for it and look again.
    await queue.settledBefore(queue.sequence)
    return events.first().then(Boolean, () => false)
  }
  const check = async (fact: string, declared: string): Promise<void> => {
    if (fact.toLowerCase() !== declared.toLowerCase() && (await isInUse(declared))) return
    warn(
      CODE,
      `'${fact}' events are stored as plaintext, because encryption.personal declares '${declared}' instead. If that is a typo, correct it.`,
    )
  }
  const seen = new Set<string>()
  declarations.onPlaintext = (fact) => {
    if (seen.has(fact) || seen.size >= MAX_FACTS) return
    seen.add(fact)
    // A check that fails, as when the store closes, proves nothing.
    for (const declared of declarations.own.keys())
      if (isNearlySame(fact, declared)) check(fact, declared).catch(() => {})
  }
}

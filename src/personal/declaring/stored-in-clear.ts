// Finds what a store already has in the clear when it gets its declaration of personal data. That counts as declared, so
// that a running service is refused only what is new.

import { listRecords } from '../../consumers/state/records.js'
import type { StoreContext } from '../../core/context.js'
import { fromNative } from '../../core/errors/errors.js'
import type { CheckedFilter } from '../../core/read/checked-filter.js'
import { LogQuery } from '../../core/read/query.js'
import type { Session } from '../../core/read/session.js'
import { newestPosition } from '../../core/read/session.js'
import { querySpec } from '../../core/read/spec.js'
import { expiredFacts } from '../../deletion/deletions.js'
import { ruleRecords } from '../../folds/snapshots/rule-records.js'
import { isOwnTag, type StoredInClear } from '../read/clear-data.js'
import type { DeclarationHistory } from '../read/declaration-history.js'
import type { Declarations } from '../read/declarations.js'

/** A program that generates the names of its facts has to declare their prefix. */
const MAX_FACTS = 1000
/** How many of a fact's newest events are searched for a payload or a tag. */
export const SAMPLE = 10_000
/** How many neighbouring events are read for their facts, before counting finds the next unknown one. */
const NEIGHBOURS = 1000

export async function findStoredInClear(
  context: StoreContext,
  { inForce, isLost }: DeclarationHistory,
  own: Declarations = new Map(),
): Promise<StoredInClear> {
  const { session } = context
  const stored = { facts: [] as string[], tagged: [] as string[] }
  const visible = await factsOf(session)
  for (const fact of visible) {
    const isPersonal = own.has(fact) || inForce.has(fact)
    const window = { backwards: true, decrypt: false, limit: SAMPLE }
    let [isClear, isTagged] = [false, false]
    for await (const event of new LogQuery(session, [{ fact: [fact] }], window)) {
      const isEncrypted = event.subject !== undefined
      const hasPlaintext = !isEncrypted && event.bytes().length > 0
      isTagged ||= (isPersonal || !hasPlaintext) && event.tags.some(isOwnTag)
      // The lost declaration may have had this fact, whose older events are plaintext all the same.
      if (isLost && isEncrypted && !isPersonal) break
      isClear ||= hasPlaintext
      if (isClear && (isTagged || !isPersonal)) break
    }
    if (isClear) stored.facts.push(fact)
    if (isTagged) stored.tagged.push(fact)
  }
  // Removed events cannot be read, so after a loss nothing shows that their facts were not personal.
  if (isLost || context.access.isLimited) return stored
  const known = new Set([...visible, ...own.keys(), ...inForce.keys()])
  const removed = (await removedFactsOf(context)).filter((fact) => !known.has(fact))
  stored.facts.push(...removed.slice(0, MAX_FACTS - visible.length))
  return stored
}

/**
 * Lists the facts that may have had events which are deleted or expired, as in a queue that is empty. Such events cannot be
 * read, so the names come from what has expired or consumed them. A pattern does not count, because it would admit new facts.
 */
async function removedFactsOf({ session, state }: StoreContext): Promise<string[]> {
  const { native } = session
  if (native.deletionEpoch === 0 && !native.hasExpired) return []
  const filters = (await ruleRecords(session, state).readable()).flatMap(({ match }) => match)
  for await (const [, record] of listRecords(state)) filters.push(...record.filters)
  const named = [...filters.flatMap(({ fact = [] }) => fact), ...(await expiredFacts(session))]
  const removed: string[] = []
  for (const fact of new Set(named)) {
    if (typeof fact !== 'string') continue
    const spec = () => querySpec([{ fact: [fact] }], {}, undefined)
    try {
      if ((await native.mayHaveExpired(spec())) || (await native.isChangedSince(spec(), 0)))
        removed.push(fact)
    } catch (error) {
      throw fromNative(error)
    }
  }
  return removed
}

/** Lists the facts of a store, the most recently used first. Counting needs only the indexes, so most events are not read. */
export async function factsOf(session: Session): Promise<string[]> {
  const facts = new Set<string>()
  const hasOthers = async (after: number, asOf: number): Promise<boolean> => {
    const count = (filter: CheckedFilter) =>
      new LogQuery(session, [filter], { after, asOf }).count()
    return (await count({})) > (await count({ fact: [...facts] }))
  }
  for (let asOf = await newestPosition(session); asOf >= 0 && facts.size < MAX_FACTS;) {
    const window = { asOf, backwards: true, decrypt: false, limit: NEIGHBOURS }
    let count = 0
    for await (const { fact, position } of new LogQuery(session, [{}], window)) {
      facts.add(fact)
      asOf = position - 1
      count++
    }
    if (count < NEIGHBOURS || asOf < 0 || !(await hasOthers(-1, asOf))) break
    for (let after = -1; asOf - after > NEIGHBOURS;) {
      const middle = Math.floor((after + asOf) / 2)
      if (await hasOthers(middle, asOf)) after = middle
      else asOf = middle
    }
  }
  return [...facts].slice(0, MAX_FACTS)
}

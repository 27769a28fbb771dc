// Checks at a start whether a declaration of personal data is at odds with what the store already has.

import { invalidArgument } from '../../base/errors.js'
import { warn } from '../../base/warnings.js'
import type { StoreContext } from '../../log/context.js'
import { subjectPaths } from '../../log/read/declarations.js'
import type { CheckedFilter } from '../../log/read/filter.js'
import { shownPath } from '../../log/read/member-path.js'
import { PersonalData } from '../../log/read/personal.js'
import { decodeRecord } from '../../log/state/records.js'
import { ruleRecords } from '../../log/state/rule-records.js'
import { ARGUMENT } from './declaration-record.js'

export const CODE = 'TETRALOG_DECLARATION'

export function warnOfNewerVersions({ queue }: StoreContext): void {
  const { own, history } = queue.declarations
  for (const [fact, declared] of own) {
    if (!history.inForce.has(fact)) continue
    const newest = history.tightened(fact, declared)
    const advice = `If that one was a mistake, call stopEncrypting('${fact}') without a declaration, and start this process again.`
    const subject = shownPath(declared.subject)
    if (!subjectPaths(newest).some((path) => String(shownPath(path)) === String(subject)))
      warn(
        CODE,
        `This process encrypts '${fact}' events for '${subject}', but a newer declaration has the subject '${shownPath(newest.subject)}', so other processes use that one and erase() looks at both. ${advice}`,
      )
    const field = declared.except.find((name) => !newest.except.includes(name))
    if (field === undefined) continue
    warn(
      CODE,
      `This process leaves '${field}' of '${fact}' events in the clear, but a newer declaration protects it, so other processes encrypt it, erase() reports it, and filters that may miss it are refused. ${advice}`,
    )
  }
}

/**
 * Refuses a new version that would hide a field from a retention rule. The rule would keep the new events for ever, and
 * unlike a consumer, it has no program that could be told.
 */
export async function refuseOutdatedRules({ session, state, queue }: StoreContext): Promise<void> {
  const { own, history } = queue.declarations
  if (history.includes(own)) return
  const before = new PersonalData(new Map(), history)
  const after = new PersonalData(own, history.declaring(own))
  // A damaged store must still record its declaration.
  const rules = await ruleRecords(session, state)
    .readable()
    .catch(() => [])
  for (const { name, match } of rules) {
    const field = before.encryptedFieldOf(match) ? undefined : after.encryptedFieldOf(match)
    if (field === undefined) continue
    const problem = `encrypts the field '${field}', which the retention rule '${name}' filters on: list it in except, or first change or delete the rule`
    throw invalidArgument(ARGUMENT, problem)
  }
}

/** Saved filters were checked against an earlier declaration. */
export async function warnOfConsumers({ session, state }: StoreContext): Promise<void> {
  const outdated: string[] = []
  for await (const page of state.list('consumer', ''))
    for (const { name, value } of page) {
      const { filters = [] } = decodeRecord(value) as { filters?: CheckedFilter[] }
      if (session.personal?.outdatedFieldOf(filters) !== undefined) outdated.push(`'${name}'`)
    }
  if (outdated.length === 0) return
  warn(
    CODE,
    `These consumers filter on a field that is now encrypted or renamed, and stop until you start or create them again: ${outdated.join(', ')}.`,
  )
}

// Warns at a start if a declaration of personal data is at odds with what the store already has.

import { warn } from '../../base/warnings.js'
import type { StoreContext } from '../../log/context.js'
import type { CheckedFilter } from '../../log/read/filter.js'
import { decodeRecord } from '../../log/state/records.js'
import { ruleRecords } from '../../log/state/rule-records.js'

export const CODE = 'TETRALOG_DECLARATION'

export function warnOfNewerVersions({ queue }: StoreContext): void {
  const { own, history } = queue.declarations
  for (const [fact, declared] of own) {
    if (!history.inForce.has(fact)) continue
    const { except } = history.tightened(fact, declared)
    const field = declared.except.find((name) => !except.includes(name))
    if (field === undefined) continue
    warn(
      CODE,
      `This process leaves '${field}' of '${fact}' events in the clear, but a newer declaration protects it, so other processes encrypt it and erase() reports it. If that one was a mistake, call stopEncrypting('${fact}') without a declaration, and start this process again.`,
    )
  }
}

/** Saved filters were checked against an earlier declaration. */
export async function warnOfSavedFilters({ session, state }: StoreContext): Promise<void> {
  const outdated: string[] = []
  const check = (owner: string, filters: readonly CheckedFilter[] = []) =>
    session.personal?.outdatedFields(filters).length && outdated.push(owner)
  for (const { name, match } of await ruleRecords(session, state).readable())
    check(`the retention rule '${name}'`, match)
  for await (const page of state.list('consumer', ''))
    for (const { name, value } of page)
      check(
        `the consumer '${name}'`,
        (decodeRecord(value) as { filters?: CheckedFilter[] }).filters,
      )
  if (outdated.length === 0) return
  warn(
    CODE,
    `The filters of ${outdated.join(', ')} name a field that is now encrypted or renamed, and miss new events until you set them again.`,
  )
}

// Checks the events that the check of a new clear field (loosening.ts) could not see, because they were stored later.
// The writer does the same for undeleted events, in undeletions.ts.

import type { StoreContext } from '../../log/context.js'
import type { FactField } from '../../log/personal/read/declaration-history.js'
import { DECLARE_PERSONAL } from './declaration-calls.js'
import { checkNewest } from './loosening.js'

/**
 * Records the fields that any of the newest events have encrypted. This finds the events that were packed under the
 * earlier history, and stored after the check that preceded a new version.
 */
export async function checkLateEvents(
  { session, writer }: StoreContext,
  fields: readonly FactField[],
): Promise<void> {
  for (const one of fields) {
    const found = await checkNewest(session, one[0], [one[1]]).catch(() => 'failed')
    if (found === 'encrypted' || found === 'failed')
      await writer.call(DECLARE_PERSONAL, {
        facts: {},
        [found === 'failed' ? 'outdated' : 'encrypted']: [one],
      })
  }
}

export const without = (all: readonly FactField[], known: readonly FactField[]): FactField[] =>
  all.filter(([fact, field]) => !known.some((one) => one[0] === fact && one[1] === field))

/**
 * Whenever a field becomes contested, checks the appends that this process has packed before it knew that. They may
 * encrypt the field without having recorded it.
 */
export function checkOvertakenAppends(store: StoreContext): void {
  const { queue, session } = store
  const contested = () =>
    [...queue.declarations.contested].flatMap(([fact, fields]) =>
      fields.map((one) => [fact, one] as const),
    )
  let known = contested()
  queue.declarations.watch(() => {
    const added = without(contested(), known)
    known = contested()
    if (added.length === 0 || queue.sequence === 0 || session.closed) return
    // Losing the writer or the vault must not fail anything else.
    queue
      .settledBefore(queue.sequence)
      .then(() => checkLateEvents(store, added))
      .catch(() => {})
  })
}

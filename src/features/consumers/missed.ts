// Acknowledges the events that a consumer has missed. Nothing brings them back, so only that ends their problem.
// An acknowledgement names the count that the operator has seen, and so never covers a later loss.

import { invalidArgument } from '../../base/errors.js'
import { integer } from '../../base/validate/options.js'
import type { MissedCount } from './calls.js'
import type { ConsumerContext } from './context.js'
import { consumerInfos } from './info.js'
import { consumerName } from './options.js'
import { applyNote } from './ownership/handover.js'
import { knownRecord } from './state/records.js'

export const missedCount = (name: unknown, missed: unknown): MissedCount => ({
  name: consumerName(name),
  missed: integer(missed, 'missed', 0, Number.MAX_SAFE_INTEGER),
})

export async function acknowledgeMissed(
  context: ConsumerContext,
  given: MissedCount,
): Promise<void> {
  const { name, missed } = missedCount(given?.name, given?.missed)
  const { since } = await knownRecord(context.state, name)
  const [{ missed: actual = 0, acknowledgedMissed = 0 } = {}] = await consumerInfos(context, [name])
  if (missed > actual)
    throw invalidArgument(
      'missed',
      `is ${missed}, but the consumer '${name}' has missed ${actual}: pass the count that it shows`,
    )
  // A request that arrives late must not undo a newer one.
  if (missed <= acknowledgedMissed) return
  const note = { acknowledged: missed }
  await context.owners.inOrder(() => applyNote(context.state, { name, since, note }))
}

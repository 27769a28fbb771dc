// Acknowledges the events that a consumer has missed. Nothing brings them back, so only that ends their problem.
//
// The log shows fewer missed events once a compaction has purged them. So from its first acknowledgement on, a consumer
// also has a count in its handover, which never falls, and which each loss raises. An acknowledgement names a count that
// the operator has seen, and so cannot cover a later loss.

import { invalidArgument } from '../../base/errors.js'
import { integer } from '../../base/validate/options.js'
import type { MissedCount } from './calls.js'
import type { ConsumerContext } from './context.js'
import { consumerInfos } from './info.js'
import { consumerName } from './options.js'
import { applyNote, newestDamaged } from './ownership/handover.js'
import { knownRecord } from './state/records.js'

interface AcknowledgingContext extends ConsumerContext {
  readonly retention: { whilePaused<T>(change: () => Promise<T>): Promise<T> }
}

export const missedCount = (name: unknown, missed: unknown): MissedCount => ({
  name: consumerName(name),
  missed: integer(missed, 'missed', 0, Number.MAX_SAFE_INTEGER),
})

export async function acknowledgeMissed(
  context: AcknowledgingContext,
  given: MissedCount,
): Promise<void> {
  const { session, state, owners, retention } = context
  const { name, missed } = missedCount(given?.name, given?.missed)
  const counts = async () => {
    const [{ missed: counted = 0, acknowledgedMissed = 0 } = {}] = await consumerInfos(context, [
      name,
    ])
    return { counted, acknowledgedMissed }
  }
  const { since, filters, after } = await knownRecord(state, name)
  const { counted, acknowledgedMissed } = await counts()
  if (missed > counted)
    throw invalidArgument(
      'missed',
      `is ${missed}, but the consumer '${name}' has missed ${counted}: pass the count that it shows`,
    )
  if (missed <= acknowledgedMissed) return
  const damagedAt = await newestDamaged(session, filters, after)
  // A rule counts a loss just before it expires the events, and the acknowledgement must not come in between.
  await retention.whilePaused(async () => {
    const note = {
      acknowledged: missed,
      counted: Math.max(counted, (await counts()).counted),
      damagedAt,
    }
    await owners.inOrder(() => applyNote(state, { name, since, note }))
  })
}

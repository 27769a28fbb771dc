// Acknowledges the events that a consumer has missed. Nothing brings them back, so only that ends their problem.
// An acknowledgement names the count that the operator has seen, and so never covers a later loss.

import { invalidArgument } from '../../base/errors.js'
import { integer } from '../../base/validate/options.js'
import { positionOf } from '../../log/codec/checkpoint.js'
import { countMissed } from '../../log/read/missed.js'
import type { MissedCount } from './calls.js'
import type { ConsumerContext } from './context.js'
import { consumerInfos } from './info.js'
import { consumerName } from './options.js'
import { applyNote, readHandover } from './ownership/handover.js'
import { decodeConsumer, knownRecord } from './state/records.js'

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
  await record(context, { name, since }, missed)
}

interface Acknowledged extends MissedCount {
  readonly since: string
}

const record = (
  { owners, state }: ConsumerContext,
  { name, since }: Omit<Acknowledged, 'missed'>,
  acknowledged: number,
): Promise<void> => owners.inOrder(() => applyNote(state, { name, since, note: { acknowledged } }))

const missedBy = async (context: ConsumerContext, name: string): Promise<number> =>
  (await consumerInfos(context, [name]))[0]?.missed ?? 0

/**
 * Runs a compaction, which lowers the count of the losses that a consumer has not passed yet. A loss must stay listed,
 * or stay acknowledged. A failure here must not stop the compaction, which may be freeing a full disk.
 */
export async function keepingAcknowledgements<T>(
  context: ConsumerContext,
  compact: () => Promise<T>,
): Promise<T> {
  const { native } = context.session
  if (!native.hasExpired) return compact()
  const { expiries } = native
  const complete = await withdrawPartial(context).catch(() => [])
  const result = await compact()
  const lower = async (one: Acknowledged): Promise<void> => {
    const missed = await missedBy(context, one.name)
    // Events that have expired meanwhile may be among the new count.
    if (missed < one.missed)
      await record(context, one, context.session.native.expiries === expiries ? missed : 0)
  }
  for (const one of complete) await lower(one).catch(() => {})
  return result
}

/** Of the acknowledgements whose count may fall, withdraws those that leave a loss open, and returns the others. */
async function withdrawPartial(context: ConsumerContext): Promise<Acknowledged[]> {
  const { session, state } = context
  const complete: Acknowledged[] = []
  for await (const page of state.list('consumer', '')) {
    for (const { name, value } of page) {
      const { since, filters, after } = decodeConsumer(value)
      const { acknowledged } = await readHandover(state, name, since)
      if (!acknowledged) continue
      if ((await countMissed(session, filters, { after: positionOf(after) })) === 0) continue
      const missed = await missedBy(context, name)
      if (missed === acknowledged) complete.push({ name, since, missed })
      else await record(context, { name, since }, 0)
    }
  }
  return complete
}

// Acknowledges the events that a consumer has missed. Nothing brings them back, so only that ends their problem.
//
// The count of missed events can fall, so it does not identify a loss. An acknowledgement names the consumer's loss mark
// instead, which every loss raises. See docs/internals/problems.md.

import type { WriterContext } from '../core/context.js'
import { invalidArgument } from '../core/errors/errors.js'
import { integer } from '../core/validate/options.js'
import type { SeenLoss } from './calls.js'
import { consumerInfos } from './info.js'
import { consumerName } from './options.js'
import { applyNote, readLosses } from './ownership/handover.js'
import { consumerOwners } from './ownership/owners.js'
import { knownRecord } from './state/records.js'

export const seenLoss = (name: unknown, lossMark: unknown): SeenLoss => ({
  name: consumerName(name),
  lossMark: integer(lossMark, 'lossMark', 0, Number.MAX_SAFE_INTEGER),
})

export async function acknowledgeMissed(context: WriterContext, given: SeenLoss): Promise<void> {
  const { state } = context
  const { name, lossMark } = seenLoss(given?.name, given?.lossMark)
  const record = await knownRecord(state, name)
  const [info] = await consumerInfos(context, [name])
  const { mark, damagedAt } = await readLosses(context, name, record)
  if (lossMark > mark)
    throw invalidArgument(
      'lossMark',
      `is ${lossMark}, which the consumer '${name}' has never shown: pass its lossMark, not its count of missed events`,
    )
  if (lossMark < mark || info?.lossMark === undefined) return
  const note = { acknowledged: { mark, missed: info.missed }, damagedAt }
  await consumerOwners(context).inOrder(() => applyNote(state, { name, since: record.since, note }))
}

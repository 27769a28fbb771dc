// Runs payloads through their schemas without packing or appending them.

import type { UncheckedEvent } from '../../core/append/payload-checks.js'
import { packingBudget, type TurnOwner } from '../../core/loop/turn-budget.js'
import type { PayloadSchemas } from '../../schemas/payloads/payload-schemas.js'

/** Returns the payload to store for each event, or rejects like an append of them. */
export async function outputsOf(
  schemas: PayloadSchemas,
  given: readonly UncheckedEvent[],
  owner: TurnOwner,
): Promise<unknown[]> {
  const events = (await schemas.validated(given)) as UncheckedEvent[]
  const outputs: unknown[] = []
  for (const { entity, fact, payload, contentType } of events) {
    const event = `events[${outputs.length}]`
    outputs.push(schemas.check(entity, fact, payload, contentType, event, false))
    if (packingBudget.isSpentSampled()) await packingBudget.nextTurn(owner)
  }
  return outputs
}

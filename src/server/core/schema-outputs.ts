// Runs payloads through their schemas without packing or appending them.
import { packingBudget, type TurnOwner } from '../../base/loop/turn-budget.js'
import type { PayloadSchemas } from '../../log/append/payload-schemas.js'

export interface UncheckedEvent {
  readonly entity: string
  readonly fact: string
  readonly contentType?: string | undefined
  readonly payload?: unknown
}

/** Returns the payload to store for each event, or rejects like an append of them. */
export function outputsOf(
  schemas: PayloadSchemas,
  events: readonly UncheckedEvent[],
  owner: TurnOwner,
): Promise<unknown[]> {
  return schemas.append(
    events,
    async (answered) => {
      const outputs: unknown[] = []
      for (const { entity, fact, payload, contentType } of answered as UncheckedEvent[]) {
        outputs.push(
          schemas.check(entity, fact, payload, contentType, `events[${outputs.length}]`, false),
        )
        if (packingBudget.isSpentSampled()) await packingBudget.nextTurn(owner)
      }
      return outputs
    },
    owner,
  )
}

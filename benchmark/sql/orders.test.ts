import { expect, test } from 'vitest'
import { type OrderEvent, upsertValues, Workload } from './orders.js'

const workload = new Workload(25)
const events = [...workload.batches(7)].flat()

function tableOf(applied: readonly OrderEvent[]): unknown[] {
  const rows = new Map<string, { id: string; items: number; total: number; last_sku: string }>()
  for (const { entity, payload } of applied) {
    const [id, amount, sku] = upsertValues(entity, payload)
    const { items = 0, total = 0 } = rows.get(id) ?? {}
    rows.set(id, { id, items: items + 1, total: total + amount, last_sku: sku })
  }
  return [...rows.values()]
}

test('a table passes only if every event was applied once, in order', () => {
  workload.verify(tableOf(events))
  const wrong = [[], events.slice(1), [workload.event(0), ...events], [...events].reverse()]
  for (const applied of wrong) expect(() => workload.verify(tableOf(applied))).toThrow()
})

// The workload of cold entities: each command adds an item to a stored order that no recent command has used.
import { randomNumbers } from '../workload.js'
import { addItem } from './orders.js'
import { itemOf, type OrderCommand, rowsOfNewOrder } from './shoppers.js'

const random = randomNumbers(17)
let items = 0

/** Visits every order, in a random sequence, before it returns to the first. */
function* additionsTo(entities: readonly string[]): Generator<OrderCommand, never> {
  const shuffled = entities
    .map((entity) => ({ entity, key: random(2 ** 30) }))
    .sort((a, b) => a.key - b.key)
  for (;;) {
    for (const { entity } of shuffled) {
      const item = itemOf(`extra-${items++}`, 1)
      yield { entity, decide: (order) => addItem(order, item) }
    }
  }
}

/** Returns the events of open orders with one item, and commands on them. No two callers share an order. */
export function coldOrders(count: number, callers: number) {
  const length = Math.max(count, callers)
  // Sorting by version puts the events of an order far apart in the log.
  const stored = Array.from({ length }, () => rowsOfNewOrder().slice(0, 2))
    .flat()
    .sort((a, b) => a.version - b.version)
  const entities = stored.slice(0, length).map(({ entity }) => entity)
  const commandsOf = (caller: number) =>
    additionsTo(entities.filter((_, nth) => nth % callers === caller))
  return { stored, commandsOf }
}

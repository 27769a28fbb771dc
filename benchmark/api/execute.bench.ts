import { describe } from 'vitest'
import { type OrderEvent, orders } from '../commands/orders.js'
import { type OrderCommand, shopperCommands } from '../commands/shoppers.js'
import { callers } from '../measurements/append-callers.js'
import { measure, type Work } from './measure.js'
import { openEmpty } from './stores.js'

/** Each call executes the next command of every shopper. */
async function shopping(count: number): Promise<Work> {
  const { store, finish } = await openEmpty<OrderEvent>()
  const shoppers = Array.from({ length: count }, shopperCommands)
  let commands: OrderCommand[] = []
  let made = 0
  return {
    before() {
      commands = shoppers.map((shopper) => shopper.next().value)
      made += count
    },
    call: () =>
      Promise.all(commands.map(({ entity, decide }) => store.execute(orders.fold, entity, decide))),
    finish: () => finish(made),
  }
}

describe('execute()', () => {
  measure('1 command', () => shopping(1))
  measure(`${callers} concurrent commands`, () => shopping(callers))
})

import { randomUUID } from 'node:crypto'
import { given } from 'tetralog/testing'
import { test } from 'vitest'
import type { ShopEvent } from './events.js'
import { Refused, ship } from './orders.js'
import { answerOrders } from './stock.js'

const entity = 'order:1'
const placed = (quantity: number) =>
  ({ entity, fact: 'placed', payload: { customer: 'ada', item: 'apple', quantity } }) as const
const fiveApples = given<ShopEvent>({
  entity: 'item:apple',
  fact: 'delivered',
  payload: { quantity: 5 },
}).with({ start: answerOrders })

test('an order reserves its items once', () =>
  fiveApples
    .when(placed(3))
    .twice()
    .appends(
      { fact: 'reserved', payload: { order: entity, quantity: 3 } },
      { entity, fact: 'confirmed' },
    ))

test('an order of more than is left is rejected', () =>
  fiveApples.when(placed(6)).appends({ entity, fact: 'rejected', payload: { reason: '5 left' } }))

test('a confirmed order is shipped', () =>
  given<ShopEvent>(placed(1), { entity, fact: 'confirmed' })
    .when((store) => ship(store, '1', randomUUID()))
    .appends({ entity, fact: 'shipped' }))

test('an order without an answer is not shipped', () =>
  given<ShopEvent>(placed(1))
    .when((store) => ship(store, '1', randomUUID()))
    .rejects(Refused))

import { randomUUID } from 'node:crypto'
import { given } from 'tetralog/testing'
import { test } from 'vitest'
import type { ShopEvent } from './events.js'
import { pay, Refused, ship } from './orders.js'
import { answerOrders } from './stock.js'
import { cancelUnpaid } from './unpaid.js'

const DAY = 86_400_000
const entity = 'order:1'
const placed = (quantity: number) =>
  ({ entity, fact: 'placed', payload: { customer: 'ada', item: 'apple', quantity } }) as const
const fiveApples = given<ShopEvent>({
  entity: 'item:apple',
  fact: 'delivered',
  payload: { quantity: 5 },
}).with({ start: (store) => Promise.all([answerOrders(store), cancelUnpaid(store, DAY)]) })
const answer = [{ fact: 'reserved' }, { fact: 'confirmed' }] as const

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

test('an unpaid order is cancelled once, and the next order gets its items', () =>
  fiveApples
    .when(placed(5))
    .after(DAY)
    .when({ ...placed(5), entity: 'order:2' })
    .twice()
    .appends(
      ...answer,
      { entity: 'item:apple', fact: 'released', payload: { order: entity, quantity: 5 } },
      { entity, fact: 'cancelled' },
      ...answer,
    ))

test('an order that is paid at the last moment is not cancelled', () =>
  fiveApples
    .when(placed(3))
    .after(DAY - 1)
    .when((store) => pay(store, '1', randomUUID()))
    .after(DAY)
    .appends(...answer, { entity, fact: 'paid' }))

test('a cancelled order cannot be paid', () =>
  fiveApples
    .when(placed(3))
    .after(DAY)
    .when((store) => pay(store, '1', randomUUID()))
    .rejects(Refused))

test('a paid order is shipped', () =>
  given<ShopEvent>(placed(1), { entity, fact: 'confirmed' }, { entity, fact: 'paid' })
    .when((store) => ship(store, '1', randomUUID()))
    .appends({ entity, fact: 'shipped' }))

test('an unpaid order is not shipped', () =>
  given<ShopEvent>(placed(1), { entity, fact: 'confirmed' })
    .when((store) => ship(store, '1', randomUUID()))
    .rejects(Refused))

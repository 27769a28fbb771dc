// Schemas that change the value that they are given, instead of returning a new one.
import { type } from 'arktype'
import * as v from 'valibot'
import { describe, expect, test } from 'vitest'
import * as yup from 'yup'
import * as z from 'zod'
import { z as z3 } from 'zod/v3'
import { type RecordedEvent, type Schemas, Store } from '../../index.js'

interface Order {
  price: { amount: number }
}

function toCents(order: unknown): Order {
  if (order !== undefined) (order as Order).price.amount *= 100
  return order as Order
}

const validate = (order: unknown) => ({ value: toCents(order) })

describe.each<[string, unknown]>([
  ['zod', z.preprocess(toCents, z.object({ price: z.object({ amount: z.number() }) }))],
  ['zod 3', z3.preprocess(toCents, z3.any())],
  ['valibot', v.pipe(v.unknown(), v.transform(toCents))],
  ['arktype', type({ price: { amount: 'number' } }).pipe(toCents)],
  ['yup', yup.mixed().transform(toCents)],
  ['another library', { '~standard': { version: 1, vendor: 'other', validate } }],
])('a schema of %s that changes its input', (_, placed) => {
  test('is applied once, whether the payload is a value or text, and never to what is read', async () => {
    await using store: Store = await Store.memory({ schemas: { placed } as Schemas })
    const { url, token } = await store.serve({ port: 0 })
    const event = { entity: 'order:1', fact: 'placed', payload: { price: { amount: 5 } } }
    await store.append(event)
    const payload = Buffer.from(JSON.stringify(event.payload))
    await store.append({ ...event, payload, contentType: 'application/json' })
    const headers = { authorization: `Bearer ${token}` }
    await fetch(`${url}/events`, { method: 'POST', headers, body: JSON.stringify(event) })

    const amountOf = ({ payload }: RecordedEvent) => (payload as Order).price.amount
    expect((await store.all().toArray()).map(amountOf)).toEqual([500, 500, 500])
    const total = {
      initial: () => 0,
      apply: (sum: number, one: RecordedEvent) => sum + amountOf(one),
    }
    expect((await store.load(total, 'order:1')).state).toBe(1500)
  })
})

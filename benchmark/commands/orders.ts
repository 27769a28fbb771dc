// A small order service: its events, its state and its decisions. Every store runs this code.
import type { EventsOf } from 'tetralog'
import * as z from 'zod'
import type { Domain } from './domain.js'

const text = z.string()
const positive = z.int().positive()

const schemas = {
  placed: z.object({ customer: text, email: text, currency: text }),
  itemAdded: z.object({ sku: text, title: text, quantity: positive, priceCents: positive }),
  itemRemoved: z.object({ sku: text }),
  addressSet: z.object({ name: text, street: text, city: text, postcode: text, country: text }),
  paid: z.object({ amountCents: positive, method: text, reference: text }),
  shipped: z.object({ carrier: text, tracking: text, parcels: positive }),
}

export type OrderEvent = EventsOf<typeof schemas>
type Item = z.infer<typeof schemas.itemAdded>
type Address = z.infer<typeof schemas.addressSet>

export interface Order {
  status: 'new' | 'open' | 'paid' | 'shipped'
  items: Item[]
  address?: Address
}

const fold = {
  name: 'order',
  revision: 1,
  initial: (): Order => ({ status: 'new', items: [] }),
  apply(order: Order, { fact, payload }: OrderEvent): void {
    if (fact === 'placed') order.status = 'open'
    else if (fact === 'itemAdded') order.items.push(payload)
    else if (fact === 'itemRemoved')
      order.items = order.items.filter(({ sku }) => sku !== payload.sku)
    else if (fact === 'addressSet') order.address = payload
    else order.status = fact
  },
}

export const orders: Domain<Order, OrderEvent> = { fold, schemas }

function requireStatus(order: Order, status: Order['status']): void {
  if (order.status !== status) throw new Error(`The order is ${order.status}, not ${status}.`)
}

const hasItem = (order: Order, sku: string) => order.items.some((item) => item.sku === sku)

export function place(order: Order, customer: string): OrderEvent {
  requireStatus(order, 'new')
  const email = `${customer}@example.com`
  return { fact: 'placed', payload: { customer, email, currency: 'EUR' } }
}

export function addItem(order: Order, item: Item): OrderEvent {
  requireStatus(order, 'open')
  if (hasItem(order, item.sku)) throw new Error(`The order already has ${item.sku}.`)
  return { fact: 'itemAdded', payload: item }
}

export function removeItem(order: Order, sku: string): OrderEvent {
  requireStatus(order, 'open')
  if (!hasItem(order, sku)) throw new Error(`The order has no ${sku}.`)
  return { fact: 'itemRemoved', payload: { sku } }
}

export function setAddress(order: Order, address: Address): OrderEvent {
  requireStatus(order, 'open')
  return { fact: 'addressSet', payload: address }
}

export function pay(order: Order, reference: string): OrderEvent {
  requireStatus(order, 'open')
  const amountCents = order.items.reduce((sum, item) => sum + item.quantity * item.priceCents, 0)
  if (amountCents === 0) throw new Error('The order is empty.')
  return { fact: 'paid', payload: { amountCents, method: 'card', reference } }
}

export function ship(order: Order, tracking: string): OrderEvent {
  requireStatus(order, 'paid')
  if (order.address === undefined) throw new Error('The order has no address.')
  const parcels = Math.ceil(order.items.length / 3)
  return { fact: 'shipped', payload: { carrier: 'post', tracking, parcels } }
}

// The domain of the rows: items that are added to carts, and what every kind of store must do with them.
import type { Store } from 'tetralog'
import { scale, scaled } from './scale.js'
import { times } from './timing.js'

/** The rows read only `n`, so that the rest can shrink and grow. */
export interface Item {
  readonly n: number
}

export interface HasPayload {
  readonly payload: unknown
}

export interface ShopEvent extends HasPayload {
  readonly entity: string
  readonly fact: string
}

export const ITEM_BYTES = 130
const TITLE = 'Stoneware mug, 350 ml, glazed in dark blue'
const APPEND_SIZE = 1000

export const usualItem = (n: number, title = TITLE) => ({
  n,
  sku: `sku-${n % 5000}`,
  title,
  quantity: 1 + (n % 3),
  priceCents: 990,
  customer: `c${n % 20_000}`,
})

let scaledTitle: string | undefined

/** As JSON, an item has about `ITEM_BYTES` times the run's factor for payloads. */
export function itemOf(n: number): Item {
  if (scale.payloads < 1) return { n }
  scaledTitle ??= TITLE.padEnd(TITLE.length + ITEM_BYTES * (scale.payloads - 1), `. ${TITLE}`)
  return usualItem(n, scaledTitle)
}

export const centsOf = (payload: unknown): number => 990 * (1 + ((payload as Item).n % 3))

export const added = (entity: string, n: number) => ({ entity, fact: 'added', payload: itemOf(n) })

/** The nth event of a log in which each cart has ten events, and twenty carts are in use at a time. */
export const loggedEvent = (n: number) => added(`cart:${Math.floor(n / 200) * 20 + (n % 20)}`, n)

/** A size for such a log at which every cart is complete. */
export const logSize = (usual: number): number => Math.ceil(scaled(usual) / 200) * 200

export interface Cart {
  lines: number
  cents: number
}

export const cart = {
  name: 'cart',
  initial: (): Cart => ({ lines: 0, cents: 0 }),
  apply(state: Cart, { payload }: HasPayload): void {
    state.lines++
    state.cents += centsOf(payload)
  },
}

export const decide = ({ lines }: Cart) => ({ fact: 'added', payload: itemOf(lines) })

export function replay(events: readonly HasPayload[]): Cart {
  const state = cart.initial()
  for (const event of events) cart.apply(state, event)
  return state
}

let carts = 0

export const newCart = (): string => `cart:${process.pid}-${carts++}`

/** Returns a function that names the same new cart ten times, or as the run's sizes say, and then the next. */
export function shopper(): () => string {
  const length = scaled(10)
  let calls = 0
  let entity = ''
  return () => {
    if (calls++ % length === 0) entity = newCart()
    return entity
  }
}

/** An event store as the rows use it. Each write is synced before it is acknowledged. */
export interface Shop {
  append(events: ShopEvent | ShopEvent[]): unknown
  /** Returns an entity's events, whose payloads have been parsed. */
  read(entity: string): readonly HasPayload[] | Promise<readonly HasPayload[]>
  /** Loads a cart, and adds an item unless the cart has changed. */
  command(entity: string): unknown
}

/** Reads events, and parses their payloads, which Tetralog would otherwise put off. */
export async function parsed(reading: { toArray(): Promise<HasPayload[]> }): Promise<HasPayload[]> {
  const events = await reading.toArray()
  for (const event of events) void event.payload
  return events
}

export const shopOn = (store: Pick<Store, 'append' | 'stream' | 'execute'>): Shop => ({
  append: (events) => store.append(events),
  read: (entity) => parsed(store.stream(entity)),
  command: (entity) => store.execute(cart, entity, decide, { attempts: 100 }),
})

/** Repeats a command of a store without locks until it meets no conflict. */
export function retrying(
  isConflict: (error: Error & { code?: string }) => boolean,
  command: (entity: string) => Promise<unknown>,
): Shop['command'] {
  return async (entity) => {
    for (let attempt = 0; attempt < 1000; attempt++) {
      try {
        return await command(entity)
      } catch (error) {
        if (!isConflict(error as Error)) throw error
      }
    }
    throw new Error('A command has met 1,000 conflicts.')
  }
}

export async function fill<Target extends { append(events: ShopEvent[]): unknown }>(
  target: Target,
  count: number,
  eventOf: (n: number) => ShopEvent,
): Promise<Target> {
  for (let at = 0; at < count; at += APPEND_SIZE)
    await target.append(times(Math.min(APPEND_SIZE, count - at), (nth) => eventOf(at + nth)))
  return target
}

// The workload of the suite `sql`: its events, the table that they are projected into, and the check of that table.
import { deepStrictEqual } from 'node:assert'
import type { Store } from 'tetralog'

export interface Item {
  readonly sku: string
  readonly title: string
  readonly quantity: number
  readonly priceCents: number
}

export type ItemAdded = { readonly fact: 'itemAdded'; readonly payload: Item }

export interface OrderEvent extends ItemAdded {
  readonly entity: string
}

interface OrderRow {
  readonly id: string
  readonly items: number
  readonly total: number
  readonly last_sku: string
}

const ITEMS_PER_ORDER = 10
const APPEND_SIZE = 1000
/** The events in a transaction of a bare loop, which are as many as in the largest batch of projectInto(). */
export const COMMIT_SIZE = 512

export const RESET = `DROP TABLE IF EXISTS orders;
  CREATE TABLE orders (id text PRIMARY KEY, items integer NOT NULL, total integer NOT NULL, last_sku text NOT NULL)`

/** A lost or repeated event changes `items`, and a wrong order changes `last_sku`. */
export const UPSERT = `INSERT INTO orders VALUES ($1, 1, $2, $3) ON CONFLICT (id)
  DO UPDATE SET items = orders.items + 1, total = orders.total + excluded.total, last_sku = excluded.last_sku`

/** The same for many events. PostgreSQL changes a row only once in a statement, so they are first combined by order. */
export const UPSERT_ALL = `INSERT INTO orders
  SELECT id, count(*), sum(total), (array_agg(sku ORDER BY nth DESC))[1]
  FROM unnest($1::text[], $2::integer[], $3::text[]) WITH ORDINALITY AS item (id, total, sku, nth) GROUP BY id
  ON CONFLICT (id) DO UPDATE
  SET items = orders.items + excluded.items, total = orders.total + excluded.total, last_sku = excluded.last_sku`

export const REMOVE = 'DELETE FROM orders WHERE id = $1'

export const SELECT = 'SELECT id, items, total, last_sku FROM orders'

export function upsertValues(entity: string, item: Item): [string, number, string] {
  return [entity, item.quantity * item.priceCents, item.sku]
}

export function upsertAllValues(events: readonly Pick<OrderEvent, 'entity' | 'payload'>[]) {
  const rows = events.map(({ entity, payload }) => upsertValues(entity, payload))
  return [0, 1, 2].map((column) => rows.map((row) => row[column]))
}

/** Events are computed from their number, so that no contender pays for collecting a heap that holds them all. */
export class Workload {
  readonly count: number
  readonly orders: number

  constructor(count: number) {
    this.count = count
    this.orders = Math.ceil(count / ITEMS_PER_ORDER)
  }

  event(nth: number): OrderEvent {
    const payload = {
      sku: `sku-${nth}`,
      title: 'A notebook with dotted pages, A5',
      quantity: 1 + (nth % 3),
      priceCents: 100 + (nth % 9973),
    }
    return { entity: `order:${nth % this.orders}`, fact: 'itemAdded', payload }
  }

  *batches(size = APPEND_SIZE): Generator<OrderEvent[]> {
    for (let first = 0; first < this.count; first += size) {
      const length = Math.min(size, this.count - first)
      yield Array.from({ length }, (_, nth) => this.event(first + nth))
    }
  }

  async fill(store: Store<ItemAdded>): Promise<void> {
    for (const batch of this.batches()) await store.append(batch)
  }

  /** Throws unless the result of `SELECT` is exactly what the events give. */
  verify(rows: readonly unknown[]): void {
    if (rows.length !== this.orders)
      throw new Error(`The table has ${rows.length} orders instead of ${this.orders}.`)
    const byId = new Map((rows as readonly OrderRow[]).map((row) => [row.id, row]))
    for (let order = 0; order < this.orders; order++) {
      const expected = this.#rowOf(order)
      deepStrictEqual(byId.get(expected.id), expected)
    }
  }

  #rowOf(order: number): OrderRow {
    let row = { id: '', items: 0, total: 0, last_sku: '' }
    for (let nth = order; nth < this.count; nth += this.orders) {
      const { entity, payload } = this.event(nth)
      const total = row.total + payload.quantity * payload.priceCents
      row = { id: entity, items: row.items + 1, total, last_sku: payload.sku }
    }
    return row
  }
}

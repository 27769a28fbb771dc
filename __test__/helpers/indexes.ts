// Stores with declared indexes, and their files.
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect } from 'vitest'
import type { Store } from '../../index.js'
import { positions } from './stores.js'

export const SMALL_SEGMENTS = { durability: 'none', segmentMaxBytes: 2 ** 20 } as const
export const CUSTOMER = { name: 'customer', on: 'payload.customer.id' }
export const ofCustomer = (id: number) => ({ payload: { customer: { id } } })

/** Appends orders of the customers 0 to 99 in turn. By default they fill three small segments. */
export async function appendOrders(store: Store, each = 8, bytes = 4000): Promise<void> {
  const orders = Array.from({ length: 100 }, (_, id) => {
    const payload = { customer: { id }, note: 'x'.repeat(bytes) }
    return { entity: `order:${id}`, fact: 'placed', payload }
  })
  for (let nth = 0; nth < each; nth++) await store.append(orders)
}

/** Expects that the orders of a customer are found without a scan, once maintenance has caught up. */
export async function expectIndexed(store: Store, each = 8): Promise<void> {
  const query = store.query(ofCustomer(7))
  await expect
    .poll(() => query.explain(), { timeout: 20_000 })
    .toMatchObject({ plan: expect.stringContaining("the index 'customer'"), recordsTouched: each })
  const wanted = Array.from({ length: each }, (_, nth) => nth * 100 + 7)
  expect(positions(await query.toArray())).toEqual(wanted)
}

export function valueFiles(folder: string): string[] {
  const runs = join(folder, 'runs')
  const names = existsSync(runs) ? readdirSync(runs).sort() : []
  return names.filter((name) => name.endsWith('.values')).map((name) => join(runs, name))
}

/** Zeroes a block of a value file: 0 is the header, and the rows begin at 1. */
export function zeroBlock(path: string, block: number): void {
  const bytes = readFileSync(path)
  bytes.subarray(block * 4096, (block + 1) * 4096).fill(0)
  writeFileSync(path, bytes)
}

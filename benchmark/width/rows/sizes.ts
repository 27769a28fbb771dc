// Large payloads, long streams and large states.
import { formatWhole } from '../../format.js'
import { control, ours, type Row, rival, rowOf } from '../row.js'
import { scale, scaled } from '../scale.js'
import {
  added,
  type Cart,
  cart,
  fill,
  ITEM_BYTES,
  type Item,
  itemOf,
  replay,
  type Shop,
  type ShopEvent,
  shopOn,
  shopper,
  usualItem,
} from '../shop.js'
import { SqliteShop } from '../stores/sqlite.js'
import { check, random, rateOf, times } from '../timing.js'

/** This keeps the largest payload within a store's default limit. */
const MAX_KB = 7000
const FILES = 10

const SIDES = [
  ours(async (setting) => shopOn(await setting.store())),
  rival<Shop>('SQLite', (setting) => new SqliteShop(setting.sqlite()), 'better-sqlite3'),
]

function payloadRows(usualKB: number): Row[] {
  const kB = Math.min(usualKB * scale.payloads, MAX_KB)
  const document = () => ({ lines: times(Math.round((kB * 1000) / ITEM_BYTES), usualItem) })
  const name = `a payload of ${formatWhole(kB)} kB`
  return [
    rowOf(`${name}, append`, 'events/s', SIDES, (shop) => {
      const [payload, next] = [document(), shopper()]
      return rateOf(() => shop.append({ entity: next(), fact: 'saved', payload }))
    }),
    rowOf(`${name}, read`, 'reads/s', SIDES, async (shop) => {
      const payload = document()
      for (let nth = 0; nth < FILES; nth++)
        await shop.append({ entity: `file:${nth}`, fact: 'saved', payload })
      return rateOf(async () => check((await shop.read(`file:${random(FILES)}`)).length, 1))
    }),
  ]
}

function foldRow(length: number): Row {
  const eventOf = (n: number) => added(`cart:${n % 5}`, n)
  /** Without a name, it has no snapshots. */
  const fold = { initial: cart.initial, apply: cart.apply }
  return rowOf<() => Cart | Promise<Cart>>(
    `a stream of ${formatWhole(length)}, folded`,
    'events/s',
    [
      ours(async (setting) => {
        const store = await fill(await setting.store(), 5 * length, eventOf)
        return async () => (await store.load(fold, 'cart:0')).state
      }),
      rival(
        'SQLite',
        async (setting) => {
          const shop = await fill(new SqliteShop(setting.sqlite()), 5 * length, eventOf)
          return () => replay(shop.read('cart:0'))
        },
        'better-sqlite3',
      ),
    ],
    (load) => rateOf(async () => check((await load()).lines, length), length),
  )
}

const basket = {
  name: 'basket',
  initial: () => ({ lines: [] as Item[] }),
  apply({ lines }: { lines: Item[] }, { fact, payload }: ShopEvent): void {
    const item = payload as Item
    lines[fact === 'added' ? lines.length : item.n % lines.length] = item
  },
}

function stateRow(lines: number): Row {
  let changes = 0
  const change = () => ({ fact: 'changed', payload: itemOf(changes++) })
  return {
    name: `command on a state of ${formatWhole(lines)} lines`,
    unit: 'commands/s',
    sides: [
      ours(async (setting) => {
        const store = await fill(await setting.store(), lines, (n) => added('basket', n))
        return rateOf(() => store.execute(basket, 'basket', change))
      }),
      control('the append alone', async (setting) => {
        const store = await setting.store()
        return rateOf(() => store.append({ entity: 'basket', ...change() }))
      }),
    ],
  }
}

export const sizeRows = (): Row[] => [
  ...[10, 1000].flatMap(payloadRows),
  foldRow(scaled(10_000)),
  ...[200, 5000].map((lines) => stateRow(scaled(lines))),
]

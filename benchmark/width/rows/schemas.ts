// A store that checks payloads with zod, beside a program that does so itself.
import { z } from 'zod'
import { control, ours, type Row, rowOf } from '../row.js'
import { scaled } from '../scale.js'
import { added, fill, newCart, type Shop, shopOn } from '../shop.js'
import { check, random, rateOf, times } from '../timing.js'

const STREAMS = 100

/** The smallest payloads have only `n`. */
const item = z.object({
  n: z.number(),
  sku: z.string().optional(),
  title: z.string().max(2000).optional(),
  quantity: z.number().int().positive().optional(),
  priceCents: z.number().int().optional(),
  customer: z.string().optional(),
})

const SIDES = [
  ours(async (setting) => shopOn(await setting.store({ schemas: { added: item } }))),
  control('zod by hand', async (setting): Promise<Shop> => {
    const shop = shopOn(await setting.store())
    return {
      ...shop,
      append: (events) =>
        shop.append([events].flat().map((one) => ({ ...one, payload: item.parse(one.payload) }))),
    }
  }),
]

export function schemaRows(): Row[] {
  const [batch, length] = [scaled(100), scaled(20)]
  return [
    rowOf(`schemas, appends of ${batch}`, 'events/s', SIDES, (shop) =>
      rateOf(() => shop.append(times(batch, added.bind(null, newCart()))), batch),
    ),
    rowOf(`schemas, a stream of ${length}`, 'reads/s', SIDES, async (shop) => {
      await fill(shop, STREAMS * length, (n) => added(`cart:${n % STREAMS}`, n))
      return rateOf(async () => check((await shop.read(`cart:${random(STREAMS)}`)).length, length))
    }),
  ]
}

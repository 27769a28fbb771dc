// Encrypted personal data, beside crypto-shredding by hand, and beside a store without encryption.
import { generateKey, Store } from 'tetralog'
import { formatWhole } from '../../format.js'
import { callersOf, control, ours, type Row, rival, rowOf } from '../row.js'
import { scaled } from '../scale.js'
import type { Setting } from '../setting.js'
import { added, fill, type Item, newCart, shopOn, shopper } from '../shop.js'
import { type PersonalShop, shreddingShop } from '../stores/shredding.js'
import { check, random, rateOf, rateOfCallers, rateOfFew } from '../timing.js'

const EVENTS_PER_PERSON = 5

const personalOn = (store: Store): PersonalShop => ({
  ...shopOn(store),
  scan: () =>
    store.all().reduce((count, { payload }) => count + Number((payload as Item).n >= 0), 0),
  erase: (entity) => store.erase(entity),
})

async function encrypted(setting: Setting): Promise<PersonalShop> {
  const vault = await setting.store()
  const personal = { added: { subject: 'entity' } } as const
  const encryption = { keys: generateKey(), vault, personal }
  return personalOn(setting.cleanup.use(await Store.open(setting.newPath(), { encryption })))
}

const sidesFor = (callers: number) => [
  ours(encrypted),
  rival('SQLite and node:crypto', (setting) => shreddingShop(setting, callers), 'better-sqlite3'),
  control('not encrypted', async (setting) => personalOn(await setting.store())),
]

function writes(callers: number): Row[] {
  const sides = sidesFor(callers)
  return [
    rowOf(`personal data, a new person, ${callersOf(callers)}`, 'events/s', sides, (shop) =>
      rateOfCallers(callers, () => () => shop.append(added(newCart(), 0))),
    ),
    rowOf(`personal data, command, ${callersOf(callers)}`, 'commands/s', sides, (shop) =>
      rateOfCallers(callers, () => {
        const next = shopper()
        return () => shop.command(next())
      }),
    ),
  ]
}

export function personalRows(): Row[] {
  /** A tenth of the people are active at a time. */
  const active = scaled(2000)
  const people = 10 * active
  const count = people * EVENTS_PER_PERSON
  const personOf = (n: number) =>
    Math.floor(n / (active * EVENTS_PER_PERSON)) * active + (n % active)
  const filled = (shop: PersonalShop) => fill(shop, count, (n) => added(`person:${personOf(n)}`, n))
  const sides = sidesFor(1)
  const among = `among ${formatWhole(people)} people`
  return [
    ...[64, 1].flatMap(writes),
    rowOf(`personal data, a stream ${among}`, 'reads/s', sides, async (shop) => {
      await filled(shop)
      return rateOf(async () =>
        check((await shop.read(`person:${random(people)}`)).length, EVENTS_PER_PERSON),
      )
    }),
    rowOf(`personal data, scan ${among}`, 'events/s', sides, async (shop) => {
      await filled(shop)
      return rateOf(async () => check(await shop.scan(), count), count)
    }),
    rowOf(`personal data, erase one ${among}`, 'calls/s', sides.slice(0, 2), async (shop) => {
      await filled(shop)
      return rateOfFew(Math.min(10, active / 10), (nth) => shop.erase(`person:${nth % people}`))
    }),
  ]
}

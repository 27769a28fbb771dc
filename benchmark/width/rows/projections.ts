// Projections in memory.
import { formatWhole } from '../../format.js'
import { control, ours, type Row, rival, rowOf } from '../row.js'
import type { Setting } from '../setting.js'
import { type Cart, cart, fill, loggedEvent, logSize, type ShopEvent } from '../shop.js'
import { SqliteShop } from '../stores/sqlite.js'
import { check, latencyOf, rateOf } from '../timing.js'

type Carts = Map<string, Cart>
type Built = ReadonlyMap<string, Cart>
type Build = () => Built | Promise<Built>

const byCart = {
  initial: (): Carts => new Map(),
  apply(carts: Carts, event: Omit<ShopEvent, 'fact'>): Carts {
    cart.apply(carts.getOrInsertComputed(event.entity, cart.initial), event)
    return carts
  },
}

function catchingUpRow(count: number): Row {
  const filled = async (setting: Setting) => fill(await setting.store(), count, loggedEvent)
  async function projecting(setting: Setting): Promise<Build> {
    const store = await filled(setting)
    return async () => {
      await using projection = store.project(byCart)
      return await projection.upTo()
    }
  }
  async function selecting(setting: Setting): Promise<Build> {
    const { database } = await fill(new SqliteShop(setting.sqlite()), count, loggedEvent)
    const all = database.prepare('SELECT entity, payload FROM events ORDER BY position').raw(true)
    return () =>
      (all.all() as [string, string][]).reduce(
        (carts, [entity, text]) => byCart.apply(carts, { entity, payload: JSON.parse(text) }),
        byCart.initial(),
      )
  }
  async function reducing(setting: Setting): Promise<Build> {
    const store = await filled(setting)
    return () => store.all().reduce(byCart.apply, byCart.initial())
  }
  return rowOf(
    `project(), catching up with ${formatWhole(count)} events`,
    'events/s',
    [ours(projecting), rival('SQLite', selecting, 'better-sqlite3'), control('reduce', reducing)],
    (build) => rateOf(async () => check((await build()).size, count / 10), count),
  )
}

function ownWriteRow(): Row {
  let n = 0
  return {
    name: 'project(), own write',
    unit: 'ms',
    sides: [
      ours(async (setting) => {
        const store = await setting.store()
        const projection = store.project(byCart)
        return latencyOf(async () => projection.upTo(await store.append(loggedEvent(n++))))
      }),
      control('the append alone', async (setting) => {
        const store = await setting.store()
        return latencyOf(() => store.append(loggedEvent(n++)))
      }),
    ],
  }
}

export const projectionRows = (): Row[] => [catchingUpRow(logSize(50_000)), ownWriteRow()]

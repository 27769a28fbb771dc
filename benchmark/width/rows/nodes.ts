// Nodes over PostgreSQL, beside a plain table and Emmett in the same PostgreSQL. Processes that share a directory,
// beside processes that share a SQLite file.
import { join } from 'node:path'
import { postgresJournal } from 'tetralog/postgres'
import type { Unit } from '../../measurement.js'
import { callersOf, control, ours, type Round, type Row, rival, rowOf, type Side } from '../row.js'
import type { Setting } from '../setting.js'
import { added, type Shop, shopOn, shopper } from '../shop.js'
import { EMMETT, emmettOnPostgres } from '../stores/emmett.js'
import { postgresShop, USE_INDEXES } from '../stores/postgres.js'
import { SqliteShop } from '../stores/sqlite.js'
import { latencyOf, random, rateOfCallers } from '../timing.js'

interface Work {
  readonly name: string
  readonly unit: Unit
  round(shop: Shop, callers: number): Round
}

const onOwnCarts = (callers: number, call: (entity: string) => unknown): Round =>
  rateOfCallers(callers, () => {
    const next = shopper()
    return () => call(next())
  })

const APPEND: Work = {
  name: 'append',
  unit: 'events/s',
  round: (shop, callers) => onOwnCarts(callers, (entity) => shop.append(added(entity, 0))),
}

const COMMAND: Work = {
  name: 'command',
  unit: 'commands/s',
  round: (shop, callers) => onOwnCarts(callers, (entity) => shop.command(entity)),
}

const RARE_COMMAND: Work = {
  name: 'a command now and then',
  unit: 'ms',
  round(shop) {
    const next = shopper()
    return latencyOf(() => shop.command(next()))
  },
}

/** All processes choose among the same 20 carts, which change every 50 ms so that their histories stay short. */
const COMMON_CARTS: Work = {
  name: 'commands on common carts',
  unit: 'commands/s',
  round: (shop, callers) =>
    rateOfCallers(
      callers,
      () => () => shop.command(`cart:${Math.floor(Date.now() / 50)}-${random(20)}`),
    ),
}

type Load = readonly [work: Work, processes: number, callers: number]

function loadRow(title: string, [work, processes, callers]: Load, sides: Side<Shop>[]): Row {
  const who = `${processes > 1 ? `${processes} processes with ` : ''}${callersOf(callers)}`
  const spread = sides.map((side) => ({ ...side, processes }))
  return rowOf(`${title}, ${work.name}, ${who}`, work.unit, spread, (shop) =>
    work.round(shop, callers),
  )
}

async function node(setting: Setting): Promise<Shop> {
  const journal = postgresJournal({ connectionString: setting.address('postgres'), name: 'shop' })
  return shopOn(await setting.store({ journal }))
}

function nodeRow(load: Load): Row {
  const connections = Math.min(load[2], 24)
  return loadRow('nodes', load, [
    ours(node, 'postgres'),
    rival('a table', (setting) => postgresShop(setting.pool(connections, USE_INDEXES)), 'postgres'),
    rival('Emmett', emmettOnPostgres, 'postgres', EMMETT),
  ])
}

const sharedPath = ({ folder }: Setting): string => join(folder, 'shared')

const sharedStore = async (setting: Setting): Promise<Shop> =>
  shopOn(await setting.store({ shared: true }, sharedPath(setting)))

const sharedSqlite = (callers: number) =>
  rival<Shop>(
    'SQLite',
    (setting) => new SqliteShop(setting.sqlite(sharedPath(setting), true), callers),
    'better-sqlite3',
  )

/** The first process is the writer and makes no calls, and the second is its guest. */
function guestRow(callers: number): Row {
  const row = rowOf(
    `shared directory, a guest's command, ${callersOf(callers)}`,
    COMMAND.unit,
    [
      sharedSqlite(callers),
      control('not shared', async (setting) => shopOn(await setting.store())),
    ],
    (shop) => COMMAND.round(shop, callers),
  )
  const both = ours(async (setting) => {
    const shop = await sharedStore(setting)
    return setting.nth === 0 ? async () => 0 : COMMAND.round(shop, callers)
  })
  return { ...row, sides: [{ ...both, processes: 2 }, ...row.sides] }
}

const ALONE: Load[] = [
  [APPEND, 1, 64],
  [APPEND, 1, 1],
  [COMMAND, 1, 64],
  [COMMAND, 1, 1],
  [RARE_COMMAND, 1, 1],
]

const TOGETHER: Load[] = [
  [COMMAND, 3, 21],
  [COMMAND, 3, 1],
  [COMMON_CARTS, 3, 4],
]

export const nodeRows = (): Row[] => [
  ...[...ALONE, ...TOGETHER].map(nodeRow),
  ...[64, 1].map(guestRow),
  ...TOGETHER.map((load) =>
    loadRow('shared directory', load, [ours(sharedStore), sharedSqlite(load[2])]),
  ),
]

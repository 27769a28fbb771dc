// Queries in a log of carts, beside SQLite with the same indexes.
import type { Store } from 'tetralog'
import { formatWhole } from '../../format.js'
import { control, ours, type Row, rival } from '../row.js'
import type { Setting } from '../setting.js'
import { fill, loggedEvent, logSize, parsed } from '../shop.js'
import { SqliteShop } from '../stores/sqlite.js'
import { check, random, rateOf } from '../timing.js'

type Read = (store: Store, value: string) => Promise<readonly unknown[]>

interface Query {
  readonly name: string
  /** The number of results. */
  readonly length: number
  readonly read: Read
  /** Selects one column, which is parsed if it is the payload. */
  readonly sql: string
  /** Draws the value of its parameter, if it has one. */
  readonly value?: () => string
  readonly byHand?: Read
}

const PER_CUSTOMER = 10
const PER_SKU = 40
const NEWEST = 20
const PAGE = 50

const queriesIn = (count: number): Query[] => [
  {
    name: `${PER_CUSTOMER} events by a payload index`,
    length: PER_CUSTOMER,
    read: (store, customer) => parsed(store.query({ fact: 'added', payload: { customer } })),
    sql: "SELECT payload FROM events WHERE payload ->> 'customer' = ? ORDER BY position",
    value: () => `c${random(count / PER_CUSTOMER)}`,
  },
  {
    name: 'a payload filter without an index',
    length: PER_SKU,
    read: (store, sku) => parsed(store.query({ payload: { sku } })),
    sql: "SELECT payload FROM events WHERE payload ->> 'sku' = ?",
    value: () => `sku-${random(count / PER_SKU)}`,
  },
  {
    name: `the newest ${NEWEST} of a fact`,
    length: NEWEST,
    read: (store) => parsed(store.query({ fact: 'added' }).backwards().limit(NEWEST)),
    sql: `SELECT payload FROM events WHERE fact = 'added' ORDER BY position DESC LIMIT ${NEWEST}`,
  },
  {
    name: `the newest ${NEWEST} of a prefix`,
    length: NEWEST,
    read: (store) =>
      parsed(
        store
          .query({ entity: { prefix: 'cart:' } })
          .backwards()
          .limit(NEWEST),
      ),
    sql: `SELECT payload FROM events NOT INDEXED WHERE entity GLOB 'cart:*' ORDER BY position DESC LIMIT ${NEWEST}`,
    async byHand(store) {
      const events = await store.all({ backwards: true, limit: NEWEST }).toArray()
      return events.filter(({ entity }) => entity.startsWith('cart:')).map(({ payload }) => payload)
    },
  },
  {
    name: `a page of ${PAGE} entities`,
    length: PAGE,
    read: (store, after) => store.entities({ prefix: 'cart:', after, limit: PAGE }).toArray(),
    sql: `SELECT entity, max(version) FROM events WHERE entity > ? GROUP BY entity ORDER BY entity LIMIT ${PAGE}`,
    value: () => `cart:${100 + random(100)}`,
  },
]

function queryRow(count: number, { name, length, read, sql, value, byHand }: Query): Row {
  function eventOf(n: number) {
    const event = loggedEvent(n)
    const keys = { customer: `c${n % (count / PER_CUSTOMER)}`, sku: `sku-${n % (count / PER_SKU)}` }
    return { ...event, payload: { ...event.payload, ...keys } }
  }
  const onTetralog = (ask: Read) => async (setting: Setting) => {
    const store = await fill(await setting.store(), count, eventOf)
    await store.indexes.create({ name: 'customer', on: 'payload.customer', fact: 'added' })
    return rateOf(async () => check((await ask(store, value?.() ?? '')).length, length))
  }
  async function onSqlite(setting: Setting) {
    const { database } = await fill(new SqliteShop(setting.sqlite()), count, eventOf)
    database.exec(`CREATE INDEX customers ON events (payload ->> 'customer');
      CREATE INDEX facts ON events (fact)`)
    const statement = database.prepare(sql).pluck()
    const parse = sql.startsWith('SELECT payload') ? JSON.parse : String
    return rateOf(() => {
      const texts = (value ? statement.all(value()) : statement.all()) as string[]
      check(texts.map((text) => parse(text)).length, length)
    })
  }
  return {
    name: `query in ${formatWhole(count)} events, ${name}`,
    unit: 'reads/s',
    sides: [
      ours(onTetralog(read)),
      rival('SQLite', onSqlite, 'better-sqlite3'),
      ...(byHand ? [control('filtered by hand', onTetralog(byHand))] : []),
    ],
  }
}

export function queryRows(): Row[] {
  const count = logSize(200_000)
  return queriesIn(count).map((query) => queryRow(count, query))
}

// Rules that span entities: a unique value, and a transfer between two accounts.
import { formatWhole } from '../../format.js'
import { callersOf, control, ours, type Row, rival, rowOf } from '../row.js'
import { concurrent, scaled } from '../scale.js'
import type { Setting } from '../setting.js'
import { fill, type HasPayload, itemOf, type ShopEvent } from '../shop.js'
import { SqliteShop } from '../stores/sqlite.js'
import { random, rateOfCallers, times } from '../timing.js'

let users = 0

function registration() {
  const email = `user-${(Math.imul(++users, 0x9e3779b1) >>> 0).toString(36)}@example.org`
  return { entity: `user:${users}`, fact: 'registered', payload: { ...itemOf(users), email } }
}

function taggedRegistration() {
  const event = registration()
  return { ...event, tags: [`email:${event.payload.email}`] }
}

const count = { initial: () => 0, apply: (before: number) => before + 1 }

/** Each opens a store with some users, and returns a function that registers another. */
const REGISTERING = {
  async index(setting: Setting, known: number) {
    const store = await setting.store()
    await store.indexes.create({ name: 'email', on: 'payload.email', fact: 'registered' })
    await fill(store, known, registration)
    return () => {
      const event = registration()
      const match = { fact: event.fact, payload: { email: event.payload.email } }
      return store.append(event, { unless: { match } })
    }
  },
  async tag(setting: Setting, known: number) {
    const store = await fill(await setting.store(), known, taggedRegistration)
    return () => {
      const event = taggedRegistration()
      const query = [{ tags: { all: event.tags } }]
      return store.execute(count, query, (taken) => (taken > 0 ? undefined : event))
    }
  },
}

function uniqueRow(way: keyof typeof REGISTERING, callers: number): Row {
  const known = scaled(20_000)
  async function onSqlite(setting: Setting) {
    const shop = new SqliteShop(setting.sqlite(), callers)
    shop.database.exec(
      "CREATE UNIQUE INDEX emails ON events (payload ->> 'email') WHERE fact = 'registered'",
    )
    await fill(shop, known, registration)
    return () => shop.append(registration())
  }
  return rowOf<() => unknown>(
    `unique value among ${formatWhole(known)}, by ${way}, ${callersOf(callers)}`,
    'commands/s',
    [
      ours<() => unknown>((setting) => REGISTERING[way](setting, known)),
      rival('SQLite', onSqlite, 'better-sqlite3'),
    ],
    (register) => rateOfCallers(callers, () => register),
  )
}

interface Accounts {
  append(events: ShopEvent[]): unknown
  transfer(from: string, to: string): unknown
}

const centsIn = ({ payload }: HasPayload): number => (payload as { cents: number }).cents

const account = {
  name: 'account',
  initial: () => ({ cents: 0 }),
  apply(state: { cents: number }, event: HasPayload): void {
    state.cents += centsIn(event)
  },
}

const moved = (cents: number) => ({ fact: 'moved', payload: { ...itemOf(0), cents } })

function withdrawal(balance: number) {
  if (balance < 1) throw new Error('The account is empty.')
  return moved(-1)
}

async function withOneCommand(setting: Setting): Promise<Accounts> {
  const store = await setting.store()
  return {
    append: (events) => store.append(events),
    transfer: (sender, receiver) =>
      store.execute({ from: [account, sender], to: [account, receiver] }, ({ from }) => ({
        from: withdrawal(from.cents),
        to: moved(1),
      })),
  }
}

async function withTwoLoads(setting: Setting): Promise<Accounts> {
  const store = await setting.store()
  return {
    append: (events) => store.append(events),
    async transfer(from, to) {
      const [one, other] = await Promise.all([store.load(account, from), store.load(account, to)])
      const events = [
        { entity: from, ...withdrawal(one.state.cents) },
        { entity: to, ...moved(1) },
      ]
      await store.append(events, { expect: { [from]: one.version, [to]: other.version } })
    },
  }
}

/** Keeps each balance in a row, as a snapshot. */
function withSnapshots(setting: Setting, callers: number): Accounts {
  const shop = new SqliteShop(setting.sqlite(), callers)
  const { database } = shop
  database.exec('CREATE TABLE states (entity TEXT PRIMARY KEY, cents INTEGER) WITHOUT ROWID')
  const select = database.prepare('SELECT cents FROM states WHERE entity = ?').pluck()
  const upsert = database.prepare(
    'INSERT INTO states VALUES (?, ?) ON CONFLICT DO UPDATE SET cents = cents + excluded.cents',
  )
  function add(event: ShopEvent): void {
    shop.add(event)
    upsert.run(event.entity, centsIn(event))
  }
  return {
    append: (events) => shop.commit(() => events.forEach(add)),
    transfer: (from, to) =>
      shop.commit(() => {
        select.get(to)
        add({ entity: from, ...withdrawal(select.get(from) as number) })
        add({ entity: to, ...moved(1) })
      }),
  }
}

/** Each caller moves money between two random accounts of its own. */
function transferRow(history: number, perCaller: number, callers: number): Row {
  const own = concurrent(perCaller)
  const all = own * concurrent(callers)
  return rowOf(
    `two entities of ${formatWhole(history)} events, ${callersOf(callers)}`,
    'commands/s',
    [
      ours(withOneCommand),
      rival(
        'SQLite with snapshots',
        (setting) => withSnapshots(setting, callers),
        'better-sqlite3',
      ),
      control('two loads and an append', withTwoLoads),
    ],
    async (accounts) => {
      await fill(accounts, all * history, (n) => ({ entity: `account:${n % all}`, ...moved(1e6) }))
      // SQLite has saved its snapshots while it was filled. The other sides save theirs at an account's first use.
      const firstUse = (pair: number) =>
        accounts.transfer(`account:${2 * pair}`, `account:${2 * pair + 1}`)
      await Promise.all(times(Math.floor(all / 2), firstUse))
      return rateOfCallers(callers, (caller) => () => {
        const nameOf = (nth: number) => `account:${caller * own + (nth % own)}`
        const first = random(own)
        return accounts.transfer(nameOf(first), nameOf(first + 1 + random(own - 1)))
      })
    },
  )
}

export const ruleRows = (): Row[] => [
  ...(['index', 'tag'] as const).flatMap((way) => [uniqueRow(way, 64), uniqueRow(way, 1)]),
  transferRow(scaled(10), 100, 64),
  transferRow(scaled(10), 6400, 1),
  transferRow(scaled(1000), 128, 1),
]

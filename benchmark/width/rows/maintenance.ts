// Moving and maintaining a store, beside the same with SQLite.
import { once } from 'node:events'
import { createReadStream, createWriteStream, readFileSync, writeFileSync } from 'node:fs'
import { appendFile, open } from 'node:fs/promises'
import { createInterface } from 'node:readline'
import { pathToFileURL } from 'node:url'
import { gunzipSync, gzipSync } from 'node:zlib'
import { Store } from 'tetralog'
import type { Database } from '../../contenders/sqlite.js'
import { formatWhole } from '../../format.js'
import { milliseconds, type Unit } from '../../measurement.js'
import { control, type Open, ours, type Round, type Row, rival } from '../row.js'
import type { Setting } from '../setting.js'
import { fill, loggedEvent, logSize, type ShopEvent } from '../shop.js'
import { SqliteShop } from '../stores/sqlite.js'
import { check, durationOf, rateOfFew } from '../timing.js'

const AS_JSON = `SELECT json_object('position', position, 'entity', entity, 'version', version, 'fact', fact,
  'recordedAt', recorded_at, 'payload', json(payload)) FROM events`
const DELETE = 'DELETE FROM events WHERE entity = ?'

const eventCount = (): number => logSize(50_000)

export const filledStore = async (setting: Setting): Promise<Store> =>
  fill(await setting.store(), eventCount(), loggedEvent)

export const filledSqlite = async (setting: Setting): Promise<Database> =>
  (await fill(new SqliteShop(setting.sqlite()), eventCount(), loggedEvent)).database

async function sync(path: string): Promise<void> {
  await using file = await open(path)
  await file.sync()
}

async function writeEvents(path: string): Promise<void> {
  const lineOf = (event: ShopEvent) => `${JSON.stringify(event)}\n`
  const file = { append: (events: ShopEvent[]) => appendFile(path, events.map(lineOf).join('')) }
  await fill(file, eventCount(), (n) => ({ ...loggedEvent(n), clock: new Date(1.7e12 + n * 1000) }))
}

async function importByHand(
  target: { append(events: ShopEvent[]): unknown },
  path: string,
): Promise<void> {
  const batch: ShopEvent[] = []
  for await (const line of createInterface({ input: createReadStream(path) })) {
    const event = JSON.parse(line)
    event.clock = new Date(event.clock)
    if (batch.push(event) === 5000) await target.append(batch.splice(0))
  }
  if (batch.length > 0) await target.append(batch)
}

/** Each round imports the same file into a new store. */
function importing<T>(create: Open<T>, load: (target: T, path: string) => Promise<unknown>): Open {
  return async (setting) => {
    const path = setting.newPath()
    await writeEvents(path)
    return async () => {
      const target = await create(setting)
      return milliseconds(() => load(target, path))
    }
  }
}

async function exportByHand(database: Database, path: string): Promise<void> {
  const file = createWriteStream(path)
  let text = ''
  for (const line of database.prepare(AS_JSON).pluck().iterate()) {
    text += `${line}\n`
    if (text.length < 65_536) continue
    file.write(text)
    text = ''
  }
  await once(file.end(text), 'close')
  await sync(path)
}

async function backUp(database: Database, path: string): Promise<void> {
  await database.backup(path, { progress: () => 100_000 })
  await sync(path)
}

async function restoring(setting: Setting): Promise<Round> {
  const bucket = { url: pathToFileURL(setting.newPath()).href }
  await (await fill(await setting.store({ bucket }), eventCount(), loggedEvent)).close()
  return durationOf(() => Store.restore(bucket, setting.newPath()))
}

async function restoringSqlite(setting: Setting): Promise<Round> {
  const backup = setting.newPath()
  await backUp(await filledSqlite(setting), backup)
  writeFileSync(backup, gzipSync(readFileSync(backup), { level: 1 }))
  return durationOf(async () => {
    const path = setting.newPath()
    writeFileSync(path, gunzipSync(readFileSync(backup)), { flush: true })
    setting.sqlite(path).pragma('integrity_check')
  })
}

/** A row in which both sides work on a filled store. */
function filledRow(
  name: string,
  unit: Unit,
  onStore: (store: Store, setting: Setting) => Round,
  onSqlite: (database: Database, setting: Setting) => Round,
): Row {
  const sqlite: Open = async (setting) => onSqlite(await filledSqlite(setting), setting)
  return {
    name,
    unit,
    sides: [
      ours(async (setting) => onStore(await filledStore(setting), setting)),
      rival('SQLite', sqlite, 'better-sqlite3'),
    ],
  }
}

export function maintenanceRows(): Row[] {
  const count = eventCount()
  const events = `${formatWhole(count)} events`
  const newStore: Open<Store> = (setting) => setting.store()
  const newSqlite: Open<SqliteShop> = (setting) => new SqliteShop(setting.sqlite())
  const importFile = async (store: Store, path: string) =>
    check((await store.import(path)).events, count)
  const deletions = Math.min(20, count / 200)
  let deleted = 0
  return [
    {
      name: `import of ${events}`,
      unit: 'ms',
      sides: [
        ours(importing(newStore, importFile)),
        rival('SQLite', importing(newSqlite, importByHand), 'better-sqlite3'),
        control('parse and append', importing(newStore, importByHand)),
      ],
    },
    filledRow(
      `export of ${events}`,
      'ms',
      (store, setting) => durationOf(() => store.export(setting.newPath())),
      (database, setting) => durationOf(() => exportByHand(database, setting.newPath())),
    ),
    filledRow(
      `verify ${events}`,
      'ms',
      (store) => durationOf(async () => check((await store.verify()).ok, true)),
      (database) => durationOf(() => database.pragma('integrity_check')),
    ),
    filledRow(
      `backup of ${events}`,
      'ms',
      (store, setting) => durationOf(() => store.backup(setting.newPath())),
      (database, setting) => durationOf(() => backUp(database, setting.newPath())),
    ),
    {
      name: `restore of ${events} from a bucket in a folder`,
      unit: 'ms',
      sides: [
        ours(restoring),
        rival('SQLite, gunzip and check', restoringSqlite, 'better-sqlite3'),
      ],
    },
    filledRow(
      `delete an entity among ${events}`,
      'calls/s',
      (store) => rateOfFew(deletions, (nth) => store.delete(`cart:${nth}`)),
      (database) => {
        const statement = database.prepare(DELETE)
        return rateOfFew(deletions, (nth) => check(statement.run(`cart:${nth}`).changes, 10))
      },
    ),
    filledRow(
      `delete an entity among ${events}, and compact`,
      'ms',
      (store) => durationOf(() => store.delete(`cart:${deleted++}`).then(() => store.compact())),
      (database) =>
        durationOf(() => {
          database.prepare(DELETE).run(`cart:${deleted++}`)
          database.exec('VACUUM; PRAGMA wal_checkpoint(TRUNCATE)')
        }),
    ),
  ]
}

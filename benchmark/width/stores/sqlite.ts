// The event store that a user would write on better-sqlite3.
import type { Database } from '../../contenders/sqlite.js'
import { decide, type HasPayload, replay, type Shop, type ShopEvent } from '../shop.js'

type Work = () => unknown
export type Commit = (work: Work) => unknown

const SCHEMA = `CREATE TABLE IF NOT EXISTS events (position INTEGER PRIMARY KEY, entity TEXT NOT NULL,
  version INTEGER NOT NULL, fact TEXT NOT NULL, recorded_at INTEGER NOT NULL, payload NOT NULL, UNIQUE (entity, version))`
const SELECT = 'SELECT payload FROM events WHERE entity = ? ORDER BY version'
const INSERT = `INSERT INTO events (entity, version, fact, recorded_at, payload) VALUES (@entity,
  coalesce(@version, (SELECT max(version) + 1 FROM events WHERE entity = @entity), 0), @fact, @at, @payload)`

export function runAll(works: readonly Work[]): void {
  for (const work of works) work()
}

/** Returns a function that runs work in a transaction. Concurrent callers share one, and so its sync. */
export function committing(transaction: (works: readonly Work[]) => void, callers: number): Commit {
  if (callers === 1) return (work) => transaction([work])
  let works: Work[] = []
  let committed: Promise<void> | undefined
  function commit(): void {
    const group = works
    works = []
    committed = undefined
    transaction(group)
  }
  return (work) => {
    works.push(work)
    committed ??= new Promise(setImmediate).then(commit)
    return committed
  }
}

export class SqliteShop implements Shop {
  readonly database: Database
  readonly commit: Commit
  readonly #select
  readonly #insert

  constructor(database: Database, callers = 1) {
    database.exec(SCHEMA)
    this.database = database
    this.commit = committing(database.transaction(runAll).immediate, callers)
    this.#select = database.prepare(SELECT).pluck()
    this.#insert = database.prepare(INSERT)
  }

  /** Inserts a row in the current transaction. Without a version, it follows the entity's last. */
  insert(entity: string, fact: string, payload: string | Buffer, version?: number): void {
    this.#insert.run({ entity, fact, payload, version: version ?? null, at: Date.now() })
  }

  add({ entity, fact, payload }: ShopEvent, version?: number): void {
    this.insert(entity, fact, JSON.stringify(payload), version)
  }

  storedPayloads(entity: string): unknown[] {
    return this.#select.all(entity)
  }

  append(events: ShopEvent | ShopEvent[]): unknown {
    return this.commit(() => {
      for (const event of Array.isArray(events) ? events : [events]) this.add(event)
    })
  }

  read(entity: string): HasPayload[] {
    return this.storedPayloads(entity).map((text) => ({ payload: JSON.parse(text as string) }))
  }

  command(entity: string): unknown {
    return this.commit(() => {
      const events = this.read(entity)
      this.add({ entity, ...decide(replay(events)) }, events.length)
    })
  }
}

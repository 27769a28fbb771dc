// Decides which checkpoint table a projection uses. In PostgreSQL, each schema on the search path can have one.

import { isOutage } from './outages.js'
import { digestOf } from './statements/target.js'
import type { SqlDriver } from './steps.js'
import { type Row, select } from './steps.js'

export const TABLE = 'tetralog_projections'

export interface Location {
  /** The table's name, with its schema if the database is PostgreSQL. */
  readonly table: string
  /** A digest of the schema in which `reset` creates tables. */
  readonly schema: string
  readonly isPostgres: boolean
  /** Whether the search path at the start of a transaction is the session's. An adapter may set a local one. */
  readonly hasSessionPath: boolean
}

// Query builders may rename columns that have an underscore. Asking for `lock_timeout` rules out look-alikes that lack it.
const CURRENT = `SELECT quote_ident(current_schema()) AS name, current_setting('lock_timeout') AS timeout,
  has_schema_privilege(current_schema(), 'CREATE') AS writable, source, setting
  FROM pg_catalog.pg_settings WHERE name = 'search_path'`
const EXISTING = `SELECT quote_ident(nspname) AS name
  FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = relnamespace
  WHERE relname = '${TABLE}' AND nspname = ANY (current_schemas(false)) AND has_table_privilege(c.oid, 'SELECT')
  ORDER BY array_position(current_schemas(false), nspname)`

/** The condition that a row's signature begins with a text, or that the row has none. */
export const signedWith = (start: string): string =>
  `(attempt LIKE '${start}%' OR attempt NOT LIKE '%:%')`

async function currentSchema<Sql>(driver: SqlDriver<Sql>) {
  if (driver.kind === 'sqlite') return undefined
  try {
    return (await select(driver, CURRENT))[0]
  } catch (error) {
    // An adapter's database shows that it is not PostgreSQL by rejecting the statement.
    if (driver.kind === 'postgres' || isOutage(error)) throw error
    return undefined
  }
}

/** Returns the first schema on the search path. It is not yet the current one if `reset` has still to create it. */
function intendedSchema({ setting, name }: Row): string {
  const unquoted = (text: string): string =>
    text.startsWith('"') ? text.slice(1, -1) : text.toLowerCase()
  const first = unquoted(String(setting).replace(/,.*/s, '').trim())
  return first === '$user' ? unquoted(String(name)) : first
}

/** `name` is the projection's name as an SQL literal. */
export async function locate<Sql>(driver: SqlDriver<Sql>, name: string): Promise<Location> {
  const current = await currentSchema(driver)
  const schema = digestOf(current === undefined ? '' : intendedSchema(current))
  if (!current?.name) return { table: TABLE, schema, isPostgres: false, hasSessionPath: false }
  const hasSessionPath = driver.kind === 'postgres' || current.source !== 'session'
  const at = (table: string): Location => ({ table, schema, isPostgres: true, hasSessionPath })
  const has = async (table: string, condition: string): Promise<boolean> =>
    (await select(driver, `SELECT name FROM ${table} WHERE ${condition} LIMIT 1`)).length > 0

  const tables = (await select(driver, EXISTING)).map((row) => `${row.name}.${TABLE}`)
  const own = `${current.name}.${TABLE}`
  // Version 0.2.0 kept its checkpoints in the first table on the path. A table that is in use stays in use.
  const [first = own] = tables
  const isInUse =
    first !== own &&
    (!current.writable || (await has(first, `name = ${name} OR ${signedWith(schema)}`)))
  if (isInUse) return at(first)
  for (const table of tables)
    if (await has(table, `name = ${name} AND ${table === own || signedWith(schema)}`))
      return at(table)
  return at(own)
}

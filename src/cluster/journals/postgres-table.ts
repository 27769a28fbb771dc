// Creates the journal's table, refuses one that is being restored or may hide rows, and hides it from the roles through
// which services like PostgREST publish tables over HTTP.
import { RefusedJournalError, reasonOf } from './journal.js'
import type { PostgresSession, TextRow } from './postgres-session.js'

/** EXTERNAL storage turns off the server's compression, because entries are already compressed. */
const CREATE = [
  `CREATE TABLE tetralog_journal (
    name text NOT NULL, n bigint NOT NULL, hash bytea NOT NULL, item bytea NOT NULL, PRIMARY KEY (name, n))`,
  'ALTER TABLE tetralog_journal ALTER item SET STORAGE EXTERNAL',
]

const EXISTS = `SELECT 1 WHERE to_regclass('tetralog_journal') IS NOT NULL`

/** A restore adds the primary key after the rows, whereas every other way to create the table includes it. */
const HAS_KEY = `SELECT 1 FROM pg_constraint WHERE conrelid = to_regclass('tetralog_journal') AND contype = 'p'`
export const UNFINISHED =
  'the table tetralog_journal has no primary key, so a restore of the database has not finished'
const FINISH_RESTORE = 'Try again when it has. If the restore has failed, repeat it.'

/** The error of a statement from `requiringKey()` on a table without its primary key. */
export const NO_KEY = '42803'

/**
 * Makes a statement fail unless the table has its primary key, because a restore can replace the table under an open
 * connection. Only that key makes the added query valid. The server checks it when it parses the statement, which it
 * does again after any change to the table, and never runs it.
 */
export const requiringKey = (text: string, table = 'tetralog_journal'): string =>
  text.replace(
    /^\s*(WITH(?: RECURSIVE)?)?/,
    (_, start) =>
      `${start ?? 'WITH'} keyed AS (SELECT hash FROM ${table} GROUP BY name, n)${start ? ',' : ' '}`,
  )

/**
 * Finds the roles of PostgREST, Supabase and Neon that can use the table. Row security cannot keep them out, because it
 * would also show an empty journal to every node whose role does not own the table.
 */
const EXPOSED = `
  SELECT quote_ident(rolname) FROM pg_roles AS candidate
  WHERE (rolname ~ '(^|_)(anon|anonymous|authenticated)$' OR oid IN (
      SELECT roleid FROM pg_auth_members JOIN pg_roles AS switching ON switching.oid = member
      WHERE switching.rolname = 'authenticator' AND NOT candidate.rolcanlogin AND NOT candidate.rolbypassrls))
    AND rolname <> current_user
    AND has_table_privilege(oid, to_regclass('tetralog_journal'), 'SELECT, INSERT, UPDATE, DELETE, TRUNCATE')
  ORDER BY 1`

const MAY_REVOKE = `SELECT 1 FROM pg_class WHERE oid = to_regclass('tetralog_journal') AND pg_has_role(relowner, 'USAGE')`

const HIDES_ROWS = `SELECT 1 WHERE row_security_active(to_regclass('tetralog_journal'))`

type Run = (text: string) => Promise<TextRow[]>

async function create(run: Run): Promise<void> {
  if ((await run(EXISTS)).length > 0) return
  try {
    for (const text of CREATE) await run(text)
  } catch (error) {
    // Another node may have created it first.
    if ((await run(EXISTS)).length > 0) return
    throw new Error(
      `the table tetralog_journal is missing, and could not be created: ${reasonOf(error)}`,
      { cause: error },
    )
  }
}

export async function prepareTable(
  session: PostgresSession,
  reportUnsafe: (problem: string) => void,
): Promise<void> {
  const run: Run = async (text) => (await session.run({ text })).rows
  const exposed = async () => (await run(EXPOSED)).join(', ')
  const revoke = (roles: string) => `REVOKE ALL ON tetralog_journal FROM PUBLIC, ${roles}`
  await create(run)
  if ((await run(HAS_KEY)).length === 0) throw new RefusedJournalError(UNFINISHED, FINISH_RESTORE)
  if ((await run(HIDES_ROWS)).length > 0)
    throw new RefusedJournalError(
      'row security on the table tetralog_journal may hide its entries from this role',
      'As its owner, run ALTER TABLE tetralog_journal DISABLE ROW LEVEL SECURITY.',
    )
  let roles = await exposed()
  if (roles !== '' && (await run(MAY_REVOKE)).length > 0) {
    // This fails if another node revokes at the same moment, so check the result instead.
    await run(revoke(roles)).catch(() => {})
    roles = await exposed()
  }
  if (roles !== '')
    reportUnsafe(`can be read or changed by ${roles}: as its owner, run ${revoke(roles)}`)
}

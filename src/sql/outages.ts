// Lists the errors which mean that a database is down or busy. Every other error is the program's.
import { messageOf } from '../core/errors/describe.js'

/** The SQLSTATE codes for a lost connection, a shutdown, a failover, exhausted resources and lock conflicts. */
const STATE = /^(?:0800[013467]|4000[13]|40P01|53[0-3]00|57P0[1-5]|25006|25P03|55P03)$/
/** The corresponding codes of the operating system, SQLite and MySQL. */
const CODE =
  /^(?:ECONN\w+|E(?:HOST|NET)\w+|EPIPE|ETIMEDOUT|ENOTFOUND|EAI_AGAIN|SQLITE_(?:BUSY\w*|LOCKED_SHAREDCACHE|FULL)|PROTOCOL_CONNECTION_LOST)$/
/** The corresponding errors of pg and SQLite that have no code, and the one that `sqliteDriver()` throws. */
const MESSAGE =
  /^Connection terminated|^Client has encountered a connection error|^Query read timeout|^timeout (?:expired|exceeded when trying to connect)|^database is locked|^database or disk is full|^The connection is busy/
/** PgBouncer has one code for all its errors. PostgreSQL uses it too, as for a wrong number of parameters. */
const POOLER = {
  code: '08P01',
  message:
    /^[\w ]+timeout\b|^no more connections allowed|connections exceeded|cannot connect|server conn(?: crashed|ection closed)|^(?:database configuration|connect string) changed|^database removed|^admin forced disconnect|^out of memory|^no memory for|^bouncer resources exhaustion|server login has been failing|no working server connection|connect failed|DNS lookup failed|shutting down|starting up|does not allow connections|^database .*is disabled/,
}

export function isOutage(error: unknown): boolean {
  // Query builders wrap the errors of their driver.
  return [error, Object(error).cause].some((one) => {
    const { code, syscall } = Object(one)
    if (code === POOLER.code) return POOLER.message.test(messageOf(one))
    return (
      syscall === 'connect' || STATE.test(code) || CODE.test(code) || MESSAGE.test(messageOf(one))
    )
  })
}

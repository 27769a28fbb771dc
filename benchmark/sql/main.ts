// The program behind `npm run bench sql`. It measures projectInto() beside Emmett's PostgreSQL projector, and beside bare loops.
import { join } from 'node:path'
import pg from 'pg'
import { Store } from 'tetralog'
import { hasPostgres } from '../../__test__/helpers/journal-servers.js'
import { type PostgresServer, startTunedPostgres } from '../commands/postgres.js'
import { leaveOut } from '../commands/rivals.js'
import { optionalPackage } from '../contenders/install.js'
import type { DatabaseClass } from '../contenders/sqlite.js'
import { Member } from '../link/processes.js'
import type { Settings } from '../measurement.js'
import { type Measure, runProgram } from '../program.js'
import { type Emmett, fillEmmett } from './emmett.js'
import type { Orders } from './member.js'
import { type ItemAdded, Workload } from './orders.js'
import { postgresRebuilds, sqliteRebuilds } from './rebuilds.js'

const usual = { events: 100_000, rounds: 3, smoke: 600 }
const MAX_OWN_WRITES = 500

async function ownWrites({ events, folder }: Settings, server: PostgresServer, measure: Measure) {
  const count = Math.min(Math.ceil(events / 100), MAX_OWN_WRITES)
  await using active = new Member<Orders>('sql/member.js')
  await using standby = new Member<Orders>('sql/member.js')
  for (const member of [active, standby])
    await member.order('start', join(folder, 'shared'), server.connectionString)
  await measure({
    name: `append() and upTo(), ${server.name}`,
    unit: 'ms',
    size: `${count} appends`,
    isWarmedUp: true,
    contenders: [active, standby].map((member) => ({
      name: member === active ? 'in the active process' : 'on a standby',
      kind: 'tetralog',
      round: () => member.order('readOwnWrites', count, member === active),
    })),
  })
}

await runProgram({
  name: 'sql',
  events: 'events of a rebuild',
  usual,
  async work(settings, measure) {
    const { events, folder } = settings
    // A smoke run installs nothing.
    const mayInstall = events > usual.smoke
    const workload = new Workload(events)
    await using cleanup = new AsyncDisposableStack()
    const store = cleanup.use(await Store.open<ItemAdded>(join(folder, 'store')))
    await workload.fill(store)

    if (hasPostgres) {
      const server = await startTunedPostgres([], cleanup)
      const pool = new pg.Pool({ connectionString: server.connectionString })
      cleanup.defer(() => pool.end())
      await ownWrites(settings, server, measure)
      const emmett = optionalPackage<Emmett>('@event-driven-io/emmett-postgresql', mayInstall)
      if (emmett) await fillEmmett(emmett.exports, server.connectionString, pool, workload)
      await measure(postgresRebuilds(store, workload, server, pool, 'event', emmett))
      // Emmett's projector passes its handler one event at a time, so it has no faster form.
      await measure(postgresRebuilds(store, workload, server, pool, 'batch'))
    } else leaveOut('PostgreSQL', 'postgres')

    const sqlite = optionalPackage<DatabaseClass>('better-sqlite3', mayInstall)
    if (sqlite === undefined) return
    const database = new sqlite.exports(join(folder, 'orders.db'))
    cleanup.defer(() => database.close())
    await measure(sqliteRebuilds(store, workload, database, sqlite.version))
  },
})

// The program behind `npm run bench emmett`. It compares the adapter's processor time with Emmett's PostgreSQL store.
import { randomUUID } from 'node:crypto'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { Store } from 'tetralog'
import { type EmmettStore, emmettStore } from 'tetralog/emmett'
import { startPostgres } from '../../__test__/helpers/journal-servers.js'
import { installedPackage } from '../contenders/install.js'
import type { Contender } from '../measurement.js'
import { runProgram } from '../program.js'

type Added = { type: 'Added'; data: { item: string; quantity: number } }
interface EmmettPostgres {
  getPostgreSQLEventStore(connectionString: string): EmmettStore & { close(): Promise<void> }
}
type Work = (events: EmmettStore, count: number) => Promise<unknown>

const added: Added = { type: 'Added', data: { item: 'x'.repeat(150), quantity: 1 } }
const cart = {
  initialState: () => 0,
  evolve: (sum: number, { data }: Added) => sum + data.quantity,
}
const COMMANDS_PER_STREAM = 10

/** Returns the milliseconds that this process and its descendants, such as PostgreSQL, have used. It needs Linux. */
function processorMs(): number {
  const table = readdirSync('/proc').flatMap((pid) => {
    try {
      const fields =
        readFileSync(`/proc/${pid}/stat`, 'utf8').split(') ')[1]?.split(' ').map(Number) ?? []
      return {
        pid: Number(pid),
        parent: fields[1],
        ticks: fields.slice(11, 15).reduce((a, b) => a + b),
      }
    } catch {
      return []
    }
  })
  const below = (parent: number): number =>
    table
      .filter((row) => row.parent === parent)
      .reduce((sum, row) => sum + row.ticks + below(row.pid), 0)
  const { user, system } = process.cpuUsage()
  return (user + system) / 1000 + 10 * below(process.pid)
}

async function commands(events: EmmettStore, count: number): Promise<void> {
  const prefix = randomUUID()
  for (let nth = 0; nth < count; nth++) {
    const stream = `cart-${prefix}-${Math.floor(nth / COMMANDS_PER_STREAM)}`
    const { currentStreamVersion } = await events.aggregateStream(stream, cart)
    await events.appendToStream(stream, [added], { expectedStreamVersion: currentStreamVersion })
  }
}

async function aggregations(events: EmmettStore, count: number): Promise<void> {
  for (let nth = 0; nth < count; nth++) {
    if ((await events.aggregateStream('cart-long', cart)).state !== 100)
      throw new Error('Events are missing.')
  }
}

await runProgram({
  name: 'emmett',
  events: 'calls of a round, a multiple of 16',
  usual: { events: 800, rounds: 5, smoke: 16 },
  async work({ events: count, folder }, measure) {
    const peer = installedPackage('@event-driven-io/emmett-postgresql') as EmmettPostgres
    await using store = await Store.open(join(folder, 'store'))
    const postgres = await startPostgres()
    const inPostgres = peer.getPostgreSQLEventStore(postgres.connectionString)
    const stores = { 'tetralog/emmett': emmettStore(store), 'emmett-postgresql': inPostgres }
    const row = (name: string, work: Work) => {
      const contenders = Object.entries(stores).map(
        ([name, events], index): Contender => ({
          name,
          kind: index === 0 ? 'tetralog' : 'peer',
          async round() {
            const before = processorMs()
            await work(events, count)
            return (processorMs() - before) / count
          },
        }),
      )
      return measure({
        name,
        unit: 'ms',
        size: `${count} calls`,
        contenders,
        isWarmedUp: true,
        keepsGarbage: true,
      })
    }
    try {
      for (const events of Object.values(stores))
        await events.appendToStream('cart-long', Array(100).fill(added))
      await row('a command, 1 caller', commands)
      await row('a command, 16 callers', (events) =>
        Promise.all(Array.from({ length: 16 }, () => commands(events, count / 16))),
      )
      await row('aggregating 100 events', aggregations)
    } finally {
      await inPostgres.close()
      await postgres.stop()
    }
  },
})

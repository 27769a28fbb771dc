// Processes that project into one real database are killed and frozen, and so is PostgreSQL. Every event must be applied once.
// @module-tag slow
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import sqlite from 'node-sqlite3-wasm'
import { expect, test, vi } from 'vitest'
import type { Store } from '../../index.js'
import { atEnd } from '../helpers/cleanup.js'
import { hasPostgres, startPostgres } from '../helpers/journal-servers.js'
import { SCALE, SEED } from '../helpers/seeded.js'
import { memoryStore, positions, temporaryFolder } from '../helpers/stores.js'
import { hasTools, toolModule } from '../helpers/tools.js'
import { randomOf } from '../remote/random.mjs'
import { collected, served } from '../server/servers.js'

const MEMBER = fileURLToPath(new URL('member.mjs', import.meta.url))
const timeout = 240_000 * SCALE

const soon = <T>(check: () => T | Promise<T>) =>
  vi.waitFor(check, { timeout: 90_000, interval: 20 })

/** Three processes, of which a killed one is replaced. One that ends by itself has failed a check. */
async function membersOn(store: Store, driver: string, address: string) {
  const given = JSON.stringify({ url: (await served({ store })).url, driver, address })
  const failures: string[] = []
  const start = () => {
    const child = spawn(process.execPath, [MEMBER, given], { stdio: ['ignore', 'pipe', 'pipe'] })
    const [output, errors] = [collected(child.stdout), collected(child.stderr)]
    const ended = once(child, 'close').then(
      ([, signal]) => signal === 'SIGKILL' || failures.push(errors()),
    )
    return { child, output, ended }
  }
  const all = [start(), start(), start()]
  const stop = () => Promise.all(all.map(({ child, ended }) => child.kill('SIGKILL') && ended))
  atEnd(stop)
  const readUpTo = ({ output }: (typeof all)[number]) =>
    Number(/.*read (\d+)/s.exec(output())?.[1] ?? -1)
  return {
    stop,
    /** Waits until a process has read a write after the present head from the tables. */
    async progress() {
      const head = await store.head()
      await soon(() =>
        expect(failures.length > 0 || all.some((one) => readUpTo(one) > head)).toBe(true),
      )
      expect(failures).toEqual([])
    },
    active: () =>
      soon(
        () =>
          all.find(({ output }) => output().endsWith(' as owner\n')) ??
          expect.fail('none is active'),
      ),
    async replace(member: (typeof all)[number]) {
      member.child.kill('SIGKILL')
      await member.ended
      all[all.indexOf(member)] = start()
    },
  }
}

type Members = Awaited<ReturnType<typeof membersOn>>

async function killActive(members: Members, times: number): Promise<void> {
  const random = randomOf(SEED)
  for (let nth = 0; nth < times * SCALE; nth++) {
    await members.progress()
    const active = await members.active()
    await sleep(random(50))
    await members.replace(active)
  }
  await members.progress()
}

async function freezeInTransaction(members: Members) {
  const active = await members.active()
  active.child.kill('SIGUSR2')
  await soon(() => expect(active.output()).toContain('frozen'))
  return active.child
}

async function expectAppliedOnce(
  store: Store,
  rows: (text: string) => Promise<Record<string, unknown>[]>,
) {
  const [{ checkpoint } = {}] = await rows('SELECT checkpoint FROM tetralog_projections')
  const expected = await store
    .query({ fact: 'counted' }, { asOf: Number.parseInt(`${checkpoint}`, 10) })
    .toArray()
  expect(expected.length).toBeGreaterThan(50)
  expect(positions((await rows('SELECT position FROM applied ORDER BY 1')) as never)).toEqual(
    positions(expected),
  )
}

test.runIf(hasPostgres)('PostgreSQL gets every event once', { timeout }, async () => {
  const [store, postgres] = [await memoryStore(), await startPostgres()]
  atEnd(() => postgres.stop())
  const members = await membersOn(store, 'pg', postgres.connectionString)
  await killActive(members, 3)

  // It keeps its lease, so a standby steps in. PostgreSQL ends the frozen transaction, whose locks are in the way.
  const frozen = await freezeInTransaction(members)
  await members.progress()
  frozen.kill('SIGCONT')
  await members.progress()

  await postgres.primary.restart()
  await members.progress()
  postgres.primary.freeze()
  await members.replace(await members.active())
  postgres.primary.thaw()
  await members.progress()
  await members.stop()
  await expectAppliedOnce(store, postgres.query)
})

test.runIf(hasTools).each(['node:sqlite', 'better-sqlite3'])(
  'a file of %s gets every event once (needs __test__/tools)',
  { timeout },
  async (name) => {
    const [store, file] = [await memoryStore(), join(temporaryFolder(), 'tables.db')]
    const members = await membersOn(store, name === 'node:sqlite' ? name : toolModule(name), file)
    await killActive(members, 3)
    const frozen = await freezeInTransaction(members)
    await sleep(1000)
    frozen.kill('SIGCONT')
    await members.progress()
    await members.stop()

    // This driver does not roll back the journal that a kill may have left.
    const recover = `new (require('node:sqlite').DatabaseSync)(process.argv[1]).exec('SELECT * FROM applied')`
    await once(spawn(process.execPath, ['-e', recover, file], { stdio: 'ignore' }), 'close')
    const database = new sqlite.Database(file)
    await expectAppliedOnce(store, async (text) => database.all(text)).finally(() =>
      database.close(),
    )
  },
)

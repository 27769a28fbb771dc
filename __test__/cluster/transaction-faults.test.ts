// Rows and events agree after lost connections, killed and frozen processes, and crashes of PostgreSQL.
// @module-tag slow
import { spawn } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import type { Store } from '../../index.js'
import { eventually, hasPostgres, startPostgres } from '../helpers/journal-servers.js'
import type { Passage } from '../helpers/relay.js'
import { temporaryFolder } from '../helpers/stores.js'
import { relayTo } from '../helpers/test-relay.js'
import { allowWarnings, OUTAGE_WARNINGS } from '../helpers/warnings.js'
import { failureOf, gate } from './nodes.js'
import {
  appendWithRow,
  Database,
  event,
  insert,
  poolAt,
  withPort,
  withPostgres,
} from './with-rows.js'

allowWarnings(...OUTAGE_WARNINGS)
vi.setConfig({ testTimeout: 120_000 })

const NOT_STORED = { code: 'ERR_JOURNAL', written: false, retryable: true }

const WRITER = `
  import pg from 'pg'
  import { Store } from 'tetralog'
  import { postgresJournal } from 'tetralog/postgres'
  const [folder, connectionString] = process.argv.slice(1)
  const pool = new pg.Pool({ connectionString })
  const store = await Store.open(folder, { journal: postgresJournal({ connectionString, name: 'shop', pool }) })
  await Promise.all(Array.from({ length: 8 }, async () => {
    for (;;) {
      const id = crypto.randomUUID()
      await store.append({ entity: id, fact: 'noted' }, { transaction: (sql) => sql.query('INSERT INTO rows VALUES ($1)', [id]) })
      console.log(id)
    }
  }))`

/** Keeps transactions running on the nodes. `check()` ends them, and compares each outcome with the database. */
function keepWriting(db: Database, nodes: readonly Store[]) {
  const [stored, refused] = [[] as string[], [] as string[]]
  let isWriting = true
  const write = async (store: Store) => {
    while (isWriting) {
      const id = randomUUID()
      await appendWithRow(store, id).then(
        () => stored.push(id),
        (error) => {
          if (error.written !== 'unknown') refused.push(id)
          return new Promise((resolve) => setTimeout(resolve, 20))
        },
      )
    }
  }
  const writing = Promise.all([...nodes, ...nodes, ...nodes].map(write))
  return {
    async progress() {
      const before = stored.length
      await expect.poll(() => stored.length, { timeout: 60_000 }).toBeGreaterThan(before + 20)
    },
    async check() {
      isWriting = false
      await writing
      for (const store of nodes) {
        const rows = new Set(await eventually(() => db.agreed(store)))
        expect(stored.filter((id) => !rows.has(id))).toEqual([])
        expect(refused.filter((id) => rows.has(id))).toEqual([])
      }
    },
  }
}

describe.runIf(hasPostgres)('a transaction (needs PostgreSQL)', () => {
  const postgres = withPostgres()

  test('whose connection fails at the commit gets its true outcome', async () => {
    const db = await postgres.database()
    let atCommit: ((passage: Passage) => void) | undefined
    const relay = await relayTo(postgres.server().primary.port, (passage) => {
      passage.onBytes = (direction, bytes) => {
        if (direction === 'up' && bytes.includes('COMMIT\0')) atCommit?.(passage)
      }
    })
    const store = await db.open({ pool: poolAt(withPort(db.url, relay.port)) })

    atCommit = (passage) => {
      passage.hold('up')
      passage.abandon()
    }
    expect(await failureOf(appendWithRow(store, 'late'))).toMatchObject(NOT_STORED)
    await relay.passages[0]?.deliver()

    atCommit = (passage) => {
      passage.left.down = 0
    }
    expect(await appendWithRow(store, 'unanswered')).toMatchObject({ position: 0 })

    atCommit = (passage) => passage.silence()
    expect(await failureOf(appendWithRow(store, 'silent'))).toMatchObject(NOT_STORED)

    atCommit = undefined
    await appendWithRow(store, 'next')
    expect(await db.agreed(store)).toEqual(['next', 'unanswered'])
  })

  test('that the server ends during its function is rejected without waiting for that', async () => {
    const db = await postgres.database()
    const pool = poolAt(db.url, { options: '-c idle_in_transaction_session_timeout=200' })
    const store = await db.open({ pool })
    const hanging = store.append(event('a'), {
      transaction: (sql) => insert('a')(sql).then(() => gate().promise),
    })
    expect(await failureOf(hanging)).toMatchObject(NOT_STORED)
    expect(await db.agreed(store)).toEqual([])
  })

  test('on a node that is ahead of its journal stores no row', async () => {
    const db = await postgres.database()
    const store = await db.open()
    await appendWithRow(store, 'a')
    const [last] = await db.values("SELECT max(n) FROM tetralog_journal WHERE name = 'shop'")
    await store.append(event('lost'))
    await db.pool.query("DELETE FROM tetralog_journal WHERE name = 'shop' AND n > $1", [last])
    expect(await failureOf(appendWithRow(store, 'b'))).toMatchObject({ code: 'ERR_JOURNAL' })
    expect(await db.rows()).toEqual(['a'])
  })

  test('of a process that is killed or frozen leaves both or neither, and blocks no other', async () => {
    const db = await postgres.database()
    const store = await db.open()
    const acknowledged: string[] = []
    for (const [round, signal] of (
      ['SIGKILL', 'SIGSTOP', 'SIGKILL', 'SIGSTOP'] as const
    ).entries()) {
      const args = ['--input-type=module', '-e', WRITER, temporaryFolder(), db.url]
      const child = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'inherit'] })
      const ended = once(child, 'close')
      onTestFinished(() => void child.kill('SIGKILL'))
      let text = ''
      child.stdout.on('data', (data) => {
        text += data
      })
      await expect.poll(() => text.length, { timeout: 60_000 }).toBeGreaterThan(1000)
      child.kill(signal)
      await appendWithRow(store, `own${round}`)
      child.kill('SIGKILL')
      await ended
      acknowledged.push(...text.split('\n').slice(0, -1))
    }
    await appendWithRow(store, 'last')
    expect(await db.agreed(store)).toEqual(expect.arrayContaining(acknowledged))
  })

  test('leaves both or neither when PostgreSQL crashes', async () => {
    const db = await postgres.database()
    const writing = keepWriting(db, [await db.open(), await db.open()])
    for (let round = 0; round < 2; round++) {
      await writing.progress()
      await postgres.server().primary.restart()
    }
    await writing.progress()
    await writing.check()
  })

  test('survives a failover to a synchronous standby', async () => {
    const pair = await startPostgres({ standby: true })
    onTestFinished(() => pair.stop())
    // A pool has one address, which the operator points at the new primary.
    const relay = await relayTo(pair.primary.port)
    const db = await Database.at(
      pair.connectionString.replace(/@.*\//, `@127.0.0.1:${relay.port}/`),
    )
    const writing = keepWriting(db, [await db.open(), await db.open()])
    await writing.progress()
    await pair.primary.kill()
    await pair.promote()
    relay.target = pair.standby?.port
    await writing.progress()
    await writing.check()
  })
})

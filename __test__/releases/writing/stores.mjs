// The fixtures of a release. Each function fills a folder, and returns what the release reads from it.
import { execFileSync } from 'node:child_process'
import { readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { jetstreamManager } from '@nats-io/jetstream'
import sqlite from 'node-sqlite3-wasm'
import pg from 'pg'
import { startNats, startPostgres } from '../../../dist/__test__/helpers/journal-servers.js'
import { consumeAll, counter, DAY_MS, filtersFor, PERSONAL, rowPerEvent } from '../application.mjs'
import { bucketIn, opener, SMALL, withStore, written } from './opening.mjs'
import { appendEach, appends, deletions, refuse, retention, runAll, times } from './workloads.mjs'

async function plain(folder, release) {
  const open = opener(folder, release)
  const backUp = (store) => release.has('state') && store.backup(join(folder, 'backup'))
  // The backup is made in two steps, so that it is incremental.
  const readings = await written(open, release, (store) =>
    runAll(store, release, (workload) => workload === deletions && backUp(store)),
  )
  await withStore(open, backUp)
  return readings
}

function bucket(folder, release) {
  const open = opener(folder, release, { bucket: { ...bucketIn(folder), historyMs: 1e13 } })
  return written(open, release, (store) => runAll(store, release, () => store.upload()))
}

/** Has several segments, and more dead letters and timers than a consumer keeps in memory. */
const large = (folder, release) =>
  written(opener(folder, release), release, async (store) => {
    if (release.has('indexes')) await store.indexes.create({ name: 'number', on: 'payload.number' })
    await fill(store, 1200, 2000)
    if (release.has('state')) await consumeAll(store, 'parking', {}, refuse, { attempts: 1 })
    if (release.has('timers'))
      await consumeAll(store, 'delayed', {}, refuse, { due: { afterMs: DAY_MS } })
  })

async function fill(store, count, bytes) {
  const eventOf = (number) => ({
    entity: `job:${number}`,
    fact: 'noted',
    payload: { number, note: ' '.repeat(bytes) },
  })
  for (let first = 0; first < count; first += 10)
    await store.append(Array.from({ length: 10 }, (_, nth) => eventOf(first + nth)))
}

/** Fills a store, and waits until two of its segments have only a file with this ending. */
function shrunk(folder, release, ending, options) {
  const files = () =>
    readdirSync(join(folder, 'store/segments')).filter((name) => /^0+[12]\..*seg/.test(name))
  return written(opener(folder, release, options), release, async (store) => {
    await fill(store, 30, 80_000)
    while (!files().every((name) => name.endsWith(ending))) await sleep(50)
  })
}

const compressed = (folder, release) => shrunk(folder, release, '.zst', { compressAfterBytes: 0 })

const cold = (folder, release) =>
  shrunk(folder, release, '.cold', { bucket: { ...bucketIn(folder), localBytes: 0 } })

function signed(folder, release) {
  const { signer, verifier } = release.generateSigner('example.com/shop')
  const integrity = { keys: release.generateKey(), signer }
  return written(opener(folder, release, { integrity }), release, async (store) => {
    await appends(store)
    const head = await store.signHead()
    await retention(store, release)
    await deletions(store, release)
    await store.backup(join(folder, 'backup'))
    writeFileSync(join(folder, 'secrets.json'), JSON.stringify({ integrity, verifier, head }))
  })
}

async function encrypted(folder, release) {
  const { Store, has, generateKey } = release
  const [first, second] = [generateKey(), generateKey()]
  const vault = await Store.open(join(folder, 'vault'), SMALL)
  const declared = has('declarations') && { personal: PERSONAL }
  const withKeys = (keys) => opener(folder, release, { encryption: { keys, vault, ...declared } })

  const before = await withKeys(first)()
  for (const person of ['ada', 'bob', 'eve']) {
    if (person === 'eve') await vault.backup(join(folder, 'older-vault'))
    const encrypt = { subject: person, except: ['nth'] }
    await before.append(
      times(2, person, { payload: { nth: 1, note: `note of ${person}` }, encrypt }),
    )
    if (declared)
      await before.append([
        {
          entity: person,
          fact: 'registered',
          payload: { email: `${person}@example.org`, plan: 'free' },
        },
        {
          entity: 'parcels',
          fact: 'shipped',
          payload: { customer: person, street: 'High Street' },
        },
      ])
    await before.load(counter('people'), person)
  }
  const quote = ({ payload }) => Promise.reject(new Error(`Cannot print the ${payload.note}.`))
  await consumeAll(before, 'printing', { fact: 'noted' }, quote, { attempts: 1 })
  await before.erase('bob')
  await before.close()

  writeFileSync(join(folder, 'secrets.json'), JSON.stringify({ keys: second, retired: first }))
  const readings = await written(withKeys(`${second} ${first}`), release, (store) => store.rewrap())
  await vault.close()
  return readings
}

/** Runs `work` with a new PostgreSQL server, and saves all that its database then has as `postgres.sql`. */
export async function withPostgres(folder, work) {
  const { connectionString, stop } = await startPostgres()
  try {
    const result = await work(connectionString)
    const dump = execFileSync('pg_dump', ['--inserts', '--no-owner', connectionString], {
      maxBuffer: 1 << 28,
    })
    // Only psql understands lines with a backslash, and the settings depend on the server's version.
    writeFileSync(join(folder, 'postgres.sql'), `${dump}`.replace(/^(\\|--|SET ).*\n/gm, ''))
    return result
  } finally {
    await stop()
  }
}

const sql = (folder, release) =>
  withPostgres(folder, async (connectionString) => {
    const { projectInto } = await release.load('sql')
    const [file, pool] = [
      new sqlite.Database(join(folder, 'tables.sqlite')),
      new pg.Pool({ connectionString }),
    ]
    const readings = await written(opener(folder, release), release, async (store) => {
      for (const filter of filtersFor('sql', release.has)) {
        await appendEach(store, [filter.hit(0), filter.miss, filter.hit(1)])
        for (const database of [file, pool]) {
          const projection = await projectInto(store, database, rowPerEvent(filter))
          await projection.upTo()
          await projection.close()
        }
        await store.append(filter.hit(2))
      }
    })
    file.close()
    await pool.end()
    return readings
  })

/** Two nodes compete for one entity. Then `lagging` stops, and `store` runs the workloads. */
function cluster(folder, release, journal) {
  const open = (name) => release.Store.open(join(folder, name), { ...SMALL, journal: journal() })
  const count = async (node) => {
    for (let nth = 0; nth < 3; nth++)
      await node.execute(counter('hot'), 'hot', (seen) => ({ fact: 'counted', payload: { seen } }))
  }
  return written(
    () => open('store'),
    release,
    async (store) => {
      await withStore(
        () => open('lagging'),
        (lagging) => Promise.all([store, lagging].map(count)),
      )
      await runAll(store, release)
    },
  )
}

const postgres = (folder, release) =>
  withPostgres(folder, async (connectionString) => {
    const { postgresJournal } = await release.load('postgres')
    return cluster(folder, release, () => postgresJournal({ name: 'shop', connectionString }))
  })

async function nats(folder, release) {
  const { natsJournal } = await release.load('nats')
  const { servers, connect, stop } = await startNats()
  try {
    const readings = await cluster(folder, release, () => natsJournal({ name: 'shop', servers }))
    const connection = await connect()
    const { streams } = await jetstreamManager(connection)
    const { config, state } = await streams.info('tetralog-shop')
    const messages = []
    for (let seq = 1; seq <= state.last_seq; seq++) {
      const { subject, data } = await streams.getMessage(config.name, { seq })
      messages.push({ subject, data: Buffer.from(data).toString('hex') })
    }
    await connection.close()
    // The metadata names the server's version.
    writeFileSync(
      join(folder, 'nats.json'),
      JSON.stringify({ config: { ...config, metadata: undefined }, messages }),
    )
    return readings
  } finally {
    await stop()
  }
}

/** Each fixture with the feature that it needs. */
export const STORES = [
  [plain, 'appends'],
  [large, 'appends'],
  [signed, 'protection'],
  [encrypted, 'encryption'],
  [compressed, 'buckets'],
  [cold, 'buckets'],
  [bucket, 'buckets'],
  [sql, 'sql'],
  [postgres, 'clusters'],
  [nats, 'clusters'],
]

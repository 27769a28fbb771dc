// Small stores whose history has left something that later releases must take into account. ../histories.test.ts reads them.
import { cpSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import pg from 'pg'
import { counter, projectAll, rowPerEvent } from '../application.mjs'
import { unpack } from '../archive.mjs'
import { EXPIRE, runProgram, TWO_PEOPLE } from '../runtimes.mjs'
import { bucketIn, opener, withStore, written } from './opening.mjs'
import { withPostgres } from './stores.mjs'
import { times } from './workloads.mjs'

/** Runs `work` with a function that makes the option `encryption` from a declaration. */
function withVault(folder, { Store, generateKey }, work) {
  const keys = generateKey()
  writeFileSync(join(folder, 'secrets.json'), JSON.stringify({ keys }))
  return withStore(
    () => Store.open(join(folder, 'vault')),
    (vault) => work((personal) => ({ keys, vault, ...(personal && { personal }) })),
  )
}

/** A backup is made while a client runs a consumer, so its record names an owner. */
async function owned(folder, release) {
  await withStore(opener(release.scratch, release), async (store) => {
    await store.append(times(1, 'job'))
    const server = await store.serve({ host: '127.0.0.1', port: 0 })
    const client = await release.Store.connect(server.url, { token: server.token })
    await (await client.consume('remote', {}, () => {}, { from: 'start' })).upTo()
    await store.backup(join(folder, 'store'))
    await client.close()
    await server.close()
  })
  return written(opener(folder, release), release, () => {})
}

/** Two entities have encrypted snapshots, and a rule has expired the events of one all the same. */
const expiredSecrets = (folder, release) =>
  withVault(folder, release, (encryptionFor) =>
    written(opener(folder, release, { encryption: encryptionFor() }), release, async (store) => {
      for (const entity of ['expired', 'whole']) {
        await store.append(times(5, entity, { encrypt: { subject: 'courier' } }))
        await store.load(counter('parcels'), entity)
      }
      await store.retention.set({ name: 'few', match: { entity: 'expired' }, maxCount: 1 })
    }),
  )

/** A protected store has had a rule, which `older-state` still has. */
async function removedRule(folder, release) {
  const integrity = {
    keys: release.generateKey(),
    signer: release.generateSigner('example.com/shop').signer,
  }
  writeFileSync(join(folder, 'secrets.json'), JSON.stringify({ integrity }))
  const open = opener(folder, release, { integrity })
  await withStore(open, (store) => store.retention.set({ name: 'trial', match: {}, maxCount: 1 }))
  cpSync(join(folder, 'store/state'), join(folder, 'older-state'), { recursive: true })
  return written(open, release, (store) => store.retention.delete('trial'))
}

/** A compaction has left a tag of purged events in the filters of saved states. */
const leftFilters = (folder, release) =>
  written(opener(folder, release), release, async (store) => {
    const tags = ['ada@example.org']
    await store.append(times(3, 'user', { tags }))
    await store.load(counter('tagged'), [{ tags: { all: tags } }])
    await projectAll(store, 'tagged', { tags: { any: tags } })
    await store.delete('user')
    await store.compact()
  })

const shipped = (entity) => ({
  entity,
  fact: 'shipped',
  payload: { customer: entity, city: 'Hull' },
})

/** A snapshot outlives a plaintext from before the declaration, and somebody else has been erased since. */
const savedPlaintext = (folder, release) =>
  withVault(folder, release, async (encryptionFor) => {
    await withStore(opener(folder, release), async (store) => {
      await store.append([shipped('a'), { entity: 'a', fact: 'visited' }])
      await store.snapshots.save('a', { name: 's', revision: 1, version: 1, state: 'Lane 1' })
      await store.retention.set({ name: 's', match: { entity: 'a' }, behindSnapshot: 's' })
      await store.compact()
    })
    const encryption = encryptionFor({ shipped: { subject: 'payload.customer' } })
    return written(opener(folder, release, { encryption }), release, async (store) => {
      await store.append([shipped('a'), shipped('b')])
      await store.erase('b')
    })
  })

/** A field has been clear, and then encrypted, which the release has not recorded. */
const encryptedField = (folder, release) =>
  withVault(folder, release, async (encryptionFor) => {
    const open = (except) =>
      opener(folder, release, {
        encryption: encryptionFor({ shipped: { subject: 'entity', except } }),
      })
    await withStore(open(['city']), (store) => store.append(shipped('a')))
    return written(open([]), release, (store) => store.append(shipped('b')))
  })

/** The bucket still has events that a compaction has purged from the directory. */
const deferredPurge = (folder, release) =>
  withVault(folder, release, (encryptionFor) => {
    const encryption = encryptionFor({ shipped: { subject: 'entity' } })
    const bucket = { ...bucketIn(folder), deferPurge: true }
    return written(opener(folder, release, { encryption, bucket }), release, async (store) => {
      await store.append([...'abcd'].map(shipped))
      await store.delete('c')
      await store.compact()
      await store.delete('d')
    })
  })

/** A store with a bucket has nothing left to purge, but has saved states without a portable head. */
async function purgedBucket(folder, release) {
  await withStore(opener(folder, release), async (store) => {
    await store.append([...times(2, 'item'), ...times(1, 'other')])
    await store.load(counter('items'), 'item')
    await store.delete('other')
    await store.compact()
    for (const version of [0, 1]) await store.snapshots.save('item', { version, state: version })
  })
  return written(opener(folder, release, { bucket: bucketIn(folder) }), release, (store) =>
    store.compact(),
  )
}

/** The store has run in the folder `former`, and then in another one, which has continued its bucket. */
async function handedOver(folder, release) {
  for (const path of [join(folder, 'former'), release.scratch])
    await withStore(
      () => release.Store.open(path, { bucket: bucketIn(folder) }),
      async (store) => {
        await store.append(times(1, 'item'))
        await store.meta.set('head', await store.head())
      },
    )
}

/** The programs of ../runtimes.mjs have saved states on Node.js and on Bun, which must be on the PATH. */
async function runtimes(folder, release) {
  for (const runtime of ['node', 'bun']) {
    const programs = { people: `${TWO_PEOPLE}; await add('other:1', 'x')`, expired: EXPIRE }
    for (const [name, code] of Object.entries(programs))
      await runProgram(
        { entry: release.entry, bun: 'bun' },
        runtime,
        join(folder, `${runtime}-${name}`),
        code,
      )
  }
}

/** The tables of a projection are in the schema `north`, and its checkpoint is in `public`, beside that of another. */
const sqlSchemas = (folder, release) =>
  withPostgres(folder, (connectionString) =>
    written(opener(folder, release), release, async (store) => {
      const { projectInto } = await release.load('sql')
      await store.append(times(2, 'item'))
      for (const name of ['public', 'north']) {
        const pool = new pg.Pool({ connectionString, options: `-c search_path=${name},public` })
        await pool.query(`CREATE SCHEMA IF NOT EXISTS ${name}`)
        const projection = await projectInto(
          store,
          pool,
          rowPerEvent({ name: `in-${name}`, match: {} }),
        )
        await projection.upTo()
        await projection.close()
        await pool.end()
      }
    }),
  )

/** The release has opened a store of 0.3.0 without keys, and appended a declared fact as plaintext. */
async function latePlaintext(folder, release) {
  unpack(
    readFileSync(new URL('../../fixtures/releases/0.3.0/encrypted.br', import.meta.url)),
    folder,
  )
  await withStore(opener(folder, release), (store) => store.append(shipped('ada')))
}

/** Each fixture with the one release whose behaviour it records. */
export const HISTORIES = [
  [owned, '0.4.0'],
  [handedOver, '0.4.0'],
  [expiredSecrets, '0.1.0-c4ead1f1'],
  [removedRule, '0.1.0-c4ead1f1'],
  [leftFilters, '0.1.0-c4ead1f1'],
  [sqlSchemas, '0.2.0'],
  [latePlaintext, '0.2.0'],
  [savedPlaintext, '0.3.0'],
  [encryptedField, '0.3.0'],
  [deferredPurge, '0.3.0'],
  [purgedBucket, '0.3.0'],
  [runtimes, '0.3.0'],
]

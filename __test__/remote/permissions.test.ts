// The table of the link's calls and the rights that they need. A new call needs a row here too.
import { describe, expect, test, vi } from 'vitest'
import type { Store } from '../../index.js'
import type { ErrorData } from '../../src/core/errors/error-data.js'
import { PERMISSIONS, type Permission } from '../../src/core/permissions.js'
import { streamSpec } from '../../src/core/read/spec.js'
import { WRITER_CALLS } from '../../src/open/parts.js'
import { KIND } from '../../src/remote/rpc/messages.js'
import { READING_CALLS } from '../../src/remote/rpc/reading-calls.js'
import { FOLD_CALLS } from '../../src/server/rpc-histories.js'
import { rejected } from '../helpers/refusals.js'
import { eventsOf, openStore, temporaryFolder } from '../helpers/stores.js'
import {
  bearer,
  eventually,
  PLACED,
  replaceFile,
  served,
  TOKENS,
  tokensFile,
} from '../server/servers.js'
import { connected } from './processes.js'
import { rawClient } from './raw-client.js'

vi.setConfig({ testTimeout: 90_000 })

const TABLE: Record<Permission, string> = {
  read: `head newest versionAsync lastVersion appended entitiesFor identify missed isChangedSince newestExpired mayHaveExpired
    newestLost hasExpiredBy linkStart stats stateGet stateList count explain read readGroup histories next verify end follow
    catchUp cluster savedPlace writerStats writerProblems callRoll deleteDryRun undeleteDryRun refuseLostState mayOwnPurged readTableChanges awaitConsumer getConsumer
    refuseCorrected flushConsumer revealErrors readClock getConsumers stateGetMany
    recomputeRoot signHead proveEvent treeHead consistency listIndexes ruleDryRun envelopeBound readBinding
    readEncryptedRanges readUnpurged readSetAside journalUntil copiesUntil checkErasure`,
  append: `append sync upload confirm setValues turn joinLock saveState deleteSnapshots runProjection beginProjection saveProjection touchProjection
    holdConsumer saveConsumer saveConsumers noteHandover createConsumer receiveEvents settleEvents
    noteNeed noteCheckedSchemas recordConversions notePartialEntities bindVault declarePersonal encryptDropped addEncryptedRanges purgeValues notePlaintextGone noteErasureOutcome awaitCopy`,
  admin: `inclusion forward forwardPull removeNode noteBackup noteDefaultVault delete undelete compact setRule deleteRule retryParked skipParked resetConsumer deleteConsumer
    setSchemaFacts forgetConversions releaseHold declareIndex awaitIndex deleteIndex acceptVault stopEncrypting checkDamage acknowledgeMissed pauseConsumer offerRevealing`,
}
const ROWS = PERMISSIONS.flatMap((needed) =>
  TABLE[needed].split(/\s+/).map((name) => ({ name, needed })),
)

const lacks = (has: Permission, needed: Permission): boolean =>
  PERMISSIONS.indexOf(has) < PERMISSIONS.indexOf(needed)

test('the table has every call', () => {
  const names = [...WRITER_CALLS.keys(), ...Object.keys({ ...READING_CALLS, ...FOLD_CALLS })]
  expect(ROWS.map(({ name }) => name).sort()).toEqual(names.sort())
})

const count = {
  name: 'count',
  revision: 1,
  snapshotEvery: 1,
  initial: () => 0,
  apply: (n: number) => n + 1,
}

/** What programs call, with the right that it needs. */
const METHODS: [Permission, (store: Store) => Promise<unknown>][] = [
  ['read', (store) => store.query({ fact: 'f0' }).toArray()],
  ['read', (store) => store.latest('a')],
  ['read', (store) => store.entities().toArray()],
  ['read', (store) => store.verify()],
  ['read', (store) => store.stats()],
  ['read', (store) => store.load(count, 'a')],
  ['read', (store) => store.project(count).upTo()],
  ['read', (store) => store.meta.list().toArray()],
  ['read', (store) => store.consumers.list().toArray()],
  ['read', (store) => store.deletions().toArray()],
  ['read', (store) => store.retention.list().toArray()],
  ['read', (store) => store.delete('a', { dryRun: true })],
  ['append', (store) => store.append(PLACED)],
  ['append', (store) => store.execute(count, 'a', () => ({ fact: 'decided' }))],
  ['append', (store) => store.meta.set('name', 1)],
  ['append', (store) => store.snapshots.save('a', { version: 0, state: 1 })],
  ['append', (store) => store.snapshots.delete('a')],
  [
    'append',
    async (store) => (await store.consume('work', {}, () => {}, { from: 'start' })).close(),
  ],
  ['admin', (store) => store.consumers.reset('work', { from: 'start' })],
  ['admin', (store) => store.consumers.delete('work')],
  ['admin', (store) => store.redact('b')],
  ['admin', async (store) => store.undelete((await store.delete('b')).id)],
  ['admin', (store) => store.retention.set({ name: 'rule', match: { entity: 'b' }, maxCount: 9 })],
  ['admin', (store) => store.retention.delete('rule')],
  ['admin', (store) => store.retention.release('hold')],
  ['admin', (store) => store.indexes.create({ name: 'id', on: 'id' })],
  ['read', (store) => store.indexes.list().toArray()],
  ['admin', (store) => store.indexes.delete('id')],
  ['admin', (store) => store.compact()],
]

describe.each(PERMISSIONS)('a token for %s', (has) => {
  test('gets through with the calls of its right and of those before it, and with no other', async () => {
    const { url } = await served({ tokens: tokensFile() })
    const client = await rawClient(url, TOKENS[has])
    expect(await client.handshake()).toMatchObject({ right: has })
    for (const { name, needed } of ROWS) {
      // This long-lived call has no argument to reject, so it would never be answered.
      if (name === 'offerRevealing' && !lacks(has, needed)) continue
      const answer = await client.call(name, null)
      const error = answer?.kind === KIND.error ? (answer.value as ErrorData) : undefined
      const refusal = error?.code === 'ERR_FORBIDDEN' ? error.needed : undefined
      expect(error?.message ?? '').not.toContain('call is not known')
      const due = lacks(has, needed) ? needed : undefined
      expect([name, answer !== undefined, refusal]).toEqual([name, true, due])
    }
  })

  test('gives a program the same rights', async () => {
    const own = await openStore(temporaryFolder(), { durability: 'none' })
    await own.append([...eventsOf('a', 3), ...eventsOf('b', 3)])
    const { url } = await served({ store: own, tokens: tokensFile() })
    const store = await connected(url, { token: TOKENS[has] })
    for (const [needed, method] of METHODS) {
      const outcome = await method(store).then(
        () => 'done',
        (error) => `${error.code} ${error.needed} ${error.written}`,
      )
      const due = lacks(has, needed) ? `ERR_FORBIDDEN ${needed} false` : 'done'
      expect([`${method}`, outcome]).toEqual([`${method}`, due])
    }
    if (has === 'read') expect(await own.head()).toBe(5)
  })
})

test('a client without a known token is refused at once', async () => {
  const { url } = await served({ tokens: tokensFile() })
  await rejected(() => connected(url), 'ERR_FORBIDDEN')
  await rejected(() => connected(url, { token: 'unknown-0123456789abcdef' }), 'ERR_FORBIDDEN')
})

test('a client loses its rights with its token', async () => {
  const tokens = tokensFile()
  const store = await connected((await served({ tokens })).url, { token: TOKENS.admin })
  await store.append(PLACED)
  replaceFile(tokens, `read ${TOKENS.read} name\n`)
  await eventually(() => expect(store.head()).rejects.toMatchObject({ code: 'ERR_FORBIDDEN' }))
})

test('on loopback a client without a token may append, and needs the token of the server to delete', async () => {
  const { url, token } = await served()
  const store = await connected(url)
  await store.append(PLACED)
  await rejected(() => store.delete(PLACED.entity), 'ERR_FORBIDDEN', { needed: 'admin' })
  expect(await (await connected(url, { token })).delete(PLACED.entity)).toMatchObject({ events: 1 })
})

test('a dry run deletes nothing, whatever its caller sends along', async () => {
  const { url, store } = await served({ tokens: tokensFile() })
  await store.append(PLACED)
  const client = await rawClient(url, TOKENS.read)
  await client.handshake()
  const spec = new Uint8Array(streamSpec(PLACED.entity, {}, undefined))
  const removal = { spec, members: null, append: new Uint8Array(0), id: new Uint8Array(16) }
  expect(await client.call('deleteDryRun', removal)).toMatchObject({ value: { events: 1 } })
  expect(await store.all().count()).toBe(1)
})

test('an entity that the store writes itself needs admin, over HTTP and RPC', async () => {
  const server = await served({ tokens: tokensFile() })
  const reserved = { entity: '$consumer/mails', fact: '$again' }
  const mention = { entity: '$own', fact: '$consumer/', tags: ['$consumer/'], payload: reserved }
  const post = (token: string, json: object) =>
    server.call('/events', {
      method: 'POST',
      headers: { ...bearer(token), 'content-type': 'application/json' },
      body: JSON.stringify(json),
    })
  expect((await post(TOKENS.append, [PLACED, reserved])).json).toMatchObject({
    code: 'ERR_FORBIDDEN',
    needed: 'admin',
  })
  expect((await post(TOKENS.append, mention)).status).toBe(201)
  expect((await post(TOKENS.admin, reserved)).status).toBe(201)

  const client = await connected(server.url, { token: TOKENS.append })
  const unless = { match: { entity: reserved.entity, fact: 'none' } }
  for (const events of [[reserved], [mention, reserved, mention]])
    await expect(client.append(events, { unless })).rejects.toMatchObject({
      code: 'ERR_FORBIDDEN',
      needed: 'admin',
      written: false,
    })
  await client.append([mention, mention], { unless })
  await (await connected(server.url, { token: TOKENS.admin })).append(reserved)
  expect(await server.store.stream(reserved.entity).count()).toBe(2)
})

// The events that a consumer has missed are listed until they are acknowledged, through any interface.
import { expect, onTestFinished, test, vi } from 'vitest'
import type { Store } from '../../index.js'
import { connect } from '../../src/client/index.js'
import { StateLog } from '../../src/core/state/state-log.js'
import { compactFiles } from '../../src/deletion/compaction/compact-files.js'
import { retentionRules } from '../../src/deletion/retention/retention.js'
import { twoNodes } from '../cluster/nodes.js'
import { tetralog } from '../helpers/command.js'
import { overwrite } from '../helpers/damage.js'
import { encryptingStore, secretOf } from '../helpers/encryption.js'
import { rejectedArgument } from '../helpers/refusals.js'
import { forceExpiry } from '../helpers/retention.js'
import { embeddedContextOf, memoryStore, openStore, temporaryFolder } from '../helpers/stores.js'
import { allowWarnings } from '../helpers/warnings.js'
import { bearer, served, TOKENS, tokensFile } from './servers.js'

const JOB = { entity: 'queue', fact: 'job' }
const MATCH = { fact: 'job' }

const lossesIn = async (store: Store) =>
  (await store.problems())
    .filter(({ code }) => code === 'EVENTS_MISSED')
    .map(({ name, message }) => `${name} ${/has missed (.*?)\./.exec(message)?.[1]}`)

const markOf = async (store: Store) => (await store.consumers.get('jobs'))?.lossMark as number

const acknowledge = async (store: Store) =>
  store.consumers.acknowledgeMissed('jobs', await markOf(store))

async function lose(store: Store, count: number): Promise<void> {
  await store.append(Array(count).fill(JOB))
  await forceExpiry(store, { match: MATCH, maxCount: 0 })
}

async function withLoss(store: Store, count = 2): Promise<Store> {
  await store.consumers.create('jobs', MATCH, { from: 'start' })
  await lose(store, count)
  return store
}

test.each([false, true])(
  'an acknowledgement lasts, and covers no later loss (shared: %s)',
  async (shared) => {
    const folder = temporaryFolder()
    const first = await withLoss(await openStore(folder, { shared }))
    expect(await lossesIn(first)).toEqual(['jobs 2 events'])
    const seen = await markOf(first)
    await first.consumers.acknowledgeMissed('jobs', seen)
    await first.close()
    const store = await openStore(folder, { shared })
    await store.consumers.receive('jobs')
    expect(await store.problems()).toEqual([])
    await lose(store, 1)
    await store.consumers.receive('jobs')
    for (const late of [seen, seen - 1]) await store.consumers.acknowledgeMissed('jobs', late)
    expect(await lossesIn(store)).toEqual(['jobs 3 events'])
    await acknowledge(store)
    expect(await store.consumers.get('jobs')).not.toHaveProperty('lossMark')
    expect(await lossesIn(store)).toEqual([])
  },
)

test('a loss cannot be acknowledged in advance', async () => {
  const store = await withLoss(await memoryStore())
  for (const mark of [(await markOf(store)) + 1, -1, '2', undefined])
    await rejectedArgument(
      () => store.consumers.acknowledgeMissed('jobs', mark as never),
      'lossMark',
    )
  await rejectedArgument(() => store.consumers.acknowledgeMissed('job', 2), 'name')
  expect(await lossesIn(store)).toEqual(['jobs 2 events'])
})

test.each(['reset', 'delete'])('an acknowledgement does not outlast a %s', async (how) => {
  const store = await withLoss(await memoryStore())
  await acknowledge(store)
  if (how === 'reset') await store.consumers.reset('jobs', { from: 'now' })
  else await store.consumers.delete('jobs')
  await store.consumers.create('jobs', MATCH, { from: 'now' })
  expect(await lossesIn(store)).toEqual([])
  await lose(store, 2)
  expect(await lossesIn(store)).toEqual(['jobs 2 events'])
})

/** Only purges the files, as a compaction that is killed before it returns does. */
const purge = (store: Store) => {
  const { session } = embeddedContextOf(store)
  return compactFiles(session, 'all', session.native.deletionEpoch, {})
}

/** The compaction leaves only some of the five acknowledged events to be counted. */
async function withPurgedLoss(store: Store): Promise<Store> {
  await withLoss(store, 5)
  await acknowledge(store)
  await purge(store)
  return store
}

const LISTED = [expect.stringMatching(/^jobs /)]

test('an acknowledged loss stays acknowledged after a purge', async () => {
  const store = await withPurgedLoss(await openStore(temporaryFolder()))
  expect(await store.problems()).toEqual([])
  await store.consumers.receive('jobs')
  await store.append({ entity: 'other', fact: 'noted' })
  await forceExpiry(store, { match: { fact: 'noted' }, maxCount: 0 })
  expect(await store.problems()).toEqual([])
})

test.each([
  ['a store', () => openStore(temporaryFolder())],
  ['a node', async () => (await twoNodes()).a.store],
])('after a purge, %s lists a later loss of any size', { tags: 'slow' }, async (_, open) => {
  const store = await withPurgedLoss(await open())
  await lose(store, 4)
  expect(await lossesIn(store)).toEqual(LISTED)
  await purge(store)
  expect(await lossesIn(store)).toEqual(LISTED)
  await acknowledge(store)
  expect(await lossesIn(store)).toEqual([])
})

test('an acknowledgement covers no loss that has restored the count since it was read', async () => {
  const store = await withLoss(await openStore(temporaryFolder()), 5)
  const seen = await markOf(store)
  await purge(store)
  await lose(store, 3)
  expect(await store.consumers.get('jobs')).toMatchObject({ missed: 5 })
  await store.consumers.acknowledgeMissed('jobs', seen)
  expect(await lossesIn(store)).toEqual(LISTED)
})

test('a node acknowledges no loss that another is about to cause', { tags: 'slow' }, async () => {
  const { a, b } = await twoNodes()
  // Only the first node applies rules.
  retentionRules(embeddedContextOf(b.store)).close()
  await withLoss(a.store, 5)
  const { holds } = retentionRules(embeddedContextOf(a.store))
  const spare = holds.spare.bind(holds)
  vi.spyOn(holds, 'spare').mockImplementationOnce(async (...args) => {
    await spare(...args)
    await b.store.sync()
    await acknowledge(b.store)
  })
  await lose(a.store, 1)
  await purge(a.store)
  await a.store.sync()
  expect(await lossesIn(a.store)).toEqual(LISTED)
})

/** Makes the state log refuse the notes about consumers. */
function refuseNotes() {
  const { change } = StateLog.prototype
  const spy = vi.spyOn(StateLog.prototype, 'change').mockImplementation(function (
    this: StateLog,
    ...args
  ) {
    return args[0] === 'waiting' ? Promise.reject(new Error('no space')) : change.apply(this, args)
  })
  onTestFinished(() => spy.mockRestore())
  return spy
}

test('a deadline does not wait for its note, and its loss is listed without one', async () => {
  const folder = temporaryFolder()
  const first = await withPurgedLoss(await openStore(folder))
  const refusal = refuseNotes()
  await lose(first, 1)
  expect(await first.query(MATCH).toArray()).toEqual([])
  expect(await first.problems()).toMatchObject([{ code: 'EVENTS_MISSED' }])
  await first.close()
  refusal.mockRestore()

  const store = await openStore(folder)
  await purge(store)
  expect(await store.problems()).toMatchObject([{ code: 'EVENTS_MISSED' }])
  await acknowledge(store)
  await store.consumers.create('later', MATCH, { from: 'start' })
  expect(await store.problems()).toEqual([])
})

test('a consumer saves no progress past a loss before its note is stored', async () => {
  const folder = temporaryFolder()
  const creator = await openStore(folder)
  await creator.consumers.create('jobs', MATCH, { from: 'start' })
  await creator.close()
  const first = await openStore(folder)
  await lose(first, 5)
  await acknowledge(first)
  await purge(first)
  await first.append({ ...JOB, entity: 'waiting' })
  const deliveries = await first.consumers.receive('jobs')
  await first.consumers.settle('jobs', { park: deliveries.map(({ lease }) => lease) })
  await first.close()
  const second = await openStore(folder)
  await forceExpiry(second, { match: MATCH, maxCount: 0 })
  const refusal = refuseNotes()
  await second.consumers.retry('jobs').catch(() => {})
  await second.consumers.receive('jobs').catch(() => {})
  await second.close().catch(() => {})
  expect(refusal).toHaveBeenCalled()
  refusal.mockRestore()
  const store = await openStore(folder)
  await store.consumers.retry('jobs')
  await store.consumers.receive('jobs')
  await expect.poll(() => lossesIn(store)).toEqual(LISTED)
})

test('a change of order keeps an acknowledgement, and hides no later loss', async () => {
  const store = await openStore(temporaryFolder())
  const run = (order: 'log' | 'none') =>
    store.consume('jobs', MATCH, () => {}, { from: 'start', order }).then((one) => one.close())
  await run('log')
  await lose(store, 5)
  await acknowledge(store)
  await purge(store)
  await run('none')
  expect(await lossesIn(store)).toEqual([])
  await lose(store, 1)
  expect(await lossesIn(store)).toEqual(LISTED)
})

test('the restart of a pull consumer that had read past purged events hides no loss', async () => {
  const folder = temporaryFolder()
  const first = await openStore(folder)
  await first.consumers.create('jobs', MATCH, { from: 'start' })
  await first.close()
  const second = await openStore(folder)
  await second.append([{ ...JOB, entity: 'kept' }, ...Array(5).fill(JOB)])
  await forceExpiry(second, { match: JOB, maxCount: 0 })
  await second.consumers.receive('jobs')
  await acknowledge(second)
  await second.compact()
  await second.close()
  const store = await openStore(folder)
  expect(await lossesIn(store)).toEqual([])
  await store.append(Array(4).fill(JOB))
  await forceExpiry(store, { match: JOB, maxCount: 0 })
  expect(await lossesIn(store)).toHaveLength(1)
})

test('after a purge, an event that expires while it is parked is listed', async () => {
  const store = await withPurgedLoss(await openStore(temporaryFolder()))
  await store.append({ ...JOB, entity: 'waiting' })
  const deliveries = await store.consumers.receive('jobs')
  await store.consumers.settle('jobs', { park: deliveries.map(({ lease }) => lease) })
  await forceExpiry(store, { match: MATCH, maxCount: 0 })
  await store.compact()
  await expect.poll(() => lossesIn(store)).toEqual(LISTED)
})

test('after a purge, an event that cannot be decrypted is listed', async () => {
  allowWarnings('EVENT_UNDECRYPTABLE')
  const options = { from: 'start', order: 'log' } as const
  const [{ store }, { store: other }] = [await encryptingStore(), await encryptingStore()]
  await store.consume('jobs', MATCH, () => {}, options).then((one) => one.close())
  await lose(store, 5)
  await acknowledge(store)
  await purge(store)
  await store.append(secretOf('ada', 1))
  await other.append({ ...JOB, payload: 1, encrypt: { subject: 'stranger' } })
  const foreign = await other.event(0)
  await store.append({ ...JOB, contentType: foreign?.contentType, payload: foreign?.bytes() })
  await using consumer = await store.consume('jobs', MATCH, ({ payload }) => void payload, options)
  await consumer.upTo()
  await expect.poll(() => lossesIn(store)).toEqual(LISTED)
})

test('after a purge, an event that a repair has given up is listed', { tags: 'slow' }, async () => {
  const folder = temporaryFolder()
  const first = await withPurgedLoss(await openStore(folder))
  for (const payload of ['before', 'a payload to be destroyed', 'after'])
    await first.append({ ...JOB, payload })
  await first.close()
  overwrite(folder, 'a payload to be destroyed')
  expect(await tetralog(['repair', folder, '--yes'])).toMatchObject({ code: 0 })
  const store = await openStore(folder)
  expect(await lossesIn(store)).toEqual(LISTED)
  await store.consumers.receive('jobs')
  expect(await lossesIn(store)).toEqual(LISTED)
  await acknowledge(store)
  expect(await lossesIn(store)).toEqual([])
})

test.each([false, true])('a compaction acknowledges no loss (shared: %s)', async (shared) => {
  const store = await withLoss(await openStore(temporaryFolder(), { shared }))
  const seen = await markOf(store)
  await lose(store, 3)
  await store.consumers.acknowledgeMissed('jobs', seen)
  await store.compact()
  expect(await lossesIn(store)).toEqual(LISTED)
})

test('what had expired before a consumer began at the start is no problem', async () => {
  const store = await memoryStore()
  await lose(store, 2)
  await store.append(JOB)
  const consumer = await store.consume('jobs', MATCH, () => {}, { from: 'start' })
  await consumer.upTo()
  expect(await store.problems()).toEqual([])
  await consumer.close()
  await store.consumers.reset('jobs', { from: 'start' })
  await store.consumers.create('pulled', MATCH, { from: 'start' })
  expect(await lossesIn(store)).toEqual([])
  await lose(store, 1)
  expect(await lossesIn(store)).toEqual(['jobs', 'pulled'].map((name) => `${name} 4 events`))
})

test('events that a repair has given up are listed', { tags: 'slow' }, async () => {
  const folder = temporaryFolder()
  const first = await openStore(folder)
  await first.consumers.create('jobs', MATCH, { from: 'start' })
  for (const payload of ['before', 'a payload to be destroyed', 'after'])
    await first.append({ ...JOB, payload })
  await first.close()
  overwrite(folder, 'a payload to be destroyed')
  expect(await tetralog(['repair', folder, '--yes'])).toMatchObject({ code: 0 })
  expect(await lossesIn(await openStore(folder))).toEqual(['jobs 1 event'])
})

test('any node acknowledges for all', async () => {
  const { a, b } = await twoNodes()
  await withLoss(a.store)
  await a.store.consumers.receive('jobs')
  await b.store.sync()
  expect(await lossesIn(b.store)).toEqual(['jobs 2 events'])
  await acknowledge(b.store)
  await a.store.sync()
  for (const { store } of [a, b]) expect(await lossesIn(store)).toEqual([])
})

test('HTTP acknowledges a loss', async () => {
  const store = await withLoss(await memoryStore())
  const { call } = await served({ store, tokens: tokensFile() })
  const post = (name: string, body: object) =>
    call(`/consumers/${name}/acknowledge-missed`, { body, headers: bearer(TOKENS.admin) })
  const lossMark = await markOf(store)
  for (const body of [{}, { lossMark: lossMark + 1 }])
    expect((await post('jobs', body)).status).toBe(400)
  expect((await post('other', { lossMark })).status).toBe(404)
  const { json } = await post('jobs', { lossMark })
  expect(json).toMatchObject({ missed: 2 })
  expect(json).not.toHaveProperty('lossMark')
  expect(await lossesIn(store)).toEqual([])
})

test('so does the client', async () => {
  const store = await withLoss(await memoryStore())
  const { url, token } = await store.serve({ port: 0 })
  const { consumers } = connect(url, { token })
  const { lossMark = 0 } = (await consumers.get('jobs')) ?? {}
  await rejectedArgument(() => consumers.acknowledgeMissed('jobs', lossMark + 1), 'lossMark')
  await consumers.acknowledgeMissed('jobs', lossMark)
  expect(await lossesIn(store)).toEqual([])
})

test('the command line shows and acknowledges a loss', { tags: 'slow' }, async () => {
  const folder = temporaryFolder()
  const store = await withLoss(await openStore(folder, { shared: true }))
  const run = (...args: string[]) => tetralog(['consumers', folder, ...args])
  const lossMark = await markOf(store)
  expect(JSON.parse((await run()).stdout)).toMatchObject({ missed: 2, lossMark })
  for (const mark of ['all', `${lossMark + 1}`])
    expect((await run('jobs', '--acknowledge-missed', mark)).code).not.toBe(0)
  expect(await run('jobs', '--acknowledge-missed', `${lossMark}`)).toMatchObject({ code: 0 })
  expect(await lossesIn(store)).toEqual([])
})

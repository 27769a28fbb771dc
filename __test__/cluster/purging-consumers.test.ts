// What a compaction has purged stays out of the files, whatever consumers and other nodes were about to store.
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, test, vi } from 'vitest'
import { PermanentError, type RecordedEvent, type Store } from '../../index.js'
import { ownCluster } from '../../src/cluster/cluster.js'
import type { NodeRequests } from '../../src/cluster/requests.js'
import { contextOf } from '../../src/store.js'
import { embeddedContextOf } from '../helpers/stores.js'
import { allowWarnings } from '../helpers/warnings.js'
import { filesWith, gate, twoNodes } from './nodes.js'

const ADDRESS = 'ada@example.org'
const REGISTERED = { entity: 'customer:1', fact: 'registered', payload: { address: ADDRESS } }
const QUIET = { from: 'start', attempts: 1, onParked() {} } as const

function bounce({ fact }: RecordedEvent): void {
  if (fact === 'registered') throw new PermanentError(`cannot mail ${ADDRESS}`)
}

/** Holds up the store's next write of a value that contains the text. */
function holdWrite(store: Store, text: string): { held: Promise<void>; release(): void } {
  const [held, released] = [gate(), gate()]
  const { state } = contextOf(store, 'test')
  const commit = state.commit.bind(state)
  const spy = vi.spyOn(state, 'commit').mockImplementation(async (values, tokens) => {
    if (values.some(({ name, value = [] }) => `${name} ${Buffer.from(value)}`.includes(text))) {
      spy.mockRestore()
      held.resolve()
      await released.promise
    }
    return commit(values, tokens)
  })
  return { held: held.promise, release: released.resolve }
}

test('a consumer that starts while a compaction removes its dead letter gets the next event', async () => {
  const { a } = await twoNodes()
  const { store } = a
  await store.append(REGISTERED)
  const first = await store.consume('mails', {}, bounce, QUIET)
  await first.upTo()
  await first.close()
  await store.delete('customer:1')

  const rewrite = holdWrite(store, 'customer:1')
  const compacting = store.compact()
  await rewrite.held
  const handled: string[] = []
  const starting = store.consume('mails', {}, ({ fact }) => void handled.push(fact), QUIET)
  await sleep(200)
  rewrite.release()
  const [consumer] = await Promise.all([starting, compacting])
  await consumer.upTo((await store.append({ entity: 'customer:1', fact: 'returned' })).position)
  expect(handled).toEqual(['returned'])
})

test("a node's request or reply that nobody removes is erased", { tags: 'slow' }, async () => {
  const { a, b } = await twoNodes()
  await a.store.append(REGISTERED)
  await (await a.store.consume('mails', {}, bounce, QUIET)).upTo()
  await b.store.sync()
  // A node that dies does not remove its requests.
  const { state } = contextOf(b.store, 'test')
  const set = state.set.bind(state)
  vi.spyOn(state, 'set').mockImplementation(async (kind, name, value, ...rest) => {
    if (value !== undefined || !name.startsWith('question/')) await set(kind, name, value, ...rest)
  })
  await expect(b.store.consumers.reset('mails', { from: 'start' })).rejects.toMatchObject({
    code: 'ERR_CONSUMER_RUNNING',
  })
  const unanswered = { name: 'consumer/other', question: { to: 'skip', given: 'customer:1' } }
  await set('node', 'question/dead/1', Buffer.from(JSON.stringify(unanswered)), -1)

  await a.store.sync()
  await a.store.delete('customer:1')
  await a.store.compact()
  for (const text of [ADDRESS, 'customer:1']) expect(filesWith(a.folder, text)).toEqual([])
})

test.each(['before', 'after'])(
  "a worker's error that is forwarded %s a compaction is not stored after it",
  async (when) => {
    allowWarnings('TETRALOG_HANDLER_FAILED')
    const { a, b } = await twoNodes()
    await a.store.consumers.create('mails', {}, { from: 'start', attempts: 1 })
    await a.store.append(REGISTERED)
    await b.store.sync()
    const [received] = await b.store.consumers.receive('mails', { waitMs: 5000 })
    const settlement = { park: [received?.lease as string], error: `cannot mail ${ADDRESS}` }
    const settle = () => b.store.consumers.settle('mails', settlement)

    const request = holdWrite(b.store, ADDRESS)
    const settling = when === 'before' ? settle() : undefined
    if (settling) await request.held
    await a.store.delete('customer:1')
    await a.store.compact()
    await b.store.sync()
    request.release()
    await (settling ?? settle())
    await a.store.sync()
    expect(filesWith(a.folder, ADDRESS)).toEqual([])
  },
)

test('a skip() that a compaction overtakes does not ask again with the deleted key', async () => {
  const { a, b } = await twoNodes()
  await a.store.append(REGISTERED)
  await (await a.store.consume('mails', {}, bounce, QUIET)).upTo()
  await b.store.sync()

  const request = holdWrite(b.store, 'customer:1')
  const skipping = b.store.consumers.skip('mails', 'customer:1')
  await request.held
  await a.store.delete('customer:1')
  await a.store.compact()
  await b.store.sync()
  request.release()
  await skipping
  await a.store.sync()
  expect(filesWith(a.folder, 'customer:1')).toEqual([])
})

test('an error in a reply that a compaction overtakes is not stored', async () => {
  const { a, b } = await twoNodes()
  await a.store.append(REGISTERED)
  await (await a.store.consume('mails', {}, () => {}, { from: 'start' })).upTo()
  await b.store.sync()
  const [own, other] = [a, b].map(
    ({ store }) => ownCluster(embeddedContextOf(store))?.requests,
  ) as [NodeRequests, NodeRequests]
  own.onRequest = () => Promise.reject(new Error(`cannot mail ${ADDRESS}`))
  const reply = holdWrite(a.store, ADDRESS)
  const asking = other.ask('consumer/mails', () => ({ to: 'saved' }), undefined)
  await reply.held
  await a.store.delete('customer:1')
  await a.store.compact()
  reply.release()
  expect(await asking).toBeUndefined()
  expect(filesWith(a.folder, ADDRESS)).toEqual([])
})

test("a snapshot that a node was about to save stays out after another node's compaction", async () => {
  const { a, b } = await twoNodes()
  await b.store.append(REGISTERED)
  const [held, released] = [gate(), gate()]
  const { addon, state } = embeddedContextOf(b.store)
  const stateSet = addon.stateSet.bind(addon)
  addon.stateSet = async (kinds, ...rest) => {
    if (kinds.includes('snapshot')) {
      held.resolve()
      await released.promise
    }
    return stateSet(kinds, ...rest)
  }
  const apply = (_: unknown, { payload }: RecordedEvent): unknown => payload
  await b.store.load(
    { name: 'last', snapshotEvery: 1, initial: (): unknown => null, apply },
    'customer:1',
  )
  await held.promise
  await a.store.sync()
  await a.store.delete('customer:1')
  await a.store.compact()
  released.resolve()
  await state.settled()
  await a.store.sync()
  expect(
    await embeddedContextOf(a.store).state.get('snapshot', 'entity\0customer:1\0last\0'),
  ).toBeUndefined()
})

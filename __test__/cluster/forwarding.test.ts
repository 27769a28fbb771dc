// Appends go to the node that writes at the moment, and are stored once and in order whatever becomes of it.
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, onTestFinished, test } from 'vitest'
import type { Store } from '../../index.js'
import type { Passage } from '../helpers/relay.js'
import { openStore } from '../helpers/stores.js'
import { relayTo } from '../helpers/test-relay.js'
import { allowWarnings, OUTAGE_WARNINGS } from '../helpers/warnings.js'
import { connected } from '../remote/processes.js'
import { eventually, TOKENS } from '../server/servers.js'
import { MemoryJournal } from './memory-journal.js'
import { EVENT, expectEqual, failureOf, linkedNode, type NodeOptions, nodeOf } from './nodes.js'

allowWarnings(...OUTAGE_WARNINGS)

const numbered = (count: number) =>
  Array.from({ length: count }, (_, payload) => ({ entity: 'own', fact: 'f', payload }))
const numbersOf = async (store: Store) =>
  (await store.stream('own').toArray()).map(({ payload }) => payload)
const writerOf = async (store: Store) => (await store.stats()).cluster?.writer

/** Keeps a node appending, so that it is the writer. */
function keepWriting(store: Store): void {
  const timer = setInterval(() => store.append({ entity: 'busy', fact: 'f' }).catch(() => {}), 20)
  onTestFinished(() => clearInterval(timer))
}

/** Gives two nodes, of which `b` has just forwarded to `a`. */
async function forwarding(ofA: NodeOptions = {}, ofB: NodeOptions = {}) {
  const journal = new MemoryJournal()
  const [a, b] = [await linkedNode(journal, ofA), await linkedNode(journal, ofB)]
  keepWriting(a.store)
  const id = (await a.store.stats()).cluster?.node
  let passed = 0
  await eventually(async () => {
    await a.store.append(EVENT)
    await b.store.sync()
    const [passage, before] = [a.proxy.passages.at(-1), passed]
    if (passage) passage.onBytes = () => passed++
    await b.store.append(EVENT)
    expect([passed > before, await writerOf(b.store)]).toEqual([true, id])
  })
  return { journal, a, b, passage: a.proxy.passages.at(-1) as Passage }
}

test('forwarded appends have their receipts and refusals, and are read at once', async () => {
  const { b } = await forwarding()
  const [first, second] = numbered(2).map((event) => b.store.append(event, { expect: 'none' }))
  await expect(second).rejects.toMatchObject({ code: 'ERR_WRONG_EXPECTED_VERSION', actual: 0 })
  expect(await first).toMatchObject({ version: 0, duplicate: false })
  expect(await numbersOf(b.store)).toEqual([0])
})

test.each(['up', 'down'] as const)(
  'when the way %s is frozen, they are stored once and in order',
  { tags: 'slow' },
  async (direction) => {
    const { a, b, passage } = await forwarding()
    passage.hold(direction)
    const events = numbered(20)
    const early = events.slice(0, 10).map((event) => b.store.append(event))
    await sleep(50)
    const receipts = await Promise.all([
      ...early,
      ...events.slice(10).map((event) => b.store.append(event)),
    ])
    expect(receipts).toMatchObject(
      events.map(({ payload }) => ({ version: payload, duplicate: false })),
    )
    await a.store.sync()
    expect(await numbersOf(a.store)).toEqual(events.map(({ payload }) => payload))
  },
)

/** Gives a function that hands the writer what was sent to it meanwhile, as if it had been frozen. */
function freeze(passage: Passage) {
  const held = passage.hold('up')
  return {
    sent: () =>
      eventually(() => expect(Buffer.concat(held).includes('own')).toBe(true)).then(() =>
        passage.abandon(),
      ),
    thaw: () => passage.deliver().then(() => sleep(200)),
  }
}

test('a writer that thaws does not store again what the sender has put itself', {
  tags: 'slow',
}, async () => {
  const { a, b, passage } = await forwarding()
  const { sent, thaw } = freeze(passage)
  await Promise.all([...numbered(3).map((event) => b.store.append(event)), sent()])
  await thaw()
  await a.store.sync()
  expect(await numbersOf(a.store)).toEqual([0, 1, 2])
})

test('nor once those events are purged', { tags: 'slow' }, async () => {
  const { a, b, passage } = await forwarding()
  const { sent, thaw } = freeze(passage)
  await Promise.all([b.store.append(numbered(1)), sent()])
  await b.store.delete('own')
  await a.store.sync()
  await a.store.compact()
  expect(await numbersOf(a.store)).toEqual([])
  await thaw()
  await a.store.sync()
  expect(await numbersOf(a.store)).toEqual([])
})

test('nor what the sender has refused meanwhile', { tags: 'slow' }, async () => {
  const { a, b, passage } = await forwarding()
  const { sent, thaw } = freeze(passage)
  const [error] = await Promise.all([
    failureOf(b.store.append({ entity: 'own', fact: 'f', payload: 'refused' }, { expect: 0 })),
    sent(),
  ])
  expect(error).toMatchObject({ code: 'ERR_WRONG_EXPECTED_VERSION', written: false })
  await b.store.append(numbered(1))
  await thaw()
  await a.store.sync()
  expect(await numbersOf(a.store)).toEqual([0])
})

test('a writer that has lost the journal fails none of them', { tags: 'slow' }, async () => {
  const { a, b } = await forwarding({ journalTimeoutMs: 1000 })
  a.way.isCut = true
  await Promise.all(numbered(5).map((event) => b.store.append(event)))
  a.way.isCut = false
  await eventually(() => a.store.append(EVENT))
  expect(await numbersOf(a.store)).toEqual([0, 1, 2, 3, 4])
})

test('nor does one that closes', { tags: 'slow' }, async () => {
  const { a, b } = await forwarding()
  await Promise.all([...numbered(5).map((event) => b.store.append(event)), a.store.close()])
  expect(await numbersOf(b.store)).toEqual([0, 1, 2, 3, 4])
})

test('the limit on payloads is that of the node which is called', { tags: 'slow' }, async () => {
  const event = { ...EVENT, payload: Buffer.alloc(5000) }
  await (await forwarding({ maxPayloadBytes: 1000 })).b.store.append(event)
  const { b } = await forwarding({}, { maxPayloadBytes: 1000 })
  await expect(b.store.append(event)).rejects.toMatchObject({ code: 'ERR_LIMIT_EXCEEDED' })
})

test('a token without the right admin is listed while that node runs, and this one puts its appends itself', {
  tags: 'slow',
}, async () => {
  const journal = new MemoryJournal()
  const a = await linkedNode(journal)
  const { store } = await nodeOf(journal, {
    link: { url: (await relayTo(undefined)).url, token: TOKENS.append },
  })
  keepWriting(a.store)
  allowWarnings('NODE_LINK')
  const listed = async () => (await store.problems()).filter(({ code }) => code === 'NODE_LINK')
  // A slow connection is given up before the refusal comes, and is made again later.
  for (let n = 0; n < 3 || (await listed()).length === 0; n++) {
    await a.store.append(EVENT)
    await store.sync()
    await store.append(EVENT)
  }
  expect(await listed()).toMatchObject([{ message: expect.stringContaining(a.proxy.url) }])
  await a.store.close()
  await expect.poll(listed, { timeout: 30_000 }).toEqual([])
})

test('openings that share the directory of a node write through it, and go on when the first closes', async () => {
  const journal = new MemoryJournal()
  const [a, other] = [await nodeOf(journal, { shared: true }), await nodeOf(journal)]
  const second = await nodeOf(journal, { shared: true, folder: a.folder })
  await Promise.all([...numbered(5).map((event) => second.store.append(event)), a.store.close()])
  await other.store.append(EVENT)
  await expectEqual(second.store, other.store)
  expect(await numbersOf(other.store)).toEqual([0, 1, 2, 3, 4])
})

test("an opening without the journal waits for the node's next process", {
  tags: 'slow',
}, async () => {
  const journal = new MemoryJournal()
  const { store: first, folder } = await nodeOf(journal, { shared: true })
  const guest = await openStore(folder, { shared: true })
  await first.close()
  const appends = Promise.all(numbered(5).map((event) => guest.append(event)))
  await sleep(300)
  await Promise.all([appends, nodeOf(journal, { shared: true, folder })])
  expect(await numbersOf((await nodeOf(journal)).store)).toEqual([0, 1, 2, 3, 4])
  await guest.close()
})

test('an opening with another journal is refused, but not one whose journal is away', {
  tags: 'slow',
}, async () => {
  const [journal, foreign] = [new MemoryJournal(), new MemoryJournal()]
  const { store: first, folder } = await nodeOf(journal, { shared: true })
  await nodeOf(foreign)
  for (const other of [new MemoryJournal(), foreign])
    await expect(nodeOf(other, { shared: true, folder })).rejects.toMatchObject({
      code: 'ERR_JOURNAL',
      message: expect.stringContaining('is not the one with which another process writes'),
    })
  const way = Object.assign(journal.way(), { isCut: true })
  const { store: second } = await nodeOf(journal, { shared: true, folder, way })
  way.isCut = false
  await first.close()
  expect(await second.append(EVENT)).toMatchObject({ position: 0 })
})

test.each(['closes', 'loses the journal'])(
  'a client with several addresses goes on when its node %s',
  { tags: 'slow' },
  async (how) => {
    const journal = new MemoryJournal()
    const options = { shared: true, journalTimeoutMs: 1000 }
    const [a, b] = [await linkedNode(journal, options), await linkedNode(journal, { shared: true })]
    const client = await connected([a.proxy.url, b.proxy.url] as never, { token: TOKENS.admin })
    const [first, ...others] = numbered(4).map((event) => ({ ...event, id: crypto.randomUUID() }))
    await eventually(() => client.append(first as typeof EVENT))
    if (how === 'closes') await a.store.close()
    else a.way.isCut = true
    for (const event of others) await eventually(() => client.append(event))
    expect(await numbersOf(client)).toEqual([0, 1, 2, 3])
  },
)

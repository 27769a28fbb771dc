// Compactions and other changes while the process that runs a consumer cannot be reached.
import { setTimeout as sleep } from 'node:timers/promises'
import { beforeEach, expect, onTestFinished, test } from 'vitest'
import { Store } from '../../index.js'
import { MemoryJournal } from '../cluster/memory-journal.js'
import { filesWith, gate, nodeOf } from '../cluster/nodes.js'
import { Relay } from '../helpers/relay.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { shrinkTimeouts } from '../helpers/timeouts.js'
import { eventually, TOKENS, tokensFile } from '../server/servers.js'

beforeEach(() => shrinkTimeouts({ ownerReply: 1500 }))

async function serve(store: Store, relay: Relay): Promise<Store> {
  const { url } = await store.serve({ host: '127.0.0.1', port: 0, tokens: tokensFile() })
  relay.target = Number(new URL(url).port)
  return store
}

function welcomeUsers(store: Store, onWelcome = (_entity: string): unknown => undefined) {
  const welcome = ({ entity }: { entity: string }): unknown => {
    if (entity === 'user:ada') throw new Error(`cannot welcome ${entity}`)
    return onWelcome(entity)
  }
  return store.consume('welcome', {}, welcome, { from: 'start', attempts: 1, onParked() {} })
}

async function parkAda(store: Store): Promise<void> {
  await store.append(['user:bob', 'user:ada'].map((entity) => ({ entity, fact: 'registered' })))
  await eventually(async () =>
    expect(await store.consumers.parked('welcome').toArray()).toHaveLength(1),
  )
}

test.each(['reconnects', 'finds a restarted server', 'was frozen', 'is closing'])(
  'a consumer that %s does not save a dead letter that was purged meanwhile',
  async (how) => {
    const [folder, relay] = [temporaryFolder(), await Relay.to(undefined)]
    onTestFinished(() => relay.close())
    const start = async () => serve(await openStore(folder), relay)
    let store = await start()
    await using client = await Store.connect(relay.url, { token: TOKENS.admin })
    const consumer = await welcomeUsers(client)
    await parkAda(store)

    const { target } = relay
    if (how === 'was frozen') relay.partition()
    else {
      relay.target = undefined
      for (const passage of relay.passages) passage.cut()
      await eventually(async () =>
        expect((await store.consumers.get('welcome'))?.running).toBe(false),
      )
    }
    await store.delete('user:ada')
    await store.compact()
    // Its last save now waits for the connection.
    const closing = how === 'is closing' ? consumer.close() : undefined
    if (how === 'was frozen') relay.heal()
    else if (how !== 'finds a restarted server') relay.target = target
    else store = await store.close().then(start)

    await store.append({ entity: 'user:eve', fact: 'registered' })
    const expectStatus = async (status: object) =>
      expect(await store.consumers.get('welcome')).toMatchObject(status)
    if (closing === undefined) await eventually(() => expectStatus({ running: true, lag: 0 }))
    await consumer.close()
    await expectStatus({ parked: 0 })
    expect(filesWith(folder, 'user:ada')).toEqual([])
  },
  60_000,
)

test.each([
  ['the same node', 0, false],
  ['another node', 1, false],
  ['another node that has a standby', 1, true],
])(
  'a frozen client of a node does not save a dead letter that was purged from %s',
  { tags: 'slow', timeout: 90_000 },
  async (_, compacting, hasStandby) => {
    const [journal, relay] = [new MemoryJournal(), await Relay.to(undefined)]
    onTestFinished(() => relay.close())
    const nodes = [await nodeOf(journal), await nodeOf(journal)] as const
    await serve(nodes[0].store, relay)
    const { store } = nodes[compacting as 0 | 1]
    // Like a frozen process, this client does not replace its silent connection.
    await using client = await Store.connect(relay.url, { token: TOKENS.admin, timeoutMs: 600_000 })
    const frozen = gate()
    let isFirst = true
    const consumer = await welcomeUsers(client, (entity) => {
      if (entity !== 'user:cy' || !isFirst) return
      isFirst = false
      relay.partition()
      frozen.resolve()
    })
    await parkAda(nodes[0].store)
    const standby = hasStandby ? await welcomeUsers(store) : undefined

    // The save that follows this event names the dead letter, and arrives after the compaction.
    await store.append({ entity: 'user:cy', fact: 'registered' })
    await frozen.promise
    await store.delete('user:ada')
    await store.compact()
    relay.heal()

    const { position } = await store.append({ entity: 'user:eve', fact: 'registered' })
    await standby?.close()
    await eventually(async () =>
      expect(await store.consumers.get('welcome')).toMatchObject({ running: true, position }),
    )
    await consumer.close()
    await store.sync()
    expect(await store.consumers.get('welcome')).toMatchObject({ parked: 0 })
    await eventually(() =>
      expect(nodes.flatMap(({ folder }) => filesWith(folder, 'user:ada'))).toEqual([]),
    )
  },
)

test.each(['retry', 'skip'] as const)(
  'a consumer that finds a restarted server follows a %s() that was called meanwhile',
  { tags: 'slow', timeout: 60_000 },
  async (how) => {
    const [folder, relay] = [temporaryFolder(), await Relay.to(undefined)]
    onTestFinished(() => relay.close())
    let store = await serve(await openStore(folder), relay)
    await using client = await Store.connect(relay.url, { token: TOKENS.admin })
    let attempts = 0
    const welcome = ({ entity }: { entity: string }): void => {
      if (entity === 'user:ada' && ++attempts === 1) throw new Error('cannot welcome')
    }
    const consumer = await client.consume('welcome', {}, welcome, {
      from: 'start',
      attempts: 1,
      onParked() {},
    })
    await parkAda(store)

    relay.target = undefined
    relay.reset()
    await eventually(async () =>
      expect((await store.consumers.get('welcome'))?.running).toBe(false),
    )
    await store.consumers[how]('welcome', 'user:ada')
    await store.close()
    store = await serve(await openStore(folder), relay)

    await store.append({ entity: 'user:ada', fact: 'moved' })
    await eventually(() => expect(attempts).toBe(how === 'retry' ? 3 : 2))
    await consumer.close()
    expect(await store.consumers.get('welcome')).toMatchObject({ parked: 0, unfinished: 0 })
  },
)

const CHANGES = {
  'a compaction': (store: Store) => store.delete('user:ada').then(() => store.compact()),
  'a skip': (store: Store) => store.consumers.skip('welcome', 'user:ada'),
  'a reset': (store: Store) => store.consumers.reset('welcome', { from: 1 }),
}

test.each(Object.entries(CHANGES))(
  'after %s and a restart of the server, a standby still waits for the disconnected owner',
  async (_, change) => {
    const [folder, relay] = [temporaryFolder(), await Relay.to(undefined)]
    onTestFinished(() => relay.close())
    let store = await serve(await openStore(folder), relay)
    await using client = await Store.connect(relay.url, { token: TOKENS.admin })
    const handled: string[] = []
    const consumer = await welcomeUsers(client, (entity) => handled.push(entity))
    await parkAda(store)

    relay.target = undefined
    relay.reset()
    await eventually(async () =>
      expect((await store.consumers.get('welcome'))?.running).toBe(false),
    )
    await change(store)
    await store.close()
    store = await openStore(folder)
    const standby = await welcomeUsers(store)
    expect(standby.active).toBe(false)
    await standby.close()

    await serve(store, relay)
    await store.append({ entity: 'user:eve', fact: 'registered' })
    await eventually(() => expect(handled).toContain('user:eve'))
    await consumer.close()
  },
  60_000,
)

test('an overruled owner that reconnects in time keeps the consumer while its handlers finish', {
  tags: 'slow',
  timeout: 60_000,
}, async () => {
  const relay = await Relay.to(undefined)
  onTestFinished(() => relay.close())
  const store = await serve(await openStore(temporaryFolder()), relay)
  await using client = await Store.connect(relay.url, { token: TOKENS.admin })
  const [begun, mayEnd] = [gate(), gate()]
  const consumer = await welcomeUsers(client, (entity) => {
    if (entity !== 'user:cy') return
    begun.resolve()
    return mayEnd.promise
  })
  await parkAda(store)
  const standby = await welcomeUsers(store)
  await store.append({ entity: 'user:cy', fact: 'registered' })
  await begun.promise

  const { target } = relay
  relay.target = undefined
  relay.reset()
  await eventually(async () => expect((await store.consumers.get('welcome'))?.running).toBe(false))
  await store.consumers.skip('welcome', 'user:ada')
  relay.target = target
  // This is longer than the grace period, and shorter than the owner waits for its handlers.
  await sleep(3500)
  expect(standby.active).toBe(false)
  mayEnd.resolve()
  await eventually(() => expect(consumer.active).toBe(true))
})

test('a reset does not reserve a consumer for an owner whose grace period has passed', {
  tags: 'slow',
  timeout: 60_000,
}, async () => {
  const [folder, relay] = [temporaryFolder(), await Relay.to(undefined)]
  onTestFinished(() => relay.close())
  const store = await serve(await openStore(folder), relay)
  const client = await Store.connect(relay.url, { token: TOKENS.admin })
  await welcomeUsers(client)
  relay.target = undefined
  relay.reset()
  await eventually(async () => expect((await store.consumers.get('welcome'))?.running).toBe(false))
  await Promise.all([sleep(3100), client.close().catch(() => {})])
  await store.consumers.reset('welcome', { from: 'start' })
  await store.close()
  expect((await welcomeUsers(await openStore(folder))).active).toBe(true)
})

test("the grace period of an earlier writer's owner begins when the store opens", {
  tags: 'slow',
}, async () => {
  const [folder, relay] = [temporaryFolder(), await Relay.to(undefined)]
  onTestFinished(() => relay.close())
  const store = await serve(await openStore(folder), relay)
  const client = await Store.connect(relay.url, { token: TOKENS.admin })
  await welcomeUsers(client)
  relay.target = undefined
  relay.reset()
  await store.close()
  const reopened = await openStore(folder)
  await Promise.all([sleep(3100), client.close().catch(() => {})])
  expect((await welcomeUsers(reopened)).active).toBe(true)
})

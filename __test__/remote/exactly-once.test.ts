// Calls whose answers get lost, and originals that arrive after their retries. calls-model.test.ts mixes all of it at random.
import { setTimeout as sleep } from 'node:timers/promises'
import { describe, expect, test, vi } from 'vitest'
import type { Store } from '../../index.js'
import { deduplication, RECORD_MS } from '../../src/remote/deduplication.js'
import { KIND } from '../../src/remote/rpc/messages.js'
import { MemoryJournal } from '../cluster/memory-journal.js'
import { failureOf, gate, servedNode } from '../cluster/nodes.js'
import type { Passage, Relay } from '../helpers/relay.js'
import { embeddedContextOf, openStore, temporaryFolder } from '../helpers/stores.js'
import { relayTo } from '../helpers/test-relay.js'
import { allowWarnings, OUTAGE_WARNINGS } from '../helpers/warnings.js'
import { eventually, served, TOKENS, tokensFile } from '../server/servers.js'
import { connected } from './processes.js'
import { rawClient } from './raw-client.js'

allowWarnings(...OUTAGE_WARNINGS)

vi.setConfig({ testTimeout: 90_000 })

const token = TOKENS.admin
const added = (payload: unknown) => ({ entity: 'cart', fact: 'added', payload })
const current = ({ passages }: Relay) => passages.at(-1) as Passage

/** Holds back a direction from the next call of a name on. Resolves when that call has reached the relay. */
function holdAt(passage: Passage, name: string, direction: 'up' | 'down'): Promise<void> {
  return new Promise((resolve) => {
    passage.onBytes = (_, bytes) => {
      if (!bytes.includes(`[["${name}"`)) return
      passage.hold(direction)
      resolve()
    }
  })
}

async function clientOfServer() {
  const own = await openStore(temporaryFolder(), { durability: 'none' })
  const server = await served({ store: own, tokens: tokensFile() })
  const relay = await relayTo(server.port)
  return { own, server, relay, client: await connected(relay.url, { token }) }
}

/** Makes a call whose first answer gets lost. `meanwhile` runs before the client learns of that. */
async function withLostAnswer<T>(
  relay: Relay,
  name: string,
  call: () => Promise<T>,
  meanwhile: () => Promise<unknown>,
): Promise<T> {
  const passage = current(relay)
  const sent = holdAt(passage, name, 'down')
  const result = call()
  await sent
  await meanwhile()
  passage.cut()
  return result
}

describe('after a lost answer', () => {
  test('a value does not replace one that was set since, even the one from before', async () => {
    const { own, relay, client } = await clientOfServer()
    await own.meta.set('limit', 10)
    await withLostAnswer(
      relay,
      'setValues',
      () => client.meta.set('limit', 20),
      async () => {
        await eventually(async () => expect(await own.meta.get('limit')).toBe(20))
        await own.meta.set('limit', 10)
      },
    )
    expect(await own.meta.get('limit')).toBe(10)
  })

  test('a call has its first result, and leaves alone what was made since', async () => {
    const { own, relay, client } = await clientOfServer()
    const rule = { name: 'short', match: { fact: 'old' }, maxCount: 1 }
    await own.retention.set(rule)
    const wasThere = await withLostAnswer(
      relay,
      'deleteRule',
      () => client.retention.delete('short'),
      async () => {
        await eventually(async () => expect(await own.retention.list().count()).toBe(0))
        await own.retention.set(rule)
      },
    )
    expect([wasThere, await own.retention.list().count()]).toEqual([true, 1])
  })

  test.each(['skip', 'retry'] as const)('%s() affects one parked event', async (method) => {
    const { own, relay, client } = await clientOfServer()
    await own.append([1, 2, 3].map(added))
    const handled: unknown[] = []
    const fail = ({ payload }: { payload: unknown }) => {
      handled.push(payload)
      throw new Error('refused')
    }
    await (await own.consume('work', {}, fail, { from: 'start', attempts: 1, onRetry() {} })).upTo()
    const parked = async () => (await own.consumers.parked('work').toArray())[0]?.position
    const call = () => client.consumers[method]('work', 'cart') as Promise<unknown>
    const result = await withLostAnswer(relay, `${method}Parked`, call, () =>
      eventually(async () =>
        expect([handled.length, await parked()]).toEqual([2, expect.any(Number)]),
      ),
    )
    expect([result, handled, await parked()]).toEqual(
      method === 'skip' ? [undefined, [1, 2], 1] : [1, [1, 1], 0],
    )
  })

  test('a command whose events are stored never says that they are not', async () => {
    const { own, relay, client } = await clientOfServer()
    const count = { initial: () => 0, apply: (n: number) => n + 1 }
    const other = await served({ tokens: tokensFile() })
    const execute = () => client.execute(count, 'cart', () => added(1), { id: crypto.randomUUID() })
    const failure = failureOf(
      withLostAnswer(relay, 'append', execute, () =>
        eventually(async () => expect(await own.head()).toBe(0)),
      ),
    )
    // The retry is answered, and the reads after it reach another store.
    relay.onPassage = (passage) =>
      void holdAt(passage, 'appended', 'up').then(() => {
        relay.target = other.port
        passage.cut()
      })
    expect(await failure).toMatchObject({ code: 'ERR_FORMAT', written: true })
  })

  test('a refusal of the retry does not say that nothing was written', async () => {
    const { own, relay } = await clientOfServer()
    let given: string = token
    const client = await connected(relay.url, { token: () => given })
    const set = withLostAnswer(
      relay,
      'setValues',
      () => client.meta.set('a', 1),
      async () => {
        await eventually(async () => expect(await own.meta.get('a')).toBe(1))
        given = TOKENS.read
      },
    )
    expect(await failureOf(set)).toMatchObject({ code: 'ERR_FORBIDDEN', written: 'unknown' })
  })
})

async function clientOfNodes() {
  const journal = new MemoryJournal()
  const [a, b] = [await servedNode(journal), await servedNode(journal)]
  const relay = await relayTo(a.proxy.target)
  return { a, b, relay, client: await connected([relay.url, b.proxy.url] as never, { token }) }
}

interface Case {
  readonly name: string
  first(client: Store): Promise<unknown>
  /** Done at the other node, after the retry has resolved there. */
  later(store: Store, first: never): Promise<unknown>
  read(store: Store): Promise<unknown>
  readonly due: unknown
}

const CASES: Case[] = [
  {
    name: 'setValues',
    first: (client) => client.meta.set('n', 1),
    later: (store) => store.meta.set('n', 2),
    read: (store) => store.meta.get('n'),
    due: 2,
  },
  {
    name: 'setRule',
    first: (client) => client.retention.set({ name: 'r', match: { fact: 'other' }, maxCount: 1 }),
    later: (store) => store.retention.delete('r'),
    read: (store) => store.retention.list().count(),
    due: 0,
  },
  {
    name: 'delete',
    first: (client) => client.delete('cart'),
    later: (store, { id }: { id: string }) =>
      Promise.all([store.undelete(id), store.append(added(2))]),
    read: (store) => store.stream('cart').count(),
    due: 2,
  },
]

describe.each(CASES)(
  'the original of $name changes nothing',
  ({ name, first, later, read, due }) => {
    test('if it reaches its node after the retry has resolved at another', async () => {
      const { a, b, relay, client } = await clientOfNodes()
      await client.append(added(1))
      const passage = current(relay)
      void holdAt(passage, name, 'up').then(() => passage.abandon())
      await later(b.store, (await first(client)) as never)
      const answered = new Promise((resolve) => {
        passage.onBytes = (_, bytes) =>
          /ERR_CALL_EXPIRED|\[null,/.test(`${bytes}`) && resolve(undefined)
      })
      passage.deliverLate()
      await answered
      await Promise.all([a.store.sync(), b.store.sync()])
      expect([await read(a.store), await read(b.store)]).toEqual([due, due])
    })

    test('if its node has decided on it, and stalls until then', { tags: 'slow' }, async () => {
      const { a, b, relay, client } = await clientOfNodes()
      await client.append(added(1))
      const [stalled, resumed] = [gate(), gate()]
      const { put } = a.way
      let isArmed = false
      current(relay).onBytes = (_, bytes) => {
        isArmed ||= bytes.includes(`[["${name}"`)
      }
      a.way.put = async (...args) => {
        if (isArmed) stalled.resolve()
        if (isArmed) await resumed.promise
        return put(...args)
      }
      void stalled.promise.then(() => current(relay).abandon())
      await later(b.store, (await first(client)) as never)
      resumed.resolve()
      await a.store.sync()
      // A second decision would follow the first at once.
      await sleep(200)
      await Promise.all([a.store.sync(), b.store.sync()])
      expect([await read(a.store), await read(b.store)]).toEqual([due, due])
    })
  },
)

test('a value is stored after a failover from a node that had a stale one', async () => {
  const { a, b, relay, client } = await clientOfNodes()
  await client.meta.set('limit', 10)
  a.way.isCut = true
  await b.store.meta.set('limit', 20)
  await withLostAnswer(
    relay,
    'setValues',
    () => client.meta.set('limit', 30),
    async () => {},
  )
  expect(await b.store.meta.get('limit')).toBe(30)
  a.way.isCut = false
})

test('a node takes a large value together with its record', { tags: 'slow' }, async () => {
  const { client, b } = await clientOfNodes()
  await client.meta.set('large', 'b'.repeat(17 << 20))
  await b.store.sync()
  expect((await b.store.meta.get<string>('large'))?.at(-1)).toBe('b')
})

test('a value within the limit replaces one of the same size', { tags: 'slow' }, async () => {
  const { own, server } = await clientOfServer()
  await own.meta.set('large', 'a'.repeat(37 << 20))
  await (await connected(server.url, { token })).meta.set('large', 'b'.repeat(37 << 20))
  expect((await own.meta.get<string>('large'))?.at(-1)).toBe('b')
})

test('of the snapshots that two clients save at once, the newer one counts', async () => {
  const { own, server, client } = await clientOfServer()
  const other = await connected(server.url, { token })
  for (let round = 0; round < 10; round++) {
    const entity = `cart:${round}`
    await own.append([0, 1].map(() => ({ entity, fact: 'added' })))
    await Promise.all(
      [client, other].map((one, nth) =>
        one.snapshots.save(entity, { version: 1 - nth, state: nth }),
      ),
    )
    expect(await own.snapshots.load(entity)).toMatchObject({ version: 1 })
  }
})

describe('when the record of a client is pruned', () => {
  test('its old call is refused, and never run', async () => {
    const { own, server } = await clientOfServer()
    const raw = await rawClient(server.url, token)
    await raw.handshake()
    const values = [{ kind: 'meta', name: 'n', value: Buffer.from('1'), dependsOn: -1 }]
    const header = { client: 'c', sequence: 0, attempt: 0, time: Date.now() }
    expect(await raw.call('setValues', values, header)).toMatchObject({ kind: KIND.result })
    await own.meta.set('n', 2)
    const { state } = embeddedContextOf(own)
    await deduplication(embeddedContextOf(own)).prune(Date.now() + RECORD_MS)
    expect(await state.get('node', 'client/c')).toBeUndefined()
    const answer = await raw.call('setValues', values, header)
    expect([answer?.value, await own.meta.get('n')]).toMatchObject([
      { code: 'ERR_CALL_EXPIRED' },
      2,
    ])
  })

  test('new calls go on, also if that client had a clock far ahead', async () => {
    const { own, server, client } = await clientOfServer()
    const raw = await rawClient(server.url, token)
    await raw.handshake()
    await raw.call('setValues', [], { client: 'c', sequence: 0, attempt: 0, time: 2 * Date.now() })
    await deduplication(embeddedContextOf(own)).prune(Date.now() + RECORD_MS)
    await client.meta.set('n', 1)
    expect(await own.meta.get('n')).toBe(1)
  })
})

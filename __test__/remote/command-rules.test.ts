// The rules for batches, copies, memory and signals, which must hold whatever the cache does.
import { setTimeout as sleep } from 'node:timers/promises'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { beforeEach, describe, expect, test, vi } from 'vitest'
import type { Fold, Store } from '../../index.js'
import { RECENT_EVENTS } from '../../src/folds/snapshots/finding.js'
import { contextOf } from '../../src/store.js'
import { MemoryJournal } from '../cluster/memory-journal.js'
import { hold, nodeOf } from '../cluster/nodes.js'
import { memoryStore } from '../helpers/stores.js'
import { relayTo } from '../helpers/test-relay.js'
import { lengthenTurns } from '../helpers/timeouts.js'
import { allowWarnings, OUTAGE_WARNINGS } from '../helpers/warnings.js'
import { eventually, served } from '../server/servers.js'
import { MODES } from './modes.js'
import { connected } from './processes.js'

vi.setConfig({ testTimeout: 120_000 })

type Count = { n: number }
const count: Fold<Count> = {
  name: 'count',
  initial: () => ({ n: 0 }),
  apply: (state) => void state.n++,
}
const counted = ({ n }: Count) => ({ fact: 'counted', payload: n })
const upTo = (length: number) => Array.from({ length }, (_, nth) => nth)
const together = <T>(length: number, call: (nth: number) => Promise<T>) =>
  Promise.all(upTo(length).map(call))

describe.each(Object.entries(MODES))('%s', (_, create) => {
  let store: Store
  beforeEach(async () => {
    store = await (await create())()
  })

  test('a decide that returns a promise reads what its state has', async () => {
    lengthenTurns()
    const reading = (state: Count) =>
      store
        .stream('a')
        .count()
        .then((seen) => ({ ...counted(state), metadata: seen }))
    const decides = [counted, counted, reading, counted, async (state: Count) => reading(state)]
    const results = await together(40, (nth) =>
      store.execute(count, 'a', decides[nth % 5] as typeof counted),
    )
    expect(results.map(({ version }) => version)).toEqual(upTo(40))
    for (const { version, payload, metadata } of await store.stream('a').toArray())
      expect([payload, metadata ?? version]).toEqual([version, version])
  })

  test('the caller of a decision without events gets a state that decide has not changed', async () => {
    lengthenTurns()
    const spoil = (state: Count) => void Object.assign(state, { n: -1 })
    const decides = [counted, spoil, counted, async (state: Count) => spoil(state), spoil]
    const results = await together(5, (nth) =>
      store.execute(count, 'a', decides[nth] as typeof counted),
    )
    expect(results.map(({ state }) => state.n)).toEqual([1, 1, 2, 2, 2])
  })

  test('apply gets each event once', async () => {
    lengthenTurns()
    const versions: number[] = []
    const fold: Fold<Count> = {
      ...count,
      apply(state, { version }) {
        versions.push(version)
        state.n++
        // A pause ends the turn early.
        if (version === RECENT_EVENTS + 16)
          Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 5)
      },
    }
    // The next turn may fold a shorter history again, which is quicker than checking the kept state.
    await store.append(upTo(RECENT_EVENTS).map((n) => ({ entity: 'a', ...counted({ n }) })))
    await together(20, () => store.execute(fold, 'a', counted))
    expect(versions).toEqual(upTo(RECENT_EVENTS + 20))
  })

  test('a signal withdraws an append that has not left, and the later commands decide again', async () => {
    const controller = new AbortController()
    const aborting = (state: Count) => {
      // This runs after the append is queued, and before it is handed over at the end of the tick.
      queueMicrotask(() => controller.abort('too late'))
      return counted(state)
    }
    const results = await Promise.allSettled([
      store.execute(count, 'a', counted),
      store.execute(count, 'a', aborting, { signal: controller.signal }),
      store.execute(count, 'a', counted),
    ])
    expect(results).toMatchObject([
      { value: { version: 0 } },
      { reason: 'too late' },
      { value: { version: 1, state: { n: 2 } } },
    ])
    expect((await store.stream('a').toArray()).map(({ payload }) => payload)).toEqual([0, 1])
  })

  test('apply recognises a constant that is not frozen, also in a batch', async () => {
    const OPEN = { label: 'open' }
    const show: Fold<{ sale?: object; seats: number }> = {
      name: 'show',
      initial: () => ({ seats: 3 }),
      apply(state, { fact }) {
        if (fact === 'opened') state.sale = OPEN
        else if (state.sale === OPEN) state.seats--
      },
    }
    await store.append({ entity: 'a', fact: 'opened' })
    await together(10, () =>
      store.execute(show, 'a', ({ seats }) => (seats > 0 ? { fact: 'sold' } : [])),
    )
    expect(await store.version('a')).toBe(3)
  })

  test('frozen constants keep their identity, also cyclic ones', async () => {
    const [ON, OFF] = [{}, {}]
    Object.freeze(Object.assign(ON, { next: OFF }))
    Object.freeze(Object.assign(OFF, { next: ON }))
    const lamp: Fold<{ is: object }> = {
      name: 'lamp',
      initial: () => ({ is: OFF }),
      apply: ({ is }) => ({ is: is === ON ? OFF : ON }),
    }
    const toggle = ({ is }: { is: object }, version: number) => {
      expect(is).toBe(version % 2 ? OFF : ON)
      return { fact: 'toggled' }
    }
    await together(70, () => store.execute(lamp, 'a', toggle))
    await store.append({ entity: 'a', fact: 'toggled' })
    expect((await store.execute(lamp, 'a', toggle)).state.is).toBe(OFF)
  })
})

test('decide gets a copy although the cache admits no more states', async () => {
  const store = await memoryStore()
  const results = await together(3000, (nth) =>
    store.execute(count, `${nth}`, (state) => counted({ n: state.n++ })),
  )
  expect(new Set(results.map(({ state }) => state.n))).toEqual(new Set([1]))
})

test('a sparse array keeps its named members', async () => {
  const store = await memoryStore()
  const seats: Fold<Record<string, boolean>> = {
    name: 'seats',
    initial: () => [] as never,
    apply: (all, { payload }) => void Object.assign(all, { [payload as string]: true }),
  }
  for (const payload of ['12', '12A'])
    await store.execute(seats, 'a', () => ({ fact: 'f', payload }))
  await store.execute(seats, 'a', (all) => void expect(Object.keys(all)).toEqual(['12', '12A']))
})

test.each([
  ['a frozen array', Object.freeze],
  ['an array', (all: string[]) => all],
  ['a set', (all: string[]) => new Set(all)],
])('slices in %s do not keep whole payloads', async (_, collect) => {
  setFlagsFromString('--expose-gc')
  const heapMiB = () => {
    runInNewContext('gc(), gc()')
    return process.memoryUsage().heapUsed / 2 ** 20
  }
  const store = await memoryStore()
  const fold: Fold<Iterable<string>> = {
    name: `previews in ${_}`,
    initial: () => [],
    apply: (all, { payload }) =>
      collect([...all, (payload as string).slice(0, 80)]) as Iterable<string>,
  }
  const before = heapMiB()
  for (const nth of upTo(1000)) {
    const event = { fact: 'received', payload: `${nth} ${'word '.repeat(10_000)}` }
    await together(2, () => store.execute(fold, `${nth}`, () => event))
  }
  expect(heapMiB() - before).toBeLessThan(25)
})

test('a small state stays in the cache, however large its events are', async () => {
  const store = await memoryStore()
  let applied = 0
  const OPEN = { label: 'The document is open' }
  const fold: Fold<{ status: object; titles: Set<string>; last: string[] }> = {
    name: 'titles',
    initial: () => ({ status: OPEN, titles: new Set(), last: [] }),
    apply(state, { payload }) {
      applied += Number(state.status === OPEN)
      state.titles.add((payload as string).slice(0, 500))
      state.last = [(payload as string).slice(0, 20)]
    },
  }
  const payloadOf = (nth: number) => `${nth} \u{1F600} ${'word '.repeat(12_000)}`
  const write = (nth: number) =>
    store.execute(fold, 'a', () => ({ fact: 'written', payload: payloadOf(nth) }))
  for (const nth of upTo(99)) await write(nth)
  const { titles, last } = (await write(99)).state
  expect([...titles]).toEqual(upTo(100).map((nth) => payloadOf(nth).slice(0, 500)))
  expect([last, applied]).toEqual([[payloadOf(99).slice(0, 20)], 100])
})

test("a handler's commands on one entity share a turn, unless their decide is async", async () => {
  lengthenTurns()
  const store = await memoryStore()
  const { points } = contextOf(store, 'test').session
  const calls = { sync: 0, async: 0, unstored: 0 }
  await store.append({ entity: 'order', fact: 'placed' })
  const consumer = await store.consume(
    'c',
    { fact: 'placed' },
    async (_, { execute }) => {
      const sync = (state: Count) => {
        calls.sync++
        calls.unstored += Number(points.version('a') + 1 < state.n)
        return counted(state)
      }
      const slow = async (state: Count) => {
        calls.async++
        return counted(state)
      }
      await together(12, (nth) =>
        execute(count, 'a', (nth % 4 === 3 ? slow : sync) as typeof sync, { id: `${nth}` }),
      )
    },
    { from: 'start' },
  )
  await consumer.upTo()
  expect(calls).toMatchObject({ sync: 9, async: 3 })
  expect(calls.unstored).toBeGreaterThan(0)
  expect((await store.stream('a').toArray()).map(({ payload }) => payload)).toEqual(upTo(12))
})

test("a node's command is aborted although the journal is silent", { tags: 'slow' }, async () => {
  const { store, way } = await nodeOf(new MemoryJournal())
  await store.execute(count, 'a', counted)
  const release = hold(way)
  const command = store.execute(count, 'a', counted, { signal: AbortSignal.timeout(100) })
  await expect(command).rejects.toMatchObject({ code: 'ERR_ABORTED', written: 'unknown' })
  release()
  await eventually(async () => expect(await store.version('a')).toBe(1))
  expect(await store.execute(count, 'a', counted)).toMatchObject({ state: { n: 3 }, version: 2 })
})

test('a state that decide has changed is never saved', async () => {
  const store = await memoryStore()
  const fold: Fold<Count> = { ...count, snapshotEvery: 1 }
  const spoil = (state: Count) => ({ entity: 'a', ...counted(Object.assign(state, { n: -9 })) })
  for (const _ of upTo(3)) await store.execute(fold, [{ entity: 'a' }], spoil)
  expect((await store.load(fold, [{ entity: 'a' }])).state).toEqual({ n: 3 })
})

describe('a connected command', () => {
  allowWarnings(...OUTAGE_WARNINGS)

  async function setUp() {
    const { port, token } = await served()
    const relay = await relayTo(port)
    const client = await connected(relay.url, { token })
    await client.execute(count, 'a', counted)
    return { port, relay, client }
  }

  test('keeps its place if a busy server omits the stored events', async () => {
    lengthenTurns()
    const { client } = await setUp()
    // Without an entry, the client does not ask for the events.
    const { readBacks } = contextOf(client, 'test').queue
    vi.spyOn(readBacks, 'set').mockReturnValue(readBacks)
    const results = await together(9, (nth) =>
      client.execute(count, 'a', (state) => (nth % 2 ? [] : [counted(state)])),
    )
    expect(results.map(({ state }) => state.n)).toEqual([2, 2, 3, 3, 4, 4, 5, 5, 6])
  })

  test('honours its signal while the connection is down, and the rest of its batch is stored', async () => {
    const { port, relay, client } = await setUp()
    relay.target = undefined
    relay.reset()
    await eventually(() => expect(client.connection?.state).not.toBe('connected'))
    const signal = AbortSignal.timeout(200)
    const run = (options?: { signal: AbortSignal }, decide = counted) =>
      client.execute(count, 'a', decide, options).catch((error: unknown) => error)
    const [first, aborted, empty, last] = [
      run(),
      run({ signal }),
      run({ signal }, () => [] as never),
      run(),
    ]
    expect([await aborted, await empty]).toEqual([signal.reason, signal.reason])
    relay.target = port
    expect([await first, await last]).toMatchObject([{ version: 1 }, { version: 2 }])
    expect((await client.stream('a').toArray()).map(({ payload }) => payload)).toEqual(upTo(3))
  })

  test('that is aborted after it was sent still gets a prompt outcome', async () => {
    const { relay, client } = await setUp()
    relay.partition()
    const signal = AbortSignal.timeout(100)
    signal.addEventListener('abort', () => setImmediate(() => relay.heal()))
    expect(await client.execute(count, 'a', counted, { signal })).toMatchObject({ version: 1 })
  })

  test('that is aborted after it was sent waits only a little for a silent server', async () => {
    const { relay, client } = await setUp()
    relay.partition()
    const command = client.execute(count, 'a', counted, { signal: AbortSignal.timeout(100) })
    await expect(Promise.race([command, sleep(5000)])).rejects.toMatchObject({
      code: 'ERR_ABORTED',
      written: 'unknown',
    })
    relay.heal()
  })
})

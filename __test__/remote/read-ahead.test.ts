// A server reads ahead within a budget, and a client groups its calls of `latest()` and its streams. Programs notice neither.
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import type { Store } from '../../index.js'
import type { NativeBatch, NativeRead } from '../../src/core/addon/binding.js'
import { ReadTurns } from '../../src/core/read/read-turns.js'
import type { Session } from '../../src/core/read/session.js'
import { RpcClient } from '../../src/remote/rpc/client.js'
import { answerGroup } from '../../src/remote/rpc/grouped-reads.js'
import type { OpenReads } from '../../src/remote/rpc/open-reads.js'
import { ReadAhead } from '../../src/remote/rpc/read-ahead.js'
import type { Passage } from '../helpers/relay.js'
import { eventsOf, positions } from '../helpers/stores.js'
import { relayTo } from '../helpers/test-relay.js'
import { served } from '../server/servers.js'
import { connected } from './processes.js'

/** While `time` is set, it is the package's monotonic clock. */
const clock = vi.hoisted(() => ({ time: undefined as number | undefined }))
vi.mock('../../src/core/loop/platform.js', async (original) => {
  const platform = await original<typeof import('../../src/core/loop/platform.js')>()
  return { ...platform, now: () => clock.time ?? platform.now() }
})

async function clientOfServer() {
  const { port, token, store: own } = await served()
  const proxy = await relayTo(port)
  return { own, proxy, store: await connected(proxy.url, { token }) }
}

describe('the batches that are read ahead', () => {
  const session = { native: { catchUpNow: () => true, deletionEpoch: 0, expiries: 0 } } as Session

  /** Connections whose clients never ask. */
  function stalled(connections: number, batchBytes: number) {
    const held = new Set<NativeBatch>()
    const nextNative = async () => {
      const batch = {
        length: batchBytes,
        release: () => held.delete(batch),
      } as unknown as NativeBatch
      held.add(batch)
      return batch
    }
    const all = Array.from({ length: connections }, () => {
      const ahead: ReadAhead = new ReadAhead(session, new ReadTurns(true), (id) => ahead.drop(id))
      for (const id of [1, 2, 3]) {
        ahead.begin(id, { nextNative } as unknown as NativeRead, 0)
        onTestFinished(() => ahead.drop(id))
      }
      return ahead
    })
    return { held, all }
  }

  test('are two for a connection, and sixteen for all', () => {
    // No batch becomes stale meanwhile.
    clock.time = performance.now()
    onTestFinished(() => {
      clock.time = undefined
    })
    expect(stalled(1, 1 << 20).held.size).toBe(2)
    expect(stalled(1000, 1 << 20).held.size).toBe(14)
  })

  test('are released if they have large events', async () => {
    const { held } = stalled(4, 60 << 20)
    await vi.waitFor(() => expect(held.size).toBe(0), 20_000)
  })

  test('of stalled clients make room for those of others', { tags: 'slow' }, async () => {
    const { held } = stalled(8, 1 << 20)
    await vi.waitFor(() => expect(stalled(1, 1 << 20).held.size).toBe(2), { timeout: 10_000 })
    await vi.waitFor(() => expect(held.size).toBeLessThanOrEqual(14), 20_000)
  })

  test('leave more readers than the budget their events, large ones too', {
    tags: 'slow',
  }, async () => {
    const { own, proxy } = await clientOfServer()
    const sized = (bytes: number) => (event: object) => ({
      ...event,
      payload: new Uint8Array(bytes),
    })
    await own.append(eventsOf('e', 300).map(sized(10_000)) as never)
    await own.append(eventsOf('e', 2).map(sized(3 << 20)) as never)
    const clients = await Promise.all(Array.from({ length: 10 }, () => connected(proxy.url)))
    const reads = clients.flatMap((client) => [client.all(), client.stream('e')])
    for (const events of await Promise.all(reads.map((read) => read.toArray())))
      expect(positions(events)).toEqual([...Array(302).keys()])
  })
})

test('the events of a client stay whole when the memory of one is transferred', async () => {
  const { own, store } = await clientOfServer()
  await own.append([1, 2, 3].map((n) => ({ entity: 'e', fact: 'f', payload: Uint8Array.of(n) })))
  const events = await store.all().toArray()
  const [{ buffer }] = events.map(({ payload }) => payload) as [Uint8Array]
  structuredClone(buffer, { transfer: [buffer as ArrayBuffer] })
  expect(buffer.byteLength).toBe(0)
  expect(events.map(({ payload }) => [...(payload as Uint8Array)])).toEqual([[1], [2], [3]])
})

describe('calls of latest() in one tick', () => {
  const names = Array.from({ length: 300 }, (_, nth) => `e${nth}`)

  test('get their own events, also for repeated and unknown names', async () => {
    const { own, store } = await clientOfServer()
    await own.append(names.map((entity) => ({ entity, fact: 'f', payload: { entity } })))
    const asked = ['e0', 'e1', 'none', 'e1', ...names]
    const events = await Promise.all(asked.map((name) => store.latest(name)))
    expect(events.map((event) => event?.payload)).toEqual(
      asked.map((entity) => (entity === 'none' ? undefined : { entity })),
    )
    expect(events[1]).not.toBe(events[3])
  })

  test('keep their payloads when another caller transfers its own', async () => {
    const { own, store } = await clientOfServer()
    const some = names.slice(0, 3)
    await own.append(some.map((entity, n) => ({ entity, fact: 'f', payload: Uint8Array.of(n) })))
    const events = await Promise.all(some.map((name) => store.latest(name)))
    const [, given, kept] = events.map((event) => event?.payload) as Uint8Array<ArrayBuffer>[]
    structuredClone(given, { transfer: [given?.buffer as ArrayBuffer] })
    expect(kept).toEqual(Uint8Array.of(2))
  })

  test.each(['', 'e1\0e2', 'x'.repeat(2000)])('fail alone for a bad name', async (bad) => {
    const { own, store } = await clientOfServer()
    await own.append(names.map((entity) => ({ entity, fact: 'f' })))
    const results = await Promise.allSettled(
      ['e0', 'e1', bad, 'e2'].map(async (name) => store.latest(name)),
    )
    expect(results).toMatchObject([
      { value: { entity: 'e0' } },
      { value: { entity: 'e1' } },
      { status: 'rejected', reason: { code: expect.stringMatching(/INVALID_ARGUMENT|LIMIT/) } },
      { value: { entity: 'e2' } },
    ])
  })

  test('go on when the connection is lost between two batches', async () => {
    const { own, proxy, store } = await clientOfServer()
    const some = names.slice(0, 40)
    await own.append(some.map((entity) => ({ entity, fact: 'f', payload: 'x'.repeat(20_000) })))
    ;(proxy.passages[0] as Passage).left.down = 200_000
    const events = await Promise.all(some.map((name) => store.latest(name)))
    expect(events.map((event) => event?.entity)).toEqual(some)
    expect(proxy.cuts.down).toBe(1)
  })

  test('end when the store closes', async () => {
    const { store } = await clientOfServer()
    const calls = Promise.allSettled(names.map((name) => store.latest(name)))
    await store.close()
    for (const result of await calls)
      expect(result).toMatchObject({ reason: { code: 'ERR_CLOSED' } })
  })
})

describe('streams that begin in one tick', () => {
  const names = Array.from({ length: 100 }, (_, nth) => `e${nth}`)

  test('get their own events, however long they are', async () => {
    const { own, store } = await clientOfServer()
    for (const [nth, name] of names.entries()) {
      const payload = 'x'.repeat(nth === 7 ? 300_000 : 2000)
      if (nth > 0) await own.append(eventsOf(name, nth).map((event) => ({ ...event, payload })))
    }
    const read = (from: Store) =>
      Promise.all(
        names.map(async (name, nth) => {
          const options = { backwards: nth % 3 === 0, limit: nth % 5 === 0 ? 40 : undefined }
          const events = await from.stream(name, options).toArray()
          return events.map((event) => [event.position, event.previousLink, event.text().length])
        }),
      )
    expect(await read(store)).toEqual(await read(own))
  })

  test('travel in a few calls', async () => {
    const { own, store } = await clientOfServer()
    await own.append(names.map((entity) => ({ entity, fact: 'f' })))
    const call = vi.spyOn(RpcClient.prototype, 'call')
    onTestFinished(() => call.mockRestore())
    // A read that a busy machine delays is made again alone.
    await vi.waitFor(
      async () => {
        call.mockClear()
        await Promise.all(names.map((name) => store.stream(name).toArray()))
        const made = call.mock.calls.map(([{ name }]) => name)
        expect(made.filter((name) => name.startsWith('read')).length).toBeLessThan(25)
      },
      { timeout: 10_000 },
    )
  })

  test('fail alone', async () => {
    const { own, store } = await clientOfServer()
    await own.append(names.map((entity) => ({ entity, fact: 'f' })))
    const results = await Promise.allSettled(
      [0, 1, 5000, 2].map((asOf) => store.stream('e0', { asOf }).toArray()),
    )
    const found = { value: [{ position: 0 }] }
    expect(results).toMatchObject([found, found, { reason: { code: 'ERR_POSITION_AHEAD' } }, found])
  })

  test('let the event loop of the server turn between slow reads', async () => {
    const steps: string[] = []
    const firstInto = () => {
      setImmediate(() => steps.push('turn'))
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 2)
      return steps.push('read')
    }
    const sizes = [1, 2, 3].map((id): [number, number] => [id, 0])
    const answer = await answerGroup({ firstInto } as unknown as OpenReads, [
      sizes,
      new Uint8Array(),
    ])
    answer.batch.release()
    expect(steps.slice(0, steps.lastIndexOf('read'))).toContain('turn')
  })

  test('go on when the connection is lost within their answer', async () => {
    const { own, proxy, store } = await clientOfServer()
    await own.append(names.map((entity) => ({ entity, fact: 'f', payload: 'x'.repeat(5000) })))
    ;(proxy.passages[0] as Passage).left.down = 200_000
    const streams = await Promise.all(names.map((name) => store.stream(name).toArray()))
    expect(streams.map(positions)).toEqual(names.map((_, nth) => [nth]))
    expect(proxy.cuts.down).toBe(1)
  })

  test('end when the store closes', async () => {
    const { store } = await clientOfServer()
    const calls = Promise.allSettled(names.map((name) => store.stream(name).toArray()))
    await store.close()
    for (const result of await calls)
      expect(result).toMatchObject({ reason: { code: 'ERR_CLOSED' } })
  })
})

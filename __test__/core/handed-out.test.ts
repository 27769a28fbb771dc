// Programs may change what they get, and give its memory away. Nobody else gets to see that.
import { AsyncLocalStorage } from 'node:async_hooks'
import { MessageChannel } from 'node:worker_threads'
import { describe, expect, test } from 'vitest'
import { type Fold, type RecordedEvent, Store } from '../../index.js'
import { eventsOf, memoryStore } from '../helpers/stores.js'

const turn = () => new Promise(setImmediate)

describe('each attempt at an event gets it as it is stored', () => {
  const stored = { items: ['pen', 'ink'] }
  const bytes = () => Uint8Array.of(1, 2, 3)

  test.each([
    ['JSON', { payload: stored, metadata: { by: 'ada' } }, undefined],
    ['bytes', { payload: bytes(), metadata: bytes() }, undefined],
    ['what upcast gives', { payload: stored }, (event: RecordedEvent) => event.payload],
  ])('with %s', async (_, fields, apply) => {
    const store = await Store.memory({ upcast: apply && { writes: [], apply } })
    await store.append({ entity: 'order:1', fact: 'placed', ...fields })
    const seen: unknown[] = []
    const spoil = (event: RecordedEvent): void => {
      const { payload, metadata, link, clock } = event
      seen.push(structuredClone([payload, metadata, link, clock, event.bytes()]))
      for (const value of [payload, metadata]) {
        if (value instanceof Uint8Array) value.fill(0)
        else if (value !== undefined)
          for (const key of Object.keys(value as object)) delete (value as never)[key]
      }
      for (const value of [link, clock, event.bytes()]) value.fill(0)
    }
    const consumer = await store.consume(
      'c',
      {},
      (event, { attempt }) => {
        spoil(event)
        if (attempt < 3) throw new Error('down')
      },
      { from: 'start', retryDelayMs: [1, 1], onRetry: ({ event }) => spoil(event) },
    )
    await consumer.upTo()
    expect(seen).toHaveLength(5)
    for (const one of seen) expect(one).toEqual(seen[0])
    await store.close()
  })
})

test('a state that has bytes is loaded as it was, whatever was done to it', async () => {
  const store = await memoryStore()
  const fold: Fold<{ counts: Uint8Array }> = {
    name: 'counts',
    initial: () => ({ counts: new Uint8Array(8) }),
    apply: ({ counts }) => {
      counts[0] = (counts[0] ?? 0) + 1
    },
  }
  await store.append(eventsOf('a', 60))
  for (let count = 60; count < 64; count++) {
    const { state } = await store.load(fold, 'a')
    expect(state.counts[0]).toBe(count)
    state.counts.fill(0)
    await store.append(eventsOf('a', 1))
  }
})

describe('bytes of one event that are given away leave the others whole', () => {
  const ways: Record<string, (bytes: Uint8Array<ArrayBuffer>) => unknown> = {
    'a byte stream': (chunk) => {
      const start = (controller: ReadableByteStreamController) => {
        controller.enqueue(chunk)
        controller.close()
      }
      return new Response(new ReadableStream({ type: 'bytes', start })).arrayBuffer()
    },
    'structuredClone()': (chunk) => structuredClone(chunk, { transfer: [chunk.buffer] }),
    'postMessage()': (chunk) => {
      const { port1 } = new MessageChannel()
      port1.postMessage(chunk, [chunk.buffer])
      port1.close()
    },
  }
  const photo = (nth: number) => ({
    entity: `photo:${nth % 2}`,
    fact: 'taken',
    payload: new Uint8Array(100).fill(nth),
    metadata: Uint8Array.of(nth),
  })
  type Photo = { fact: string; payload: Uint8Array<ArrayBuffer>; metadata: Uint8Array }
  const reads: Record<string, (store: Store) => Promise<(RecordedEvent<Photo> | undefined)[]>> = {
    'all()': (store) => store.all<Photo>({ limit: 2 }).toArray(),
    'a long read': async (store) => (await store.all<Photo>().toArray()).slice(0, 2),
    'latest()': (store) =>
      Promise.all([store.latest<Photo>('photo:0'), store.latest<Photo>('photo:1')]),
    'a subscription': async (store) => {
      for await (const events of store.subscribe<Photo>().batches()) return events.slice(0, 2)
      return []
    },
  }

  test.each(Object.entries(ways))('by %s', async (_, give) => {
    const store = await memoryStore()
    await store.append(Array.from({ length: 6000 }, (_, nth) => photo(nth % 250)))
    for (const read of Object.values(reads)) {
      const [first, second] = await read(store)
      if (first === undefined || second === undefined) throw new Error('an event is missing')
      const before = structuredClone([second.toJSON(), second.payload])
      for (const chunk of [first.payload, first.bytes()]) {
        // Newer versions of Node.js refuse it.
        await Promise.resolve(chunk)
          .then(give)
          .catch(() => {})
        expect([second.toJSON(), second.payload]).toEqual(before)
        expect(first.payload).toHaveLength(100)
      }
    }
  })

  test('also when their store is closed and they were compacted', async () => {
    const store = await memoryStore()
    await store.append([photo(1), photo(2)])
    const [first, second] = await store.all<Photo>().toArray()
    await store.delete('photo:0')
    await store.compact()
    await store.close()
    await ways['a byte stream']?.(first?.payload as Uint8Array<ArrayBuffer>)
    expect(second).toMatchObject({ entity: 'photo:0', payload: photo(2).payload })
  })
})

describe('callbacks run in the async context of the call that they were passed to', () => {
  const context = new AsyncLocalStorage<string>()

  test('handlers and listeners of consumers', async () => {
    const store = await memoryStore()
    const seen: unknown[] = []
    const note = () => {
      seen.push(context.getStore())
      context.enterWith('a callback')
    }
    let isDown = true
    const consumer = await context.run('consume()', () =>
      store.consume(
        'c',
        {},
        async (_, { attempt }) => {
          note()
          await turn()
          if (isDown || attempt === 1) throw new Error('down')
        },
        {
          from: 'start',
          attempts: 2,
          retryDelayMs: [1, 1],
          onRetry: note,
          onParked: note,
          onPaused: note,
        },
      ),
    )
    await context.run('append()', () => store.append([...eventsOf('a', 2), ...eventsOf('b', 1)]))
    await context.run('upTo()', () =>
      Promise.race([consumer.upTo(), new Promise((done) => setTimeout(done, 50))]),
    )
    isDown = false
    await context.run('retry()', () => store.consumers.retry('c'))
    await context.run('upTo()', () => consumer.upTo())
    expect(seen.length).toBeGreaterThan(6)
    expect(new Set(seen)).toEqual(new Set(['consume()']))
  })

  test('apply() of read models, listeners of subscriptions, onProgress and decide()', async () => {
    const store = await memoryStore()
    const seen: Record<string, unknown[]> = {}
    const note = (name: string) => () => {
      seen[name] = [...(seen[name] ?? []), context.getStore()]
      context.enterWith('a callback')
    }
    const fold = { initial: () => 0, apply: (count: number) => count + 1 }
    const apply = (count: number) => {
      note('apply')()
      return count + 1
    }
    const model = context.run('caller', () => store.project({ ...fold, apply }))
    const subscription = store.subscribe()
    const listener = note('caughtUp')
    context.run('caller', () => subscription.on('caughtUp', listener))
    const removed = () => expect.unreachable()
    subscription.on('caughtUp', removed).off('caughtUp', removed)
    const events = subscription[Symbol.asyncIterator]()
    for (let nth = 0; nth < 3; nth++) {
      await context.run('another', () => store.append(eventsOf('a', 1)))
      await context.run('another', () => model.upTo())
      await context.run('another', () => events.next())
    }
    const next = context.run('another', () => events.next())
    await subscription.caughtUp
    await subscription.close()
    await next
    // The events of one batch share a context, and the command below can append two in one.
    await model.close()
    await context.run('caller', () => store.verify({ onProgress: note('onProgress') }))
    let rival = true
    await context.run('caller', () =>
      store.execute(fold, 'a', async () => {
        note('decide')()
        if (rival) await store.append(eventsOf('a', 1))
        rival = false
        return { fact: 'decided' }
      }),
    )
    expect(seen.decide).toHaveLength(2)
    expect(Object.keys(seen).sort()).toEqual(['apply', 'caughtUp', 'decide', 'onProgress'])
    expect(new Set(Object.values(seen).flat())).toEqual(new Set(['caller']))
  })
})

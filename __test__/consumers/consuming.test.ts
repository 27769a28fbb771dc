import { setImmediate } from 'node:timers/promises'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { type Failure, manualTime, type RecordedEvent, Store } from '../../index.js'
import { systemTime } from '../../src/core/loop/time.js'
import { contextOf } from '../../src/store.js'
import { rejected, rejectedArgument } from '../helpers/refusals.js'
import {
  eventsOf,
  memoryStore,
  onEachBackend,
  openStore,
  temporaryFolder,
} from '../helpers/stores.js'
import { allowWarnings } from '../helpers/warnings.js'

allowWarnings('TETRALOG_HANDLER_FAILED')

/** Retries at once, so that no test waits. */
const AT_ONCE = { from: 'start', retryDelayMs: [1, 1] } as const

const at = ({ entity, version }: RecordedEvent): string => `${entity}${version}`

/** Timers that are set during the rest of the test never fire, so that no pause of the machine sets a handler aside. */
function holdTimers(): void {
  const spy = vi.spyOn(systemTime, 'after').mockReturnValue({ cancel() {}, ref() {}, unref() {} })
  onTestFinished(() => spy.mockRestore())
}

onEachBackend((make) => {
  test('a consumer handles what is stored, then what is appended', async () => {
    const store = await make()
    await store.append([...eventsOf('a', 2), ...eventsOf('b', 2)])
    const handled: string[] = []
    const consumer = await store.consume(
      'c',
      { fact: 'f1' },
      (event) => void handled.push(at(event)),
      { from: 'start' },
    )
    await consumer.upTo()
    expect(handled).toEqual(['a1', 'b1'])
    await store.append(eventsOf('c', 2))
    await consumer.upTo()
    expect(handled).toEqual(['a1', 'b1', 'c1'])
    expect([consumer.name, consumer.position, consumer.live]).toEqual(['c', 5, true])
  })

  test('events of an entity are handled one after the other, those of others side by side', async () => {
    holdTimers()
    const store = await make()
    await store.append([...eventsOf('a', 3), ...eventsOf('b', 3), ...eventsOf('c', 3)])
    const running = new Set<string>()
    const handled: string[] = []
    let most = 0
    const consumer = await store.consume(
      'c',
      {},
      async (event) => {
        expect(running.has(event.entity)).toBe(false)
        running.add(event.entity)
        most = Math.max(most, running.size)
        await store.event(event.position)
        running.delete(event.entity)
        handled.push(at(event))
      },
      { from: 'start', concurrency: 2 },
    )
    await consumer.upTo()
    expect(most).toBe(2)
    for (const entity of 'abc') {
      expect(handled.filter((name) => name.startsWith(entity))).toEqual(
        [0, 1, 2].map((n) => entity + n),
      )
    }
  })
})

test('a consumer goes on where the one of its name has stopped, in another process too', async () => {
  const folder = temporaryFolder()
  const handled: string[] = []
  for (let round = 0; round < 3; round++) {
    const store = await openStore(folder)
    await store.append(eventsOf('a', 2))
    for (let times = 0; times < 2; times++) {
      const consumer = await store.consume('c', {}, (event) => void handled.push(at(event)), {
        from: 'start',
      })
      await consumer.upTo()
      await consumer.close()
    }
    await store.close()
  }
  expect(handled).toEqual(['a0', 'a1', 'a2', 'a3', 'a4', 'a5'])
})

test('a new consumer begins at the start, now, or at a position', async () => {
  const store = await memoryStore()
  await store.append(eventsOf('a', 4))
  for (const [from, first] of [
    ['start', 'a0'],
    [2, 'a2'],
    ['now', 'a4'],
  ] as const) {
    const handled: string[] = []
    const consumer = await store.consume(`${from}`, {}, (event) => void handled.push(at(event)), {
      from,
    })
    await store.append(eventsOf('a', 1))
    await consumer.upTo()
    expect(handled[0]).toBe(first.replace('4', `${await store.version('a')}`))
    await consumer.close()
  }
})

test('a place is saved when events are handled, not for each event that goes by', async () => {
  const time = manualTime()
  const store = await Store.memory({ time })
  const set = vi.spyOn(contextOf(store, 'consume').state, 'commit')
  const consumer = await store.consume('c', { entity: 'a' }, () => {}, { from: 'start' })
  const savesAfter = async (entity: string): Promise<number> => {
    set.mockClear()
    await store.append(eventsOf(entity, 5))
    await consumer.upTo()
    time.advance(1000)
    // Waits for what the timer has begun.
    await store.consumers.parked('c').toArray()
    return set.mock.calls.length
  }
  expect(await savesAfter('b')).toBe(0)
  expect(await savesAfter('a')).toBe(1)
  expect(await savesAfter('b')).toBe(0)
  await consumer.close()
  expect((await store.consumers.get('c'))?.position).toBe(14)
  await store.close()
})

test('one consumer of a name runs at a time', async () => {
  const store = await memoryStore()
  const first = store.consume('c', {}, () => {}, { from: 'start' })
  await rejected(
    () => store.consume('c', {}, () => {}, { from: 'start' }),
    'ERR_CONSUMER_RUNNING',
    {
      consumer: 'c',
      pid: process.pid,
    },
  )
  await (await first).close()
  await store.consume('c', {}, () => {}, { from: 'start' })
  await rejected(() => store.consumers.delete('c'), 'ERR_CONSUMER_RUNNING')
  await rejected(() => store.consumers.reset('c', { from: 'now' }), 'ERR_CONSUMER_RUNNING')
})

describe('an event that cannot be handled', () => {
  test('is tried again, and its entity waits for it', async () => {
    const store = await memoryStore()
    await store.append([...eventsOf('a', 2), ...eventsOf('b', 1)])
    const handled: string[] = []
    const retries: Failure[] = []
    const consumer = await store.consume(
      'c',
      {},
      (event, { attempt }) => {
        handled.push(`${at(event)} ${attempt}`)
        if (event.position === 0 && attempt < 3) throw new Error('not yet')
      },
      { ...AT_ONCE, onRetry: (failure) => retries.push(failure) },
    )
    await consumer.upTo()
    expect(handled.filter((name) => name.startsWith('a'))).toEqual(['a0 1', 'a0 2', 'a0 3', 'a1 1'])
    expect(retries.map(({ attempt, error }) => `${attempt} ${error}`)).toEqual([
      '1 Error: not yet',
      '2 Error: not yet',
    ])
  })

  test('is parked after the last attempt, and the others go on', async () => {
    const store = await memoryStore()
    let isMended = false
    const handled: string[] = []
    const parked: Failure[] = []
    const consumer = await store.consume(
      'c',
      {},
      async (event) => {
        if (event.entity === 'a' && !isMended) throw new Error('bad')
        handled.push(at(event))
      },
      { ...AT_ONCE, attempts: 3, onParked: (failure) => parked.push(failure) },
    )
    await store.append([...eventsOf('b', 1), ...eventsOf('a', 3), ...eventsOf('b', 2)])
    // Others succeed meanwhile, so it is not an outage.
    while (parked.length === 0) {
      await store.append(eventsOf('b', 1))
      await consumer.upTo((await store.head()) - 1)
    }
    await consumer.upTo()
    expect(parked.map(({ event, attempt }) => `${at(event)} ${attempt}`)).toEqual(['a0 3'])
    expect(await store.consumers.parked('c').toArray()).toEqual([
      {
        key: 'a',
        position: 1,
        entity: 'a',
        waiting: 2,
        attempts: 3,
        error: 'bad',
        parkedAt: expect.any(Date),
      },
    ])
    const info = await store.consumers.get('c')
    expect(info).toMatchObject({ parked: 1, running: true, paused: false, lag: 0, filters: [{}] })
    expect(await store.consumers.list().toArray()).toEqual([info])

    isMended = true
    await store.consumers.skip('c', 'a')
    await consumer.upTo()
    expect(handled.filter((name) => name.startsWith('a'))).toEqual(['a1', 'a2'])
    expect(await store.consumers.parked('c').toArray()).toEqual([])
    const refusal = await rejectedArgument(() => store.consumers.skip('c', 'a'), 'key')
    expect(refusal.message).toContain("'a'")
  })

  test('stops the consumer, if that is wanted', async () => {
    const store = await memoryStore()
    await store.append(eventsOf('a', 2))
    const error = new Error('bad')
    const fail = async (): Promise<never> => {
      throw error
    }
    const consumer = await store.consume('c', {}, fail, {
      ...AT_ONCE,
      attempts: 2,
      onExhausted: 'stop',
    })
    await expect(consumer.stopped).rejects.toBe(error)
    await rejected(() => consumer.upTo(), 'ERR_CLOSED')
    const handled: string[] = []
    const next = await store.consume('c', {}, (event) => void handled.push(at(event)), {
      from: 'start',
    })
    await next.upTo()
    expect(handled).toEqual(['a0', 'a1'])
  })
})

test('an outage parks nobody, and ends with the first success', async () => {
  const store = await memoryStore()
  await store.append('abcdefgh'.split('').flatMap((entity) => eventsOf(entity, 2)))
  let attempts = 0
  const handled: string[] = []
  const paused: Failure[] = []
  const parked: Failure[] = []
  const consumer = await store.consume(
    'c',
    {},
    async (event) => {
      if (++attempts < 60) throw new Error('down')
      handled.push(at(event))
    },
    {
      ...AT_ONCE,
      attempts: 2,
      concurrency: 3,
      onPaused: (failure) => paused.push(failure),
      onParked: (failure) => parked.push(failure),
    },
  )
  await consumer.upTo()
  expect(handled).toHaveLength(16)
  expect([paused.length, parked.length]).toEqual([1, 0])
})

test('events that always fail hold up no others, although they look like an outage', async () => {
  const store = await memoryStore()
  const bad = ['bad1', 'bad2', 'bad3']
  await store.append([...bad.flatMap((entity) => eventsOf(entity, 1)), ...eventsOf('good', 30)])
  const handled: string[] = []
  const parked: string[] = []
  const consumer = await store.consume(
    'c',
    {},
    async (event) => {
      if (bad.includes(event.entity)) throw new Error('bad')
      handled.push(at(event))
    },
    { ...AT_ONCE, attempts: 3, onParked: ({ event }) => parked.push(event.entity) },
  )
  for (let version = 30; parked.length < 3; version++) {
    await store.append({ entity: 'good', fact: 'f' })
    while (handled.length <= version) await setImmediate()
  }
  await consumer.upTo()
  expect(parked.sort()).toEqual(bad)
})

test('an event that was parked while nothing succeeded is taken up after the next success', async () => {
  const store = await memoryStore()
  await store.append(eventsOf('a', 1))
  let isDown = true
  const handled: string[] = []
  let onParked = (): void => {}
  const parked = new Promise<void>((resolve) => {
    onParked = resolve
  })
  const consumer = await store.consume(
    'c',
    {},
    async (event) => {
      if (isDown) throw new Error('down')
      handled.push(at(event))
    },
    { ...AT_ONCE, attempts: 2, onParked: () => onParked() },
  )
  await parked
  isDown = false
  await store.append(eventsOf('b', 1))
  await consumer.upTo(1)
  await consumer.upTo(1)
  expect(handled).toEqual(['b0', 'a0'])
})

test('events that were deleted are not tried again', async () => {
  const store = await memoryStore()
  await store.append([...eventsOf('b', 1), ...eventsOf('a', 3)])
  const tried: string[] = []
  let onParked = (): void => {}
  const parked = new Promise<void>((resolve) => {
    onParked = resolve
  })
  const consumer = await store.consume(
    'c',
    {},
    (event) => {
      tried.push(at(event))
      if (event.entity === 'a') throw new Error('bad')
    },
    { ...AT_ONCE, attempts: 1, onParked: () => onParked() },
  )
  await parked
  await store.delete('a')
  const before = tried.length
  expect(await store.consumers.retry('c')).toBe(1)
  await consumer.upTo()
  expect(tried.slice(before).filter((name) => name.startsWith('a'))).toEqual([])
  expect(await store.consumers.parked('c').toArray()).toEqual([])
})

test('a store that is opened to be read shows consumers, and runs none', async () => {
  const folder = temporaryFolder()
  const store = await openStore(folder)
  await store.append(eventsOf('a', 2))
  const consumer = await store.consume('c', { fact: 'f1' }, () => {}, { from: 'start' })
  await consumer.upTo()
  await consumer.close()
  const reader = await openStore(folder, { readOnly: true })
  expect(await reader.consumers.list().toArray()).toEqual([
    {
      name: 'c',
      position: 1,
      lag: 0,
      missed: 0,
      unfinished: 0,
      parked: 0,
      scheduled: 0,
      workers: [],
      error: undefined,
      running: false,
      paused: false,
      filters: [{ fact: ['f1'] }],
    },
  ])
  await rejected(() => reader.consume('c', {}, () => {}, { from: 'start' }), 'ERR_READ_ONLY')
  await rejected(() => reader.consumers.reset('c', { from: 'start' }), 'ERR_READ_ONLY')
})

describe('a handler that takes long', () => {
  test('holds up only its own entity', async () => {
    const time = manualTime()
    const store = await Store.memory({ time })
    await store.append([...eventsOf('a', 2), ...eventsOf('b', 2), ...eventsOf('a', 1)])
    const handled: string[] = []
    let answer = (): void => {}
    const consumer = await store.consume(
      'c',
      {},
      async (event) => {
        if (event.position === 0) {
          await new Promise<void>((resolve) => {
            answer = resolve
          })
        }
        handled.push(at(event))
      },
      { from: 'start' },
    )
    while (handled.length < 2) {
      time.advance(100)
      await setImmediate()
    }
    expect([handled, consumer.position, consumer.live]).toEqual([['b0', 'b1'], 4, false])
    answer()
    await consumer.upTo()
    expect(handled).toEqual(['b0', 'b1', 'a0', 'a1', 'a2'])
    await store.close()
  })

  test('holds up everything, if the log is handled in order', async () => {
    const time = manualTime()
    const store = await Store.memory({ time })
    await store.append([...eventsOf('a', 1), ...eventsOf('b', 1)])
    const handled: string[] = []
    let answer = (): void => {}
    const handler = async (event: RecordedEvent): Promise<void> => {
      handled.push(at(event))
      if (event.position > 0) return
      await new Promise<void>((resolve) => {
        answer = resolve
      })
    }
    const consumer = await store.consume('c', {}, handler, {
      from: 'start',
      order: 'log',
      concurrency: 5,
    })
    for (let step = 0; step < 50; step++) await time.advance(100)
    expect([handled, consumer.position]).toEqual([['a0'], -1])
    expect(await store.consumers.get('c')).toMatchObject({ lag: 2, unfinished: 1 })
    answer()
    await consumer.upTo()
    expect(handled).toEqual(['a0', 'b0'])
    await store.close()
  })
})

describe('closing', () => {
  test('a store waits for running handlers, which may still append', async () => {
    const folder = temporaryFolder()
    const store = await openStore(folder)
    await store.append(eventsOf('a', 2))
    let finish = (): void => {}
    const finished = new Promise<void>((resolve) => {
      finish = resolve
    })
    let begin = (): void => {}
    const begun = new Promise<void>((resolve) => {
      begin = resolve
    })
    const consumer = await store.consume(
      'c',
      { entity: 'a' },
      async (event) => {
        begin()
        await finished
        await store.append({ entity: 'done', fact: at(event) })
      },
      { from: 'start' },
    )
    await begun
    const closing = store.close()
    finish()
    await closing
    await consumer.stopped
    const again = await openStore(folder)
    expect(await again.stream('done').toArray()).toHaveLength(1)
    const handled: string[] = []
    const next = await again.consume(
      'c',
      { entity: 'a' },
      (event) => void handled.push(at(event)),
      { from: 'start' },
    )
    await next.upTo()
    expect(handled).toEqual(['a1'])
  })

  test('a handler that does not end is told so, and its event comes again', async () => {
    const store = await memoryStore()
    await store.append(eventsOf('a', 1))
    let begin = (_: AbortSignal): void => {}
    const begun = new Promise<AbortSignal>((resolve) => {
      begin = resolve
    })
    const consumer = await store.consume(
      'c',
      {},
      (_, { signal }) => {
        begin(signal)
        return new Promise(() => {})
      },
      { from: 'start' },
    )
    const signal = await begun
    expect(signal.aborted).toBe(false)
    await consumer.close({ timeoutMs: 0 })
    expect(signal.aborted).toBe(true)
    const attempts: number[] = []
    const next = await store.consume('c', {}, (_, { attempt }) => void attempts.push(attempt), {
      from: 'start',
    })
    await next.upTo()
    expect(attempts).toEqual([1])
  })
})

test('wrong arguments are refused', async () => {
  const store = await memoryStore()
  const start = (options: object) => () =>
    store.consume('c', {}, () => {}, { from: 'start', ...options })
  await rejectedArgument(() => store.consume('', {}, () => {}, { from: 'start' }), 'name')
  await rejectedArgument(() => store.consume('c', {}, 'f' as never, { from: 'start' }), 'handler')
  await rejectedArgument(start({ order: 'fact' }), 'options.order')
  await rejectedArgument(start({ concurrency: 0 }), 'options.concurrency')
  await rejectedArgument(start({ retryDelayMs: [5, 1] }), 'options.retryDelayMs[1]')
  await rejectedArgument(start({ onParked: 1 }), 'options.onParked')
  const refusal = await rejectedArgument(start({ retries: 1 }), 'options.retries')
  expect(refusal).toMatchObject({ suggestion: 'attempts' })
})

// `consumers.pause()` and `resume()`. server/pausing.test.ts has the other interfaces.
import { describe, expect, test, vi } from 'vitest'
import { type ConsumerOptions, manualTime, type RecordedEvent, Store } from '../../index.js'
import { gate } from '../cluster/nodes.js'
import { rejectedArgument } from '../helpers/refusals.js'
import { eventsOf, openStore, temporaryFolder, testOfWriter } from '../helpers/stores.js'
import { eventually } from '../server/servers.js'

const codesOf = async (store: Store) => (await store.problems()).map(({ code }) => code)

/** Resolves once the consumer has read the log, so that it would have started the events. */
const untilRead = (consumer: { upTo(options: { signal: AbortSignal }): Promise<void> }) =>
  expect(consumer.upTo({ signal: AbortSignal.timeout(100) })).rejects.toThrow()

describe.each<[string, ConsumerOptions]>([
  ['a handler', { from: 'start' }],
  ['a worker', { from: 'start', distribute: true, leaseMs: 60_000 }],
])('%s', (_, options) => {
  test('finishes its event, starts no other, and stays paused through a restart', async () => {
    const folder = temporaryFolder()
    let store = await openStore(folder)
    await store.append(eventsOf('a', 3))
    const [first, seen] = [gate(), [] as number[]]
    const handle = ({ position }: RecordedEvent) => seen.push(position) && first.promise
    const consumer = await store.consume('c', {}, handle, options)
    await eventually(() => expect(seen).toEqual([0]))
    await store.consumers.pause('c')
    first.resolve()
    await consumer.upTo(0)
    await untilRead(consumer)
    const { pausedAt } = (await store.consumers.get('c')) ?? {}
    expect(pausedAt).toBeInstanceOf(Date)
    await store.close()

    store = await openStore(folder)
    expect(await codesOf(store)).toEqual(['CONSUMER_PAUSED_MANUALLY'])
    const next = await store.consume('c', {}, handle, options)
    await store.consumers.pause('c')
    await untilRead(next)
    expect(await store.consumers.get('c')).toMatchObject({ paused: true, pausedAt, lag: 2 })
    expect(seen).toEqual([0])
    await store.consumers.resume('c')
    await next.upTo()
    await store.consumers.resume('c')
    expect([seen, await codesOf(store)]).toEqual([[0, 1, 2], []])
    expect(await store.consumers.get('c')).not.toHaveProperty('pausedAt')
  })

  test('can pause itself', async () => {
    const store = await openStore(temporaryFolder())
    await store.append(eventsOf('a', 2))
    const handle = vi.fn(() => store.consumers.pause('c'))
    const consumer = await store.consume('c', {}, handle, options)
    await consumer.upTo(0)
    await untilRead(consumer)
    expect(handle).toHaveBeenCalledOnce()
  })

  testOfWriter('holds back retries and timers, which lose no attempt', async () => {
    const time = manualTime()
    await using store = await Store.memory({ time })
    const attempts: string[] = []
    const handle = ({ entity }: RecordedEvent, { attempt }: { attempt: number }) => {
      if (attempts.push(`${entity} ${attempt}`) === 1) throw new Error('broken')
    }
    await store.consume('c', {}, handle, { ...options, due: { afterMs: 1000 }, onRetry() {} })
    await store.append(eventsOf('a', 1))
    await time.advance(1000)
    await store.consumers.pause('c')
    await store.append(eventsOf('b', 1))
    await time.advance(600_000)
    expect(attempts).toEqual(['a 1'])
    await store.consumers.resume('c')
    await time.advance(0)
    expect(attempts.sort()).toEqual(['a 1', 'a 2', 'b 1'])
  })
})

test('a paused pull consumer leases nothing, takes settlements, and wakes its receivers at the end', async () => {
  const store = await openStore(temporaryFolder())
  const { consumers } = store
  await store.append(eventsOf('a', 2))
  await consumers.create('c', {}, { from: 'start' })
  const [first] = await consumers.receive('c')
  await consumers.pause('c')
  expect(await consumers.settle('c', { done: [first?.lease as string] })).toEqual({ ignored: [] })
  expect(await consumers.receive('c')).toEqual([])
  const waiting = consumers.receive('c', { waitMs: 60_000 })
  await consumers.resume('c')
  expect(await waiting).toMatchObject([{ event: { position: 1 }, attempt: 1 }])
})

test('a pause outlasts a reset, other options and a compaction, but not the consumer', async () => {
  const store = await openStore(temporaryFolder())
  const { consumers } = store
  await store.append([...eventsOf('a', 1), ...eventsOf('gone', 1)])
  await consumers.create('c', {}, { from: 'start' })
  await consumers.pause('c')
  await consumers.reset('c', { from: 'start' })
  await consumers.create('c', {}, { order: 'log' })
  await store.delete('gone')
  await store.compact()
  expect(await consumers.receive('c')).toEqual([])
  await consumers.delete('c')
  await consumers.create('c', { entity: 'a' }, { from: 'start' })
  expect(await consumers.receive('c')).toHaveLength(1)
})

test('an unknown consumer is refused', async () => {
  const { consumers } = await openStore(temporaryFolder())
  await consumers.create('mails', {}, { from: 'start' })
  for (const action of ['pause', 'resume'] as const) {
    expect((await rejectedArgument(() => consumers[action]('mail'), 'name')).message).toMatch(
      /mails/,
    )
    await rejectedArgument(() => consumers[action](undefined as never), 'name')
  }
})

// The traces that a store publishes through node:diagnostics_channel.
import { subscribe, tracingChannel, unsubscribe } from 'node:diagnostics_channel'
import { join } from 'node:path'
import { afterEach, describe, expect, test, vi } from 'vitest'
import { type ConsumerChange, Store, type SubscriptionChange } from '../../index.js'
import { messagesOf } from '../helpers/channels.js'
import { rejected } from '../helpers/refusals.js'
import { memoryStore, openStore, temporaryFolder } from '../helpers/stores.js'
import { allowWarnings } from '../helpers/warnings.js'

type Heard = [happened: string, trace: Record<string, unknown>]
const stops: (() => void)[] = []
afterEach(() => {
  for (const stop of stops.splice(0)) stop()
})

/** Notes what a channel publishes, with the fields that the traces have at that moment. */
function listen(name: string): Heard[] {
  const heard: Heard[] = []
  const note = (happened: string) => (trace: object) => void heard.push([happened, { ...trace }])
  const listeners = {
    start: note('start'),
    end: note('end'),
    asyncStart: () => {},
    asyncEnd: note('asyncEnd'),
    error: note('error'),
  }
  const channel = tracingChannel(`tetralog:${name}`)
  channel.subscribe(listeners)
  stops.push(() => channel.unsubscribe(listeners))
  return heard
}

const event = { entity: 'e', fact: 'f' }
const durationMs = expect.any(Number)

describe('a trace', () => {
  test('of an append has its size, its receipt and its duration', async () => {
    const folder = temporaryFolder()
    const store = await openStore(folder)
    const heard = listen('append')
    const receipt = await store.append([event, event])
    const trace = { path: folder, events: 2 }
    expect(heard).toEqual([
      ['start', trace],
      ['end', trace],
      ['asyncEnd', { ...trace, durationMs, result: receipt }],
    ])
    heard.length = 0
    const result = store.appendSync(event)
    expect(heard.at(-1)).toEqual(['end', { path: folder, events: 1, durationMs, result }])
  })

  test('of an append that fails has the error', async () => {
    const store = await memoryStore()
    const heard = listen('append')
    const refused = await rejected(
      () => store.append(event, { expect: 5 }),
      'ERR_WRONG_EXPECTED_VERSION',
    )
    const invalid = await rejected(
      () => store.append({ ...event, entity: '' }),
      'ERR_INVALID_ARGUMENT',
    )
    const errors = heard.filter(([happened]) => happened === 'error')
    expect(errors.map(([, trace]) => trace.error)).toEqual([refused, invalid])
    expect(errors.map(([, trace]) => trace.durationMs)).toEqual([durationMs, durationMs])
  })

  test('of a read ends when everything is read, or the reader has stopped', async () => {
    const store = await memoryStore()
    await store.append(Array(2000).fill(event))
    const heard = listen('read')
    let items = 0
    const ends = () => heard.splice(0).filter(([happened]) => happened === 'asyncEnd')
    await store.all().toArray()
    expect(ends()).toEqual([
      ['asyncEnd', { path: undefined, items: 2000, durationMs, result: undefined }],
    ])
    for await (const events of store.stream('e').batches()) {
      expect(ends()).toEqual([])
      items = events.length
      break
    }
    expect(ends()).toMatchObject([['asyncEnd', { items }]])
    await store.query({ fact: 'f' }).count()
    expect(ends()).toMatchObject([['asyncEnd', { items: 0 }]])
    const reason = new Error('enough')
    await expect(store.all({ signal: AbortSignal.abort(reason) }).first()).rejects.toBe(reason)
    expect(ends()).toMatchObject([['asyncEnd', { error: reason }]])
  })

  test('of a subscription tells its batches and its place', async () => {
    const store = await memoryStore()
    await store.append([event, event])
    const heard = listen('subscription')
    for await (const events of store.subscribe().batches()) {
      if (events.length > 0) break
    }
    expect(heard.find(([happened]) => happened === 'asyncEnd')).toMatchObject([
      'asyncEnd',
      { events: 2, position: 1, live: true, durationMs },
    ])
  })

  test('of a consumer tells each attempt, and what it failed with', async () => {
    allowWarnings('TETRALOG_HANDLER_FAILED')
    const store = await memoryStore()
    await store.append(event)
    const heard = listen('consumer')
    const problem = new Error('not yet')
    const consumer = await store.consume(
      'mails',
      {},
      (_, { attempt }) => {
        if (attempt === 1) throw problem
      },
      { from: 'start', retryDelayMs: [1, 1] },
    )
    await consumer.upTo()
    const trace = { path: undefined, name: 'mails', position: 0, durationMs }
    expect(heard.filter(([happened]) => happened === 'asyncEnd')).toEqual([
      ['asyncEnd', { ...trace, attempt: 1, error: problem }],
      ['asyncEnd', { ...trace, attempt: 2, result: undefined }],
    ])
  })

  test('of a snapshot has its name, version and size', async () => {
    const store = await Store.memory()
    const heard = listen('snapshot')
    await store.append([event, event])
    await store.snapshots.save('e', { name: 'sum', version: 1, state: { sum: 2 } })
    await store.close()
    expect(heard.at(-1)).toMatchObject([
      'asyncEnd',
      { path: undefined, name: 'sum', version: 1, bytes: expect.any(Number), durationMs },
    ])
  })

  test('of a compaction has what it removed, and a dry run has none', async () => {
    const store = await memoryStore()
    const heard = listen('compaction')
    await store.compact({ dryRun: true })
    expect(heard).toEqual([])
    const result = await store.compact()
    expect(heard.at(-1)).toEqual(['asyncEnd', { path: undefined, durationMs, result }])
  })

  test('of an opening and a closing tells how it was opened, and what that took', async () => {
    const path = temporaryFolder()
    const [opened, closed] = [listen('opening'), listen('closing')]
    const store = await Store.open(path)
    const { recovery } = store
    const trace = { path, readOnly: false }
    expect(opened).toEqual([
      ['start', trace],
      ['end', trace],
      ['asyncEnd', { ...trace, durationMs, result: recovery }],
    ])
    await store.close()
    expect(closed.at(-1)).toEqual(['asyncEnd', { ...trace, durationMs, result: undefined }])
    const refused = await rejected(
      () => Store.open(join(path, 'none'), { create: false }),
      'ERR_IO',
    )
    expect(opened.at(-1)?.[1]).toMatchObject({ error: refused })
  })

  test('of a deletion has its result, and a dry run has none', async () => {
    const store = await memoryStore()
    await store.append([event, event])
    const heard = listen('deletion')
    await store.delete('e', { dryRun: true })
    expect(heard).toEqual([])
    const ends = () => heard.splice(0).filter(([happened]) => happened === 'asyncEnd')
    const trace = { path: undefined, durationMs }
    const redacted = await store.redact('e')
    expect(ends()).toEqual([['asyncEnd', { ...trace, kind: 'redact', result: redacted }]])
    const deleted = await store.delete('e')
    expect(ends()).toEqual([['asyncEnd', { ...trace, kind: 'delete', result: deleted }]])
    const result = await store.undelete(deleted.id)
    expect(ends()).toEqual([['asyncEnd', { ...trace, kind: 'undelete', result }]])
  })

  test('of a retention rule tells how many events it has hidden', async () => {
    const store = await memoryStore()
    await store.append([event, event, event])
    const heard = listen('retention')
    await store.retention.set({ name: 'newest', match: {}, maxCount: 1 })
    expect(heard.at(-1)).toMatchObject(['asyncEnd', { name: 'newest', events: 2, durationMs }])
  })

  test('of a backup has its place and its result', async () => {
    const store = await openStore(temporaryFolder())
    const target = temporaryFolder()
    const heard = listen('backup')
    const result = await store.backup(target)
    expect(heard.at(-1)).toMatchObject(['asyncEnd', { target, result, durationMs }])
  })
})

test('what happens to a consumer is told: its begin and end, pauses, and what it parks', async () => {
  allowWarnings('TETRALOG_HANDLER_FAILED')
  const store = await memoryStore()
  const changes: ConsumerChange[] = []
  const note = (change: unknown) => void changes.push(change as ConsumerChange)
  subscribe('tetralog:consumer-change', note)
  stops.push(() => unsubscribe('tetralog:consumer-change', note))
  const problem = new Error('no address')
  let isDown = true
  const options = { attempts: 2, retryDelayMs: [1, 1] } as const
  const consumer = await store.consume(
    'mails',
    {},
    ({ entity }) => {
      if (isDown || entity === 'a') throw problem
    },
    { from: 'start', ...options },
  )
  const entities = Array.from({ length: 40 }, (_, n) => `e${n}`)
  await store.append(entities.map((entity) => ({ entity, fact: 'f' })))
  await vi.waitUntil(() => changes.some(({ change }) => change === 'pause'), 20_000)
  isDown = false
  await consumer.upTo()
  await store.append({ entity: 'a', fact: 'f' })
  await consumer.upTo()
  await consumer.close()
  const about = { path: undefined, name: 'mails' }
  expect(changes[0]).toEqual({ ...about, change: 'begin', position: -1 })
  const names = changes.map(({ change }) => change)
  expect(names.indexOf('resume')).toBeGreaterThan(names.indexOf('pause'))
  expect(changes.find(({ key }) => key === 'a')).toEqual({
    ...about,
    change: 'park',
    position: 40,
    key: 'a',
    error: problem,
  })
  expect(changes.at(-1)).toEqual({ ...about, change: 'end', position: 40 })
})

test('a subscription publishes its beginning and one end, however it ends', async () => {
  const [store, stop] = [await memoryStore(), new AbortController()]
  await store.append({ entity: 'e', fact: 'f' })
  const changes = messagesOf<SubscriptionChange>('tetralog:subscription-change')
  const expectEnded = (end: object = {}): void => {
    const id = changes[0]?.id
    expect(changes.splice(0)).toMatchObject([{ change: 'begin' }, { change: 'end', id, ...end }])
  }
  for await (const _ of store.subscribe()) break
  expectEnded({ position: 0 })
  for (const _ of ['aborted later', 'aborted before']) {
    store.subscribe({}, { signal: stop.signal })
    stop.abort()
    expectEnded()
  }
  const diverged = store.subscribe({}, { after: `${'0'.repeat(16)}:${'0'.repeat(16)}` })
  expectEnded({
    error: await rejected(() => diverged[Symbol.asyncIterator]().next(), 'ERR_CHECKPOINT_DIVERGED'),
  })
  store.subscribe()
  await store.close()
  expectEnded()
})

// A consumer runs on one node at a time, and is managed from any.
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, test, vi } from 'vitest'
import type { Consumer, RecordedEvent, Store } from '../../index.js'
import { consumerOwners } from '../../src/consumers/ownership/owners.js'
import { fromSystem } from '../../src/core/errors/errors.js'
import { embeddedContextOf, eventsOf, temporaryFolder } from '../helpers/stores.js'
import { shrinkTimeouts } from '../helpers/timeouts.js'
import { allowWarnings, OUTAGE_WARNINGS } from '../helpers/warnings.js'
import { eventually } from '../server/servers.js'
import { childNode } from './children.js'
import { MemoryJournal } from './memory-journal.js'
import { EVENT, filesWith, gate, hold, nodeOf, suspendTimeouts, twoNodes } from './nodes.js'

allowWarnings(...OUTAGE_WARNINGS)

const active = (consumer: Consumer) => eventually(() => expect(consumer.active).toBe(true))

async function noting(store: Store) {
  const seen: number[] = []
  const consumer = await store.consume('work', EVENT, ({ position }) => void seen.push(position), {
    from: 'start',
  })
  return { seen, consumer }
}

test('a second one stands by, and goes on where the first has closed', async () => {
  const { a, b } = await twoNodes()
  const first = await noting(a.store)
  await active(first.consumer)
  const second = await noting(b.store)
  await second.consumer.upTo((await b.store.append([EVENT, EVENT])).lastPosition)
  expect(second.consumer.active).toBe(false)
  expect(await b.store.consumers.get('work')).toMatchObject({ running: true, position: 1 })
  await a.store.close()
  await second.consumer.upTo((await b.store.append(EVENT)).position)
  expect([first.seen, second.seen]).toEqual([[0, 1], [2]])
})

test('a node that was killed has its consumer again when it is back', {
  tags: 'slow',
}, async () => {
  const [journal, folder] = [new MemoryJournal(), temporaryFolder()]
  const child = await childNode(journal.way(), { folder })
  await child.run(
    `await (await store.consume('work', { entity: 'e', fact: 'f' }, () => {}, { from: 'start' })).upTo()`,
  )
  await child.kill()
  const { consumer } = await noting((await nodeOf(journal, { folder })).store)
  // It stands by until its first heartbeat has ended its earlier run, but not for the 10 seconds in which a lease expires.
  await vi.waitFor(() => expect(consumer.active).toBe(true), 5000)
})

test('a silent node loses its consumer; when it is back it saves nothing, and its effect is not stored again', {
  tags: 'slow',
  timeout: 90_000,
}, async () => {
  shrinkTimeouts({ nodeGone: 3000, reportWithLease: 750 })
  const { a, b } = await twoNodes({ journalTimeoutMs: 60_000 })
  const [entered, goOn] = [gate(), gate()]
  const consume = (store: Store, by: string, before: () => unknown) =>
    store.consume(
      'work',
      EVENT,
      async (_, { append }) => {
        await before()
        await append({ entity: 'effects', fact: 'done', payload: by })
      },
      { from: 'start' },
    )
  const first = await consume(a.store, 'a', () => {
    entered.resolve()
    return goOn.promise
  })
  await a.store.append(EVENT)
  await entered.promise
  const release = hold(a.way)
  const second = await consume(b.store, 'b', () => {})
  await b.store.append([EVENT, EVENT])
  await expect.poll(() => second.active, { timeout: 50_000 }).toBe(true)
  await second.upTo()
  goOn.resolve()
  await sleep(1200)
  release()
  await eventually(() => expect(first.active).toBe(false))
  await first.close()
  await second.close()
  await a.store.sync()
  expect((await a.store.stream('effects').toArray()).map(({ payload }) => payload)).toEqual([
    'b',
    'b',
    'b',
  ])
  expect((await a.store.consumers.get('work'))?.position).toBeGreaterThanOrEqual(2)
})

test('what is parked on one node is retried and skipped from another', async () => {
  const { a, b } = await twoNodes()
  let fails = true
  const seen: string[] = []
  const handle = ({ entity }: RecordedEvent): void => {
    if (fails) throw new Error('not now')
    seen.push(entity)
  }
  const consumer = await a.store.consume('work', {}, handle, {
    from: 'start',
    attempts: 1,
    onParked() {},
  })
  await b.store.append([...eventsOf('x', 1), ...eventsOf('y', 1)])
  await eventually(async () => expect(await b.store.consumers.parked('work').count()).toBe(2))
  fails = false
  await b.store.consumers.skip('work', 'x')
  expect(await b.store.consumers.retry('work')).toBe(1)
  await eventually(async () =>
    expect([seen, await b.store.consumers.parked('work').count()]).toEqual([['y'], 0]),
  )
  await expect(b.store.consumers.skip('work', 'z')).rejects.toMatchObject({
    code: 'ERR_INVALID_ARGUMENT',
  })
  expect(consumer.active).toBe(true)
})

test('it is reset or deleted from another node only while it runs on none', {
  tags: 'slow',
}, async () => {
  const { a, b } = await twoNodes()
  await a.store.append([EVENT, EVENT])
  const { consumer } = await noting(a.store)
  await consumer.upTo()
  const running = { code: 'ERR_CONSUMER_RUNNING' }
  await expect(b.store.consumers.reset('work', { from: 'start' })).rejects.toMatchObject(running)
  await consumer.close()
  await b.store.consumers.reset('work', { from: 'start' })
  const again = await noting(a.store)
  await again.consumer.upTo()
  expect(again.seen).toEqual([0, 1])
  await again.consumer.close()
  expect(await b.store.consumers.delete('work')).toBe(true)
})

test('a reset waits while the lease is taken for another change, here or on another node', {
  tags: 'slow',
}, async () => {
  const { a, b } = await twoNodes()
  const { consumer } = await noting(a.store)
  await consumer.upTo((await a.store.append(EVENT)).position)
  await consumer.close()
  const entered = gate()
  const change = consumerOwners(embeddedContextOf(a.store)).whileStopped('work', () => {
    entered.resolve()
    return sleep(2500)
  })
  await entered.promise
  await b.store.sync()
  const resets = [a, b].map(({ store }) => store.consumers.reset('work', { from: 'start' }))
  await Promise.all([change, ...resets])
  expect(await b.store.consumers.get('work')).toMatchObject({ position: -1 })
})

test('it goes on by itself after the journal was away for longer than calls wait', {
  tags: 'slow',
}, async () => {
  const { a, b } = await twoNodes({ journalTimeoutMs: 500 })
  const resumeTimeouts = suspendTimeouts(a.store)
  const [entered, goOn] = [gate(), gate()]
  const consumer = await a.store.consume(
    'work',
    EVENT,
    async (_, { append }) => {
      entered.resolve()
      await goOn.promise
      await append({ entity: 'effects', fact: 'done' })
    },
    { from: 'start', attempts: 1000, retryDelayMs: [10, 10], onRetry() {} },
  )
  await eventually(() => b.store.append({ ...EVENT, id: '00000000-0000-4000-8000-000000000000' }))
  await entered.promise
  resumeTimeouts()
  a.way.isCut = true
  goOn.resolve()
  await sleep(1500)
  a.way.isCut = false
  await eventually(async () => expect(await b.store.stream('effects').count()).toBe(1))
  await active(consumer)
})

test('a slow handler that succeeds after its node has lost the consumer is not run a third time', {
  tags: 'slow',
  timeout: 90_000,
}, async () => {
  shrinkTimeouts({ nodeGone: 3000, reportWithLease: 750 })
  const { a, b } = await twoNodes({ journalTimeoutMs: 60_000 })
  const [entered, goOn] = [gate(), gate()]
  const calls: string[] = []
  const first = await a.store.consume(
    'work',
    EVENT,
    () => {
      calls.push('a')
      entered.resolve()
      return goOn.promise
    },
    { from: 'start' },
  )
  await a.store.append(EVENT)
  await entered.promise
  const release = hold(a.way)
  const second = await b.store.consume('work', EVENT, () => new Promise(() => calls.push('b')), {
    from: 'start',
  })
  await expect.poll(() => calls, { timeout: 50_000 }).toEqual(['a', 'b'])
  goOn.resolve()
  release()
  await eventually(() => expect(first.active).toBe(false))
  await second.close({ timeoutMs: 0 })
  await active(first)
  await first.upTo()
  expect(calls).toEqual(['a', 'b'])
})

test('it stands by at once on a node that has opened without its journal', async () => {
  const journal = new MemoryJournal()
  const { store, folder } = await nodeOf(journal)
  await store.close()
  const way = Object.assign(journal.way(), { isCut: true })
  const again = await nodeOf(journal, { folder, way, journalTimeoutMs: 600_000 })
  const { consumer } = await noting(again.store)
  expect(consumer.active).toBe(false)
  way.isCut = false
  await active(consumer)
})

test('two releases on nodes each handle what the other has passed', async () => {
  const { journal, a, b } = await twoNodes()
  const c = await nodeOf(journal)
  const handled: string[] = []
  const release = (store: Store, fact: string) =>
    store.consume('work', { fact: [fact, 'both'] }, (event) => void handled.push(event.fact), {
      from: 'start',
    })
  const events = ['old', 'new', 'both'].map((fact) => ({ ...EVENT, fact }))
  const first = await release(a.store, 'old')
  await c.store.sync()
  const [next, last] = [await release(b.store, 'new'), await release(c.store, 'old')]
  await first.upTo((await b.store.append(events)).lastPosition)
  const heal = hold(c.way)
  await a.store.close()
  await active(next)
  await next.upTo()
  await next.upTo((await b.store.append(events)).lastPosition)
  await b.store.close()
  heal()
  await active(last)
  await last.upTo()
  expect(handled).toEqual(['old', 'both', 'new', 'new', 'both', 'old'])
})

test('erasing on one node reaches errors, keys and saved states on the other', {
  tags: 'slow',
}, async () => {
  const { a, b } = await twoNodes()
  const people = ['redacted', 'deleted', 'kept'].map((name) => ({
    entity: `person:${name}`,
    fact: 'joined',
    payload: { email: `${name}@example.org` },
  }))
  await a.store.append(people)
  const bounce = ({ payload }: RecordedEvent): never => {
    throw new Error(`${(payload as { email: string }).email} bounces`)
  }
  const consumer = await a.store.consume('mails', {}, bounce, {
    from: 'start',
    attempts: 1,
    onRetry() {},
  })
  await consumer.upTo()
  const emails = {
    name: 'emails',
    snapshotEvery: 1,
    initial: (): unknown[] => [],
    apply: (all: unknown[], { payload }: RecordedEvent) => [...all, payload],
  }
  for (const { entity } of people) await a.store.load(emails, entity)
  await a.store.load(emails, [{ fact: 'joined' }])
  await b.store.consumers.parked('mails').count()

  await b.store.redact({ entity: 'person:redacted' }, { members: ['email'] })
  await b.store.delete('person:deleted')
  await b.store.compact()
  for (const { store, folder } of [a, b]) {
    const traces = () =>
      ['redacted@example.org', 'deleted@example.org', 'person:deleted'].flatMap((text) =>
        filesWith(folder, text),
      )
    await eventually(() => expect(traces()).toEqual([]))
    expect(await store.consumers.parked('mails').toArray()).toMatchObject([
      { key: 'person:kept', error: 'kept@example.org bounces' },
      { key: 'person:redacted', error: expect.stringContaining('erased') },
    ])
  }
})

test('a request that arrives while a node is still acquiring the lease gets its reply', async () => {
  const { a, b } = await twoNodes()
  const { position } = await a.store.append({ entity: 'order:1', fact: 'placed' })
  const { state } = embeddedContextOf(a.store)
  const change = state.change.bind(state)
  const [stored, asked] = [gate(), gate()]
  vi.spyOn(state, 'change').mockImplementation(async (kind, name, next) => {
    const value = await change(kind, name, next)
    if (!name.endsWith('consumer/mails')) return value
    stored.resolve()
    return asked.promise.then(() => value)
  })
  const starting = a.store.consume('mails', {}, () => {}, { from: 'start' })
  await stored.promise
  await b.store.sync()
  const reaching = (await b.store.consume('mails', {}, () => {}, { from: 'start' })).upTo(position)
  await vi.waitUntil(
    async () => (await state.list('node', 'question/').next()).value?.length,
    20_000,
  )
  await a.store.sync()
  asked.resolve()
  await Promise.all([starting, reaching])
})

test('a reply that does not fit on the disk at first is stored later', async () => {
  const { a, b } = await twoNodes()
  await a.store.consume('mails', {}, () => {}, { from: 'start' })
  await b.store.sync()
  const standby = await b.store.consume('mails', {}, () => {}, { from: 'start' })
  const { state } = embeddedContextOf(a.store)
  const commit = state.commit.bind(state)
  let replies = 0
  vi.spyOn(state, 'commit').mockImplementation(async (values, tokens) => {
    if (values[0]?.name.startsWith('question/') && ++replies === 1)
      throw fromSystem(
        'state',
        Object.assign(new Error('no space'), { code: 'ENOSPC', syscall: 'write' }),
      )
    return commit(values, tokens)
  })
  await standby.upTo((await b.store.append({ entity: 'order:1', fact: 'placed' })).position)
  expect(replies).toBe(2)
})

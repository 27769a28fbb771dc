// The writing calls of one store take effect in the order in which they were made, also if nobody awaits them.
import { describe, expect, test } from 'vitest'
import type { Store } from '../../index.js'
import { refused, rejected } from '../helpers/refusals.js'
import {
  eventsOf,
  memoryStore,
  openStore,
  temporaryFolder,
  testWithFiles,
} from '../helpers/stores.js'

const added = (payload: unknown) => ({ entity: 'cart', fact: 'added', payload })
const cartOf = async (store: Store) =>
  (await store.stream('cart').toArray()).map(({ payload }) => payload)

test('a deletion hides the appends before it, and none after it', async () => {
  const store = await memoryStore()
  for (let round = 0; round < 20; round++) {
    const [, { events }] = await Promise.all([
      store.append(added('old')),
      store.delete(round % 2 === 0 ? 'cart' : { fact: 'added' }),
      store.append(added(round)),
    ])
    expect([events, await cartOf(store)]).toEqual([round === 0 ? 1 : 2, [round]])
  }
})

test('so does a redaction, also among appends that are packed over several turns', async () => {
  const store = await memoryStore()
  const many = (payload: string) => Array.from({ length: 3000 }, () => added(payload.repeat(200)))
  const [, { events }] = await Promise.all([
    store.append(many('a')),
    store.redact('cart'),
    store.append(many('b')),
    store.append(added('last')),
  ])
  const cart = await cartOf(store)
  expect([events, cart.indexOf('b'.repeat(200)), cart.length]).toEqual([3000, 3000, 6001])
  expect(cart.at(-1)).toBe('last')
})

test('an append and a command are judged after the deletion before them', async () => {
  const store = await memoryStore()
  await store.append(added('old'))
  const count = { initial: () => 0, apply: (n: number) => n + 1 }
  const [, { state }] = await Promise.all([
    store.delete('cart', { expect: 0 }),
    store.append(added('new'), { unless: { match: { fact: 'added' } } }),
  ]).then(() => Promise.all([store.delete('cart'), store.execute(count, 'cart', () => added(1))]))
  expect(state).toBe(1)
})

test('an append that waits has copied its events at the call', async () => {
  const store = await memoryStore()
  const event = added({ n: 1 })
  const calls = [store.meta.set('a', 1), store.append(event)]
  Object.assign(event.payload as object, { n: 2 })
  await Promise.all(calls)
  expect(await cartOf(store)).toEqual([{ n: 1 }])
})

test('a value is stored when a later append is', async () => {
  const store = await memoryStore()
  for (let n = 0; n < 20; n++) {
    const set = store.meta.set('n', n)
    await store.append(added(n))
    expect(await store.meta.get('n')).toBe(n)
    await set
  }
})

test('rules, snapshots, consumers and compactions keep their order', async () => {
  const store = await memoryStore()
  await (await store.consume('work', {}, () => {}, { from: 'start' })).close()
  const results = await Promise.all([
    store.retention.set({ name: 'short', match: { entity: 'a' }, maxCount: 1 }),
    store.retention.delete('short'),
    store.append(eventsOf('a', 3)),
    store.snapshots.save('a', { version: 2, state: 'gone' }),
    store.snapshots.delete('a'),
    store.snapshots.save('a', { version: 1, state: 'first' }),
    store.snapshots.save('a', { version: 1, state: 'second' }),
    store.consumers.reset('work', { from: 'now', again: true }),
    store.append(added('secret')),
    store.delete('cart'),
    store.compact(),
  ])
  expect([results[1], results[4], results[10].events]).toEqual([true, 1, 1])
  expect(await store.stream('a').count()).toBe(3)
  expect(await store.snapshots.load('a')).toMatchObject({ version: 1, state: 'second' })
  expect(await store.consumers.get('work')).toMatchObject({ position: 2 })
})

test('skip() does not hold up appends, for which its consumer may be waiting', async () => {
  const store = await memoryStore()
  await store.append([added(1), added(2)])
  const fail = ({ payload }: { payload: unknown }) =>
    payload === 1 ? Promise.reject(new Error('no')) : undefined
  const consumer = await store.consume('work', { fact: 'added' }, fail, {
    from: 'start',
    attempts: 1,
    onRetry() {},
    onParked() {},
  })
  await consumer.upTo()
  const calls = [
    store.consumers.skip('work', 'cart'),
    store.append(added(3)),
    store.meta.set('a', 1),
    store.append(added(4)),
  ]
  await Promise.all(calls)
  await consumer.upTo()
  expect(await store.consumers.get('work')).toMatchObject({ position: 3, parked: 0 })
})

test('a call that is refused or aborted lets the later ones go on', async () => {
  const store = await memoryStore()
  const stop = new AbortController()
  const calls = [
    store.append(added('kept')),
    store.delete('cart', { expect: 7 }),
    store.delete('cart', { signal: stop.signal }),
    store.append(added('later')),
    store.meta.set('a', 1),
  ]
  stop.abort()
  const outcomes = (await Promise.allSettled(calls)).map(({ status }) => status[0]).join('')
  expect([outcomes, await cartOf(store)]).toEqual(['frrff', ['kept', 'later']])
})

testWithFiles('appendSync() cannot wait for a deletion, and is not hidden by it', async () => {
  const store = await memoryStore()
  const calls = [store.append(added('old')), store.delete('cart'), store.append(added('new'))]
  store.appendSync(added('newer'))
  await Promise.all(calls)
  expect(await cartOf(store)).toEqual(['new', 'newer'])
})

test('close() waits for the calls before it', async () => {
  const folder = temporaryFolder()
  const store = await openStore(folder)
  const calls = [
    store.append(added('old')),
    store.delete('cart'),
    store.meta.set('a', 1),
    store.append(added('new')),
  ]
  await Promise.all([store.close(), ...calls])
  const again = await openStore(folder)
  expect([await cartOf(again), await again.meta.get('a')]).toEqual([['new'], 1])
})

test('close() also stores the appends behind a call that was aborted', async () => {
  const store = await memoryStore()
  const stop = new AbortController()
  const calls = [
    store.append(added(1)),
    store.delete('cart', { signal: stop.signal }).catch(() => {}),
    store.append(added(2)),
  ]
  stop.abort()
  expect((await Promise.all([...calls, store.close()]))[2]).toMatchObject({ position: 1 })
})

testWithFiles('a backup has the appends that wait behind another call', async () => {
  const [store, folder] = [await openStore(temporaryFolder()), temporaryFolder()]
  await Promise.all([
    store.append(added(1)),
    store.meta.set('a', 1),
    store.append(added(2)),
    store.backup(folder),
  ])
  expect(await cartOf(await openStore(folder))).toEqual([1, 2])
})

test('consume() begins after a reset that was called before it', async () => {
  const store = await memoryStore()
  await store.append(added(1))
  const handled: unknown[] = []
  const consume = () =>
    store.consume('work', {}, ({ payload }) => void handled.push(payload), { from: 'start' })
  const first = await consume()
  await first.upTo()
  await first.close()
  const [, , second] = await Promise.all([
    store.append(added(2)),
    store.consumers.reset('work', { from: 'start' }),
    consume(),
  ])
  await second.upTo()
  expect(handled).toEqual([1, 1, 2])
})

describe('the signal of an append', () => {
  test('refuses it if it is aborted already', async () => {
    const store = await memoryStore()
    const signal = AbortSignal.abort('why')
    const error = await rejected(() => store.append(added(1), { signal }), 'ERR_ABORTED')
    expect([error.cause, await store.head()]).toEqual(['why', -1])
  })

  testWithFiles('does so for appendSync() too', async () => {
    const store = await memoryStore()
    refused(() => store.appendSync(added(1), { signal: AbortSignal.abort() }), 'ERR_ABORTED')
  })

  test.each([
    ['in its tick', 1, false],
    ['behind another call', 1, true],
    ['while it is packed', 20_000, false],
  ])('withdraws it %s, and the others are stored', async (_, count, isBehind) => {
    const store = await memoryStore()
    const stop = new AbortController()
    const events = Array.from({ length: count }, () => added('x'.repeat(100)))
    const first = [store.append(added('before')), isBehind && store.meta.set('a', 1)]
    const aborted = rejected(() => store.append(events, { signal: stop.signal }), 'ERR_ABORTED')
    const after = store.append(added('after'))
    if (isBehind) await new Promise(process.nextTick)
    stop.abort()
    await Promise.all([...first, aborted, after])
    expect(await cartOf(store)).toEqual(['before', 'after'])
  })

  test('does nothing once the append has resolved', async () => {
    const store = await memoryStore()
    const stop = new AbortController()
    await store.append(added(1), { signal: stop.signal })
    stop.abort()
    expect(await cartOf(store)).toEqual([1])
  })
})

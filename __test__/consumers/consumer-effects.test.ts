// Appends of handlers, also when these run again.
import { cpSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test, vi } from 'vitest'
import {
  type Delivery,
  type Fold,
  PermanentError,
  type Receipt,
  type RecordedEvent,
  RetryLater,
  type Store,
} from '../../index.js'
import { rejected, rejectedArgument } from '../helpers/refusals.js'
import { eventsOf, memoryStore, openStore, temporaryFolder } from '../helpers/stores.js'
import { allowWarnings } from '../helpers/warnings.js'

const AT_ONCE = { from: 'start', retryDelayMs: [1, 1] } as const

type Handler = (event: RecordedEvent, delivery: Delivery) => unknown

const effects = (store: Store) => store.query({ fact: 'effect' }).count()

test('an append of a handler that runs again with the same facts is made once, whatever else it wants then', async () => {
  allowWarnings('TETRALOG_HANDLER_FAILED')
  const store = await memoryStore()
  await store.append(eventsOf('a', 1))
  const receipts: Receipt[] = []
  const consumer = await store.consume(
    'c',
    { entity: 'a' },
    async (_, { append, attempt }) => {
      const events = eventsOf(`effect ${attempt}`, attempt).map((event) => ({
        ...event,
        fact: 'effect',
      }))
      receipts.push(await append(events, { expect: { [`effect ${attempt}`]: 'none' } }))
      if (attempt < 3) throw new Error('after its append')
    },
    AT_ONCE,
  )
  await consumer.upTo()
  const [first, ...others] = receipts
  expect(first).toMatchObject({ count: 1, duplicate: false })
  expect(others).toEqual([
    { ...first, duplicate: true },
    { ...first, duplicate: true },
  ])
  expect(await store.head()).toBe(1)
})

/** Appends one of the facts in each attempt, and returns the receipts. `end` is called after each append. */
async function deciding(store: Store, facts: string[], end: (left: number) => unknown, more = {}) {
  const receipts: Receipt[] = []
  const handler: Handler = async (_, { append }) => {
    receipts.push(await append({ entity: 'b', fact: facts.shift() as string }))
    await end(facts.length)
  }
  const quiet = { onRetry() {}, onParked() {} }
  const options = { ...AT_ONCE, ...quiet, ...more }
  return { receipts, consumer: await store.consume('c', { entity: 'a' }, handler, options) }
}

const decisions = async (store: Store) =>
  (await store.stream('b').toArray()).map(({ fact }) => fact)

const failing = (error: Error) => (left: number) => left > 0 && Promise.reject(error)

test.each([
  ['an error', new Error('timeout'), {}],
  ['RetryLater', new RetryLater(1), {}],
  ['an error of a worker', new Error('timeout'), { distribute: true }],
  ['RetryLater of a worker', new RetryLater(1), { distribute: true }],
  ['RetryLater in a timer', new RetryLater(1), { due: { afterMs: 0 } }],
])('after %s, a handler may store another fact, and stores each once', async (_, error, more) => {
  const store = await memoryStore()
  await store.append(eventsOf('a', 1))
  const facts = ['failed', 'failed', 'pending', 'failed', 'charged']
  const { consumer, receipts } = await deciding(store, facts, failing(error), {
    attempts: 9,
    ...more,
  })
  await vi.waitFor(() => expect(receipts).toHaveLength(5), { timeout: 10_000 })
  await consumer.close()
  expect(await decisions(store)).toEqual(['failed', 'pending', 'charged'])
  expect(receipts.map(({ version }) => version)).toEqual([0, 0, 1, 0, 2])
})

test('a dead letter may store another fact when it is retried after a restart', async () => {
  const store = await memoryStore()
  await store.append(eventsOf('a', 1))
  const [facts, end] = [['failed', 'charged'], failing(new PermanentError('declined'))]
  const { consumer } = await deciding(store, facts, end)
  await vi.waitFor(async () => expect(await store.consumers.parked('c').count()).toBe(1))
  await consumer.close()
  await deciding(store, facts, end)
  await store.consumers.retry('c')
  await vi.waitFor(async () => expect(await decisions(store)).toEqual(['failed', 'charged']))
})

test('a decision stands if its attempt has not thrown, whatever earlier attempts did', async () => {
  const store = await memoryStore()
  await store.append(eventsOf('a', 1))
  const hanging = (left: number) =>
    left > 0 ? Promise.reject(new Error('timeout')) : new Promise(() => {})
  const first = await deciding(store, ['failed', 'approved'], hanging)
  await vi.waitFor(() => expect(first.receipts).toHaveLength(2))
  await first.consumer.close({ timeoutMs: 0 })
  const second = await deciding(store, ['rejected'], () => {})
  await second.consumer.upTo()
  expect(second.receipts).toEqual([{ ...first.receipts[1], duplicate: true }])
  expect(await decisions(store)).toEqual(['failed', 'approved'])
})

test.each([{}, { distribute: true }])(
  'with %o, an append that a failed attempt has left running may be superseded, but not a later one',
  async (more) => {
    const store = await memoryStore()
    await store.append(eventsOf('a', 1))
    const facts = ['failed', 'approved', 'rejected']
    const handler: Handler = async (_, { append }) => {
      const appending = append({ entity: 'b', fact: facts.shift() as string })
      if (facts.length === 2) throw new Error('timeout')
      await appending
      if (facts.length === 1) await new Promise(() => {})
    }
    const options = { ...AT_ONCE, onRetry() {}, ...more }
    const first = await store.consume('c', { entity: 'a' }, handler, options)
    await vi.waitFor(async () => expect(await decisions(store)).toEqual(['failed', 'approved']))
    await first.close({ timeoutMs: 0 })
    await (await store.consume('c', { entity: 'a' }, handler, options)).upTo()
    expect([facts, await decisions(store)]).toEqual([[], ['failed', 'approved']])
  },
)

test('steps are appended once each, and a second append needs one', async () => {
  allowWarnings('TETRALOG_HANDLER_FAILED')
  const store = await memoryStore()
  await store.append(eventsOf('a', 1))
  const effect = { entity: 'b', fact: 'effect' }
  let refusal: Promise<unknown> | undefined
  const consumer = await store.consume(
    'c',
    { entity: 'a' },
    async (_, { append, attempt }) => {
      await append(effect)
      refusal = rejectedArgument(() => append(effect), 'options.step')
      await refusal
      await append(effect, { step: 'next' })
      // One that has failed may be tried again.
      await rejected(
        () => append(effect, { step: 'last', expect: 'none' }),
        'ERR_WRONG_EXPECTED_VERSION',
      )
      await append(effect, { step: 'last' })
      if (attempt === 1) throw new Error('again')
    },
    AT_ONCE,
  )
  await consumer.upTo()
  await refusal
  expect(await store.version('b')).toBe(2)
})

test('a decision of a handler that runs again is made once for each entity', async () => {
  allowWarnings('TETRALOG_HANDLER_FAILED')
  const store = await memoryStore()
  await store.append(eventsOf('a', 1))
  const count: Fold<number> = { initial: () => 0, apply: (sum) => sum + 1 }
  const decided: string[] = []
  const consumer = await store.consume(
    'c',
    { entity: 'a' },
    async (_, { execute, attempt }) => {
      for (const entity of ['b', 'c']) {
        const decide = (sum: number) => {
          decided.push(`${entity}${sum} ${attempt}`)
          return { fact: 'effect' }
        }
        const { state, receipt } = await execute(count, entity, decide)
        expect([state, receipt?.duplicate]).toEqual([1, attempt > 1])
        await rejectedArgument(() => execute(count, entity, decide), 'options.id')
      }
      if (attempt < 3) throw new Error('after its appends')
    },
    AT_ONCE,
  )
  await consumer.upTo()
  expect(decided).toEqual(['b0 1', 'c0 1'])
  expect(await effects(store)).toBe(2)
})

test('events that come again have no second effect, unless that is wanted', async () => {
  const store = await memoryStore()
  await store.append(eventsOf('a', 3))
  let runs = 0
  const handler: Handler = async (event, { append }) => {
    runs++
    await append({ entity: `b${runs}`, fact: 'effect', payload: event.position })
  }
  const run = async () => {
    const consumer = await store.consume('c', { entity: 'a' }, handler, { from: 'start' })
    await consumer.upTo()
    await consumer.close()
    return [runs, await effects(store)]
  }
  expect(await run()).toEqual([3, 3])
  await store.consumers.reset('c', { from: 'start' })
  expect(await run()).toEqual([6, 3])
  await store.consumers.reset('c', { from: 1, again: true })
  expect(await run()).toEqual([8, 5])
  expect(await store.latest('$consumer/c')).toMatchObject({ fact: '$again', version: 0 })
  expect(await store.consumers.delete('c')).toBe(true)
  expect(await store.consumers.delete('c')).toBe(false)
  expect(await store.consumers.get('c')).toBe(undefined)
  expect(await run()).toEqual([11, 6])
})

test('with an older state log events come again, and effects stay single', async () => {
  const folder = temporaryFolder()
  const saved = join(temporaryFolder(), 'state')
  const handled: number[] = []
  const handler: Handler = async (event, { append }) => {
    handled.push(event.position)
    await append({ entity: `b${handled.length}`, fact: 'effect' })
  }
  for (let round = 0; round < 2; round++) {
    const store = await openStore(folder)
    await store.append(eventsOf('a', 2))
    const consumer = await store.consume('c', { entity: 'a' }, handler, { from: 'start' })
    await consumer.upTo()
    await store.close()
    if (round === 0) cpSync(join(folder, 'state'), saved, { recursive: true })
  }
  rmSync(join(folder, 'state'), { recursive: true })
  cpSync(saved, join(folder, 'state'), { recursive: true })
  const store = await openStore(folder)
  const consumer = await store.consume('c', { entity: 'a' }, handler, { from: 'start' })
  await consumer.upTo()
  expect(handled).toEqual([0, 1, 4, 5, 4, 5])
  expect(await effects(store)).toBe(4)
})

test('a consumer whose place is lost does not begin on its own', async () => {
  // A second after opening, the store notices that its rules may be lost too.
  allowWarnings('TASK_FAILING')
  const folder = temporaryFolder()
  const store = await openStore(folder)
  await store.append(eventsOf('a', 2))
  await (await store.consume('c', {}, () => {}, { from: 'start' })).upTo()
  await store.close()
  rmSync(join(folder, 'state'), { recursive: true })
  const again = await openStore(folder)
  await rejected(() => again.consume('c', {}, () => {}, { from: 'start' }), 'ERR_STATE_LOST')
  await rejected(() => again.consumers.reset('c', { from: 9 }), 'ERR_POSITION_AHEAD')
  await again.consumers.reset('c', { from: 1 })
  const handled: number[] = []
  const consumer = await again.consume('c', {}, ({ position }) => void handled.push(position), {
    from: 'start',
  })
  await consumer.upTo()
  expect(handled).toEqual([1])
})

test('a consumer whose place is lost can be forgotten', async () => {
  allowWarnings('TASK_FAILING')
  const folder = temporaryFolder()
  const store = await openStore(folder)
  await (await store.consume('c', {}, () => {}, { from: 'start' })).close()
  await store.close()
  rmSync(join(folder, 'state'), { recursive: true })
  const again = await openStore(folder)
  expect(await again.consumers.delete('c')).toBe(true)
  expect(await again.consumers.delete('c')).toBe(false)
  await again.consume('c', {}, () => {}, { from: 'start' })
})

// Signs of work that a consumer has not done.
import { setImmediate } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { manualTime, type RecordedEvent, Store } from '../../index.js'
import { rejected, rejectedArgument } from '../helpers/refusals.js'
import { eventsOf, memoryStore, testWithFiles } from '../helpers/stores.js'
import { warningsOf } from '../helpers/warnings.js'

/** Lets ten seconds go by, in steps after each of which the consumers come to rest. */
async function pass(time: ReturnType<typeof manualTime>): Promise<void> {
  for (let step = 0; step < 100; step++) await time.advance(100)
}

test('a handler that fails for every event is seen in a warning and in the state of its consumer', async () => {
  const time = manualTime()
  const store = await Store.memory({ time })
  await store.append([...eventsOf('a', 1), ...eventsOf('b', 1)])
  const fail = ({ position }: RecordedEvent): void => {
    throw new Error(`no address in ${position}`)
  }
  const warnings = await warningsOf('TETRALOG_HANDLER_FAILED', async () => {
    await store.consume('mails', {}, fail, { from: 'start' })
    await pass(time)
  })
  expect(warnings).toEqual([
    expect.stringMatching(/'mails'.* position 0: no address in 0\. .*onRetry/),
  ])
  const signs = { position: 1, lag: 2, unfinished: 2, parked: 0 }
  const error = expect.stringMatching(/^no address in [01]$/)
  expect(await store.consumers.get('mails')).toMatchObject({ ...signs, error, paused: true })
  await store.close()
})

test('a program that hears of failures gets no warning, and an error is gone after a success', async () => {
  const store = await memoryStore()
  await store.append(eventsOf('a', 1))
  const errors: (string | undefined)[] = []
  const warnings = await warningsOf('TETRALOG_HANDLER_FAILED', async () => {
    const consumer = await store.consume(
      'c',
      {},
      async (_, { attempt }) => {
        errors.push((await store.consumers.get('c'))?.error)
        if (attempt === 1) throw new Error('not yet')
      },
      { from: 'start', retryDelayMs: [1, 1], onRetry: () => {} },
    )
    await consumer.upTo()
  })
  expect(warnings).toEqual([])
  expect(errors).toEqual([undefined, 'not yet'])
  expect(await store.consumers.get('c')).toMatchObject({ lag: 0, unfinished: 0, error: undefined })
})

test('a handler that never ends is seen, also when its consumer has stopped', async () => {
  const time = manualTime()
  const store = await Store.memory({ time })
  await store.append([...eventsOf('a', 1), ...eventsOf('b', 3)])
  const hang = ({ entity }: RecordedEvent): unknown =>
    entity === 'a' ? new Promise(() => {}) : undefined
  const consumer = await store.consume('c', {}, hang, { from: 'start' })
  await pass(time)
  const signs = { position: 3, lag: 4, unfinished: 1, parked: 0, error: undefined }
  expect(await store.consumers.get('c')).toMatchObject({ ...signs, running: true })
  await consumer.close({ timeoutMs: 0 })
  expect(await store.consumers.get('c')).toMatchObject({ ...signs, running: false })
  await store.close()
})

test('a name that no consumer has is refused, with the one that was probably meant', async () => {
  const store = await memoryStore()
  await (await store.consume('mail', {}, () => {}, { from: 'start' })).close()
  const { consumers } = store
  for (const call of [
    () => consumers.reset('mial', { from: 'start' }),
    () => consumers.retry('mial'),
    () => consumers.skip('mial', 'a'),
    () => consumers.parked('mial').toArray(),
  ]) {
    await rejected(call, 'ERR_INVALID_ARGUMENT', { argument: 'name', suggestion: 'mail' })
  }
  expect(await consumers.get('mial')).toBe(undefined)
})

test('a misspelt option of an append in a handler is told from the step', async () => {
  const store = await memoryStore()
  await store.append(eventsOf('a', 1))
  const consumer = await store.consume(
    'c',
    { entity: 'a' },
    async (_, { append }) => {
      const options = { stepp: 'a' } as object
      const refusal = await rejectedArgument(
        () => append({ entity: 'b', fact: 'f' }, options),
        'options.stepp',
      )
      expect(refusal).toMatchObject({ suggestion: 'step' })
    },
    { from: 'start', attempts: 1, onExhausted: 'stop' },
  )
  await consumer.upTo()
})

testWithFiles(
  'a consumer that waits has no lag because of events that do not concern it',
  async () => {
    const store = await memoryStore()
    const consumer = await store.consume('mails', { entity: 'a' }, () => {}, { from: 'start' })
    await store.append(eventsOf('a', 1))
    await consumer.upTo()
    for (let position = 1; position <= 20; position++) {
      await setImmediate()
      await store.append(eventsOf('b', 1))
      expect(await store.consumers.get('mails')).toMatchObject({ position, lag: 0 })
    }
  },
)

test.each(['runs', 'is closed', 'still has the event'])(
  'a compaction erases the error of a redacted event while its consumer %s',
  async (state) => {
    const store = await memoryStore()
    await store.append({
      entity: 'booking:1',
      fact: 'booked',
      payload: { email: 'ada@example.org' },
    })
    const erase = async () => {
      await store.redact({ entity: 'booking:1' }, { members: ['email'] })
      await store.compact()
    }
    const bounce = async ({ payload }: { payload: unknown }) => {
      if (state === 'still has the event') await erase()
      throw new Error(`${JSON.stringify(payload)} bounces`)
    }
    const consumer = await store.consume('mails', {}, bounce, {
      from: 'start',
      attempts: 1,
      onRetry() {},
      onParked() {},
    })
    await consumer.upTo()
    if (state === 'is closed') await consumer.close()
    if (state !== 'still has the event') await erase()
    const error = expect.stringContaining('was erased')
    expect(await store.consumers.parked('mails').toArray()).toMatchObject([{ position: 0, error }])
    expect(await store.consumers.get('mails')).toMatchObject({ parked: 1, error })
  },
)

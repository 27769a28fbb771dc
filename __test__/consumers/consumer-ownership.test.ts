// The owner of a consumer starts again after whatever may pass, and stops without saving after a bug.
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, test, vi } from 'vitest'
import { Store } from '../../index.js'
import { RETRY_PARKED, SAVE_CONSUMER } from '../../src/consumers/calls.js'
import { consumerOwners } from '../../src/consumers/ownership/owners.js'
import { SETTLE } from '../../src/consumers/pull/calls.js'
import { LogReader } from '../../src/consumers/run/log-reader.js'
import { Schedule } from '../../src/consumers/state/schedule.js'
import { fromData } from '../../src/core/errors/error-data.js'
import { fromNative } from '../../src/core/errors/errors.js'
import { invariant } from '../../src/core/errors/invariant.js'
import { contextOf } from '../../src/store.js'
import { filesWith, gate } from '../cluster/nodes.js'
import { embeddedContextOf, memoryStore, openStore, temporaryFolder } from '../helpers/stores.js'
import { shrinkTimeouts } from '../helpers/timeouts.js'
import { nextWarning, warningsOf } from '../helpers/warnings.js'
import { eventually } from '../server/servers.js'

const PLACED = { entity: 'order:1', fact: 'placed' }

async function withClient() {
  const folder = temporaryFolder()
  const store = await openStore(folder)
  const { url } = await store.serve({ port: 0, host: '127.0.0.1', anonymous: true })
  return { folder, store, client: await Store.connect(url) }
}

function failAsFull(): never {
  const full = { code: 'ERR_DISK_FULL', message: 'The disk is full.', retryable: true }
  throw fromNative(new Error(JSON.stringify(full)))
}

/** Calls `before` ahead of each save that the store's consumers make, or ahead of another call to its writer. */
function beforeSaves(
  store: Store,
  before: (saved: object) => unknown,
  watched: object = SAVE_CONSUMER,
): void {
  const { writer } = contextOf(store, 'test')
  const call = writer.call.bind(writer)
  vi.spyOn(writer, 'call').mockImplementation(async (declared, given, ...rest) => {
    if (declared === watched) await before(given as object)
    return call(declared, given, ...rest)
  })
}

test('a standby that takes over on a full disk starts once there is room', async () => {
  const { store, client } = await withClient()
  await using _ = client
  const active = await store.consume('mails', {}, () => {}, { from: 'start' })
  const handled: number[] = []
  const standby = await client.consume('mails', {}, ({ position }) => void handled.push(position), {
    from: 'start',
  })
  let failures = 0
  beforeSaves(client, () => ++failures <= 3 && failAsFull())
  await active.close()
  const { position } = await store.append(PLACED)
  await standby.upTo(position)
  expect([handled, failures > 3]).toEqual([[position], true])
})

test.each(['run', 'save its progress'])(
  'a consumer that cannot %s says why, in its status and in a warning',
  async (what) => {
    shrinkTimeouts({ problemCheck: 20 })
    const { store, client } = await withClient()
    await using _ = client
    const active =
      what === 'run' ? await store.consume('mails', {}, () => {}, { from: 'start' }) : undefined
    await using consumer = await client.consume('mails', {}, () => {}, { from: 'start' })
    const problemOf = async (via: Store) => (await via.consumers.get('mails'))?.problem
    const text = `The consumer 'mails' cannot ${what}, and keeps trying. The disk is full.`
    let isFull = true
    beforeSaves(client, () => isFull && failAsFull())
    const logged = nextWarning('CONSUMER_FAILING')
    const warnings = await warningsOf('CONSUMER_FAILING', async () => {
      await active?.close()
      const { position } = await store.append(PLACED)
      for (const via of [store, client])
        await eventually(async () =>
          expect(await problemOf(via)).toContain(`${text} It has waited since 20`),
        )
      await logged
      isFull = false
      await consumer.upTo(position)
      await eventually(async () => expect(await problemOf(store)).toBeUndefined())
    })
    expect(warnings).toEqual([expect.stringContaining(text)])
  },
)

test('a consumer whose runs start but keep failing waits ever longer, and warns', async () => {
  shrinkTimeouts({ problemCheck: 100 })
  const store = await memoryStore()
  const failure = { code: 'ERR_BUCKET', message: 'It is down.', reason: 'unreachable' }
  const reading = vi
    .spyOn(LogReader.prototype, 'run')
    .mockImplementation(() => sleep(1).then(() => Promise.reject(fromData(failure))))
  const consumer = await store.consume('mails', {}, () => {}, { from: 'start' })
  const warnings = await warningsOf('CONSUMER_FAILING', () => once(process, 'warning'))
  expect(reading.mock.calls.length).toBeLessThan(10)
  reading.mockRestore()
  expect(warnings).toEqual([
    expect.stringContaining("'mails' cannot run, and keeps trying. It is down."),
  ])
  await consumer.upTo((await store.append(PLACED)).position)
})

test('a worker that cannot report its results warns, and reports them later', async () => {
  const store = await memoryStore()
  shrinkTimeouts({ longWait: 0 })
  const handler = vi.fn()
  const worker = await store.consume('mails', {}, handler, { from: 'start', distribute: true })
  let failures = 0
  const isResult = (given: object) => JSON.stringify(given).includes('"done"')
  beforeSaves(store, (given) => isResult(given) && ++failures <= 2 && failAsFull(), SETTLE)
  const warnings = await warningsOf('TASK_FAILING', async () =>
    worker.upTo((await store.append(PLACED)).position),
  )
  expect(warnings).toEqual([expect.stringMatching(/'mails' cannot report.*The disk is full/)])
  expect(handler).toHaveBeenCalledOnce()
})

test('a dead letter whose first save arrives after a compaction is refused', {
  tags: 'slow',
}, async () => {
  const { folder, store, client } = await withClient()
  await using _ = client
  shrinkTimeouts({ ownerReply: 500 })
  const [held, compacted] = [gate(), gate()]
  beforeSaves(client, (saved) => {
    if (!('keys' in saved) || `${saved.keys}` === '') return undefined
    held.resolve()
    return compacted.promise
  })
  const bounce = () => Promise.reject(new Error('ada@example.org bounces'))
  const consumer = await client.consume('mails', {}, bounce, {
    from: 'start',
    attempts: 1,
    onParked() {},
  })
  await store.append(PLACED)
  await held.promise
  await store.delete('order:1')
  await store.compact()
  compacted.resolve()
  await eventually(async () =>
    expect(await store.consumers.get('mails')).toMatchObject({ running: true, parked: 0, lag: 0 }),
  )
  await consumer.close()
  expect(filesWith(folder, 'ada@example.org')).toEqual([])
})

test.each(['running', 'stopped'])(
  'skip() on a %s consumer fails if a retry has taken the event first',
  async (how) => {
    const store = await memoryStore()
    await store.append(PLACED)
    const bounce = () => Promise.reject(new Error('bounces'))
    const consumer = await store.consume('mails', {}, bounce, {
      from: 'start',
      attempts: 1,
      onParked() {},
    })
    await consumer.upTo()
    if (how === 'stopped') await consumer.close()
    // The retry comes after the skip has chosen its event.
    const { writer } = embeddedContextOf(store)
    const ask = consumerOwners(embeddedContextOf(store)).ask.bind(
      consumerOwners(embeddedContextOf(store)),
    )
    vi.spyOn(consumerOwners(embeddedContextOf(store)), 'ask').mockImplementation(
      async (name, to, ...rest) => {
        if (to === 'skip')
          await sleep(5).then(() => writer.call(RETRY_PARKED, { name, key: undefined }))
        return ask(name, to, ...rest)
      },
    )
    await expect(store.consumers.skip('mails', 'order:1')).rejects.toMatchObject({
      code: 'ERR_INVALID_ARGUMENT',
    })
  },
)

test('a failed assertion stops the consumer, which saves nothing more', async () => {
  const store = await memoryStore()
  await store.append([PLACED, PLACED])
  const { done } = Schedule.prototype
  const spy = vi.spyOn(Schedule.prototype, 'done').mockImplementation(function (
    this: Schedule,
    key,
  ) {
    done.call(this, key)
    invariant(false, 'this test has no bug')
  })
  try {
    const consumer = await store.consume('mails', {}, async () => {}, { from: 'start' })
    await expect(consumer.stopped).rejects.toMatchObject({
      code: 'ERR_INTERNAL',
      message: expect.stringContaining('this test has no bug'),
    })
  } finally {
    spy.mockRestore()
  }
  expect(await store.consumers.get('mails')).toMatchObject({ position: -1, running: false })
})

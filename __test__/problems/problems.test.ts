// `problems()` of consumers, projections and the vault. Each entry appears with its cause, and goes with it.
import { describe, expect, test, vi } from 'vitest'
import { manualTime, PermanentError, type RecordedEvent, Store } from '../../index.js'
import { projectionRegistry } from '../../src/folds/projections/registry.js'
import { projectInto } from '../../src/sql/index.js'
import { declaringStore, registered } from '../helpers/encryption.js'
import { rejected } from '../helpers/refusals.js'
import { embeddedContextOf, memoryStore, testOfWriter } from '../helpers/stores.js'
import { allowWarnings } from '../helpers/warnings.js'
import { memoryDatabase } from '../sql/databases.js'

const PLACED = { entity: 'order:1', fact: 'placed' }
const DAY_MS = 86_400_000
const QUIET = { from: 'start', onRetry() {}, onParked() {}, retryDelayMs: [5, 20] } as const

const listed = async (store: Store) =>
  (await store.problems()).map(({ code, name }) => [code, name].join(' ').trim())
const polled = (store: Store) => expect.poll(() => listed(store))

test('a store in use has no problems, and a closed one rejects', async () => {
  const store = await memoryStore()
  expect(await store.problems()).toEqual([])
  await store.append(PLACED)
  await (await store.consume('mailer', {}, () => {}, { from: 'start' })).upTo()
  await store.project({ name: 'count', revision: 1, initial: () => 0, apply: (n) => n + 1 }).upTo()
  expect(await store.problems()).toEqual([])
  await store.close()
  await rejected(() => store.problems(), 'ERR_CLOSED')
})

describe('a consumer', () => {
  test('that was closed is a problem only while events wait for it', async () => {
    const store = await memoryStore()
    const start = () => store.consume('mailer', { fact: 'placed' }, () => {}, { from: 'start' })
    await (await start()).close()
    await store.append({ ...PLACED, fact: 'paid' })
    expect(await listed(store)).toEqual([])
    await store.append(PLACED)
    expect(await listed(store)).toEqual(['CONSUMER_STOPPED mailer'])
    await start()
    expect(await listed(store)).toEqual([])
  })

  testOfWriter('that was closed is a problem once a timer is due', async () => {
    const time = manualTime(new Date('2026-01-01'))
    await using store = await Store.memory({ time })
    await store.append(PLACED)
    const timers = await store.consume('timers', {}, () => {}, {
      from: 'start',
      due: { afterMs: 1000 },
    })
    await timers.upTo()
    await timers.close()
    expect(await listed(store)).toEqual([])
    await time.advance(1000)
    expect(await listed(store)).toEqual(['CONSUMER_STOPPED timers'])
    await store.consumers.delete('timers')
    expect(await listed(store)).toEqual([])
  })

  test('that has stopped with an error is listed', async () => {
    const store = await memoryStore()
    await store.append(PLACED)
    const failing = () => Promise.reject(new PermanentError('no such address'))
    const mailer = await store.consume('mailer', {}, failing, { ...QUIET, onExhausted: 'stop' })
    await expect(mailer.stopped).rejects.toThrow()
    await polled(store).toEqual(['CONSUMER_STOPPED mailer'])
  })

  test('with dead letters is listed with its error, until they are skipped', async () => {
    const store = await memoryStore()
    await store.append(PLACED)
    const failing = () => Promise.reject(new PermanentError('no such address'))
    await (await store.consume('mailer', {}, failing, QUIET)).upTo()
    expect(await store.problems()).toEqual([
      {
        code: 'DEAD_LETTERS',
        name: 'mailer',
        message: expect.stringMatching(/1 dead letter\. .*consumers\.retry\(\).*no such address/),
      },
    ])
    await store.consumers.skip('mailer', 'order:1')
    expect(await listed(store)).toEqual([])
  })

  test.each([
    ['entity', 'CONSUMER_PAUSED mailer'],
    ['log', 'CONSUMER_FAILING mailer'],
  ] as const)('in %s order is listed during an outage', async (order, expected) => {
    const store = await memoryStore()
    await store.append(Array.from({ length: 50 }, (_, n) => ({ ...PLACED, entity: `order:${n}` })))
    let isDown = true
    const send = () => (isDown ? Promise.reject(new Error('down')) : undefined)
    const mailer = await store.consume('mailer', {}, send, { ...QUIET, order, attempts: 1000 })
    await polled(store).toEqual([expected])
    isDown = false
    await mailer.upTo()
    expect(await listed(store)).toEqual([])
  })
})

describe('a projection', () => {
  const failing = {
    name: 'total',
    revision: 1,
    initial: () => 0,
    apply: () => expect.fail('not a number'),
  }

  test.each(['closed', 'started again'])(
    'that has failed is listed until it is %s',
    async (how) => {
      const store = await memoryStore()
      await store.append(PLACED)
      const projection = store.project(failing, { fact: 'placed' })
      await expect(projection.stopped).rejects.toThrow()
      const message = expect.stringMatching(/project\(\) again\.$/)
      expect(await store.problems()).toEqual([
        { code: 'PROJECTION_STOPPED', name: 'total', message },
      ])
      await store.project({ ...failing, name: 'other', apply: () => 1 }, { fact: 'placed' }).upTo()
      expect(await listed(store)).toEqual(['PROJECTION_STOPPED total'])
      if (how === 'closed') await projection.close()
      else
        await store.project({ ...failing, revision: 2, apply: () => 1 }, { fact: 'placed' }).upTo()
      expect(await listed(store)).toEqual([])
    },
  )

  test('into SQL is listed while apply fails, and while nobody runs it', async () => {
    const store = await memoryStore()
    let isBroken = true
    const orders = await projectInto(store, memoryDatabase(), {
      remove: 'never',
      name: 'orders',
      reset() {},
      apply: () => void (isBroken && expect.fail('no such column')),
      onRetry() {},
    })
    await store.append(PLACED)
    await polled(store).toEqual([`PROJECTION_FAILING ${orders.consumer}`])
    expect((await store.problems())[0]?.message).toContain('no such column')
    isBroken = false
    await orders.upTo()
    await polled(store).toEqual([])
    await orders.close()
    expect(await listed(store)).toEqual([])
    await store.append(PLACED)
    expect(await listed(store)).toEqual([`PROJECTION_STOPPED ${orders.consumer}`])
  })
})

testOfWriter('a retention rule is listed while it cannot be applied', async () => {
  allowWarnings('TASK_FAILING')
  const time = manualTime(new Date('2026-01-01'))
  await using store = await Store.memory({ time })
  await store.append(PLACED)
  await store.retention.set({ name: 'day', match: { entity: 'order:1' }, maxAgeMs: DAY_MS })
  const hide = vi.spyOn(projectionRegistry(embeddedContextOf(store)), 'hide')
  const aDayLater = () => time.advance(DAY_MS).then(() => store.problems())
  hide.mockRejectedValue(new Error('The disk is full.'))
  await expect
    .poll(aDayLater)
    .toEqual([{ code: 'TASK_FAILING', message: expect.stringMatching(/'day'.*disk is full/) }])
  hide.mockRestore()
  await expect.poll(aDayLater).toEqual([])
})

describe('with encryption', () => {
  test('no message quotes decrypted data', async () => {
    allowWarnings('PROJECTION_STOPPED')
    const { store } = await declaringStore()
    await store.append(registered('customer:1', 'ada@example.org'))
    const quoting = ({ payload }: RecordedEvent) => {
      throw new PermanentError(`cannot mail ${JSON.stringify(payload)}`)
    }
    await (await store.consume('mailer', {}, quoting, QUIET)).upTo()
    store.project({ initial: () => 0, apply: (_, event) => quoting(event) })
    await polled(store).toEqual(['DEAD_LETTERS mailer', 'PROJECTION_STOPPED'])
    expect(JSON.stringify(await store.problems())).not.toContain('ada@')
  })

  test("the vault's problems are the store's", async () => {
    const { store, vault } = await declaringStore()
    await store.append(registered('customer:1', 'ada@example.org'))
    expect(await listed(store)).toEqual([])
    await vault.close()
    expect(await listed(store)).toEqual(['VAULT_FAILING'])
  })
})

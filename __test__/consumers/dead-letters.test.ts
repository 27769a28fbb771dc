import { describe, expect, test, vi } from 'vitest'
import { PermanentError, type RecordedEvent, type Store } from '../../index.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { warningsOf } from '../helpers/warnings.js'

const ADA = 'ada@example.org'
const QUIET = { from: 'start', onParked() {}, onRetry() {} } as const
const refuse = ({ payload }: RecordedEvent) => {
  throw new PermanentError(`Cannot mail ${JSON.stringify(payload)}.`)
}
const mail = (entity: string) => ({ entity, fact: 'mail', payload: { to: ADA } })
const listed = (store: Store) => store.consumers.parked('c').toArray()

async function parking(entities: readonly string[], options: object = {}) {
  const store = await openStore(temporaryFolder())
  await store.append(entities.map(mail))
  const consumer = await store.consume('c', { fact: 'mail' }, refuse, { ...QUIET, ...options })
  await consumer.upTo()
  return { store, consumer }
}

describe('an action that names an event', () => {
  test.each(['retry', 'skip'] as const)("does not %s the key's next event", async (how) => {
    const { store, consumer } = await parking(['a', 'a'])
    const seen = { key: 'a', position: 0 }
    expect(await store.consumers.skip('c', seen)).toEqual({ running: true })
    await consumer.upTo()
    const next = await listed(store)
    expect(next).toMatchObject([{ position: 1 }])
    await expect(store.consumers[how]('c', seen)).rejects.toMatchObject({
      code: 'ERR_NOT_PARKED',
      reason: 'finished',
      position: 0,
      written: false,
    })
    expect(await listed(store)).toEqual(next)
  })

  test('says that the consumer is stopped, and that a retry is pending', async () => {
    const { store, consumer } = await parking(['a'])
    await consumer.close()
    for (const letter of await listed(store))
      expect(await store.consumers.retry('c', letter)).toEqual({ running: false })
    await expect(store.consumers.skip('c', { key: 'a', position: 0 })).rejects.toMatchObject({
      reason: 'unfinished',
    })
  })

  test.each(['running', 'stopped'])('succeeds once among several, while %s', async (state) => {
    const { store, consumer } = await parking(['a', 'a'])
    if (state === 'stopped') await consumer.close()
    const skip = () => store.consumers.skip('c', { key: 'a', position: 0 })
    const results = await Promise.allSettled([skip(), skip(), skip()])
    expect(results.map((one) => one.status === 'fulfilled' || one.reason.code).sort()).toEqual([
      'ERR_NOT_PARKED',
      'ERR_NOT_PARKED',
      true,
    ])
  })

  test.each([
    [1, 'unfinished', 'still at position 0'],
    [99, 'finished', 'The log ends at position 1'],
  ])('says why position %i is not parked', async (position, reason, why) => {
    const { store } = await parking(['a', 'a'])
    await expect(store.consumers.skip('c', { key: 'a', position })).rejects.toMatchObject({
      reason,
      message: expect.stringContaining(why),
    })
  })

  test('needs its position', async () => {
    const { store } = await parking(['a'])
    await expect(store.consumers.skip('c', { key: 'a' } as never)).rejects.toMatchObject({
      argument: 'position',
    })
  })
})

test('dead letters are listed in pages, and found by position', async () => {
  const keys = [...Array.from({ length: 60 }, (_, nth) => `e:${nth + 10}`), '\uffee', '😀']
  const { store } = await parking(keys)
  const found: string[] = []
  for (let before = -1; found.length > before;) {
    before = found.length
    const page = await store.consumers.parked('c', { after: found.at(-1), limit: 61 }).toArray()
    expect(page.length).toBeLessThanOrEqual(61)
    found.push(...page.map(({ key }) => key))
  }
  expect(found).toEqual(keys)
  const at = (position: number) => store.consumers.parked('c', { position }).toArray()
  expect([await at(55), await at(62)]).toMatchObject([[{ key: 'e:65' }], []])
})

test('a dead timer has its entity', async () => {
  const { store } = await parking(['a'], { due: {} })
  expect(await listed(store)).toMatchObject([{ key: '0', entity: 'a' }])
})

describe.each([
  ['a running consumer', {}, false],
  ['a stopped consumer', {}, true],
  ['a timer', { due: {} }, false],
  ['a worker', { distribute: true }, false],
])('the error of %s', (_, options, isStopped) => {
  test.each([
    ['redacted', (store: Store) => store.redact('a', { members: ['payload.to'] })],
    ['deleted', (store: Store) => store.delete('a')],
  ])('is hidden as soon as its event is %s', async (_, hide) => {
    const { store, consumer } = await parking(['a'], options)
    if (isStopped) await consumer.close()
    const { consumers } = store
    const quoting = async () =>
      [await consumers.get('c'), await store.problems(), await listed(store)].map((shown) =>
        JSON.stringify(shown).includes(ADA),
      )
    await store.append({ entity: 'other', fact: 'f' })
    await store.delete('other')
    expect(await quoting()).toEqual([true, true, true])
    await hide(store)
    expect(await quoting()).toEqual([false, false, false])
    expect(await listed(store)).toMatchObject([{ error: expect.stringContaining('was erased') }])
  })
})

const refused = (address: string) =>
  Object.assign(new Error(`connect ECONNREFUSED ${address}`), { code: 'ECONNREFUSED' })
const circular = new Error('again')
circular.cause = circular

test.each<[string, unknown, string | RegExp]>([
  ['code', Object.assign(new Error('No.'), { code: 'E42' }), 'No. (E42)'],
  [
    'cause',
    new TypeError('fetch failed', { cause: refused('a') }),
    'fetch failed, caused by: connect ECONNREFUSED a',
  ],
  [
    'errors',
    new AggregateError([refused('a'), refused('b')]),
    'connect ECONNREFUSED a; connect ECONNREFUSED b',
  ],
  [
    'cause after a long message',
    new Error('x'.repeat(5000), { cause: refused('a') }),
    /ECONNREFUSED a$/,
  ],
  ['class, if it has nothing else', new RangeError(), 'RangeError'],
  ['message once', circular, 'again'],
  [
    'message, if its cause throws',
    Object.defineProperty(new Error('No.'), 'cause', { get: () => expect.fail() }),
    'No.',
  ],
])("a dead letter has the error's %s", async (_, error, reason) => {
  const store = await openStore(temporaryFolder())
  await store.append(mail('a'))
  const fail = () => Promise.reject(error)
  await (await store.consume('c', { fact: 'mail' }, fail, { ...QUIET, attempts: 1 })).upTo()
  const expected = typeof reason === 'string' ? reason : expect.stringMatching(reason)
  expect(await listed(store)).toMatchObject([{ error: expected }])
})

test("a customer's text begins no line of a warning, and reaches no terminal", async () => {
  const store = await openStore(temporaryFolder())
  await store.append(mail('a'))
  const fail = () => Promise.reject(new PermanentError('x\nDAMAGED\u001b[2J'))
  using emitted = vi.spyOn(process, 'emit')
  await warningsOf('TETRALOG_HANDLER_FAILED', async () =>
    (await store.consume('c', { fact: 'mail' }, fail, { from: 'start' })).upTo(),
  )
  const [, warning] = emitted.mock.calls.find(([name]) => String(name) === 'warning') ?? []
  const { message, detail } = Object(warning)
  expect(message).toContain('x\\u000aDAMAGED\\u001b[2J')
  expect(`${message} ${detail}`.replaceAll('\n    at ', '')).not.toMatch(/\p{Cc}/u)
})

test('a skipped event does not count as missed when it expires before its key continues', async () => {
  const store = await openStore(temporaryFolder())
  await store.append([mail('a'), mail('a'), mail('b')])
  const [busy, released] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()]
  const handle = async (event: RecordedEvent) => {
    if (event.position === 0) refuse(event)
    if (event.entity !== 'b') return
    busy.resolve()
    await released.promise
  }
  const consumer = await store.consume('c', { fact: 'mail' }, handle, QUIET)
  await busy.promise
  await store.consumers.skip('c', { key: 'a', position: 0 })
  await store.retention.set({ name: 'last', match: { entity: 'a' }, maxCount: 1 })
  expect(await store.stream('a').count()).toBe(1)
  released.resolve()
  await consumer.upTo()
  expect(await store.consumers.get('c')).toMatchObject({ missed: 0, unfinished: 0 })
})

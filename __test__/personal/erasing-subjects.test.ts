// What an erasure reaches besides payloads: the event that records it, and the messages of failed handlers.
import { randomUUID } from 'node:crypto'
import { describe, expect, test, vi } from 'vitest'
import { PermanentError, type RecordedEvent } from '../../index.js'
import { filesWith } from '../cluster/nodes.js'
import {
  declaringStore,
  encryptingStore,
  keys,
  personal,
  registered,
} from '../helpers/encryption.js'
import { openStore, testWithFiles } from '../helpers/stores.js'
import { warningsOf } from '../helpers/warnings.js'

const ADA = 'ada@example.org'
const ERASED = { entity: 'ada', fact: 'erased' }

describe('the option append of erase()', () => {
  test('is stored once the subject is erased, and only once', async () => {
    const { store } = await declaringStore()
    await store.append(registered('ada', ADA))
    const seen: unknown[] = []
    const follower = await store.consume(
      'tables',
      { fact: 'erased' },
      async () => {
        seen.push((await store.event(0))?.erased)
      },
      { from: 'start' },
    )
    expect(await store.erase('ada', { append: ERASED })).toMatchObject({
      keys: 1,
      receipt: { position: 1, duplicate: false },
    })
    expect(await store.erase('ada', { append: [ERASED] })).toMatchObject({
      keys: 0,
      receipt: { position: 1, duplicate: true },
    })
    await follower.upTo()
    expect(seen).toEqual([true])
    const withId = { ...ERASED, id: randomUUID() }
    for (const duplicate of [false, true])
      expect(await store.erase('bob', { append: withId })).toMatchObject({
        receipt: { position: 2, duplicate },
      })
  })

  test('that cannot be appended is refused before anybody is erased', async () => {
    const { store } = await declaringStore()
    await store.append(registered('ada', ADA))
    for (const options of [
      { append: { fact: 'erased' } },
      { append: registered('ada', '') },
      { apend: ERASED },
    ])
      await expect(store.erase('ada', options as never)).rejects.toMatchObject({
        code: 'ERR_INVALID_ARGUMENT',
        written: false,
      })
    expect((await store.event(0))?.erased).toBe(false)
  })

  test('must fit its schema before a key is destroyed', async () => {
    const validate = (value: unknown) => (value ? { value } : { issues: [{ message: 'no' }] })
    const schemas = { erased: { '~standard': { version: 1, vendor: 'test', validate } } } as const
    const { store, vault } = await encryptingStore({ schemas })
    await expect(store.erase('ada', { append: ERASED })).rejects.toThrow(/does not fit/)
    expect(await vault.head()).toBe(-1)
    expect(await store.erase('ada', { append: { ...ERASED, payload: 1 } })).toHaveProperty(
      'receipt',
    )
  })

  testWithFiles('is refused by a store that only reads', async () => {
    const { store, path, vault } = await declaringStore()
    await store.append(registered('ada', ADA))
    const reader = await openStore(path, {
      readOnly: true,
      encryption: { keys, vault, personal },
    } as never)
    await expect(reader.erase('ada', { append: ERASED })).rejects.toMatchObject({
      code: 'ERR_READ_ONLY',
    })
    expect((await store.event(0))?.erased).toBe(false)
  })

  test('that the log refuses does not keep the key from being destroyed', async () => {
    const { store, vault } = await declaringStore()
    await store.append(registered('ada', ADA))
    await expect(
      store.erase('ada', { append: { ...ERASED, expect: 'none' } }),
    ).rejects.toMatchObject({
      code: 'ERR_WRONG_EXPECTED_VERSION',
      message: expect.stringMatching(/^The subjects are erased, but/),
    })
    expect(await vault.query({ entity: 'ada', fact: 'key' }).count()).toBe(0)
    expect(await store.erase('ada', { append: ERASED })).toMatchObject({
      receipt: { duplicate: false },
    })
  })
})

describe('the message of a failure with an encrypted event', () => {
  const message = `${ADA} bounced${'!'.repeat(2000)}`
  const handler = ({ payload }: RecordedEvent) => {
    throw new PermanentError(message.replace(ADA, (payload as { email: string }).email))
  }
  type Store = Awaited<ReturnType<typeof declaringStore>>['store']
  const PARKERS = {
    handler: (store: Store) => store.consume('mails', {}, handler, { from: 'start' }),
    worker: (store: Store) =>
      store.consume('mails', {}, handler, { from: 'start', distribute: true }),
    async 'pull consumer'(store: Store) {
      await store.consumers.create('mails', {}, { from: 'start' })
      const leases = await store.consumers.receive('mails', { waitMs: 20_000 })
      await store.consumers.settle('mails', {
        park: leases.map(({ lease }) => lease),
        error: message,
      })
    },
  }

  test.each(Object.entries(PARKERS))(
    'of a %s is in no file or warning, and is erased',
    async (_, park) => {
      const { store, path, open } = await declaringStore()
      await store.append(registered('ada', ADA))
      const errorsOf = async (one: Store) => [
        (await one.consumers.parked('mails').first())?.error,
        (await one.consumers.get('mails'))?.error,
        (await one.consumers.list().first())?.error,
      ]
      const warnings = await warningsOf('TETRALOG_HANDLER_FAILED', async () => {
        await park(store)
        const readable = Array(3).fill(expect.stringMatching(`^${ADA} bounced!`))
        await vi.waitFor(async () => expect(await errorsOf(store)).toEqual(readable), 20_000)
      })
      expect(warnings.join()).not.toContain(ADA)
      await store.close()
      expect(filesWith(path, ADA)).toEqual([])

      const withoutKeys = await openStore(path)
      expect(await errorsOf(withoutKeys)).toEqual(
        Array(3).fill(
          expect.stringMatching(/^(\w*Error\. )?The message is encrypted, [^@]* keys\.$/),
        ),
      )
      await withoutKeys.close()
      const again = await open()
      await again.erase('ada')
      expect(await errorsOf(again)).toEqual(Array(3).fill(expect.stringMatching(/was erased/)))
    },
  )
})

test('a message about the events of several people is not saved', async () => {
  const { store, path } = await declaringStore()
  await store.append([registered('ada', ADA), registered('bob', 'bob'), { entity: 'x', fact: 'f' }])
  await store.consumers.create('mails', {}, { from: 'start' })
  const leases = await store.consumers.receive('mails', { limit: 3, waitMs: 20_000 })
  expect(leases).toHaveLength(3)
  await store.consumers.settle('mails', { park: leases.map(({ lease }) => lease), error: ADA })
  const withheld = { error: expect.stringMatching(/several people/) }
  expect(await store.consumers.parked('mails').toArray()).toMatchObject(Array(3).fill(withheld))
  await store.close()
  expect(filesWith(path, ADA)).toEqual([])
})

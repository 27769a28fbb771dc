// A store remembers its declaration of personal data: what other processes may do, what `erase()` reports, and renames.
import { randomUUID } from 'node:crypto'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import * as z from 'zod'
import type { Store } from '../../index.js'
import { RULE_DRY_RUN } from '../../src/deletion/calls.js'
import { READ_ENCRYPTED_RANGES } from '../../src/personal/declaring/calls.js'
import { contextOf } from '../../src/store.js'
import { erasure, releases } from '../helpers/encryption.js'
import { openStore, positions, temporaryFolder, testWithFiles } from '../helpers/stores.js'

const fact = 'placed'
const subject = 'payload.customer'
const STRICT = { placed: { subject, except: ['customer'] } }
const LOOSE = { placed: { subject, except: ['customer', 'phone'] } }
const order = (customer: string, more: object = { address: 'Lane 1', phone: '555' }) => ({
  entity: `order:${customer}`,
  fact,
  payload: { customer, ...more },
})
const PLAINTEXT = {
  code: 'ERR_INVALID_ARGUMENT',
  message: expect.stringMatching(/hold personal data/),
}

describe('a process that does not declare a fact', () => {
  test('encrypts it if it has keys, and is refused plaintext if not', async () => {
    const open = await releases()
    await open(STRICT)
    const other = await open({ other: { subject: 'entity' } })
    await other.append(order('a'))
    expect(await other.event(0)).toMatchObject({ subject: 'a', payload: order('a').payload })

    const keyless = await open()
    await expect(keyless.append(order('b'))).rejects.toMatchObject(PLAINTEXT)
    await expect(keyless.import([order('b')])).rejects.toThrow(/hold personal data/)
    await expect(keyless.delete('order:a', { append: order('b') })).rejects.toMatchObject(PLAINTEXT)
    expect(await keyless.head()).toBe(0)
  })

  test('imports envelopes and redacted events without keys', async () => {
    const open = await releases()
    const source = await (await releases())(STRICT)
    await source.append([order('a'), order('b'), order('c')])
    await source.redact('order:b')
    await source.redact('order:c', { members: ['$encrypted'] })
    await open(STRICT)
    expect(await (await open()).import(source.all())).toMatchObject({ events: 3 })
  })

  test('is refused filters that cannot match, and those without a fact that would miss an event', async () => {
    const open = await releases()
    await open({ placed: { ...STRICT.placed, searchable: ['phone'] } }, { clear: ['other'] })
    const store = await open()
    await store.append({ entity: 'e', fact: 'other', payload: { address: 'x' } })
    const match = { fact, payload: { phone: '555' } }
    await expect(store.query(match).count()).rejects.toMatchObject({ code: 'ERR_KEY' })
    await expect(store.append([], { unless: { match } })).rejects.toMatchObject({ code: 'ERR_KEY' })
    await expect(store.delete({ fact, payload: { address: 'x' } })).rejects.toThrow(
      /would never match/,
    )
    const anywhere = { payload: { address: 'x' } }
    expect(await store.query(anywhere).count()).toBe(1)
    await expect(store.append([], { unless: { match: anywhere } })).rejects.toThrow(
      /name the facts that you mean/,
    )
    await (await open({})).append(order('a', { address: 'x' }))
    await expect((await open()).query(anywhere).count()).rejects.toThrow(/may miss 'placed' events/)
  })

  test('keeps protecting a field after an outdated process has started again, until that is made explicit', async () => {
    const open = await releases()
    for (const personal of [LOOSE, STRICT]) await open(personal)
    await (await open(LOOSE)).append(order('a'))
    const store = await open({})
    await store.append(order('a'))
    for await (const event of store.all()) expect(event.text()).not.toContain('phone')

    await store.stopEncrypting(fact)
    await open(LOOSE)
    const later = await open({})
    await later.append(order('a'))
    expect((await later.event(2))?.text()).toContain('phone')
  })

  test('stores plaintext only after stopEncrypting()', async () => {
    const open = await releases()
    await expect((await open(STRICT)).stopEncrypting(fact)).rejects.toThrow(/still declares/)
    const store = await open()
    await expect(store.stopEncrypting('plased')).rejects.toThrow(/never declared.*placed/s)
    await store.stopEncrypting(fact)
    await store.append(order('a'))
    const count = () => store.query({ fact, payload: { phone: '555' } }).count()
    expect(await count()).toBe(1)
    expect(await (await open({})).erase('a')).toEqual(erasure(0, 'undeclared', 'unknownSubject'))
    expect(await (await open(STRICT)).erase('a')).toMatchObject({ readable: 1 })
  })

  testWithFiles('is refused by a backup too, and in appendSync()', async () => {
    const path = temporaryFolder()
    await (await (await releases())(STRICT)).backup(path)
    const copy = await openStore(path)
    expect(() => copy.appendSync(order('a'))).toThrow(/hold personal data/)
  })
})

describe('erase()', () => {
  const rangesOf = (store: Store) =>
    contextOf(store, 'test').writer.call(READ_ENCRYPTED_RANGES, {
      fact,
      subject: subject.split('.'),
      clear: ['customer'],
    })

  test('lists plaintext and newly protected fields, until they are redacted', async () => {
    const open = await releases()
    await (await open()).append([
      order('a'),
      order('only'),
      { entity: 'a', fact: 'noted', payload: 'text' },
    ])
    await (await open(LOOSE)).append([order('a'), order('b')])
    const store = await open({ ...STRICT, noted: { subject: 'entity' } })
    await store.append(order('a'))

    const result = await store.erase('a')
    expect(result).toMatchObject({
      keys: 1,
      readable: 3,
      readableEvents: [
        { position: 0, members: ['address', 'phone'] },
        { position: 2, members: undefined },
        { position: 3, members: ['phone'] },
      ],
    })
    for (const { entity, id, members } of result.readableEvents ?? [])
      await store.redact({ entity, id }, { members })
    expect(await store.erase('a')).toEqual({
      ...erasure(0, 'needsCompaction'),
      needsCompaction: true,
    })
    await store.compact()
    expect(await store.erase('a')).toEqual(erasure(0))
    const only = await store.erase('only')
    expect(only).toMatchObject({ keys: 0, readable: 1 })
    expect(only.reasons?.[0]?.message).toMatch(/'placed' of 'order:only' at position 1/)
    // A field that an older event has in the clear can be redacted without an erasure too.
    expect(await store.redact('order:b', { members: ['phone'] })).toMatchObject({ events: 1 })
  })

  test('lists events that are encrypted for an earlier subject', async () => {
    const open = await releases()
    await (await open({ placed: { subject: 'entity' } })).append(order('a'))
    const store = await open(STRICT)
    expect(await store.erase('a')).toMatchObject({
      readableEvents: [{ position: 0, members: undefined }],
    })
    expect(await store.erase(['a', 'order:a'])).toEqual(erasure(1))
  })

  test('lists a copied envelope of another subject', async () => {
    const open = await releases()
    await (await open({})).append({ ...order('a'), encrypt: { subject: 'other' } })
    const store = await open(STRICT)
    const event = await store.event(0)
    await store.append({
      entity: 'order:a',
      fact,
      contentType: event?.contentType,
      payload: event?.bytes(),
    })
    expect(await (await open(STRICT)).erase('a')).toMatchObject({ readable: 2 })
  })

  test('does not list the events of others because a subject was once declared wrongly', async () => {
    const open = await releases()
    await open({ placed: { subject: 'payload.agent' } })
    const store = await open(STRICT)
    await store.append(order('a', { agent: 'b' }))
    expect(await store.erase('b')).toEqual(erasure(0, 'formerSubject', 'unknownSubject'))
    await (await open()).stopEncrypting(fact)
    expect(await (await open(STRICT)).erase('b')).toEqual(erasure(0, 'unknownSubject'))
  })

  test('skips what the writer has checked, and what an earlier erasure has read', async () => {
    const open = await releases()
    const encrypt = { subject: 'b', except: ['customer'] }
    await (await open({})).append([order('a'), { ...order('b'), encrypt }])
    await (await open(STRICT)).append(order('c'))
    const store = await open(STRICT)
    await store.append(order('c'))
    expect(await rangesOf(store)).toEqual([[1, 3]])
    expect(await store.erase('c')).toEqual(erasure(1))
    expect(await rangesOf(store)).toEqual([[0, 3]])
  })

  test('finds plaintext that was deleted during an earlier erasure, and is back', async () => {
    const open = await releases()
    await (await open()).append(order('a'))
    const store = await open(STRICT)
    const { id } = await store.delete('order:a')
    await store.erase('b')
    await store.undelete(id as string)
    expect(await store.erase('a')).toMatchObject({ readable: 1 })
  })

  test('destroys the key, and says that the count is unknown, if it cannot look', async () => {
    const store = await (await releases())(STRICT)
    await store.append(order('a'))
    const { writer } = contextOf(store, 'test')
    const { call } = writer
    const spy = vi
      .spyOn(writer, 'call')
      .mockImplementation((declared, ...rest) =>
        declared.name === READ_ENCRYPTED_RANGES.name
          ? Promise.reject(new Error('down'))
          : call(declared, ...rest),
      )
    onTestFinished(() => spy.mockRestore())
    expect(await store.erase('a')).toEqual({ ...erasure(1, 'unchecked'), readable: 'unknown' })
  })
})

describe('a renamed field', () => {
  const searchable = (field: string, formerly?: object) => ({
    placed: { ...STRICT.placed, searchable: [field], formerly },
  })
  const claim = (store: Store, payload: Record<string, string>) =>
    store.append(order(randomUUID(), payload), { unless: { match: { fact, payload } } })
  const TAKEN = { code: 'ERR_CONDITION_FAILED' }

  test('stays unique for older and newer releases, although each name is declared only once', async () => {
    const open = await releases()
    await claim(await open(searchable('mail')), { mail: 'one' })
    await expect(claim(await open(searchable('email')), { email: 'two' })).rejects.toThrow(
      /formerly/,
    )
    await claim(await open(searchable('email', { email: 'mail' })), { email: 'two' })
    await claim(await open(searchable('contact', { contact: 'email' })), { contact: 'three' })
    for (const field of ['mail', 'email', 'contact']) {
      const store = await open(searchable(field))
      for (const value of ['one', 'two', 'three']) {
        await expect(claim(store, { [field]: value })).rejects.toMatchObject(TAKEN)
        expect(await store.query({ fact, payload: { [field]: value } }).count()).toBe(1)
      }
    }
  })

  test('is found in the clear under its new name, by queries and consumers, and is not reported', async () => {
    const open = await releases()
    const schemas = { placed: z.object({ client: z.string(), amount: z.number() }) }
    await (
      await open({ placed: { subject, except: ['customer', 'cents'] } }, { clear: ['other'] })
    ).append([order('a', { cents: 5 }), { entity: 'e', fact: 'other', payload: { cents: 5 } }])
    const renamed = {
      placed: {
        subject: 'payload.client',
        except: ['client', 'amount'],
        formerly: { amount: 'cents', client: 'customer' },
      },
    }
    const store = await open(renamed, { schemas })
    await store.append({ entity: 'e', fact, payload: { client: 'a', amount: 5 } })
    const match = { payload: { amount: 5, client: 'a' } }
    expect(positions(await store.query(match).toArray())).toEqual([0, 2])
    const seen: number[] = []
    await (
      await store.consume('c', match, ({ position }) => void seen.push(position), { from: 'start' })
    ).upTo()
    expect(seen.sort()).toEqual([0, 2])
    expect(await store.erase('a')).toEqual(erasure(1))
    await expect(
      (await open(renamed, { schemas: false })).append(order('b', { cents: 1 })),
    ).rejects.toThrow(/former name/)
  })

  test('is found by the older release too, and neither a rule nor a redaction misses it silently', async () => {
    const open = await releases()
    const match = { fact, payload: { phone: '555' } }
    const older = await open(LOOSE)
    await older.append(order('a'))
    await older.retention.set({ name: 'rule', match, maxAgeMs: 3_600_000 })
    const newer = await open({
      placed: { subject, except: ['customer', 'tel'], formerly: { tel: 'phone' } },
    })
    await newer.append(order('a', { tel: '555' }))
    expect(await newer.redact('order:a', { members: ['tel'], dryRun: true })).toMatchObject({
      events: 2,
    })
    // This is the rule as the older release has saved it.
    const rule = { name: 'rule', match: [{ ...match, fact: [fact] }], maxCount: 1 }
    expect(await contextOf(newer, 'test').writer.call(RULE_DRY_RUN, rule as never)).toBe(1)
    expect(await (await open(LOOSE)).query(match).count()).toBe(2)
    const plain = await open()
    const redact = () => plain.redact('order:a', { members: ['tel'], dryRun: true })
    expect(await redact()).toMatchObject({ events: 2 })
    // Now only the declaration has both names, as in a store of an earlier release.
    await plain.forgetConversions()
    await expect(redact()).rejects.toThrow(/list both names/)
  })

  test('stays unique while the two steps of a deployment each name the other', async () => {
    const open = await releases()
    await claim(await open(searchable('mail')), { mail: 'one' })
    const steps = [
      ['mail', 'email'],
      ['email', 'mail'],
    ] as const
    for (const [field, other] of [...steps, ...steps]) {
      const store = await open(searchable(field, { [field]: other }))
      await claim(store, { [field]: field }).catch(() => {})
      await expect(claim(store, { [field]: 'one' })).rejects.toMatchObject(TAKEN)
      expect((await store.event(0))?.payload).toMatchObject({ [field]: 'one' })
    }
    expect(await (await open()).query({ fact }).count()).toBe(3)
  })

  test.each([
    [{ email: ['$encrypted'] }, /holds the envelope/],
    [{ email: 'customer' }, /also in except/],
    [{ email: 'email' }, /twice/],
    ['mail', /must be an object/],
  ])('is refused as %j', async (formerly, message) => {
    await expect((await releases())(searchable('email', formerly as object))).rejects.toThrow(
      message,
    )
  })
})

describe.each([
  ['a plain field', undefined],
  ['a searchable field', { placed: { subject: 'entity', searchable: ['email'] } }],
])('a condition on %s', (_, personal) => {
  const lower = z.string().toLowerCase()
  test.each([['a schema', lower, 'A@', 'a@']])(
    'is refused if %s stores another value',
    async (_, email, typed, stored) => {
      const store = await (await releases())(personal, { schemas: { placed: z.object({ email }) } })
      const event = { entity: 'e', fact, payload: { email: typed } }
      const append = (email: string | string[], of = fact) =>
        store.append(event, { unless: { match: { fact: of, payload: { email } } } })
      await expect(append(typed)).rejects.toThrow(/payload.email is changed by its schema/)
      await append([typed, stored].flat())
      await expect(append(stored)).rejects.toMatchObject({ code: 'ERR_CONDITION_FAILED' })
      await append(typed, 'banned')
    },
  )

  test('is refused if it cannot find the items of a list', async () => {
    const store = await (await releases())(personal, {
      schemas: { placed: z.object({ email: z.array(lower) }) },
    })
    const match = { fact, payload: { email: ['b@', 'A@'] } }
    await expect(store.append({ entity: 'e', ...match }, { unless: { match } })).rejects.toThrow(
      personal ? /is changed by its schema/ : /is a list/,
    )
  })
})

test('a condition may name a date that its schema parses', async () => {
  const store = await (await releases())(undefined, {
    schemas: { placed: z.object({ at: z.coerce.date().transform((at) => at.toISOString()) }) },
  })
  const match = { fact, payload: { at: '2027-01-01T00:00:00.000Z' } }
  expect(await store.append({ entity: 'e', ...match }, { unless: { match } })).toMatchObject({
    count: 1,
  })
})

test('leaving an encrypted field clear refuses later filters, but a new field does not', async () => {
  const open = await releases()
  await (await open(STRICT)).append(order('a'))
  const wider = { placed: { subject, except: ['customer', 'phone', 'total'] } }
  for (const personal of [wider, undefined]) {
    const store = await open(personal)
    const count = (payload: Record<string, string>) => store.query({ fact, payload }).count()
    expect(await count({ total: '1' })).toBe(0)
    await expect(count({ phone: '555' })).rejects.toThrow(/may miss 'placed' events/)
  }
})

test('erase() says if a dead letter keeps its event from a consumer', async () => {
  const store = await (await releases())(STRICT)
  await store.append([order('a'), order('b')])
  for (const [name, filter] of [
    ['index', {}],
    ['mailer', { fact }],
  ] as const) {
    await store.consumers.create(name, filter, { from: 'start' })
    const first = (await store.consumers.receive(name)).filter(({ event }) => event.position === 0)
    await store.consumers.settle(name, { park: first.map(({ lease }) => lease), done: [1] })
    await expect.poll(() => store.consumers.parked(name).toArray()).toHaveLength(1)
  }
  const reasonsFor = async (customer: string) =>
    (
      await store.erase(customer, { append: { entity: `order:${customer}`, fact: 'erased' } })
    ).reasons?.filter(({ code }) => code === 'deadLetters') ?? []
  expect(await reasonsFor('b')).toEqual([])
  expect(await reasonsFor('a')).toMatchObject([
    { message: expect.stringContaining(": 'index' at position 0. Retry") },
  ])
})

test('a new field in except does not count as encrypted because upcast gives it a default', async () => {
  const open = await releases()
  await (await open(STRICT)).append(order('a', { address: 'Lane 1' }))
  const apply = ({ payload }: { payload: object }) => ({ phone: null, ...payload })
  const store = await open(LOOSE, { upcast: { writes: ['phone'], apply } })
  await store.forgetConversions()
  await store.close()
  expect(await (await open(LOOSE)).query({ fact, payload: { phone: '555' } }).count()).toBe(0)
})

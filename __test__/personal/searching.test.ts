// Searchable fields: filters and conditions on encrypted values.
import { randomUUID } from 'node:crypto'
import { PassThrough } from 'node:stream'
import { setTimeout } from 'node:timers/promises'
import { inspect } from 'node:util'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import * as z from 'zod'
import { randomNumbers } from '../../benchmark/workload.js'
import type { Filter, Reading, RecordedEvent, Store } from '../../index.js'
import { KeyCache } from '../../src/personal/vault/key-cache.js'
import { filesWith } from '../cluster/nodes.js'
import {
  declaringStore,
  encryptingStore,
  register,
  registered,
  withEmail,
} from '../helpers/encryption.js'
import { SCALE, SEED } from '../helpers/seeded.js'

const ADA = 'ada@example.org'
const TAKEN = { code: 'ERR_CONDITION_FAILED' }
const entitiesOf = async (events: Reading<RecordedEvent>) =>
  (await events.toArray()).map(({ entity }) => entity).join('')
const owners = {
  name: 'owners',
  revision: 1,
  snapshotEvery: 1,
  initial: () => '',
  apply: (all: string, { entity }: RecordedEvent) => all + entity,
}

describe('a filter on a searchable field', () => {
  test('matches exact values, lists and several fields, beside other conditions', async () => {
    const { store } = await declaringStore()
    await store.append([
      { ...registered('a', ADA, { phones: [1, 2] }), tags: ['x'] },
      registered('b', 'b', { phones: [2, 3], plan: 'paid' }),
      { ...registered('c', '1', { phones: [] }), tags: ['y'] },
      registered('d', null),
      registered('e', undefined, { phones: ADA }),
    ])
    const found = (payload: object, more: Filter = {}) =>
      entitiesOf(store.query({ fact: 'registered', payload: payload as never, ...more }))
    expect(await found({ email: ADA })).toBe('a')
    expect(await found({ email: [ADA.toUpperCase(), 1] })).toBe('')
    expect(await found({ email: ['1', null] })).toBe('cd')
    expect(await found({ email: [] })).toBe('')
    expect(await found({ phones: 2n })).toBe('ab')
    expect(await found({ phones: 2, plan: 'paid' })).toBe('b')
    expect(await found({ email: [ADA, 'b', '1'], phones: [1, 9] })).toBe('a')
    expect(await found({ email: [ADA, 'b', '1'] }, { tags: { any: ['y', 'z'] } })).toBe('c')
    expect(await found({ email: ADA }, { tags: { any: [] } })).toBe('')
    expect(
      await entitiesOf(
        store
          .query({ payload: { email: ADA } })
          .fact('registered')
          .taggedAny('x'),
      ),
    ).toBe('a')
  })

  test('drops the matches of erased subjects from every kind of read', {
    tags: 'slow',
  }, async () => {
    const { store } = await declaringStore()
    const names = Array.from({ length: 1200 }, (_, nth) => `e${nth}`)
    await store.append(['a', ...names, 'b', 'c', 'd', 'z'].map((entity) => registered(entity, ADA)))
    await store.erase([...names, 'a', 'z'])
    await store.redact('c')
    const query = store.query(withEmail(ADA))
    expect([await entitiesOf(query), await query.count()]).toEqual(['bd', 2])
    expect([(await query.first())?.entity, (await query.backwards().first())?.entity]).toEqual([
      'b',
      'd',
    ])
    expect([
      await entitiesOf(query.limit(1)),
      await query.limit(1).count(),
      await query.limit(0).count(),
    ]).toEqual(['b', 1, 0])
    expect((await query.boundary()).events).toHaveLength(2)
    expect((await store.load(owners, query)).state).toBe('bd')
    expect((await store.subscribe(query)[Symbol.asyncIterator]().next()).value?.entity).toBe('b')
    expect(await store.export(new PassThrough().resume(), { match: query })).toMatchObject({
      events: 2,
    })
    // Another filter of the list still finds an erased event.
    expect(await entitiesOf(store.query([withEmail(ADA), { entity: 'a' }]))).toBe('abd')
    expect(await store.delete(withEmail(ADA))).toMatchObject({ events: 2 })
    expect(await store.delete(withEmail(ADA))).toMatchObject({ events: 0 })
    expect(await store.exists('a')).toBe(true)
  })

  test('lets saved states and projections forget an erased match, and leaves the value in no file', async () => {
    const { store, open, path } = await declaringStore()
    await store.append([registered('a', ADA), registered('b', ADA)])
    const view = store.project({ ...owners, name: 'view' }, withEmail(ADA))
    const fold = { ...owners, facts: ['registered'] }
    const over = [{ payload: { email: ADA } }, { fact: 'moved', payload: { email: ADA } }]
    expect([await view.upTo(), (await store.load(fold, over)).state]).toEqual(['ab', 'ab'])
    await store.erase('a')
    expect([await view.upTo(), (await store.load(fold, over)).state]).toEqual(['b', 'b'])
    await store.close()
    expect(filesWith(path, ADA)).toEqual([])
    const again = await open()
    await again.erase('b')
    expect((await again.load(fold, over)).state).toBe('')
  })

  test('outlasts a rotation of the master key', async () => {
    const { store, open } = await declaringStore()
    await register(store, 'a', ADA)
    await store.rewrap()
    await store.close()
    await expect(register(await open(), 'b', ADA)).rejects.toMatchObject(TAKEN)
  })
})

describe('a condition on a searchable field', () => {
  test('keeps a value unique among racing appends, until its owner is erased', async () => {
    const { store } = await declaringStore()
    for (const round of ['a', 'b', 'c']) {
      const results = await Promise.allSettled(
        [1, 2, 3].map((nth) => register(store, round + nth, ADA)),
      )
      expect(results).toMatchObject([{ status: 'fulfilled' }, { reason: TAKEN }, { reason: TAKEN }])
      const position = await store.head()
      await expect(register(store, 'late', ADA)).rejects.toMatchObject({ ...TAKEN, position })
      await store.erase(`${round}1`)
    }
    expect(await store.all().count()).toBe(3)
  })

  test('keeps its place among other appends, leaves a retry a duplicate, and is awaited by close()', async () => {
    const { store, open } = await declaringStore()
    const unless = { match: withEmail(ADA) }
    const event = { ...registered('a', ADA), id: randomUUID() }
    const plain = { entity: 'p', fact: 'f' }
    const calls = [
      store.append(plain, { unless }),
      store.append(event, { unless }),
      store.append(plain),
    ]
    await store.close()
    expect(await Promise.all(calls)).toMatchObject([
      { position: 0 },
      { position: 1 },
      { position: 2 },
    ])
    expect(await (await open()).append(event, { unless })).toMatchObject({ duplicate: true })
  })

  test('is refused if a schema changes the value that it searches for', async () => {
    const schema = z.looseObject({ email: z.string().toLowerCase() })
    const schemas = { registered: schema, moved: schema, shipped: schema, noted: schema }
    const { store } = await declaringStore({ schemas })
    await register(store, 'a', ADA)
    await expect(register(store, 'b', ADA.toUpperCase())).rejects.toThrow(/normalise the value/)
    const unless = { match: withEmail(ADA) }
    await expect(
      store.append(registered('b', ADA.toUpperCase()), { unless }),
    ).rejects.toMatchObject(TAKEN)
  })

  test('sees what an earlier call undeletes', async () => {
    const { store } = await declaringStore()
    await store.append([registered('a', ADA), registered('b', 'b')])
    const { id } = await store.delete('a')
    const earlier = [store.delete('x'), store.delete('y'), store.undelete(id as string)]
    await expect(register(store, 'b', ADA)).rejects.toMatchObject(TAKEN)
    await Promise.all(earlier)
  })

  test('works in a command on an entity, and with the result of load() and boundary()', async () => {
    const { store } = await declaringStore()
    await register(store, 'gone', ADA)
    await store.erase('gone')
    const loaded = await store.load(owners, [withEmail(ADA)])
    const boundary = await store.query(withEmail(ADA)).boundary()
    const command = (entity: string) =>
      store.execute(owners, entity, () => ({ fact: 'moved', payload: { email: ADA } }), {
        unless: { match: withEmail(ADA) },
      })
    await command('a')
    await expect(command('b')).rejects.toMatchObject(TAKEN)
    for (const { unless } of [loaded, boundary]) {
      expect(inspect(unless, { depth: 9 })).not.toContain(ADA)
      await expect(store.append(registered('b', ADA), { unless })).rejects.toMatchObject(TAKEN)
    }
  })

  test('agrees with a model under random registrations, commands and erasures', {
    tags: 'slow',
    timeout: 120_000 * SCALE,
  }, async () => {
    const random = randomNumbers(SEED)
    const { store } = await declaringStore()
    const claim = (entity: string, email: string) =>
      random(2) === 0
        ? register(store, entity, email).then(
            () => true,
            (error) => (error.code === TAKEN.code ? false : Promise.reject(error)),
          )
        : store
            .execute(owners, [withEmail(email)], (taken) =>
              taken ? [] : registered(entity, email),
            )
            .then(({ receipt }) => receipt !== undefined)
    const model = new Map<string, string>()
    for (let round = 0; round < 25 * SCALE; round++) {
      const claims = Array.from(
        { length: 6 },
        (_, nth) => [`u${round}-${nth}`, `m${random(5)}`] as const,
      )
      const won = await Promise.all(claims.map(([entity, email]) => claim(entity, email)))
      for (const [entity, email] of claims.filter((_, nth) => won[nth])) {
        expect(model.get(email)).toBeUndefined()
        model.set(email, entity)
      }
      for (const [, email] of claims)
        expect(await entitiesOf(store.query(withEmail(email)))).toBe(model.get(email))
      const freed = [...model].filter(() => random(2) === 0)
      await store.erase(freed.map(([, entity]) => entity))
      for (const [email] of freed) model.delete(email)
    }
  })
})

describe('a search that could be wrong is refused', () => {
  const usesOf = (store: Store, filter: Filter) => [
    () => store.query(filter).toArray(),
    () => store.query(filter).count(),
    () => store.subscribe(filter)[Symbol.asyncIterator]().next(),
    () => store.load(owners, [filter]),
    () => store.project(owners, filter).upTo(),
    () => store.append({ entity: 'e', fact: 'f' }, { unless: { match: filter } }),
    () => store.delete(filter),
    () => store.export(new PassThrough().resume(), { match: filter }),
  ]
  async function expectRefused(uses: (() => unknown)[], message: RegExp) {
    for (const use of uses) {
      const error = await (async () => use())().catch((error) => error)
      expect(error, `${use}`).toMatchObject({
        code: 'ERR_INVALID_ARGUMENT',
        message: expect.stringMatching(message),
      })
      expect(inspect(error)).not.toContain(ADA)
    }
  }

  test.each([
    [{ fact: 'registered', payload: { name: ADA } }, /declare it as searchable/],
    [{ payload: { name: ADA } }, /name the facts that you mean/],
    [{ fact: { glob: 'ship*' }, payload: { name: ADA } }, /never match 'shipped'/],
    [{ payload: { email: ADA } }, /set fact: \['registered', 'moved'\]/],
    [{ fact: ['registered', 'invited'], payload: { email: ADA } }, /a second filter/],
    [{ fact: 'registered', payload: { email: { local: ADA } } }, /takes no object/],
  ])('like %j', async (filter, message) => {
    const { store } = await declaringStore()
    await expectRefused(
      [...usesOf(store, filter), () => store.consume('c', filter, () => {}, { from: 'start' })],
      message,
    )
    expect(await store.query({ fact: 'invited', payload: { email: ADA } }).count()).toBe(0)
  })

  test('in what the writer evaluates, and in a fold that would miss erasures', async () => {
    const { store } = await declaringStore()
    const match = withEmail(ADA)
    await expectRefused(
      [
        () => store.consume('c', match, () => {}, { from: 'start' }),
        () => store.consumers.create('c', match, { from: 'start' }),
        () => store.retention.set({ name: 'r', match, maxCount: 1 }),
        () => store.load({ ...owners, decrypt: false }, [match]),
      ],
      /encrypted value/,
    )
  })

  test.each([
    ['plaintext', {}, (store: Store) => store.redact('old', { members: ['email'] })],
    ['encrypted', { encrypt: { subject: 'old' } }, (store: Store) => store.erase('old')],
    ['deleted later', {}, (store: Store) => store.delete('old')],
  ])(
    'while an older event without entries is there, which is %s',
    { tags: 'slow' },
    async (_, more, remove) => {
      // The encrypted event also hides a field that the declaration leaves clear.
      const { store: first, open, undeclared } = await declaringStore()
      const many = (prefix: string) =>
        Array.from({ length: 3000 }, (_, nth) => registered(prefix, `${prefix}${nth}`))
      await first.append(many('a'))
      await first.close()
      const before = await undeclared()
      await before.append([
        { ...registered('old', ADA), ...more },
        { entity: 'x', fact: 'registered', payload: {} },
      ])
      await before.close()
      const store = await open()
      await store.append(many('b'))
      await expectRefused(usesOf(store, withEmail(ADA)), /at position 3000 has no entry/)
      expect(await store.query({ fact: 'moved', payload: { email: ADA } }).count()).toBe(0)
      const { id } = (await remove(store)) as { id?: string }
      await register(store, 'new', ADA)
      if (id === undefined) return
      await store.undelete(id)
      await expectRefused([() => register(store, 'next', 'other')], /has no entry/)
    },
  )

  test('as soon as an event has lost its entries, or comes without them', async () => {
    const { store, open, undeclared } = await declaringStore()
    await register(store, 'a', ADA)
    const event = (await store.event(0)) as RecordedEvent
    const { entity, fact, contentType } = event
    await store.append({ entity, fact, contentType, payload: event.bytes() })
    await expectRefused([() => register(store, 'b', 'b')], /at position 1 has no entry/)
    await store.delete({ id: (await store.event(1))?.id as string })
    await register(store, 'b', 'b')
    await expectRefused([() => store.redact('a', { tags: true })], /erase its subject first/)
    await expectRefused([() => store.redact('a', { members: ['email'] })], /would stay/)
    await store.erase('b')
    await store.redact('b', { tags: true })
    await store.close()
    const other = await undeclared()
    await other.redact('a', { tags: true })
    await other.close()
    const again = await open()
    await expectRefused([() => register(again, 'c', ADA)], /at position 0 has no entry/)
  })

  test('in concurrent appends, also while an earlier check is still under way', async () => {
    const { store } = await declaringStore()
    await store.append([registered('gone', 'gone'), registered('a', ADA)])
    const copyWithoutEntries = async (position: number) => {
      const event = (await store.event(position)) as RecordedEvent
      const { entity, fact, contentType } = event
      await store.append({ entity, fact, contentType, payload: event.bytes() })
    }
    await copyWithoutEntries(0)
    await store.erase('gone')
    // The earlier check has read the log, and waits to learn whether the subject was erased.
    let release = () => {}
    const { fetch } = KeyCache.prototype
    const held = vi.spyOn(KeyCache.prototype, 'fetch')
    onTestFinished(() => held.mockRestore())
    held.mockImplementationOnce(async function (this: KeyCache, ...args) {
      await new Promise<void>((resolve) => (release = resolve))
      return fetch.apply(this, args)
    })
    const earlier = store.query(withEmail('other')).toArray()
    await vi.waitFor(() => expect(held).toHaveBeenCalled(), 20_000)
    await copyWithoutEntries(1)
    const appends = Promise.allSettled(['b', 'c', 'd'].map((name) => register(store, name, name)))
    await setTimeout(20)
    release()
    expect(await earlier).toEqual([])
    const refused = { reason: { message: expect.stringMatching(/at position 3 has no entry/) } }
    expect(await appends).toMatchObject([refused, refused, refused])
  })

  test('if it is a condition on a field that the append encrypts with the option encrypt', async () => {
    const { store } = await encryptingStore()
    const append = (match: Filter | Filter[], except?: string[]) =>
      store.append(
        { ...registered('a', ADA), encrypt: { subject: 'a', except } },
        { unless: { match } },
      )
    const byEmail = { payload: { email: ADA } }
    await expectRefused(
      [
        () => append(byEmail),
        () => append(withEmail(ADA), ['plan']),
        () => append([byEmail, { tags: { all: ['own hash'] } }]),
        () => append({ payload: { plan: 'cancelled' } }),
      ],
      /the append encrypts that field/,
    )
    await append({ ...byEmail, fact: 'invited' }, ['email'])
    await expect(append(byEmail, ['email'])).rejects.toMatchObject(TAKEN)
    expect((await store.latest('a'))?.payload).toEqual(registered('a', ADA).payload)
  })
})

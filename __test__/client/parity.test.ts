// One set of tests for a Store and for the client. `api` is the one under test, and `store` prepares and inspects the log.
import { describe, expect, test } from 'vitest'
import { type Fold, type RecordedEvent, type Store, uuidFrom } from '../../index.js'
import { type Client, connect } from '../../src/client/index.js'
import { encryptingStore, thrownBy } from '../helpers/encryption.js'
import { rejected } from '../helpers/refusals.js'
import { eventsOf, facts, memoryStore, positions, versions } from '../helpers/stores.js'
import { hasTemporal } from '../helpers/temporal.js'
import { uncheckedJson } from '../helpers/unreadable.js'
import { eventually, served } from '../server/servers.js'

const sum: Fold<number> = {
  initial: () => 0,
  apply: (total, { payload }) => total + Number(payload ?? 0),
}
const add = (payload: number) => () => ({ fact: 'added', payload })
const added = (entity: string, payload: number) => ({ entity, fact: 'added', payload })
const at = (ms: number) => new Date(Date.UTC(2026, 0) + ms)

const FIELDS =
  `position version entity fact scope clock occurredAt id tags contentType recordedAt recordedAtUs payload metadata
  redacted subject erased checkpoint link previousLink`.split(/\s+/)

/** Returns all that an event offers, with the code of each error in the place of a value. */
function everythingOf(event: RecordedEvent) {
  const outcomeOf = (read: () => unknown) => {
    const outcome = thrownBy(read) as { returned?: unknown; code?: string }
    return outcome.code ?? outcome.returned
  }
  const fields = FIELDS.map((name) => [name, outcomeOf(() => Reflect.get(event, name))])
  const methods = (['bytes', 'text', 'json'] as const).map((name) => [
    name,
    outcomeOf(() => event[name]()),
  ])
  return Object.fromEntries([...fields, ...methods])
}

describe.each(['Store', 'client'])('%s', (kind) => {
  async function open(given?: Store): Promise<{ store: Store; api: Client }> {
    const store = given ?? (await memoryStore())
    return { store, api: kind === 'Store' ? store : connect((await served({ store })).url) }
  }

  test('an append returns its receipt, and a repeated id is stored once', async () => {
    const { api } = await open()
    const events = ['a', 'b', 'a'].map((entity, nth) => ({
      entity,
      fact: 'f',
      id: uuidFrom(`${nth}`),
    }))
    const receipt = {
      position: 0,
      lastPosition: 2,
      version: 0,
      lastVersion: 1,
      count: 3,
      duplicate: false,
    }
    const first = await api.append(events)
    expect(first).toEqual({ ...receipt, versions: new Map(Object.entries({ a: 1, b: 0 })) })
    expect(JSON.parse(JSON.stringify(first)).versions).toEqual({ a: 1, b: 0 })
    expect(await api.append(events)).toMatchObject({ ...receipt, duplicate: true })
    expect(await api.append([], { durability: 'sync' })).toMatchObject({
      count: 0,
      position: -1,
      duplicate: false,
    })
    await rejected(
      () => api.append([events[0], { ...events[1], id: uuidFrom('new') }] as never),
      'ERR_ID_CONFLICT',
    )
  })

  test('events come back as they were appended', async () => {
    const { api, store } = await open()
    const bytes = Uint8Array.of(0, 255, 7)
    const given = [
      {},
      { payload: null, metadata: null },
      {
        payload: 'a "text",\nwith ü and 😀',
        metadata: 'note',
        scope: 'a/b',
        tags: ['z', 'payload'],
      },
      { payload: bytes, metadata: bytes, clock: Uint8Array.of(0x20, 0x26) },
      { payload: { base64: 'AQID' }, metadata: { base64: 'AQID' }, clock: at(123) },
      {
        payload: { list: [1, 'a,]}\\', { deep: true }], left: undefined },
        metadata: { a: 1 },
      },
      { payload: 'a string', contentType: 'application/json', clock: new Uint8Array() },
      { payload: new URL('https://a.example'), metadata: new URL('https://b.example') },
      { payload: { toJSON: () => ({ base64: 'AQID' }) }, metadata: [1] },
      { payload: '<a/>', contentType: 'text/xml' },
      { payload: Buffer.from('ü'), contentType: 'text/plain' },
      {
        payload: new TextEncoder().encode('{"id":12345678901234567890}'),
        contentType: 'application/x+json',
      },
      ...['{\n  "a": 1\r\n}\n', ' [1, 2]\t'].map((text) => ({
        payload: Buffer.from(text),
        contentType: 'application/json',
      })),
      { payload: '\ufefftext\u2028' },
      { payload: new Uint8Array(), id: '00000000-0000-0000-0000-000000000000' },
    ]
    const reference = await memoryStore()
    for (const fields of given) {
      await api.append({ entity: 'e', fact: 'f', ...fields })
      await reference.append({ entity: 'e', fact: 'f', ...fields })
    }
    const stored = await store.all().toArray()
    expect((await api.stream('e').toArray()).map(everythingOf)).toEqual(stored.map(everythingOf))
    const contentOf = (event: RecordedEvent, nth: number) => {
      const { contentType, metadata, scope, tags, clock } = event
      return [
        event.bytes(),
        contentType,
        metadata,
        scope,
        tags,
        'clock' in (given[nth] ?? {}) && clock,
      ]
    }
    expect(stored.map(contentOf)).toEqual((await reference.all().toArray()).map(contentOf))
    expect((await api.latest('e'))?.toJSON()).toEqual(stored.at(-1)?.toJSON())

    for (const broken of [bytes, '\ufeff{}', '{\n', '']) {
      const event = { entity: 'broken', fact: 'f', ...uncheckedJson(broken) }
      await expect(api.append({ ...event, payload: Buffer.from(broken) })).rejects.toMatchObject({
        argument: 'events[0].payload',
      })
      await store.append(event)
    }
    expect((await api.stream('broken').toArray()).map(everythingOf)).toEqual(
      (await store.stream('broken').toArray()).map(everythingOf),
    )
  })

  test.each([
    [{ payload: { total: Number.NaN } }, 'events[0].payload.total'],
    [{ payload: { list: [undefined] } }, 'events[0].payload.list[0]'],
    [{ payload: { id: 1n } }, 'events[0].payload.id'],
    [{ payload: { items: new Map() } }, 'events[0].payload.items'],
    [{ payload: { file: Buffer.of(1) } }, 'events[0].payload.file'],
    [{ payload: Promise.resolve(1) }, 'events[0].payload'],
    [{ metadata: { at: new Date(Number.NaN) } }, 'events[0].metadata.at'],
    [{ payload: { at: new Date(0) } }, 'events[0].payload.at'],
    ...(hasTemporal
      ? ([
          [{ payload: { on: Temporal.PlainDate.from('2030-01-01') } }, 'events[0].payload.on'],
          [{ metadata: { at: new Temporal.Instant(0n) } }, 'events[0].metadata.at'],
          [{ payload: new Temporal.Instant(0n) }, 'events[0].payload'],
          [{ clock: new Temporal.Instant(0n) }, 'events[0].clock'],
        ] satisfies [object, string][])
      : []),
    [{ payload: [Object.create({ cents: 1 })] }, 'events[0].payload[0]'],
    [{ payload: { stock: Object.assign([], { 'sku-1': 3 }) } }, 'events[0].payload.stock'],
    [{ payload: { code: 'a1'.match(/\d/) } }, 'events[0].payload.code'],
    [{ metadata: Object.assign([], { by: 'ada' }) }, 'events[0].metadata'],
    [{ payload: Buffer.of(255), contentType: 'text/plain' }, 'events[0].payload'],
    [{ clock: 5 }, 'events[0].clock'],
    [{ id: 'order-1' }, 'events[0].id'],
    [{ entity: '' }, 'events[0].entity'],
    [{ data: 1 }, 'events[0].data'],
  ])('an event with %o is refused', async (fields, argument) => {
    const { api, store } = await open()
    await rejected(
      () => api.append({ entity: 'e', fact: 'f', ...fields } as never),
      'ERR_INVALID_ARGUMENT',
      { argument },
    )
    expect(await store.head()).toBe(-1)
  })

  test('conditions and signals fail an append with the same errors', async () => {
    const { api } = await open()
    const event = { entity: 'e', fact: 'f', tags: ['t'] }
    await api.append(event, { expect: 'none' })
    await rejected(() => api.append(event, { expect: { e: 5 } }), 'ERR_WRONG_EXPECTED_VERSION', {
      entity: 'e',
      expected: 5,
      actual: 0,
    })
    const { unless, head, events } = await api.query().tagged('t').boundary()
    expect([head, positions(events)]).toEqual([0, [0]])
    await api.append(event, { unless })
    await rejected(() => api.append(event, { unless }), 'ERR_CONDITION_FAILED', {
      position: 1,
      index: 0,
    })
    await rejected(
      () => api.append(event, { unless: { match: api.query({ fact: 'f' }) } }),
      'ERR_CONDITION_FAILED',
    )
    await rejected(
      () => api.append(event, { unless: { match: api.query().limit(1) } }),
      'ERR_INVALID_ARGUMENT',
    )
    await rejected(() => api.append(event, { signal: AbortSignal.abort() }), 'ERR_ABORTED')
    await rejected(() => api.append({ ...event, encrypt: { subject: 'ada' } }), 'ERR_KEY', {
      reason: 'missing',
    })
  })

  test('a stream is read by version, and its name is taken literally', async () => {
    const { api, store } = await open()
    await store.append([...eventsOf('other', 2), ...eventsOf('../a b?', 1500)])
    const read = async (options: object) => versions(await api.stream('../a b?', options).toArray())
    expect(await read({ from: 1498 })).toEqual([1498, 1499])
    expect(await read({ after: 3, limit: 2 })).toEqual([4, 5])
    expect(await read({ backwards: true, limit: 2, asOf: 10 })).toEqual([8, 7])
    expect(await read({ limit: 0 })).toEqual([])
    expect(await read({ asOf: new Date(0) })).toEqual([])
    const all = api.stream('../a b?')
    expect([
      await all.count(),
      (await all.first())?.position,
      await all.reduce((count) => count + 1, 0),
    ]).toEqual([1500, 2, 1500])
    for await (const batch of all.batches()) expect(batch.length).toBeLessThanOrEqual(512)
    expect(await api.stream('nobody').first()).toBeUndefined()
    await rejected(() => api.stream('other', { asOf: 9999 }).toArray(), 'ERR_POSITION_AHEAD')
    await expect(api.stream('other', { signal: AbortSignal.abort('why') }).toArray()).rejects.toBe(
      'why',
    )
  })

  test('a query takes every filter and every method', async () => {
    const { api, store } = await open()
    await store.append([
      {
        entity: 'a:1',
        fact: 'x',
        scope: 's/1',
        tags: ['p', 'q'],
        clock: at(30),
        payload: { n: 1 },
      },
      {
        entity: 'a:2',
        fact: 'y',
        scope: 's/2',
        tags: ['q'],
        clock: at(10),
        metadata: { by: 'ada' },
      },
      {
        entity: 'b',
        fact: 'x',
        clock: at(20),
        contentType: 'application/json',
        payload: Buffer.from('{"n":9007199254740993}'),
      },
    ])
    const second = (await store.event(1)) as RecordedEvent
    const all = api.query()
    const cases = [
      [all, [0, 1, 2]],
      [api.query([]), []],
      [
        api.query([{ entity: { exact: 'b' } }, { fact: { glob: '?' }, scope: { prefix: 's/2' } }]),
        [1, 2],
      ],
      [api.query({ payload: { n: 9007199254740993n } }), [2]],
      [api.query({ payload: { n: [1, 9007199254740992n] } }), [0]],
      [api.query({ metadata: { by: 'ada' }, id: second.id }), [1]],
      [api.query({ clock: { from: second.clock, before: at(30) } }), [1, 2]],
      [all.entity({ prefix: 'a:' }).fact('x', 'z').scope('s/*'), [0]],
      [all.tagged('q').tagged('p'), [0]],
      [all.taggedAny('p', 'q').backwards(), [1, 0]],
      [all.since(at(20)).until(new Date(8.64e15)), [0, 2]],
      [all.since(new Date(-5)).until(at(20)), [1, 2]],
      [all.orderBy('clock').after(1), [2, 0]],
      [all.from(1).limit(1), [1]],
      [all.after(second.checkpoint), [2]],
      [all.asOf(1), [0, 1]],
    ] as const
    for (const [query, expected] of cases) {
      expect(positions(await query.toArray())).toEqual(expected)
      expect(await query.count()).toBe(expected.length)
    }
    expect(await all.fact('x').explain()).toEqual(await store.query({ fact: 'x' }).explain())
    for (const mistake of [{ entity: undefined }, { payload: { at: at(0) } }, { type: 'x' }, 'a:1'])
      await rejected(async () => api.query(mistake as never).toArray(), 'ERR_INVALID_ARGUMENT')
    await rejected(async () => all.fact('x').fact('y').toArray(), 'ERR_INVALID_ARGUMENT')
    await rejected(
      () => all.after(`${second.checkpoint.slice(0, 17)}${'0'.repeat(16)}`).toArray(),
      'ERR_CHECKPOINT_DIVERGED',
    )
  })

  test('a filter and its parts may have getters, or inherit their keys', async () => {
    const { api } = await open()
    await api.append(
      ['ada', 'bob'].map((name, nth) => ({
        ...added(name, nth + 1),
        tags: [name],
        clock: at(nth),
      })),
    )
    class OfUser {
      readonly #name = 'ada'
      get entity(): string {
        return this.#name
      }
    }
    for (const filter of [
      new OfUser(),
      Object.assign(new OfUser(), { clock: { from: at(0) } }),
      Object.create({ entity: 'ada' }),
      { entity: [Object.create({ prefix: 'a' })] },
      { tags: Object.create({ all: ['ada'] }) },
      { clock: Object.create({ before: at(1) }) },
    ]) {
      expect(positions(await api.query(filter).toArray())).toEqual([0])
      expect(await api.query(filter).fact('added').count()).toBe(1)
      expect((await api.load(sum, [filter])).state).toBe(1)
      await api.append(
        { entity: 'log', fact: 'f', clock: at(9) },
        { unless: { match: filter, after: 0 } },
      )
    }
  })

  test('a filter tests an inherited field of a payload, or refuses it', async () => {
    const { api } = await open()
    const other = { tenant: 'other', open: true }
    await api.append({ entity: 'a', fact: 'f', payload: other, metadata: { order: other } })
    const fields = Object.assign(Object.create({ tenant: 'acme' }), { open: true })
    for (const [filter, argument] of [
      [{ payload: fields }, 'filter.payload'],
      [{ metadata: { order: fields } }, 'filter.metadata.order'],
    ] as const)
      if (kind === 'client') expect(await api.query(filter).count()).toBe(0)
      else
        await rejected(async () => api.query(filter).count(), 'ERR_INVALID_ARGUMENT', { argument })
  })

  test('latest() takes one entity or a list', async () => {
    const { api, store } = await open()
    await store.append([...eventsOf('a', 2), ...eventsOf('b', 1)])
    expect((await api.latest('a'))?.version).toBe(1)
    expect(await api.latest('c')).toBeUndefined()
    expect((await api.latest(['b', 'c', 'a', 'b'])).map((event) => event?.position)).toEqual([
      2,
      undefined,
      1,
      2,
    ])
    expect(await api.latest([])).toEqual([])
  })

  test('a subscription catches up, follows, and tells its position', async () => {
    const { api, store } = await open()
    await store.append([...eventsOf('a', 2), ...eventsOf('b', 1)])
    const subscription = api.subscribe(api.query({ entity: 'a' }))
    const seen: unknown[] = []
    subscription.on('caughtUp', (position) => seen.push(`caught up at ${position}`))
    const loop = (async () => {
      for await (const { position } of subscription) seen.push([position, subscription.position])
    })()
    await subscription.caughtUp
    expect([subscription.live, subscription.checkpoint]).toEqual([
      true,
      (await store.event(2))?.checkpoint,
    ])
    await store.append(eventsOf('a', 1))
    await eventually(() => expect(seen).toEqual([[0, 0], [1, 2], 'caught up at 2', [3, 3]]))
    await subscription.close()
    await loop
    expect(subscription.live).toBe(false)

    for await (const event of api.subscribe({}, { after: (await store.event(1))?.checkpoint })) {
      expect(event.position).toBe(2)
      break
    }
    await rejected(
      () => api.subscribe({}, { from: 99 })[Symbol.asyncIterator]().next(),
      'ERR_POSITION_AHEAD',
    )
  })

  test("a subscription from 'now' gets the append that follows the call, and ends on an abort", async () => {
    const { api } = await open()
    await api.append(eventsOf('a', 1))
    const stop = new AbortController()
    const batches = api
      .subscribe({}, { from: 'now', signal: stop.signal })
      .batches()
      [Symbol.asyncIterator]()
    await api.append(eventsOf('a', 2))
    expect(positions((await batches.next()).value ?? [])).toEqual([1, 2])
    const next = batches.next()
    stop.abort('why')
    await expect(next).rejects.toBe('why')
  })

  test('a subscription counts the events that have expired', async () => {
    const { api, store } = await open()
    await store.append([...eventsOf('a', 5), ...eventsOf('b', 1)])
    await store.retention.set({ name: 'last', match: { entity: 'a' }, maxCount: 2 })
    const subscription = api.subscribe()
    for await (const { position } of subscription) if (position === 5) break
    expect(subscription.missed).toBe(3)
  })

  test('load() folds an entity or a query', async () => {
    const { api, store } = await open()
    await store.append([
      added('a', 1),
      added('b', 10),
      added('a', 2),
      { entity: 'a', fact: 'noted', payload: 100 },
    ])
    await store.consumers.create('jobs', {}, { from: 'start' })
    await store.consumers.reset('jobs', { from: 'start', again: true })
    const some = { ...sum, facts: ['added'] }
    expect(await api.load(sum, 'a')).toEqual({ state: 103, version: 2 })
    expect(await api.load(some, 'a')).toEqual({ state: 3, version: 2 })
    expect(await api.load(some, 'a', { asOf: 1 })).toEqual({ state: 1, version: 0 })
    expect(await api.load(sum, 'nobody')).toEqual({ state: 0, version: -1 })
    expect((await api.load({ initial: () => 0, apply: (count) => count + 1 }, [{}])).state).toBe(4)
    const { unless, ...loaded } = await api.load(some, api.query().since(at(0)))
    expect(loaded).toEqual({ state: 13, head: 4 })
    expect(unless).toEqual((await store.load(some, store.query().since(at(0)))).unless)
    await api.append(added('c', 1), { unless })
    await rejected(() => api.append(added('c', 1), { unless }), 'ERR_CONDITION_FAILED')
    await rejected(
      () => api.load({ ...sum, apply: async () => 1 } as never, 'a'),
      'ERR_INVALID_ARGUMENT',
    )
    await rejected(
      () => api.load({ initial: () => [0], apply: (list) => list.push(1) as never }, 'a'),
      'ERR_INVALID_ARGUMENT',
    )
  })

  test('execute() decides, appends, and returns the new state', async () => {
    const { api, store } = await open()
    expect(await api.execute(sum, 'a/b c', add(2))).toMatchObject({
      state: 2,
      version: 0,
      receipt: { count: 1, duplicate: false },
    })
    expect(await api.execute(sum, 'a/b c', () => {})).toEqual({
      state: 2,
      version: 0,
      receipt: undefined,
    })
    await expect(api.execute(sum, 'a/b c', () => Promise.reject('no'))).rejects.toBe('no')
    await rejected(
      () => api.execute(sum, 'a', () => added('b', 1) as never),
      'ERR_INVALID_ARGUMENT',
    )
    await rejected(() => api.execute(sum, 'a', () => null as never), 'ERR_INVALID_ARGUMENT')
    const over = await api.execute(sum, [{ fact: 'added' }], (total) => [
      added('x', total),
      { entity: 'y', fact: 'other', payload: 9 },
    ])
    expect(over).toMatchObject({ state: 4, head: 2, receipt: { count: 2 } })
    expect(await store.head()).toBe(2)
  })

  test.each([
    ['a', 'ERR_WRONG_EXPECTED_VERSION'],
    [[{ entity: 'a' }], 'ERR_CONDITION_FAILED'],
  ] as const)('execute() over %j decides again after a conflict', async (over, code) => {
    const { api, store } = await open()
    const states: number[] = []
    const decide = (conflicts: number) => async (state: number) => {
      if (states.push(state) <= conflicts) await store.append(added('a', 1))
      return added('a', 10)
    }
    expect((await api.execute(sum, over as 'a', decide(2))).state).toBe(12)
    expect(states).toEqual([0, 1, 2])
    await rejected(() => api.execute(sum, over as 'a', decide(99), { attempts: 2 }), code)
    expect(states).toHaveLength(5)
  })

  test.each([
    ['a', undefined, 'ERR_WRONG_EXPECTED_VERSION'],
    ['a', uuidFrom('own'), 'ERR_WRONG_EXPECTED_VERSION'],
    [[{ entity: 'a' }], undefined, 'ERR_CONDITION_FAILED'],
  ] as const)(
    'execute() over %j, with the event id %s, conflicts with a deletion of its input',
    async (over, id, code) => {
      const { api, store } = await open()
      await store.append(
        [1, 2, 4, 8].map((n) => ({ ...added(n === 4 ? 'b' : 'a', n), tags: [`${n}`] })),
      )
      const deleting =
        (...tags: string[]) =>
        async (state: number) => {
          await store.delete({ tags: { all: tags.splice(0, 1) } })
          return { ...added('a', state), id }
        }
      await rejected(() => api.execute(sum, over as 'a', deleting('1'), { attempts: 1 }), code)
      expect((await api.execute(sum, over as 'a', deleting('2', '4'), { attempts: 2 })).state).toBe(
        16,
      )
    },
  )

  test("the events of a decision keep their ids, which cannot be combined with the command's", async () => {
    const { api } = await open()
    const id = uuidFrom('own')
    const decide = () => ({ ...add(1)(), id })
    for (const duplicate of [false, true])
      expect(await api.execute(sum, 'a', decide)).toMatchObject({
        state: 1,
        version: 0,
        receipt: { duplicate },
      })
    expect((await api.latest('a'))?.id).toBe(id)
    await rejected(() => api.execute(sum, 'b', decide, { id }), 'ERR_INVALID_ARGUMENT')
    await rejected(
      () => api.execute(sum, 'b', () => ({ ...added('c', 1), id })),
      'ERR_INVALID_ARGUMENT',
    )
  })

  test('concurrent commands on one entity all succeed', async () => {
    const { api } = await open()
    const results = await Promise.all(
      Array.from({ length: 30 }, () => api.execute(sum, 'a', add(1), { attempts: 3 })),
    )
    expect(new Set(results.map(({ state }) => state)).size).toBe(30)
  })

  test.each([['a'], [[{ entity: 'a' }]]])(
    'a command over %j is stored once, whoever repeats it',
    async (given) => {
      const { api, store } = await open()
      const over = given as 'a'
      const never = () => expect.unreachable()
      const [one, two] = [uuidFrom('one'), uuidFrom('two')]
      const first = await api.execute(sum, over, () => added('a', 1), { id: one })
      await store.execute(sum, over, () => added('a', 2), { id: two })
      expect((await store.execute(sum, over, never, { id: one })).receipt).toEqual({
        ...first.receipt,
        duplicate: true,
      })
      expect(await api.execute(sum, over, never, { id: two.toUpperCase() })).toMatchObject({
        state: 3,
        receipt: { position: 1, duplicate: true },
      })
      expect((await api.execute(sum, 'b', add(1), { id: one })).receipt?.duplicate).toBe(false)
    },
  )

  test('a fold rejects if events that it needs have expired', async () => {
    const { api, store } = await open()
    await store.append([
      added('a', 1),
      added('a', 2),
      added('a', 4),
      { entity: 'a', fact: 'noted', payload: 8 },
    ])
    await store.retention.set({ name: 'last', match: { entity: 'a' }, maxCount: 2 })
    await rejected(() => api.load(sum, 'a'), 'ERR_HISTORY_HIDDEN', { entity: 'a', version: 1 })
    await rejected(() => api.execute(sum, 'a', () => expect.unreachable()), 'ERR_HISTORY_HIDDEN')
    expect(await api.load({ ...sum, facts: ['noted'] }, 'a')).toEqual({ state: 8, version: 3 })
    expect(await api.execute(sum, 'a', add(16), { partial: true })).toMatchObject({
      state: 28,
      version: 4,
    })
  })

  test('with decrypt: false, a fold gets the clear fields of encrypted events', async () => {
    const { api, store } = await open((await encryptingStore()).store)
    const payload = { plan: 'pro', email: 'ada@example.org' }
    await store.append({
      entity: 'a',
      fact: 'f',
      payload,
      encrypt: { subject: 'ädä', except: ['plan'] },
    })
    await store.append({ entity: 'a', fact: 'f', payload, encrypt: { subject: 'bob' } })
    const list: Fold<unknown[]> = {
      decrypt: false,
      initial: () => [],
      apply: (all, { subject, erased, payload }) => [...all, { subject, erased, payload }],
    }
    expect((await api.load(list, 'a')).state).toEqual([
      { subject: 'ädä', erased: true, payload: { plan: 'pro' } },
      { subject: 'bob', erased: true, payload: undefined },
    ])
  })

  test('a pull consumer leases, retries and settles', async () => {
    const { api, store } = await open()
    const name = 'mail/jobs'
    await api.consumers.create(
      name,
      { fact: ['f0', 'f1'], clock: { from: at(0) } },
      { from: 'start', attempts: 2, metadata: { a: 1 } },
    )
    const waiting = api.consumers.receive(name, { waitMs: 20_000 })
    await store.append([
      { entity: 'a', fact: 'f0', payload: { event: '{"event":' } },
      ...eventsOf('b', 2, 1).map((event) => ({
        ...event,
        contentType: 'application/json',
        payload: Buffer.from('[\n]'),
      })),
    ])
    const leases = await waiting
    while (leases.length < 2) leases.push(...(await api.consumers.receive(name, { waitMs: 100 })))
    expect(leases.map(({ event }) => everythingOf(event))).toEqual(
      (await store.all({ limit: 2 }).toArray()).map(everythingOf),
    )
    const settle = (settlement: object) => expect(api.consumers.settle(name, settlement)).rejects
    await settle({ done: leases }).toThrow(/^settlement\.done\[0\] .* pass its lease/)
    // Only a Store takes the error itself.
    const error = kind === 'Store' ? { message: 'a' } : new Error('a')
    await settle({ error }).toThrow(/^settlement\.error .* pass its message/)
    await settle({ done: [Number.NaN] }).toThrow(/^settlement\.done\[0\]/)
    await expect(api.consumers.receive('unknown')).rejects.toThrow('consumers.create()')
    const [done, failed] = leases.map(({ lease }) => lease) as [string, string]
    expect(
      await api.consumers.settle(name, { done: [done], retry: [failed], error: 'bounced' }),
    ).toEqual({ ignored: [] })
    const again = await api.consumers.receive(name, { waitMs: 20_000 })
    expect([facts(again.map(({ event }) => event)), again[0]?.attempt]).toEqual([['f1'], 2])
    await api.consumers.settle(name, {
      release: again.map(({ lease }) => lease),
      retryAt: new Date(Date.now() + 60_000),
    })
    expect(await api.consumers.receive(name)).toEqual([])
    expect(await api.consumers.get(name)).toEqual(await store.consumers.get(name))
    expect(await api.consumers.get('unknown')).toBeUndefined()
    await rejected(() => api.consumers.receive('unknown'), 'ERR_INVALID_ARGUMENT', {
      argument: 'name',
    })
  })
})

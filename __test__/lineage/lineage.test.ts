// Causes and effects.
import { describe, expect, test } from 'vitest'
import { type Delivery, type RecordedEvent, type Store, uuidFrom } from '../../index.js'
import { rejected, rejectedArgument } from '../helpers/refusals.js'
import { memoryStore, positions } from '../helpers/stores.js'

const id = (nth: number): string => uuidFrom(`${nth}`)
const EFFECT = { entity: 'mail', fact: 'sent' }

/** Makes a store whose event at position n has `id(n)` and the nth metadata. */
async function storeWith(...all: (object | undefined)[]): Promise<Store> {
  const store = await memoryStore()
  await store.append(
    all.map((metadata, nth) => ({ entity: 'e', fact: 'f', id: id(nth), metadata })),
  )
  return store
}

const lineageAt = async (store: Store, position: number) =>
  store.lineage((await store.event(position)) as RecordedEvent)

async function graphAt(store: Store, position: number) {
  const { events, edges } = await lineageAt(store, position)
  return [positions(events), edges.map((edge) => edge.join('>'))]
}

describe('lineage()', () => {
  async function imported(format: 'ndjson' | 'cloudevents', lines: string[]): Promise<Store> {
    const store = await memoryStore()
    await store.indexes.create({ name: 'correlation', on: 'metadata.correlationId' })
    await store.import([lines.join('\n')], { format })
    return store
  }

  async function expectChain(store: Store): Promise<void> {
    for (const position of [0, 1, 2])
      expect(await graphAt(store, position), `of ${position}`).toEqual([
        [0, 1, 2],
        ['0>1', '1>2'],
      ])
  }

  const UUID = '0a1b2c3d-0000-4000-8000-00000000000f'
  test.each([
    ['correlationId', '"evt_1"', '"evt_1"', `"${uuidFrom('evt_1')}"`],
    ['CorrelationId', '7', '7', '"7"'],
    ['correlationID', '"1420000000000000001"', '1420000000000000001', '1420000000000000001'],
    ['correlation-id', `"${UUID}"`, `"${UUID.replaceAll('-', '')}"`, `"{${UUID.toUpperCase()}}"`],
  ])('begins with the event whose id is the %s, as in %s', async (member, first, one, other) => {
    const cause = member.replace('orrel', 'aus')
    const line = (id: string, correlation: string, causation: string) =>
      `{"entity":"e${id.length}","fact":"f","id":${id},"metadata":{"${member}":${correlation},"${cause}":${causation}}}`
    const store = await imported('ndjson', [
      `{"entity":"first","fact":"f","id":${first}}`,
      line('"second"', one, one),
      line('"3rd"', other, '"second"'),
      line('"unrelated"', '1420000000000000002', '0'),
    ])
    await expectChain(store)
  })

  test.each([{ correlationid: 'trip' }, {}])(
    'follows CloudEvents that begin with %j',
    async (first) => {
      const correlationid = first.correlationid ?? 'booking'
      const events = [
        { source: '/bookings', id: 'booking', ...first },
        { source: '/billing', id: 'charge', correlationid, causationid: 'booking' },
        { source: '/mail', id: 'mail', correlationid, causationid: 'charge' },
      ]
      const lines = events.map((event) =>
        JSON.stringify({ specversion: '1.0', type: 't', ...event }),
      )
      const store = await imported('cloudevents', lines)
      await store.append({ ...EFFECT, metadata: { id: correlationid } })
      await expectChain(store)
    },
  )

  test('finds a cause by the text that its id was made from', async () => {
    const store = await storeWith({ correlationId: 'a' }, { correlationId: 'a', causationId: '0' })
    expect(await graphAt(store, 1)).toEqual([[0, 1], ['0>1']])
  })

  test.each([false, true])(
    'is the same from each event, in all spellings (indexed: %s)',
    async (isIndexed) => {
      const store = await storeWith(
        undefined,
        { correlationId: id(0), causationId: id(0) },
        { $correlationId: id(0), $causationId: id(0).toUpperCase() },
        { correlation_id: id(0), causation_id: id(2) },
        { correlationId: 'other', causationId: id(0) },
        Buffer.from('bytes'),
      )
      for (const on of isIndexed ? ['id', 'metadata.correlationId'] : [])
        await store.indexes.create({ name: on.slice(0, 2), on })
      for (const position of [0, 1, 2, 3])
        expect(await graphAt(store, position)).toEqual([
          [0, 1, 2, 3],
          ['0>1', '0>2', '2>3'],
        ])
      for (const position of [4, 5])
        expect(await graphAt(store, position)).toEqual([[position], []])
    },
  )

  test.each(['request 7', 7])(
    'takes cycles and missing causes in the correlation %j',
    async (correlationId) => {
      const causes = [id(1), id(0), id(9), { no: 'id' }]
      const store = await storeWith(
        ...causes.map((causationId) => ({ correlationId, causationId })),
      )
      expect(await graphAt(store, 2)).toEqual([
        [0, 1, 2, 3],
        ['1>0', '0>1'],
      ])
      await store.delete({ id: id(0) })
      expect(await graphAt(store, 2)).toEqual([[1, 2, 3], []])
    },
  )

  test('draws no edge for a first event that names itself as its cause', async () => {
    const marks = { correlationId: id(0), causationId: id(0) }
    expect(await graphAt(await storeWith(marks, marks), 0)).toEqual([[0, 1], ['0>1']])
  })

  test('finds a correlation whose UUID is in either case', async () => {
    const store = await storeWith(
      undefined,
      { correlationId: id(0).toUpperCase() },
      { correlationId: id(0) },
    )
    for (const position of [0, 1, 2])
      expect(await graphAt(store, position)).toEqual([[0, 1, 2], []])
  })

  test('escapes names for Graphviz', async () => {
    const store = await storeWith(undefined)
    await store.append({
      entity: 'a\n\u202e\\',
      fact: '"]',
      metadata: { correlationId: id(0), causationId: id(0) },
    })
    expect((await lineageAt(store, 0)).toDot()).toBe(String.raw`digraph lineage {
  0 [label="f\ne"];
  1 [label="\"]\na\\u000a\\u202e\\"];
  0 -> 1;
}
`)
  })

  test('refuses more than 10,000 events, and what is no event', async () => {
    const store = await memoryStore()
    const event = { ...EFFECT, metadata: { correlationId: 'c' } }
    await store.append(Array(10_000).fill(event))
    expect((await lineageAt(store, 0)).events.length).toBe(10_000)
    await store.append([event, event])
    const { message } = await rejected(() => lineageAt(store, 0), 'ERR_LIMIT_EXCEEDED', {
      limit: 10_000,
      actual: 10_002,
    })
    expect(message).toContain('with a query')
    for (const wrong of [undefined, 0, id(0), EFFECT])
      await rejectedArgument(() => store.lineage(wrong as never), 'event')
  })
})

describe('a consumer with lineage', () => {
  const fold = { initial: () => 0, apply: () => 0 }
  const MARKS = { causationId: id(0), correlationId: id(0) }

  /** Returns what a handler appends for one event. */
  async function effectsOf(
    handle: (delivery: Delivery) => Promise<unknown>,
    metadata?: object,
    lineage = true,
  ) {
    const store = await storeWith(metadata)
    const options = { lineage, attempts: 1, onExhausted: 'stop' } as const
    const consumer = await store.consume('c', { entity: 'e' }, (_, delivery) => handle(delivery), {
      from: 'start',
      ...options,
    })
    await consumer.upTo()
    return store.all({ after: 0 }).toArray()
  }
  const metadataOf = (events: RecordedEvent[]) => events.map(({ metadata }) => metadata)

  test('marks appends and decisions, and passes the correlation on', async () => {
    const handle = async ({ append, execute }: Delivery) => {
      await append(Object.freeze(EFFECT))
      await execute(fold, 'a', () => ({ fact: 'decided' }))
      await execute(fold, 'b', () => undefined)
      await execute(fold, [{ fact: 'sent' }], async () => [EFFECT])
    }
    expect(metadataOf(await effectsOf(handle))).toEqual(Array(3).fill(MARKS))
    expect(metadataOf(await effectsOf(handle, { $correlationId: 'c' }))).toEqual(
      Array(3).fill({ ...MARKS, correlationId: 'c' }),
    )
    expect(metadataOf(await effectsOf(handle, {}, false))).toEqual(Array(3).fill(undefined))
  })

  test('keeps what is given, and metadata that has no members', async () => {
    const given = [{ by: 'ada' }, { causation_id: 'x' }, { correlationId: 'y' }, [1], 'text']
    const effects = await effectsOf(({ append }) =>
      append(given.map((metadata) => ({ ...EFFECT, metadata }))),
    )
    expect(metadataOf(effects)).toEqual([
      { ...MARKS, by: 'ada' },
      { causation_id: 'x', correlationId: id(0) },
      { ...MARKS, correlationId: 'y' },
      [1],
      'text',
    ])
  })

  test.each([true, false])(
    'keeps the getters of an event with a class (lineage: %s)',
    async (lineage) => {
      class Sent {
        readonly entity = 'mail'
        readonly fact = 'sent'
        readonly #to = 'ada'
        get payload() {
          return { to: this.#to }
        }
      }
      const handle = async ({ append, execute }: Delivery) => {
        await append(new Sent())
        await execute(fold, 'mail', () => new Sent())
      }
      const effects = await effectsOf(handle, {}, lineage)
      expect(effects.map(({ payload }) => payload)).toEqual([{ to: 'ada' }, { to: 'ada' }])
    },
  )
})

// CloudEvents of other programs, in all their versions and forms.
import { Readable } from 'node:stream'
import { expect, test } from 'vitest'
import type { RecordedEvent, Store } from '../../index.js'
import { memoryStore } from '../helpers/stores.js'

const EVENT = { specversion: '1.0', id: 'A234-1234', source: '/shop', type: 'placed' }
const UUID = '0190163d-8694-739b-aea5-966c26f8ad91'

const importAll = (store: Store, events: readonly object[]) =>
  store.import(Readable.from([JSON.stringify(events)]), { format: 'cloudevents' })

async function imported(event: object): Promise<RecordedEvent> {
  const store = await memoryStore()
  await importAll(store, [event])
  return (await store.event(0)) as RecordedEvent
}

test('an event has its parts where a store keeps them, and other attributes in its metadata', async () => {
  const event = {
    ...EVENT,
    source: 'https://example.com/storage',
    time: '2018-04-05T17:31:00+02:00',
    comexampleextension: 'value',
    tags: 'not ours',
    dataschema: null,
    datacontenttype: 'text/xml',
    data: '<much wow="xml"/>',
  }
  const first = await imported(event)
  expect(first).toMatchObject({
    entity: event.source,
    scope: event.source,
    fact: 'placed',
    payload: event.data,
    occurredAt: new Date('2018-04-05T15:31:00Z'),
  })
  expect(first.metadata).toEqual({
    comexampleextension: 'value',
    tags: 'not ours',
    id: 'A234-1234',
  })
  const second = await imported({ ...event, subject: 'file:1', data: undefined })
  expect(second).toMatchObject({ entity: 'file:1', payload: undefined, contentType: '' })
})

test.each([
  [{ data_base64: 'AQL/' }, 'application/octet-stream', '\x01\x02\xff'],
  [{ data_base64: 'AQL_', datacontenttype: 'image/png' }, 'image/png', '\x01\x02\xff'],
  [{ data_base64: null, data: { n: 1 } }, 'application/json', '{"n":1}'],
  [{ data: { n: 12345678901 }, datacontenttype: 'text/json' }, 'text/json', '{"n":12345678901}'],
  [{ data: 'a', datacontenttype: 'text/json' }, 'text/json', '"a"'],
  [{ data: 'a', datacontenttype: 'application/vnd.a+json; v=1' }, /vnd\.a\+json/, '"a"'],
  [{ data: '<a/>', datacontenttype: 'application/xml' }, 'application/xml', '<a/>'],
  [
    { specversion: '0.3', data: 'aGVsbG8=', datacontentencoding: 'base64' },
    'application/octet-stream',
    'hello',
  ],
  [{ specversion: '1.0', data: 'aGVsbG8=', datacontentencoding: 'base64' }, /json/, '"aGVsbG8="'],
  [{ datacontenttype: '', data: null }, 'application/json', 'null'],
])('the data of %j is stored as it is meant', async (attributes, contentType, payload) => {
  const event = await imported({ ...EVENT, ...attributes })
  expect(Buffer.from(event.bytes()).toString('latin1')).toBe(payload)
  expect(event.contentType).toMatch(contentType)
})

test.each([
  [
    'CloudEvents 0.1',
    {
      cloudEventsVersion: '0.1',
      eventType: 'placed',
      eventID: UUID,
      source: '/shop',
      eventTime: '2018-04-05T17:31:00Z',
      contentType: 'application/json',
      data: { n: 1 },
    },
  ],
  [
    'Azure Event Grid',
    {
      topic: '/shop',
      subject: '/shop',
      eventType: 'placed',
      id: UUID,
      eventTime: '2018-04-05T17:31:00.0000000Z',
      data: { n: 1 },
      dataVersion: '1.0',
    },
  ],
  [
    'Amazon EventBridge',
    {
      version: '0',
      id: UUID,
      'detail-type': 'placed',
      source: '/shop',
      account: '123456789012',
      time: '2018-04-05T17:31:00Z',
      detail: { n: 1 },
    },
  ],
])('an event in the form of %s is taken too', async (_, event) => {
  expect(await imported(event)).toMatchObject({
    entity: '/shop',
    scope: '/shop',
    fact: 'placed',
    id: UUID,
    payload: { n: 1 },
    occurredAt: new Date('2018-04-05T17:31:00Z'),
  })
})

test.each([undefined, null, ''])('an event for Event Grid may have the topic %j', async (topic) => {
  const event = { id: '41', topic, eventType: 'placed', subject: 'orders/1', data: { n: 1 } }
  const store = await memoryStore()
  for (const events of [1, 0]) expect(await importAll(store, [event])).toMatchObject({ events })
  expect(await store.event(0)).toMatchObject({
    entity: 'orders/1',
    scope: '',
    payload: { n: 1 },
    metadata: { id: '41' },
  })
})

test('an empty subject counts as none', async () => {
  expect((await imported({ ...EVENT, subject: '' })).entity).toBe('/shop')
})

test.each([
  [{ ...EVENT, subject: 'order:*' }, /subject ends in '\*'/],
  [{ ...EVENT, source: `/${'x'.repeat(1100)}`, subject: 'a' }, /source has 1101 bytes/],
  [{ ...EVENT, subject: 17 }, /subject must be text in quotes, not 17/],
  [{ ...EVENT, type: undefined }, /type is missing/],
  [{ ...EVENT, specversion: '2.0' }, /specversion is '2\.0'/],
  [{ id: 'a', eventType: 'placed' }, /subject is missing/],
  [{ ...EVENT, source: undefined, subject: 'a' }, /source is missing/],
  [{ id: 'a', eventType: 'b', topic: 'c', source: 'd' }, /topic and source mean the same/],
  [{ id: 'a', 'detail-type': 'b', source: 'c', detail: {}, data: {} }, /detail and data mean/],
  [{ ...EVENT, data: {}, data_base64: 'AQID' }, /data and data_base64 mean the same/],
  [{ id: 'a', topic: 'b', eventType: 'c', eventTime: 'noon' }, /eventTime must be a time/],
  [
    { ...EVENT, data: 'A', specversion: '0.3', datacontentencoding: 'base64' },
    /data must be bytes/,
  ],
  [{ ...EVENT, data: {}, datacontenttype: 'text/plain' }, /data must be a string/],
  [{ entity: 'a', fact: 'f' }, /format 'ndjson'/],
  [{ name: 'placed' }, /not a CloudEvent, which has a specversion/],
  [{ value: [EVENT] }, /not a CloudEvent, which has a specversion, an id, a source and a type\./],
])('%j is refused by the names that it has', async (event, message) => {
  await expect(imported(event)).rejects.toMatchObject({
    code: 'ERR_IMPORT',
    message: expect.stringMatching(message),
  })
})

test('a scope that is no URI is exported as one, and comes back as it was', async () => {
  const scopes = ['my_org:acme', '2024:eu', 'org:acme/team:eng', 'a#b#c', 'ä b/c', '/x', '']
  const store = await memoryStore()
  await store.append(scopes.map((scope) => ({ entity: 'order:1', fact: 'placed', scope })))
  const lines: string[] = []
  const target = new (await import('node:stream')).Writable({
    write(chunk, _, done) {
      lines.push(...String(chunk).trim().split('\n'))
      done()
    },
  })
  await store.export(target, { format: 'cloudevents' })
  // The rules of RFC 3986 for a URI-reference.
  const reference = /^([a-z][a-z\d+.-]*:|[^:/?#]*(?=$|[/?#]))[\w.~!$&'()*+,;=:@/?%-]+(#[^#]*)?$/i
  for (const line of lines) expect(JSON.parse(line).source).toMatch(reference)
  const copy = await memoryStore()
  await copy.import(Readable.from(lines), { format: 'cloudevents' })
  expect((await copy.all().toArray()).map(({ scope }) => scope)).toEqual(scopes)
})

test('source and id together name an event, before and after a deletion', async () => {
  const store = await memoryStore()
  const placed = { ...EVENT, id: UUID, subject: 'order-1' }
  const billed = { ...placed, source: '/billing', type: 'billed' }
  expect(await importAll(store, [placed, billed])).toEqual({ events: 2, skipped: 0 })
  expect(await importAll(store, [billed, placed])).toEqual({ events: 0, skipped: 2 })
  const shipped = { ...placed, source: '/stock', type: 'shipped' }
  await store.delete({ fact: 'placed' })
  expect(await importAll(store, [placed, billed, shipped])).toEqual({
    events: 1,
    skipped: 2,
    deleted: 1,
  })
  await store.compact()
  expect(await importAll(store, [placed, billed, shipped])).toEqual({
    events: 0,
    skipped: 3,
    deleted: 1,
  })
})

test('version 0.2 has its own name for the content type, and 1 is 1.0', async () => {
  const old = { ...EVENT, specversion: '0.2', contenttype: 'application/xml', data: '<a/>' }
  const event = await imported(old)
  expect([event.contentType, event.text()]).toEqual(['application/xml', '<a/>'])
  expect((await imported({ ...EVENT, specversion: '1' })).fact).toBe('placed')
})

test('the nil UUID is refused as an id', async () => {
  const id = '00000000-0000-0000-0000-000000000000'
  await expect(imported({ ...EVENT, id })).rejects.toThrow('nil UUID')
})

const EXPORTED = { ...EVENT, id: UUID, sequence: `${'0'.repeat(16)}:${'a'.repeat(16)}` }

test('further attributes are merged into exported metadata of up to 100,000 members', {
  tags: 'slow',
}, async () => {
  const withMembers = (length: number) => ({
    ...EXPORTED,
    metadata: `{${Array.from({ length }, (_, nth) => `"m${nth}":${nth}`)}}`,
  })
  const merged = await imported({ ...withMembers(100_000), broker: 'east' })
  expect(merged.metadata).toMatchObject({ m0: 0, m99999: 99_999, broker: 'east' })
  expect((await imported(withMembers(100_001))).metadata).toHaveProperty('m100000')
  await expect(imported({ ...withMembers(100_001), broker: 'east' })).rejects.toMatchObject({
    code: 'ERR_IMPORT',
    message: expect.stringContaining('more than 100000 members'),
  })
})

test.each([{ metadata: '[1]' }, { metadatabase64: 'AQID' }])(
  'a further attribute is refused if %j cannot take it',
  async (metadata) => {
    await imported({ ...EXPORTED, ...metadata })
    await expect(imported({ ...EXPORTED, ...metadata, broker: 'east' })).rejects.toThrow(
      /'broker' would be lost/,
    )
  },
)

test('the longest possible tags are imported, and a far longer attribute is refused unparsed', async () => {
  const tags = Array.from({ length: 64 }, (_, nth) => `${nth}`.padEnd(256, '\x01'))
  const event = await imported({ ...EXPORTED, tags: JSON.stringify(tags) })
  expect(new Set(event.tags)).toEqual(new Set(tags))
  await expect(imported({ ...EXPORTED, tags: '['.repeat(2 ** 20 + 1) })).rejects.toMatchObject({
    code: 'ERR_IMPORT',
    message: expect.stringContaining('more or longer tags'),
  })
})

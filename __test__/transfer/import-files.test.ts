// Imports of files as people have them: they give the same events, or a message that names the cause.
import { Readable } from 'node:stream'
import { gzipSync } from 'node:zlib'
import { describe, expect, test } from 'vitest'
import type { RecordedEvent, Store } from '../../index.js'
import { memoryStore } from '../helpers/stores.js'

/** The parts of an event that an import keeps. */
function kept(event: RecordedEvent) {
  const { entity, fact, scope, id, tags, contentType, metadata } = event
  const payload = Buffer.from(event.bytes()).toString('latin1')
  return { entity, fact, scope, id, tags, contentType, metadata, payload, clock: [...event.clock] }
}

const all = async (store: Store) => (await store.all().toArray()).map(kept)
const stream = (content: string | Buffer) => Readable.from([Buffer.from(content)])
const indented = (value: unknown) => JSON.stringify(value, null, 2)
const importText = (store: Store, content: string | Buffer) => store.import(stream(content))

describe('an import', () => {
  const lines = [
    '{"entity":"user:é","fact":"added","payload":{"name":"Zoë"},"clock":"2026-01-02T03:04:05.123456789Z"}',
    '{"entity":"user:2","fact":"added","payload":"text","metadata":null,"scope":null,"clock":"ff"}',
    '{"entity":"user:2","fact":"added","payload":"text","metadata":null,"scope":null,"clock":"ff"}',
  ]
  const plain = `${lines.join('\n')}\n`

  test.each([
    ['a byte-order mark', `\ufeff${plain}`],
    ['CRLF', plain.replaceAll('\n', '\r\n')],
    ['CR alone', plain.replaceAll('\n', '\r')],
    ['several events on a line', lines.join('')],
    ['commas between the lines', lines.join(',\n')],
    ['events over several lines', lines.map((line) => indented(JSON.parse(line))).join('\n')],
    ['two lists', `[${lines[0]}]\n[${lines.slice(1).join()}]`],
    ['marks where files were joined', lines.map((line) => `\ufeff${line}\n`).join('\ufeff')],
    ['record separators', lines.map((line) => `\x1e${line}\n`).join('')],
    ['zeros at its end, as a crash leaves them', plain + '\0'.repeat(5000)],
    ['gzip', gzipSync(plain)],
    ['gzip, joined from two', Buffer.concat(lines.map((line) => gzipSync(line)))],
    ['gzip of UTF-16', gzipSync(Buffer.from(`\ufeff${plain}`, 'utf16le'))],
    ['empty lines', `\n\n${plain.replaceAll('\n', '\n \n\n')}`],
    ['no last newline', plain.trimEnd()],
    ['UTF-16 and a mark', Buffer.from(`\ufeff${plain}`, 'utf16le')],
    ['UTF-16, big-endian', Buffer.from(`\ufeff${plain}`, 'utf16le').swap16()],
    ['one array', `[${lines.join(',')}]`],
    ['one array over many lines', indented(lines.map((line) => JSON.parse(line)))],
  ])('of a file with %s gives the same events', async (_, content) => {
    const store = await memoryStore()
    await importText(store, plain)
    expect(await importText(store, content)).toEqual({ events: 0, skipped: 3 })
    const other = await memoryStore()
    // Each byte on its own, so that no character comes whole.
    const singly = Readable.from([...Buffer.from(content)].map((byte) => Buffer.of(byte)))
    expect(await other.import(singly)).toEqual({ events: 3, skipped: 0 })
    expect(await all(other)).toEqual(await all(store))
  })

  test.each(['', '\ufeff'])(
    'of a file with %j alone finds no events, in any encoding',
    async (mark) => {
      const store = await memoryStore()
      const utf16 = Buffer.from(mark, 'utf16le')
      for (const content of [mark, utf16, Buffer.from(utf16).swap16()]) {
        expect(await importText(store, content)).toEqual({ events: 0, skipped: 0 })
      }
    },
  )

  test('takes the fields of append(), and times to the nanosecond', async () => {
    const store = await memoryStore()
    await importText(store, plain)
    const [first, second, third] = await store.all().toArray()
    expect(first?.payload).toEqual({ name: 'Zoë' })
    expect(Buffer.from(first?.clock ?? []).readBigUInt64BE()).toBe(1767323045123456789n)
    expect(second).toMatchObject({
      payload: 'text',
      contentType: 'text/plain',
      metadata: null,
      scope: '',
    })
    expect(third?.id).not.toBe(second?.id)
  })

  test('takes the time of an event as occurredAt, and a clock of digits beside it', async () => {
    const store = await memoryStore()
    const event = '{"entity":"a","fact":"f","occurredAt":"2022-08-04T13:07:00.523677Z"'
    await importText(store, `${event}}\n${event},"clock":"1708262912023908"}`)
    const [first, second] = await store.all().toArray()
    expect(first?.occurredAt).toEqual(new Date('2022-08-04T13:07:00.523Z'))
    expect(Buffer.from(second?.clock ?? []).toString('hex')).toBe('1708262912023908')
  })

  const good = '{"entity":"a","fact":"f"}'
  test.each([
    ['{"entity":"a","fact":"f"', 3, 25, /the text ends where ',' or '}' is expected/],
    ["{'entity':'a'}", 3, 2, /"'" where a name in double quotes/],
    ['{"entity":"a","fact":"f","payload":{"n":1,}}', 3, 43, /"}" where a name in double quotes/],
    ['{"entity":"a","fact":"f","payload":[1 2]}', 3, 39, /"2" where ',' or '\]'/],
    ['{"entity":"a","fact":"f","payload":tru}', 3, 36, /"tru" where a value/],
    ['{"entity":"a",', 3, 15, /the text ends where a name/],
    ['{"entity":"a,"fact":"f"}', 3, 15, /"fact" where ',' or '}'/],
    ['{"entity":"a","fact":"f","payload":{"n":1}', 3, 43, /the text ends where/],
    ['5', 3, 1, /must be an object, not 5/],
    ['{"entity":"a","fact":"f","id":""}', 3, 26, /id must be a UUID, or another text/],
    ['{"entity":"a","fact":"f","id":12345678901234567}', 3, 26, /write it in quotes/],
    ['{"entity":"a"}', 3, 1, /fact is missing/],
    ['{"entity":"a","fact":5}', 3, 15, /fact must be a string, not 5/],
    ['{"entity":"a*","fact":"f"}', 3, 2, /entity/],
    ['{"entity":"a","type":"f"}', 3, 15, /'type' is not a member.*perhaps you mean 'fact'/],
    ['{"entity":"a","fact":"f","clock":"01/02/2026"}', 3, 26, /clock must be a time like/],
    ['{"entity":"a","fact":"f","clock":"2026-02-30T08:00Z"}', 3, 26, /there is no day 2026-02-30/],
    ['{"entity":"a","fact":"f","clock":"1704164645"}', 3, 26, /if these are seconds since 1970/],
    ['{"entity":"a","fact":"f","clock":1704164645123}', 3, 26, /if these are milliseconds/],
    ['{"entity":"a","fact":"f","clock":""}', 3, 26, /empty/],
    ['{"entity":"a","fact":"f","clock":"2026-02-03T08:00"}', 3, 26, /add 'Z' if it is in UTC/],
    [
      '{"entity":"a","fact":"f","clock":"16680f0194134e80","occurredAt":"2021-03-02T00:00Z"}',
      3,
      53,
      /differs from clock/,
    ],
    ['{"specversion":"1.0"}', 3, 1, /format 'cloudevents'/],
    ['a,f', 3, 1, /"a" where a value/],
    ['{"entity":"a","fa', 3, 15, /the text ends within the quotes/],
    ['{"entity":"a","fact":"f","payload":"C:\\dir"}', 3, 39, /a backslash .* twice/],
    ['{"entity":"a","fact":"f","payload":"a\tb"}', 3, 38, /"\\t" within quotes/],
    [Buffer.from('{"entity":"é"}', 'latin1'), 3, 12, /not text in UTF-8.*save it as UTF-8/],
    [
      `{"entity":"a","fact":"f","payload":${'['.repeat(1001)}${']'.repeat(1001)}}`,
      3,
      1036,
      /1000 levels/,
    ],
  ])(
    'with the mistake %# names its place, and stores what is before it',
    async (bad, line, column, message) => {
      const store = await memoryStore()
      const content = Buffer.concat([
        Buffer.from(`${good}\n\n`),
        Buffer.from(bad),
        Buffer.from(`\n${good}`),
      ])
      const error = await importText(store, content).catch((error: unknown) => error)
      expect(error).toMatchObject({ code: 'ERR_IMPORT', line, column, path: undefined })
      expect(String(error)).toMatch(message)
      expect(await store.head()).toBe(0)
    },
  )

  test.each([
    [`[${good}`, 1, 1, /the list has no end/],
    [`[${good},\n  {"entity":"a"}]`, 2, 3, /fact is missing/],
    [`${good}}`, 1, 26, /"}" where a value/],
    [`${good}\u00a0`, 1, 26, /U\+00A0, which is invisible/],
    [`${good}\n[[${good}]`, 2, 1, /the list has no end/],
    [gzipSync(`${good}\n${good}`).subarray(0, -9), 2, 26, /compressed data/],
    [Buffer.concat([Buffer.from(`\ufeff${good}`, 'utf16le'), Buffer.of(0, 0xd8)]), 1, 26, /UTF-16/],
    [Buffer.from('504b0304aaf5f5', 'hex'), 1, 1, /compressed once, with gzip or zstd/],
    [Buffer.from('28b52ffdf5f5', 'hex'), 1, 1, /zstd/],
    [Buffer.from('425a6839f5f5', 'hex'), 1, 1, /compressed once, with gzip or zstd/],
    [Buffer.from('fd377a585a00f5', 'hex'), 1, 1, /compressed once, with gzip or zstd/],
    [gzipSync(gzipSync(good)), 1, 2, /compressed once, with gzip or zstd/],
    [Buffer.from(good, 'utf16le'), 1, 1, /UTF-16 with a byte-order mark: save it as UTF-8/],
    [Buffer.from(`[\r\n${good}]`, 'utf16le').swap16(), 3, 2, /UTF-16 with a byte-order mark/],
    ['entity,fact\na,f\n', 1, 1, /one event on each line/],
    [
      '{"page":1,"data":{"events":[{"entity":"a"}]}}',
      1,
      2,
      /no entity and no fact, and 'page' is not a member/,
    ],
    [
      '{"type":"Placed","data":{"lines":[{"sku":7}]}}',
      1,
      2,
      /no entity and no fact.*you mean 'fact'/,
    ],
    ['{"Entity":"a","Fact":"f","Tags":[]}', 1, 2, /no entity and no fact.*you mean 'entity'/],
  ])('of the file %# names the cause and the place', async (content, line, column, message) => {
    const store = await memoryStore()
    const error = await importText(store, content).catch((error: unknown) => error)
    expect(error).toMatchObject({ code: 'ERR_IMPORT', line, column })
    expect(String(error)).toMatch(message)
  })

  test('of an object with a huge list says which members may be so large', async () => {
    const content = `{"type":"Placed","lines":[${Array(1_000_000).fill(0)}]}`
    await expect(importText(await memoryStore(), content)).rejects.toThrow(
      'lines has more than 1000000 values, which only the payload or metadata of an event may have.',
    )
  })

  test('that was interrupted goes on, whatever its portions were', async () => {
    const store = await memoryStore()
    const events = Array.from({ length: 9000 }, (_, n) =>
      JSON.stringify({ entity: `e${n % 7}`, fact: `f${n}` }),
    )
    const stop = new AbortController()
    async function* interrupted() {
      yield Buffer.from(`${events.slice(0, 5000).join('\n')}\n`)
      stop.abort(new Error('enough'))
      yield Buffer.from(`${events.slice(5000).join('\n')}\n`)
    }
    const first = store.import(Readable.from(interrupted()), { signal: stop.signal })
    await expect(first).rejects.toThrow('enough')
    await importText(store, events.slice(0, 4500).join('\n'))
    const stored = (await store.head()) + 1
    expect(stored).toBeGreaterThan(4000)
    expect(await importText(store, events.join('\n'))).toEqual({
      events: 9000 - stored,
      skipped: stored,
    })
    expect((await store.all().toArray()).map(({ fact }) => fact)).toEqual(
      events.map((_, n) => `f${n}`),
    )
  })

  test('stores an id once, also if it comes twice in a file', async () => {
    const store = await memoryStore()
    const id = '0190163d-8694-739b-aea5-966c26f8ad91'
    const one = JSON.stringify({ entity: 'a', fact: 'f', id })
    const other = JSON.stringify({ entity: 'b', fact: 'f', id: id.toUpperCase() })
    expect(await importText(store, [one, other, one].join('\n'))).toEqual({ events: 2, skipped: 1 })
  })
})

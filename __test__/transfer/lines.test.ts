// The lines that the engine writes for exports, HTTP and server-sent events.
import { PassThrough } from 'node:stream'
import { text } from 'node:stream/consumers'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import type { ExportOptions, NewEvent, RecordedEvent, Store } from '../../index.js'
import { JsonText } from '../../src/core/codec/json.js'
import { writeLine } from '../../src/transfer/lines.js'
import { decryptedFields } from '../../src/transfer/subject-export.js'
import { anyCharacter } from '../helpers/characters.js'
import { encryptingStore, secretOf } from '../helpers/encryption.js'
import { cases } from '../helpers/seeded.js'
import { openStore, temporaryFolder, testWithFiles } from '../helpers/stores.js'
import { uncheckedJson } from '../helpers/unreadable.js'
import { bearer, FOLLOW, served } from '../server/servers.js'
import { fileWith, SECRET, signed } from '../server/signing.js'
import * as oracle from './line-oracle.js'

const special = fc.constantFrom(...'"\\/\b\f\n\r\t\x01\x1f\x7f \u2028\ufeff{}[],:')
const anyText = fc.string({ unit: fc.oneof(special, anyCharacter), maxLength: 40 })
const name = fc
  .string({ unit: fc.oneof(fc.constantFrom(...'"\\ \u2028é'), anyCharacter), maxLength: 6 })
  .map((end) => `n${end.replace(/[\p{Cc}*]/gu, '')}n`)
const nested = (depth: number): string => '['.repeat(depth) + ']'.repeat(depth)

const json = fc.oneof(
  fc
    .tuple(
      fc.oneof(fc.jsonValue(), fc.record({ mail: anyText, base64: anyText }, { requiredKeys: [] })),
      fc.constantFrom('', ' ', '\t', '\r'),
      fc.constantFrom('', ' ', '\n', '\r\n'),
    )
    .map(([value, indent, around]) => around + JSON.stringify(value, null, indent) + around),
  fc.constantFrom(
    ...['1.0', '-0', '1E+400', '12345678901234567890', '"\\ud800"', '[\n"a \\\\", " b\\" "]'],
    ...['{"base64":"AQID"}', '{ "b\\u0061se64":1}', '{"base64x":1}', '{"mail": 1.0}'],
    ...[nested(1000), `"${'long '.repeat(14_000)}"`],
  ),
)

/** Bytes that are JSON, nearly so, or meant to forge members and lines. */
const claimedJson = fc.oneof(
  json,
  fc.tuple(json, fc.nat(), fc.nat(2), special).map(([valid, nth, cut, added]) => {
    const at = nth % (valid.length + 1)
    return valid.slice(0, at) + added + valid.slice(at + cut)
  }),
  fc.constantFrom(
    ...['', ' ', '\ufeff1', '01', '1.', '"\n"', '"\\x"', '[1,]', '{"a"}', 'nul', nested(1001)],
    ...['1,"entity":"other"', '{}}\n{"position":0', '1\n\ndata: 2'],
  ),
  fc.uint8Array({ maxLength: 8 }).map((bytes) => Uint8Array.of(0x22, ...bytes, 0x22)),
)

const TYPES = ['application/json', 'application/ld+json; v="1"', 'text/plain']
const content = fc.oneof(
  { weight: 4, arbitrary: fc.tuple(claimedJson, fc.constantFrom(...TYPES)) },
  fc.tuple(fc.uint8Array(), fc.constant('image/png')),
  fc.tuple(anyText, fc.constant('text/plain')),
  fc.constant(undefined),
)

const anyEvent = fc
  .tuple(
    fc.record(
      {
        entity: fc.oneof(fc.constantFrom('own/1', 'own/2', 'gone', 'hidden'), name),
        fact: fc.oneof(fc.constant('registered'), name),
        scope: name,
        tags: fc.uniqueArray(name, { maxLength: 3 }),
        clock: fc.oneof(
          fc.uint8Array({ minLength: 8, maxLength: 8 }),
          fc.uint8Array({ minLength: 1, maxLength: 64 }),
        ),
        metadata: fc.oneof(
          fc.uint8Array({ minLength: 1 }),
          json.map((valid) => new JsonText(valid)),
        ),
      },
      { requiredKeys: ['entity', 'fact'] },
    ),
    content,
  )
  .map(
    ([fields, given]) =>
      ({ ...fields, ...(given && uncheckedJson(given[0], given[1])) }) as NewEvent,
  )

const { seed, numRuns } = cases(800)

async function filled(): Promise<Store> {
  const formerly = { registered: { email: 'mail' } }
  const path = temporaryFolder()
  const before = await openStore(path, { durability: 'none' })
  await before.append(await fc.sample(anyEvent, { seed, numRuns }))
  await before.close()
  const store = await openStore(path, { durability: 'none', formerly })
  await store.delete('gone')
  await store.redact('hidden')
  return store
}

async function exported(store: Store, options?: ExportOptions): Promise<string> {
  const target = new PassThrough()
  return (await Promise.all([text(target), store.export(target, options)]))[0]
}

/** Compares line by line, so that a failure shows only the first line that differs. */
function expectLines(actual: string, expected: string): void {
  const [lines, wanted] = [actual.split('\n'), expected.split('\n')]
  for (const [nth, line] of wanted.entries()) expect(lines[nth]).toBe(line)
  expect(lines.length).toBe(wanted.length)
}

const linesOf = (events: RecordedEvent[], write: (event: RecordedEvent) => string): string =>
  events.map((event) => `${write(event)}\n`).join('')

test('every form of a line has the bytes that JavaScript would write', async () => {
  const store = await filled()
  const events = await store.query().toArray()
  const exact = linesOf(events, oracle.writeExactLine)
  for (const member of ['stored', 'payloadText', 'payloadIs', 'metadataIs', 'redacted'])
    expect(exact.includes(`,"${member}":`), member).toBe(true)
  expectLines(await exported(store), linesOf(events, oracle.writeStoredLine))
  expectLines(linesOf(events, writeLine), linesOf(events, oracle.writeLine))
  expectLines(
    linesOf(events, (event) => writeLine(event.detach(), 'exact')),
    exact,
  )
  for (const backwards of [false, true]) {
    const stream = await store.stream('own/1', { backwards }).toArray()
    expectLines(linesOf(stream, writeLine), linesOf(stream, oracle.writeLine))
  }
  for (const { position } of events.slice(0, 50)) {
    const event = (await store.event(position)) as RecordedEvent
    expect(writeLine(event)).toBe(oracle.writeLine(event))
  }
})

testWithFiles(
  'so have the responses of a server, also for a limited token',
  { tags: 'slow' },
  async () => {
    const store = await filled()
    const { call, token } = await served({ store, jwt: { secret: fileWith(SECRET) } })
    const limited = signed({ tetralog: { right: 'read', entity: 'own/*' } })
    for (const [own, match] of [
      [token, undefined],
      [limited, { entity: { prefix: 'own/' } }],
    ] as const) {
      const events = await store.query(match).toArray()
      const lines = events.map(oracle.writeLine)
      const get = async (path: string, headers: object, body?: object) =>
        (await call(path, { headers: { ...bearer(own), ...headers }, body })).text
      expectLines(await get('/events', {}), `${lines.join('\n')}\n`)
      expectLines(
        await get('/events', { accept: 'application/json' }),
        `[\n${lines.join(',\n')}\n]\n`,
      )
      expectLines(
        await get('/queries', { accept: '*/*;payload=exact' }, {}),
        `${linesOf(events, oracle.writeExactLine)}{"end":{"head":${await store.head()}}}\n`,
      )
      const messages = events.map(
        ({ checkpoint }, nth) => `id: ${checkpoint}\ndata: ${lines[nth]}\n`,
      )
      expectLines(
        await get(`/events?partial=true&limit=${lines.length}`, FOLLOW),
        `retry: 1000\n\n${messages.join('\n')}\n`,
      )
    }
  },
)

test('so has the export of a subject, which is decrypted and has no links', async () => {
  const { store } = await encryptingStore()
  const payloads = [{ line: 'a\nb' }, 'a "text"', Uint8Array.of(1, 2)]
  await store.append(payloads.map((payload) => ({ ...secretOf('ada', payload), tags: ['t'] })))
  const events = await store.query().toArray()
  expectLines(await exported(store), linesOf(events, oracle.writeStoredLine))
  expectLines(
    await exported(store, { subject: 'ada' }),
    linesOf(events, (event) => `${oracle.openLine(decryptedFields(event))}}`),
  )
})

test('metadata that only claims to be JSON is written as bytes, and forges no member', async () => {
  const store = await openStore(temporaryFolder())
  const forged = '1,"entity":"other"'
  await store.append({ entity: 'own', fact: 'f', metadata: new JsonText(forged) })
  expect(JSON.parse(await exported(store))).toMatchObject({
    entity: 'own',
    metadata: { base64: btoa(forged) },
  })
})

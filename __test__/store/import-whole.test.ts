// An import reads all of its input, or says that it has not.
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { gzipSync } from 'node:zlib'
import { expect, test } from 'vitest'
import { memoryStore, temporaryFolder } from '../helpers/stores.js'

function inChunks(parts: readonly Buffer[], size: number): Readable {
  const bytes = Buffer.concat(parts)
  return Readable.from(
    Array.from({ length: Math.ceil(bytes.length / size) }, (_, nth) =>
      bytes.subarray(nth * size, (nth + 1) * size),
    ),
  )
}

test.each(['ndjson', 'cloudevents'] as const)(
  'joined files of %s are imported whole, or refused',
  async (format) => {
    const [store, folder] = [await memoryStore(), temporaryFolder()]
    await store.append({ entity: 'a', fact: 'f' })
    const exported = async (name: string): Promise<Buffer> => {
      await store.export(join(folder, name), { format })
      return readFileSync(join(folder, name))
    }
    const [plain, gzip, zstd] = [
      await exported('a.json'),
      await exported('a.gz'),
      await exported('a.zst'),
    ]
    const forms = Object.entries({
      plain,
      gzip,
      zstd,
      twice: gzipSync(gzip),
      utf16: Buffer.from(`\ufeff${plain}`, 'utf16le'),
    })
    for (const [firstName, first] of forms) {
      for (const [secondName, second] of forms) {
        for (const gap of ['', '\0', '\0'.repeat(512), '\0x']) {
          for (const size of [first.length, 1 << 20]) {
            const outcome = (last: Buffer) =>
              store.import(inChunks([first, Buffer.from(gap), last], size), { format }).then(
                ({ skipped }) => skipped,
                ({ code }) => code,
              )
            const name = `${firstName}, ${gap.length} bytes, ${secondName}, in chunks of ${size}`
            const mustWork = first === second && (gap === '' || (first === gzip && gap !== '\0x'))
            expect(mustWork ? [2] : [2, 'ERR_IMPORT'], name).toContain(await outcome(second))
            expect(await outcome(second.subarray(0, -6)), name).toBe('ERR_IMPORT')
          }
        }
      }
    }
  },
)

test('padded gzip members are read whatever their sizes and chunks', async () => {
  const parts = [0, 16_350, 16_384, 70_000, 300_000].flatMap((length) => [
    gzipSync(JSON.stringify({ entity: 'a', fact: 'f', payload: 'x'.repeat(length) })),
    Buffer.alloc(9),
  ])
  for (const size of [1, 7, 1 << 20])
    expect(await (await memoryStore()).import(inChunks(parts, size))).toEqual({
      events: 5,
      skipped: 0,
    })
})

test('a large event is imported like a small one, with the same derived id', async () => {
  const payloads = [[1, { a: 2 }], [1, { a: 3 }], { base64: 'AQID' }, 'é\n"']
  const imported = async (space: string) => {
    const store = await memoryStore()
    const events = payloads.flatMap((payload, nth) =>
      [`${nth}`, undefined].map((id) => ({
        id,
        entity: 'a',
        fact: 'f',
        tags: ['t'],
        payload,
        metadata: { a: [1] },
      })),
    )
    await store.import(
      Readable.from(
        events.map((event) => JSON.stringify(event, null, 1).replace('{', `{${space}`)),
      ),
    )
    return (await store.all().toArray()).map((event) => [
      event.id,
      event.tags,
      event.contentType,
      event.text(),
      event.metadata,
    ])
  }
  expect(await imported(' '.repeat(1 << 20))).toEqual(await imported(''))
})

test.each([
  ['', '1'],
  ['"clock":"2020-01-01T00:00:00Z",', '1'],
  ['', '12345678901234567890'],
  ['"clock":"2020-01-01T00:00:00Z",', '1e400'],
])('an event with too many values to parse keeps its derived id: %s %s', async (clock, number) => {
  const odd = String.raw`{"b":1.0, "4294967295":-0,"10":1E2,"9":[ ],"":{},"b":"\u0041\/\ud800\\","01":null,"-1":true,"__proto__":{"z":${number},"toJSON":0.10},"4294967294":"]"}`
  const many = `[${odd},{"z":[${'7,'.repeat(100_000)}[]],"a":${odd}}]`
  const contents = [`"payload":${many}`, `"payload":${number},"metadata":{"a":${many}}`]
  const imported = async (space: string) => {
    const store = await memoryStore()
    await store.import(
      Readable.from(contents.map((one) => `{${space}"entity":"a","fact":"f",${clock}${one}}`)),
    )
    return (await store.all().toArray()).map((event) => [event.id, event.text()])
  }
  expect(await imported(' '.repeat(1 << 20))).toEqual(await imported(''))
})

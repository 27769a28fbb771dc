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
            const mustWork = first === second && gap === ''
            expect(mustWork ? [2] : [2, 'ERR_IMPORT'], name).toContain(await outcome(second))
            expect(await outcome(second.subarray(0, -6)), name).toBe('ERR_IMPORT')
          }
        }
      }
    }
  },
)

test.each([0, 16_350, 16_384, 70_000, 300_000])(
  'after gzip members of %i bytes, only zeros may be left, whatever the chunks',
  async (length) => {
    const [first, second, third] = ['a', 'b', 'c'].map((entity) =>
      gzipSync(JSON.stringify({ entity, fact: 'f', payload: 'x'.repeat(length) })),
    ) as [Buffer, Buffer, Buffer]
    const store = await memoryStore()
    await store.import([first, second])
    for (const size of [1, 7, first.length + second.length, 1 << 20]) {
      const ending = (...rest: Buffer[]) => store.import(inChunks([first, second, ...rest], size))
      for (const zeros of [Buffer.alloc(1), Buffer.alloc(40)]) {
        expect(await ending(zeros)).toEqual({ events: 0, skipped: 2 })
        for (const more of [third, Buffer.from('x')])
          await expect(ending(zeros, more, zeros)).rejects.toThrow('and then by other bytes')
      }
      await expect(ending(Buffer.from('x'))).rejects.toThrow('the compressed data is damaged')
    }
  },
)

const LINE = '{"entity":"a","fact":"f"}\n'

test.each([
  ['zeros', Buffer.from(LINE), 0],
  ['spaces', Buffer.from(LINE), 0x20],
  ['zeros after gzip data', gzipSync(LINE), 0],
])('endless %s are refused', { tags: 'slow' }, async (_, start, byte) => {
  async function* endless() {
    yield start
    for (const filler = Buffer.alloc(1 << 20, byte); ;) yield filler
  }
  await expect((await memoryStore()).import(endless())).rejects.toMatchObject({
    code: 'ERR_IMPORT',
    message: expect.stringContaining('64 MiB'),
  })
})

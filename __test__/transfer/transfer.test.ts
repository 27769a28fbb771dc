// Exports and imports, by function.
import { execFileSync } from 'node:child_process'
import { createWriteStream, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { PassThrough, Readable, Writable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { pathToFileURL } from 'node:url'
import { createGunzip, createGzip } from 'node:zlib'
import * as fc from 'fast-check'
import { describe, expect, test, vi } from 'vitest'
import { type EventJson, type RecordedEvent, type Store, verifyLinks } from '../../index.js'
import { storeOfFixture } from '../helpers/fixtures.js'
import { cases, SCALE } from '../helpers/seeded.js'
import { memoryStore, openStore, temporaryFolder } from '../helpers/stores.js'

const FORMATS = ['ndjson', 'cloudevents'] as const

/** The parts of an event that an import keeps. */
function kept(event: RecordedEvent) {
  const { entity, fact, scope, id, tags, contentType, metadata } = event
  const payload = Buffer.from(event.bytes()).toString('latin1')
  return { entity, fact, scope, id, tags, contentType, metadata, payload, clock: [...event.clock] }
}

const all = async (store: Store) => (await store.all().toArray()).map(kept)
const stream = (content: string | Buffer) => Readable.from([Buffer.from(content)])

async function exportText(store: Store, options?: Parameters<Store['export']>[1]): Promise<string> {
  const target = new PassThrough()
  const [content] = await Promise.all([text(target), store.export(target, options)])
  return content
}

const name = fc
  .string({ unit: 'grapheme', minLength: 1, maxLength: 20 })
  .filter((text) => !/\0|\*$/.test(text))
const json = fc.jsonValue()
const bytes = fc.uint8Array({ maxLength: 20 })
const content = fc.oneof(
  fc.record({}),
  fc.record({ payload: fc.oneof(json, fc.string(), bytes, fc.constant({ base64: 'AAAA' })) }),
  fc.record({ payload: bytes, contentType: fc.constant('image/png') }),
  fc.record({
    payload: fc.string().map((text) => Buffer.from(text)),
    contentType: fc.constant('text/csv'),
  }),
  fc.record({
    payload: json.map((value) => Buffer.from(JSON.stringify(value))),
    contentType: fc.constant('application/json'),
  }),
)
const event = fc
  .tuple(
    content,
    fc.record({ entity: name, fact: name }),
    fc.record(
      {
        scope: name,
        tags: fc.uniqueArray(name, { maxLength: 3 }),
        clock: fc.oneof(
          fc.uint8Array({ maxLength: 64 }),
          fc.uint8Array({ minLength: 8, maxLength: 8 }),
        ),
        metadata: fc.oneof(json, bytes, fc.constant({ base64: 'AAAA' })),
      },
      { requiredKeys: [] },
    ),
  )
  .map((parts) => Object.assign({}, ...parts))

describe.each(FORMATS)('in %s', (format) => {
  test('every event comes back as it was, and a second import adds none', {
    tags: 'slow',
    timeout: 120_000 * SCALE,
  }, async () => {
    await fc.assert(
      fc.property(fc.array(event, { minLength: 1, maxLength: 20 }), async (events) => {
        const [from, to] = [await memoryStore(), await memoryStore()]
        await from.append(events)
        const exported = await exportText(from, { format })
        expect(exported.split('\n')).toHaveLength(events.length + 1)
        const again = { events: 0, skipped: events.length }
        expect(await to.import(stream(exported), { format })).toEqual({
          events: events.length,
          skipped: 0,
        })
        expect(await to.import(stream(exported), { format })).toEqual(again)
        expect(await from.import(stream(exported), { format })).toEqual(again)
        expect(await all(to)).toEqual(await all(from))
        await Promise.all([from.close(), to.close()])
      }),
      cases(40),
    )
  })

  test('a number keeps all its digits', async () => {
    const [from, to] = [await memoryStore(), await memoryStore()]
    const payload = Buffer.from('{"n":12345678901234567890.1234567890}')
    await from.append({ entity: 'a', fact: 'f', payload, contentType: 'application/json' })
    await to.import(stream(await exportText(from, { format })), { format })
    expect((await to.latest('a'))?.text()).toBe(payload.toString())
  })
})

test('a line is what JSON.stringify() makes of an event, and its links verify', async () => {
  const store = await memoryStore()
  await store.append([
    { entity: 'a', fact: 'f', payload: { total: 3 }, metadata: { by: 'ada' }, tags: ['x'] },
    { entity: 'a', fact: 'g', payload: new Uint8Array([1, 2]) },
    { entity: 'a', fact: 'h' },
  ])
  const lines = (await exportText(store)).trimEnd().split('\n')
  expect(lines).toEqual((await store.all().toArray()).map((event) => JSON.stringify(event)))
  expect((await verifyLinks(lines.map((line) => JSON.parse(line) as EventJson))).ok).toBe(true)
})

test('a store of the first release is exported with all that it says', async () => {
  const store = await openStore(storeOfFixture('format-1'), { readOnly: true })
  const exported = (await exportText(store))
    .trimEnd()
    .split('\n')
    .map((line) => JSON.parse(line))
  const file = new URL('../fixtures/format-1/events.json', import.meta.url)
  const events = JSON.parse(readFileSync(file, 'utf8')) as EventJson[]
  const fields = ({ position, entity, fact, clock, id, tags, link, previousLink }: EventJson) => {
    return { position, entity, fact, clock, id, tags, link, previousLink }
  }
  expect(exported.map(fields)).toEqual(events.map(fields))
  expect((await verifyLinks(exported)).ok).toBe(true)
})

test('an export has payloads as they are stored, whatever upcast makes of them', async () => {
  const store = await openStore(temporaryFolder(), {
    upcast: { writes: ['total'], apply: () => ({ total: 'changed' }) },
  })
  await store.append({ entity: 'a', fact: 'f', payload: { total: 3 } })
  expect((await store.latest('a'))?.payload).toEqual({ total: 'changed' })
  for (const format of FORMATS) expect(await exportText(store, { format })).toContain('{"total":3}')
})

test('an export has the events that match one of the filters', async () => {
  const store = await memoryStore()
  await store.append(['a', 'b', 'c'].map((fact) => ({ entity: fact, fact })))
  const exported = await exportText(store, { match: [{ fact: 'a' }, store.query({ fact: 'c' })] })
  expect(exported.match(/"fact":"\w"/g)).toEqual(['"fact":"a"', '"fact":"c"'])
})

describe('a file', () => {
  test('is replaced when the export is whole, and stays as it was after an abort', async () => {
    const folder = temporaryFolder()
    const file = join(folder, 'events.ndjson')
    writeFileSync(file, 'before')
    const store = await memoryStore()
    await store.append(
      Array.from({ length: 2000 }, () => ({ entity: 'a', fact: 'f', payload: 'x'.repeat(500) })),
    )
    const stop = new AbortController()
    const stopped = store.export(file, { signal: stop.signal })
    setImmediate(() => stop.abort(new Error('enough')))
    await expect(stopped).rejects.toThrow('enough')
    expect(readdirSync(folder)).toEqual(['events.ndjson'])
    expect(readFileSync(file, 'utf8')).toBe('before')
    const shares: number[] = []
    await store.export(pathToFileURL(file), { onProgress: ({ share }) => shares.push(share) })
    expect(shares.at(-1)).toBe(1)
    expect(readFileSync(file, 'utf8').split('\n')).toHaveLength(2001)
    expect(readdirSync(folder)).toEqual(['events.ndjson'])
  })

  test('that cannot be read or written is named', async () => {
    const store = await memoryStore()
    const path = join(temporaryFolder(), 'none', 'events.ndjson')
    const missing = { code: 'ERR_IO', errno: 'ENOENT', path, retryable: true }
    await expect(store.export(path)).rejects.toMatchObject(missing)
    await expect(store.import(path)).rejects.toMatchObject(missing)
    await expect(store.import(temporaryFolder())).rejects.toMatchObject({ errno: 'EISDIR' })
    await expect(store.import(5 as never)).rejects.toMatchObject({ argument: 'source' })
  })

  test('may be compressed on the way', async () => {
    const [from, to] = [await memoryStore(), await memoryStore()]
    await from.append([
      { entity: 'a', fact: 'f' },
      { entity: 'b', fact: 'g' },
    ])
    const gzip = createGzip()
    const [, result] = await Promise.all([from.export(gzip), to.import(gzip.pipe(createGunzip()))])
    expect(result).toEqual({ events: 2, skipped: 0 })
  })
})

describe('a stream that stands still', () => {
  const line = '{"entity":"a","fact":"f"}\n'
  async function* silent() {
    yield line
    await new Promise(() => {})
  }
  const sources = {
    'a pipe': () => {
      const pipe = new PassThrough()
      pipe.write(line)
      return pipe
    },
    'a generator': () => Readable.from(silent()),
  }

  test('is cancelled by an abort if it is one of the web', async () => {
    const store = await memoryStore()
    const stop = new AbortController()
    let isCancelled = false
    const source = new ReadableStream({
      start: (controller) => controller.enqueue(Buffer.from(line)),
      cancel: () => {
        isCancelled = true
      },
    })
    setTimeout(() => stop.abort(new Error('enough')), 20)
    await expect(store.import(source, { signal: stop.signal })).rejects.toThrow('enough')
    await vi.waitUntil(() => isCancelled, 20_000)
  })

  test.each(Object.entries(sources))('does not hold up an abort, from %s', async (_, make) => {
    const store = await memoryStore()
    const stop = new AbortController()
    const source = make()
    const stopped = store.import(source, { signal: stop.signal })
    setTimeout(() => stop.abort(new Error('enough')), 20)
    await expect(stopped).rejects.toThrow('enough')
    expect(source.destroyed).toBe(true)
  })

  test.each(Object.entries(sources))('ends when the store closes, from %s', async (_, make) => {
    const store = await memoryStore()
    const stopped = expect(store.import(make())).rejects.toMatchObject({ code: 'ERR_CLOSED' })
    await store.close()
    await stopped
  })

  test('ends an export when the store closes', async () => {
    const store = await memoryStore()
    await store.append({ entity: 'a', fact: 'f' })
    const target = new Writable({ write: () => {} })
    const stopped = expect(store.export(target)).rejects.toMatchObject({ code: 'ERR_CLOSED' })
    await store.close()
    await stopped
  })
})

describe('a stream that gives an event now and then', () => {
  const line = (fact: string) => `{"entity":"a","fact":"${fact}"}\n`

  test('has each of them stored while it goes on', async () => {
    const store = await memoryStore()
    const feed = new PassThrough()
    const result = store.import(feed)
    const stored: string[] = []
    feed.write(line('0'))
    for await (const { fact } of store.subscribe()) {
      stored.push(fact)
      if (stored.length === 3) break
      feed.write(line(String(stored.length)))
    }
    expect(stored).toEqual(['0', '1', '2'])
    feed.end()
    expect(await result).toEqual({ events: 3, skipped: 0 })
  })

  test('has a refused event told while it goes on', async () => {
    const store = await memoryStore()
    const feed = new PassThrough()
    feed.write(`${line('f')}{"entity":"a*","fact":"f"}\n`)
    await expect(store.import(feed)).rejects.toMatchObject({ code: 'ERR_IMPORT', line: 2 })
    expect(await store.head()).toBe(0)
  })

  test('has no known share done, also if it is a pipe with a name', async () => {
    const path = join(temporaryFolder(), 'pipe')
    execFileSync('mkfifo', [path])
    const store = await memoryStore()
    const shares: number[] = []
    const result = store.import(path, { onProgress: ({ share }) => shares.push(share) })
    const feed = createWriteStream(path)
    feed.write(line('0'))
    for await (const { fact } of store.subscribe()) {
      if (fact === '0') feed.end(line('1'))
      else break
    }
    await result
    expect(new Set(shares)).toEqual(new Set([0, 1]))
  })

  test('loses none of them when it fails', async () => {
    const store = await memoryStore()
    async function* feed() {
      yield line('0') + line('1')
      throw new Error('connection lost')
    }
    await expect(store.import(Readable.from(feed()))).rejects.toThrow('connection lost')
    expect(await store.head()).toBe(1)
  })
})

test('a web stream, as fetch() gives it, is imported, and refused as the target of an export', async () => {
  const store = await memoryStore()
  const { body } = new Response('{"entity":"a","fact":"f"}')
  expect(await store.import(body as ReadableStream)).toEqual({ events: 1, skipped: 0 })
  await expect(store.export(new WritableStream() as never)).rejects.toThrow('Writable.fromWeb()')
})

test('a stream that has ended, or was destroyed, is refused as the target of an export', async () => {
  const store = await memoryStore()
  for (const target of [new PassThrough().end(), new PassThrough().destroy()]) {
    const refused = { code: 'ERR_INVALID_ARGUMENT', argument: 'target' }
    await expect(store.export(target)).rejects.toMatchObject(refused)
  }
})

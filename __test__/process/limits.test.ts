// Exceeds each documented limit by far, in a process with little memory and time.
// @module-tag slow
import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { run } from '../helpers/child.js'
import { temporaryFolder } from '../helpers/stores.js'

const HEAP_MIB = 192
/** How much one call may add to the memory of its process, including memory outside the heap. */
const GROWTH_MIB = 256
const DEADLINE_MS = 100_000

// The arguments repeat their parts, so they are small until the store copies them.
const PRELUDE = `
  import { truncateSync, writeFileSync } from 'node:fs'
  import { gzipSync } from 'node:zlib'
  import { generateKey } from 'tetralog'
  const store = await Store.memory()
  const event = { entity: 'a', fact: 'f' }
  await store.append(event)
  await store.consumers.create('c', {}, { from: 'start' })
  const long = 'x'.repeat(1 << 20)
  const many = (value, count = 5_000_000) => Array(count).fill(value)
  const names = (count) => Array.from({ length: count }, (_, nth) => 'n' + nth)
  const huge = many(long, 4000)
  const zeros = new Uint8Array(1 << 30)
  const deep = names(100_000).reduce((a) => ({ a }), 1)
  const each = (fields) => store.append(many({ ...event, ...fields }, 60_000))
  const query = (filter) => store.query(filter).toArray()
  const index = (fields) => store.indexes.create({ name: 'i', on: 'payload.a', ...fields })
  const bomb = (start, part, mib, end, options) =>
    store.import([gzipSync(start), ...many(gzipSync(part.repeat((1 << 20) / part.length)), mib), gzipSync(end)], options)`

type Case = readonly [call: string, message: string]

const CASES: Readonly<Record<string, readonly Case[]>> = {
  entity: [['each({ entity: long })', 'entity has 1048576 bytes, over the limit of 1024']],
  scope: [['each({ scope: long })', 'scope has 1048576 bytes, over the limit of 1024']],
  fact: [['each({ fact: long })', 'fact has 1048576 bytes, over the limit of 256']],
  'content type': [['each({ contentType: long, payload: Buffer.of(1) })', 'limit of 256']],
  tags: [
    ['each({ tags: [long] })', 'limit of 256'],
    ['each({ tags: names(100_000) })', 'limit of 64 tags'],
  ],
  clock: [['each({ clock: Buffer.from(long) })', 'limit of 64 bytes']],
  payload: [
    ['each({ payload: zeros })', 'limit of 16777216'],
    ['each({ payload: huge })', 'limit of 16777216'],
  ],
  'payload and metadata together': [
    ['each({ metadata: zeros })', 'limit of 50331648'],
    ['each({ metadata: huge })', 'limit of 50331648'],
  ],
  'nesting of JSON': [['each({ payload: deep })', '1000 levels']],
  'subject of an encrypted event': [
    [
      `(await Store.memory({ encryption: { keys: generateKey(), vault: await Store.memory() } }))
      .append(many({ ...event, payload: {}, encrypt: { subject: long } }, 60_000))`,
      '255',
    ],
  ],
  events: [['store.append(many(event))', 'limit of 65536']],
  'size on disk, including framing': [
    ['each({ payload: long })', 'limit of 67108864'],
    ['each({ payload: zeros.subarray(0, 2 << 20) })', 'limit of 67108864'],
    ['store.appendSync(many({ ...event, metadata: { long } }, 60_000))', 'limit of 67108864'],
  ],
  'conditions in `unless`': [
    ['store.append(event, { unless: many({ match: event }) })', 'limit of 65536'],
  ],
  'entities in `expect`': [
    [
      'store.append(event, { expect: Object.fromEntries(names(400_000).map((name) => [name, 0])) })',
      'limit of 65536',
    ],
  ],
  'filters in a query': [
    ['query(many(event))', 'limit of 65536'],
    ['store.append(event, { unless: { match: many(event) } })', 'limit of 65536'],
  ],
  'values in one list of a filter': [
    ['query({ entity: many({ prefix: long }) })', 'limit of 65536'],
    ['query({ tags: { any: many(long) } })', 'limit of 65536'],
    ['query({ payload: { a: many(long) } })', 'limit of 65536'],
  ],
  'all filters of a query or a condition together': [
    ['query(many({ entity: names(60_000) }, 60_000))', 'limit of 1048576'],
  ],
  'nesting of a payload or metadata filter': [['query({ payload: deep })', '100 levels']],
  glob: [
    ["query({ entity: many({ glob: '*?'.repeat(5e6) }, 60_000) })", '4096'],
    ["query({ entity: { glob: '*' + 'a?'.repeat(2000) + '*' } })", '64'],
  ],
  'entities in one call of `latest()`': [['store.latest(many(long))', 'limit of 65536']],
  'events in a lineage': [
    [
      "each({ metadata: { correlationId: 'c' } }).then(async () => store.lineage(await store.latest(event.entity)))",
      'limit of 10000',
    ],
  ],
  'value in `store.meta`': [["store.meta.set('m', huge)", 'limit of 50331648']],
  'snapshot from `snapshots.save()`': [
    [
      "store.snapshots.save('a', { version: 0, state: new Map([[1, { huge }]]) })",
      'limit of 50331648',
    ],
    ["store.snapshots.save('a', { version: 0, state: 1, metadata: zeros })", 'limit of 50331648'],
  ],
  'name of a consumer or retention rule': [
    ['store.consumers.create(long.repeat(32), {})', '1000'],
    ['store.retention.set({ name: long.repeat(32), match: event, maxCount: 1 })', '1000'],
  ],
  'name of a fold, a snapshot or a value in `store.meta`': [
    ['store.meta.set(long.repeat(32), 1)', 'limit of 65536'],
    ["store.load({ name: long.repeat(32), initial: () => 0, apply() {} }, 'a')", 'limit of 65536'],
  ],
  '`metadata` of a pull consumer': [
    ["store.consumers.create('d', {}, { from: 'start', metadata: huge })", 'limit of 16384'],
  ],
  'events from one call of `consumers.receive()`': [
    ["store.consumers.receive('c', { limit: 1e9 })", '4096'],
  ],
  'events in one call of `consumers.settle()`': [
    ["store.consumers.settle('c', { done: many(0) })", '32768'],
  ],
  'position, version': [
    ['store.all({ from: 1e30 }).toArray()', 'from'],
    ['store.append(event, { expect: 1e30 })', '2^53 - 1'],
  ],
  'secondary indexes': [
    ['index({ name: long.repeat(32) })', '256'],
    ['index({ fact: names(60_000) })', '256'],
    ["{ for (const name of names(1000)) await index({ name, on: 'payload.' + name }) }", '32'],
  ],
  'file with keys, tokens or certificates': [
    [
      `{
      const file = process.argv[1] + '/keys'
      writeFileSync(file, '', { mode: 0o600 })
      truncateSync(file, 1 << 30)
      await Store.open(process.argv[1] + '/store', { integrity: { keys: { file } } })
    }`,
      'more than 16777216 bytes',
    ],
  ],
}

/** The import's own test below has a case for it, because its error has another code. */
const OF_IMPORTS = ['zeros or white space in a row between the events of an import, or after them']

/** No argument exceeds this limit: it takes 16 TiB of events. */
const UNREACHABLE = ['log files (segments)']

const itemsIn = (text: string): string[] =>
  [...text.matchAll(/^\| (?!item |--- )(.+?) \|/gm)].map(([, item]) => item as string)
const page = readFileSync(new URL('../../docs/reference/limits.md', import.meta.url), 'utf8')

async function expectRefused(cases: readonly Case[], codes: RegExp): Promise<void> {
  const program = `${PRELUDE}
    for (const call of [${cases.map(([call]) => `async () => ${call}`).join()}]) {
      gc()
      const [before, peak] = [process.memoryUsage.rss() / 1024, process.resourceUsage().maxRSS]
      const { code, message } = await call().then(() => ({}), (error) => error)
      const { maxRSS } = process.resourceUsage()
      console.log(JSON.stringify({ code, message, grown: maxRSS > peak ? (maxRSS - before) >> 10 : 0 }))
    }
    await store.append(event)
    process.exit()`
  const flags = [`--max-old-space-size=${HEAP_MIB}`, '--expose-gc']
  const { code, stdout, stderr } = await run(program, [temporaryFolder()], flags, DEADLINE_MS)
  const lines = stdout.split('\n')
  for (const [nth, [call, message]] of cases.entries()) {
    expect(lines[nth], `${call} ended the process: ${stderr}`).toBeTruthy()
    const result = JSON.parse(lines[nth] as string)
    expect.soft(result, call).toMatchObject({
      code: expect.stringMatching(codes),
      message: expect.stringContaining(message),
    })
    expect.soft(result.grown, call).toBeLessThan(GROWTH_MIB)
  }
  expect(code).toBe(0)
}

test('every documented limit has a case', () => {
  expect([...Object.keys(CASES), ...OF_IMPORTS, ...UNREACHABLE].sort()).toEqual(
    itemsIn(page).sort(),
  )
})

for (const section of page.split('\n## ').slice(1)) {
  test(
    `the limits under "${section.split('\n')[0]}" are checked before the work`,
    { timeout: 2 * DEADLINE_MS },
    () =>
      expectRefused(
        itemsIn(section).flatMap((item) => CASES[item] ?? []),
        /^ERR_(?:LIMIT_EXCEEDED|INVALID_ARGUMENT)$/,
      ),
  )
}

test('an import refuses a huge event without parsing it', { timeout: 2 * DEADLINE_MS }, () =>
  expectRefused(
    [
      [
        `bomb('{"entity":"a","fact":"f","payload":[', '{},', 20, '1]}')`,
        'line 1, column 26: payload has',
      ],
      [
        `bomb('{"specversion":"1.0","data":[', '{},', 20, '1]}', { format: 'cloudevents' })`,
        'data has',
      ],
      [`bomb('{"tags":[', '{},', 20, '1]}')`, 'tags has more than 1000000 values'],
      [`bomb('{', '"a":{},', 20, '"a":1}')`, 'more than 65536 members'],
      [`bomb('{"metadata":"', 'x', 4000, '"}')`, 'this event is too large'],
      [`bomb('{"entity":"a","fact":"f"}', ' ', 4000, '')`, '64 MiB'],
    ],
    /^ERR_IMPORT$/,
  ),
)

test('values within the limits need little memory and time', {
  timeout: 2 * DEADLINE_MS,
}, async () => {
  const program = `${PRELUDE}
    await bomb('{"entity":"a","fact":"f","payload":[', '{},', 4, '1]}')
    const cloud = '{"specversion":"1.0","source":"s","type":"t",'
    const exported = '"sequence":"0000000000000009:0000000000000000",'
    await bomb(cloud + '"id":"1","metadata":[', '{},', 4, '1]}', { format: 'cloudevents' })
    await bomb(cloud + exported + '"id":"00000000-0000-4000-8000-000000000002","metadata":"[', '{},', 4, '1]"}', { format: 'cloudevents' })
    await bomb(cloud + exported.replace('9:', '8:') + '"subject":"b","id":"3","metadata":"{\\\\"a\\\\":[', '{},', 4, '1]}"}', { format: 'cloudevents' })
    const state = Array.from({ length: 100 }, () => Object.assign([], { 4000000000: 1 }))
    await store.snapshots.save('a', { version: 0, state })
    console.log(await store.head())
    process.exit()`
  const { stdout, stderr } = await run(program, [], ['--max-old-space-size=80'], DEADLINE_MS)
  expect(stdout.trim(), stderr).toBe('4')
})

// Mistakes of people who know another event store or type too fast, and the advice that the errors give.
import { mkdirSync, readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, expect, test } from 'vitest'
import { Store, TetralogError } from '../../../index.js'
import { refused, rejected } from '../../helpers/refusals.js'
import { memoryStore, openStore, temporaryFolder } from '../../helpers/stores.js'

// biome-ignore lint/suspicious/noExplicitAny: mistakes that the compiler would find
type Loose = any

async function messageOf(call: () => unknown): Promise<string> {
  try {
    await call()
  } catch (error) {
    expect(error).toBeInstanceOf(TetralogError)
    return (error as Error).message
  }
  return 'no error'
}

const event = { entity: 'a', fact: 'f' }
const A_PROMISE = Promise.resolve(event)

const appends: [string, (store: Loose) => unknown, RegExp][] = [
  [
    'a stream as the first argument',
    (s) => s.append('a', { fact: 'f' }),
    /events must be an event or an array of events: .*entity/,
  ],
  ['nothing', (s) => s.append(), /is undefined, but events must be/],
  ['a promise of events', (s) => s.append(A_PROMISE), /not a promise \(await it first\)/],
  [
    'a promise in the list',
    (s) => s.append([event, A_PROMISE]),
    /^events\[1\] must be .* not a promise \(await/,
  ],
  [
    'a Set of events',
    (s) => s.append(new Set([event])),
    /not a Set \(\[\.\.\.set\] makes an array/,
  ],
  ['a hole in the list', (s) => s.append(new Array(1)), /^events\[0\] must be an event object/],
  ['a version instead of options', (s) => s.append(event, 5), /pass \{ expect: 5 \}/],
  ['a word instead of options', (s) => s.append(event, 'none'), /pass \{ expect: 'none' \}/],
  [
    'a list in the list',
    (s) => s.append([[event]]),
    /^events\[0\] must be an event object, not an array/,
  ],
  ['type', (s) => s.append({ entity: 'a', type: 'f' }), /'fact'\?$/],
  ['data', (s) => s.append({ ...event, data: {} }), /'payload'\?$/],
  ['stream', (s) => s.append({ streamName: 'a', fact: 'f' }), /'entity'\?$/],
  ['timestamp', (s) => s.append({ ...event, timestamp: new Date() }), /'clock'\?$/],
  ['event_id', (s) => s.append({ ...event, event_id: 'x' }), /'id'\?$/],
  ['datacontenttype', (s) => s.append({ ...event, datacontenttype: 'x' }), /'contentType'\?$/],
  [
    'a clock of Date.now()',
    (s) => s.append({ ...event, clock: 1766291123000 }),
    /use new Date\(1766291123000\)/,
  ],
  [
    'a clock as text',
    (s) => s.append({ ...event, clock: '2026-01-01' }),
    /use new Date\('2026-01-01'\)/,
  ],
  ['a clock as a bigint', (s) => s.append({ ...event, clock: 5n }), /use clock\.fromNs\(5n\)/],
  ['a clock that is no time', (s) => s.append({ ...event, clock: 'noon' }), /not 'noon'\.$/],
  ['tags as text', (s) => s.append({ ...event, tags: 'vip' }), /array of strings, not 'vip'/],
  [
    'a getter that throws',
    (s) =>
      s.append({
        ...event,
        payload: {
          order: {
            get total() {
              throw new Error('no rate')
            },
          },
        },
      }),
    /^events\[0\]\.payload\.order could not be read: no rate/,
  ],
  [
    'a getter of an event that throws',
    (s) =>
      s.append([
        event,
        {
          get entity() {
            throw new Error('no name')
          },
        },
      ]),
    /^events\[1\] could not be read: no name/,
  ],
  ['expectedRevision', (s) => s.append(event, { expectedRevision: 1 }), /'expect'\?$/],
  ['failIf', (s) => s.append(event, { failIf: [] }), /'unless'\?$/],
  ['expect: no_stream', (s) => s.append(event, { expect: 'no_stream' }), /'none'\?$/],
  [
    'expect: a receipt',
    async (s) => s.append(event, { expect: await s.append(event) }),
    /receipt\.lastVersion/,
  ],
  [
    'expect: a receipt, on an event',
    async (s) => s.append({ ...event, expect: await s.append(event) }),
    /receipt\.lastVersion/,
  ],
  ['expect: a promise', (s) => s.append(event, { expect: s.version('a') }), /await it first/],
  ['expect: a bigint', (s) => s.append(event, { expect: 1n }), /not a bigint: use 1/],
  ['expect: null', (s) => s.append(event, { expect: null }), /null/],
  [
    'unless: a query',
    (s) => s.append(event, { unless: s.query() }),
    /pass \(await query\.boundary\(\)\)\.unless/,
  ],
  [
    'unless: a boundary',
    async (s) => s.append(event, { unless: await s.query().boundary() }),
    /pass its member `unless`/,
  ],
  [
    'unless: a promised boundary',
    (s) => s.append(event, { unless: s.query().boundary() }),
    /await it first/,
  ],
  [
    'unless: a filter',
    (s) => s.append(event, { unless: { fact: 'x' } }),
    /pass \{ match: \{ fact: … \} \}/,
  ],
  [
    'unless: a list of filters',
    (s) => s.append(event, { unless: [{ tags: { any: ['x'] } }] }),
    /unless\[0\] is a filter: pass \{ match: \{ tags/,
  ],
  ['unless with a query', (s) => s.append(event, { unless: { query: {} } }), /'match'\?$/],
]

const reads: [string, (store: Loose) => unknown, RegExp][] = [
  ['reverse', (s) => s.all({ reverse: true }), /'backwards'\?$/],
  ['maxCount', (s) => s.stream('a', { maxCount: 1 }), /'limit'\?$/],
  ['fromRevision', (s) => s.stream('a', { fromRevision: 1 }), /'from'\?$/],
  ['sort', (s) => s.query({}, { sort: 'clock' }), /'orderBy'\?$/],
  ['a limit as text', (s) => s.all({ limit: '10' }), /must be a number, not '10': use 10/],
  ['a place as text', (s) => s.subscribe({}, { after: '3' }), /not '3': use 3/],
  ['a position as a bigint', (s) => s.event(10n), /use 10/],
  ['a limit of null', (s) => s.all({ limit: null }), /null: leave it out/],
  ['an AbortController', (s) => s.all({ signal: new AbortController() }), /pass its signal/],
  [
    'tags as a list',
    (s) => s.query({ tags: ['vip'] }),
    /\{ any: \[ 'vip' \] \} or \{ all: \[ 'vip' \] \}/,
  ],
  [
    'tags as text',
    (s) => s.query({ tags: 'vip' }),
    /\{ any: \[ 'vip' \] \} or \{ all: \[ 'vip' \] \}/,
  ],
  ['a clock as a date', (s) => s.query({ clock: new Date() }), /\{ from, to, before \}/],
  ['since as a number', (s) => s.query().since(1766291123000), /use new Date\(1766291123000\)/],
  ['type in a filter', (s) => s.query({ type: 'f' }), /'fact'\?$/],
  ['a name instead of a filter', (s) => s.query('a'), /\{ entity: 'a' \}/],
  [
    'an entity as a pattern of another kind',
    (s) => s.query({ entity: /a/ }),
    /\{ glob \}, not a RegExp/,
  ],
  [
    'until as text with nanoseconds',
    (s) => s.query().until('2026-03-03T08:00:00.000000002Z'),
    /use clock\.fromNs\(1772524800000000002n\)/,
  ],
  ['since as a bigint', (s) => s.query().since(5n), /use clock\.fromNs\(5n\)/],
  ['a boxed name', (s) => s.stream(new String('a')), /a String object \(take its valueOf\(\)\)/],
  ['a filter in a list in a list', (s) => s.query([[{}]]), /filter\[0\]/],
  ['an entity with members', (s) => s.stream({ id: 'a' }), /must be a string, not an object/],
]

describe('an append with', () => {
  test.each(appends)('%s', async (_, call, message) => {
    const store = await memoryStore()
    expect(await messageOf(() => call(store))).toMatch(message)
  })
})

describe('a read with', () => {
  test.each(reads)('%s', async (_, call, message) => {
    const store = await memoryStore()
    expect(await messageOf(() => call(store))).toMatch(message)
  })
})

test('a payload over the limit names the option that raises it', async () => {
  const store = await memoryStore()
  for (const payload of [
    new Uint8Array(20 << 20),
    'x'.repeat(20 << 20),
    { a: 'x'.repeat(20 << 20) },
  ]) {
    const message = await messageOf(() => store.append({ ...event, payload }))
    expect(message).toMatch(/larger maxPayloadBytes \(up to 48 MiB\)/)
  }
  const message = await messageOf(() =>
    store.append({ ...event, payload: new Uint8Array(49 << 20) }),
  )
  expect(message).toMatch(/no payload can have more than 48 MiB/)
})

describe('a store opened at', () => {
  const start = process.cwd()
  let folder: string
  beforeEach(() => {
    folder = temporaryFolder()
    process.chdir(folder)
  })
  afterEach(() => process.chdir(start))

  test.each([
    [':memory:', /Store\.memory\(\)/],
    ['file:///x/y', /new URL\('file:\/\/\/x\/y'\)/],
    ['file:data.db', /new URL/],
    ['esdb://localhost:2113', /a URL, but it must be a path/],
    ['~/data', /homedir\(\)/],
    ['$HOME/data', /process\.env\.HOME/],
    [`${undefined}/data`, /a value that is not a string/],
    [String({}), /a value that is not a string/],
    ['', /'\.' is the current directory/],
    ['a\0b', /NUL/],
    [new URL('file:///C:/a%00b'), /NUL/],
    [new URL('file:///a%2Fb'), /not the URL of a local directory/],
    [new URL('https://example.org/data'), /must be a file: URL, not https:/],
    [Buffer.from('data'), /must be a string or a URL, not a Uint8Array/],
    [undefined, /must be a string or a URL, not undefined/],
  ])('%s makes no folder', async (path, message) => {
    expect(await messageOf(() => Store.open(path as string))).toMatch(message)
    expect(await messageOf(() => Store.repair(path as string))).toMatch(message)
    expect(readdirSync('.')).toEqual([])
  })

  test.skipIf(process.platform === 'win32')(
    'a Windows path makes no folder elsewhere',
    async () => {
      expect(await messageOf(() => Store.open('C:\\data'))).toMatch(/a Windows path/)
      expect(await messageOf(() => Store.repair('C:\\data'))).toMatch(/a Windows path/)
      expect(readdirSync('.')).toEqual([])
    },
  )

  test('such a name works if a directory has it, or with a dot before it', async () => {
    mkdirSync('$HOME')
    await openStore('$HOME')
    await openStore('./~/data')
    expect(readdirSync('$HOME')).toContain('MANIFEST')
    expect(readdirSync('~/data')).toContain('MANIFEST')
  })

  test('a file needs a directory', async () => {
    writeFileSync('file', 'x')
    // Windows has no ENOTDIR for a path below a file.
    for (const path of process.platform === 'win32' ? ['file'] : ['file', 'file/below']) {
      for (const readOnly of [false, true]) {
        expect(await messageOf(() => Store.open(path, { readOnly }))).toMatch(
          /file.*needs a directory/,
        )
      }
    }
  })

  test('the error for a directory without a store says that readOnly makes none', async () => {
    for (const path of ['nowhere', '.']) {
      expect(await messageOf(() => Store.open(path, { readOnly: true }))).toMatch(
        /no Tetralog store here.*without readOnly/,
      )
    }
  })

  test('with create: false a path without a store is an error, and stays as it is', async () => {
    for (const path of ['nowhere', '.']) {
      const [absent, unread] = await Promise.all(
        [{ create: false }, { readOnly: true }].map((options) =>
          Store.open(path, options).catch((error) => error),
        ),
      )
      expect(absent).toEqual(unread)
      expect(absent.message).toMatch(/no Tetralog store here.*create: false/)
      expect(readdirSync('.')).toEqual([])
    }
    await (await openStore('data')).close()
    const store = await openStore('data', { create: false })
    expect(await store.append({ entity: 'a', fact: 'f' })).toMatchObject({ position: 0 })
    await store.close()
  })

  test('the error for a directory that is open already advises to share the store', async () => {
    const store = await openStore('data')
    expect(await messageOf(() => Store.open('data'))).toMatch(
      /in this process already.*share that Store/,
    )
    expect(await messageOf(() => Store.repair(join(folder, 'data')))).toMatch(
      /repair needs it closed/,
    )
    await store.close()
  })
})

test('a read in JSON says that it was not awaited, and is refused as a payload', async () => {
  const store = await memoryStore()
  for (const read of [store.all(), store.query().limit(1), store.consumers.list()]) {
    expect(JSON.stringify({ read })).toMatch(/not awaited: use await reading\.toArray\(\)/)
    const message = await messageOf(() => store.append({ ...event, payload: { read } }))
    expect(message).toMatch(/payload\.read is a read \(await its toArray\(\) first\)/)
  }
})

test('the error for a synchronous loop or spread says to use for await', async () => {
  const store = await memoryStore()
  await store.append({ entity: 'a', fact: 'f' })
  for (const reading of [
    store.stream('a'),
    store.all(),
    store.query(),
    store.entities(),
    store.all().batches(),
  ]) {
    const sync = reading as unknown as Iterable<unknown>
    for (const call of [
      () => {
        for (const _ of sync);
      },
      () => [...sync],
      () => Array.from(sync),
    ]) {
      expect(refused(call, 'ERR_INVALID_ARGUMENT').message).toContain('for await')
    }
    let count = 0
    for await (const _ of reading) count++
    expect(count).toBe(1)
  }
})

test('the error for a method taken off its store says how to call it', async () => {
  const store = await memoryStore()
  const { append, latest, event, version, exists, head, stats, sync, verify } = store
  const { appendSync, stream, all, query, entities, close } = store
  const says = (method: string) => ({ argument: `${method}()` })
  const calls: Record<string, () => Promise<unknown>> = {
    append: () => append({ entity: 'a', fact: 'f' }),
    latest: () => latest('a'),
    event: () => event(0),
    version: () => version('a'),
    exists: () => exists('a'),
    head: () => head(),
    stats: () => stats(),
    sync: () => sync(),
    verify: () => verify(),
  }
  for (const [method, call] of Object.entries(calls)) {
    const error = await rejected(call, 'ERR_INVALID_ARGUMENT', says(method))
    expect(error.message).toContain(`store.${method}(`)
  }
  refused(() => appendSync({ entity: 'a', fact: 'f' }), 'ERR_INVALID_ARGUMENT', says('appendSync'))
  refused(() => stream('a'), 'ERR_INVALID_ARGUMENT', says('stream'))
  refused(() => all(), 'ERR_INVALID_ARGUMENT', says('all'))
  refused(() => query(), 'ERR_INVALID_ARGUMENT', says('query'))
  refused(() => entities(), 'ERR_INVALID_ARGUMENT', says('entities'))
  refused(() => close(), 'ERR_INVALID_ARGUMENT', says('close'))
})

// The command `tetralog`, as people and scripts use it.
import { once } from 'node:events'
import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  truncateSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { PassThrough, Writable } from 'node:stream'
import { text as textOf } from 'node:stream/consumers'
import { beforeEach, describe, expect, test, vi } from 'vitest'
import { run } from '../../src/cli/run.js'
import { type StandardStreams, Terminal } from '../../src/cli/terminal.js'
import { startCommand, tetralog } from '../helpers/command.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { allowWarnings } from '../helpers/warnings.js'

let folder: string
let data: string

beforeEach(async () => {
  folder = temporaryFolder()
  data = join(folder, 'data')
  const store = await openStore(data)
  await store.append([
    {
      entity: 'order:1',
      fact: 'placed',
      payload: { total: 30 },
      scope: 'org:acme/eng',
      clock: new Date('2026-01-02'),
    },
    { entity: 'order:1', fact: 'paid', clock: new Date('2026-01-03T12:00:00Z'), tags: ['x'] },
    { entity: 'order:2', fact: 'placed', payload: 'a\u001b[31mb', clock: new Date('2026-01-04') },
  ])
  await store.close()
})

const lines = (text: string) => text.trimEnd().split('\n')
const fieldsOf = (text: string, field: string) =>
  text === '' ? [] : lines(text).map((line) => JSON.parse(line)[field])

describe('read', () => {
  test.each([
    [[], [0, 1, 2]],
    [
      ['--entity', 'order:1'],
      [0, 1],
    ],
    [['-e', 'order:1', '-f', 'placed'], [0]],
    [['--scope', 'org:acme/*'], [0]],
    [['--tag', 'x'], [1]],
    [['--since', '2026-01-03', '--until', '2026-01-03'], [1]],
    [
      ['--until', '2026-01-03T12:00'],
      [0, 1],
    ],
    [['--since', '5m'], []],
    [
      ['--last', '2'],
      [1, 2],
    ],
    [
      ['--limit', '2'],
      [0, 1],
    ],
    [['--after', '0', '-n', '1'], [1]],
    [['--after', '0', '--last', '1'], [2]],
    [['--after', '1', '--last', '2'], [2]],
    [['--after', '2', '--last', '2'], []],
    [['--after', 'start', '--last', '1'], [2]],
    [['--payload', '{"total":30}'], [0]],
  ])('with %j gives the events %j', async (args, positions) => {
    const { code, stdout, stderr } = await tetralog(['read', data, ...args])
    expect([code, stderr]).toEqual([0, ''])
    expect(fieldsOf(stdout, 'position')).toEqual(positions)
  })

  test('shows a table, in which no payload can change the terminal', async () => {
    const { stdout } = await tetralog(['read', data, '--table'])
    const [head, first, , last] = lines(stdout)
    expect(head).toMatch(/^position {2}time +entity +version {2}fact +scope +payload$/)
    expect(first).toMatch(
      /^ +0 {2}2026-01-02T00:00:00.000Z {2}order:1 +0 {2}placed {2}org:acme\/eng {2}{"total":30}$/,
    )
    expect(last).toMatch(/a\\u001b\[31mb$/)
  })

  test('ends without an error when nobody reads on', async () => {
    const store = await openStore(data, { durability: 'none' })
    await store.append(
      Array.from({ length: 5000 }, () => ({ entity: 'e', fact: 'f', payload: 'x'.repeat(500) })),
    )
    const { process: child, ended } = startCommand(['read', data])
    child.stdout?.once('data', () => child.stdout?.destroy())
    expect(await ended).toMatchObject({ code: 0, stderr: '' })
  })
})

test.each([[['read']], [['info']], [['export']], [['read', '--help']]])(
  '%j tells in one line that its output cannot be written',
  async ([name = '', ...args]) => {
    const stdout = new Writable({
      write: (_chunk, _encoding, done) => done(new Error('ENOSPC: no space left on device, write')),
    })
    const stderr = new PassThrough()
    const streams = { stdin: process.stdin, stdout, stderr } as unknown as StandardStreams
    expect(await run([name, data, ...args], streams, new AbortController())).toBe(1)
    expect(await textOf(stderr.end())).toMatch(/^tetralog: .*ENOSPC: no space left on device.*\n$/)
  },
)

test('a terminal that does not tell its size gets tables of 80 columns', () => {
  const stdout = Object.assign(new PassThrough(), { isTTY: true, columns: 0 })
  const streams = { stdin: process.stdin, stdout, stderr: stdout } as unknown as StandardStreams
  expect(new Terminal(streams, new AbortController(), {}).width).toBe(80)
})

describe('an import with --create that fails before the first event', () => {
  test.each([
    ['of a CSV file', 'id,name\n1,ada\n', /To import CSV, .*from-a-table\.md/],
    ['of a CSV file after an empty line', '\ufeff\r\nid;name\r\n1;ada', /To import CSV/],
    ['of a quoted CSV file', '"id","name"\n"1","ada"\n', /To import CSV/],
    ['of an event that the store refuses', '{"entity":"a*","fact":"f"}', /entity ends in '\*'/],
  ])('%s says so, and leaves no store behind', async (_, input, problem) => {
    const [there, missing] = [join(folder, 'there'), join(folder, 'missing')]
    mkdirSync(there)
    for (const directory of [there, missing]) {
      const { code, stderr } = await tetralog(['import', directory, '--create'], input)
      expect(code).toBe(1)
      expect(stderr).toMatch(problem)
    }
    expect([readdirSync(there), existsSync(missing)]).toEqual([[], false])
  })

  test('leaves a store alone that was there', async () => {
    const empty = join(folder, 'empty')
    await (await openStore(empty)).close()
    const { code } = await tetralog(['import', empty, join(folder, 'no-file'), '--create'])
    expect([code, existsSync(join(empty, 'MANIFEST'))]).toEqual([1, true])
  })
})

test.each([
  [['-5'], -5],
  [['-1E5', '--tag', 'x'], -100_000],
  [['-2.5e3', '--tag', 'x'], -2500],
  [['--tag', 'x', '-0.5'], -0.5],
  [['--text', '--', '--5 degrees'], '--5 degrees'],
  [['--text', '--', '--help'], '--help'],
])('append takes the words %j for the payload %j', async (words, payload) => {
  expect(await tetralog(['append', data, 'a', 'f', ...words])).toMatchObject({ code: 0 })
  const { stdout } = await tetralog(['read', data, '--last', '1'])
  expect(JSON.parse(stdout)).toMatchObject({ entity: 'a', payload })
})

test('the value of an option may begin with a dash', async () => {
  await tetralog(['append', data, '--', '-a', '-f'])
  for (const words of [['--entity', '-a'], ['--entity=-a'], ['-e-a'], ['-e', '-a', '--fact=-f']]) {
    expect(fieldsOf((await tetralog(['read', data, ...words])).stdout, 'entity')).toEqual(['-a'])
  }
})

test('append with a payload that is no JSON mentions --text', async () => {
  const { code, stderr } = await tetralog(['append', data, 'a', 'f', 'hello'])
  expect(code).toBe(2)
  expect(stderr).toMatch(/not 'hello'.*--text/)
})

test('export and import move events to another store, and an import can be repeated', async () => {
  const [file, other] = [join(folder, 'events.ndjson'), join(folder, 'other')]
  expect(await tetralog(['export', data, file])).toMatchObject({
    code: 0,
    stderr: `3 events are in ${file}\n`,
  })
  const piped = await tetralog(['export', data])
  expect(piped.stdout).toBe(readFileSync(file, 'utf8'))
  expect(piped.stdout).toBe((await tetralog(['read', data])).stdout)
  expect(await tetralog(['import', other, '--create'], piped.stdout)).toMatchObject({
    stderr: '3 events are new\n',
  })
  const again = await tetralog(['import', other, file])
  expect(again).toMatchObject({ code: 0, stderr: '0 events are new, 3 were stored already\n' })
  const cloud = await tetralog(['export', other, '--format', 'cloudevents', '-f', 'paid'])
  expect(fieldsOf(cloud.stdout, 'type')).toEqual(['paid'])
})

test('import says which events are deleted, and how they come back', async () => {
  const [other, file] = [join(folder, 'deleted'), join(folder, 'deleted.ndjson')]
  const store = await openStore(other)
  await store.append({ entity: 'order:1', fact: 'placed' })
  await store.export(file)
  await store.delete('order:1')
  await store.close()
  const { stderr } = await tetralog(['import', other, file])
  expect(stderr).toMatch(/^0 events are new, 1 was stored already, 1 of them deleted.*'--undo ID'/)
})

test.each([
  ['2026-02-30', 'there is no day 2026-02-30'],
  ['1704164645', "if these are seconds since 1970, it is '2024-01-02"],
  ['', 'it is empty'],
  ['2026-02-03T08:00 CET', "'CET' is not a supported time zone"],
])('delete takes %j for no time', async (time, problem) => {
  const { code, stderr } = await tetralog(['delete', data, '--until', time, '--yes'])
  expect(code).toBe(2)
  expect(stderr).toContain(problem)
})

test('import from an input that says nothing ends at the first ^C', async () => {
  const other = join(folder, 'other')
  const { process: child, ended } = startCommand(['import', other, '--create'])
  await vi.waitUntil(() => existsSync(join(other, 'MANIFEST')), { timeout: 30_000 })
  child.kill('SIGINT')
  expect(await ended).toMatchObject({ code: 130, stderr: '' })
})

test('import says that it waits for what a person types', async () => {
  const [stdout, stderr] = [new PassThrough(), new PassThrough()]
  const stdin = Object.assign(new PassThrough().end(), { isTTY: true })
  const streams = { stdin, stdout, stderr } as unknown as StandardStreams
  expect(await run(['import', data], streams, new AbortController())).toBe(0)
  expect(await textOf(stderr.end())).toMatch(
    /^Reading events from the standard input.*\n0 events are new\n$/,
  )
})

test('append stores an event, if its expectation holds', async () => {
  const args = [
    'append',
    data,
    'order:1',
    'refunded',
    '{"cents":500}',
    '--expect',
    '1',
    '--metadata',
    '{"by":"ada"}',
  ]
  expect((await tetralog(args)).stdout).toBe('{"position":3,"version":2,"duplicate":false}\n')
  const second = await tetralog(args)
  expect(second).toMatchObject({ code: 1, stdout: '' })
  expect(second.stderr).toMatch(/^tetralog: entity 'order:1' was expected to have version 1, .*\n$/)
  const read = await tetralog(['read', data, '--last', '1'])
  expect(JSON.parse(read.stdout)).toMatchObject({
    payload: { cents: 500 },
    metadata: { by: 'ada' },
  })
})

test('info shows the newest event that was not deleted', async () => {
  const path = temporaryFolder()
  const store = await openStore(path)
  await store.append({ entity: 'order:1', fact: 'placed' })
  await store.append({ entity: 'order:2', fact: 'placed' })
  await store.delete('order:2')
  expect((await tetralog(['info', path, '--table'])).stdout).toMatch(/newest +order:1 placed, 20/)
})

test('info, entities and verify report on a store that is in use', async () => {
  const store = await openStore(data)
  await store.append({ entity: 'order:3', fact: 'placed' })
  const info = JSON.parse((await tetralog(['info', data])).stdout)
  expect(info).toMatchObject({ id: store.id, events: 4, entities: 3, head: 3, damage: [] })
  expect((await tetralog(['info', data, '--table'])).stdout).toMatch(/newest +order:3 placed, 20/)
  const entities = await tetralog(['entities', data, '--prefix', 'order:', '--after', 'order:1'])
  expect(fieldsOf(entities.stdout, 'entity')).toEqual(['order:2', 'order:3'])
  expect(await tetralog(['verify', data, '--table'])).toMatchObject({
    stdout: '4 events of 3 entities are whole\n',
  })
})

test('consumers shows what they have parked, and takes it up again', async () => {
  allowWarnings('TETRALOG_HANDLER_FAILED')
  const store = await openStore(data)
  const consumer = await store.consume(
    'mails',
    { fact: 'placed' },
    ({ entity }) => {
      if (entity === 'order:1') throw new Error('no address')
    },
    { from: 'start', attempts: 1 },
  )
  await consumer.upTo()
  await store.close()
  const { stdout } = await tetralog(['consumers', data])
  expect(JSON.parse(stdout)).toEqual({
    name: 'mails',
    position: 2,
    lag: 0,
    unfinished: 0,
    parked: 1,
    error: 'no address',
    filters: [{ fact: ['placed'] }],
    scheduled: 0,
  })
  expect((await tetralog(['consumers', data, '--table'])).stdout).toMatch(/ parked +error\n/)
  const parked = await tetralog(['consumers', data, 'mails', '--table'])
  expect(parked.stdout).toMatch(/^order:1 +0 +0 +1 +20\S+ +no address$/m)
  for (const change of ['--retry', '--skip']) {
    expect(await tetralog(['consumers', data, 'mails', change, 'order:2'])).toMatchObject({
      code: 2,
      stderr: expect.stringContaining("'order:2' is not parked in the consumer 'mails'\n"),
    })
  }
  expect((await tetralog(['consumers', data, 'mails', '--retry', '*'])).stdout).toBe('')
  expect((await tetralog(['consumers', data, 'nails', '--delete'])).stderr).toBe(
    "tetralog: there is no consumer 'nails'\n",
  )
  for (const change of [[], ['--retry', '*'], ['--reset', 'start']]) {
    const { code, stderr } = await tetralog(['consumers', data, 'nails', ...change])
    expect([code, stderr]).toEqual([1, expect.stringContaining("Did you mean 'mails'?")])
  }
  rmSync(join(data, 'state'), { recursive: true })
  for (const change of [['--reset', 'start'], ['--delete']]) {
    expect(await tetralog(['consumers', data, 'mails', ...change])).toMatchObject({ code: 0 })
  }
})

test('consumers --reset gives up timers only with --discard', async () => {
  const store = await openStore(data)
  await store.append({ entity: 't', fact: 'trial' })
  await store.consumers.create('ends', {}, { from: 'start', due: { afterMs: 86_400_000 } })
  await store.consumers.receive('ends')
  await store.close()
  const change = (...flags: string[]) => tetralog(['consumers', data, 'ends', ...flags])
  expect((await change('--discard')).stderr).toContain('--discard needs --reset')
  expect(await change('--reset', 'now')).toMatchObject({
    code: 1,
    stderr: expect.stringContaining('--discard'),
  })
  expect(await change('--reset', 'now', '--discard')).toMatchObject({ code: 0 })
  expect(await (await openStore(data)).consumers.get('ends')).toMatchObject({ scheduled: 0 })
})

test('consumers shows filters and timers, and lists only parked events for programs', async () => {
  const store = await openStore(data)
  const endsAt = '2200-01-04T00:00:00.000Z'
  await store.append([{ endsAt }, {}].map((payload) => ({ entity: 't', fact: 'trial', payload })))
  const due = { at: 'payload.endsAt', afterMs: -3 * 86_400_000 }
  const filters = [{ fact: ['trial'] }, { entity: ['none'], clock: { from: Uint8Array.of(255) } }]
  await (
    await store.consume('trials', filters, () => {}, { from: 'start', due, onParked() {} })
  ).upTo()
  await store.close()
  const shown = async (...more: string[]) => (await tetralog(['consumers', data, ...more])).stdout
  expect(JSON.parse(await shown())).toMatchObject({
    filters: [filters[0], { clock: { from: 'ff' } }],
    due,
    scheduled: 1,
    nextDueAt: '2200-01-01T00:00:00.000Z',
  })
  expect(await shown('--table')).toMatch(/ timers +next +error\ntrials .* 1 +in \d+d +The event/)
  expect((await shown('trials', '--table')).split('\n').slice(0, 7)).toEqual([
    'consumer  trials',
    'filter    {"fact":["trial"]}',
    '          or {"entity":["none"],"clock":{"from":"ff"}}',
    'due       3 days before payload.endsAt',
    expect.stringMatching(/^timers +1 scheduled, next due 2200-01-01T00:00:00.000Z \(in \d+d\)$/),
    '',
    expect.stringMatching(/^parked +position/),
  ])
  const { key, ...parked } = JSON.parse(await shown('trials'))
  expect(Object.keys(parked)).toEqual([
    'position',
    'entity',
    'waiting',
    'attempts',
    'parkedAt',
    'error',
  ])
  const done = { code: 0, stdout: '', stderr: '' }
  const act = (how: string, position: number) =>
    tetralog(['consumers', data, 'trials', how, key, '--position', `${position}`])
  expect(await act('--skip', parked.position + 1)).toMatchObject({
    code: 2,
    stderr: expect.stringContaining('is not parked'),
  })
  expect(await act('--retry', parked.position)).toMatchObject({
    code: 0,
    stderr: expect.stringContaining('when the consumer runs'),
  })
  expect(await tetralog(['consumers', data, 'trials', '--skip', key])).toEqual(done)
})

test('delete counts first, and hides with --yes what it has archived', async () => {
  const archive = join(folder, 'order-1.ndjson')
  const args = ['delete', data, '--entity', 'order:1', '--archive', archive]
  expect((await tetralog([...args, '--table'])).stdout).toMatch(/^2 events match/)
  expect(existsSync(archive)).toBe(false)
  const { id } = JSON.parse((await tetralog([...args, '--yes'])).stdout)
  expect(fieldsOf(readFileSync(archive, 'utf8'), 'position')).toEqual([0, 1])
  expect(fieldsOf((await tetralog(['read', data])).stdout, 'position')).toEqual([2])
  expect(fieldsOf((await tetralog(['delete', data, '--list'])).stdout, 'id')).toEqual([id])
  await tetralog(['delete', data, '--undo', id])
  expect(fieldsOf((await tetralog(['read', data])).stdout, 'position')).toEqual([0, 1, 2])
})

test('redact counts first, hides members with --yes, lists its own, and takes one back', async () => {
  const payloads = async () =>
    fieldsOf((await tetralog(['read', data, '-f', 'placed'])).stdout, 'payload')
  const before = await payloads()
  const args = ['redact', data, '--fact', 'placed', '--member', 'total', '--member', 'name']
  expect((await tetralog([...args, '--table'])).stdout).toMatch(/^1 event .* hide 'total', 'name'/)
  expect((await tetralog(['redact', data, '--member', 'total', '--yes'])).code).toBe(2)
  expect(await payloads()).toEqual(before)
  const archive = join(folder, 'before.ndjson')
  const { id } = JSON.parse((await tetralog([...args, '--archive', archive, '--yes'])).stdout)
  expect(await payloads()).toEqual([{}, before[1]])
  expect(fieldsOf(readFileSync(archive, 'utf8'), 'payload')).toEqual(before)
  await tetralog(['delete', data, '--fact', 'paid', '--yes'])
  expect(fieldsOf((await tetralog(['redact', data, '--list'])).stdout, 'id')).toEqual([id])
  await tetralog(['redact', data, '--undo', id])
  expect(await payloads()).toEqual(before)
  await tetralog(['redact', data, '--fact', 'placed', '--yes'])
  expect(await payloads()).toEqual([undefined, undefined])
})

test('delete tells before and after which states are lost with what a rule has hidden', async () => {
  const store = await openStore(data)
  await store.append({ entity: 'order:1', fact: 'sent' })
  await store.snapshots.save('order:1', { name: 'order', version: 2, state: { total: 30 } })
  await store.retention.set({ name: 'orders', match: {}, behindSnapshot: 'order' })
  await store.close()
  for (const more of [[], ['--yes', '--partial']]) {
    const { stdout } = await tetralog(['delete', data, '-e', 'order:1', '-f', 'placed', ...more])
    expect(JSON.parse(stdout)).toMatchObject({ events: 0, lostStates: ['order:1'] })
  }
})

test('compact tells what goes with --dry-run, and removes it without', async () => {
  const store = await openStore(data)
  await store.meta.set('a', 'x'.repeat(10_000))
  await store.meta.set('a', 'y')
  const planned = JSON.parse((await tetralog(['compact', data, '--dry-run'])).stdout)
  expect(planned).toEqual({ events: 0, bytes: expect.any(Number), segments: 0 })
  expect(planned.bytes).toBeGreaterThan(10_000)
  await store.close()
  const { stdout } = await tetralog(['compact', data, '--table'])
  expect(stdout).toMatch(/^0 events and 1\d\.\d KiB were removed from the files$/m)
  expect(JSON.parse((await tetralog(['compact', data])).stdout).bytes).toBe(0)
})

test('verify and repair tell damage by their exit codes, and repair changes nothing without --yes', async () => {
  const file = join(data, 'segments', '0000000001.seg')
  const bytes = readFileSync(file)
  const at = bytes.indexOf('"total"') + 3
  bytes[at] = (bytes[at] as number) ^ 1
  writeFileSync(file, bytes)
  expect(await tetralog(['verify', data, '--table'])).toMatchObject({
    code: 3,
    stdout: expect.stringMatching(/^damaged: segment 1, byte \d+: /),
  })
  expect(await tetralog(['repair', data])).toMatchObject({ code: 3 })
  expect(readFileSync(file).equals(bytes)).toBe(true)
  expect(await tetralog(['repair', data, '--yes'])).toMatchObject({ code: 0 })
  expect(await tetralog(['verify', data])).toMatchObject({ code: 0 })
})

test('repair says since when deletions may be lost', async () => {
  const store = await openStore(data)
  await store.delete('order:1')
  await store.close()
  rmSync(join(data, 'segments', 'deletions'))
  const file = join(data, 'segments', '0000000001.seg')
  truncateSync(file, readFileSync(file).findLastIndex((byte) => byte !== 0) - 10)
  const { stdout } = await tetralog(['repair', data, '--table'])
  expect(stdout).toMatch(/^Deletions since \d{4}-\S+Z may be lost: /m)
})

test('follow shows events as they come, until it is interrupted', async () => {
  const store = await openStore(data)
  const { process: child, ended } = startCommand([
    'follow',
    data,
    '--after',
    '1',
    '--fact',
    'placed',
  ])
  await once(child.stdout as NodeJS.ReadableStream, 'data')
  // The event may be shown before the append resolves.
  await Promise.all([
    once(child.stdout as NodeJS.ReadableStream, 'data'),
    store.append([
      { entity: 'order:4', fact: 'paid' },
      { entity: 'order:4', fact: 'placed' },
    ]),
  ])
  child.kill('SIGINT')
  const { code, stdout, stderr } = await ended
  expect([code, stderr]).toEqual([130, ''])
  expect(fieldsOf(stdout, 'position')).toEqual([2, 4])
})

describe('a mistake', () => {
  test.each([
    [[], 2, /^$/],
    [['raed', 'data'], 2, /^tetralog: there is no command 'raed'; did you mean 'read'\?\n/],
    [['read'], 2, /^tetralog: DIR is missing\n/],
    [['read', 'a', 'b'], 2, /'b' is one argument too many\n/],
    [['read', 'a', '--fcat', 'b'], 2, /no option '--fcat'; did you mean '--fact'\?\n/],
    [
      ['read', 'a', '-x'],
      2,
      /no option '-x'; an argument that begins with '-' must come after '--'\n/,
    ],
    [['read', 'a', '--fact'], 2, /the value of --fact is missing\n/],
    [
      ['read', 'a', '--fact', '--last', '2'],
      2,
      /the value of --fact is missing, or write '--fact=/,
    ],
    [['read', 'a', '--json=5'], 2, /--json takes no value/],
    [['read', 'a', '--limit', 'b'], 2, /--limit must be a whole number from 0, not 'b'\n/],
    [['read', 'a', '--limit', '-1'], 2, /--limit must be a whole number from 0, not '-1'\n/],
    [['read', 'a', '-n', '-1'], 2, /--limit must be a whole number from 0, not '-1'\n/],
    [['read', 'a', '-n', '5', '--last', '2'], 2, /--limit and --last cannot be combined/],
    [['delete', 'a', '-p', '{"a":1}', '-p', '{"b":2}', '--yes'], 2, /--payload is given twice/],
    [['export', 'a', 'b', '-m', '{"a":1}', '-m', '{"b":2}'], 2, /--metadata is given twice/],
    [['redact', 'a', '--scope', '', '--yes'], 2, /--scope is empty/],
    [['delete', 'a'], 2, /a filter is missing/],
    [['delete', 'a', '--yes'], 2, /a filter is missing/],
    [['read', 'a', '--since', '1/2/2026'], 2, /'1\/2\/2026' is not a time like/],
    [['append', 'a', 'b', 'c', '{d}'], 2, /PAYLOAD must be JSON/],
    [['export', 'a', 'b', '--format', 'csv'], 2, /'ndjson' or 'cloudevents', not 'csv'\n/],
  ])('in %j is named, with the exit code %i', async (args, code, message) => {
    const ended = await tetralog(args)
    expect(ended.code).toBe(code)
    expect(ended.stderr).toMatch(message)
  })

  test.each(['info', 'verify', 'import'])('in the path of %s makes no store', async (command) => {
    const path = join(folder, 'dtaa')
    const hint = command === 'import' ? '; --create makes one' : ''
    const ended = await tetralog([command, path])
    expect(ended).toMatchObject({
      code: 1,
      stderr: `tetralog: there is no store in ${path}${hint}\n`,
    })
    expect(existsSync(path)).toBe(false)
    const empty = temporaryFolder()
    expect((await tetralog([command, empty])).stderr).toBe(
      `tetralog: there is no store in ${empty}${hint}\n`,
    )
    expect(readdirSync(empty)).toEqual([])
  })
})

test('--version gives the version of the package', async () => {
  const { version } = JSON.parse(readFileSync('package.json', 'utf8'))
  expect(await tetralog(['--version'])).toMatchObject({ code: 0, stdout: `${version}\n` })
})

test('the help has every command, with its options and examples', async () => {
  const { code, stdout } = await tetralog(['help'])
  expect(code).toBe(0)
  const commands = [...stdout.matchAll(/^ {2}(\w+) {2,}/gm)].map(([, name]) => name as string)
  expect(commands).toContain('import')
  for (const command of commands) {
    const help = (await tetralog([command, '--help'])).stdout
    expect(help).toMatch(new RegExp(`^Usage: tetralog ${command} .*\\n[^]*Examples:\\n  `))
  }
})

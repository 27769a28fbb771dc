// A store records its programs' `formerly` and `upcast.writes`, for the processes, clients and commands that lack them.
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test, vi } from 'vitest'
import {
  type Fold,
  type RecordedEvent,
  Store,
  type StoreOptions,
  verifyLinks,
} from '../../index.js'
import { connect as connectHttp } from '../../src/client/index.js'
import { rowOfEvent } from '../../src/core/read/event.js'
import { recordOf } from '../../src/kurrent/events.js'
import { writeEvent } from '../../src/server/eventfold/events.js'
import { ProtoWriter } from '../../src/server/grpc/protobuf.js'
import { Followers } from '../../src/server/http/followers.js'
import { tetralog } from '../helpers/command.js'
import { rejected, rejectedArgument } from '../helpers/refusals.js'
import { openStore, positions, temporaryFolder } from '../helpers/stores.js'
import { MODES } from '../remote/modes.js'
import { fileWith, SECRET, signed } from './signing.js'

vi.setConfig({ testTimeout: 60_000 })

const [entity, fact] = ['user:1', 'registered']
const formerly = { registered: { email: 'mail' } }
const upcast = { writes: { registered: ['plan'] }, apply() {} }
const withPayload = <P extends object>(payload: P) => ({ fact, payload })
const [OLD, NEW] = [withPayload({ mail: 'x' }), withPayload({ email: 'x' })]
const BOTH = { mail: 'x', email: 'x' }
const ON_PLAN = withPayload({ plan: 'free' })
const count: Fold<number> = { initial: () => 0, apply: (sum) => sum + 1 }
const FROM_START = { from: 'start', order: 'none' } as const

const start = async (path: string, options?: StoreOptions) =>
  (await Store.open(path, options)).close()

/** Returns a store with one event under each name, which a program with the options has opened. */
async function recorded(options: StoreOptions = { formerly, upcast }): Promise<string> {
  const path = temporaryFolder()
  await using store = await Store.open(path, options)
  await store.append([OLD, NEW].map((one) => ({ entity, ...one })))
  return path
}

describe.each([false, true])('the server of a program with shared: %s', (shared) => {
  test('applies its options to every client, also with a limited token', async () => {
    const store = await openStore(temporaryFolder(), { formerly, upcast, shared })
    await store.append({ entity, ...OLD })
    const jwt = { secret: fileWith(SECRET) }
    const { url, token: admin } = await store.serve({ port: 0, jwt })
    for (const token of [admin, signed({ tetralog: { right: 'append', entity: 'user:*' } })]) {
      await using remote = await Store.connect(url, { token })
      for (const client of [remote, connectHttp(url, { token }) as unknown as Store]) {
        const taking = () => client.append({ entity: 'user:2', ...NEW }, { unless: { match: NEW } })
        await rejected(taking, 'ERR_CONDITION_FAILED')
        expect(await client.query(NEW).count()).toBe(1)
        await expect(client.query(ON_PLAN).count()).rejects.toThrow('upcast.writes')
        expect((await client.latest(entity))?.payload).toEqual({ mail: 'x', email: 'x' })
      }
    }
    await using client = await Store.connect(url, { token: admin })
    await client.redact(entity, { members: ['email'] })
    expect((await store.latest(entity))?.json()).toEqual({})
  })
})

test('a reader over HTTP gets every name, and can still copy and verify what is stored', async () => {
  const store = await openStore(temporaryFolder(), { formerly })
  const text = '{"mail":"x","id":12345678901234567890}'
  const json = { entity, fact, contentType: 'application/json' }
  await store.append([
    { ...json, payload: Buffer.from(text) },
    { entity: 'user:2', ...OLD },
    { entity: 'user:2', fact: 'other', payload: OLD.payload },
  ])
  const { url, token } = await store.serve({ port: 0 })
  const client = connectHttp(url, { token })
  const emails: Fold<unknown[]> = {
    initial: () => [],
    apply: (all, { payload }) => [...all, Object(payload).email],
  }
  expect((await client.load(emails, 'user:2')).state).toEqual(['x', undefined])
  for await (const event of client.subscribe(NEW)) {
    expect([Object(event.payload).email, event.text()]).toEqual(['x', text])
    break
  }
  const events = await client.stream('user:2').toArray()
  for (const form of [events, events.map((event) => event.toJSON())])
    expect(await verifyLinks(form)).toMatchObject({ ok: true })

  const get = async (path: string) =>
    (await fetch(url + path, { headers: { authorization: `Bearer ${token}` } })).text()
  expect(await get('/events/0?format=cloudevents')).toContain(`${text.slice(0, -1)},"email":"x"}`)
  expect(await get('/events/0/payload')).toBe(text)
  const [lines, exported] = ['lines', 'export'].map((name) => join(temporaryFolder(), name))
  writeFileSync(lines as string, await get('/events'))
  const copy = await openStore(temporaryFolder())
  await copy.import(lines as string)
  expect((await copy.latest(entity))?.text()).toBe(text)
  for (const format of ['ndjson', 'cloudevents'] as const) {
    await store.export(`${exported}.${format}`, { format })
    expect(readFileSync(`${exported}.${format}`, 'utf8')).not.toContain('email')
  }
})

test.each([
  ['{"mail":1.50,"n":-0.0}', '{"mail":1.50,"n":-0.0,"email":1.50}'],
  ['{ "m\\u0061il": "é", "a": {"mail":1} } ', '{ "m\\u0061il": "é", "a": {"mail":1} ,"email":"é"}'],
  ['[{"mail":2.0},1.0]', '[{"mail":2.0,"email":2.0},1.0]'],
  ['"{\\"mail\\":1}"', '"{\\"mail\\":1}"'],
  ['{"a":{"mail":1}}', '{"a":{"mail":1}}'],
])('a further name leaves the numbers of %s as they were written', async (stored, sent) => {
  const store = await openStore(temporaryFolder(), { formerly })
  const payload = Buffer.from(stored)
  await store.append({ entity, fact, contentType: 'application/json', payload })
  const event = (await store.stream(entity).first()) as RecordedEvent
  expect(Buffer.from(recordOf(event, false).data ?? []).toString()).toBe(sent)
})

test('subscribers share an encoded event until a rename changes it', async () => {
  const path = await recorded({})
  const followers = new Followers()
  for (const _ of [1, 2]) followers.add(new AbortController())
  const messages = []
  for (const options of [{}, { formerly }]) {
    const store = await openStore(path, options)
    const event = (await store.stream(entity).first()) as RecordedEvent
    messages.push(followers.messageOf(event, false))
    const encoding = vi.spyOn(rowOfEvent(event)[0], 'record')
    expect(followers.messageOf(event, false)).toBe(messages.at(-1))
    expect(encoding).not.toHaveBeenCalled()
    await store.close()
  }
  expect(messages.map((message) => `${message}`.includes('"email"'))).toEqual([false, true])
})

test('both gRPC protocols send every name', async () => {
  const store = await openStore(await recorded({ formerly }))
  const event = (await store.stream(entity).first()) as RecordedEvent
  expect(JSON.parse(Buffer.from(recordOf(event, false).data ?? []).toString())).toEqual(BOTH)
  const writer = new ProtoWriter()
  writeEvent(writer, event)
  expect(Buffer.from(writer.take()).toString()).toContain(JSON.stringify(BOTH))
})

test('a read-only program records nothing, but its server follows its options', async () => {
  const path = await recorded({})
  const reader = await openStore(path, { readOnly: true, formerly })
  const { url, token } = await reader.serve({ port: 0 })
  expect(await connectHttp(url, { token }).query(NEW).count()).toBe(2)
  expect(await (await openStore(path)).query(NEW).count()).toBe(1)
})

test('a read-only store learns of a later rename', async () => {
  const path = await recorded({})
  const reader = await openStore(path, { readOnly: true })
  await start(path, { formerly })
  await vi.waitFor(async () => expect(await reader.query(NEW).count()).toBe(2), 20_000)
})

test('a limited token follows its own options, and changes nothing for others', async () => {
  const store = await openStore(await recorded({}))
  const { url } = await store.serve({ port: 0, jwt: { secret: fileWith(SECRET) } })
  const token = signed({ tetralog: { right: 'append', entity: 'user:*' } })
  await using tenant = await Store.connect(url, { token, formerly, upcast })
  expect(await tenant.query(NEW).count()).toBe(2)
  await rejected(() => tenant.forgetConversions(), 'ERR_FORBIDDEN')
  expect([await store.query(NEW).count(), await store.query(ON_PLAN).count()]).toEqual([1, 0])
})

test('commands reach every name, and refuse what an upcast writes', async () => {
  const path = await recorded()
  const read = (payload: object) => tetralog(['read', path, '--payload', JSON.stringify(payload)])
  const lines = (await read(NEW.payload)).stdout.trim().split('\n')
  expect(lines.map((line) => JSON.parse(line).payload)).toEqual([BOTH, BOTH])
  expect((await read(ON_PLAN.payload)).stderr).toContain('forgetConversions()')
  const redact = (member: string) =>
    tetralog(['redact', path, '--entity', entity, '--member', member, '--yes'])
  expect((await redact('plan')).stderr).toContain('redact in that program')
  expect(await redact('email')).toMatchObject({ code: 0 })
  const events = await (await openStore(path)).all().toArray()
  expect(events.map((event) => event.json())).toEqual([{}, {}])
})

test.each(['shared', 'connected', 'nodes'])(
  'what runs or is stored on a former name follows a later rename: %s',
  async (mode) => {
    const open = await (MODES[mode] as (typeof MODES)[string])()
    const old = await open()
    await old.append({ entity, ...OLD })
    const seen: unknown[] = []
    const handle = ({ payload }: { payload: unknown }) => void seen.push(Object(payload).mail)
    const consumer = await old.consume('handler', OLD, handle, FROM_START)
    const view = old.project(count, OLD)
    await old.consumers.create('pull', OLD, FROM_START)
    await old.consumers.create(
      'timer',
      { fact: 'set' },
      { ...FROM_START, due: { at: 'payload.at' } },
    )
    await old.indexes.create({ name: 'mail', on: 'payload.mail', fact })
    const rule = { name: 'newest', match: withPayload({ mail: 'y' }), maxCount: 1 }
    await old.retention.set(rule)

    const next = await open({ formerly: { ...formerly, set: { on: 'at' } } })
    const others = Array(300).fill({ entity: 'user:3', ...withPayload({ email: 'y' }) })
    const timer = { entity, fact: 'set', payload: { on: Date.now() - 1 } }
    const { lastPosition } = await next.append([{ entity, ...NEW }, timer, ...others])
    await vi.waitFor(async () => {
      await old.append([])
      expect(await old.head()).toBe(lastPosition)
    }, 20_000)
    await consumer.upTo()
    expect([seen, await view.upTo()]).toEqual([['x', 'x'], 2])
    const leased = async (name: string) =>
      positions(
        (await old.consumers.receive(name, { limit: 9, waitMs: 20_000 })).map((one) => one.event),
      )
    const pulled: number[] = []
    while (pulled.length < 2) pulled.push(...(await leased('pull')))
    expect([pulled, await leased('timer')]).toEqual([[0, 1], [2]])
    await vi.waitFor(async () => {
      expect((await next.query(NEW).explain()).recordsTouched).toBeLessThan(20)
    }, 20_000)
    expect(await old.retention.set(rule, { dryRun: true })).toMatchObject({ events: 299 })
  },
)

test("another program's rename rebuilds a saved state once, and a deletion under the new name outdates it", async () => {
  const path = temporaryFolder()
  let applied = 0
  const fold = {
    name: 'n',
    revision: 1,
    initial: () => 0,
    apply: (n: number) => n + Math.sign(++applied),
  }
  const project = async (): Promise<number> => {
    await using store = await Store.open(path)
    return await store.project(fold, OLD).upTo()
  }
  const change = async (options: StoreOptions, work: (store: Store) => Promise<unknown>) => {
    await using store = await Store.open(path, options)
    await work(store)
  }
  await change({}, (store) => store.append({ entity, ...OLD }))
  expect(await project()).toBe(1)
  await change({ formerly }, (store) => store.append({ entity: 'user:2', ...NEW }))
  expect([await project(), await project(), applied]).toEqual([2, 2, 3])
  await change({ formerly }, (store) => store.delete('user:2'))
  expect(await project()).toBe(1)
})

test('both steps of a deployment, and their rollbacks, read their own name', async () => {
  const path = await recorded({})
  const step1 = { formerly: { registered: { mail: 'email' } } }
  for (const [options, match, payload] of [
    [step1, OLD, OLD.payload],
    [{ formerly }, NEW, NEW.payload],
    [step1, OLD, OLD.payload],
    [{}, OLD, { mail: 'x', email: 'x' }],
  ] as const) {
    await using store = await Store.open(path, options)
    expect((await store.query(match).toArray()).map((one) => one.payload)).toEqual([
      payload,
      payload,
    ])
  }
})

test('an earlier release keeps the names of a later one, and a correction replaces a mistake', async () => {
  const path = await recorded({ formerly: { registered: { email: 'name' } } })
  await start(path, { formerly: { registered: { contact: ['email', 'mail'] } } })
  await using store = await Store.open(path, { formerly })
  await store.append(
    [{ contact: 'x' }, { name: 'x' }].map((payload) => ({ entity, fact, payload })),
  )
  expect(positions(await store.query(NEW).toArray())).toEqual([0, 1, 2])
  expect((await store.event(2))?.payload).toEqual({ contact: 'x', email: 'x' })
})

test('a rename that moves from upcast to formerly can be filtered on again', async () => {
  const path = await recorded({ upcast: { writes: { registered: ['email', 'mail'] }, apply() {} } })
  await start(path, { formerly })
  expect(await (await openStore(path)).query(NEW).count()).toBe(2)
})

test('a consumer whose rename moves to formerly continues, and a reset delivers what it had missed', async () => {
  const path = await recorded({})
  const before = await openStore(path)
  await (await before.consume('c', NEW, () => {}, FROM_START)).upTo()
  await before.close()
  const store = await openStore(path, { formerly })
  const handled = async (): Promise<number[]> => {
    const seen: number[] = []
    const consumer = await store.consume(
      'c',
      NEW,
      ({ position }) => void seen.push(position),
      FROM_START,
    )
    await consumer.upTo()
    await consumer.close()
    return seen.sort()
  }
  await store.append({ entity, ...OLD })
  expect(await handled()).toEqual([2])
  await store.consumers.reset('c', { from: 'start', again: true })
  expect(await handled()).toEqual([0, 1, 2])
})

test('a backup has the record, until an admin or an empty list removes it', async () => {
  const [path, copy] = [await recorded(), join(temporaryFolder(), 'copy')]
  const store = await openStore(path)
  await store.backup(copy)
  await store.forgetConversions()
  expect([await store.query(NEW).count(), await store.query(ON_PLAN).count()]).toEqual([1, 0])
  expect((await store.event(0))?.payload).toEqual(OLD.payload)
  const inCopy = async (): Promise<number> => {
    await using restored = await Store.open(copy)
    return await restored.query(NEW).count()
  }
  expect(await inCopy()).toBe(2)
  await start(copy, { formerly: { registered: { email: [] } } })
  expect(await inCopy()).toBe(1)
})

test('a timer cannot take its time from a field that an upcast writes', async () => {
  const path = await recorded()
  const options = { ...FROM_START, due: { at: 'payload.plan.endsAt' } }
  for (const given of [{ upcast }, {}]) {
    await using store = await Store.open(path, given)
    await rejectedArgument(() => store.consume('c', { fact }, () => {}, options), 'options.due.at')
    await rejectedArgument(() => store.consumers.create('c', { fact }, options), 'options.due.at')
    await store.consumers.create('other', { fact: 'other' }, options)
  }
})

// No public call ignores an argument or an option.
import { expect, test } from 'vitest'
import { clock, manualTime, Store, uuidFrom, verifyLinks } from '../../index.js'
import { natsJournal } from '../../src/cluster/journals/nats.js'
import { postgresJournal } from '../../src/cluster/journals/postgres.js'
import { memoryStore, temporaryFolder } from '../helpers/stores.js'

type Calls = Record<string, (...args: unknown[]) => unknown>

const VARIADIC = ['fact', 'entity', 'scope', 'tagged', 'taggedAny']
const NOT_PUBLIC = ['constructor', 'request', 'toJSON', 'toString']
const count = { initial: () => 0, apply: (sum: number) => sum + 1 }
const placed = { entity: 'a', fact: 'placed' }

/** Returns the names of all methods, also inherited ones. */
function methodsOf(object: object): string[] {
  if (object === Object.prototype || object === Function.prototype) return []
  const own = Object.entries(Object.getOwnPropertyDescriptors(object))
    .filter(([name, { value }]) => typeof value === 'function' && !NOT_PUBLIC.includes(name))
    .map(([name]) => name)
  return [...own, ...methodsOf(Object.getPrototypeOf(object))]
}

const argumentOf = async (call: () => unknown): Promise<unknown> => {
  try {
    await call()
    return 'accepted'
  } catch (error) {
    return (error as { argument?: string }).argument ?? error
  }
}

test('every method refuses an argument after its last one', async () => {
  const store = await memoryStore()
  await store.append(placed)
  const { meta, snapshots, retention, consumers } = store
  const objects: [object, string[]?][] = [
    ...[Store, store, meta, snapshots, retention, consumers, meta.list(), store.all()],
    ...[store.query(), store.subscribe(), clock, manualTime(), (await store.event(0)) as object],
  ].map((object) => [object])
  objects.push(
    [store.project(count), ['upTo', 'close']],
    [
      await store.consume('job', {}, () => {}, { from: 'start' }),
      ['upTo', 'ref', 'unref', 'close'],
    ],
  )
  for (const [object, names = methodsOf(object)] of objects) {
    expect(names).not.toHaveLength(0)
    for (const name of names.filter((name) => !VARIADIC.includes(name))) {
      const method = (object as Calls)[name] as Calls[string]
      const args = [...Array(method.length || 3), { dryRun: true }]
      expect(await argumentOf(() => method.apply(object, args))).toBe(`${name}()`)
    }
  }
  const functions = {
    uuidFrom,
    verifyLinks,
    manualTime,
    natsJournal,
    postgresJournal,
    execute: store.execute,
  } as Calls
  for (const [name, call] of Object.entries(functions)) {
    expect(await argumentOf(() => call(...Array(4), 'more'))).toBe(`${name}()`)
  }
})

test('a mistaken dry run of a rule rejects, and hides nothing', async () => {
  const store = await memoryStore()
  await store.append([placed, placed])
  const set = store.retention.set as Calls[string]
  for (const options of [{ dryrun: true }, { dryRun: 'yes' }, true])
    await expect(set({ name: 'one', match: {}, maxCount: 1 }, options)).rejects.toThrow(/^options/)
  expect(await store.all().count()).toBe(2)
})

test('retention.set() can be given to map()', async () => {
  const { retention } = await memoryStore()
  const rules = ['a', 'b'].map((name) => ({ name, match: {}, maxCount: 1 }))
  await Promise.all(rules.map(retention.set))
  expect(await retention.list().count()).toBe(2)
})

test('every object of options refuses a member that it does not have', async () => {
  const store = await memoryStore()
  await store.append(placed)
  const path = `${temporaryFolder()}/other`
  const odd = { odd: true }
  const { meta, snapshots, retention, consumers } = store
  const calls: [object, string, ...unknown[]][] = [
    ...['open', 'repair'].map((name): [object, string, string] => [Store, name, path]),
    [Store, 'memory'],
    [store, 'append', placed],
    [store, 'appendSync', placed],
    [store, 'stream', 'a'],
    ...'all entities facts scopes tags verify compact serve'
      .split(' ')
      .map((name): [object, string] => [store, name]),
    ...['query', 'subscribe'].map((name): [object, string, object] => [store, name, {}]),
    ...['backup', 'export', 'import'].map((name): [object, string, string] => [store, name, path]),
    ...['delete', 'redact'].map((name): [object, string, string] => [store, name, 'a']),
    [store, 'load', count, 'a'],
    [store, 'execute', count, 'a', () => []],
    [store, 'project', count, {}],
    [store, 'consume', 'job', {}, () => {}],
    [meta, 'list'],
    [retention, 'set'],
    [consumers, 'reset', 'job'],
    [consumers, 'create', 'job', {}],
    [consumers, 'receive', 'job'],
    [consumers, 'settle', 'job'],
    ...['save', 'load', 'list', 'delete'].map((name): [object, string, string] => [
      snapshots,
      name,
      'a',
    ]),
  ]
  for (const [object, name, ...args] of calls) {
    const argument = await argumentOf(() => (object as Calls)[name]?.(...args, odd))
    expect([name, argument]).toEqual([name, expect.stringMatching(/\.odd$/)])
  }
})

test('methods can be callbacks of arrays, sets, promises and emitters', async () => {
  const store = await memoryStore()
  await store.append(placed)
  const version = store.version.bind(store)
  expect(await Promise.all(['a', 'b'].map(version))).toEqual([0, -1])
  expect(await Promise.all(Array.from(['a', 'b'], version))).toEqual([0, -1])
  expect(['a', 'b'].map(uuidFrom)).toEqual([uuidFrom('a'), uuidFrom('b')])
  new Set([1, 2]).forEach(clock.fromMs)
  await store.append(placed).then(store.sync.bind(store))
  await (store.close as Calls[string]).call(store, 'SIGTERM', 15)
  await expect(store.head()).rejects.toMatchObject({ code: 'ERR_CLOSED' })
})

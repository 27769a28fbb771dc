// A node whose journal is away, answers badly, or has lost items.
// @module-tag slow
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { describe, expect, test } from 'vitest'
import type { JournalItem, Store } from '../../index.js'
import { decodeItem, type Item } from '../../src/cluster/items.js'
import { PROTOCOL } from '../../src/core/addon/layouts.js'
import { messagesOf } from '../helpers/channels.js'
import { temporaryFolder } from '../helpers/stores.js'
import { shrinkTimeouts } from '../helpers/timeouts.js'
import { allowWarnings, nextWarning, OUTAGE_WARNINGS, warningsOf } from '../helpers/warnings.js'
import { eventually } from '../server/servers.js'
import { childNode, IS_LINUX } from './children.js'
import { MemoryJournal } from './memory-journal.js'
import {
  deafWay,
  EVENT,
  expectEqual,
  failureOf,
  gate,
  hold,
  nodeOf,
  problemOf,
  suspendTimeouts,
  twoNodes,
} from './nodes.js'

allowWarnings(...OUTAGE_WARNINGS)

const AWAY = { code: 'ERR_JOURNAL', reason: 'away', retryable: true }
const SHORT = { journalTimeoutMs: 500 }
const LOCAL = { reads: 'local' } as const

describe('while the journal is away', () => {
  test('the item under way is unknown, what waits behind it is not written, and reads go on', async () => {
    const { journal, a, b } = await twoNodes(SHORT)
    const resumeTimeouts = suspendTimeouts(a.store)
    await a.store.append(EVENT)
    const [{ put }, reached, end] = [a.way, gate(), gate()]
    a.way.put = (n, item, hash) => {
      if (Buffer.from(item).includes('first')) reached.resolve()
      return (Buffer.from(item).includes('first') ? end.promise : Promise.resolve()).then(() =>
        put(n, item, hash),
      )
    }
    const event = { entity: 'first', fact: 'f', id: crypto.randomUUID() }
    const first = failureOf(a.store.append(event))
    await reached.promise
    resumeTimeouts()
    const later = [
      a.store.append({ entity: 'second', fact: 'f' }),
      a.store.meta.set('k', 1),
      a.store.delete('e'),
      a.store.sync(),
    ]
    for (const error of await Promise.all(later.map(failureOf)))
      expect(error).toMatchObject({ ...AWAY, written: false })
    expect(await first).toMatchObject({ ...AWAY, written: 'unknown' })
    expect(await a.store.stream('e').count()).toBe(1)
    end.resolve()
    await eventually(() => a.store.append(event))
    await eventually(() => expectEqual(a.store, b.store))
    expect([await b.store.head(), await b.store.meta.get('k')]).toEqual([1, undefined])
    expect(journal.last).toBeGreaterThan(1)
  })

  test.each([false, true])(
    'so is one that throws an object without text (shared: %s)',
    async (shared) => {
      const { store, way } = await nodeOf(new MemoryJournal(), { ...SHORT, shared })
      const { put } = way
      way.put = () => Promise.reject(Object.create(null))
      expect(await failureOf(store.append(EVENT))).toMatchObject(AWAY)
      way.put = put
      await eventually(() => store.append(EVENT))
    },
  )

  test('a node tells of it in its figures, a channel and one warning, and of its end', async () => {
    shrinkTimeouts({ problemCheck: 20 })
    const changes = messagesOf('tetralog:node-change')
    const { store, way, folder } = await nodeOf(new MemoryJournal(), SHORT)
    const logged = nextWarning('JOURNAL_FAILING')
    const warnings = await warningsOf('JOURNAL_FAILING', async () => {
      way.isCut = true
      for (const _ of [1, 2, 3]) await expect(store.append(EVENT)).rejects.toMatchObject(AWAY)
      await logged
    })
    expect(warnings).toEqual([expect.stringContaining('the way is cut')])
    expect(await problemOf(store)).toMatchObject({ reason: 'away' })
    way.isCut = false
    await eventually(async () => expect(await problemOf(store)).toBeUndefined())
    expect(changes).toMatchObject([
      { path: folder, problem: { reason: 'away' } },
      { problem: undefined },
    ])
  })

  test('appends wait for it as long as they may', async () => {
    const { a } = await twoNodes({ journalTimeoutMs: 60_000 })
    a.way.isCut = true
    const appends = [0, 1, 2].map(() => a.store.append(EVENT))
    await eventually(async () => expect(await problemOf(a.store)).toBeDefined())
    a.way.isCut = false
    expect(await Promise.all(appends)).toMatchObject([0, 1, 2].map((position) => ({ position })))
  })

  test.each([false, true])(
    'close() ends, and closes the journal, although no call of it does (shared: %s)',
    { tags: 'slow' },
    async (shared) => {
      const { store, way } = await nodeOf(new MemoryJournal(), { ...SHORT, shared })
      let closings = 0
      hold(way)
      way.close = () => new Promise(() => closings++)
      const failures = [store.append(EVENT), store.meta.set('k', 1)].map(failureOf)
      await store.close()
      expect(await Promise.all(failures)).toMatchObject([AWAY, AWAY])
      expect(closings).toBe(1)
    },
  )

  test.each([false, true])(
    'process.exit() ends a process in which a value waits (shared: %s)',
    async (shared) => {
      const way = new MemoryJournal().way()
      const child = await childNode(way, { options: { shared, journalTimeoutMs: 600_000 } })
      hold(way)
      await child.run(`store.meta.set('k', 1); store.append({ entity: 'e', fact: 'f' }); store.compact()
      setTimeout(() => process.exit(7), 200)`)
      expect(await child.ended).toEqual({ code: 7, stderr: '' })
    },
  )

  test('a node opens and reads locally, but an empty directory stays empty', async () => {
    const journal = new MemoryJournal()
    const { store, way, folder } = await nodeOf(journal)
    await store.append(EVENT)
    await store.close()
    way.isCut = true
    const again = await nodeOf(journal, { way, folder, ...SHORT, ...LOCAL })
    expect(await again.store.all().count()).toBe(1)
    const empty = temporaryFolder()
    await expect(nodeOf(journal, { way, folder: empty, ...SHORT })).rejects.toMatchObject(AWAY)
    expect(readdirSync(empty)).toEqual([])
    way.isCut = false
    await eventually(() => again.store.append(EVENT))
  })

  test('a node with local reads is backed up, exported and verified', async () => {
    const journal = new MemoryJournal()
    const { store, way } = await nodeOf(journal, { ...SHORT, ...LOCAL })
    await eventually(() => store.append({ ...EVENT, id: '00000000-0000-4000-8000-000000000000' }))
    way.isCut = true
    const folder = temporaryFolder()
    await store.backup(folder)
    expect(await store.export(join(temporaryFolder(), 'events'))).toMatchObject({ events: 1 })
    expect(await store.verify()).toMatchObject({ ok: true })
    expect(await (await nodeOf(journal, { folder })).store.head()).toBe(0)
  })

  test('a rule that is there is set again', async () => {
    const { store, way } = await nodeOf(new MemoryJournal())
    const rule = { name: 'last', match: { entity: 'e' }, maxCount: 1 }
    await store.retention.set(rule)
    way.isCut = true
    await eventually(async () => expect(await problemOf(store)).toBeDefined())
    await store.retention.set(rule)
    way.isCut = false
  })

  const count = {
    name: 'count',
    revision: 1,
    snapshotEvery: 2,
    initial: () => 0,
    apply: (n: number) => n + 1,
  }
  test.each<[string, (store: Store) => Promise<number>]>([
    ['a fold', async (store) => (await store.load(count, 'e')).state],
    ['a fold of a query', async (store) => (await store.load(count, [EVENT])).state],
    ['a read model', (store) => store.project(count).upTo()],
  ])('%s gives its state, although that cannot be saved', async (_, stateOf) => {
    const { store, way } = await nodeOf(new MemoryJournal(), { journalTimeoutMs: 600_000 })
    await store.append(Array(20).fill(EVENT))
    const release = hold(way, ['put'])
    try {
      for (const _ of [1, 2])
        expect(await Promise.race([stateOf(store), sleep(8000, 'it waits', { ref: false })])).toBe(
          20,
        )
    } finally {
      release()
    }
  })
})

describe('a put', () => {
  test('that has thrown is made again with the same bytes', async () => {
    const { store, way } = await nodeOf(new MemoryJournal())
    const [{ put }, puts] = [way, [] as unknown[]]
    way.put = (n, item, hash) =>
      puts.push([n, Buffer.from(item)]) < 3 ? Promise.reject(new Error('no')) : put(n, item, hash)
    await store.append(EVENT)
    expect(puts.slice(0, 3)).toEqual([puts[0], puts[0], puts[0]])
  })

  test('whose item was only found by reading is acknowledged after a later one was confirmed', async () => {
    const { store, way } = await nodeOf(new MemoryJournal())
    const [{ put }, later, confirmed] = [way, gate(), gate()]
    let puts = 0
    way.put = async (...args) => {
      if (++puts === 1) return !(await put(...args))
      later.resolve()
      await confirmed.promise
      return put(...args)
    }
    const appended = store.append(EVENT)
    expect(await Promise.race([appended, later.promise.then(() => sleep(100, 'waits'))])).toBe(
      'waits',
    )
    confirmed.resolve()
    expect(await appended).toMatchObject({ position: 0, duplicate: false })
  })

  test('is needed too for a duplicate of what was only read', async () => {
    const { journal, a, b } = await twoNodes()
    const event = { ...EVENT, id: crypto.randomUUID() }
    await a.store.append(event)
    const last = journal.last
    expect(await b.store.append(event)).toMatchObject({ duplicate: true })
    expect(journal.last).toBeGreaterThan(last)
  })

  test('is traced', async () => {
    const journal = new MemoryJournal()
    const { store, folder } = await nodeOf(journal)
    const puts = messagesOf('tracing:tetralog:journal:asyncEnd')
    await store.append(EVENT)
    const { n, item } = journal.items.at(-1) as JournalItem
    expect(puts.at(-1)).toMatchObject({ path: folder, item: n, bytes: item.length, result: true })
  })

  test.each(['put', 'read', 'last'] as const)(
    'fails in words if %s() gives nonsense',
    async (name) => {
      const journal = new MemoryJournal()
      const { store, way } = await nodeOf(journal, SHORT)
      const resumeTimeouts = suspendTimeouts(store)
      way[name] = async () => {
        resumeTimeouts()
        return 'nonsense' as never
      }
      journal.stray()
      const problem = { reason: 'away', message: expect.stringContaining(`${name}()`) }
      if (name === 'put') await expect(store.append(EVENT)).rejects.toMatchObject(problem)
      else await eventually(async () => expect(await problemOf(store)).toMatchObject(problem))
    },
  )
})

describe('a large change', () => {
  const large = (fill: number) => ({ ...EVENT, payload: Buffer.alloc(3_000_000, fill) })

  test('goes in parts that a journal takes, also from two nodes at once', async () => {
    const { journal, a, b } = await twoNodes()
    await Promise.all([a.store.append(large(1)), b.store.append(large(2))])
    expect(Math.max(...journal.items.map(({ item }) => item.length))).toBeLessThanOrEqual(1_000_000)
    await expectEqual(a.store, b.store)
    expect(await a.store.head()).toBe(1)
  })

  test('counts for nothing without its last part', { tags: 'slow' }, async () => {
    const { journal, b } = await twoNodes()
    const way = journal.way()
    const [child, { put }, stuck] = [await childNode(way), way, gate()]
    // The sizes of the parts depend on the speed of the puts, but there are at least five.
    way.put = (n, item, hash) =>
      (decodeItem(item, []) as Item).part === 3
        ? new Promise(() => stuck.resolve())
        : put(n, item, hash)
    child
      .run(`await store.append({ entity: 'e', fact: 'f', payload: Buffer.alloc(3e6) })`)
      .catch(() => {})
    await stuck.promise
    await child.kill()
    expect(await b.store.append(EVENT)).toMatchObject({ position: 0 })
    await expectEqual(b.store, (await nodeOf(journal)).store)
  })
})

describe('a node stops, names the item and still reads locally', () => {
  test.each([false, true])(
    'when the journal has lost its end (reopened: %s)',
    async (isReopened) => {
      const journal = new MemoryJournal()
      let { store, folder } = await nodeOf(journal, LOCAL)
      const kept = journal.last
      for (const _ of [1, 2]) await store.append(EVENT)
      if (isReopened) await store.close()
      journal.items.splice(kept)
      if (isReopened) store = (await nodeOf(journal, { folder, ...LOCAL })).store
      await expect(store.append(EVENT)).rejects.toMatchObject({
        reason: 'shortened',
        item: kept + 1,
        retryable: false,
      })
      await expect(store.meta.set('k', 1)).rejects.toMatchObject({
        reason: 'shortened',
        written: false,
      })
      expect([journal.last, await store.all().count()]).toEqual([kept, 2])
    },
  )

  test('when it was killed, and the journal has lost what came after its saved place', async () => {
    const [journal, folder] = [new MemoryJournal(), temporaryFolder()]
    const child = await childNode(journal.way(), { folder })
    const kept = journal.last
    await child.run(`await store.append({ entity: 'e', fact: 'f' })`)
    await child.kill()
    journal.items.splice(kept)
    const { store } = await nodeOf(journal, { folder })
    await expect(store.append(EVENT)).rejects.toMatchObject({
      reason: 'shortened',
      item: kept + 1,
      written: false,
    })
  })

  test.each([false, true])(
    'when another node has put an item in the place of its last one (a stray message follows: %s)',
    async (strays) => {
      const { journal, a, b } = await twoNodes(LOCAL)
      await b.store.close()
      await a.store.append(EVENT)
      const release = hold(a.way)
      const { n } = journal.items.pop() as JournalItem
      await nodeOf(journal, { folder: b.folder })
      if (strays) journal.stray()
      release()
      await expect(a.store.append(EVENT)).rejects.toMatchObject({ reason: 'changed', item: n })
      expect(await a.store.all().toArray()).toMatchObject([EVENT])
    },
  )

  test.each([
    ['newer', 'of a newer format', (item: Buffer) => item.fill(9, 8, 9)],
    ['newer', 'of a later release', (item: Buffer) => item.fill(PROTOCOL + 1, 10, 11)],
    ['changed', 'cut off', (item: Buffer) => item.subarray(0, 50)],
    ['changed', 'damaged', (item: Buffer) => item.fill(0x55, item.length - 9, item.length - 6)],
  ])('as %s at an item that is %s', async (reason, _, change) => {
    const journal = new MemoryJournal()
    const [a, b] = [
      await nodeOf(journal),
      await nodeOf(journal, { way: deafWay(journal), ...LOCAL }),
    ]
    const release = hold(b.way)
    for (const _ of [1, 2]) await a.store.append(EVENT)
    const { n, item } = journal.items.pop() as JournalItem
    journal.stray(change(Buffer.from(item)))
    release()
    await expect(b.store.sync()).rejects.toMatchObject({ reason, item: n })
    await expect(b.store.append(EVENT)).rejects.toMatchObject({ reason, written: false })
    expect(await b.store.head()).toBe(0)
  })
})

test('a stray message is passed over by all, also as the last item before a restart', async () => {
  const { journal, a, b } = await twoNodes()
  journal.stray()
  await a.store.append(EVENT)
  await b.store.close()
  journal.stray(new Uint8Array())
  const { store } = await nodeOf(journal, { folder: b.folder })
  await store.append(EVENT)
  await expectEqual(a.store, store)
})

test.runIf(IS_LINUX)(
  'a node whose disk is full says so, holds up no other, and catches up when it has room',
  async () => {
    const journal = new MemoryJournal()
    const [{ store }, child] = [await nodeOf(journal), await childNode(journal.way())]
    const allow = (bytes: string) =>
      child.run(
        `process.getBuiltinModule('node:child_process').execFileSync('prlimit', ['--pid', String(process.pid), '--fsize=${bytes}:unlimited'])`,
      )
    const append = (bytes: number) =>
      child.run(`await store.append({ entity: 'own', fact: 'f', payload: Buffer.alloc(${bytes}) })`)
    await allow('1048576')
    await expect(append(6e6)).rejects.toMatchObject({ code: 'ERR_DISK_FULL', written: false })
    await store.append({ ...EVENT, payload: Buffer.alloc(6e6) })
    await eventually(async () =>
      expect(await child.run('return (await store.stats()).cluster.problem')).toMatchObject({
        reason: 'local',
      }),
    )
    await expect(append(1)).rejects.toMatchObject({ code: 'ERR_DISK_FULL', written: false })
    await store.append(EVENT)
    await allow('unlimited')
    await eventually(() => append(1))
    expect(await child.run('return [await store.head(), (await store.verify()).ok]')).toEqual([
      2,
      true,
    ])
  },
)

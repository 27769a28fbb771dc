// How the tables of projectInto() follow deletions, redactions, undeletions and erasures.
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import type sqlite from 'node-sqlite3-wasm'
import { describe, expect, test } from 'vitest'
import type { RecordedEvent, Store } from '../../index.js'
import { encryptingStore, keys, memoryVault, secretOf } from '../helpers/encryption.js'
import { rejectedArgument } from '../helpers/refusals.js'
import { openStore, temporaryFolder, testWithFiles } from '../helpers/stores.js'
import { counting, memoryDatabase } from './databases.js'

type Sql = sqlite.Database

const named = (entity: string, name: string, more = {}) => ({
  entity,
  fact: 'named',
  payload: { name },
  ...more,
})

/** A table with a row for each event. `calls` lists the calls of `reset` and `remove`. */
function namesIn(store: Store, database = memoryDatabase()) {
  const calls: string[] = []
  const start = (options = {}) =>
    counting(store, database, {
      match: { fact: ['named', 'f'] },
      reset(sql: Sql) {
        calls.push('reset')
        sql.exec('DROP TABLE IF EXISTS names; CREATE TABLE names (at int, entity text, name text)')
      },
      apply(sql: Sql, { position, entity, payload }: RecordedEvent) {
        const name = Object(payload).name ?? '-'
        sql.run('INSERT INTO names VALUES (?, ?, ?)', [position, entity, name])
      },
      remove(sql: Sql, entity: string) {
        calls.push(entity)
        sql.run('DELETE FROM names WHERE entity = ?', [entity])
      },
      ...options,
    })
  const names = () => database.all('SELECT name FROM names ORDER BY at').map(({ name }) => name)
  return { start, calls, database, names: () => names().join() }
}

async function filled(options = {}, path = temporaryFolder()) {
  const store = await openStore(path, { durability: 'none' })
  await store.append([named('a', 'a1'), named('b', 'b1'), named('a', 'a2', { tags: ['t'] })])
  await store.append({ entity: 'other', fact: 'unrelated' })
  const tables = namesIn(store)
  const table = await tables.start(options)
  await table.upTo()
  tables.calls.length = 0
  return { store, table, ...tables }
}

test('a table that starts after a deletion is told of the next one', async () => {
  const store = await openStore(temporaryFolder(), { durability: 'none' })
  await store.append([named('a', 'a1'), named('b', 'b1'), named('c', 'c1')])
  await store.delete('c')
  const { start, calls, names } = namesIn(store)
  const table = await start()
  await table.upTo()
  await store.delete('a')
  await table.upTo()
  expect([names(), calls]).toEqual(['b1', ['reset', 'a']])
})

const problemsOf = async (store: Store) =>
  (await store.problems()).filter(({ code }) => code === 'PROJECTION_OUTDATED')

const OUTDATED = (text: string) => [{ message: expect.stringContaining(text) }]

/** Expires all but the newest event of each entity, once the store knows that the tables have them. */
async function expire(store: Store, consumer: string, fact = 'named'): Promise<void> {
  await store.consumers.parked(consumer).toArray()
  await store.retention.set({ name: 'newest', match: { fact }, maxCount: 1 })
  await store.retention.delete('newest')
}

const REMOVALS: [string, (store: Store) => Promise<{ id: string }>, string, string[]][] = [
  ['an entity', (store) => store.delete('a'), 'b1', ['a']],
  ['a tag', (store) => store.delete({ tags: { any: ['t'] } }), 'a1,b1', ['a']],
  ['a fact', (store) => store.delete({ fact: 'named' }, { upTo: 1 }), 'a2', ['a', 'b']],
  ['a member', (store) => store.redact('b', { members: ['name'] }), 'a1,-,a2', ['b']],
  ['other events', (store) => store.delete('other'), 'a1,b1,a2', []],
]

describe.each(REMOVALS)('a removal of %s', (_, remove, left, entities) => {
  test('replays only its entities, and so does its undeletion', async () => {
    const { store, table, names, calls } = await filled()
    const { id } = await remove(store)
    await table.upTo()
    expect([names(), calls.splice(0)]).toEqual([left, entities])
    await store.undelete(id)
    await table.upTo()
    expect([names(), calls]).toEqual(['a1,b1,a2', entities])
    expect(await store.problems()).toEqual([])
  })

  test('reaches a projection that was stopped during it and a compaction', async () => {
    const { store, table, start, names, calls } = await filled()
    await table.close()
    await remove(store)
    await store.compact()
    expect(await problemsOf(store)).toMatchObject(entities[0] ? OUTDATED('yet to follow') : [])
    await (await start()).upTo()
    expect([names(), calls]).toEqual([left, entities])
    expect(await store.problems()).toEqual([])
  })
})

test('a deletion reaches the tables without upTo(), and a standby waits for it', async () => {
  const { store, start, names } = await filled()
  await store.delete('a')
  await expect.poll(names, { timeout: 10_000 }).toBe('b1')
  const standby = await start()
  await store.delete('b')
  await standby.upTo()
  expect([standby.active, names()]).toEqual([false, ''])
})

test('an event whose matching tag is redacted leaves the tables', async () => {
  const match = { tags: { any: ['t'] } }
  const { store, table, start, names } = await filled({ match })
  await table.close()
  await store.redact('a', { tags: true })
  await store.compact()
  await (await start({ match })).upTo()
  expect(names()).toBe('')
})

test('a deletion of many entities takes several transactions', async () => {
  const { store, table, names, calls } = await filled()
  const many = Array.from({ length: 150 }, (_, nth) => named(`many:${nth}`, 'x'))
  await table.upTo(await store.append(many))
  await store.delete({ entity: { prefix: 'many:' } })
  await table.upTo()
  expect([names(), calls.length]).toEqual(['a1,b1,a2', 150])
})

test('a replay that fails changes no row, and is retried', async () => {
  const seen: string[] = []
  let failures = 1
  const { store, table, names } = await filled({
    remove(sql: Sql, entity: string) {
      sql.run('DELETE FROM names WHERE entity = ?', [entity])
      if (failures-- > 0) throw new Error('planned')
    },
    onRetry: () => seen.push(names()),
  })
  await store.delete({ tags: { any: ['t'] } })
  await table.upTo()
  expect([...seen, names()]).toEqual(['a1,b1,a2', 'a1,b1'])
})

test('a compaction purges the name of a deleted entity once the tables have followed', async () => {
  const path = temporaryFolder()
  const { store, table, start } = await filled({}, path)
  const hasName = (name: string) =>
    readdirSync(path, { recursive: true, withFileTypes: true }).some(
      (one) => one.isFile() && readFileSync(join(one.parentPath, one.name)).includes(name),
    )
  await table.upTo(await store.append([named('ada-lovelace', 'x'), named('alan-turing', 'y')]))
  await store.delete('ada-lovelace')
  await store.compact()
  expect(hasName('ada-lovelace')).toBe(false)
  await table.close()
  await store.delete('alan-turing')
  await store.compact()
  expect(hasName('alan-turing')).toBe(true)
  await start()
  await store.compact()
  expect(hasName('alan-turing')).toBe(false)
})

test('tables are rebuilt if the store cannot name the deleted entities', async () => {
  const { store, table, start, names, calls } = await filled()
  await table.close()
  await store.consumers.delete(table.consumer)
  await store.delete('a')
  await (await start()).upTo()
  expect([names(), calls]).toEqual(['b1', ['reset']])
})

testWithFiles('tables are rebuilt if a restore has undone their deletion', async () => {
  const { store, table, database } = await filled()
  const copy = join(temporaryFolder(), 'copy')
  await store.backup(copy)
  await store.delete('a')
  await table.upTo()
  await table.close()
  const restored = await openStore(copy)
  await restored.delete('b')
  const { start, names } = namesIn(restored, database)
  await (await start()).upTo()
  expect(names()).toBe('a1,a2')
})

test('tables from before there were marks are not emptied for an earlier deletion', async () => {
  const { store, table, start, names, database } = await filled()
  await table.close()
  await store.consumers.delete(table.consumer)
  await store.delete('a')
  database.exec('UPDATE tetralog_projections SET id = substr(id, 1, 12)')
  await (await start()).upTo()
  expect(names()).toBe('a1,b1,a2')
  await expect.poll(() => problemsOf(store)).toMatchObject(OUTDATED('revision'))
})

test('nor are they when their first replay fails half way', async () => {
  const { store } = await encryptingStore()
  const { start, calls, database } = namesIn(store)
  const old = await start()
  const secrets = Array.from({ length: 70 }, (_, nth) => secretOf('x', { name: 'x' }, `e${nth}`))
  await old.upTo(await store.append([named('a', 'a1'), ...secrets]))
  await old.close()
  await store.consumers.delete(old.consumer)
  await store.delete('a')
  await store.erase('x')
  database.exec('UPDATE tetralog_projections SET id = substr(id, 1, 12)')
  let removals = 0
  function remove(sql: Sql, entity: string): void {
    if (++removals === 66) throw new Error('planned')
    sql.run('DELETE FROM names WHERE entity = ?', [entity])
  }
  await (await start({ remove, onRetry() {} })).upTo()
  expect([calls, removals]).toEqual([['reset'], 66 + 70])
  expect(database.all("SELECT name FROM names WHERE name <> '-'")).toEqual([{ name: 'a1' }])
  expect(await problemsOf(store)).toMatchObject(OUTDATED('revision'))
})

test("remove: 'rebuild' rebuilds the tables, but only for their own events", async () => {
  const { store, table, names, calls } = await filled({ remove: 'rebuild' })
  await store.delete('other')
  await table.upTo()
  await store.delete('a')
  await table.upTo()
  expect([names(), calls]).toEqual(['b1', ['reset']])
  await rejectedArgument(() => table.replay('a'), 'options.remove')
})

test("remove: 'never' leaves the tables, and they are a problem until a rebuild", async () => {
  const { store, table, start, names } = await filled({ remove: 'never' })
  await store.delete('other')
  await table.upTo()
  expect(await store.problems()).toEqual([])
  await store.delete('a')
  await table.upTo()
  expect(names()).toBe('a1,b1,a2')
  expect(await problemsOf(store)).toMatchObject(OUTDATED('revision'))
  await table.close()
  await (await start({ remove: 'never', revision: 2 })).upTo()
  expect([names(), await store.problems()]).toEqual(['b1', []])
})

test('replay() corrects an entity, also on a standby, and rejects with the error of its functions', async () => {
  const { table, start, names, database } = await filled()
  const standby = await start()
  database.exec("UPDATE names SET name = 'wrong'")
  await table.replay('a')
  expect(names()).toBe('a1,wrong,a2')
  await standby.replay('b')
  expect(names()).toBe('a1,b1,a2')
  database.exec('ALTER TABLE names ADD COLUMN more text')
  await expect(table.replay('a')).rejects.toThrow('4 columns')
  expect(names()).toBe('a1,b1,a2')
  await table.close()
  await expect(table.replay('a')).rejects.toMatchObject({ code: 'ERR_CLOSED' })
})

test('a rule spares what a stopped projection has yet to apply or replay', async () => {
  const { store, table, start, names } = await filled()
  await table.close()
  await store.append([named('c', 'c1'), named('c', 'c2'), named('b', 'b2'), named('b', 'b3')])
  await store.redact({ tags: { any: ['t'] } }, { members: ['name'] })
  await store.retention.set({ name: 'newest', match: { fact: 'named' }, maxCount: 1 })
  expect(await store.query({ fact: 'named' }).count()).toBe(7)
  const again = await start()
  await again.upTo()
  expect(names()).toBe('a1,b1,-,c1,c2,b2,b3')
  await expire(store, again.consumer)
  expect(await store.query({ fact: 'named' }).count()).toBe(3)
})

describe('after events have expired', () => {
  async function expired(options = {}) {
    const all = await filled(options)
    await expire(all.store, all.table.consumer)
    await all.store.compact()
    await all.table.upTo()
    expect(await all.store.stream('a').count()).toBe(1)
    expect([all.names(), all.calls]).toEqual(['a1,b1,a2', []])
    return all
  }
  const HIDDEN = { code: 'ERR_HISTORY_HIDDEN' }

  test('a removal whose replay would lack them needs partial', async () => {
    const { store, table, names } = await expired()
    const tagged = { tags: { any: ['t'] } }
    await expect(store.delete(tagged)).rejects.toMatchObject(HIDDEN)
    await expect(store.redact('a')).rejects.toThrow('partial: true')
    const partialTables = [table.consumer]
    expect(await store.delete(tagged, { dryRun: true })).toMatchObject({ partialTables })
    expect(await store.stream('a').count()).toBe(1)
    expect(await store.redact('a', { partial: true })).toMatchObject({ partialTables })
    await table.upTo()
    expect([names(), await store.problems()]).toEqual(['b1,-', []])
  })

  test('whole entities, and entities without expired events, can be deleted', async () => {
    const { store, table, names } = await expired()
    await store.redact('b')
    await store.delete({ entity: 'a' })
    await table.upTo()
    expect([names(), await store.problems()]).toEqual(['-', []])
  })

  test('an entity that has only purged events loses its rows when it is deleted by name', async () => {
    const { store, table, names } = await expired()
    await store.retention.set({ name: 'all', match: { entity: 'b' }, maxAgeMs: 1 })
    await store.compact()
    expect(await store.stream('b').count()).toBe(0)
    await store.delete('b')
    await table.upTo()
    expect([names(), await problemsOf(store)]).toEqual(['a1,a2', []])
  })

  test('an undeletion names its entity, until a replay accepts the loss', async () => {
    const { store, table, names } = await expired()
    await store.undelete((await store.delete('a')).id)
    await table.upTo()
    expect(await problemsOf(store)).toMatchObject(OUTDATED("'a'"))
    await expect(table.replay('a')).rejects.toMatchObject({ ...HIDDEN, entity: 'a' })
    await table.replay('a', { partial: true })
    expect([names(), await store.problems()]).toEqual(['b1,a2', []])
  })

  test('a rebuild that would lack them is refused, and with partial leaves the tables', async () => {
    const { store, table, names } = await expired({ remove: 'rebuild' })
    await expect(store.delete('b')).rejects.toMatchObject(HIDDEN)
    await store.delete('b', { partial: true })
    await table.upTo()
    expect(names()).toBe('a1,b1,a2')
    expect(await problemsOf(store)).toMatchObject(OUTDATED('revision'))
  })

  test('a partial projection is rebuilt without them', async () => {
    const { store, table, names } = await expired({ remove: 'rebuild', partial: true })
    await store.delete('b')
    await table.upTo()
    expect(names()).toBe('a2')
  })
})

describe('an erasure', () => {
  async function withPeople(subject: string, options = {}) {
    const personal = { named: { subject, except: ['who'] } }
    const encryption = { keys, vault: await memoryVault(), personal }
    const { store } = await encryptingStore({ encryption } as never)
    const event = (who: string, name: string) => ({
      ...named(subject === 'entity' ? who : `of-${who}`, name),
      payload: { who, name },
    })
    await store.append([event('a', 'a1'), event('b', 'b1'), event('a', 'a2')])
    const tables = namesIn(store)
    const table = await tables.start(options)
    await table.upTo()
    const reasons = async (who: string) => (await store.erase(who)).reasons?.map(({ code }) => code)
    return { store, table, reasons, ...tables }
  }

  test.each(['entity', 'payload.who'])('by %s is complete once the rows are gone', async (by) => {
    const { reasons, names, calls } = await withPeople(by)
    expect([await reasons('a'), names(), calls.length]).toEqual([undefined, '-,b1,-', 2])
  })

  test('reaches events that their append has encrypted', async () => {
    const { store } = await encryptingStore()
    const { start, names } = namesIn(store)
    const table = await start()
    await table.upTo(await store.append(['x', 'y'].map((name) => secretOf(name, { name }))))
    await store.erase('x')
    await table.upTo()
    expect(names()).toBe('-,y')
  })

  test('is not complete until a stopped projection has followed it', async () => {
    const { store, table, start, reasons, names } = await withPeople('entity')
    await table.close()
    expect(await reasons('a')).toEqual(['tables'])
    expect(await problemsOf(store)).toMatchObject(OUTDATED('yet to follow'))
    await (await start()).upTo()
    expect([names(), await reasons('a')]).toEqual(['-,b1,-', undefined])
  })

  test('is complete beside a stopped projection that never had the subject', async () => {
    const { table, reasons } = await withPeople('entity', { match: { entity: 'b' } })
    await table.close()
    expect(await reasons('a')).toBeUndefined()
  })

  test.each([
    ['rebuild', undefined],
    ['never', ['tables']],
  ])('with remove: %j has the reasons %j', async (remove, expected) => {
    const { table, reasons, names } = await withPeople('entity', { remove })
    expect(await reasons('a')).toEqual(expected)
    await table.upTo()
    expect(names()).toBe(expected ? 'a1,b1,a2' : '-,b1,-')
  })

  test('goes ahead without expired events, and problems() names the entity', async () => {
    const { store, table, reasons, names } = await withPeople('entity')
    await expire(store, table.consumer)
    expect((await reasons('a')) ?? []).not.toContain('tables')
    expect(names()).toBe('b1,-')
    expect(await problemsOf(store)).toMatchObject(OUTDATED("'a'"))
  })

  test('is not complete if expired events with an unknown subject have rows', async () => {
    const { store, table, reasons } = await withPeople('payload.who')
    await expire(store, table.consumer)
    expect(await reasons('b')).toContain('tables')
    expect(await problemsOf(store)).toMatchObject(OUTDATED('erased person'))
  })
})

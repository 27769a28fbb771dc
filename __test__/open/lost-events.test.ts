// A store after a repair has replaced lost events by stubs, and backups beside damage.
import { readFileSync, rmSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { type Fold, Store, verifyLinks } from '../../index.js'
import { tetralog } from '../helpers/command.js'
import { overwrite } from '../helpers/damage.js'
import { openStore, positions, temporaryFolder } from '../helpers/stores.js'

const counting: Fold<number> = { initial: () => 0, apply: (count) => count + 1 }
const REFUSED = { code: 'ERR_HISTORY_HIDDEN', entity: 'order:1', version: 1 }

/** A closed store of nine events. The payload of position 4, which is version 1 of `order:1`, is gone. */
async function damaged(before?: (store: Store) => Promise<unknown>): Promise<string> {
  const path = temporaryFolder()
  const store = await Store.open(path, { durability: 'none' })
  for (let n = 0; n < 9; n++) {
    const [entity, fact] = [`order:${n % 3}`, n < 3 ? 'placed' : 'paid']
    await store.append({
      entity,
      fact,
      tags: [`tag:${n}`],
      payload: `this is the payload number ${n}`,
    })
  }
  await before?.(store)
  await store.close()
  overwrite(join(path, 'segments'), 'this is the payload number 4')
  return path
}

test('a repair keeps the intact events, and it and verify() name the lost ones', async () => {
  const path = await damaged()
  const replaced = {
    events: 1,
    ranges: [{ from: 4, to: 4 }],
    entities: ['order:1'],
    unattributed: 0,
  }
  for (const dryRun of [true, false]) {
    const { events, lost } = await Store.repair(path, { dryRun })
    expect(events).toBe(8)
    expect(lost).toEqual({ events: 1, whole: 0, positions: { from: 4, to: 4 }, replaced })
  }
  const store = await openStore(path)
  expect(positions(await store.all().toArray())).toEqual([0, 1, 2, 3, 5, 6, 7, 8])
  expect(await store.verify()).toMatchObject({ ok: true, events: 8, lost: replaced })
  expect((await store.verify({ entity: 'order:1' })).lost).toEqual(replaced)
  expect(await store.verify({ entity: 'order:2' })).not.toHaveProperty('lost')
  expect(await store.event(4)).toBeUndefined()
  const { broken } = await verifyLinks(await store.stream('order:1').toArray())
  expect(broken).toMatchObject([{ version: 2, reason: expect.stringContaining('lost to damage') }])
  expect(await store.append({ entity: 'order:1', fact: 'sent' })).toMatchObject({
    position: 9,
    version: 3,
  })
})

test.each(['embedded', 'shared', 'connected'])(
  'only the states that need a lost event are refused, %s',
  async (way) => {
    const path = await damaged()
    await Store.repair(path)
    const own = await openStore(path, { shared: way === 'shared' })
    const server = way === 'connected' ? await own.serve({ host: '127.0.0.1', port: 0 }) : undefined
    onTestFinished(() => server?.close())
    await using client = server && (await Store.connect(server.url, { token: server.token }))
    const store = client ?? own
    const lost = { ...REFUSED, message: expect.stringContaining('position 4') }
    await expect(store.load(counting, 'order:1')).rejects.toMatchObject(lost)
    await expect(
      store.execute(counting, 'order:1', () => ({ fact: 'sent' })),
    ).rejects.toMatchObject(lost)
    await expect(store.load(counting, [{ tags: { any: ['tag:4'] } }])).rejects.toMatchObject(lost)
    const projection = store.project(counting, { fact: 'paid' })
    await expect(projection.upTo()).rejects.toMatchObject(lost)
    await projection.close().catch(() => {})
    expect(await store.load(counting, 'order:1', { partial: true })).toEqual({
      state: 2,
      version: 2,
    })
    expect((await store.load(counting, 'order:1', { asOf: 3 })).state).toBe(1)
    expect((await store.load({ ...counting, facts: ['placed'] }, 'order:1')).state).toBe(1)
    expect((await store.load(counting, 'order:2')).state).toBe(3)
    expect((await store.load(counting, [{ tags: { any: ['tag:5'] } }])).state).toBe(1)
  },
)

test('a snapshot that has the lost event still makes the state, and a checkpoint at it holds', async () => {
  const named = { ...counting, name: 'count', snapshotEvery: 1 }
  let checkpoint = ''
  const path = await damaged(async (store) => {
    await store.load(named, 'order:1')
    checkpoint = (await store.event(4))?.checkpoint as string
  })
  await Store.repair(path)
  const store = await openStore(path)
  expect((await store.load(named, 'order:1')).state).toBe(3)
  expect(positions(await store.all({ after: checkpoint }).toArray())).toEqual([5, 6, 7, 8])
})

test('damage to a deleted event loses nothing', async () => {
  const path = await damaged((store) => store.delete('order:1'))
  expect((await Store.repair(path)).lost).toEqual({ events: 0, whole: 0 })
  const store = await openStore(path)
  expect(positions(await store.all().toArray())).toEqual([0, 2, 3, 5, 6, 8])
  expect(await store.verify()).not.toHaveProperty('lost')
  expect((await store.load(counting, 'order:1')).state).toBe(0)
})

test('the commands name the lost positions and entities, and --cut ends the log instead', async () => {
  const path = await damaged()
  const cutting = await tetralog(['repair', path, '--cut'])
  expect(JSON.parse(cutting.stdout).lost).toMatchObject({
    events: 5,
    whole: 4,
    cut: { from: 4, to: 8 },
  })
  for (const words of [
    ['repair', path, '--yes'],
    ['verify', path],
  ]) {
    const { code, stdout } = await tetralog([...words, '--table'])
    expect(code).toBe(0)
    expect(stdout).toContain('lost: 1 event at position 4\nlost: events of order:1\n')
  }
})

test('what a compaction has removed stays hidden when its deletion is lost', async () => {
  const path = temporaryFolder()
  const options = { segmentMaxBytes: 1 << 20, durability: 'none' } as const
  const before = await Store.open(path, options)
  const large = { entity: 'large', fact: 'stored', payload: 'x'.repeat(600_000) }
  await before.append(
    ['erased', 'later', 'later', 'kept'].map((entity) => ({ entity, fact: 'noted' })),
  )
  await before.append(large)
  await before.append(large)
  const { id } = await before.delete('erased')
  await before.compact()
  await before.append(large)
  await before.delete('later')
  await before.close()
  rmSync(join(path, 'segments/deletions'))
  overwrite(join(path, 'segments'), Buffer.from(id.replaceAll('-', ''), 'hex'))
  for (const isRepaired of [false, true]) {
    if (isRepaired) await Store.repair(path)
    await using store = await Store.open(path, options)
    expect(await store.exists('erased')).toBe(false)
    expect(await store.stats()).toMatchObject({ events: 4, entities: 2 })
    expect(positions(await store.all({ limit: 2 }).toArray())).toEqual([3, 4])
  }
})

test.each([
  ['segments', 'ERR_CORRUPT'],
  ['state', 'ERR_FORMAT'],
])('damage in %s/ does not reach a backup', async (part, code) => {
  const [path, target] = [temporaryFolder(), temporaryFolder()]
  const store = await openStore(path)
  const write = async (name: string) => {
    await store.append({ entity: name, fact: 'issued', payload: `the amount of ${name}` })
    await store.meta.set(name, `the amount of ${name}`)
  }
  await write('first')
  await store.backup(target)
  await write('second')
  overwrite(join(path, part), 'the amount of first')
  for (let tries = 0; tries < 3; tries++)
    await expect(store.backup(target)).rejects.toMatchObject({ code })
  const backup = await openStore(target, { readOnly: true })
  expect(await backup.verify()).toMatchObject({ ok: true, events: 1 })
  expect(await backup.meta.get('first')).toBe('the amount of first')
})

test('a backup gets a whole copy of the deletions, although that of the store is damaged', async () => {
  const [path, target] = [temporaryFolder(), temporaryFolder()]
  const store = await openStore(path)
  await store.append({ entity: 'customer:1', fact: 'registered' })
  await store.delete('customer:1')
  const file = (directory: string) => join(directory, 'segments/deletions')
  const whole = readFileSync(file(path))
  writeFileSync(file(path), Buffer.from(whole).fill(0, 40, 60))
  await store.backup(target)
  expect(readFileSync(file(target))).toEqual(whole)
})

test('a repair is planned although the key index leads through the damage', async () => {
  const path = temporaryFolder()
  const store = await Store.open(path, { durability: 'none', segmentMaxBytes: 1 << 20 })
  const payload = 'x'.repeat(4000)
  const add = (entity: string, length: number) =>
    store.append(Array.from({ length }, () => ({ entity, fact: 'noted', payload })))
  await add('a', 10)
  for (const length of [240, 50, 50]) await add('b', length)
  await store.delete('a')
  await add('a', 10)
  for (const length of [100, 240]) await add('b', length)
  await add('a', 10)
  await store.compact()
  await add('b', 10)
  await store.close()
  await (await Store.open(path)).close()
  truncateSync(join(path, 'segments', '0000000002.seg'), 300_000)
  rmSync(join(path, 'segments', '0000000002.idx'))
  expect((await Store.repair(path)).lost.replaced?.entities).toContain('a')
  expect(await (await openStore(path)).verify()).toMatchObject({ ok: true })
})

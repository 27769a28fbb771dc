// Saved states between Node.js and Bun, whose `v8.serialize()` has another format, and between this release and fc519dbe.
// @module-tag releases
import { execFile } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { promisify } from 'node:util'
import { describe, expect, test, vi } from 'vitest'
import { folderOf, isBuilt } from '../../scripts/build-release.mjs'
import { FolderBucket } from '../bucket/backups.js'
import { filesWith } from '../cluster/nodes.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { hasTools, toolProgram } from '../helpers/tools.js'

vi.setConfig({ testTimeout: 60_000 })

const NEW = fileURLToPath(new URL('../../dist/index.js', import.meta.url))
const OLD = join(folderOf('fc519dbe'), 'dist/index.js')
const NAMES = { node: `Node.js ${process.versions.node}`, bun: expect.stringMatching(/^Bun \d/) }
type Runtime = keyof typeof NAMES

/** Runs code on a store, given by its path or URL, in another process. Returns what the code returns. */
async function run(runtime: Runtime, entry: string, store: string, code: string): Promise<unknown> {
  const program = join(temporaryFolder(), 'program.mjs')
  writeFileSync(
    program,
    `const { Store } = await import(${JSON.stringify(pathToFileURL(entry))})
    const store = await Store.${store.startsWith('http') ? 'connect' : 'open'}(${JSON.stringify(store)})
    const warnings = []
    process.on('warning', ({ code }) => warnings.push(code))
    const warned = () => new Promise((resolve) => setImmediate(resolve, warnings))
    const list = { name: 'list', snapshotEvery: 1, initial: () => [], apply: (all, event) => [...all, event.payload] }
    const add = (entity, ...payloads) => store.append(payloads.map((payload) => ({ entity, fact: 'added', payload })))
    const failure = ({ code, unreadableStates }) => ({ code, unreadableStates })
    const load = (entity, options) => store.load(list, entity, options).then(({ state }) => state, failure)
    const project = (options) => {
      const projection = store.project(list, { entity: 'item:*', clock: { from: new Date(0) } }, options)
      return projection.upTo().catch(failure).finally(() => projection.close())
    }
    console.log(JSON.stringify((await (async () => { ${code} })()) ?? null))
    await store.close()`,
  )
  const [command, ...flags] =
    runtime === 'bun' ? [toolProgram('bun'), '--no-install'] : [process.execPath]
  const env = { ...process.env, DO_NOT_TRACK: '1' }
  const { stdout } = await promisify(execFile)(command as string, [...flags, program], { env })
  return JSON.parse(stdout)
}

/** Leaves a snapshot and a projection as the only records of two events. */
const EXPIRE = `await add('item:1', 'a', 'b', 'c')
  await store.snapshots.save('item:1', { name: 'list', metadata: new Set([1]), ...(await store.load(list, 'item:1')) })
  await project()
  await store.retention.set({ name: 'items', match: { entity: 'item:*' }, behindSnapshot: 'list' })
  await add('other:1', 'x')
  return store.stream('item:1').count()`
const PURGE_OTHER = "await store.delete('other:1'); const compacted = await store.compact();"
const LOAD = "return [await load('item:1'), await project()]"
const ALL = ['a', 'b', 'c']
const TWO_PEOPLE = `await add('item:1', 'ada@example.org', 'kept'); await add('item:2', 'bob@example.org')
  await load('item:1'); await load('item:2'); await project()`

const hiddenBy = (runtime: unknown, entity?: string) => ({
  code: 'ERR_HISTORY_HIDDEN',
  unreadableStates: [{ name: 'list', ...(entity && { entity }), runtime }],
})

describe.runIf(hasTools).each([
  ['node', 'bun', 'Node.js or Deno'],
  ['bun', 'node', 'Bun'],
] as const)('states that %s has saved, on %s (needs __test__/tools)', (saver, other, family) => {
  test('a compaction removes those with deleted events, and a load rebuilds the others', async () => {
    const path = temporaryFolder()
    await run(saver, NEW, path, TWO_PEOPLE)
    const code = `await store.delete('item:1')
      return [(await store.compact()).unreadableStates, await load('item:2'), await project(), await warned()]`
    const bob = ['bob@example.org']
    expect(await run(other, NEW, path, code)).toEqual([null, bob, bob, []])
    expect(filesWith(path, 'ada@example.org')).toEqual([])
  })

  test('the only records of expired events are named, and survive partial loads and a compaction', async () => {
    const path = temporaryFolder()
    expect(await run(saver, NEW, path, EXPIRE)).toBe(1)
    const code = `${PURGE_OTHER}
      return [compacted.unreadableStates, await load('item:1'), await project(), await project({ partial: true }),
        await store.snapshots.load('item:1', { name: 'list' }).catch(failure), await load('item:1', { partial: true }), await warned()]`
    const [ofEntity, ofProjection] = [hiddenBy(NAMES[saver], 'item:1'), hiddenBy(NAMES[saver])]
    expect(await run(other, NEW, path, code)).toEqual([
      ...[null, ofEntity, ofProjection, ofProjection, ofEntity],
      ...[['c'], ['TETRALOG_STATE_UNREADABLE']],
    ])
    expect(await run(saver, NEW, path, LOAD)).toEqual([ALL, ALL])
    const metadata = "return [...(await store.snapshots.load('item:1', { name: 'list' })).metadata]"
    expect(await run(saver, NEW, path, metadata)).toEqual([1])
  })

  test('the state of a query with expired events is not replaced by one that omits them', async () => {
    const path = temporaryFolder()
    const query = "await load({ entity: 'item:*' })"
    await run(
      saver,
      NEW,
      path,
      `await add('item:1', 'a', 'b', 'c'); ${query}; await store.snapshots.save('item:1', { version: 2, state: 0 })
      await store.retention.set({ name: 'items', match: { entity: 'item:*' }, maxCount: 1 })`,
    )
    expect(await run(other, NEW, path, `return ${query}`)).toEqual(['c'])
    expect(await run(saver, NEW, path, `return ${query}`)).toEqual(ALL)
  })

  describe.runIf(isBuilt('fc519dbe'))('with the release fc519dbe', () => {
    test('a compaction names them, until their own runtime has compacted once', async () => {
      const path = temporaryFolder()
      await run(saver, OLD, path, `${TWO_PEOPLE}; await add('other:1', 'x')`)
      const code = `${PURGE_OTHER} const dry = await store.compact({ dryRun: true })
        return [compacted.unreadableStates, dry.unreadableStates, await warned()]`
      const named = [{ entity: 'item:1' }, { entity: 'item:2' }, {}].map((one) => ({
        ...one,
        name: 'list',
        runtime: family,
      }))
      expect(await run(other, NEW, path, code)).toEqual([
        named,
        named,
        ['TETRALOG_STATE_UNREADABLE'],
      ])
      const compact = 'return (await store.compact()).unreadableStates'
      expect(await run(saver, NEW, path, compact)).toBe(null)
      expect(await run(other, NEW, path, `await store.delete('item:1'); ${compact}`)).toBe(null)
      expect(filesWith(path, 'ada@example.org')).toEqual([])
    })

    test('those with expired events are named, and neither a deletion nor a compaction destroys them', async () => {
      const path = temporaryFolder()
      await run(saver, OLD, path, EXPIRE)
      const code = `return [await load('item:1'), await project({ partial: true }), await store.snapshots.delete('item:1').catch(failure),
        await store.delete('other:1').then(() => store.compact()).catch(failure)]`
      const ofEntity = hiddenBy(family, 'item:1')
      expect(await run(other, NEW, path, code)).toEqual([
        ofEntity,
        hiddenBy(family),
        ofEntity,
        hiddenBy(family),
      ])
      expect(await run(saver, OLD, path, LOAD)).toEqual([ALL, ALL])
    })

    test('a rollback keeps expired events, and so does the next upgrade', async () => {
      const path = temporaryFolder()
      await run(saver, NEW, path, EXPIRE)
      // That release cannot compact on Bun once a named snapshot was saved.
      const purge = saver === 'node' ? PURGE_OTHER : ''
      expect(await run(saver, OLD, path, `${purge} ${LOAD}`)).toEqual([ALL, ALL])
      const again = `await add('other:1', 'y'); ${PURGE_OTHER} ${LOAD}`
      expect(await run(saver, NEW, path, again)).toEqual([ALL, ALL])
      expect(await run(saver, OLD, path, LOAD)).toEqual([ALL, ALL])
    })
  })
})

test.runIf(isBuilt('fc519dbe'))(
  'a client of the release fc519dbe loads the states of this one, with their expired events',
  async () => {
    const path = temporaryFolder()
    await run('node', NEW, path, EXPIRE)
    const store = await openStore(path)
    const server = await store.serve({ port: 0 })
    expect(await run('node', OLD, server.url, LOAD)).toEqual([ALL, ALL])
  },
)

test.runIf(isBuilt('fc519dbe'))(
  'the first compaction keeps the restore points, although it renews the states of fc519dbe',
  async () => {
    const [path, bucket] = [temporaryFolder(), new FolderBucket()]
    const earlier = `await add('item:1', 'a', 'b'); await load('item:1'); await add('other:1', 'x'); ${PURGE_OTHER}
      await store.snapshots.save('item:1', { version: 0, state: 0 }); await store.snapshots.save('item:1', { version: 1, state: 1 })
      await store.close()
      const uploading = await Store.open(${JSON.stringify(path)}, { bucket: { url: '${bucket.url}' } })
      await uploading.compact()
      await uploading.close()`
    await run('node', OLD, path, earlier)
    const store = await bucket.open({}, path)
    await store.upload()
    const first = await store.head()
    await store.append({ entity: 'item:2', fact: 'added' })
    await store.compact()
    expect(await (await bucket.restored({ asOf: first })).head()).toBe(first)
  },
)

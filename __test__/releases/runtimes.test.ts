// Saved states between Node.js and Bun, whose `v8.serialize()` has another format.
// @module-tag slow
import { fileURLToPath } from 'node:url'
import { describe, expect, test, vi } from 'vitest'
import { filesWith } from '../cluster/nodes.js'
import { temporaryFolder } from '../helpers/stores.js'
import { hasTools, toolProgram } from '../helpers/tools.js'
import { Fixture } from './fixtures.js'
import { EXPIRE, runProgram, TWO_PEOPLE } from './runtimes.mjs'

vi.setConfig({ testTimeout: 60_000 })

const entry = fileURLToPath(new URL('../../dist/index.js', import.meta.url))
const runOn = (runtime: string, path: string, code: string) =>
  runProgram({ entry, bun: toolProgram('bun') }, runtime, path, code)

const NAMES = { node: `Node.js ${process.versions.node}`, bun: expect.stringMatching(/^Bun \d/) }
const PURGE_OTHER = "await store.delete('other:1'); const compacted = await store.compact();"
const LOAD = "return [await load('item:1'), await project()]"
const ALL = ['a', 'b', 'c']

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
    await runOn(saver, path, TWO_PEOPLE)
    const code = `await store.delete('item:1')
      return [(await store.compact()).unreadableStates, await load('item:2'), await project(), await warned()]`
    const bob = ['bob@example.org']
    expect(await runOn(other, path, code)).toEqual([null, bob, bob, []])
    expect(filesWith(path, 'ada@example.org')).toEqual([])
  })

  test('the only records of expired events are named, and survive partial loads and a compaction', async () => {
    const path = temporaryFolder()
    expect(await runOn(saver, path, EXPIRE)).toBe(1)
    const code = `${PURGE_OTHER}
      return [compacted.unreadableStates, await load('item:1'), await project(), await project({ partial: true }),
        await store.snapshots.load('item:1', { name: 'list' }).catch(failure), await load('item:1', { partial: true }), await warned()]`
    const [ofEntity, ofProjection] = [hiddenBy(NAMES[saver], 'item:1'), hiddenBy(NAMES[saver])]
    expect(await runOn(other, path, code)).toEqual([
      ...[null, ofEntity, ofProjection, ofProjection, ofEntity],
      ...[['c'], []],
    ])
    expect(await runOn(saver, path, LOAD)).toEqual([ALL, ALL])
    const metadata = "return [...(await store.snapshots.load('item:1', { name: 'list' })).metadata]"
    expect(await runOn(saver, path, metadata)).toEqual([1])
  })

  test('the state of a query with expired events is not replaced by one that omits them', async () => {
    const path = temporaryFolder()
    const query = "await load({ entity: { prefix: 'item:' } })"
    await runOn(
      saver,
      path,
      `await add('item:1', 'a', 'b', 'c'); ${query}; await store.snapshots.save('item:1', { version: 2, state: 0 })
      await store.retention.set({ name: 'items', match: { entity: { prefix: 'item:' } }, maxCount: 1 })
      for (const { name } of await store.problems()) await store.retention.release(name)`,
    )
    const refused = `try { return ${query} } catch ({ code }) { return code }`
    expect(JSON.stringify(await runOn(other, path, refused))).toContain('ERR_HISTORY_HIDDEN')
    expect(await runOn(saver, path, `return ${query}`)).toEqual(ALL)
  })

  describe('with 0.3.0, which wrote no portable head', () => {
    test('a compaction names them, until their own runtime has compacted once', async () => {
      const path = new Fixture('0.3.0', 'runtimes').path(`${saver}-people`)
      const code = `${PURGE_OTHER} const dry = await store.compact({ dryRun: true })
        return [compacted.unreadableStates, dry.unreadableStates, await warned()]`
      const named = [{ entity: 'item:1' }, { entity: 'item:2' }, {}].map((one) => ({
        ...one,
        name: 'list',
        runtime: family,
      }))
      expect(await runOn(other, path, code)).toEqual([named, named, []])
      const compact = 'return (await store.compact()).unreadableStates'
      expect(await runOn(saver, path, compact)).toBe(null)
      expect(await runOn(other, path, `await store.delete('item:1'); ${compact}`)).toBe(null)
      expect(filesWith(path, 'ada@example.org')).toEqual([])
    })

    test('those with expired events are named, and neither a deletion nor a compaction destroys them', async () => {
      const path = new Fixture('0.3.0', 'runtimes').path(`${saver}-expired`)
      // A compaction is refused only for a projection that has run within the last week.
      expect(await runOn(saver, path, LOAD)).toEqual([ALL, ALL])
      const code = `return [await load('item:1'), await project({ partial: true }), await store.snapshots.delete('item:1').catch(failure),
        await store.delete('other:1').then(() => store.compact()).catch(failure)]`
      const ofEntity = hiddenBy(family, 'item:1')
      expect(await runOn(other, path, code)).toEqual([
        ofEntity,
        hiddenBy(family),
        ofEntity,
        hiddenBy(family),
      ])
      expect(await runOn(saver, path, LOAD)).toEqual([ALL, ALL])
    })
  })
})

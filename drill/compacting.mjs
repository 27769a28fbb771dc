// @ts-check
// Checks of compactions while files are in use. Windows removes no file that a process has mapped.
import assert from 'node:assert/strict'
import { Child } from './children.mjs'
import { filesWith, fill, newPath, open, PADDING } from './tools.mjs'

const SECRET = 'Erika Mustermann'

/**
 * Compacts a store that has a secret in an old value of meta, beside a process that has read it.
 *
 * @param {string} path
 */
async function compactBesideReader(path) {
  const store = await open(path)
  await store.meta.set('key', SECRET)
  const reader = new Child('metaReader', path)
  assert.equal(await reader.said('read'), SECRET)
  await store.meta.set('key', 'last')
  const { filesLeft } = await store.compact()
  if (filesLeft === undefined) assert.deepEqual(filesWith(path, SECRET), [])
  else assert.ok(filesLeft > 0 && process.platform === 'win32', `${filesLeft} files are left.`)
  return { store, reader }
}

/** @type {import('./tools.mjs').Checks} */
export const compacting = {
  async 'compact() works beside another process that holds events'() {
    const path = newPath()
    const store = await open(path, { segmentMaxBytes: 2 ** 20 })
    await fill(store, 12_000)
    const reader = new Child('eventReader', path)
    assert.equal(await reader.said('holds'), '12000')
    await store.delete('e:4')
    assert.equal((await store.compact()).events, 1200)
    assert.equal(await store.query().count(), 10_800)
    assert.ok((await store.verify()).ok)
    reader.goOn()
    assert.equal(await reader.said('whole'), '12000')
    assert.equal(await reader.said('counts'), '10800')
    assert.equal(await reader.ended, 0, reader.output)
    await store.close()
    const again = await open(path)
    assert.equal(await again.query().count(), 10_800)
    assert.ok(again.recovery.clean)
  },

  async 'deleted data is in no file after compact(), and events that are held stay readable'() {
    const path = newPath()
    const store = await open(path)
    await store.append({ entity: 'customer:7', fact: 'named', payload: SECRET })
    for (const n of [0, 1]) await store.append({ entity: 'order:1', fact: 'f', payload: { n } })
    // The events that are held are not looked at before the compaction.
    const held = [await store.latest('order:1'), (await store.all().toArray())[2]]
    const { link } = (await store.stream('order:1').first()) ?? {}
    assert.notDeepEqual(filesWith(path, SECRET), [])
    await store.delete('customer:7')
    assert.ok(!('filesLeft' in (await store.compact())))
    assert.deepEqual(filesWith(path, SECRET), [])
    await store.close()
    for (const event of held) {
      assert.equal(event?.entity, 'order:1')
      assert.deepEqual(event.payload, { n: 1 })
      assert.deepEqual(event.previousLink, link)
    }
  },

  async 'a reader of meta follows when its files are replaced'() {
    const path = newPath()
    const store = await open(path)
    await store.meta.set('key', 'first')
    const reader = new Child('metaReader', path)
    await reader.said('read')
    await Promise.all(Array.from({ length: 400 }, () => store.meta.set('key', PADDING.repeat(33))))
    await store.meta.set('key', 'last')
    await store.compact()
    await store.meta.set('other', 1)
    await store.compact()
    reader.goOn()
    assert.equal(await reader.ended, 0, reader.output)
    await store.close()
    assert.equal(await (await open(path)).meta.get('key'), 'last')
  },

  async 'compact() tells of files that a reader keeps, and the next one removes them'() {
    const path = newPath()
    const { store, reader } = await compactBesideReader(path)
    await reader.kill()
    assert.ok(!('filesLeft' in (await store.compact())))
    assert.deepEqual(filesWith(path, SECRET), [])
  },

  async 'files that a reader has kept go at the next opening'() {
    const path = newPath()
    const { store, reader } = await compactBesideReader(path)
    await store.close()
    await reader.kill()
    await open(path)
    assert.deepEqual(filesWith(path, SECRET), [])
  },
}

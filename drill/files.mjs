// @ts-check
// Checks of a store's folder: its name, its size, and that a closed store lets go of it.
import assert from 'node:assert/strict'
import { existsSync, renameSync, rmSync, statSync } from 'node:fs'
import { filesIn, fill, newPath, open, PADDING } from './tools.mjs'

/** @type {import('./tools.mjs').Checks} */
export const files = {
  async 'the folder can be renamed after close()'() {
    const path = newPath()
    const store = await open(path)
    await fill(store, 1000)
    await store.all().toArray()
    await store.close()
    renameSync(path, `${path}-moved`)
    assert.equal(await (await open(`${path}-moved`)).head(), 999)
  },

  async 'the folder can be deleted after close(), while events are held'() {
    const path = newPath()
    const store = await open(path)
    await fill(store, 3000)
    const events = await store.all().toArray()
    await store.close()
    rmSync(path, { recursive: true })
    assert.ok(!existsSync(path))
    assert.equal(events[2999]?.entity, 'e:9')
    assert.deepEqual(events[2999].payload, { n: 2999, padding: PADDING })
  },

  async 'a closed store takes little more disk than its data'() {
    const path = newPath()
    const store = await open(path)
    await fill(store, 4000, 'x'.repeat(3000))
    await store.close()
    // The reserve may stay, on purpose.
    const files = filesIn(path).filter((file) => !file.endsWith('RESERVE'))
    const bytes = files.reduce((sum, file) => sum + statSync(file).blocks * 512, 0)
    assert.ok(bytes < 18e6, `12 MB of payloads take ${bytes} bytes.`)
  },

  async 'the name of the folder may have spaces and letters of any language'() {
    const path = newPath('Größe 漢字 x')
    const store = await open(path)
    await store.append({ entity: 'ä', fact: 'f' })
    await store.close()
    assert.ok(existsSync(path))
    assert.equal((await (await open(path, { create: false })).latest('ä'))?.position, 0)
  },
}

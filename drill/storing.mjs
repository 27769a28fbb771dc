// @ts-check
// Checks that what one process stores is there when it opens the store again.
import assert from 'node:assert/strict'
import { fill, newPath, open, PADDING } from './tools.mjs'

/** @type {import('./tools.mjs').Checks} */
export const storing = {
  async 'events are there after closing and opening'() {
    const path = newPath()
    const first = await open(path)
    await fill(first, 3000)
    await first.close()
    const store = await open(path)
    assert.equal(await store.query({ entity: 'e:3' }).count(), 300)
    assert.equal((await store.stream('e:3').toArray()).length, 300)
    assert.ok((await store.verify()).ok)
    assert.ok(store.recovery.clean)
  },

  async 'single appends are synced one after the other'() {
    const store = await open(newPath())
    for (let n = 0; n < 50; n++) {
      assert.equal((await store.append({ entity: 'a', fact: 'f', payload: n })).position, n)
    }
  },

  async 'values of meta are there after closing and opening'() {
    const path = newPath()
    const first = await open(path)
    const value = (/** @type {number} */ n) => ({ n, padding: PADDING.repeat(7) })
    await Promise.all(
      Array.from({ length: 3000 }, (_, n) => first.meta.set(`key:${n % 10}`, value(n))),
    )
    await first.close()
    assert.deepEqual(await (await open(path)).meta.get('key:9'), value(2999))
  },

  async 'a backup of an open store is brought up to date, and opens'() {
    const store = await open(newPath(), { segmentMaxBytes: 2 ** 20 })
    const copy = newPath()
    await fill(store, 6000)
    await store.backup(copy)
    await fill(store, 1000)
    await store.backup(copy)
    const backup = await open(copy, { readOnly: true })
    assert.equal(await backup.head(), 6999)
    assert.ok((await backup.verify()).ok)
  },

  async 'a consumer goes on after a restart'() {
    const path = newPath()
    /** @type {number[]} */
    const handled = []
    for (let start = 0; start < 2; start++) {
      const store = await open(path)
      await store.append(['a', 'b'].map((fact) => ({ entity: 'e', fact })))
      const consumer = await store.consume(
        'jobs',
        {},
        ({ position }) => {
          handled.push(position)
        },
        { from: 'start' },
      )
      await consumer.upTo()
      await store.close()
    }
    assert.deepEqual(handled, [0, 1, 2, 3])
  },

  async 'the checkpoint of a subscription can be read after close()'() {
    const path = newPath()
    const first = await open(path)
    await first.append(['a', 'b', 'c'].map((fact) => ({ entity: 'e', fact })))
    const subscription = first.subscribe()
    for await (const { fact } of subscription) if (fact === 'b') break
    await first.close()
    const rest = (await open(path)).subscribe({}, { after: subscription.checkpoint })
    const { value } = await rest[Symbol.asyncIterator]().next()
    assert.equal(value?.fact, 'c')
  },
}

// A position in `settle()` stands for the caller's own lease.
import { expect, test } from 'vitest'
import { Store } from '../../index.js'
import { connect } from '../../src/client/index.js'
import { memoryStore } from '../helpers/stores.js'
import { warningsOf } from '../helpers/warnings.js'

async function withJob() {
  const store = await memoryStore()
  await store.append({ entity: 'a', fact: 'job' })
  await store.consumers.create('c', {}, { from: 'start' })
  return store
}

test.each(['retry', 'release', 'park'])(
  "a late %s leaves another worker's lease alone",
  async (list) => {
    const store = await withJob()
    const { url, token } = await store.serve({ port: 0 })
    await using connected = await Store.connect(url, { token })
    for (const { consumers } of [connected, connect(url, { token })]) {
      await consumers.receive('c')
      expect(await consumers.settle('c', { retry: [0] })).toEqual({ ignored: [] })
      expect(await store.consumers.receive('c')).toHaveLength(1)
      expect(await consumers.settle('c', { [list]: [0] })).toEqual({ ignored: [0] })
      expect(await store.consumers.settle('c', { release: [0] })).toEqual({ ignored: [] })
    }
  },
)

test('the store warns if it cannot know whose lease is meant', async () => {
  const { consumers } = await withJob()
  const warningsFor = (worker: string) =>
    warningsOf('TETRALOG_AMBIGUOUS_LEASE', async () => {
      await consumers.receive('c', { worker })
      await consumers.settle('c', { retry: [0] })
    })
  expect([await warningsFor('one'), await warningsFor('one')]).toEqual([[], []])
  expect(await warningsFor('two')).toHaveLength(1)
})

// The timeouts of a node count from its last progress.
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, onTestFinished, test, vi } from 'vitest'
import type { Journal } from '../../index.js'
import { allowWarnings, OUTAGE_WARNINGS } from '../helpers/warnings.js'
import { MemoryJournal } from './memory-journal.js'
import { EVENT, nodeOf, suspendTimeouts } from './nodes.js'

allowWarnings(...OUTAGE_WARNINGS)

/** While `time` is set, it is the package's monotonic clock. */
const clock = vi.hoisted(() => ({ time: undefined as number | undefined }))
vi.mock('../../src/core/loop/platform.js', async (original) => {
  const platform = await original<typeof import('../../src/core/loop/platform.js')>()
  return { ...platform, now: () => clock.time ?? platform.now() }
})

test('a put that makes progress for longer than the timeout, and then loses its answer, is stored once', async () => {
  const journal = new MemoryJournal()
  const way = Object.assign(journal.way(), { acceptsOptions: true })
  const { store } = await nodeOf(journal, { way, journalTimeoutMs: 1000 })
  const { put } = way
  const resumeTimeouts = suspendTimeouts(store)
  clock.time = performance.now()
  onTestFinished(() => {
    clock.time = undefined
  })
  const slowPut: Journal['put'] = async (n, item, hashBefore, options) => {
    way.put = put
    for (let step = 0; step < 30; step++) {
      // The engine measures the age of a call in real time.
      await sleep(50)
      clock.time = (clock.time as number) + 50
      options?.onProgress?.()
      resumeTimeouts()
    }
    await put(n, item, hashBefore)
    throw new Error('the answer is lost')
  }
  way.put = slowPut
  await store.append(EVENT)
  await store.sync()
  expect(await store.query().count()).toBe(1)
})

test('a journal that does not accept options gets none', async () => {
  const journal = new MemoryJournal()
  const way = journal.way()
  const { read } = way
  const counts = new Set<number>()
  way.read = (...given) => {
    counts.add(given.length)
    return read(given[0])
  }
  for (const shared of [false, true]) await (await nodeOf(journal, { way, shared })).store.close()
  expect([...counts]).toEqual([1])
})

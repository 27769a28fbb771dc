// @module-tag slow
import { expect, test } from 'vitest'
import { run } from '../helpers/child.js'
import { temporaryFolder } from '../helpers/stores.js'

const DEADLINE_MS = 60_000

// Measures after a garbage collection, so that garbage does not count.
const PROGRAM = `
  import { readFileSync } from 'node:fs'
  import { setTimeout } from 'node:timers/promises'
  const status = () => readFileSync('/proc/self/status', 'utf8')
  const anonymousMiB = () => Number(/RssAnon:\\s+(\\d+)/.exec(status())[1]) / 1024
  const store = await Store.open(process.argv[1], { durability: 'none' })
  let entity = 0
  const batch = () => Array.from({ length: 1000 }, () => ({ entity: 'entity:' + entity++, fact: 'f' }))
  async function memoryAfter(events) {
    while (entity < events) await Promise.all([store.append(batch()), store.append(batch())])
    await store.sync()
    for (let i = 0; i < 3; i++) await setTimeout(100, globalThis.gc())
    return anonymousMiB()
  }
  const [first, second] = process.argv.slice(2).map(Number)
  const before = await memoryAfter(first)
  const after = await memoryAfter(second)
  await store.close()
  console.log(JSON.stringify({ before, after }))
`

test.runIf(process.platform === 'linux')(
  'memory does not grow with the entities that are appended to, once the caches are full',
  { timeout: 2 * DEADLINE_MS },
  async () => {
    const events = ['450000', '1050000']
    const ended = await run(PROGRAM, [temporaryFolder(), ...events], ['--expose-gc'], DEADLINE_MS)
    expect(ended).toMatchObject({ code: 0, stderr: '' })
    const { before, after } = JSON.parse(ended.stdout) as { before: number; after: number }
    // Keeping a name and a head of each entity would take more than 100 bytes, 60 MiB for 600,000 of them.
    expect(after - before).toBeLessThan(40)
  },
)

// Measures V8's heap for old objects, without a full collection.
const RECEIPTS = `
  import { getHeapSpaceStatistics } from 'node:v8'
  import { setTimeout } from 'node:timers/promises'
  const store = await Store.open(process.argv[1], { durability: 'none' })
  const batch = Array.from({ length: 1000 }, (_, i) => ({ entity: 'entity:' + i, fact: 'f' }))
  const append = async (times) => {
    for (let i = 0; i < times; i++) await store.append(batch)
    for (let i = 0; i < 3; i++) await setTimeout(20, globalThis.gc({ type: 'minor' }))
    return getHeapSpaceStatistics().find((space) => space.space_name === 'old_space').space_used_size
  }
  await append(300)
  globalThis.gc()
  const before = await append(1)
  console.log(((await append(200)) - before) / 200)
  await store.close()
`

test('a receipt of many entities is not kept until a full collection', async () => {
  const ended = await run(RECEIPTS, [temporaryFolder()], ['--expose-gc'], DEADLINE_MS)
  expect(ended).toMatchObject({ code: 0, stderr: '' })
  // The list of entities has 8 KB.
  expect(Number(ended.stdout)).toBeLessThan(4000)
})

// Events keep the files of their store open until they are collected, and V8 collects only when memory runs short.
const CLOSED_STORES = `
  import { readdirSync } from 'node:fs'
  const [path, times] = [process.argv[1], Number(process.argv[2])]
  const store = await Store.open(path, { segmentMaxBytes: 1 << 20, durability: 'none' })
  const payload = Buffer.alloc(400_000)
  for (let i = 0; i < 40; i++) await store.append({ entity: 'e', fact: 'f', payload })
  await store.close()
  const segments = readdirSync(path + '/segments').filter((name) => name.endsWith('.seg')).length
  let most = 0
  for (let i = 0; i < times; i++) {
    const reader = await Store.open(path, { readOnly: true })
    for await (const event of reader.all()) event.fact
    most = Math.max(most, readdirSync('/proc/self/fd').length)
    await reader.close()
  }
  console.log(JSON.stringify({ segments, most }))
`

test.runIf(process.platform === 'linux')(
  'stores that are closed give their files back',
  async () => {
    const ended = await run(CLOSED_STORES, [temporaryFolder(), '100'], [], DEADLINE_MS)
    expect(ended).toMatchObject({ code: 0, stderr: '' })
    const { segments, most } = JSON.parse(ended.stdout) as { segments: number; most: number }
    expect(segments).toBeGreaterThan(10)
    expect(most).toBeLessThan(20 * segments)
  },
)

// Each reader waits with a long batch that nobody uses.
const BURST = `
  import { readFileSync } from 'node:fs'
  import { setTimeout } from 'node:timers/promises'
  const status = () => readFileSync('/proc/self/status', 'utf8')
  const anonymousMiB = () => Number(/RssAnon:\\s+(\\d+)/.exec(status())[1]) / 1024
  const settled = async () => {
    for (let i = 0; i < 5; i++) await setTimeout(50, globalThis.gc())
    return anonymousMiB()
  }
  const store = await Store.open(process.argv[1], { durability: 'none' })
  const event = { entity: 'e', fact: 'f', payload: Buffer.alloc(1000) }
  for (let i = 0; i < 5; i++) await store.append(Array.from({ length: 1000 }, () => event))
  const burst = async (count) => {
    const readers = Array.from({ length: count }, () => store.all()[Symbol.asyncIterator]())
    await Promise.all(readers.map((reader) => reader.next()))
    const most = anonymousMiB()
    await Promise.all(readers.map((reader) => reader.return()))
    return most
  }
  const before = await settled()
  const most = await burst(500)
  await burst(500)
  const after = await settled()
  console.log(JSON.stringify({ before, most, after }))
  await store.close()
`

test.runIf(process.platform === 'linux')(
  'memory goes back after a burst of readers',
  { timeout: 2 * DEADLINE_MS },
  async () => {
    // V8's young generation would otherwise grow by up to 32 MiB, and it would keep freed pages for some seconds.
    const flags = ['--expose-gc', '--max-semi-space-size=1', '--memory-pool-timeout=0']
    const ended = await run(BURST, [temporaryFolder()], flags, DEADLINE_MS)
    expect(ended).toMatchObject({ code: 0, stderr: '' })
    const { before, most, after } = JSON.parse(ended.stdout) as Record<
      'before' | 'most' | 'after',
      number
    >
    expect(most).toBeGreaterThan(before + 100)
    // The pool keeps 24 MiB for the next batches, and the allocator at most 15.5 MiB.
    expect(after).toBeLessThan(before + 45)
  },
)

/** The stack of an error refers to the receivers of its calls, so an error that stays in memory keeps these too. */
const ERRORS = `
  import { aborted } from './dist/src/core/loop/abort.js'
  async function failures() {
    const store = await Store.open(process.argv.at(-1))
    const controller = new AbortController()
    void aborted(AbortSignal.any([controller.signal]))
    controller.abort()
    const refused = await store.append({ entity: 'a', fact: 'f' }, { expect: 7 }).catch((error) => error)
    await store.close()
    return [new WeakRef(controller.signal.reason), new WeakRef(refused)]
  }
  const errors = await failures()
  for (let nth = 0; nth < 5; nth++) {
    await new Promise((done) => setTimeout(done, 10))
    gc()
  }
  console.log(errors.map((weak) => weak.deref()?.name).join())
`

test('the error of a failing task does not keep the objects that threw it', async () => {
  const program = `
    import { Task } from './dist/src/core/loop/task.js'
    class State { fail(cause) { return new Error('It fails.', { cause }) } }
    const task = new Task({ backoff: [1, 1] })
    function fail() {
      const [outer, inner] = [new State(), new State()]
      task.failed(outer.fail(inner.fail()))
      return [new WeakRef(outer), new WeakRef(inner)]
    }
    const states = fail()
    await new Promise((done) => setTimeout(done, 10))
    gc()
    console.log(task.problem.failures, states.filter((weak) => weak.deref()).length)`
  expect(await run(program, [], ['--expose-gc'])).toMatchObject({ stderr: '', stdout: '1 0\n' })
})

test('neither the reason of an abort nor the error of the last append outlives its store', async () => {
  const ended = await run(ERRORS, [temporaryFolder()], ['--expose-gc'])
  expect(ended).toMatchObject({ stderr: '', stdout: ',\n' })
})

// Programs whose global functions were replaced, by the fake timers of a test runner or by the globals of another
// realm, before or after the package was loaded.
import { describe, expect, test } from 'vitest'
import { run } from '../helpers/child.js'
import { temporaryFolder } from '../helpers/stores.js'

// Fakes that never call back, and a clock that stands still.
const REPLACE = `
  {
    const { createRequire } = await import('node:module')
    const timers = createRequire('/')('node:timers')
    for (const name of ['setTimeout', 'setInterval', 'setImmediate', 'clearTimeout', 'clearInterval']) {
      globalThis[name] = timers[name] = () => {}
    }
    process.nextTick = () => {}
    process.hrtime = () => [0, 0]
    globalThis.queueMicrotask = () => {}
    performance.now = () => 0
    globalThis.Date = class extends Date { static now() { return 0 } }
    for (const name of ['structuredClone', 'TextEncoder', 'TextDecoder', 'Error', 'URL', 'AbortSignal']) {
      globalThis[name] = class {}
    }
    JSON.parse = JSON.stringify = () => { throw new RangeError('a fake') }
  }`

const USE = `
  async function use() {
    const store = await Store.memory()
    const event = { entity: 'e', fact: 'f', payload: { text: 'x'.repeat(100) } }
    await store.append(event)
    await Promise.all([store.append(event), store.append(Array(5000).fill(event)), store.append(event)])
    for (let i = 0; i < 2000; i++) await store.latest('e')
    const lengths = await Promise.all(Array.from({ length: 20 }, async () => (await store.all().toArray()).length))
    const latest = await store.latest('e')
    const refused = await store.append(event, { expect: 'none' }).catch((error) => error)
    const { ok } = await store.verify()
    const { events } = await store.stats()
    await store.sync()
    await store.close()
    const late = await store.head().catch((error) => error)
    const isOurs = refused instanceof TetralogError && late instanceof TetralogError
    return [...new Set(lengths), latest.payload.text.length, ok, events, refused.code, late.code, isOurs].join()
  }`

const USED = '5003,100,true,5003,ERR_WRONG_EXPECTED_VERSION,ERR_CLOSED,true'

describe('the package works', () => {
  test('while its functions are replaced, and when the real ones are back', async () => {
    const ended = await run(`${USE}
      const before = { ...Object.getOwnPropertyDescriptors(globalThis) }
      const { nextTick } = process
      ${REPLACE}
      const during = await use()
      Object.defineProperties(globalThis, before)
      process.nextTick = nextTick
      console.log(during)
      console.log(await use())`)
    expect(ended).toMatchObject({ code: 0, stderr: '', stdout: `${USED}\n${USED}\n` })
  })

  test('and its pauses end while a test of node:test stops the time', {
    tags: 'slow',
  }, async () => {
    const ended = await run(
      `
      import { mock } from 'node:test'
      import { Readable } from 'node:stream'
      const store = await Store.open(process.argv[1])
      mock.timers.enable()
      const { code } = await Store.open(process.argv[1], { lockTimeoutMs: 50 }).catch((error) => error)
      async function* lines() {
        yield '{"entity":"e","fact":"f"}\\n'
        // The import does not wait for more.
        for await (const _ of store.subscribe()) return
      }
      const { events } = await store.import(Readable.from(lines()))
      const attempts = []
      const handler = (_, { attempt }) => {
        attempts.push(attempt)
        if (attempt < 3) throw new Error('down')
        return new Promise(() => {})
      }
      const consumer = await store.consume('c', {}, handler, { from: 'start', retryDelayMs: [1, 1], onRetry() {} })
      const sum = { initial: () => 0, apply: (count) => count + 1 }
      const { state } = await store.execute(sum, 'e', async (outer) => {
        if (outer === 1) await store.execute(sum, 'e', () => ({ fact: 'inner' }))
        return { fact: 'outer' }
      })
      while (attempts.length < 3) await new Promise((done) => process.nextTick(done)).then(() => store.head())
      await consumer.close({ timeoutMs: 50 })
      await store.close()
      console.log(code, events, attempts.join(), state)`,
      [temporaryFolder()],
    )
    expect(ended).toMatchObject({ code: 0, stdout: 'ERR_LOCKED 1 1,2,3 3\n' })
  })

  test('when its functions were replaced before it was loaded', async () => {
    const fakes = `
      const { createRequire } = await import('node:module')
      const timers = createRequire('/')('node:timers')
      const queue = globalThis.queue = []
      process.nextTick = (callback) => { queue.push(callback) }
      globalThis.setImmediate = timers.setImmediate = (callback) => { queue.push(callback) }
      globalThis.queueMicrotask = (callback) => { queue.push(callback) }
      performance.now = () => 0`
    const flag = `--import=data:text/javascript,${encodeURIComponent(fakes)}`
    const source = `${USE}
      const first = await use()
      // The test lets its time go on.
      for (const callback of queue) callback()
      process.stdout.write(first + '\\n' + (await use()) + '\\n', () => process.exit())`
    const ended = await run(source, [], [flag])
    expect(ended).toMatchObject({ code: 0, stderr: '', stdout: `${USED}\n${USED}\n` })
  })

  test('with the Error of another realm, and errors have their codes', async () => {
    const replace = `
      import { runInNewContext } from 'node:vm'
      globalThis.Error = runInNewContext('Error')`
    const source = `
      const open = () => Store.open(process.argv[1])
      const store = await open()
      const error = await open().catch((error) => error)
      console.log(error.code, error instanceof Error, error instanceof TetralogError)
      await store.close()`
    const flag = `--import=data:text/javascript,${encodeURIComponent(replace)}`
    const folder = temporaryFolder()
    expect(await run(source, [folder], [flag])).toMatchObject({ stdout: 'ERR_LOCKED true true\n' })
  })
})

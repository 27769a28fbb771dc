// A bucket whose back end is a user's module.
import { inspect } from 'node:util'
import { describe, expect, test } from 'vitest'
import { bucketAt, everyCall, failsAs, IN_MEMORY, moduleWith } from './buckets.js'
import { testContract } from './contract.js'

const SILENCE_MS = 200

/** Opens a back end in memory, with some methods replaced. */
const withMethods = (methods: string, silenceMs?: number) =>
  bucketAt(
    moduleWith(`${IN_MEMORY}\nlet calls = 0\nexport default { ...backend, ${methods} }`),
    undefined,
    silenceMs,
  )

describe('a bucket in a module', () => {
  testContract(() => withMethods(''))
})

test('the back end may be an instance of a class, or come from CommonJS', async () => {
  const instance = `${IN_MEMORY}
    export default new (class {
      #inner = backend
      put(...args) { return this.#inner.put(...args) }
      get(...args) { return this.#inner.get(...args) }
      list(...args) { return this.#inner.list(...args) }
      delete(...args) { return this.#inner.delete(...args) }
    })()`
  for (const path of [
    moduleWith(instance),
    moduleWith(`${IN_MEMORY}\nmodule.exports = backend`, 'backend.cjs'),
    moduleWith(`${IN_MEMORY}\nexports.__esModule = true\nexports.default = backend`, 'backend.cjs'),
  ]) {
    const bucket = await bucketAt(path)
    await bucket.put('key', Buffer.from('body'))
    expect(await bucket.list('')).toEqual(['key'])
  }
})

test.each([
  ['throw new Error("no account")', 'cannot be loaded: no account'],
  ['export const put = 1', 'has no default export'],
  ['export default { put() {}, get() {}, list() {} }', 'has no method delete()'],
])('the module %s is refused', async (source, words) => {
  expect((await failsAs('refused', () => bucketAt(moduleWith(source)))).message).toContain(words)
})

test('a call that throws is repeated', async () => {
  const bucket = await withMethods(
    'put(key, body) { if (++calls < 3) throw new Error("busy"); return backend.put(key, body) }',
  )
  await bucket.put('key', Buffer.from('body'))
  expect(`${await bucket.get('key', Infinity)}`).toBe('body')
})

test('a call that keeps throwing is unreachable, without the secrets of a URL', async () => {
  const bucket = await withMethods(
    'put() { throw new Error("https://me:hidden@host/path?sig=hidden is down") }',
    SILENCE_MS,
  )
  const error = await failsAs('unreachable', () => bucket.put('key', Buffer.alloc(64 << 20)))
  expect(error.retryable).toBe(true)
  expect(error.message).toContain('its module threw: https://host/path is down')
  expect(inspect(error)).not.toContain('hidden')
})

test('an error that is not retryable is refused at once', async () => {
  const bucket = await withMethods(
    'delete() { throw Object.assign(new Error("denied " + ++calls), { retryable: false }) }',
  )
  const error = await failsAs('refused', () => bucket.delete('key'))
  expect(error.retryable).toBe(false)
  expect(error.message).toContain('denied 1')
})

test('a call that never returns is unreachable', async () => {
  const hanging = ['put', 'get', 'list', 'delete'].map(
    (name) => `${name}: () => new Promise(() => {})`,
  )
  const bucket = await withMethods(hanging.join(), 20)
  for (const error of await Promise.all(
    everyCall(bucket).map((one) => failsAs('unreachable', one)),
  ))
    expect(error.message).toContain('was silent')
})

test('a large put gets time for its bytes', async () => {
  const bucket = await withMethods(
    `async put(key, body) {
      await new Promise((resolve) => setTimeout(resolve, ${3 * SILENCE_MS}))
      await backend.put(key + ++calls, body)
    }`,
    SILENCE_MS,
  )
  await bucket.put('key', Buffer.alloc(8 << 20))
  expect(await bucket.list('')).toEqual(['key1'])
})

test.each([
  ['get: () => "text"', 'get()'],
  ['get: () => new Uint8Array(3)', 'get()'],
  ['list() {}', 'list()'],
  ['list: () => ["1"]', 'list()'],
])('the wrong result of %s is refused', async (method, name) => {
  const bucket = await withMethods(method)
  const both = () =>
    Promise.all([bucket.get('key', { offset: 0, length: 2 }), bucket.list('leases/')])
  expect((await failsAs('refused', both)).message).toContain(`the module's ${name} must`)
})

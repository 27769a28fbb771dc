// Unusual payloads and states, on which a command's shortcuts could differ from a replay of the log.
import { deepStrictEqual } from 'node:assert'
import { beforeEach, describe, expect, test } from 'vitest'
import type { Fold, Store } from '../../index.js'
import { nextWarning } from '../helpers/warnings.js'
import { MODES } from './modes.js'

const repeated = { a: 1 }
let reads = 0

/** Values that change when they are stored. */
const VALUES: Record<string, unknown> = {
  'negative zero': -0,
  null: null,
  'an empty text': '',
  'a lone surrogate': [[], {}, '\ud800'],
  'a URL': new URL('https://example.org'),
  'undefined and numbered members': { gone: undefined, 2: 1, 1: -0 },
  'the same object twice': [repeated, repeated],
  'a getter that changes': {
    get n() {
      return reads++
    },
  },
  'the names of built-in members': JSON.parse('{"__proto__":{"a":1},"toString":2,"b":[1e21]}'),
  'an object without a prototype': Object.create(null),
  'boxed primitives': [Object(1), Object('a')],
  'an instance of a class': new (class {
    n = 1
  })(),
  'toJSON()': { toJSON: () => [new URL('https://example.org')] },
  bytes: Uint8Array.of(1),
}

describe.each(Object.entries(MODES))('%s', (mode, create) => {
  let [own, other] = [] as unknown as [Store, Store]
  beforeEach(async () => {
    const open = await create()
    ;[own, other] = [await open(), await open()]
  })

  test('apply gets payloads and metadata in their stored form, also in a batch', async () => {
    const last: Fold<object> = {
      name: 'last',
      initial: () => ({}),
      apply: (_, { payload, metadata }) => ({ payload, metadata }),
    }
    for (const [name, payload] of Object.entries(VALUES)) {
      const event = { fact: name, payload, metadata: { value: name === 'bytes' ? 0 : payload } }
      const run = () => own.execute(last, name, () => event)
      const states = (await Promise.all([run(), run(), run()])).map(({ state }) => state)
      const stored = await own.stream(name).toArray()
      deepStrictEqual(
        states,
        stored.map(({ payload, metadata }) => ({ payload, metadata })),
      )
    }
  })

  test('a snapshot does not turn a getter into its value', async () => {
    const counter = () => ({
      n: 0,
      get twice() {
        return 2 * this.n
      },
    })
    const fold: Fold<{ counter?: ReturnType<typeof counter> }> = {
      // The warning comes once for each name.
      name: `getters, ${mode}`,
      snapshotEvery: 3,
      initial: () => ({}),
      apply(state) {
        state.counter ??= counter()
        state.counter.n++
      },
    }
    const count = () => own.execute(fold, 'a', () => ({ fact: 'counted' }))
    const warning = nextWarning('NO_SNAPSHOT')
    await Promise.all(Array.from({ length: 8 }, count))
    expect(await warning).toContain("the getter 'twice'")
    await other.sync()
    expect((await other.load(fold, 'a')).state.counter?.twice).toBe(16)
  })
})

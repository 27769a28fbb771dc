// Every value is stored as JSON.stringify gives it, or refused with the reason. These tests try the kinds of values
// whose JSON depends on more than their properties.
import { runInNewContext } from 'node:vm'
import * as fc from 'fast-check'
import { afterEach, describe, expect, test } from 'vitest'
import { JsonWriter } from '../../../src/core/codec/json.js'
import { Packer } from '../../../src/core/codec/packer.js'
import { TetralogError } from '../../../src/core/errors/errors.js'
import { anyCharacter } from '../../helpers/characters.js'
import { refusedArgument } from '../../helpers/refusals.js'
import { cases } from '../../helpers/seeded.js'
import { hasTemporal } from '../../helpers/temporal.js'

function write(value: unknown): string {
  const packer = new Packer()
  new JsonWriter(packer).write(value, 'payload', 0)
  return Buffer.from(packer.written()).toString('utf8')
}

const { rawJSON: raw } = JSON as JSON & { rawJSON(text: string): unknown }
const foreign = <T>(code: string): T => runInNewContext(code) as T
/** Takes the class as text, so that no compiler changes it. */
const instanceOf = (source: string): object => foreign(`new (${source})()`)

class Named {
  toJSON(key: unknown) {
    return { key, type: typeof key }
  }
}

class Secret {
  readonly #cents = 5
  readonly currency = 'EUR'
  get cents(): number {
    return this.#cents
  }
}

class Id extends String {
  override toString(): string {
    return `id:${super.toString()}`
  }
}

const boxed = <T extends object>(value: T, methods: object): T => Object.assign(value, methods)
const withToJson = (value: object, result: unknown) => boxed(value, { toJSON: () => result })

/** Values that are stored as JSON.stringify gives them. */
const stored: readonly [string, () => unknown][] = [
  ['a boxed number', () => Object(5)],
  ['a boxed string', () => Object('x"\ud800')],
  ['a boxed boolean', () => Object(false)],
  ['a boxed number with a valueOf of its own', () => boxed(Object(5), { valueOf: () => 6 })],
  ['a boxed string with a toString of its own', () => new Id('x')],
  ['a boxed string with a valueOf of its own', () => boxed(Object('x'), { valueOf: () => 'y' })],
  [
    'a boxed boolean with a valueOf of its own',
    () => boxed(Object(true), { valueOf: () => false }),
  ],
  ['a boxed boolean without a prototype', () => Object.setPrototypeOf(Object(true), null)],
  ['a boxed number of another realm', () => foreign('Object(5)')],
  ['a boxed number with a toJSON', () => withToJson(Object(5), 'five')],
  ['a toJSON that looks at its key', () => ({ a: new Named(), b: [new Named()] })],
  [
    'a toJSON that gives an object with one',
    () => withToJson({}, Object.assign(new Named(), { a: 1 })),
  ],
  ['a toJSON that gives nothing, in an object', () => ({ a: withToJson({}, undefined), b: 1 })],
  ['a toJSON without a prototype', () => withToJson(Object.create(null), 1)],
  ['an array with a toJSON', () => withToJson([1, 2], { list: 1 })],
  ['a function with a toJSON', () => withToJson(() => {}, 'f')],
  ['a Map with a toJSON', () => withToJson(new Map([[1, 2]]), [[1, 2]])],
  ['a Set with a toJSON', () => withToJson(new Set([1]), [1])],
  ['a typed array with a toJSON', () => withToJson(Uint8Array.of(1), 'AQ==')],
  ['an Error with a toJSON', () => withToJson(new Error('x'), { message: 'x' })],
  ['a RegExp with a toJSON', () => withToJson(/x/, 'x')],
  ['a Date with a toJSON', () => withToJson(new Date(5), 5)],
  ['a getter', () => Object.defineProperty({ a: 1 }, 'b', { get: () => 2, enumerable: true })],
  ['a class with private members and a toJSON', () => withToJson(new Secret(), 5)],
  ['a class with methods', () => instanceOf('class { x = 1; colour() { return "#fff" } }')],
  ['a class without members', () => instanceOf('class {}')],
  ['an array of another realm', () => foreign('[1, { a: [1] }]')],
  ['an object of another realm', () => foreign('({ a: { b: null }, c: undefined })')],
  ['an object without a prototype', () => Object.assign(Object.create(null), { a: [1] })],
  [
    'members that are symbols or hidden',
    () => Object.defineProperty({ [Symbol('s')]: 1, a: 1 }, 'hidden', { value: 1 }),
  ],
  [
    'members whose names are numbers',
    () => ({ b: 1, 10: 1, 2: 1, '-1': 1, '': 1, __proto__: null }),
  ],
  ['a member called __proto__', () => JSON.parse('{"__proto__":{"a":1}}')],
  ['a class of arrays', () => new (class extends Array<number> {})(1, 2, 3)],
  ['a proxy of an object', () => new Proxy({ a: 1, b: [2] }, {})],
  ['a proxy of an array', () => new Proxy([1, { a: 2 }], {})],
  ['a proxy of a boxed number', () => ({ a: new Proxy(Object.assign(Object(5), { b: 1 }), {}) })],
  ['minus zero', () => [-0, { a: -0 }]],
  ['lone surrogates in names and strings', () => ({ '\udc00': '\ud800x\udfff' })],
  [
    'arguments',
    () =>
      (function f(..._: number[]) {
        // biome-ignore lint/complexity/noArguments: this is the value that is tried
        return arguments
      })(1, 2),
  ],
  ['a URL', () => new URL('https://example.org/?a=b')],
]

/** Values that are refused because JSON.stringify would lose a part of them, with the text of the message. */
const refused: readonly [string, () => unknown, RegExp][] = [
  ['a bigint', () => 1n, /is a bigint.*toJSON\(\)/],
  ['a boxed bigint', () => Object(1n), /bigint/],
  ['a symbol', () => Symbol('s'), /symbol/],
  ['a boxed symbol', () => Object(Symbol('s')), /symbol/],
  ['a function', () => () => {}, /function/],
  ['a Date', () => new Date(5), /is a Date.*toISOString\(\)/],
  ['a Date of another realm', () => foreign('new Date(5)'), /is a Date/],
  ['a subclass of Date', () => new (class extends Date {})(5), /is a Date/],
  ['a toJSON that gives a Date', () => withToJson({}, new Date(5)), /is a Date/],
  ['a getter of a class', () => new Secret(), /instance of Secret.*'cents'.*toJSON\(\)/],
  ['a getter of a base class', () => new (class extends Secret {})(), /'cents'/],
  [
    'a private member',
    () => instanceOf('class { a = 1; #b = 2; b() { return this.#b } }'),
    /private members/,
  ],
  [
    'a private member that only a static method reads',
    () => instanceOf('class { a = 1; #b = 2; static b(one) { return one.#b } }'),
    /private members/,
  ],
  [
    'a private member that was compiled',
    () => instanceOf('class { a = 1; b() { return __classPrivateFieldGet(this, _b) } }'),
    /private members/,
  ],
  [
    'a member of an instance that is a symbol',
    () => instanceOf('class { a = 1; [Symbol("b")] = 2 }'),
    /Symbol\(b\)/,
  ],
  [
    'an instance with nothing but methods',
    () => instanceOf('class { read() {} }'),
    /all of its content/,
  ],
  ['an invalid Date', () => new Date(Number.NaN), /invalid Date/],
  ['an invalid Date of another realm', () => foreign('new Date(NaN)'), /invalid Date/],
  ['an array with members', () => boxed([1], { name: 'x' }), /its member 'name'/],
  ['a Map', () => new Map([[1, 2]]), /Object\.fromEntries/],
  ['a Set of another realm', () => foreign('new Set([1])'), /\[\.\.\.set\]/],
  ['a typed array', () => Float32Array.of(1), /typed array/],
  ['a Buffer', () => Buffer.from('x'), /toString\('base64'\)/],
  ['a hole in an array', () => new Array(2), /\[0\] is undefined/],
  [
    'a toJSON that gives nothing, in an array',
    () => [withToJson({}, undefined)],
    /\[0\] is undefined/,
  ],
  ['a toJSON that gives a bigint', () => withToJson({}, 1n), /bigint/],
  ['a toJSON that gives a promise', () => withToJson({}, Promise.resolve(1)), /await/],
  ['a promise with a toJSON', () => withToJson(Promise.resolve(1), 'pending'), /await/],
  ['a number that is none', () => Object(Number.NaN), /NaN/],
]

describe('is stored as JSON.stringify gives it:', () => {
  test.each(stored)('%s', (_, make) => {
    // Each call gets a value of its own, so that the second does not see traces of the first.
    expect(write([make()])).toBe(JSON.stringify([make()]))
    expect(write({ 'a b': make() })).toBe(JSON.stringify({ 'a b': make() }))
    expect(write(make())).toBe(JSON.stringify(make()))
  })

  test('the text of JSON.rawJSON', () => {
    const value = {
      n: raw('9007199254740993'),
      list: [raw('1e1000'), raw('"\\ud83d"'), raw('null')],
    }
    expect(write(value)).toBe(JSON.stringify(value))
    expect(write(value)).toContain('9007199254740993')
    expect(write(raw('0.10'))).toBe('0.10')
    const pretended = Object.assign(Object.create(null), { rawJSON: '1' })
    expect(write([pretended, new Proxy(raw('1') as object, {})])).toBe(
      '[{"rawJSON":"1"},{"rawJSON":"1"}]',
    )
    expect(refusedArgument(() => write([raw('"\ud800"')]), 'events[0].payload[0]').message).toMatch(
      /Unicode/,
    )
  })

  test('a value made of such values, unless it is refused', async () => {
    const leaves = [...stored, ...refused].map(([, make]) =>
      fc.constant(make).map((make) => make()),
    )
    const { value } = fc.letrec((tie) => ({
      value: fc.oneof(
        { maxDepth: 4, withCrossShrink: true },
        fc.oneof(fc.jsonValue({ maxDepth: 1 }), ...leaves),
        fc.array(tie('value'), { maxLength: 4 }),
        fc.dictionary(fc.string({ unit: anyCharacter }), tie('value'), { maxKeys: 4 }),
        tie('value').map((inner) => ({ toJSON: () => inner })),
      ),
    }))
    let whole = 0
    await fc.assert(
      fc.property(value, (value) => {
        let text: string
        try {
          text = write(value)
        } catch (error) {
          expect(error).toBeInstanceOf(TetralogError)
          return
        }
        expect(text).toBe(JSON.stringify(value))
        whole++
      }),
      cases(1000),
    )
    expect(whole).toBeGreaterThan(200)
  })
})

describe('is refused with the reason:', () => {
  test.runIf(hasTemporal)('a Temporal value, unless the program gave it a toJSON', () => {
    const values = [
      Temporal.Now.instant(),
      Temporal.Duration.from('PT1S'),
      foreign('Temporal.Now.plainDateISO()'),
      withToJson({}, Temporal.Now.instant()),
    ]
    for (const value of values) {
      const { message } = refusedArgument(() => write([value]), 'events[0].payload[0]')
      expect(message).toMatch(/is a Temporal value.*toString\(\)/)
    }
    expect(write(withToJson(new Temporal.Instant(5n), 5))).toBe('5')
  })

  test.each(refused)('%s', (_, make, message) => {
    expect(() => write({ a: make() })).toThrow(message)
    expect(() => write({ a: make() })).toThrow(/^events\[0\]\.payload\.a/)
    expect(() => write(make())).toThrow(/^events\[0\]\.payload/)
  })
})

describe('with a toJSON() of all', () => {
  const prototypes = [BigInt.prototype, Map.prototype, Array.prototype, Object.prototype]
  afterEach(() => {
    for (const prototype of prototypes) Reflect.deleteProperty(prototype, 'toJSON')
  })
  const define = (prototype: object, toJSON: (this: never, key: string) => unknown) =>
    Object.defineProperty(prototype, 'toJSON', { value: toJSON, configurable: true })

  test('bigints, its result is stored', () => {
    define(BigInt.prototype, function (this: bigint, key) {
      return `${key}:${this}`
    })
    const value = { cents: 12345678901234567890n, list: [1n, Object(2n)] }
    expect(write(value)).toBe(JSON.stringify(value))
    expect(write(5n)).toBe('":5"')
  })

  test('maps, arrays or objects, its result is stored', () => {
    const value = { map: new Map([[1, 2]]), list: [1, [2]] }
    define(Map.prototype, function (this: Map<unknown, unknown>) {
      return Object.fromEntries(this)
    })
    expect(write(value)).toBe('{"map":{"1":2},"list":[1,[2]]}')
    define(Array.prototype, function (this: unknown[]) {
      return { length: this.length }
    })
    expect(write(value)).toBe(JSON.stringify(value))
    define(Object.prototype, () => 'all')
    expect(write(value)).toBe(JSON.stringify(value))
  })
})

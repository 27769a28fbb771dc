import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { findMistake, isJson, JsonScanner } from '../../../src/core/codec/json-scanner.js'
import { eventTextsOf } from '../../../src/transfer/event-texts.js'
import { withoutSpaces } from '../../../src/transfer/json-text.js'
import { respelled } from '../../../src/transfer/respelling.js'
import { anyCharacter } from '../../helpers/characters.js'
import { cases } from '../../helpers/seeded.js'

function parses(text: string): boolean {
  try {
    JSON.parse(text)
    return true
  } catch {
    return false
  }
}

const valid = fc
  .tuple(fc.jsonValue({ stringUnit: anyCharacter, maxDepth: 3 }), fc.nat(2))
  .map(([value, indent]) => JSON.stringify(value, null, indent))
const signs = fc.constantFrom(...'{}[],:"\\ \n\0-+.eE01u', 'true', 'null', '\\u00e4', '""', 'ä')
const changed = fc
  .tuple(valid, fc.nat(), fc.nat(2), fc.array(signs, { maxLength: 2 }))
  .map(([text, at, cut, put]) => [...text].toSpliced(at % text.length, cut, ...put).join(''))
const soup = fc.array(signs).map((all) => all.join(''))

test('the scanner agrees with JSON.parse(), however often it pauses', async () => {
  await fc.assert(
    fc.property(fc.oneof(valid, changed, soup), fc.nat(9), (text, step) => {
      const scanner = new JsonScanner(Buffer.from(text))
      let verdict: boolean | undefined
      while (verdict === undefined) verdict = scanner.scan(step)
      expect([verdict, isJson(Buffer.from(text))]).toEqual([parses(text), parses(text)])
    }),
    cases(3000),
  )
})

test('the members of the outermost object are found, with their numbers of values', () => {
  const bytes = Buffer.from('{ "ä": [1, {"b": 2}] ,"c":"}", "d":{}}')
  const found: unknown[] = []
  new JsonScanner(bytes, {
    onMember({ nameStart, nameEnd, start, end, values }) {
      found.push([
        bytes.toString('utf8', nameStart, nameEnd),
        `${bytes.subarray(start, end)}`,
        values,
      ])
    },
  }).scan()
  expect(found).toEqual([
    ['"ä"', '[1, {"b": 2}]', 4],
    ['"c"', '"}"', 1],
    ['"d"', '{}', 1],
  ])
})

test('only spaces outside of strings are removed', async () => {
  await fc.assert(
    fc.property(valid, (text) => {
      expect(withoutSpaces(text)).toBe(JSON.stringify(JSON.parse(text)))
    }),
    cases(300),
  )
})

test('JSON is respelled as parsing and serialising it would', async () => {
  await fc.assert(
    fc.property(valid, (text) => {
      const spelling = respelled(text, false, (digits) => JSON.stringify(Number(digits)))
      expect(spelling).toBe(JSON.stringify(JSON.parse(text)))
    }),
    cases(300),
  )
})

/** Returns the events of a text with their locations, up to its first error. */
async function split(text: string, size: number): Promise<unknown[]> {
  const bytes = Buffer.from(text)
  async function* chunks() {
    for (let at = 0; at < bytes.length; at += size) yield bytes.subarray(at, at + size)
  }
  const found: unknown[] = []
  try {
    for await (const events of eventTextsOf(chunks())) {
      for (const event of events) {
        if (!isJson(event.bytes)) throw event.locate(findMistake(event.bytes))
        found.push([`${event.bytes}`, event.line, event.column])
      }
    }
  } catch (error) {
    found.push({ ...(error as object), message: (error as Error).message })
  }
  return found
}

test('events are found whole, on their lines, wherever the chunks end', async () => {
  await fc.assert(
    fc.property(fc.array(valid, { maxLength: 3 }), fc.nat(8), async (values, size) => {
      const events = values.map((value) => `{"a":${value}}`)
      const lineOf = (nth: number) => ['', ...events.slice(0, nth)].join('\n').split('\n').length
      const expected = events.map((event, nth) => [event, lineOf(nth), 1])
      expect(await split(events.join('\r\n\ufeff'), size + 1)).toEqual(expected)
    }),
    cases(300),
  )
})

test('the first error of a text does not depend on where the chunks end', async () => {
  await fc.assert(
    fc.property(fc.oneof(changed, soup), fc.nat(8), async (value, size) => {
      const text = `{"a":${value}}\n{}`
      expect(await split(text, size + 1)).toEqual(await split(text, 1 << 20))
    }),
    cases(1000),
  )
})

test.each([
  [`{"a":1.${'2'.repeat(50)}x}`, 1, 6, /there is "1\.2+" where a value/],
  ['{"a":1\n{"b":2}', 1, 7, /the text ends where ',' or '}'/],
  ['{"a":\n'.repeat(1002), 1002, 1, /nested more than 1000 levels/],
])('the error %# is located and described', async (text, line, column, message) => {
  for (const size of [1, 1 << 20])
    expect(await split(text, size)).toMatchObject([
      { line, column, message: expect.stringMatching(message) },
    ])
})

test('a text is not read beyond an invalid event, and ends with its error', async () => {
  async function* chunks() {
    yield Buffer.from('{"a" 1}\n{}\n')
  }
  const texts: string[] = []
  const read = async () => {
    for await (const events of eventTextsOf(chunks()))
      texts.push(...events.map(({ bytes }) => `${bytes}`))
  }
  await expect(read()).rejects.toThrow(`there is "1" where ':' is expected`)
  expect(texts).toEqual(['{"a" 1}'])
})

import fc from 'fast-check'
import { expect, test } from 'vitest'
import { isJson, JsonScanner } from '../../src/features/transfer/json-scanner.js'
import { withoutSpaces } from '../../src/features/transfer/json-text.js'
import { anyCharacter } from '../helpers/characters.js'
import { cases } from '../helpers/seeded.js'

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

test('the scanner agrees with JSON.parse(), however often it pauses', () => {
  fc.assert(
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
  new JsonScanner(bytes, ({ nameStart, nameEnd, start, end, values }) => {
    found.push([
      bytes.toString('utf8', nameStart, nameEnd),
      `${bytes.subarray(start, end)}`,
      values,
    ])
  }).scan()
  expect(found).toEqual([
    ['"ä"', '[1, {"b": 2}]', 4],
    ['"c"', '"}"', 1],
    ['"d"', '{}', 1],
  ])
})

test('only spaces outside of strings are removed', () => {
  fc.assert(
    fc.property(valid, (text) => {
      expect(withoutSpaces(text)).toBe(JSON.stringify(JSON.parse(text)))
    }),
    cases(300),
  )
})

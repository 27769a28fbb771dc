// What an editor shows of a call: the text above its signature. Each overload needs one of its own.
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'

const source = (path: string) => join('dist/src', path)
const types = readdirSync(source('types')).filter((name) => name.endsWith('.d.ts'))
const files = [source('store.d.ts'), ...types.map((name) => source(join('types', name)))]

/** A method, or a call of a function type, at the top of a class or interface. */
const SIGNATURE = /^ {4}(?!private|protected|constructor)(?:static )?(?:\w+|\[Symbol\.\w+\])?[<(]/

/** Gives each signature with the text above it. */
function signaturesOf(file: string): { signature: string; text: string }[] {
  const lines = readFileSync(file, 'utf8').split('\n')
  return lines.flatMap((signature, nth) => {
    if (!SIGNATURE.test(signature) || signature.includes('infer ')) return []
    const above = lines.slice(0, nth).join('\n')
    return [{ signature, text: /\/\*\*(?:(?!\*\/)[\s\S])*\*\/$/.exec(above)?.[0] ?? '' }]
  })
}

test.each(files)('every method in %s has its text', (file) => {
  const silent = signaturesOf(file).filter(({ text }) => text === '')
  expect(silent.map(({ signature }) => signature)).toEqual([])
})

test('the arguments of a decision have theirs', () => {
  const calls = signaturesOf(source('types/folds.d.ts')).filter(({ signature }) =>
    signature.startsWith('    <'),
  )
  expect(calls.length).toBeGreaterThan(1)
  for (const { text } of calls)
    expect(text).toMatch(/@param (fold|entities) .*[\s\S]*@param decide .*[\s\S]*@param options/)
})

// Checks the table of docs/internals/limits.md against the code, so that a new reader or piece of work cannot lack its limit.
import { readdirSync, readFileSync } from 'node:fs'
import { expect, test } from 'vitest'

const read = (path: string): string => readFileSync(new URL(`../${path}`, import.meta.url), 'utf8')
const codeOf = (file: string): string => read(`src/${file}`).replace(/^\s*(?:\/\/|\/?\*).*$/gm, '')

const READS =
  /\b(?:readFile|readFileSync|readFileAtMost|readTextFile|readAtMost|readSync|readLines|createReadStream|createInterface|getReader|arrayBuffer|(?:create)?(?:[gG]unzip|[uU]nzip|[iI]nflate|[bB]rotliDecompress)(?:Raw)?(?:Sync)?|bucket\.get|(?:file|handle)\.read|response\.(?:json|text|bytes)|await fetch)\(|\.on(?:ce)?\('(?:data|readable)'|[sS]ocket\.on\('message'|stream\/consumers|for await \(const (?:chunk\b|\w+ of (?:response|request|socket|body)\b)/g
const TURNS = /\.nextTurn\(/g
/** Reads find their token by their signal, so a new signal loses it. */
const SIGNALS = /new AbortController|AbortSignal\.any/g

const files = readdirSync(new URL('../src', import.meta.url), { recursive: true, encoding: 'utf8' })
  .map((file) => file.replaceAll('\\', '/'))
  .filter((file) => file.endsWith('.ts') && !file.startsWith('client/'))
const isOfServer = (file: string): boolean => /^(?:server\/(?!program\/)|kurrent\/)/.test(file)
const serves = (file: string): boolean => isOfServer(file) || file.startsWith('remote/rpc/')
const rows = [
  ...read('docs/internals/limits.md').matchAll(/^\| `(.+?)` \| (\d+) \|.+\|(.+)\|$/gm),
].map(([, file = '', sites, limits = '']) => ({ file, sites: Number(sites), limits }))

function sitesIn(file: string): number {
  const code = codeOf(file)
  const count = (pattern: RegExp): number => code.match(pattern)?.length ?? 0
  return count(READS) + (serves(file) ? count(TURNS) : 0) + (isOfServer(file) ? count(SIGNALS) : 0)
}

test('the table has every site that reads outside bytes or works for a token', () => {
  const listed = new Map(rows.map(({ file, sites }) => [file, sites]))
  const wrong = files.filter((file) => sitesIn(file) !== (listed.get(file) ?? 0))
  expect(wrong.map((file) => `${file} has ${sitesIn(file)} sites`)).toEqual([])
})

test('each row names limits that its file uses', () => {
  const wrong = rows.filter(
    ({ file, limits }) =>
      !limits.match(/`.+?`/g)?.every((name) => codeOf(file).includes(name.slice(1, -1))),
  )
  expect(wrong).toEqual([])
})

test("only the package's own files are read without a maximum", () => {
  const unbounded = /\breadFile(?:Sync)?\(|stream\/consumers|(?:unzip|inflate)Sync\(/
  expect(files.filter((file) => unbounded.test(codeOf(file)))).toEqual(['server/http/console.ts'])
})

test('a server never waits for a turn without an owner, and never reads all leased events at once', () => {
  const unfair = /\.nextTurn\((?:undefined)?\)|consumers\.receive\(/
  expect(files.filter((file) => serves(file) && unfair.test(codeOf(file)))).toEqual([])
})

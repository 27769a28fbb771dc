// Runs the regular expressions in clients' filters. RegExp can take exponential time, so they run in RE2, which is loaded on
// first use.
import type { RE2JS } from 're2js'
import { invalid } from '../errors.js'
import { quoted } from '../names.js'

const MAX_LENGTH = 8192
/** The largest compiled expression, in instructions. Matching a name takes at most its length times this many steps. */
const MAX_SIZE = 5000
/** Unicode classes and ranges, each of which may take milliseconds to compile. */
const MAX_WIDE_CLASSES = 16
const MAX_LOOKAHEADS = 64
/** An expression keeps an automaton of up to 16 MiB, so calls share a few, and compile them again if need be. */
const MAX_CACHED = 32
const MAX_VERDICTS = 1024

/** An escape, a class, a counted repetition, the start of a look-around, or one character. */
const TOKEN =
  /\\[pPx]\{[\w^]*\}|\\.|\[\^?\]?(?:\\.|\[:\^?[a-z]+:\]|[^\]\\])*\]?|\{\d+(?:,\d*)?\}|\(\?<?[=!]|./gs

export type NameTest = (name: string) => boolean

/** Keyed by the source of the expression, with the most recently used one last. */
const cache = new Map<string, NameTest>()
let engine: typeof RE2JS | undefined

/** Returns a function that tests names against an expression. Do not keep it, or the cache could not free its automaton. */
export async function testOf(source: string): Promise<NameTest> {
  engine ??= (await import('re2js')).RE2JS
  const test = cache.get(source) ?? memoized(compile(engine, source))
  cache.delete(source)
  cache.set(source, test)
  if (cache.size > MAX_CACHED) cache.delete(cache.keys().next().value as string)
  return test
}

function memoized(test: NameTest): NameTest {
  const verdicts = new Map<string, boolean>()
  return (name) => {
    let verdict = verdicts.get(name)
    if (verdict === undefined) {
      if (verdicts.size === MAX_VERDICTS) verdicts.clear()
      verdict = test(name)
      verdicts.set(name, verdict)
    }
    return verdict
  }
}

function compile(re2: typeof RE2JS, source: string): NameTest {
  try {
    if (source.length > MAX_LENGTH) throw new Error(`it has more than ${MAX_LENGTH} characters`)
    const tokens = source.match(TOKEN) ?? []
    refuseCostly(tokens)
    const { excluded, rest } = withoutLookaheads(tokens)
    const wanted = re2.compile(rest)
    const unwanted = excluded.length > 0 ? re2.compile(`^(?:${excluded.join('|')})`) : undefined
    if (wanted.programSize() + (unwanted?.programSize() ?? 0) > MAX_SIZE) throw tooLarge()
    return (name) => wanted.test(name) && !unwanted?.test(name)
  } catch (error) {
    throw invalid(
      `The filter ${quoted(source)} is refused: ${(error as Error).message}. Use a simpler one, or prefixes.`,
    )
  }
}

const tooLarge = (): Error => new Error(`it compiles to more than ${MAX_SIZE} instructions`)

/** Estimates the size first, because compiling a short text with large repetitions takes seconds. */
function refuseCostly(tokens: readonly string[]): void {
  const starts: number[] = []
  let [size, operand, wideClasses] = [0, 0, 0]
  for (const token of tokens) {
    if (/^\\[1-9kQ]/.test(token)) throw new Error('back-references and \\Q are not supported')
    wideClasses += token.match(/\\[pP]|-(?:\\x\{|[^\0-\u024f])/g)?.length ?? 0
    const counts = /^\{(\d+),?(\d*)\}$/.exec(token)
    if (token.startsWith('(')) starts.push(size)
    else if (token === ')') operand = size - (starts.pop() ?? 0)
    else if (counts === null) [size, operand] = [size + 1, 1]
    else size += operand * (Math.max(Number(counts[1]), Number(counts[2]), 1) - 1)
  }
  if (!(size <= 2 * MAX_SIZE)) throw tooLarge()
  if (wideClasses > MAX_WIDE_CLASSES)
    throw new Error(`it has more than ${MAX_WIDE_CLASSES} Unicode classes`)
}

/** RE2 has no look-arounds, but the Python client sends `^(?!X)REST` by default. That is `^REST` without `^X`. */
function withoutLookaheads(tokens: readonly string[]): { excluded: string[]; rest: string } {
  const excluded: string[] = []
  const rest = [...tokens]
  while (rest[0] === '^' && rest[1] === '(?!' && excluded.length < MAX_LOOKAHEADS) {
    const end = indexAtTop(rest, ')')
    if (end < 0) throw new Error('a bracket is not closed')
    excluded.push(['(?:', ...rest.splice(1, end).slice(1)].join(''))
  }
  const hasLookaround = tokens.filter((token) => token.startsWith('(?')).length > excluded.length
  const isOptional = indexAtTop(rest, '|') >= 0 || /^(?:[?*+]|\{\d)/.test(rest[1] ?? '')
  if (hasLookaround || (excluded.length > 0 && isOptional))
    throw new Error(
      "the only look-around is ^(?!...) at the start, with no '|' outside of brackets",
    )
  return { excluded, rest: rest.join('') }
}

/** Finds a token that is outside of all brackets, or closes the outermost one. */
function indexAtTop(tokens: readonly string[], wanted: string): number {
  let depth = 0
  return tokens.findIndex((token) => {
    if (token.startsWith('(')) depth++
    else if (token === ')') depth--
    return token === wanted && depth === 0
  })
}

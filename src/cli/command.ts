// Command definitions and argument parsing.
import { env } from 'node:process'
import { parseArgs } from 'node:util'
import { plainLine } from '../base/plain-text.js'
import { suggest } from '../base/validate/suggestion.js'
import type { Terminal } from './terminal.js'

export interface Option {
  readonly type: 'string' | 'boolean'
  readonly multiple?: true
  /** Set for a security setting. A second value is refused, where for other options it replaces the first. */
  readonly once?: true
  readonly short?: string
  /** The name of the value in the help. */
  readonly value?: string
  readonly help: string
  /** The values that there are, for the completion. */
  readonly words?: readonly string[]
}

export type Options = Readonly<Record<string, Option>>

export type Values<O extends Options> = {
  readonly [K in keyof O]?: O[K]['type'] extends 'boolean'
    ? boolean
    : O[K] extends { readonly multiple: true }
      ? string[]
      : string
}

/** One call of a command. */
export interface Call<O extends Options> {
  readonly words: readonly string[]
  readonly values: Values<O>
  readonly terminal: Terminal
  /** Aborted by ^C, and by other signals that end a process. */
  readonly signal: AbortSignal
}

export interface Command<O extends Options = Options> {
  readonly summary: string
  /** The words after the command's name. Those in brackets may be left out; three dots mean any number. */
  readonly words: string
  /** The choices for the first word, for the completion. */
  readonly actions?: readonly string[]
  /** Set if DIR cannot be the URL of a server. */
  readonly needsFiles?: true
  readonly options: O
  readonly examples: readonly string[]
  /** More for the help, in lines. */
  readonly notes?: string
  /** Returns the exit code, if it is not 0. */
  run(call: Call<O>): Promise<number | undefined>
}

/** Options of all commands that print a list or a report. */
export const OUTPUT = {
  json: { type: 'boolean', help: 'write JSON on a terminal too' },
  table: { type: 'boolean', help: 'write a table into a pipe too' },
} as const satisfies Options

export const FAILED = 1
/** Exit code of a command that checked for damage and found some. */
export const DAMAGED = 3

/** Infers the types of a command. */
export function command<const O extends Options>(definition: Command<O>): Command {
  return definition as unknown as Command
}

/** A mistake in the words that were typed. */
export class UsageError extends Error {}

/** Reads the value of an option that counts from 1. */
export function wholeNumber(
  text: string | undefined,
  option: string,
  most: number,
): number | undefined {
  if (text === undefined) return undefined
  if (/^\d+$/.test(text) && Number(text) >= 1 && Number(text) <= most) return Number(text)
  throw new UsageError(`--${option} must be a whole number from 1 to ${most}, not '${text}'`)
}

/** Reads a number of bytes, which may have a unit: 500MB, 2GiB. `source` names the option or the variable. */
export function byteCount(text: string | undefined, source: string): number | undefined {
  if (text === undefined) return undefined
  const [, number, prefix, binary] = /^(\d+(?:\.\d+)?) ?(?:([kmgt])(i?)b|b)?$/i.exec(text) ?? []
  const power = prefix === undefined ? 0 : 'kmgt'.indexOf(prefix.toLowerCase()) + 1
  const bytes = Math.round(Number(number) * (binary ? 1024 : 1000) ** power)
  if (Number.isSafeInteger(bytes)) return bytes
  throw new UsageError(`${source} must be a number of bytes, like 0, 500MB or 2GiB, not '${text}'`)
}

/** Reads a variable of the environment, which may come from a file with its line break. An empty one counts as unset. */
export const variable = (name: string): string | undefined =>
  plainLine(env[name] ?? '') || undefined

const NUMBER = /^-(?:\d+\.?\d*|\.\d+)(?:e[+-]?\d+)?$/i

/** Reads the words after a command's name, or throws a UsageError. */
export function readWords(
  { options, words: wanted }: Command,
  given: readonly string[],
): { words: string[]; values: Values<Options> } {
  const config = Object.entries(options).map(([name, { type, multiple = false, short }]) => [
    name,
    { type, multiple, ...(short && { short }) },
  ])
  const { tokens } = parseArgs({
    args: [...given],
    // Validates the positional arguments.
    strict: false,
    tokens: true,
    options: Object.fromEntries(config) as Record<string, { type: 'string' }>,
  })
  const words: string[] = []
  const values: Record<string, string | boolean | string[]> = {}
  let numberAt = -1
  for (const token of tokens) {
    const word = given[token.index] as string
    if (token.kind === 'positional') words.push(token.value)
    else if (token.kind === 'option' && NUMBER.test(word)) {
      // parseArgs() takes each of its characters for an option.
      if (token.index !== numberAt) words.push(word)
      numberAt = token.index
    } else if (token.kind === 'option') {
      const option = Object.hasOwn(options, token.name) ? options[token.name] : undefined
      if (option === undefined) throw unknownOption(word, token.name, options)
      const value = givenValue(option, token, options)
      if (option.once && (values[token.name] ?? value) !== value)
        throw new UsageError(`--${token.name} is given twice, but takes only one value: remove one`)
      if (!option.multiple) values[token.name] = value
      else values[token.name] = [...((values[token.name] as string[]) ?? []), value as string]
    }
  }
  checkCount(words, wanted)
  return { words, values: values as Values<Options> }
}

interface OptionToken {
  readonly name: string
  readonly value: string | undefined
  readonly inlineValue: boolean | undefined
}

/** Returns what was typed for an option. Its value may begin with a dash, unless it is an option itself. */
function givenValue(
  { type }: Option,
  { name, value, inlineValue }: OptionToken,
  options: Options,
): string | true {
  if (type === 'boolean') {
    if (value === undefined) return true
    throw new UsageError(`--${name} takes no value: remove '${value}'`)
  }
  // Taken for a value, a token would be shown in the message about that value.
  if (value === undefined || (!inlineValue && /^--(?:token|node-token|journal)=/.test(value))) {
    throw new UsageError(`the value of --${name} is missing`)
  }
  const isOption = Object.entries(options).some(([other, { short }]) =>
    [`--${other}`, `-${short}`].includes(value),
  )
  if (inlineValue || !isOption) return value
  throw new UsageError(
    `the value of --${name} is missing, or write '--${name}=${value}' if it is '${value}'`,
  )
}

function unknownOption(word: string, name: string, options: Options): UsageError {
  const meant = suggest(name, Object.keys(options))
  const hint = meant === undefined ? '' : `; did you mean '--${meant}'?`
  // What follows '=' may be a token.
  const shown = word.startsWith('--') ? `--${name}` : word.split('=')[0]
  return new UsageError(
    `there is no option '${shown}'${hint || "; a word that begins with '-' must come after '--'"}`,
  )
}

function checkCount(words: readonly string[], wanted: string): void {
  const names = wanted.split(' ').filter((name) => name !== '')
  const required = names.filter((name) => !name.startsWith('['))
  const missing = required[words.length]
  if (missing !== undefined) throw new UsageError(`${missing} is missing`)
  if (words.length > names.length && !wanted.includes('...')) {
    throw new UsageError(`'${words[names.length]}' is one word too many`)
  }
}

// The types with which commands are declared, and the parser that checks a command line against a declaration.
import { env } from 'node:process'
import { parseArgs } from 'node:util'
import { plainLine } from '../base/plain-text.js'
import { suggest } from '../base/validate/suggestion.js'
import type { Terminal } from './terminal.js'

export interface Option {
  readonly type: 'string' | 'boolean'
  readonly multiple?: true
  /**
   * Makes a second, different value an error. Set it where ignoring the first would weaken a security setting or widen a
   * deletion. For other options the last value wins.
   */
  readonly once?: true
  readonly short?: string
  /** The placeholder for the value in the help, such as `FILE`. */
  readonly value?: string
  readonly help: string
  /** The allowed values, for shell completion. */
  readonly choices?: readonly string[]
}

export type Options = Readonly<Record<string, Option>>

export type OptionValues<O extends Options> = {
  readonly [K in keyof O]?: O[K]['type'] extends 'boolean'
    ? boolean
    : O[K] extends { readonly multiple: true }
      ? string[]
      : string
}

/** What a command's `run()` receives: the parsed command line, and where to write. */
export interface Invocation<O extends Options> {
  /** The positional arguments. */
  readonly args: readonly string[]
  readonly values: OptionValues<O>
  readonly terminal: Terminal
  /** Aborted by ^C, and by other signals that end a process. */
  readonly signal: AbortSignal
}

/**
 * The declaration of a command. Its texts appear both in the terminal and in the reference, so they are plain text: put
 * literal values and commands in single quotes, which the reference shows as code.
 */
export interface CliCommand<O extends Options = Options> {
  readonly summary: string
  /** The positional arguments, such as `DIR [FILE...]`. Brackets mark optional ones, and three dots allow any number. */
  readonly usage: string
  /** The allowed values of the first argument, for shell completion. */
  readonly actions?: readonly string[]
  /** Set if DIR cannot be the URL of a server. */
  readonly needsFiles?: true
  readonly options: O
  readonly examples: readonly string[]
  /** Details for the help, wrapped at 100 columns. Blank lines separate paragraphs, and `- ` begins a list item. */
  readonly notes?: string
  /** The pages of the manual that explain the command's task, as paths within the package. */
  readonly manual?: readonly string[]
  /** Returns the exit code, if it is not 0. */
  run(call: Invocation<O>): Promise<number | undefined>
}

/** Options of all commands that print a list or a report. */
export const OUTPUT = {
  json: { type: 'boolean', help: 'print JSON, even on a terminal' },
  table: { type: 'boolean', help: 'print a table, even into a pipe' },
} as const satisfies Options

export const FAILED = 1
/** Exit code of a command that checked for damage and found some. */
export const DAMAGED = 3

/** Declares a command, so that `run()` gets option values with their exact types. */
export function command<const O extends Options>(definition: CliCommand<O>): CliCommand {
  return definition as unknown as CliCommand
}

/** A mistake in the command line. It ends the command with exit code 2. */
export class UsageError extends Error {}

/** Parses an option whose value is a whole number from 1 to `max`. */
export function wholeNumber(
  text: string | undefined,
  option: string,
  max: number,
): number | undefined {
  if (text === undefined) return undefined
  if (/^\d+$/.test(text) && Number(text) >= 1 && Number(text) <= max) return Number(text)
  throw new UsageError(`--${option} must be a whole number from 1 to ${max}, not '${text}'`)
}

/** Parses a size such as `500MB` or `2GiB`. `source` names the option or variable for the error message. */
export function byteCount(text: string | undefined, source: string): number | undefined {
  if (text === undefined) return undefined
  const [, number, prefix, binary] = /^(\d+(?:\.\d+)?) ?(?:([kmgt])(i?)b|b)?$/i.exec(text) ?? []
  const power = prefix === undefined ? 0 : 'kmgt'.indexOf(prefix.toLowerCase()) + 1
  const bytes = Math.round(Number(number) * (binary ? 1024 : 1000) ** power)
  if (Number.isSafeInteger(bytes)) return bytes
  throw new UsageError(`${source} must be a number of bytes, like 0, 500MB or 2GiB, not '${text}'`)
}

/** Reads an environment variable without the line break that it may have from a file. An empty variable counts as unset. */
export const variable = (name: string): string | undefined =>
  plainLine(env[name] ?? '') || undefined

const NUMBER = /^-(?:\d+\.?\d*|\.\d+)(?:e[+-]?\d+)?$/i

/** Parses what follows a command's name, or throws a `UsageError`. */
export function parseCommandLine(
  { options, usage }: CliCommand,
  argv: readonly string[],
): { args: string[]; values: OptionValues<Options> } {
  const config = Object.entries(options).map(([name, { type, multiple = false, short }]) => [
    name,
    { type, multiple, ...(short && { short }) },
  ])
  const { tokens } = parseArgs({
    args: [...argv],
    // The loop below does the validation, because it has better messages and accepts negative numbers.
    strict: false,
    tokens: true,
    options: Object.fromEntries(config) as Record<string, { type: 'string' }>,
  })
  const args: string[] = []
  const values: Record<string, string | boolean | string[]> = {}
  let numberAt = -1
  for (const token of tokens) {
    const word = argv[token.index] as string
    if (token.kind === 'positional') args.push(token.value)
    else if (token.kind === 'option' && NUMBER.test(word)) {
      // parseArgs() splits a negative number such as -12 into the options -1 and -2. Add it only once.
      if (token.index !== numberAt) args.push(word)
      numberAt = token.index
    } else if (token.kind === 'option') {
      const option = Object.hasOwn(options, token.name) ? options[token.name] : undefined
      if (option === undefined) throw unknownOption(word, token.name, options)
      const value = optionValue(option, token, options)
      if (option.once && (values[token.name] ?? value) !== value)
        throw new UsageError(`--${token.name} is given twice, but takes only one value: remove one`)
      if (!option.multiple) values[token.name] = value
      else values[token.name] = [...((values[token.name] as string[]) ?? []), value as string]
    }
  }
  checkArgumentCount(args, usage)
  return { args, values: values as OptionValues<Options> }
}

interface OptionToken {
  readonly name: string
  readonly value: string | undefined
  readonly inlineValue: boolean | undefined
}

/** Returns the value of an option. It may begin with a dash, unless it is itself one of the command's options. */
function optionValue(
  { type }: Option,
  { name, value, inlineValue }: OptionToken,
  options: Options,
): string | true {
  if (type === 'boolean') {
    if (value === undefined) return true
    throw new UsageError(`--${name} takes no value: remove '${value}'`)
  }
  // If `--token=SECRET` became the value of another option, an error message about that value would reveal it.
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
  const suggestion = suggest(name, Object.keys(options))
  const hint = suggestion === undefined ? '' : `; did you mean '--${suggestion}'?`
  // What follows '=' may be a token.
  const shown = word.startsWith('--') ? `--${name}` : word.split('=')[0]
  return new UsageError(
    `there is no option '${shown}'${hint || "; an argument that begins with '-' must come after '--'"}`,
  )
}

function checkArgumentCount(args: readonly string[], usage: string): void {
  const names = usage.split(' ').filter((name) => name !== '')
  const required = names.filter((name) => !name.startsWith('['))
  const missing = required[args.length]
  if (missing !== undefined) throw new UsageError(`${missing} is missing`)
  if (args.length > names.length && !usage.includes('...')) {
    throw new UsageError(`'${args[names.length]}' is one argument too many`)
  }
}

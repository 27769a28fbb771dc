// Parses a command line with commander. The messages are our own, because commander's quote whole words, which may be secrets.
import { Command, CommanderError, Option as CommanderOption } from 'commander'
import { suggest } from '../core/validate/suggestion.js'
import {
  type CliCommand,
  type Option,
  type Options,
  type OptionValues,
  UsageError,
} from './command.js'

/** Converts the declaration of an option. */
export function commanderOption(
  name: string,
  { type, short, value, help }: Option,
): CommanderOption {
  const long = type === 'string' ? `--${name} <${value}>` : `--${name}`
  return new CommanderOption(short === undefined ? long : `-${short}, ${long}`, help)
}

/** Parses what follows a command's name, or throws a `UsageError`. */
export function parseCommandLine(
  { options, usage }: CliCommand,
  argv: readonly string[],
): { args: string[]; values: OptionValues<Options> } {
  const parser = new Command().exitOverride().configureOutput({ outputError() {} })
  const values: Record<string, string | boolean | string[]> = {}
  for (const [name, option] of Object.entries(options)) {
    parser.addOption(commanderOption(name, option)).on(`option:${name}`, (text?: string) => {
      const follows = (flag: string, nth: number): boolean =>
        argv[nth + 1] === text && isFlagOf(flag, name, option)
      if (text !== undefined && argv.some(follows)) refuseOptionAsValue(name, text, options)
      const value = text ?? true
      if (option.once && (values[name] ?? value) !== value)
        throw new UsageError(`--${name} is given twice, but takes only one value: remove one`)
      values[name] = option.multiple
        ? [...((values[name] as string[]) ?? []), text as string]
        : value
    })
  }
  const args = operandsOf(parser, [...argv], options)
  checkArgumentCount(args, usage)
  return { args, values: values as OptionValues<Options> }
}

/** Commander takes a negative number for an option if it is written like `-1E5` or `-1.`. */
const NUMBER = /^-(?:\d+\.?\d*|\.\d+)(?:e[+-]?\d+)?$/i

function operandsOf(parser: Command, words: string[], options: Options): string[] {
  try {
    const { operands, unknown } = parser.parseOptions(words)
    const [first, ...rest] = unknown
    if (first === undefined) return operands
    if (!NUMBER.test(first)) throw unknownOption(first, options)
    return [...operands, first, ...operandsOf(parser, rest, options)]
  } catch (error) {
    const endsEarly =
      error instanceof CommanderError && error.code === 'commander.optionMissingArgument'
    throw endsEarly ? new UsageError(`the value of ${words.at(-1)} is missing`) : error
  }
}

/** Whether a word names an option, perhaps at the end of a group such as `-yf`. */
const isFlagOf = (word: string, name: string, { short }: Option): boolean =>
  word === `--${name}` || (short !== undefined && /^-\w+$/.test(word) && word.endsWith(short))

/** The word after a flag is its value even if it begins with a dash, unless it is itself one of the command's options. */
function refuseOptionAsValue(name: string, value: string, options: Options): void {
  // If `--token=SECRET` became the value of another option, an error message about that value would reveal it.
  if (/^--(?:token|node-token|journal)=/.test(value))
    throw new UsageError(`the value of --${name} is missing`)
  const isOption = Object.entries(options).some(([other, { short }]) =>
    [`--${other}`, `-${short}`].includes(value),
  )
  if (!isOption) return
  throw new UsageError(
    `the value of --${name} is missing, or write '--${name}=${value}' if it is '${value}'`,
  )
}

function unknownOption(word: string, options: Options): UsageError {
  // What follows '=' may be a token.
  const [flag = ''] = word.split('=')
  const name = flag.replace(/^--?/, '')
  if (flag.startsWith('--') && Object.hasOwn(options, name))
    return new UsageError(`${flag} takes no value: remove '=' and what follows it`)
  const suggestion = suggest(name, Object.keys(options))
  const hint =
    suggestion === undefined
      ? "an argument that begins with '-' must come after '--'"
      : `did you mean '--${suggestion}'?`
  return new UsageError(`there is no option '${flag}'; ${hint}`)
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

// The types with which commands are declared, and the readers of values that several commands take.
import { env } from 'node:process'
import { plainLine } from '../files/plain-text.js'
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
  /** The connection string, if DIR is the URL of a PostgreSQL database. `args` has it without its password. */
  readonly database?: string | undefined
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

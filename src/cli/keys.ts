// The options for the keys of protected stores. Keys come from files and variables, because other users can see a command
// line.

import { env } from 'node:process'
import { readTextFile } from '../files/bounded-reads.js'
import { plainText } from '../files/plain-text.js'
import { checkIntegrity, type Integrity, readIntegrity, trustedHead } from '../integrity/options.js'
import { lacksKeys } from '../stats/stats.js'
import { contextOf, type Store } from '../store.js'
import type { IntegrityOptions, Secret } from '../types/index.js'
import { type Options, type OptionValues, UsageError } from './command.js'
import { causeOf, withFlag } from './flag-names.js'
import type { Terminal } from './terminal.js'

/** Options of all commands that open the files of a store. */
export const KEYS = {
  keys: {
    type: 'string',
    once: true,
    value: 'FILE',
    help: 'the keys of a protected store; default: the key ring in TETRALOG_KEYS',
  },
  legacy: {
    type: 'boolean',
    help: "accept the events that 'protect --no-history' left without MACs",
  },
} as const satisfies Options

/** The option of the commands that sign. */
export const SIGNER = {
  signer: {
    type: 'string',
    once: true,
    value: 'FILE',
    help: 'the key that signs heads; default: the signer in TETRALOG_SIGNER',
  },
} as const satisfies Options

/** The option of the commands that compare a log with an earlier head. */
export const SINCE = {
  since: {
    type: 'string',
    once: true,
    value: 'FILE',
    help: 'a signed head that the log must extend',
  },
} as const satisfies Options

/** Returns the text of the head that --since names. */
export async function readSince({
  since,
}: OptionValues<typeof SINCE>): Promise<string | undefined> {
  const head = since === undefined ? undefined : plainText(await readTextFile(since))
  trustedHead(head, 'the file of --since')
  return head
}

export type KeyValues = OptionValues<typeof KEYS & typeof SIGNER>

function secretOf(file: string | undefined, variable: string): Secret | undefined {
  if (file !== undefined) return { file }
  return env[variable] ? { env: variable } : undefined
}

/** Returns the `integrity` option, or undefined without keys. Only a command that `signs` reads the signer. */
export function integrityOf(values: KeyValues, signs = false): IntegrityOptions | undefined {
  const keys = secretOf(values.keys, 'TETRALOG_KEYS')
  const signer = signs ? secretOf(values.signer, 'TETRALOG_SIGNER') : undefined
  if (keys !== undefined) return { keys, legacy: values.legacy, signer }
  if (signer === undefined && values.legacy === undefined) return undefined
  throw new UsageError(
    `${signer === undefined ? '--legacy' : 'a signer'} is for a protected store: pass its keys too, with --keys or TETRALOG_KEYS`,
  )
}

export async function readKeys(
  values: KeyValues,
  directory: string | undefined,
): Promise<Integrity | undefined> {
  const option = checkIntegrity(integrityOf(values))
  return option && (await readIntegrity(option, directory))
}

/** Warns that a protected store was read without its keys. `omission` says what the command could therefore not do. */
export async function warnWithoutKeys(
  store: Store,
  terminal: Terminal,
  omission: string,
): Promise<void> {
  if (!(await lacksKeys(contextOf(store, 'stats')))) return
  terminal.note(`${omission}: that needs the store's keys, in --keys or TETRALOG_KEYS.`)
}

export function refuseKeyOptions(values: KeyValues): void {
  const option = Object.keys({ ...KEYS, ...SIGNER }).find((name) => name in values)
  if (option === undefined) return
  throw new UsageError(`--${option} is for a directory: a server has its own keys, so leave it out`)
}

const ADVICE: Readonly<Record<string, string>> = {
  encryption: 'Commands cannot encrypt, so call store.import() in a program.',
  missing:
    'Commands take keys from --keys or TETRALOG_KEYS, and a signer from --signer or TETRALOG_SIGNER.',
  unprotected:
    "If the store was protected before, its MACs were stripped: restore a backup. Otherwise 'tetralog protect' adds them, and --legacy accepts older events that have none.",
}

/** Rewrites an error message about keys, so that its advice names flags and variables instead of the API's options. */
export function withKeyAdvice(message: string, error: unknown): string {
  const cause = causeOf(error)
  if (cause?.code !== 'ERR_KEY') return withFlag(error, keyFlagOf, message)
  const advice = ADVICE['needsEncryption' in cause ? 'encryption' : cause.reason]
  return advice === undefined ? message : `${message.replace(/\.$/, '')}. ${advice}`
}

function keyFlagOf(argument: string): string | undefined {
  const [, name, rest] = /^options\.(?:integrity\.)?(keys|signer)\b(.*)/.exec(argument) ?? []
  return name && `--${name} or TETRALOG_${name.toUpperCase()}${rest}`
}

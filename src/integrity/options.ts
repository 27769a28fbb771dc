// The option `integrity`. Its form is validated during the call, and its secrets are read each time the store is
// opened.

import { perStore } from '../core/context.js'
import { isRecord } from '../core/errors/describe.js'
import { invalidArgument } from '../core/errors/errors.js'
import { type Fields, readFields } from '../core/validate/options.js'
import { encodingAdvice, plainText } from '../files/plain-text.js'
import { checkSecret, type KeyRing, keyRing, readSecret } from '../files/secrets.js'
import { type HeadText, parseHead } from '../proof/signed-formats.js'
import type { Secret } from '../types/index.js'
import { parseSigner, type Signer } from './signer.js'

/** The option before its secrets are read. */
export interface CheckedIntegrity {
  /** The name of the enclosing argument, for error messages. */
  readonly argument: string
  readonly keys: Secret
  readonly legacy: boolean
  readonly signer: Secret | undefined
  readonly since: HeadText | undefined
}

/** The keys of a protected store, in a form that can be posted to its worker threads. */
export interface Integrity {
  readonly keys: KeyRing
  readonly legacy: boolean
  readonly signer: Signer | undefined
}

const NAMES = ['keys', 'legacy', 'signer', 'since'] as const

export function checkIntegrity(value: unknown): CheckedIntegrity | undefined {
  const argument = 'options.integrity'
  if (value === undefined) return undefined
  // The value may be the keys themselves, so the message must not quote it.
  if (!isRecord(value)) throw invalidArgument(argument, 'must be an object like { keys }')
  return integrityIn(readFields(value, argument, NAMES), argument)
}

export function integrityIn(
  { keys, legacy = false, signer, since }: Fields<(typeof NAMES)[number]>,
  argument: string,
): CheckedIntegrity {
  if (typeof legacy !== 'boolean')
    throw invalidArgument(`${argument}.legacy`, 'must be true or false')
  return {
    argument,
    keys: checkSecret(keys, `${argument}.keys`),
    legacy,
    signer: signer === undefined ? signer : checkSecret(signer, `${argument}.signer`),
    since: trustedHead(since, `${argument}.since`),
  }
}

/** Parses a signed head. The caller trusts it, so its signatures are ignored. */
export function trustedHead(value: unknown, argument: string): HeadText | undefined {
  if (value === undefined) return undefined
  // Only the lines before the signatures matter, so the text may end at the blank line.
  const note = typeof value === 'string' ? `${plainText(value).trimStart()}\n` : ''
  const head = parseHead(note.slice(0, note.indexOf('\n\n') + 1))
  if (head !== undefined) return head
  throw invalidArgument(
    argument,
    `must be a signed head, as signHead() returns it${encodingAdvice(value)}`,
  )
}

/** Reads the secrets. Secret files must be outside `directory`, which is the store's directory if it has one. */
export async function readIntegrity(
  { argument, keys, legacy, signer }: CheckedIntegrity,
  directory: string | undefined,
): Promise<Integrity> {
  const read = async <T>(secret: Secret, name: string, parse: (text: string, as: string) => T) =>
    parse(await readSecret(secret, `${argument}.${name}`, [directory]), `${argument}.${name}`)
  return {
    keys: await read(keys, 'keys', keyRing),
    legacy,
    signer: signer === undefined ? signer : await read(signer, 'signer', parseSigner),
  }
}

/** Set if the store is protected, and was opened with its keys. */
export const protection = perStore<Integrity>()

// Reads secrets and key rings. Error messages must never quote a secret, even a malformed one.
import { open, realpath } from 'node:fs/promises'
import { isAbsolute, relative, sep } from 'node:path'
import process from 'node:process'
import { NOT_TEXT, textIfValid } from '../core/codec/decoding.js'
import { isRecord } from '../core/errors/describe.js'
import { invalidArgument, wrapThrown } from '../core/errors/errors.js'
import { fillRandom, platform } from '../core/loop/platform.js'
import type { Secret } from '../types/index.js'
import { piecesOf, readAtMost, SMALL_FILE_BYTES } from './bounded-reads.js'
import { encodingAdvice, plainText } from './plain-text.js'

export const KEY_BYTES = 32
const KEY_TEXT = /^[A-Za-z0-9+/]{42}[AEIMQUYcgkosw048]=$/

/**
 * Generates a secret key for `integrity.keys` or `encryption.keys`.
 *
 * @returns 32 random bytes in base64.
 *
 * @example
 * ```ts
 * import { generateKey } from 'tetralog'
 *
 * console.log(generateKey().length) // 44
 * ```
 */
export function generateKey(): string {
  return Buffer.from(fillRandom(new Uint8Array(KEY_BYTES))).toString('base64')
}

/** Validates the form of a secret, without reading it. */
export function checkSecret(value: unknown, argument: string): Secret {
  if (typeof value === 'string' || typeof value === 'function') return value as Secret
  if (value === undefined) throw invalidArgument(argument, 'is missing')
  const [[kind, name] = [], ...others] = isRecord(value) ? Object.entries(value) : []
  if (others.length === 0 && typeof name === 'string' && name !== '') {
    if (kind === 'env') return { env: name }
    if (kind === 'file') return { file: name }
  }
  throw invalidArgument(argument, 'must be a string, { env: name }, { file: path } or a function')
}

/** Returns the text of a secret. A secret file must be outside all the directories in `stores`. */
export async function readSecret(
  secret: Secret,
  argument: string,
  stores: readonly (string | undefined)[],
): Promise<string> {
  if (typeof secret === 'string') return plainText(secret)
  if (typeof secret === 'function') return plainText(await callSecretFunction(secret, argument))
  if ('file' in secret) return plainText(await readPrivateFile(secret.file, argument, stores))
  const text = process.env[secret.env]
  if (text !== undefined && text !== '') return plainText(text)
  throw invalidArgument(argument, `names the variable ${shownName(secret.env)}, which is not set`)
}

/** Hides the name of a variable or file if it looks as if the secret itself was passed by mistake. */
const shownName = (name: string): string =>
  /[A-Za-z0-9+/]{43}=|PRIVATE\+KEY/.test(name) ? '(it looks like a key itself)' : name

async function callSecretFunction(secret: () => unknown, argument: string): Promise<string> {
  let text: unknown
  try {
    text = await secret()
  } catch (error) {
    throw wrapThrown(argument, error)
  }
  if (typeof text === 'string') return text
  throw invalidArgument(argument, 'must return a string, with keys in base64')
}

async function readPrivateFile(
  path: string,
  argument: string,
  stores: readonly (string | undefined)[],
): Promise<string> {
  const refused = (problem: string) =>
    invalidArgument(argument, `names the file ${shownName(path)}, which ${problem}`)
  try {
    const real = await realpath(path)
    for (const store of stores) {
      if (store === undefined || !isInside(real, await realpath(store).catch(() => store))) continue
      throw refused('is inside the directory of the store that it protects: move it elsewhere')
    }
    const file = await open(real)
    try {
      const { mode } = await file.stat()
      if (platform !== 'win32' && (mode & 0o007) !== 0) {
        throw refused("other users can access: run 'chmod 600' on it")
      }
      const text = textIfValid(await readAtMost(piecesOf(file), SMALL_FILE_BYTES, argument))
      if (text === undefined) throw refused(NOT_TEXT)
      return text
    } finally {
      await file.close()
    }
  } catch (error) {
    const { code, syscall } = error as NodeJS.ErrnoException
    throw syscall === undefined ? wrapThrown(argument, error) : refused(`cannot be read (${code})`)
  }
}

function isInside(file: string, directory: string): boolean {
  const path = relative(directory, file)
  return path.split(sep)[0] !== '..' && !isAbsolute(path)
}

/** The first key is used for writing, and all keys for reading. */
export type KeyRing = readonly [Uint8Array, ...Uint8Array[]]

/** Parses keys that are separated by white space. */
export function keyRing(text: string, argument: string): KeyRing {
  const keys = text.trim().split(/\s+/)
  const wrong = keys.findIndex((key) => !KEY_TEXT.test(key))
  if (wrong >= 0) {
    const which = keys.length === 1 ? 'is not a key' : `has a malformed key, number ${wrong + 1}`
    throw invalidArgument(
      argument,
      `${which}: a key is 32 random bytes in base64, as from generateKey() or 'tetralog keygen'${encodingAdvice(text)}`,
    )
  }
  // Buffer.from() would put the key into a pool whose memory unrelated buffers share.
  return keys.map((key) => Buffer.alloc(KEY_BYTES, key, 'base64')) as unknown as KeyRing
}

// Encrypts saved states that were built from decrypted payloads. The key is derived from the data keys of all their
// subjects, so erasing any one subject makes the state unreadable. Such a state is saved under a separate name, beside
// the plain state that retention rules rely on.
import { hkdfSync } from 'node:crypto'
import type { Session } from '../core/read/session.js'
import { KEY_BYTES } from '../files/secrets.js'
import { decryptBytes, encryptBytes, joined } from '../personal/codec/cipher.js'
import type { DataKey, DataKeys } from '../personal/codec/envelope.js'
import { keyOfEvent } from '../personal/read/payloads.js'
import type { RecordedEvent } from '../types/index.js'
import type { CopiedState, StateKey } from './snapshots/saved-states.js'

/** The data keys of the events in a state, or undefined if none of them is encrypted. */
export type StateKeys = Set<DataKey> | undefined

/** The first byte of an encrypted state. V8's format never starts with it. */
const VERSION = 1
const HEADER_BYTES = 5

/** Adds the data keys of the events to a state's set, which it creates if necessary, and returns the set. */
export function withKeysOf(events: readonly RecordedEvent[], before: StateKeys): StateKeys {
  let keys = before
  for (const event of events) {
    const key = keyOfEvent(event)
    if (key?.isUsable !== true) continue
    keys ??= new Set()
    keys.add(key)
  }
  return keys
}

/** Attaches their data keys to events that were read without a cursor. Returns false if that needs the vault. */
export function attachKeysNow({ hook }: Session, events: readonly RecordedEvent[]): boolean {
  const attaching = hook?.hasKeys ? hook.attachKeys(events) : undefined
  // The caller falls back to a cursor, which reports the error.
  attaching?.catch(() => {})
  return attaching === undefined
}

export function hasErased(keys: Iterable<DataKey> | undefined): boolean {
  for (const key of keys ?? []) if (key.isErased) return true
  return false
}

/**
 * Fetches a state's keys again if the key cache is not following the vault, and so may have missed an erasure. Rejects
 * if the vault fails.
 */
export async function refreshKeys(
  source: DataKeys | undefined,
  keys: Iterable<DataKey>,
): Promise<void> {
  if (source?.isFollowing === false) await source.fetch(Array.from(keys, ({ subject }) => subject))
}

function stateKeyOf(keys: readonly DataKey[]): Uint8Array {
  const material = joined(keys.map(({ bytes }) => bytes))
  return new Uint8Array(hkdfSync('sha256', material, '', 'tetralog saved state', KEY_BYTES))
}

/** Encrypts a serialised state. None of its keys may be erased. */
export function encryptState(
  name: StateKey,
  { head, state }: CopiedState,
  keys: ReadonlySet<DataKey>,
): CopiedState {
  const list = [...keys]
  const subjects = Buffer.from(list.map(({ subject }) => subject).join('\0'))
  const header = Buffer.alloc(HEADER_BYTES, VERSION)
  header.writeUInt32LE(subjects.length, 1)
  const bytes = encryptBytes(stateKeyOf(list), `${name}${head.version}`, state)
  return { head, state: joined([header, subjects, bytes]) }
}

export const isEncryptedState = (state: Uint8Array): boolean => state[0] === VERSION

/** Splits an encrypted state into its subjects and its ciphertext. Returns undefined if it has an unknown format. */
export function partsOfEncrypted(
  state: Uint8Array,
): { readonly subjects: string[]; readonly ciphertext: Buffer } | undefined {
  if (!isEncryptedState(state)) return undefined
  const bytes = Buffer.from(state.buffer, state.byteOffset, state.length)
  const end = HEADER_BYTES + bytes.readUInt32LE(1)
  const subjects = bytes.toString('utf8', HEADER_BYTES, end).split('\0')
  return { subjects, ciphertext: bytes.subarray(end) }
}

/** Decrypts a saved state. Returns undefined if one of its keys is erased or unknown. */
export async function decryptState(
  name: StateKey,
  { head, state }: CopiedState,
  source: DataKeys,
): Promise<(CopiedState & { readonly keys: readonly DataKey[] }) | undefined> {
  const parts = partsOfEncrypted(state)
  if (parts === undefined) return undefined
  const keys = await source.fetch(parts.subjects)
  if (!keys.every(({ isUsable }) => isUsable)) return undefined
  const plaintext = decryptBytes(stateKeyOf(keys), `${name}${head.version}`, parts.ciphertext)
  return plaintext && { head, state: plaintext, keys }
}

// An envelope is an encrypted payload. This file parses envelopes, and defines the data keys that encrypt and
// decrypt them. docs/format.md specifies the bytes.

import { decrypt, encrypt } from '../../core/addon/binding.js'
import { Packer } from '../../core/codec/packer.js'
import { isRecord } from '../../core/errors/describe.js'
import {
  invalidArgument,
  keyError,
  limitExceeded,
  type TetralogError,
} from '../../core/errors/errors.js'
import { parseJson } from '../../core/loop/platform.js'
import { wellFormed } from '../../core/validate/text.js'
import { KEY_BYTES } from '../../files/secrets.js'
import { NONCE_BYTES, putNonce, TAG_BYTES } from './cipher.js'

export const ENVELOPE_MEMBER = '$encrypted'

/** The vault's own entities, whose names cannot be used as subjects. */
export const INDEX_KEY = '$index-key'
export const MASTER_KEYS = '$master-keys'
export const ERROR_KEYS = '$error-key:'

const VERSION = 1
const SUBJECT_MAX_BYTES = 255

/** Whether a text can be the name of an entity in the vault. */
const isName = (text: string): boolean => text !== '' && !text.includes('\0') && !text.endsWith('*')

export function checkSubject(value: unknown, argument: string): string {
  if (value === undefined) throw invalidArgument(argument, 'is missing')
  const subject = wellFormed(value, argument)
  if (!isName(subject)) {
    throw invalidArgument(argument, "must not be empty, contain NUL or end in '*'")
  }
  if (subject === INDEX_KEY || subject === MASTER_KEYS || subject.startsWith(ERROR_KEYS))
    throw invalidArgument(argument, `is '${subject}', which the vault uses for itself`)
  const length = Buffer.byteLength(subject)
  if (length > SUBJECT_MAX_BYTES) throw limitExceeded(argument, 'bytes', SUBJECT_MAX_BYTES, length)
  return subject
}

/** Writes the bytes of an envelope before its nonce. */
export function writeHeader(packer: Packer, subject: string): void {
  packer.u8(VERSION)
  packer.u8(0)
  const start = packer.at
  packer.text(subject)
  packer.bytes[start - 1] = packer.at - start
}

const headerEnd = (bytes: Uint8Array, from: number): number => from + 2 + (bytes[from + 1] ?? 0)

/** Returns the subject of an envelope, or undefined if the bytes are not an envelope. */
export function subjectOf(bytes: Buffer, from: number, to: number): string | undefined {
  const end = headerEnd(bytes, from)
  if (bytes[from] !== VERSION || end + NONCE_BYTES + TAG_BYTES >= to) return undefined
  const subject = bytes.toString('utf8', from + 2, end)
  return isName(subject) && !subject.includes('\ufffd')
    ? subject
    : ifValidUtf8(subject, end - from - 2)
}

/**
 * Detects invalid UTF-8 by its length, because U+FFFD is longer than most sequences that it replaces. The remaining
 * cases fail when the envelope is decrypted.
 */
const ifValidUtf8 = (subject: string, length: number): string | undefined =>
  isName(subject) && Buffer.byteLength(subject) === length ? subject : undefined

const LAST_MEMBER = `"${ENVELOPE_MEMBER}":"`
const OBJECT_END = '"}'

/**
 * Returns the offset of the envelope's base64, if it is the last member of the object and has no escapes. Tetralog
 * writes it that way, so it can be extracted without parsing. Returns -1 for JSON that another program has reformatted.
 */
function base64At(json: string): number {
  const member = json.indexOf(LAST_MEMBER)
  const start = member + LAST_MEMBER.length
  const isLast =
    (json[member - 1] === ',' || (member === 1 && json[0] === '{')) &&
    json.indexOf('"', start) === json.length - OBJECT_END.length &&
    json.endsWith(OBJECT_END) &&
    !json.includes('\\', start)
  return isLast ? start : -1
}

function parsedObject(json: string): Record<string, unknown> | undefined {
  try {
    const value = parseJson(json)
    return isRecord(value) ? (value as Record<string, unknown>) : undefined
  } catch {
    return undefined
  }
}

/**
 * Splits a payload of `JSON_ENVELOPE_TYPE` into clear members and envelope. A redaction may have removed the envelope.
 */
export function splitJson(
  json: string,
): { readonly clear: object; readonly envelope: Buffer | undefined } | undefined {
  const start = base64At(json)
  if (start >= 0) {
    const clearEnd = Math.max(start - LAST_MEMBER.length - 1, 1)
    const clear = parsedObject(`${json.slice(0, clearEnd)}}`)
    if (clear !== undefined && !Object.hasOwn(clear, ENVELOPE_MEMBER))
      return { clear, envelope: Buffer.from(json.slice(start, -OBJECT_END.length), 'base64') }
  }
  const value = parsedObject(json)
  if (value === undefined) return undefined
  const { [ENVELOPE_MEMBER]: text, ...clear } = value
  if (text === undefined) return { clear, envelope: undefined }
  return { clear, envelope: Buffer.from(typeof text === 'string' ? text : '', 'base64') }
}

/** Scratch space for the longest header, plus enough bytes to confirm that an envelope follows. */
const envelopeStart = Buffer.alloc(2 + SUBJECT_MAX_BYTES + NONCE_BYTES + TAG_BYTES + 3)

/** Returns the subject of a payload of `JSON_ENVELOPE_TYPE`. It decodes only the start of the envelope. */
export function subjectOfJson(json: string): string | undefined {
  const start = base64At(json)
  if (start >= 0) {
    const base64 = json.slice(
      start,
      Math.min(start + (envelopeStart.length / 3) * 4, json.length - OBJECT_END.length),
    )
    return subjectOf(envelopeStart, 0, envelopeStart.write(base64, 'base64'))
  }
  const envelope = splitJson(json)?.envelope
  return envelope && subjectOf(envelope, 0, envelope.length)
}

/** Scratch space for the key, the associated data and the plaintext of one call of the cipher. */
let work: Packer | undefined

/** The entity and fact of an event. An envelope is bound to them, so it cannot be moved to another entity or fact. */
export interface EventNames {
  readonly entity: string
  readonly fact: string
}

/** A range of a buffer. */
export interface BufferSlice {
  readonly bytes: Buffer
  readonly from: number
  readonly to: number
}

/** The data key of a subject. All users share one object, so that an erasure takes effect everywhere at once. */
export class DataKey {
  readonly subject: string
  /** The reason to report if the key is neither usable nor erased. */
  problem = 'the vault has no key for it: use the vault of this store, or a newer backup of it'
  /**
   * Whether the subject's envelopes must have been made with another vault, because the store's own vault is up to date
   * and has no key for the subject.
   */
  isForeign = false
  /** The key's position in the vault. */
  position = -1
  /** The key as 32-bit words. A typed array would take three times the memory, and cause more cache misses. */
  readonly #secret = new Array<number>(KEY_BYTES / 4).fill(0)
  #isUsable = false
  #isErased = false

  constructor(subject: string) {
    this.subject = subject
  }

  get isErased(): boolean {
    return this.#isErased
  }

  get isUsable(): boolean {
    return this.#isUsable
  }

  /** A copy of the key. Throws if it is not usable. */
  get bytes(): Uint8Array {
    const bytes = new Uint8Array(KEY_BYTES)
    this.#copyTo(new DataView(bytes.buffer))
    return bytes
  }

  #copyTo(view: DataView): void {
    if (!this.#isUsable) throw this.error()
    for (let i = 0; i < KEY_BYTES / 4; i++) view.setInt32(4 * i, this.#secret[i] as number, true)
  }

  /** Sets the key that was read from the vault, unless the subject was erased in the meantime. */
  set(key: Uint8Array): void {
    if (this.#isErased) return
    const view = new DataView(key.buffer, key.byteOffset, KEY_BYTES)
    for (let i = 0; i < KEY_BYTES / 4; i++) this.#secret[i] = view.getInt32(4 * i, true)
    this.#isUsable = true
  }

  erase(): void {
    this.#secret.fill(0)
    // The scratch space may still hold this key, and plaintext of its subject.
    work?.bytes.fill(0)
    work = undefined
    this.#isUsable = false
    this.#isErased = true
  }

  /** Creates the error that explains why the key is not usable. */
  error(): TetralogError {
    const { subject } = this
    return this.#isErased
      ? keyError(
          'erased',
          `The subject '${subject}' was erased, and accepts no more encrypted events: use a new subject.`,
          subject,
        )
      : keyError('unknown', `The subject '${subject}' cannot be used: ${this.problem}.`, subject)
  }

  /**
   * Encrypts an envelope in place. It must already have its header, its plaintext, and room for the nonce and the tag.
   */
  encrypt(bytes: Uint8Array, from: number, to: number, event: EventNames): void {
    const nonceAt = headerEnd(bytes, from)
    const given = this.#begin(bytes, from, nonceAt, event)
    putNonce(bytes, nonceAt)
    encrypt(bytes, nonceAt, to, given.bytes, given.at)
  }

  /**
   * Decrypts an envelope of this subject. Returns undefined if it is not authentic. The plaintext is in shared scratch
   * space, and is valid only until the next call of any key's `encrypt()` or `decrypt()`.
   */
  decrypt(bytes: Uint8Array, from: number, to: number, event: EventNames): BufferSlice | undefined {
    const nonceAt = headerEnd(bytes, from)
    const given = this.#begin(bytes, from, nonceAt, event)
    const length = to - nonceAt - NONCE_BYTES - TAG_BYTES
    given.reserve(length)
    if (!decrypt(bytes, nonceAt, to, given.bytes, given.at)) return undefined
    return { bytes: given.bytes, from: given.at, to: given.at + length }
  }

  #begin(bytes: Uint8Array, from: number, nonceAt: number, { entity, fact }: EventNames): Packer {
    work ??= new Packer()
    work.reset()
    this.#copyTo(work.view)
    work.at = KEY_BYTES
    work.shortRaw(bytes, from, nonceAt)
    work.text(entity)
    work.u8(0)
    work.text(fact)
    return work
  }
}

/** The key for saved error messages that belong to no single subject. The messages between two erasures share one. */
export interface ErrorKey {
  /** The vault position of the erasure that precedes these messages, or -1. */
  readonly generation: number
  readonly bytes: Uint8Array
}

/** The data keys of a store with the option `encryption`. */
export interface DataKeys {
  /** Whether the vault is being followed, so that every erasure reaches the keys in use. */
  readonly isFollowing: boolean
  /** Why the vault's server or journal cannot be reached. */
  readonly vaultProblem: string | undefined
  /**
   * The store position up to which all recorded erasures have been applied to the keys. Reads look for the erasure tag
   * only in later events.
   */
  readonly checkedUpTo: number
  /** Advances `checkedUpTo` in the background, if the vault is available. */
  checkAhead(): void
  /** Reports that the event at a position records an erasure. No read gets a key until the vault has been asked. */
  expectErasure(position: number): void
  /**
   * The vault position up to which erasures have been applied to the keys. Read it before an attempt, and pass it to
   * `errorKeyFor()` if the attempt fails.
   */
  readonly erasedUpTo: number
  /** Returns the key for an attempt's error message, or undefined if a subject was erased during the attempt. */
  errorKeyFor(erasedUpTo: number): Promise<ErrorKey | undefined>
  /** Returns the key of saved error messages, or undefined if an erasure has ended its generation. */
  errorKeyOf(generation: number): Promise<ErrorKey | undefined>
  /** Whether a key belongs to this store, rather than to another store in the process. */
  has(key: DataKey): boolean
  /** Returns a key that is usable or erased, if that is known without the vault. */
  cached(subject: string): DataKey | undefined
  /** Returns a cached key if an append may use it at once. Otherwise the append has to call `provide()`. */
  provided(subject: string): DataKey | undefined
  /** Returns the keys of subjects, in their order, usable or not. Rejects if the vault fails. */
  fetch(subjects: readonly string[]): Promise<DataKey[]>
  /** Like `fetch()`, but creates the keys that the vault lacks. */
  provide(subjects: readonly string[]): Promise<DataKey[]>
  /** Calls back after a key was erased, until the returned function is called. */
  onErased(listener: (key: DataKey) => void): () => void
  close(): void
}

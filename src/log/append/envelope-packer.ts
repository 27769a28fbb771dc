// Packs encrypted payloads. One whose data key is not cached is packed as plaintext of the same length, and sealed in place
// when the key has come. So its event is copied at the call, and keeps its place among the appends.

import { isUtf8 } from 'node:buffer'
import { describe, isRecord } from '../../base/describe.js'
import { invalidArgument, limitExceeded } from '../../base/errors.js'
import { parseJson } from '../../base/platform.js'
import { isUint8 } from '../../base/validate/bytes.js'
import { type Fields, hasMoreKeys, refuseUnknownKeys } from '../../base/validate/options.js'
import { wellFormed } from '../../base/validate/text.js'
import { PAYLOAD_KIND } from '../../native/layouts.js'
import { NONCE_BYTES, TAG_BYTES } from '../codec/cipher.js'
import {
  type Bound,
  checkSubject,
  type DataKey,
  type DataKeys,
  ENVELOPE_MEMBER,
  ENVELOPE_TYPE,
  JSON_ENVELOPE_TYPE,
  writeHeader,
} from '../codec/envelope.js'
import { eachMember, MAX_DEPTH } from '../codec/json-members.js'
import type { Packer } from '../codec/packer.js'
import { BYTES_TYPE, checkPayloadKind, JSON_TYPE, kindOf, TEXT_TYPE } from '../codec/payload.js'
import { checkStrings } from '../read/filter.js'
import { makeUnsatisfiable } from './packed.js'

const KEYS = ['subject', 'except'] as const
const CONTENT_TYPE_MAX_BYTES = 256
const TYPE_BYTES = Buffer.from(ENVELOPE_TYPE)
const JSON_TYPE_BYTES = Buffer.from(JSON_ENVELOPE_TYPE)

/** The append that an envelope belongs to. */
export interface Owner {
  /** Set if one of its envelopes could not be sealed. The append is then refused with this error, unless it is a duplicate. */
  refusal?: unknown
}

/** Names an event in errors. The name is made only then. */
interface Named {
  readonly argument: string
}

/** An envelope that has its plaintext, from one offset to another. */
interface Unsealed extends Bound {
  readonly subject: string
  readonly from: number
  readonly to: number
  /** Where its base64 ends, if it is a member of JSON. That begins at `from` too. */
  readonly textEnd: number | undefined
  readonly eventAt: number
  readonly owner: Owner
  /** The offset of its append; undefined if that has paused, and its header was handed over. */
  readonly appendAt: number | undefined
}

/** Says what a payload is, without its content. */
const typeOf = (payload: unknown): string => `a value of the type ${typeof payload}`

export class EnvelopePacker {
  /** Whether the append that is being packed cannot wait for a key. */
  isSynchronous = false
  readonly #packer: Packer
  readonly #keys: DataKeys
  #unsealed: Unsealed[] = []
  #owner: Owner = {}
  #appendAt: number | undefined
  // The rest is about the event that is being packed.
  #subject = ''
  #key: DataKey | undefined
  #except: readonly string[] | undefined
  #contentType = ''
  #from = 0

  constructor(packer: Packer, keys: DataKeys) {
    this.#packer = packer
    this.#keys = keys
  }

  /** Whether the packed bytes have plaintext. They must not be handed over before `sealAll()` has resolved. */
  get hasUnsealed(): boolean {
    return this.#unsealed.length > 0
  }

  /** Begins an append, or continues one that has paused. */
  beginAppend(owner: Owner, at: number | undefined): void {
    this.#owner = owner
    this.#appendAt = at
  }

  /** Forgets the envelopes from an offset on, whose bytes are discarded. */
  discardFrom(at: number): void {
    while ((this.#unsealed.at(-1)?.from ?? -1) >= at) this.#unsealed.pop()
  }

  /** Validates the option `encrypt` of an event, and writes the content type of its envelope. Returns the kind of its payload. */
  writeType(encrypt: unknown, contentType: unknown, payload: unknown, event: Named): number {
    this.#readOption(encrypt, event)
    const kind = this.#readType(contentType, payload, event)
    if (this.#except !== undefined && kindOf(this.#contentType) !== PAYLOAD_KIND.json) {
      throw noObject(event)
    }
    this.#packer.raw(this.#except === undefined ? TYPE_BYTES : JSON_TYPE_BYTES)
    return kind
  }

  #readOption(encrypt: unknown, event: Named): void {
    if (this.isSynchronous) {
      const problem =
        'may have to wait for the vault, which appendSync() cannot: use await append()'
      throw invalidArgument(`${event.argument}.encrypt`, problem)
    }
    if (!isRecord(encrypt)) {
      const problem = `must be an object like { subject }, not ${describe(encrypt)}`
      throw invalidArgument(`${event.argument}.encrypt`, problem)
    }
    const { subject, except } = encrypt as Fields<(typeof KEYS)[number]>
    if (subject === undefined || hasMoreKeys(encrypt, except === undefined ? 1 : 2)) {
      refuseUnknownKeys(encrypt, `${event.argument}.encrypt`, KEYS)
    }
    this.#key = this.#keys.cached(subject as string)
    if (this.#key === undefined) checkSubject(subject, `${event.argument}.encrypt.subject`)
    this.#subject = subject as string
    this.#except =
      except === undefined ? undefined : checkExcept(except, `${event.argument}.encrypt.except`)
  }

  #readType(given: unknown, payload: unknown, event: Named): number {
    const isBytes = isUint8(payload)
    if (given !== undefined)
      this.#contentType = checkContentType(given, `${event.argument}.contentType`)
    else if (payload === undefined) this.#contentType = ''
    else if (isBytes) this.#contentType = BYTES_TYPE
    else this.#contentType = typeof payload === 'string' ? TEXT_TYPE : JSON_TYPE
    const kind = kindOf(this.#contentType)
    if (given !== undefined)
      checkPayloadKind(payload, isBytes, given as string, kind, event, typeOf)
    return isBytes ? PAYLOAD_KIND.bytes : kind
  }

  /** Writes what precedes the payload. */
  begin(): void {
    this.#from = this.#packer.at
    if (this.#except === undefined) this.#writeStart()
  }

  #writeStart(): void {
    const packer = this.#packer
    writeHeader(packer, this.#subject)
    this.#skip(NONCE_BYTES)
    packer.text(this.#contentType)
    packer.u8(0)
  }

  #skip(count: number): void {
    this.#packer.reserve(count)
    this.#packer.at += count
  }

  /** Makes an envelope of the payload that was written since `begin()`. Returns its length. */
  end(entity: string, fact: string, eventAt: number, event: Named): number {
    const packer = this.#packer
    const start = this.#from
    const except = this.#except
    const from = except === undefined ? start : this.#split(except, event)
    this.#skip(TAG_BYTES)
    const to = packer.at
    let textEnd: number | undefined
    if (except !== undefined) {
      this.#skip(Math.ceil((to - from) / 3) * 4 - (to - from))
      textEnd = packer.at
      packer.text('"}')
    }
    const subject = this.#subject
    const owner = this.#owner
    const appendAt = this.#appendAt
    const envelope = { entity, fact, subject, from, to, textEnd, eventAt, owner, appendAt }
    if (this.#key?.isUsable) this.#seal(envelope, this.#key)
    else this.#unsealed.push(envelope)
    return packer.at - start
  }

  /** Replaces a JSON object by its clear members and the start of an envelope with the others. Returns the offset of that. */
  #split(except: readonly string[], event: Named): number {
    const packer = this.#packer
    const json = objectText(packer.bytes.subarray(this.#from, packer.at), event)
    const [clear, secret]: [string[], string[]] = [[], []]
    const tooDeep = () =>
      invalidArgument(`${event.argument}.payload`, `is nested more than ${MAX_DEPTH} levels deep`)
    eachMember(json, tooDeep, (name, at, _, end) => {
      ;(except.includes(name) ? clear : secret).push(json.slice(at, end))
    })
    packer.bytes.fill(0, this.#from, packer.at)
    packer.at = this.#from
    packer.utf8(`{${[...clear, `"${ENVELOPE_MEMBER}":"`].join()}`)
    const from = packer.at
    this.#writeStart()
    packer.utf8(`{${secret.join()}}`)
    return from
  }

  #seal(envelope: Unsealed, key: DataKey): void {
    const { from, to, textEnd } = envelope
    const { bytes } = this.#packer
    key.seal(bytes, from, to, envelope)
    if (textEnd !== undefined) bytes.write(bytes.toString('base64', from, to), from, 'latin1')
  }

  /**
   * Gets the keys that are missing, and seals. An append whose key is not usable loses its plaintext, and cannot be stored. Nothing
   * may be packed meanwhile.
   */
  async sealAll(): Promise<void> {
    // The later parts of a large append that is refused must not wait for the vault again.
    const wanted = this.#unsealed.filter(({ owner }) => owner.refusal === undefined)
    const subjects = [...new Set(wanted.map(({ subject }) => subject))]
    let keys: ReadonlyMap<string, DataKey> | undefined
    let failure: unknown
    try {
      const provided = subjects.length === 0 ? [] : await this.#keys.provide(subjects)
      keys = new Map(provided.map((key) => [key.subject, key]))
    } catch (error) {
      failure = error
    }
    for (const envelope of this.#unsealed.splice(0)) {
      const key = keys?.get(envelope.subject)
      if (key?.isUsable) this.#seal(envelope, key)
      else this.#refuse(envelope, key?.error() ?? failure)
    }
  }

  #refuse({ from, to, textEnd = to, eventAt, owner, appendAt }: Unsealed, error: unknown): void {
    const { bytes } = this.#packer
    bytes.fill(0, from, textEnd)
    owner.refusal ??= error
    makeUnsatisfiable(bytes, appendAt, eventAt)
  }
}

function checkExcept(value: unknown, argument: string): readonly string[] {
  if (!Array.isArray(value)) {
    throw invalidArgument(argument, `must be an array of field names, not ${describe(value)}`)
  }
  const names = checkStrings(value, argument)
  if (names.includes(ENVELOPE_MEMBER)) {
    throw invalidArgument(argument, `cannot have '${ENVELOPE_MEMBER}', which holds the envelope`)
  }
  return names
}

/** The engine checks the content types that it sees, but this one is encrypted. */
function checkContentType(value: unknown, argument: string): string {
  const type = wellFormed(value, argument)
  if (type.includes('\0')) throw invalidArgument(argument, 'contains a NUL character')
  const length = Buffer.byteLength(type)
  if (length <= CONTENT_TYPE_MAX_BYTES) return type
  throw limitExceeded(argument, 'bytes', CONTENT_TYPE_MAX_BYTES, length)
}

/** Returns the text of a JSON object. It may have been given as bytes, which nothing has checked. */
function objectText(bytes: Buffer, event: Named): string {
  const json = bytes.toString('utf8')
  try {
    if (isUtf8(bytes) && isRecord(parseJson(json))) return json
  } catch {
    // Its message would quote the plaintext.
  }
  throw noObject(event)
}

const noObject = (event: Named): Error =>
  invalidArgument(
    `${event.argument}.payload`,
    'must be a JSON object, because encrypt.except names its fields',
  )

// Packs encrypted payloads. If a payload's data key is not cached, the plaintext is packed with room for the envelope,
// and is encrypted in place when the key arrives. This way the event is still copied during the call, and keeps its
// place in the order of appends.

import { EVENT, EVENT_FLAG, PAYLOAD_KIND } from '../../core/addon/layouts.js'
import type {
  EncodedAppend,
  EncodedEvent,
  EnvelopeWriter,
  PayloadWriter,
} from '../../core/append/event-encoder.js'
import { ENVELOPE_TYPE, JSON_ENVELOPE_TYPE } from '../../core/codec/envelope-type.js'
import { memberPath } from '../../core/codec/json.js'
import type { Packer } from '../../core/codec/packer.js'
import {
  BYTES_TYPE,
  checkPayloadKind,
  JSON_TYPE,
  kindOf,
  TEXT_TYPE,
} from '../../core/codec/payload.js'
import { invalidArgument, limitExceeded } from '../../core/errors/errors.js'
import { stringifyJson } from '../../core/loop/platform.js'
import type { CheckedFilter } from '../../core/read/checked-filter.js'
import { isUint8 } from '../../core/validate/bytes.js'
import { wellFormed } from '../../core/validate/text.js'
import { NONCE_BYTES, TAG_BYTES } from '../codec/cipher.js'
import {
  checkSubject,
  type DataKey,
  type DataKeys,
  ENVELOPE_MEMBER,
  type EventNames,
  writeHeader,
} from '../codec/envelope.js'
import { isIndexTag } from '../codec/index-tags.js'
import type { ClearFields, FactField } from '../read/declaration-history.js'
import { type DeclaredFact, withFormerNames } from '../read/declarations.js'
import type { KnownDeclarations } from '../read/known-declarations.js'
import type { PersonalData } from '../read/personal-data.js'
import { EncryptedConditions } from './encrypted-conditions.js'
import {
  declaredSubject,
  type EncryptOption,
  indexTagsOf,
  namesFields,
  readEncryptOption,
  refuseContradiction,
  refuseFormerClearNames,
  refuseMistypedNames,
} from './encrypted-event.js'
import { fieldsOf, type NamedEvent, type PayloadField } from './payload-fields.js'

const CONTENT_TYPE_MAX_BYTES = 256
const ENCRYPT_SUBJECT = ['encrypt', 'subject']
const TYPE_BYTES = Buffer.from(ENVELOPE_TYPE)
const JSON_TYPE_BYTES = Buffer.from(JSON_ENVELOPE_TYPE)

/** A store's encryption settings, as appends need them. */
export interface Encryption {
  readonly keys: Pick<DataKeys, 'provided' | 'provide'>
  /** Whether the schema of a declared fact has confirmed the names in its declaration. */
  isVerified(fact: string): boolean
  /** Whether the store's token is limited to a tenant. */
  readonly isLimited: boolean
}

/** An envelope in the buffer, between `from` and `to`, that still holds plaintext. */
interface PendingEnvelope extends EventNames {
  readonly subject: string
  readonly from: number
  readonly to: number
  /** Where its base64 will end, if it is a member of a JSON object. The base64 also begins at `from`. */
  readonly textEnd: number | undefined
  readonly eventAt: number
  readonly owner: EncodedAppend
  /** What the store must record before it has the envelope, so that no filter misses it. Usually undefined. */
  readonly records: readonly FilterRecord[] | undefined
}

/** A field that another version of the declaration leaves clear, or the clear fields of a fact that is not personal. */
type FilterRecord = { readonly contested: FactField } | { readonly undeclared: ClearFields }

/** Describes a payload without revealing its content. */
const typeOf = (payload: unknown): string => `a value of the type ${typeof payload}`

export class EnvelopePacker implements EnvelopeWriter {
  /** Whether the append that is being packed cannot wait for the vault. */
  isSynchronous = false
  /** Whether the append that is being packed has an envelope. */
  hasAny = false
  readonly conditions: EncryptedConditions
  readonly #packer: Packer
  readonly #encryption: Encryption
  readonly #declarations: KnownDeclarations
  #pending: PendingEnvelope[] = []
  #owner: EncodedAppend = {}
  // The remaining fields describe the event that is being packed.
  #subject = ''
  #key: DataKey | undefined
  #except: readonly string[] | undefined
  /** Set if the payload had to be serialised before it is packed. */
  #fields: readonly PayloadField[] | undefined
  #indexTags: readonly string[] | undefined
  #records: readonly FilterRecord[] | undefined
  #contentType = ''
  #from = 0

  constructor(packer: Packer, encryption: Encryption, declarations: KnownDeclarations) {
    this.#declarations = declarations
    this.#packer = packer
    this.#encryption = encryption
    this.conditions = new EncryptedConditions(packer, declarations)
  }

  /**
   * Whether the buffer contains plaintext, searches or conditions on unchecked fields. If so, it must not be handed
   * over until `encryptAll()` has resolved.
   */
  get hasPending(): boolean {
    return this.#pending.length > 0 || this.conditions.hasSearches || this.conditions.hasUnchecked
  }

  /** Adds the event's entries in the blind index. Entries that the caller has copied from another event are dropped. */
  tagsFor(given: unknown): unknown {
    const indexTags = this.#indexTags
    if (indexTags !== undefined && Array.isArray(given))
      return [...given.filter((tag) => !isIndexTag(tag)), ...indexTags]
    return given === undefined ? indexTags : given
  }

  /** Whether `end()` writes the payload, so that the caller need not. */
  get hasPayload(): boolean {
    return this.#fields !== undefined
  }

  /**
   * Whether envelopes without blind index entries may be appended. The program that declares a fact may import
   * envelopes from before a field became searchable. A tenant may not, because one such envelope would make the
   * searches over all tenants fail.
   */
  acceptsUnindexed(fact: string): boolean {
    return !this.#encryption.isLimited && this.#declarations.own.has(fact)
  }

  /** Begins an append, or continues one that has paused. */
  beginAppend(owner: EncodedAppend, at: number): void {
    this.#owner = owner
    this.hasAny = false
    this.conditions.beginAppend(owner, at)
  }

  /** Forgets the envelopes at and after an offset, because their bytes are being discarded. */
  discardFrom(at: number): void {
    while ((this.#pending.at(-1)?.from ?? -1) >= at) this.#pending.pop()
    this.conditions.discardFrom(at)
  }

  addCondition(filters: readonly CheckedFilter[], afterAt: number, argument: string): void {
    this.conditions.add(filters, afterAt, argument)
    if (!this.isSynchronous) this.conditions.addIfUnchecked(filters, afterAt, argument)
    if (this.isSynchronous && this.conditions.hasSearches) throw mayWait(argument)
  }

  /**
   * Decides how an event is encrypted, and writes the content type of its envelope. Returns the kind of its payload.
   */
  writeType(plain: EncodedEvent, writer: PayloadWriter): number {
    const declared = this.#declarations.personal?.facts.get(plain.fact)
    if (this.isSynchronous) throw mayWait(`${writer.argument}.${declared ? 'fact' : 'encrypt'}`)
    const { encrypt, payload } = plain
    const option = encrypt === undefined ? undefined : readEncryptOption(encrypt, writer)
    if (option !== undefined) this.#useSubject(option.subject, writer, ENCRYPT_SUBJECT)
    const kind = this.#readType(plain.contentType, payload, writer)
    const needsFields = declared ? namesFields(declared) : option?.except !== undefined
    const isJson = kindOf(this.#contentType) === PAYLOAD_KIND.json
    const wantsFields = isJson && (needsFields || this.#declarations.contested.has(plain.fact))
    const json = wantsFields ? writer.objectText(payload, kind) : undefined
    if (needsFields && json === undefined) {
      const owner = declared ? `the declaration of '${plain.fact}'` : 'encrypt.except'
      const problem = `must be a JSON object, because ${owner} names its fields`
      throw invalidArgument(`${writer.argument}.payload`, problem)
    }
    this.#fields = json === undefined ? undefined : fieldsOf(json, writer)
    if (declared === undefined) this.#applyOption(option as EncryptOption, plain, isJson, writer)
    else this.#applyDeclaration(declared, option, plain, writer)
    this.#packer.raw(this.#except === undefined ? TYPE_BYTES : JSON_TYPE_BYTES)
    return kind
  }

  #useSubject(subject: unknown, event: NamedEvent, path: readonly string[]): void {
    this.#key = this.#encryption.keys.provided(subject as string)
    if (this.#key === undefined) checkSubject(subject, memberPath(event.argument, path))
    this.#subject = subject as string
  }

  #applyOption(
    { except }: EncryptOption,
    { fact }: EncodedEvent,
    isJson: boolean,
    event: NamedEvent,
  ): void {
    this.#except = except
    this.#indexTags = undefined
    this.#records = undefined
    if (!isJson) return
    const fields = this.#fields ?? []
    if (except !== undefined)
      refuseMistypedNames(except, except, fields, () => `${event.argument}.encrypt.except`, false)
    const undeclared = [fact, except ?? []] as const
    this.conditions.refuseUnmatchable(...undeclared)
    if (!this.#declarations.history.accountsFor(undeclared)) this.#records = [{ undeclared }]
  }

  #applyDeclaration(
    declared: DeclaredFact,
    option: EncryptOption | undefined,
    plain: EncodedEvent,
    event: NamedEvent,
  ): void {
    const { except, searchable } = declared
    const fields = this.#fields ?? []
    const own = this.#declarations.own.get(plain.fact)
    const subject = declaredSubject(declared, own, plain, fields, event)
    if (option !== undefined)
      refuseContradiction(option, { subject, except: own?.except ?? except }, event)
    this.#useSubject(subject, event, declared.subject)
    if (declared.formerly !== undefined) refuseFormerClearNames(declared, fields, event)
    if (!this.#encryption.isVerified(plain.fact)) {
      const listed = withFormerNames(declared, [...except, ...searchable])
      for (const list of ['except', 'searchable'] as const) {
        const argument = () => memberPath('encryption.personal', [plain.fact, list])
        refuseMistypedNames(declared[list], listed, fields, argument, true)
      }
    }
    const contested = this.#declarations.contested
      .get(plain.fact)
      ?.filter((name) => fields.some((field) => field.name === name))
    this.#records = contested?.length
      ? contested.map((name) => ({ contested: [plain.fact, name] }))
      : undefined
    this.#except = except.length === 0 ? undefined : except
    const { index } = this.#declarations.personal as PersonalData
    this.#indexTags = indexTagsOf(declared, fields, index, event)
  }

  #readType(given: unknown, payload: unknown, event: NamedEvent): number {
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
    if (this.#fields === undefined) this.#writeStart()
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

  /** Copies the plaintext that was written from an offset on, before `end()` encrypts it. */
  plaintextFrom(from: number): { content: string | Uint8Array; isJson: boolean; subject: string } {
    const { bytes, at } = this.#packer
    const content = this.#fields
      ? `{${this.#fields.map(({ text }) => text)}}`
      : Buffer.from(bytes.subarray(from, at))
    const isJson = kindOf(this.#contentType) === PAYLOAD_KIND.json
    return { content, isJson, subject: this.#subject }
  }

  /** Turns the payload that was written since `begin()` into an envelope, and returns the envelope's length. */
  end(entity: string, fact: string, eventAt: number): number {
    const packer = this.#packer
    const start = this.#from
    const except = this.#except
    const from = this.#fields === undefined ? start : this.#writeFields(this.#fields)
    this.#skip(TAG_BYTES)
    const to = packer.at
    let textEnd: number | undefined
    if (except !== undefined) {
      this.#skip(Math.ceil((to - from) / 3) * 4 - (to - from))
      textEnd = packer.at
      packer.text('"}')
    }
    this.hasAny = true
    const subject = this.#subject
    const owner = this.#owner
    const records = this.#records
    const envelope = {
      entity,
      fact,
      subject,
      from,
      to,
      textEnd,
      eventAt,
      owner,
      records,
    }
    if (records === undefined && this.#key?.isUsable) this.#encrypt(envelope, this.#key)
    else this.#pending.push(envelope)
    return packer.at - start
  }

  /** Writes any clear fields, then the start of an envelope with the other fields. Returns the envelope's offset. */
  #writeFields(fields: readonly PayloadField[]): number {
    const packer = this.#packer
    const except = this.#except
    let [clear, secret] = ['{', '']
    for (const { name, text } of fields) {
      if (except?.includes(name)) clear += `${text},`
      else secret += secret === '' ? text : `,${text}`
    }
    this.#fields = undefined
    if (except !== undefined) packer.utf8(`${clear}"${ENVELOPE_MEMBER}":"`)
    const from = packer.at
    this.#writeStart()
    packer.utf8(`{${secret}}`)
    return from
  }

  #encrypt(envelope: PendingEnvelope, key: DataKey): void {
    const { from, to, textEnd } = envelope
    const { bytes } = this.#packer
    key.encrypt(bytes, from, to, envelope)
    if (textEnd !== undefined) bytes.write(bytes.toString('base64', from, to), from, 'latin1')
  }

  /**
   * Fetches the missing keys, encrypts the waiting envelopes, and completes the searches in conditions. If a key is
   * unusable, the plaintext is wiped and its append is refused. Nothing may be packed until this resolves.
   */
  async encryptAll(): Promise<void> {
    if (this.conditions.hasUnchecked) await this.conditions.awaitChecks()
    await Promise.all([this.#encryptPending(), this.conditions.skipErased()])
  }

  async #encryptPending(): Promise<void> {
    // Once a large append has been refused, its later parts must not wait for the vault again.
    const wanted = this.#pending.filter(({ owner }) => owner.refusal === undefined)
    const subjects = [...new Set(wanted.map(({ subject }) => subject))]
    let keys: ReadonlyMap<string, DataKey> | undefined
    let failure: unknown
    try {
      const provided = subjects.length === 0 ? [] : await this.#encryption.keys.provide(subjects)
      keys = new Map(provided.map((key) => [key.subject, key]))
    } catch (error) {
      failure = error
    }
    const unrecorded = await this.#record(
      wanted.filter(({ subject, records }) => records && keys?.get(subject)?.isUsable),
    )
    for (const envelope of this.#pending.splice(0)) {
      const key = keys?.get(envelope.subject)
      if (unrecorded.has(envelope)) this.#refuse(envelope, unrecorded.get(envelope))
      else if (key?.isUsable) this.#encrypt(envelope, key)
      else this.#refuse(envelope, key?.error() ?? failure)
    }
  }

  /** Returns the errors of the envelopes whose records could not be written. */
  async #record(envelopes: readonly PendingEnvelope[]): Promise<Map<PendingEnvelope, unknown>> {
    const { onContested, onUndeclared } = this.#declarations
    const records = new Map<string, Promise<void> | undefined>()
    const errors = new Map<PendingEnvelope, unknown>()
    for (const envelope of envelopes)
      for (const one of envelope.records ?? []) {
        const key = stringifyJson(one)
        if (!records.has(key))
          records.set(
            key,
            'contested' in one ? onContested?.(one.contested) : onUndeclared?.(one.undeclared),
          )
        await records.get(key)?.catch((error: unknown) => errors.set(envelope, error))
      }
    return errors
  }

  #refuse({ from, to, textEnd = to, eventAt, owner }: PendingEnvelope, error: unknown): void {
    const { bytes } = this.#packer
    bytes.fill(0, from, textEnd)
    owner.refusal ??= error
    bytes[eventAt + EVENT.flags] = (bytes[eventAt + EVENT.flags] as number) | EVENT_FLAG.refused
  }
}

const mayWait = (argument: string): Error =>
  invalidArgument(
    argument,
    'may have to wait for the vault, which appendSync() cannot do: use await append()',
  )

/** Validates a content type here, because the engine cannot check one that is inside an envelope. */
function checkContentType(value: unknown, argument: string): string {
  const type = wellFormed(value, argument)
  if (type.includes('\0')) throw invalidArgument(argument, 'contains a NUL character')
  const length = Buffer.byteLength(type)
  if (length <= CONTENT_TYPE_MAX_BYTES) return type
  throw limitExceeded(argument, 'bytes', CONTENT_TYPE_MAX_BYTES, length)
}

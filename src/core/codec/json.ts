// Writes JSON directly into the packed buffer, in one pass. The text equals that of JSON.stringify(). However, a value
// that JSON.stringify() would silently change, such as NaN or a Date, is rejected with an error that names its path.
import {
  isAnyArrayBuffer,
  isBigIntObject,
  isBooleanObject,
  isBoxedPrimitive,
  isDataView,
  isDate,
  isMap,
  isNativeError,
  isNumberObject,
  isPromise,
  isRegExp,
  isSet,
  isStringObject,
  isWeakMap,
  isWeakSet,
} from 'node:util/types'
import { describe } from '../errors/describe.js'
import { invalidArgument, limitExceeded, PAYLOAD_MAX_BYTES, wrapThrown } from '../errors/errors.js'
import { MAX_APPEND_BYTES } from '../limits.js'
import { stringifyJson } from '../loop/platform.js'
import { NotAwaited } from '../read/not-awaited.js'
import { NOT_UNICODE } from '../validate/text.js'
import { MAX_DEPTH } from './json-members.js'
import {
  arrayProblem,
  DATE_REFUSED,
  hasOwnToJson,
  instanceProblem,
  isTemporal,
  TEMPORAL_REFUSED,
} from './lost-in-json.js'
import { Packer } from './packer.js'

// Strings up to this length are encoded by a loop in JavaScript, longer ones by the runtime.
const SHORT_STRING = 48

const QUOTE = 0x22
const BACKSLASH = 0x5c
const COMMA = 0x2c
const COLON = 0x3a

// Finds a quote, a backslash or a character below the space. All others need no escape in JSON.
const NEEDS_ESCAPE = /[^ !#-[\]-\uffff]/

const IDENTIFIER = /^[A-Za-z_$][\w$]*$/

interface RawJson {
  readonly rawJSON: string
}

/** JSON text that is stored verbatim. The code that creates one must have validated the text. */
export class JsonText implements RawJson {
  readonly rawJSON: string

  constructor(rawJSON: string) {
    this.rawJSON = rawJSON
  }
}

// biome-ignore lint/style/noRestrictedGlobals: it is taken when the package is loaded
const { isRawJSON } = JSON as JSON & { isRawJSON(value: unknown): boolean }

export const isRawJson = (value: unknown): value is RawJson =>
  value instanceof JsonText || isRawJSON(value)

/** Returns what to write in place of an instance or a bigint, or undefined to treat it as usual. */
type StandIn = (value: unknown) => unknown

/** Writes the JSON values of one submission. Its stacks hold the path to the value that is being written. */
export class JsonWriter {
  readonly #packer: Packer
  readonly #objects: object[] = []
  readonly #keys: (string | number)[] = []
  #field = ''
  #index: number | undefined
  #start = 0
  readonly #maxPayloadBytes: number
  readonly #standIn: StandIn | undefined

  constructor(packer: Packer, maxPayloadBytes = PAYLOAD_MAX_BYTES, standIn?: StandIn) {
    this.#standIn = standIn
    this.#packer = packer
    this.#maxPayloadBytes = maxPayloadBytes
  }

  /**
   * Aborts writing a value once it exceeds the limit for a whole append. A small object can produce a huge text if it
   * refers to the same parts many times.
   */
  readonly #refuseIfHuge = (needed: number): void => {
    const actual = needed - this.#start
    if (actual <= MAX_APPEND_BYTES) return
    const limit = this.#field === 'payload' ? this.#maxPayloadBytes : PAYLOAD_MAX_BYTES
    throw limitExceeded(this.#path(0), 'bytes', limit, actual)
  }

  /**
   * Writes a value, which must not be undefined. Errors name it `events[index].field`, or just `field` without an
   * index.
   */
  write(value: unknown, field: string, index?: number): void {
    this.#field = field
    this.#index = index
    this.#start = this.#packer.at
    this.#packer.beforeGrowing = this.#refuseIfHuge
    try {
      if (this.#value(value, '', undefined)) return
    } catch (error) {
      const path = this.#path(this.#keys.length)
      this.#objects.length = 0
      this.#keys.length = 0
      throw wrapThrown(path, error)
    } finally {
      this.#packer.beforeGrowing = undefined
    }
    throw this.#refuse('has a toJSON() that returns nothing')
  }

  /**
   * Writes a value, preceded by its comma and key. Returns false, and writes nothing, if the value is undefined.
   * `converted` means that the value is the result of a toJSON(), so its own toJSON() is not called.
   */
  #value(
    value: unknown,
    key: string | number,
    prefix: string | undefined,
    converted = false,
  ): boolean {
    switch (typeof value) {
      case 'string':
        this.#commaAndKey(key, prefix)
        this.#string(value)
        return true
      case 'number':
        this.#commaAndKey(key, prefix)
        this.#number(value, key, prefix)
        return true
      case 'boolean':
        this.#commaAndKey(key, prefix)
        this.#ascii(value ? 'true' : 'false')
        return true
      case 'undefined':
        return false
      case 'object':
        if (value === null) {
          this.#commaAndKey(key, prefix)
          this.#ascii('null')
          return true
        }
        return this.#object(value, key, prefix, converted)
      case 'symbol':
        throw this.#refuseAt(key, prefix, 'is a symbol, which JSON cannot hold')
      default: {
        const toJSON = converted ? undefined : toJsonOf(value as object)
        if (toJSON !== undefined) return this.#converted(toJSON, value, key, prefix)
        const standIn = this.#standIn?.(value)
        if (standIn !== undefined) return this.#value(standIn, key, prefix, true)
        const advice =
          typeof value === 'bigint' ? ': convert it to a string, or define a toJSON()' : ''
        throw this.#refuseAt(key, prefix, `is a ${typeof value}, which JSON cannot hold${advice}`)
      }
    }
  }

  #converted(
    toJSON: (key: string) => unknown,
    value: unknown,
    key: string | number,
    prefix: string | undefined,
  ): boolean {
    return this.#value(toJSON.call(value, String(key)), key, prefix, true)
  }

  /**
   * Writes the comma and the key that precede a member of an object or array. The prefix is empty for the first
   * member, and undefined for the outermost value.
   */
  #commaAndKey(key: string | number, prefix: string | undefined): void {
    if (prefix === undefined) return
    if (prefix !== '') this.#packer.u8(COMMA)
    if (typeof key === 'string') {
      this.#string(key)
      this.#packer.u8(COLON)
    }
  }

  #object(
    value: object,
    key: string | number,
    prefix: string | undefined,
    converted: boolean,
  ): boolean {
    const prototype: unknown = Object.getPrototypeOf(value)
    const plain = prototype === Object.prototype || prototype === Array.prototype
    if (!plain && prototype !== null) {
      const standIn = this.#standIn?.(value)
      if (standIn !== undefined) return this.#value(standIn, key, prefix, true)
      this.#refuseKind(mistakenKind(value), key, prefix)
      if (isDate(value) && (converted || !hasOwnToJson(value)))
        throw this.#refuseAt(key, prefix, DATE_REFUSED)
      if (isTemporal(value) && (converted || !hasOwnToJson(value)))
        throw this.#refuseAt(key, prefix, TEMPORAL_REFUSED)
    }
    const toJSON = converted ? undefined : toJsonOf(value)
    if (toJSON !== undefined) return this.#converted(toJSON, value, key, prefix)
    if (!plain) {
      if (isRawJson(value)) return this.#raw(value.rawJSON, key, prefix)
      if (isBoxedPrimitive(value)) return this.#value(unboxed(value), key, prefix, true)
      if (prototype !== null) {
        this.#refuseKind(opaqueKind(value), key, prefix)
        const problem = instanceProblem(value)
        if (problem !== undefined) throw this.#refuseAt(key, prefix, problem)
      }
    }
    this.#enter(value, key, prefix)
    if (Array.isArray(value)) this.#array(value)
    else this.#members(value)
    this.#objects.pop()
    this.#keys.pop()
    return true
  }

  /** Writes the text of a JSON.rawJSON() as it is. */
  #raw(text: string, key: string | number, prefix: string | undefined): boolean {
    this.#commaAndKey(key, prefix)
    if (!this.#packer.text(text)) throw this.#refuseAt(key, prefix, NOT_UNICODE)
    return true
  }

  #enter(value: object, key: string | number, prefix: string | undefined): void {
    this.#commaAndKey(key, prefix)
    if (this.#objects.includes(value)) throw this.#refuseAt(key, prefix, 'contains itself')
    if (this.#objects.length >= MAX_DEPTH) {
      throw this.#refuse(`is nested more than ${MAX_DEPTH} levels deep`)
    }
    this.#objects.push(value)
    this.#keys.push(key)
  }

  #array(value: readonly unknown[]): void {
    const problem = arrayProblem(value)
    if (problem !== undefined) throw this.#refuse(problem, this.#keys.length)
    const packer = this.#packer
    packer.u8(0x5b)
    const length = value.length
    for (let i = 0; i < length; i++) {
      if (!this.#value(value[i], i, i === 0 ? '' : ',')) {
        throw this.#refuseAt(i, '', 'is undefined, which an array in JSON cannot hold (null can)')
      }
    }
    packer.u8(0x5d)
  }

  #members(value: object): void {
    const packer = this.#packer
    packer.u8(0x7b)
    let prefix = ''
    for (const key of Object.keys(value)) {
      if (this.#value((value as Record<string, unknown>)[key], key, prefix)) prefix = ','
    }
    packer.u8(0x7d)
  }

  #number(value: number, key: string | number, prefix: string | undefined): void {
    if (!Number.isFinite(value)) {
      throw this.#refuseAt(key, prefix, `is ${value}, which JSON cannot hold`)
    }
    if (value < 2 ** 31 && value >= 0 && Number.isInteger(value)) this.#digits(value)
    else this.#ascii(String(value))
  }

  /** Writes a small integer without making a string of it. */
  #digits(value: number): void {
    const packer = this.#packer
    let count = 1
    for (let rest = value; rest >= 10; rest = (rest / 10) | 0) count++
    packer.reserve(count)
    const { bytes } = packer
    let rest = value
    for (let at = packer.at + count - 1; at >= packer.at; at--) {
      const tenth = (rest / 10) | 0
      bytes[at] = 0x30 + rest - tenth * 10
      rest = tenth
    }
    packer.at += count
  }

  /** Writes a short ASCII string that needs no escaping. */
  #ascii(value: string): void {
    const packer = this.#packer
    packer.reserve(value.length)
    const { bytes, at } = packer
    for (let i = 0; i < value.length; i++) bytes[at + i] = value.charCodeAt(i)
    packer.at = at + value.length
  }

  #string(value: string): void {
    const packer = this.#packer
    const length = value.length
    if (length <= SHORT_STRING) {
      packer.reserve(SHORT_STRING + 2)
      const bytes = packer.bytes
      let at = packer.at
      bytes[at++] = QUOTE
      let i = 0
      for (; i < length; i++) {
        const unit = value.charCodeAt(i)
        if (unit > 0x7f || unit < 0x20 || unit === QUOTE || unit === BACKSLASH) break
        bytes[at + i] = unit
      }
      if (i === length) {
        bytes[at + length] = QUOTE
        packer.at = at + length + 1
        return
      }
    }
    if (NEEDS_ESCAPE.test(value) || !value.isWellFormed()) packer.utf8(stringifyJson(value))
    else {
      packer.u8(QUOTE)
      packer.utf8(value)
      packer.u8(QUOTE)
    }
  }

  #refuseKind(kind: string | undefined, key: string | number, prefix: string | undefined): void {
    if (kind !== undefined) {
      throw this.#refuseAt(key, prefix, `is ${kind}, which JSON cannot hold`)
    }
  }

  #refuseAt(key: string | number, prefix: string | undefined, problem: string): Error {
    if (prefix !== undefined) this.#keys.push(key)
    return this.#refuse(problem, prefix !== undefined ? this.#keys.length : 0)
  }

  #refuse(problem: string, depth = 0): Error {
    return invalidArgument(this.#path(depth), problem)
  }

  /** Names a value by the keys that lead to it. */
  #path(depth: number): string {
    const start = this.#index === undefined ? this.#field : `events[${this.#index}].${this.#field}`
    // The first key is that of the value itself, which the field already names.
    return memberPath(start, this.#keys.slice(1, Math.max(depth, 1)))
  }
}

/** Returns a function that encodes values, reusing one buffer. Each result is valid until the next call. */
export function jsonEncoder(standIn?: StandIn): (value: unknown, name: string) => Buffer {
  let idle: Packer | undefined
  return (value, name) => {
    // A getter or a toJSON() may call this function again.
    const packer = idle ?? new Packer()
    idle = undefined
    new JsonWriter(packer, PAYLOAD_MAX_BYTES, standIn).write(value, name)
    const json = packer.bytes.subarray(0, packer.at)
    packer.reset()
    idle = packer
    return json
  }
}

/** Names a member of a value by the keys that lead to it, as in `payload.lines[0].sku`. */
export function memberPath(value: string, keys: readonly PropertyKey[]): string {
  let path = value
  for (const key of keys) {
    const name = String(key)
    if (typeof key === 'number') path += `[${name}]`
    else path += IDENTIFIER.test(name) ? `.${name}` : `[${stringifyJson(name)}]`
  }
  return path
}

/** Returns the toJSON() of a value, which JSON.stringify calls first, if it has one. */
function toJsonOf(value: object): ((key: string) => unknown) | undefined {
  const { toJSON } = value as { toJSON?: unknown }
  return typeof toJSON === 'function' ? (toJSON as (key: string) => unknown) : undefined
}

/** Returns the primitive in a boxed one, as JSON.stringify does: numbers and strings are converted by their methods. */
function unboxed(value: object): unknown {
  if (isNumberObject(value)) return +(value as unknown as number)
  if (isStringObject(value)) return `${value as unknown as string}`
  if (isBooleanObject(value)) return Boolean.prototype.valueOf.call(value)
  if (isBigIntObject(value)) return BigInt.prototype.valueOf.call(value)
  return Symbol.prototype.valueOf.call(value)
}

const BUFFER_TO_JSON: unknown = Buffer.prototype.toJSON

/** Describes an object that was probably passed by mistake, even if it has a toJSON(). Returns undefined for others. */
function mistakenKind(value: object): string | undefined {
  if (isPromise(value) || typeof (value as { then?: unknown }).then === 'function') {
    return 'a promise (await it first)'
  }
  if (value instanceof NotAwaited) return 'a read (await its toArray() first)'
  if (isDate(value) && Number.isNaN(Date.prototype.getTime.call(value))) return 'an invalid Date'
  if (ArrayBuffer.isView(value) && toJsonOf(value) === BUFFER_TO_JSON) {
    return "a Buffer (take its toString('base64'))"
  }
  return undefined
}

/** Describes an object whose content is not in its properties, so JSON would lose it. Returns undefined for others. */
function opaqueKind(value: object): string | undefined {
  if (ArrayBuffer.isView(value)) {
    return isDataView(value) ? 'a DataView' : 'a typed array (Array.from() makes an array of it)'
  }
  if (isAnyArrayBuffer(value)) return 'an ArrayBuffer'
  if (isMap(value) || isSet(value)) return describe(value)
  if (isWeakMap(value)) return 'a WeakMap'
  if (isWeakSet(value)) return 'a WeakSet'
  // biome-ignore lint/style/noRestrictedGlobals: this creates none.
  if (value instanceof WeakRef) return 'a WeakRef'
  if (isNativeError(value)) return 'an Error (take its message, for example)'
  if (isRegExp(value)) return 'a RegExp (take its source)'
  if (Array.isArray(value) || Object.keys(value).length > 0) return undefined
  const kind = Object.prototype.toString.call(value).slice(8, -1)
  return kind === 'Object' ? undefined : `a ${kind} without properties`
}

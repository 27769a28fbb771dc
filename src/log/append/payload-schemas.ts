// Validates payloads against a store's schemas. Every payload passes through here while its event is packed, whichever
// call appends it. Payloads are never validated when they are read: they either passed on the way in, or predate the
// schemas. They are only searched for missing fields, by `read/required-fields.ts`.

import { isUtf8 } from 'node:buffer'
import { isDeepStrictEqual } from 'node:util'
import { isNativeError } from 'node:util/types'
import { describe, isRecord } from '../../base/describe.js'
import {
  CodedError,
  invalidArgument,
  limitExceeded,
  PAYLOAD_MAX_BYTES,
  payloadRefused,
} from '../../base/errors.js'
import { withheld } from '../../base/impersonal.js'
import { packingBudget, type TurnOwner } from '../../base/loop/turn-budget.js'
import { parseJson } from '../../base/platform.js'
import { isSystemEvent } from '../../base/system-events.js'
import { isThenable } from '../../base/thenable.js'
import { isBytes, isUint8 } from '../../base/validate/bytes.js'
import { suggest } from '../../base/validate/suggestion.js'
import { PAYLOAD_KIND } from '../../native/layouts.js'
import type { Schemas, StandardSchemaResult, StandardSchemaV1 } from '../../types/index.js'
import { isRawJson, memberPath } from '../codec/json.js'
import { kindOf } from '../codec/payload.js'
import type { JsonSchema } from '../codec/required-members.js'
import { isEnvelopeType } from '../personal/codec/envelope.js'
import type { Declarations } from '../personal/read/declarations.js'
import type { KnownDeclarations } from '../personal/read/known-declarations.js'
import { RequiredFields } from '../read/required-fields.js'
import { withOriginalDigits } from './schema-digits.js'

/** The output of an asynchronous schema. The wrapper keeps it from being validated a second time. */
class ValidatedPayload {
  readonly payload: unknown
  readonly input: unknown

  constructor(payload: unknown, input: unknown) {
    this.payload = payload
    this.input = input
  }
}

/** The payload of an exported event. It is already the output of a schema, so it is validated but stored unchanged. */
export class ExportedPayload {
  readonly payload: unknown
  /** Set for what is left of a redacted payload. It would match no schema, so it is not validated. */
  readonly isOpaque: boolean

  constructor(payload: unknown, isOpaque: boolean) {
    this.payload = payload
    this.isOpaque = isOpaque
  }
}

/** Counts the unsettled appends that were made between two calls of `settled()`. */
interface UnsettledAppends {
  count: number
  onNone?: () => void
}

/**
 * The errors that `check()` threw because a schema returned a promise. `append()` recognises them, and awaits the
 * schema.
 */
const asyncSchemaErrors = new WeakSet<object>()

/** A server's rules for encrypted payloads (envelopes), which it cannot validate. */
export interface EnvelopeRules {
  /** The facts whose payloads may be envelopes. */
  readonly encrypted: ReadonlySet<string>
  /** The facts that are declared as personal. Their payloads must be envelopes. */
  readonly personal: Declarations
  /** The facts that are declared as clear. */
  readonly clear?: readonly string[]
}

/** Validates the options `schemas` and `onMissingField` of a program's own store. */
export function programSchemas(
  given: unknown,
  onMissingField: unknown,
): PayloadSchemas | undefined {
  const argument = 'options.onMissingField'
  if (onMissingField !== undefined && onMissingField !== 'warn' && onMissingField !== 'fail')
    throw invalidArgument(argument, `must be 'warn' or 'fail', not ${describe(onMissingField)}`)
  const fails = onMissingField === 'fail'
  if (given === undefined) {
    if (!fails) return undefined
    throw invalidArgument(argument, 'needs options.schemas, which say what fields are required')
  }
  const schemas = new PayloadSchemas(given)
  const schemaOf = (fact: string) => schemas.outputOf(fact, LENIENT)
  schemas.requiredFields = new RequiredFields(schemas.facts, schemaOf, fails)
  return schemas
}

/** Asks zod, arktype and valibot to leave out the parts that JSON Schema cannot express, instead of throwing. */
const LENIENT = {
  unrepresentable: 'any',
  override({ zodSchema, jsonSchema }: ZodConversion): void {
    if (zodSchema?._zod?.def?.type === 'date') jsonSchema.type = 'string'
  },
  fallback: () => ({}),
  errorMode: 'ignore',
}

interface ZodConversion {
  readonly zodSchema?: { readonly _zod?: { readonly def?: { readonly type?: string } } }
  readonly jsonSchema: { type?: string }
}

export class PayloadSchemas {
  /** Undefined in a server, which has no folds or handlers of the program. */
  requiredFields: RequiredFields | undefined
  /** Identifies the facts that are declared as personal, whose payloads must not be quoted in errors. */
  declarations: KnownDeclarations | undefined
  /** A server lowers this to its store's limit. */
  maxPayloadBytes = PAYLOAD_MAX_BYTES
  /** Undefined in a server that has declared facts but no schemas, and so accepts any other payload. */
  readonly #byFact: ReadonlyMap<string, StandardSchemaV1> | undefined
  readonly #rules: EnvelopeRules | undefined
  #hasAsyncSchema = false
  #unsettled: UnsettledAppends = { count: 0 }

  /** Only a server passes `rules`, because it cannot decrypt envelopes. A program's own store accepts all envelopes. */
  constructor(schemas: unknown, rules?: EnvelopeRules) {
    this.#rules = rules
    if (schemas === undefined && rules !== undefined) return
    if (!isRecord(schemas)) {
      const problem = `must be an object with a schema for each fact, not ${describe(schemas)}`
      throw invalidArgument('options.schemas', problem)
    }
    this.#byFact = new Map(Object.entries(schemas as Schemas))
    for (const [fact, schema] of this.#byFact) {
      const standard = (schema as Partial<StandardSchemaV1> | null | undefined)?.['~standard']
      if (standard?.version === 1 && typeof standard.validate === 'function') continue
      throw invalidArgument(
        memberPath('options.schemas', [fact]),
        `must be a schema that follows Standard Schema, as those of zod, valibot and arktype do, not ${describe(schema)}`,
      )
    }
  }

  /** The facts that have a schema. */
  get facts(): string[] {
    return [...(this.#byFact?.keys() ?? [])]
  }

  /** Whether the events of a fact have a payload that is not an envelope, as far as its schema shows. */
  needsPlaintext(fact: string): boolean {
    if (this.#rules?.encrypted.has(fact)) return false
    try {
      const result = this.#byFact?.get(fact)?.['~standard'].validate(undefined)
      if (!isThenable(result)) return (result as Result | undefined)?.issues !== undefined
      result.then(undefined, () => {})
      return false
    } catch {
      return true
    }
  }

  /** Returns all fields that a payload of a fact can have, if its schema lists them as Standard JSON Schema. */
  fieldsOf(fact: string): string[] | undefined {
    const { additionalProperties, properties } = this.outputOf(fact) ?? {}
    return additionalProperties === false ? properties && Object.keys(properties) : undefined
  }

  /** Returns the JSON Schema of the output of a fact's schema, if that schema implements Standard JSON Schema. */
  outputOf(fact: string, libraryOptions?: object): JsonSchema | undefined {
    try {
      const standard = this.#byFact?.get(fact)?.['~standard'] as JsonSchemaSource | undefined
      const options = { target: 'draft-07', ...(libraryOptions && { libraryOptions }) }
      return standard?.jsonSchema?.output(options)
    } catch {
      // Not every schema can be written as JSON Schema.
      return undefined
    }
  }

  /** Validates a payload, and returns the value to store. `event` is the event's name in error messages. */
  check(
    entity: string,
    fact: string,
    given: unknown,
    contentType: unknown,
    event: string,
    isEncrypted: boolean,
  ): unknown {
    if (given instanceof ValidatedPayload) return given.payload
    if (this.personal?.has(fact) && isEnvelopeType(contentType)) return unwrapped(given)
    const schema = this.#byFact?.get(fact)
    if (schema === undefined) {
      if (this.#byFact === undefined || isSystemEvent(entity, fact)) return unwrapped(given)
      throw invalidArgument(
        `${event}.fact`,
        `is ${describe(fact)}, for which there is no schema`,
        suggest(fact, this.facts),
      )
    }
    const argument = `${event}.payload`
    if (this.#isOpaque(fact, given, contentType, argument)) return unwrapped(given)
    const value = this.#decodeWithinLimit(unwrapped(given), contentType, argument)
    const result = validate(schema, value, argument, isEncrypted)
    if (!isThenable(result))
      return payloadToStore(result, value, given, fact, argument, isEncrypted)
    // This promise is discarded. append() runs the schema again, and awaits it.
    result.then(undefined, () => {})
    this.#hasAsyncSchema = true
    const error = invalidArgument(
      memberPath('options.schemas', [fact]),
      'returns a promise, which only append() waits for: use a schema without asynchronous checks here',
    )
    asyncSchemaErrors.add(error)
    throw error
  }

  /** Decodes a payload for its schema, unless it is too large to be stored. */
  #decodeWithinLimit(payload: unknown, contentType: unknown, argument: string): unknown {
    const encoded = isRawJson(payload) ? payload.rawJSON : isUint8(payload) ? payload : ''
    if (encoded.length > this.maxPayloadBytes)
      throw limitExceeded(argument, 'bytes', this.maxPayloadBytes, Buffer.byteLength(encoded))
    return decodePayload(payload, contentType, argument)
  }

  /** The facts that the server itself declares as personal. Their envelopes are accepted without a schema. */
  get personal(): Declarations | undefined {
    return this.#rules?.personal
  }

  /** The facts that the server itself declares as clear. */
  get clear(): readonly string[] {
    return this.#rules?.clear ?? []
  }

  /** Whether a payload is stored as it is, because no schema can read it. */
  #isOpaque(fact: string, given: unknown, contentType: unknown, argument: string): boolean {
    if (!isEnvelopeType(contentType)) return given instanceof ExportedPayload && given.isOpaque
    if (this.#rules?.encrypted.has(fact) !== false) return true
    throw invalidArgument(
      argument,
      "is encrypted, so the server cannot validate it: list its fact in the export 'encrypted' of the server's schemas",
    )
  }

  /**
   * Calls `append`. If a schema turns out to be asynchronous, awaits the results for all events and calls `append`
   * again. The events have no place in the queue until then, so a slow schema delays no other append, and may itself
   * use the store.
   */
  append<T>(
    events: unknown,
    append: (events: unknown) => Promise<T>,
    owner: TurnOwner,
  ): Promise<T> {
    let receipt: Promise<T>
    try {
      receipt = append(events)
    } catch (error) {
      if (!asyncSchemaErrors.has(error as object)) throw error
      receipt = Promise.reject(error)
    }
    return this.#appendLater(receipt, events, append, owner)
  }

  async #appendLater<T>(
    receipt: Promise<T>,
    events: unknown,
    append: (events: unknown) => Promise<T>,
    owner: TurnOwner,
  ): Promise<T> {
    const unsettled = this.#unsettled
    unsettled.count++
    try {
      return await receipt
    } catch (error) {
      if (!asyncSchemaErrors.has(error as object)) throw error
      if (!Array.isArray(events)) return await append(await this.#validateAsync(events, 0))
      const validated: unknown[] = []
      for (const [index, event] of events.entries()) {
        validated.push(await this.#validateAsync(event, index))
        if (packingBudget.isSpentSampled()) await packingBudget.nextTurn(owner)
      }
      return await append(validated)
    } finally {
      if (--unsettled.count === 0) unsettled.onNone?.()
    }
  }

  /** Resolves when the appends so far have settled. Returns undefined if none of them can be waiting for a schema. */
  settled(): Promise<void> | undefined {
    const unsettled = this.#unsettled
    if (!this.#hasAsyncSchema || unsettled.count === 0) return undefined
    this.#unsettled = { count: 0 }
    return new Promise((resolve) => {
      unsettled.onNone = resolve
    })
  }

  /**
   * Awaits an event's schema, and returns the event with the validated payload. A malformed event is left for the
   * packer to reject.
   */
  async #validateAsync(event: unknown, index: number): Promise<unknown> {
    if (!isRecord(event)) return event
    const { fact, payload, contentType, encrypt } = event as { [member: string]: unknown }
    if (this.personal?.has(fact as string) && isEnvelopeType(contentType)) return event
    const schema = this.#byFact?.get(fact as string)
    const argument = `events[${index}].payload`
    if (schema === undefined || this.#isOpaque(fact as string, payload, contentType, argument))
      return event
    const isEncrypted =
      encrypt !== undefined || this.declarations?.personal?.facts.has(fact as string) === true
    const value = this.#decodeWithinLimit(unwrapped(payload), contentType, argument)
    try {
      const result = await validate(schema, value, argument, isEncrypted)
      const answer = payloadToStore(result, value, payload, fact as string, argument, isEncrypted)
      return { ...event, payload: new ValidatedPayload(answer, value) }
    } catch (error) {
      throw schemaFailed(argument, error, isEncrypted)
    }
  }
}

interface JsonSchemaSource {
  readonly jsonSchema?: {
    output(options: { target: string }): JsonSchema
  }
}

const unwrapped = (given: unknown): unknown =>
  given instanceof ExportedPayload ? given.payload : given

/** Returns the value that a schema receives for a payload, or undefined if that is malformed. */
export function schemaInputOf(given: unknown, contentType: unknown): unknown {
  try {
    return given instanceof ValidatedPayload
      ? given.input
      : decodePayload(unwrapped(given), contentType, '')
  } catch {
    return undefined
  }
}

type Result = StandardSchemaResult<unknown>

function validate(
  schema: StandardSchemaV1,
  value: unknown,
  argument: string,
  isEncrypted: boolean,
): Result | Promise<Result> {
  try {
    return schema['~standard'].validate(value)
  } catch (error) {
    throw schemaFailed(argument, error, isEncrypted)
  }
}

function schemaFailed(argument: string, error: unknown, isEncrypted: boolean): Error {
  if (error instanceof CodedError) return error
  if (isEncrypted)
    return invalidArgument(argument, `made its schema throw: ${withheld(error).slice(0, -1)}`)
  const reason = isNativeError(error) ? error.message : 'see the cause'
  return invalidArgument(argument, `made its schema throw: ${reason}`, undefined, { cause: error })
}

const WITHHELD = 'the reason is withheld, because it may quote a payload that is to be encrypted'

/** Returns the payload to store, or throws the issues that the schema found. */
function payloadToStore(
  result: Result,
  value: unknown,
  given: unknown,
  fact: string,
  argument: string,
  isEncrypted: boolean,
): unknown {
  if (typeof result !== 'object' || result === null || !(result.issues || 'value' in result)) {
    const problem = `returned ${describe(result)}, but a schema must return a value or issues`
    throw invalidArgument(memberPath('options.schemas', [fact]), problem)
  }
  if (result.issues) {
    const issues = result.issues.map(({ message, path = [] }) => ({
      message: isEncrypted ? WITHHELD : message,
      path: path.map((step) => (typeof step === 'object' ? step.key : step)),
    }))
    throw payloadRefused(memberPath(argument, issues[0]?.path ?? []), fact, issues)
  }
  if (given instanceof ExportedPayload) return given.payload
  if (value === given) return result.value
  // JSON that was passed as text is stored unchanged, unless the schema has modified the value.
  if (isDeepStrictEqual(result.value, value)) return given
  if (typeof value === 'string') return result.value
  const json = isRawJson(given) ? given.rawJSON : textOf(given as Uint8Array)
  return withOriginalDigits(result.value, json, argument)
}

const textOf = (bytes: Uint8Array): string =>
  Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString('utf8')

/** Returns a payload as readers will see it. JSON and text that were passed as bytes are decoded. */
function decodePayload(payload: unknown, contentType: unknown, argument: string): unknown {
  if (isRawJson(payload)) return parseJson(payload.rawJSON)
  const kind = typeof contentType === 'string' ? kindOf(contentType) : undefined
  if ((kind !== PAYLOAD_KIND.json && kind !== PAYLOAD_KIND.text) || !isBytes(payload, argument))
    return payload
  const text = textOf(payload)
  try {
    if (isUtf8(payload)) return kind === PAYLOAD_KIND.json ? parseJson(text) : text
  } catch {
    // Invalid JSON is reported below.
  }
  throw invalidArgument(argument, `is not what its content type says, '${contentType}'`)
}

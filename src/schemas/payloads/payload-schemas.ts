// Validates payloads against a store's schemas. Every payload passes through here while its event is packed, whichever
// call appends it. Events that are read are only searched for missing fields, by `required-fields.ts`.

import { isDeepStrictEqual } from 'node:util'
import { isNativeError } from 'node:util/types'
import type { AppendQueue } from '../../core/append/append-queue.js'
import type { PayloadChecks, UncheckedEvent } from '../../core/append/payload-checks.js'
import {
  decodePayload,
  ExportedPayload,
  unwrapped,
  utf8Text,
  ValidatedPayload,
} from '../../core/append/payload-checks.js'
import { isEnvelopeType } from '../../core/codec/envelope-type.js'
import { isRawJson, memberPath } from '../../core/codec/json.js'
import type { StoreContext } from '../../core/context.js'
import { describe, isRecord, messageOf } from '../../core/errors/describe.js'
import {
  CodedError,
  invalidArgument,
  limitExceeded,
  PAYLOAD_MAX_BYTES,
  payloadRefused,
  withArgumentNamed,
} from '../../core/errors/errors.js'
import { invariant } from '../../core/errors/invariant.js'
import type { Conversion } from '../../core/read/conversion.js'
import type { KnownConversions } from '../../core/read/known-conversions.js'
import { refuseTwoValues, renamed, underAllNames } from '../../core/read/renames.js'
import { isSystemEvent } from '../../core/system-events.js'
import { isUint8 } from '../../core/validate/bytes.js'
import { suggest } from '../../core/validate/suggestion.js'
import type { Declarations } from '../../personal/read/declarations.js'
import { withheld } from '../../personal/read/impersonal.js'
import type { KnownDeclarations } from '../../personal/read/known-declarations.js'
import type { Schemas } from '../../types/index.js'
import { absentInOutput, addedMember, keysOf } from './absent-members.js'
import { validateRenamed } from './renamed-fields.js'
import { RequiredFields } from './required-fields.js'
import { withOriginalDigits } from './schema-digits.js'
import { CheckFailure, type Validator, validatorOf } from './validators.js'

/** Validates events in another thread. Resolves with the payloads that their schemas have changed, by index. */
export type RemoteValidation = (events: readonly UncheckedEvent[]) => Promise<Map<number, unknown>>

/** A server's rules for encrypted payloads (envelopes), which it cannot validate. */
export interface EnvelopeRules {
  /** The facts whose payloads may be envelopes. */
  readonly encrypted: ReadonlySet<string>
  /** The facts that are declared as personal. Their payloads must be envelopes. */
  readonly personal: Declarations
  /** The facts that are declared as clear. */
  readonly clear?: readonly string[]
  /** Applies the export `formerly`. */
  readonly conversion?: Conversion | undefined
}

export class PayloadSchemas implements PayloadChecks {
  readonly given: Schemas
  /** Undefined in a server, which has no `upcast` that could complete an event, and sends events as they are stored. */
  readonly requiredFields: RequiredFields | undefined
  /** Identifies the facts that are declared as personal, whose payloads must not be quoted in errors. */
  declarations: KnownDeclarations | undefined
  /** The renames that the store knows. */
  conversions: KnownConversions | undefined
  /** A server lowers this to its store's limit. */
  maxPayloadBytes = PAYLOAD_MAX_BYTES
  /** Set in a server whose schemas are those of its program. Its appends must go through `validated()`. */
  remote: RemoteValidation | undefined
  /** Undefined in a server that has no schemas of its own, and so accepts any other payload. */
  readonly #byFact: ReadonlyMap<string, Validator> | undefined
  readonly #rules: EnvelopeRules | undefined

  /** Only a server passes `rules`, because it cannot decrypt envelopes. A program's own store accepts all envelopes. */
  constructor(schemas: unknown, rules?: EnvelopeRules) {
    this.#rules = rules
    if (!isRecord(schemas) && (schemas !== undefined || rules === undefined)) {
      const problem = `must be an object with a schema for each fact, not ${describe(schemas)}`
      throw invalidArgument('options.schemas', problem)
    }
    this.given = { ...(schemas as Schemas) }
    const validators = new Map(
      Object.entries(this.given).map(([fact, schema]) => [fact, validatorOf(fact, schema)]),
    )
    this.#byFact = schemas === undefined ? undefined : validators
    this.requiredFields = rules === undefined ? new RequiredFields(validators) : undefined
  }

  /** The facts that have a schema. */
  get facts(): string[] {
    return [...(this.#byFact?.keys() ?? [])]
  }

  /** Whether the events of a fact have a payload that is not an envelope, as far as its schema shows. */
  needsPlaintext(fact: string): boolean {
    if (this.#rules?.encrypted.has(fact)) return false
    try {
      return this.#byFact?.get(fact)?.validate(undefined).issues !== undefined
    } catch {
      return true
    }
  }

  /** Returns all fields that a payload of a fact can have, if its schema lists them as Standard JSON Schema. */
  fieldsOf(fact: string): string[] | undefined {
    try {
      const standard = this.given[fact]?.['~standard'] as JsonSchemaSource | undefined
      const { additionalProperties, properties } =
        standard?.jsonSchema?.output({ target: 'draft-07' }) ?? {}
      return additionalProperties === false ? properties && Object.keys(properties) : undefined
    } catch {
      // Not every schema can be written as JSON Schema.
      return undefined
    }
  }

  check(
    entity: string,
    fact: string,
    given: unknown,
    contentType: unknown,
    event: string,
    isEncrypted: boolean,
  ): unknown {
    if (given instanceof ValidatedPayload) return given.payload
    invariant(this.remote === undefined, "a server's payload has passed its program's schemas")
    if (this.personal?.has(fact) && isEnvelopeType(contentType)) return unwrapped(given)
    const validator = this.#byFact?.get(fact)
    if (validator === undefined) {
      if (this.#byFact === undefined || isSystemEvent(entity, fact)) return unwrapped(given)
      throw invalidArgument(
        `${event}.fact`,
        `is ${describe(fact)}, for which there is no schema`,
        suggest(fact, this.facts),
      )
    }
    const argument = `${event}.payload`
    if (this.#isOpaque(fact, given, contentType, argument)) return unwrapped(given)
    this.#refuseIfTooLarge(unwrapped(given), argument)
    const value = decodePayload(unwrapped(given), contentType, argument)
    if (given instanceof ExportedPayload)
      return exportedToStore(validator, given, value, fact, argument, isEncrypted)
    const validate = (one: unknown) => outputOf(validator, one, fact, argument, isEncrypted)
    const names = this.conversions?.convert?.allNames?.get(fact)
    const [input, output] = validateRenamed(this.#withCurrentNames(fact, value), names, validate)
    // A schema that keeps unknown fields may have changed the value under only one name.
    if (names !== undefined) refuseTwoValues(output, names, argument)
    const absent = absentInOutput(validator, input, output)
    if (absent instanceof CheckFailure)
      throw invalidArgument(
        argument,
        `could not be checked once it is stored, because the schema of '${fact}' throws for its own output. Let its transforms accept that output, or transform the payload before the append`,
        undefined,
        isEncrypted ? undefined : { cause: absent.cause },
      )
    if (absent !== undefined)
      throw invalidArgument(
        memberPath(argument, isEncrypted ? [] : absent),
        `would be incomplete once it is stored, because the schema of '${fact}' misses a field in its own output. Make that field optional, or transform the payload before the append`,
      )
    return payloadToStore(output, value, given, argument)
  }

  outputOrNone({ entity, fact, contentType, payload: given }: UncheckedEvent): unknown {
    const payload = given instanceof ValidatedPayload ? given.given : given
    if (this.remote !== undefined)
      return this.remote([{ entity, fact, contentType, payload }]).then(
        (changed) => (changed.has(0) ? changed.get(0) : payload),
        () => undefined,
      )
    try {
      return this.check(entity, fact, payload, contentType, 'event', true)
    } catch {
      return undefined
    }
  }

  #withCurrentNames(fact: string, payload: unknown): unknown {
    const fields = (this.conversion ?? this.conversions?.own)?.renames.get(fact)
    return fields === undefined ? payload : renamed(payload, fields)
  }

  /** Whether two payloads differ at most in the names of renamed fields. */
  isOnlyRenamed(fact: string, one: unknown, other: unknown): boolean {
    const names = this.conversions?.convert?.allNames?.get(fact) ?? []
    const asRead = (payload: unknown) => underAllNames(this.#withCurrentNames(fact, payload), names)
    return isDeepStrictEqual(asRead(one), asRead(other))
  }

  #refuseIfTooLarge(payload: unknown, argument: string): void {
    const encoded = isRawJson(payload) ? payload.rawJSON : isUint8(payload) ? payload : ''
    if (encoded.length > this.maxPayloadBytes)
      throw limitExceeded(argument, 'bytes', this.maxPayloadBytes, Buffer.byteLength(encoded))
  }

  /** The facts that the server itself declares as personal. Their envelopes are accepted without a schema. */
  get personal(): Declarations | undefined {
    return this.#rules?.personal
  }

  get conversion(): Conversion | undefined {
    return this.#rules?.conversion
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

  /** Returns events with the payloads that `remote` has validated, up to a malformed one, which the packer rejects. */
  async validated(given: unknown): Promise<unknown> {
    const all = (Array.isArray(given) ? given : [given]) as UncheckedEvent[]
    const malformed = all.findIndex((event) => !hasNames(event))
    const events = malformed < 0 ? all : all.slice(0, malformed)
    if (this.remote === undefined || events.length === 0) return given
    for (const [nth, { payload }] of events.entries())
      this.#refuseIfTooLarge(unwrapped(payload), `events[${nth}].payload`)
    const changed = await this.remote(events)
    return all.map((event, nth) => {
      if (nth >= events.length) return event
      const output = changed.has(nth) ? changed.get(nth) : unwrapped(event.payload)
      return { ...event, payload: new ValidatedPayload(output, event.payload) }
    })
  }
}

const hasNames = (event: UncheckedEvent | undefined): boolean =>
  typeof event?.entity === 'string' && typeof event.fact === 'string'

interface JsonSchemaSource {
  readonly jsonSchema?: {
    output(options: { target: string }): { properties?: object; additionalProperties?: unknown }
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

/** Returns the output of a schema, or throws the issues that it found. */
function outputOf(
  validator: Validator,
  value: unknown,
  fact: string,
  argument: string,
  isEncrypted: boolean,
): unknown {
  try {
    const result = validator.validate(value)
    if (!result.issues) return result.value
    const issues = Array.from(result.issues, (issue) => ({
      message: isEncrypted ? WITHHELD : issue.message,
      path: keysOf(issue),
    }))
    throw payloadRefused(memberPath(argument, issues[0]?.path ?? []), fact, issues)
  } catch (error) {
    throw error instanceof CheckFailure ? schemaFailed(argument, error.cause, isEncrypted) : error
  }
}

/** Validates an exported payload, which the schema receives as `value`. */
function exportedToStore(
  validator: Validator,
  { payload, convert, storesConverted }: ExportedPayload,
  value: unknown,
  fact: string,
  argument: string,
  isEncrypted: boolean,
): unknown {
  const refusalOf = (one: unknown): Error | undefined => {
    try {
      const added = addedMember(one, outputOf(validator, one, fact, argument, isEncrypted))
      const problem = `is missing, and the schema of '${fact}' fills it in for new events only`
      return added && invalidArgument(memberPath(argument, isEncrypted ? [] : added), problem)
    } catch (error) {
      return error as Error
    }
  }
  let refusal = refusalOf(value)
  if (refusal === undefined) return payload
  if (convert !== undefined) {
    let converted: unknown
    try {
      converted = convert(value)
    } catch (error) {
      const reason = isEncrypted ? withheld(error) : messageOf(error)
      throw invalidArgument(
        argument,
        `made upcast throw: ${reason.replace(/\.$/, '')}. ${OLD_SHAPES}`,
      )
    }
    refusal = refusalOf(converted ?? value)
    if (refusal === undefined) {
      if (!storesConverted) return payload
      return isRawJson(payload)
        ? withOriginalDigits(converted, payload.rawJSON, argument)
        : converted
    }
  }
  const { argument: name } = refusal as { readonly argument?: string }
  if (!name?.startsWith(argument)) throw refusal
  const problem = withArgumentNamed(refusal, () => '')
    .trim()
    .replace(/\.$/, '')
  throw invalidArgument(name, `${problem}. ${OLD_SHAPES}`)
}

const OLD_SHAPES =
  'If the event has an older shape, import it with the formerly and upcast that convert it, or with schemas: false (--no-schemas)'

/** `value` is what the schema has received for the payload `given`. */
function payloadToStore(
  output: unknown,
  value: unknown,
  given: unknown,
  argument: string,
): unknown {
  if (value === given) return output
  // JSON that was passed as text is stored unchanged, unless the schema has modified the value.
  if (isDeepStrictEqual(output, value)) return given
  if (typeof value === 'string') return output
  const json = isRawJson(given) ? given.rawJSON : utf8Text(given as Uint8Array)
  return withOriginalDigits(output, json, argument)
}

/** Returns the schemas that a store's appends pass. */
export const programSchemas = ({ schemas }: AppendQueue) => schemas as PayloadSchemas | undefined

/** Returns the checks that keep incomplete events from a program's folds and handlers. */
export const fieldChecks = ({ queue }: StoreContext): RequiredFields | undefined =>
  (queue.schemas as PayloadSchemas | undefined)?.requiredFields

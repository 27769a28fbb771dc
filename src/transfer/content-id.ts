// Derives ids for imported events that have none, or whose id is not a UUID. The ids are deterministic, so that
// repeating an import skips the events that are already stored.

import { hasLongNumber, parseExact } from '../core/codec/exact-numbers.js'
import { InputError } from '../core/codec/input-error.js'
import { NIL_UUID, uuidFrom, uuidOf } from '../core/codec/uuid.js'
import { describe, isRecord } from '../core/errors/describe.js'
import { parseJson, stringifyJson } from '../core/loop/platform.js'
import { isUint8 } from '../core/validate/bytes.js'
import type { Bytes } from '../types/index.js'
import { base64Of, type ImportedEvent } from './format.js'
import { memberTexts } from './json-text.js'
import { RepeatCounter } from './repeats.js'
import { respelled } from './respelling.js'

/** Takes the place of a payload or metadata that has too many values to parse. Its id is derived from the event's text. */
export const UNPARSED = Object.freeze({})

/** Returns the JSON of a list that has `parts`, and then an event's payload and metadata, each in a list of its own. */
type Spelling = (parts: readonly unknown[], isSorted: boolean) => string

/** The fields of an event, as parsed from JSON. */
interface Content {
  readonly id?: unknown
  readonly link?: unknown
  readonly entity?: unknown
  readonly fact?: unknown
  readonly scope?: unknown
  readonly tags?: unknown
  readonly contentType?: unknown
  readonly payload?: unknown
  readonly metadata?: unknown
}

type Identity = Pick<ImportedEvent, 'secondId'> & { readonly id: string }

/**
 * Returns a function that assigns the ids for one file. An event without an id is identified by its content. If it has
 * no time, its index in the file counts too, because the same thing may happen again on another day. `json` is the
 * event's original text, if there is one.
 */
export function contentIds(): (
  content: Content,
  clock: Bytes | undefined,
  json?: string,
) => Identity {
  const repeats = new RepeatCounter()
  let index = -1
  return (content, clock, json) => {
    index++
    if (hasId(content)) return { id: uuidForId(content.id) }
    const [rounded, exact] = spellingsOf(content, json)
    const plain = identityOf(content, rounded, clock, index)
    if (exact === undefined) return plain
    // Events are distinct even if they differ only in the last digits of a long number, or in what a `toJSON()` returns.
    // Older releases ignored both when they derived an id.
    const { id } = identityOf(content, exact, clock, index)
    return id === plain.id ? plain : { id, secondId: () => plain.id }
  }

  function identityOf(
    content: Content,
    spell: Spelling,
    clock: Bytes | undefined,
    own: number,
  ): Identity {
    const { entity, fact, scope, tags, contentType } = content
    const time = clock === undefined ? '' : Buffer.from(clock).toString('hex')
    // The order of members and the notation of the time do not affect the id.
    const parts = [entity, fact, scope ?? '', time, tags ?? [], contentType ?? '']
    const idAt = (nth: number): string => uuidFrom(spell([nth, ...parts], false))
    if (clock === undefined) return { id: idAt(own) }
    const id = uuidFrom(spell(parts, true))
    const count = repeats.count(id)
    // Older releases used the index in the file here too.
    return { id: count === 1 ? id : uuidFrom(`${id} ${count}`), secondId: () => idAt(own) }
  }
}

/** Returns an event's spelling as `JSON.parse()` or the caller gave it, and as it will be stored if that differs. */
function spellingsOf(content: Content, json: string | undefined): [Spelling, Spelling | undefined] {
  if (json !== undefined && (content.payload === UNPARSED || content.metadata === UNPARSED))
    return [ofText(json, Number), hasLongNumber(json) ? ofText(json, parseExact) : undefined]
  const exact = json === undefined ? withToJsonApplied(content) : withLongNumbers(json)
  return [ofValues(content), exact && ofValues(exact)]
}

function ofValues({ payload, metadata }: Content): Spelling {
  const optional = [payload, metadata].map((value) => {
    if (isUint8(value)) return [{ base64: base64Of(value as Bytes) }]
    return value === undefined ? [] : [value]
  })
  return (parts, isSorted) => textOf([...parts, ...optional], isSorted)
}

function ofText(json: string, parseNumber: (digits: string) => unknown): Spelling {
  const texts = memberTexts(json, ['payload', 'metadata'])
  return (parts, isSorted) => {
    const [payload, metadata] = [texts.get('payload'), texts.get('metadata')].map((text) =>
      text === undefined
        ? ''
        : respelled(text, isSorted, (digits) => textOf(parseNumber(digits), isSorted)),
    )
    return `${textOf(parts, isSorted).slice(0, -1)},[${payload}],[${metadata}]]`
  }
}

/** Parses an event without rounding. Returns undefined if it has no number that would be rounded. */
function withLongNumbers(json: string): Content | undefined {
  return hasLongNumber(json) ? (parseExact(json) as Content) : undefined
}

/** Returns an event as it will be stored, or undefined if no `toJSON()` method changes it. */
function withToJsonApplied(content: Content): Content | undefined {
  const given = [content.payload, content.metadata]
  try {
    if (!hasToJson(given)) return undefined
    const stored = given.map((value) =>
      hasToJson(value) ? parseJson(stringifyJson(value)) : value,
    )
    if (textOf(stored, true) === textOf(given, true)) return undefined
    return { ...content, payload: stored[0], metadata: stored[1] }
  } catch {
    // The append will reject this event, and say what cannot be stored.
    return undefined
  }
}

function hasToJson(value: unknown): boolean {
  if (Array.isArray(value)) return value.some(hasToJson)
  return isRecord(value) && ('toJSON' in value || Object.values(value).some(hasToJson))
}

/** Returns a copy of a value with the members of all objects sorted by name. */
function sorted(value: unknown): unknown {
  if (typeof value !== 'object' || value === null) return value
  if (Array.isArray(value)) return value.map(sorted)
  if (!isRecord(value)) return value
  const names = Object.keys(value).sort()
  // An object without a prototype is much slower to serialise, so only names such as `__proto__` get one.
  const isInherited = names.some((name) => name in Object.prototype)
  const members: Record<string, unknown> = isInherited ? Object.create(null) : {}
  for (const name of names) {
    members[name] = sorted((value as Readonly<Record<string, unknown>>)[name])
  }
  return members
}

function textOf(content: unknown, isSorted = false): string {
  try {
    return stringifyJson(isSorted ? sorted(content) : content)
  } catch {
    // The append will reject this event, and say what cannot be stored.
    return 'no JSON'
  }
}

/**
 * Whether an event has an id. Go and C# send the nil UUID for an unset id, so it counts only in an export, where it is
 * a stored id.
 */
export function hasId({ id, link }: Content): boolean {
  return id != null && (link != null || typeof id !== 'string' || uuidOf(id) !== NIL_UUID)
}

/** Returns an id as a UUID, deriving one if the id is any other text or an integer. */
export function uuidForId(id: unknown): string {
  const text = Number.isSafeInteger(id) ? String(id) : id
  if (typeof text === 'string' && text !== '') return uuidOf(text) ?? uuidFrom(text)
  const advice = typeof id === 'number' ? ': write it in quotes' : ''
  throw new InputError(
    `id must be a UUID, or another text that is not empty, not ${describe(id)}${advice}`,
    'id',
  )
}

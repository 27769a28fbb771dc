// Decides whether an event has the same payload as the stored one with its id. The engine compares what is stored, but
// that differs for a true retry if it is encrypted, if a deployment has changed the payload's shape, or if the schema
// fills in a time or a random value.
//
// `appendSync()` compares too, so the steps are a generator that runs either with or without promises.

import { isDeepStrictEqual } from 'node:util'
import type { RecordedEvent } from '../../types/index.js'
import { PAYLOAD_KIND } from '../addon/layouts.js'
import { isEnvelopeType } from '../codec/envelope-type.js'
import { parseExact } from '../codec/exact-numbers.js'
import { isRawJson, JsonText, jsonEncoder } from '../codec/json.js'
import { kindOf } from '../codec/payload.js'
import { stringifyJson } from '../loop/platform.js'
import { plaintextOf, storedBytes } from '../read/event.js'
import { type Renames, renamed } from '../read/renames.js'
import { isUint8 } from '../validate/bytes.js'
import type { PayloadChecks, UncheckedEvent } from './payload-checks.js'
import { schemaInputOf } from './payload-checks.js'

/** An event with an id, as it was appended. Its `payload` is what the schema was given. */
export interface SentEvent extends UncheckedEvent {
  /** The schema's output, before any encryption. Undefined for a copied envelope, which cannot be compared. */
  readonly content: string | Uint8Array | undefined
  readonly isJson: boolean
  /** Set if it was encrypted. */
  readonly subject?: string | undefined
}

type Content = Pick<SentEvent, 'isJson'> & { readonly content: string | Uint8Array }

export interface Comparer {
  readonly schemas: PayloadChecks | undefined
  readonly renames: Renames | undefined
  pause(ms: number): unknown
}

/** Yields values that may be promises, and is resumed with their results. */
export type ComparisonSteps<T> = Generator<unknown, T, unknown>

export async function runSteps<T>(steps: ComparisonSteps<T>): Promise<T> {
  let step = steps.next()
  while (!step.done) step = steps.next(await step.value)
  return step.value
}

export function runStepsSync<T>(steps: ComparisonSteps<T>): T {
  let step = steps.next()
  while (!step.done) step = steps.next(step.value)
  return step.value
}

/** The pauses after which a default has another value if it is random, or a time in milliseconds or in seconds. */
const PAUSES_MS = [0, 2, 1000]

const encode = jsonEncoder()

export const isJsonType = (contentType: string): boolean =>
  kindOf(contentType) === PAYLOAD_KIND.json

/** Describes an event that was not packed in this thread. `output` is its payload as the schema has returned it. */
export function sentEventOf(event: UncheckedEvent, output: unknown): SentEvent {
  const { entity, fact, contentType, payload } = event
  const isValue = output !== undefined && typeof output !== 'string' && !isUint8(output)
  const isJson = contentType === undefined ? isValue : isJsonType(contentType)
  const content = isJson && !isUint8(output) ? jsonOf(output) : ((output ?? '') as Uint8Array)
  const known = isEnvelopeType(contentType) ? undefined : content
  return { entity, fact, contentType, payload, content: known, isJson }
}

/** What was redacted or cannot be decrypted counts as the same. */
export function* isSamePayload(
  sent: SentEvent,
  stored: RecordedEvent,
  { schemas, renames, pause }: Comparer,
): ComparisonSteps<boolean> {
  const { content, isJson, subject = stored.subject } = sent
  if (content === undefined || stored.redacted) return true
  if (stored.subject !== undefined && stored.subject !== subject) return false
  const first = contentOf(stored)
  if (first === undefined) return true
  if (first.isJson === isJson && bufferOf(content).equals(bufferOf(first.content))) return true

  const fields = renames?.get(sent.fact)
  const currentValueOf = (one: Content): unknown => {
    const value = one.isJson ? attempt(() => parseExact(`${bufferOf(one.content)}`)) : undefined
    return fields === undefined ? value : renamed(value, fields)
  }
  const given = currentValueOf({ content, isJson })
  if (given === undefined) return false
  const asRead = attempt(() => parseExact(stringifyJson(stored.payload)))
  const readings: unknown[] = [currentValueOf(first), asRead].filter((one) => one !== undefined)
  if (readings.some((one) => isDeepStrictEqual(one, given))) return true
  if (schemas === undefined) return false

  function* outputFor(event: UncheckedEvent): ComparisonSteps<unknown> {
    const output = yield schemas?.outputOrNone(event)
    const { content, isJson } = attempt(() => sentEventOf(event, output)) ?? {}
    return content !== undefined && isJson ? currentValueOf({ content, isJson }) : undefined
  }
  // The first append may have met an earlier schema, so see what the current one makes of its payload.
  const { entity, fact } = sent
  for (const reading of [...readings]) {
    const payload = attempt(() => new JsonText(jsonOf(reading)))
    if (payload !== undefined) readings.push(yield* outputFor({ entity, fact, payload }))
  }
  const input = schemaInputOf(sent.payload, sent.contentType)
  const differences = readings.flatMap((one) => {
    const paths = one === undefined ? undefined : filledDifferences(one, given, input)
    return paths === undefined ? [] : [paths]
  })
  if (differences.length === 0) return false
  // A constant default counts, because the first append may have named another value.
  for (const ms of PAUSES_MS) {
    if (ms > 0) yield pause(ms)
    const again = yield* outputFor(sent)
    const varies = (path: Path): boolean =>
      again !== undefined && !isDeepStrictEqual(memberAt(again, path), memberAt(given, path))
    if (differences.some((paths) => paths.every(varies))) return true
  }
  return false
}

type Path = readonly string[]

const isContainer = (value: unknown): value is object =>
  typeof value === 'object' && value !== null && !isRawJson(value)

const memberOf = (value: unknown, key: string): unknown =>
  isContainer(value) && Object.hasOwn(value, key) ? Reflect.get(value, key) : undefined

const memberAt = (value: unknown, path: Path): unknown => path.reduce(memberOf, value)

/** Returns where an output differs from a stored payload, or undefined unless the schema has filled in all of those. */
function filledDifferences(stored: unknown, output: unknown, input: unknown): Path[] | undefined {
  if (
    !isContainer(stored) ||
    !isContainer(output) ||
    Array.isArray(stored) !== Array.isArray(output)
  ) {
    if (isDeepStrictEqual(stored, output)) return []
    return input === undefined && output !== undefined ? [[]] : undefined
  }
  const paths: Path[] = []
  for (const key of new Set([...Object.keys(stored), ...Object.keys(output)])) {
    const inner = filledDifferences(
      memberOf(stored, key),
      memberOf(output, key),
      memberOf(input, key),
    )
    if (inner === undefined) return undefined
    for (const path of inner) paths.push([key, ...path])
  }
  return paths
}

/** Returns a stored payload, decrypted if necessary, or undefined if that is not possible. */
function contentOf(stored: RecordedEvent): Content | undefined {
  if (stored.erased) return undefined
  const found = isEnvelopeType(stored.contentType)
    ? attempt(() => plaintextOf(stored))
    : { contentType: stored.contentType, payload: storedBytes(stored).payload }
  return found && { content: found.payload, isJson: isJsonType(found.contentType) }
}

const jsonOf = (value: unknown): string => encode(value, 'payload').toString()

const bufferOf = (content: string | Uint8Array): Buffer =>
  typeof content === 'string'
    ? Buffer.from(content)
    : Buffer.from(content.buffer, content.byteOffset, content.length)

/** Drops the error, whose message may quote a plaintext. */
function attempt<T>(work: () => T): T | undefined {
  try {
    return work()
  } catch {
    return undefined
  }
}

// Reads request bodies. They are parsed as JSON whatever their content type says, because curl labels everything as a form.

import { parseExact } from '../../core/codec/exact-numbers.js'
import { InputError } from '../../core/codec/input-error.js'
import { describe, isRecord } from '../../core/errors/describe.js'
import { invalidArgument, limitExceeded } from '../../core/errors/errors.js'
import { resultBudget, type TurnOwner } from '../../core/loop/turn-budget.js'
import { type Fields, readFields } from '../../core/validate/options.js'
import { hasId, uuidForId } from '../../transfer/content-id.js'
import {
  type EventText,
  eventTextsIn,
  eventTextsOf,
  LocatedInputError,
} from '../../transfer/event-texts.js'
import { fieldsOfLine, refuseUnknownMembers } from '../../transfer/ndjson.js'
import type { NewEvent } from '../../types/index.js'
import { readText, slicesOf } from './body-text.js'
import { conditionsOf } from './conditions.js'
import { type HttpExchange, SLICE_BYTES } from './exchange.js'
import { withExactNumbers } from './filters.js'
import { type ParsedJson, parseLarge, parseSmall } from './parsing.js'

const SMALL_BODY_BYTES = 16 * 1024
/** For bodies with filters, or lists of positions. */
export const LISTS_BODY_BYTES = 256 * 1024
/** For the body of a read, whose members may be null. */
export const FILTERED_BODY = { limit: LISTS_BODY_BYTES, allowsNull: true, hasFilters: true }
const MAX_EVENTS = 65_536
const SCALAR_MEMBERS = ['entity', 'fact', 'scope', 'contentType', 'occurredAt', 'clock', 'expect']
const MEMBERS = [...SCALAR_MEMBERS, 'payload', 'metadata', 'tags', 'id']

export interface AppendBody {
  readonly events: readonly NewEvent[]
  readonly expect?: unknown
  readonly unless?: unknown
  readonly durability?: unknown
}

/** Reads a small JSON object. An empty body counts as `{}`. With `hasFilters`, the numbers in `match` keep all their digits. */
export async function readObject<K extends string>(
  exchange: HttpExchange,
  known: readonly K[],
  { limit = SMALL_BODY_BYTES, allowsNull = false, hasFilters = false } = {},
): Promise<Fields<K>> {
  const json = (await readText(exchange, limit)).toString()
  let value: unknown
  try {
    value = json === '' ? {} : parseExact(json)
    if (hasFilters) value = withExactNumbers(value, json)
  } catch {
    throw invalidArgument('body', `must be JSON, an object with ${known.join(', ')}`)
  }
  return readFields(
    allowsNull && isRecord(value) ? withoutNulls(value, known) : value,
    'body',
    known,
  )
}

/** Reads one event, a list, lines, or `{ events, expect, unless, durability }`. Payloads and metadata stay as they are written. */
export async function readPosted(exchange: HttpExchange): Promise<AppendBody> {
  const body = await readText(exchange)
  const owner = exchange.turns
  const first = body.toString('utf8', 0, SLICE_BYTES).trimStart()[0]
  if (first !== '{' && first !== '[') {
    const example = '{"entity":"order:1","fact":"placed"}'
    throw invalidArgument('body', `must be JSON: an event like ${example}, or a list of them`)
  }
  try {
    const pieces = await cut(body, owner)
    const [piece] = pieces
    if (first === '[' || piece === undefined || pieces.length > 1) {
      return { events: await eventsOf(pieces, eventOf, owner) }
    }
    const parsed = piece.size > SLICE_BYTES ? await parseLarge(piece, owner) : parseSmall(piece)
    const { value, texts } = parsed
    if (!isRecord(value) || !('events' in value) || 'fact' in value) {
      return { events: [eventOf(parsed, 0)] }
    }
    if (!Array.isArray(value.events)) {
      throw invalidArgument('events', `must be a list, not ${describe(value.events)}`)
    }
    const { expect, unless, durability } = readFields(withoutNulls(value), 'body', [
      'events',
      'expect',
      'unless',
      'durability',
    ])
    return {
      events: await eventsOf(
        await cut(Buffer.from(texts.get('events') as string), owner),
        eventOf,
        owner,
      ),
      expect,
      durability,
      unless: unless && conditionsOf(withExactNumbers(unless, parsed.jsonOf('unless') as string)),
    }
  } catch (error) {
    throw inBody(error)
  }
}

/** Reads one JSON object or a list of them from valid UTF-8, and converts each with `read`. */
export async function readEach<T>(
  body: Buffer,
  read: (parsed: ParsedJson, index: number) => T,
  owner: TurnOwner,
): Promise<T[]> {
  try {
    return await eventsOf(await cut(body, owner), read, owner)
  } catch (error) {
    throw inBody(error)
  }
}

function inBody(error: unknown): unknown {
  if (!(error instanceof InputError)) return error
  const location =
    error instanceof LocatedInputError ? ` in line ${error.line}, column ${error.column}` : ''
  return invalidArgument('body', `has a mistake${location}: ${error.message}`)
}

/** Other languages send null for what is not set. */
function withoutNulls(object: object, names: readonly string[] = Object.keys(object)): object {
  return Object.fromEntries(
    Object.entries(object).filter(([name, value]) => value !== null || !names.includes(name)),
  )
}

async function cut(bytes: Buffer, owner: TurnOwner): Promise<EventText[]> {
  if (bytes.length <= SLICE_BYTES) return eventTextsIn(bytes)
  const all: EventText[] = []
  for await (const pieces of eventTextsOf(slicesOf(bytes, owner))) {
    for (const piece of pieces) all.push(piece)
    if (all.length > MAX_EVENTS) throw limitExceeded('events', 'events', MAX_EVENTS, all.length)
  }
  return all
}

async function eventsOf<T>(
  pieces: readonly EventText[],
  read: (parsed: ParsedJson, index: number) => T,
  owner: TurnOwner,
): Promise<T[]> {
  const events: T[] = []
  for (const piece of pieces) {
    const parsed = piece.size > SLICE_BYTES ? await parseLarge(piece, owner) : parseSmall(piece)
    events.push(read(parsed, events.length))
    if (resultBudget.isSpentSampled()) await resultBudget.nextTurn(owner)
  }
  return events
}

function eventOf({ value, texts }: ParsedJson, index: number): NewEvent {
  const argument = `events[${index}]`
  if (!isRecord(value)) throw invalidArgument(argument, `must be an object, not ${describe(value)}`)
  const line = value as Fields<string>
  try {
    refuseUnknownMembers(line, MEMBERS)
    refuseNested(line, argument)
    const id = hasId(line) ? uuidForId(line.id) : undefined
    return { ...fieldsOfLine(line, texts), id, expect: line.expect ?? undefined } as NewEvent
  } catch (error) {
    if (!(error instanceof InputError)) throw error
    const member = typeof error.at === 'string' ? `.${error.at}` : ''
    throw invalidArgument(argument + member, `is refused: ${error.message}`)
  }
}

export const isNested = (value: unknown): boolean => typeof value === 'object' && value !== null

/** The append would refuse these too, but until then the values of all events would stay in memory. */
function refuseNested(line: Fields<string>, argument: string): void {
  for (const name of SCALAR_MEMBERS) {
    if (!isNested(line[name])) continue
    const wanted = name === 'expect' ? 'a version or a string' : 'a string'
    throw invalidArgument(`${argument}.${name}`, `must be ${wanted}, not ${describe(line[name])}`)
  }
  const { tags } = line
  if (isNested(tags) && (!Array.isArray(tags) || tags.some(isNested))) {
    throw invalidArgument(`${argument}.tags`, 'must be a list of strings')
  }
}

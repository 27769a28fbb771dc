// Bodies of requests. They are JSON whatever their content type says, because curl calls everything a form.
import { isUtf8 } from 'node:buffer'
import { describe, isRecord } from '../../arguments/describe.js'
import { type Fields, readFields } from '../../arguments/options.js'
import { invalidArgument, limitExceeded } from '../../engine/errors.js'
import { answering } from '../../loop/turn-budget.js'
import { parseJson } from '../../platform.js'
import { findMistake, Mistake, memberTexts } from '../../transfer/json-text.js'
import { lineReader } from '../../transfer/ndjson.js'
import { Misplaced, type Piece, piecesOf } from '../../transfer/pieces.js'
import type { NewEvent } from '../../types.js'
import { type Exchange, SLICE_BYTES } from './exchange.js'

const SMALL_BODY_BYTES = 16 * 1024
const MAX_EVENTS = 65_536
/** Keeps the reader of imports from making an id of what an event says: the same may be appended twice. */
const NO_ID = '00000000-0000-0000-0000-000000000000'

export interface Posted {
  readonly events: readonly NewEvent[]
  readonly expect?: unknown
  readonly unless?: unknown
}

/** Reads a small object. No body is an object without members. */
export async function readObject<K extends string>(
  exchange: Exchange,
  known: readonly K[],
): Promise<Fields<K>> {
  const json = (await exchange.body(SMALL_BODY_BYTES)).toString()
  let value: unknown
  try {
    value = json === '' ? {} : parseJson(json)
  } catch {
    throw invalidArgument('body', `must be JSON, an object with ${known.join(', ')}`)
  }
  return readFields(value, 'body', known)
}

/** Reads one event, a list, lines, or `{ events, expect, unless }`. Payloads and metadata stay as they are written. */
export async function readPosted(body: Buffer): Promise<Posted> {
  if (!isUtf8(body)) throw invalidArgument('body', 'must be text in UTF-8')
  const first = body.toString('utf8', 0, SLICE_BYTES).trimStart()[0]
  if (first !== '{' && first !== '[') {
    const example = '{"entity":"order:1","fact":"placed"}'
    throw invalidArgument('body', `must be JSON: an event like ${example}, or a list of them`)
  }
  try {
    const pieces = await cut(body)
    const [piece] = pieces
    if (first === '[' || piece === undefined || pieces.length > 1) {
      return { events: await eventsOf(pieces) }
    }
    const { value, json } = parsed(piece)
    if (!isRecord(value) || !('events' in value) || 'fact' in value) {
      return { events: [eventOf(lineReader(), value, json, 0)] }
    }
    const { events, ...conditions } = readFields(value, 'body', ['events', 'expect', 'unless'])
    if (!Array.isArray(events)) {
      throw invalidArgument('events', `must be a list, not ${describe(events)}`)
    }
    const list = Buffer.from(memberTexts(json, ['events']).get('events') as string)
    return { ...conditions, events: await eventsOf(await cut(list)) }
  } catch (error) {
    if (!(error instanceof Mistake)) throw error
    const place = error instanceof Misplaced ? ` in line ${error.line}, column ${error.column}` : ''
    throw invalidArgument('body', `has a mistake${place}: ${error.message}`)
  }
}

async function cut(bytes: Buffer): Promise<Piece[]> {
  async function* slices(): AsyncGenerator<Buffer> {
    for (let at = 0; at < bytes.length; at += SLICE_BYTES) {
      if (at > 0 && answering.isSpent()) await answering.nextTurn()
      yield bytes.subarray(at, at + SLICE_BYTES)
    }
  }
  const all: Piece[] = []
  for await (const pieces of piecesOf(slices())) {
    for (const piece of pieces) all.push(piece)
    if (all.length > MAX_EVENTS) throw limitExceeded('events', 'events', MAX_EVENTS, all.length)
  }
  return all
}

function parsed(piece: Piece): { value: unknown; json: string } {
  const json = piece.bytes.toString()
  try {
    return { value: parseJson(json), json }
  } catch {
    throw piece.locate(findMistake(json))
  }
}

async function eventsOf(pieces: readonly Piece[]): Promise<NewEvent[]> {
  const read = lineReader()
  const events: NewEvent[] = []
  for (const piece of pieces) {
    const { value, json } = parsed(piece)
    events.push(eventOf(read, value, json, events.length))
    if (answering.isSpentSampled()) await answering.nextTurn()
  }
  return events
}

function eventOf(
  read: ReturnType<typeof lineReader>,
  value: unknown,
  json: string,
  index: number,
): NewEvent {
  const argument = `events[${index}]`
  if (!isRecord(value)) throw invalidArgument(argument, `must be an object, not ${describe(value)}`)
  const { expect, id, ...line } = value as Fields<string>
  try {
    const { event } = read({ ...line, id: id ?? NO_ID }, json)
    return { ...event, id: id == null ? undefined : event.id, expect } as NewEvent
  } catch (error) {
    if (!(error instanceof Mistake)) throw error
    const member = typeof error.at === 'string' ? `.${error.at}` : ''
    throw invalidArgument(argument + member, `is refused: ${error.message}`)
  }
}

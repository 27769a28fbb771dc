// Parses one JSON value of a request body, at a cost that depends only on its size, however it is nested.

import { findMistake, JsonScanner, type Member } from '../../core/codec/json-scanner.js'
import { isRecord } from '../../core/errors/describe.js'
import { parseJson } from '../../core/loop/platform.js'
import { resultBudget, type TurnOwner } from '../../core/loop/turn-budget.js'
import type { EventText } from '../../transfer/event-texts.js'
import { inOneLine, memberTexts } from '../../transfer/json-text.js'
import { HttpError } from '../core/problem-details.js'
import { SLICE_BYTES } from './exchange.js'

/** Members that are needed as text. */
const TEXT_MEMBERS = ['payload', 'metadata', 'events', 'data']
/** The number of JSON values in `{"base64":"…"}`, the only payload object whose content the server needs to parse. */
const BYTES_VALUES = 2
const MAX_MEMBERS = 64
const MAX_NAME_BYTES = 1024
/** The most values in all other members. That allows an expected version for each of 65,536 events, and as many again. */
const MAX_VALUES = 131_072

export interface ParsedJson {
  readonly value: unknown
  readonly texts: ReadonlyMap<string, string>
  /** Returns any member as it was written. */
  jsonOf(name: string): string | undefined
}

export function parseSmall(piece: EventText): ParsedJson {
  const json = piece.bytes.toString()
  let value: unknown
  try {
    value = parseJson(json)
  } catch {
    throw piece.locate(findMistake(piece.bytes))
  }
  const texts = isRecord(value) ? memberTexts(json, TEXT_MEMBERS) : new Map<string, string>()
  return { value, texts, jsonOf: (name) => texts.get(name) ?? memberTexts(json, [name]).get(name) }
}

/** Returns whether the scanner's bytes are JSON. */
export async function scanInTurns(scanner: JsonScanner, owner: TurnOwner): Promise<boolean> {
  for (;;) {
    const isJson = scanner.scan(SLICE_BYTES)
    if (resultBudget.isSpent()) await resultBudget.nextTurn(owner)
    if (isJson !== undefined) return isJson
  }
}

/** Takes several turns of the event loop. In `value`, the lists and objects of `TEXT_MEMBERS` are left empty. */
export async function parseLarge(piece: EventText, owner: TurnOwner): Promise<ParsedJson> {
  const { bytes } = piece
  const members: Member[] = []
  const scanner = new JsonScanner(bytes, {
    onMember(member) {
      if (members.push(member) > MAX_MEMBERS) throw tooMany('members', MAX_MEMBERS)
    },
  })
  if (!(await scanInTurns(scanner, owner))) throw piece.locate(scanner.mistake())
  if (members.length === 0) return parseSmall(piece)

  const entries: [string, unknown][] = []
  const texts = new Map<string, string>()
  let parsedValues = 0
  for (const { nameStart, nameEnd, start, end, values } of members) {
    if (nameEnd - nameStart > MAX_NAME_BYTES) throw tooMany('bytes in a name', MAX_NAME_BYTES)
    const name = parseJson(bytes.toString('utf8', nameStart, nameEnd)) as string
    let json = bytes.toString('utf8', start, end)
    if (TEXT_MEMBERS.includes(name)) {
      texts.set(name, name === 'events' ? json : inOneLine(json))
      if (values > BYTES_VALUES) json = json.startsWith('[') ? '[]' : '{}'
    } else {
      texts.set(name, json)
      parsedValues += values
      if (parsedValues > MAX_VALUES) throw tooMany('values outside of payloads', MAX_VALUES)
    }
    entries.push([name, parseJson(json)])
    if (resultBudget.isSpent()) await resultBudget.nextTurn(owner)
  }
  return { value: Object.fromEntries(entries), texts, jsonOf: (name) => texts.get(name) }
}

function tooMany(what: string, limit: number): HttpError {
  const detail = `An object in the body has more than ${limit} ${what}: send less at once.`
  return new HttpError(413, 'ERR_LIMIT_EXCEEDED', detail, { argument: 'body', limit })
}

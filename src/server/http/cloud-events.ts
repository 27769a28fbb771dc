// The HTTP binding of CloudEvents: the structured, batched and binary content modes. Attributes map as in imports and exports.
import { isUtf8 } from 'node:buffer'
import type { IncomingHttpHeaders } from 'node:http'
import { PAYLOAD_KIND } from '../../core/addon/layouts.js'
import { InputError } from '../../core/codec/input-error.js'
import { JsonText } from '../../core/codec/json.js'
import { MAX_DEPTH } from '../../core/codec/json-members.js'
import { isTooDeep, JsonScanner } from '../../core/codec/json-scanner.js'
import { kindOf } from '../../core/codec/payload.js'
import { whyUnreadable } from '../../core/codec/unreadable.js'
import { describe, isRecord } from '../../core/errors/describe.js'
import { invalidArgument, limitExceeded } from '../../core/errors/errors.js'
import type { TurnOwner } from '../../core/loop/turn-budget.js'
import { storedFields } from '../../core/read/event.js'
import type { Store } from '../../store.js'
import { attributesOf, readCloudEvent } from '../../transfer/cloud-events.js'
import type { ImportedEvent } from '../../transfer/format.js'
import type { AppendOptions, NewEvent, Receipt, RecordedEvent } from '../../types/index.js'
import { HttpError } from '../core/problem-details.js'
import { firstReceiptIn } from '../core/repetition.js'
import { isNested, readEach } from './bodies.js'
import { readText } from './body-text.js'
import { type HttpExchange, SLICE_BYTES } from './exchange.js'
import { type ParsedJson, scanInTurns } from './parsing.js'

export const CLOUD_EVENT = 'application/cloudevents+json'
export const CLOUD_EVENTS = 'application/cloudevents-batch+json'
const BYTES = 'application/octet-stream'
const HEADER = 'ce-'
/** Some attributes hold JSON, which is parsed in one turn of the event loop. */
const MAX_ATTRIBUTE_BYTES = 1 << 20
/** Common clients accept 16 KiB of headers, and far more would end an HTTP/2 connection with all its calls. */
const MAX_HEADER_BYTES = 15 * 1024

const mediaTypeOf = (headers: IncomingHttpHeaders): string =>
  headers['content-type']?.split(';')[0]?.trim().toLowerCase() ?? ''

const isStructured = (headers: IncomingHttpHeaders): boolean =>
  mediaTypeOf(headers).startsWith('application/cloudevents')

export const hasCloudEvents = ({ headers }: HttpExchange): boolean =>
  'ce-specversion' in headers || isStructured(headers)

export async function readCloudEvents(exchange: HttpExchange): Promise<ImportedEvent[]> {
  const { headers } = exchange
  if (!isStructured(headers)) return [await readBinary(exchange, await exchange.body())]
  const type = mediaTypeOf(headers)
  if (type !== CLOUD_EVENT && type !== CLOUD_EVENTS) {
    const detail = `Only the JSON format of CloudEvents is known: send ${CLOUD_EVENT} or ${CLOUD_EVENTS}, or use binary mode.`
    throw new HttpError(415, 'ERR_INVALID_ARGUMENT', detail, { argument: 'Content-Type' })
  }
  const body = await readText(exchange)
  const [start, shape] = type === CLOUD_EVENT ? ['{', 'object'] : ['[', 'list']
  if (body.toString('utf8', 0, SLICE_BYTES).trimStart()[0] !== start)
    throw invalidArgument('body', `must be a JSON ${shape} for ${type}`)
  return readEach(body, readStructured, exchange.turns)
}

function readStructured({ value, jsonOf }: ParsedJson, index: number): ImportedEvent {
  const argument = `events[${index}]`
  if (!isRecord(value) || !('specversion' in value))
    throw invalidArgument(argument, 'must be a CloudEvent, with specversion, id, source and type')
  for (const [name, attribute] of Object.entries(value)) {
    if (name === 'data' || name === 'data_base64' || attribute === null) continue
    if (isNested(attribute) || (name === 'datacontenttype' && typeof attribute !== 'string'))
      throw invalidArgument(`${argument}.${name}`, `must be a string, not ${describe(attribute)}`)
    const bytes = Buffer.byteLength(String(attribute))
    if (bytes > MAX_ATTRIBUTE_BYTES)
      throw limitExceeded(`${argument}.${name}`, 'bytes', MAX_ATTRIBUTE_BYTES, bytes)
  }
  return incomingOf(value, jsonOf, `${argument}.`)
}

/** `prefix` is put before the name of an attribute in error messages. */
function incomingOf(
  attributes: object,
  jsonOf: ParsedJson['jsonOf'],
  prefix: string,
): ImportedEvent {
  try {
    return readCloudEvent(attributes, jsonOf)
  } catch (error) {
    if (!(error instanceof InputError)) throw error
    const argument = typeof error.at === 'string' ? prefix + error.at : 'body'
    throw invalidArgument(argument, `is refused: ${error.message}`)
  }
}

async function readBinary({ headers, turns }: HttpExchange, body: Buffer): Promise<ImportedEvent> {
  const attributes = Object.entries(headers)
    .filter(([name]) => name.startsWith(HEADER))
    .map(([name, value]) => [name.slice(HEADER.length), decodeHeader(String(value), name)])
  const incoming = incomingOf(Object.fromEntries(attributes), () => undefined, HEADER)
  if (body.length === 0) return incoming
  const contentType = headers['content-type'] || BYTES
  const payload = await payloadOf(body, contentType, turns)
  return { ...incoming, event: { ...incoming.event, contentType, payload } }
}

async function payloadOf(body: Buffer, contentType: string, owner: TurnOwner): Promise<unknown> {
  const kind = kindOf(contentType)
  if (kind !== PAYLOAD_KIND.json) {
    const problem = whyUnreadable(body, contentType, kind)
    if (problem !== undefined) throw invalidArgument('body', problem)
    return kind === PAYLOAD_KIND.text ? body.toString() : body
  }
  if (isTooDeep(body)) throw invalidArgument('body', `is nested more than ${MAX_DEPTH} levels deep`)
  // JSON has no other charset than UTF-8, whatever its label says.
  if (isUtf8(body) && (await scanInTurns(new JsonScanner(body), owner)))
    return new JsonText(body.toString().trim())
  throw invalidArgument(
    'body',
    `must be JSON in UTF-8 for the content type ${describe(contentType)}`,
  )
}

/** Not all senders escape values, so a percent sign without two digits denotes itself. */
function decodeHeader(value: string, name: string): string {
  const unquoted = /^"(.*)"$/.exec(value)?.[1]?.replace(/\\(.)/g, '$1') ?? value
  const unescaped = unquoted.replace(/%([\da-f]{2})/gi, (_, hex) =>
    String.fromCharCode(Number.parseInt(hex, 16)),
  )
  const bytes = Buffer.from(unescaped, 'latin1')
  if (isUtf8(bytes)) return bytes.toString()
  throw invalidArgument(name, 'must be percent-encoded UTF-8')
}

/** Returns an event in binary mode. */
export function binaryOf(event: RecordedEvent): { headers: Record<string, string>; body: Buffer } {
  const stored = storedFields(event)
  const { datacontenttype: type, ...attributes } = attributesOf(event, stored)
  // A payload may be a page, which a browser must not show under the console's origin.
  const headers: Record<string, string> = { 'content-disposition': 'attachment' }
  if (type !== undefined) headers['content-type'] = /^[ -~]+$/.test(type) ? type : BYTES
  for (const [name, value] of Object.entries(attributes))
    headers[HEADER + name] = value.replace(/[^!#$&-~]+/g, encodeURIComponent)
  if (Object.entries(headers).join().length > MAX_HEADER_BYTES) {
    const detail = `The event's metadata and tags do not fit into headers: use GET /events/${event.position}.`
    throw new HttpError(406, 'ERR_LIMIT_EXCEEDED', detail)
  }
  const { buffer, byteOffset, length } = stored.payload
  return { headers, body: Buffer.from(buffer, byteOffset, length) }
}

/** Runs `append`. A CloudEvent's id is unique only within its source, so if another source has used it, it gets a new one. */
export async function appendBySource(
  store: Store,
  incoming: readonly ImportedEvent[],
  options: AppendOptions,
  append: () => Promise<Receipt>,
): Promise<Receipt> {
  const appending = append()
  const receipt = await appending.catch(firstReceiptIn)
  const others = receipt?.duplicate && (await withIdsBySource(store, incoming, receipt))
  return others ? store.append(others, options) : appending
}

/** If the stored events came from other sources, returns the events with ids that include the source. */
async function withIdsBySource(
  store: Store,
  incoming: readonly ImportedEvent[],
  { position, lastPosition }: Receipt,
): Promise<NewEvent[] | undefined> {
  let events: NewEvent[] | undefined
  for await (const stored of store.all({ from: position, asOf: lastPosition })) {
    const index = stored.position - position
    const { event, scope = stored.scope, secondId } = incoming[index] ?? {}
    if (event === undefined || scope === stored.scope) continue
    events ??= incoming.map((one) => one.event)
    events[index] = { ...event, id: secondId?.() }
  }
  return events
}

// Implements `store.import()`, which appends events from a file, a stream or an iterable.
//
// This folder moves events into and out of a store: see also export.ts and backup.ts. An import's input comes from
// other tools, so it is read leniently, and errors name a line and column. text.ts decompresses and decodes it,
// event-texts.ts splits it into events, ndjson.ts or cloud-events.ts converts them, and importer.ts appends them in
// batches. Events that are already stored are skipped, so running an interrupted import again resumes it.
import { isUtf8 } from 'node:buffer'
import { createReadStream } from 'node:fs'
import { stat } from 'node:fs/promises'
import { NOT_TEXT } from '../core/codec/decoding.js'
import { InputError } from '../core/codec/input-error.js'
import { jsonEncoder } from '../core/codec/json.js'
import { findMistake } from '../core/codec/json-scanner.js'
import type { StoreContext } from '../core/context.js'
import { describe, isRecord } from '../core/errors/describe.js'
import {
  fromSystem,
  importRefused,
  PAYLOAD_MAX_BYTES,
  TetralogError,
} from '../core/errors/errors.js'
import { unlessAborted } from '../core/loop/abort.js'
import { parseJson, stringifyJson } from '../core/loop/platform.js'
import { resultBudget } from '../core/loop/turn-budget.js'
import { isStoredEvent } from '../core/read/event.js'
import { readHead } from '../core/read/single-events.js'
import { isUint8 } from '../core/validate/bytes.js'
import { dataKeys, personalData } from '../personal/hook.js'
import type { RecordedEvent, Transferred } from '../types/index.js'
import { EventText, LocatedInputError } from './event-texts.js'
import type { ImportedEvent } from './format.js'
import { FORMATS } from './formats.js'
import { Importer } from './importer.js'
import { LARGE_EVENT_BYTES, parseLargeEvent } from './large-event.js'
import { writeLine } from './lines.js'
import { lineReader } from './ndjson.js'
import type { CheckedTransfer } from './options.js'
import { asPersonal } from './personal-import.js'
import { ProgressReport } from './progress.js'
import { type Items, type ObjectEvent, SourceReader } from './source.js'
import { untilStopped } from './until-stopped.js'

const NO_EVENT = {
  ndjson:
    'this is not NDJSON, which has one event on each line, like {"entity":"order:1","fact":"placed"}',
  cloudevents: 'this is not a CloudEvent in JSON, which is an object in braces',
} as const

const READABLE =
  'To import CSV, convert its rows as docs/guides/from-a-table.md shows, or pass them to store.import() as objects. A file must be text in UTF-8 or UTF-16, which may be compressed once, with gzip or zstd'

const COPY_REFUSED =
  'this is a copy of an event, whose payload may be decrypted or upcast: pass the event itself, or { ...event.toJSON() }'

const READ_OPTIONS = { highWaterMark: 256 * 1024 }

export function importEvents(
  store: StoreContext,
  source: string | Items,
  options: CheckedTransfer,
): Promise<Transferred> {
  return untilStopped(store, options.signal, (signal) =>
    importUntil(signal, store, source, options),
  )
}

async function importUntil(
  signal: AbortSignal,
  store: StoreContext,
  given: string | Items,
  { format, onProgress }: CheckedTransfer,
): Promise<Transferred> {
  const path = typeof given === 'string' ? given : undefined
  const progress = new ProgressReport(onProgress)
  const importer = new Importer(store, await readHead(store.session))
  // A client does not know its server's limit.
  const read = eventReader(
    format,
    store.access.mode === 'connected' ? PAYLOAD_MAX_BYTES : store.queue.maxPayloadBytes,
  )
  let source: SourceReader | undefined
  try {
    // A named pipe reports a size of 0.
    const size = path === undefined ? 0 : (await stat(path)).size
    source = new SourceReader(
      typeof given === 'string' ? createReadStream(given, READ_OPTIONS) : given,
      progress,
    )
    const events = source.events()
    for (;;) {
      const { done, value } = await importer.waitFor(unlessAborted(events.next(), signal))
      if (done) break
      for (const event of value) {
        signal.throwIfAborted()
        const incoming = read(event)
        const personal = personalData(store.session)
        const keys = dataKeys(store.session)
        const isDeclared = personal?.facts.has(incoming.event.fact)
        await importer.add(
          personal && isDeclared
            ? await asPersonal(incoming, personal, keys !== undefined)
            : incoming,
          event,
        )
        progress.events++
        if (resultBudget.isSpentSampled()) await resultBudget.nextTurn()
      }
      if (size > 0) progress.share = progress.bytes / size
      progress.step()
    }
    await importer.end()
  } catch (error) {
    const first = await importer.stop(error)
    if (first instanceof LocatedInputError) throw importRefused(path, first, progress.events === 0)
    throw path === undefined ? first : fromSystem(path, first)
  } finally {
    source?.stop()
  }
  progress.end()
  const { events, skipped, deleted } = importer
  return { events, skipped, ...(deleted > 0 && { deleted }) }
}

/** Returns a function that converts the events of one import, and adds the location to any error. */
function eventReader(
  format: CheckedTransfer['format'],
  maxPayloadBytes: number,
): (event: EventText | ObjectEvent) => ImportedEvent {
  const readLine = lineReader()
  const read = format === 'ndjson' ? readLine : FORMATS[format].reader()
  const readText = (json: string): ImportedEvent => read(parseJson(json) as object, json)

  function readObject(value: unknown): ImportedEvent {
    if (typeof value === 'object' && value !== null && isStoredEvent(value)) {
      const json = writeLine(value, 'stored')
      return readLine(parseJson(json) as object, json)
    }
    if (!isRecord(value)) throw new InputError(`an event must be an object, not ${describe(value)}`)
    if (format === 'ndjson' && isUint8((value as Partial<RecordedEvent>).link))
      throw new InputError(COPY_REFUSED)
    // The result of an event's `toJSON()`, like every CloudEvent, encodes bytes for JSON, so it is read as JSON text.
    return format === 'ndjson' && !('link' in value)
      ? readLine(value)
      : readText(textOfObject(value))
  }

  let count = 0
  return (event) => {
    try {
      return event instanceof EventText
        ? readPiece(event, count++ === 0, read, NO_EVENT[format], maxPayloadBytes)
        : readObject(event.value)
    } catch (error) {
      if (error instanceof InputError) throw event.locate(error)
      if (!(error instanceof TetralogError)) throw error
      throw event.locate(new InputError(error.message.replace(/\.$/, '')))
    }
  }
}

const encode = jsonEncoder()

/** Returns an event's JSON, or throws if that would change its data. Its times may be dates. */
function textOfObject(given: { toJSON?: unknown }): string {
  const event = typeof given.toJSON === 'function' ? given.toJSON() : given
  for (const member of ['data', 'detail', 'metadata', 'stored' in event ? 'stored' : 'payload'])
    if (event[member] !== undefined) encode(event[member], member)
  return stringifyJson(event)
}

function readPiece(
  { bytes, column }: EventText,
  isFirst: boolean,
  read: (value: object, json: string) => ImportedEvent,
  noEvent: string,
  maxPayloadBytes: number,
): ImportedEvent {
  if (bytes.length > LARGE_EVENT_BYTES && bytes.toString('utf8', 0, 1) === '{' && isUtf8(bytes)) {
    const { value, json } = parseLargeEvent(bytes, maxPayloadBytes)
    return read(value, json)
  }
  const json = bytes.toString('utf8')
  const isValid = !json.includes('\ufffd') || isUtf8(bytes)
  if (isFirst && (column === 1 || !isValid) && !json.startsWith('{'))
    throw new InputError(`${noEvent}. ${READABLE}`)
  if (!isValid || json.startsWith('{\0'))
    throw new InputError(`this ${NOT_TEXT}`, isValid ? 0 : json.indexOf('\ufffd'))
  let value: unknown
  try {
    value = parseJson(json)
  } catch {
    throw findMistake(bytes)
  }
  if (isRecord(value)) return read(value, json)
  throw new InputError(`an event must be an object, not ${describe(value)}`)
}

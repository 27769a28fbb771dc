// Formats events as table rows, and as lines for programs.

import { writeLine } from '../features/transfer/ndjson.js'
import { clock } from '../log/codec/clock.js'
import { kindOf } from '../log/codec/payload.js'
import { PAYLOAD_KIND } from '../native/layouts.js'
import type { RecordedEvent } from '../types/index.js'
import { type Cell, Table } from './table.js'
import type { Terminal } from './terminal.js'

export const EVENT_HEADINGS = ['position', 'time', 'entity', 'version', 'fact', 'scope', 'payload']
// More is never seen in a table.
const SHOWN = 500

/** Writes events one after the other, for people or for programs. */
export class EventWriter {
  readonly #terminal: Terminal
  readonly #table: Table | undefined

  constructor(terminal: Terminal) {
    this.#terminal = terminal
    this.#table = terminal.isTable ? new Table(terminal, EVENT_HEADINGS) : undefined
  }

  async add(event: RecordedEvent): Promise<void> {
    if (this.#table === undefined) await this.#terminal.line(writeLine(event))
    else await this.#table.add(rowOf(event))
  }

  async flush(): Promise<void> {
    await (this.#table ?? this.#terminal).flush()
  }
}

/** Returns the cells of an event. */
export function rowOf(event: RecordedEvent): Cell[] {
  const { position, entity, version, fact, scope } = event
  return [position, timeOf(event.clock), entity, version, fact, scope, payloadOf(event)]
}

/** Shows a clock of 8 bytes as a time, others in hexadecimal. */
export function timeOf(bytes: Uint8Array): Date | string {
  return bytes.length === 8 ? clock.toDate(bytes) : Buffer.from(bytes).toString('hex')
}

function payloadOf(event: RecordedEvent): string {
  const bytes = event.bytes()
  if (kindOf(event.contentType) === PAYLOAD_KIND.bytes) return `${bytes.length} bytes`
  return Buffer.from(bytes.subarray(0, SHOWN)).toString('utf8')
}

// Formats events as table rows, and as lines for programs.

import { PAYLOAD_KIND } from '../core/addon/layouts.js'
import { clock } from '../core/codec/clock.js'
import { kindOf } from '../core/codec/payload.js'
import { writeLine } from '../transfer/lines.js'
import { renamedPayload } from '../transfer/served-payload.js'
import type { RecordedEvent } from '../types/index.js'
import { type Cell, Table } from './table.js'
import type { Terminal } from './terminal.js'

export const EVENT_HEADINGS = ['position', 'time', 'entity', 'version', 'fact', 'scope', 'payload']
// A table never has room for more of a payload than this.
const MAX_SHOWN_BYTES = 500

/** Prints events as they arrive, as table rows or as NDJSON. */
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

export function rowOf(event: RecordedEvent): Cell[] {
  const { position, entity, version, fact, scope } = event
  return [position, timeOf(event.clock), entity, version, fact, scope, payloadOf(event)]
}

/** Shows a clock of 8 bytes as a time, others in hexadecimal. */
export function timeOf(bytes: Uint8Array): Date | string {
  return bytes.length === 8 ? clock.toDate(bytes) : Buffer.from(bytes).toString('hex')
}

function payloadOf(event: RecordedEvent): string {
  const bytes = renamedPayload(event) ?? event.bytes()
  if (kindOf(event.contentType) === PAYLOAD_KIND.bytes) return `${bytes.length} bytes`
  return Buffer.from(bytes.subarray(0, MAX_SHOWN_BYTES)).toString('utf8')
}

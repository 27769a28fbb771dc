// The formats of exports and imports, keyed by the value of the option `format`.
import { cloudEventOf, cloudEventReader, writeStoredCloudEvent } from './cloud-events.js'
import type { TransferFormat } from './format.js'
import { lineOf } from './lines.js'
import { lineReader } from './ndjson.js'

export const FORMATS: Readonly<Record<'ndjson' | 'cloudevents', TransferFormat>> = {
  ndjson: {
    write: (event) => lineOf(event, 'stored'),
    writeChanged: lineOf,
    reader: lineReader,
  },
  cloudevents: {
    write: writeStoredCloudEvent,
    writeChanged: cloudEventOf,
    reader: cloudEventReader,
  },
}

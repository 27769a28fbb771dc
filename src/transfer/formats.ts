// The formats of exports and imports, keyed by the value of the option `format`.
import { cloudEventOf, cloudEventReader, writeStoredCloudEvent } from './cloud-events.js'
import type { TransferFormat } from './format.js'
import { lineReader, openLine, writeStoredLine } from './ndjson.js'

export const FORMATS: Readonly<Record<'ndjson' | 'cloudevents', TransferFormat>> = {
  ndjson: {
    write: writeStoredLine,
    writeChanged: (_, content) => `${openLine(content)}}`,
    reader: lineReader,
  },
  cloudevents: {
    write: writeStoredCloudEvent,
    writeChanged: cloudEventOf,
    reader: cloudEventReader,
  },
}

// The formats of exports and imports, keyed by the value of the option `format`.
import { cloudEventOf, cloudEventReader, writeCloudEvent } from './cloud-events.js'
import type { TransferFormat } from './format.js'
import { lineReader, openLine, writeLine } from './ndjson.js'

export const FORMATS: Readonly<Record<'ndjson' | 'cloudevents', TransferFormat>> = {
  ndjson: {
    write: writeLine,
    writeChanged: (_, content) => `${openLine(content)}}`,
    reader: lineReader,
  },
  cloudevents: { write: writeCloudEvent, writeChanged: cloudEventOf, reader: cloudEventReader },
}

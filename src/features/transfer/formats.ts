// The formats of exports and imports, by the names of the option.
import { cloudEventReader, writeCloudEvent } from './cloud-events.js'
import type { Format } from './format.js'
import { lineReader, writeLine } from './ndjson.js'

export const FORMATS: Readonly<Record<'ndjson' | 'cloudevents', Format>> = {
  ndjson: { write: writeLine, reader: lineReader },
  cloudevents: { write: writeCloudEvent, reader: cloudEventReader },
}

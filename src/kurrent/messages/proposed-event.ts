// An event as clients append it.
import type { ProtoReader } from '../../server/grpc/protobuf.js'
import {
  type Allowance,
  bytes,
  message,
  nextField,
  type Type,
  tooMany,
  type ValueOf,
} from '../../server/grpc/schema.js'
import { MAX_PROPERTIES, Property, StructuredUuid, Uuid } from './shared.js'

export const ProposedFields = message({
  id: [1, Uuid],
  properties: [2, Property, MAX_PROPERTIES],
  metadata: [3, bytes],
  data: [4, bytes],
})
export type ProposedEvent = ValueOf<typeof ProposedFields>

/** A hand-written decoder for the same fields. It is faster than the table, and appends consist mostly of these messages. */
export const ProposedEvent: Type<ProposedEvent> = {
  read: (reader, left) => readEvent(reader.message(), left),
  write: ProposedFields.write,
}

function readEvent(reader: ProtoReader, left: Allowance): ProposedEvent {
  const event: ProposedEvent = {}
  while (nextField(reader, left)) {
    if (reader.field === 1) event.id = readId(reader.message(), left)
    else if (reader.field === 2) {
      event.properties ??= []
      if (event.properties.push(readProperty(reader.message(), left)) > MAX_PROPERTIES)
        throw tooMany(`${MAX_PROPERTIES} properties`)
    } else if (reader.field === 3) event.metadata = reader.bytes()
    else if (reader.field === 4) event.data = reader.bytes()
    else reader.skip()
  }
  return event
}

function readId(reader: ProtoReader, left: Allowance): Uuid {
  const id: Uuid = {}
  while (nextField(reader, left)) {
    if (reader.field === 1) id.structured = StructuredUuid.read(reader, left)
    else if (reader.field === 2) id.text = reader.string()
    else reader.skip()
  }
  return id
}

function readProperty(reader: ProtoReader, left: Allowance): ValueOf<typeof Property> {
  const property: ValueOf<typeof Property> = {}
  while (nextField(reader, left)) {
    if (reader.field === 1) property.key = reader.string()
    else if (reader.field === 2) property.value = reader.string()
    else reader.skip()
  }
  return property
}

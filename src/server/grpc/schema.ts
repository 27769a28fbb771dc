// Declares protobuf messages as tables of fields, from which their TypeScript types are inferred. Unlike generated code, the
// decoder limits the list lengths, the depth and the number of fields of an untrusted message while it reads it.
import { ProtoReader, ProtoWriter } from './protobuf.js'
import { GrpcError } from './status.js'

/** Enough for the largest append, with five properties on each event. */
const MAX_FIELDS = 2 ** 21
const MAX_DEPTH = 100

/** The number of fields and levels that the message being decoded may still use. */
export interface Allowance {
  fields: number
  depth: number
}

export interface Type<T> {
  read(reader: ProtoReader, left: Allowance): T
  write(writer: ProtoWriter, field: number, value: T): void
}

export interface ProtoMessage<T> extends Type<T> {
  decode(bytes: Buffer): T
  encode(value: T): Buffer
  /** Writes the value with gRPC's length prefix. */
  frame(value: T, writer?: ProtoWriter): ProtoWriter
}

export type ValueOf<T> = T extends Type<infer V> ? V : never

/** A field with a `max` is repeated, up to that many times. Packed lists of numbers are not supported. */
type Field = readonly [number: number, type: Type<unknown>, max?: number]
type Fields = Readonly<Record<string, Field>>

/** A missing field is undefined. If a field that is not repeated occurs twice, the last value wins. */
export type FieldValues<F extends Fields> = {
  -readonly [K in keyof F]?:
    | (F[K]['length'] extends 3 ? ValueOf<F[K][1]>[] : ValueOf<F[K][1]>)
    | undefined
}

export const tooMany = (what: string): GrpcError =>
  new GrpcError('INVALID_ARGUMENT', `The request has more than ${what}: send less in one call.`)

/** Goes to the next field, and counts it. Returns false at the end. */
export function nextField(reader: ProtoReader, left: Allowance): boolean {
  if (!reader.next()) return false
  if (--left.fields < 0) throw tooMany(`${MAX_FIELDS} fields`)
  return true
}

export function message<const F extends Fields>(fields: F): ProtoMessage<FieldValues<F>> {
  const all = Object.entries(fields).map(([name, [number, type, max]]) => ({
    name,
    number,
    type,
    max,
  }))
  const byNumber = new Map(all.map((field) => [field.number, field]))

  function readFields(reader: ProtoReader, left: Allowance): FieldValues<F> {
    if (--left.depth < 0) throw tooMany(`${MAX_DEPTH} levels`)
    const values: Record<string, unknown> = {}
    while (nextField(reader, left)) {
      const field = byNumber.get(reader.field)
      if (field === undefined) reader.skip()
      else if (field.max === undefined) {
        // An empty `oneof()` reads as undefined, and leaves an earlier choice in place.
        values[field.name] = field.type.read(reader, left) ?? values[field.name]
      } else {
        values[field.name] ??= []
        if ((values[field.name] as unknown[]).push(field.type.read(reader, left)) > field.max)
          throw tooMany(`${field.max} ${field.name}`)
      }
    }
    left.depth++
    return values as FieldValues<F>
  }

  function writeFields(writer: ProtoWriter, values: Record<string, unknown>): ProtoWriter {
    for (const { name, number, type, max } of all) {
      const value = values[name]
      if (value === undefined) continue
      if (max === undefined) type.write(writer, number, value)
      else for (const item of value as unknown[]) type.write(writer, number, item)
    }
    return writer
  }

  return {
    read: (reader, left) => readFields(reader.message(), left),
    write(writer, field, values) {
      const start = writer.beginField(field)
      writeFields(writer, values).endField(start)
    },
    decode: (bytes) => readFields(new ProtoReader(bytes), { fields: MAX_FIELDS, depth: MAX_DEPTH }),
    encode: (values) => writeFields(new ProtoWriter(), values).take(),
    frame(values, writer = new ProtoWriter()) {
      const start = writer.beginMessage()
      writeFields(writer, values).endMessage(start)
      return writer
    },
  }
}

/** A message that consists of one oneof. Its value has only the member that came last, or is undefined if there is none. */
export function oneof<const F extends Fields>(fields: F): Type<FieldValues<F> | undefined> {
  const byNumber = new Map(
    Object.entries(fields).map(([name, [number, type]]) => [number, { name, type }]),
  )
  const { write } = message(fields)
  return {
    read(outer, left) {
      const reader = outer.message()
      if (--left.depth < 0) throw tooMany(`${MAX_DEPTH} levels`)
      let last: FieldValues<F> | undefined
      while (nextField(reader, left)) {
        const field = byNumber.get(reader.field)
        if (field === undefined) reader.skip()
        else last = { [field.name]: field.type.read(reader, left) } as FieldValues<F>
      }
      left.depth++
      return last
    },
    write: (writer, field, values) => write(writer, field, values ?? {}),
  }
}

/** A type that is encoded as another one, and converted on reading and writing. */
export function mapped<Wire, T>(
  type: Type<Wire>,
  from: (wire: Wire) => T,
  to: (value: T) => Wire,
): Type<T> {
  return {
    read: (reader, left) => from(type.read(reader, left)),
    write: (writer, field, value) => type.write(writer, field, to(value)),
  }
}

/** For a message that contains itself. */
export function lazy<T>(type: () => Type<T>): Type<T> {
  return {
    read: (reader, left) => type().read(reader, left),
    write: (writer, field, value) => type().write(writer, field, value),
  }
}

export const string: Type<string> = {
  read: (reader) => reader.string(),
  write: (writer, field, text) => writer.text(field, text),
}

export const bytes: Type<Uint8Array> = {
  read: (reader) => reader.bytes(),
  write: (writer, field, value) => writer.bytes(field, value),
}

/** uint32, uint64 and enums. Values above 2^53 − 1 are clamped to that number. */
export const uint: Type<number> = {
  read: (reader) => reader.uint64(),
  write: (writer, field, value) => writer.uint64(field, value),
}

export const int64: Type<bigint> = {
  read: (reader) => reader.int64(),
  write: (writer, field, value) => writer.int64(field, value),
}

export const double: Type<number> = {
  read: (reader) => reader.double(),
  write: (writer, field, value) => writer.double(field, value),
}

/** int32 and int64, rounded beyond 2^53. */
export const int = mapped<bigint, number>(int64, Number, BigInt)

/** sint32 and sint64, rounded beyond 2^53. */
export const sint = mapped<bigint, number>(
  int64,
  (zigzag) => Number((BigInt.asUintN(64, zigzag) >> 1n) ^ -(zigzag & 1n)),
  (value) => (BigInt(value) << 1n) ^ (BigInt(value) >> 63n),
)

export const bool = mapped<number, boolean>(uint, Boolean, Number)

export const Empty = message({})

/** An empty message whose presence is the choice in a oneof. */
export const flag = mapped(
  Empty,
  (): true => true,
  () => ({}),
)

/** An entry of a map with strings as keys. */
export const entryOf = <T>(type: Type<T>) => message({ key: [1, string], value: [2, type] })

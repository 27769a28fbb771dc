// Encodes the store's own records in the state log as JSON.
import { parseJson, stringifyJson } from '../loop/platform.js'

export function encodeRecord(record: object): Uint8Array {
  // The clock bounds of filters are byte arrays, which JSON cannot represent.
  const text = stringifyJson(record, (_, value: unknown) =>
    value instanceof Uint8Array ? { $bytes: Buffer.from(value).toString('hex') } : value,
  )
  return Buffer.from(text)
}

export function decodeRecord(bytes: Uint8Array): unknown {
  const text = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString()
  // A reviver makes parsing ten times slower, and few records have bytes.
  if (!text.includes('"$bytes"')) return parseJson(text)
  return parseJson(text, (_, value: unknown) => {
    const { $bytes } = (value ?? {}) as { $bytes?: unknown }
    return typeof $bytes === 'string' ? new Uint8Array(Buffer.from($bytes, 'hex')) : value
  })
}

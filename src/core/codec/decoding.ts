// The only place that chooses the encoding of outside bytes. A byte-order mark decides, and then the stated charset.
// Everything else is UTF-8.
import { TextDecoder } from 'node:util'
import { invalidArgument } from '../errors/errors.js'

/** The number of bytes that `decoderFor()` needs to see. */
export const MARK_BYTES = 3

const MARKS = [
  { encoding: 'utf-8', mark: [0xef, 0xbb, 0xbf] },
  { encoding: 'utf-16le', mark: [0xff, 0xfe] },
  { encoding: 'utf-16be', mark: [0xfe, 0xff] },
]

export const NOT_TEXT =
  'is not text in UTF-8, or in UTF-16 with a byte-order mark: save it as UTF-8'

/** Returns the charset that a content type names, in lower case. */
export const charsetOf = (contentType: string): string | undefined =>
  /;\s*charset="?([^\s";]+)/i.exec(contentType)?.[1]?.toLowerCase()

/** Returns the encoding that a byte-order mark at the start of the bytes announces. */
export const markedEncodingOf = (start: Uint8Array): string | undefined =>
  MARKS.find(({ mark }) => mark.every((byte, at) => start[at] === byte))?.encoding

/** Returns a decoder that drops the byte-order mark, and throws for invalid bytes. An unknown charset throws at once. */
export const decoderFor = (start: Uint8Array, charset = 'utf-8'): TextDecoder =>
  new TextDecoder(markedEncodingOf(start) ?? charset, { fatal: true })

/** Returns the text of a whole file, or undefined if it is not text. No text file has the character U+0000. */
export function textIfValid(bytes: Uint8Array): string | undefined {
  try {
    const text = decoderFor(bytes).decode(bytes)
    return text.includes('\0') ? undefined : text
  } catch {
    return undefined
  }
}

/** Returns the text of a whole file. `name` is the subject of the error if it is not text. */
export function decodedText(bytes: Uint8Array, name: string): string {
  const text = textIfValid(bytes)
  if (text === undefined) throw invalidArgument(name, NOT_TEXT)
  return text
}

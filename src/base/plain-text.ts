// Keys, certificates, tokens, heads and proofs pass through editors, shells, git and mail, which change their encoding
// and their white space. `plainText()` undoes such changes, and all of them are read through it. This file imports
// nothing, because 'tetralog/proof' runs in browsers.

/** Detects UTF-16 by its byte-order mark, or by a zero beside the first character. */
export function utf16Of([first, second]: Uint8Array): 'utf-16le' | 'utf-16be' | undefined {
  if ((first === 0xff && second === 0xfe) || (first !== 0 && second === 0)) return 'utf-16le'
  if ((first === 0xfe && second === 0xff) || (first === 0 && second !== 0)) return 'utf-16be'
  return undefined
}

function fromUtf16(bytes: Uint8Array, isLittleEndian: boolean): string {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length)
  let text = ''
  for (let at = 0; at + 1 < bytes.length; at += 2)
    text += String.fromCharCode(view.getUint16(at, isLittleEndian))
  return text
}

/** Returns the text of a file in UTF-8 or UTF-16, without its byte-order mark. */
export function decodedText(given: string | Buffer): string {
  // UTF-16 that was decoded as UTF-8 has lost its byte-order mark, but all its bytes below 128 survive.
  const text = given.toString().replace(/^(?:\ufffd{2}|\ufeff)/, '')
  if (typeof given === 'string' && !text.slice(0, 2).includes('\0')) return text
  const bytes =
    typeof given === 'string' ? Uint8Array.from(text, (one) => one.charCodeAt(0)) : given
  const encoding = utf16Of(bytes)
  return encoding ? fromUtf16(bytes, encoding === 'utf-16le').replace(/^\ufeff/, '') : text
}

/**
 * Normalises text: every line ends with LF and has no trailing white space, and trailing blank lines are removed. So is
 * a byte-order mark at the start of any line, which concatenated files may have.
 */
export function plainText(given: string | Buffer): string {
  const text = decodedText(given)
    .split(/\r{0,2}\n|\r/)
    .map((line) => line.replace(/^\ufeff/, '').trimEnd())
    .join('\n')
    .trimEnd()
  return text === '' ? '' : `${text}\n`
}

/** Normalises a single-line value, such as a token. The result has no final line break. */
export const plainLine = (given: string): string => plainText(given).trim()

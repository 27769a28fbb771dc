// Fits text to the width of a terminal, and prepares words for messages.
import { eastAsianWidth } from 'get-east-asian-width'

/** Characters that take no column, because they combine with the previous one. */
const COMBINING = /[\p{Mn}\p{Me}\u1160-\u11ff\ud7b0-\ud7ff]/u
const PLAIN = /^[ -~]*$/

/** Returns the number of columns that printable text takes. */
export function widthOf(text: string): number {
  if (PLAIN.test(text)) return text.length
  let width = 0
  for (const character of text) width += widthOfCharacter(character)
  return width
}

function widthOfCharacter(character: string): number {
  if (COMBINING.test(character)) return 0
  return eastAsianWidth(character.codePointAt(0) as number)
}

/** Splits text into lines of at most `width` columns. */
export function wrap(text: string, width: number): string[] {
  const lines: string[] = []
  let [line, left] = ['', width]
  for (const character of text) {
    const columns = widthOfCharacter(character)
    if (columns > left && line !== '') {
      lines.push(line)
      ;[line, left] = ['', width]
    }
    line += character
    left -= columns
  }
  return [...lines, line]
}

/** Truncates text to `width` columns, with an ellipsis. */
export function cut(text: string, width: number): string {
  if (text.length <= width / 2 || widthOf(text) <= width) return text
  const [kept = ''] = width > 1 ? wrap(text, width - 1) : []
  return `${kept}…`
}

/** Pads text with spaces to `width` columns. */
export function pad(text: string, width: number): string {
  return text + ' '.repeat(Math.max(0, width - widthOf(text)))
}

/** Quotes an argument for a POSIX shell, if it needs that. */
export function shellWord(word: string): string {
  return /^[\w./:,=+-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`
}

/** Removes users, passwords and tokens from the URLs in a message, which may quote anything that was typed. */
export function withoutPasswords(message: string): string {
  return message
    .replaceAll(/(:\/\/)(?!user:password@)\S*@/g, '$1…@')
    .replaceAll(/(password=)[^\s&']+/gi, '$1…')
}

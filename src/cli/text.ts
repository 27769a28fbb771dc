// Fits text to the width of a terminal, and prepares words for messages.

/** Characters that take two columns. */
const WIDE =
  /\p{Emoji_Presentation}|[\u1100-\u115f\u2e80-\u303e\u3041-\ua4cf\ua960-\ua97f\uac00-\ud7a3\uf900-\ufaff\ufe10-\ufe19\ufe30-\ufe6f\uff00-\uff60\uffe0-\uffe6\u{16fe0}-\u{18dff}\u{1aff0}-\u{1b2ff}\u{20000}-\u{3fffd}]/u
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
  return WIDE.test(character) ? 2 : 1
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

// Keys, certificates, tokens, heads and proofs pass through editors, shells, git and mail, which change their white
// space. All of them are read through `plainText()`. This file imports nothing, because 'tetralog/proof' runs in browsers.

/**
 * Normalises text: every line ends with LF and has no trailing white space, and trailing blank lines are removed. So is
 * U+FEFF at the start of any line, which `readFile(path, 'utf8')` keeps, and which concatenated files may have.
 */
export function plainText(given: string): string {
  const text = given
    .split(/\r{0,2}\n|\r/)
    .map((line) => line.replace(/^\ufeff/, '').trimEnd())
    .join('\n')
    .trimEnd()
  return text === '' ? '' : `${text}\n`
}

/** Normalises a single-line value, such as a token. The result has no final line break. */
export const plainLine = (given: string): string => plainText(given).trim()

/** Returns a clause for the refusal of a string, which names the cause if the string has characters that no text has. */
export const encodingAdvice = (given: unknown): string =>
  typeof given === 'string' && (given.includes('\0') || given.includes('\ufffd'))
    ? '. It has U+0000 or U+FFFD, so its file was read in the wrong encoding: save the file as UTF-8'
    : ''

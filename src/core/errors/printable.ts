// Escapes untrusted names and values, so that they are safe to show in terminals, logs, warnings, metrics and graphs.

/** Control, formatting and line-separator characters, and lone surrogates. */
const UNPRINTABLE = /[\p{Cc}\p{Cf}\p{Cs}\p{Zl}\p{Zp}]/gu

function escaped(character: string): string {
  const units = Array.from({ length: character.length }, (_, nth) => character.charCodeAt(nth))
  return units.map((unit) => `\\u${unit.toString(16).padStart(4, '0')}`).join('')
}

/** Replaces unprintable characters by JSON escapes, so the result is one line. Compact JSON keeps its meaning. */
export const printable = (text: string): string => text.replaceAll(UNPRINTABLE, escaped)

/** Like `printable()`, but keeps tabs and line feeds. */
export const printableLines = (text: string): string =>
  text.replaceAll(UNPRINTABLE, (one) => (one === '\n' || one === '\t' ? one : escaped(one)))

/** Escapes text for a double-quoted string in a format without JSON's escapes, such as Graphviz or Prometheus. */
export const printableInQuotes = (text: string): string =>
  printable(text).replaceAll(/["\\]/g, '\\$&')

// Parses the lines of a token file that begin with `revoked`. People paste ids from jq, spreadsheets and chats, with quotes and
// commas around them. Every word that could be an id is treated as one, because a revocation must not fail unnoticed.

const UUID = /^[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}$/i
const PUNCTUATION = /[\s,;"'`‘’“”[\]{}()<>]+/

/** Some programs print UUIDs in upper case. */
export const comparableId = (id: string): string => (UUID.test(id) ? id.toLowerCase() : id)

/** Returns all possible ids in the rest of a line. The list is empty if there is none, as when a script printed `null`. */
export function idsIn(line: string): string[] {
  const text = line.replace(/(?:^|\s)#.*/, '').trim()
  const words = text.split(PUNCTUATION).filter((word) => word !== '')
  if (words[0] === undefined || /^(?:null|undefined|None)$/.test(words[0])) return []
  const quoted = Array.from(text.matchAll(/"([^"]+)"/g), ([, inner = '']) => inner)
  const parts = words.flatMap((word) => word.replace(/\.$/, '').split(/[=:]/))
  const all = [...words, ...text.split(/\s+/), ...quoted, ...parts]
  return all.filter((id) => id !== '').map(comparableId)
}

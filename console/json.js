// @ts-check
// Handles JSON as text, because parsing could reorder members and round numbers.

/**
 * Yields the tokens of JSON: strings, numbers, literals and punctuation. The last token of a truncated text may be
 * incomplete.
 * @param {string} json
 * @returns {Generator<[piece: string, at: number]>}
 */
export function* piecesOf(json) {
  const next = /["{}[\],:]|[^\s"{}[\],:]+/g
  for (let found = next.exec(json); found !== null; found = next.exec(json)) {
    if (found[0] === '"') next.lastIndex = endOfString(json, found.index)
    yield [json.slice(found.index, next.lastIndex), found.index]
  }
}

/**
 * Uses a loop, because a regular expression would overflow the stack on a string of megabytes.
 * @param {string} json
 * @param {number} start
 */
function endOfString(json, start) {
  for (let at = start + 1; at < json.length; at++) {
    if (json[at] === '"') return at + 1
    if (json[at] === '\\') at++
  }
  return json.length
}

/**
 * Yields the names of an object's members, each with the JSON of its value.
 * @param {string} json
 * @returns {Generator<[name: string, json: string]>}
 */
export function* membersOf(json) {
  let depth = 0
  let name = ''
  let start = -1
  for (const [piece, at] of piecesOf(json)) {
    if (depth === 1 && start >= 0 && (piece === ',' || piece === '}')) {
      yield [name, json.slice(start, at).trim()]
      start = -1
    } else if (depth === 1 && start < 0) {
      if (piece === ':') start = at + 1
      else if (piece !== '}') name = JSON.parse(piece)
    }
    if (piece === '{' || piece === '[') depth++
    if (piece === '}' || piece === ']') depth--
  }
}

/**
 * Lays JSON out with a member on each line.
 * @param {string} json
 * @returns {Generator<[text: string, kind?: 'name' | 'string' | 'value']>}
 */
export function* laidOut(json) {
  const pieces = [...piecesOf(json)].map(([piece]) => piece)
  let depth = 0
  const line = () => `\n${'  '.repeat(Math.min(depth, 40))}`
  for (const [at, piece] of pieces.entries()) {
    if (opens(piece)) {
      depth++
      yield [closes(pieces[at + 1]) ? piece : piece + line()]
    } else if (closes(piece)) {
      depth--
      yield [opens(pieces[at - 1]) ? piece : line() + piece]
    } else if (piece === ',') yield [`,${line()}`]
    else if (piece === ':') yield [': ']
    else if (pieces[at + 1] === ':') yield [piece, 'name']
    else yield [piece, piece.startsWith('"') ? 'string' : 'value']
  }
}

/** @param {string | undefined} piece */
const opens = (piece) => piece === '{' || piece === '['
/** @param {string | undefined} piece */
const closes = (piece) => piece === '}' || piece === ']'

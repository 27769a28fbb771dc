// Finds the statements of a program that would end a transaction which Tetralog owns. That has to happen before they are
// sent, because whatever is queued behind one would be committed on its own.

const MAY_CONTROL = /(?:^|[;\n/])\s*(?:begin|start|commit|end|rollback|abort)\b/i
const QUOTED_OR_COMMENT =
  /--.*|\/\*[\s\S]*?\*\/|\bE'(?:[^'\\]|\\[\s\S]|'')*'|'[^']*'|"[^"]*"|`[^`]*`|(?<!\w)(\$(?:[a-z_]\w*)?\$)[\s\S]*?\1/gi
const CONTROL =
  /^\s*(?:(begin|start\s+transaction)|(commit|end)|rollback(?![\s\S]*\bto\b)|abort)\b/i
/** The start of a body that has semicolons, and lasts until an `END`. */
const BODY = /\b(?:trigger|function|procedure)\b[\s\S]*\bbegin\b/i
const SAVEPOINT = 'SAVEPOINT tetralog_nested'
const DRIZZLE_KIND = Symbol.for('drizzle:entityKind')

/** Returns a statement if it begins or ends a transaction. */
export const controlIn = (statement: unknown): string | undefined =>
  typeof statement === 'string' && CONTROL.test(statement) ? statement : undefined

/** Returns the text of a statement from Kysely or Drizzle, without its parameters. */
function builtText({ sql, queryChunks }: Record<string, unknown>): string {
  if (typeof sql === 'string') return sql
  if (!Array.isArray(queryChunks)) return ''
  // The text of a chunk is a string in Drizzle 1.0, and a list of strings in earlier versions.
  const textOf = (chunk: Record<string, unknown>): string =>
    Object(chunk.constructor)[DRIZZLE_KIND] === 'StringChunk' ? [chunk.value].flat().join('') : '?'
  return queryChunks.map((chunk) => textOf(Object(chunk))).join('')
}

export class TransactionControl {
  readonly #mayCommit: boolean
  readonly #misuse: (problem: string) => Error
  #isNested = false

  /** A projection's `reset` may commit, because it runs again unless it has finished. */
  constructor(mayCommit: boolean, misuse: (problem: string) => Error) {
    this.#mayCommit = mayCommit
    this.#misuse = misuse
  }

  /** Returns the statement to send, in which a nested transaction is a savepoint. Throws if it must not be sent. */
  checked(statement: unknown): unknown {
    if (typeof statement === 'string') return this.#rewritten(statement, true)
    const fields = Object(statement)
    if (typeof fields.text !== 'string') {
      this.#rewritten(builtText(fields), false)
      return statement
    }
    const text = this.#rewritten(fields.text, true)
    return text === fields.text ? statement : { ...fields, text }
  }

  #rewritten(text: string, canNest: boolean): string {
    if (!MAY_CONTROL.test(text)) return text
    const bare = text.replace(QUOTED_OR_COMMENT, ({ length }) => ' '.repeat(length))
    let offset = 0
    let isInBody = false
    const statements = bare.split(';').map((words) => {
      const original = text.slice(offset, offset + words.length)
      offset += words.length + 1
      const [control, begin, commit] = CONTROL.exec(words) ?? []
      if (control === undefined || isInBody) {
        isInBody = isInBody ? commit === undefined : BODY.test(words)
        return original
      }
      if (begin) return canNest ? this.#begin() : original
      if (this.#isNested && canNest) {
        this.#isNested = false
        return commit ? `RELEASE ${SAVEPOINT}` : `ROLLBACK TO ${SAVEPOINT}`
      }
      if (commit && this.#mayCommit) return original
      throw this.#misuse(
        `ran ${control.trim().toUpperCase()}, which would end its transaction: throw to roll it back, or use a savepoint`,
      )
    })
    return statements.join(';')
  }

  #begin(): string {
    if (this.#isNested)
      throw this.#misuse('began two transactions at once: run one after the other')
    this.#isNested = true
    return SAVEPOINT
  }
}

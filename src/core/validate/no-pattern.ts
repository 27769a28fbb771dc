// Keeps names and patterns apart. In a program, a string is a name, so a user's `*` never selects other people's events.
// Tokens, HTTP, the command line and stored filters have only text, in which a final `*` marks a prefix.

import type { Glob, Pattern } from '../../types/index.js'
import { invalidArgument } from '../errors/coded-error.js'
import { describe } from '../errors/describe.js'

const STAR = 42

export const endsInStar = (text: unknown): text is `${string}*` =>
  typeof text === 'string' && text.charCodeAt(text.length - 1) === STAR

/** Quotes a text for the advice in a message, which must stay valid code even if the text is long. */
export const quoted = (text: string): string => (text.length <= 40 ? describe(text) : "'…'")

export function refuseEntityStar(entity: unknown, argument: string): void {
  if (!endsInStar(entity)) return
  throw invalidArgument(
    argument,
    `is a name, and no entity ends in '*': write { prefix: ${quoted(entity.slice(0, -1))} } for all entities that begin so, or { exact: name } for a user's text`,
  )
}

export function refuseScopeStar(scope: unknown, argument: string): void {
  if (scope !== '*') return
  throw invalidArgument(
    argument,
    "is '*', which would match every scope: leave it out to mean that, or write { exact: name } for a user's text",
  )
}

/** Converts the text of an entity pattern to the form that a program writes. Other values are returned unchanged. */
export const entityPatternOf = <T>(text: T): T | Pattern =>
  endsInStar(text) ? { prefix: text.slice(0, -1) } : text

export const scopePatternOf = <T>(text: T): T | Pattern => (text === '*' ? { prefix: '' } : text)

/** Returns what matches exactly one fact, even if its name ends in `*`. */
export const literalFact = <T>(fact: T): T | Glob =>
  endsInStar(fact) ? { glob: fact.replace(/[*?\\]/g, '\\$&') } : fact

/** Converts the entities and scopes of a filter that came as text. The store validates the result. */
export function withPrefixes<F extends object>(filter: F): F {
  const { entity, scope } = filter as { readonly entity?: unknown; readonly scope?: unknown }
  const each = (given: unknown, convert: (one: unknown) => unknown): unknown =>
    Array.isArray(given) ? given.map(convert) : convert(given)
  return {
    ...filter,
    ...(entity !== undefined && { entity: each(entity, entityPatternOf) }),
    ...(scope !== undefined && { scope: each(scope, scopePatternOf) }),
  }
}

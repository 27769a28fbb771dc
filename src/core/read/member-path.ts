// Paths to a member of an event's payload or metadata, such as 'payload.customer.id'.
import { describe } from '../errors/describe.js'
import { invalidArgument, limitExceeded } from '../errors/errors.js'
import { wellFormed } from '../validate/text.js'
import { checkStrings } from './filter.js'

/** The same depth that filters allow. */
const MAX_DEPTH = 100
const PATH_MAX_BYTES = 4096

/** What an option accepts, for its error messages. */
export interface PathRules {
  /** The only field of an event that is a valid path by itself, without a member. */
  readonly field: string
  readonly examples: string
  /** The message for a path with brackets or stars. */
  readonly aboutArrays: string
}

/** Validates a path, which is either a dotted string or a list of names. */
export function checkMemberPath(
  value: unknown,
  argument: string,
  rules: PathRules,
): readonly string[] {
  const isList = Array.isArray(value)
  const path = isList ? checkStrings(value, argument) : wellFormed(value, argument).split('.')
  const [field, ...members] = path
  const isKnown =
    members.length === 0 ? field === rules.field : field === 'payload' || field === 'metadata'
  if (!isKnown || (!isList && members.includes(''))) {
    const problem = `must be '${rules.field}', or a path like ${rules.examples}, not ${describe(value)}`
    throw invalidArgument(argument, problem)
  }
  if (!isList && members.some((name) => /^\*$|\[[\d*]*\]$/.test(name)))
    throw invalidArgument(argument, rules.aboutArrays)
  if (members.length > MAX_DEPTH) throw limitExceeded(argument, 'levels', MAX_DEPTH, members.length)
  const bytes = Buffer.byteLength(path.join('.'))
  if (bytes > PATH_MAX_BYTES) throw limitExceeded(argument, 'bytes', PATH_MAX_BYTES, bytes)
  return path
}

/** Formats a path as a caller would pass it: as a dotted string, or as a list if that string would be ambiguous. */
export const shownPath = (path: readonly string[]): string | readonly string[] =>
  path.some((name) => /^$|[.*[]/.test(name)) ? path : path.join('.')

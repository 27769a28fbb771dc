// The options `encryption.personal` and `encryption.clear`, which declare the facts that hold personal data, and those
// that do not.

import { memberPath } from '../../core/codec/json.js'
import { describe, isRecord } from '../../core/errors/describe.js'
import { invalidArgument, limitExceeded } from '../../core/errors/errors.js'
import { checkStrings } from '../../core/read/filter.js'
import { checkMemberPath } from '../../core/read/member-path.js'
import { checkFormerNames, type FormerNames, type Renames } from '../../core/read/renames.js'
import { readFields } from '../../core/validate/options.js'
import { ENVELOPE_MEMBER } from '../codec/envelope.js'

export interface DeclaredFact {
  /** `['entity']`, or a path into the payload or the metadata. */
  readonly subject: readonly string[]
  readonly except: readonly string[]
  readonly searchable: readonly string[]
  /** The tags that its events may have, as names or as prefixes with a final `*`. */
  readonly clearTags?: readonly string[]
  /** The former names of fields. Set only if there are any. */
  readonly formerly?: Readonly<Record<string, readonly string[]>>
}

export type Declarations = ReadonlyMap<string, DeclaredFact>

export const formerNames = ({ formerly }: DeclaredFact, field: string): readonly string[] =>
  (formerly !== undefined && Object.hasOwn(formerly, field) && formerly[field]) || []

export const withFormerNames = (
  declared: DeclaredFact,
  fields: readonly string[],
): readonly string[] =>
  declared.formerly === undefined
    ? fields
    : [...new Set(fields.flatMap((field) => [field, ...formerNames(declared, field)]))]

/** Returns all names of a field, given its current name or a former name. The current name comes first. */
export function namesOf(declared: DeclaredFact, name: string): readonly string[] {
  if (declared.formerly === undefined) return [name]
  const renamed = Object.keys(declared.formerly).find((field) =>
    formerNames(declared, field).includes(name),
  )
  return withFormerNames(declared, [renamed ?? name])
}

/** The names under which a stored event may have a field in the clear. */
export const clearNames = (declared: DeclaredFact): readonly string[] =>
  withFormerNames(declared, declared.except)

export const searchableNames = (declared: DeclaredFact): readonly string[] =>
  withFormerNames(declared, declared.searchable)

/** The top-level payload fields that a declaration names, grouped by the option that names them. */
export const fieldLists = ({ subject, except, searchable }: DeclaredFact) => ({
  subject: subject[0] === 'payload' ? subject.slice(1, 2) : [],
  except,
  searchable,
})

export const listedFields = (declared: DeclaredFact): string[] =>
  Object.values(fieldLists(declared)).flat()

/** The paths at which an event may name its subject. The current one comes first. */
export function subjectPaths(declared: DeclaredFact): (readonly string[])[] {
  const [part, field = '', ...below] = declared.subject
  const former = part === 'payload' ? formerNames(declared, field) : []
  return [declared.subject, ...former.map((name) => ['payload', name, ...below])]
}

/** Leaves room in a tag for the prefix and the hash. */
const SEARCHABLE_MAX_BYTES = 200
const SUBJECT_PATHS = {
  field: 'entity',
  examples: "'payload.customer' or 'metadata.user'",
  aboutArrays: 'must lead to a single subject, so it cannot have brackets or stars',
}

/** Checks a program's declarations, and adds the former names of the fields that they list. */
export function checkOwnDeclarations(
  value: unknown,
  argument: string,
  renames?: Renames,
): Declarations {
  for (const [fact, declared] of Object.entries(isRecord(value) ? value : {}))
    if (Object(declared).formerly !== undefined)
      throw invalidArgument(
        memberPath(argument, [fact, 'formerly']),
        `is an option of the store, which also renames the field on reading: move it to formerly: { ${describe(fact)}: { email: 'mail' } }`,
      )
  return checkDeclarations(value, argument, renames)
}

/** Checks declarations as they are stored, each with its former names, unless `renames` has those. */
export function checkDeclarations(
  value: unknown,
  argument: string,
  renames?: Renames,
): Declarations {
  if (!isRecord(value)) {
    const example = "{ registered: { subject: 'entity' } }"
    throw invalidArgument(argument, `must be an object like ${example}, not ${describe(value)}`)
  }
  return new Map(
    Object.entries(value).map(([fact, declared]) => {
      const own = memberPath(argument, [fact])
      if (fact.endsWith('*')) throw invalidArgument(own, 'is a pattern: declare each fact by name')
      return [fact, checkDeclaredFact(declared, own, renames?.get(fact))]
    }),
  )
}

/** Checks the facts that are declared as clear. */
export function checkClearFacts(
  value: unknown,
  argument: string,
  personal: Declarations,
): readonly string[] {
  const facts = value === undefined ? [] : checkNames(value, argument)
  if (facts.includes('*'))
    throw invalidArgument(
      argument,
      "has '*', which would let a new fact with personal data pass: list the facts, or prefixes such as 'stock.*'",
    )
  const both = facts.find((fact) => personal.has(fact))
  if (both === undefined) return facts
  throw invalidArgument(argument, `has '${both}', which is also declared as personal: choose one`)
}

/** Sorts the names, so that their order makes no new version of a declaration. */
function checkNames(value: unknown, argument: string): readonly string[] {
  if (Array.isArray(value)) return [...new Set(checkStrings(value, argument))].sort()
  throw invalidArgument(argument, `must be an array of names, not ${describe(value)}`)
}

function checkDeclaredFact(value: unknown, argument: string, renamed?: FormerNames): DeclaredFact {
  const given = readFields(value, argument, [
    'subject',
    'except',
    'searchable',
    'clearTags',
    'formerly',
  ])
  if (given.subject === undefined) {
    const advice =
      "set it to the field that identifies the person, such as 'entity' or 'payload.customer'"
    throw invalidArgument(`${argument}.subject`, `is missing: ${advice}`)
  }
  const subject = checkMemberPath(given.subject, `${argument}.subject`, SUBJECT_PATHS)
  const except = declaredFields(given.except, `${argument}.except`)
  const searchable = declaredFields(given.searchable, `${argument}.searchable`)
  const clearTags =
    given.clearTags === undefined ? undefined : checkNames(given.clearTags, `${argument}.clearTags`)
  const declared = withFormerly(
    { subject, except, searchable, ...(clearTags && { clearTags }) },
    renamed ?? checkFormerNames(given.formerly ?? {}, `${argument}.formerly`),
    `${argument}.formerly`,
  )
  for (const field of searchableNames(declared)) {
    const refusal = (problem: string) =>
      invalidArgument(`${argument}.searchable`, `has '${field}', ${problem}`)
    if (clearNames(declared).includes(field))
      throw refusal('which is also in except. Filters find a clear field anyway: choose one list')
    if (subject[0] === 'payload' && subject[1] === field)
      throw refusal('which is also the subject. A subject is stored in the clear: use an opaque id')
    const bytes = Buffer.byteLength(field)
    if (bytes > SEARCHABLE_MAX_BYTES)
      throw limitExceeded(`${argument}.searchable`, 'bytes', SEARCHABLE_MAX_BYTES, bytes)
  }
  return declared
}

function withFormerly(
  declared: DeclaredFact,
  renamed: FormerNames,
  argument: string,
): DeclaredFact {
  const entries = [...renamed]
    .filter(([field]) => listedFields(declared).includes(field))
    .map(([field, names]) => [field, checkFieldNames(names, argument)] as const)
  return entries.length === 0 ? declared : { ...declared, formerly: Object.fromEntries(entries) }
}

function declaredFields(value: unknown, argument: string): readonly string[] {
  const fields = value === undefined ? [] : checkFieldNames(value, argument)
  const path = fields.find((field) => field.includes('.'))
  if (path === undefined) return [...new Set(fields)]
  throw invalidArgument(argument, `has the path '${path}', but takes only top-level fields`)
}

export function checkFieldNames(value: unknown, argument: string): readonly string[] {
  if (!Array.isArray(value)) {
    throw invalidArgument(argument, `must be an array of field names, not ${describe(value)}`)
  }
  const names = checkStrings(value, argument)
  if (names.includes(ENVELOPE_MEMBER)) {
    throw invalidArgument(argument, `cannot have '${ENVELOPE_MEMBER}', which holds the envelope`)
  }
  return names
}

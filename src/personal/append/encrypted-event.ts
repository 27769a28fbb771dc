// Decides how an event is encrypted: its subject, the fields that stay clear, and its entries in the blind index. These
// come from the declaration of its fact if there is one, and otherwise from the event's `encrypt` option.

import { memberPath } from '../../core/codec/json.js'
import { describe, isRecord } from '../../core/errors/describe.js'
import { invalidArgument, limitExceeded } from '../../core/errors/errors.js'
import { MAX_TAGS } from '../../core/limits.js'
import { type Fields, hasMoreKeys, refuseUnknownKeys } from '../../core/validate/options.js'
import {
  checkFieldNames,
  type DeclaredFact,
  formerNames,
  namesOf,
  searchableNames,
} from '../read/declarations.js'
import type { BlindIndex } from '../read/personal-data.js'
import { subjectAtPath } from '../read/subjects.js'
import {
  type NamedEvent,
  type PayloadField,
  parsedValue,
  refuseMistypedName,
  searchableValuesOf,
} from './payload-fields.js'

const KEYS = ['subject', 'except'] as const

/** The option `encrypt` of an imported event from which a redaction has removed everything personal. */
export const NOTHING_PERSONAL: unique symbol = Symbol('nothing personal')

export interface EncryptOption {
  /** Not validated yet, because a subject whose key is cached needs no validation. */
  readonly subject: unknown
  readonly except: readonly string[] | undefined
}

export function readEncryptOption(encrypt: unknown, event: NamedEvent): EncryptOption {
  if (!isRecord(encrypt)) {
    const problem = `must be an object like { subject }, not ${describe(encrypt)}`
    throw invalidArgument(`${event.argument}.encrypt`, problem)
  }
  const { subject, except } = encrypt as Fields<(typeof KEYS)[number]>
  if (subject === undefined || hasMoreKeys(encrypt, except === undefined ? 1 : 2)) {
    refuseUnknownKeys(encrypt, `${event.argument}.encrypt`, KEYS)
  }
  if (except === undefined) return { subject, except }
  return { subject, except: checkFieldNames(except, `${event.argument}.encrypt.except`) }
}

/** Whether the payload of a declared fact has to be a JSON object, because the declaration names fields of it. */
export const namesFields = ({ subject, except, searchable }: DeclaredFact): boolean =>
  subject[0] === 'payload' || except.length > 0 || searchable.length > 0

/**
 * Returns the subject of an event of a declared fact. `own` is the process's own declaration, which applies if the event
 * lacks the subject of a newer one.
 */
export function declaredSubject(
  declared: DeclaredFact,
  own: DeclaredFact | undefined,
  plain: { entity: string; fact: string; metadata: unknown },
  fields: readonly PayloadField[] | undefined,
  event: NamedEvent,
): string {
  const [{ subject: path }, { entity, fact, metadata }] = [declared, plain]
  const [part, name = ''] = path
  if (part === 'entity') return entity
  const field =
    part === 'payload'
      ? (fields?.findLast((one) => one.name === name) ??
        fields?.findLast((one) => namesOf(declared, name).includes(one.name)))
      : undefined
  const subject =
    part === 'payload'
      ? subjectAtPath(field && parsedValue(field), path.slice(2))
      : subjectAtPath(metadata, path.slice(1))
  if (typeof subject === 'string') return subject
  if (own !== undefined && own.subject !== path)
    return declaredSubject(own, undefined, plain, fields, event)
  const problem = subject == null ? 'is missing' : 'must be a string or a whole number'
  throw invalidArgument(
    memberPath(event.argument, path),
    `${problem}: it names the person whose key encrypts '${fact}' events`,
  )
}

/** Throws if `encrypt` contradicts the fact's declaration. A program may pass both, for example while it migrates. */
export function refuseContradiction(
  { subject, except }: EncryptOption,
  declared: { readonly subject: string; readonly except: readonly string[] },
  event: NamedEvent,
): void {
  const hasSameFields =
    except === undefined ||
    (except.every((name) => declared.except.includes(name)) &&
      declared.except.every((name) => except.includes(name)))
  if (subject === declared.subject && hasSameFields) return
  throw invalidArgument(
    `${event.argument}.encrypt.${hasSameFields ? 'subject' : 'except'}`,
    'differs from the declaration of this fact in encryption.personal: leave encrypt out',
  )
}

/** Checks one list of field names against a payload. `listed` has the names from both `except` and `searchable`. */
export function refuseMistypedNames(
  names: readonly string[],
  listed: readonly string[],
  fields: readonly PayloadField[],
  argument: () => string,
  isStrict: boolean,
): void {
  for (const name of names) {
    if (fields.some((field) => field.name === name)) continue
    const unlisted = fields.map((field) => field.name).filter((field) => !listed.includes(field))
    refuseMistypedName(name, unlisted, argument(), isStrict)
  }
}

/**
 * Throws if a payload has the former name of a clear field, because neither way to store it is safe. In the clear, it
 * might expose a new field that reuses the name. Encrypted, it would be missed by filters and lost at an erasure.
 */
export function refuseFormerClearNames(
  declared: DeclaredFact,
  fields: readonly PayloadField[],
  event: NamedEvent,
): void {
  for (const field of declared.except) {
    const former = formerNames(declared, field)
    const found = fields.find(
      ({ name }) => former.includes(name) && !declared.except.includes(name),
    )
    if (found === undefined) continue
    throw invalidArgument(
      memberPath(`${event.argument}.payload`, [found.name]),
      `is a former name of the clear field '${field}': use the new name, or list both in except. If it is another field now, declare formerly: { ${field}: [] }`,
    )
  }
}

/**
 * Returns the event's tags for the blind index. A renamed field is indexed under all its names, so that a process which
 * knows only a former one still finds it.
 */
export function indexTagsOf(
  declared: DeclaredFact,
  fields: readonly PayloadField[],
  index: BlindIndex,
  event: NamedEvent,
): string[] {
  const searchable = searchableNames(declared)
  const tags = searchable.map((name) => index.markerOf(name))
  for (const field of fields) {
    if (!searchable.includes(field.name)) continue
    const [values, names] = [
      new Set(searchableValuesOf(field, event)),
      namesOf(declared, field.name),
    ]
    // Hashing is slow, so the limit is checked first.
    const count = tags.length + values.size * names.length
    if (count > MAX_TAGS)
      throw limitExceeded(
        memberPath(`${event.argument}.payload`, [field.name]),
        'tags',
        MAX_TAGS,
        count,
      )
    for (const value of values) for (const name of names) tags.push(index.entryOf(name, value))
  }
  return tags
}

// A redaction's `members`, which are paths into payloads as the program reads them. The engine removes them from the
// stored payloads, so this file adds former names, and refuses what only `upcast` supplies.

import { describe } from '../core/errors/describe.js'
import { invalidArgument } from '../core/errors/errors.js'
import type { CheckedFilter } from '../core/read/checked-filter.js'
import { payloadBeforeUpcast } from '../core/read/event.js'
import { checkStrings } from '../core/read/filter.js'
import type { KnownConversions } from '../core/read/known-conversions.js'
import { LogQuery } from '../core/read/query.js'
import type { Session } from '../core/read/session.js'
import type { Window } from '../core/read/window.js'

const ARGUMENT = 'options.members'

export function checkMembers(value: unknown): string[] {
  const members = [...checkStrings(value, ARGUMENT)].sort()
  if (members.length === 0)
    throw invalidArgument(ARGUMENT, 'is empty: leave it out to redact everything')
  const escaped = members.find((path) => path.includes('\\.'))
  if (escaped !== undefined)
    throw invalidArgument(
      ARGUMENT,
      `takes no escapes, unlike a filter: write ${describe(escaped.replaceAll('\\.', '.'))}, which also removes a field with a dot in its name`,
    )
  const isOtherSyntax = (path: string) => /^\$\.|(?:^\*|\.\*|\[[\d*]*\])(?:\.|$)/.test(path)
  if (!members.some((path) => path.includes('.') && isOtherSyntax(path))) return members
  throw invalidArgument(
    ARGUMENT,
    "takes names that are joined by dots: write 'lines.sku' for each item of a list, or 'lines.0.sku' for the first",
  )
}

/** Returns the path of a member within the payload, or undefined if it names the metadata. */
const inPayload = (member: string): string | undefined =>
  member.startsWith('metadata.') ? undefined : member.replace(/^payload\./, '')

const firstName = (path: string): string => path.split('.', 1)[0] as string

/** Returns the top-level fields of a payload that members lead into. */
export const fieldsOf = (members: readonly string[]): string[] =>
  members.flatMap((member) => inPayload(member) ?? []).map(firstName)

/** Whether the engine would find a path in a value. */
function hasPath(value: unknown, path: string): boolean {
  if (typeof value !== 'object' || value === null || ArrayBuffer.isView(value)) return false
  return Object.entries(value).some(
    ([name, inner]) =>
      (name === path && inner !== undefined) ||
      (path.startsWith(`${name}.`) && hasPath(inner, path.slice(name.length + 1))) ||
      (Array.isArray(value) && hasPath(inner, path)),
  )
}

/** Returns a path under each name that its field has in a fact. */
const spellingsOf = (path: string, fact: string, conversions: KnownConversions): string[] =>
  conversions
    .namesOf(fact, firstName(path))
    .map((name) => name + path.slice(firstName(path).length))

/** Maps each other spelling of the paths to the facts in which it names the same field. */
function otherSpellings(
  paths: readonly string[],
  conversions: KnownConversions,
): Map<string, Set<string>> {
  const spellings = new Map<string, Set<string>>()
  for (const fact of conversions.renamedFacts)
    for (const other of paths.flatMap((path) => spellingsOf(path, fact, conversions)))
      if (!paths.includes(other)) spellings.getOrInsertComputed(other, () => new Set()).add(fact)
  return spellings
}

/** Returns the members, and the other names under which the matching events store them. */
export async function storedMembers(
  session: Session,
  filters: readonly CheckedFilter[],
  members: readonly string[],
  window: Pick<Window, 'from' | 'asOf' | 'signal'>,
): Promise<string[]> {
  await refuseMisreadMembers(session, filters, members, window)
  const { conversions } = session
  const hasUpcast = conversions.own?.writes !== undefined
  const paths = members.flatMap((member) => inPayload(member) ?? [])
  const spellings = otherSpellings(paths, conversions)
  const written = paths.filter((path) => conversions.isWritten(firstName(path), () => true))
  if (spellings.size === 0 && written.length === 0) return [...members]
  const needed = new Set<string>()
  const inOtherFact = new Map<string, string>()
  for await (const event of new LogQuery(session, filters, window, true)) {
    const { fact, position } = event
    const stored =
      unlessUnreadable(() => payloadBeforeUpcast(event)) ?? unlessUnreadable(() => event.json())
    for (const [path, facts] of spellings) {
      if (!hasPath(stored, path)) continue
      if (facts.has(fact)) needed.add(path)
      else inOtherFact.set(path, fact)
    }
    const isSupplied = (path: string): boolean => {
      if (spellingsOf(path, fact, conversions).some((one) => hasPath(stored, one))) return false
      if (hasUpcast)
        return hasPath(
          unlessUnreadable(() => event.payload),
          path,
        )
      return !event.redacted && conversions.isWritten(firstName(path), (one) => one === fact)
    }
    const supplied = written.find(isSupplied)
    if (supplied === undefined) continue
    throw invalidArgument(
      ARGUMENT,
      hasUpcast
        ? `has ${describe(supplied)}, which the event at position ${position} gets only from upcast, so its data would stay: first redact the stored fields that event.json() shows, or match only newer events`
        : `has ${describe(supplied)}, which the event at position ${position} does not store, but may get from the upcast of a program, so its data could stay: redact in that program, or match only the events that store it`,
    )
  }
  const shared = [...needed].find((path) => inOtherFact.has(path))
  if (shared === undefined)
    return [...members, ...[...needed].map((path) => `payload.${path}`)].sort()
  throw invalidArgument(
    ARGUMENT,
    `has a renamed field, whose other name ${describe(shared)} is a different field in '${inOtherFact.get(shared)}' events: redact each fact by itself, as in redact({ entity, fact }, { members })`,
  )
}

/** Returns the path that another reading of a member gives, if it has one. */
function otherReading(member: string): string | undefined {
  // Payloads often have a field `metadata` or `payload` of their own.
  if (/^(payload|metadata)\./.test(member)) return `payload.${member}`
  // The names in a form may end in brackets.
  return /\[\d+\]$/.test(member) ? `payload.${member.replace(/\[(\d+)\]/g, '.$1')}` : undefined
}

/** Refuses a member that finds nothing in an event, while another reading of it does. */
async function refuseMisreadMembers(
  session: Session,
  filters: readonly CheckedFilter[],
  members: readonly string[],
  window: Pick<Window, 'from' | 'asOf' | 'signal'>,
): Promise<void> {
  const ambiguous = members.flatMap((member) => {
    const other = otherReading(member)
    return other === undefined || members.includes(other) ? [] : { member, other }
  })
  if (ambiguous.length === 0) return
  for await (const event of new LogQuery(session, filters, window, true)) {
    // An earlier redaction may have removed the field that is meant.
    if (event.redacted) continue
    const payload =
      unlessUnreadable(() => payloadBeforeUpcast(event)) ?? unlessUnreadable(() => event.json())
    const parts = { payload, metadata: unlessUnreadable(() => event.metadata) }
    const isFound = (member: string) =>
      hasPath(member.includes('.') ? parts : Object.values(parts), member)
    const missed = ambiguous.find(({ member, other }) => hasPath(parts, other) && !isFound(member))
    if (missed === undefined) continue
    throw invalidArgument(
      ARGUMENT,
      `has ${describe(missed.member)}, which removes nothing from the event at position ${event.position}. For the field in its payload, write ${describe(missed.other)}`,
    )
  }
}

/** An event that cannot be decoded, decrypted or upcast must not prevent its redaction. */
function unlessUnreadable(read: () => unknown): unknown {
  try {
    return read()
  } catch {
    return undefined
  }
}

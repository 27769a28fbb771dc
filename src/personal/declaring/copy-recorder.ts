// Records which fields are hidden in envelopes that are copied or imported as they are. Filters that would miss them are
// refused from then on. A limited token is refused such a copy instead, because one tenant must not be able to stop the
// filters of all others.

import type { StoreContext } from '../../core/context.js'
import { afterAppend, hasCode, invalidArgument } from '../../core/errors/errors.js'
import type { Session } from '../../core/read/session.js'
import type { Copy, CopyRecorder } from '../append/copied-envelopes.js'
import { subjectOf } from '../codec/envelope.js'
import { dataKeys } from '../hook.js'
import type { ClearFields, FactField } from '../read/declaration-history.js'
import { clearNames, namesOf } from '../read/declarations.js'
import type { KnownDeclarations } from '../read/known-declarations.js'
import { fieldsInEnvelope } from '../read/payloads.js'
import { DECLARE_PERSONAL } from './calls.js'

/** `secret` has the names of the encrypted fields, unless this process cannot tell. */
type Examined = Copy & { readonly secret: readonly string[] | undefined }

export function copyRecorderOf(
  { session, writer, access: { isLimited } }: StoreContext,
  declarations: KnownDeclarations,
): CopyRecorder {
  /** Returns the clear fields of a personal fact that an envelope lacks. Such a field is usually just optional. */
  const absentFields = (fact: string, clear: readonly string[]): string[] | undefined => {
    const declared = declarations.personal?.facts.get(fact)
    if (declared === undefined) return undefined
    const { history, contested } = declarations
    const newest = clearNames(history.versionsOf(fact).at(-1) ?? declared)
    const ofNewest = (contested.get(fact) ?? []).filter((name) => newest.includes(name))
    return [
      ...declared.except.map((field) => namesOf(declared, field)),
      ...ofNewest.map((name) => [name]),
    ]
      .filter((names) => !names.some((name) => clear.includes(name)))
      .flat()
      .filter((name) => !history.encryptedFieldsOf(fact).includes(name))
  }
  const mayHide = (fact: string, clear: readonly string[]): boolean => {
    const absent = absentFields(fact, clear)
    return absent ? absent.length > 0 : !declarations.history.accountsFor([fact, clear])
  }
  const record = async (given: readonly Copy[]): Promise<FactField[]> => {
    const copies = await examined(session, given)
    const undeclared: ClearFields[] = []
    const [encrypted, outdated] = [[] as FactField[], [] as FactField[]]
    for (const fact of new Set(copies.map((copy) => copy.fact))) {
      const own = copies.filter((copy) => copy.fact === fact)
      const hides = (name: string) => own.some(({ secret }) => secret?.includes(name))
      const isUnknown = (name: string) =>
        own.some(({ clear, secret }) => secret === undefined && !clear.includes(name))
      if (declarations.personal?.facts.has(fact)) {
        for (const name of new Set(own.flatMap(({ clear }) => absentFields(fact, clear) ?? []))) {
          if (hides(name)) encrypted.push([fact, name])
          else if (isUnknown(name)) outdated.push([fact, name])
        }
      } else {
        const { history } = declarations
        const known = history.undeclared.get(fact) ?? new Set(own.flatMap(({ clear }) => clear))
        const clear = [...known].filter((name) => !hides(name) && !isUnknown(name))
        if (!history.accountsFor([fact, clear])) undeclared.push([fact, clear])
      }
    }
    const [first] = [...undeclared, ...encrypted, ...outdated]
    if (first === undefined) return []
    if (isLimited)
      throw invalidArgument(
        'events',
        `has an envelope that may hide fields of '${first[0]}' events from filters, and this token may not tell the store so: append the plaintext in a program that has the keys and declares the fact, or copy it with a token that is not limited`,
      )
    await writer.call(DECLARE_PERSONAL, { facts: {}, undeclared, encrypted, outdated })
    return outdated
  }
  const recheck = async (outdated: readonly FactField[]): Promise<void> => {
    try {
      await writer.call(DECLARE_PERSONAL, { facts: {}, outdated })
    } catch (error) {
      // The append was stored in time, and the first mark stands.
      if (!hasCode(error, 'ERR_CLOSED')) throw afterAppend(error)
    }
  }
  return { absentFields, mayHide, record, recheck }
}

async function examined(session: Session, copies: readonly Copy[]): Promise<Examined[]> {
  const keys = dataKeys(session)
  const subjects = copies.map(({ envelope }) => subjectOf(envelope, 0, envelope.length))
  const wanted = [...new Set(subjects)].filter((subject) => subject !== undefined)
  const fetched = (await keys?.fetch(wanted).catch(() => undefined)) ?? []
  const bySubject = new Map(fetched.map((key) => [key.subject, key]))
  return copies.flatMap((copy, nth): Examined | [] => {
    const subject = subjects[nth]
    // A program may append any bytes with the content type of an envelope.
    if (subject === undefined) return []
    const key = bySubject.get(subject)
    if (key?.isUsable) return { ...copy, secret: fieldsInEnvelope(copy.envelope, copy, key) }
    // No program can read such an envelope, so no filter misses it.
    return { ...copy, secret: key?.isErased || key?.isForeign ? [] : undefined }
  })
}

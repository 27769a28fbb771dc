// Records which erasures were incomplete, so that `problems()` lists them until a later `erase()` finds nothing to do.
// A record has only the position of the subject's mark in the vault, and the codes of the reasons.

import type { CallDeclaration } from '../../core/calls/writer.js'
import type { StoreContext, WriterContext } from '../../core/context.js'
import { invalidArgument } from '../../core/errors/errors.js'
import { checkStrings } from '../../core/read/filter.js'
import type { ErasureReason, Problem } from '../../types/index.js'
import { READ_BINDING } from '../vault/calls.js'
import type { Vault } from '../vault/vault.js'

const PREFIX = 'incomplete/'
const MARKS_AT_ONCE = 1024
/** How many erasures a message names. */
const NAMED = 10

interface Outcome {
  /** The positions in the vault at which the subjects were first marked as erased. */
  readonly marks: readonly number[]
  /** The codes of the reasons that someone has to resolve. Without any, the records are removed. */
  readonly codes: readonly string[]
}

export const NOTE_ERASURE_OUTCOME: CallDeclaration<Outcome, void> = {
  name: 'noteErasureOutcome',
  action: 'erase()',
  right: 'append',
  writes: 'checkpoint',
}

/**
 * Records the reasons without `until`. `awaited-copies.ts` watches the others. The record goes into the vault if the
 * store cannot take it, because every erasure may write there.
 */
export async function recordOutcome(
  store: StoreContext,
  vault: Pick<Vault, 'firstMarks' | 'store'>,
  subjects: readonly string[],
  reasons: readonly ErasureReason[],
): Promise<void> {
  // No unlimited token could repeat the erasure in a tenant's own vault, and so nothing would end its entry.
  if (store.access.isLimited && !(await store.writer.call(READ_BINDING, vault.store.info.id)))
    return
  const open = reasons.filter(({ until }) => until === undefined)
  const codes = [...new Set(open.map(({ code }) => code))]
  const mayWrite =
    !store.access.isLimited && !store.info.readOnly && store.access.permission !== 'read'
  for (let at = 0; at < subjects.length; at += MARKS_AT_ONCE) {
    const marks = await vault.firstMarks(subjects.slice(at, at + MARKS_AT_ONCE))
    const isInStore =
      mayWrite &&
      (await store.writer.call(NOTE_ERASURE_OUTCOME, { marks, codes }).then(
        () => true,
        () => false,
      ))
    await vault.store.writer.call(NOTE_ERASURE_OUTCOME, { marks, codes: isInStore ? [] : codes })
  }
}

export async function noteOutcomeHere(
  { state }: WriterContext,
  { marks, codes }: Outcome,
): Promise<void> {
  if (!Array.isArray(marks) || marks.length > MARKS_AT_ONCE || !marks.every(Number.isSafeInteger))
    throw invalidArgument('marks', `must be at most ${MARKS_AT_ONCE} positions`)
  const text = checkStrings(codes, 'codes').join()
  if (!/^[a-zA-Z,]{0,500}$/.test(text)) throw invalidArgument('codes', 'must be codes of reasons')
  const names = marks.map((mark) => PREFIX + mark)
  const known = await state.getMany('node', names)
  const value = text === '' ? undefined : Buffer.from(text)
  const changed = names.filter((_, nth) => Buffer.from(known[nth] ?? []).toString() !== text)
  await Promise.all(changed.map((name) => state.set('node', name, value, -1)))
}

/** The positions mean nothing in another vault, or in an older copy of this one. */
export async function forgetIncompleteErasures({ state }: WriterContext): Promise<void> {
  for await (const page of state.list('node', PREFIX))
    await Promise.all(page.map(({ name }) => state.set('node', name, undefined, -1)))
}

export async function incompleteErasures({ state }: StoreContext): Promise<Problem[]> {
  const found: string[] = []
  for await (const page of state.list('node', PREFIX)) {
    for (const { name, value } of page.slice(0, NAMED + 1))
      found.push(
        `${name.slice(PREFIX.length)} (${Buffer.from(value).toString().replaceAll(',', ', ')})`,
      )
    if (found.length > NAMED) break
  }
  if (found.length === 0) return []
  const listed = found.slice(0, NAMED).join(', ') + (found.length > NAMED ? ' and more' : '')
  const message = `Data of erased subjects may still be readable. They are the entities of the vault's events at these positions: ${listed}. Call erase() for each on a writable store without a limited token, resolve the reasons in its result, and call it again.`
  return [{ code: 'ERASURE_INCOMPLETE', message }]
}

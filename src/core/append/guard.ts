// A command's append carries a guard: what its decision assumed, beyond the absence of newer events. The engine checks
// it after the expected version (crates/core/src/writer/guarding.rs), and refuses the append if it does not hold.
import { APPEND, APPEND_FLAG, GUARD } from '../addon/layouts.js'
import type { Packer } from '../codec/packer.js'
import { hasFlag, setFlag, viewOf } from './packed.js'

/** Marks a field that is not to be checked. */
export const UNSET = -1

type GuardField = Exclude<keyof typeof GUARD, 'factCount' | 'bytes'>

/**
 * `GUARD` documents the numeric fields. If `facts` is set, only the deletion of an event with one of these facts makes
 * the guard fail.
 */
export interface Guard extends Readonly<Record<GuardField, number>> {
  readonly facts: readonly string[] | undefined
}

/** If a fold lists more facts than this, its guard covers all facts. */
const MAX_FACTS = 256

/** Writes a guard directly after the header of its append. */
export function writeGuard(packer: Packer, header: number, guard: Guard): void {
  const facts = guard.facts !== undefined && guard.facts.length <= MAX_FACTS ? guard.facts : []
  packer.reserve(GUARD.bytes)
  const { view, at } = packer
  view.setFloat64(at + GUARD.deletionEpoch, guard.deletionEpoch, true)
  view.setFloat64(at + GUARD.expiries, guard.expiries, true)
  view.setFloat64(at + GUARD.token, guard.token, true)
  view.setFloat64(at + GUARD.follows, guard.follows, true)
  view.setFloat64(at + GUARD.correction, guard.correction, true)
  view.setUint32(at + GUARD.factCount, facts.length, true)
  packer.at += GUARD.bytes
  for (const fact of facts) packer.lengthAndText(fact, 'fold.facts')
  setFlag(packer.bytes, header, APPEND_FLAG.guarded)
}

/** Returns the offset of the guard of the packed append between two offsets, if it has one. */
function guardAt(submission: Uint8Array, start: number, end: number): number | undefined {
  if (!hasFlag(submission, start, APPEND_FLAG.guarded)) return undefined
  const restriction = viewOf(submission).getUint32(start + APPEND.restrictionLength, true)
  const at = start + APPEND.bytes + restriction
  return at + GUARD.bytes <= end ? at : undefined
}

/** Returns the field `correction` of the packed append between two offsets, or `UNSET` if it has no guard. */
export function guessedCorrection(submission: Uint8Array, start: number, end: number): number {
  const at = guardAt(submission, start, end)
  return at === undefined ? UNSET : viewOf(submission).getFloat64(at + GUARD.correction, true)
}

/**
 * Removes the token from a packed append's guard, so that the appends which depend on that token fail. A server calls
 * this when its schema has changed a payload, because the following commands have decided on the unchanged payload.
 */
export function removeGuardToken(append: Uint8Array): void {
  const at = guardAt(append, 0, append.length)
  if (at !== undefined) viewOf(append).setFloat64(at + GUARD.token, UNSET, true)
}

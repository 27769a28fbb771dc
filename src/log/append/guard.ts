// A command's append carries a guard: what its decision assumed, beyond the absence of newer events. The engine checks
// it after the expected version (crates/core/src/writer/guarding.rs).
import { TetralogError } from '../../base/errors.js'
import { APPEND, APPEND_FLAG, EXPECT, GUARD } from '../../native/layouts.js'
import type { Packer } from '../codec/packer.js'
import { viewOf } from './packed.js'

/** Marks a field that is not to be checked. */
export const UNSET = -1

type GuardField = Exclude<keyof typeof GUARD, 'marker' | 'bytes'>

/**
 * `GUARD` documents the numeric fields. If `facts` is set, only the deletion of an event with one of these facts makes
 * the guard fail.
 */
export interface Guard extends Readonly<Record<GuardField, number>> {
  readonly facts: readonly string[] | undefined
}

const MARKER = Number.MAX_SAFE_INTEGER - 1
const NAME = '$'
const FIELDS = 6
/** If a fold lists more facts than this, its guard covers all facts. */
const MAX_FACTS = 256

const TEMPLATE = Buffer.alloc(GUARD.bytes)
for (let at = 0; at < GUARD.bytes; at += GUARD.bytes / FIELDS)
  TEMPLATE.set([1, 0, 0, 0, NAME.charCodeAt(0), at === 0 ? EXPECT.version : EXPECT.any], at)
TEMPLATE.writeDoubleLE(MARKER, GUARD.marker)

/** Writes a guard directly after the header of its append. */
export function writeGuard(packer: Packer, header: number, guard: Guard): void {
  const { at } = packer
  const facts = guard.facts !== undefined && guard.facts.length <= MAX_FACTS ? guard.facts : []
  packer.raw(TEMPLATE)
  for (const fact of facts) {
    packer.lengthAndText(fact, 'fold.facts')
    packer.u8(EXPECT.any)
    packer.f64(0)
  }
  const { view } = packer
  view.setFloat64(at + GUARD.deletionEpoch, guard.deletionEpoch, true)
  view.setFloat64(at + GUARD.expiries, guard.expiries, true)
  view.setFloat64(at + GUARD.token, guard.token, true)
  view.setFloat64(at + GUARD.follows, guard.follows, true)
  view.setFloat64(at + GUARD.correction, guard.correction, true)
  view.setUint32(header + APPEND.expectCount, FIELDS + facts.length, true)
  view.setUint16(header + APPEND.flags, APPEND_FLAG.guarded, true)
}

export const isGuardConflict = (error: unknown): boolean =>
  error instanceof TetralogError &&
  error.code === 'ERR_WRONG_EXPECTED_VERSION' &&
  error.entity === NAME &&
  error.expected === MARKER

/** Reads a field of the guard of the packed append between two offsets. Returns `UNSET` if it has no guard. */
export function guardField(view: DataView, start: number, end: number, field: GuardField): number {
  const isGuarded = (view.getUint8(start + APPEND.flags) & APPEND_FLAG.guarded) !== 0
  if (!isGuarded || end - start < APPEND.bytes + GUARD.bytes) return UNSET
  return view.getFloat64(start + APPEND.bytes + GUARD[field], true)
}

/**
 * Removes the token from a packed append's guard, so that the appends which depend on that token fail. A server calls
 * this when its schema has changed a payload, because the following commands have decided on the unchanged payload.
 */
export function removeGuardToken(append: Uint8Array): void {
  const view = viewOf(append)
  if (guardField(view, 0, append.length, 'token') !== UNSET)
    view.setFloat64(APPEND.bytes + GUARD.token, UNSET, true)
}

/** Makes the guarded append at an offset fail, unless it is a duplicate. */
export function invalidateGuard(view: DataView, start: number): void {
  view.setFloat64(start + APPEND.bytes + GUARD.marker, MARKER + 1, true)
}

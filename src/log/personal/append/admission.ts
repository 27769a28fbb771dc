// The writer's check for plaintext in facts that the store has declared as personal. Each process checks its own events
// while it packs them, and marks the append with the declaration that it knew. So only appends without the current revision code
// are unpacked here: those of earlier releases, and those that a new declaration has overtaken.

import { type ErrorData, fromData, toData } from '../../../base/error-data.js'
import { eventBounds, type NativeStore } from '../../../native/binding.js'
import { APPEND } from '../../../native/layouts.js'
import { endsOf, makeUnsatisfiable } from '../../append/packed.js'
import { eventsOf, tagsOf, unpack } from '../../append/packed-events.js'
import type { DeclarationHistory } from '../read/declaration-history.js'
import { checkPersonal } from './raw-envelopes.js'

/** Added to the revision code by a sender that has appended envelopes which it has not encrypted itself. */
const HAS_COPIES = 0x80

export interface Refusals {
  /** A copy in which the refused appends fail. The engine still sees them, because one may repeat a stored append. */
  readonly submission: Uint8Array
  /** By the index of the append. */
  readonly errors: Map<number, ErrorData>
}

/** An envelope may be encrypted for another subject than the declared one, which only a reader with keys can tell. */
type Witness = Pick<NativeStore, 'noteUnverified'>

/** Returns undefined if all appends may be stored. */
export function refusalsIn(
  given: Uint8Array,
  history: DeclarationHistory,
  native: Witness,
): Refusals | undefined {
  const { inForce, revisionCode } = history
  if (inForce.size === 0) return undefined
  let refusals: Refusals | undefined
  const ends = endsOf(given)
  for (const [index, end] of ends.entries()) {
    const start = ends[index - 1] ?? 0
    const sent = given[start + APPEND.declaration] as number
    if (sent & HAS_COPIES) native.noteUnverified()
    if ((sent & ~HAS_COPIES) === revisionCode) continue
    const append = Buffer.from(given.buffer, given.byteOffset + start, end - start)
    const bounds = eventBounds(append)
    try {
      for (const [nth, packed] of eventsOf(append, bounds).entries()) {
        const event = unpack(packed)
        if (!inForce.has(event.fact)) continue
        checkPersonal(
          { ...event, tags: tagsOf(packed) },
          history.versionsOf(event.fact),
          `events[${nth}]`,
        )
        native.noteUnverified()
      }
    } catch (error) {
      refusals ??= { submission: new Uint8Array(given), errors: new Map() }
      refusals.errors.set(index, { ...toData(error), written: false })
      makeUnsatisfiable(refusals.submission, start, start + (bounds[0] as number))
    }
  }
  return refusals
}

/** Throws if a single append must be refused. */
export function refusePlaintext(
  append: Uint8Array,
  history: DeclarationHistory,
  native: Witness,
): void {
  const error = refusalsIn(append, history, native)?.errors.get(0)
  if (error !== undefined) throw fromData(error)
}

export function markCopies(submission: Uint8Array): void {
  for (const start of [0, ...endsOf(submission)].slice(0, -1)) {
    const at = start + APPEND.declaration
    submission[at] = (submission[at] as number) | HAS_COPIES
  }
}

// The writer's check for plaintext that the store's declaration of personal data does not allow. Each process checks its own events
// while it packs them, and marks the append with the revision code of the declaration history that it used. So only
// appends with another code are unpacked here. They were packed before the process learnt of the latest declaration.

import { eventBounds, type NativeStore } from '../../core/addon/binding.js'
import { APPEND } from '../../core/addon/layouts.js'
import { endsOf, refuseAppend } from '../../core/append/packed.js'
import { eventsOf, tagsOf, unpack } from '../../core/append/packed-events.js'
import { isEnvelopeType } from '../../core/codec/envelope-type.js'
import { type ErrorData, fromData, toData } from '../../core/errors/error-data.js'
import type { DeclarationHistory } from '../read/declaration-history.js'
import { checkPersonal } from './raw-envelopes.js'

/** Added to the revision code by a sender that has appended envelopes which it has not encrypted itself. */
const HAS_COPIES = 0x80

export interface Refusals {
  /** A copy of the submission in which the refused appends are flagged. */
  readonly submission: Uint8Array
  /** The error of each refused append, by its index in the submission. */
  readonly errors: Map<number, ErrorData>
}

/**
 * Records that the writer has accepted an event whose subject it could not verify. An envelope may be encrypted for a
 * subject other than the declared one, and only a reader with keys can detect that.
 */
type UnverifiedFlag = Pick<NativeStore, 'noteUnverified'>

/** Returns undefined if all appends may be stored. */
export function refusalsIn(
  given: Uint8Array,
  history: DeclarationHistory,
  native: UnverifiedFlag,
): Refusals | undefined {
  const { inForce, revisionCode, clearData } = history
  if (inForce.size === 0 && clearData === undefined) return undefined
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
        const event = { ...unpack(packed), tags: tagsOf(packed) }
        const named = { argument: `events[${nth}]` }
        if (inForce.has(event.fact)) {
          const versions = history.versionsOf(event.fact)
          checkPersonal(event, versions, named.argument)
          clearData?.checkTags(event.fact, versions, event.tags, named)
          native.noteUnverified()
        } else if (event.payload?.length && !isEnvelopeType(event.contentType))
          clearData?.checkPayload(event, named)
        else clearData?.checkUndeclaredTags(event, named)
      }
    } catch (error) {
      refusals ??= { submission: new Uint8Array(given), errors: new Map() }
      refusals.errors.set(index, { ...toData(error), written: false })
      refuseAppend(refusals.submission, start)
    }
  }
  return refusals
}

/** Throws if a single append must be refused. */
export function refusePlaintext(
  append: Uint8Array,
  history: DeclarationHistory,
  native: UnverifiedFlag,
): void {
  const error = refusalsIn(append, history, native)?.errors.get(0)
  if (error !== undefined) throw fromData(error)
}

/** Sets `HAS_COPIES` in every append of a submission. */
export function markCopies(submission: Uint8Array): void {
  for (const start of [0, ...endsOf(submission)].slice(0, -1)) {
    const at = start + APPEND.declaration
    submission[at] = (submission[at] as number) | HAS_COPIES
  }
}

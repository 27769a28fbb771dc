// Checks packed appends against a declaration of personal data that has changed since they were packed. Their bytes stay
// the same, because an envelope of any version may be stored. But the store must first record what the envelopes hide
// from filters, and their conditions must still see all events.

import { eventBounds } from '../../core/addon/binding.js'
import type { EncodedAppend } from '../../core/append/event-encoder.js'
import { markAt, refuseAppend, setMark } from '../../core/append/packed.js'
import { eventsOf, unpack } from '../../core/append/packed-events.js'
import { isEnvelopeType } from '../../core/codec/envelope-type.js'
import { declarationChanged } from '../../core/errors/errors.js'
import type { CheckedFilter } from '../../core/read/checked-filter.js'
import type { Session } from '../../core/read/session.js'
import type { KnownDeclarations } from '../read/known-declarations.js'
import { type Copy, type CopyRecorder, recheckAfterStoring } from './copied-envelopes.js'
import { checkEnvelope } from './raw-envelopes.js'

export interface RenewableAppend extends EncodedAppend {
  /** Its conditions that test a payload. */
  conditions?: { readonly filters: readonly CheckedFilter[]; readonly argument: string }[]
  /** The fields, each with its fact, for which its envelopes have been examined. */
  examined?: Set<string>
}

export interface Renewing {
  readonly declarations: KnownDeclarations
  readonly copyRecorder: CopyRecorder
}

/** Gives each append the mark of the current declaration. One that fails a check is refused, and gets a `refusal`. */
export async function renewAppends(
  store: Renewing,
  session: Session,
  appends: readonly (readonly [packed: Uint8Array, owner: RenewableAppend])[],
): Promise<void> {
  const { declarations } = store
  await declarations.whenReached(
    appends.reduce((highest, [packed]) => Math.max(highest, markAt(packed, 0)), 0),
  )
  for (let mark = 0; mark !== declarations.mark;) {
    mark = declarations.mark
    for (const [packed, owner] of appends) {
      setMark(packed, 0, mark)
      if (owner.refusal !== undefined) continue
      try {
        for (const { filters, argument } of owner.conditions ?? []) {
          await declarations.whenChecked(filters, argument, owner.signal)
          if (session.withOtherNames(filters, argument).length > filters.length)
            throw declarationChanged()
        }
        await recordHidden(store, packed, owner)
      } catch (error) {
        owner.refusal = error
        refuseAppend(packed, 0)
      }
    }
  }
}

async function recordHidden(
  { copyRecorder }: Renewing,
  packed: Uint8Array,
  owner: RenewableAppend,
): Promise<void> {
  const append = Buffer.from(packed.buffer, packed.byteOffset, packed.length)
  const [copies, examined] = [[] as Copy[], new Set(owner.examined)]
  for (const event of eventsOf(append, eventBounds(append)).map(unpack)) {
    if (!isEnvelopeType(event.contentType)) continue
    const { entity, fact } = event
    const parts = checkEnvelope(event, undefined, 'events')
    // A record may change the declaration again, so no field is examined twice.
    const fields = (copyRecorder.absentFields(fact, parts.clear) ?? [])
      .map((field) => `${fact}\0${field}`)
      .filter((field) => !owner.examined?.has(field))
    if (fields.length > 0) copies.push({ entity, fact, ...parts })
    for (const field of fields) examined.add(field)
  }
  if (copies.length === 0) return
  owner.examined = examined
  recheckAfterStoring(owner, copyRecorder, await copyRecorder.record(copies))
}

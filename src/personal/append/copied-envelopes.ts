// Holds back an append with envelopes that it has not encrypted itself, until the store has recorded which fields they hide
// from filters. A record that followed the append would be lost in a crash.

import { EVENT, EVENT_FLAG } from '../../core/addon/layouts.js'
import type { EncodedAppend } from '../../core/append/event-encoder.js'
import type { Packer } from '../../core/codec/packer.js'
import { invalidArgument } from '../../core/errors/errors.js'
import type { EventNames } from '../codec/envelope.js'
import type { FactField } from '../read/declaration-history.js'
import type {} from './encrypted-conditions.js'

export interface Copy extends EventNames {
  /** The names of its clear fields. */
  readonly clear: readonly string[]
  readonly envelope: Buffer
}

export interface CopyRecorder {
  /** Returns the fields that filters expect in the clear, and that such an envelope lacks. Undefined unless the fact is personal. */
  absentFields(fact: string, clear: readonly string[]): readonly string[] | undefined
  /** Whether filters might miss an envelope that has only these fields in the clear. */
  mayHide(fact: string, clear: readonly string[]): boolean
  /** Records what envelopes hide. Returns the fields that it could not check, and has marked for a check of all events. */
  record(copies: readonly Copy[]): Promise<readonly FactField[]>
  /** Marks such fields again once the envelopes are stored, because another process's check may have ended before. */
  recheck(fields: readonly FactField[]): Promise<void>
}

export function recheckAfterStoring(
  owner: EncodedAppend,
  recorder: CopyRecorder,
  unchecked: readonly FactField[],
): void {
  if (unchecked.length === 0) return
  // An append that is packed in parts has a list for each.
  const before = owner.afterStoring
  owner.afterStoring = async () => {
    await Promise.all([before?.(), recorder.recheck(unchecked)])
  }
}

export class CopiedEnvelopes {
  /** Whether the append that is being packed has any. */
  hasAny = false
  /** Whether the append that is being packed cannot wait. */
  isSynchronous = false
  /** The append that is being packed. */
  owner: EncodedAppend = {}
  readonly #packer: Packer
  readonly #recorder: CopyRecorder
  readonly #pending: (Copy & { readonly eventAt: number; readonly owner: EncodedAppend })[] = []

  constructor(packer: Packer, recorder: CopyRecorder) {
    this.#packer = packer
    this.#recorder = recorder
  }

  get hasPending(): boolean {
    return this.#pending.length > 0
  }

  /** Notes the envelope of the event whose header is at `eventAt`. */
  add(copy: Copy, eventAt: number): void {
    this.hasAny = true
    if (!this.#recorder.mayHide(copy.fact, copy.clear)) return
    if (this.isSynchronous)
      throw invalidArgument(
        'appendSync()',
        'cannot wait until the store has recorded what an envelope hides from filters: use await append()',
      )
    // The caller may change its bytes.
    const envelope = Buffer.from(copy.envelope)
    this.#pending.push({ ...copy, envelope, eventAt, owner: this.owner })
  }

  /** Forgets the envelopes at and after an offset, because their bytes are being discarded. */
  discardFrom(at: number): void {
    while ((this.#pending.at(-1)?.eventAt ?? -1) >= at) this.#pending.pop()
  }

  /** Refuses the appends if the record fails. Nothing may be packed until this resolves. */
  async recordAll(): Promise<void> {
    const [copies, recorder] = [this.#pending.splice(0), this.#recorder]
    if (copies.length === 0) return
    try {
      const unchecked = await recorder.record(copies)
      for (const owner of new Set(copies.map((copy) => copy.owner)))
        recheckAfterStoring(owner, recorder, unchecked)
    } catch (error) {
      const { bytes } = this.#packer
      for (const { eventAt, owner } of copies) {
        owner.refusal ??= error
        bytes[eventAt + EVENT.flags] = (bytes[eventAt + EVENT.flags] as number) | EVENT_FLAG.refused
      }
    }
  }
}

// Applies the declarations of personal data to new events. It refuses plaintext where they allow none, and hands the events
// that are to be encrypted to an `EnvelopePacker`, and the envelopes that are appended as they are to `CopiedEnvelopes`.

import { APPEND } from '../../core/addon/layouts.js'
import type {
  EncodedAppend,
  EncodedEvent,
  EventEncoder,
  EventForm,
  PayloadWriter,
} from '../../core/append/event-encoder.js'
import { isEnvelopeType } from '../../core/codec/envelope-type.js'
import type { Packer } from '../../core/codec/packer.js'
import type { CheckedFilter } from '../../core/read/checked-filter.js'
import { isUint8 } from '../../core/validate/bytes.js'
import type { DeclaredFact } from '../read/declarations.js'
import type { KnownDeclarations } from '../read/known-declarations.js'
import { CopiedEnvelopes } from './copied-envelopes.js'
import { NOTHING_PERSONAL } from './encrypted-event.js'
import type { Encryption } from './envelope-packer.js'
import { EnvelopePacker } from './envelope-packer.js'
import { checkEnvelope, plaintextRefused, refuseWithoutEntries } from './raw-envelopes.js'
import type { RenewableAppend, Renewing } from './renewal.js'

const isEmpty = (payload: unknown): boolean =>
  payload === undefined || payload === '' || (isUint8(payload) && payload.length === 0)

export class PersonalEncoder implements EventEncoder {
  readonly envelopes: EnvelopePacker | undefined
  readonly #packer: Packer
  readonly #declarations: KnownDeclarations
  readonly #copies: CopiedEnvelopes
  #owner: RenewableAppend = {}

  /** Only a store with keys has `encryption`. */
  constructor(
    packer: Packer,
    { declarations, copyRecorder }: Renewing,
    encryption: Encryption | undefined,
  ) {
    this.#packer = packer
    this.#declarations = declarations
    this.#copies = new CopiedEnvelopes(packer, copyRecorder)
    this.envelopes = encryption && new EnvelopePacker(packer, encryption, declarations)
  }

  set isSynchronous(isSynchronous: boolean) {
    if (this.envelopes !== undefined) this.envelopes.isSynchronous = isSynchronous
    this.#copies.isSynchronous = isSynchronous
  }

  get hasPending(): boolean {
    return this.envelopes?.hasPending === true || this.#copies.hasPending
  }

  beginAppend(owner: EncodedAppend, at: number): void {
    this.#owner = owner
    this.envelopes?.beginAppend(owner, at)
    this.#copies.owner = owner
    this.#copies.hasAny = false
  }

  addCondition(
    given: readonly CheckedFilter[],
    afterAt: number,
    argument: string,
  ): readonly CheckedFilter[] {
    const { personal } = this.#declarations
    const mixed = this.envelopes?.isSynchronous === false ? 'waits' : undefined
    const filters = personal?.blind(given, argument, mixed) ?? given
    this.envelopes?.addCondition(filters, afterAt, argument)
    if (filters.some(({ payload }) => payload !== undefined)) {
      this.#owner.conditions ??= []
      this.#owner.conditions.push({ filters, argument })
    }
    return filters
  }

  formOf(
    fact: string,
    encrypt: unknown,
    contentType: unknown,
    event: PayloadWriter,
  ): EventForm | undefined {
    if (encrypt !== undefined) return encrypt === NOTHING_PERSONAL ? 'clear' : 'encrypted'
    if (contentType !== undefined && isEnvelopeType(contentType)) return 'copied'
    const { personal, clearData } = this.#declarations
    if (!personal?.facts.has(fact)) return clearData && 'clear'
    if (this.envelopes === undefined) throw plaintextRefused(fact, event.argument)
    return 'encrypted'
  }

  check(event: EncodedEvent, form: EventForm, eventAt: number, writer: PayloadWriter): void {
    const { personal, clearData } = this.#declarations
    const declared = personal?.facts.get(event.fact)
    if (form === 'copied') this.#checkCopy(event, declared, eventAt, writer.argument)
    if (declared !== undefined) {
      if (event.tags !== undefined) clearData?.checkTags(event.fact, [declared], event.tags, writer)
    } else if (form !== 'clear' || isEmpty(event.payload))
      clearData?.checkUndeclaredTags(event, writer)
    else clearData?.checkPayload(event, writer)
  }

  #checkCopy(
    event: EncodedEvent,
    declared: DeclaredFact | undefined,
    eventAt: number,
    argument: string,
  ): void {
    const parts = checkEnvelope(event, declared && [declared], argument)
    this.#copies.add({ entity: event.entity, fact: event.fact, ...parts }, eventAt)
    if (declared === undefined) return
    this.#declarations.hasCopiedEnvelopes = true
    if (!this.envelopes?.acceptsUnindexed(event.fact))
      refuseWithoutEntries(event, [declared], argument)
  }

  /** Tells the writer which declaration the append has passed, and has the engine refuse it if that is outdated. */
  endAppend(at: number, isPacked: boolean): void {
    const packer = this.#packer
    const declarations = this.#declarations
    packer.bytes[at + APPEND.declaration] = declarations.revisionCode
    const hasEnvelopes = this.envelopes?.hasAny === true || this.#copies.hasAny
    // An append that has paused may get its envelopes after its header was handed over.
    const mayDepend =
      this.#owner.conditions !== undefined || (!isPacked && declarations.personal !== undefined)
    if (!hasEnvelopes && !mayDepend) return
    packer.view.setUint32(at + APPEND.outdatedBy, declarations.mark, true)
    declarations.hasMarks = true
  }

  resumeAppend(at: number): void {
    this.envelopes?.beginAppend(this.#owner, at)
  }

  discardFrom(at: number): void {
    this.envelopes?.discardFrom(at)
    this.#copies.discardFrom(at)
  }

  async complete(): Promise<void> {
    await Promise.all([this.envelopes?.encryptAll(), this.#copies.recordAll()])
  }
}

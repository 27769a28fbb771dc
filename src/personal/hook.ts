// Implements the core's payload hook, which core/payload-hook.ts describes. Every store gets it, even one without keys or a
// declaration, because another process may declare personal data at any time.

import type { AppendQueue } from '../core/append/append-queue.js'
import type { EventEncoder } from '../core/append/event-encoder.js'
import type { Packer } from '../core/codec/packer.js'
import type { StoreContext } from '../core/context.js'
import type { Confirmation, PayloadHook } from '../core/payload-hook.js'
import type { CheckedFilter } from '../core/read/checked-filter.js'
import type { Session } from '../core/read/session.js'
import type { Window } from '../core/read/window.js'
import type { RecordedEvent } from '../types/index.js'
import type { CopyRecorder } from './append/copied-envelopes.js'
import { PersonalEncoder } from './append/encoder.js'
import type { Encryption } from './append/envelope-packer.js'
import { renewAppends } from './append/renewal.js'
import type { DataKeys } from './codec/envelope.js'
import { attachKeys, withholdKeys } from './read/event-keys.js'
import { PersonalFilters } from './read/filter-rewriter.js'
import type { KnownDeclarations } from './read/known-declarations.js'
import { refuseIfEventsMissed } from './read/missed-events.js'
import { ENVELOPES } from './read/payloads.js'
import type { PersonalData } from './read/personal-data.js'

export class PersonalHook implements PayloadHook {
  readonly declarations: KnownDeclarations
  readonly copyRecorder: CopyRecorder
  readonly envelopes = ENVELOPES
  /** Set if the store has the option `encryption`. */
  keys: DataKeys | undefined
  readonly #session: Session
  readonly #queue: AppendQueue
  #encryption: Encryption | undefined
  #filters: PersonalFilters | undefined

  constructor(
    { session, queue }: StoreContext,
    declarations: KnownDeclarations,
    copyRecorder: CopyRecorder,
  ) {
    this.declarations = declarations
    this.copyRecorder = copyRecorder
    this.#session = session
    this.#queue = queue
  }

  /** Call this before the first append. */
  useKeys(keys: DataKeys, settings: Omit<Encryption, 'keys'>): void {
    this.keys = keys
    this.#encryption = { ...settings, keys }
    this.#queue.useHook(this)
  }

  encoderFor(packer: Packer, subjects?: string[]): EventEncoder {
    if (subjects === undefined) return new PersonalEncoder(packer, this, this.#encryption)
    const keys = {
      provided: (subject: string) => void subjects.push(subject),
      provide: async () => [],
    }
    return new PersonalEncoder(packer, this, this.#encryption && { ...this.#encryption, keys })
  }

  get hasMarks(): boolean {
    return this.declarations.hasMarks
  }

  renew(appends: Parameters<PayloadHook['renew']>[0]): Promise<void> {
    return renewAppends(this, this.#session, appends)
  }

  get filters(): PersonalFilters | undefined {
    const { personal } = this.declarations
    if (personal !== this.#filters?.personal)
      this.#filters = personal && new PersonalFilters(personal)
    return this.#filters
  }

  confirmationOf(
    filters: readonly CheckedFilter[],
    argument: string,
    window: Window,
  ): Confirmation | undefined {
    if (filters.every(({ payload }) => payload === undefined)) return undefined
    return () => refuseIfEventsMissed(this.#session, this.declarations, filters, argument, window)
  }

  refresh(): boolean {
    const { history } = this.declarations
    this.declarations.refresh()
    return this.declarations.history !== history
  }

  watchFilters(
    ...[filters, onRenamed, onOutdated]: Parameters<PayloadHook['watchFilters']>
  ): (() => void) | undefined {
    const withOtherNames = (some: readonly CheckedFilter[]) =>
      this.#session.withOtherNames(some, 'filter')
    return this.declarations.watchFilters(filters, withOtherNames, onRenamed, onOutdated)
  }

  get hasKeys(): boolean {
    return this.keys !== undefined
  }

  attachKeys(events: readonly RecordedEvent[]): Promise<void> | undefined {
    return this.keys && attachKeys(this.keys, events)
  }

  withholdKeys(events: readonly RecordedEvent[]): undefined {
    withholdKeys(this.keys, events)
  }

  doubtKeys(): void {
    this.keys?.expectErasure(-1)
  }

  beginClosing(): void {
    this.declarations.isClosing = true
  }

  close(): void {
    this.keys?.close()
  }
}

/** A store's session or its append queue. */
type Hooked = Pick<Session, 'hook'>

/** Returns the hook of a store. The other parts use it to protect what they save. */
export const personalHook = ({ hook }: Hooked): PersonalHook => hook as PersonalHook

/** Returns the data keys of a store that has the option `encryption`. */
export const dataKeys = ({ hook }: Hooked): DataKeys | undefined =>
  (hook as PersonalHook | undefined)?.keys

export const knownDeclarations = ({ hook }: Hooked): KnownDeclarations =>
  (hook as PersonalHook).declarations

/** Returns undefined if no fact was ever declared as personal. */
export const personalData = ({ hook }: Hooked): PersonalData | undefined =>
  (hook as PersonalHook | undefined)?.declarations.personal

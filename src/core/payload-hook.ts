// The one way in which personal data enters the core. The core itself knows only the content types of an envelope, which
// is an encrypted payload. personal/hook.ts implements these interfaces. A store without the hook encrypts nothing, and
// cannot read envelopes.
//
// What must stay true: every new event passes through the encoder, every filter of a program through `filters`, and
// every event that a program reads through `attachKeys()`.

import type { RecordedEvent, Scalar } from '../types/index.js'
import type { EncodedAppend, EventEncoder } from './append/event-encoder.js'
import type { Packer } from './codec/packer.js'
import type { EnvelopeReader } from './read/batch.js'
import type { CheckedFilter } from './read/checked-filter.js'
import type { DeclaredNames } from './read/rename-alternatives.js'
import type { Window } from './read/window.js'

export interface PayloadHook {
  /** Returns the encoder of one submission's buffer. With `subjects`, it only lists there whose keys it would need. */
  encoderFor(packer: Packer, subjects?: string[]): EventEncoder
  /** Whether an encoder has ever marked an append, so that the engine may refuse it as outdated. */
  readonly hasMarks: boolean
  /** Checks outdated appends again, and gives each a new mark or a `refusal`. It never rejects. */
  renew(appends: readonly (readonly [packed: Uint8Array, owner: EncodedAppend])[]): Promise<void>

  /** Undefined until a fact is declared as personal. */
  readonly filters: FilterRewriter | undefined
  /**
   * Returns a function that checks whether a read with these rewritten filters has missed events, or undefined if they
   * test no payload. Followers use `watchFilters()` instead.
   */
  confirmationOf(
    filters: readonly CheckedFilter[],
    argument: string,
    window: Window,
  ): Confirmation | undefined
  /** Adopts a newer declaration without waiting for the writer's message. Returns whether there was one. */
  refresh(): boolean
  /**
   * Checks the filters of a running reader, at once and whenever the declaration changes. `onRenamed` receives the
   * filters extended by the other names of renamed fields. `onOutdated` receives an error if the filters would miss
   * events. Returns a function that stops the checks, or undefined if the filters need none.
   */
  watchFilters(
    filters: readonly CheckedFilter[],
    onRenamed: (filters: readonly CheckedFilter[]) => void,
    onOutdated: (error: unknown) => void,
  ): (() => void) | undefined

  /** Whether the store has keys. Only then can reads decrypt. */
  readonly hasKeys: boolean
  /** Gives encrypted events their keys, because `payload` cannot wait. Returns a promise only if it has to fetch some. */
  attachKeys(events: readonly RecordedEvent[]): Promise<void> | undefined
  /** Makes encrypted events appear erased, for a read that does not decrypt. */
  withholdKeys(events: readonly RecordedEvent[]): undefined
  /** Makes the next use of a key catch up with the vault, in which another node may have erased its subject. */
  doubtKeys(): void
  readonly envelopes: EnvelopeReader

  beginClosing(): void
  close(): void
}

/** Translates a program's filters for the engine, which cannot see encrypted fields. */
export interface FilterRewriter extends DeclaredNames {
  /** Adds the other names of renamed fields. */
  withOtherNames(filters: readonly CheckedFilter[], argument: string): readonly CheckedFilter[]
  /** Rewrites the filters of a read that happens once. Throws if they would miss events. */
  forQuery(filters: readonly CheckedFilter[]): readonly CheckedFilter[]
  /** Rewrites the filters of a follower, which must wait while `hasUnchecked()` is true. */
  forFollower(filters: readonly CheckedFilter[]): readonly CheckedFilter[]
  /** Rewrites the filters of a condition that a query returns. Throws if they might miss events. */
  forCondition(filters: readonly CheckedFilter[]): readonly CheckedFilter[]
  hasUnchecked(filters: readonly CheckedFilter[]): boolean
  /** Returns the selection for filters that were rewritten earlier, if they need one. */
  selectionFor(filters: readonly CheckedFilter[]): Selection | undefined
  /** Returns the encrypted fields that a rewritten filter searches, each with a test of whether it seeks a value. */
  soughtFields(
    filter: CheckedFilter,
  ): (readonly [name: string, seeks: (value: Scalar) => boolean])[]
}

/** Drops the events of a batch that the engine has matched wrongly, or rejects if it may have missed some. */
export type Selection = <E extends RecordedEvent>(
  events: readonly E[],
  head: number,
) => Promise<E[]>

/**
 * Is called once, when the engine has first answered a read. Throws or rejects if the read has missed events, and
 * returns a promise only if it has to wait.
 */
export type Confirmation = () => Promise<void> | undefined

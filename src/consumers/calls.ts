// Declares the calls that any process makes to the store's writer about consumers. `managing.ts` has most of their
// handlers, and `pull/calls.ts` declares the calls for pull consumers.

import type { Call, CallDeclaration } from '../core/calls/writer.js'
import type { FollowStart } from '../core/subscribe/follower.js'
import type { ConsumerInfo, Unparked } from '../types/index.js'
import type { NamedNote, OwnerCall } from './ownership/protocol.js'
import type { Owner } from './state/records.js'
import type { ConsumerCommit } from './state/saving.js'

export interface HoldRequest {
  readonly name: string
  /** The owner that wants to run the consumer. */
  readonly owner: Owner
}

/**
 * Asks for ownership of a consumer's name. The call lasts until its caller aborts it. Meanwhile, the writer sends
 * `OwnerRequest`s back through it, for example to make the caller run or stand by.
 */
export const HOLD_CONSUMER: CallDeclaration<HoldRequest, void, OwnerCall> = {
  name: 'holdConsumer',
  action: 'consume()',
  right: 'append',
  lasts: 'long-lived',
  // `consume()` waits for the writer's first request, so the timeout applies until that arrives.
  timesOutAtFirst: true,
}

export interface OwnerCommit extends ConsumerCommit {
  readonly name: string
  /** The owner's id. The writer rejects the commit if the consumer has had another owner since. */
  readonly holding: string
}

export const SAVE_CONSUMER: CallDeclaration<OwnerCommit, void> = {
  name: 'saveConsumer',
  action: 'consume()',
  right: 'append',
  writes: 'checkpoint',
}

/** Returns the time on the writer's clock, which decides when timers are due. */
export const READ_CLOCK: CallDeclaration<undefined, number> = {
  name: 'readClock',
  action: 'consume()',
  right: 'read',
}

/** Leaves a note for the next owner of a consumer. */
export const NOTE_HANDOVER: CallDeclaration<NamedNote, void> = {
  name: 'noteHandover',
  action: 'consume()',
  right: 'append',
  writes: 'checkpoint',
}

/** Makes all running consumers save their checkpoints. */
export const SAVE_CONSUMERS: CallDeclaration<undefined, void> = {
  name: 'saveConsumers',
  action: 'backup()',
  right: 'append',
  lasts: 'long',
}

export interface AwaitedPosition {
  readonly name: string
  readonly position: number
}

const READ = { right: 'read', lasts: 'long' } as const

/** Waits until a consumer has handled the log up to a position. Returns false if it is not running, or stops first. */
export const AWAIT_CONSUMER: CallDeclaration<AwaitedPosition, boolean> = {
  ...READ,
  name: 'awaitConsumer',
  action: 'upTo()',
}

export const GET_CONSUMER: CallDeclaration<string, ConsumerInfo | undefined> = {
  ...READ,
  name: 'getConsumer',
  action: 'consumers.get()',
}

export const GET_CONSUMERS: CallDeclaration<readonly string[], (ConsumerInfo | undefined)[]> = {
  ...READ,
  name: 'getConsumers',
  action: 'consumers.list()',
}

/** Makes a running consumer save, so that the caller can read its parked keys from the state log. */
export const FLUSH_CONSUMER: CallDeclaration<string, void> = {
  ...READ,
  name: 'flushConsumer',
  action: 'consumers.parked()',
}

export interface SavedErrors {
  readonly name: string
  readonly errors: readonly string[]
}

/** Decrypts the impersonal ones among a consumer's saved messages, if a process that the writer can ask has the keys. */
export const REVEAL_ERRORS: CallDeclaration<SavedErrors, readonly string[]> = {
  ...READ,
  name: 'revealErrors',
  action: 'consumers.parked()',
}

/** Offers to decrypt impersonal messages for the writer, which sends them back through this call. */
export const OFFER_REVEALING: CallDeclaration<undefined, void, RevealingCall> = {
  name: 'offerRevealing',
  action: 'open()',
  right: 'admin',
  lasts: 'long-lived',
}

export type RevealingCall = Call<SavedErrors, readonly string[]>

const CHANGE = { right: 'admin', lasts: 'long', writes: 'once', decides: true } as const

export interface ParkedKey<Key = string> {
  readonly name: string
  readonly key: Key
  /** If set, the call is refused unless this is the key's parked event. */
  readonly position?: number | undefined
}

export interface UnparkedKeys extends Unparked {
  readonly keys: number
}

export const RETRY_PARKED: CallDeclaration<ParkedKey<string | undefined>, UnparkedKeys> = {
  ...CHANGE,
  name: 'retryParked',
  action: 'consumers.retry()',
  runsBeside: true,
}

export const SKIP_PARKED: CallDeclaration<ParkedKey, UnparkedKeys> = {
  ...CHANGE,
  name: 'skipParked',
  action: 'consumers.skip()',
  runsBeside: true,
}

export interface PauseRequest {
  readonly name: string
  readonly isPaused: boolean
}

export const PAUSE_CONSUMER: CallDeclaration<PauseRequest, void> = {
  ...CHANGE,
  name: 'pauseConsumer',
  action: 'Pausing or resuming a consumer',
  runsBeside: true,
}

export interface SeenLoss {
  readonly name: string
  readonly lossMark: number
}

export const ACKNOWLEDGE_MISSED: CallDeclaration<SeenLoss, void> = {
  ...CHANGE,
  name: 'acknowledgeMissed',
  action: 'consumers.acknowledgeMissed()',
  writes: 'checkpoint',
}

export interface ResetRequest {
  readonly name: string
  readonly start: FollowStart
  /** The option `again`: handlers append their events anew, instead of having them deduplicated. */
  readonly isAgain: boolean
  /** The option `discard`: unfinished events before the start are given up. */
  readonly discards: boolean
  /** A random id, which becomes the consumer's new `ConsumerRecord.since`. */
  readonly since: string
}

export const RESET_CONSUMER: CallDeclaration<ResetRequest, void> = {
  ...CHANGE,
  name: 'resetConsumer',
  action: 'consumers.reset()',
}

export const DELETE_CONSUMER: CallDeclaration<string, boolean> = {
  ...CHANGE,
  name: 'deleteConsumer',
  action: 'consumers.delete()',
}

// Declares the writer calls for consumers.
import type { FollowStart } from '../../log/subscribe/follower.js'
import type { CallDeclaration } from '../../log/writer.js'
import type { ConsumerInfo, Parked } from '../../types/index.js'
import type { NamedNote } from './handover.js'
import type { OwnerCall } from './owners.js'
import type { Owner } from './records.js'

export interface Hold {
  readonly name: string
  /** The owner that asks to run it. */
  readonly holder: Owner
}

export const HOLD_CONSUMER: CallDeclaration<Hold, void, OwnerCall> = {
  name: 'holdConsumer',
  action: 'consume()',
  right: 'append',
  lasts: 'long-lived',
  // consume() waits for the first callback.
  timesOutAtFirst: true,
}

/** What a consumer saves at once. */
export interface Saved {
  /** The records of keys. Undefined removes one. */
  readonly keys?: readonly (readonly [key: string, record: Uint8Array | undefined])[]
  readonly record?: Uint8Array
  /** The position that it depends on. */
  readonly restsOn: number
}

export interface SavedBy extends Saved {
  readonly name: string
  /** The owner's id. */
  readonly holding: string
}

export const SAVE_CONSUMER: CallDeclaration<SavedBy, void> = {
  name: 'saveConsumer',
  action: 'consume()',
  right: 'append',
  writes: 'checkpoint',
}

/** Leaves a note for the next owner of a consumer. */
export const NOTE_HANDOVER: CallDeclaration<NamedNote, void> = {
  name: 'noteHandover',
  action: 'consume()',
  right: 'append',
  writes: 'checkpoint',
}

/** Lets all running consumers save their checkpoints. */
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

export const LIST_PARKED: CallDeclaration<string, Parked[]> = {
  ...READ,
  name: 'listParked',
  action: 'consumers.parked()',
}

const CHANGE = { right: 'admin', lasts: 'long', writes: 'once', decides: true } as const

export interface ParkedKey<Key = string> {
  readonly name: string
  readonly key: Key
}

export const RETRY_PARKED: CallDeclaration<ParkedKey<string | undefined>, number> = {
  ...CHANGE,
  name: 'retryParked',
  action: 'consumers.retry()',
  runsBeside: true,
}

export const SKIP_PARKED: CallDeclaration<ParkedKey, void> = {
  ...CHANGE,
  name: 'skipParked',
  action: 'consumers.skip()',
  runsBeside: true,
}

export interface Reset {
  readonly name: string
  readonly start: FollowStart
  readonly isAgain: boolean
  /** Distinguishes this reset from others. */
  readonly since: string
}

export const RESET_CONSUMER: CallDeclaration<Reset, void> = {
  ...CHANGE,
  name: 'resetConsumer',
  action: 'consumers.reset()',
}

export const DELETE_CONSUMER: CallDeclaration<string, boolean> = {
  ...CHANGE,
  name: 'deleteConsumer',
  action: 'consumers.delete()',
}

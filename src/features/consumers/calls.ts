// Declares the writer calls for consumers.
import type { FollowStart } from '../../log/subscribe/follower.js'
import type { CallDeclaration } from '../../log/writer.js'
import type { ConsumerInfo, Parked } from '../../types/index.js'
import type { NamedNote } from './ownership/handover.js'
import type { OwnerCall } from './ownership/owners.js'
import type { Owner } from './state/records.js'
import type { Saved } from './state/saving.js'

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

/** The same, under a name that writers without timers and queues reject. */
export const COMMIT_CONSUMER: typeof SAVE_CONSUMER = { ...SAVE_CONSUMER, name: 'commitConsumer' }

/** Returns the writer's time, by which timers are due. */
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

export const GET_CONSUMERS: CallDeclaration<readonly string[], (ConsumerInfo | undefined)[]> = {
  ...READ,
  name: 'getConsumers',
  action: 'consumers.list()',
  since: 4,
}

/** Lets a running consumer save, so that the caller can read its parked keys from the state log. */
export const FLUSH_CONSUMER: CallDeclaration<string, void> = {
  ...READ,
  name: 'flushConsumer',
  action: 'consumers.parked()',
  since: 4,
}

/** For clients and writers of earlier releases. It returns all parked keys at once. */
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

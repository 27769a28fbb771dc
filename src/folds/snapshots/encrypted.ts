// Works out what an entity's state falls back on if its encrypted snapshot is lost. Erasing any of the snapshot's
// subjects makes it unreadable, so the state must also be derivable from the fold's plain snapshot and the visible
// events.

import type { SnapshotSource } from './expired.js'
import { newestNeeded } from './expired.js'
import { isOutdated } from './outdated.js'
import {
  decodeHead,
  entityOfState,
  isDisplaced,
  isEncryptedKey,
  keyOfEntity,
  type SavedHead,
  type StateKey,
} from './saved-states.js'

export const isEncryptedSnapshot = (name: string): boolean =>
  entityOfState(name) !== undefined && isEncryptedKey(name as StateKey)

/** Returns the head of a saved state, or undefined if there is none. */
export async function savedHead(
  { state }: SnapshotSource,
  key: StateKey,
): Promise<SavedHead | undefined> {
  let bytes = state.snapshotNow(key)
  if (bytes === null) bytes = await state.get('snapshot', key)
  return bytes && decodeHead(bytes)
}

/** Like `savedHead()`, but returns undefined too if a deletion has outdated the state. */
export async function validHead(
  context: SnapshotSource,
  key: StateKey,
): Promise<SavedHead | undefined> {
  const head = await savedHead(context, key)
  return head && !(await isOutdated(context.session, head, entityOfState(key))) ? head : undefined
}

/** What a fold can rebuild its state from without its encrypted snapshot. */
export interface Fallback {
  readonly plain: SavedHead | undefined
  /** The newest expired version that the fold needs and the plain snapshot lacks, or -1 if the state can be rebuilt. */
  readonly missing: number
}

export async function fallbackOf(
  context: SnapshotSource,
  entity: string,
  encrypted: SavedHead,
): Promise<Fallback> {
  const plain = await validHead(context, keyOfEntity(entity, encrypted.name))
  return { plain, missing: await newestNeeded(context, entity, encrypted, plain?.version) }
}

/**
 * Returns the newest expired version that a fold needs and that only this snapshot, plain or encrypted, covers. Returns
 * -1 if there is none.
 */
export async function newestHeldAlone(
  context: SnapshotSource,
  name: string,
  head: SavedHead,
): Promise<number> {
  const entity = entityOfState(name) as string
  let needed = -1
  if (isDisplaced(name)) return needed
  if (isEncryptedSnapshot(name)) needed = (await fallbackOf(context, entity, head)).missing
  else if (name === keyOfEntity(entity, head.name))
    needed = await newestNeeded(context, entity, head)
  return needed <= head.version ? needed : -1
}

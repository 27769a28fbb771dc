// Encrypted snapshots of entities. Erasing any of their subjects makes them unreadable, so their states must also follow from the
// fold's plain snapshot and the visible events.

import type { StoreContext } from '../../log/context.js'
import {
  decodeHead,
  entityOfState,
  isEncryptedKey,
  keyOfEntity,
  type SavedHead,
  type StateKey,
} from '../../log/state/saved-states.js'
import { newestNeeded } from './expired.js'
import { isOutdated } from './outdated.js'

export type SnapshotSource = Pick<StoreContext, 'session' | 'state' | 'isLimited'>

export const isEncryptedSnapshot = (name: string): boolean =>
  entityOfState(name) !== undefined && isEncryptedKey(name as StateKey)

/** Returns the head of an entity's snapshot, unless there is none or a deletion has outdated it. */
export async function validHead(
  { session, state }: SnapshotSource,
  key: StateKey,
): Promise<SavedHead | undefined> {
  let bytes = state.snapshotNow(key)
  if (bytes === null) bytes = await state.get('snapshot', key)
  const head = bytes && decodeHead(bytes)
  return head && !(await isOutdated(session, head, entityOfState(key))) ? head : undefined
}

/** What is left of a fold's state without its encrypted snapshot. */
export interface Fallback {
  readonly plain: SavedHead | undefined
  /** The newest expired version that the fold needs and the plain snapshot lacks. With -1, the state can be made again. */
  readonly missing: number
}

export async function fallbackOf(
  open: SnapshotSource,
  entity: string,
  encrypted: SavedHead,
): Promise<Fallback> {
  const plain = await validHead(open, keyOfEntity(entity, encrypted.name))
  return { plain, missing: await newestNeeded(open, entity, encrypted, plain?.version) }
}

/** Returns the newest expired version for which a fold depends on an entity's snapshot of any kind; -1 if there is none. */
export async function newestHeldAlone(
  open: SnapshotSource,
  name: string,
  head: SavedHead,
): Promise<number> {
  const entity = entityOfState(name) as string
  let needed = -1
  if (isEncryptedSnapshot(name)) needed = (await fallbackOf(open, entity, head)).missing
  else if (name === keyOfEntity(entity, head.name)) needed = await newestNeeded(open, entity, head)
  return needed <= head.version ? needed : -1
}

// Chooses the master key that wraps new data keys. It is the first key of the ring that `rewrap()` has not replaced. A
// process may have missed the last step of a rotation, so that its first key is about to be destroyed. The vault
// therefore records the ids of replaced keys.

import { createHmac } from 'node:crypto'
import { keyError } from '../../core/errors/errors.js'
import type { KeyRing } from '../../files/secrets.js'

export const REWRAPPED = 'rewrapped'

/** The payload of the newest `rewrapped` event. */
export interface Rotation {
  /** The ids of the master keys that must no longer wrap data keys. */
  readonly replaced: readonly string[]
  /**
   * The replaced keys that have wrapped data keys. The other replaced keys were only added to the end of a ring in
   * preparation, so a later `rewrap()` may still switch to them.
   */
  readonly retired: readonly string[]
}

export const NO_ROTATION: Rotation = { replaced: [], retired: [] }

const idOf = (master: Uint8Array): string =>
  createHmac('sha256', master).update('tetralog master key id').digest('hex').slice(0, 16)

export function wrappingKey(ring: KeyRing, { replaced }: Rotation): Uint8Array {
  const key = ring.find((master) => !replaced.includes(idOf(master)))
  if (key !== undefined) return key
  const advice = 'add the current master key, and open the store again'
  throw keyError('unknown', `rewrap() replaced every key in encryption.keys: ${advice}.`)
}

/** Returns the rotation that `rewrap()` records for a ring. `inUse` is the master key of the oldest data key. */
export function nextRotation(
  ring: KeyRing,
  { replaced, retired }: Rotation,
  inUse: Uint8Array | undefined,
): Rotation {
  const first = idOf(ring[0])
  if (retired.includes(first)) {
    const problem = 'An earlier rewrap() replaced the first key in encryption.keys'
    throw keyError('unknown', `${problem}: move the current master key to the front, or a new one.`)
  }
  const others = (ids: readonly string[]) => [...new Set(ids)].filter((id) => id !== first)
  return {
    replaced: others([...replaced, ...ring.map(idOf)]),
    retired: others(inUse === undefined ? retired : [...retired, idOf(inUse)]),
  }
}

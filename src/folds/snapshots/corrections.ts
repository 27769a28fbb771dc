// A program can correct a fold's state by saving or deleting its snapshot. The event log shows no trace of such a
// correction, so each one also writes a new random number to the state log. A cached state is used only while that
// number stays the same.

import type { NewValue } from '../../core/calls/writer.js'
import { randomBytes } from '../../core/loop/platform.js'
import type { StateLog } from '../../core/state/state-log.js'
import { isKeyOfNewest } from './saved-states.js'

/** The name under which the number is stored, among the values of the kind `snapshot`. */
export const CORRECTION = 'correction'
/**
 * The offset and length of the number in its value. The zeros before it read as a head of length 0, so the value cannot
 * be mistaken for a state.
 */
const [AT, BYTES] = [4, 6]

/** No fold reads an unnamed snapshot, or one that is kept under its version. */
const isReadByFolds = (name: string): boolean => isKeyOfNewest(name) && !name.endsWith('\0\0')

function newCorrection(): NewValue {
  const value = Buffer.concat([new Uint8Array(AT), randomBytes(BYTES)])
  return { kind: 'snapshot', name: CORRECTION, value, dependsOn: -1 }
}

/** Returns the correction that must be committed together with these snapshots, or nothing if no fold reads them. */
export const correctionFor = (names: readonly string[]): NewValue[] =>
  names.some(isReadByFolds) ? [newCorrection()] : []

export const decodeCorrection = (value: Uint8Array | undefined): number =>
  value?.subarray(AT, AT + BYTES).reduce((sum, byte) => sum * 256 + byte, 0) ?? 0

/** Reads the current number synchronously. Returns undefined if the read would have to wait. */
export function correctionNow(state: StateLog): number | undefined {
  const value = state.snapshotNow(CORRECTION)
  return value === null ? undefined : decodeCorrection(value)
}

/** Reads the current number. An unreadable number counts as absent, as an unreadable snapshot does. */
export const readCorrection = (state: StateLog): Promise<number> =>
  state.get('snapshot', CORRECTION).then(decodeCorrection, () => 0)

// A program can correct a fold's state by saving or deleting its snapshot. The log shows no trace of that, so each such
// write also sets a random number in the state log. A state in memory is used only while that number stays the same.
import { randomBytes } from '../../base/platform.js'
import type { NewValue } from '../writer.js'
import { isKeyOfNewest } from './saved-states.js'
import type { StateLog } from './state-log.js'

/** The number's name among the snapshots. */
export const CORRECTION = 'correction'
/** It follows a head of length 0, so that it cannot be mistaken for a state. */
const [AT, BYTES] = [4, 6]

/** No fold reads an unnamed snapshot, or one that is kept under its version. */
const isReadByFolds = (name: string): boolean => isKeyOfNewest(name) && !name.endsWith('\0\0')

export function newCorrection(): NewValue {
  const value = Buffer.concat([new Uint8Array(AT), randomBytes(BYTES)])
  return { kind: 'snapshot', name: CORRECTION, value, restsOn: -1 }
}

/** Returns what a program must write together with the snapshots of these names. */
export const correctionFor = (names: readonly string[]): NewValue[] =>
  names.some(isReadByFolds) ? [newCorrection()] : []

export const decodeCorrection = (value: Uint8Array | undefined): number =>
  value?.subarray(AT, AT + BYTES).reduce((sum, byte) => sum * 256 + byte, 0) ?? 0

/** Returns the current number, or undefined if that would have to wait. */
export function correctionNow(state: StateLog): number | undefined {
  const value = state.snapshotNow(CORRECTION)
  return value === null ? undefined : decodeCorrection(value)
}

/** Like a snapshot, a number that cannot be read counts as absent. */
export const readCorrection = (state: StateLog): Promise<number> =>
  state.get('snapshot', CORRECTION).then(decodeCorrection, () => 0)

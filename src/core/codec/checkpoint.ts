// The text form of a checkpoint: an event's position in 16 digits, a colon, and the first 16 hex digits of its link.
import type { Checkpoint } from '../../types/index.js'

const POSITION_DIGITS = 16
const LINK_BYTES = 8

/** Returns the checkpoint after an event. Only the first bytes of its link are used. */
export function checkpointOf(position: number, link: Uint8Array): Checkpoint {
  const { buffer, byteOffset } = link
  const start = Buffer.from(buffer, byteOffset, LINK_BYTES).toString('hex')
  return `${String(position).padStart(POSITION_DIGITS, '0')}:${start}`
}

/** Returns the position of a checkpoint; -1 is the start. */
export function positionOf(checkpoint: number | Checkpoint): number {
  return typeof checkpoint === 'number' ? checkpoint : Number(checkpoint.slice(0, POSITION_DIGITS))
}

/** Returns the first bytes of the chain hash in a checkpoint. */
export function linkStartOf(checkpoint: Checkpoint): Buffer {
  return Buffer.from(checkpoint.slice(-2 * LINK_BYTES), 'hex')
}

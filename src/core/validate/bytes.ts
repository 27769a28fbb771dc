// Validates byte arguments.
import { isUint8Array } from 'node:util/types'
import { invalidArgument } from '../errors/errors.js'

/** Whether a value is a Uint8Array, of this realm or of another one. */
export function isUint8(value: unknown): value is Uint8Array {
  return ArrayBuffer.isView(value) && isUint8Array(value)
}

/** Rejects a view whose buffer was detached, which would otherwise look like an empty value. */
export function refuseDetached(value: Uint8Array, argument: string): void {
  if (value.length === 0 && isDetached(value)) {
    throw invalidArgument(argument, 'has lost its bytes: its buffer was transferred or shrunk')
  }
}

/** Whether a value is a Uint8Array. Throws if its buffer was detached. */
export function isBytes(value: unknown, argument: string): value is Uint8Array {
  if (!isUint8(value)) return false
  refuseDetached(value, argument)
  return true
}

function isDetached(value: Uint8Array): boolean {
  try {
    // Throws for a view that lies outside of its buffer.
    Uint8Array.prototype.values.call(value)
    return false
  } catch {
    return true
  }
}

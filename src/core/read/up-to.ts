// Implements the part of `upTo()` that projections and consumers share: its arguments and its abort signal.
import { describe, isRecord } from '../errors/describe.js'
import { invalidArgument } from '../errors/errors.js'
import { unlessAborted } from '../loop/abort.js'
import { integer, optionalSignal, readFields } from '../validate/options.js'
import type { Session } from './session.js'
import { currentHead } from './single-events.js'

/**
 * Returns the position to wait for, or undefined for the head. A command that appended nothing also means the head,
 * because its decision may depend on any stored event.
 */
function positionOf(target: unknown): number | undefined {
  if (target === undefined) return undefined
  if (!isRecord(target)) return integer(target, 'position', -1, Number.MAX_SAFE_INTEGER)
  if ('lastPosition' in target) return positionOf(target.lastPosition)
  if ('receipt' in target) return positionOf(target.receipt)
  throw invalidArgument(
    'position',
    `must be a receipt, the result of a command or a position, not ${describe(target)}`,
  )
}

const isOptions = (value: unknown): boolean =>
  isRecord(value) && Object.keys(value).join() === 'signal'

/**
 * Validates the arguments, and calls `reach` to wait for the position. An abort rejects immediately, so `reach` needs
 * the signal only to clean up.
 */
export async function waitUpTo<T>(
  session: Session,
  target: unknown,
  options: unknown,
  reach: (position: number, signal: AbortSignal | undefined) => Promise<T>,
): Promise<T> {
  if (options === undefined && isOptions(target)) return waitUpTo(session, undefined, target, reach)
  const given = positionOf(target)
  const signal =
    options === undefined
      ? undefined
      : optionalSignal(readFields(options, 'options', ['signal']).signal)
  signal?.throwIfAborted()
  const position = given ?? (await unlessAborted(currentHead(session), signal))
  return await unlessAborted(reach(position, signal), signal)
}

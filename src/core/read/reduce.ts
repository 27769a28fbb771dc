// Applies the items of a read to a state, for `reduce()` and for folds.

import { isNativeError } from 'node:util/types'
import type { RecordedEvent, Reducer } from '../../types/index.js'
import { describe } from '../errors/describe.js'
import { invalidArgument } from '../errors/errors.js'
import { syncResult } from '../validate/options.js'

/** Applies items to a state, and returns the new state. */
export function applyAll<S, T>(state: S, items: readonly T[], apply: Reducer<S, T>): S {
  let last = state
  let nth = 0
  try {
    for (; nth < items.length; nth++) {
      const next = syncResult(apply(last, items[nth] as T), 'apply')
      if (next !== undefined) last = next as S
    }
  } catch (error) {
    nameEvent(error, items[nth] as Partial<RecordedEvent> | undefined)
    throw error
  }
  return last
}

const NOTE = /\n {4}while applying the event at position .*/

/** Names the event in an error's stack. The class and message are left alone, because programs may depend on them. */
function nameEvent(error: unknown, event: Partial<RecordedEvent> | undefined): void {
  if (typeof event?.position !== 'number' || typeof event.entity !== 'string') return
  const note = `while applying the event at position ${event.position} (entity ${describe(event.entity)}, fact ${describe(event.fact)})`
  if (!isNativeError(error) || typeof error.stack !== 'string') return
  const stack = error.stack.replace(NOTE, '')
  const frames = stack.includes('\n    at ') ? stack.indexOf('\n    at ') : stack.length
  Reflect.set(error, 'stack', `${stack.slice(0, frames)}\n    ${note}${stack.slice(frames)}`)
}

/** Applies all items of a read to a state, and returns the final state. */
export async function reduceBatches<S, T>(
  batches: AsyncIterable<readonly T[]>,
  apply: Reducer<S, T>,
  initial: S,
): Promise<S> {
  if (typeof apply !== 'function') {
    throw invalidArgument('apply', `must be a function, not ${describe(apply)}`)
  }
  let state = initial
  for await (const items of batches) state = applyAll(state, items, apply)
  return state
}

// The conditions of an append over HTTP.

import { isRecord } from '../../core/errors/describe.js'
import type { Fields } from '../../core/validate/options.js'
import { contextOf } from '../../store.js'
import { admitConditions, afterOf } from '../core/conditions.js'
import { matchOf } from './filters.js'
import type { HttpCall } from './route.js'

/** Converts `unless` from JSON to what the store accepts. Other languages send null for an `after` that is not set. */
export function conditionsOf(unless: unknown): unknown {
  const plain = (given: unknown): unknown => {
    if (!isRecord(given) || !('match' in given)) return given
    return {
      ...given,
      match: matchOf(given.match),
      after: (given as Fields<'after'>).after ?? undefined,
    }
  }
  return Array.isArray(unless) ? unless.map(plain) : plain(unless)
}

/** Searches for costly conditions in advance, and returns them with their new `after`. Throws if they are too costly. */
export async function admittedConditions(
  { whole, store, exchange }: HttpCall,
  unless: unknown,
): Promise<unknown> {
  const { session, queue } = contextOf(store, 'append')
  const submission = Uint8Array.from(await queue.pack([], { unless }))
  const server = contextOf(whole, 'serve').session
  const admitted = await admitConditions(server, session, submission, () => exchange.signal)
  const error = admitted?.errors.get(0)
  if (error !== undefined) throw error
  const conditions = Array.isArray(unless) ? [...unless] : [unless]
  for (const one of admitted?.searched ?? [])
    conditions[one.index] = { ...conditions[one.index], after: afterOf(submission, one) }
  return Array.isArray(unless) ? conditions : conditions[0]
}

// Lets a command over HTTP conflict with deletions, as that of a `Store` does. The response with a fold's events has
// the deletion epoch in a header, and the caller sends that header back with its append.

import { bucketDurability } from '../../bucket/store/durability.js'
import { UNSET } from '../../core/append/guard.js'
import type { Appender } from '../../core/append/idempotency.js'
import type { StoreContext } from '../../core/context.js'
import { isRecord } from '../../core/errors/describe.js'
import { isRefused } from '../../core/errors/errors.js'
import { readHead } from '../../core/read/single-events.js'
import { integer } from '../../core/validate/options.js'
import { inputChanged } from '../../folds/commands/conflicts.js'
import {
  isOfMembers,
  withMembersFirst,
  withOwnIndex,
} from '../../folds/commands/joint/conditions.js'
import { contextOf } from '../../store.js'
import type { AppendOptions, NewEvent } from '../../types/index.js'
import { numberOrText } from './parameters.js'
import type { HttpCall } from './route.js'

const HEADER = 'tetralog-guard'
const UNCHECKED = { expiries: UNSET, token: UNSET, follows: UNSET, correction: UNSET }

/** Call this before reading the events. A limited token gets no guard, because it may not learn the deletion epoch. */
export const guardHeaders = (context: StoreContext): object =>
  context.access.isLimited ? {} : { [HEADER]: context.session.native.deletionEpoch }

/** Returns an appender that checks the request's guard, or undefined if the request has none. */
export function guardedAppender({ store, exchange }: HttpCall): Appender | undefined {
  const header = exchange.headers[HEADER]
  if (header === undefined) return undefined
  const context = contextOf(store, 'execute')
  if (context.access.isLimited) return undefined
  const { session, queue } = context
  const deletionEpoch = integer(
    numberOrText(String(header)),
    'Tetralog-Guard',
    0,
    Number.MAX_SAFE_INTEGER,
  )
  const guard = { ...UNCHECKED, deletionEpoch, facts: undefined }
  const append: Appender['queue']['append'] = async (events, options, key) => {
    const given = options as AppendOptions
    const members = Object.keys(isRecord(given.expect) ? given.expect : {}).map((entity) => ({
      entity,
    }))
    const isJoint = members.length > 0
    const guarded = isJoint
      ? { ...given, unless: withMembersFirst(members, await readHead(session), given.unless) }
      : given
    const send = () =>
      queue
        .append(events, guarded, key, { guard, readBack: undefined, packed: undefined })
        .catch((error) => {
          if (isRefused(error) || (isJoint && isOfMembers(error)))
            throw conflictOf(events as NewEvent[], given)
          throw isJoint ? withOwnIndex(error) : error
        })
    if (!bucketDurability(context).appliesToAppend(options)) return send()
    bucketDurability(context).refuseIfUnavailable()
    return bucketDurability(context).after(send)
  }
  return { session, queue: { append, durability: queue.durability } }
}

function conflictOf([first]: NewEvent[], { expect, unless }: AppendOptions): Error {
  if (typeof expect === 'number') return inputChanged(first?.entity, expect)
  const [member] = Object.entries(isRecord(expect) ? expect : {})
  if (member) return inputChanged(member[0], typeof member[1] === 'number' ? member[1] : -1, true)
  const after = [unless].flat()[0]?.after
  return inputChanged(undefined, typeof after === 'number' ? after : -1)
}

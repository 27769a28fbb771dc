// The writer's side of `consumers.pause()` and `resume()`.
//
// Only a consumer's owner may write its record, so the pause is a value of its own, which also outlasts a reset. An owner
// reads it before each run, whenever it is told that the value has changed, and after it has reconnected.

import type { Effect } from '../core/calls/writer.js'
import type { WriterContext } from '../core/context.js'
import { describe } from '../core/errors/describe.js'
import { invalidArgument } from '../core/errors/errors.js'
import type { PauseRequest } from './calls.js'
import { consumerName } from './options.js'
import { consumerOwners } from './ownership/owners.js'
import {
  consumerOfPause,
  encodePause,
  knownRecord,
  pauseName,
  readPausedAt,
  readRecord,
} from './state/records.js'

export async function setPaused(
  context: WriterContext,
  given: PauseRequest,
  effect: Effect,
): Promise<void> {
  const { state, time } = context
  const name = consumerName(given?.name)
  if ((await knownRecord(state, name)).isExternal) {
    const problem = `is ${describe(name)}, a SQL projection, which cannot be paused because its tables must keep following deletions and erasures: close it instead`
    throw invalidArgument('name', problem)
  }
  const value = given.isPaused
    ? encodePause((await readPausedAt(state, name)) ?? time.now())
    : undefined
  await effect.commit([{ kind: 'waiting', name: pauseName(name), value, dependsOn: -1 }])
  // If the consumer was deleted meanwhile, the next one of that name must not start paused.
  if ((await readRecord(state, name)) === undefined)
    await state.set('waiting', pauseName(name), undefined, -1)
  await tellOwner(context, name)
}

/** The value is stored, so an owner that fails now reads it later. */
const tellOwner = (context: WriterContext, name: string): Promise<unknown> =>
  consumerOwners(context)
    .ask(name, 'readPause')
    .catch(() => {})

/** A node calls this for each value of the kind `waiting` that it applies, because the node that set a pause may have died since. */
export function noteWaitingValue(context: WriterContext, valueName: string): void {
  const name = consumerOfPause(valueName)
  if (name !== undefined && consumerOwners(context).names.includes(name))
    void tellOwner(context, name)
}

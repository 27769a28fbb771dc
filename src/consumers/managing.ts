// The writer's side of the calls in `calls.ts`. If the consumer is running, a call is forwarded to its owner. Otherwise
// the writer changes the consumer's saved state itself.

import { appendAsWriter } from '../core/append/own-append.js'
import type { Call, Effect, NewValue } from '../core/calls/writer.js'
import { positionOf } from '../core/codec/checkpoint.js'
import type { WriterContext } from '../core/context.js'
import { describe } from '../core/errors/describe.js'
import { hasCode, invalidArgument, isOutdatedDecision, notParked } from '../core/errors/errors.js'
import { unlessAborted } from '../core/loop/abort.js'
import { now, wait } from '../core/loop/platform.js'
import { readHead } from '../core/read/single-events.js'
import { AGAIN } from '../core/system-events.js'
import type {
  AwaitedPosition,
  HoldRequest,
  OwnerCommit,
  ParkedKey,
  ResetRequest,
  UnparkedKeys,
} from './calls.js'
import { refuseDiscarding } from './omissions.js'
import { consumerName } from './options.js'
import { applyNote, noteOfStart, removeHandover, withUnannounced } from './ownership/handover.js'
import { lossNotes } from './ownership/loss-notes.js'
import { consumerOwners } from './ownership/owners.js'
import type { NamedNote, OwnerCall } from './ownership/protocol.js'
import { type ParkedSelection, parkedKeys, retryParked, skipParked } from './parked.js'
import { pullConsumers } from './pull/pull-consumers.js'
import { leasingAfterReset } from './pull/strays.js'
import { checkpointOf, checkStart, resetsOf } from './run/start.js'
import type { KeyRecord } from './state/key.js'
import { removeOrphans } from './state/orphans.js'
import {
  encodeConsumer,
  keyRecordName,
  knownRecord,
  nullIfLost,
  pageName,
  pauseName,
  readKeys,
  readRecord,
  unknownConsumer,
} from './state/records.js'
import { valuesOf } from './state/saving.js'
import { ConsumerState } from './state/state.js'

export async function hold(
  context: WriterContext,
  { name, owner }: HoldRequest,
  call: OwnerCall,
): Promise<void> {
  await pullConsumers(context).stopIfIdle(name)
  return consumerOwners(context).hold(consumerName(name), owner, call)
}

export function save(context: WriterContext, saved: OwnerCommit): Promise<void> {
  return consumerOwners(context).commit(saved.name, saved.holding, valuesOf(saved.name, saved))
}

export function noteHandover(context: WriterContext, note: NamedNote): Promise<void> {
  const { state, session } = context
  return consumerOwners(context).inOrder(() => applyNote(state, withUnannounced(session, note)))
}

export async function flush(context: WriterContext, name: string): Promise<void> {
  await consumerOwners(context).ask(name, 'saved')
}

/** Makes all running consumers save. Errors are ignored here, because each owner handles its own failed saves. */
export async function saveAll(context: WriterContext): Promise<void> {
  await Promise.allSettled(
    consumerOwners(context).names.map((name) => consumerOwners(context).ask(name, 'saved')),
  )
}

/** Waits until a consumer has handled the log up to a position. Returns false if it is not running, or stops first. */
export async function awaitPosition(
  context: WriterContext,
  { name, position }: AwaitedPosition,
  { signal }: Call,
): Promise<boolean> {
  return (
    (await unlessAborted(
      consumerOwners(context)
        .ask(name, 'upTo', position)
        .catch(() => undefined),
      signal,
    )) !== undefined
  )
}

export async function retry(
  context: WriterContext,
  parked: ParkedKey<string | undefined>,
  effect: Effect,
): Promise<UnparkedKeys> {
  const { keys, running } = await unpark(context, 'retry', parked, effect)
  return { keys, running }
}

export async function skip(
  context: WriterContext,
  parked: ParkedKey,
  effect: Effect,
): Promise<UnparkedKeys> {
  const { keys, running, only } = await unpark(context, 'skip', parked, effect)
  // The key has not left its event if a retry has taken that event first.
  const left = keys > 0 ? await savedKey(context, parked) : undefined
  if (keys > 0 && (left === undefined || left.position !== only.position)) return { keys, running }
  if (parked.position !== undefined) throw await refusalOf(context, parked)
  throw invalidArgument(
    'key',
    `is ${describe(parked.key)}, which has no parked event in the consumer '${parked.name}'`,
  )
}

async function savedKey(
  { state }: WriterContext,
  { name, key = '' }: ParkedKey<string | undefined>,
): Promise<KeyRecord | undefined> {
  const { since = '' } = (await readRecord(state, name)) ?? {}
  return (await readKeys(state, name, since, [key]))[0]?.[1]
}

/** Says what has become of an event that a call has named, and that is not parked. */
async function refusalOf(
  context: WriterContext,
  parked: ParkedKey<string | undefined>,
): Promise<Error> {
  const { name, position = 0 } = parked
  const next = (await savedKey(context, parked))?.position ?? Infinity
  return notParked(name, position, { next, head: await readHead(context.session) })
}

/** How long `unpark()` keeps trying while a consumer changes its owner. */
const UNPARK_MS = 5000

/** Retries or skips the events that are parked now, whether the consumer runs or not. */
async function unpark(
  context: WriterContext,
  how: 'retry' | 'skip',
  parked: ParkedKey<string | undefined>,
  effect: Effect,
): Promise<UnparkedKeys & { readonly only: ParkedSelection }> {
  const { name, key, position } = parked
  /** Whether no earlier attempt of this call can have changed anything. */
  let isFirst = false
  const only = await effect.plan(async () => {
    isFirst = true
    const found = await selectParked(context, parked)
    if (position !== undefined && found.position !== position)
      throw await refusalOf(context, parked)
    return found
  })
  const result = async (changed: number | boolean, running: boolean) => {
    // Another call has taken the event since it was selected.
    if (position !== undefined && isFirst && !changed) throw await refusalOf(context, parked)
    return { keys: Math.max(Number(changed), only.count), running, only }
  }
  for (let until: number | undefined; ; await wait(50)) {
    const mayRun =
      consumerOwners(context).names.includes(name) ||
      (await consumerOwners(context).runsElsewhere(name))
    // An owner whose save fails has still made the change in memory, and may save it later. So the outcome is unknown.
    const reply = await consumerOwners(context).ask(name, how, key, only).catch(throwUnknown)
    if (reply !== undefined) return result(reply.value, !pullConsumers(context).isIdle(name))
    // An owner that has not replied may have made the change.
    if (mayRun) isFirst = false
    // The saved index may count parked keys that no longer exist. Retrying all keys rebuilds it.
    const index = key === undefined && (await readRecord(context.state, name))?.waiting?.index
    if (only.count === 0 && !(index && index.evicted.parked > 0)) return result(0, false)
    try {
      const changed = await changeStopped<number | boolean>(context, name, effect, (state) =>
        how === 'skip' ? skipParked(state, key as string, only) : retryParked(state, key, only),
      )
      return result(changed && only.count, false)
    } catch (error) {
      if (!hasCode(error, 'ERR_CONSUMER_RUNNING')) throw error
      // The owner did not respond. If it is only frozen, it may still carry out the request later.
      isFirst = false
      until ??= now() + UNPARK_MS
      if (now() >= until) throwUnknown(error)
    }
  }
}

/** Replaces a stopped consumer's record by one with a new checkpoint, and discards its waiting keys and timers. */
export function reset(
  context: WriterContext,
  { name, start, isAgain, discards, since }: ResetRequest,
  effect: Effect,
): Promise<void> {
  return pullConsumers(context).whileStopped(name, async (tokens) => {
    const old = await readRecord(context.state, name).catch(nullIfLost)
    if (old === undefined) throw await unknownConsumer(context.state, name)
    if (old?.isExternal) {
      const problem = `is ${describe(name)}, whose checkpoint is in its SQL database: raise its revision to rebuild it`
      throw invalidArgument('name', problem)
    }
    await checkStart(context, start)
    const after = await checkpointOf(context, start)
    if (old && !discards) await refuseDiscarding(context.state, name, old, positionOf(after))
    // The id makes a repeated call append no second event.
    if (isAgain) await appendAsWriter(context, { entity: resetsOf(name), fact: AGAIN, id: since })
    const { order = 'entity', filters = [], due, pull, starts } = old ?? {}
    const owner = consumerOwners(context).revoked(name, old?.owner)
    const leasing = old ? leasingAfterReset(old, context.time.now()) : undefined
    // The new `since` invalidates all records of waiting keys at once.
    const record = encodeConsumer({
      after,
      order,
      filters,
      due,
      since,
      pull,
      starts,
      leasing,
      owner,
    })
    const note = await noteOfStart(context, filters, after)
    await effect
      .commit(
        valuesOf(name, { record, dependsOn: await readHead(context.session) }),
        undefined,
        tokens,
      )
      .catch((error: unknown) =>
        isAgain && !isOutdatedDecision(error) ? throwUnknown(error) : Promise.reject(error),
      )
    await removeLeftovers(context, name, record)
    // The reset has taken effect. Without the note, the loss is merely listed.
    if (note) await noteHandover(context, { name, since, note }).catch(() => {})
  })
}

export function remove(context: WriterContext, name: string, effect: Effect): Promise<boolean> {
  return pullConsumers(context).whileStopped(name, async (tokens) => {
    if ((await readRecord(context.state, name).catch(nullIfLost)) === undefined) return false
    const removed = { value: undefined, dependsOn: -1 }
    const values: NewValue[] = [
      { kind: 'consumer', name, ...removed },
      { kind: 'waiting', name: pauseName(name), ...removed },
    ]
    await effect.commit(values, true, tokens)
    await removeLeftovers(context, name, undefined)
    return true
  })
}

/** Rethrows an error with `written: 'unknown'`, for a call that has partly taken effect or still may. */
function throwUnknown(error: unknown): never {
  throw Object.assign(error as Error, { written: 'unknown' })
}

/** Finds the parked events of one key, or of all. */
async function selectParked(
  context: WriterContext,
  { name, key }: ParkedKey<string | undefined>,
): Promise<ParkedSelection> {
  await flush(context, name)
  let parkedUpTo = Number.MIN_SAFE_INTEGER
  let [count, position]: [number, number | undefined] = [0, undefined]
  for await (const page of parkedKeys(context, name, await knownRecord(context.state, name), key)) {
    count += page.length
    for (const [, { parkedAt = 0 }] of page) parkedUpTo = Math.max(parkedUpTo, parkedAt)
    if (key !== undefined) position = page[0]?.[1].position
  }
  return { count, parkedUpTo, position }
}

/** Loads the state of a stopped consumer for a change, and prevents the consumer from starting meanwhile. */
function changeStopped<T>(
  context: WriterContext,
  name: string,
  { fencingTokens }: Effect,
  change: (state: ConsumerState) => Promise<T>,
): Promise<T> {
  return consumerOwners(context).whileStopped(name, async (tokens) => {
    const stored = await knownRecord(context.state, name)
    const record = { ...stored, owner: consumerOwners(context).revoked(name, stored.owner) }
    const state = ConsumerState.ofStopped(
      context,
      name,
      record,
      (saved) => context.state.commit(valuesOf(name, saved), [...fencingTokens, ...tokens]),
      lossNotes(context, name, record.since),
    )
    await state.restore()
    // Otherwise the next writer would let a disconnected owner continue from its outdated memory.
    if (record.owner !== stored.owner) await state.save('always')
    return change(state)
  })
}

/**
 * Removes the handover note, keys and pages that a consumer had before it was reset or deleted. A compaction on another
 * node can take the lease meanwhile, and let a run start. So this stops if the consumer's `record` changes.
 */
async function removeLeftovers(
  { state }: WriterContext,
  name: string,
  record: Uint8Array | undefined,
): Promise<void> {
  const fenced = state.fenced({ kind: 'consumer', name, value: record })
  const remove = (entry: { name: string }) =>
    fenced.set('waiting', entry.name, undefined, -1).catch((error: unknown) => {
      if (!isOutdatedDecision(error)) throw error
    })
  await removeHandover(state, name)
  await removeOrphans(state, keyRecordName(name, ''))
  // Only keys that were lost to damage are left.
  for await (const page of state.find('waiting', keyRecordName(name, '')))
    await Promise.all(page.filter(({ value }) => value === undefined).map(remove))
  for await (const page of state.find('waiting', pageName(name, '')))
    await Promise.all(page.map(remove))
}

// Decides where one of Emmett's processors starts.
//
// A processor may keep a checkpoint of its own, and silently skips every event up to it. That checkpoint is a bare number,
// which does not say which log it belongs to. After a move it is wrong, because an import closes the gaps in the positions.

import { describe, isRecord } from '../core/errors/describe.js'
import { invalidArgument } from '../core/errors/errors.js'
import { boolean, oneOf, readFields } from '../core/validate/options.js'
import type { ConsumerOptions } from '../types/index.js'
import { nextAfter } from './driver.js'
import type { ProcessOptions, Processor } from './types.js'

/**
 * Emmett counts positions from 1, so its checkpoint for an event equals the store's position of the next event. That is
 * the number in `startFrom`.
 */
export interface Start {
  readonly startFrom: 'BEGINNING' | 'END' | number | undefined
  /** Whether the processor gets all events again. */
  readonly isRebuilt: boolean
}

export function checkStart(processor: Processor, options: unknown): Start {
  const given = readFields(options, 'options', ['startFrom', 'resume'])
  const startFrom = given.startFrom === undefined ? undefined : startFromOf(given.startFrom)
  const resume = given.resume === undefined ? undefined : boolean(given.resume, 'options.resume')
  return { startFrom, isRebuilt: isRebuilt(processor, startFrom, resume) }
}

function startFromOf(value: unknown): Start['startFrom'] {
  if (!isRecord(value)) return oneOf(value, 'options.startFrom', ['BEGINNING', 'END'] as const)
  const { lastCheckpoint } = readFields(value, 'options.startFrom', ['lastCheckpoint'])
  const isText = typeof lastCheckpoint === 'bigint' || typeof lastCheckpoint === 'string'
  if (isText && /^\d+$/.test(String(lastCheckpoint))) return Number(lastCheckpoint)
  throw invalidArgument(
    'options.startFrom.lastCheckpoint',
    `must be a globalPosition of this store, such as 7n, not ${describe(lastCheckpoint)}`,
  )
}

/**
 * Emmett does not reveal whether a projector's read model has survived, and even its start position is known only after
 * a start, which may truncate the model. So every call must say it.
 */
function isRebuilt(
  { id, type }: Processor,
  startFrom: Start['startFrom'],
  resume: ProcessOptions['resume'],
): boolean {
  if (type !== 'projector' || resume === true) return false
  if (resume === undefined)
    throw invalidArgument(
      'options.resume',
      `is missing for the projector ${describe(id)}. If its read model survives a restart, call process(projector, { resume: true }). If it has truncateOnStart or keeps its read model in memory, pass { resume: false }, which gives it all events again at each start`,
    )
  if (startFrom === undefined || startFrom === 'BEGINNING') return true
  throw invalidArgument(
    'options.startFrom',
    "can only be 'BEGINNING' with resume: false, which gives a projector all events: leave it out",
  )
}

/** Emmett's processors for PostgreSQL report 0 before their first event. */
const checkpointOf = (started: unknown): number => nextAfter(started) ?? 0

/** Returns the option `from` for a processor that is new to the store. `started` is the result of its `start()`. */
export function fromOf(
  processor: Processor,
  started: unknown,
  { startFrom }: Start,
  head: number,
): ConsumerOptions['from'] {
  const isPosition = typeof startFrom === 'number'
  if (isPosition && startFrom > head + 1)
    throw invalidArgument(
      'options.startFrom.lastCheckpoint',
      `is ${startFrom}, but the last globalPosition of this store is ${head + 1}`,
    )
  if (!(checkpointOf(started) <= (isPosition ? startFrom : 0)))
    throw invalidArgument(
      'processor',
      `${describe(processor.id)} is new to this store, but has a checkpoint, which may count the events of another. Delete that checkpoint, and call process(processor, { startFrom: { lastCheckpoint } }) with the globalPosition that its last handled event has in this store, as docs/guides/from-emmett.md shows`,
    )
  if (isPosition) return startFrom
  if (started === 'END' || startFrom === 'END') return 'now'
  if (startFrom === 'BEGINNING' || processor.type === 'projector') return 'start'
  // Emmett reports 'BEGINNING' whether a reactor has asked for it or not.
  throw invalidArgument(
    'options.startFrom',
    `is missing, and the reactor ${describe(processor.id)} is new. Call process(reactor, { startFrom: 'END' }) to handle only later events, or pass 'BEGINNING' there to handle all past events too`,
  )
}

/** Throws if a processor that has just started would skip events that it has not had. */
export function refuseSkipping(
  { id }: Processor,
  started: unknown,
  { isRebuilt }: Start,
  head: number,
): void {
  const checkpoint = checkpointOf(started)
  if (isRebuilt && checkpoint !== 0)
    throw invalidArgument(
      'options.resume',
      `is false, but the projector ${describe(id)} has a checkpoint, and would skip the events up to it. Create a new projector with startFrom: 'BEGINNING', or pass { resume: true } if its read model has survived`,
    )
  if (checkpoint <= head + 1) return
  throw invalidArgument(
    'processor',
    `${describe(id)} has a checkpoint that is not in this log, as after a move or a restore, and would skip new events. Delete that checkpoint: the store has its own`,
  )
}

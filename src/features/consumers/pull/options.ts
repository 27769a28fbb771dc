// Validates the arguments of pull consumers. The writer validates its calls again, because they may come from any client.

import { describe } from '../../../base/describe.js'
import { invalidArgument, limitExceeded, wrapThrown } from '../../../base/errors.js'
import { parseJson, stringifyJson } from '../../../base/platform.js'
import { integer, oneOf, readFields } from '../../../base/validate/options.js'
import { checkFilters } from '../../../log/read/filter.js'
import type { FollowStart } from '../../../log/subscribe/follower.js'
import { startOf } from '../../../log/subscribe/options.js'
import type { PullSettings } from '../../../types/index.js'
import { shortened } from '../failures.js'
import { idOf } from '../handover.js'
import { attemptsOf, consumerName, delaysOf, leaseMsOf, type Order, orderOf } from '../options.js'
import type { PullRecord } from '../records.js'
import { ACTIONS, type Definition, type Entry, type Receive, type Settle } from './calls.js'

const OPTIONS = ['from', 'order', 'attempts', 'leaseMs', 'retryDelayMs', 'metadata'] as const
const LISTS = ['done', 'retry', 'park', 'release', 'renew'] as const
const MAX_METADATA_BYTES = 16 << 10
const MAX_EVENTS = 4096
const MAX_WAIT_MS = 300_000
const MAX_POSITIONS = 32_768

export function pullOptions(
  options: unknown = {},
): Pick<Definition, 'order' | 'pull'> & { readonly start: FollowStart | 'now' } {
  const given = readFields(options, 'options', OPTIONS)
  const { retryDelayMs, metadata } = given
  const pull = {
    attempts: attemptsOf(given.attempts),
    leaseMs: leaseMsOf(given.leaseMs ?? 30_000),
    retryDelayMs: retryDelayMs === undefined ? undefined : delaysOf(retryDelayMs),
    metadata: metadata === undefined ? undefined : metadataText(metadata),
  }
  return { start: startOf(given), order: orderOf(given.order), pull }
}

function metadataText(value: unknown): string {
  const argument = 'options.metadata'
  let text: string | undefined
  try {
    text = stringifyJson(value)
  } catch (error) {
    throw wrapThrown(argument, error)
  }
  if (text === undefined) throw invalidArgument(argument, `must be JSON, not ${describe(value)}`)
  const bytes = Buffer.byteLength(text)
  if (bytes > MAX_METADATA_BYTES) throw limitExceeded(argument, 'bytes', MAX_METADATA_BYTES, bytes)
  return text
}

/** The inverse of `pullOptions()`. */
export function settingsOf(order: Order, { metadata, ...rest }: PullRecord): PullSettings {
  return { order, ...rest, ...(metadata !== undefined && { metadata: parseJson(metadata) }) }
}

export function checkDefinition(given: Definition): Definition {
  const { order, pull } = pullOptions(settingsOf(given.order, given.pull))
  const filters = checkFilters(given.filters, 'filter')
  return { ...given, name: consumerName(given.name), filters, order, pull }
}

/** See `WorkerIdentity.selection`. */
export const selectionOf = ({ filters, order }: Pick<Definition, 'filters' | 'order'>): string =>
  `${order}:${idOf(filters)}`

export function checkReceive(given: { readonly [K in keyof Receive]?: unknown }): Receive {
  const worker = given.worker as Receive['worker']
  return {
    name: consumerName(given.name),
    limit: integer(given.limit ?? 10, 'options.limit', 1, MAX_EVENTS),
    waitMs: integer(given.waitMs ?? 0, 'options.waitMs', 0, MAX_WAIT_MS),
    worker: worker && { id: String(worker.id).slice(0, 36), selection: worker.selection },
  }
}

const positionOf = (value: unknown, argument: string): number =>
  integer(value, argument, 0, Number.MAX_SAFE_INTEGER)

function refuseTooMany(count: number): void {
  if (count > MAX_POSITIONS) throw limitExceeded('settlement', 'positions', MAX_POSITIONS, count)
}

export function entriesOf(settlement: unknown): Entry[] {
  const given = readFields(settlement, 'settlement', [...LISTS, 'error'])
  const { error } = given
  if (error !== undefined && typeof error !== 'string')
    throw invalidArgument('settlement.error', `must be a string, not ${describe(error)}`)
  const entries = new Map<number, Entry>()
  for (const action of LISTS) {
    const [list, argument] = [given[action] ?? [], `settlement.${action}`]
    if (!Array.isArray(list))
      throw invalidArgument(argument, `must be a list of positions, not ${describe(list)}`)
    refuseTooMany(entries.size + list.length)
    const isFailure = action === 'retry' || action === 'park'
    const reason = isFailure && error !== undefined && { error: shortened(error) }
    for (const [index, value] of list.entries()) {
      const position = positionOf(value, `${argument}[${index}]`)
      const other = entries.get(position)?.action ?? action
      if (other !== action)
        throw invalidArgument(argument, `has ${position}, and so has '${other}': choose one list`)
      entries.set(position, { position, action, ...reason })
    }
  }
  return [...entries.values()]
}

export function checkSettle({ name, entries, leaving }: Settle): Settle {
  refuseTooMany(entries.length)
  for (const { position, action } of entries) {
    positionOf(position, 'settlement')
    oneOf(action, 'settlement', ACTIONS)
  }
  return { name: consumerName(name), entries, leaving }
}

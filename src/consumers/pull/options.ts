// Validates the arguments of pull consumers. The writer validates them again with the `check…` functions, because its
// calls may come from any client.

import { isNativeError } from 'node:util/types'
import { crc32 } from 'node:zlib'
import { deliveryDurability } from '../../bucket/store/durability.js'
import { describe } from '../../core/errors/describe.js'
import { invalidArgument, limitExceeded, wrapThrown } from '../../core/errors/errors.js'
import { parseJson, stringifyJson } from '../../core/loop/platform.js'
import { checkStoredFilters } from '../../core/read/filter.js'
import type { FollowStart } from '../../core/subscribe/follower.js'
import { GROUP_PREFIX } from '../../core/system-events.js'
import { isDateValue } from '../../core/validate/clock.js'
import { integer, oneOf, readFields } from '../../core/validate/options.js'
import { dateOfTime, readTime } from '../../core/validate/time.js'
import { impersonalSummary } from '../../personal/read/impersonal.js'
import type { PullSettings } from '../../types/index.js'
import { withFormerPaths } from '../due.js'
import { shortened, textOf } from '../handler/failures.js'
import {
  attemptsOf,
  consumerName,
  delaysOf,
  type EventSelection,
  leaseMsOf,
  namedStart,
  type Order,
  orderingOf,
  sharedLimitsOf,
} from '../options.js'
import { filtersIdOf } from '../ownership/handover.js'
import type { PullRecord } from '../state/records.js'
import { passingErrorIn, waitFor } from '../store-waits.js'
import {
  ACTIONS,
  type Lookahead,
  type PullDefinition,
  type ReceiveRequest,
  type SettlementEntry,
  type SettleRequest,
  type WorkerIdentity,
} from './calls.js'
import { refuseReceived, settlementError } from './settlement.js'

export const PULL_OPTIONS = [
  'from',
  'order',
  'due',
  'attempts',
  'globalConcurrency',
  'rateLimit',
  'leaseMs',
  'retryDelayMs',
  'durability',
  'metadata',
] as const
export const SETTLEMENT_LISTS = ['done', 'retry', 'park', 'release', 'renew'] as const
const MAX_METADATA_BYTES = 16 << 10
const MAX_EVENTS = 4096
const MAX_WAIT_MS = 300_000
const MAX_POSITIONS = 32_768

export function pullOptions(options: unknown = {}): Pick<
  PullDefinition,
  'order' | 'due' | 'pull'
> & {
  readonly start: FollowStart | 'now' | undefined
} {
  const given = readFields(options, 'options', PULL_OPTIONS)
  const { retryDelayMs, metadata } = given
  const pull = {
    attempts: attemptsOf(given.attempts),
    leaseMs: leaseMsOf(given.leaseMs ?? 30_000),
    ...sharedLimitsOf(given),
    retryDelayMs: retryDelayMs === undefined ? undefined : delaysOf(retryDelayMs),
    ...(given.durability !== undefined && { durability: deliveryDurability(given.durability) }),
    metadata: metadata === undefined ? undefined : metadataText(metadata),
  }
  return { start: namedStart(given), ...orderingOf(given), pull }
}

/** Adds the default delay before a retry. KurrentDB's groups have none, because its protocol retries at once. */
export function pullPolicyOf({ name, pull }: PullDefinition): PullRecord {
  return name.startsWith(GROUP_PREFIX)
    ? pull
    : { ...pull, retryDelayMs: delaysOf(pull.retryDelayMs) }
}

function metadataText(value: unknown): string {
  const argument = 'options.metadata'
  let text: string | undefined
  let least = 0
  // This stops early, because a small object can have a huge text if it repeats its parts.
  const measured = (_: string, member: unknown): unknown => {
    least += typeof member === 'string' ? member.length + 2 : Number(member !== undefined)
    if (least > MAX_METADATA_BYTES)
      throw limitExceeded(argument, 'bytes', MAX_METADATA_BYTES, least)
    return member
  }
  try {
    text = stringifyJson(value, measured)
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

export function checkDefinition(given: PullDefinition): PullDefinition {
  const { order, due, pull } = pullOptions({
    ...settingsOf(given.order, given.pull),
    due: withFormerPaths(given.due),
  })
  const filters = checkStoredFilters(given.filters, 'filter')
  return {
    ...given,
    name: consumerName(given.name),
    filters,
    order,
    due,
    pull,
    identity: checkWorker(given.identity),
  }
}

/** See `WorkerIdentity.selection`. */
export const selectionOf = ({ filters, order, due }: EventSelection): string =>
  `${order}:${filtersIdOf(filters)}${due ? stringifyJson([due.at, due.afterMs]) : ''}`

function checkWorker(worker: WorkerIdentity | undefined): WorkerIdentity | undefined {
  if (worker === undefined) return undefined
  const { id, selection, host, pid } = worker
  return {
    id: String(id).slice(0, 36),
    selection,
    host: String(host).slice(0, 255),
    pid: Number(pid) || 0,
  }
}

export function checkReceive(
  given: { readonly [K in keyof ReceiveRequest]?: unknown },
): ReceiveRequest {
  return {
    name: consumerName(given.name),
    limit: integer(given.limit ?? 10, 'options.limit', 1, MAX_EVENTS),
    waitMs: integer(given.waitMs ?? 0, 'options.waitMs', 0, MAX_WAIT_MS),
    worker: checkWorker(given.worker as ReceiveRequest['worker']),
    ahead: given.ahead === undefined ? undefined : lookaheadOf(given.ahead),
    wantsEvents: given.wantsEvents === true,
    caller: given.caller === undefined ? undefined : callerName(given.caller),
  }
}

function lookaheadOf(value: unknown): Lookahead {
  const { events, ofKey } = Object(value)
  return {
    events: integer(events, 'ahead.events', 0, MAX_EVENTS),
    ofKey: integer(ofKey, 'ahead.ofKey', 0, MAX_EVENTS),
  }
}

function callerName(value: unknown): string {
  if (typeof value === 'string' && value.length > 0 && value.length <= 256) return value
  throw invalidArgument(
    'options.worker',
    `must be a name of 1 to 256 characters, not ${describe(value)}`,
  )
}

const positionOf = (value: unknown, argument: string): number =>
  integer(value, argument, 0, Number.MAX_SAFE_INTEGER)

function refuseTooMany(count: number): void {
  if (count > MAX_POSITIONS) throw limitExceeded('settlement', 'positions', MAX_POSITIONS, count)
}

/** Returns the lease string that programs get. Its checksum detects a mistyped lease, or one of another consumer. */
export function leaseText(name: string, position: number, leaseId: number): string {
  const text = `${position}.${leaseId.toString(36)}`
  return `${text}.${crc32(`${name} ${text}`).toString(36)}`
}

/** A position does not say which lease is meant, and the event's current one may be another worker's. */
const leaseMissing = (argument: string, value: unknown): Error =>
  invalidArgument(
    argument,
    `must be the lease that receive() returned with the event, not ${describe(value)}: only done takes a position`,
  )

function leaseOf(
  name: string,
  value: unknown,
  argument: string,
  takesPosition: boolean,
): Pick<SettlementEntry, 'position' | 'leaseId'> {
  refuseReceived(value, argument)
  if (typeof value !== 'string') {
    if (takesPosition) return { position: positionOf(value, argument) }
    throw leaseMissing(argument, value)
  }
  const [first = '', second = ''] = value.split('.')
  const [position, leaseId] = [Number(first), Number.parseInt(second, 36)]
  if (value === leaseText(name, position, leaseId)) return { position, leaseId }
  const problem = `is ${describe(value)}, which is not a lease of the consumer '${name}': pass the lease that receive() returned`
  throw invalidArgument(argument, problem)
}

function retryTimeOf(value: unknown): number {
  const read = typeof value === 'string' ? readTime(value) : undefined
  const date = typeof read === 'object' ? dateOfTime(read, false) : value
  if (isDateValue(date) && !Number.isNaN(+date)) return +date
  throw invalidArgument(
    'settlement.retryAt',
    `must be a Date or an ISO 8601 time, not ${describe(value)}`,
  )
}

/** Validates a settlement, and returns its entries, keyed by the lease or position that the caller passed. */
export function entriesOf(
  name: string,
  settlement: unknown,
  isEncrypting: boolean,
): Map<number | string, SettlementEntry> {
  const given = readFields(settlement, 'settlement', [...SETTLEMENT_LISTS, 'error', 'retryAt'])
  const { retryAt } = given
  const thrown = isNativeError(given.error) ? given.error : undefined
  const error = thrown ? textOf(thrown) : settlementError(given.error)
  if (retryAt !== undefined && given.release === undefined)
    throw invalidArgument(
      'settlement.retryAt',
      'applies to the events in release, which is missing',
    )
  const summary = thrown && isEncrypting && { errorSummary: impersonalSummary(thrown) }
  const reason = error !== undefined && { error: shortened(error), ...summary }
  const passing = passingErrorIn(thrown)
  const deferral =
    retryAt !== undefined && ({ action: 'defer', retryAt: retryTimeOf(retryAt) } as const)
  const more = {
    done: { anyLease: true },
    retry: passing ? ({ action: 'defer', ...waitFor(passing) } as const) : reason,
    park: reason,
    release: deferral,
    renew: false as const,
  }
  const [entries, lists] = [
    new Map<number | string, SettlementEntry>(),
    new Map<number | string, string>(),
  ]
  for (const action of SETTLEMENT_LISTS) {
    const [list, argument] = [given[action] ?? [], `settlement.${action}`]
    if (!Array.isArray(list))
      throw invalidArgument(argument, `must be a list of leases, not ${describe(list)}`)
    refuseTooMany(entries.size + list.length)
    for (const [index, value] of list.entries()) {
      const lease = leaseOf(name, value, `${argument}[${index}]`, action === 'done')
      const other = lists.get(value) ?? action
      if (other !== action)
        throw invalidArgument(
          argument,
          `contains ${value}, which is also in '${other}': choose one list`,
        )
      lists.set(value, action)
      entries.set(value, { ...lease, action, ...more[action] })
    }
  }
  return entries
}

export function checkSettle({
  name,
  entries,
  worker,
  leaving,
  about,
}: SettleRequest): SettleRequest {
  refuseTooMany(entries.length)
  for (const entry of entries) {
    const { position, action, retryAt = 0, retryAfterMs = 0, longestMs = 0 } = entry
    for (const text of [entry.waitsFor, entry.errorSummary])
      if (text !== undefined && (typeof text !== 'string' || shortened(text) !== text))
        throw invalidArgument('settlement.error', 'must be summarised in a short text')
    positionOf(position, 'settlement')
    if (entry.failedUpTo !== undefined) positionOf(entry.failedUpTo, 'settlement')
    oneOf(action, 'settlement', ACTIONS)
    if (action !== 'done' && entry.leaseId === undefined) throw leaseMissing('settlement', position)
    if (!Number.isFinite(retryAt + retryAfterMs + longestMs))
      throw invalidArgument('settlement.retryAt', 'must be a time')
  }
  return { name: consumerName(name), entries, worker: checkWorker(worker), leaving, about }
}

// Validates the arguments of `consume()` and of the consumer's methods, and fills in the defaults.

import { deliveryDurability } from '../bucket/store/durability.js'
import { describe, isRecord } from '../core/errors/describe.js'
import { invalidArgument } from '../core/errors/errors.js'
import { bindAsyncContext } from '../core/loop/context.js'
import type { CheckedFilter } from '../core/read/checked-filter.js'
import type { FollowStart } from '../core/subscribe/follower.js'
import { startOf } from '../core/subscribe/options.js'
import {
  boolean,
  type Fields,
  integer,
  oneOf,
  optionalFunction,
  optionalSignal,
  readFields,
} from '../core/validate/options.js'
import { wellFormed } from '../core/validate/text.js'
import type { ConsumerOptions, DeliveryDurability, Failure, RateLimit } from '../types/index.js'
import { type CheckedDue, checkDue } from './due.js'

const KEYS = [
  'from',
  'order',
  'due',
  'concurrency',
  'globalConcurrency',
  'rateLimit',
  'distribute',
  'leaseMs',
  'attempts',
  'retryDelayMs',
  'onExhausted',
  'lineage',
  'durability',
  'signal',
  'onRetry',
  'onParked',
  'onPaused',
] as const
/** How long closing waits for running handlers by default. */
export const CLOSING_MS = 5000
const DAY_MS = 24 * 3_600_000
const YEAR_MS = 366 * DAY_MS
const MAX_LIMIT = 1_000_000_000
/** The name becomes part of an entity name (see `resetsOf()`), which may have at most 1024 bytes. */
const NAME_MAX_BYTES = 1000

export type Order = NonNullable<ConsumerOptions['order']>
type Listener = (failure: Failure) => void

/** The options that decide which events a consumer gets, and when. All its workers must agree on them. */
export interface EventSelection {
  readonly filters: readonly CheckedFilter[]
  readonly order: Order
  readonly due?: CheckedDue | undefined
}

/** The limits that apply to all workers of a consumer together. */
export type SharedLimits = Pick<ConsumerOptions, 'globalConcurrency' | 'rateLimit'>

export interface CheckedConsumerOptions
  extends Pick<EventSelection, 'order' | 'due'>,
    SharedLimits {
  readonly start: FollowStart | 'now' | undefined
  readonly concurrency: number
  /** The most handlers that may run in this process, however old they are. It is Infinity unless the program has set a limit. */
  readonly maxHandlers: number
  readonly distribute: boolean
  readonly leaseMs: number
  readonly attempts: number
  readonly retryDelayMs: readonly [first: number, max: number]
  readonly onExhausted: 'park' | 'stop'
  readonly lineage: boolean
  readonly durability: DeliveryDurability | undefined
  readonly signal: AbortSignal | undefined
  readonly onRetry: Listener | undefined
  readonly onParked: Listener | undefined
  readonly onPaused: Listener | undefined
}

export function consumerName(value: unknown): string {
  const name = wellFormed(value, 'name')
  const bytes = Buffer.byteLength(name)
  if (bytes > 0 && bytes <= NAME_MAX_BYTES && !name.includes('\0') && !name.endsWith('*'))
    return name
  throw invalidArgument(
    'name',
    `must have 1 to ${NAME_MAX_BYTES} bytes, no NUL, and no star at its end`,
  )
}

export function handlerOf<H>(value: unknown): H {
  if (typeof value === 'function') return value as H
  throw invalidArgument('handler', `must be a function, not ${describe(value)}`)
}

export function consumerOptions(options: unknown): CheckedConsumerOptions {
  const given = options === undefined ? {} : readFields(options, 'options', KEYS)
  const { attempts, onExhausted } = given
  const limits = sharedLimitsOf(given)
  const concurrency =
    given.concurrency === undefined
      ? undefined
      : integer(given.concurrency, 'options.concurrency', 1, 1024)
  const distribute = boolean(given.distribute ?? false, 'options.distribute')
  if (!distribute && given.leaseMs !== undefined)
    throw invalidArgument('options.leaseMs', 'needs distribute: true')
  if (distribute && onExhausted === 'stop') {
    throw invalidArgument(
      'options.onExhausted',
      "cannot be 'stop' with distribute, because the other workers would continue: use onParked",
    )
  }
  return {
    start: namedStart(given),
    ...orderingOf(given),
    distribute,
    leaseMs: leaseMsOf(given.leaseMs ?? 5000),
    ...limits,
    concurrency: concurrency ?? 1,
    maxHandlers: Math.min(concurrency ?? Infinity, limits.globalConcurrency ?? Infinity),
    attempts: attemptsOf(attempts),
    retryDelayMs: delaysOf(given.retryDelayMs),
    onExhausted:
      onExhausted === undefined
        ? 'park'
        : oneOf(onExhausted, 'options.onExhausted', ['park', 'stop']),
    lineage: boolean(given.lineage ?? false, 'options.lineage'),
    durability: deliveryDurability(given.durability),
    signal: optionalSignal(given.signal),
    onRetry: listener(given.onRetry, 'options.onRetry'),
    onParked: listener(given.onParked, 'options.onParked'),
    onPaused: listener(given.onPaused, 'options.onPaused'),
  }
}

/** Returns undefined if `from` is left out, which only an existing consumer may do. */
export const namedStart = ({ from }: Fields<'from'>): FollowStart | 'now' | undefined =>
  from === undefined ? undefined : startOf({ from })

export function orderingOf(given: Fields<'order' | 'due'>): Pick<EventSelection, 'order' | 'due'> {
  const due = checkDue(given.due)
  const { order: wanted = due ? 'none' : 'entity' } = given
  const order = oneOf(wanted, 'options.order', ['entity', 'scope', 'log', 'none'])
  if (due === undefined || order === 'none') return { order, due }
  throw invalidArgument(
    'options.order',
    `cannot be '${order}' with due, because a late timer would hold up an early one: leave order out`,
  )
}

/** Leaves out the limits that are not set, because stored options are compared as text. */
export function sharedLimitsOf({
  globalConcurrency: most,
  rateLimit,
}: Fields<keyof SharedLimits>): SharedLimits {
  return {
    ...(most !== undefined && {
      globalConcurrency: integer(most, 'options.globalConcurrency', 1, MAX_LIMIT),
    }),
    ...(rateLimit !== undefined && { rateLimit: rateLimitOf(rateLimit) }),
  }
}

function rateLimitOf(value: unknown): RateLimit {
  const argument = 'options.rateLimit'
  const { max, windowMs } = isRecord(value) ? readFields(value, argument, ['max', 'windowMs']) : {}
  if (max === undefined || windowMs === undefined) {
    const given = isRecord(value) ? '' : `, not ${describe(value)}`
    throw invalidArgument(
      argument,
      `must have both max and windowMs, like { max: 100, windowMs: 60_000 }${given}`,
    )
  }
  return {
    max: integer(max, `${argument}.max`, 1, MAX_LIMIT),
    windowMs: integer(windowMs, `${argument}.windowMs`, 1, YEAR_MS),
  }
}

export const attemptsOf = (value: unknown = 10): number =>
  integer(value, 'options.attempts', 1, 1_000_000)

export const leaseMsOf = (value: unknown): number => integer(value, 'options.leaseMs', 1, DAY_MS)

/** Validates the options of `close()`, and returns its timeout. */
export function closingTimeout(options: unknown = {}): number {
  const { timeoutMs = CLOSING_MS } = readFields(options, 'options', ['timeoutMs'])
  return integer(timeoutMs, 'options.timeoutMs', 0, Number.MAX_SAFE_INTEGER)
}

export function delaysOf(value: unknown): readonly [number, number] {
  if (value === undefined) return [100, 30_000]
  if (!Array.isArray(value) || value.length !== 2) {
    throw invalidArgument(
      'options.retryDelayMs',
      `must be the first and the longest delay, like [100, 30000], not ${describe(value)}`,
    )
  }
  const first = integer(value[0], 'options.retryDelayMs[0]', 1, YEAR_MS)
  return [first, integer(value[1], 'options.retryDelayMs[1]', first, YEAR_MS)]
}

function listener(value: unknown, argument: string): Listener | undefined {
  const given = optionalFunction<Listener>(value, argument)
  return given && bindAsyncContext(given)
}

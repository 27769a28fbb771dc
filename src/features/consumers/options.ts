// Validates the arguments of consumers.

import { describe } from '../../base/describe.js'
import { invalidArgument } from '../../base/errors.js'
import { inPresentContext } from '../../base/loop/context.js'
import {
  boolean,
  integer,
  oneOf,
  optionalFunction,
  optionalSignal,
  readFields,
} from '../../base/validate/options.js'
import { wellFormed } from '../../base/validate/text.js'
import type { FollowStart } from '../../log/subscribe/follower.js'
import { startOf } from '../../log/subscribe/options.js'
import type { ConsumerOptions, Failure } from '../../types/index.js'

const KEYS = [
  'from',
  'order',
  'concurrency',
  'attempts',
  'retryDelayMs',
  'onExhausted',
  'lineage',
  'signal',
  'onRetry',
  'onParked',
  'onPaused',
] as const
const DAY_MS = 24 * 3_600_000
/** The longest name. The entity that counts its resets has a name of 1024 bytes at most. */
const NAME_MAX_BYTES = 1000

export type Order = NonNullable<ConsumerOptions['order']>
type Listener = (failure: Failure) => void

export interface CheckedConsumerOptions {
  readonly start: FollowStart | 'now'
  readonly order: Order
  readonly concurrency: number
  readonly attempts: number
  readonly retryDelayMs: readonly [first: number, most: number]
  readonly onExhausted: 'park' | 'stop'
  readonly lineage: boolean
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
  const { order, concurrency, attempts, onExhausted } = given
  return {
    start: startOf(given),
    order:
      order === undefined ? 'entity' : oneOf(order, 'options.order', ['entity', 'scope', 'log']),
    concurrency:
      concurrency === undefined ? 1 : integer(concurrency, 'options.concurrency', 1, 1024),
    attempts: attempts === undefined ? 10 : integer(attempts, 'options.attempts', 1, 1_000_000),
    retryDelayMs: delays(given.retryDelayMs),
    onExhausted:
      onExhausted === undefined
        ? 'park'
        : oneOf(onExhausted, 'options.onExhausted', ['park', 'stop']),
    lineage: boolean(given.lineage ?? false, 'options.lineage'),
    signal: optionalSignal(given.signal),
    onRetry: listener(given.onRetry, 'options.onRetry'),
    onParked: listener(given.onParked, 'options.onParked'),
    onPaused: listener(given.onPaused, 'options.onPaused'),
  }
}

function delays(value: unknown): readonly [number, number] {
  if (value === undefined) return [100, 30_000]
  if (!Array.isArray(value) || value.length !== 2) {
    throw invalidArgument(
      'options.retryDelayMs',
      `must be the first and the longest pause, like [100, 30000], not ${describe(value)}`,
    )
  }
  const first = integer(value[0], 'options.retryDelayMs[0]', 1, DAY_MS)
  return [first, integer(value[1], 'options.retryDelayMs[1]', first, DAY_MS)]
}

function listener(value: unknown, argument: string): Listener | undefined {
  const given = optionalFunction<Listener>(value, argument)
  return given && inPresentContext(given)
}

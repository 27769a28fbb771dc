// Validates the window of a read: where it starts, where it ends, and its direction.

import type { Checkpoint } from '../../types/index.js'
import { describe } from '../errors/describe.js'
import { invalidArgument } from '../errors/errors.js'
import { isDateValue } from '../validate/clock.js'
import {
  abortSignal,
  boolean,
  integer,
  numberAdvice,
  oneOf,
  readFields,
} from '../validate/options.js'
import { PreciseDate } from '../validate/time.js'

export interface Window {
  readonly from?: number
  readonly after?: number | Checkpoint
  /** A position, or a recorded time. */
  readonly asOf?: number | Date | undefined
  readonly limit?: number
  readonly backwards?: boolean
  readonly orderBy?: 'position' | 'clock'
  readonly signal?: AbortSignal | undefined
  /** Set for the reads of a follower. It is not a public option. */
  readonly follows?: boolean
  /** Set for a program's read on a node, which first catches up. It is not a public option. */
  readonly isCurrent?: boolean
  /** With `false`, encrypted events appear erased and the vault is not used. It is not a public option. */
  readonly decrypt?: boolean | undefined
}

type Mutable<T> = { -readonly [K in keyof T]: T[K] }

const READ_KEYS = ['from', 'after', 'asOf', 'limit', 'backwards', 'signal'] as const
const QUERY_KEYS = [...READ_KEYS, 'orderBy'] as const
const ORDERS = ['position', 'clock'] as const

const MAX = Number.MAX_SAFE_INTEGER
const CHECKPOINT = /^(\d{16}):([\da-f]{16})$/

/** Checks each field of a window, for options and for the methods of a query alike. */
export const checkWindow = {
  from: (value: unknown, argument: string) => integer(value, argument, 0, MAX),
  after: (value: unknown, argument: string) =>
    typeof value === 'string'
      ? checkpointOrStart(value, argument)
      : integer(value, argument, -1, MAX),
  asOf: (value: unknown, argument: string) =>
    isDateValue(value) ? checkDate(value, argument) : integer(value, argument, -1, MAX),
  limit: (value: unknown, argument: string) => integer(value, argument, 0, MAX),
  backwards: boolean,
  orderBy: (value: unknown, argument: string) => oneOf(value, argument, ORDERS),
  signal: abortSignal,
}

/** Returns a copy of a valid date. */
export function checkDate(value: unknown, argument: string): Date {
  if (!isDateValue(value)) throw invalidArgument(argument, `must be a Date, not ${describe(value)}`)
  // A `PreciseDate` needs no copy, because only the package creates them, and it never modifies them.
  if (value instanceof PreciseDate) return value
  const copy = new Date(value)
  if (Number.isNaN(copy.getTime())) throw invalidArgument(argument, 'is an invalid Date')
  return copy
}

/** Validates a checkpoint. The empty string means the start of the log, and becomes -1. */
function checkpointOrStart(text: string, argument: string): number | Checkpoint {
  if (text === '') return -1
  const position = CHECKPOINT.exec(text)?.[1]
  if (position !== undefined && Number(position) <= MAX) return text
  throw invalidArgument(
    argument,
    `must be a number or a checkpoint, such as event.checkpoint, not ${describe(text)}${numberAdvice(text)}`,
  )
}

export function readWindow(options: unknown): Window {
  return windowOf(options, READ_KEYS)
}

export function queryWindow(options: unknown): Window {
  return windowOf(options, QUERY_KEYS)
}

function windowOf(options: unknown, keys: readonly (typeof QUERY_KEYS)[number][]): Window {
  if (options === undefined) return {}
  const given = readFields(options, 'options', keys)
  const window: Mutable<Window> = {}
  if (given.from !== undefined) window.from = checkWindow.from(given.from, 'options.from')
  if (given.after !== undefined) window.after = checkWindow.after(given.after, 'options.after')
  if (given.asOf !== undefined) window.asOf = checkWindow.asOf(given.asOf, 'options.asOf')
  if (given.limit !== undefined) window.limit = checkWindow.limit(given.limit, 'options.limit')
  if (given.backwards !== undefined) {
    window.backwards = checkWindow.backwards(given.backwards, 'options.backwards')
  }
  if (given.orderBy !== undefined) {
    window.orderBy = checkWindow.orderBy(given.orderBy, 'options.orderBy')
  }
  if (given.signal !== undefined) window.signal = checkWindow.signal(given.signal, 'options.signal')
  refuseTwoStarts(window, 'options.after')
  return window
}

/** Refuses `from` together with `after`, because each of them says where the read starts. */
export function refuseTwoStarts(window: Window, argument: string): void {
  if (window.from !== undefined && window.after !== undefined) {
    throw invalidArgument(argument, 'cannot be set together with from: use one of them')
  }
}

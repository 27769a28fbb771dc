// The expected revision or state that a write specifies for a stream, and KurrentDB's rules for whether it is met.
import { invalid } from '../errors.js'
import { END } from '../messages/shared.js'
import type { WriteOptions } from '../messages/streams.js'
import { isMetastream, streamName } from '../names.js'
import type { KurrentStreamState } from '../stream-state.js'

/** The numbers that represent states, where a message has only a revision. */
export const STATE_CODES = { none: -1, any: -2, exists: -4, deleted: -5, tombstoned: -6 } as const

export type ExpectedState = number | keyof typeof STATE_CODES

export interface Check {
  readonly stream: string
  readonly expected: ExpectedState
  /** What the write does to the stream. */
  readonly purpose: 'append' | 'delete' | 'tombstone' | 'check'
}

/** A check together with the state in which its stream was found. */
export interface ObservedCheck extends Check {
  readonly index: number
  readonly state: KurrentStreamState
  /** The last revision, or -1. */
  readonly actual: number
  readonly isSoftDeleted: boolean
}

export function checkOf(
  { stream, revision, none, any, exists }: WriteOptions,
  purpose: Check['purpose'],
): Check {
  const expected = revision ?? (none && 'none') ?? (exists && 'exists') ?? (any && 'any')
  if (expected === undefined)
    throw invalid(
      'The expected revision is missing: pass a number, any, no_stream or stream_exists.',
    )
  return { stream: streamName(stream), expected, purpose }
}

export const codeOf = (expected: ExpectedState): number =>
  typeof expected === 'number' ? expected : STATE_CODES[expected]

export function expectedOf(code: number): ExpectedState {
  if (code >= 0) return Math.min(code, END)
  const found = Object.entries(STATE_CODES).find(([, one]) => one === code)
  if (found === undefined) throw invalid(`${code} is neither a revision nor the state of a stream.`)
  return found[0] as ExpectedState
}

export function observe(check: Check, index: number, state: KurrentStreamState): ObservedCheck {
  const isMeta = isMetastream(check.stream)
  return {
    ...check,
    index,
    state,
    actual: isMeta ? state.metaVersion : state.last,
    isSoftDeleted: !isMeta && state.isSoftDeleted,
  }
}

export function isMet({ expected, purpose, state, actual, isSoftDeleted }: ObservedCheck): boolean {
  if (state.isTombstoned)
    return (
      purpose === 'check' &&
      (expected === 'none' || expected === 'any' || expected === 'tombstoned')
    )
  const isKnown = actual >= 0 || state.metaVersion >= 0
  if (purpose === 'delete' && !isKnown) return false
  switch (expected) {
    case 'any':
      return true
    case 'none':
      return actual < 0 || isSoftDeleted
    case 'exists':
      return isKnown && !isSoftDeleted
    case 'deleted':
      return isSoftDeleted
    default:
      return expected === actual
  }
}

/** Whether clients see a failed check as a deleted stream, not as a wrong version. */
export const isAboutDeletion = ({ state, expected, isSoftDeleted }: ObservedCheck): boolean =>
  state.isTombstoned || (isSoftDeleted && expected === 'exists')

/** The Python client parses this message, so its wording must not change. */
export const conflictMessage = ({ stream, expected, actual }: ObservedCheck): string =>
  `The write has failed with WrongExpectedVersion. Stream: ${stream}, Expected version: ${codeOf(expected)}, Actual version: ${actual}`

/** The fields with which responses report the revision of a stream. */
export const currentOf = (revision = -1): { current: number } | { currentNone: true } =>
  revision < 0 ? { currentNone: true } : { current: revision }

// Validates and packs the options of an append.

import { APPEND, APPEND_FLAG, EXPECT } from '../addon/layouts.js'
import type { Packer } from '../codec/packer.js'
import { describe, isRecord } from '../errors/describe.js'
import { appendAborted, invalidArgument } from '../errors/errors.js'
import { withinLimit } from '../limits.js'
import { stringifyJson } from '../loop/platform.js'
import { entityName } from '../validate/entity-name.js'
import { type Fields, hasMoreKeys, optionalSignal, refuseUnknownKeys } from '../validate/options.js'
import { type ConditionHook, writeConditions } from './conditions.js'
import { durabilityNumber } from './durability.js'
import {
  expectationKind,
  kindOfExpectation,
  NO_EXPECTATION,
  requireVersionMap,
} from './expectation.js'
import { type Guard, writeGuard } from './guard.js'
import { setFlag } from './packed.js'

export const APPEND_OPTIONS = ['expect', 'unless', 'durability', 'signal', 'transaction'] as const

/** Replaces the function in the option `transaction` once that has run. */
export const IN_TRANSACTION = Symbol('in transaction')

/** An error from a getter is ignored here, because packing reports it later. */
export function transactionIn(options: unknown): unknown {
  try {
    return (options as { readonly transaction?: unknown } | undefined)?.transaction
  } catch {
    return undefined
  }
}

/**
 * Packs the options into an append's header and the bytes that follow it, and stores the signal in `append`. Returns
 * whether `expect` is set.
 */
export function writeOptions(
  packer: Packer,
  header: number,
  options: unknown,
  append: { signal?: AbortSignal | undefined; guard?: Guard | undefined },
  onCondition?: ConditionHook,
): boolean {
  if (!isRecord(options)) {
    const isVersion = kindOfExpectation(options) !== NO_EXPECTATION
    const advice = isVersion ? `: pass { expect: ${describe(options)} }` : ''
    throw invalidArgument('options', `must be a plain object, not ${describe(options)}${advice}`)
  }
  const { expect, unless, durability, signal, transaction } = options as Fields<
    (typeof APPEND_OPTIONS)[number]
  >
  const read =
    (expect === undefined ? 0 : 1) +
    (unless === undefined ? 0 : 1) +
    (durability === undefined ? 0 : 1) +
    (signal === undefined ? 0 : 1) +
    (transaction === undefined ? 0 : 1)
  if (hasMoreKeys(options, read)) refuseUnknownKeys(options, 'options', APPEND_OPTIONS)
  if (transaction === IN_TRANSACTION) setFlag(packer.bytes, header, APPEND_FLAG.alone)
  else if (transaction !== undefined)
    throw invalidArgument(
      'options.transaction',
      'cannot be used here: use await append() or execute()',
    )
  if (signal !== undefined) {
    append.signal = optionalSignal(signal)
    if (append.signal?.aborted) throw appendAborted(append.signal.reason, false)
  }
  packer.bytes[header + APPEND.durability] = durabilityNumber(durability, 'options.durability')
  if (append.guard !== undefined) writeGuard(packer, header, append.guard)
  if (typeof expect === 'object' && expect !== null) {
    const entities = writeExpectMap(packer, expect)
    packer.view.setUint32(header + APPEND.expectCount, entities, true)
  } else {
    const kind = expectationKind(expect, 'options.expect')
    packer.bytes[header + APPEND.expectKind] = kind
    if (kind === EXPECT.version) {
      packer.view.setFloat64(header + APPEND.expectVersion, expect as number, true)
    }
  }
  const conditions = writeConditions(packer, unless, onCondition)
  packer.view.setUint32(header + APPEND.conditionCount, conditions, true)
  return expect !== undefined
}

/** Writes expected versions by entity, and returns their number. */
function writeExpectMap(packer: Packer, map: object): number {
  requireVersionMap(map, 'options.expect')
  let count = 0
  for (const entity of withinLimit(Object.keys(map), 'options')) {
    const expected = (map as Fields<string>)[entity]
    const argument = `options.expect[${stringifyJson(entity)}]`
    const kind = expectationKind(expected, argument)
    if (kind === EXPECT.notGiven) continue
    packer.lengthAndText(entityName(entity, 'expect', argument), argument)
    packer.u8(kind)
    packer.f64(kind === EXPECT.version ? (expected as number) : 0)
    count++
  }
  return count
}

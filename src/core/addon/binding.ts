// The TypeScript side of the boundary to the Rust engine, and the only module in src/ that loads the addon. The addon's
// declarations are in addon.ts, which is generated from crates/node. Other folders import them through this module.
import native from '#binding'
import type * as generated from './addon.js'

export type * from './addon.js'

const addon = native as unknown as generated.Addon

export const {
  serveObjects,
  answerRequest,
  failRequest,
  restoreRange,
  finishRestore,
  attach,
  bootId,
  checkRead,
  matchesName,
  canonicalLimits,
  isEntityWithin,
  repair,
  emptyLog,
  lockDirectory,
  eventBounds,
  payloadsSought,
  nodeValues,
  protect,
  keyId,
  deriveKey,
  writeMac,
  linkOf,
  writeLines,
  jsonLine,
  lendSlab,
  version,
  outputIsClosed,
  pointReads,
  NativeObjects,
  NativeOpening,
  NativeTime,
  NativeZstd,
  NativeStore: nativeStore,
} = addon
export const { encrypt, decrypt } = addon.cipher()

// The constructors above hide the generated types of the same names, so these are exported again.
export type NativeObjects = generated.NativeObjects
export type NativeOpening = generated.NativeOpening
export type NativeTime = generated.NativeTime
export type NativeZstd = generated.NativeZstd

/** A read from the addon or over RPC. Over RPC, a step never resolves to a boolean. */
export type EngineRead = Omit<generated.NativeRead, 'nextNative'>

/** An undefined `value` means that the value must not be set. */
export type EngineFencingToken = Required<generated.NativeFencingToken>

export type OnOutcomes = generated.NativeOpenOptions['onOutcomes']

/** The engine's settings. Unlike the other members of `NativeOpenOptions`, they can be sent to another thread. */
export interface NativeOptions
  extends Omit<
    generated.NativeOpenOptions,
    'path' | 'isNode' | 'origin' | 'objects' | 'opening' | 'onOutcomes'
  > {
  /** Not read when opening: it is passed to each call of `compressNext()`. */
  readonly compressAfterBytes?: number | undefined
}

/** A command first asks whether its id is unused, and then appends with it. */
let derived: { key?: Uint8Array; ids?: Uint8Array } = {}

/** Derives the ids of an append's events from its idempotency key, 16 bytes each. */
export function deriveIds(idempotencyKey: Uint8Array, count: number): Uint8Array {
  if (derived.key === idempotencyKey && derived.ids?.length === 16 * count) return derived.ids
  // Memory from the pool is much cheaper than an array that the addon allocates.
  const ids = Buffer.allocUnsafe(16 * count)
  addon.deriveIds(idempotencyKey, ids)
  derived = { key: idempotencyKey, ids }
  return ids
}

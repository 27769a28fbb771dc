// Validates the options of Store.open(), Store.memory() and Store.repair().

import type { DirectoryOptions } from '../bucket/store/cold.js'
import { notOnNodes, withoutBucket } from '../bucket/store/durability.js'
import { type BucketChoice, bucketChoice } from '../bucket/store/options.js'
import type { NodeSettings } from '../cluster/interface/node-settings.js'
import { NODE_KEYS, nodeSettings } from '../cluster/options.js'
import { DURABILITY } from '../core/addon/layouts.js'
import type { ProgressOptions } from '../core/addon/progress.js'
import { durabilityNumber } from '../core/append/durability.js'
import { invalidArgument } from '../core/errors/errors.js'
import { type Conversion, conversionOf } from '../core/read/conversion.js'
import {
  boolean,
  type Fields,
  integer,
  optionalSignal,
  readFields,
} from '../core/validate/options.js'
import { progressListener } from '../core/validate/progress.js'
import { type CheckedIntegrity, checkIntegrity, integrityIn } from '../integrity/options.js'
import { PayloadSchemas } from '../schemas/payloads/payload-schemas.js'
import { type SimulatedTime, simulatedTimeOf } from '../testing/time/manual-time.js'
import type { MemoryOptions, RepairOptions, StoreOptions } from '../types/index.js'

const MIB = 1024 * 1024
const MAX_INTEGER = Number.MAX_SAFE_INTEGER

/** The engine's settings, and those that only the TypeScript code uses. */
export interface EngineOptions extends DirectoryOptions {
  readonly upcast: Conversion | undefined
  readonly schemas: PayloadSchemas | undefined
  /** Not validated yet: `openEncrypting()` validates and removes it. */
  readonly encryption?: unknown
  /** The option before its secrets are read: `openWithKeys()` turns it into `integrity`. */
  readonly givenIntegrity?: CheckedIntegrity | undefined
}

const MEMORY_KEYS = [
  'maxPayloadBytes',
  'segmentMaxBytes',
  'formerly',
  'upcast',
  'schemas',
  'encryption',
  'integrity',
] as const
const STORE_KEYS = [
  ...MEMORY_KEYS,
  'durability',
  'readOnly',
  'create',
  'fsyncIntervalMs',
  'fsyncEventCount',
  'maxInFlightBytes',
  'networkFileSystem',
  'compressAfterBytes',
  'cacheBytes',
] as const
const PROGRESS_KEYS = ['signal', 'onProgress', 'lockTimeoutMs'] as const

/** The validated options of `Store.open()`. */
export interface OpenOptions extends EngineOptions, ProgressOptions {
  readonly shared: boolean
  /** Set if the store is a node. */
  readonly node?: NodeSettings | undefined
}

export function storeOptions(options: StoreOptions<unknown> | undefined): OpenOptions {
  const fields = readFields(options ?? {}, 'options', [
    ...STORE_KEYS,
    ...PROGRESS_KEYS,
    ...NODE_KEYS,
    'shared',
    'bucket',
  ])
  const { lockTimeoutMs, shared = false } = fields
  const given = settings(fields)
  if (boolean(shared, 'options.shared') && given.readOnly) {
    throw invalidArgument(
      'options.shared',
      'is for writers: leave it out with readOnly, which works beside any writer',
    )
  }
  if (given.compressAfterBytes !== undefined && given.readOnly) {
    throw invalidArgument(
      'options.compressAfterBytes',
      'is for writers: leave it out with readOnly, which reads compressed segments without it',
    )
  }
  const node = nodeSettings(fields)
  if (node !== undefined && given.readOnly) {
    throw invalidArgument(
      'options.journal',
      'is for a node, which writes its copy: leave it out with readOnly, which works beside the node',
    )
  }
  const isDefaultDurability = fields.durability === 'bucket' && !given.readOnly
  if (isDefaultDurability && node !== undefined) throw notOnNodes()
  const { bucket, skipsBucket } = bucketChoice(fields.bucket)
  if (isDefaultDurability && bucket === undefined) throw withoutBucket()
  const segmentMaxBytes = given.segmentMaxBytes || undefined
  return {
    shared: shared === true,
    signal: optionalSignal(fields.signal),
    onProgress: progressListener(fields.onProgress),
    // If this spread came first, V8 would create new hidden classes for the following members at every call.
    ...given,
    // A node need not sync each append: the journal makes it durable, and what the disk loses is read from there again.
    ...(node && { node, durability: given.durability || DURABILITY.interval }),
    ...(skipsBucket && { skipsBucket }),
    ...(bucket && {
      bucket: {
        ...bucket,
        segmentMaxBytes,
        // A node has no use for a recorded `durability: 'bucket'`.
        isDefaultDurability:
          fields.durability === undefined && node === undefined ? undefined : isDefaultDurability,
      },
    }),
    ...(lockTimeoutMs !== undefined && {
      lockTimeoutMs: integer(lockTimeoutMs, 'options.lockTimeoutMs', 0, MAX_INTEGER),
    }),
  }
}

export function memoryOptions(
  options: MemoryOptions<unknown> | undefined,
): EngineOptions & { readonly time: SimulatedTime | undefined } {
  const { time, ...sizes } = readFields(options ?? {}, 'options', [...MEMORY_KEYS, 'time'])
  return {
    ...settings(sizes),
    time: time === undefined ? undefined : simulatedTimeOf(time, 'options.time'),
  }
}

export function settings(fields: Fields<(typeof STORE_KEYS)[number]>): EngineOptions {
  const { readOnly = false, create = true, networkFileSystem = false, upcast, schemas } = fields
  const number = (key: keyof typeof fields, min: number, max: number): number =>
    fields[key] === undefined ? Number.NaN : integer(fields[key], `options.${key}`, min, max)
  return {
    durability: durabilityNumber(fields.durability, 'options.durability'),
    readOnly: boolean(readOnly, 'options.readOnly'),
    create: boolean(create, 'options.create'),
    fsyncIntervalMs: number('fsyncIntervalMs', 1, 3_600_000),
    fsyncEventCount: number('fsyncEventCount', 1, MAX_INTEGER),
    maxInFlightBytes: number('maxInFlightBytes', 1, MAX_INTEGER),
    maxPayloadBytes: number('maxPayloadBytes', 1, 48 * MIB),
    segmentMaxBytes: number('segmentMaxBytes', MIB, 4096 * MIB - 1),
    networkFileSystem: boolean(networkFileSystem, 'options.networkFileSystem'),
    upcast: conversionOf(upcast, fields.formerly),
    schemas: schemas === undefined || schemas === false ? undefined : new PayloadSchemas(schemas),
    ...(fields.compressAfterBytes !== undefined && {
      compressAfterBytes: number('compressAfterBytes', 0, MAX_INTEGER),
    }),
    ...(fields.cacheBytes !== undefined && { cacheBytes: number('cacheBytes', MIB, MAX_INTEGER) }),
    ...(fields.encryption !== undefined && { encryption: fields.encryption }),
    ...(fields.integrity !== undefined && { givenIntegrity: checkIntegrity(fields.integrity) }),
  }
}

export interface CheckedRepairOptions extends ProgressOptions, BucketChoice {
  readonly dryRun: boolean
  readonly cut: boolean
  readonly givenIntegrity: CheckedIntegrity | undefined
}

export function repairOptions(options: RepairOptions | undefined): CheckedRepairOptions {
  const given = readFields(options ?? {}, 'options', [
    'dryRun',
    'cut',
    'bucket',
    'keys',
    'legacy',
    'signal',
    'onProgress',
  ])
  const hasKeys = given.keys !== undefined || given.legacy !== undefined
  return {
    givenIntegrity: hasKeys ? integrityIn(given, 'options') : undefined,
    dryRun: given.dryRun === undefined ? false : boolean(given.dryRun, 'options.dryRun'),
    cut: given.cut === undefined ? false : boolean(given.cut, 'options.cut'),
    ...bucketChoice(given.bucket),
    signal: optionalSignal(given.signal),
    onProgress: progressListener(given.onProgress),
  }
}

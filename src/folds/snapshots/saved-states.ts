// Names, encodes and stores the saved states of folds in the state log. A fold has one newest state for each entity or
// list of filters, which each save replaces. Snapshots that the application saves itself are kept beside it, under
// their versions.

import { hash } from 'node:crypto'
import { serialize } from 'node:v8'
import { channels, traced } from '../../core/health/telemetry.js'
import { parseJson, stringifyJson } from '../../core/loop/platform.js'
import type { CheckedFilter } from '../../core/read/checked-filter.js'
import type { KeepExisting, StateLog, ValueSetter } from '../../core/state/state-log.js'
import type { UnreadableState } from '../../types/index.js'
import { deserialised, joinSections, RUNTIME, runtimeOfFormat, sectionsOf } from './state-format.js'

/** The header that is stored in front of a state. */
export interface SavedHead {
  /** The name of the fold. */
  readonly name: string
  readonly revision: number
  /**
   * The version of the newest event in the state. For a state over filters, it is the last position that the state
   * covers.
   */
  readonly version: number
  /** Undefined if this runtime cannot read the native head, although `hasMetadata` is set. */
  readonly metadata?: unknown
  readonly hasMetadata?: true
  /** The runtime that serialised the state. Older releases did not record this. */
  readonly runtime?: string
  /** Milliseconds since 1970. */
  readonly savedAt: number
  /** The deletion epoch at which the events were read. */
  readonly deletionEpoch?: number
  /** The last correction before the state was read: see corrections.ts. Older releases did not record this. */
  readonly correction?: number
  /** The filters that select the state's events. Undefined for the state of an entity. */
  readonly filters?: readonly CheckedFilter[]
  /** The facts that the state depends on, or undefined for all. */
  readonly facts?: readonly string[] | undefined
  /**
   * The fold that computed the state, or `'program'` if the application saved it. Older versions did not record this.
   */
  readonly madeBy?: FoldFingerprint | 'program' | undefined
  /** Set if the state is so large that it is stored in separate values. */
  readonly parts?: Parts | undefined
}

/** Describes the code that has computed a state. */
export interface FoldFingerprint {
  /** The members of the initial state, with their types. */
  readonly shape: string
  /** Whether the payloads went through `upcast`. */
  readonly hasUpcast: boolean
  /** A digest of the source text of the fold and of `upcast`. Releases up to 0.4.0 did not record this. */
  readonly source?: string
  /** Identifies the process, and those very functions within it. Releases up to 0.4.0 did not record this. */
  readonly maker?: string
  /** A digest of the names that the store's record of renames has added to the payloads, if it has added any. */
  readonly aliases?: string
  /** Present if the fold has no revision. */
  readonly isProvisional?: true
  /** Present if encrypted events appeared erased to the fold. */
  readonly decrypt?: false
}

/** Whether a fold without a revision has made a state. Only its maker trusts it, and retention never relies on it. */
export const isProvisional = ({ madeBy }: Pick<SavedHead, 'madeBy'>): boolean =>
  typeof madeBy === 'object' && madeBy.isProvisional === true

/**
 * The values into which a large state is split. Two sets of names alternate, so a save never overwrites the current
 * parts.
 */
export interface Parts {
  readonly set: 0 | 1
  readonly count: number
}

export interface SavedState extends SavedHead {
  readonly state: unknown
}

/**
 * The name of a fold's newest state. The names of its kept versions and of its parts are this key plus a suffix that
 * contains no NUL.
 */
export type StateKey = string & { readonly isStateKey: never }

/** The name prefix of all entity states. */
export const STATES_OF_ENTITIES = 'entity\0'

/** Returns the name prefix of an entity's states. */
export const statesOf = (entity: string): string => `${STATES_OF_ENTITIES}${entity}\0`

export const keyOfEntity = (entity: string, fold: string): StateKey =>
  `${statesOf(entity)}${fold}\0` as StateKey

const ENCRYPTED = 'encrypted\0'

/** The key of a fold's newest state with decrypted payloads. */
export const encryptedKeyOf = (key: StateKey): StateKey => `${key}${ENCRYPTED}` as StateKey

/** An unencrypted key has three fields that each end in NUL, and `encryptedKeyOf()` adds a fourth. */
export const isEncryptedKey = (key: StateKey): boolean => key.split('\0').length > 4

/** Returns the unencrypted counterpart of an encrypted key. Any other key is returned unchanged. */
export const plainKeyOf = (key: StateKey): StateKey =>
  isEncryptedKey(key) ? (key.slice(0, -ENCRYPTED.length) as StateKey) : key

/** Follows the fold's name in the key of a displaced state. */
const DISPLACED = '\x01'

/** The key of the state of another build that the state under `key` has replaced: see folds/snapshots/displacing.ts. */
export function displacedKeyOf(key: StateKey): StateKey {
  const fields = key.split('\0')
  return fields.with(2, fields[2] + DISPLACED).join('\0') as StateKey
}

export const isDisplaced = (name: string): boolean =>
  name.split('\0')[2]?.endsWith(DISPLACED) === true

/** Whether a name belongs to a fold's newest state, rather than to a kept version or a part. */
export const isKeyOfNewest = (name: string): boolean => name.endsWith('\0')

/** The name prefix of all states over filters. */
export const STATES_OF_QUERIES = 'filters\0'

/** Marks a hash that replaces the filters in a key. JSON never begins with this character. */
const HASHED = '#'

/** The key of a fold's state over filters, which are given as text. */
export const keyOfFilters = (filters: string, fold: string): StateKey =>
  `${STATES_OF_QUERIES}${filters}\0${fold}\0` as StateKey

/** Returns the same text for all keys whose filters differ only in the order of their lists, after `respell`. */
export function canonicalKey(key: StateKey, respell = (filter: CheckedFilter) => filter): string {
  const sorted = (value: unknown): string => {
    if (typeof value !== 'object' || value === null) return stringifyJson(value)
    if (Array.isArray(value)) return `[${[...new Set(value.map(sorted))].sort()}]`
    const isFilter = filters.includes(value)
    const members = Object.entries(value).map(
      ([name, member]) =>
        stringifyJson(name) +
        (isFilter && name === 'clock' ? stringifyJson(member) : sorted(member)),
    )
    return `{${members.sort()}}`
  }
  const filters = filtersInName(key)?.map(respell) ?? []
  return filters.length === 0 ? key : sorted(filters) + key.split('\0')[2]
}

/** Returns the key to which a record moves when the filters in its original key must be erased. */
export function hashedKeyOf(key: StateKey): StateKey {
  return keyOfFilters(HASHED + hash('sha256', key, 'base64url'), '')
}

/**
 * Parses the filters in the name of a state. Returns an empty list for a hashed name, and undefined for a truncated
 * one.
 */
export function filtersInName(name: string): readonly CheckedFilter[] | undefined {
  const [, text = ''] = name.split('\0')
  try {
    return text.startsWith(HASHED) ? [] : (parseJson(text) as CheckedFilter[]).map(withClockBytes)
  } catch {
    return undefined
  }
}

/**
 * Restores clock bounds from JSON, where a Buffer is an object with `data`, and a Uint8Array is an object keyed by
 * index.
 */
function withClockBytes(filter: CheckedFilter): CheckedFilter {
  if (filter.clock === undefined) return filter
  const bounds = Object.entries(filter.clock as Record<string, { readonly data?: number[] }>).map(
    ([name, bound]) => [name, Uint8Array.from(Object.values<unknown>(bound.data ?? bound), Number)],
  )
  return { ...filter, clock: Object.fromEntries(bounds) }
}

const partName = (key: StateKey, set: number, nth: number): string => `${key}${set}/${nth}`

/** Returns the key of the state that a part belongs to, or undefined if the name is not that of a part. */
export function keyOfPart(name: string): StateKey | undefined {
  if (!name.startsWith(STATES_OF_QUERIES) || isKeyOfNewest(name)) return undefined
  return name.slice(0, name.lastIndexOf('\0') + 1) as StateKey
}

/** Whether `name` is one of these parts of a state. */
export const isPartOf = (key: StateKey, { set, count }: Parts, name: string): boolean =>
  Array.from({ length: count }, (_, nth) => partName(key, set, nth)).includes(name)

/** Returns the entity in a state's name, or undefined for a state over filters. */
export function entityOfState(name: string): string | undefined {
  const [source, entity] = name.split('\0')
  return source === 'entity' ? entity : undefined
}

/** Returns the name of a kept version of a state. Newer versions sort first. */
export const keptName = (key: StateKey, version: number): string =>
  key + String(Number.MAX_SAFE_INTEGER - version).padStart(16, '0')

/** An entry in the list of saved states. */
export interface ListedState {
  readonly name: string
  /** Undefined if the value is lost. */
  readonly value: Uint8Array | undefined
  /** Undefined if the value is lost, unreadable, or a part of a large state. */
  readonly head: SavedHead | undefined
  /** Undefined for a state over filters. */
  readonly entity: string | undefined
}

/**
 * Lists the saved states whose names begin with a prefix, in pages. The list covers everything that folds, projections
 * and the application have saved.
 */
export async function* listSavedStates(
  log: StateLog,
  prefix: string,
): AsyncGenerator<readonly ListedState[], void> {
  for await (const page of log.find('snapshot', prefix)) {
    yield page.map(({ name, value }) => ({
      name,
      value,
      head: value && decodeHead(value),
      entity: entityOfState(name),
    }))
  }
}

/**
 * Splits a saved value into its head and its serialised state, and loads the parts of a large one. The revision is not
 * checked.
 */
export async function loadCopy(
  log: StateLog,
  key: StateKey,
  bytes: Uint8Array,
): Promise<CopiedState | undefined> {
  const head = decodeHead(bytes)
  if (head === undefined) return undefined
  if (head.parts === undefined) return { head, state: sectionsOf(bytes).state }
  const { set, count } = head.parts
  const parts: Uint8Array[] = []
  for (let nth = 0; nth < count; nth++) {
    const part = await log.get('snapshot', partName(key, set, nth))
    if (part === undefined) return undefined
    parts.push(part.subarray(PART_MARK.length))
  }
  return { head, state: Buffer.concat(parts) }
}

/** Deserialises a copy that the caller owns. Returns undefined if this runtime cannot read it. */
export function readCopy({ head, state }: CopiedState): SavedState | undefined {
  const decoded = deserialised(state)
  return decoded && { ...head, state: decoded.value }
}

/** Returns the parts of a saved state, or undefined if it is not split, or is missing or unreadable. */
export async function partsOf(log: StateLog, key: StateKey): Promise<Parts | undefined> {
  const bytes = await log.get('snapshot', key).catch(() => undefined)
  return bytes && decodeHead(bytes)?.parts
}

/** Where states are saved. */
interface StateStorage {
  readonly path: string | undefined
  readonly state: ValueSetter
}

/** Saves an encoded state that depends on the events up to a position. */
export function saveEncoded(
  { state, path }: StateStorage,
  key: string,
  bytes: Uint8Array,
  dependsOn: number,
  unless?: KeepExisting,
): Promise<void> {
  const save = () => state.set('snapshot', key, bytes, dependsOn, unless)
  if (!channels.snapshot.hasSubscribers) return save()
  const { name = '', version = -1 } = decodeHead(bytes) ?? {}
  return traced(channels.snapshot, { path, name, version, bytes: bytes.length }, save)
}

/** The maximum size of a state that is saved as one value. Larger states are split into parts. */
const PART_BYTES = 16 << 20
/** Begins each part. It reads as a head of length 0, so a part cannot be mistaken for a state. */
const PART_MARK = new Uint8Array(4)

/**
 * Saves a serialised state, split into parts if it is large, and returns those parts. `before` has the parts of the
 * state that it replaces, which are then removed.
 */
export async function saveLarge(
  storage: StateStorage,
  key: StateKey,
  { head, state }: CopiedState,
  dependsOn: number,
  before: Parts | undefined,
): Promise<Parts | undefined> {
  let parts: Parts | undefined
  if (state.length > PART_BYTES) {
    parts = { set: before?.set === 0 ? 1 : 0, count: Math.ceil(state.length / PART_BYTES) }
    for (let nth = 0; nth < parts.count; nth++) {
      const part = state.subarray(nth * PART_BYTES, (nth + 1) * PART_BYTES)
      const value = Buffer.concat([PART_MARK, part])
      await storage.state.set('snapshot', partName(key, parts.set, nth), value, dependsOn)
    }
  }
  const whole = parts ? withHead({ ...head, parts }, new Uint8Array()) : withHead(head, state)
  await saveEncoded(storage, key, whole, dependsOn)
  await removeParts(storage.state, key, before)
  return parts
}

/** Removes the parts of a state that was replaced. */
export async function removeParts(
  log: ValueSetter,
  key: StateKey,
  parts: Parts | undefined,
): Promise<void> {
  if (parts === undefined) return
  const names = Array.from({ length: parts.count }, (_, nth) => partName(key, parts.set, nth))
  await Promise.all(names.map((name) => log.set('snapshot', name, undefined, -1)))
}

/** A serialised state with its head. */
export interface CopiedState {
  readonly head: SavedHead
  readonly state: Uint8Array
}

/** Encodes a state with its head. Like `structuredClone()`, it throws for a value that cannot be copied. */
export function encodeState({ state, ...head }: SavedState): Uint8Array {
  return withHead({ ...head, runtime: RUNTIME }, serialize(state))
}

/** Returns a saved state with its deletion epoch updated, and with a portable head. */
export function renewedState(
  bytes: Uint8Array,
  head: SavedHead,
  deletionEpoch: number,
): Uint8Array {
  const { nativeHead, state } = sectionsOf(bytes)
  const renewed = { ...head, deletionEpoch }
  // A native head that this runtime cannot read is kept as it is, because the runtime that saved the state must still
  // be able to read it.
  const isKept =
    deletionEpoch === (head.deletionEpoch ?? 0) || deserialised(nativeHead) === undefined
  return joinSections(isKept ? nativeHead : serialize(renewed), portableOf(renewed), state)
}

/** Encodes a saved value from a head and a serialised state. */
export function withHead(head: SavedHead, state: Uint8Array): Uint8Array {
  return joinSections(serialize(head), portableOf(head), state)
}

/**
 * Returns the head as JSON. It omits the metadata, which may not be representable as JSON, so only the native head has
 * the metadata.
 */
const portableOf = ({ metadata, ...head }: SavedHead): string =>
  stringifyJson(metadata === undefined ? head : { ...head, hasMetadata: true })

export const hasPortableHead = (bytes: Uint8Array): boolean =>
  sectionsOf(bytes).portableHead !== undefined

/** Returns undefined if this runtime cannot read the state. */
export function decodeState(bytes: Uint8Array): SavedState | undefined {
  const head = decodeHead(bytes)
  return head && readCopy({ head, state: sectionsOf(bytes).state })
}

/**
 * Decodes only the head of a saved value. This works in every runtime, unless an earlier release saved the value
 * without a portable head.
 */
export function decodeHead(bytes: Uint8Array): SavedHead | undefined {
  const { nativeHead, portableHead } = sectionsOf(bytes)
  if (portableHead === undefined) return nativeHeadOf(nativeHead)
  const head = upgradedHead(parseJson(portableHead) as StoredHead)
  if (head.filters !== undefined) head.filters = head.filters.map(withClockBytes)
  if (head.hasMetadata) head.metadata = nativeHeadOf(nativeHead)?.metadata
  return head
}

function nativeHeadOf(bytes: Uint8Array): SavedHead | undefined {
  const head = deserialised(bytes)?.value as StoredHead | null | undefined
  return typeof head?.version === 'number' ? upgradedHead(head) : undefined
}

/** Up to 0.4.0, `deletionEpoch` was called `forgettings`. */
type StoredHead = { -readonly [K in keyof SavedHead]: SavedHead[K] } & { forgettings?: number }

function upgradedHead(head: StoredHead): StoredHead {
  if (!('forgettings' in head)) return head
  const { forgettings = 0, ...rest } = head
  return { ...rest, deletionEpoch: forgettings }
}

/** Describes a saved value whose head or state this runtime cannot read. */
export function unreadableState(name: string, value: Uint8Array): UnreadableState {
  const { nativeHead, state } = sectionsOf(value)
  const head = decodeHead(value)
  const entity = entityOfState(name)
  return {
    name: name.split('\0')[2] ?? '',
    ...(entity !== undefined && { entity }),
    runtime: head?.runtime ?? runtimeOfFormat(head && state.length > 0 ? state : nativeHead),
  }
}

/**
 * Whether a listed value is a state whose head this runtime cannot read, so that it is unknown which events the state
 * covers.
 */
export const isUnreadable = (
  listed: ListedState,
): listed is ListedState & { readonly value: Uint8Array } =>
  listed.value !== undefined &&
  listed.head === undefined &&
  (listed.entity !== undefined ||
    (listed.name.startsWith(STATES_OF_QUERIES) && isKeyOfNewest(listed.name)))

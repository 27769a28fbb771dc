// Describes the code that computes a state. A fingerprint is saved with each state, and trust.ts compares it with that of
// the running fold. The source text shows only some changes, because a function's helpers and captured values are
// not part of it.

import { hash } from 'node:crypto'
import { kindOf } from '../core/codec/contents.js'
import { perProcess, randomUUID } from '../core/loop/platform.js'
import type { Session } from '../core/read/session.js'
import type { EventType, Fold } from '../types/index.js'
import { isPlain } from './serialising.js'
import type { FoldFingerprint, SavedHead } from './snapshots/saved-states.js'

/** The revision under which a fold without one saves its states, and finds corrections. */
export const DEFAULT_REVISION = 1

export type Fingerprint = FoldFingerprint & { readonly source: string; readonly maker: string }

/** The first fold with some name and revision in this process, and whether there have been others. */
export interface NameInUse {
  readonly first: string
  hasOthers: boolean
}

interface KnownFold extends Pick<Fold<unknown>, 'initial' | 'revision' | 'upgrade'> {
  readonly apply: unknown
  readonly fingerprint: Fingerprint
}

/** The members of a fold that the store knows. Its functions may read any other through `this`. */
const OPTIONS = new Set<PropertyKey>([
  'initial',
  'apply',
  'facts',
  'name',
  'revision',
  'upgrade',
  'snapshotEvery',
  'decrypt',
] satisfies (keyof Fold<unknown>)[])
/** The cache of digests is cleared at this size. If a program generates more names, the rest are not tracked. */
const MAX_TRACKED = 1000

/** Identifies this process, or this worker thread. */
const instance = perProcess(() => ({ id: randomUUID(), objects: 0 }))
const serials = perProcess(() => new WeakMap<object, number>())
const names = perProcess(() => new Map<string, NameInUse>())
/** Most folds are created once and reused, so their fingerprints are cached. */
const known = perProcess(() => new WeakMap<object, KnownFold>())
/** Stores with different conversions may share a fold, so each conversion has a cache of its own. */
const knownByConversion = perProcess(() => new WeakMap<object, WeakMap<object, KnownFold>>())
const digests = new Map<string, string>()

export function fingerprintOf<S, E extends EventType>(
  fold: Fold<S, E>,
  { conversions }: Pick<Session, 'conversions'>,
): Fingerprint {
  const { own: upcast, aliases } = conversions
  const { initial, apply, revision, upgrade } = fold
  const conversion = aliases ?? upcast
  const cache = conversion === undefined ? known : cacheOf(conversion)
  const last = cache.get(fold)
  const isSame = last?.apply === apply && last.initial === initial && last.upgrade === upgrade
  if (isSame && last.revision === revision) return last.fingerprint
  // `{ ...fold }` is the same fold, unless it has other members, which its functions may read through `this`.
  const isBare =
    isPlain(Object.getPrototypeOf(fold)) && Reflect.ownKeys(fold).every((key) => OPTIONS.has(key))
  const parts = [isBare ? undefined : fold, initial, apply, upgrade, upcast]
  const aliased = conversions.describeAliases((fact) => fold.facts?.includes(fact) ?? true)
  const fingerprint: Fingerprint = {
    shape: shapeOf(fold.initial()),
    hasUpcast: upcast !== undefined,
    source: digestOf(
      `${initial}\n${apply}\n${upgrade}\n${upcast}\n${isBare ? '' : otherSourceOf(fold)}`,
    ),
    maker: `${instance.id}/${parts.map(serialOf).join('/')}`,
    ...(aliased !== '' && { aliases: digestOf(aliased) }),
    ...(revision === undefined && { isProvisional: true }),
    ...(fold.decrypt === false && { decrypt: false }),
  }
  cache.set(fold, { initial, apply, revision, upgrade, fingerprint })
  noteName(fold, fingerprint.maker)
  return fingerprint
}

function cacheOf(conversion: object): WeakMap<object, KnownFold> {
  if (!knownByConversion.has(conversion)) knownByConversion.set(conversion, new WeakMap())
  return knownByConversion.get(conversion) as WeakMap<object, KnownFold>
}

function serialOf(object: object | undefined): number {
  if (object === undefined) return 0
  const serial = serials.get(object) ?? ++instance.objects
  serials.set(object, serial)
  return serial
}

/** Returns the text of a fold's own helper methods, and of its classes. */
function otherSourceOf(fold: object): string {
  const functions = Object.entries(fold)
    .filter(([key, value]) => !OPTIONS.has(key) && typeof value === 'function')
    .map(([, value]): unknown => value)
  for (let at = Object.getPrototypeOf(fold); at && !isPlain(at); at = Object.getPrototypeOf(at))
    functions.push(at.constructor)
  return functions.join('\n')
}

function digestOf(text: string): string {
  if (digests.size === MAX_TRACKED) digests.clear()
  const digest = digests.get(text) ?? hash('sha256', text, 'base64url').slice(0, 16)
  digests.set(text, digest)
  return digest
}

type Named = Pick<Fold<unknown>, 'name' | 'revision'>

const keyOf = ({ name, revision }: Named): string => `${revision} ${name}`

export const nameInUse = (fold: Named): NameInUse | undefined => names.get(keyOf(fold))

function noteName(fold: Named, maker: string): void {
  if (fold.name === undefined || fold.revision === undefined) return
  const name = nameInUse(fold)
  if (name !== undefined) name.hasOthers ||= name.first !== maker
  else if (names.size < MAX_TRACKED) names.set(keyOf(fold), { first: maker, hasOthers: false })
}

/** Returns the evidence that other code has made a state, apart from the differences that a compiler can cause. */
export function differenceOf(saved: SavedHead['madeBy'], own: Fingerprint): string | undefined {
  if (typeof saved !== 'object') return undefined
  if (saved.shape !== own.shape)
    return 'initial() returned a state with other members when it was saved'
  if (saved.decrypt === false && own.decrypt !== false) return 'it was made with decrypt: false'
  if (saved.hasUpcast !== own.hasUpcast)
    return `it was made ${saved.hasUpcast ? 'with' : 'without'} the option upcast of the store`
  if (saved.aliases !== own.aliases) return 'the store had recorded other renames when it was saved'
  if (saved.source === undefined || saved.source === own.source) return undefined
  const isComparable = own.isProvisional || saved.maker?.startsWith(instance.id)
  return isComparable ? 'a fold with other functions has saved it under the same name' : undefined
}

/** Describes a state by the names and types of its members. */
function shapeOf(state: unknown): string {
  const kind = kindOf(state)
  if (kind !== 'Object') return kind
  const members = Object.entries(state as object).map(([key, value]) => `${key}:${kindOf(value)}`)
  return members.sort().join()
}

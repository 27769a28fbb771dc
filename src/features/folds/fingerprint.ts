// Detects a saved state that was made by a different fold with the same name. A fingerprint records the shape of the
// initial state, and the source text of the fold's functions. The text depends on the compiler, so it is compared only
// within one process. Folds with the same text are left to shared-names.ts.

import { kindOf } from '../../base/contents.js'
import { perProcess, randomUUID } from '../../base/platform.js'
import type { FoldFingerprint, SavedHead } from '../../log/state/saved-states.js'
import type { EventType, Fold } from '../../types/index.js'

export const DEFAULT_REVISION = 1

export interface Fingerprint extends FoldFingerprint {
  /** The serial number of the fold object within this process. */
  readonly object: number
}

/**
 * Tracks the fold objects with one name and revision in this process: the serial number of the first, and whether there
 * have been others.
 */
export interface NameInUse {
  readonly first: number
  hasOthers: boolean
}

/** Identifies this process, or this worker thread. */
const instance = perProcess(() => ({ id: randomUUID(), objects: 0 }))
/** How many distinct function texts are tracked. If a program generates more, the rest share one number. */
const MAX_TEXTS = 1000
const texts = perProcess(() => new Map<string, number>())
/** If a program generates more names, the rest are not tracked. */
const MAX_NAMES = 1000
const names = perProcess(() => new Map<string, NameInUse>())
/** Most folds are created once and reused, so their fingerprints are cached. */
const fingerprints = perProcess(() => new WeakMap<object, Fingerprint>())

export function fingerprintOf<S, E extends EventType>(
  fold: Fold<S, E>,
  hasUpcast: boolean,
): Fingerprint {
  let fingerprint = fingerprints.get(fold)
  if (fingerprint?.hasUpcast === hasUpcast) return fingerprint
  const text = `${fold.initial}\n${fold.apply}`
  const number = texts.get(text) ?? texts.size
  if (number < MAX_TEXTS) texts.set(text, number)
  const object = fingerprint?.object ?? addObject(fold)
  fingerprint = {
    shape: shapeOf(fold.initial()),
    hasUpcast,
    functions: `${instance.id}/${number}`,
    object,
    ...(fold.decrypt === false && { decrypt: false }),
  }
  fingerprints.set(fold, fingerprint)
  return fingerprint
}

type Named = Pick<Fold<unknown>, 'name' | 'revision'>

const keyOf = ({ name, revision = DEFAULT_REVISION }: Named): string => `${revision} ${name}`

export const nameInUse = (fold: Named): NameInUse | undefined => names.get(keyOf(fold))

/** Assigns a serial number to a new fold object, and records that it uses its name. */
function addObject(fold: Named): number {
  const object = instance.objects++
  if (fold.name === undefined) return object
  const name = nameInUse(fold)
  if (name !== undefined) name.hasOthers = true
  else if (names.size < MAX_NAMES) names.set(keyOf(fold), { first: object, hasOthers: false })
  return object
}

/** Whether a saved state was made in this process, by the fold object that has this fingerprint. */
export const isSameObject = (saved: SavedHead['madeBy'], own: Fingerprint): boolean =>
  typeof saved === 'object' &&
  saved.functions === own.functions &&
  (saved as Partial<Fingerprint>).object === own.object

export const OTHER_FUNCTIONS = 'a fold with other functions has saved it under the same name'
export const OTHER_RESULT =
  'a state that was saved under this name differs from what the fold computes from the same events'

/**
 * Returns a reason to suspect that a saved state differs from what this fold would compute, or undefined if there is
 * none.
 */
export function mismatchOf(saved: SavedHead['madeBy'], own: FoldFingerprint): string | undefined {
  if (saved === undefined || saved === 'program' || saved === own) return undefined
  if (saved.functions !== own.functions && saved.functions.startsWith(instance.id)) {
    return OTHER_FUNCTIONS
  }
  if (saved.shape !== own.shape)
    return 'initial() returned a state with other members when it was saved'
  if (saved.decrypt === false && own.decrypt !== false) return 'it was made with decrypt: false'
  if (saved.hasUpcast !== own.hasUpcast) {
    return `it was made ${saved.hasUpcast ? 'with' : 'without'} the option upcast of the store`
  }
  return undefined
}

/** Describes a state by the names and types of its members. */
function shapeOf(state: unknown): string {
  const kind = kindOf(state)
  if (kind !== 'Object') return kind
  const members = Object.entries(state as object).map(([key, value]) => `${key}:${kindOf(value)}`)
  return members.sort().join()
}

// A fold's fingerprint distinguishes its states from those of another fold with the same name: by the shape of the first state,
// and within a process by the functions. Nothing else of a fold is the same in every process: its text depends on compilers.

import type { FoldFingerprint, SavedHead } from '../../log/state/saved-states.js'
import type { EventType, Fold } from '../../types/index.js'

/** Identifies this process, or this thread of it. */
const here = crypto.randomUUID()
/** The maximum number of function texts that are distinguished. A program that makes ever new ones shares the last number. */
const MAX_TEXTS = 1000
const texts = new Map<string, number>()
/** Folds are often made once and used for ever. */
const known = new WeakMap<object, FoldFingerprint>()

export function fingerprintOf<S, E extends EventType>(
  fold: Fold<S, E>,
  hasUpcast: boolean,
): FoldFingerprint {
  let maker = known.get(fold)
  if (maker?.hasUpcast === hasUpcast) return maker
  const text = `${fold.initial}\n${fold.apply}`
  const number = texts.get(text) ?? texts.size
  if (number < MAX_TEXTS) texts.set(text, number)
  maker = {
    shape: shapeOf(fold.initial()),
    hasUpcast,
    functions: `${here}/${number}`,
    ...(fold.decrypt === false && { decrypt: false }),
  }
  known.set(fold, maker)
  return maker
}

export const OTHER_FUNCTIONS = 'a fold with other functions has saved it under the same name'

/** Returns why a state may not be the one that the fold would make of the same events; undefined if nothing suggests that. */
export function doubtAbout(saved: SavedHead['madeBy'], own: FoldFingerprint): string | undefined {
  if (saved === undefined || saved === 'program' || saved === own) return undefined
  if (saved.functions !== own.functions && saved.functions.startsWith(here)) {
    return OTHER_FUNCTIONS
  }
  if (saved.shape !== own.shape) return 'initial() returned a state with other members then'
  if (saved.decrypt === false && own.decrypt !== false) return 'it was made with decrypt: false'
  if (saved.hasUpcast !== own.hasUpcast) {
    return `it was made ${saved.hasUpcast ? 'with' : 'without'} the option upcast of the store`
  }
  return undefined
}

/** The members of a state and the kinds of their values. */
function shapeOf(state: unknown): string {
  const kind = kindOf(state)
  if (kind !== 'Object') return kind
  const members = Object.entries(state as object).map(([key, value]) => `${key}:${kindOf(value)}`)
  return members.sort().join()
}

const kindOf = (value: unknown): string => Object.prototype.toString.call(value).slice(8, -1)

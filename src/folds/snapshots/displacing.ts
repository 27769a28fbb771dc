// Keeps the state that another build of a fold has saved, when a new state takes its place. Compilers change a fold's
// text, and each build trusts only its own states, so two builds that run side by side would otherwise make each other
// replay all events. A displaced state is only a cache: nothing relies on it, and the next one replaces it.

import type { StoreContext } from '../../core/context.js'
import type { ValueSetter } from '../../core/state/state-log.js'
import { isOutdated } from './outdated.js'
import {
  decodeHead,
  displacedKeyOf,
  entityOfState,
  isProvisional,
  loadCopy,
  partsOf,
  type SavedHead,
  type StateKey,
  saveLarge,
} from './saved-states.js'

type Context = Pick<StoreContext, 'session' | 'state' | 'path'>

/** Whether the build that saved a state could still use it, and could not use `next`. */
function isOfOtherBuild(stored: SavedHead, next: SavedHead): boolean {
  const [before, after] = [stored.madeBy, next.madeBy]
  if (typeof before !== 'object' || typeof after !== 'object') return false
  if (before.source === undefined || isProvisional(stored)) return false
  return (
    stored.revision === next.revision && (before.source !== after.source || isProvisional(next))
  )
}

/** Keeps `present`, the value which a load's state has replaced. */
export async function keepDisplaced(
  { session, state }: Context,
  key: StateKey,
  present: Uint8Array | undefined,
  next: SavedHead,
  dependsOn: number,
): Promise<void> {
  const stored = present && decodeHead(present)
  if (stored === undefined || stored.parts !== undefined || !isOfOtherBuild(stored, next)) return
  const isLate = () => isOutdated(session, stored, entityOfState(key))
  await state.set('snapshot', displacedKeyOf(key), present, dependsOn, isLate)
}

/** Keeps the state that a projection is about to replace. No other projection may be saving its state. */
export async function keepDisplacedProjection(
  { session, state, path }: Context,
  setter: ValueSetter,
  key: StateKey,
  present: Uint8Array | undefined,
  next: SavedHead,
): Promise<void> {
  const stored = present && decodeHead(present)
  if (!present || !stored || !isOfOtherBuild(stored, next)) return
  const copy = await loadCopy(state, key, present)
  if (copy === undefined || (await isOutdated(session, stored, undefined))) return
  const [aside, { parts: _, ...head }] = [displacedKeyOf(key), copy.head]
  const before = await partsOf(state, aside)
  await saveLarge({ state: setter, path }, aside, { ...copy, head }, head.version, before)
}

// Recovers a node whose repair replaced events by stubs. If the journal still has the whole log, the node empties its
// own log and replays the journal.

import { emptyLog, type NativeOpening, type NativeStore } from '../core/addon/binding.js'
import { logResolved } from '../core/health/conditions.js'
import type { Info } from '../core/info.js'
import { parseJson } from '../core/loop/platform.js'
import type { Integrity } from '../integrity/options.js'
import { appliedIndexIn, bootstrapEntryOf, type KeyedJournal } from './chain.js'
import { decodeItem } from './items.js'

/**
 * Returns whether the node has lost data to damage, and the journal has everything that it had applied, from entry 1
 * on.
 */
export async function canRefill(
  engine: NativeStore,
  { journal, keys }: KeyedJournal,
): Promise<boolean> {
  const [complete, saved] = await Promise.all(
    ['complete', 'place'].map((name) => engine.stateGet('node', name)),
  )
  if (complete || !saved) return false
  const [first] = await journal.read(0)
  if (first?.n !== 1 || decodeItem(first.item, keys) === 'unknown') return false
  const [own, { beginning, appliedIndex }] = [
    appliedIndexIn(saved),
    bootstrapEntryOf({ journal, keys }, first.item),
  ]
  return (
    beginning.isEmpty &&
    beginning.store === (parseJson(engine.info()) as Info).id &&
    appliedIndex.journal === own.journal &&
    (await journal.last()) >= own.n
  )
}

/** Moves the log of a closed node aside, so that the node replays its journal from the start. */
export async function prepareRefill(
  path: string,
  integrity: Integrity | undefined,
  opening: NativeOpening,
): Promise<void> {
  const kept = await emptyLog(path, integrity, opening)
  const message = `The node in ${path} has lost events to damage, so it reads its whole journal again. Its old files are in ${kept}.`
  logResolved({ code: 'DAMAGED', message })
}

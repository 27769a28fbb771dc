// A node whose repair has replaced events by stubs gets them back from its journal, if that has the whole log.

import type { Integrity } from '../base/integrity.js'
import { parseJson } from '../base/platform.js'
import { warn } from '../base/warnings.js'
import type { Info } from '../log/info.js'
import { emptyLog, type NativeOpening, type NativeStore } from '../native/binding.js'
import { appliedIndexIn, bootstrapEntryOf, type KeyedJournal } from './chain.js'
import { decodeItem } from './items.js'

/** Whether a node has lost events since it joined a journal that has all that the node has applied. */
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

/** Empties the log of a closed node, so that it reads its journal from the start. */
export async function prepareRefill(
  path: string,
  integrity: Integrity | undefined,
  opening: NativeOpening,
): Promise<void> {
  const kept = await emptyLog(path, integrity, opening)
  warn(
    'TETRALOG_JOURNAL',
    `The node in ${path} has lost events to damage, so it reads its whole journal again. Its old files are in ${kept}.`,
  )
}

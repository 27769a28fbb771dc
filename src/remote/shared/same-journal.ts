// Checks that a process which joins a shared node has the same journal as the writer. Only the writer uses its journal,
// so a wrong one would otherwise go unnoticed until that process takes over, and would then stop all writes.

import { otherJournal } from '../../cluster/errors.js'
import type { NodeSettings } from '../../cluster/interface/node-settings.js'
import { itemKeysOf } from '../../cluster/item-macs.js'
import { decodeItem } from '../../cluster/items.js'
import { savedIndexIn } from '../../cluster/saved-index.js'
import { FIRST_ITEM, TimeoutJournal } from '../../cluster/timeout-journal.js'
import type { StoreContext } from '../../core/context.js'
import { within } from '../../core/loop/time.js'
import { protection } from '../../integrity/options.js'

/** An outage of the journal delays the opening by at most this. */
const JOURNAL_TIMEOUT_MS = 2000

/** Rejects if a journal is certainly not the one that the directory's writer follows. */
export async function refuseOtherJournal(
  context: StoreContext,
  directory: string,
  node: NodeSettings,
): Promise<void> {
  const followed = await savedIndexIn(context.state).catch(() => undefined)
  if (followed === undefined) return
  const journal = new TimeoutJournal(node.journal, node.timeoutMs)
  const items = await within(JOURNAL_TIMEOUT_MS, journal.read(0, FIRST_ITEM), undefined).catch(
    () => undefined,
  )
  await journal.close()
  if (items === undefined) return
  const first = items[0] && decodeItem(items[0].item, itemKeysOf(protection(context)))
  if (typeof first !== 'string' && first?.journal !== followed.journal)
    throw otherJournal(journal, directory)
}

// Removes the values that a consumer leaves behind when it is reset or deleted. A crash can interrupt that, and those
// values have names of entities and error messages, so a compaction that purges events looks for them too.

import type { StateLog } from '../../core/state/state-log.js'
import { decodeKey, nullIfLost, readRecord } from './records.js'

/** Removes the keys from before a reset, and all values of deleted consumers, whose names begin with a prefix. */
export async function removeOrphans(state: StateLog, prefix: string): Promise<void> {
  for await (const page of state.list('waiting', prefix)) {
    // Each record is read after the page, so it is at least as new as the values that it judges.
    const records = new Map<string, ReturnType<typeof read>>()
    const read = (consumer: string) => readRecord(state, consumer).catch(nullIfLost)
    const remove = async ({ name, value }: (typeof page)[number]): Promise<void> => {
      // The name of a key begins with its consumer's. Those of other values have NULs before that.
      const [first = '', second = '', third = ''] = name.split('\0')
      const consumer = first || second || third
      if (!records.has(consumer)) records.set(consumer, read(consumer))
      const record = await records.get(consumer)
      if (record === null || (record && (!first || decodeKey(value, record.since)))) return
      // Unlike `set()`, this does not write a name again that a concurrent compaction has purged.
      await state.replace('waiting', name, value, undefined)
    }
    await Promise.all(page.map(remove))
  }
}

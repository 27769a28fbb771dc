// Writes a consumer's record together with its changed keys and pages, so that a crash at any moment loses no event.
// The new checkpoint may have passed the events of waiting keys and timers, so it must never be stored before them.

import type { NewValue } from '../../core/calls/writer.js'
import { SIZES } from '../../core/sizes.js'
import { type ConsumerRecord, encodeConsumer, keyRecordName, pageName } from './records.js'

/** New values by name. A value of undefined removes the name. */
export type Changes = Map<string, Uint8Array | undefined>
type Change = readonly [name: string, value: Uint8Array | undefined]

/** The values of one atomic write. */
export interface ConsumerCommit {
  readonly keys?: readonly Change[]
  readonly pages?: readonly Change[]
  readonly record?: Uint8Array
  /** The position in the log that the values depend on. */
  readonly dependsOn: number
}

/** Sends one commit to the writer. */
export type SaveCall = (saved: ConsumerCommit) => Promise<void>

/** This is well below the size limits of a journal entry and an RPC message. */
const MAX_COMMIT_BYTES = 6 << 20

export async function writeChanges(
  write: SaveCall,
  readStored: () => Promise<ConsumerRecord | undefined>,
  changes: { record: ConsumerRecord; keys: Changes; pages: Changes; dependsOn: number },
): Promise<void> {
  const { dependsOn } = changes
  const keys = [...changes.keys]
  const pages = [...changes.pages]
  const record = encodeConsumer(changes.record)
  if (chunksOf([...keys, ...pages]).length <= 1) return write({ keys, pages, record, dependsOn })

  // The changes need several commits, and between them the stored summary would not match the keys. So remove the
  // summary first, which makes a run after a crash read all keys. The new record goes after everything that it refers
  // to.
  const stored = await readStored()
  if (stored?.waiting !== undefined)
    await write({ record: encodeConsumer({ ...stored, waiting: undefined }), dependsOn })
  const [added, removed] = [pages.filter(([, page]) => page), pages.filter(([, page]) => !page)]
  for (const chunk of chunksOf(added)) await write({ pages: chunk, dependsOn })
  // The last keys share the record's commit, which `regroup()` relies on.
  const [last = [], ...others] = chunksOf(keys.toReversed())
  for (const chunk of others.reverse()) await write({ keys: chunk, dependsOn })
  await write({ keys: last, record, dependsOn })
  for (const chunk of chunksOf(removed)) await write({ pages: chunk, dependsOn })
}

function chunksOf(changes: readonly Change[]): Change[][] {
  const chunks: Change[][] = []
  let bytes = Infinity
  for (const change of changes) {
    const size = change[0].length + (change[1]?.length ?? 0)
    bytes += size
    if (bytes <= MAX_COMMIT_BYTES && (chunks.at(-1)?.length ?? 0) < 2 * SIZES.commitValues)
      chunks.at(-1)?.push(change)
    else {
      chunks.push([change])
      bytes = size
    }
  }
  return chunks
}

/** Converts a commit to the values that the writer sets in the state log. */
export function valuesOf(
  consumer: string,
  { keys = [], pages = [], record, dependsOn }: ConsumerCommit,
): NewValue[] {
  const waiting = (name: string, value: Change[1]): NewValue => ({
    kind: 'waiting',
    name,
    value,
    dependsOn,
  })
  return [
    ...keys.map(([key, value]) => waiting(keyRecordName(consumer, key), value)),
    ...pages.map(([page, value]) => waiting(pageName(consumer, page), value)),
    ...(record ? [{ kind: 'consumer', name: consumer, value: record, dependsOn } as const] : []),
  ]
}

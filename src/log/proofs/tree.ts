// Serialises the writer's use of the Merkle tree, and refuses it on a node that has lost events.
import { CodedError } from '../../base/errors.js'
import type { NativeStore } from '../../native/binding.js'
import type { WriterContext } from '../context.js'

export async function withTree<T>(
  { addon, info, treeLock }: WriterContext,
  work: (addon: NativeStore) => Promise<T>,
): Promise<T> {
  if (info.isNode && addon.hasLost) {
    const message =
      'This node has lost events that other nodes may have, so its heads would contradict theirs: ask another node, and clone this one again.'
    throw new CodedError({ code: 'ERR_CORRUPT', message }, { damage: [] })
  }
  return await treeLock.run(() => work(addon))
}

// Serialises the writer's use of the Merkle tree, and refuses it on a node that has lost events.

import type { NativeStore } from '../core/addon/binding.js'
import type { WriterContext } from '../core/context.js'
import { CodedError } from '../core/errors/errors.js'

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

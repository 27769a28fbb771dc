// Serialises the writer's use of the Merkle tree, and refuses it on a node that has lost events.

import type { NativeStore } from '../core/addon/binding.js'
import type { WriterContext } from '../core/context.js'
import { perStore } from '../core/context.js'
import { CodedError } from '../core/errors/errors.js'
import { Mutex } from '../core/loop/mutex.js'

export async function withTree<T>(
  context: WriterContext,
  work: (addon: NativeStore) => Promise<T>,
): Promise<T> {
  const { addon, info } = context
  if (info.isNode && addon.hasLost) {
    const message =
      'This node has lost events that other nodes may have, so its heads would contradict theirs: ask another node, and clone this one again.'
    throw new CodedError({ code: 'ERR_CORRUPT', message }, { damage: [] })
  }
  return await treeLock(context).run(() => work(addon))
}

/** The first use of the tree may be slow, and waiting calls must not occupy the whole thread pool. */
const treeLock = perStore(() => new Mutex())

/** Runs in the writer before it returns the newest head. It must not reject. */
export const beforeSigning = perStore<() => Promise<void>>()

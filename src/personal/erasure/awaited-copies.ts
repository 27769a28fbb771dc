// Watches the journal and the restore points that an erasure waits for. An ordinary wait needs no action, and is no
// problem. One that outlasts its estimate is, because pruning or garbage collection has then stopped.
// The store and the vault each record their own copies, by the time before which those must have lost all data.

import { clusterNode } from '../../cluster/interface/node.js'
import type { CallDeclaration } from '../../core/calls/writer.js'
import type { WriterContext } from '../../core/context.js'
import { invalidArgument } from '../../core/errors/errors.js'
import { dateNow } from '../../core/loop/platform.js'
import { integer } from '../../core/validate/options.js'
import type { Problem } from '../../types/index.js'
import { restorePointsUntil } from './expiring-copies.js'

/** An estimate assumes that the writer runs without a break. */
const GRACE_MS = 86_400_000

const ADVICE = {
  journal:
    "The journal may still have data of erased subjects, although it should have been pruned by now. That needs a backup and all nodes: run 'tetralog backup', and start or remove the nodes that are not running.",
  bucket:
    "The bucket's restore points may still have data of erased subjects, although they should have expired by now. Keep the writer running with its bucket, or call compact({ purgeBucket: true }).",
}

interface AwaitedCopy {
  readonly copy: keyof typeof ADVICE
  /** The data was last in the files at this time. */
  readonly time: number
}

export const AWAIT_COPY: CallDeclaration<AwaitedCopy, void> = {
  name: 'awaitCopy',
  action: 'erase()',
  right: 'append',
  writes: 'checkpoint',
}

/** Nodes share their journal, but each has its own bucket. */
const prefixOf = ({ session }: WriterContext, copy: AwaitedCopy['copy']): string =>
  `awaited/${copy}/${copy === 'bucket' ? (session.health.node ?? '') : ''}/`

/** Returns the estimate for a copy, or undefined if it has lost the data. */
const untilOf = async (context: WriterContext, { copy, time }: AwaitedCopy) =>
  copy === 'bucket'
    ? restorePointsUntil(context, time)
    : clusterNode(context)?.writtenDataUntil(time)

export async function awaitCopyHere(context: WriterContext, awaited: AwaitedCopy): Promise<void> {
  if (!Object.hasOwn(ADVICE, awaited?.copy))
    throw invalidArgument('copy', "must be 'journal' or 'bucket'")
  const time = integer(awaited.time, 'time', 0, Number.MAX_SAFE_INTEGER)
  const name = prefixOf(context, awaited.copy) + String(time).padStart(16, '0')
  // A later estimate moves on with the clock, so the first one is kept.
  if ((await context.state.get('node', name)) !== undefined) return
  const until = await untilOf(context, awaited)
  if (until !== undefined) await context.state.set('node', name, Buffer.from(String(until)), -1)
}

/** Also removes the records of the waits that have ended. */
export async function overdueCopies(context: WriterContext, now = dateNow()): Promise<Problem[]> {
  const isOverdue = async (copy: AwaitedCopy['copy']): Promise<boolean> => {
    const prefix = prefixOf(context, copy)
    for await (const page of context.state.list('node', prefix)) {
      for (const { name, value } of page) {
        if (now < Number(Buffer.from(value).toString()) + GRACE_MS) return false
        const time = Number(name.slice(prefix.length))
        if ((await untilOf(context, { copy, time })) !== undefined) return true
        // The list must not wait for a write. The next check repeats one that fails.
        if (context.access.maySaveState)
          context.state.set('node', name, undefined, -1).catch(() => {})
      }
    }
    return false
  }
  const found: Problem[] = []
  const [code, { node }] = ['ERASURE_INCOMPLETE' as const, context.session.health]
  if (await isOverdue('journal')) found.push({ code, message: ADVICE.journal })
  if (await isOverdue('bucket'))
    found.push({ code, ...(node && { name: `node ${node}` }), message: ADVICE.bucket })
  return found
}

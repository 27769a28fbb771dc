// The option `since`: checks that the log begins with the events of a trusted head.
import { hash } from 'node:crypto'
import type { StoreContext } from '../core/context.js'
import { CodedError, fromNative, hasCode } from '../core/errors/errors.js'
import type {} from '../core/read/options.js'
import type { Session } from '../core/read/session.js'
import { type HeadText, leftSize } from '../proof/signed-formats.js'
import type { VerifyReport } from '../types/index.js'
import { TREE_HEAD } from './calls.js'
import { base64, withCatchUp } from './proving.js'
import type { CheckedVerifyOptions } from './verify.js'
import { verify } from './verify.js'

/** The most leaves that the engine hashes in one call, so that an abort need not wait long. */
export const STEP_LEAVES = 1 << 16

/** Checks a trusted head against the Merkle tree that the writer has saved, without recomputing the tree. */
export function compareSince({ session, writer }: StoreContext, since: HeadText): Promise<void> {
  return check(session, since, async () => (await writer.call(TREE_HEAD, since.size)).root)
}

/** Verifies a store. If nothing is damaged, it also recomputes the root of `since` from all links. */
export async function verifySince(
  session: Session,
  options: CheckedVerifyOptions,
): Promise<VerifyReport> {
  const report = await verify(session, options)
  if (report.ok && options.since) await recompute(session, options.since, options.signal)
  return report
}

function recompute(
  session: Session,
  since: HeadText,
  signal: AbortSignal | undefined,
): Promise<void> {
  const rootOf = async (start: number, size: number): Promise<Uint8Array> => {
    signal?.throwIfAborted()
    if (size <= STEP_LEAVES) return await session.native.recomputeRoot(start, start + size)
    const left = leftSize(size)
    const children = [await rootOf(start, left), await rootOf(start + left, size - left)]
    return hash('sha256', Buffer.concat([Buffer.of(1), ...children]), 'buffer')
  }
  return check(session, since, () => rootOf(0, since.size))
}

async function check(
  session: Session,
  { size, root }: HeadText,
  rootOf: () => Promise<Uint8Array>,
): Promise<void> {
  const found = await withCatchUp(session, rootOf).catch((thrown: unknown) => {
    const error = fromNative(thrown)
    if (!hasCode(error, 'ERR_POSITION_AHEAD')) throw error
  })
  if (found !== undefined && base64(found) === root) return
  const problem =
    found === undefined
      ? `has fewer than the ${size} events of the trusted head: it was truncated, or an older backup was restored`
      : `does not begin with the ${size} events of the trusted head: they were changed or lost, or the head belongs to another store`
  const message = `The log ${problem}. Restore a backup that has them.`
  throw new CodedError({ code: 'ERR_CHECKPOINT_DIVERGED', message }, { position: size - 1 })
}

// Collects the problems that a store's writer can detect: damage, and its disk, journal and bucket.

import { readBucketRecord, restoredFrom } from '../bucket/record.js'
import { bucketBackup } from '../bucket/store/interface.js'
import type { Call } from '../core/calls/writer.js'
import type { StoreContext, WriterContext } from '../core/context.js'
import { messageOf } from '../core/errors/describe.js'
import { fromNative, hasCode } from '../core/errors/errors.js'
import { readEvents } from '../core/read/by-position.js'
import { verify } from '../integrity/verify.js'
import { incompleteErasures } from '../personal/erasure/incomplete-erasures.js'
import { readBinding } from '../personal/vault/binding-record.js'
import type { Damage, Problem } from '../types/index.js'
import type { WriterReport } from './calls.js'
import { exposedFilesOf, setAsideCopiesIn } from './of-files.js'

export const unknown = (name: string, message: string): Problem => ({
  code: 'UNKNOWN',
  name,
  message,
})

const NOT_THE_WRITER = unknown(
  'writer',
  'The store was opened only for reading, so its writer, bucket and journal and its running consumers are unknown here. Ask a process that writes the store, shares it or is connected to it.',
)

/** `ofCluster` has the problems that only a node's cluster knows. */
export async function writerReport(
  context: WriterContext,
  ofCluster?: Promise<Problem[]>,
): Promise<WriterReport> {
  const isReadOnly = !context.access.maySaveState
  const [ofFiles, ofDisk, ofBucket, ofJournal = [], binding] = await Promise.all([
    exposedFilesOf(context.directory),
    isReadOnly ? [NOT_THE_WRITER] : diskProblemOf(context),
    isReadOnly ? [] : unusedBucketOf(context),
    ofCluster,
    // If the binding to the vault or an erasure's record cannot be read, the store is damaged, which `damageOf()` reports.
    readBinding(context).catch(() => undefined),
  ])
  const ofErasures = await incompleteErasures(context).catch(() => [])
  const problems = [
    ...damageOf(context),
    ...ofDisk,
    ...ofFiles,
    ...(context.info.isNode ? await setAsideCopiesIn(context.directory) : []),
    ...journalProblemOf(context),
    ...ofJournal,
    ...ofBucket,
    ...ofErasures,
  ]
  // What the writer's last check has found in the store is older than this report.
  const own = context.session.health.conditions
  const conditions = own.known().filter((one) => one.scope !== 'store' || one.source !== own.source)
  return { problems, conditions, isReadOnly, isBoundToVault: binding !== undefined }
}

export function damageOf({ info: { damage } }: StoreContext): Problem[] {
  if (damage.length === 0) return []
  const message = `The store is damaged, and refuses writes: ${damage[0]?.reason}. Run 'tetralog verify' to learn what is affected, and then repair or restore it.`
  return [{ code: 'DAMAGED', message }]
}

export function journalProblemOf({ session: { health } }: StoreContext): Problem[] {
  const message = health.problem ?? health.writeProblem
  return message === undefined ? [] : [{ code: 'JOURNAL_FAILING', message }]
}

/** Reads where another process has found damage. An engine that meets it refuses writes from then on. */
export async function checkDamage(
  { session, info }: WriterContext,
  positions: Damage['positions'],
  { signal }: Call,
): Promise<void> {
  if (info.damage.length > 0) return
  try {
    if (positions === undefined)
      await verify(session, {
        entity: undefined,
        since: undefined,
        signal,
        onProgress: undefined,
        skipsCold: true,
      })
    else await readEvents(session, [...new Set([positions.from, positions.to])], false)
  } catch (error) {
    if (!hasCode(error, 'ERR_CORRUPT')) throw error
  }
}

async function diskProblemOf({ addon }: WriterContext): Promise<Problem[]> {
  const failing = (why: string): Problem[] => [
    { code: 'WRITER_FAILING', message: `The store cannot write. ${why}` },
  ]
  try {
    if (await addon.probeWriter()) return []
    return failing('One write has taken seconds, and has not finished yet. Check the disk.')
  } catch (error) {
    return failing(messageOf(fromNative(error)))
  }
}

async function unusedBucketOf(context: WriterContext): Promise<Problem[]> {
  const { directory } = context
  const bucket = bucketBackup(context)
  if (bucket !== undefined || directory === undefined) return []
  const record = await readBucketRecord(directory).catch(() => undefined)
  if (record === undefined) {
    const source = await restoredFrom(directory)
    const message = `The store was restored from ${source}, and has no bucket now, so nothing is uploaded. Give it that bucket or an empty prefix, or delete its file RESTORED if no backup is wanted.`
    return source === undefined ? [] : [{ code: 'BUCKET_UNUSED', message }]
  }
  const message = `Nothing is uploaded to ${record.url}, because the process that writes the store was opened with bucket: false, or --no-bucket. Give it the bucket, or delete the store's file BUCKET if the backup is no longer wanted.`
  return [{ code: 'BUCKET_UNUSED', message }]
}

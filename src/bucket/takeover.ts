// Overrides a prefix's objections to a directory, once. The permit is part of the lease, and ends with the next manifest.
import { PrefixCheck, type PrefixClaim } from './admission.js'
import type { BucketHistory } from './history.js'
import { type BucketLease, HeldLease } from './lease.js'
import type { Moment } from './source.js'

/** `before` must be free. Returns what is at stake, which is nothing if the prefix accepts the directory anyway. */
export async function takeOver(
  history: BucketHistory,
  claim: PrefixClaim,
  before: BucketLease | undefined,
  moment: Moment,
  dryRun: boolean,
): Promise<string[]> {
  const admission = await PrefixCheck.read(history, claim, before)
  const objections = await admission.objections(moment)
  if (objections.length > 0 && !dryRun) {
    const lease = await HeldLease.take(history.bucket, claim.holder, before, history.signal)
    lease.inherited.permit = admission.permit
    const { events } = moment.point.log
    if (events < (admission.point?.log.events ?? 0)) lease.inherited.cutTo = events
    await lease.release()
  }
  return objections.map(({ problem }) => problem)
}

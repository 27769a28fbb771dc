// Implements `tetralog takeover`, which lets a directory override a prefix's objections once. It stores a permit in the
// lease, and the next manifest invalidates that permit.
import { PrefixCheck, type PrefixClaim } from './admission.js'
import type { BucketHistory } from './history.js'
import { type BucketLease, HeldLease } from './lease.js'
import type { Moment } from './source.js'

/** The lease `before` must be free. Returns the problem of each objection, so none if the directory is accepted. */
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

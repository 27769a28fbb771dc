// Overrides a prefix's objections to a directory, once. The permit is part of the lease, and ends with the next manifest.
import { Admission, type Claim } from './admission.js'
import type { History } from './history.js'
import { type BucketLease, Lease } from './lease.js'
import type { Moment } from './source.js'

/** `before` must be free. Returns what is at stake, which is nothing if the prefix accepts the directory anyway. */
export async function takeOver(
  history: History,
  claim: Claim,
  before: BucketLease | undefined,
  moment: Moment,
  dryRun: boolean,
): Promise<string[]> {
  const admission = await Admission.read(history, claim, before)
  const objections = await admission.objections(moment)
  if (objections.length > 0 && !dryRun) {
    const lease = await Lease.take(history.bucket, claim.holder, before, history.signal)
    lease.inherited.permit = admission.permit
    const { events } = moment.point.log
    if (events < (admission.point?.log.events ?? 0)) lease.inherited.cutTo = events
    await lease.release()
  }
  return objections.map(({ problem }) => problem)
}

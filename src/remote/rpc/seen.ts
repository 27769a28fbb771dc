// Keeps reads monotonic across failover: a node accepts a client only once it has everything that the client has seen.
import { CodedError } from '../../core/errors/errors.js'
import type { Session } from '../../core/read/session.js'
import type { SeenState } from './handshake.js'

/** The epochs that limited clients see begin here, above those of any store. */
export const MIN_LIMITED_EPOCH = 2 ** 40

/**
 * Returns the start of an event's chain hash, or undefined if the event is damaged or compaction did not keep the hash.
 */
export function hashAt({ addon }: Session, position: number): string | undefined {
  try {
    return position < 0 ? undefined : Buffer.from(addon.linkStart(position)).toString('hex')
  } catch {
    return undefined
  }
}

/**
 * Catches up with what a client has seen, and rejects if this node cannot. Returns false if the log has permanently
 * lost the client's newest event or deletion, as after a restore.
 */
export async function reachSeen(
  session: Session,
  seen: SeenState,
  isLimited = false,
): Promise<boolean> {
  const { native, health, catchUp } = session
  // In a shared directory, this makes a reader catch up with the writer.
  await native.head()
  const lacksDeletions =
    seen.deletionEpoch > native.deletionEpoch || seen.expiries > native.expiries
  const isBehind = seen.newest > native.newest() || (lacksDeletions && !isLimited)
  const isOtherNode = seen.node !== health.node
  if (catchUp !== undefined && health.problem === undefined && (isBehind || isOtherNode)) {
    await catchUp()
    await native.head()
  } else if (
    catchUp !== undefined &&
    (isBehind || (isOtherNode && (seen.hasValues || isLimited)))
  ) {
    // The status counts neither values nor, for a limited client, all deletions. Only the journal could prove that this
    // copy has them.
    const message = `this node may lack what the client has seen. ${health.problem?.replace(/\.$/, '')}`
    throw new CodedError({ code: 'ERR_JOURNAL', message, retryable: true }, {})
  }
  if (seen.newest > native.newest()) return false
  if (!isLimited && !hasDeletions(session, seen)) return false
  const hash = hashAt(session, seen.newest)
  return hash === undefined || seen.hash === undefined || hash === seen.hash
}

/** Whether the log has the deletions that a client has seen. */
function hasDeletions({ addon }: Session, { deletionEpoch, epochHash }: SeenState): boolean {
  if (deletionEpoch >= MIN_LIMITED_EPOCH) return true
  const own = addon.epochHash(deletionEpoch)
  return own !== null && (deletionEpoch === 0 || own === epochHash)
}

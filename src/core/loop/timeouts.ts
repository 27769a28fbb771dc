// The long timeouts that no option sets, in milliseconds. Tests shrink them, so that they need not
// wait for a silent peer in real time. Nothing else changes them, and each thread has its own copy.

export const TIMEOUTS = {
  /** An outage is logged after this long. */
  longWait: 10_000,
  /** The time between a node's reports. */
  report: 10_000,
  /** The same while it holds a lease. Keep it well below `nodeGone`. */
  reportWithLease: 2500,
  /** A node loses its leases after this much silence. */
  nodeGone: 10_000,
  /** A node is listed as `away` after this much silence. */
  nodeAway: 30_000,
  /** The journal keeps its entries at least this long after a base, because a starting node is not listed yet. */
  nodeStart: 5000,
  /** A client counts a node on its own machine as stalled after this much silence. */
  nodeStalled: 10_000,
  /** How often an idle node compares its last applied entry with the journal's. */
  compareJournal: 10_000,
  /** The shortest timeout of a journal call. Giving up sooner would not help, since the retry waits for the same server. */
  journalCall: 10_000,
  /** How long the writer waits for the reply of a consumer's owner. Without one, a compaction overrules that owner. */
  ownerReply: 5000,
  /** A SQL projection's standby applies events that have waited this long, because the owner may be frozen or cut off. */
  stepIn: 1000,
  /** How long the writer waits for a projection's reply. Without one, a rule spares its events until the next run. */
  projectionReply: 5000,
  /** The longest time that a node stops applying its journal, so that its projections can apply events before they expire. */
  projectionCatchUp: 30_000,
  /** How long a command may keep others waiting for its lock. After that the next gets it, and the two run concurrently. */
  commandTurn: 1000,
  /** How long the first use of a fold waits for its record. A load must answer even if the writer does not. */
  needRecord: 1000,
  /** How long an opening reads events to check changed schemas. They may be in a bucket, or need a vault. */
  sampledEvents: 5000,
  /** How long a closing store stays readable for pending appends that may have to be compared with stored events. */
  reviewsAtClose: 10_000,
  /** How long an opening waits for its record of schemas or renames, which it then writes in the background. */
  startRecord: 5000,
  /** How long a call with `durability: 'bucket'` waits for its upload. */
  confirmation: 30_000,
  /** How long `problems()` waits for the writer. The consumers and the vault get twice as long. */
  problems: 5000,
  /** `problems()` asks the nodes to report if one has been quiet for this long. */
  nodeQuiet: 3000,
  /** A node is silent if it has not answered that for this long. */
  rollCall: 5000,
  /** The time between two checks for problems, and how long one that they find must last to be logged. */
  problemCheck: 5000,
  /** The longest pause before failed work is tried again, if its problem is listed until then. */
  listedRetry: 30_000,
  /** A handler that has been running for this long is a problem. */
  hungHandler: 60_000,
  /** The shortest time that a bucket's module gets to load. */
  moduleLoading: 10_000,
}

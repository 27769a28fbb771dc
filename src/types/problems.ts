// What `Store.problems()` reports.

/**
 * The kinds of {@link Problem}. Later releases may add others.
 *
 * - `DAMAGED`: a read has found damage, so the store refuses writes.
 * - `WRITER_FAILING`: nothing can be written, for example because the disk is full, or a sync has failed or does not end.
 * - `WRITER_UNREACHABLE`: the server, or the process that writes the shared directory, does not answer.
 * - `FILES_EXPOSED`: every user of the machine can read the store's files.
 * - `BUCKET_FAILING`: uploads fail, or cold events cannot be fetched.
 * - `BUCKET_UNUSED`: the store has a continuous backup, or was restored from one, but its writer has no bucket.
 * - `JOURNAL_FAILING`: the node does not follow its journal, so its reads fail or may be stale, or it cannot write to it.
 * - `JOURNAL_NEEDS_BACKUP`: the journal cannot be pruned, because no backup has its old entries.
 * - `BASE_MISSING`: the journal's database does not hold the whole store yet, so the nodes' directories are still needed.
 * - `COPY_SET_ASIDE`: a node had writes that its database has lost, as after a restore, and has set its files aside.
 * - `VAULT_FAILING`: the vault has one of these problems or is not the store's, or a process lacks its master key.
 * - `ERASURE_INCOMPLETE`: the last `erase()` of some subjects has returned reasons that do not end by themselves, or
 *   a journal or a bucket has kept erased data for longer than expected.
 * - `CONSUMER_STOPPED`: events are waiting for a consumer that no process runs.
 * - `CONSUMER_FAILING`: a consumer cannot run or save its progress, its events wait for the store, a handler has been
 *   running for over a minute, or a failing event holds up all its others.
 * - `CONSUMER_PAUSED`: none of a consumer's events succeed.
 * - `CONSUMER_PAUSED_MANUALLY`: a consumer was paused with `consumers.pause()`, and has not been resumed.
 * - `DEAD_LETTERS`: a consumer has given up on some events.
 * - `EVENTS_MISSED`: events expired, were lost or could not be decrypted before a consumer handled them, and that has
 *   not been acknowledged.
 * - `PROJECTION_STOPPED`: a projection has ended with an error, or events are waiting for a SQL projection that no
 *   process runs.
 * - `PROJECTION_FAILING`: a SQL projection is retrying, or has waited long for its database.
 * - `PROJECTION_OUTDATED`: the tables of a SQL projection differ from the log, as after a deletion that they could not
 *   follow.
 * - `RETENTION_HELD`: a retention rule keeps events that are due to expire, because something still needs them.
 * - `FOREIGN_FILE`: a process has left a file that the store's owner cannot write. It is only logged, when that process closes the store.
 * - `EPHEMERAL`: in production, the store's only copy is on overlayfs or tmpfs.
 * - `RECORDED_AHEAD`: the newest event was recorded in the future, so `recordedAt` stands still.
 * - `CLOCK_OFF`: a node's clock differs from those of the others, or the clock jumped before the newest restore point.
 * - `JOURNAL_UNSAFE`: the journal's server is set up so that it can lose or expose entries.
 * - `NODE_LINK`: a node refuses another's token or certificate, so their calls go through the journal.
 * - `SERVER_FILE`: a server's token file, certificate, JWT secret or key set is missing, invalid or expired.
 * - `SERVER_FAILING`: a server cannot accept connections, or has stopped.
 * - `NO_SNAPSHOT`: a fold's state cannot be saved, so every load replays its events.
 * - `FOLD_CHANGED`: a fold uses a state that another fold has saved, because its events have expired.
 * - `EVENT_UNDECRYPTABLE`: a projection or consumer has skipped an event that cannot be decrypted.
 * - `TASK_FAILING`: other background work, such as retention or compression, fails and is retried.
 * - `UNKNOWN`: this process cannot check some part of the store, such as a node that no longer reports, or a
 *   client whose token does not let it say what its problem is.
 */
export type ProblemCode =
  | 'DAMAGED'
  | 'WRITER_FAILING'
  | 'WRITER_UNREACHABLE'
  | 'FILES_EXPOSED'
  | 'BUCKET_FAILING'
  | 'BUCKET_UNUSED'
  | 'JOURNAL_FAILING'
  | 'JOURNAL_NEEDS_BACKUP'
  | 'BASE_MISSING'
  | 'COPY_SET_ASIDE'
  | 'VAULT_FAILING'
  | 'ERASURE_INCOMPLETE'
  | 'CONSUMER_STOPPED'
  | 'CONSUMER_FAILING'
  | 'CONSUMER_PAUSED'
  | 'CONSUMER_PAUSED_MANUALLY'
  | 'DEAD_LETTERS'
  | 'EVENTS_MISSED'
  | 'PROJECTION_STOPPED'
  | 'PROJECTION_FAILING'
  | 'PROJECTION_OUTDATED'
  | 'RETENTION_HELD'
  | 'FOREIGN_FILE'
  | 'EPHEMERAL'
  | 'RECORDED_AHEAD'
  | 'CLOCK_OFF'
  | 'JOURNAL_UNSAFE'
  | 'NODE_LINK'
  | 'SERVER_FILE'
  | 'SERVER_FAILING'
  | 'NO_SNAPSHOT'
  | 'FOLD_CHANGED'
  | 'EVENT_UNDECRYPTABLE'
  | 'TASK_FAILING'
  | 'UNKNOWN'

/** Something that is wrong with a store now. See {@link Store.problems}. */
export interface Problem {
  /** The kind of problem. */
  readonly code: ProblemCode
  /** What is wrong, and what to do. It quotes no decrypted data. */
  readonly message: string
  /** The consumer, projection or node that has the problem. For `RETENTION_HELD`, it is the hold, and for `UNKNOWN` the part that was not checked. */
  readonly name?: string
}

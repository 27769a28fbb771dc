//! What the raw store and the state log need to know of replication.

use std::sync::Weak;
use std::sync::atomic::AtomicU64;

use parking_lot::{Mutex, MutexGuard};

use super::Extent;

/// The name of a local, unreplicated value that exists as long as the state log has lost nothing.
pub(crate) const COMPLETE: &str = "complete";

/// Encodes [`COMPLETE`]: the log's number of repair stubs, if any. The value is valid only while
/// that number is unchanged, because a node that has lost events would compute different links from
/// the other nodes.
pub(crate) fn complete_value(stubs: u64) -> Vec<u8> {
    Some(stubs).filter(|stubs| *stubs > 0).map_or_default(|stubs| stubs.to_le_bytes().to_vec())
}

/// A node's replication state, apart from its backlog.
#[derive(Debug, Default)]
pub(crate) struct ReplicationState {
    /// The extent after the last applied change. After a crash, the log itself may be ahead of it.
    pub(crate) applied: Mutex<Extent>,
    /// See [`Precondition::changes`](super::Precondition::changes).
    pub(crate) changes: AtomicU64,
    /// Counts the changes in which another node changed a rule or removed a snapshot. Each aborts a
    /// running retention search.
    pub(crate) rule_changes: AtomicU64,
    /// Collects the entities that get an encrypted snapshot after a rule has looked for these. Its tombstone must
    /// not have their events. Counting them as `changes` would stop every rule in a busy cluster.
    pub(crate) newly_encrypted: Mutex<Weak<Mutex<Vec<String>>>>,
}

impl ReplicationState {
    /// Blocks the application of changes. Deletions from other nodes arrive without taking the
    /// local deletion lock.
    pub(crate) fn hold_changes(&self) -> MutexGuard<'_, Extent> {
        self.applied.lock()
    }
}

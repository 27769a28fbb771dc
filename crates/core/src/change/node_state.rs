//! What the raw store and the state log need to know of replication.

use std::sync::Weak;
use std::sync::atomic::AtomicU64;

use parking_lot::{Mutex, MutexGuard};

use super::Extent;

/// The name of a value that is not in the journal, and exists as long as the state log has lost nothing.
pub(crate) const COMPLETE: &str = "complete";

/// The value [`COMPLETE`] of a log: the number of its stubs, if it has any. It counts only with the same number,
/// because a node that has lost events which the others have would compute different links for new events.
pub(crate) fn complete_value(stubs: u64) -> Vec<u8> {
    Some(stubs)
        .filter(|stubs| *stubs > 0)
        .map(|stubs| stubs.to_le_bytes().to_vec())
        .unwrap_or_default()
}

/// The state of a log that is a node, beside its backlog.
#[derive(Debug, Default)]
pub(crate) struct NodePart {
    /// The log after the last change that was applied. After a crash the log itself may be further.
    pub(crate) applied: Mutex<Extent>,
    /// See [`Precondition::changes`](super::Precondition::changes).
    pub(crate) changes: AtomicU64,
    /// Those of them in which another node has changed a rule or removed a snapshot. They end a rule's search.
    pub(crate) rule_changes: AtomicU64,
    /// Collects the entities that get an encrypted snapshot after a rule has looked for these. Its tombstone must
    /// not have their events. Counting them as `changes` would stop every rule in a busy cluster.
    pub(crate) newly_encrypted: Mutex<Weak<Mutex<Vec<String>>>>,
}

impl NodePart {
    /// Keeps changes waiting. Those of other nodes bring deletions that have not taken the deletion lock here.
    pub(crate) fn hold_changes(&self) -> MutexGuard<'_, Extent> {
        self.applied.lock()
    }
}

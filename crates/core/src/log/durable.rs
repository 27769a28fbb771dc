//! Tracks how much of the log is durable, and performs the syncs.
//!
//! Invariant: after a failed sync, the store is poisoned before any thread can mistake a later sync
//! for success. The operating system reports such a failure only once, so syncs never overlap.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::{FairMutex, Mutex};

use super::end::LogPoint;
use super::shared::Shared;
use crate::error::Result;
use crate::segment::{HEADER_PAGE, Segment};

/// The written end of the log, and the synced one.
#[derive(Debug)]
pub(crate) struct SyncTracker {
    shared: Arc<Shared>,
    written: Mutex<LogPoint>,
    synced: Mutex<LogPoint>,
    /// Fair, so that a steady stream of syncs cannot starve another thread.
    syncing: FairMutex<()>,
}

impl SyncTracker {
    /// Starts from a fully synced log, which is how opening leaves it.
    pub(crate) fn new(shared: Arc<Shared>, start: &LogPoint) -> Self {
        Self {
            shared,
            written: Mutex::new(start.clone()),
            synced: Mutex::new(start.clone()),
            syncing: FairMutex::default(),
        }
    }

    pub(crate) fn set_written(&self, reached: LogPoint) {
        *self.written.lock() = reached;
    }

    /// Records the start of a new segment. Its header and the sealed segment before it must already
    /// be synced.
    pub(crate) fn set_started(&self, reached: &LogPoint) {
        self.set_written(reached.clone());
        *self.synced.lock() = reached.clone();
    }

    /// Offset up to which a segment is synced.
    pub(crate) fn synced_upto(&self, segment: &Segment) -> u64 {
        let synced = self.synced.lock();
        let same = synced.segment.header.number == segment.header.number;
        if same { synced.offset } else { HEADER_PAGE }
    }

    /// The synced end of the log.
    pub(crate) fn synced(&self) -> LogPoint {
        self.synced.lock().clone()
    }

    /// Whether a sync is under way that does not end within `timeout`.
    pub(crate) fn is_stalled(&self, timeout: Duration) -> bool {
        self.syncing.try_lock_for(timeout).is_none()
    }

    /// Syncs everything that is written.
    pub(crate) fn sync(&self) -> Result<()> {
        let written = self.written.lock().clone();
        self.reach(&written)
    }

    /// Syncs the log at least up to `target`. A failure poisons the store.
    pub(crate) fn reach(&self, target: &LogPoint) -> Result<()> {
        let _alone = self.syncing.lock();
        if let Some(error) = self.shared.poisoned() {
            return Err(error);
        }
        if self.synced.lock().covers(target) {
            return Ok(());
        }
        let written = self.written.lock().clone();
        if let Err(error) = written.segment.sync() {
            self.shared.poison(&error.to_string());
            return Err(self.shared.poisoned().unwrap_or(error));
        }
        self.shared.set_synced(written.next_position);
        let mut synced = self.synced.lock();
        if !synced.covers(&written) {
            *synced = written;
        }
        Ok(())
    }
}

//! The store's calls for subscribers and for read-only stores that tail a writer.

use std::sync::Arc;

use super::Store;
use crate::compact::has_old_key_index;
use crate::error::Result;
use crate::filter::Filter;
use crate::follow::Followers;
use crate::fs::wait_policy;
use crate::index::DeclaredIndexes;
use crate::query::{ReadSpec, Subject, missed};

impl Store {
    /// Creates the set of followers for one listener.
    pub fn followers(&self) -> Followers {
        Followers::new(Arc::clone(&self.raw.shared), self.raw.tailer.clone())
    }

    /// The position after the newest event, without reading the log.
    pub fn next_position(&self) -> u64 {
        self.raw
            .tailer
            .as_ref()
            .map_or_else(|| self.raw.shared.watermark(), |tailer| tailer.newest(&self.raw.shared))
    }

    /// Reads what the writer of another process has published, if that needs no waiting. Returns whether
    /// the store is up to date.
    pub fn catch_up_now(&self) -> bool {
        let Some(tailer) = &self.raw.tailer else { return true };
        wait_policy::without_waiting(|| tailer.refresh(&self.raw.shared)).is_ok()
    }

    /// Catches up like [`Store::catch_up_now`]. Returns a number that grows whenever events are appended, hidden or
    /// shown again, or `None` if the store is not up to date.
    pub fn change_count_now(&self) -> Option<u64> {
        let count = || self.raw.shared.watermark() + self.deletion_epoch() + self.expiries() as u64;
        self.catch_up_now().then(count)
    }

    /// Closes files that the writer in another process has replaced. Reads do this too, but an idle
    /// store would otherwise keep their disk space in use.
    pub fn release_replaced(&self) -> Result<()> {
        let Some(tailer) = &self.raw.tailer else { return Ok(()) };
        self.state().close_if_replaced()?;
        self.raw.fs().release_removed();
        if self.raw.shared.layout().declared.is_some() {
            DeclaredIndexes::release_removed(&self.raw.shared.layout().parts);
        }
        if tailer.has_new_manifest() || tailer.lacks_sealed_index(&self.raw.shared) {
            self.raw.with_view(|_| Ok(()))?;
            // A compaction replaces the key index last.
            if !has_old_key_index(&self.raw)? {
                tailer.adopt_all(&self.raw.shared);
            }
        }
        Ok(())
    }

    /// Number of events that a follower will miss because they have already expired. `spec` holds
    /// its filters and its current position.
    pub fn missed(&self, spec: &ReadSpec) -> Result<u64> {
        let (Subject::All | Subject::Query(_)) = spec.subject else { return Ok(0) };
        let (filters, positions) = (spec.filters(), spec.positions());
        // A consumer asks this of an event that it waits for. No index finds one that was purged without a record.
        if positions.end.saturating_sub(positions.start) == 1 && filters == [Filter::default()] {
            return self
                .raw
                .with_view(|view| Ok(view.tombstones().is_expired(positions.start).into()));
        }
        self.raw.with_view(|view| Ok(missed(view, filters, &positions)?.len()))
    }
}

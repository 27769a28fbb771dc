//! Pins the log and the state log at one moment.
//!
//! A backup may run in another process than the writer, so it takes no lock. It reads the end of the state log before
//! and after that of the log, and tries again until both readings agree.

use std::sync::Arc;

use crate::error::{Error, Result};
use crate::format::manifest::Manifest;
use crate::log::{Layout, LogPoint};
use crate::progress::WorkCounter;
use crate::raw::RawStore;
use crate::state::{Current, StateLog, StateStore};

/// The synced end of a log, and its segments at that moment.
#[derive(Debug)]
pub(super) struct SyncedLog {
    pub(super) layout: Arc<Layout>,
    pub(super) end: LogPoint,
    /// It has at least the features that the log had then.
    pub(super) manifest: Manifest,
}

impl SyncedLog {
    fn new(store: &RawStore, (layout, end): (Arc<Layout>, LogPoint)) -> Result<Self> {
        let manifest = Manifest::read(store.fs(), store.directory())?
            .ok_or_else(|| Error::copied_over(store.directory()))?;
        Ok(Self { layout, end, manifest })
    }

    /// Number of the tombstones before the end.
    pub(super) fn tombstone_count(&self) -> usize {
        let end = (self.end.segment.header.number, self.end.offset as u32);
        self.layout.tombstones.frames().partition_point(|frame| *frame < end)
    }
}

/// The segments of a log, and its synced end among them.
fn end_of(store: &RawStore) -> Result<(Arc<Layout>, LogPoint)> {
    loop {
        let before = store.shared().layout();
        let end = store.synced_end()?;
        let layout = store.shared().layout();
        // Otherwise a compaction may have purged events whose tombstone is after the end, or joined the end's segment.
        let mut pairs = before.segments.iter().zip(&layout.segments);
        if before.segments.len() == layout.segments.len()
            && pairs.all(|(old, new)| Arc::ptr_eq(old, new))
        {
            return Ok((layout, end));
        }
    }
}

/// The state log at the moment.
#[derive(Debug)]
pub(super) struct PinnedState {
    pub(super) store: Arc<StateStore>,
    pub(super) current: Current,
    pub(super) log: SyncedLog,
}

/// Both logs of a store at one moment.
#[derive(Debug)]
pub(super) struct Moment {
    pub(super) log: SyncedLog,
    /// `None` if there is no state log, or it is lost.
    pub(super) state: Option<PinnedState>,
}

impl Moment {
    pub(super) fn pin(
        store: &RawStore,
        values: StateLog<'_>,
        watch: &WorkCounter<'_>,
    ) -> Result<Self> {
        loop {
            if let Some(moment) = Self::try_pin(store, values)? {
                return Ok(moment);
            }
            watch.report()?;
        }
    }

    /// Returns `None` if a value was set meanwhile.
    fn try_pin(store: &RawStore, values: StateLog<'_>) -> Result<Option<Self>> {
        let Some((open, current)) = values.whole()? else {
            let log = SyncedLog::new(store, end_of(store)?)?;
            return Ok(values.whole()?.is_none().then_some(Self { log, state: None }));
        };
        // Catching up first keeps the time between the two readings short.
        store.synced_end()?;
        let before = end_of(open.store())?;
        let end = end_of(store)?;
        if open.store().synced_end()?.next_position != before.1.next_position
            || !values.is_current(&open)?
        {
            return Ok(None);
        }
        let state =
            PinnedState { log: SyncedLog::new(open.store(), before)?, store: open, current };
        Ok(Some(Self { log: SyncedLog::new(store, end)?, state: Some(state) }))
    }
}

//! Backups of an open store.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::Store;
use crate::backup::{Backup, Pin, run};
use crate::compact::due_for_offloading;
use crate::error::{AtPath, Error, Result};
use crate::fs::{DiskFs, Fs, SegmentFs};
use crate::log::Offloading;
use crate::maintenance;
use crate::progress::{Progress, WorkCounter};

impl Store {
    /// Syncs the log, and pins its files as they are then. Fails if the store is damaged.
    pub fn pin(&self) -> Result<Pin> {
        self.raw.check_open()?;
        Pin::new(&self.raw, self.state())
    }

    /// Makes appends, deletions and state changes fail with `error`. Passing `None` lifts the
    /// fence.
    pub fn fence(&self, error: Option<Error>) {
        self.raw.shared.fence(error);
    }

    /// Whether segments may be cold, so that a call may have to wait for the bucket.
    pub fn has_cold(&self) -> bool {
        self.raw.shared.has_cold.load(Ordering::Relaxed)
    }

    /// Records the status of offloading, so that a compaction of cold segments can wait for it.
    pub fn note_offloading(&self, offloading: Offloading) {
        self.raw.shared.has_cold.store(true, Ordering::Relaxed);
        *self.raw.shared.offloading.lock() = Some(offloading);
    }

    /// Whether [`Pin::due_for_offloading`] would name a segment.
    pub fn has_offloading_due(&self, local_bytes: u64) -> Result<bool> {
        Ok(!due_for_offloading(&self.raw.shared.layout(), local_bytes)?.is_empty())
    }

    /// Copies the store to a directory, as it is at the call. Later calls copy only what is new.
    pub fn backup(&self, directory: impl Into<PathBuf>, progress: &dyn Progress) -> Result<Backup> {
        let given = directory.into();
        let directory = std::path::absolute(&given).at(&given)?;
        let fs: Arc<dyn Fs> = Arc::new(DiskFs);
        self.backup_to(&fs, &directory, progress)
    }

    /// Backs up like [`Store::backup`], through a given file system.
    pub fn backup_to(
        &self,
        fs: &Arc<dyn Fs>,
        directory: &Path,
        progress: &dyn Progress,
    ) -> Result<Backup> {
        self.raw.check_open()?;
        // The previous backup may have been opened for writing and compressed.
        let fs = &SegmentFs::over(Arc::clone(fs), 0, None);
        loop {
            let view = self.raw.shared.view();
            match run(&self.raw, self.state(), fs, directory, &WorkCounter::new(progress)) {
                // A compaction replaced a segment meanwhile. The retry reuses the files already
                // copied.
                Err(error) if maintenance::was_replaced(&self.raw.shared, &view, &error)? => {}
                result => return result.map_err(|error| self.raw.shared.report_error(error)),
            }
        }
    }
}

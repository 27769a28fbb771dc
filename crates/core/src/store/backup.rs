//! Backups of an open store.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::Store;
use crate::backup::{Backup, Pin, run};
use crate::error::{AtPath, Error, Result};
use crate::fs::{CompressedFs, DiskFs, Fs};
use crate::maintenance;
use crate::progress::{Progress, WorkCounter};

impl Store {
    /// Syncs the log, and pins its files as they are then. Fails if the store is damaged.
    pub fn pin(&self) -> Result<Pin> {
        self.raw.check_open()?;
        Pin::new(&self.raw, self.state())
    }

    /// Makes appends, deletions and changes of values fail with an error, until it is called without one.
    pub fn fence(&self, error: Option<Error>) {
        self.raw.shared.fence(error);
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
        // Somebody may have opened the earlier backup for writing, and compressed it.
        let fs = &CompressedFs::over(Arc::clone(fs), 0);
        loop {
            let view = self.raw.shared.view();
            match run(&self.raw, self.state(), fs, directory, &WorkCounter::new(progress)) {
                // The writer has written a segment again meanwhile. What was copied is not copied again.
                Err(error) if maintenance::was_replaced(&self.raw.shared, &view, &error)? => {}
                result => return result.map_err(|error| self.raw.shared.report_error(error)),
            }
        }
    }
}

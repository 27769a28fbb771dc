//! The lock of a directory, for a caller that fills it without opening a store.

use std::path::Path;

use crate::error::{AtPath, Result};
use crate::fs::{DiskFs, Fs};
use crate::recovery::Lock;

/// Keeps writers out of a directory until it is dropped, or the process ends.
#[derive(Debug)]
pub struct DirectoryLock {
    _lock: Lock,
}

impl DirectoryLock {
    /// Takes the lock that a writer of this directory would take.
    ///
    /// # Errors
    ///
    /// Fails if somebody has the lock, or its file cannot be written.
    pub fn take(directory: &Path) -> Result<Self> {
        // Through a held directory, a new lock file gets the permissions of a store.
        let held = DiskFs.hold(directory, &[]).at(directory)?;
        Ok(Self { _lock: Lock::take(held.as_deref().unwrap_or(&DiskFs), directory)? })
    }
}

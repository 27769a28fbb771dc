//! The store's lock file, which records the process id of its holder.

use std::path::Path;
use std::sync::Arc;

use super::linked::{is_linked, separate};
use crate::error::{AtPath, Error, Result};
use crate::fs::{File, Fs, KEEPS_USED_FILES};

/// Name of the lock file.
pub(crate) const LOCK: &str = "LOCK";

/// A lock that is held until this is dropped.
#[derive(Debug)]
pub(crate) struct Lock {
    file: Arc<dyn File>,
    is_noted: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Taker {
    Writer,
    Trusting,
    Repair,
}

impl Lock {
    /// Takes the lock, and writes this process's id into it. Fails if the last holder may still be
    /// running where the lock does not reach.
    pub(crate) fn take(fs: &dyn Fs, directory: &Path) -> Result<Self> {
        Self::take_noted(fs, directory, Taker::Writer)
    }

    /// Like [`Lock::take`], but relies on the file system's lock alone.
    pub(crate) fn take_over(fs: &dyn Fs, directory: &Path) -> Result<Self> {
        Self::take_noted(fs, directory, Taker::Trusting)
    }

    fn take_noted(fs: &dyn Fs, directory: &Path, taker: Taker) -> Result<Self> {
        let mut lock = Self::take_unnoted(fs, directory, taker)?;
        lock.file.note_lock_holder(Some(std::process::id())).at(&directory.join(LOCK))?;
        lock.is_noted = true;
        Ok(lock)
    }

    /// Takes the lock for a repair, which may have to leave all files as they are.
    pub(crate) fn take_for_repair(fs: &dyn Fs, directory: &Path) -> Result<Self> {
        Self::take_unnoted(fs, directory, Taker::Repair)
    }

    fn take_unnoted(fs: &dyn Fs, directory: &Path, taker: Taker) -> Result<Self> {
        let path = directory.join(LOCK);
        let mut file = fs.lock(&path).at(&path)?;
        if taker != Taker::Trusting && file.as_deref().is_some_and(File::may_be_held_elsewhere) {
            return Err(Error::MayBeLocked { path: directory.to_owned() });
        }
        if file.as_deref().is_some_and(is_linked) {
            // The lock must not exclude processes that open the linked copy.
            if KEEPS_USED_FILES {
                // Nobody can remove a lock file that is open. So this fails if another process has
                // got in between, and the next attempt reports that.
                drop(file);
                let _ = fs.remove(&path);
            } else {
                // The old lock is held until the new one is taken.
                separate(fs, &path)?;
            }
            file = fs.lock(&path).at(&path)?;
        }
        file.map(|file| Self { file, is_noted: false }).ok_or_else(|| Error::Locked {
            path: directory.to_owned(),
            pid: fs.lock_holder(&path),
            repairing: taker == Taker::Repair,
        })
    }
}

impl Drop for Lock {
    /// Clears the process id, because the next holder may not write its own.
    fn drop(&mut self) {
        if self.is_noted {
            let _ = self.file.note_lock_holder(None);
        }
    }
}

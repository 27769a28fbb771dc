//! The empty file that says that a state log has taken the place of one that had lost values. The new one
//! is whole, so nothing else would tell a verification of the damage. A repair tells it, and removes the
//! file.

use super::DIRECTORY;
use crate::error::{AtPath, Result};
use crate::fs;
use crate::raw::RawStore;

/// The file's name in the directory of state logs.
pub(super) const NAME: &str = "LOSS";

pub(super) fn note(outer: &RawStore) -> Result<()> {
    let path = outer.directory().join(DIRECTORY).join(NAME);
    fs::replace(outer.fs(), &path, &[]).at(&path)
}

pub(super) fn is_noted(outer: &RawStore) -> Result<bool> {
    let path = outer.directory().join(DIRECTORY).join(NAME);
    Ok(outer.fs().kind(&path).at(&path)?.is_some())
}

pub(super) fn clear(outer: &RawStore) -> Result<()> {
    if !is_noted(outer)? {
        return Ok(());
    }
    let directory = outer.directory().join(DIRECTORY);
    let path = directory.join(NAME);
    outer.fs().remove(&path).at(&path)?;
    outer.fs().sync_dir(&directory).at(&directory)
}

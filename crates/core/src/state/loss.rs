//! The file that says that a state log has taken the place of one that had lost values. The new one
//! is intact, so nothing else would reveal the damage to a verification. A repair reports it, and
//! removes the file.

use super::DIRECTORY;
use crate::error::{AtPath, Result};
use crate::fs::{self, OpenMode};
use crate::raw::RawStore;

/// The file's name in the directory of state logs.
pub(super) const NAME: &str = "LOSS";

/// The file's content if the damage was tampering. Otherwise it is empty.
const TAMPERED: &[u8] = b"tampered\n";

pub(super) fn note(outer: &RawStore, is_tampered: bool) -> Result<()> {
    let path = outer.directory().join(DIRECTORY).join(NAME);
    let content = if is_tampered || was_tampering(outer)? { TAMPERED } else { &[] };
    fs::replace(outer.fs(), &path, content).at(&path)
}

/// Whether the file is there, and says that a state log was tampered with.
pub(super) fn was_tampering(outer: &RawStore) -> Result<bool> {
    let path = outer.directory().join(DIRECTORY).join(NAME);
    let length = || outer.fs().open(&path, OpenMode::Read).and_then(|file| file.length()).at(&path);
    Ok(is_noted(outer)? && length()? > 0)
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

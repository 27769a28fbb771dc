//! The marker file `LOSS`. After a damaged state log is replaced, the new one is intact, so only
//! this file tells verification that values were lost. A repair reports the loss and removes the
//! file.

use super::DIRECTORY;
use crate::error::{AtPath, Result};
use crate::fs::{self, OpenMode};
use crate::raw::RawStore;

/// The file's name in the directory of state logs.
pub(super) const NAME: &str = "LOSS";

/// Why values were lost, in order of increasing severity. The file keeps the most severe cause.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Cause {
    Damage,
    /// The state log was older than the log, or of another history.
    Mismatch,
    Tampering,
}

impl Cause {
    fn text(self) -> &'static [u8] {
        match self {
            Self::Damage => b"",
            Self::Mismatch => b"mismatch\n",
            Self::Tampering => b"tampered\n",
        }
    }
}

pub(super) fn note(outer: &RawStore, new: Cause) -> Result<()> {
    let path = outer.directory().join(DIRECTORY).join(NAME);
    let gravest = cause(outer)?.map_or(new, |noted| noted.max(new));
    fs::replace(outer.fs(), &path, gravest.text()).at(&path)
}

/// The cause in the file, if that is there.
pub(super) fn cause(outer: &RawStore) -> Result<Option<Cause>> {
    if !is_noted(outer)? {
        return Ok(None);
    }
    let (path, mut text) = (outer.directory().join(DIRECTORY).join(NAME), [0; 16]);
    let file = outer.fs().open(&path, OpenMode::Read).at(&path)?;
    let length = file.read_at(&mut text, 0).at(&path)?;
    let is_noted = |cause: &Cause| text.get(..length) == Some(cause.text());
    Ok([Cause::Damage, Cause::Mismatch].into_iter().find(is_noted).or(Some(Cause::Tampering)))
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

//! Classifies the file names in a store's directory as the store's own, ignorable or foreign.

use std::path::Path;

use super::aside::DAMAGED;
use super::{LOCK, TORN};
use crate::error::{AtPath, Error, Result};
use crate::format::{manifest, published};
use crate::fs::{Fs, through_link};

/// The marker file that exists in a backup until its first run is complete.
pub(crate) const UNFINISHED: &str = "UNFINISHED";
/// The file from which a node's id is derived.
pub(crate) const NODE: &str = "NODE";
const SEGMENTS: &str = "segments";
/// Names that may exist in a directory before a store is made there.
const OWN: [&str; 18] = [
    LOCK,
    "LINK",
    crate::log::RESERVE,
    NODE,
    "WRITER",
    "BUCKET",
    "BUCKET.tmp",
    "LOCK.tmp",
    published::NAME,
    "HEAD.tmp",
    manifest::NAME,
    "MANIFEST.tmp",
    SEGMENTS,
    "runs",
    TORN,
    DAMAGED,
    crate::format::state::DIRECTORY,
    UNFINISHED,
];
/// Names that file systems and file managers put into any directory. Names that begin with a dot
/// are ignored too.
const SYSTEM_FILES: [&str; 5] =
    ["lost+found", "Thumbs.db", "desktop.ini", "System Volume Information", "$RECYCLE.BIN"];

/// Finds a name that shows that the directory is used for something else.
pub(crate) fn find_foreign(names: &[String]) -> Option<&String> {
    names.iter().find(|name| {
        !name.starts_with('.') && !OWN.iter().chain(&SYSTEM_FILES).any(|known| known == name)
    })
}

/// Fails early if one of the store's subdirectories is a symbolic link. Writes there would fail
/// later, some of them unnoticed.
pub(crate) fn refuse_linked_folders(fs: &dyn Fs, directory: &Path) -> Result<()> {
    let mut names = [SEGMENTS, "runs", crate::format::state::DIRECTORY].into_iter();
    match names.find(|name| fs.is_symbolic_link(&directory.join(name))) {
        Some(name) => Err(Error::io(directory, &through_link(Path::new(name)))),
        None => Ok(()),
    }
}

/// Rejects a store whose file names have changed letter case, as happens on file systems that do
/// not preserve it.
pub(super) fn refuse_changed_case(fs: &dyn Fs, directory: &Path) -> Result<()> {
    let names = fs.list(directory).at(directory)?;
    let found = |own: &str| names.iter().find(|name| name.eq_ignore_ascii_case(own));
    let is_store = found(manifest::NAME).is_some() && found(SEGMENTS).is_some();
    let is_wrong = |own: &&str| !names.iter().any(|name| name == own);
    let wrong = OWN.iter().copied().filter(is_wrong);
    let wrong: Vec<_> =
        wrong.filter_map(|own| Some(format!("'{}' to '{own}'", found(own)?))).collect();
    if !is_store || wrong.is_empty() {
        return Ok(());
    }
    let reason = "the names of the store's files have a different letter case, as some file systems and archives leave them";
    Err(Error::format(directory, format!("{reason}: rename {}", wrong.join(", "))))
}

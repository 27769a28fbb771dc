//! Manages the files that recovery and repair have set aside. They may contain events that were
//! deleted later.

use std::path::{Path, PathBuf};

use super::TORN;
use crate::error::{AtPath, Error, Result};
use crate::fs::{Fs, Kind, OpenMode, remove_all};

/// The directory for files that were damaged or did not belong to the log. Each incident gets its
/// own subdirectory.
pub(crate) const DAMAGED: &str = "damaged";

/// Chooses an unused directory for files to set aside. Returns its path, and the directories that
/// must be created for it.
pub(crate) fn new_directory(fs: &dyn Fs, directory: &Path) -> Result<(PathBuf, Vec<PathBuf>)> {
    let all = directory.join(DAMAGED);
    for nth in 1..1_000_000 {
        let folder = all.join(format!("{nth:04}"));
        if fs.kind(&folder).at(&folder)?.is_none() {
            let mut missing = vec![folder.clone(), folder.join("segments")];
            if fs.kind(&all).at(&all)?.is_none() {
                missing.insert(0, all);
            }
            return Ok((folder, missing));
        }
    }
    Err(Error::format(&all, "holds too many directories; remove old ones"))
}

/// Removes everything that was set aside in a store, and returns its size in bytes.
pub(crate) fn remove_aside(fs: &dyn Fs, directory: &Path, dry_run: bool) -> Result<u64> {
    let mut bytes = 0;
    for path in [TORN, DAMAGED].map(|name| directory.join(name)) {
        bytes += bytes_in(fs, &path)?;
        if !dry_run {
            remove_all(fs, &path).at(&path)?;
        }
    }
    if bytes > 0 && !dry_run {
        fs.sync_dir(directory).at(directory)?;
    }
    Ok(bytes)
}

/// Returns the size of a file or directory tree, or 0 if it does not exist.
pub(crate) fn bytes_in(fs: &dyn Fs, path: &Path) -> Result<u64> {
    match fs.kind(path).at(path)? {
        None => Ok(0),
        Some(Kind::File) => {
            let file = fs.open(path, OpenMode::Read).at(path)?;
            file.stored_length().map_or_else(|| file.length(), Ok).at(path)
        }
        Some(Kind::Directory) => {
            let names = fs.list(path).at(path)?;
            names.iter().map(|name| bytes_in(fs, &path.join(name))).sum()
        }
    }
}

//! Removes files that are in use, on platforms that refuse to do so.
//!
//! Windows cannot remove a file that a process has mapped, nor the directory that contains it, but it can move
//! the file. So the file is moved into the store's `.removed/` directory, and deleted from there as soon as
//! possible. The store never reads the files in that directory.

use std::io;
use std::path::{Path, PathBuf};

use super::system::Folder;
use crate::error::format_uuid;
use crate::random;

/// Whether files that are in use cannot be removed.
pub const KEEPS_USED_FILES: bool = cfg!(windows);

const FOLDER: &str = ".removed";

/// Moves a file of a store out of the way. Returns its new name in the store's directory.
fn move_away(store: &Folder, (folder, name): (&Folder, &Path)) -> io::Result<PathBuf> {
    let away = Path::new(FOLDER).join(format_uuid(&random::uuid(random::fill)));
    loop {
        store.create_folder(Path::new(FOLDER), 0o700)?;
        if store.is_link(Path::new(FOLDER)) {
            return Err(super::through_link(Path::new(FOLDER)));
        }
        match folder.rename(name, (store, &away)) {
            // Another thread removed the directory while it was empty. Try again.
            Err(error)
                if error.kind() == io::ErrorKind::NotFound && folder.kind(name)?.is_some() => {}
            moved => return moved.map(|()| away),
        }
    }
}

/// Frees a file's name at once, and removes the file if nobody uses it.
pub(super) fn remove(store: &Folder, file: (&Folder, &Path)) -> io::Result<()> {
    move_away(store, file)?;
    finish(store);
    Ok(())
}

/// Replaces a file that is in use. If that fails, the old file is moved back.
pub(super) fn replace(
    store: &Folder,
    from: (&Folder, &Path),
    to: (&Folder, &Path),
) -> io::Result<()> {
    let old = move_away(store, to)?;
    from.0.rename(from.1, to).inspect_err(|_| {
        let _ = store.rename(&old, to);
    })?;
    finish(store);
    Ok(())
}

/// Deletes the moved files that are no longer in use. Returns how many remain.
pub(super) fn finish(store: &Folder) -> u64 {
    let Ok(folder) = store.own_folder(Path::new(FOLDER)) else { return 0 };
    for name in folder.list().unwrap_or_default() {
        let _ = folder.remove(Path::new(&name));
    }
    // A removal may succeed, and take effect only when the file is closed.
    let left = folder.list().map_or(0, |names| names.len());
    if left == 0 {
        let _ = store.remove(Path::new(FOLDER));
    }
    left as u64
}

#[cfg(test)]
#[expect(clippy::disallowed_methods, reason = "the tests look at real files")]
mod tests {
    use std::fs;

    use super::super::system::WORKING_DIRECTORY;
    use super::*;

    #[test]
    fn a_file_replaces_another_one_or_leaves_it_in_its_place() {
        let directory = tempfile::tempdir().unwrap();
        let store = WORKING_DIRECTORY.folder(directory.path()).unwrap();
        let (from, to) = (Path::new("new.tmp"), Path::new("a.run"));
        fs::write(directory.path().join(to), "old").unwrap();
        fs::write(directory.path().join(from), "new").unwrap();
        replace(&store, (&store, from), (&store, to)).unwrap();
        assert_eq!(store.list().unwrap(), ["a.run"]);
        assert!(replace(&store, (&store, from), (&store, to)).is_err());
        assert_eq!(fs::read(directory.path().join(to)).unwrap(), b"new");
    }

    #[test]
    fn what_cannot_be_removed_is_counted_and_goes_later() {
        let directory = tempfile::tempdir().unwrap();
        let store = WORKING_DIRECTORY.folder(directory.path()).unwrap();
        // No system removes a directory that has a file.
        fs::create_dir_all(directory.path().join("used/inner")).unwrap();
        remove(&store, (&store, Path::new("used"))).unwrap();
        assert_eq!(store.list().unwrap(), [FOLDER]);
        assert_eq!(finish(&store), 1);
        let away = fs::read_dir(directory.path().join(FOLDER)).unwrap().next().unwrap().unwrap();
        fs::remove_dir(away.path().join("inner")).unwrap();
        assert_eq!(finish(&store), 0);
        assert_eq!(store.list().unwrap(), [] as [String; 0]);
    }
}

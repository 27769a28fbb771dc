//! Detects when the directory of an open store, or a file that only this process may replace, is moved or
//! replaced.
//!
//! An operator may rename or delete the directory, restore a backup over it, change a link to it, or mount a
//! volume over it. The path then resolves to other files or to none, and writes to the open files would be lost.
//!
//! It also detects a second writer, which can take the lock if the directory is shared through a file system whose
//! locks do not reach the other side, such as FUSE or 9p.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

use super::OpenMode;
use super::permissions::FilePermissions;
use super::removals::{self, KEEPS_USED_FILES};
use super::system::{self, Folder, Identity, WORKING_DIRECTORY};

/// The directory of an open store.
#[derive(Debug)]
pub(super) struct StoreDirectory {
    /// The absolute path, because the process may change its working directory.
    path: PathBuf,
    folder: Arc<Folder>,
    identity: Identity,
    /// Names of the files that only this process may replace.
    kept: &'static [&'static str],
    /// Identities of those that exist, by name.
    held: Mutex<Vec<(PathBuf, Identity)>>,
    /// The name of the lock file and what this process wrote into it, while it holds the lock.
    lock_note: Mutex<Option<(PathBuf, String)>>,
    /// Whether the last check found the directory or a file of it gone.
    lost: AtomicBool,
    /// The permissions for new files. They are loaded lazily, because readers do not need them.
    permissions: OnceLock<Option<FilePermissions>>,
    /// The first new file that the store's owner cannot use.
    foreign: Mutex<Option<PathBuf>>,
}

impl StoreDirectory {
    /// Holds a directory. New files get these permissions, or else those of the files that are there.
    pub(super) fn new(
        path: &Path,
        kept: &'static [&'static str],
        permissions: Option<FilePermissions>,
    ) -> io::Result<Self> {
        let path = std::path::absolute(path)?;
        let folder = WORKING_DIRECTORY.folder(&path)?;
        Ok(Self {
            permissions: permissions
                .map_or_else(OnceLock::new, |permissions| Some(permissions).into()),
            foreign: Mutex::default(),
            identity: folder.identity(Path::new("."))?,
            folder: Arc::new(folder),
            path,
            kept,
            held: Mutex::default(),
            lock_note: Mutex::default(),
            lost: AtomicBool::new(false),
        })
    }

    /// The handle of the directory.
    pub(super) fn folder(&self) -> &Arc<Folder> {
        &self.folder
    }

    pub(super) fn permissions(&self) -> Option<&FilePermissions> {
        self.permissions.get_or_init(|| FilePermissions::of_store(&self.folder)).as_ref()
    }

    /// Notes whether the store's owner can use a new file.
    pub(super) fn note_made(&self, name: &Path, is_usable: bool) {
        if !is_usable {
            self.foreign.lock().get_or_insert_with(|| self.path.join(name));
        }
    }

    pub(super) fn foreign_file(&self) -> Option<PathBuf> {
        self.foreign.lock().clone()
    }

    fn is_kept(&self, name: &Path) -> bool {
        self.kept.iter().any(|kept| Path::new(kept) == name)
    }

    /// Returns the identity of an opened file. If only this process may replace the file, the first one
    /// is remembered. After that only [`StoreDirectory::replace`] changes it: another thread may have
    /// replaced the file since it was opened.
    pub(super) fn hold(&self, name: &Path, file: &fs::File) -> io::Result<Identity> {
        let identity = Identity::of(file)?;
        if self.is_kept(name) {
            let mut held = self.held.lock();
            if held.iter().all(|(other, _)| other != name) {
                held.push((name.to_owned(), identity));
            }
        }
        Ok(identity)
    }

    /// Renames a file of the store, even if the target is in use.
    pub(super) fn rename(&self, from: (&Folder, &Path), to: (&Folder, &Path)) -> io::Result<()> {
        match from.0.rename(from.1, to) {
            Err(error) if KEEPS_USED_FILES && error.kind() == io::ErrorKind::PermissionDenied => {
                removals::replace(&self.folder, from, to).map_err(|_| error)
            }
            renamed => renamed,
        }
    }

    /// Replaces a file by another one of the directory.
    pub(super) fn replace(&self, from: &Path, to: &Path) -> io::Result<()> {
        if !self.is_kept(to) {
            return self.rename((&self.folder, from), (&self.folder, to));
        }
        // While this lock is held, `check_unmoved` skips these files.
        let mut held = self.held.lock();
        let identity = self.folder.identity(from)?;
        self.rename((&self.folder, from), (&self.folder, to))?;
        held.retain(|(other, _)| other != to);
        held.push((to.to_owned(), identity));
        Ok(())
    }

    /// Fails if the directory, or a file that only this process may replace, is no longer where it
    /// was, or if another process has taken the lock.
    pub(super) fn check_unmoved(&self) -> io::Result<()> {
        check_identity((&WORKING_DIRECTORY, &self.path), self.identity, "the store's directory")?;
        if let Some(held) = self.held.try_lock() {
            held.iter().try_for_each(|(name, identity)| self.check_file(name, *identity))?;
        }
        self.check_lock_note(self.lock_note.lock().as_ref())
    }

    pub(super) fn expect_lock_note(&self, name: &Path, note: String) {
        *self.lock_note.lock() = Some((name.to_owned(), note));
    }

    /// Stops checking the lock file, and fails if it is no longer this process's.
    pub(super) fn forget_lock_note(&self) -> io::Result<()> {
        self.check_lock_note(self.lock_note.lock().take().as_ref())
    }

    /// Fails if the lock file has other contents. An error in reading it proves nothing, and is ignored.
    fn check_lock_note(&self, expected: Option<&(PathBuf, String)>) -> io::Result<()> {
        let Some((name, note)) = expected else { return Ok(()) };
        let mut bytes = [0; 64];
        // The file is opened again each time, because that makes such file systems drop their cached pages.
        let read = (self.folder.open(name, OpenMode::Read))
            .and_then(|file| system::read_at(&file, &mut bytes, 0));
        match read {
            Ok(length) if !bytes.get(..length).unwrap_or_default().starts_with(note.as_bytes()) => {
                Err(displaced())
            }
            _ => Ok(()),
        }
    }

    /// Fails if a name in the directory resolves to a different file. A lookup through the directory handle
    /// takes half as long as one by full path.
    fn check_file(&self, name: &Path, identity: Identity) -> io::Result<()> {
        let last = name.file_name().unwrap_or_default().to_string_lossy();
        check_identity((&self.folder, name), identity, &last)
    }

    /// Like [`StoreDirectory::check_unmoved`], and checks another file too. After a failure, nothing is
    /// written to the store's files until a later check succeeds.
    pub(super) fn check(&self, name: &Path, identity: Identity) -> io::Result<()> {
        let found = self.check_unmoved().and_then(|()| self.check_file(name, identity));
        self.lost.store(found.is_err(), Ordering::Relaxed);
        found
    }

    /// Fails if the last check failed.
    pub(super) fn check_lost(&self) -> io::Result<()> {
        if self.lost.load(Ordering::Relaxed) { Err(gone("the store's directory")) } else { Ok(()) }
    }
}

/// Fails if a path in a folder leads to another file or directory, or to none. Other errors are
/// ignored, because they prove neither.
fn check_identity(
    (folder, path): (&Folder, &Path),
    identity: Identity,
    name: &str,
) -> io::Result<()> {
    use io::ErrorKind::{NotADirectory, NotFound, StaleNetworkFileHandle};
    match folder.identity(path) {
        Ok(found) if found != identity => Err(gone(name)),
        Err(error) if matches!(error.kind(), NotFound | NotADirectory | StaleNetworkFileHandle) => {
            Err(gone(name))
        }
        _ => Ok(()),
    }
}

fn gone(name: &str) -> io::Error {
    io::Error::new(
        io::ErrorKind::StaleNetworkFileHandle,
        format!(
            "{name} was renamed, removed or replaced while the store was open: put it back, or close the store and \
             open it again"
        ),
    )
}

fn displaced() -> io::Error {
    io::Error::new(
        io::ErrorKind::StaleNetworkFileHandle,
        "another process has opened the store for writing, or has copied files over it: close the store. Locks do \
         not reach across a folder that is shared with a container or a virtual machine, so use such a folder from \
         one side only",
    )
}

#[cfg(test)]
#[expect(
    clippy::disallowed_methods,
    reason = "a test plays the part of other threads and programs"
)]
mod tests {
    use super::*;

    const NAME: &str = "MANIFEST";

    /// A held directory, and its kept file, which was opened once.
    fn example(root: &Path) -> (StoreDirectory, fs::File) {
        fs::write(root.join(NAME), "old").unwrap();
        fs::write(root.join("next"), "new").unwrap();
        let directory = StoreDirectory::new(root, &[NAME], None).unwrap();
        let file = fs::File::open(root.join(NAME)).unwrap();
        directory.hold(Path::new(NAME), &file).unwrap();
        (directory, file)
    }

    #[test]
    fn a_file_that_is_replaced_while_another_thread_opens_it_is_still_in_place() {
        let root = tempfile::tempdir().unwrap();
        let (directory, opened_before) = example(root.path());
        directory.replace(Path::new("next"), Path::new(NAME)).unwrap();
        directory.hold(Path::new(NAME), &opened_before).unwrap();
        directory.check_unmoved().unwrap();
    }

    #[test]
    #[cfg_attr(windows, ignore = "files have no identity there")]
    fn reading_a_file_that_another_program_has_replaced_does_not_hide_that() {
        let root = tempfile::tempdir().unwrap();
        let (directory, _old) = example(root.path());
        fs::rename(root.path().join("next"), root.path().join(NAME)).unwrap();
        let foreign = fs::File::open(root.path().join(NAME)).unwrap();
        directory.hold(Path::new(NAME), &foreign).unwrap();
        assert!(
            directory.check_unmoved().unwrap_err().to_string().contains("MANIFEST was renamed")
        );
    }
}

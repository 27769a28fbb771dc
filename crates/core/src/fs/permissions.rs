//! Gives new files the owner, group and mode of the store that they belong to.
//!
//! A store may be written by a user other than its service, such as root running a compaction. The service must
//! be able to use the new files, and they must not be readable more widely than the existing ones.

use std::fs;
use std::io;
use std::path::Path;

use super::system::Folder;

/// Files that every store has. The first one found supplies the mode for new files.
#[cfg(unix)]
const FILES: [&str; 3] = ["MANIFEST", "HEAD", "LOCK"];

/// Owner, group and modes of a store's files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FilePermissions {
    owner: u32,
    group: u32,
    /// The modes of files and directories. `None` uses the process's default.
    files: Option<u32>,
    folders: Option<u32>,
}

impl FilePermissions {
    /// The mode for creating a file, which keeps other users out until the final permissions are set.
    pub(super) fn first_mode(&self) -> u32 {
        self.files.map_or(0o666, |mode| mode & 0o600)
    }

    /// Sets the permissions of a new file, as far as this process may. Returns whether the store's owner
    /// can write to it.
    pub(super) fn apply_to_file(&self, file: &fs::File) -> bool {
        self.apply(file, self.files).unwrap_or(true)
    }

    /// Like [`FilePermissions::apply_to_file`], for a new directory.
    pub(super) fn apply_to_folder(&self, folder: &Folder) -> bool {
        let applied = folder.handle().and_then(|handle| self.apply(&handle, self.folders));
        applied.unwrap_or(true)
    }
}

/// Sets the owner and group of a new directory outside any store to those of its parent, if this process
/// may. So the parent's owner can use a store that root has made there.
#[cfg(unix)]
pub(super) fn inherit_owner(path: &Path) {
    use std::os::unix::fs::{MetadataExt, lchown};
    let around = path.parent().filter(|path| !path.as_os_str().is_empty());
    if let Ok(around) = fs::metadata(around.unwrap_or(Path::new(".")))
        && around.uid() != 0
    {
        let _ = lchown(path, Some(around.uid()), Some(around.gid()));
    }
}

#[cfg(not(unix))]
pub(super) fn inherit_owner(_path: &Path) {}

#[cfg(unix)]
impl FilePermissions {
    /// The permissions of the store in a directory, or of one that is going to be made there.
    pub(super) fn of_store(folder: &Folder) -> Option<Self> {
        use std::os::unix::fs::MetadataExt;
        let of = |folder: &Folder| folder.handle()?.metadata();
        let directory = of(folder).ok()?;
        let open = |name| folder.open(Path::new(name), super::OpenMode::Read).ok()?.metadata().ok();
        let file = FILES.into_iter().find_map(open);
        let segments = folder.folder(Path::new("segments")).and_then(|segments| of(&segments));
        // Root may have made the directory for the service.
        let owner = file.as_ref().filter(|_| directory.uid() == 0).unwrap_or(&directory);
        Some(Self {
            owner: owner.uid(),
            group: owner.gid(),
            files: file.as_ref().map(|file| file.mode() & 0o666),
            folders: segments.ok().map(|segments| segments.mode() & 0o2777),
        })
    }

    fn apply(&self, file: &fs::File, mode: Option<u32>) -> io::Result<bool> {
        use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
        let mut now = file.metadata()?;
        if (now.uid(), now.gid()) != (self.owner, self.group) {
            // Only root may change a file's owner. Others may choose among their own groups.
            if fchown(file, Some(self.owner), Some(self.group)).is_err() {
                let _ = fchown(file, None, Some(self.group));
            }
            now = file.metadata()?;
        }
        if let Some(mut mode) = mode {
            if now.gid() != self.group {
                // The group differs from the store's, so it gets only the rights of all other users.
                mode = mode & !0o070 | (mode & 0o007) << 3;
            }
            if now.mode() & 0o7777 != mode {
                // Some file systems have no modes.
                let _ = file.set_permissions(fs::Permissions::from_mode(mode));
                now = file.metadata()?;
            }
        }
        let is_shared = now.gid() == self.group && now.mode() & 0o020 != 0;
        Ok([0, now.uid()].contains(&self.owner) || is_shared || now.mode() & 0o002 != 0)
    }
}

#[cfg(not(unix))]
#[expect(clippy::unnecessary_wraps, clippy::unused_self, reason = "other systems have permissions")]
impl FilePermissions {
    pub(super) fn of_store(_folder: &Folder) -> Option<Self> {
        None
    }

    fn apply(&self, _file: &fs::File, _mode: Option<u32>) -> io::Result<bool> {
        Ok(true)
    }
}

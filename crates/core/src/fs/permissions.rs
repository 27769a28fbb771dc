//! Gives new files the owner, group and mode of the store that they belong to, whatever the umask. A new store is
//! closed to other users.
//!
//! A store may be written by a user other than its service, such as root running a compaction. The service must
//! be able to use the new files, and they must not be readable more widely than the existing ones.

use std::fs;
use std::io;
#[cfg(unix)]
use std::path::Path;

use super::system::Folder;

/// Files that every store has. The first one found supplies the mode for new files.
#[cfg(unix)]
const FILES: [&str; 3] = ["MANIFEST", "HEAD", "LOCK"];

/// The bit of a directory whose new files get its group.
#[cfg(unix)]
const SETGID: u32 = 0o2000;

/// Owner, group and modes of a store's files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FilePermissions {
    owner: u32,
    group: u32,
    /// The modes of files and directories.
    files: u32,
    folders: u32,
}

impl FilePermissions {
    /// The mode for creating a file, which keeps other users out until the final permissions are set.
    pub(super) fn first_mode(&self) -> u32 {
        self.files & 0o600
    }

    /// The mode for creating a directory. It is the final one, because a later change clears the setgid bit
    /// unless this process is in the group.
    pub(super) fn folder_mode(permissions: Option<&Self>) -> u32 {
        permissions.map_or(0o700, |own| own.folders)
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

#[cfg(unix)]
impl FilePermissions {
    /// The permissions of something new in a directory. It belongs to the directory's owner, who can
    /// therefore use a store that root has made. Only a setgid directory passes on its group's access.
    pub(super) fn private_in(folder: &Folder) -> Option<Self> {
        use std::os::unix::fs::MetadataExt;
        let directory = folder.handle().ok()?.metadata().ok()?;
        let shared = if directory.mode() & SETGID == 0 { 0 } else { directory.mode() & 0o2070 };
        Some(Self {
            owner: directory.uid(),
            group: directory.gid(),
            files: 0o600 | shared & 0o060,
            folders: 0o700 | shared,
        })
    }

    /// The permissions of the store in a directory, or of one that is going to be made there.
    pub(super) fn of_store(folder: &Folder) -> Option<Self> {
        use std::os::unix::fs::MetadataExt;
        let new = Self::private_in(folder)?;
        let segments = folder.folder(Path::new("segments")).and_then(|it| it.handle()?.metadata());
        let open = |name| folder.open(Path::new(name), super::OpenMode::Read).ok()?.metadata().ok();
        let (Ok(segments), Some(file)) = (segments, FILES.into_iter().find_map(open)) else {
            return Some(new);
        };
        // Root may have made the directory for the service.
        let (owner, group) =
            if new.owner == 0 { (file.uid(), file.gid()) } else { (new.owner, new.group) };
        Some(Self { owner, group, files: file.mode() & 0o666, folders: segments.mode() & 0o2777 })
    }

    /// The permissions of a copy of this store in a directory. A new copy is private. An existing
    /// one also keeps the access that both it and the store give.
    pub(super) fn of_copy_in(self, folder: &Folder) -> Self {
        let (Some(new), Some(own)) = (Self::private_in(folder), Self::of_store(folder)) else {
            return self;
        };
        Self {
            owner: self.owner,
            group: if new.folders & SETGID == 0 { self.group } else { new.group },
            files: new.files | own.files & self.files,
            folders: new.folders | own.folders & self.folders,
        }
    }

    fn apply(&self, file: &fs::File, mut mode: u32) -> io::Result<bool> {
        use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
        let mut now = file.metadata()?;
        if (now.uid(), now.gid()) != (self.owner, self.group) {
            // Only root may change a file's owner. Others may choose among their own groups.
            if fchown(file, Some(self.owner), Some(self.group)).is_err() {
                let _ = fchown(file, None, Some(self.group));
            }
            now = file.metadata()?;
        }
        if now.gid() != self.group {
            // The group differs from the store's, so it gets only the rights of all other users.
            mode = mode & !0o070 | (mode & 0o007) << 3;
        }
        if now.mode() & 0o7777 != mode {
            // Some file systems have no modes.
            let _ = file.set_permissions(fs::Permissions::from_mode(mode));
            now = file.metadata()?;
        }
        let is_shared = now.gid() == self.group && now.mode() & 0o020 != 0;
        Ok([0, now.uid()].contains(&self.owner) || is_shared || now.mode() & 0o002 != 0)
    }
}

#[cfg(not(unix))]
#[expect(clippy::unnecessary_wraps, clippy::unused_self, reason = "other systems have permissions")]
impl FilePermissions {
    pub(super) fn private_in(_folder: &Folder) -> Option<Self> {
        None
    }

    pub(super) fn of_store(_folder: &Folder) -> Option<Self> {
        None
    }

    pub(super) fn of_copy_in(self, _folder: &Folder) -> Self {
        self
    }

    fn apply(&self, _file: &fs::File, _mode: u32) -> io::Result<bool> {
        Ok(true)
    }
}

//! Accesses the files of an open store through directory handles. If the store's path later resolves to another
//! directory, this process still works on the files that it opened.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::RwLock;

use super::disk::{DiskFile, FileLocation, lock_file, lock_holder, open_file};
use super::permissions::FilePermissions;
use super::removals::{self, KEEPS_USED_FILES};
use super::store_directory::StoreDirectory;
use super::system::{Folder, WORKING_DIRECTORY};
use super::{File, Fs, Kind, OpenMode};

/// A directory of the real file system and everything below it.
#[derive(Debug)]
pub(super) struct HeldFs {
    /// The path by which callers name the directory.
    directory: PathBuf,
    store: Arc<StoreDirectory>,
    /// Handles of the directories below it that were used, by name.
    folders: RwLock<Vec<(PathBuf, Arc<Folder>)>>,
}

impl HeldFs {
    pub(super) fn new(
        directory: &Path,
        kept: &'static [&'static str],
        permissions: Option<FilePermissions>,
    ) -> io::Result<Self> {
        let store = Arc::new(StoreDirectory::new(directory, kept, permissions)?);
        Ok(Self { directory: directory.to_owned(), store, folders: RwLock::default() })
    }

    /// Returns a path relative to the directory.
    fn name<'a>(&self, path: &'a Path) -> io::Result<&'a Path> {
        path.strip_prefix(&self.directory).map_err(|_| {
            io::Error::new(io::ErrorKind::InvalidInput, "it is not in the store's directory")
        })
    }

    /// Opens a directory without following symbolic links, so that its files may be changed.
    fn own_folder(&self, name: &Path) -> io::Result<Arc<Folder>> {
        let (Some(parent), Some(last)) = (name.parent(), name.file_name()) else {
            return Ok(Arc::clone(self.store.folder()));
        };
        let find = |folders: &[(PathBuf, Arc<Folder>)]| {
            folders.iter().find(|(other, _)| other == name).map(|(_, folder)| Arc::clone(folder))
        };
        if let Some(folder) = find(&self.folders.read()) {
            return Ok(folder);
        }
        let folder = Arc::new(self.own_folder(parent)?.own_folder(Path::new(last))?);
        // Each state log has its own directories, which are removed with it. Close their handles.
        self.release_removed();
        let mut folders = self.folders.write();
        Ok(find(&folders).unwrap_or_else(|| {
            folders.push((name.to_owned(), Arc::clone(&folder)));
            folder
        }))
    }

    /// A directory for reading, which may be behind a symbolic link.
    fn folder(&self, name: &Path) -> io::Result<Arc<Folder>> {
        self.own_folder(name).or_else(|_| self.store.folder().folder(name).map(Arc::new))
    }

    /// Splits a path into the name of its directory and its last name.
    fn split<'a>(&self, path: &'a Path) -> io::Result<(&'a Path, &'a Path)> {
        let name = self.name(path)?;
        let last = name.file_name().ok_or_else(|| io::Error::from(io::ErrorKind::InvalidInput))?;
        Ok((name.parent().unwrap_or(Path::new("")), Path::new(last)))
    }

    /// Returns a handle of a path's directory for reading, and its last name.
    fn locate<'a>(&self, path: &'a Path) -> io::Result<(Arc<Folder>, &'a Path)> {
        let (folder, last) = self.split(path)?;
        Ok((self.folder(folder)?, last))
    }

    /// Like [`HeldFs::locate`], but for writing, so symbolic links are refused.
    fn locate_own<'a>(&self, path: &'a Path) -> io::Result<(Arc<Folder>, &'a Path)> {
        let (folder, last) = self.split(path)?;
        Ok((self.own_folder(folder)?, last))
    }

    /// Wraps a file that was opened by this path.
    fn opened(
        &self,
        path: &Path,
        (file, is_usable): (std::fs::File, bool),
    ) -> io::Result<Arc<dyn File>> {
        let name = self.name(path)?;
        self.store.note_made(name, is_usable);
        let identity = self.store.hold(name, &file)?;
        let directory = Arc::clone(&self.store);
        let location = FileLocation { directory, name: name.to_owned(), identity };
        Ok(Arc::new(DiskFile::new(file, Some(location))))
    }
}

impl Fs for HeldFs {
    fn permissions(&self, _directory: &Path) -> Option<FilePermissions> {
        self.store.permissions().copied()
    }

    fn foreign_file(&self) -> Option<PathBuf> {
        self.store.foreign_file()
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let (folder, name) = if mode == OpenMode::Read {
            self.locate(path)?
        } else {
            self.store.check_unmoved()?;
            self.locate_own(path)?
        };
        self.opened(path, open_file(&folder, name, mode, self.store.permissions())?)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.store.check_unmoved()?;
        let (mut parent, mut name) = (Arc::clone(self.store.folder()), PathBuf::new());
        for last in self.name(path)? {
            name.push(last);
            let mode = FilePermissions::folder_mode(self.store.permissions());
            let is_new = parent.create_folder(Path::new(last), mode)?;
            parent = Arc::new(parent.own_folder(Path::new(last))?);
            if is_new {
                if let Some(permissions) = self.store.permissions() {
                    self.store.note_made(&name, permissions.apply_to_folder(&parent));
                }
                // The directory that had this name was removed, so its handle is of no use.
                self.folders.write().retain(|(held, _)| !held.starts_with(&name));
            }
        }
        Ok(())
    }

    fn is_symbolic_link(&self, path: &Path) -> bool {
        self.locate(path).is_ok_and(|(folder, name)| folder.is_link(name))
    }

    fn hard_link(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.store.check_unmoved()?;
        let (folder, name) = self.locate_own(from)?;
        let (to_folder, to_name) = self.locate_own(to)?;
        folder.hard_link(name, (&to_folder, to_name))
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        self.folder(self.name(path)?)?.list()
    }

    fn kind(&self, path: &Path) -> io::Result<Option<Kind>> {
        if self.name(path)?.as_os_str().is_empty() {
            return Ok(Some(Kind::Directory));
        }
        match self.locate(path) {
            Ok((folder, name)) => folder.kind(name),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.store.check_unmoved()?;
        let (from_name, to_name) = (self.name(from)?, self.name(to)?);
        let is_top = |name: &Path| name.parent().is_some_and(|parent| parent == Path::new(""));
        if is_top(from_name) && is_top(to_name) {
            return self.store.replace(from_name, to_name);
        }
        let (folder, name) = self.locate_own(from)?;
        let (to_folder, to_name) = self.locate_own(to)?;
        self.store.rename((&folder, name), (&to_folder, to_name))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.store.check_unmoved()?;
        let (folder, name) = self.locate_own(path)?;
        if KEEPS_USED_FILES && folder.kind(name)? == Some(Kind::File) {
            return removals::remove(self.store.folder(), (&folder, name));
        }
        folder.remove(name)?;
        let removed = self.name(path)?;
        self.folders.write().retain(|(held, _)| held != removed);
        Ok(())
    }

    fn release_removed(&self) {
        let is_removed = |name: &Path| matches!(self.store.folder().kind(name), Ok(None));
        self.folders.write().retain(|(held, _)| !is_removed(held));
    }

    fn finish_removals(&self) -> u64 {
        if KEEPS_USED_FILES { removals::finish(self.store.folder()) } else { 0 }
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        match self.name(path) {
            Ok(name) => self.folder(name)?.sync(),
            // A directory above the store, which holds the store's own name.
            Err(_) => WORKING_DIRECTORY.folder(path)?.sync(),
        }
    }

    fn lock(&self, path: &Path) -> io::Result<Option<Arc<dyn File>>> {
        let (folder, name) = self.locate_own(path)?;
        let locked = lock_file(&folder, name, self.store.permissions())?;
        locked.map(|file| self.opened(path, file)).transpose()
    }

    fn lock_holder(&self, path: &Path) -> Option<u32> {
        let (folder, name) = self.locate(path).ok()?;
        lock_holder(&folder, name)
    }

    fn network(&self, path: &Path) -> Option<&'static str> {
        self.folder(self.name(path).ok()?).ok()?.network()
    }

    fn may_fill(&self) -> bool {
        true
    }

    fn keeps_allocations(&self, path: &Path) -> bool {
        self.name(path).and_then(|name| self.folder(name)).is_ok_and(|it| it.keeps_allocations())
    }
}

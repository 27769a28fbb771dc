//! A file system, in memory by default, that calls a watcher before each operation. The watcher can
//! delay the operation or make it fail.

use std::fmt::Debug;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tetralog_core::fs::{File, Fs, Kind, Map, MemoryFs, OpenMode};

/// An operation on a file or a directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Operation<'a> {
    Open(OpenMode),
    Read {
        offset: u64,
        length: u64,
    },
    CreateDirectory,
    /// The path is the new name.
    Rename,
    Remove,
    /// By a call or through a mapping.
    Write(&'a [u8]),
    Sync,
    /// The new length in bytes.
    Allocate(u64),
}

impl Operation<'_> {
    /// Whether it changes the contents of the disk.
    pub(crate) fn changes(self) -> bool {
        !matches!(
            self,
            Self::Open(OpenMode::Read | OpenMode::Write) | Self::Read { .. } | Self::Sync
        )
    }
}

/// Is called before each operation.
pub(crate) trait Watcher: Debug + Send + Sync {
    /// Returns an error to make the operation fail.
    fn before(&self, path: &Path, operation: Operation<'_>) -> io::Result<()>;
}

/// The watched file system.
#[derive(Debug)]
pub(crate) struct WatchedFs<W, F: ?Sized = MemoryFs> {
    pub(crate) inner: Arc<F>,
    pub(crate) watcher: Arc<W>,
}

impl<W: Watcher> WatchedFs<W> {
    pub(crate) fn new(inner: Arc<MemoryFs>, watcher: W) -> Self {
        Self { inner, watcher: Arc::new(watcher) }
    }
}

impl<W: Watcher + 'static, F: Fs + ?Sized> Fs for WatchedFs<W, F> {
    fn hold(
        &self,
        directory: &Path,
        kept: &'static [&'static str],
    ) -> io::Result<Option<Arc<dyn Fs>>> {
        let watcher = Arc::clone(&self.watcher);
        let held = self.inner.hold(directory, kept)?;
        Ok(held.map(|inner| Arc::new(WatchedFs { inner, watcher }) as _))
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        self.watcher.before(path, Operation::Open(mode))?;
        let inner = self.inner.open(path, mode)?;
        let (path, watcher) = (path.to_owned(), Arc::clone(&self.watcher));
        Ok(Arc::new(WatchedFile { inner, path, watcher }))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.watcher.before(path, Operation::CreateDirectory)?;
        self.inner.create_dir_all(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        self.inner.list(path)
    }

    fn kind(&self, path: &Path) -> io::Result<Option<Kind>> {
        self.inner.kind(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.watcher.before(to, Operation::Rename)?;
        self.inner.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.watcher.before(path, Operation::Remove)?;
        self.inner.remove(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.inner.sync_dir(path)
    }

    fn lock(&self, path: &Path) -> io::Result<Option<Arc<dyn File>>> {
        self.inner.lock(path)
    }

    fn may_have_writer(&self) -> bool {
        self.inner.may_have_writer()
    }

    fn keeps_allocations(&self, path: &Path) -> bool {
        self.inner.keeps_allocations(path)
    }
}

#[derive(Debug)]
struct WatchedFile<W> {
    inner: Arc<dyn File>,
    path: PathBuf,
    watcher: Arc<W>,
}

impl<W: Watcher> WatchedFile<W> {
    fn before(&self, operation: Operation<'_>) -> io::Result<()> {
        self.watcher.before(&self.path, operation)
    }
}

impl<W: Watcher> File for WatchedFile<W> {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.before(Operation::Read { offset, length: buffer.len() as u64 })?;
        self.inner.read_at(buffer, offset)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.before(Operation::Write(bytes))?;
        self.inner.write_at(bytes, offset)
    }

    fn store(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.before(Operation::Write(bytes))?;
        self.inner.store(bytes, offset)
    }

    fn sync(&self) -> io::Result<()> {
        self.before(Operation::Sync)?;
        self.inner.sync()
    }

    fn length(&self) -> io::Result<u64> {
        self.inner.length()
    }

    fn allocate(&self, length: u64) -> io::Result<()> {
        self.before(Operation::Allocate(length))?;
        self.inner.allocate(length)
    }

    fn release(&self, range: Range<u64>) -> io::Result<()> {
        self.inner.release(range)
    }

    fn check_location(&self) -> io::Result<()> {
        self.inner.check_location()
    }

    fn map(&self) -> io::Result<Option<Map>> {
        self.inner.map()
    }

    fn identity(&self) -> Option<u64> {
        self.inner.identity()
    }
}

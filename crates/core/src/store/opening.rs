//! Opening a store: on a disk, in memory, or through a given file system.

use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

use super::Store;
use super::compacting::CompactionLock;
use crate::error::{AtPath, Result};
use crate::fs::{DiskFs, Fs, MemoryFs, SegmentFs};
use crate::host::{Host, SystemHost};
use crate::options::StoreOptions;
use crate::progress::{Progress, Unobserved};
use crate::raw::RawStore;
use crate::state;
use crate::tree::Tree;

impl Store {
    /// Opens the store in a directory. Makes a new one if there is none, unless `read_only` is set
    /// or `create` is not.
    pub fn open(directory: impl Into<PathBuf>, options: StoreOptions) -> Result<Self> {
        Self::open_observed(directory, options, &Unobserved)
    }

    /// Opens like [`Store::open`], and reports progress. After a crash, or without its index files,
    /// a store has to read the part of the log that no index covers.
    pub fn open_observed(
        directory: impl Into<PathBuf>,
        options: StoreOptions,
        progress: &dyn Progress,
    ) -> Result<Self> {
        let (fs, host) = (Arc::new(DiskFs), Arc::new(SystemHost));
        let given = directory.into();
        // The process may change its directory while the store is open.
        let directory = std::path::absolute(&given).at(&given)?;
        Self::open_all(fs, host, directory, options, progress)
    }

    /// Makes a store in memory, which uses the same engine without a disk.
    pub fn memory(options: StoreOptions) -> Result<Self> {
        Self::memory_on(Arc::new(SystemHost), options)
    }

    /// Makes a store in memory that takes its time from a given host.
    pub fn memory_on(host: Arc<dyn Host>, options: StoreOptions) -> Result<Self> {
        let fs = Arc::new(MemoryFs::default());
        let mut store = Self::open_with(fs, host, PathBuf::from("/memory"), options)?;
        store.is_in_memory = true;
        Ok(store)
    }

    /// Opens a store through a given file system and host.
    pub fn open_with(
        fs: Arc<dyn Fs>,
        host: Arc<dyn Host>,
        directory: PathBuf,
        options: StoreOptions,
    ) -> Result<Self> {
        Self::open_all(fs, host, directory, options, &Unobserved)
    }

    fn open_all(
        fs: Arc<dyn Fs>,
        host: Arc<dyn Host>,
        directory: PathBuf,
        options: StoreOptions,
        progress: &dyn Progress,
    ) -> Result<Self> {
        let fs = SegmentFs::over(fs, options.cache_bytes, options.objects.clone());
        let raw = RawStore::open(fs, host, directory, options, progress, state::note_if_there)?;
        let store = Self {
            raw: Arc::new(raw),
            touched: Mutex::default(),
            emptied: Mutex::default(),
            uncounted: OnceLock::new(),
            compacting: CompactionLock::default(),
            state: Arc::default(),
            tree: Tree::default(),
            is_in_memory: false,
        };
        // The conditions of the first append need the indexes. A store without any leaves its state log closed.
        if !store.follows() && store.raw.has_value_files() {
            let _ = store.state().load_indexes();
        }
        Ok(store)
    }
}

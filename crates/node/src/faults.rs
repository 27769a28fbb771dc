//! A disk that fails on request, so that tests can check how an application sees disk errors. It exists only in
//! builds with the feature `faults`.
#![expect(clippy::needless_pass_by_value, reason = "napi hands arguments over by value")]

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use napi_derive::napi;
use parking_lot::Mutex;
use tetralog_core::fs::{DiskFs, File, Fs, Kind, Map, OpenMode};
use tetralog_core::{Error, Result, Store, StoreOptions};

use crate::opening::SharedProgress;
use crate::simulation;

/// Makes an operation fail on every file whose path contains `path`.
struct Fault {
    operation: String,
    path: String,
    /// The system's error number; `None` causes a panic.
    errno: Option<i32>,
    /// Number of operations that succeed before the first failure.
    skip: u32,
    /// Number of operations that fail.
    times: u32,
}

static FAULTS: Mutex<Vec<Fault>> = Mutex::new(Vec::new());

/// Makes an operation fail with a system error, or panic if `errno` is 0. `operation` names a method of the
/// engine's `Fs` or `File`.
#[napi(catch_unwind)]
pub fn inject_fault(operation: String, path: String, errno: i32, skip: u32, times: u32) {
    let errno = (errno != 0).then_some(errno);
    FAULTS.lock().push(Fault { operation, path, errno, skip, times });
}

/// Removes all faults. Returns the number of failures that did not happen.
#[napi(catch_unwind)]
pub fn clear_faults() -> u32 {
    FAULTS.lock().drain(..).map(|fault| fault.times).sum()
}

/// Panics, to test a panic within a call from JavaScript.
///
/// # Panics
/// Always.
#[napi(catch_unwind)]
pub fn panic_now() {
    panic!("as the test has asked for");
}

/// Fails or panics if a fault was injected for this operation.
fn check_fault(operation: &str, path: &Path) -> io::Result<()> {
    let path = path.to_string_lossy();
    let mut faults = FAULTS.lock();
    let fault = faults.iter_mut().find(|fault| {
        fault.operation == operation && fault.times > 0 && path.contains(&fault.path)
    });
    let Some(fault) = fault else { return Ok(()) };
    if fault.skip > 0 {
        fault.skip -= 1;
        return Ok(());
    }
    fault.times -= 1;
    let errno = fault.errno;
    drop(faults);
    match errno {
        Some(errno) => Err(io::Error::from_raw_os_error(errno)),
        None => panic!("{operation} of {path}, as the test has asked for"),
    }
}

/// Opens a store on the disk that fails on request. It reports no progress.
pub fn open(
    path: String,
    options: StoreOptions,
    _shared_progress: &SharedProgress,
) -> Result<Store> {
    let directory =
        std::path::absolute(&path).map_err(|error| Error::io(Path::new(&path), &error))?;
    Store::open_with(Arc::new(FaultyFs(Arc::new(DiskFs))), simulation::host(), directory, options)
}

#[derive(Debug)]
struct FaultyFs(Arc<dyn Fs>);

impl Fs for FaultyFs {
    fn hold(
        &self,
        directory: &Path,
        kept: &'static [&'static str],
    ) -> io::Result<Option<Arc<dyn Fs>>> {
        let held = self.0.hold(directory, kept)?;
        Ok(held.map(|held| Arc::new(Self(held)) as Arc<dyn Fs>))
    }

    fn release_removed(&self) {
        self.0.release_removed();
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        check_fault("open", path)?;
        Ok(Arc::new(FaultyFile { file: self.0.open(path, mode)?, path: path.to_owned() }))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        check_fault("create_dir_all", path)?;
        self.0.create_dir_all(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        check_fault("list", path)?;
        self.0.list(path)
    }

    fn kind(&self, path: &Path) -> io::Result<Option<Kind>> {
        check_fault("kind", path)?;
        self.0.kind(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        check_fault("rename", to)?;
        self.0.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        check_fault("remove", path)?;
        self.0.remove(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        check_fault("sync_dir", path)?;
        self.0.sync_dir(path)
    }

    fn lock(&self, path: &Path) -> io::Result<Option<Arc<dyn File>>> {
        check_fault("lock", path)?;
        self.0.lock(path)
    }

    fn lock_holder(&self, path: &Path) -> Option<u32> {
        self.0.lock_holder(path)
    }

    /// A fault here makes the directory look like one on NFS.
    fn network(&self, path: &Path) -> Option<&'static str> {
        check_fault("network", path).map_or(Some("NFS"), |()| self.0.network(path))
    }

    fn may_fill(&self) -> bool {
        self.0.may_fill()
    }

    fn keeps_allocations(&self, path: &Path) -> bool {
        self.0.keeps_allocations(path)
    }
}

#[derive(Debug)]
struct FaultyFile {
    file: Arc<dyn File>,
    path: PathBuf,
}

impl File for FaultyFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        check_fault("read_at", &self.path)?;
        self.file.read_at(buffer, offset)
    }

    /// A failed write still writes the first half of its bytes.
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        check_fault("write_at", &self.path).or_else(|error| {
            let half = bytes.get(..bytes.len() / 2).unwrap_or_default();
            self.file.write_at(half, offset).and(Err(error))
        })?;
        self.file.write_at(bytes, offset)
    }

    fn store(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        check_fault("store", &self.path)?;
        self.file.store(bytes, offset)
    }

    fn sync(&self) -> io::Result<()> {
        check_fault("sync", &self.path)?;
        self.file.sync()
    }

    fn length(&self) -> io::Result<u64> {
        check_fault("length", &self.path)?;
        self.file.length()
    }

    fn allocate(&self, length: u64) -> io::Result<()> {
        check_fault("allocate", &self.path)?;
        self.file.allocate(length)
    }

    fn free_bytes(&self) -> Option<u64> {
        self.file.free_bytes()
    }

    fn truncate(&self, length: u64) -> io::Result<()> {
        check_fault("truncate", &self.path)?;
        self.file.truncate(length)
    }

    fn release(&self, range: Range<u64>) -> io::Result<()> {
        check_fault("release", &self.path)?;
        self.file.release(range)
    }

    fn check_location(&self) -> io::Result<()> {
        self.file.check_location()
    }

    fn map(&self) -> io::Result<Option<Map>> {
        check_fault("map", &self.path)?;
        self.file.map()
    }

    fn identity(&self) -> Option<u64> {
        self.file.identity()
    }
}

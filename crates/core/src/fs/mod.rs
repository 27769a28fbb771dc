//! All access to the disk.
//!
//! The engine's guarantees depend on which writes, syncs and renames happen, and in which order. So everything
//! durable goes through [`Fs`] and [`File`], and a test can replace the disk, count operations or simulate a
//! power cut. `disk.rs` and `held.rs` implement these traits for the real file system, and `memory.rs` for
//! stores in memory. `forms.rs` adds a layer that makes compressed and cold segments look like plain files.
//!
//! Invariant: nothing below a store's directory is changed through a symbolic link. Otherwise a user with write
//! access to that directory could destroy any file of the user who runs a command on it.

mod block_cache;
mod cold;
mod compressed;
mod disk;
mod first_touch;
mod forms;
mod held;
mod lock_note;
mod map;
mod memory;
#[cfg(all(target_os = "linux", not(feature = "portable")))]
mod memory_budget;
mod on_demand;
mod permissions;
mod removals;
pub(crate) mod residency;
mod store_directory;
#[cfg(all(target_os = "linux", not(feature = "portable")))]
#[path = "linux.rs"]
mod system;
#[cfg(not(all(target_os = "linux", not(feature = "portable"))))]
#[path = "portable.rs"]
mod system;
pub(crate) mod wait_policy;
#[cfg(windows)]
mod windows;

use std::fmt::Debug;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

pub(crate) use cold::{ColdFileBuilder, as_one_step, block_start, waited_for_bucket};
pub use cold::{ColdSegment, ObjectStore, Reply, without_fetching};
pub use compressed::CompressedMap;
pub(crate) use compressed::{Encoder, decompressed_blocks};
pub use disk::DiskFs;
pub(crate) use first_touch::FirstTouch;
pub use forms::SegmentForm;
pub(crate) use forms::SegmentFs;
pub use map::Map;
pub use memory::MemoryFs;
pub(crate) use on_demand::{OnDemand, Resource, borrowing};
pub use permissions::FilePermissions;
pub use removals::KEEPS_USED_FILES;
pub(crate) use residency::Moment;
pub(crate) use system::ALLOCATES_HOLES;

/// A value that identifies the current boot of the machine, if the platform has one.
#[must_use]
pub fn boot() -> Option<Vec<u8>> {
    system::boot()
}

/// How a file is opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OpenMode {
    /// Reads an existing file.
    Read,
    /// Reads and writes an existing file.
    Write,
    /// Creates or truncates a file, for reading and writing. If the existing file has other hard links, they
    /// keep the old content. A symbolic link is replaced.
    Create,
}

/// The kind of thing that a path leads to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A directory.
    Directory,
    /// Anything else.
    File,
}

/// The first line of a lock file. Its length is fixed, so that it overwrites the previous holder's.
fn holder_line(pid: Option<u32>) -> String {
    format!("{:<20}\n", pid.map_or_default(|pid| pid.to_string()))
}

/// The error that a read-only file system returns for every change.
pub(crate) fn refused<T>() -> io::Result<T> {
    Err(io::Error::from(io::ErrorKind::ReadOnlyFilesystem))
}

/// The error of a change that would go through a symbolic link.
pub(crate) fn through_link(name: &Path) -> io::Error {
    let reason = format!(
        "'{}' is a symbolic link, and a store never writes through one: put the real file or directory in its \
         place, or mount it there",
        name.display()
    );
    io::Error::new(io::ErrorKind::InvalidInput, reason)
}

/// A file system. The methods that change files fail by default, so a read-only implementation can omit them.
pub trait Fs: Send + Sync + Debug {
    /// Pins a store's directory while the store is open.
    ///
    /// In the returned file system, paths keep resolving to this directory even if it is renamed or replaced.
    /// Only this process may replace the files named in `kept`. Returns `None` if pinning is unnecessary, as in
    /// memory.
    fn hold(
        &self,
        _directory: &Path,
        _kept: &'static [&'static str],
    ) -> io::Result<Option<Arc<dyn Fs>>> {
        Ok(None)
    }
    /// Like [`Fs::hold`], for a copy of a store that has these permissions.
    fn hold_copy(
        &self,
        _directory: &Path,
        _permissions: FilePermissions,
    ) -> io::Result<Option<Arc<dyn Fs>>> {
        Ok(None)
    }
    /// The permissions that new files of the store in a directory get; `None` where there are none, as in
    /// memory.
    fn permissions(&self, _directory: &Path) -> Option<FilePermissions> {
        None
    }
    /// Sets the permissions of a new directory for a copy of a store that has these permissions.
    fn set_permissions(&self, _directory: &Path, _permissions: &FilePermissions) {}
    /// A file created through this file system that the store's owner cannot write to, because this process was
    /// not allowed to change its owner.
    fn foreign_file(&self) -> Option<PathBuf> {
        None
    }
    /// Opens a file.
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>>;
    /// Creates a directory and its missing parents. Outside a store, they are closed to other users.
    fn create_dir_all(&self, _path: &Path) -> io::Result<()> {
        refused()
    }
    /// Lists the names in a directory, in no particular order.
    fn list(&self, path: &Path) -> io::Result<Vec<String>>;
    /// Returns what a path leads to; `None` if there is nothing.
    fn kind(&self, path: &Path) -> io::Result<Option<Kind>>;
    /// How a segment is stored. Any other file is plain.
    fn form_of(&self, _path: &Path) -> SegmentForm {
        SegmentForm::Plain
    }
    /// Whether the last name of a path is a symbolic link.
    fn is_symbolic_link(&self, _path: &Path) -> bool {
        false
    }
    /// Creates a hard link, if the file system supports them. It is durable after `sync_dir` of the directory.
    fn hard_link(&self, _from: &Path, _to: &Path) -> io::Result<()> {
        refused()
    }
    /// Renames a file and replaces the one that has the new name. Durable after `sync_dir` of the
    /// directory.
    fn rename(&self, _from: &Path, _to: &Path) -> io::Result<()> {
        refused()
    }
    /// Removes a file or an empty directory. A file that is mapped or open stays readable.
    fn remove(&self, _path: &Path) -> io::Result<()> {
        refused()
    }
    /// Removes the earlier forms of a segment, so that reads use `form`.
    fn remove_forms_before(&self, _path: &Path, _form: SegmentForm) -> io::Result<()> {
        refused()
    }
    /// Drops all cached blocks, so that reads see the current content of the files and the bucket.
    fn clear_cache(&self) {}
    /// Closes cached handles of directories that any process has removed.
    fn release_removed(&self) {}
    /// Whether files that are in use cannot be removed.
    fn keeps_used_files(&self) -> bool {
        KEEPS_USED_FILES
    }
    /// Retries removing files that were in use, on platforms that refuse to remove those. Returns how many are
    /// still in use.
    fn finish_removals(&self) -> u64 {
        0
    }
    /// Makes the names in a directory durable.
    fn sync_dir(&self, _path: &Path) -> io::Result<()> {
        refused()
    }
    /// Takes the exclusive lock on a file, and creates the file if it is missing. Returns `None` if
    /// somebody else holds the lock. The lock lasts as long as the returned file.
    fn lock(&self, _path: &Path) -> io::Result<Option<Arc<dyn File>>> {
        refused()
    }
    /// Whether a writer may be changing the files. On a disk, that cannot be ruled out.
    fn may_have_writer(&self) -> bool {
        true
    }
    /// Finds the process that holds the lock on a file, if the system reports it.
    fn lock_holder(&self, _path: &Path) -> Option<u32> {
        None
    }
    /// The name of the network file system that a directory is on.
    fn network(&self, _path: &Path) -> Option<&'static str> {
        None
    }
    /// Whether this is a disk, on which a store keeps a reserve of space.
    fn may_fill(&self) -> bool {
        false
    }
    /// Whether overwriting allocated space never needs new space.
    ///
    /// False on copy-on-write file systems, where a write through a mapping could still fail on a full disk.
    fn keeps_allocations(&self, path: &Path) -> bool;
}

/// An open file. Offsets and lengths are in bytes. The methods that change it fail by default, so a read-only
/// implementation can omit them.
pub trait File: Send + Sync + Debug {
    /// Reads until the buffer is full or the file ends. Returns the number of bytes.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize>;
    /// Writes all bytes.
    fn write_at(&self, _bytes: &[u8], _offset: u64) -> io::Result<()> {
        refused()
    }
    /// Writes all bytes, bypassing the page cache if the file system allows it.
    ///
    /// After a failed write, the cache may treat its pages as clean. On ext4 it may also treat pages as written
    /// that were only allocated. Writing the same bytes through the cache again then does not reach the disk,
    /// although the next sync succeeds.
    fn write_past_cache(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.write_at(bytes, offset)
    }
    /// Writes all bytes through a shared mapping, without a system call. They are durable after
    /// `sync`, like any write. The range must be allocated, and must not be published to readers
    /// yet.
    fn store(&self, _bytes: &[u8], _offset: u64) -> io::Result<()> {
        refused()
    }
    /// Makes data and length durable (fdatasync).
    fn sync(&self) -> io::Result<()> {
        refused()
    }
    /// Starts to write a range to the disk, so that the next `sync` has less to wait for. The range will
    /// not be read soon.
    fn start_writeback(&self, _range: Range<u64>) {}
    /// The current length.
    fn length(&self) -> io::Result<u64>;
    /// The length on disk of a compressed or cold segment; `None` for any other file.
    fn stored_length(&self) -> Option<u64> {
        None
    }
    /// The bytes of a cold segment; `None` for any other file.
    fn cold(&self) -> Option<&Arc<ColdSegment>> {
        None
    }
    /// Extends the file to `length` and reserves its space. The new bytes read as zeros.
    fn allocate(&self, _length: u64) -> io::Result<()> {
        refused()
    }
    /// The free space of the file's file system. It is `None` if that is unknown, or if allocating
    /// there may be as slow as writing.
    fn free_bytes(&self) -> Option<u64> {
        None
    }
    /// Shortens a file that is never mapped.
    fn truncate(&self, _length: u64) -> io::Result<()> {
        refused()
    }
    /// Reserves the space of an unused range, where `allocate` leaves a hole.
    fn reserve(&self, _range: Range<u64>) -> io::Result<()> {
        Ok(())
    }
    /// Frees the space of a range, where the file system can. The range reads as zeros afterwards.
    fn release(&self, _range: Range<u64>) -> io::Result<()> {
        refused()
    }
    /// Checks that the file, and the directory that the store was opened in, are still where they
    /// were.
    ///
    /// Fails with `StaleNetworkFileHandle` if not. After a failure, no file of that directory is
    /// written to until a later check succeeds.
    fn check_location(&self) -> io::Result<()> {
        Ok(())
    }
    /// Writes the id of the process that holds this lock file, or clears it. On a disk, `check_location`
    /// then also fails once another holder has written its own.
    fn note_lock_holder(&self, pid: Option<u32>) -> io::Result<()> {
        self.write_at(holder_line(pid).as_bytes(), 0)
    }
    /// Whether this lock file names a holder that may still be running, although the caller has got
    /// the lock. That is possible where locks do not reach across a file system.
    fn may_be_held_elsewhere(&self) -> bool {
        false
    }
    /// Maps the whole file for reading. Returns `None` where reading makes a copy anyway.
    fn map(&self) -> io::Result<Option<Map>>;
    /// Maps a compressed segment, of which `map` returns `None`.
    fn map_compressed(&self) -> io::Result<Option<CompressedMap>> {
        Ok(None)
    }
    /// Like `cold`, but maps the local file if possible.
    fn map_cold(&self) -> io::Result<Option<Arc<ColdSegment>>> {
        Ok(self.cold().cloned())
    }
    /// Waits up to `most` for any process to call `wake_at`. The offset must be a multiple of four. Returns
    /// false immediately if the four bytes there differ from `seen`, or if the platform cannot wait across
    /// processes.
    fn wait_at(&self, _offset: u64, _seen: u32, _most: Duration) -> bool {
        false
    }
    /// Wakes all waiters at an offset. Call it after changing the bytes there.
    fn wake_at(&self, _offset: u64) {}
    /// A number that distinguishes the file from its copies while the machine runs; `None` where there is
    /// none.
    fn identity(&self) -> Option<u64> {
        None
    }
    /// Identifies the mount through which the file was opened, uniquely until the next boot. Returns `None` if
    /// the platform has no such id.
    fn mount(&self) -> Option<u64> {
        None
    }
    /// The number of hard links, or `None` if the platform does not report it.
    fn links(&self) -> Option<u64> {
        None
    }
}

/// Reads a range. Fails with `UnexpectedEof` if the file is shorter.
pub(crate) fn read_exact_at(file: &dyn File, buffer: &mut [u8], offset: u64) -> io::Result<()> {
    let read = file.read_at(buffer, offset)?;
    if read == buffer.len() {
        return Ok(());
    }
    Err(io::Error::new(
        io::ErrorKind::UnexpectedEof,
        format!("only {read} of {} bytes at offset {offset}", buffer.len()),
    ))
}

/// The reason in reports of damage when the device returns an error for a read.
pub(crate) const UNREADABLE: &str = "the device cannot read it";
/// The size of each read when retrying a range that the device failed to read.
pub(crate) const UNREADABLE_BYTES: u64 = 4096;

/// The system's error number for an unreadable device: EIO, and `ERROR_CRC` on Windows.
pub(crate) const UNREADABLE_ERROR: i32 = if cfg!(windows) { 23 } else { 5 };

/// Whether a read failed because of the device and nothing else.
pub(crate) fn is_unreadable(error: &io::Error) -> bool {
    error.raw_os_error() == Some(UNREADABLE_ERROR)
}

/// Like [`File::read_at`], but fills in zeros for stretches that the device cannot read.
///
/// Adds the offset of each such stretch, of [`UNREADABLE_BYTES`], to `unreadable`.
pub(crate) fn read_around(
    file: &dyn File,
    buffer: &mut [u8],
    offset: u64,
    unreadable: &mut Vec<u64>,
) -> io::Result<usize> {
    match file.read_at(buffer, offset) {
        Err(error) if is_unreadable(&error) => {}
        read => return read,
    }
    let mut read = 0;
    while read < buffer.len() {
        let at = offset + read as u64;
        let stretch = at - at % UNREADABLE_BYTES;
        let wanted = (stretch + UNREADABLE_BYTES - at) as usize;
        let end = (read + wanted).min(buffer.len());
        let piece = buffer.get_mut(read..end).unwrap_or_default();
        match file.read_at(piece, at) {
            Ok(got) if got < piece.len() => return Ok(read + got),
            Ok(_) => {}
            Err(error) if is_unreadable(&error) => {
                piece.fill(0);
                unreadable.push(stretch);
            }
            Err(error) => return Err(error),
        }
        read = end;
    }
    Ok(read)
}

/// Reads a whole file. Fails before allocating if it is longer than `limit` bytes.
pub(crate) fn read_all(file: &dyn File, limit: u64) -> io::Result<Vec<u8>> {
    let length = file.length()?;
    if length > limit {
        return Err(io::Error::new(
            io::ErrorKind::InvalidData,
            format!("{length} bytes, more than the {limit} that it can have"),
        ));
    }
    let mut bytes = vec![0; length as usize];
    read_exact_at(file, &mut bytes, 0)?;
    Ok(bytes)
}

/// Replaces a file atomically: writes a temporary file, syncs it, renames it, syncs the directory.
pub(crate) fn replace(fs: &dyn Fs, path: &Path, bytes: &[u8]) -> io::Result<()> {
    let temporary = path.with_extension("tmp");
    let file = fs.open(&temporary, OpenMode::Create)?;
    file.write_at(bytes, 0)?;
    file.sync()?;
    fs.rename(&temporary, path)?;
    match path.parent() {
        Some(parent) => fs.sync_dir(parent),
        None => Ok(()),
    }
}

/// Removes a file or a directory tree, if it exists. Symbolic links are not followed.
pub(crate) fn remove_all(fs: &dyn Fs, path: &Path) -> io::Result<()> {
    let Err(error) = fs.remove(path) else { return Ok(()) };
    match fs.kind(path)? {
        None => Ok(()),
        Some(Kind::File) => Err(error),
        Some(Kind::Directory) => {
            for name in fs.list(path)? {
                remove_all(fs, &path.join(name))?;
            }
            fs.remove(path)
        }
    }
}

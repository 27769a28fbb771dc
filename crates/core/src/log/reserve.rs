//! The reserve: a file that only holds disk space. Freeing space takes space, because a deletion
//! writes a tombstone, and a compaction writes a segment before it removes the old one. On a full
//! disk, such work borrows from this file.
//!
//! Invariant: the log takes space for ordinary appends only while the reserve is large enough to
//! rewrite any of its segments. The file has no content, so it needs no sync and no recovery.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;

use super::Layout;
use crate::fs::{ALLOCATES_HOLES, File, Fs, OpenMode};
use crate::limits::SEGMENT_MIN_BYTES;

/// Name of the file.
pub(crate) const RESERVE: &str = "RESERVE";
/// The part of the reserve that is for tombstones and values.
pub(crate) const SMALL_WRITES_BYTES: u64 = 1 << 20;
/// The smallest piece that is taken back after a loan.
const PIECE_BYTES: u64 = 64 << 10;

/// With this much free space, a closed store needs no reserve, because it cannot fill the disk.
const AMPLE_BYTES: u64 = 1 << 30;

/// The reserve of a store, which its state log shares.
#[derive(Debug)]
pub(crate) struct Reserve {
    fs: Arc<dyn Fs>,
    path: PathBuf,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    loans: usize,
    /// The length that the file gets back after the loans. It is 0 until this process uses the file.
    length: u64,
    /// Whether the file has not got that length back yet.
    is_short: bool,
    /// Whether this process has met a full disk. A quota may be the cause, which the free space does not show.
    has_run_out: bool,
}

/// Space that the reserve has given up. Dropping the last loan takes back as much as is free.
#[derive(Debug)]
pub(crate) struct Loan<'a> {
    reserve: &'a Reserve,
    /// Whether any space was freed.
    pub(crate) has_freed: bool,
}

/// The size of the reserve for a log, if the segment `number` may grow to `bytes`. It has room for
/// the largest segment and its index. A log that fits into one small segment has none.
pub(crate) fn reserve_for(layout: &Layout, (number, bytes): (u64, u64)) -> u64 {
    let others = layout.segments.iter().filter(|segment| segment.header.number != number);
    let (sum, largest) = others.fold((bytes, bytes), |(sum, largest), segment| {
        (sum + segment.end(), largest.max(segment.end()))
    });
    if sum <= SEGMENT_MIN_BYTES { 0 } else { largest + largest / 2 + SMALL_WRITES_BYTES }
}

impl Reserve {
    pub(crate) fn new(fs: &Arc<dyn Fs>, directory: &Path) -> Arc<Self> {
        let (fs, path) = (Arc::clone(fs), directory.join(RESERVE));
        Arc::new(Self { fs, path, state: Mutex::default() })
    }

    /// Runs `allocate`, which takes space for appends, and then grows the reserve to `length`.
    /// Fails if the disk lacks room for both, or if the free space is on loan. The caller then
    /// frees what it has allocated.
    pub(crate) fn behind(
        &self,
        length: u64,
        allocate: impl FnOnce() -> io::Result<()>,
    ) -> io::Result<()> {
        use io::ErrorKind::{QuotaExceeded, StorageFull};
        let mut state = self.state.lock();
        if state.loans > 0 {
            return Err(StorageFull.into());
        }
        allocate().inspect_err(|_| state.has_run_out = true)?;
        if length == 0 || !self.fs.may_fill() {
            return Ok(());
        }
        match self.open_or_create().and_then(|file| grow(&*file, length)) {
            Err(error) if matches!(error.kind(), StorageFull | QuotaExceeded) => {
                state.has_run_out = true;
                Err(error)
            }
            // Any other failure, such as a limit on the size of files, must not stop appends.
            _ => {
                state.length = state.length.max(length);
                Ok(())
            }
        }
    }

    /// Shrinks the file to what `keep` makes of its length.
    pub(crate) fn lend(&self, keep: impl FnOnce(u64) -> u64) -> Loan<'_> {
        let mut state = self.state.lock();
        state.loans += 1;
        state.has_run_out = true;
        let shrink = |file: Arc<dyn File>| {
            let length = file.length().ok()?;
            state.length = state.length.max(length);
            file.truncate(Some(keep(length)).filter(|kept| *kept < length)?).ok()?;
            // A journalling file system may not reuse the blocks before it has committed.
            let _ = file.sync();
            state.is_short = true;
            Some(())
        };
        Loan { reserve: self, has_freed: self.open().and_then(shrink).is_some() }
    }

    /// Takes back as much of the lent space as is free, before another program does.
    pub(crate) fn refill(&self) {
        let mut state = self.state.lock();
        if state.loans > 0 || !std::mem::take(&mut state.is_short) {
            return;
        }
        let Some(file) = self.open() else { return };
        let mut length = file.length().unwrap_or(u64::MAX);
        let mut piece = state.length.saturating_sub(length);
        while piece > 0 {
            if grow(&*file, length + piece).is_ok() {
                length += piece;
                piece = piece.min(state.length - length);
            } else {
                piece = if piece > PIECE_BYTES { piece / 2 } else { 0 };
            }
        }
        state.is_short = length < state.length;
    }

    /// Whether space is on loan, or has not come back. Work that can wait leaves the disk alone then.
    pub(crate) fn is_short(&self) -> bool {
        self.state.lock().is_short
    }

    /// Leaves only what the closed log needs.
    pub(crate) fn close(&self, layout: &Layout) {
        let mut state = self.state.lock();
        if state.length == 0 {
            return;
        }
        let Some(file) = self.open() else { return };
        let is_ample =
            !state.has_run_out && file.free_bytes().is_some_and(|free| free >= AMPLE_BYTES);
        state.length = if is_ample { 0 } else { reserve_for(layout, (0, 0)) };
        if file.length().is_ok_and(|length| length > state.length) {
            let _ = file.truncate(state.length);
        }
        drop(file);
        if state.length == 0 {
            let _ = self.fs.remove(&self.path);
        }
        drop(state);
        self.refill();
    }

    /// Opens the file, unless it is missing or is shared with a copy of the store.
    fn open(&self) -> Option<Arc<dyn File>> {
        let file = self.fs.may_fill().then(|| self.fs.open(&self.path, OpenMode::Write))?.ok()?;
        file.links().is_none_or(|links| links == 1).then_some(file)
    }

    fn open_or_create(&self) -> io::Result<Arc<dyn File>> {
        self.open().map_or_else(|| self.fs.open(&self.path, OpenMode::Create), Ok)
    }
}

impl Drop for Loan<'_> {
    fn drop(&mut self) {
        self.reserve.state.lock().loans -= 1;
        self.reserve.refill();
    }
}

/// Allocates a file up to `length`, or leaves it as it was. A file that has the length is allocated
/// again, because a copy of it may be sparse.
fn grow(file: &dyn File, length: u64) -> io::Result<()> {
    let before = file.length()?;
    let write_zeros = |()| if ALLOCATES_HOLES { file.reserve(before..length) } else { Ok(()) };
    file.allocate(length).and_then(write_zeros).inspect_err(|_| drop(file.truncate(before)))
}

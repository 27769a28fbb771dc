//! Repairs the end of the log after a crash: discards torn bytes, and syncs intact frames that may
//! exist only in the page cache.

use std::path::PathBuf;

use super::TORN;
use crate::codec::used_length;
use crate::error::{AtPath, Error, Result};
use crate::fs::{UNREADABLE_BYTES, is_unreadable, read_exact_at};
use crate::limits::{FRAME_MAX_BYTES, UNSYNCED_MAX_BYTES};
use crate::log::Shared;
use crate::segment::{HEADER_PAGE, Segment};

/// Copies the bytes after the last intact frame aside, zeroes them, and syncs. Returns their
/// number.
pub(super) fn cut_torn_bytes(
    shared: &Shared,
    active: &Segment,
    end: u64,
    length: u64,
) -> Result<u64> {
    let reach = (end + UNSYNCED_MAX_BYTES + FRAME_MAX_BYTES).min(length);
    let mut bytes = vec![0; reach.saturating_sub(end) as usize];
    let read = active.file()?.read_at(&mut bytes, end).at(&active.path)?;
    bytes.truncate(read);
    let torn = used_length(&bytes);
    if torn == 0 {
        return Ok(0);
    }
    bytes.truncate(torn);
    let path = torn_path(shared, active, end)?;
    crate::fs::replace(&*shared.fs, &path, &bytes).at(&path)?;
    active.file()?.write_past_cache(&vec![0; torn], end).at(&active.path)?;
    active.sync()?;
    Ok(torn as u64)
}

fn torn_path(shared: &Shared, active: &Segment, end: u64) -> Result<PathBuf> {
    let directory = shared.directory.join(TORN);
    shared.fs.create_dir_all(&directory).at(&directory)?;
    shared.fs.sync_dir(&shared.directory).at(&shared.directory)?;
    let number = active.header.number;
    for nth in 0..1_000_000 {
        let path = directory.join(format!("{number:010}-{end:010}.{nth}"));
        if shared.fs.kind(&path).at(&path)?.is_none() {
            return Ok(path);
        }
    }
    Err(Error::format(&directory, "holds too many torn tails; remove old ones"))
}

/// Rewrites the intact frames above the durable offset in place, bypassing the page cache, and
/// syncs. They may exist only in the cache, and a sync alone does not retry pages whose write has
/// failed. The header page is rewritten too if nothing after it is known to be durable.
///
/// In a damaged log, unreadable bytes are skipped. Otherwise they are an error, because they were
/// read a moment ago and are about to be published.
pub(super) fn settle(active: &Segment, durable: u64, end: u64, damaged: bool) -> Result<()> {
    let mut at_once = 1 << 20;
    let mut buffer = vec![0; at_once as usize];
    let mut at = if durable > HEADER_PAGE { durable.min(end) } else { 0 };
    while at < end {
        let n = (end - at).min(at_once - at % at_once);
        let piece = buffer.get_mut(..n as usize).unwrap_or_default();
        match read_exact_at(&*active.file()?, piece, at) {
            Err(error) if damaged && is_unreadable(&error) && at_once > UNREADABLE_BYTES => {
                at_once = UNREADABLE_BYTES;
                continue;
            }
            Err(error) if damaged && is_unreadable(&error) => {}
            read => {
                read.at(&active.path)?;
                active.file()?.write_past_cache(piece, at).at(&active.path)?;
            }
        }
        at += n;
    }
    active.sync()
}

/// Writes zeros after the last frame again, without a sync.
pub(super) fn rewrite_zeros(active: &Segment, end: u64, length: u64) -> Result<()> {
    let zeros = vec![0; length.saturating_sub(end).min(UNSYNCED_MAX_BYTES) as usize];
    active.file()?.write_past_cache(&zeros, end).at(&active.path)
}

/// Syncs the store's directories. A process may have been killed after creating files, so a name
/// that is visible is not necessarily on disk.
pub(super) fn settle_names(shared: &Shared) -> Result<()> {
    let segments = shared.segments_directory();
    shared.fs.sync_dir(&segments).at(&segments)?;
    shared.fs.sync_dir(&shared.directory).at(&shared.directory)
}

/// Makes the names of the directories above the store durable. Failures are ignored, because those
/// directories may belong to others.
pub(super) fn settle_names_above(shared: &Shared) {
    for above in shared.directory.ancestors().skip(1).filter(|path| !path.as_os_str().is_empty()) {
        let _ = shared.fs.sync_dir(above);
    }
}

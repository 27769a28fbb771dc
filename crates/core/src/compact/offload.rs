//! Offloads old segments to the bucket, so that the local log stays within a size limit.
//!
//! Invariant: a segment's local form is removed only after its cold file is durable, and the
//! manifest has the feature bit for it. The caller guarantees that the bucket keeps the
//! object.

use std::sync::Arc;
use std::time::Duration;

use super::exchange::{compacting_writer, replace_form};
use crate::error::{AtPath, Error, Result};
use crate::fs::{OpenMode, SegmentForm};
use crate::index::Part;
use crate::index::keys::Family;
use crate::log::Layout;
use crate::progress::WorkCounter;
use crate::raw::{Purpose, RawStore};
use crate::segment::Segment;

/// The time between two checks of a compaction that waits for offloading.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// The oldest segments that must be offloaded to leave at most `local_bytes` on disk.
///
/// A segment is skipped until it is indexed. One with lost events stays local, because opening a
/// store reads their stubs.
pub(crate) fn due_for_offloading(layout: &Layout, local_bytes: u64) -> Result<Vec<Arc<Segment>>> {
    let mut local = 0;
    for segment in &layout.segments {
        local += if segment.is_cold()? { 0 } else { segment.disk_bytes()? };
    }
    let mut due = Vec::new();
    for part in &layout.parts {
        let segment = part.segment();
        let is_indexed = matches!(part, Part::File(index) if index.is_of_whole_segment());
        if local > local_bytes && is_indexed && !segment.header.is_salvaged && !segment.is_cold()? {
            local = local.saturating_sub(segment.disk_bytes()?);
            due.push(Arc::clone(segment));
        }
    }
    Ok(due)
}

/// Builds a segment's cold file. `object` is the compressed segment, as read back from the bucket
/// under `key`.
pub(crate) fn cold_file(
    store: &RawStore,
    segment: &Arc<Segment>,
    key: &str,
    object: Vec<u8>,
) -> Result<Vec<u8>> {
    let layout = store.shared().layout();
    let key_files = Family::ALL.into_iter().flat_map(|family| layout.key_index(family).files());
    let coverages: Vec<_> = key_files.map(|file| file.coverage().clone()).collect();
    drop(layout);
    // A key index file is validated against the CRC of the last frame that it covers. A running
    // compaction may still have to rebuild these files, and each will then end at the new frame of
    // its last event.
    segment.cold_file(key, object, |frame| {
        let events = frame.header.base..frame.header.base + u64::from(frame.header.count);
        coverages.iter().any(|covered| {
            (covered.segment, covered.end) == (segment.header.number, frame.end())
                || events.contains(&(covered.positions.end - 1))
        })
    })
}

/// Replaces a segment by its cold file.
pub(crate) fn offload(store: &RawStore, segment: &Arc<Segment>, cold_file: &[u8]) -> Result<()> {
    store.check_writable()?;
    compacting_writer(store)?.begin()?;
    // Compression and the rebuilding of an index have temporary files of their own.
    let temporary = segment.path.with_extension("00.tmp");
    let write = || {
        let file = store.fs().open(&temporary, OpenMode::Create).at(&temporary)?;
        file.write_at(cold_file, 0).and_then(|()| file.sync()).at(&temporary)
    };
    store.with_reserve(Purpose::Removal, || {
        replace_form(store, segment, SegmentForm::Cold, &temporary, write)
    })
}

/// Blocks a compaction while the local segments exceed their limit by more than two segments. Fails
/// if offloading fails.
pub(super) fn await_offloading(store: &RawStore, watch: &WorkCounter<'_>) -> Result<()> {
    loop {
        let Some(offloading) = store.shared().offloading.lock().clone() else { return Ok(()) };
        let limit = offloading.local_bytes.saturating_add(2 * store.options().segment_max_bytes);
        if due_for_offloading(&store.shared().layout(), limit)?.is_empty() {
            return Ok(());
        }
        if store.options().objects.as_ref().is_some_and(|objects| objects.is_closed()) {
            return Err(Error::Closed);
        }
        offloading.problem.map_or(Ok(()), Err)?;
        std::thread::sleep(CHECK_INTERVAL);
        watch.report()?;
    }
}

//! Replaces old segments with their compressed form. The logical bytes do not change, so indexes
//! remain valid.
//!
//! Invariant: the plain file is removed only after the compressed one is durable, and the manifest
//! has the feature bit for it.

use std::path::Path;
use std::sync::Arc;

use super::exchange::replace_form;
use crate::error::{AtPath, Result};
use crate::fs::{Encoder, File, OpenMode, SegmentForm};
use crate::index::Part;
use crate::log::Layout;
use crate::progress::WorkCounter;
use crate::raw::RawStore;
use crate::segment::{HEADER_PAGE, Segment};

/// The sealed segments that end at least `after_bytes` before the end of the log, and are not known to be
/// compressed, oldest first. A segment waits for its index, because maintenance still uses its file until then.
pub(crate) fn due_for_compression(
    layout: &Layout,
    after_bytes: u64,
) -> impl Iterator<Item = &Arc<Segment>> {
    let mut following = 0;
    let newest = layout.segments.iter().rev().find(|segment| {
        let is_old = following >= after_bytes.max(1);
        following += segment.end();
        is_old
    });
    let newest = newest.map_or(0, |segment| segment.header.number);
    let indexed = layout.parts.iter().filter_map(|part| match part {
        Part::File(index) if index.is_of_whole_segment() => Some(index.segment()),
        _ => None,
    });
    indexed
        .take_while(move |segment| segment.header.number <= newest)
        .filter(|segment| !segment.is_known_compressed())
}

/// Compresses a sealed segment. The caller holds the compaction lock.
pub(crate) fn compress(
    store: &RawStore,
    segment: &Arc<Segment>,
    watch: &WorkCounter<'_>,
) -> Result<()> {
    // A concurrent rebuild of the segment's index uses the plain `.tmp` extension.
    let temporary = segment.path.with_extension("0.tmp");
    replace_form(store, segment, SegmentForm::Compressed, &temporary, || {
        let file = store.fs().open(&temporary, OpenMode::Create).at(&temporary)?;
        write_compressed(segment, &*file, &temporary, watch)
    })
}

/// Verifies every checksum of the segment on the way, because damage is easier to repair in a plain file.
fn write_compressed(
    segment: &Arc<Segment>,
    to: &dyn File,
    path: &Path,
    watch: &WorkCounter<'_>,
) -> Result<()> {
    let (from, end) = (segment.file()?, segment.end_of_seal()?);
    let (mut encoder, mut written) = (Encoder::new().at(path)?, 0);
    let mut write = |bytes: Vec<u8>| {
        to.write_at(&bytes, written)?;
        to.start_writeback(written..written + bytes.len() as u64);
        written += bytes.len() as u64;
        Ok(())
    };
    watch.add_total(end - HEADER_PAGE);
    encoder.push(&segment.verified_header_page(&*from)?).and_then(&mut write).at(path)?;
    let (mut at, mut buffer) = (HEADER_PAGE, Vec::new());
    while at < end {
        let length = segment.read_verified_frames(&*from, at..end, &mut buffer)?;
        encoder.push(buffer.get(..length).unwrap_or_default()).and_then(&mut write).at(path)?;
        at += length as u64;
        watch.advance(0, length as u64)?;
    }
    encoder.finish().and_then(&mut write).and_then(|()| to.sync()).at(path)
}

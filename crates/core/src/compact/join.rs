//! Merges small neighbouring segments, so that repeated compactions do not accumulate small files.

use std::ops::Range;

use super::Compacted;
use super::exchange;
use super::rewrite::rewrite;
use super::segments::{LaterSegments, index_of, plan_merge, positions_of};
use crate::error::{Error, Result};
use crate::log::{Layout, View};
use crate::maintenance;
use crate::options::StoreOptions;
use crate::positions::Positions;
use crate::progress::WorkCounter;
use crate::raw::RawStore;

/// A segment up to this size is merged with any neighbour. A larger one waits until its neighbours
/// together are as large. Otherwise every compaction would copy it just to add a few events.
const SMALL_BYTES: u64 = 8 << 20;

/// Finds the newest run of sealed segments that total less than half of `segment_max_bytes`. At
/// least one must already be compacted, so that the files of a log without purged events keep their
/// names and bytes.
pub(super) fn next(layout: &Layout, options: &StoreOptions) -> Option<Range<usize>> {
    let sealed = layout.segments.iter().take_while(|segment| segment.is_sealed());
    let sizes: Vec<_> =
        sealed.map(|segment| (segment.end(), segment.header.is_compacted)).collect();
    let legacy = layout.segments.partition_point(|segment| segment.header.protected.is_none());
    (1..=sizes.len()).rev().find_map(|end| {
        // Never merge a legacy segment with a protected one.
        let start = if end > legacy { legacy } else { 0 };
        let count = to_join(sizes.get(start..end)?, options.segment_max_bytes / 2)?;
        Some(end - count..end)
    })
}

/// Returns how many segments at the end of the slice are worth merging. Each entry holds a
/// segment's size and whether it was compacted.
fn to_join(segments: &[(u64, bool)], limit: u64) -> Option<usize> {
    let (mut sum, mut largest, mut any_compacted, mut found) = (0, 0, false, None);
    for (count, (bytes, is_compacted)) in (1..).zip(segments.iter().rev()) {
        sum += bytes;
        if sum >= limit {
            break;
        }
        largest = largest.max(*bytes);
        any_compacted |= is_compacted;
        if count > 1 && any_compacted && largest <= SMALL_BYTES.max(sum - largest) {
            found = Some(count);
        }
    }
    found
}

/// Merges segments until none qualifies. Adds the positions of the rewritten segments to `renewed`.
pub(super) fn join_all(
    store: &RawStore,
    renewed: &mut Positions,
    watch: &WorkCounter<'_>,
) -> Result<Compacted> {
    let (shared, mut sum) = (store.shared(), Compacted::default());
    while let Some(range) = next(&shared.layout(), store.options()) {
        let found = maintenance::with_view(shared, |view| {
            let mut after = LaterSegments::default();
            let mut sources = Vec::new();
            for nth in range.clone().rev() {
                // Its index is not ready yet. The next compaction joins it.
                let Some(index) = index_of(view, nth) else { return Ok(None) };
                sources.push(plan_merge(view, index, &after)?);
                after.add(view, index)?;
            }
            sources.reverse();
            Ok(Some((View::clone(view), sources, after)))
        })?;
        let Some((view, sources, after)) = found else { break };
        let before: u64 = sources.iter().map(|source| source.index.segment().end()).sum();
        watch.add_total(2 * before);
        let joined = rewrite(shared, &view, &sources, after.unlinked(), watch).and_then(|new| {
            Ok(exchange::use_rewritten(store, &sources, &view, &new, watch)?.then(|| new.end()))
        });
        // Merging frees next to nothing, so it waits for a compaction that has the room.
        if let Err(Error::DiskFull { .. }) = joined {
            break;
        }
        if let Some(end) = joined? {
            sum.segments += sources.len() as u64;
            sum.bytes += before.saturating_sub(end);
            for source in sources {
                renewed.add(&positions_of(&source.index));
            }
        }
        watch.report()?;
    }
    Ok(sum)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn joined(mebibytes: &[u64]) -> Option<usize> {
        let segments: Vec<_> = mebibytes.iter().map(|size| (size << 20, true)).collect();
        to_join(&segments, 128 << 20)
    }

    #[test]
    fn a_large_segment_waits_until_its_neighbours_are_as_large() {
        assert_eq!(joined(&[8, 1]), Some(2));
        assert_eq!(joined(&[60, 1]), None);
        assert_eq!(joined(&[1, 60]), None);
        assert_eq!(joined(&[60, 4, 1]), Some(2));
        assert_eq!(joined(&[60, 40, 20]), Some(3));
        assert_eq!(joined(&[64, 32, 32]), Some(2), "all three would be too large");
    }

    #[test]
    fn many_compactions_leave_few_files_and_write_each_byte_a_few_times() {
        let (mut segments, mut written) = (Vec::new(), 0);
        for size in [1; 1000] {
            segments.push(size);
            while let Some(count) = joined(&segments) {
                let size = segments.drain(segments.len() - count..).sum();
                segments.push(size);
                written += size;
            }
        }
        assert!(segments.len() <= 20, "{segments:?}");
        assert!(written <= 10 * 1000, "{written}");
    }
}

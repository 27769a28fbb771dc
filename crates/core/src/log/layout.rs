//! The layout of a log: its segments and indexes.

use std::sync::Arc;

use super::tombstones::TombstoneSet;
use crate::format::manifest::{COMPACTED, SALVAGED, THINNED};
use crate::index::keys::{Family, KeyIndex};
use crate::index::{DeclaredIndexes, IndexFile, Part};
use crate::segment::{Segment, SegmentHeader};

/// Segments and their indexes, in log order, and what is hidden of them. The layout is replaced as a whole when a part is added
/// or rebuilt.
#[derive(Debug, Clone, Default)]
pub(crate) struct Layout {
    pub(crate) segments: Vec<Arc<Segment>>,
    pub(crate) parts: Vec<Part>,
    pub(crate) heads: KeyIndex,
    pub(crate) ids: KeyIndex,
    /// The declared indexes, or `None` until the store is known to have had any.
    pub(crate) declared: Option<Arc<DeclaredIndexes>>,
    pub(crate) tombstones: Arc<TombstoneSet>,
}

impl Layout {
    pub(crate) fn key_index(&self, family: Family) -> &KeyIndex {
        match family {
            Family::Heads => &self.heads,
            Family::Ids => &self.ids,
        }
    }

    pub(crate) fn key_index_mut(&mut self, family: Family) -> &mut KeyIndex {
        match family {
            Family::Heads => &mut self.heads,
            Family::Ids => &mut self.ids,
        }
    }

    /// Whether none of the segments was replaced in a newer layout.
    pub(crate) fn has_segments_of(&self, newer: &Self) -> bool {
        let mut both = self.segments.iter().zip(&newer.segments);
        both.all(|(own, other)| own.serial == other.serial)
    }

    /// The protection watermark: every event at or after this position has a MAC. `None` if no
    /// segment is protected.
    pub(crate) fn protected_from(&self) -> Option<u64> {
        self.segments.iter().filter_map(|segment| Some(segment.header.protected?.from)).min()
    }

    /// Features that a reader must know to read the log.
    pub(crate) fn features(&self) -> u64 {
        let of = |is_any: fn(&SegmentHeader) -> bool, feature| {
            if self.segments.iter().any(|segment| is_any(&segment.header)) { feature } else { 0 }
        };
        self.tombstones.features()
            | of(|header| header.is_compacted, COMPACTED)
            | of(|header| header.is_thinned, THINNED)
            | of(|header| header.is_salvaged, SALVAGED)
    }

    /// Swaps in a rewritten segment and its index for the segments that it replaces. Returns the
    /// old parts.
    pub(super) fn exchange(
        &mut self,
        index: &Arc<IndexFile>,
        tombstone_offsets: &[u32],
    ) -> Vec<Part> {
        let segment = index.segment();
        let SegmentHeader { first_number, number, .. } = segment.header;
        let start = self.segments.partition_point(|old| old.header.number < first_number);
        let end = self.segments.partition_point(|old| old.header.number <= number);
        self.segments.splice(start..end, [Arc::clone(segment)]);
        let start = self.parts.partition_point(|part| part.segment().header.number < first_number);
        let end = self.parts.partition_point(|part| part.segment().header.number <= number);
        let old = self.parts.splice(start..end, [Part::File(Arc::clone(index))]).collect();
        // This also causes anything derived from the old records to be checked again.
        let tombstones = Arc::make_mut(&mut self.tombstones);
        tombstones.move_frames(first_number..=number, tombstone_offsets);
        old
    }

    /// Replaces a range of parts with one file that covers them all. A file that ends in the middle
    /// of a part, as one written by another process may, is ignored, because both would index the
    /// same events.
    pub(super) fn cover(&mut self, file: &Arc<IndexFile>) {
        let inside = |part: &Part| is_inside(part, file);
        let Some(at) = self.parts.iter().position(inside) else {
            return;
        };
        let last = self.parts.iter().rfind(|part| inside(part));
        if last.is_none_or(|last| last.extent().end != file.extent().end) {
            return;
        }
        self.parts.retain(|part| !inside(part));
        self.parts.insert(at, Part::File(Arc::clone(file)));
    }
}

/// Whether a part lies in the stretch that a file covers.
fn is_inside(part: &Part, file: &IndexFile) -> bool {
    let (own, extent) = (part.extent(), file.extent());
    // The live tail starts where a run ends, so it is not inside even when it is empty.
    part.segment().header.number == file.segment().header.number
        && (extent.start..extent.end).contains(&own.start)
        && own.end <= extent.end
        && part.base() >= file.base()
        && part.base() + u64::from(part.count()) <= file.base() + u64::from(file.count())
}

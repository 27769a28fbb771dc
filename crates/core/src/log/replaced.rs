//! Segments that compaction has replaced. Events that were read before refer to strings in them, and
//! follow links that the new files may lack.

use std::sync::{Arc, OnceLock};

use super::found::record_of;
use super::purged::link_of;
use crate::chain::Hash;
use crate::error::Result;
use crate::index::Part;
use crate::segment::Segment;

/// The segments that are replaced from some moment on, with their indexes, as a list that grows at its
/// end. Who holds a place in it keeps those after that place readable.
#[derive(Debug, Default)]
pub(crate) struct Replaced(OnceLock<(Vec<Part>, Arc<Replaced>)>);

impl Replaced {
    /// Adds the parts of a segment at the list's end, and returns the new end.
    pub(super) fn add(&self, parts: Vec<Part>) -> Arc<Self> {
        let (_, end) = self.0.get_or_init(|| (parts, Arc::default()));
        Arc::clone(end)
    }

    /// Whether a segment was replaced since somebody took this place.
    pub(crate) fn has_more(&self) -> bool {
        self.0.get().is_some()
    }

    /// Bytes of the files that were replaced since.
    pub(crate) fn bytes(&self) -> u64 {
        self.parts().map(|part| part.extent().end).sum()
    }

    /// Finds the segment with a serial number.
    pub(crate) fn find(&self, serial: u32) -> Option<&Arc<Segment>> {
        self.parts().map(Part::segment).find(|segment| segment.serial == serial)
    }

    /// The oldest of these parts that has the event at a position, and its local number there.
    pub(crate) fn part_of(&self, position: u64) -> Option<(&Part, u32)> {
        self.parts().find_map(|part| {
            let local = u32::try_from(position.checked_sub(part.base())?).ok()?;
            (local < part.count()).then_some((part, local))
        })
    }

    /// The link of the event at a position, as the oldest of these segments has it.
    pub(crate) fn link_at(&self, position: u64) -> Result<Option<Hash>> {
        self.part_of(position).map(|(part, local)| link_of(part, local)).transpose()
    }

    /// The distance in positions from the event at a position to the entity's event before it, as the oldest
    /// of these segments has it.
    pub(crate) fn back_at(&self, position: u64) -> Result<Option<u64>> {
        let back = |(part, local)| Ok(record_of(part, local)?.parse()?.back);
        self.part_of(position).map(back).transpose()
    }

    fn parts(&self) -> impl Iterator<Item = &Part> {
        let each = std::iter::successors(self.0.get(), |(_, after)| after.0.get());
        each.flat_map(|(parts, _)| parts)
    }
}

impl Drop for Replaced {
    /// Drops a long list without a call within a call for each of its segments.
    fn drop(&mut self) {
        let mut next = self.0.take();
        while let Some((_, after)) = next {
            next = Arc::into_inner(after).and_then(|mut after| after.0.take());
        }
    }
}

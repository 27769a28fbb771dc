//! Decides which events of a view are visible to readers. Hidden events keep their positions, and
//! they still count for versions, hash chains and the search for earlier events.

use std::ops::Range;
use std::sync::Arc;

use roaring::RoaringBitmap;

use super::deletion_copy::CopiedBlock;
use super::tombstones::{FrameAddress, TombstoneSet, read_tombstone};
use super::view::View;
use crate::error::{Error, Result};
use crate::filter::Filter;
use crate::format::frame::FrameHeader;
use crate::format::tombstone::Tombstone;
use crate::fs::{borrowing, wait_policy};
use crate::index::{EntityEntry, EntityHead, LOST, Part};
use crate::positions::Positions;

/// Events of an entity that are checked in one batch to find one that is not hidden.
const POSTINGS_AT_ONCE: u32 = 256;
/// Events that are searched at once for one that is hidden.
const LOOK_EVENTS: u64 = 1 << 16;

fn names_tags(filters: &[Filter]) -> bool {
    filters.iter().any(|filter| filter.tags().next().is_some())
}

impl View {
    /// Returns the view with its hidden events made visible. Redactions still apply.
    pub(crate) fn with_hidden_events(&self) -> Self {
        let mut view = self.clone();
        if !self.tombstones.hidden.is_empty() {
            Arc::make_mut(&mut view.tombstones).hidden = Positions::default();
        }
        view
    }

    /// Returns the view with these positions hidden as well.
    pub(crate) fn without(&self, positions: &Positions) -> Self {
        let mut view = self.clone();
        Arc::make_mut(&mut view.tombstones).hidden.add(positions);
        view
    }

    pub(crate) fn tombstones(&self) -> &Arc<TombstoneSet> {
        &self.tombstones
    }

    /// Reads the recorded time and the tombstone of the frame at an address.
    pub(crate) fn tombstone_at(&self, address: FrameAddress) -> Result<(u64, Tombstone)> {
        if let Some(lost) = self.tombstones.restored(address) {
            return Ok((lost.recorded_us, lost.block.clone()));
        }
        let (header, block) = self.read_tombstone(address)?;
        Ok((header.recorded_us, block))
    }

    /// Reads the tombstone at an address, in the form that the deletion copy stores.
    pub(crate) fn copied_block(&self, address: FrameAddress) -> Result<CopiedBlock> {
        if let Some(lost) = self.tombstones.restored(address) {
            return Ok(lost.clone());
        }
        let (FrameHeader { base, recorded_us, .. }, block) = self.read_tombstone(address)?;
        let link = match base.checked_sub(1).map(|before| self.link_at(before)).transpose() {
            Err(Error::Corrupt { .. }) => None,
            link => link?,
        };
        let link = link.and_then(|link| link.first_chunk().copied()).unwrap_or_default();
        Ok(CopiedBlock { base, link, recorded_us, block })
    }

    fn read_tombstone(&self, (number, offset): FrameAddress) -> Result<(FrameHeader, Tombstone)> {
        let nth = self.segments().partition_point(|segment| segment.header.number < number);
        let segment = self.segments().get(nth).ok_or_else(|| self.hole_error(self.end()))?;
        read_tombstone(segment, offset)
    }

    /// Switches to a newer tombstone set. Returns whether it may differ from the current one.
    pub(crate) fn adopt_tombstones(&mut self, newer: &Arc<TombstoneSet>) -> bool {
        let differs = !Arc::ptr_eq(&self.tombstones, newer);
        if differs {
            self.tombstones = Arc::clone(newer);
        }
        differs
    }

    /// Whether the event at a position is hidden from readers.
    #[inline]
    pub(crate) fn hides(&self, position: u64) -> bool {
        !self.tombstones.hidden.is_empty() && self.tombstones.hidden.contains(position)
    }

    /// Whether the event at a position has redacted fields.
    #[inline]
    pub(crate) fn redacts(&self, position: u64) -> bool {
        let redacted = self.tombstones.redacted();
        !redacted.is_empty() && redacted.contains(position)
    }

    /// Whether an index may find an event for these filters by a tag that is redacted.
    #[inline]
    pub(crate) fn may_lack_tags(&self, position: u64, filters: &[Filter]) -> bool {
        let untagged = &self.tombstones.untagged;
        !untagged.is_empty() && untagged.contains(position) && names_tags(filters)
    }

    /// The events of a part whose tags may be redacted, in its local numbers.
    pub(crate) fn untagged_in(&self, part: &Part) -> RoaringBitmap {
        let base = part.base();
        self.tombstones.untagged.locals(&(base..base + u64::from(part.count())))
    }

    /// Returns the next range of visible positions at or after `from`. Everything between `from`
    /// and its start is hidden. The position at its end is not necessarily hidden.
    pub(crate) fn next_visible(&self, from: u64) -> Range<u64> {
        let hidden = &self.tombstones.hidden;
        if hidden.is_empty() {
            return from..u64::MAX;
        }
        let mut start = from;
        loop {
            let end = start.saturating_add(LOOK_EVENTS);
            match hidden.next_row(start..end) {
                Some(row) if row.start == start => start = row.end,
                row => return start..row.map_or(end, |row| row.start),
            }
        }
    }

    /// Returns the recorded time of the event at a position, in microseconds since 1970. For a
    /// purged event without a record, it may be the time of a later event.
    pub(crate) fn recorded_at(&self, position: u64) -> Result<u64> {
        borrowing(|| self.frame_at(position).map(|(_, _, header)| header.recorded_us))
    }

    /// Number of events that were recorded before a time in microseconds. Recorded times never go back.
    pub(crate) fn recorded_before(&self, time_us: u64) -> Result<u64> {
        // The indexes know when their last frames were recorded, so older segments are not read.
        let end_of_earlier = |part: &Part| match part {
            Part::File(file) if file.totals().recorded_us < time_us => {
                Some(file.summary().next_position())
            }
            _ => None,
        };
        let low = self.parts().iter().map_while(end_of_earlier).last().unwrap_or(0).min(self.end());
        let is_later = |part: &&Part| matches!(part, Part::File(file) if file.base() >= low && file.count() > 0 && file.totals().recorded_us >= time_us);
        let high =
            self.parts().iter().find(is_later).map(|part| part.base() + u64::from(part.count()));
        let (mut low, mut high) = (low, high.unwrap_or(u64::MAX).min(self.end()));
        while low < high {
            let middle = low.midpoint(high);
            if self.recorded_at(middle)? < time_us {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        Ok(low)
    }

    /// Number of events of a part that match any of the filters and are visible; `None` if the index
    /// alone is not enough.
    pub(crate) fn count_matches(
        &self,
        part: &Part,
        filters: &[Filter],
        range: Range<u32>,
    ) -> Result<Option<u64>> {
        if names_tags(filters)
            && part.count_matches_among(filters, self.untagged_in(part))? != Some(0)
        {
            return Ok(None);
        }
        let hidden = self.hidden_in(part, &range);
        let all = part.count_matches(filters, range)?;
        match all {
            Some(all) if !hidden.is_empty() => {
                let hidden = part.count_matches_among(filters, hidden)?;
                Ok(hidden.map(|hidden| all - hidden))
            }
            all => Ok(all),
        }
    }

    /// The hidden events of a part, in its local numbers.
    pub(crate) fn hidden_in(&self, part: &Part, range: &Range<u32>) -> RoaringBitmap {
        if self.tombstones.hidden.is_empty() {
            return RoaringBitmap::new();
        }
        let base = part.base();
        let mut hidden = self.tombstones.hidden.locals(&(base..base + u64::from(range.end)));
        hidden.remove_range(..range.start);
        hidden
    }

    /// The events of a part that retention has hidden, in its local numbers.
    pub(crate) fn expired_in(&self, part: &Part, range: &Range<u32>) -> RoaringBitmap {
        let base = part.base();
        let mut expired = self.tombstones.expired.locals(&(base..base + u64::from(range.end)));
        expired.remove_range(..range.start);
        expired
    }

    /// The events of a part that were redacted, in its local numbers.
    pub(crate) fn redacted_in(&self, part: &Part) -> RoaringBitmap {
        let base = part.base();
        self.tombstones.redacted().locals(&(base..base + u64::from(part.count())))
    }

    /// Finds the newest event of an entity that readers see.
    pub(crate) fn newest_of(&self, entity: &str) -> Result<Option<EntityHead>> {
        match self.head_of(entity)? {
            Some(head) => self.newest_up_to(entity, head),
            None => Ok(None),
        }
    }

    /// Finds an entity's newest visible event at or before `head`.
    pub(crate) fn newest_up_to(
        &self,
        entity: &str,
        head: EntityHead,
    ) -> Result<Option<EntityHead>> {
        self.newest_wanted(entity, head, 0, |position| !self.hides(position))
    }

    /// Searches an entity's events backwards from `head` to `first_version`, and returns the first
    /// whose position satisfies `is_wanted`.
    pub(crate) fn newest_wanted(
        &self,
        entity: &str,
        head: EntityHead,
        first_version: u64,
        is_wanted: impl Fn(u64) -> bool,
    ) -> Result<Option<EntityHead>> {
        if is_wanted(head.position) {
            return Ok(Some(head).filter(|head| head.version >= first_version));
        }
        for found in self.parts_of(entity, head.position) {
            let (nth, entry) = found?;
            let Some(part) = self.parts().get(nth) else { continue };
            let newest = self.newest_wanted_in(part, &entry, first_version, &is_wanted)?;
            if newest.is_some() || entry.first_version <= first_version {
                return Ok(newest);
            }
        }
        Ok(None)
    }

    /// The newest event of an entity in a part that readers see.
    pub(crate) fn newest_in(&self, part: &Part, entry: &EntityEntry) -> Result<Option<EntityHead>> {
        if self.tombstones.hidden.is_empty() {
            return self.head_in(part, entry);
        }
        self.newest_wanted_in(part, entry, 0, &|position| !self.hides(position))
    }

    fn newest_wanted_in(
        &self,
        part: &Part,
        entry: &EntityEntry,
        first_version: u64,
        is_wanted: &dyn Fn(u64) -> bool,
    ) -> Result<Option<EntityHead>> {
        let versions = part.versions(entry)?;
        let mut end = self.count_in_view(part, entry)?;
        let first = versions.index_of(first_version, end);
        while end > first {
            wait_policy::check_allowance()?;
            let start = end.saturating_sub(POSTINGS_AT_ONCE).max(first);
            let locals = part.postings(entry, start..end)?;
            let position = |local: &u32| part.base() + u64::from(*local);
            let wanted = |local: &u32| *local != LOST && is_wanted(position(local));
            if let Some(nth) = locals.iter().rposition(wanted) {
                let version = versions.at(start + nth as u32);
                let position = locals.get(nth).map_or(0, position);
                return Ok(Some(EntityHead { version, position, link: None }));
            }
            end = start;
        }
        Ok(None)
    }
}

//! Reads the purge stubs that compaction leaves in place of the records it removes.

use std::ops::Range;

use roaring::RoaringBitmap;

use super::found::{FoundRecord, outline_of, record_of};
use super::layout::Layout;
use super::tombstones::TombstoneSet;
use super::view::View;
use crate::chain::Hash;
use crate::error::{Damage, Error, Result};
use crate::format::frame::FrameHeader;
use crate::format::purge_stubs::{PurgeStub, PurgeStubs};
use crate::format::record::{LOST_LINK, Record};
use crate::fs::borrowing;
use crate::index::Part;
use crate::positions::Positions;
use crate::segment::{Outline, Segment};

/// The maximum number of events that [`perhaps_emptied`] returns. Each costs a lookup when entities
/// are counted.
const EMPTIED_MAX: u64 = 1 << 16;

/// The hidden events that may have become the newest of their entities, because events from `end` on are lost.
pub(crate) fn perhaps_emptied(hidden: &Positions, end: u64) -> Positions {
    let older = hidden.count(0..end).saturating_sub(EMPTIED_MAX);
    let below = hidden.iter().take_while(|position| *position < end);
    Positions::from_sorted(below.skip(older as usize))
}

/// The purge stub of an event of a part. `None` if it has a record.
fn purge_stub_of(part: &Part, local: u32) -> Result<Option<PurgeStub>> {
    let Some((first, offset)) = part.block_of(local)? else { return Ok(None) };
    part.segment().with_purge_stubs(offset, |purge_stubs| purge_stubs.at(local - first)).map(Some)
}

/// Local numbers of events without a record whose id has this hash.
pub(super) fn with_removed_id(part: &Part, hash: u64) -> Result<Vec<u32>> {
    let mut found = Vec::new();
    if part.removed_count().ids > 0 {
        for (first, offset) in part.blocks()? {
            let indexes = |purge_stubs: &PurgeStubs<'_>| Some(purge_stubs.indexes_with(hash));
            let indexes = part.segment().with_purge_stubs(offset, indexes)?;
            found.extend(indexes.into_iter().map(|index| first + index));
        }
    }
    Ok(found)
}

/// Returns the link of an event in a part. A purge stub may hold only its first bytes.
pub(crate) fn link_of(part: &Part, local: u32) -> Result<Hash> {
    match purge_stub_of(part, local)? {
        Some(purge_stub) => Ok(purge_stub.link),
        None => Ok(outline_of(part, local)?.link),
    }
}

/// Hides the stubs of lost events, and any purged events whose tombstones are lost. Only damage
/// destroys tombstones, so a part's index is read only if `is_suspect` is set, its segment was
/// repaired, or it has more purged events than hidden ones.
///
/// Returns any damage found in protected segments, because it could make lost events look like
/// deleted ones.
pub(crate) fn hide_removed(
    layout: &Layout,
    tombstones: &mut TombstoneSet,
    is_suspect: bool,
) -> Result<Vec<Damage>> {
    let mut of_protected = Vec::new();
    for part in &layout.parts {
        let positions = part.base()..part.base() + u64::from(part.count());
        let removed = u64::from(part.removed_count().all);
        let is_suspect = is_suspect || part.segment().header.is_salvaged;
        if removed > 0 && (is_suspect || tombstones.hidden.count(positions) < removed) {
            let mut damage = Vec::new();
            match hide_removed_in(part, tombstones, &mut damage) {
                // Reads of the part report the damage.
                Err(Error::Corrupt { .. }) => {}
                hidden => hidden?,
            }
            of_protected
                .extend(damage.into_iter().filter(|_| part.segment().checksum.mac().is_some()));
        }
    }
    Ok(of_protected)
}

fn hide_removed_in(
    part: &Part,
    tombstones: &mut TombstoneSet,
    damage: &mut Vec<Damage>,
) -> Result<()> {
    let range = part.base()..part.base() + u64::from(part.count());
    let positions = |locals: &RoaringBitmap| {
        Positions::from_sorted(locals.iter().map(|local| range.start + u64::from(local)))
    };
    let unexplained = part.removed()? - tombstones.hidden.locals(&range);
    let retained = part.retained_records()?;
    tombstones.emptied.add(&positions(&(&unexplained & &retained)));
    if part.segment().header.is_salvaged {
        let stubs = stubs_in(part, damage)?;
        if let Some(last) = (&stubs - &retained).max() {
            let end = range.start + u64::from(last);
            tombstones.emptied.add(&perhaps_emptied(&tombstones.hidden, end));
        }
        tombstones.emptied.add(&positions(&(&stubs & &retained)));
        tombstones.add_stubs(&positions(&stubs));
    }
    tombstones.hidden.add(&positions(&unexplained));
    Ok(())
}

/// Returns the events of a part that repair has replaced with stubs. Unreadable stubs are added to
/// `damage`.
fn stubs_in(part: &Part, damage: &mut Vec<Damage>) -> Result<RoaringBitmap> {
    let mut stubs = RoaringBitmap::new();
    let mut unless_damaged = |read: Result<()>| match read {
        Err(Error::Corrupt { damage: found }) => {
            damage.extend(found);
            Ok(())
        }
        read => read,
    };
    for local in part.retained_records()? {
        let link = link_of(part, local);
        unless_damaged(link.map(|link| stubs.extend((link == LOST_LINK).then_some(local))))?;
    }
    for (first, offset) in part.blocks()? {
        unless_damaged(part.segment().with_purge_stubs(offset, |purge_stubs| {
            purge_stubs.each(|event| {
                stubs
                    .extend((event.link == LOST_LINK).then_some(first.saturating_add(event.index)));
            });
            Some(())
        }))?;
    }
    // A legacy segment must not hide protected events.
    stubs.remove_range(part.count()..);
    Ok(stubs)
}

impl View {
    /// The record at a position. `None` if a compaction has left no record of the event.
    pub(crate) fn record_left(&self, position: u64) -> Result<Option<FoundRecord<'_>>> {
        let (part, local) = self.part_at(position)?;
        if part.block_of(local)?.is_some() { Ok(None) } else { record_of(part, local).map(Some) }
    }

    /// Runs `read` on the parsed record at a position. `None` if a compaction has left no record of the
    /// event.
    pub(crate) fn with_record_left<T: 'static>(
        &self,
        position: u64,
        read: impl FnOnce(&Segment, &Record<'_>) -> Result<T>,
    ) -> Result<Option<T>> {
        borrowing(|| match self.record_left(position)? {
            Some(found) => read(found.segment, &found.parse()?).map(Some),
            None => Ok(None),
        })
    }

    /// Like [`View::with_record_left`], but reads only the record's outline, which never fetches
    /// from cold storage.
    pub(crate) fn with_outline<T: 'static>(
        &self,
        position: u64,
        read: impl FnOnce(&Segment, Outline) -> Result<T>,
    ) -> Result<Option<T>> {
        borrowing(|| {
            let (part, local) = self.part_at(position)?;
            match part.block_of(local)? {
                Some(_) => Ok(None),
                None => read(part.segment(), outline_of(part, local)?).map(Some),
            }
        })
    }

    /// The entity of the event at a position. `None` if a compaction has left no record of the event.
    pub(crate) fn entity_at(&self, position: u64) -> Result<Option<String>> {
        self.with_outline(position, |segment, own| Ok(segment.string(own.entity)?.into_owned()))
    }

    /// The frame with the event at a position: its segment, its offset there, and its header.
    pub(crate) fn frame_at(&self, position: u64) -> Result<(&Segment, u64, FrameHeader)> {
        let (part, local) = self.part_at(position)?;
        let (offset, distance) = if let Some((_, offset)) = part.block_of(local)? {
            let distance = |purge_stubs: &PurgeStubs<'_>| Some(purge_stubs.distance);
            (offset.into(), part.segment().with_purge_stubs(offset, distance)?)
        } else {
            let found = record_of(part, local)?;
            (found.offset, found.distance())
        };
        let header = part.segment().frame_of(offset, distance)?;
        Ok((part.segment(), offset - u64::from(distance), header))
    }

    /// The purge stub of the event at a position. `None` if it has a record.
    pub(crate) fn purge_stub(&self, position: u64) -> Result<Option<PurgeStub>> {
        borrowing(|| {
            let (part, local) = self.part_at(position)?;
            purge_stub_of(part, local)
        })
    }

    /// Returns what [`View::link_at`] would for each position in a range, including hidden, purged
    /// and lost events.
    pub(crate) fn links(&self, positions: Range<u64>) -> Result<Vec<Hash>> {
        if positions.end > self.end() {
            let (position, head) = (positions.end - 1, self.end().checked_sub(1));
            return Err(Error::PositionAhead { position, head, condition: None });
        }
        // The remaining purged events of the last frame read, in reverse order.
        let mut purged: Vec<(u64, Hash)> = Vec::new();
        let link = |position| {
            if let Some((_, link)) = purged.pop_if(|(own, _)| *own == position) {
                return Ok(link);
            }
            let (part, local) = self.part_at(position)?;
            let Some((first, offset)) = part.block_of(local)? else {
                return Ok(outline_of(part, local)?.link);
            };
            let base = part.base() + u64::from(first);
            part.segment().with_purge_stubs(offset, |purge_stubs| {
                purge_stubs.each(|event| purged.push((base + u64::from(event.index), event.link)));
                purged.retain(|(own, _)| *own >= position);
                purged.reverse();
                purged.pop_if(|(own, _)| *own == position).map(|(_, link)| link)
            })
        };
        borrowing(|| positions.map(link).collect())
    }

    /// Returns the link of the event at a position. For a purged event, compaction keeps only the
    /// first bytes unless the full link is still needed.
    pub(crate) fn link_at(&self, position: u64) -> Result<Hash> {
        borrowing(|| {
            let (part, local) = self.part_at(position)?;
            link_of(part, local)
        })
    }
}

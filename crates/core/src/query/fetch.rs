//! Fetches records that lie far apart, a group at a time, so that waits overlap.
//!
//! A whole group is requested from the disk before its first record is read. The pages of all records are then
//! touched together, and the next few records are prefetched into the CPU cache.

use std::hint::black_box;
use std::ops::Range;

use super::batch::{BatchBuilder, RecordContext};
use super::checked_frames::CheckedFrames;
use super::definition_cache::DefinitionCache;
use super::found_event::{self, FoundEvent, find_event};
use super::hit::{Hit, matches_parsed};
use super::recent::RecentLinks;
use crate::error::Result;
use crate::filter::Filter;
use crate::format::frame::HEADER_LEN;
use crate::format::record::RecordPreview;
use crate::fs::{Moment, wait_policy};
use crate::index::Part;
use crate::limits::FRAME_MAX_BYTES;
use crate::log::{RecordPrefix, View, with_lost_position};
use crate::segment::SHORT_RECORD;

/// Number of hits per group: enough to keep a disk busy, without slowing down short reads.
const GROUP: u64 = 128;
/// Maximum number of hits in a group that counts as small.
const FEW: usize = 32;
/// Records that are loaded into the processor's cache ahead of the one being packed. The processor
/// handles only a few requests at a time, and drops the rest.
const PREFETCHED: usize = 4;
/// Bytes that the definition of a name is assumed to take.
const NAME_GUESS: u64 = 64;

/// A hit and the offset of its record; `None` if the record is damaged.
#[derive(Debug, Clone, Copy)]
struct LocatedHit<'a> {
    part: &'a Part,
    hit: Hit,
    offset: Option<u32>,
}

impl<'a> LocatedHit<'a> {
    fn prefix(&self) -> Result<RecordPrefix<'a>> {
        RecordPrefix::of(self.part, self.hit.local, self.offset)
    }

    /// The bytes that the record probably takes.
    fn range(&self) -> Option<Range<u64>> {
        self.offset.map(|offset| u64::from(offset)..u64::from(offset) + SHORT_RECORD)
    }

    /// Asks the disk for the record. Returns whether it was missing from memory.
    fn ask_ahead(&self, now: Moment) -> bool {
        self.range().is_some_and(|range| self.part.segment().ask_ahead(range, now))
    }

    /// Asks the disk for everything else that the record needs, according to its first bytes: the
    /// rest of a long record, the header of its frame, and the name of its entity.
    fn ask_for_rest(&self, definitions: &DefinitionCache, now: Moment) {
        // An error is reported when the record is packed, because the records before it are
        // returned first.
        let Ok(prefix) = self.prefix() else { return };
        let (segment, offset) = (prefix.segment, prefix.offset);
        let RecordPreview { length, distance, entity } = prefix.preview();
        if u64::from(length) > SHORT_RECORD {
            let end = offset + u64::from(length).min(FRAME_MAX_BYTES);
            segment.ask_ahead(offset + SHORT_RECORD..end, now);
        }
        if !definitions.has_frame(segment, offset, distance) {
            let start = offset.saturating_sub(distance.into());
            segment.ask_ahead(start..start + HEADER_LEN as u64, now);
        }
        if !definitions.has_definition(segment, entity) {
            segment.ask_ahead(u64::from(entity)..u64::from(entity) + NAME_GUESS, now);
        }
    }

    /// Asks the disk for the record of the entity's previous event.
    fn ask_for_previous(&self, view: &View, now: Moment) {
        let previous =
            self.prefix().ok().and_then(|prefix| prefix.position.checked_sub(prefix.back()?));
        if let Some((nth, local)) = previous.and_then(|position| view.locate(position))
            && let Some(part) = view.parts().get(nth)
            // The links of a cold segment are on the disk.
            && !part.segment().may_be_cold()
            && let Ok(offset) = part.offset(local)
        {
            let hit = Hit { part: nth, local, check: false };
            LocatedHit { part, hit, offset }.ask_ahead(now);
        }
    }
}

/// Adds an event to a batch, if it matches the filters. Returns whether it does.
#[inline]
fn pack(
    prefix: &RecordPrefix<'_>,
    view: &View,
    builder: &mut BatchBuilder,
    recent: Option<&mut RecentLinks>,
    filters: Option<&[Filter]>,
) -> Result<bool> {
    let FoundEvent { found, position, frame } = find_event(prefix, builder.definitions())?;
    let lost = |error| with_lost_position(error, position);
    let stored = (found.segment, found.bytes(), &found.parse().map_err(lost)?);
    if let Some(filters) = filters
        && !matches_parsed(view, position, stored, filters).map_err(lost)?
    {
        return Ok(false);
    }
    let context = RecordContext::new(position, frame.recorded_us);
    found_event::pack(view, builder, recent, stored, context, &CheckedFrames::default())?;
    Ok(true)
}

/// Prefetches the frame headers and entity names that records refer to, unless they are cached.
fn prefetch_references(prefixes: &[RecordPrefix<'_>], definitions: &DefinitionCache) {
    // All are looked up before any answer is used, so that the cache misses overlap.
    let mut known = [(true, true); FEW];
    for (known, prefix) in known.iter_mut().zip(prefixes) {
        let RecordPreview { distance, entity, .. } = prefix.preview();
        let has_frame = definitions.has_frame(prefix.segment, prefix.offset, distance);
        *known = (has_frame, definitions.has_definition(prefix.segment, entity));
    }
    for ((has_frame, has_name), prefix) in known.into_iter().zip(prefixes) {
        if !has_frame {
            let distance = prefix.preview().distance;
            prefix.segment.prefetch_head(prefix.offset.saturating_sub(distance.into()));
        }
        if !has_name {
            prefix.segment.prefetch_head(prefix.preview().entity.into());
        }
    }
}

/// A group of hits on its way into a batch.
#[derive(Debug, Default)]
pub(super) struct Fetch {
    group: Vec<Hit>,
    /// Number of hits that are done.
    next: usize,
    /// Whether the disk was asked for the group.
    is_asked: bool,
}

impl Fetch {
    pub(super) fn is_empty(&self) -> bool {
        self.next == self.group.len()
    }

    /// Starts a new group. Returns the list to fill with hits, and the maximum number to add. `wanted` is the
    /// number of hits that the read can still use.
    pub(super) fn next_group(&mut self, wanted: u64) -> (&mut Vec<Hit>, usize) {
        self.clear();
        self.group.reserve(wanted.min(FEW as u64) as usize);
        (&mut self.group, wanted.min(GROUP) as usize)
    }

    pub(super) fn clear(&mut self) {
        self.group.clear();
        self.next = 0;
        self.is_asked = false;
    }

    /// Drops hits whose events have been hidden since they were found.
    pub(super) fn invalidate(&mut self, view: &View) {
        self.group.drain(..self.next);
        self.next = 0;
        self.group.retain(|hit| !hit.is_hidden(view));
    }

    /// Packs up to `most` matching events of the group, stopping early if the batch reaches `limit` bytes or a
    /// record is damaged. Returns the number packed.
    ///
    /// If events were packed before a damaged record, the next call reports its error.
    pub(super) fn pack_group(
        &mut self,
        view: &View,
        builder: &mut BatchBuilder,
        mut recent: Option<&mut RecentLinks>,
        filters: &[Filter],
        limit: usize,
        most: u64,
    ) -> Result<u64> {
        let located = self.locate(view)?;
        if !wait_policy::must_not_wait() && !std::mem::replace(&mut self.is_asked, true) {
            ask_ahead(view, &located, builder.definitions(), recent.is_some());
        }
        let prefixes = prefixes(&located)?;
        let prefetch = |nth: usize| {
            if let Some(prefix) = prefixes.get(nth) {
                prefix.segment.prefetch_record(prefix.offset);
            }
        };
        (0..PREFETCHED).for_each(prefetch);
        // A few candidates, as of a declared index, seldom share frames and names.
        if located.len() <= FEW && located.first().is_some_and(|one| one.hit.check) {
            prefetch_references(&prefixes, builder.definitions());
        }
        let mut packed = 0;
        for (nth, (prefix, one)) in prefixes.iter().zip(&located).enumerate() {
            if builder.length() >= limit || packed == most {
                break;
            }
            prefetch(nth + PREFETCHED);
            let recent = recent.as_deref_mut();
            match pack(prefix, view, builder, recent, one.hit.check.then_some(filters)) {
                Ok(matches) => packed += u64::from(matches),
                Err(_) if packed > 0 => break,
                Err(error) => return Err(error),
            }
            self.next += 1;
        }
        Ok(packed)
    }

    /// Finds the offsets of the remaining records of the group. An unknown offset ends the list,
    /// and becomes an error when it is the first.
    fn locate<'a>(&self, view: &'a View) -> Result<Vec<LocatedHit<'a>>> {
        let left = self.group.get(self.next..).unwrap_or_default();
        let now = (!wait_policy::must_not_wait()).then(Moment::now);
        for hit in left {
            if let Some(part) = view.parts().get(hit.part) {
                part.prefetch_offset(hit.local, now);
            }
        }
        let mut located = Vec::with_capacity(left.len());
        for hit in left {
            let part = view.parts().get(hit.part).ok_or_else(|| view.hole_error(view.end()))?;
            match part.offset(hit.local) {
                Ok(offset) => located.push(LocatedHit { part, hit: *hit, offset }),
                Err(_) if !located.is_empty() => break,
                Err(error) => return Err(error),
            }
        }
        Ok(located)
    }
}

/// Reads the first bytes of records. An unreadable record ends the list, and becomes an error when
/// it is the first.
fn prefixes<'a>(located: &[LocatedHit<'a>]) -> Result<Vec<RecordPrefix<'a>>> {
    let mut prefixes = Vec::with_capacity(located.len());
    for one in located {
        match one.prefix() {
            Ok(prefix) => prefixes.push(prefix),
            Err(_) if !prefixes.is_empty() => break,
            Err(error) => return Err(error),
        }
    }
    // Touching a byte of each record here lets the processor look up many pages at once. Between
    // the work on two records it would look up one at a time, which takes as long as reading from
    // the page.
    black_box(prefixes.iter().fold(0, |sum, prefix| sum ^ prefix.first_byte()));
    Ok(prefixes)
}

/// Asks the disk for the records of a group and for everything that they need, so that waits
/// overlap.
fn ask_ahead(
    view: &View,
    group: &[LocatedHit<'_>],
    definitions: &DefinitionCache,
    previous_links: bool,
) {
    let now = Moment::now();
    let any_missing = group.iter().fold(false, |any, one| one.ask_ahead(now) | any);
    if any_missing {
        for one in group {
            one.ask_for_rest(definitions, now);
        }
    }
    if previous_links {
        for one in group {
            one.ask_for_previous(view, now);
        }
    }
}

//! Reads one entity's events. It goes through the parts of the index, each of which covers a range of
//! positions, and skips those without the entity. An event's local number is its index within its part.

use std::ops::Range;

use super::batch::LastEvent;
use super::hit::Hit;
use crate::error::{Error, Result};
use crate::index::{EntityEntry, LOST, Part, Versions};
use crate::log::View;
use crate::positions::Positions;

/// Events whose local numbers are looked up together.
const AT_ONCE: u32 = 256;

/// After searching this many parts without finding the entity, the read uses the key index, which takes
/// about as long.
const MISSES: usize = 4;

/// Finds an entity's events by version.
#[derive(Debug)]
pub(super) struct Stream {
    entity: String,
    versions: Range<u64>,
    backwards: bool,
    /// Whether the range of versions has no upper bound.
    has_open_end: bool,
    holders: EntityParts,
    /// For a forwards read, a stack of the parts still to read. A part that could not be searched is
    /// represented by its error.
    collected: Option<Vec<Result<(usize, EntityEntry)>>>,
    current: Option<Postings>,
    /// The version that has to come next. A backwards read may begin with a lower version than
    /// asked for, if the entity has no more events.
    expected: Option<u64>,
    /// Position of the first event that was returned.
    first: Option<u64>,
    /// Position of the last event that was returned.
    last: Option<u64>,
}

/// The events of the entity in a part that are still to be read.
#[derive(Debug)]
struct Postings {
    part: usize,
    entry: EntityEntry,
    versions: Versions,
    events: Range<u32>,
    /// Local numbers of the next events, in reverse order.
    ahead: Vec<u32>,
}

impl Postings {
    /// Returns version and local number of the next event.
    fn next(&mut self, index: &Part, backwards: bool) -> Result<Option<(u64, u32)>> {
        if self.ahead.is_empty() && !self.events.is_empty() {
            self.look_ahead(index, backwards)?;
        }
        let nth = if backwards { self.events.next_back() } else { self.events.next() };
        let version = nth.map(|nth| self.versions.at(nth));
        Ok(version.zip(self.ahead.pop()))
    }

    fn look_ahead(&mut self, index: &Part, backwards: bool) -> Result<()> {
        let Range { start, end } = self.events;
        if backwards {
            let start = start.max(end.saturating_sub(AT_ONCE));
            self.ahead = index.postings(&self.entry, start..end)?;
        } else {
            let end = end.min(start.saturating_add(AT_ONCE));
            self.ahead = index.postings(&self.entry, start..end)?;
            self.ahead.reverse();
        }
        Ok(())
    }
}

/// Finds the parts with events of an entity, from the newest to the oldest.
///
/// Each such part stores the position of the entity's previous event, so the parts in between are skipped.
/// That pointer is not available for the newest part, or when a compaction has purged the event. A few parts
/// are then searched in turn before falling back to the key index.
#[derive(Debug)]
struct EntityParts {
    /// Only parts below this index remain to be searched.
    below: usize,
    /// Position of the entity's newest event in those parts, if it is known.
    previous: Option<u64>,
    /// Number of parts searched without finding the entity.
    misses: usize,
}

impl EntityParts {
    fn next(&mut self, view: &View, entity: &str) -> Result<Option<(usize, EntityEntry)>> {
        if let Some((part, _)) = self.previous.take().and_then(|position| view.locate(position)) {
            self.below = self.below.min(part + 1);
        }
        while let Some(part) = self.below.checked_sub(1) {
            self.below = part;
            let index = view.parts().get(part).filter(|index| index.base() < view.end());
            let Some(index) = index else {
                continue;
            };
            // In a damaged log, a skipped part could hide a hole in the stream, so every part is searched.
            let may_skip = !view.is_damaged();
            let Some(entry) = index.entity(entity)? else {
                self.misses += 1;
                if may_skip && self.misses >= MISSES {
                    let newest = view.cut(index.base()).head_of(entity)?;
                    let holder = newest.and_then(|newest| view.locate(newest.position));
                    self.below = holder.map_or(0, |(part, _)| part + 1);
                }
                continue;
            };
            match entry.previous {
                Some(position) => self.previous = may_skip.then_some(position),
                None if entry.continues() => {}
                None => self.below = 0,
            }
            return Ok(Some((part, entry)));
        }
        Ok(None)
    }
}

impl Stream {
    pub(super) fn new(entity: String, versions: Range<u64>, backwards: bool, view: &View) -> Self {
        Self {
            entity,
            expected: match versions.end {
                _ if !backwards => Some(versions.start),
                u64::MAX => None,
                end => end.checked_sub(1),
            },
            has_open_end: versions.end == u64::MAX,
            versions,
            backwards,
            holders: EntityParts { below: view.parts().len(), previous: None, misses: 0 },
            collected: None,
            current: None,
            first: None,
            last: None,
        }
    }

    /// Continues this read in another view. `last` is an event that it has already returned.
    pub(super) fn after(&self, last: &LastEvent, view: &View) -> Self {
        let Range { start, end } = self.versions;
        let versions = if self.backwards { start..last.version } else { last.version + 1..end };
        Self {
            has_open_end: self.has_open_end,
            first: self.first,
            last: Some(last.position),
            ..Self::new(self.entity.clone(), versions, self.backwards, view)
        }
    }

    pub(super) fn next(&mut self, view: &View) -> Result<Option<Hit>> {
        loop {
            if let Some(postings) = &mut self.current
                && let Some(index) = view.parts().get(postings.part)
                && let Some((version, local)) = postings.next(index, self.backwards)?
            {
                let (part, position) = (postings.part, index.base() + u64::from(local));
                let is_skipped = self.expected.is_some_and(|expected| expected != version);
                if local == LOST || is_skipped && self.has_lost_before(view, position) {
                    return Err(self.lost(view, self.expected.unwrap_or(version)));
                }
                let next = if self.backwards { version.checked_sub(1) } else { Some(version + 1) };
                self.expected = next;
                self.last = Some(position);
                self.first = self.first.or(self.last);
                if view.hides(position) {
                    continue;
                }
                return Ok(Some(Hit { part, local, check: false }));
            }
            if !self.next_part(view)? {
                return self.end(view);
            }
        }
    }

    /// Whether the versions missing before the event at a position were lost to damage, rather than purged
    /// by a compaction.
    fn has_lost_before(&self, view: &View, position: u64) -> bool {
        let skipped = match self.last {
            Some(last) if self.backwards => position..last,
            None if self.backwards => position..u64::MAX,
            last => last.unwrap_or(0)..position,
        };
        view.first_hole(skipped.start).is_some_and(|hole| hole < skipped.end)
            || self.last.is_some() && !view.is_thinned()
    }

    /// Ends the stream, unless damaged events may belong to it.
    fn end(&self, view: &View) -> Result<Option<Hit>> {
        let wanted = if self.backwards {
            let is_open = self.has_open_end || self.first.is_none();
            let newer = is_open && view.first_hole(self.first.unwrap_or(0)).is_some();
            let older = self.expected.is_some_and(|next| next >= self.versions.start)
                && self.last.is_some_and(|last| view.first_hole(0).is_some_and(|hole| hole < last));
            newer || older
        } else {
            self.expected.is_none_or(|next| next < self.versions.end)
                && view.first_hole(self.last.unwrap_or(0)).is_some()
        };
        if wanted { Err(self.lost(view, self.expected.unwrap_or(0))) } else { Ok(None) }
    }

    /// The error for a version that cannot be read.
    fn lost(&self, view: &View, version: u64) -> Error {
        let hole = if self.backwards {
            view.last_hole(self.last.unwrap_or(view.end()))
        } else {
            view.first_hole(self.last.map_or(0, |last| last + 1))
        };
        let mut error = view.hole_error(hole.or_else(|| view.first_hole(0)).unwrap_or(0));
        if let Error::Corrupt { damage } = &mut error {
            for one in damage {
                one.reason = format!("version {version} of an entity is damaged or missing");
                one.entities = vec![self.entity.clone()];
            }
        }
        error
    }

    /// Goes to the next part with events in the range.
    fn next_part(&mut self, view: &View) -> Result<bool> {
        loop {
            let Some((part, entry)) = self.next_holder(view)? else {
                return Ok(false);
            };
            let Some(index) = view.parts().get(part) else {
                return Ok(false);
            };
            let (count, versions) = (view.count_in_view(index, &entry)?, index.versions(&entry)?);
            let low = versions.index_of(self.versions.start, count);
            let high = versions.index_of(self.versions.end, count);
            if low < high {
                let (events, ahead) = (low..high, Vec::new());
                self.current = Some(Postings { part, entry, versions, events, ahead });
                return Ok(true);
            }
            let beyond = if self.backwards {
                entry.last_version() < self.versions.start
            } else {
                entry.first_version >= self.versions.end
            };
            if beyond {
                return Ok(false);
            }
        }
    }

    /// Returns the next part with the entity, in reading order. A forwards read first collects all
    /// of them from the newest on.
    fn next_holder(&mut self, view: &View) -> Result<Option<(usize, EntityEntry)>> {
        if self.backwards {
            return self.holders.next(view, &self.entity);
        }
        if self.collected.is_none() {
            let mut collected = Vec::new();
            loop {
                match self.holders.next(view, &self.entity) {
                    Ok(Some(holder)) => collected.push(Ok(holder)),
                    Ok(None) => break,
                    // Events before the damage are returned first.
                    Err(error @ Error::Corrupt { .. }) => collected.push(Err(error)),
                    Err(error) => return Err(error),
                }
                let reached =
                    |(_, entry): &(_, EntityEntry)| entry.first_version <= self.versions.start;
                if collected.last().is_some_and(|last| last.as_ref().is_ok_and(reached)) {
                    break;
                }
            }
            self.collected = Some(collected);
        }
        self.collected.as_mut().and_then(Vec::pop).transpose()
    }

    /// Counts the events in an undamaged log. If nothing is hidden or purged, versions have no gaps, so the
    /// newest version determines the count.
    pub(super) fn count(&mut self, view: &View) -> Result<u64> {
        let hidden = &view.tombstones().hidden;
        if !hidden.is_empty() || view.is_thinned() {
            return self.count_visible(view, hidden);
        }
        while let Some((part, entry)) = self.holders.next(view, &self.entity)? {
            let Some(index) = view.parts().get(part) else {
                break;
            };
            let count = u64::from(view.count_in_view(index, &entry)?);
            if count > 0 {
                let end = self.versions.end.min(entry.first_version + count);
                return Ok(end.saturating_sub(self.versions.start));
            }
        }
        Ok(0)
    }

    /// Counts events where some may be hidden.
    fn count_visible(&mut self, view: &View, hidden: &Positions) -> Result<u64> {
        let mut count = 0;
        while self.next_part(view)? {
            let Some((index, Postings { entry, events, .. })) =
                self.current.take().and_then(|own| Some((view.parts().get(own.part)?, own)))
            else {
                break;
            };
            let base = index.base();
            if hidden.count(base..base + u64::from(index.count())) == 0 {
                count += events.len() as u64;
                continue;
            }
            for start in events.clone().step_by(AT_ONCE as usize) {
                let end = events.end.min(start.saturating_add(AT_ONCE));
                let locals = index.postings(&entry, start..end)?;
                let seen =
                    locals.iter().filter(|local| !hidden.contains(base + u64::from(**local)));
                count += seen.count() as u64;
            }
        }
        Ok(count)
    }
}

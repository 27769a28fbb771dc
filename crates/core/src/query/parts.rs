//! Splits a follower's batch into parts that end at append boundaries, so that the follower sees each
//! append whole. These parts are unrelated to the parts of an index.

use super::batch::BatchBuilder;
use crate::error::{Error, Result};
use crate::log::{RecordPrefix, View};
use crate::positions::Positions;

/// Maximum number of events in a part. Only a larger append may be split.
const PART_EVENTS: usize = 512;
/// Maximum number of positions that one step covers, so that a follower's position advances even when
/// nothing matches.
const STEP_POSITIONS: u64 = 1 << 18;

/// An event of a batch.
#[derive(Debug, Clone, Copy)]
pub(super) struct Row {
    pub(super) position: u64,
    /// Whether it is the last event of its append.
    pub(super) ends_append: bool,
}

/// A part of a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct BatchPart {
    /// Number of the batch's events up to the end of the part.
    pub(super) events: usize,
    /// With this part, all matching events before this position have been returned.
    pub(super) next: u64,
}

impl BatchPart {
    /// The first bytes of the link of the event just before `next`. Zeros if there is no such event, or if
    /// it is lost.
    pub(super) fn link(&self, view: &View) -> Result<[u8; 8]> {
        match self.next.checked_sub(1).map(|position| view.link_at(position)) {
            None => Ok([0; 8]),
            Some(Err(Error::Corrupt { .. })) if !view.checks_macs() => Ok([0; 8]),
            Some(link) => Ok(link?.first_chunk().copied().unwrap_or_default()),
        }
    }
}

/// Expired events that a follower missed, either between two delivered events or at the end of the batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Gap {
    /// Position of the last of them.
    pub(super) last: u64,
    /// Their number.
    pub(super) events: u32,
}

/// Limits a view to one step from `start`, extended to the end of an append.
pub(super) fn step(view: View, start: u64) -> Result<View> {
    let last = start.saturating_add(STEP_POSITIONS);
    if last >= view.end() {
        return Ok(view);
    }
    let end = end_from(&view, last)?.unwrap_or(last + 1);
    Ok(view.cut(end))
}

/// The position after the append that the event at a position belongs to. `None` if the append has
/// more events than a part.
pub(super) fn end_from(view: &View, position: u64) -> Result<Option<u64>> {
    end_between(view, position, view.end())
}

/// The position after the first event from `position` on, and before `before`, that ends an append.
fn end_between(view: &View, position: u64, before: u64) -> Result<Option<u64>> {
    for position in position..before.min(position + PART_EVENTS as u64) {
        if ends_append(view, position)? {
            return Ok(Some(position + 1));
        }
    }
    Ok(None)
}

/// Whether the event at a position is the last of its append. A lost event counts as one, so that the
/// search stops there.
fn ends_append(view: &View, position: u64) -> Result<bool> {
    let Some((part, local)) = view.locate(position) else { return Ok(true) };
    let Some(part) = view.parts().get(part) else { return Ok(true) };
    let prefix = match part.offset(local)? {
        None => return view.ends_append(position).or_else(|error| ends_if_lost(view, error)),
        offset => RecordPrefix::of(part, local, offset).and_then(RecordPrefix::reliable),
    };
    prefix.map(|prefix| prefix.ends_append()).or_else(|error| ends_if_lost(view, error))
}

/// Treats a corrupt record as the end of an append, except in a protected store, where an attacker could
/// otherwise move append boundaries.
fn ends_if_lost(view: &View, error: Error) -> Result<bool> {
    if matches!(error, Error::Corrupt { .. }) && !view.checks_macs() {
        Ok(true)
    } else {
        Err(error)
    }
}

/// Splits a batch that contains all matching events before `next` into parts.
pub(super) fn divide(view: &View, batch: &BatchBuilder, next: u64) -> Result<Vec<BatchPart>> {
    let mut parts = Vec::new();
    let mut first = 0;
    while batch.count() > first + PART_EVENTS {
        let part = last_end(view, batch, first)?;
        first = part.events;
        parts.push(part);
    }
    parts.push(BatchPart { events: batch.count(), next });
    Ok(parts)
}

/// Groups missed events into the gaps between the events of a batch.
pub(super) fn gaps(batch: &BatchBuilder, missed: &Positions) -> Vec<Gap> {
    let mut gaps: Vec<Gap> = Vec::new();
    let (mut next, mut in_gap) = (0, false);
    for position in missed.iter() {
        while batch.event(next).is_some_and(|event| event.position < position) {
            next += 1;
            in_gap = false;
        }
        match gaps.last_mut().filter(|_| in_gap) {
            Some(gap) => *gap = Gap { last: position, events: gap.events + 1 },
            None => gaps.push(Gap { last: position, events: 1 }),
        }
        in_gap = true;
    }
    gaps
}

/// The longest part from an event on that ends where an append ends. If the append fills the whole
/// part, it is divided.
fn last_end(view: &View, batch: &BatchBuilder, first: usize) -> Result<BatchPart> {
    let most = first + PART_EVENTS;
    for events in (first + 1..=most).rev() {
        if let Some((last, following)) = batch.event(events - 1).zip(batch.event(events)) {
            let next = if last.ends_append {
                Some(last.position + 1)
            } else {
                end_between(view, last.position + 1, following.position)?
            };
            if let Some(next) = next {
                return Ok(BatchPart { events, next });
            }
        }
    }
    let next = batch.event(most - 1).map_or(0, |last| last.position + 1);
    Ok(BatchPart { events: most, next })
}

//! Chooses how the events of a read are found in reading order.

use std::ops::Range;

use super::batch::LastEvent;
use super::clock_order::ClockOrder;
use super::hit::{Hit, matches_record};
use super::interrupt::Interrupt;
use super::latest::Latest;
use super::search::{Search, candidates, content};
use super::spec::{Checkpoint, Order, ReadSpec, Subject};
use super::stream::Stream;
use crate::error::Result;
use crate::filter::Filter;
use crate::fs::borrowing;
use crate::log::View;

/// Finds the events of a read, in reading order.
#[derive(Debug)]
pub(super) enum ReadPlan {
    /// A list of names, which are not events. [`super::names`] merges them.
    NameMerge,
    /// A list of deletions, see [`super::deletions`].
    Deletions,
    /// Every event of a range of positions.
    Everything(Everything),
    /// The events of one entity, by its postings.
    Stream(Stream),
    /// The newest events of some entities.
    Latest(Latest),
    /// The events at specific positions, stored in reverse order.
    Positions(Vec<u64>),
    /// Events that match filters, one part after the other.
    Search(Search),
    /// Events in the order of their clocks.
    Clock(Box<ClockOrder>),
}

impl ReadPlan {
    pub(super) fn new(spec: &ReadSpec, view: &View) -> Result<Self> {
        let positions = window(spec, view.end());
        let backwards = spec.backwards;
        Ok(match &spec.subject {
            Subject::Names { .. } => Self::NameMerge,
            Subject::Deletions => Self::Deletions,
            Subject::Latest(entities) => {
                Self::Latest(Latest::new(entities.clone(), spec.within.clone()))
            }
            Subject::Positions(listed) => Self::Positions(
                listed.iter().rev().copied().filter(|one| positions.contains(one)).collect(),
            ),
            Subject::Stream(entity) => {
                let versions = match spec.checkpoint {
                    Some(checkpoint) => versions_beside(checkpoint, entity, backwards, view)?,
                    None => window(spec, u64::MAX),
                };
                Self::Stream(Stream::new(entity.clone(), versions, backwards, view))
            }
            Subject::Query(filters) if spec.order == Order::Clock => {
                Self::Clock(Box::new(ClockOrder::new(spec, filters.clone(), view)?))
            }
            Subject::Query(filters) if !filters.is_empty() => {
                let search = Search::new(filters.clone(), positions, backwards, view);
                Self::Search(search.limited_to(spec.limit))
            }
            Subject::All | Subject::Query(_) => {
                Self::Everything(Everything::new(positions, backwards))
            }
        })
    }

    /// The plan for the events after one that the read has returned.
    pub(super) fn after(&self, spec: &ReadSpec, view: &View, last: &LastEvent) -> Result<Self> {
        let rest = ReadSpec { from: None, after: None, checkpoint: None, ..spec.clone() };
        match self {
            Self::Stream(stream) => Ok(Self::Stream(stream.after(last, view))),
            Self::Clock(order) => {
                let mut order = ClockOrder::new(&rest, order.filters.clone(), view)?;
                order.last = Some((last.clock.clone(), last.position));
                Ok(Self::Clock(Box::new(order)))
            }
            _ => Self::new(&ReadSpec { after: Some(last.position), ..rest }, view),
        }
    }

    /// Returns the next event.
    pub(super) fn next(&mut self, view: &View, interrupt: &Interrupt) -> Result<Option<Hit>> {
        match self {
            Self::NameMerge | Self::Deletions => Ok(None),
            Self::Everything(everything) => everything.next(view),
            Self::Stream(stream) => stream.next(view),
            Self::Latest(latest) => latest.next(view),
            Self::Positions(left) => {
                while let Some(&position) = left.last() {
                    let hit = Everything::new(position..position + 1, false).next(view)?;
                    left.pop();
                    if hit.is_some() {
                        return Ok(hit);
                    }
                }
                Ok(None)
            }
            Self::Search(search) => search.next(view, interrupt),
            Self::Clock(order) => order.next(view, interrupt),
        }
    }

    /// Adds the next events to `group` until it has `most`. Events before an error stay in the
    /// group.
    pub(super) fn next_group(
        &mut self,
        view: &View,
        interrupt: &Interrupt,
        group: &mut Vec<Hit>,
        most: usize,
    ) -> Result<()> {
        while group.len() < most
            && let Some(hit) = self.next(view, interrupt)?
        {
            group.push(hit);
        }
        Ok(())
    }

    /// Number of events that are left, if the indexes alone can answer.
    pub(super) fn count(&mut self, view: &View, interrupt: &Interrupt) -> Result<Option<u64>> {
        if view.is_damaged() {
            return match self {
                Self::Everything(everything) => everything.refuse_lost(view).map(|()| None),
                _ => Ok(None),
            };
        }
        match self {
            Self::NameMerge | Self::Deletions => Ok(Some(0)),
            Self::Everything(everything) => {
                let Range { start, end } = everything.positions;
                let hidden = view.tombstones().hidden.count(start..end.max(start));
                Ok(Some(end.saturating_sub(start) - hidden))
            }
            Self::Latest(_) | Self::Positions(_) => Ok(None),
            Self::Stream(stream) => stream.count(view).map(Some),
            Self::Search(search) => search.count(view, interrupt),
            Self::Clock(order) => order.count(view, interrupt),
        }
    }

    /// Number of next events that are contiguous in a part.
    pub(super) fn in_a_row(&self) -> u64 {
        match self {
            Self::Everything(everything) => everything.in_a_row(),
            _ => 0,
        }
    }

    /// Skips `count` of the events that `in_a_row` reported.
    pub(super) fn skip(&mut self, count: u64) {
        if let Self::Everything(everything) = self {
            everything.positions.start += count;
        }
    }

    /// Discards the cached range of visible positions after the tombstones have changed.
    pub(super) fn invalidate(&mut self) {
        if let Self::Everything(everything) = self {
            everything.visible = 0..0;
        }
    }

    /// Whether the records of the events are contiguous in the log.
    pub(super) fn is_scan(&self) -> bool {
        matches!(self, Self::Everything(Everything { backwards: false, .. }))
    }

    /// Number of records read so far to find and sort events.
    pub(super) fn touched(&self) -> u64 {
        match self {
            Self::Clock(order) => order.touched(),
            Self::Search(search) => search.rejected(),
            _ => 0,
        }
    }

    /// Describes the plan in words. A search reports how it has searched parts so far, so the
    /// description is complete only at the end.
    pub(super) fn describe(&self, view: &View) -> String {
        match self {
            Self::NameMerge => "names, merged from all parts".into(),
            Self::Deletions => "frames that hide events, from the newest on".into(),
            Self::Everything(everything) if everything.backwards => {
                "the log from its end, event by event".into()
            }
            Self::Everything(_) => "the log in order, event by event".into(),
            Self::Latest(_) => "the newest event of each entity".into(),
            Self::Positions(_) => "the event at each position".into(),
            Self::Stream(_) => "postings of one entity".into(),
            Self::Search(search) => search.describe(view),
            Self::Clock(order) => {
                let (by, rest) = (candidates(order.filters(), view), content(order.filters()));
                format!("zone map in order of clocks, {by}{rest}")
            }
        }
    }
}

/// Every event of a range of positions.
#[derive(Debug)]
pub(super) struct Everything {
    positions: Range<u64>,
    backwards: bool,
    /// A range of positions known to contain no hidden event. Used only when reading forwards.
    visible: Range<u64>,
    /// The part that is being read, and its range of positions.
    part: Option<(usize, Range<u64>)>,
}

impl Everything {
    fn new(positions: Range<u64>, backwards: bool) -> Self {
        Self { positions, backwards, visible: 0..0, part: None }
    }

    fn next(&mut self, view: &View) -> Result<Option<Hit>> {
        let Some(position) = self.next_position(view) else {
            return Ok(None);
        };
        if let Some((part, own)) = &self.part
            && own.contains(&position)
        {
            let local = (position - own.start) as u32;
            return Ok(Some(Hit { part: *part, local, check: false }));
        }
        let (part, local) = view.locate(position).ok_or_else(|| view.hole_error(position))?;
        self.part = view.parts().get(part).map(|index| {
            let base = index.base();
            (part, base..(base + u64::from(index.count())).min(view.end()))
        });
        Ok(Some(Hit { part, local, check: false }))
    }

    /// The next position that is not hidden.
    fn next_position(&mut self, view: &View) -> Option<u64> {
        if self.backwards {
            return self.positions.by_ref().rev().find(|position| !view.hides(*position));
        }
        if !self.visible.contains(&self.positions.start) {
            self.visible = view.next_visible(self.positions.start);
            self.positions.start = self.visible.start.min(self.positions.end);
        }
        self.positions.next()
    }

    /// Number of next events in the current part, if the read goes forwards.
    fn in_a_row(&self) -> u64 {
        match &self.part {
            Some((_, own)) if !self.backwards => {
                let end = self.positions.end.min(own.end).min(self.visible.end);
                end.saturating_sub(self.positions.start)
            }
            _ => 0,
        }
    }

    /// Fails if an event that is still to come is known to be lost.
    fn refuse_lost(&self, view: &View) -> Result<()> {
        let Range { start, end } = self.positions;
        match view.first_hole(start).filter(|hole| *hole < end) {
            Some(hole) => Err(view.hole_error(hole)),
            None => Ok(()),
        }
    }
}

/// The range of positions or versions that a read covers, below `end`. In a backwards read, `from`
/// and `after` are upper bounds.
fn window(spec: &ReadSpec, end: u64) -> Range<u64> {
    if spec.backwards {
        let top = match (spec.from, spec.after_position()) {
            (Some(from), _) => from.saturating_add(1),
            (None, Some(after)) => after,
            (None, None) => end,
        };
        0..top.min(end)
    } else {
        let start = match (spec.from, spec.after_position()) {
            (Some(from), _) => from,
            (None, Some(after)) => after.saturating_add(1),
            (None, None) => 0,
        };
        start.min(end)..end
    }
}

/// The versions of an entity that were appended after a checkpoint, or before it in a backwards
/// read.
fn versions_beside(
    checkpoint: Checkpoint,
    entity: &str,
    backwards: bool,
    view: &View,
) -> Result<Range<u64>> {
    let end = checkpoint.position + u64::from(!backwards);
    let newest = view.cut(end.min(view.end())).head_of(entity)?;
    let versions = newest.map_or(0, |newest| newest.version + 1);
    Ok(if backwards { 0..versions } else { versions..u64::MAX })
}

/// Finds the position of the first event from a position on that matches any filter.
///
/// For an event that is still in the writer's current group and not yet in the log, `in_group`
/// returns whether it matches. For all other events it returns `None`.
pub(crate) fn first_match(
    view: &View,
    filters: &[Filter],
    from: u64,
    watermark: u64,
    in_group: impl Fn(u64) -> Option<bool>,
) -> Result<Option<u64>> {
    if filters.is_empty() {
        return Ok(None);
    }
    let positions = from..view.end();
    let mut search = Search::new(filters.to_vec(), positions, false, view).of_writer(watermark);
    let interrupt = Interrupt::default();
    borrowing(|| {
        while let Some(hit) = search.next(view, &interrupt)? {
            let Some(part) = view.parts().get(hit.part) else {
                continue;
            };
            let position = part.base() + u64::from(hit.local);
            let matches = !hit.check
                || match in_group(position) {
                    Some(matches) => matches,
                    None => matches_record(view, part, hit.local, filters)?,
                };
            if matches {
                return Ok(Some(position));
            }
        }
        Ok(None)
    })
}

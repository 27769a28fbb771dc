//! One pass of a read in the order of clocks. It visits only zones that can contain the next events.
//! The zones' outliers come from separate lists, which are sorted by clock.

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};
use std::ops::Range;

use roaring::RoaringBitmap;

use super::clock_order::{Clock, ClockOrder, Key};
use super::hit::{Hit, local_range, matches_found};
use super::interrupt::Interrupt;
use crate::error::{Error, Result};
use crate::filter::{ClockRange, Filter, Pattern};
use crate::index::{NameMatches, Part, Zone};
use crate::log::{View, record_of};

/// A sort key, ordered so that the event to return first is the greatest.
pub(super) trait Rank: Ord {
    fn new(key: Key) -> Self;
    fn clock(&self) -> &Clock;
    fn into_key(self) -> Key;
}

/// For backwards reads.
impl Rank for Key {
    fn new(key: Key) -> Self {
        key
    }

    fn clock(&self) -> &Clock {
        &self.0
    }

    fn into_key(self) -> Key {
        self
    }
}

/// For forwards reads.
impl Rank for Reverse<Key> {
    fn new(key: Key) -> Self {
        Self(key)
    }

    fn clock(&self) -> &Clock {
        &self.0.0
    }

    fn into_key(self) -> Key {
        self.0
    }
}

/// One pass over the parts.
pub(super) struct Pass<'a, R> {
    order: &'a mut ClockOrder,
    view: &'a View,
    interrupt: &'a Interrupt,
    most: usize,
    last: Option<R>,
    /// Whether the filters test more than names, so that records have to be checked.
    check: bool,
    selection: Selection<R>,
}

/// The progress of a pass, which is kept while the read is paused.
#[derive(Debug)]
pub(super) struct Selection<R> {
    /// The selected events. The top is the last of them in reading order, which is the first to
    /// drop.
    kept: BinaryHeap<(Reverse<R>, usize, u32)>,
    visited_parts: usize,
    /// Number of regions visited in the current part.
    visited_regions: usize,
}

impl<R: Rank> Default for Selection<R> {
    fn default() -> Self {
        Self { kept: BinaryHeap::new(), visited_parts: 0, visited_regions: 0 }
    }
}

/// A part that a pass visits.
#[derive(Clone, Copy)]
struct VisitedPart<'v> {
    nth: usize,
    part: &'v Part,
}

impl<'a, R: Rank> Pass<'a, R> {
    /// Returns the next `most` events in reading order. `saved` is where the order keeps the selection during a
    /// pause.
    pub(super) fn run(
        order: &'a mut ClockOrder,
        saved: fn(&mut ClockOrder) -> &mut Selection<R>,
        (view, interrupt): (&'a View, &'a Interrupt),
        most: usize,
    ) -> Result<Vec<(Key, Hit)>> {
        let last = order.last.clone().map(R::new);
        let check =
            order.filters.iter().any(|filter| filter.clock.is_some() || filter.reads_content());
        let selection = std::mem::take(saved(order));
        let mut pass = Self { order, view, interrupt, most, last, check, selection };
        match pass.visit_parts() {
            Ok(()) => Ok(pass.into_hits()),
            Err(Error::Paused) => {
                *saved(pass.order) = pass.selection;
                Err(Error::Paused)
            }
            Err(error) => Err(error),
        }
    }

    fn visit_parts(&mut self) -> Result<()> {
        let view = self.view;
        let holders = holders(view, &self.order.filters)?;
        // Visit parts in reading order. If clocks follow positions, the first events found then fill the heap,
        // and later zones can be skipped.
        let parts = in_order(view.parts().len(), self.order.backwards);
        for nth in parts.skip(self.selection.visited_parts) {
            let is_holder = holders.as_ref().is_none_or(|holders| holders.contains(&nth));
            if let Some(part) = view.parts().get(nth).filter(|_| is_holder)
                && let Some(range) = local_range(view, nth, &(0..view.end()))
            {
                self.visit(VisitedPart { nth, part }, &range)?;
            }
            self.selection.visited_parts += 1;
            self.selection.visited_regions = 0;
        }
        Ok(())
    }

    fn visit(&mut self, visited: VisitedPart<'_>, range: &Range<u32>) -> Result<()> {
        let part = visited.part;
        let mut named = None;
        let regions = part.regions()?;
        for region in
            in_order(regions.len(), self.order.backwards).skip(self.selection.visited_regions)
        {
            self.interrupt.check()?;
            self.selection.visited_regions += 1;
            let Some(region) = regions.get(region) else { break };
            let events = region.events.start..region.events.end.min(range.end);
            if events.is_empty() || !self.may_hold_next(part, region) {
                continue;
            }
            let named = match &named {
                Some(named) => named,
                None => named.insert(
                    part.by_names(&self.order.filters, self.view.narrowing(self.view.end()))?,
                ),
            };
            if named.is_empty() {
                return Ok(());
            }
            let found = named.within(&events);
            if !found.is_empty() {
                self.add_region(visited, events, &found)?;
                self.interrupt.pause_if_due()?;
            }
        }
        self.add_outliers(visited, range, named)
    }

    /// Whether a zone, or a region, may have events that are among the next ones.
    fn may_hold_next(&self, part: &Part, zone: &Zone) -> bool {
        let position = |local: u32| part.base() + u64::from(local);
        let lowest = (Clock::new(&zone.min), position(zone.events.start));
        let highest = (Clock::new(&zone.max), position(zone.events.end));
        let (first, last) =
            if self.order.backwards { (highest, lowest) } else { (lowest, highest) };
        let is_done = self.last.as_ref().is_some_and(|returned| R::new(last) > *returned);
        let is_too_late = self.worst().is_some_and(|worst| R::new(first) < *worst);
        let filters = &self.order.filters;
        let is_asked = |filter: &Filter| filter.clock.as_ref().is_none_or(|own| zone.overlaps(own));
        !is_done && !is_too_late && (filters.is_empty() || filters.iter().any(is_asked))
    }

    /// The last selected event in reading order, once the heap is full.
    fn worst(&self) -> Option<&R> {
        let top = self.selection.kept.peek().filter(|_| self.selection.kept.len() == self.most);
        top.map(|(Reverse(worst), ..)| worst)
    }

    /// Selects among the events of a region that have the right names.
    fn add_region(
        &mut self,
        visited: VisitedPart<'_>,
        events: Range<u32>,
        found: &RoaringBitmap,
    ) -> Result<()> {
        let zones = visited.part.zones(events)?;
        for zone in in_order(zones.len(), self.order.backwards) {
            self.interrupt.check()?;
            let part = visited.part;
            let Some(zone) = zones.get(zone).filter(|zone| self.may_hold_next(part, zone)) else {
                continue;
            };
            for local in found.range(zone.events.clone()) {
                self.add(visited, local, Some(zone))?;
            }
        }
        Ok(())
    }

    /// Selects among the zones' outliers. Their list is sorted by clock, and is
    /// read only where it can have the next ones.
    fn add_outliers(
        &mut self,
        visited: VisitedPart<'_>,
        range: &Range<u32>,
        named: Option<NameMatches<'_>>,
    ) -> Result<()> {
        let part = visited.part;
        let last = self.order.last.as_ref().map(|(clock, _)| clock.bytes().to_vec());
        let worst = self.worst().map(|worst| worst.clock().bytes().to_vec());
        let (from, to) = if self.order.backwards { (worst, last) } else { (last, worst) };
        let (asked_from, asked_to) = asked_clocks(&self.order.filters);
        let (from, to) = (from.max(asked_from), [to, asked_to].into_iter().flatten().min());
        let mut outliers = Vec::new();
        part.each_outlier(&ClockRange { from, to, ..ClockRange::default() }, |_, local| {
            outliers.push(local);
            true
        })?;
        if outliers.is_empty() {
            return Ok(());
        }
        let named = match named {
            Some(named) => named,
            None => part.by_names(&self.order.filters, self.view.narrowing(self.view.end()))?,
        };
        outliers.retain(|local| *local < range.end && named.contains(*local));
        for nth in in_order(outliers.len(), self.order.backwards) {
            self.interrupt.check()?;
            outliers.get(nth).map_or(Ok(()), |local| self.add(visited, *local, None))?;
        }
        Ok(())
    }

    /// Adds an event to the selection if it matches, has not been returned yet and ranks high enough. Outliers
    /// of `zone` are skipped, because `add_outliers` handles them.
    fn add(
        &mut self,
        VisitedPart { nth, part }: VisitedPart<'_>,
        local: u32,
        zone: Option<&Zone>,
    ) -> Result<()> {
        let position = part.base() + u64::from(local);
        if self.view.hides(position) {
            return Ok(());
        }
        let found = record_of(part, local)?;
        self.order.touched += 1;
        let clock = found.parse()?.clock;
        let is_outlier = |zone: &Zone| clock < zone.min.as_slice() || clock > zone.max.as_slice();
        if zone.is_some_and(is_outlier) {
            return Ok(());
        }
        let key = R::new((Clock::new(clock), position));
        let is_to_come = self
            .last
            .as_ref()
            .is_none_or(|last| key < *last || self.order.inclusive && key == *last);
        let is_selected = is_to_come && self.worst().is_none_or(|worst| key > *worst);
        let check = self.check || self.view.may_lack_tags(position, &self.order.filters);
        if is_selected
            && (!check || matches_found(self.view, position, &found, &self.order.filters)?)
        {
            self.selection.kept.push((Reverse(key), nth, local));
            if self.selection.kept.len() > self.most {
                self.selection.kept.pop();
            }
        }
        Ok(())
    }

    /// The selected events in reading order.
    fn into_hits(self) -> Vec<(Key, Hit)> {
        let mut sorted = self.selection.kept.into_vec();
        sorted.sort_by(|a, b| b.0.0.cmp(&a.0.0));
        sorted
            .into_iter()
            .map(|(Reverse(key), part, local)| (key.into_key(), Hit { part, local, check: false }))
            .collect()
    }
}

/// The indexes of a list in reading order.
fn in_order(count: usize, backwards: bool) -> impl Iterator<Item = usize> {
    (0..count).map(move |nth| if backwards { count - 1 - nth } else { nth })
}

/// The overall lower and upper clock bounds of the filters. A bound is `None` unless every filter has one.
fn asked_clocks(filters: &[Filter]) -> (Option<Vec<u8>>, Option<Vec<u8>>) {
    let bounds = |bound: fn(&ClockRange) -> Option<&Vec<u8>>| {
        let all = filters.iter().map(|filter| filter.clock.as_ref().and_then(bound));
        all.collect::<Option<Vec<_>>>().unwrap_or_default()
    };
    let from = bounds(|clock| clock.from.as_ref()).into_iter().min();
    let to = bounds(|clock| clock.to.as_ref().or(clock.before.as_ref())).into_iter().max();
    (from.cloned(), to.cloned())
}

/// The parts that have events of the entities in the filters; `None` if any part may have matches.
fn holders(view: &View, filters: &[Filter]) -> Result<Option<BTreeSet<usize>>> {
    let mut holders = BTreeSet::new();
    for filter in filters {
        let Some(patterns) = &filter.entity else { return Ok(None) };
        for pattern in patterns {
            let Pattern::Exact(name) = pattern else { return Ok(None) };
            let Some(head) = view.head_of(name)? else { continue };
            for found in view.parts_of(name, head.position) {
                holders.insert(found?.0);
            }
        }
    }
    Ok((!filters.is_empty()).then_some(holders))
}

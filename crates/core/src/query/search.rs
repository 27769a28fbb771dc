//! Finds the events of a query, part by part. Each part is searched in the cheapest way, and only
//! the candidates of the current part are in memory. With a limit, a part is searched only as far as
//! the limit needs.

use std::ops::Range;

use roaring::RoaringBitmap;
use roaring::bitmap;

use super::hit::{Hit, count_by_indexes, gap_beside, local_range};
use super::interrupt::Interrupt;
use super::probe::Probe;
use crate::error::Result;
use crate::filter::{Filter, Pattern};
use crate::fs::wait_policy;
use crate::index::{EntityEntry, LOST, LocalList, Lookups, Part, Unsearched};
use crate::log::View;

/// If the named entities have at most this many events in a part, those are checked one by one. Otherwise the
/// bitmaps are intersected.
const FEW_EVENTS: u32 = 64;

/// Parts whose declared indexes are prefetched together.
const PREFETCHED_PARTS: usize = 16;

/// The factor by which a search asks for more events if those for its limit were not enough, because some
/// were hidden.
const WANTED_GROWTH: u32 = 8;

/// A step that must not wait is charged this multiple of a wildcard's cost. Entries of entities are slow to visit
/// for their size, and a visit that overruns the step's time is repeated on another thread.
const WILDCARD_CHARGE: usize = 8;

/// Finds the events that match any of the filters.
pub(super) struct Search {
    filters: Vec<Filter>,
    /// What a single filter asks of declared indexes.
    lookups: Lookups,
    positions: Range<u64>,
    /// Parts that are still to be searched.
    parts: Range<usize>,
    backwards: bool,
    /// Maximum number of events of named entities to check one by one.
    few: u32,
    /// The first position that readers do not see yet.
    watermark: u64,
    /// The number of events to find at a time. Without it, all of a part are found at once.
    wanted: Option<u32>,
    current: Option<(usize, PartHits)>,
    /// The rest of the current part.
    unsearched: Unsearched,
    /// Number of records that probes have read in vain.
    rejected: u64,
    used: SearchCounts,
}

/// Number of parts, by how they were searched.
#[derive(Debug, Default, Clone, Copy)]
struct SearchCounts {
    bitmaps: u64,
    postings: u64,
}

/// The candidates of a part.
enum PartHits {
    Bitmap {
        hits: bitmap::IntoIter,
        maybe: RoaringBitmap,
    },
    /// The events of named entities or indexed values, or those that a probe has found. `check` is set
    /// unless they are known to match.
    Postings {
        hits: <LocalList as IntoIterator>::IntoIter,
        check: bool,
    },
}

impl PartHits {
    fn next(&mut self, backwards: bool) -> Option<(u32, bool)> {
        match self {
            Self::Bitmap { hits, maybe } => {
                let local = if backwards { hits.next_back() } else { hits.next() }?;
                Some((local, maybe.contains(local)))
            }
            Self::Postings { hits, check } => {
                let local = if backwards { hits.next_back() } else { hits.next() }?;
                Some((local, *check))
            }
        }
    }
}

impl std::fmt::Debug for Search {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Search").field("filters", &self.filters).finish_non_exhaustive()
    }
}

impl Search {
    pub(super) fn new(
        filters: Vec<Filter>,
        positions: Range<u64>,
        backwards: bool,
        view: &View,
    ) -> Self {
        // The additional last part has no events. It represents events that may be lost after the
        // last real part.
        let parts = 0..view.parts().len() + 1;
        let (few, used) = (FEW_EVENTS, SearchCounts::default());
        let lookups = match (view.declared(), filters.as_slice()) {
            (Some(indexes), [filter]) => indexes.lookups(filter),
            _ => Lookups::new(),
        };
        Self {
            filters,
            lookups,
            positions,
            parts,
            backwards,
            few,
            watermark: view.end(),
            wanted: None,
            current: None,
            unsearched: Unsearched { range: 0..0, backwards },
            rejected: 0,
            used,
        }
    }

    /// Adapts the search for the writer, whose view extends beyond the watermark. It always uses the bitmaps, so
    /// that only candidates that the indexes cannot decide need a record check.
    pub(super) fn of_writer(self, watermark: u64) -> Self {
        Self { few: 0, watermark, ..self }
    }

    /// Adapts the search for a read with a limit. That helps only if names decide which events match.
    pub(super) fn limited_to(self, limit: Option<u64>) -> Self {
        let limit = limit.filter(|_| self.filters.iter().all(Filter::has_only_names));
        Self { wanted: limit.and_then(|limit| u32::try_from(limit.max(1)).ok()), ..self }
    }

    pub(super) fn rejected(&self) -> u64 {
        self.rejected
    }

    pub(super) fn next(&mut self, view: &View, interrupt: &Interrupt) -> Result<Option<Hit>> {
        loop {
            if let Some((part, found)) = &mut self.current
                && let Some((local, check)) = found.next(self.backwards)
            {
                let hit = Hit { part: *part, local, check };
                if hit.is_hidden(view) {
                    continue;
                }
                let check = check || view.may_lack_tags(hit.position(view), &self.filters);
                return Ok(Some(Hit { check, ..hit }));
            }
            interrupt.check()?;
            if let Some((part, _)) = self.current
                && let Some(index) = view.parts().get(part).filter(|_| !self.unsearched.is_empty())
            {
                self.wanted = self.wanted.map(|wanted| wanted.saturating_mul(WANTED_GROWTH));
                self.current = Some((part, self.search_on(view, index)?));
                interrupt.pause_if_due()?;
                continue;
            }
            let part = if self.backwards { self.parts.next_back() } else { self.parts.next() };
            let Some(part) = part else { return Ok(None) };
            // Report a gap of lost events at the point where the read reaches it, in either direction.
            if let Some(gap) = gap_beside(view, part, &self.positions) {
                return Err(view.hole_error(gap));
            }
            let own = if self.backwards { part.checked_sub(1) } else { Some(part) };
            let Some(part) = own else { return Ok(None) };
            let (Some(range), Some(index)) =
                (local_range(view, part, &self.positions), view.parts().get(part))
            else {
                continue;
            };
            self.prefetch(view, part);
            self.current = Some((part, self.search(view, index, range)?));
            interrupt.pause_if_due()?;
        }
    }

    /// Prefetches from the declared indexes of this part and the next ones, once per group of parts. A thread
    /// that may wait skips this, because it would read the disk for parts that it may never reach.
    fn prefetch(&self, view: &View, part: usize) {
        let searched = (self.used.bitmaps + self.used.postings) as usize;
        if !self.lookups.is_empty()
            && searched.is_multiple_of(PREFETCHED_PARTS)
            && self.filters.iter().all(|filter| filter.entity.is_none())
            && wait_policy::must_not_wait()
        {
            let (before, after) = view.parts().split_at(part + usize::from(self.backwards));
            let next = if self.backwards {
                before.rchunks(PREFETCHED_PARTS).next()
            } else {
                after.chunks(PREFETCHED_PARTS).next()
            };
            let Range { start, end } = self.positions;
            let overlaps =
                |part: &&Part| part.base() < end && start < part.base() + u64::from(part.count());
            for lookup in &self.lookups {
                lookup.prefetch(next.unwrap_or_default().iter().filter(overlaps));
            }
        }
    }

    fn search(&mut self, view: &View, part: &Part, range: Range<u32>) -> Result<PartHits> {
        if let [filter] = self.filters.as_slice()
            && let Some(hits) = few_events(part, filter, &range, self.few)?
        {
            self.used.postings += 1;
            let rest = Filter { entity: None, ..filter.clone() };
            let check = rest != Filter::default();
            return Ok(PartHits::Postings { hits: hits.into_iter(), check });
        }
        self.used.bitmaps += 1;
        self.unsearched.range = range;
        self.search_on(view, part)
    }

    /// Finds the next candidates in the rest of a part.
    fn search_on(&mut self, view: &View, part: &Part) -> Result<PartHits> {
        if let Some(hits) = self.first_hits(view, part)? {
            return Ok(hits);
        }
        let range = self.unsearched.take(u32::MAX);
        let narrowing = view.narrowing(self.watermark);
        if let [filter] = self.filters.as_slice()
            && filter.clock.is_none()
            && part.holes().is_empty()
            && let Some(narrowing) = narrowing
            && let Some(hits) = part.indexed_candidates(filter, &self.lookups, &range, narrowing)?
        {
            return Ok(PartHits::Postings { hits: hits.into_iter(), check: true });
        }
        let found = part.narrowed_candidates(&self.filters, range, narrowing)?;
        let hits = (&found.sure | &found.maybe).into_iter();
        Ok(PartHits::Bitmap { hits, maybe: found.maybe })
    }

    /// Finds about as many events as the limit asks for. Returns `None` if it is better to find all at once.
    fn first_hits(&mut self, view: &View, part: &Part) -> Result<Option<PartHits>> {
        let Some(wanted) = self.wanted else { return Ok(None) };
        let cost = part.wildcard_cost(&self.filters)?;
        let hits = match cost {
            _ if !part.holes().is_empty() => None,
            None => {
                let hits = part.first_by_names(&self.filters, &mut self.unsearched, wanted)?;
                Some(PartHits::Bitmap { hits: hits.into_iter(), maybe: RoaringBitmap::new() })
            }
            Some(cost) => {
                let (filters, rejected) = (&self.filters, &mut self.rejected);
                let mut probe = Probe { view, part, filters, rejected };
                let hits = probe.run(&mut self.unsearched, wanted, cost);
                hits.map(|hits| PartHits::Postings { hits: hits.into_iter(), check: false })
            }
        };
        if hits.is_none() {
            // Visiting the entities cannot be interrupted, so it is charged beforehand.
            wait_policy::spend(cost.unwrap_or(0).saturating_mul(WILDCARD_CHARGE))?;
        }
        Ok(hits)
    }

    /// Number of matching events, if the indexes alone can answer.
    pub(super) fn count(&self, view: &View, interrupt: &Interrupt) -> Result<Option<u64>> {
        count_by_indexes(view, self.parts.clone(), &self.positions, &self.filters, interrupt)
    }

    /// Describes in words how parts were searched so far.
    pub(super) fn describe(&self, view: &View) -> String {
        let mut used = Vec::new();
        if self.used.postings > 0 {
            used.push(format!(
                "postings of entities, the rest checked on their records, in {} parts",
                self.used.postings
            ));
        }
        if self.used.bitmaps > 0 || used.is_empty() {
            let rest = content(&self.filters);
            used.push(format!(
                "{} in {} parts{rest}",
                candidates(&self.filters, view),
                self.used.bitmaps
            ));
        }
        used.join("; ")
    }
}

/// The events of a filter's entities in a part, if all are exact names and they have at most `few` events there.
fn few_events(
    part: &Part,
    filter: &Filter,
    range: &Range<u32>,
    few: u32,
) -> Result<Option<LocalList>> {
    let Some(patterns) = &filter.entity else {
        return Ok(None);
    };
    // A damaged event could belong to any entity. The bitmaps take care of that.
    if patterns.len() > few as usize || !part.holes().is_empty() {
        return Ok(None);
    }
    let mut entries: Vec<EntityEntry> = Vec::new();
    for pattern in patterns {
        let Pattern::Exact(name) = pattern else {
            return Ok(None);
        };
        entries.extend(part.entity(name)?);
    }
    if entries.iter().map(|entry| entry.count).fold(0, u32::saturating_add) > few {
        return Ok(None);
    }
    let mut hits = LocalList::new();
    for entry in &entries {
        hits.extend(part.postings(entry, 0..entry.count)?);
    }
    hits.retain(|local| *local != LOST && range.contains(local));
    hits.sort_unstable();
    hits.dedup();
    Ok(Some(hits))
}

/// The suffix of a plan's description for filters that must inspect records. Empty for other filters.
pub(super) fn content(filters: &[Filter]) -> &'static str {
    let reads = filters.iter().any(Filter::reads_content);
    if reads { ", then payloads and metadata of the records that are left" } else { "" }
}

/// Where the candidates of filters come from, in words.
pub(super) fn candidates(filters: &[Filter], view: &View) -> String {
    const SCAN: &str = "a scan of all events";
    let of = |filter: &Filter| {
        let given = [
            ("entity", filter.entity.is_some()),
            ("tags", filter.tags_all.is_some() || filter.tags_any.is_some()),
            ("scope", filter.scope.is_some()),
            ("fact", filter.fact.is_some()),
            ("clock zones", filter.clock.is_some()),
        ];
        let names: Vec<&str> =
            given.iter().filter(|(_, has)| *has).map(|(name, _)| *name).collect();
        if !names.is_empty() {
            format!("bitmaps of {}", names.join(" and "))
        } else if view.declared().is_some_and(|all| all.serving(filter).next().is_some()) {
            "a lookup in a declared index".to_owned()
        } else {
            SCAN.to_owned()
        }
    };
    let all: Vec<String> = filters.iter().map(of).collect();
    if all.is_empty() { SCAN.to_owned() } else { all.join(", or ") }
}

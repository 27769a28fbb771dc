//! Indexes find events by entity, fact, scope, tag or clock without scanning the log. They are all derived data:
//! any index file can be deleted, and is then rebuilt from the log.
//!
//! A *part* is the index of consecutive positions in one segment. A sealed segment has one part, in a
//! memory-mapped file. The active segment has a series of parts in files, called *runs*, and a growing in-memory
//! part, the *tail*. All parts offer the same operations and identify events by *local number*, which is the
//! position minus the part's base. An entity's *postings* are the local numbers of its events, in version order.

mod blocks;
mod build;
mod declared;
mod file;
mod hash;
mod header;
mod intersect;
pub(crate) mod keys;
mod merge;
mod names;
mod offsets;
mod purged;
mod set;
mod sorter;
mod table;
mod tail;
mod tiers;
mod unsearched;
mod versions;
mod write;
mod zones;

use std::borrow::Cow;
use std::ops::Range;
use std::sync::Arc;

use roaring::RoaringBitmap;

use crate::chain::Hash;
use crate::error::Result;
use crate::filter::{ClockRange, Filter, METADATA_PREFIX, Pattern, Restriction, UNOWNED_PREFIXES};
use crate::fs::Moment;
use crate::segment::Segment;

pub(crate) use build::{
    FrameScan, FrameScanResult, IndexedFrames, follow_frames, index_past_damage, index_runs,
    is_plausible,
};
pub(crate) use declared::{
    DeclaredIndexes, IndexBuilder, LocalList, Lookup, Lookups, Narrowing, VALUE_FILE_ENDING,
    value_files_of,
};
pub use declared::{IndexDefinition, IndexStatus};
pub(crate) use file::IndexFile;
pub(crate) use hash::{
    ANY_ENTITY, PLACEHOLDER_START, hashes_in_purge_stubs, id_hash, id_remains, is_placeholder,
    is_same_entity, name_hash, placeholder,
};
pub(crate) use header::{Extent, FrameTotals, RemovedCount, Summary};
use intersect::AnyOf;
pub(crate) use merge::merge_parts;
pub use names::Coordinate;
pub(crate) use names::{CountedEvents, CountedName, NamePage};
pub(crate) use tail::{EventKeys, NameNumbers, Tail, keys_of};
pub(crate) use tiers::first_to_merge;
pub(crate) use unsearched::Unsearched;
pub(crate) use versions::Versions;
pub(crate) use zones::Zone;

/// Marks a version in an entity's postings whose event is damaged.
pub(crate) const LOST: u32 = u32::MAX;
/// Number of events per entry of the zone map.
pub(crate) const ZONE_EVENTS: u32 = 256;
/// A tail becomes a run once it has this many events.
pub(crate) const RUN_MAX_EVENTS: u32 = 65_536;
/// A tail becomes a run once it covers this many bytes of log.
pub(crate) const RUN_MAX_BYTES: u64 = 8 << 20;
/// The least number of events that a search with a limit examines first.
const FIRST_RANGE: u32 = 64;
/// The factor by which each further range of such a search is longer.
const RANGE_GROWTH: u32 = 8;

/// The index of a range of consecutive positions in one segment.
#[derive(Debug, Clone)]
pub(crate) enum Part {
    /// In memory: the newest range of the active segment, or an older range that has no index file.
    Tail(Arc<Tail>),
    /// In a file: a run, or the index of a sealed segment.
    File(Arc<IndexFile>),
}

/// The newest event of an entity.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct EntityHead {
    pub(crate) version: u64,
    pub(crate) position: u64,
    /// Link of that event, if the index had it.
    pub(crate) link: Option<Hash>,
}

/// An entity's events within a part.
#[derive(Debug, Clone, Copy)]
pub(crate) struct EntityEntry {
    /// The entity's number within the part.
    pub(crate) slot: u32,
    /// Version of its first event in the part.
    pub(crate) first_version: u64,
    /// Number of its events in the part that have a record.
    pub(crate) count: u32,
    /// Number of versions between these events that have no record.
    pub(crate) missing: u64,
    /// Position of the event that precedes the entity's first record in this part, if it lies before the part.
    /// After a compaction it may lie within the part, so `None` does not prove that earlier parts lack the entity.
    pub(crate) previous: Option<u64>,
}

impl EntityEntry {
    /// Whether earlier parts may have events of the entity.
    pub(crate) fn continues(&self) -> bool {
        self.first_version > 0
    }

    /// Version of its last event in the part.
    pub(crate) fn last_version(&self) -> u64 {
        self.first_version + self.missing + u64::from(self.count) - 1
    }
}

/// The events of a part that satisfy a filter.
#[derive(Debug, Default)]
pub(crate) struct Candidates {
    /// Events that the index proves to match.
    pub(crate) sure: RoaringBitmap,
    /// Events whose records have to be checked.
    pub(crate) maybe: RoaringBitmap,
}

/// A condition on one coordinate, which an event satisfies with any of these names.
#[derive(Debug)]
enum Criterion<'f> {
    Entity(&'f [Pattern]),
    Tags(&'f [String]),
    Fact(&'f [Pattern]),
    Scope(&'f [Pattern]),
}

impl<'f> Criterion<'f> {
    /// The criteria of a filter, cheapest first. Entity wildcards come last, because they visit every matching
    /// entity.
    fn of(filter: &'f Filter) -> impl Iterator<Item = Self> {
        let is_exact = |patterns: &&[Pattern]| patterns.iter().all(Pattern::is_exact);
        let every_tag = filter.tags_all.iter().flat_map(|tags| match tags.as_slice() {
            // An empty list matches nothing.
            [] => vec![Self::Tags(&[])],
            tags => tags.iter().map(|tag| Self::Tags(std::slice::from_ref(tag))).collect(),
        });
        let named = filter.entities().filter(is_exact).map(Self::Entity);
        named
            .chain(every_tag)
            .chain(filter.tags_any.as_deref().map(Self::Tags))
            .chain(filter.fact.as_deref().map(Self::Fact))
            .chain(filter.scopes().map(Self::Scope))
            .chain(filter.entities().filter(move |patterns| !is_exact(patterns)).map(Self::Entity))
    }

    /// Whether a pattern matches a name in an index. Purged events are listed under an empty fact and under
    /// placeholder entity names, and wildcards must not treat those as real names.
    fn matches(&self, pattern: &Pattern, name: &str) -> bool {
        let is_of_purged = match (self, pattern) {
            (Self::Fact(_), _) => name.is_empty(),
            (Self::Entity(_), Pattern::Glob(_)) => is_placeholder(name.as_bytes()),
            _ => false,
        };
        !is_of_purged && pattern.matches(name)
    }
}

macro_rules! either {
    ($self:expr, $part:ident => $call:expr) => {
        match $self {
            Part::Tail($part) => $call,
            Part::File($part) => $call,
        }
    };
}

/// Like `either`, for methods that can fail on a damaged file but never on a tail.
macro_rules! answer {
    ($self:expr, $part:ident => $call:expr) => {
        match $self {
            Part::Tail($part) => Ok($call),
            Part::File($part) => $call,
        }
    };
}

impl Part {
    pub(crate) fn segment(&self) -> &Arc<Segment> {
        either!(self, part => part.segment())
    }

    /// Position of local number 0.
    pub(crate) fn base(&self) -> u64 {
        either!(self, part => part.base())
    }

    /// Number of events in the part. A tail's count grows.
    pub(crate) fn count(&self) -> u32 {
        either!(self, part => part.count())
    }

    /// Bytes of the segment that the part covers.
    pub(crate) fn extent(&self) -> Extent {
        either!(self, part => part.extent())
    }

    /// Prefetches a record's offset. `now` is set if the disk may be read.
    pub(crate) fn prefetch_offset(&self, local: u32, now: Option<Moment>) {
        if let Self::File(file) = self {
            file.prefetch_offset(local, now);
        }
    }

    /// Offset of a record in the segment. `None` if the record is damaged or was purged.
    pub(crate) fn offset(&self, local: u32) -> Result<Option<u32>> {
        answer!(self, part => part.offset(local))
    }

    /// An entity's events in the part.
    pub(crate) fn entity(&self, name: &str) -> Result<Option<EntityEntry>> {
        answer!(self, part => part.entity(name))
    }

    /// Local number of an entity's n-th event in the part.
    pub(crate) fn posting(&self, entry: &EntityEntry, nth: u32) -> Result<Option<u32>> {
        answer!(self, part => part.posting(entry, nth))
    }

    /// Local numbers of some of an entity's events in the part, in order.
    pub(crate) fn postings(&self, entry: &EntityEntry, events: Range<u32>) -> Result<Vec<u32>> {
        answer!(self, part => part.postings(entry, events))
    }

    /// The versions of an entity's events in the part.
    pub(crate) fn versions(&self, entry: &EntityEntry) -> Result<Versions> {
        if entry.missing == 0 {
            return Ok(Versions::starting_at(entry.first_version));
        }
        answer!(self, part => part.versions(entry))
    }

    /// Names in bytewise order, each with the number of its events that are counted.
    pub(crate) fn names(
        &self,
        page: &NamePage<'_>,
        counted: &CountedEvents<'_>,
    ) -> Result<Vec<CountedName>> {
        answer!(self, part => part.names(page, counted))
    }

    /// Local numbers of events that may have this id. A derived id can also be looked up under [`ANY_ENTITY`].
    pub(crate) fn with_id(&self, entity: &str, id: &[u8; 16]) -> Result<Vec<u32>> {
        answer!(self, part => part.with_id(entity, id))
    }

    /// The zones that overlap a range of events, in order.
    ///
    /// A zone is a sequence of consecutive events with the range of their clocks. Outliers fall outside that
    /// range, and [`Part::each_outlier`] returns them instead. Reading in clock order therefore merges two lists:
    /// the zones, without the events in [`Part::outliers`], and the outliers sorted by clock.
    pub(crate) fn zones(&self, events: Range<u32>) -> Result<Vec<Zone>> {
        answer!(self, part => part.zones(events))
    }

    /// The regions, in order. A region summarises the clock range of many consecutive zones.
    pub(crate) fn regions(&self) -> Result<Cow<'_, [Zone]>> {
        match self {
            Self::Tail(tail) => Ok(Cow::Owned(tail.regions())),
            Self::File(file) => file.regions().map(Cow::Borrowed),
        }
    }

    /// Local numbers of the events that are outliers in their zones.
    fn outliers(&self) -> Result<RoaringBitmap> {
        match self {
            // A tail is small, so its zones simply include their outliers.
            Self::Tail(_) => Ok(RoaringBitmap::new()),
            Self::File(file) => file.outliers(),
        }
    }

    /// Calls `each` with the zones' outliers within a range of clocks, by
    /// clock and then by position, until it returns false.
    pub(crate) fn each_outlier(
        &self,
        range: &ClockRange,
        each: impl FnMut(&[u8], u32) -> bool,
    ) -> Result<()> {
        match self {
            Self::Tail(_) => Ok(()),
            Self::File(file) => file.each_outlier(range, each),
        }
    }

    /// Number of entities whose first event is in the part.
    pub(crate) fn new_entities(&self) -> u64 {
        either!(self, part => part.new_entities())
    }

    /// The newest store-generated clock in the part, in nanoseconds since 1970, or 0 if there is none.
    pub(crate) fn last_store_clock(&self) -> u64 {
        either!(self, part => part.last_store_clock())
    }

    /// Offsets of the frames that hide events from readers, or show them again.
    pub(crate) fn tombstone_offsets(&self) -> Result<Vec<u32>> {
        answer!(self, part => part.tombstone_offsets())
    }

    /// Events that a compaction has removed.
    pub(crate) fn removed(&self) -> Result<RoaringBitmap> {
        Ok(self.retained_records()? | self.purged()?)
    }

    /// Purged events for which a minimal record was retained. They are the only events indexed under an empty
    /// fact.
    pub(crate) fn retained_records(&self) -> Result<RoaringBitmap> {
        if !self.segment().header.is_compacted {
            return Ok(RoaringBitmap::new());
        }
        let nothing = [Pattern::from("")];
        Ok(intersect::intersection(&[self.with(&Criterion::Fact(&nothing))?], 0..self.count()))
    }

    /// Purged events without a record.
    pub(crate) fn purged(&self) -> Result<RoaringBitmap> {
        if !self.segment().header.is_thinned {
            return Ok(RoaringBitmap::new());
        }
        answer!(self, part => part.purged())
    }

    /// For each frame with purge stubs, the local number of its first event and the offset of the stubs.
    pub(crate) fn blocks(&self) -> Result<Vec<(u32, u32)>> {
        answer!(self, part => part.blocks())
    }

    /// The entry of [`Part::blocks`] for the frame that contains an event. `None` if the event has a record.
    pub(crate) fn block_of(&self, local: u32) -> Result<Option<(u32, u32)>> {
        match self {
            _ if !self.segment().header.is_thinned => Ok(None),
            Self::Tail(tail) if !tail.is_purged(local) => Ok(None),
            Self::Tail(tail) => Ok(tail.blocks().into_iter().rfind(|(first, _)| *first <= local)),
            Self::File(file) if file.record_rank(local)?.is_some() => Ok(None),
            Self::File(file) => file.block_of(local),
        }
    }

    /// Numbers of purged events in a thinned segment.
    pub(crate) fn removed_count(&self) -> RemovedCount {
        match self {
            Self::Tail(tail) => tail.removed_count(),
            Self::File(file) => file.summary().removed,
        }
    }

    /// Events whose records are damaged, and which could therefore match any filter. Only tails have holes,
    /// because no index file is written for damaged frames.
    pub(crate) fn holes(&self) -> RoaringBitmap {
        match self {
            Self::Tail(tail) => tail.holes(),
            Self::File(_) => RoaringBitmap::new(),
        }
    }

    /// The events that satisfy a criterion.
    fn with(&self, criterion: &Criterion<'_>) -> Result<AnyOf<'_>> {
        match self {
            Self::Tail(tail) => Ok(tail.with(criterion).into()),
            Self::File(file) => file.with(criterion),
        }
    }

    /// Number of events in `range` that satisfy any of the filters; `None` if the index alone
    /// is not enough.
    pub(crate) fn count_matches(
        &self,
        filters: &[Filter],
        range: Range<u32>,
    ) -> Result<Option<u64>> {
        if let [filter] = filters
            && filter.clock.is_none()
            && !filter.reads_content()
            && self.holes().is_empty()
        {
            let Some(sets) = self.matching_sets(filter)? else { return Ok(Some(0)) };
            let is_whole = range == (0..self.count());
            let stored = intersect::count_all(&sets).filter(|_| is_whole);
            return Ok(Some(stored.unwrap_or_else(|| intersect::count(&sets, range))));
        }
        let found = self.candidates(filters, range)?;
        Ok(found.maybe.is_empty().then(|| found.sure.len()))
    }

    /// Number of these events that satisfy any of the filters; `None` if the index alone is not enough.
    pub(crate) fn count_matches_among(
        &self,
        filters: &[Filter],
        events: RoaringBitmap,
    ) -> Result<Option<u64>> {
        let (Some(first), Some(last)) = (events.min(), events.max()) else { return Ok(Some(0)) };
        if let [filter] = filters
            && filter.clock.is_none()
            && self.holes().is_empty()
        {
            let Some(mut sets) = self.matching_sets(filter)? else { return Ok(Some(0)) };
            sets.push(events.into());
            return Ok(Some(intersect::count(&sets, first..last + 1)));
        }
        let found = self.candidates(filters, first..last + 1)?;
        Ok(found.maybe.is_disjoint(&events).then(|| found.sure.intersection_len(&events)))
    }

    /// The events in `range` that satisfy any of the filters. Without filters, every event does.
    pub(crate) fn candidates(&self, filters: &[Filter], range: Range<u32>) -> Result<Candidates> {
        self.narrowed_candidates(filters, range, None)
    }

    /// Like [`Part::candidates`], but leaves out events that declared indexes rule out. Declared indexes reflect
    /// the records as currently stored, so do not use them to find out what an event matched before it was
    /// redacted.
    pub(crate) fn narrowed_candidates(
        &self,
        filters: &[Filter],
        range: Range<u32>,
        narrowing: Option<Narrowing<'_>>,
    ) -> Result<Candidates> {
        let mut all = Candidates::default();
        if filters.is_empty() {
            all.sure.insert_range(range);
            all.sure -= self.purged()?;
            return Ok(all);
        }
        for filter in filters {
            let one = self.conjunction(filter, &range, narrowing)?;
            all.sure |= one.sure;
            all.maybe |= one.maybe;
        }
        let mut holes = self.holes();
        if !holes.is_empty() {
            holes.remove_range(0..range.start);
            holes.remove_range(range.end..);
            all.maybe |= holes;
        }
        all.maybe -= &all.sure;
        Ok(all)
    }

    /// The cost of collecting the events of all entities that match the filters' wildcards, as the bytes of
    /// an index file that take as long to read. `None` if they have no such wildcard.
    pub(crate) fn wildcard_cost(&self, filters: &[Filter]) -> Result<Option<usize>> {
        let mut sum = None;
        let patterns = filters.iter().flat_map(Filter::entities).flatten();
        for pattern in patterns.filter(|pattern| !pattern.is_exact()) {
            *sum.get_or_insert(0) += answer!(self, part => part.wildcard_cost(pattern))?;
        }
        Ok(sum)
    }

    /// Takes ever longer ranges from `unsearched` until at least `wanted` of their events match the names
    /// in any of the filters, and returns those events. It disregards holes.
    pub(crate) fn first_by_names(
        &self,
        filters: &[Filter],
        unsearched: &mut Unsearched,
        wanted: u32,
    ) -> Result<RoaringBitmap> {
        let names = self.by_names(filters, None)?;
        let takes_any = names.any_of.iter().any(Vec::is_empty);
        let purged = if takes_any { self.purged()? } else { RoaringBitmap::new() };
        let mut length = if names.is_empty() { u32::MAX } else { wanted.max(FIRST_RANGE) };
        let mut found = RoaringBitmap::new();
        while found.len() < wanted.into() && !unsearched.is_empty() {
            found |= names.within(&unsearched.take(length)) - &purged;
            length = length.saturating_mul(RANGE_GROWTH);
        }
        Ok(found)
    }

    /// The candidates of a filter in order, without regard to its clock. `None` if no declared index serves it.
    pub(crate) fn indexed_candidates(
        &self,
        filter: &Filter,
        lookups: &[Lookup],
        range: &Range<u32>,
        narrowing: Narrowing<'_>,
    ) -> Result<Option<LocalList>> {
        let Some(left) = narrowing.candidates(self, lookups, range)? else { return Ok(None) };
        // Skip the fact's set when there are few candidates: it is large, and the records are checked anyway.
        let are_few = left.len() as u64 <= intersect::FEW;
        if left.is_empty()
            || Criterion::of(filter).all(|one| are_few && matches!(one, Criterion::Fact(_)))
        {
            return Ok(Some(left));
        }
        let Some(mut sets) = self.matching_sets(filter)? else { return Ok(Some(LocalList::new())) };
        sets.push(RoaringBitmap::from_iter(left).into());
        Ok(Some(intersect::intersection(&sets, range.clone()).iter().collect()))
    }

    /// The events that satisfy a single filter.
    fn conjunction(
        &self,
        filter: &Filter,
        range: &Range<u32>,
        narrowing: Option<Narrowing<'_>>,
    ) -> Result<Candidates> {
        let Some(sets) = self.narrowed_sets(filter, range, narrowing)? else {
            return Ok(Candidates::default());
        };
        let mut hits = intersect::intersection(&sets, range.clone());
        if sets.is_empty() {
            hits -= self.purged()?;
        }
        if filter.clock.is_some() {
            // Purged events have no clock.
            hits -= self.retained_records()?;
        }
        let found = match filter.clock.as_ref().filter(|_| !hits.is_empty()) {
            Some(clock) => self.by_clock(hits, clock)?,
            None => Candidates { sure: hits, maybe: RoaringBitmap::new() },
        };
        Ok(if filter.reads_content() {
            Candidates { sure: RoaringBitmap::new(), maybe: found.sure | found.maybe }
        } else {
            found
        })
    }

    /// The sets of events that satisfy each criterion of a filter, without its clock. Returns `None` as
    /// soon as a criterion has no events, because then no event satisfies the filter.
    fn matching_sets(&self, filter: &Filter) -> Result<Option<Vec<AnyOf<'_>>>> {
        let mut all = Vec::new();
        for criterion in Criterion::of(filter) {
            let sets = self.with(&criterion)?;
            if sets.is_empty() {
                return Ok(None);
            }
            all.push(sets);
        }
        if let Some(within) = filter.overreaching() {
            all.extend(self.without_foreign(within)?.map(AnyOf::from));
        }
        Ok(Some(all))
    }

    /// All events except those of unowned entities and of metadata streams outside the restriction. `None` if
    /// there is nothing to exclude.
    fn without_foreign(&self, within: &Restriction) -> Result<Option<RoaringBitmap>> {
        let of = |patterns: &[Pattern]| -> Result<RoaringBitmap> {
            Ok(intersect::intersection(
                &[self.with(&Criterion::Entity(patterns))?],
                0..self.count(),
            ))
        };
        let mut foreign = of(&[Pattern::Prefix(METADATA_PREFIX.into())])?;
        if !foreign.is_empty() {
            foreign -= of(&within.metadata_streams())?;
        }
        foreign |= of(&UNOWNED_PREFIXES.map(|prefix| Pattern::Prefix(prefix.into())))?;
        if foreign.is_empty() {
            return Ok(None);
        }
        let mut rest = RoaringBitmap::new();
        rest.insert_range(0..self.count());
        Ok(Some(rest - foreign))
    }

    /// Like `matching_sets`, but returns a single narrowed set if declared indexes serve the filter.
    fn narrowed_sets(
        &self,
        filter: &Filter,
        range: &Range<u32>,
        narrowing: Option<Narrowing<'_>>,
    ) -> Result<Option<Vec<AnyOf<'_>>>> {
        let Some(narrowing) = narrowing else { return self.matching_sets(filter) };
        let lookups = narrowing.indexes.lookups(filter);
        match self.indexed_candidates(filter, &lookups, range, narrowing)? {
            None => self.matching_sets(filter),
            Some(left) if left.is_empty() => Ok(None),
            Some(left) => Ok(Some(vec![RoaringBitmap::from_iter(left).into()])),
        }
    }

    /// Applies a clock range using the zone map. Events in zones entirely inside the range match for certain, and
    /// those in partly overlapping zones must be checked. Outliers are decided by their own clocks.
    fn by_clock(&self, hits: RoaringBitmap, clock: &ClockRange) -> Result<Candidates> {
        let mut within = RoaringBitmap::new();
        let mut edge = RoaringBitmap::new();
        let (Some(first), Some(last)) = (hits.min(), hits.max()) else {
            return Ok(Candidates::default());
        };
        for region in self.regions()?.iter() {
            let events = region.events.start.max(first)..region.events.end.min(last + 1);
            if region.is_within(clock) {
                within.insert_range(events);
            } else if region.overlaps(clock) && !events.is_empty() {
                for zone in self.zones(events)? {
                    if zone.is_within(clock) {
                        within.insert_range(zone.events);
                    } else if zone.overlaps(clock) {
                        edge.insert_range(zone.events);
                    }
                }
            }
        }
        let outliers = self.outliers()?;
        if !outliers.is_empty() {
            within -= &outliers;
            edge -= &outliers;
            self.each_outlier(clock, |_, local| {
                within.insert(local);
                true
            })?;
        }
        Ok(Candidates { sure: &hits & within, maybe: hits & edge })
    }

    /// Finds events by the names in filters and by declared indexes. Clocks and contents are still to be checked.
    pub(crate) fn by_names(
        &self,
        filters: &[Filter],
        narrowing: Option<Narrowing<'_>>,
    ) -> Result<NameMatches<'_>> {
        let all = 0..self.count();
        let sets = filters.iter().map(|filter| self.narrowed_sets(filter, &all, narrowing));
        let any_of = sets.filter_map(Result::transpose).collect::<Result<_>>()?;
        Ok(NameMatches { any_of, is_all: filters.is_empty() })
    }
}

/// The events of a part that match the names in any of several filters.
#[derive(Debug)]
pub(crate) struct NameMatches<'a> {
    /// For each filter that any event can satisfy, the sets of events for each criterion.
    any_of: Vec<Vec<AnyOf<'a>>>,
    is_all: bool,
}

impl NameMatches<'_> {
    /// Whether it is already certain that no event matches.
    pub(crate) fn is_empty(&self) -> bool {
        self.any_of.is_empty() && !self.is_all
    }

    pub(crate) fn contains(&self, local: u32) -> bool {
        let mut filters = self.any_of.iter();
        self.is_all || filters.any(|sets| sets.iter().all(|any_of| any_of.contains(local)))
    }

    /// The matching events within a range.
    pub(crate) fn within(&self, range: &Range<u32>) -> RoaringBitmap {
        let mut found = RoaringBitmap::new();
        if self.is_all {
            found.insert_range(range.clone());
        }
        for sets in &self.any_of {
            found |= intersect::intersection(sets, range.clone());
        }
        found
    }
}

//! The in-memory index of the newest events. It grows event by event until it is written out as a
//! run.
//!
//! The writer adds events before they are durable, so readers must discard any result at or above the
//! watermark.

use std::borrow::Cow;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

use hashbrown::HashMap;
use parking_lot::{RwLock, RwLockWriteGuard};
use roaring::{MultiOps, RoaringBitmap};
use smallvec::SmallVec;

use super::declared::TailValues;
use super::hash::{
    hashes_in_purge_stubs, id_hash, id_hashes, is_placeholder, is_same_entity, placeholder,
};
use super::set::VALUES_MAX;
use super::zones::REGION_ZONES;
use super::{
    Criterion, EntityEntry, Extent, FrameTotals, LOST, RemovedCount, Versions, ZONE_EVENTS, Zone,
};
use crate::error::Result;
use crate::filter::Pattern;
use crate::format::purge_stubs::PurgeStubs;
use crate::format::record::{KeptContent, Record};
use crate::limits::CLOCK_MAX_BYTES;
use crate::name_map::NameMap;
use crate::segment::Segment;

/// The most entities that an estimate of a wildcard's cost looks at.
const SAMPLED_NAMES: usize = 32;
/// The cost of adding an event to a set, where that of comparing a name is 1.
const POSTING_COST: usize = 3;

/// The names and numbers by which an event is indexed.
#[derive(Debug)]
pub(crate) struct EventKeys<'a> {
    pub(crate) entity: &'a str,
    pub(crate) fact: &'a str,
    pub(crate) scope: &'a str,
    pub(crate) clock: &'a [u8],
    pub(crate) tags: &'a [&'a str],
    /// The id, if the caller chose it.
    pub(crate) id: Option<[u8; 16]>,
    pub(crate) version: u64,
    /// Position of the entity's previous event.
    pub(crate) previous: Option<u64>,
    /// Whether the store chose the clock.
    pub(crate) store_clock: bool,
    /// Whether the event was purged. If so, it has no clock, and `id` holds only the id's hashes.
    pub(crate) is_removed: bool,
}

/// Reads a record's strings, and calls `use_keys` with its keys.
pub(crate) fn keys_of(
    segment: &Segment,
    record: &Record<'_>,
    position: u64,
    use_keys: impl FnOnce(&EventKeys<'_>),
) -> Result<()> {
    let tags = record.tags().map(|tag| segment.string(tag)).collect::<Result<Vec<_>>>()?;
    let tags: Vec<&str> = tags.iter().map(AsRef::as_ref).collect();
    // Only purged events are indexed under an empty fact.
    let is_removed = record.kept == KeptContent::RetainedRecord;
    let fact = if is_removed { Cow::default() } else { segment.string(record.fact)? };
    use_keys(&EventKeys {
        entity: &segment.string(record.entity)?,
        fact: &fact,
        scope: &segment.string(record.scope)?,
        clock: record.clock,
        tags: &tags,
        id: record.given_id.then_some(*record.id),
        version: record.version,
        previous: position.checked_sub(record.back).filter(|_| record.back > 0),
        store_clock: record.store_clock,
        is_removed,
    });
    Ok(())
}

/// The numbers that an event's names have in a tail, if they are known.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct NameNumbers {
    pub(crate) entity: Option<u32>,
    pub(crate) fact: Option<u32>,
    pub(crate) scope: Option<u32>,
}

/// Local numbers. Up to four are stored inline.
type Locals = SmallVec<u32, 4>;

/// An entity of a tail.
#[derive(Debug)]
pub(super) struct TailEntity {
    pub(super) first_version: u64,
    pub(super) previous: Option<u64>,
    pub(super) postings: Locals,
    /// The versions of its events, if some between them have no record.
    sparse: Option<Box<Versions>>,
}

impl TailEntity {
    pub(super) fn versions(&self) -> Versions {
        let dense = || Versions::starting_at(self.first_version);
        self.sparse.as_ref().map_or_else(dense, |versions| Versions::clone(versions))
    }

    fn missing(&self) -> u64 {
        self.sparse.as_ref().map_or(0, |versions| versions.missing())
    }

    pub(super) fn entry(&self, slot: u32) -> EntityEntry {
        EntityEntry {
            slot,
            first_version: self.first_version,
            count: self.postings.len() as u32,
            missing: self.missing(),
            previous: self.previous,
        }
    }

    /// Local numbers of the events that are not damaged.
    fn intact(&self) -> impl Iterator<Item = u32> {
        self.postings.iter().copied().filter(|local| *local != LOST)
    }
}

/// The length that marks a purged event, which has no clock.
const NO_CLOCK: u8 = u8::MAX;

/// Clocks, one after the other.
#[derive(Debug, Default)]
pub(super) struct Clocks {
    bytes: Vec<u8>,
    lengths: Vec<u8>,
}

impl Clocks {
    fn push(&mut self, clock: &[u8]) {
        self.bytes.extend_from_slice(clock);
        self.lengths.push(clock.len() as u8);
    }

    /// Adds purged events.
    fn push_none(&mut self, count: u32) {
        self.lengths.resize(self.lengths.len() + count as usize, NO_CLOCK);
    }

    /// The clock of each event. Removed ones have none.
    pub(super) fn iter(&self) -> impl Iterator<Item = Option<&[u8]>> {
        let mut left = self.bytes.as_slice();
        self.lengths.iter().map(move |length| match *length {
            NO_CLOCK => None,
            length => left.split_off(..usize::from(length)),
        })
    }
}

/// The growing contents of a tail.
#[derive(Debug, Default)]
pub(crate) struct Entries {
    /// Offset of each record, or 0 if it is damaged or was purged.
    pub(super) offsets: Vec<u32>,
    pub(super) entities: NameMap<TailEntity>,
    pub(super) facts: NameMap<RoaringBitmap>,
    pub(super) scopes: NameMap<RoaringBitmap>,
    pub(super) tags: NameMap<RoaringBitmap>,
    /// The clock of each event. Keeping them costs much less time than reading them from the
    /// records again.
    pub(super) clocks: Clocks,
    /// Smallest and largest clock of each zone.
    pub(super) zones: Vec<(Vec<u8>, Vec<u8>)>,
    /// Events by the hashes of their caller-given id.
    pub(super) ids: HashMap<u64, Locals>,
    /// Damaged events.
    holes: RoaringBitmap,
    /// Events without a record.
    pub(super) purged: RoaringBitmap,
    /// For each frame with purge stubs, the local number of its first event and the offset of the
    /// stubs.
    pub(super) blocks: Vec<(u32, u32)>,
    pub(super) removed: RemovedCount,
    /// Offsets of the frames with a tombstone.
    pub(super) tombstone_offsets: Vec<u32>,
    pub(super) last_store_clock: u64,
    pub(super) new_entities: u64,
    pub(super) end: u64,
    pub(super) last_frame_crc: u32,
}

/// A part in memory.
#[derive(Debug)]
pub(crate) struct Tail {
    segment: Arc<Segment>,
    base: u64,
    start: u64,
    /// Totals over the frames, set when the tail stops growing.
    totals: OnceLock<FrameTotals>,
    pub(super) entries: RwLock<Entries>,
    pub(super) values: TailValues,
}

impl Tail {
    /// Creates an empty tail that starts at segment offset `start` and at position `base`.
    pub(crate) fn new(segment: &Arc<Segment>, base: u64, start: u64) -> Self {
        let entries = Entries { end: start, ..Entries::default() };
        let (segment, totals) = (Arc::clone(segment), OnceLock::new());
        Self {
            segment,
            base,
            start,
            totals,
            entries: RwLock::new(entries),
            values: TailValues::default(),
        }
    }

    /// Marks the tail as complete and records its final totals.
    pub(crate) fn finish(&self, totals: FrameTotals) {
        let _ = self.totals.set(totals);
    }

    /// Whether the tail covers any frames, with or without events.
    pub(crate) fn is_worth_keeping(&self) -> bool {
        self.count() > 0 || self.extent().end > self.start
    }

    /// Totals over the frames, once the tail has stopped growing.
    pub(crate) fn totals(&self) -> Option<FrameTotals> {
        self.totals.get().copied()
    }

    /// Adds the next event.
    pub(crate) fn add(&self, keys: &EventKeys<'_>, offset: u32) {
        self.entries.write().add(&self.segment, keys, NameNumbers::default(), offset);
    }

    /// Locks the tail for adding several events. Their offsets may follow later, by
    /// [`Tail::set_offsets`].
    pub(crate) fn adding(&self) -> RwLockWriteGuard<'_, Entries> {
        self.entries.write()
    }

    /// Adds positions whose records are damaged.
    pub(crate) fn add_hole(&self, count: u64) {
        let mut entries = self.entries.write();
        let first = entries.offsets.len();
        let length = first + count as usize;
        entries.holes.insert_range(first as u32..length as u32);
        entries.offsets.resize(length, 0);
        let zones = length.div_ceil(ZONE_EVENTS as usize);
        // A damaged event may have any clock, so its zone has to overlap every range.
        entries.zones.resize(zones, (Vec::new(), vec![0xff; 64]));
    }

    /// Adds events without a record.
    pub(crate) fn add_purged(&self, count: u32) {
        let mut entries = self.entries.write();
        let first = entries.offsets.len() as u32;
        entries.purged.insert_range(first..first + count);
        entries.offsets.resize((first + count) as usize, 0);
        entries.clocks.push_none(count);
        entries.removed.all += count;
    }

    /// Notes where the log has the purge stubs of the frame that begins with the next event.
    pub(crate) fn add_purge_stubs(&self, offset: u64, purge_stubs: &PurgeStubs<'_>) {
        let mut entries = self.entries.write();
        let first = entries.offsets.len() as u32;
        entries.blocks.push((first, offset as u32));
        entries.removed.ids += purge_stubs.named();
    }

    /// Events without a record.
    pub(crate) fn purged(&self) -> RoaringBitmap {
        self.entries.read().purged.clone()
    }

    /// Whether an event has no record.
    pub(crate) fn is_purged(&self, local: u32) -> bool {
        self.entries.read().purged.contains(local)
    }

    /// For each frame with purge stubs, the local number of its first event and the offset of the
    /// stubs.
    pub(crate) fn blocks(&self) -> Vec<(u32, u32)> {
        self.entries.read().blocks.clone()
    }

    pub(crate) fn removed_count(&self) -> RemovedCount {
        self.entries.read().removed
    }

    /// Sets the offsets of the records from a local number on.
    pub(crate) fn set_offsets(&self, first: u32, offsets: &[u32]) {
        let mut entries = self.entries.write();
        for (slot, offset) in entries.offsets.iter_mut().skip(first as usize).zip(offsets) {
            *slot = *offset;
        }
    }

    /// Extends the range that the tail covers to the end of a frame.
    pub(crate) fn cover(&self, end: u64, frame_crc: u32) {
        let mut entries = self.entries.write();
        entries.end = end;
        entries.last_frame_crc = frame_crc;
    }

    /// Notes that the frame at an offset has a tombstone.
    pub(crate) fn add_tombstone(&self, offset: u64) {
        self.entries.write().tombstone_offsets.push(offset as u32);
    }

    /// Offsets of the frames with a tombstone.
    pub(crate) fn tombstone_offsets(&self) -> Vec<u32> {
        self.entries.read().tombstone_offsets.clone()
    }

    /// Local numbers of damaged events.
    pub(crate) fn holes(&self) -> RoaringBitmap {
        self.entries.read().holes.clone()
    }

    pub(crate) fn segment(&self) -> &Arc<Segment> {
        &self.segment
    }

    pub(crate) fn base(&self) -> u64 {
        self.base
    }

    pub(crate) fn count(&self) -> u32 {
        self.entries.read().offsets.len() as u32
    }

    pub(crate) fn extent(&self) -> Extent {
        let entries = self.entries.read();
        Extent { start: self.start, end: entries.end, last_frame_crc: entries.last_frame_crc }
    }

    pub(crate) fn offset(&self, local: u32) -> Option<u32> {
        let offset = self.entries.read().offsets.get(local as usize).copied();
        offset.filter(|offset| *offset != 0)
    }

    pub(crate) fn entity(&self, name: &str) -> Option<EntityEntry> {
        let entries = self.entries.read();
        let slot = self.slot(&entries, name)?;
        let entry = entries.entities.get(slot)?.entry(slot);
        Some(EntityEntry { previous: entry.previous.filter(|at| *at < self.base()), ..entry })
    }

    /// The versions of an entity's events.
    pub(crate) fn versions(&self, entry: &EntityEntry) -> Versions {
        let entries = self.entries.read();
        entries.entities.get(entry.slot).map_or_default(TailEntity::versions)
    }

    /// Finds an entity's slot by its name or its placeholder.
    fn slot(&self, entries: &Entries, name: &str) -> Option<u32> {
        let header = &self.segment.header;
        entries.entities.find(name).or_else(|| {
            if !header.is_compacted {
                return None;
            }
            if !is_placeholder(name.as_bytes()) {
                return entries.entities.find(&placeholder(header.store_id, name));
            }
            let is_same = |(other, _): (&str, _)| is_same_entity(header.store_id, name, other);
            entries.entities.iter().position(is_same).map(|slot| slot as u32)
        })
    }

    pub(crate) fn posting(&self, entry: &EntityEntry, nth: u32) -> Option<u32> {
        let entries = self.entries.read();
        let entity = entries.entities.get(entry.slot);
        entity.and_then(|entity| entity.postings.get(nth as usize).copied())
    }

    pub(crate) fn postings(&self, entry: &EntityEntry, events: Range<u32>) -> Vec<u32> {
        let entries = self.entries.read();
        let entity = entries.entities.get(entry.slot);
        let events = events.start as usize..events.end as usize;
        entity.and_then(|entity| entity.postings.get(events)).map_or_default(<[u32]>::to_vec)
    }

    pub(crate) fn with_id(&self, entity: &str, id: &[u8; 16]) -> Vec<u32> {
        let hash = id_hash(self.segment.header.store_id, entity, id);
        self.entries.read().ids.get(&hash).map_or_default(|locals| locals.to_vec())
    }

    pub(crate) fn zones(&self, events: Range<u32>) -> Vec<Zone> {
        let entries = self.entries.read();
        let count = entries.offsets.len() as u32;
        let first = events.start / ZONE_EVENTS;
        let starts = (first * ZONE_EVENTS..count.min(events.end)).step_by(ZONE_EVENTS as usize);
        let zone = |(start, (min, max)): (u32, &(Vec<u8>, Vec<u8>))| Zone {
            events: start..count.min(start + ZONE_EVENTS),
            min: min.clone(),
            max: max.clone(),
        };
        starts.zip(entries.zones.iter().skip(first as usize)).map(zone).collect()
    }

    pub(crate) fn regions(&self) -> Vec<Zone> {
        let entries = self.entries.read();
        let count = entries.offsets.len() as u32;
        let starts = (0..count).step_by(REGION_ZONES * ZONE_EVENTS as usize);
        let regions =
            starts.zip(entries.zones.chunks(REGION_ZONES)).filter_map(|(start, zones)| {
                let (min, _) = zones.iter().min_by_key(|(min, _)| min)?;
                let (_, max) = zones.iter().max_by_key(|(_, max)| max)?;
                let end = count.min(start + REGION_ZONES as u32 * ZONE_EVENTS);
                Some(Zone { events: start..end, min: min.clone(), max: max.clone() })
            });
        regions.collect()
    }

    pub(crate) fn new_entities(&self) -> u64 {
        self.entries.read().new_entities
    }

    pub(crate) fn last_store_clock(&self) -> u64 {
        self.entries.read().last_store_clock
    }

    /// See [`super::Part::wildcard_cost`]. A tail's names are not sorted, so all are visited, and the
    /// number of matching events is estimated from a sample.
    pub(super) fn wildcard_cost(&self, pattern: &Pattern) -> usize {
        let entries = self.entries.read();
        let (entities, stride) = (&entries.entities, entries.entities.len() / SAMPLED_NAMES + 1);
        let sample = (0..entities.len() as u32).step_by(stride);
        let matching = sample.filter(|slot| entities.name(*slot).starts_with(pattern.prefix()));
        let events: usize =
            matching.filter_map(|slot| entities.get(slot)).map(|one| one.postings.len()).sum();
        entities.len() + (events * stride).min(entries.offsets.len()) * POSTING_COST
    }

    /// The events that satisfy a criterion.
    pub(super) fn with(&self, criterion: &Criterion<'_>) -> RoaringBitmap {
        let entries = self.entries.read();
        let any_of = |sets: &NameMap<RoaringBitmap>, patterns: &[Pattern]| {
            if patterns.iter().all(Pattern::is_exact) {
                return patterns.iter().filter_map(|exact| sets.value(exact.prefix())).union();
            }
            let wanted =
                |name: &str| patterns.iter().any(|pattern| criterion.matches(pattern, name));
            sets.iter().filter(|(name, _)| wanted(name)).map(|(_, set)| set).union()
        };
        match criterion {
            Criterion::Entity(patterns) => entries.with_entities(patterns),
            Criterion::Tags(tags) => tags.iter().filter_map(|tag| entries.tags.value(tag)).union(),
            Criterion::Fact(patterns) => any_of(&entries.facts, patterns),
            Criterion::Scope(patterns) => any_of(&entries.scopes, patterns),
        }
    }
}

impl Entries {
    fn with_entities(&self, patterns: &[Pattern]) -> RoaringBitmap {
        let mut hits = RoaringBitmap::new();
        let (exact, wide): (Vec<_>, Vec<_>) = patterns.iter().partition(|one| one.is_exact());
        for name in exact {
            let slot = self.entities.find(name.prefix());
            if let Some(entity) = slot.and_then(|slot| self.entities.get(slot)) {
                hits.extend(entity.intact());
            }
        }
        if wide.is_empty() {
            return hits;
        }
        // One pass serves all patterns, and the first byte rules out most of them.
        let firsts: Vec<_> = wide.iter().map(|one| one.prefix().bytes().next()).collect();
        for (name, entity) in self.entities.iter() {
            let is_wanted = wide.iter().zip(&firsts).any(|(pattern, first)| {
                (first.is_none() || *first == name.bytes().next())
                    && Criterion::Entity(patterns).matches(pattern, name)
            });
            if is_wanted {
                hits.extend(entity.intact());
            }
        }
        hits
    }

    /// Adds the next event of the segment. Names with a number in `known` are not looked up.
    /// Returns the numbers of all its names.
    pub(crate) fn add(
        &mut self,
        segment: &Segment,
        keys: &EventKeys<'_>,
        known: NameNumbers,
        offset: u32,
    ) -> NameNumbers {
        let local = self.offsets.len() as u32;
        self.offsets.push(offset);
        let slot = known.entity.unwrap_or_else(|| self.slot(keys));
        self.add_posting(slot, keys.version, local, segment.header.is_thinned);
        let fact = push(&mut self.facts, keys.fact, known.fact, local);
        let scope = push(&mut self.scopes, keys.scope, known.scope, local);
        for tag in keys.tags {
            push(&mut self.tags, tag, None, local);
        }
        self.add_clock(keys, local);
        if let Some(id) = keys.id {
            let mut add = |hash| self.ids.entry(hash).or_default().push(local);
            if keys.is_removed {
                hashes_in_purge_stubs(&id).for_each(add);
            } else {
                id_hashes(segment.header.store_id, keys.entity, &id).for_each(&mut add);
            }
        }
        NameNumbers { entity: Some(slot), fact: Some(fact), scope: Some(scope) }
    }

    /// Returns the slot of an event's entity, creating it if the entity is new to this tail.
    fn slot(&mut self, keys: &EventKeys<'_>) -> u32 {
        if let Some(slot) = self.entities.find(keys.entity) {
            return slot;
        }
        self.new_entities += u64::from(keys.previous.is_none());
        let (first_version, previous) = (keys.version, keys.previous);
        let (postings, sparse) = (Locals::new(), None);
        self.entities.insert(keys.entity, TailEntity { first_version, previous, postings, sparse })
    }

    fn add_posting(&mut self, slot: u32, version: u64, local: u32, is_thinned: bool) {
        if let Some(entity) = self.entities.get_mut(slot) {
            // Versions that are missing here belong to damaged events, or to events without a record.
            let next = entity.first_version + entity.postings.len() as u64 + entity.missing();
            let skipped = version.saturating_sub(next);
            let lost = if is_thinned && skipped > 0 {
                let before = entity.intact().last().map_or(0, |before| before + 1);
                skipped.min(self.holes.range_cardinality(before..local))
            } else {
                skipped.min(self.holes.len())
            };
            entity.postings.extend((0..lost).map(|_| LOST));
            if is_thinned && skipped > lost {
                let mut versions = entity.versions();
                versions.skip(entity.postings.len() as u32, skipped - lost);
                entity.sparse = Some(Box::new(versions));
            }
            entity.postings.push(local);
        }
    }

    fn add_clock(&mut self, keys: &EventKeys<'_>, local: u32) {
        if keys.is_removed {
            self.removed.all += 1;
            return self.clocks.push_none(1);
        }
        let clock = keys.clock;
        self.clocks.push(clock);
        let zone = (local / ZONE_EVENTS) as usize;
        if zone > self.zones.len() {
            // The skipped zones contain only purged events, so they get an empty clock range.
            self.zones.resize(zone, (vec![u8::MAX; CLOCK_MAX_BYTES], Vec::new()));
        }
        if keys.store_clock
            && let Some(bytes) = keys.clock.first_chunk()
        {
            self.last_store_clock = u64::from_be_bytes(*bytes);
        }
        match self.zones.get_mut(zone) {
            None => self.zones.push((clock.to_vec(), clock.to_vec())),
            Some((min, max)) => {
                if clock < min.as_slice() {
                    min.clear();
                    min.extend_from_slice(clock);
                }
                if clock > max.as_slice() {
                    max.clear();
                    max.extend_from_slice(clock);
                }
            }
        }
    }
}

/// Adds an event to the set of a name, and returns the name's number.
fn push(sets: &mut NameMap<RoaringBitmap>, name: &str, known: Option<u32>, local: u32) -> u32 {
    let number = known
        .or_else(|| sets.find(name))
        .unwrap_or_else(|| sets.insert(name, RoaringBitmap::new()));
    if let Some(set) = sets.get_mut(number) {
        // Local numbers only grow. `try_push` saves a search in a list, but costs one in a dense set.
        if set.len() > VALUES_MAX as u64 || set.try_push(local).is_err() {
            set.insert(local);
        }
    }
    number
}

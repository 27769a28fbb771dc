//! The header of an index file says what the index covers and where its sections are.

use std::ops::Range;

use super::blocks::{BlockWriter, Salt};
use super::{EntityEntry, hash, offsets, purged, table, zones};
use crate::codec::{Reader, put_u32, put_u64, put_varint};
use crate::error::Result;
use crate::format::frame::RunningHash;
use crate::segment::Segment;

pub(super) const MAGIC: [u8; 8] = *b"TETRAIDX";
const VERSION: u32 = 5;
/// Bytes of a row of the id section: hash (8), local number (4).
pub(super) const ID_ROW: usize = 12;
/// Offset of the local number in such a row.
pub(super) const ID_LOCAL_AT: usize = 8;

/// Bytes of an offset in the section of tombstones.
pub(super) const TOMBSTONE_ROW: usize = 4;

/// The bytes of a segment that a part covers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Extent {
    pub(crate) start: u64,
    pub(crate) end: u64,
    /// CRC of the frame that ends at `end`.
    pub(crate) last_frame_crc: u32,
}

/// Totals over the frames up to a part's end. They are stored with the index, so that opening needs
/// no scan.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FrameTotals {
    /// Recorded time of the last frame.
    pub(crate) recorded_us: u64,
    /// Number of frames from the segment's start, without the seal.
    pub(crate) frames: u64,
    /// Running hash over these frames.
    pub(crate) running: RunningHash,
}

/// The ranges of the sections in the file's body.
#[derive(Debug, Clone, Default)]
pub(super) struct Sections {
    pub(super) offsets: offsets::OffsetRanges,
    pub(super) zones: zones::ZoneRanges,
    /// Rows of caller-given ids, sorted by hash.
    pub(super) ids: Range<usize>,
    /// Whether every derived id also has a row under [`super::ANY_ENTITY`]. Files written by early 0.1
    /// builds lack those rows.
    pub(super) finds_derived: bool,
    /// The set of events whose clocks are outliers in their zone.
    pub(super) outliers: Range<usize>,
    /// By name: first version, distance to the previous event, count, local numbers.
    pub(super) entities: table::TableRanges,
    /// By name: the set of events. The same holds for `scopes` and `tags`.
    pub(super) facts: table::TableRanges,
    pub(super) scopes: table::TableRanges,
    pub(super) tags: table::TableRanges,
    /// By clock, for outliers: the set of events.
    pub(super) outliers_by_clock: table::TableRanges,
    /// Offsets of the frames with a tombstone. The header has this range only if there are any, or if
    /// events were removed.
    pub(super) tombstone_offsets: Range<usize>,
    /// Events without a record. The header has these ranges only if events were removed.
    pub(super) purged: purged::PurgedRanges,
}

impl Sections {
    /// All ranges, in the order of the header's fields.
    fn ranges(&mut self) -> impl Iterator<Item = &mut Range<usize>> {
        let tables = [
            &mut self.entities,
            &mut self.facts,
            &mut self.scopes,
            &mut self.tags,
            &mut self.outliers_by_clock,
        ];
        let plain = [
            &mut self.offsets.rows,
            &mut self.zones.clocks,
            &mut self.zones.rows,
            &mut self.ids,
            &mut self.outliers,
        ];
        let tables = tables
            .into_iter()
            .flat_map(|table::TableRanges { entries, restarts, slots }| [entries, restarts, slots]);
        plain.into_iter().chain(tables)
    }
}

/// The part of an index's header that the catalog keeps, so that it is known without opening the
/// file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Summary {
    pub(crate) base: u64,
    pub(crate) count: u32,
    pub(crate) extent: Extent,
    pub(crate) new_entities: u64,
    pub(crate) last_store_clock: u64,
    pub(crate) totals: FrameTotals,
    /// Number of frames with a tombstone.
    pub(crate) tombstone_count: u32,
    pub(crate) removed: RemovedCount,
}

/// Numbers of events that a compaction has removed from a thinned segment.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct RemovedCount {
    /// All purged events, whether or not a record was retained.
    pub(crate) all: u32,
    /// Events that have no record and had a caller-supplied id.
    pub(crate) ids: u32,
}

impl RemovedCount {
    pub(crate) fn put(self, out: &mut Vec<u8>) {
        put_u32(out, self.all);
        put_u32(out, self.ids);
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Option<Self> {
        Some(Self { all: reader.u32()?, ids: reader.u32()? })
    }
}

impl std::ops::AddAssign for RemovedCount {
    fn add_assign(&mut self, other: Self) {
        self.all += other.all;
        self.ids += other.ids;
    }
}

/// The contents of the header page.
#[derive(Debug, Clone)]
pub(super) struct Header {
    pub(super) summary: Summary,
    pub(super) sections: Sections,
}

impl Summary {
    /// Position of the first event after those of the index.
    pub(crate) fn next_position(&self) -> u64 {
        self.base + u64::from(self.count)
    }

    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        put_u32(out, self.extent.last_frame_crc);
        put_u32(out, self.count);
        let FrameTotals { recorded_us, frames, running } = self.totals;
        let (start, end) = (self.extent.start, self.extent.end);
        let (entities, clock) = (self.new_entities, self.last_store_clock);
        for field in [start, end, self.base, entities, clock, recorded_us, frames] {
            put_u64(out, field);
        }
        out.extend_from_slice(&running.0);
    }

    /// Decodes what [`Summary::put`] writes. That excludes the counts of tombstones and removed
    /// events: most stores have none, so the caller stores them separately.
    pub(crate) fn read(reader: &mut Reader<'_>) -> Option<Self> {
        let last_frame_crc = reader.u32()?;
        let count = reader.u32()?;
        let extent = Extent { start: reader.u64()?, end: reader.u64()?, last_frame_crc };
        let base = reader.u64()?;
        let (new_entities, last_store_clock) = (reader.u64()?, reader.u64()?);
        let (recorded_us, frames) = (reader.u64()?, reader.u64()?);
        let totals = FrameTotals { recorded_us, frames, running: RunningHash(reader.array()?) };
        let (tombstone_count, removed) = (0, RemovedCount::default());
        Some(Self {
            base,
            count,
            extent,
            new_entities,
            last_store_clock,
            totals,
            tombstone_count,
            removed,
        })
    }
}

impl Header {
    /// Completes a file with this header.
    pub(super) fn finish(mut self, segment: &Segment, out: BlockWriter<'_>) -> Result<()> {
        let mut fields = Vec::with_capacity(512);
        put_u32(&mut fields, VERSION);
        put_u32(&mut fields, self.sections.offsets.width as u32);
        put_u64(&mut fields, segment.header.generation);
        self.summary.put(&mut fields);
        self.sections.ranges().for_each(|range| put_range(&mut fields, range));
        put_u32(&mut fields, u32::from(self.sections.finds_derived));
        let Sections { tombstone_offsets, purged, .. } = &self.sections;
        let is_thinned = self.summary.removed != RemovedCount::default();
        if !tombstone_offsets.is_empty() || is_thinned {
            put_range(&mut fields, tombstone_offsets);
        }
        if is_thinned {
            put_range(&mut fields, &purged.rows);
            put_range(&mut fields, &purged.blocks);
            self.summary.removed.put(&mut fields);
        }
        out.finish(MAGIC, &fields)
    }

    pub(super) fn decode(segment: &Segment, fields: &[u8], length: usize) -> Option<Self> {
        let mut reader = Reader::new(fields);
        if reader.u32()? != VERSION {
            return None;
        }
        let width = (reader.u32()? as usize).clamp(1, 4);
        if reader.u64()? != segment.header.generation {
            return None;
        }
        let mut summary = Summary::read(&mut reader)?;
        let mut sections = Sections::default();
        sections.offsets.width = width;
        for range in sections.ranges() {
            *range = read_range(&mut reader, length)?;
        }
        // The remaining fields are optional. Early 0.1 builds neither write nor read them.
        sections.finds_derived =
            reader.u32().is_some_and(|flag| flag == 1) || sections.ids.is_empty();
        if reader.remaining() > 0 {
            sections.tombstone_offsets = read_range(&mut reader, length)?;
            summary.tombstone_count = (sections.tombstone_offsets.len() / TOMBSTONE_ROW) as u32;
        }
        if reader.remaining() > 0 {
            sections.purged.rows = read_range(&mut reader, length)?;
            sections.purged.blocks = read_range(&mut reader, length)?;
            summary.removed = RemovedCount::read(&mut reader)?;
        }
        Some(Self { summary, sections })
    }
}

fn put_range(out: &mut Vec<u8>, range: &Range<usize>) {
    put_u64(out, range.start as u64);
    put_u64(out, range.end as u64);
}

fn read_range(reader: &mut Reader<'_>, length: usize) -> Option<Range<usize>> {
    let range = usize::try_from(reader.u64()?).ok()?..usize::try_from(reader.u64()?).ok()?;
    (range.start <= range.end && range.end <= length).then_some(range)
}

/// The salt for the index of the range that begins at `start`. An index is protected by the same keys
/// as its segment.
pub(super) fn salt(segment: &Segment, start: u64) -> Salt<'_> {
    let own = u64::from_le_bytes(segment.header.salt);
    let bytes = hash::salt(segment.header.store_id, &[segment.header.number, own, start]);
    Salt { bytes, keys: segment.checksum.keys() }
}

/// Number of bytes needed for a local number in a part with `count` events.
pub(super) fn local_bytes(count: u32) -> usize {
    (4 - count.saturating_sub(1).leading_zeros() as usize / 8).max(1)
}

/// Appends an entity's value, without its local numbers.
pub(super) fn put_entity(out: &mut Vec<u8>, base: u64, entry: &EntityEntry) {
    put_varint(out, entry.first_version);
    put_varint(out, entry.previous.map_or(0, |previous| base.saturating_sub(previous)));
    put_varint(out, u64::from(entry.count));
}

/// Appends a local number of an entity's event.
pub(super) fn put_local(out: &mut Vec<u8>, local: u32, bytes: usize) {
    out.extend(local.to_le_bytes().iter().take(bytes));
}

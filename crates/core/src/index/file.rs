//! A part stored in a file. The file is written once and memory-mapped. Each block is checked on first access, so
//! opening reads only one page, however large the file is.
//!
//! The format is private. A file is treated as missing if it has a wrong CRC, or belongs to another format
//! version, store, segment or range.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use roaring::RoaringBitmap;

use super::blocks::Blocks;
use super::declared::ValueFiles;
use super::hash::{self, id_hash};
use super::header::{
    Extent, FrameTotals, Header, ID_LOCAL_AT, ID_ROW, MAGIC, Sections, Summary, TOMBSTONE_ROW,
    local_bytes, salt,
};
use super::intersect::{AnyOf, Set};
use super::set::{Locals, local_number};
use super::table::{self, Entry, Table, TableCursor};
use super::zones::Zone;
use super::{ANY_ENTITY, Coordinate, Criterion, EntityEntry, Versions, set};
use crate::codec::{Reader, u32_at, u64_at};
use crate::error::{Error, Result};
use crate::filter::{ClockRange, Pattern};
use crate::fs::{Fs, Moment, OnDemand, Resource, wait_policy};
use crate::segment::Segment;

/// Up to this many events of an entity are copied into an in-memory set. Longer lists are read in place.
const FEW_LOCALS: u32 = 64;

/// An index in a file.
#[derive(Debug)]
pub(crate) struct IndexFile {
    segment: Arc<Segment>,
    path: PathBuf,
    summary: Summary,
    contents: OnDemand<Contents>,
    pub(super) values: ValueFiles,
    /// Opens the file again after it was closed.
    fs: Arc<dyn Fs>,
}

/// An open file and its sections.
#[derive(Debug)]
pub(super) struct Contents {
    pub(super) blocks: Blocks,
    pub(super) sections: Sections,
    /// Computed from the zones on first use.
    regions: OnceLock<Vec<Zone>>,
}

impl IndexFile {
    /// Opens the index for the range of `segment` that begins at offset `start`. Returns `None` if there is no
    /// usable one.
    pub(crate) fn open(
        fs: &Arc<dyn Fs>,
        path: &Path,
        segment: &Arc<Segment>,
        start: u64,
    ) -> Option<Self> {
        let (summary, opened) = Contents::open(&**fs, path, segment, start).ok().flatten()?;
        let contents = OnDemand::opened(opened);
        contents.may_close();
        Some(Self {
            segment: Arc::clone(segment),
            path: path.to_owned(),
            summary,
            contents,
            values: ValueFiles::default(),
            fs: Arc::clone(fs),
        })
    }

    /// Creates an index whose summary is in the catalog, without opening its file. The first access
    /// opens the file and makes the same checks as [`IndexFile::open`].
    pub(crate) fn lazy(
        fs: &Arc<dyn Fs>,
        segment: &Arc<Segment>,
        path: PathBuf,
        summary: Summary,
    ) -> Self {
        Self {
            segment: Arc::clone(segment),
            path,
            summary,
            contents: OnDemand::lazy(),
            values: ValueFiles::default(),
            fs: Arc::clone(fs),
        }
    }

    #[inline]
    pub(super) fn contents(&self) -> Result<&Contents> {
        self.contents.get(|| self.open_contents())
    }

    fn open_contents(&self) -> Result<Contents> {
        let start = self.summary.extent.start;
        let opened = Contents::open(&*self.fs, &self.path, &self.segment, start)?;
        let (summary, contents) = opened.ok_or_else(|| self.damaged())?;
        if summary != self.summary || !self.matches_log()? {
            return Err(self.damaged());
        }
        Ok(contents)
    }

    /// Keeps the file open for as long as the index is in use. Call this before the file is unlinked.
    pub(crate) fn keep_open(&self) -> Result<()> {
        self.contents.keep(|| self.open_contents()).map(|_| ())
    }

    /// Whether the log still has the last frame that the index covers.
    pub(crate) fn matches_log(&self) -> Result<bool> {
        let Extent { end, last_frame_crc, .. } = self.summary.extent;
        self.segment.has_frame_end(end, last_frame_crc)
    }

    /// The error for a file that is damaged or lacks a required section. It causes the file to be rebuilt.
    fn damaged(&self) -> Error {
        Error::StaleIndex { path: self.path.clone() }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Whether the index covers its whole segment.
    pub(crate) fn is_of_whole_segment(&self) -> bool {
        self.path.extension().is_some_and(|ending| ending == "idx")
    }

    pub(crate) fn summary(&self) -> &Summary {
        &self.summary
    }

    pub(crate) fn segment(&self) -> &Arc<Segment> {
        &self.segment
    }

    pub(crate) fn base(&self) -> u64 {
        self.summary.base
    }

    pub(crate) fn count(&self) -> u32 {
        self.summary.count
    }

    pub(crate) fn extent(&self) -> Extent {
        self.summary.extent
    }

    pub(crate) fn new_entities(&self) -> u64 {
        self.summary.new_entities
    }

    pub(crate) fn last_store_clock(&self) -> u64 {
        self.summary.last_store_clock
    }

    pub(crate) fn totals(&self) -> FrameTotals {
        self.summary.totals
    }

    pub(super) fn table(
        &self,
        choose: impl FnOnce(&Sections) -> &table::TableRanges,
    ) -> Result<Table<'_>> {
        let Contents { blocks, sections, .. } = self.contents()?;
        Ok(Table::new(blocks, choose(sections), self.segment.header.store_id))
    }

    /// Prefetches a record's offset. `now` is set if the disk may be read.
    pub(crate) fn prefetch_offset(&self, local: u32, now: Option<Moment>) {
        if let Some(Contents { blocks, sections, .. }) = self.contents.if_open()
            && sections.purged.rows.is_empty()
        {
            blocks.prefetch(sections.offsets.range_of(local), now);
        }
    }

    pub(crate) fn offset(&self, local: u32) -> Result<Option<u32>> {
        if local >= self.summary.count {
            return Ok(None);
        }
        let Contents { blocks, sections, .. } = self.contents()?;
        let Some(nth) = sections.purged.rank(blocks, local)? else { return Ok(None) };
        let offset = sections.offsets.offset(blocks, nth)?;
        Ok(Some(offset).filter(|offset| *offset != 0))
    }

    /// Number of records that precede an event's record. `None` if the event has no record.
    pub(crate) fn record_rank(&self, local: u32) -> Result<Option<u32>> {
        let Contents { blocks, sections, .. } = self.contents()?;
        sections.purged.rank(blocks, local)
    }

    /// Calls `each` with every fact, scope or tag, and its events.
    pub(crate) fn each_name(
        &self,
        of: Coordinate,
        mut each: impl FnMut(&[u8], RoaringBitmap) -> Result<()>,
    ) -> Result<()> {
        let mut cursor = self.table(|sections| sections.table_of(of))?.all();
        while let Some(entry) = cursor.next()? {
            each(entry.name, set::read(entry.value))?;
        }
        Ok(())
    }

    /// Events without a record.
    pub(crate) fn purged(&self) -> Result<RoaringBitmap> {
        let Contents { blocks, sections, .. } = self.contents()?;
        sections.purged.all(blocks, self.summary.count)
    }

    /// For each frame with purge stubs, the local number of its first event and the offset of the stubs.
    pub(crate) fn blocks(&self) -> Result<Vec<(u32, u32)>> {
        let Contents { blocks, sections, .. } = self.contents()?;
        sections.purged.blocks(blocks)
    }

    /// The entry of `blocks` for the frame that contains an event.
    pub(crate) fn block_of(&self, local: u32) -> Result<Option<(u32, u32)>> {
        let Contents { blocks, sections, .. } = self.contents()?;
        sections.purged.block_of(blocks, local)
    }

    pub(crate) fn entity(&self, name: &str) -> Result<Option<EntityEntry>> {
        let found = self.table(|sections| &sections.entities)?.exact(name.as_bytes())?;
        found.map(|entry| self.entity_of(&entry).map(|(entity, ..)| entity)).transpose()
    }

    /// An entity's entry, its encoded local numbers, and the encoded gaps between its versions.
    pub(super) fn entity_of<'a>(
        &self,
        entry: &Entry<'a>,
    ) -> Result<(EntityEntry, &'a [u8], &'a [u8])> {
        let mut reader = Reader::new(entry.value);
        let numbers = (|| Some((reader.varint()?, reader.varint()?, reader.varint()?)))();
        let (first_version, back, count) = numbers.ok_or_else(|| self.damaged())?;
        let previous = self.summary.base.checked_sub(back).filter(|_| back > 0);
        let (slot, count) = (entry.at, count as u32);
        let length = count as usize * local_bytes(self.summary.count);
        let locals = reader.rest().split_at_checked(length);
        let (locals, gaps) = locals.ok_or_else(|| self.damaged())?;
        let missing = Versions::read_missing(gaps);
        Ok((EntityEntry { slot, first_version, count, missing, previous }, locals, gaps))
    }

    /// The versions of an entity's events.
    pub(crate) fn versions(&self, entry: &EntityEntry) -> Result<Versions> {
        let found = self.table(|sections| &sections.entities)?.at(entry.slot)?;
        let (_, _, gaps) = self.entity_of(&found)?;
        Ok(Versions::read(entry.first_version, gaps))
    }

    /// Rejects a local number outside this part. The index of a legacy segment has no MACs, so a forged number
    /// could otherwise point at a protected event.
    #[inline]
    fn check_local(&self, local: u32) -> Result<u32> {
        if local < self.summary.count { Ok(local) } else { Err(self.damaged()) }
    }

    fn local_at(&self, locals: &[u8], nth: u32) -> Result<Option<u32>> {
        let bytes = local_bytes(self.summary.count);
        let at = nth as usize * bytes;
        locals.get(at..at + bytes).map(|local| self.check_local(local_number(local))).transpose()
    }

    /// An entity's local numbers, in order.
    pub(super) fn locals(&self, locals: &[u8]) -> impl Iterator<Item = u32> {
        locals.chunks_exact(local_bytes(self.summary.count)).map(local_number)
    }

    /// Calls `each` with an entity's local numbers, in order.
    pub(super) fn each_local(&self, locals: &[u8], each: impl FnMut(u32)) {
        self.locals(locals).for_each(each);
    }

    pub(crate) fn posting(&self, entry: &EntityEntry, nth: u32) -> Result<Option<u32>> {
        let found = self.table(|sections| &sections.entities)?.at(entry.slot)?;
        let (_, locals, _) = self.entity_of(&found)?;
        self.local_at(locals, nth)
    }

    /// Local numbers of some of an entity's events.
    pub(crate) fn postings(&self, entry: &EntityEntry, events: Range<u32>) -> Result<Vec<u32>> {
        let found = self.table(|sections| &sections.entities)?.at(entry.slot)?;
        let (_, locals, _) = self.entity_of(&found)?;
        let bytes = local_bytes(self.summary.count);
        let stored = locals.get(events.start as usize * bytes..events.end as usize * bytes);
        let stored = stored.ok_or_else(|| self.damaged())?;
        let mut postings = Vec::with_capacity(events.len());
        self.each_local(stored, |local| postings.push(local));
        postings.iter().max().map(|local| self.check_local(*local)).transpose()?;
        Ok(postings)
    }

    /// Calls `each` with every entity's name, and the version and local number of its newest event.
    pub(super) fn each_entity(
        &self,
        mut each: impl FnMut(&[u8], u64, u32) -> Result<()>,
    ) -> Result<()> {
        let mut cursor = self.table(|sections| &sections.entities)?.all();
        while let Some(entry) = cursor.next()? {
            let (entity, locals, _) = self.entity_of(&entry)?;
            if let Some(nth) = entity.count.checked_sub(1) {
                let local = self.local_at(locals, nth)?.ok_or_else(|| self.damaged())?;
                each(entry.name, entity.last_version(), local)?;
            }
        }
        Ok(())
    }

    /// Calls `each` for every entity with its name, the position of its event before the index, the local
    /// numbers of its events, and their versions.
    pub(crate) fn each_history(
        &self,
        mut each: impl FnMut(&[u8], Option<u64>, &[u32], &Versions) -> Result<()>,
    ) -> Result<()> {
        let mut cursor = self.table(|sections| &sections.entities)?.all();
        let mut locals = Vec::new();
        while let Some(entry) = cursor.next()? {
            let (entity, stored, gaps) = self.entity_of(&entry)?;
            locals.clear();
            self.each_local(stored, |local| locals.push(local));
            locals.iter().max().map(|local| self.check_local(*local)).transpose()?;
            let versions = Versions::read(entity.first_version, gaps);
            each(entry.name, entity.previous, &locals, &versions)?;
        }
        Ok(())
    }

    /// Offsets of the frames with a tombstone.
    pub(crate) fn tombstone_offsets(&self) -> Result<Vec<u32>> {
        if self.summary.tombstone_count == 0 {
            return Ok(Vec::new());
        }
        let Contents { blocks, sections, .. } = self.contents()?;
        let rows = blocks.get(sections.tombstone_offsets.clone())?;
        Ok(rows.as_chunks::<TOMBSTONE_ROW>().0.iter().map(|row| u32_at(row, 0)).collect())
    }

    /// Whether derived ids can be looked up under [`super::ANY_ENTITY`].
    pub(super) fn finds_derived(&self) -> Result<bool> {
        Ok(self.contents()?.sections.finds_derived)
    }

    /// Number of rows for caller-given ids in the index.
    pub(super) fn id_count(&self) -> Result<usize> {
        Ok(self.contents()?.sections.ids.len() / ID_ROW)
    }

    /// The hash and the local number of the n-th caller-given id, in the order of the hashes.
    pub(super) fn id_row(&self, nth: usize) -> Result<(u64, u32)> {
        let Contents { blocks, sections, .. } = self.contents()?;
        let at = sections.ids.start + nth * ID_ROW;
        let row = blocks.get(at..at + ID_ROW)?;
        Ok((u64_at(row, 0), u32_at(row, ID_LOCAL_AT)))
    }

    pub(crate) fn with_id(&self, entity: &str, id: &[u8; 16]) -> Result<Vec<u32>> {
        if entity == ANY_ENTITY && !self.finds_derived()? {
            return Err(self.damaged());
        }
        let count = self.id_count()?;
        let wanted = id_hash(self.segment.header.store_id, entity, id);
        let mut found = Vec::new();
        for nth in hash::first_from(count, wanted, |nth| Ok(self.id_row(nth)?.0))?..count {
            let (hash, local) = self.id_row(nth)?;
            if hash != wanted {
                break;
            }
            found.push(local);
        }
        Ok(found)
    }

    /// See [`super::Part::wildcard_cost`].
    pub(super) fn wildcard_cost(&self, pattern: &Pattern) -> Result<usize> {
        self.table(|sections| &sections.entities)?.bytes_with_prefix(pattern.prefix().as_bytes())
    }

    /// The events of the entities that match the patterns. Long lists are read in place.
    fn with_entities(&self, patterns: &[Pattern]) -> Result<AnyOf<'_>> {
        let (mut any, mut few) = (AnyOf::default(), RoaringBitmap::new());
        each_match(
            self.table(|sections| &sections.entities)?,
            &Criterion::Entity(patterns),
            patterns,
            |entry| {
                let (entity, locals, _) = self.entity_of(entry)?;
                if entity.count > FEW_LOCALS && patterns.iter().all(Pattern::is_exact) {
                    any.push(Set::Locals(Locals::new(locals, local_bytes(self.summary.count))));
                } else {
                    few.extend(self.locals(locals));
                }
                Ok(())
            },
        )?;
        if !few.is_empty() {
            any.push(Set::InMemory(few));
        }
        Ok(any)
    }

    /// The events that satisfy a criterion.
    pub(super) fn with(&self, criterion: &Criterion<'_>) -> Result<AnyOf<'_>> {
        let (of, patterns) = match criterion {
            Criterion::Entity(patterns) => return self.with_entities(patterns),
            Criterion::Tags(tags) => return any_of(self.table(|sections| &sections.tags)?, tags),
            Criterion::Fact(patterns) => (Coordinate::Fact, patterns),
            Criterion::Scope(patterns) => (Coordinate::Scope, patterns),
        };
        let mut any = AnyOf::default();
        each_match(self.table(|sections| sections.table_of(of))?, criterion, patterns, |entry| {
            any.push(stored(entry.value)?);
            Ok(())
        })?;
        Ok(any)
    }

    pub(crate) fn zones(&self, events: Range<u32>) -> Result<Vec<Zone>> {
        let Contents { blocks, sections, .. } = self.contents()?;
        let ranges = &sections.zones;
        let mut zones = Vec::new();
        for nth in ranges.holding(blocks, events.start)?..ranges.count() {
            let zone = ranges.zone(blocks, nth, self.summary.count)?;
            if zone.events.start >= events.end {
                break;
            }
            zones.push(zone);
        }
        Ok(zones)
    }

    pub(crate) fn regions(&self) -> Result<&[Zone]> {
        let regions = &self.contents()?.regions;
        if let Some(regions) = regions.get() {
            return Ok(regions);
        }
        let zones = self.zones(0..self.summary.count)?;
        Ok(regions.get_or_init(|| Zone::regions(&zones)))
    }

    /// Local numbers of events that are outliers in their zones.
    pub(crate) fn outliers(&self) -> Result<RoaringBitmap> {
        let Contents { blocks, sections, .. } = self.contents()?;
        Ok(set::read(blocks.get(sections.outliers.clone())?))
    }

    /// Calls `each` with the outliers, by clock and then by position, until it
    /// returns false.
    pub(crate) fn each_outlier(
        &self,
        range: &ClockRange,
        mut each: impl FnMut(&[u8], u32) -> bool,
    ) -> Result<()> {
        let start = range.from.as_deref().unwrap_or_default();
        let mut cursor = self.table(|sections| &sections.outliers_by_clock)?.from(start)?;
        while let Some(entry) = cursor.next()? {
            let above = range.to.as_deref().is_some_and(|to| entry.name > to)
                || range.before.as_deref().is_some_and(|before| entry.name >= before);
            let events = set::read(entry.value);
            events.max().map(|local| self.check_local(local)).transpose()?;
            if above || !events.into_iter().all(|local| each(entry.name, local)) {
                break;
            }
        }
        Ok(())
    }
}

impl Resource for Contents {}

impl Contents {
    /// Opens the index file for the range that begins at `start`. Returns `None` if there is no usable one.
    fn open(
        fs: &dyn Fs,
        path: &Path,
        segment: &Segment,
        start: u64,
    ) -> Result<Option<(Summary, Self)>> {
        let opened = Blocks::open(fs, path, MAGIC, salt(segment, start))?;
        Ok(opened.and_then(|(blocks, fields)| {
            let Header { summary, sections } = Header::decode(segment, &fields, blocks.length())?;
            let regions = OnceLock::new();
            let contents = Self { blocks, sections, regions };
            let is_below =
                summary.base.saturating_add(summary.count.into()) <= segment.position_limit;
            (summary.extent.start == start && is_below).then_some((summary, contents))
        }))
    }
}

/// The sets of events with any of these names.
fn any_of<'a>(table: Table<'a>, names: &[String]) -> Result<AnyOf<'a>> {
    let mut any = AnyOf::default();
    for name in names {
        if let Some(entry) = table.exact(name.as_bytes())? {
            any.push(stored(entry.value)?);
        }
    }
    Ok(any)
}

/// Opens a stored set, and charges its size to this thread's work allowance.
fn stored(value: &[u8]) -> Result<Set<'_>> {
    wait_policy::spend(value.len())?;
    Ok(set::stored(value))
}

/// Calls `each` with the entries whose names match. Names with a common prefix are adjacent.
fn each_match<'a>(
    table: Table<'a>,
    criterion: &Criterion<'_>,
    patterns: &[Pattern],
    mut each: impl FnMut(&Entry<'a>) -> Result<()>,
) -> Result<()> {
    for pattern in patterns {
        if let Pattern::Exact(name) = pattern {
            table.exact(name.as_bytes())?.iter().try_for_each(&mut each)?;
            continue;
        }
        let prefix = pattern.prefix().as_bytes();
        let mut cursor: TableCursor<'a> = table.from(prefix)?;
        while let Some(entry) = cursor.next()? {
            if !entry.name.starts_with(prefix) {
                break;
            }
            if std::str::from_utf8(entry.name).is_ok_and(|name| criterion.matches(pattern, name)) {
                each(&entry)?;
            }
        }
    }
    Ok(())
}

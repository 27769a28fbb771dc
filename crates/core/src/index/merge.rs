//! Merges adjacent parts into one index, at most a whole segment, one section at a time. It needs
//! memory only for a buffer and for the largest set or posting list.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use roaring::RoaringBitmap;

use super::blocks::{BlockWriter, beside};
use super::file::{Contents, IndexFile};
use super::header::{
    Extent, FrameTotals, Header, RemovedCount, Sections, Summary, local_bytes, put_entity,
    put_local, salt,
};
use super::keys::Pace;
use super::offsets::{self, DistanceWidth, OffsetWriter};
use super::table::{self, Entry, TableCursor, TableWriter};
use super::write::put_tombstone_offsets;
use super::zones::{Zone, ZoneWriter};
use super::{Versions, purged, set};
use crate::error::Result;
use crate::fs::Fs;
use crate::segment::Segment;

/// Number of events merged between two calls of `pace`.
const PACE_EVENTS: u32 = 1 << 15;
/// Number of entries merged between two calls of `pace`.
const PACE_ENTRIES: usize = 1 << 12;

/// Writes one index for consecutive parts of a segment.
pub(crate) fn merge_parts(
    fs: &dyn Fs,
    path: &Path,
    segment: &Segment,
    parts: &[Arc<IndexFile>],
    totals: FrameTotals,
    pace: Pace<'_>,
) -> Result<()> {
    let (Some(first), Some(last)) = (parts.first(), parts.last()) else { return Ok(()) };
    let extent = Extent { start: first.extent().start, ..last.extent() };
    let count = parts.iter().map(|part| part.count()).sum();
    let mut merge = Merge {
        fs,
        path,
        segment,
        parts,
        base: first.base(),
        count,
        out: BlockWriter::create(fs, path, salt(segment, extent.start))?,
        pace,
    };
    let sections = merge.sections()?;
    let mut newest_first = parts.iter().rev().map(|part| part.last_store_clock());
    let mut removed = RemovedCount::default();
    for part in parts {
        removed += part.summary().removed;
    }
    let last_store_clock = newest_first.find(|clock| *clock > 0).unwrap_or(0);
    let summary = Summary {
        base: first.base(),
        count,
        extent,
        new_entities: parts.iter().map(|part| part.new_entities()).sum(),
        last_store_clock,
        totals,
        tombstone_count: parts.iter().map(|part| part.summary().tombstone_count).sum(),
        removed,
    };
    Header { summary, sections }.finish(segment, merge.out)
}

/// A merge in progress.
struct Merge<'a> {
    fs: &'a dyn Fs,
    path: &'a Path,
    segment: &'a Segment,
    parts: &'a [Arc<IndexFile>],
    base: u64,
    count: u32,
    out: BlockWriter<'a>,
    pace: Pace<'a>,
}

/// A min-heap entry for a part's next id: the hash, the part, the row number within it, and the
/// local number.
type NextId = Reverse<(u64, usize, usize, u32)>;
/// Entries with the same name, each with the number of its part, in order.
type SameName<'e> = [(usize, Entry<'e>)];

impl<'a> Merge<'a> {
    fn sections(&mut self) -> Result<Sections> {
        let mut sections = Sections { offsets: self.offsets()?, ..Sections::default() };
        self.zones(&mut sections)?;
        sections.ids = self.ids()?;
        sections.finds_derived = true;
        for part in self.parts {
            sections.finds_derived &= part.finds_derived()?;
        }
        sections.entities = self.entities()?;
        sections.facts = self.sets(|sections| &sections.facts)?;
        sections.scopes = self.sets(|sections| &sections.scopes)?;
        sections.tags = self.sets(|sections| &sections.tags)?;
        sections.outliers_by_clock = self.sets(|sections| &sections.outliers_by_clock)?;
        sections.tombstone_offsets = self.tombstone_offsets()?;
        sections.purged = self.purged()?;
        Ok(sections)
    }

    fn tombstone_offsets(&mut self) -> Result<Range<usize>> {
        let each = self.parts.iter().map(|part| part.tombstone_offsets());
        let offsets = each.collect::<Result<Vec<_>>>()?.concat();
        put_tombstone_offsets(&mut self.out, &offsets)
    }

    fn purged(&mut self) -> Result<purged::PurgedRanges> {
        let (mut purged, mut blocks) = (RoaringBitmap::new(), Vec::new());
        for (nth, part) in self.parts.iter().enumerate() {
            let shift = self.shift(nth);
            purged.extend(part.purged()?.into_iter().map(|local| local + shift));
            blocks.extend(part.blocks()?.into_iter().map(|(first, at)| (first + shift, at)));
        }
        purged::put(&mut self.out, self.count, &purged, blocks.into_iter())
    }

    /// The difference between a part's local numbers and those of the merged index.
    fn shift(&self, part: usize) -> u32 {
        self.parts.get(part).map_or(0, |part| (part.base() - self.base) as u32)
    }

    fn offsets(&mut self) -> Result<offsets::OffsetRanges> {
        let mut widest = DistanceWidth::default();
        self.each_offset(|_, offset| {
            widest.see(offset);
            Ok(())
        })?;
        let mut writer = OffsetWriter::new(&self.out, widest.bytes());
        self.each_offset(|out, offset| writer.push(out, offset))?;
        Ok(writer.finish(&self.out))
    }

    fn each_offset(
        &mut self,
        mut each: impl FnMut(&mut BlockWriter<'a>, u32) -> Result<()>,
    ) -> Result<()> {
        for part in self.parts {
            let Contents { blocks, sections, .. } = part.contents()?;
            let purged = part.purged()?.len() as u32;
            for nth in 0..part.count() - purged {
                let offset = sections.offsets.offset(blocks, nth)?;
                each(&mut self.out, offset)?;
                if nth % PACE_EVENTS == 0 {
                    (self.pace)()?;
                }
            }
        }
        Ok(())
    }

    fn zones(&mut self, sections: &mut Sections) -> Result<()> {
        let mut writer = ZoneWriter::new(&self.out);
        let mut outliers = RoaringBitmap::new();
        for (nth, part) in self.parts.iter().enumerate() {
            let shift = self.shift(nth);
            for zone in part.zones(0..part.count())? {
                let events = zone.events.start + shift..zone.events.end + shift;
                writer.push(&mut self.out, &Zone { events, ..zone })?;
            }
            outliers.extend(part.outliers()?.into_iter().map(|local| local + shift));
        }
        sections.zones = writer.finish(&mut self.out)?;
        let mut value = Vec::new();
        set::put(&mut value, &outliers);
        let start = self.out.position();
        self.out.push(&value)?;
        sections.outliers = start..self.out.position();
        Ok(())
    }

    fn ids(&mut self) -> Result<Range<usize>> {
        self.out.pad(8)?;
        let start = self.out.position();
        let next = |part: usize, nth: usize| -> Result<Option<NextId>> {
            let Some(file) = self.parts.get(part) else { return Ok(None) };
            if nth >= file.id_count()? {
                return Ok(None);
            }
            let (hash, local) = file.id_row(nth)?;
            Ok(Some(Reverse((hash, part, nth, local))))
        };
        let mut heap = BinaryHeap::new();
        for part in 0..self.parts.len() {
            heap.extend(next(part, 0)?);
        }
        let mut rows = 0_usize;
        while let Some(Reverse((hash, part, nth, local))) = heap.pop() {
            self.out.push(&hash.to_le_bytes())?;
            self.out.push(&(local + self.shift(part)).to_le_bytes())?;
            heap.extend(next(part, nth + 1)?);
            rows += 1;
            if rows.is_multiple_of(PACE_ENTRIES) {
                (self.pace)()?;
            }
        }
        Ok(start..self.out.position())
    }

    fn entities(&mut self) -> Result<table::TableRanges> {
        let (base, bytes) = (self.base, local_bytes(self.count));
        let shifts: Vec<u32> = (0..self.parts.len()).map(|nth| self.shift(nth)).collect();
        let parts = self.parts;
        self.table(
            |sections| &sections.entities,
            |same, value| {
                let mut locals = Vec::new();
                let mut whole = None;
                let mut versions: Option<Versions> = None;
                for (nth, entry) in same {
                    let (Some(part), Some(shift)) = (parts.get(*nth), shifts.get(*nth)) else {
                        continue;
                    };
                    let (entity, own, gaps) = part.entity_of(entry)?;
                    let next = Versions::read(entity.first_version, gaps);
                    let whole = whole.get_or_insert(super::EntityEntry { count: 0, ..entity });
                    match &mut versions {
                        Some(versions) => versions.extend(whole.count, &next),
                        none => *none = Some(next),
                    }
                    whole.count += entity.count;
                    part.each_local(own, |local| put_local(&mut locals, local + shift, bytes));
                }
                if let Some(entity) = &whole {
                    put_entity(value, base, entity);
                }
                value.extend_from_slice(&locals);
                if let Some(versions) = &versions {
                    versions.put_gaps(value);
                }
                Ok(())
            },
        )
    }

    fn sets(&mut self, choose: fn(&Sections) -> &table::TableRanges) -> Result<table::TableRanges> {
        let shifts: Vec<u32> = (0..self.parts.len()).map(|nth| self.shift(nth)).collect();
        self.table(choose, |same, value| {
            let mut numbers = RoaringBitmap::new();
            for (nth, entry) in same {
                set::add(entry.value, shifts.get(*nth).copied().unwrap_or(0), &mut numbers);
            }
            set::put(value, &numbers);
            Ok(())
        })
    }

    /// Merges the parts' tables. `combine` joins the values of a name.
    fn table(
        &mut self,
        choose: fn(&Sections) -> &table::TableRanges,
        mut combine: impl FnMut(&SameName<'a>, &mut Vec<u8>) -> Result<()>,
    ) -> Result<table::TableRanges> {
        let spill = beside(self.path, "sort");
        let store_id = self.segment.header.store_id;
        let mut table = TableWriter::new(self.fs, &spill, store_id, &self.out);
        let all = self.parts.iter().map(|part| part.table(choose).map(|table| table.all()));
        let mut cursors = all.collect::<Result<Vec<_>>>()?;
        let mut heap = BinaryHeap::new();
        let mut firsts: Vec<Option<Entry<'a>>> = Vec::new();
        for (nth, cursor) in cursors.iter_mut().enumerate() {
            let first = cursor.next()?;
            heap.extend(first.as_ref().map(|entry| Reverse((entry.name, nth))));
            firsts.push(first);
        }
        let (mut same, mut value) = (Vec::new(), Vec::new());
        let mut entries = 0_usize;
        while let Some(Reverse((name, _))) = heap.peek().copied() {
            same.clear();
            while let Some(mut top) = heap.peek_mut().filter(|top| top.0.0 == name) {
                let Reverse((_, nth)) = *top;
                let next = cursors.get_mut(nth).map_or(Ok(None), TableCursor::next)?;
                match &next {
                    Some(entry) => *top = Reverse((entry.name, nth)),
                    None => drop(PeekMut::pop(top)),
                }
                if let Some(first) = firsts.get_mut(nth) {
                    same.extend(std::mem::replace(first, next).map(|entry| (nth, entry)));
                }
                entries += 1;
                if entries.is_multiple_of(PACE_ENTRIES) {
                    (self.pace)()?;
                }
            }
            value.clear();
            combine(&same, &mut value)?;
            table.push(&mut self.out, name, &value)?;
        }
        table.finish(&mut self.out)
    }
}

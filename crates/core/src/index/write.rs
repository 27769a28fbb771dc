//! Writes the index of a tail to a file.

use std::ops::Range;
use std::path::Path;

use roaring::RoaringBitmap;

use super::blocks::{BlockWriter, beside};
use super::header::{
    FrameTotals, Header, Sections, Summary, local_bytes, put_entity, put_local, salt,
};
use super::offsets::{self, DistanceWidth, OffsetWriter};
use super::table::{self, TableWriter};
use super::tail::{Entries, Tail, TailEntity};
use super::zones::{Zone, ZoneWriter};
use super::{ZONE_EVENTS, purged, set};
use crate::error::Result;
use crate::fs::Fs;
use crate::name_map::NameMap;

/// The file that is being written.
struct Target<'a> {
    fs: &'a dyn Fs,
    path: &'a Path,
    store_id: [u8; 16],
    out: BlockWriter<'a>,
}

impl Tail {
    /// Writes the tail's index to a file, and replaces an existing one. The file is not synced:
    /// after a power cut, its CRCs show whether it is intact.
    pub(crate) fn write(&self, fs: &dyn Fs, path: &Path, totals: FrameTotals) -> Result<()> {
        let extent = self.extent();
        let segment = self.segment();
        let store_id = segment.header.store_id;
        let out = BlockWriter::create(fs, path, salt(segment, extent.start))?;
        let mut target = Target { fs, path, store_id, out };
        let entries = self.entries.read();
        let mut sections = Sections { offsets: target.offsets(&entries)?, ..Sections::default() };
        target.clocks(&entries, &mut sections)?;
        target.ids(&entries, &mut sections)?;
        sections.entities = target.entities(self.base(), &entries)?;
        sections.facts = target.sets(&entries.facts)?;
        sections.scopes = target.sets(&entries.scopes)?;
        sections.tags = target.sets(&entries.tags)?;
        sections.tombstone_offsets =
            put_tombstone_offsets(&mut target.out, &entries.tombstone_offsets)?;
        let (count, blocks) = (entries.offsets.len() as u32, entries.blocks.iter().copied());
        sections.purged = purged::put(&mut target.out, count, &entries.purged, blocks)?;
        let summary = Summary {
            base: self.base(),
            count,
            extent,
            new_entities: entries.new_entities,
            last_store_clock: entries.last_store_clock,
            totals,
            tombstone_count: entries.tombstone_offsets.len() as u32,
            removed: entries.removed,
        };
        Header { summary, sections }.finish(segment, target.out)
    }
}

/// Writes the offsets of the frames with a tombstone.
pub(super) fn put_tombstone_offsets(
    out: &mut BlockWriter<'_>,
    offsets: &[u32],
) -> Result<Range<usize>> {
    let start = out.position();
    offsets.iter().try_for_each(|offset| out.push(&offset.to_le_bytes()))?;
    Ok(start..out.position())
}

/// The clocks of a zone, in which a purged event takes a neighbour's clock so that it does not widen the
/// range. Empty if all events were purged, in which case the previous zone extends over them.
fn without_gaps<'c>(clocks: &[Option<&'c [u8]>]) -> Vec<&'c [u8]> {
    let Some(mut last) = clocks.iter().flatten().copied().next() else { return Vec::new() };
    let own = |clock: Option<&'c [u8]>| {
        last = clock.unwrap_or(last);
        last
    };
    clocks.iter().copied().map(own).collect()
}

impl<'a> Target<'a> {
    fn table(&self) -> TableWriter<'a> {
        TableWriter::new(self.fs, &beside(self.path, "sort"), self.store_id, &self.out)
    }

    fn offsets(&mut self, entries: &Entries) -> Result<offsets::OffsetRanges> {
        // Events without a record have no offset.
        let mut purged = entries.purged.iter().peekable();
        let has_record = |(local, _): &(u32, &u32)| purged.next_if_eq(local).is_none();
        let offsets: Vec<u32> =
            (0..).zip(&entries.offsets).filter(has_record).map(|(_, offset)| *offset).collect();
        let mut widest = DistanceWidth::default();
        for offset in &offsets {
            widest.see(*offset);
        }
        let mut writer = OffsetWriter::new(&self.out, widest.bytes());
        offsets.iter().try_for_each(|offset| writer.push(&mut self.out, *offset))?;
        Ok(writer.finish(&self.out))
    }

    /// Writes the zones, and their outliers.
    fn clocks(&mut self, entries: &Entries, sections: &mut Sections) -> Result<()> {
        let mut writer = ZoneWriter::new(&self.out);
        let mut outliers_by_clock = Vec::new();
        let mut all = entries.clocks.iter();
        for first in (0..entries.offsets.len() as u32).step_by(ZONE_EVENTS as usize) {
            let clocks: Vec<_> = all.by_ref().take(ZONE_EVENTS as usize).collect();
            if let Some((zone, outliers)) = Zone::summarize(first, &without_gaps(&clocks)) {
                writer.push(&mut self.out, &zone)?;
                let clock = |local: u32| clocks.get((local - first) as usize).copied().flatten();
                outliers_by_clock
                    .extend(outliers.into_iter().filter_map(|local| Some((clock(local)?, local))));
            }
        }
        sections.zones = writer.finish(&mut self.out)?;
        let mut value = Vec::new();
        set::put(&mut value, &outliers_by_clock.iter().map(|(_, local)| *local).collect());
        let start = self.out.position();
        self.out.push(&value)?;
        sections.outliers = start..self.out.position();
        outliers_by_clock.sort_unstable();
        let mut table = self.table();
        for same in outliers_by_clock.chunk_by(|(a, _), (b, _)| a == b) {
            let Some((clock, _)) = same.first() else { continue };
            value.clear();
            set::put(&mut value, &same.iter().map(|(_, local)| *local).collect());
            table.push(&mut self.out, clock, &value)?;
        }
        sections.outliers_by_clock = table.finish(&mut self.out)?;
        Ok(())
    }

    fn ids(&mut self, entries: &Entries, sections: &mut Sections) -> Result<()> {
        let mut rows: Vec<(u64, u32)> = entries
            .ids
            .iter()
            .flat_map(|(hash, locals)| locals.iter().map(|local| (*hash, *local)))
            .collect();
        rows.sort_unstable();
        self.out.pad(8)?;
        let start = self.out.position();
        for (hash, local) in rows {
            self.out.push(&hash.to_le_bytes())?;
            self.out.push(&local.to_le_bytes())?;
        }
        sections.ids = start..self.out.position();
        sections.finds_derived = true;
        Ok(())
    }

    fn entities(&mut self, base: u64, entries: &Entries) -> Result<table::TableRanges> {
        let mut sorted: Vec<(&str, &TailEntity)> = entries.entities.iter().collect();
        sorted.sort_unstable_by_key(|(name, _)| *name);
        let bytes = local_bytes(entries.offsets.len() as u32);
        let mut table = self.table();
        let mut value = Vec::new();
        for (name, entity) in sorted {
            value.clear();
            put_entity(&mut value, base, &entity.entry(0));
            entity.postings.iter().for_each(|local| put_local(&mut value, *local, bytes));
            entity.versions().put_gaps(&mut value);
            table.push(&mut self.out, name.as_bytes(), &value)?;
        }
        table.finish(&mut self.out)
    }

    fn sets(&mut self, sets: &NameMap<RoaringBitmap>) -> Result<table::TableRanges> {
        let mut sorted: Vec<_> = sets.iter().collect();
        sorted.sort_unstable_by_key(|(name, _)| *name);
        let mut table = self.table();
        let mut value = Vec::new();
        for (name, numbers) in sorted {
            value.clear();
            set::put(&mut value, numbers);
            table.push(&mut self.out, name.as_bytes(), &value)?;
        }
        table.finish(&mut self.out)
    }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;
    use std::sync::Arc;

    use super::*;
    use crate::format::frame::RunningHash;
    use crate::fs::MemoryFs;
    use crate::index::{EventKeys, IndexFile};
    use crate::segment::{HEADER_PAGE, Segment, SegmentHeader};

    /// A segment without a file.
    fn segment(fs: &Arc<dyn Fs>) -> Arc<Segment> {
        let header = SegmentHeader {
            store_id: [1; 16],
            number: 1,
            first_number: 1,
            generation: 1,
            base_position: 0,
            base_log_index: 0,
            salt: [2; 8],
            created_us: 0,
            is_compacted: false,
            is_thinned: false,
            is_salvaged: false,
            read_only: false,
            protected: None,
        };
        Arc::new(Segment::lazy(fs, PathBuf::from("/none.seg"), header, 1000, 1 << 20, None))
    }

    #[test]
    fn a_tail_is_written_without_reading_the_log() {
        let fs: Arc<dyn Fs> = Arc::new(MemoryFs::default());
        let segment = segment(&fs);
        let tail = Tail::new(&segment, 0, HEADER_PAGE);
        let clock_of =
            |nth: u32| if nth == 300 { vec![9; 64] } else { vec![1, (nth >> 8) as u8, nth as u8] };
        for nth in 0..1000 {
            let keys = EventKeys {
                entity: "entity",
                fact: "fact",
                scope: "",
                clock: &clock_of(nth),
                tags: &[],
                id: None,
                version: u64::from(nth),
                previous: None,
                store_clock: false,
                is_removed: false,
            };
            tail.add(&keys, 4096 + nth * 100);
        }
        let totals = FrameTotals { recorded_us: 0, frames: 1, running: RunningHash([0; 32]) };
        let path = Path::new("/run");
        tail.write(&*fs, path, totals).unwrap();
        let file = IndexFile::open(&fs, path, &segment, HEADER_PAGE).unwrap();
        let zones = file.zones(0..1000).unwrap();
        let ends: Vec<_> = zones.iter().map(|zone| (zone.min.clone(), zone.max.clone())).collect();
        let whole = |first, last| (clock_of(first), clock_of(last));
        assert_eq!(ends, [whole(0, 255), whole(256, 511), whole(512, 767), whole(768, 999)]);
        assert_eq!(file.outliers().unwrap().iter().collect::<Vec<_>>(), [300], "far ahead");
    }
}

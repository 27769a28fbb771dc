//! Builds key index files, either from a part or by merging adjacent files.

use std::path::Path;
use std::sync::Arc;

use super::file::KeyFileWriter;
use super::{Coverage, Family, KeyFile, Owner, path};
use crate::chain::{GENESIS, Hash};
use crate::codec::u64_at;
use crate::error::Result;
use crate::format::record::Record;
use crate::fs::Fs;
use crate::index::IndexFile;
use crate::index::blocks::beside;
use crate::index::hash::{hashes_in_purge_stubs, name_hash};
use crate::index::sorter::Sorter;
use crate::segment::Segment;

/// Records that are prefetched together.
const LINKED_AT_ONCE: usize = 64;
/// Number of rows between two calls of `pace`.
const PACE_ROWS: usize = 1 << 14;

/// A callback that long-running work invokes regularly, so that more urgent work can run in between.
/// Returning an error aborts the work.
pub(crate) type Pace<'a> = &'a mut dyn FnMut() -> Result<()>;

/// Writes and opens the file of a family that covers a part.
pub(crate) fn from_part(
    fs: &dyn Fs,
    runs: &Path,
    owner: &Owner,
    family: Family,
    part: &IndexFile,
    pace: Pace<'_>,
) -> Result<Option<KeyFile>> {
    let header = &part.segment().header;
    let positions = part.base()..part.base() + u64::from(part.count());
    let path = path(runs, family, &positions);
    let mut writer = KeyFileWriter::create(fs, &path, owner, family, positions.clone())?;
    match family {
        Family::Heads => {
            let mut sorter = Sorter::<4>::new(fs, &beside(&path, "sort"), !owner.keys.is_empty());
            part.each_entity(|name, last_version, last_local| {
                let [high, low] = name_hash(header.store_id, name);
                sorter.push([high, low, u64::from(last_local), last_version])
            })?;
            let mut rows = 0;
            let mut waiting = Vec::with_capacity(LINKED_AT_ONCE);
            sorter.drain(|row| {
                paced(&mut rows, pace)?;
                waiting.push(row);
                if waiting.len() < LINKED_AT_ONCE {
                    Ok(())
                } else {
                    put_linked(part, &mut waiting, &mut writer)
                }
            })?;
            put_linked(part, &mut waiting, &mut writer)?;
        }
        Family::Ids if part.summary().removed.ids > 0 => {
            let mut sorter = Sorter::<2>::new(fs, &beside(&path, "sort"), !owner.keys.is_empty());
            each_removed_id(part, |hash, local| {
                sorter.push([hash, part.base() + u64::from(local)])
            })?;
            for nth in 0..part.id_count()? {
                let (hash, local) = part.id_row(nth)?;
                sorter.push([hash, part.base() + u64::from(local)])?;
            }
            let mut rows = 0;
            sorter.drain(|row| {
                paced(&mut rows, pace)?;
                writer.push(row)
            })?;
        }
        Family::Ids => {
            let mut rows = 0;
            for nth in 0..part.id_count()? {
                let (hash, local) = part.id_row(nth)?;
                paced(&mut rows, pace)?;
                writer.push([hash, part.base() + u64::from(local)])?;
            }
        }
    }
    let coverage = Coverage::new(positions.clone(), header.number, part.extent());
    writer.finish(&coverage, part.finds_derived()?)?;
    Ok(KeyFile::open(fs, &path, owner, family, positions))
}

/// Calls `each` with the id hashes and local numbers of purged events. These hashes exist only in the
/// log's purge stubs.
fn each_removed_id(part: &IndexFile, mut each: impl FnMut(u64, u32) -> Result<()>) -> Result<()> {
    for (first, offset) in part.blocks()? {
        let mut ids = Vec::new();
        part.segment().with_purge_stubs(offset, |purge_stubs| {
            purge_stubs.each(|event| ids.extend(event.id.map(|id| (event.index, id.hashes))));
            Some(())
        })?;
        for (place, hashes) in ids {
            hashes_in_purge_stubs(&hashes).try_for_each(|hash| each(hash, first + place))?;
        }
    }
    Ok(())
}

/// Writes rows of heads together with their links, and turns local numbers into positions. The
/// links are in records that lie far apart in memory, so all are prefetched before the first is
/// read.
fn put_linked(
    part: &IndexFile,
    rows: &mut Vec<[u64; 4]>,
    writer: &mut KeyFileWriter<'_>,
) -> Result<()> {
    let offset = |[_, _, local, _]: &[u64; 4]| Ok(part.offset(*local as u32)?.unwrap_or(0).into());
    let offsets = rows.iter().map(offset).collect::<Result<Vec<u64>>>()?;
    for offset in &offsets {
        part.segment().prefetch_record(*offset);
    }
    for ([high, low, local, version], offset) in rows.drain(..).zip(offsets) {
        let [a, b, c, d] = link_words(part.segment(), offset);
        writer.push([high, low, part.base() + local, version, a, b, c, d])?;
    }
    Ok(())
}

/// The link of the record at an offset, as four words.
///
/// Zeros if the record is damaged. Lookups then read the record themselves and report the damage.
fn link_words(segment: &Segment, offset: u64) -> [u64; 4] {
    if let Ok(Some(outline)) = segment.cold_outline(offset) {
        return words_of(&outline.link);
    }
    let record = segment.record(offset);
    words_of(record.as_deref().ok().and_then(Record::parse).map_or(&GENESIS, |record| record.link))
}

fn words_of(link: &Hash) -> [u64; 4] {
    std::array::from_fn(|nth| u64_at(link, nth * 8))
}

/// Counts a row, and calls `pace` every [`PACE_ROWS`] rows.
fn paced(rows: &mut usize, pace: Pace<'_>) -> Result<()> {
    *rows += 1;
    if rows.is_multiple_of(PACE_ROWS) { pace() } else { Ok(()) }
}

/// Merges neighbouring files, oldest first, into one, and opens it.
pub(crate) fn merge(
    fs: &dyn Fs,
    runs: &Path,
    owner: &Owner,
    family: Family,
    files: &[Arc<KeyFile>],
    pace: Pace<'_>,
) -> Result<Option<KeyFile>> {
    let (Some(first), Some(last)) = (files.first(), files.last()) else { return Ok(None) };
    let positions = first.positions().start..last.positions().end;
    let path = path(runs, family, &positions);
    let mut writer = KeyFileWriter::create(fs, &path, owner, family, positions.clone())?;
    let parts: Vec<&KeyFile> = files.iter().map(|file| &**file).collect();
    let merged = match family {
        Family::Heads => merge_rows::<8>(&parts, &mut writer, pace),
        Family::Ids => merge_rows::<2>(&parts, &mut writer, pace),
    };
    merged?;
    let mut finds_derived = true;
    for file in files {
        finds_derived &= file.finds_derived()?;
    }
    let coverage = Coverage { positions: positions.clone(), ..last.coverage().clone() };
    writer.finish(&coverage, finds_derived)?;
    Ok(KeyFile::open(fs, &path, owner, family, positions))
}

/// Rewrites a file after the segments that it covers were rewritten. Its last frame may have moved, and
/// `link_of` returns any link that has changed.
pub(crate) fn renew(
    fs: &dyn Fs,
    owner: &Owner,
    family: Family,
    file: &KeyFile,
    coverage: &Coverage,
    link_of: impl Fn(u64) -> Result<Option<Hash>>,
) -> Result<Option<KeyFile>> {
    let positions = file.positions().clone();
    let mut writer = KeyFileWriter::create(fs, file.path(), owner, family, positions.clone())?;
    match family {
        Family::Heads => {
            let mut cursor = MergeCursor::<8>::new(file);
            cursor.read()?;
            while let Some([high, low, position, version, ..]) = cursor.row {
                let mut row = cursor.row.unwrap_or_default();
                if let Some(link) = link_of(position)? {
                    let [a, b, c, d] = words_of(&link);
                    row = [high, low, position, version, a, b, c, d];
                }
                writer.push(row)?;
                cursor.read()?;
            }
        }
        Family::Ids => merge_rows::<2>(&[file], &mut writer, &mut || Ok(()))?,
    }
    writer.finish(coverage, file.finds_derived()?)?;
    Ok(KeyFile::open(fs, file.path(), owner, family, positions))
}

/// A position in a file that is being merged.
struct MergeCursor<'a, const W: usize> {
    file: &'a KeyFile,
    /// Number of the next block.
    block: usize,
    /// The unread rows of the current block.
    rows: &'a [u8],
    /// The row that comes next.
    row: Option<[u64; W]>,
}

impl<'a, const W: usize> MergeCursor<'a, W> {
    fn new(file: &'a KeyFile) -> Self {
        Self { file, block: 0, rows: &[], row: None }
    }

    fn read(&mut self) -> Result<()> {
        if self.rows.is_empty() {
            self.rows = self.file.rows(self.block).inspect_err(|_| self.file.mark_damaged())?;
            self.block += 1;
        }
        self.row = self.rows.split_at_checked(W * 8).map(|(row, rest)| {
            self.rows = rest;
            std::array::from_fn(|word| u64_at(row, word * 8))
        });
        Ok(())
    }

    /// The first two words of a row. Rows are sorted by them, and rows with the same key describe
    /// the same entity or event.
    fn key(&self) -> Option<(u64, u64)> {
        let row = self.row.as_ref()?;
        Some((row.first().copied()?, row.get(1).copied()?))
    }
}

fn merge_rows<const W: usize>(
    files: &[&KeyFile],
    writer: &mut KeyFileWriter<'_>,
    pace: Pace<'_>,
) -> Result<()> {
    // The newest file comes first, so that its row is taken among those with equal keys.
    let mut cursors: Vec<MergeCursor<'_, W>> =
        files.iter().rev().map(|file| MergeCursor::new(file)).collect();
    cursors.iter_mut().try_for_each(MergeCursor::read)?;
    let mut rows = 0;
    while let Some(next) = cursors.iter().filter_map(MergeCursor::key).min() {
        let mut newest = None;
        for cursor in cursors.iter_mut().filter(|cursor| cursor.key() == Some(next)) {
            newest = newest.or(cursor.row);
            cursor.read()?;
        }
        newest.into_iter().try_for_each(|row| writer.push(row))?;
        paced(&mut rows, pace)?;
    }
    Ok(())
}

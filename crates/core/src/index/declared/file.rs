//! A value file: one declared index over consecutive positions of a segment. Its body is sorted rows of 8 bytes, with
//! a hash in the high half, and the event's distance from the first position in the low half.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::codec::{Reader, put_u32, put_u64};
use crate::error::{Error, Result};
use crate::fs::{Fs, OnDemand, Resource, wait_policy};
use crate::index::IndexFile;
use crate::index::blocks::{BlockWriter, Blocks, WordReader, beside};
use crate::index::hash::{first_near, scaled};
use crate::index::header::salt;
use crate::index::sorter::Sorter;
use crate::segment::Segment;

const MAGIC: [u8; 8] = *b"TETRAVAL";
const ROW: usize = size_of::<u64>();
/// Rows by which the second guess of a search is usually off.
const NEAR: usize = 16;
/// Ends the name of every value file.
pub(crate) const VALUE_FILE_ENDING: &str = ".values";

/// Begins the names of a segment's value files, unfinished ones too.
pub(crate) fn value_files_of(segment: &Segment) -> String {
    format!("v{:010}-{}-", segment.header.number, segment.header.generation)
}

/// What a value file is of. Its name says the same.
#[derive(Debug, Clone)]
pub(super) struct Coverage {
    segment: Arc<Segment>,
    /// The key of the definition.
    key: u64,
    positions: Range<u64>,
}

impl Coverage {
    pub(super) fn of(part: &IndexFile, key: u64) -> Self {
        let positions = part.base()..part.summary().next_position();
        Self { segment: Arc::clone(part.segment()), key, positions }
    }

    fn name_start(&self) -> String {
        format!("{}{:016x}-", value_files_of(&self.segment), self.key)
    }

    fn name(&self) -> String {
        let Range { start, end } = self.positions;
        format!("{}{start}-{end}{VALUE_FILE_ENDING}", self.name_start())
    }

    /// The coverages of those files that have all of this one.
    pub(super) fn wider(&self, names: Vec<String>) -> impl Iterator<Item = Self> {
        let name_start = self.name_start();
        names.into_iter().filter_map(move |name| {
            let range = name.strip_prefix(&name_start)?.strip_suffix(VALUE_FILE_ENDING)?;
            let (start, end) = range.split_once('-')?;
            let positions: Range<u64> = start.parse().ok()?..end.parse().ok()?;
            let is_wider =
                positions.start <= self.positions.start && self.positions.end <= positions.end;
            is_wider.then(|| Self { positions, ..self.clone() })
        })
    }
}

impl Resource for Blocks {}

/// An open value file.
#[derive(Debug)]
pub(crate) struct ValueFile {
    coverage: Coverage,
    pub(super) path: PathBuf,
    /// Bytes of its rows.
    pub(super) bytes: u64,
    blocks: OnDemand<Blocks>,
    fs: Arc<dyn Fs>,
}

impl ValueFile {
    /// Opens a file. `None` if there is no usable one.
    pub(super) fn open(fs: &Arc<dyn Fs>, directory: &Path, coverage: Coverage) -> Option<Self> {
        let path = directory.join(coverage.name());
        let blocks = open_blocks(&**fs, &path, &coverage).ok()?;
        let bytes = blocks.length() as u64;
        let blocks = OnDemand::opened(blocks);
        blocks.may_close();
        Some(Self { coverage, path, bytes, blocks, fs: Arc::clone(fs) })
    }

    fn blocks(&self) -> Result<&Blocks> {
        self.blocks.get(|| open_blocks(&*self.fs, &self.path, &self.coverage))
    }

    /// Loads the rows of a hash in several files into the processor's cache, so that the cache misses overlap.
    pub(super) fn prefetch(files: &[Arc<Self>], hash: u32) {
        let open = || files.iter().filter_map(|file| file.blocks.if_open());
        for blocks in open() {
            let at = scaled(row(hash, 0), blocks.length() / ROW) * ROW;
            blocks.prefetch(at..at + ROW, None);
        }
        for blocks in open() {
            // The search meets the same error.
            let _ = guess(blocks, &blocks.words(), hash);
        }
    }

    /// Calls `each` with those of some positions that are listed under a hash.
    pub(super) fn find(
        &self,
        hash: u32,
        positions: &Range<u64>,
        mut each: impl FnMut(u64),
    ) -> Result<()> {
        let (blocks, base) = (self.blocks()?, self.coverage.positions.start);
        let (words, count) = (blocks.words(), blocks.length() / ROW);
        let wanted = row(hash, positions.start - base)..row(hash, positions.end - base);
        let guess = guess(blocks, &words, hash)?;
        for nth in first_near(count, guess, wanted.start, |nth| words.at(nth * ROW))?..count {
            wait_policy::check_allowance()?;
            let found = words.at(nth * ROW)?;
            if !wanted.contains(&found) {
                break;
            }
            each(base + u64::from(found as u32));
        }
        Ok(())
    }

    /// Calls `each` with the hash and the position of every row.
    pub(super) fn each_row(&self, mut each: impl FnMut(u32, u64) -> Result<()>) -> Result<()> {
        let (blocks, base) = (self.blocks()?, self.coverage.positions.start);
        let words = blocks.words();
        (0..blocks.length() / ROW).try_for_each(|nth| {
            let found = words.at(nth * ROW)?;
            each((found >> 32) as u32, base + u64::from(found as u32))
        })
    }
}

/// Estimates where the rows of a hash begin, and prefetches them.
/// The first guess is hundreds of rows off, and the row there shows by how many.
fn guess(blocks: &Blocks, words: &WordReader<'_>, hash: u32) -> Result<usize> {
    let count = blocks.length() / ROW;
    let Some(last) = count.checked_sub(1) else { return Ok(0) };
    let first = scaled(row(hash, 0), count);
    let nth = (2 * first).saturating_sub(scaled(words.at(first * ROW)?, count)).min(last);
    blocks.prefetch(nth.saturating_sub(NEAR) * ROW..(nth + NEAR) * ROW, None);
    Ok(nth)
}

fn row(hash: u32, distance: u64) -> u64 {
    u64::from(hash) << 32 | distance
}

/// The header has the file's name, and the end and the CRC of the last frame that it covers.
fn open_blocks(fs: &dyn Fs, path: &Path, coverage: &Coverage) -> Result<Blocks> {
    let stale = || Error::StaleIndex { path: path.to_owned() };
    let opened = Blocks::open(fs, path, MAGIC, salt(&coverage.segment, coverage.key))?;
    let (blocks, fields) = opened.ok_or_else(stale)?;
    let mut reader =
        Reader::new(fields.strip_prefix(coverage.name().as_bytes()).ok_or_else(stale)?);
    let (end, crc) = reader.u64().zip(reader.u32()).ok_or_else(stale)?;
    if end >= 4 && coverage.segment.has_frame_end(end, crc)? { Ok(blocks) } else { Err(stale()) }
}

/// Writes the value file of a part.
#[derive(Debug)]
pub(super) struct ValueWriter<'a> {
    part: &'a IndexFile,
    name: String,
    out: BlockWriter<'a>,
    rows: Sorter<'a, 1>,
}

impl<'a> ValueWriter<'a> {
    pub(super) fn new(
        fs: &'a dyn Fs,
        directory: &Path,
        part: &'a IndexFile,
        key: u64,
    ) -> Result<Self> {
        let name = Coverage::of(part, key).name();
        let path = directory.join(&name);
        let out = BlockWriter::create(fs, &path, salt(part.segment(), key))?;
        let rows = Sorter::new(fs, &beside(&path, "sort"), out.is_protected());
        Ok(Self { part, name, out, rows })
    }

    pub(super) fn push(&mut self, hash: u32, position: u64) -> Result<()> {
        self.rows.push([row(hash, position - self.part.base())])
    }

    pub(super) fn finish(mut self) -> Result<()> {
        self.rows.drain(|[row]| self.out.push(&row.to_le_bytes()))?;
        let mut fields = self.name.into_bytes();
        put_u64(&mut fields, self.part.extent().end);
        put_u32(&mut fields, self.part.extent().last_frame_crc);
        self.out.finish(MAGIC, &fields)
    }
}

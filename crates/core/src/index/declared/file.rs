//! A value file stores one declared index for a range of positions in a segment. Its body consists of sorted 8-byte
//! rows. The high half of a row is a hash, and the low half is the event's position relative to the start of the
//! range.
//!
//! The range of hashes is divided evenly into buckets. A directory follows the rows: the number of the first row of
//! each bucket, and then the number of all rows, 4 bytes each.

use std::io::ErrorKind;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use smallvec::SmallVec;

use crate::codec::{Reader, put_u32, put_u64, u32_at};
use crate::error::{Error, Result};
use crate::fs::{Fs, OnDemand, OpenMode, Resource, wait_policy};
use crate::index::IndexFile;
use crate::index::blocks::{BlockWriter, Blocks, beside};
use crate::index::hash::{first_within, scaled};
use crate::index::header::salt;
use crate::index::sorter::Sorter;
use crate::segment::Segment;

const MAGIC: [u8; 8] = *b"TETRAVL2";
const ROW: usize = size_of::<u64>();
const ENTRY: usize = size_of::<u32>();
/// Average number of rows in a bucket. They fill a cache line.
const BUCKET_ROWS: usize = 8;
/// Bounds the directory, which is in memory while a file is written.
const MAX_BUCKETS: usize = 1 << 18;
/// The suffix of every value file's name.
pub(crate) const VALUE_FILE_ENDING: &str = ".values";

/// The name prefix of a segment's value files, including unfinished ones.
pub(crate) fn value_files_of(segment: &Segment) -> String {
    format!("v{:010}-{}-", segment.header.number, segment.header.generation)
}

/// The segment, definition and positions that a value file covers. The file's name encodes all three.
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

    /// Selects the file names whose range contains this one, and returns their coverages.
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

/// The body of a value file.
#[derive(Debug)]
struct Rows {
    blocks: Blocks,
    count: usize,
}

impl Resource for Rows {}

impl Rows {
    /// The two entries of the directory that enclose the bucket of a hash.
    fn entries(&self, hash: u32) -> Range<usize> {
        let at = self.count * ROW + bucket_of(hash, self.count) * ENTRY;
        at..at + 2 * ENTRY
    }

    /// The numbers of the rows in the bucket of a hash.
    fn bucket(&self, hash: u32) -> Result<Range<usize>> {
        let entries = self.blocks.get(self.entries(hash))?;
        Ok(u32_at(entries, 0) as usize..u32_at(entries, ENTRY) as usize)
    }
}

/// An open value file.
#[derive(Debug)]
pub(crate) struct ValueFile {
    coverage: Coverage,
    pub(super) path: PathBuf,
    /// Bytes of its rows.
    pub(super) bytes: u64,
    identity: Option<u64>,
    rows: OnDemand<Rows>,
    fs: Arc<dyn Fs>,
}

impl ValueFile {
    /// Opens a file. `None` if there is no usable one.
    pub(super) fn open(fs: &Arc<dyn Fs>, directory: &Path, coverage: Coverage) -> Option<Self> {
        let path = directory.join(coverage.name());
        let rows = open_rows(&**fs, &path, &coverage).ok()?;
        let (bytes, identity) = ((rows.count * ROW) as u64, rows.blocks.identity);
        let rows = OnDemand::opened(rows);
        rows.may_close();
        Some(Self { coverage, path, bytes, identity, rows, fs: Arc::clone(fs) })
    }

    /// Whether this handle still holds the disk space of a file that was removed or replaced.
    pub(super) fn holds_removed_file(&self) -> bool {
        self.rows.is_open()
            && match self.fs.open(&self.path, OpenMode::Read) {
                Ok(file) => file.identity() != self.identity,
                Err(error) => error.kind() == ErrorKind::NotFound,
            }
    }

    fn rows(&self) -> Result<&Rows> {
        self.rows.get(|| open_rows(&*self.fs, &self.path, &self.coverage))
    }

    /// Loads the rows of a hash in several files into the processor's cache, so that the cache misses overlap.
    pub(super) fn prefetch(files: &[Arc<Self>], hash: u32) {
        let open = || files.iter().filter_map(|file| file.rows.if_open());
        for rows in open() {
            rows.blocks.prefetch(rows.entries(hash), None);
        }
        // Errors are ignored here, because the lookup itself will report them.
        let starts = open().filter_map(|rows| Some((rows, rows.bucket(hash).ok()?.start)));
        for (rows, start) in starts.collect::<SmallVec<_, 16>>() {
            rows.blocks.prefetch(start * ROW..(start + BUCKET_ROWS + 1) * ROW, None);
        }
    }

    /// Calls `each` with every position in `positions` that is listed under a hash.
    pub(super) fn find(
        &self,
        hash: u32,
        positions: &Range<u64>,
        mut each: impl FnMut(u64),
    ) -> Result<()> {
        let (rows, base) = (self.rows()?, self.coverage.positions.start);
        let (words, bucket) = (rows.blocks.words(), rows.bucket(hash)?);
        let wanted = row(hash, positions.start - base)..row(hash, positions.end - base);
        let first = first_within(bucket.clone(), wanted.start, |nth| words.at(nth * ROW))?;
        for nth in first..bucket.end {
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
        let (rows, base) = (self.rows()?, self.coverage.positions.start);
        let words = rows.blocks.words();
        (0..rows.count).try_for_each(|nth| {
            let found = words.at(nth * ROW)?;
            each((found >> 32) as u32, base + u64::from(found as u32))
        })
    }
}

fn buckets(rows: usize) -> usize {
    (rows / BUCKET_ROWS).clamp(1, MAX_BUCKETS)
}

fn bucket_of(hash: u32, rows: usize) -> usize {
    scaled(row(hash, 0), buckets(rows))
}

fn row(hash: u32, distance: u64) -> u64 {
    u64::from(hash) << 32 | distance
}

/// Opens a value file and checks it against the log. Its header holds the file's name, the end offset and CRC of
/// the last frame covered, and the number of rows.
fn open_rows(fs: &dyn Fs, path: &Path, coverage: &Coverage) -> Result<Rows> {
    let stale = || Error::StaleIndex { path: path.to_owned() };
    let opened = Blocks::open(fs, path, MAGIC, salt(&coverage.segment, coverage.key))?;
    let (blocks, fields) = opened.ok_or_else(stale)?;
    let mut reader =
        Reader::new(fields.strip_prefix(coverage.name().as_bytes()).ok_or_else(stale)?);
    let (end, crc) = reader.u64().zip(reader.u32()).ok_or_else(stale)?;
    let rows = Rows { blocks, count: reader.u32().ok_or_else(stale)? as usize };
    if end >= 4 && coverage.segment.has_frame_end(end, crc)? { Ok(rows) } else { Err(stale()) }
}

/// Writes the value file of a part.
#[derive(Debug)]
pub(super) struct ValueWriter<'a> {
    part: &'a IndexFile,
    name: String,
    out: BlockWriter<'a>,
    rows: Sorter<'a, 1>,
    /// Number of rows. Each row corresponds to distinct bytes of the segment, so there are fewer than 2^32.
    count: usize,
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
        Ok(Self { part, name, out, rows, count: 0 })
    }

    pub(super) fn push(&mut self, hash: u32, position: u64) -> Result<()> {
        self.count += 1;
        self.rows.push([row(hash, position - self.part.base())])
    }

    pub(super) fn finish(mut self) -> Result<()> {
        let (mut starts, mut written) = (Vec::with_capacity(buckets(self.count) + 1), 0_u32);
        self.rows.drain(|[row]| {
            starts.resize(bucket_of((row >> 32) as u32, self.count) + 1, written.to_le_bytes());
            written += 1;
            self.out.push(&row.to_le_bytes())
        })?;
        starts.resize(buckets(self.count) + 1, written.to_le_bytes());
        self.out.push(starts.as_flattened())?;
        let mut fields = self.name.into_bytes();
        put_u64(&mut fields, self.part.extent().end);
        put_u32(&mut fields, self.part.extent().last_frame_crc);
        put_u32(&mut fields, written);
        self.out.finish(MAGIC, &fields)
    }
}

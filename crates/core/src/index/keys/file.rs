//! A file of the key index. It contains rows sorted by hash, the first hash of each block of rows
//! (the fences), and a filter.
//!
//! A miss usually touches one cache line of the Bloom filter. A hit also touches one line of the
//! fences, which take a five-hundredth of the space of the rows, and one block of rows.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::Family;
use super::bloom::{self, BloomBuilder, LINE};
use crate::codec::{Reader, put_u32, put_u64, u64_at};
use crate::error::{Error, Result};
use crate::fs::{FirstTouch, Fs};
use crate::index::blocks::{BLOCK, BlockWriter, Blocks, Salt};
use crate::index::{Extent, hash};
use crate::integrity::FileKey;

const MAGIC: [u8; 8] = *b"TETRADIR";
const VERSION: u32 = 2;
/// Rows on either side of a guessed row that are prefetched, because the guess may be wrong.
const GUESSED_NEAR: usize = 2;
/// Bytes read back at once to build the filter.
const READ_BACK: usize = 64 << 10;

/// The events that a file covers, and the frame used to check that the file still matches the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Coverage {
    /// Positions of the events.
    pub(crate) positions: Range<u64>,
    /// Number of the segment with the last of them.
    pub(crate) segment: u64,
    /// End of the frame with the last of them.
    pub(crate) end: u64,
    /// CRC of the same frame.
    pub(crate) last_frame_crc: u32,
}

impl Coverage {
    pub(crate) fn new(positions: Range<u64>, segment: u64, extent: Extent) -> Self {
        let Extent { end, last_frame_crc, .. } = extent;
        Self { positions, segment, end, last_frame_crc }
    }
}

/// The store that files belong to.
#[derive(Debug, Clone, Default)]
pub(crate) struct Owner {
    pub(crate) store_id: [u8; 16],
    /// The keys that may have protected the files. New files use the first. Empty if MACs are not
    /// checked.
    pub(crate) keys: Arc<[FileKey]>,
}

/// An open file.
#[derive(Debug)]
struct Contents {
    blocks: Blocks,
    /// Whether every derived id also has a row under [`crate::index::ANY_ENTITY`]. Files written by
    /// early 0.1 builds lack those rows.
    finds_derived: bool,
}

/// A file of the key index. It may not be open yet.
#[derive(Debug)]
pub(crate) struct KeyFile {
    owner: Owner,
    path: PathBuf,
    contents: FirstTouch<Contents>,
    /// Opens the file at the first access.
    fs: Option<Arc<dyn Fs>>,
    family: Family,
    coverage: Coverage,
    /// Number of rows.
    count: usize,
    fences_at: usize,
    filter_at: usize,
    /// Lines of the filter; 0 in a small file.
    lines: usize,
    /// Set when a damaged block is found. Lookups then use the parts until the file is rebuilt.
    damaged: AtomicBool,
}

/// The salt of a file.
fn salt<'a>(owner: &'a Owner, family: Family, positions: &Range<u64>) -> Salt<'a> {
    let bytes =
        hash::salt(owner.store_id, &[family.words() as u64, positions.start, positions.end]);
    Salt { bytes, keys: &owner.keys }
}

impl KeyFile {
    /// Opens the file of a family that covers these positions. Returns `None` if there is no intact
    /// one.
    pub(crate) fn open(
        fs: &dyn Fs,
        path: &Path,
        owner: &Owner,
        family: Family,
        positions: Range<u64>,
    ) -> Option<Self> {
        let opened = open_blocks(fs, path, owner, family, positions).ok().flatten();
        let (contents, coverage, count) = opened?;
        let file = Self::unopened(owner, path, family, coverage, count)?;
        let fits = file.fits_into(&contents.blocks);
        fits.then(|| Self { contents: FirstTouch::opened(contents), ..file })
    }

    /// Creates a file whose coverage and number of rows are in the catalog, without opening it. The
    /// first access opens it.
    pub(crate) fn lazy(
        fs: &Arc<dyn Fs>,
        path: &Path,
        owner: &Owner,
        family: Family,
        (coverage, count): (Coverage, usize),
    ) -> Option<Self> {
        let file = Self::unopened(owner, path, family, coverage, count)?;
        Some(Self { fs: Some(Arc::clone(fs)), ..file })
    }

    fn unopened(
        owner: &Owner,
        path: &Path,
        family: Family,
        coverage: Coverage,
        count: usize,
    ) -> Option<Self> {
        let fences_at = count.checked_mul(family.row_bytes())?.checked_next_multiple_of(BLOCK)?;
        let fences = count.div_ceil(family.rows_per_block());
        let filter_at = fences_at.checked_add(fences * 8)?.checked_next_multiple_of(BLOCK)?;
        Some(Self {
            owner: owner.clone(),
            path: path.to_owned(),
            contents: FirstTouch::lazy(),
            fs: None,
            family,
            coverage,
            count,
            fences_at,
            filter_at,
            lines: bloom::lines(count),
            damaged: AtomicBool::new(false),
        })
    }

    /// Whether the body is long enough for the rows, the fences and the filter.
    fn fits_into(&self, blocks: &Blocks) -> bool {
        blocks.length() >= self.filter_at.saturating_add(self.lines * LINE)
    }

    #[inline]
    fn blocks(&self) -> Result<&Blocks> {
        Ok(&self.contents.get(|| self.open_now())?.blocks)
    }

    /// Whether derived ids can be looked up under [`crate::index::ANY_ENTITY`].
    pub(super) fn finds_derived(&self) -> Result<bool> {
        Ok(self.contents.get(|| self.open_now())?.finds_derived)
    }

    fn open_now(&self) -> Result<Contents> {
        let opened = self.fs.as_ref().map(|fs| {
            let positions = self.positions().clone();
            open_blocks(&**fs, &self.path, &self.owner, self.family, positions)
        });
        let opened = opened.transpose()?.flatten();
        let same = opened.filter(|(contents, coverage, count)| {
            let is_same = *coverage == self.coverage && *count == self.count;
            is_same && self.fits_into(&contents.blocks)
        });
        same.map(|(contents, ..)| contents).ok_or_else(|| self.stale())
    }

    /// The error for a file that is damaged or lacks required rows. Lookups then use the parts until
    /// the file is rebuilt.
    pub(super) fn stale(&self) -> Error {
        Error::StaleIndex { path: self.path.clone() }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) fn coverage(&self) -> &Coverage {
        &self.coverage
    }

    pub(crate) fn positions(&self) -> &Range<u64> {
        &self.coverage.positions
    }

    /// Number of rows.
    pub(crate) fn count(&self) -> usize {
        self.count
    }

    pub(crate) fn is_damaged(&self) -> bool {
        self.damaged.load(Ordering::Relaxed)
    }

    /// Marks the file as damaged, so that no lookup uses it any more.
    pub(crate) fn mark_damaged(&self) {
        self.damaged.store(true, Ordering::Relaxed);
    }

    /// The rows of a block; empty after the last block.
    pub(super) fn rows(&self, block: usize) -> Result<&[u8]> {
        let end = self.count * self.family.row_bytes();
        let start = (block * BLOCK).min(end);
        self.blocks()?.get(start..(start + BLOCK).min(end))
    }

    /// Calls `each` with the rows that start with a hash, until it returns true.
    pub(super) fn find<const W: usize>(
        &self,
        hash: u64,
        mut each: impl FnMut([u64; W]) -> bool,
    ) -> Result<()> {
        if self.count == 0 || !self.may_have(hash)? {
            return Ok(());
        }
        let words = self.blocks()?.words();
        let (rows, guess) = self.guess(hash)?;
        let row_at = |nth: usize| (rows.start + nth) * self.family.row_bytes();
        let first = hash::first_near(rows.len(), guess, hash, |nth| words.at(row_at(nth)))?;
        for nth in first..self.count - rows.start {
            let mut row = [0; W];
            for (at, word) in (row_at(nth)..).step_by(8).zip(&mut row) {
                *word = words.at(at)?;
            }
            if row.first() != Some(&hash) || each(row) {
                break;
            }
        }
        Ok(())
    }

    /// Prefetches what is needed to look up these hashes.
    ///
    /// Each step of a lookup needs the result of the one before. So all hashes go through a step
    /// together: first the filter, then the fences, then the rows.
    pub(crate) fn prefetch(&self, hashes: impl Iterator<Item = u64> + Clone) {
        let Some(Contents { blocks, .. }) = self.contents.if_open().filter(|_| self.count > 0)
        else {
            return;
        };
        if self.lines > 0 {
            for hash in hashes.clone() {
                let at = self.filter_at + bloom::line_of(hash, self.lines) * LINE;
                blocks.prefetch(at..at + LINE, None);
            }
        }
        let near: Vec<u64> =
            hashes.filter(|hash| self.may_have(*hash).unwrap_or_default()).collect();
        let end = self.fences_at + self.count.div_ceil(self.family.rows_per_block()) * 8;
        for hash in &near {
            let guess = hash::scaled(*hash, end - self.fences_at);
            let first = self.fences_at + guess.saturating_sub(LINE);
            blocks.prefetch(first..(first + 3 * LINE).min(end), None);
        }
        // Compute all ranges before prefetching any, so that the CPU overlaps their page lookups.
        let row = |hash: &u64| {
            let (rows, guess) = self.guess(*hash).ok()?;
            let first = rows.start + guess.saturating_sub(GUESSED_NEAR);
            let last = rows.end.min(rows.start + guess + GUESSED_NEAR + 1);
            Some(first * self.family.row_bytes()..last * self.family.row_bytes())
        };
        let rows: Vec<Range<usize>> = near.iter().filter_map(row).collect();
        for rows in rows {
            blocks.prefetch(rows, None);
        }
    }

    fn may_have(&self, hash: u64) -> Result<bool> {
        if self.lines == 0 {
            return Ok(true);
        }
        let at = self.filter_at + bloom::line_of(hash, self.lines) * LINE;
        Ok(bloom::may_have(self.blocks()?.get(at..at + LINE)?, hash))
    }

    /// Returns the rows of the block that would contain a hash, and an estimate of its index among
    /// them. The range is empty if the hash is below all rows.
    fn guess(&self, hash: u64) -> Result<(Range<usize>, usize)> {
        let per_block = self.family.rows_per_block();
        let fences = self.count.div_ceil(per_block);
        let words = self.blocks()?.words();
        let fence = |nth: usize| words.at(self.fences_at + nth * 8);
        let next = hash::first_from(fences, hash, fence)?;
        let Some(block) = next.checked_sub(1) else { return Ok((0..0, 0)) };
        let start = block * per_block;
        let rows = start..self.count.min(start + per_block);
        let (low, high) = (fence(block)?, if next < fences { fence(next)? } else { u64::MAX });
        // Hashes are uniform between two fences too. Their upper bits are enough for a guess.
        let (share, width) = (hash.saturating_sub(low) >> 16, high.saturating_sub(low) >> 16);
        let guess = (share * rows.len() as u64 / width.max(1)) as usize;
        let last = rows.len().saturating_sub(1);
        Ok((rows, guess.min(last)))
    }
}

/// Opens a file, and returns its contents, its coverage and its number of rows.
fn open_blocks(
    fs: &dyn Fs,
    path: &Path,
    owner: &Owner,
    family: Family,
    positions: Range<u64>,
) -> Result<Option<(Contents, Coverage, usize)>> {
    let salt = salt(owner, family, &positions);
    let opened = Blocks::open(fs, path, MAGIC, salt)?;
    Ok(opened.and_then(|(blocks, fields)| {
        let mut reader = Reader::new(&fields);
        if reader.u32()? != VERSION {
            return None;
        }
        let last_frame_crc = reader.u32()?;
        let (segment, end) = (reader.u64()?, reader.u64()?);
        let count = usize::try_from(reader.u64()?).ok()?;
        // This field is optional. Early 0.1 builds neither write nor read it.
        let finds_derived = reader.u32().is_some_and(|flag| flag == 1) || count == 0;
        let coverage = Coverage { positions, segment, end, last_frame_crc };
        Some((Contents { blocks, finds_derived }, coverage, count))
    }))
}

/// Writes a file of the key index from rows in ascending order.
#[derive(Debug)]
pub(super) struct KeyFileWriter<'a> {
    out: BlockWriter<'a>,
    family: Family,
    positions: Range<u64>,
    count: usize,
    fences: Vec<u64>,
}

impl<'a> KeyFileWriter<'a> {
    pub(super) fn create(
        fs: &'a dyn Fs,
        path: &Path,
        owner: &Owner,
        family: Family,
        positions: Range<u64>,
    ) -> Result<Self> {
        let out = BlockWriter::create(fs, path, salt(owner, family, &positions))?;
        Ok(Self { out, family, positions, count: 0, fences: Vec::new() })
    }

    pub(super) fn push<const W: usize>(&mut self, row: [u64; W]) -> Result<()> {
        debug_assert_eq!(W, self.family.words());
        if self.count.is_multiple_of(self.family.rows_per_block()) {
            self.fences.extend(row.first());
        }
        self.count += 1;
        self.out.push(row.map(u64::to_le_bytes).as_flattened())
    }

    /// Completes the file. `finds_derived` says that every derived id has both its rows.
    pub(super) fn finish(mut self, coverage: &Coverage, finds_derived: bool) -> Result<()> {
        debug_assert_eq!(coverage.positions, self.positions);
        self.out.align()?;
        let fences = std::mem::take(&mut self.fences);
        fences.iter().try_for_each(|fence| self.out.push(&fence.to_le_bytes()))?;
        self.out.align()?;
        self.put_filter()?;
        let mut fields = Vec::new();
        put_u32(&mut fields, VERSION);
        put_u32(&mut fields, coverage.last_frame_crc);
        put_u64(&mut fields, coverage.segment);
        put_u64(&mut fields, coverage.end);
        put_u64(&mut fields, self.count as u64);
        put_u32(&mut fields, u32::from(finds_derived));
        self.out.finish(MAGIC, &fields)
    }

    /// Writes the filter.
    ///
    /// The number of its lines depends on the number of rows, so the rows are read back for it.
    fn put_filter(&mut self) -> Result<()> {
        let row_bytes = self.family.row_bytes();
        let end = self.count * row_bytes;
        let mut builder = BloomBuilder::new(bloom::lines(self.count));
        let whole = end.next_multiple_of(BLOCK);
        let mut buffer = vec![0; READ_BACK.min(whole)];
        let mut at = 0;
        while at < end && builder.lines() > 0 {
            let piece = buffer.get_mut(..READ_BACK.min(whole - at)).unwrap_or_default();
            self.out.read_back(piece, at)?;
            for row in piece.chunks_exact(row_bytes).take((end - at) / row_bytes) {
                builder.add(u64_at(row, 0), |line| self.out.push(line))?;
            }
            at += piece.len();
        }
        builder.finish(|line| self.out.push(line))
    }
}

//! The key index finds an entity's newest event, or the event with a caller-supplied id, across the
//! whole log without searching every part in turn.
//!
//! Each file covers consecutive positions, and a new file is built from each run. Adjacent files
//! are merged once several have a similar size, so there are at most about log2(n) files, and each
//! row is rewritten about log4(n) times. Lookups search newer files first, so the newest row wins.
//!
//! All files are derived from the log. If one is missing or damaged, lookups fall back to the parts
//! while it is rebuilt in the background.

mod bloom;
mod build;
mod file;

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::blocks::BLOCK;
use crate::chain::{GENESIS, Hash};
use crate::error::{Error, Result};
use crate::index::EntityHead;
pub(crate) use build::{Pace, from_part, merge, renew};
pub(crate) use file::{Coverage, KeyFile, Owner};

/// Maximum number of rows in the smallest size tier. Adjacent files with fewer rows in total are
/// merged immediately, so a log with few entities has a single file.
const SMALLEST_ROWS: usize = 32_768;

/// The two kinds of files, by the rows that they contain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Family {
    /// The newest event of each entity: hash (two words), position, version, link (four words;
    /// zeros if its record could not be read).
    Heads,
    /// Caller-given ids: hash, position.
    Ids,
}

impl Family {
    pub(crate) const ALL: [Self; 2] = [Self::Heads, Self::Ids];

    /// Words of a row. The rows of a block fill it exactly.
    fn words(self) -> usize {
        match self {
            Self::Heads => 8,
            Self::Ids => 2,
        }
    }

    fn row_bytes(self) -> usize {
        self.words() * 8
    }

    fn rows_per_block(self) -> usize {
        BLOCK / self.row_bytes()
    }

    fn ending(self) -> &'static str {
        match self {
            Self::Heads => "heads",
            Self::Ids => "ids",
        }
    }

    /// Name of the file that covers these positions.
    pub(crate) fn file_name(self, positions: &Range<u64>) -> String {
        format!("{:016}-{:016}.{}", positions.start, positions.end, self.ending())
    }

    /// The positions that a file covers, by its name.
    pub(crate) fn parse_name(self, name: &str) -> Option<Range<u64>> {
        let (start, end) = name.strip_suffix(self.ending())?.strip_suffix('.')?.split_once('-')?;
        let positions = start.parse().ok()?..end.parse().ok()?;
        (!positions.is_empty() && self.file_name(&positions) == name).then_some(positions)
    }
}

/// The files of one family, in the order of their positions. No two overlap.
#[derive(Debug, Clone, Default)]
pub(crate) struct KeyIndex {
    files: Vec<Arc<KeyFile>>,
}

impl KeyIndex {
    pub(crate) fn files(&self) -> &[Arc<KeyFile>] {
        &self.files
    }

    /// The file that covers a position.
    pub(crate) fn covering(&self, position: u64) -> Option<&Arc<KeyFile>> {
        let after = self.files.partition_point(|file| file.positions().start <= position);
        let file = self.files.get(after.checked_sub(1)?)?;
        (file.positions().contains(&position) && !file.is_damaged()).then_some(file)
    }

    /// Whether files cover every position of a range.
    pub(crate) fn covers(&self, positions: &Range<u64>) -> bool {
        let mut at = positions.start;
        while at < positions.end {
            let Some(file) = self.covering(at) else { return false };
            at = file.positions().end;
        }
        true
    }

    /// Adds a file, and removes and returns the files that it overlaps.
    pub(crate) fn adopt(&mut self, file: Arc<KeyFile>) -> Vec<Arc<KeyFile>> {
        let own = file.positions().clone();
        let overlaps = |other: &Arc<KeyFile>| {
            other.positions().start < own.end && own.start < other.positions().end
        };
        let replaced = self.files.iter().filter(|other| overlaps(other)).cloned().collect();
        self.files.retain(|other| !overlaps(other));
        let at = self.files.partition_point(|other| other.positions().start < own.start);
        self.files.insert(at, file);
        replaced
    }

    /// The files to merge next, if a merge is due. Only files that start at or after `from` are
    /// considered.
    pub(crate) fn due(&self, from: u64) -> Option<Vec<Arc<KeyFile>>> {
        let mut next = None;
        let touching = self.files.iter().rev().take_while(|file| {
            let touches = next.is_none_or(|next| file.positions().end == next);
            next = Some(file.positions().start);
            touches && file.positions().start >= from && !file.is_damaged()
        });
        let mut files: Vec<_> = touching.cloned().collect();
        files.reverse();
        let sizes: Vec<usize> = files.iter().map(|file| file.count()).collect();
        let mut rows = 0;
        let is_few = |size: &&usize| {
            rows += **size;
            rows <= SMALLEST_ROWS
        };
        let start = match sizes.iter().rev().take_while(is_few).count() {
            0 | 1 => super::first_to_merge(&sizes, SMALLEST_ROWS)?,
            small => sizes.len() - small,
        };
        Some(files.split_off(start))
    }
}

/// Reassembles a link from the four words of a row.
fn hash_of(words: [u64; 4]) -> Hash {
    let mut hash = GENESIS;
    hash.as_chunks_mut().0.iter_mut().zip(words).for_each(|(to, word)| *to = word.to_le_bytes());
    hash
}

/// An entity's newest event, if a file of heads has it.
pub(crate) fn head(file: &KeyFile, hash: [u64; 2]) -> Result<Option<EntityHead>> {
    let mut found = None;
    let [high, low] = hash;
    note_damage(
        file,
        file.find(high, |[_, other, position, version, link @ ..]: [u64; 8]| {
            let link = Some(hash_of(link)).filter(|link| *link != GENESIS);
            found = (other == low).then_some(EntityHead { version, position, link });
            found.is_some()
        }),
    )?;
    Ok(found)
}

/// Positions of events that may have an id, from a file of ids. `derived` says that the hash is one
/// under [`super::ANY_ENTITY`].
pub(crate) fn positions_of(file: &KeyFile, hash: u64, derived: bool) -> Result<Vec<u64>> {
    let mut found = Vec::new();
    let mut find = || {
        if derived && !file.finds_derived()? {
            return Err(file.stale());
        }
        file.find(hash, |[_, position]| {
            found.push(position);
            false
        })
    };
    note_damage(file, find())?;
    Ok(found)
}

/// Marks the file as damaged if a lookup failed because of it, so that later lookups skip it.
fn note_damage(file: &KeyFile, result: Result<()>) -> Result<()> {
    if matches!(result, Err(Error::StaleIndex { .. })) {
        file.mark_damaged();
    }
    result
}

/// The path of a family's file for these positions.
pub(crate) fn path(runs: &Path, family: Family, positions: &Range<u64>) -> PathBuf {
    runs.join(family.file_name(positions))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fs::{Fs, MemoryFs};

    fn key_index(sizes: &[u64]) -> KeyIndex {
        let fs: Arc<dyn Fs> = Arc::new(MemoryFs::default());
        let mut index = KeyIndex::default();
        let mut start = 0;
        for size in sizes {
            let positions = start..start + size;
            start = positions.end;
            let coverage = Coverage { positions, segment: 1, end: 0, last_frame_crc: 0 };
            let cataloged = (coverage, *size as usize);
            let file =
                KeyFile::lazy(&fs, Path::new("f"), &Owner::default(), Family::Heads, cataloged);
            index.adopt(Arc::new(file.unwrap()));
        }
        index
    }

    fn due(index: &KeyIndex, from: u64) -> Option<Range<u64>> {
        let files = index.due(from)?;
        Some(files.first()?.positions().start..files.last()?.positions().end)
    }

    #[test]
    fn files_after_a_running_merge_can_be_merged_without_it() {
        let (large, small) = (200_000, 20_000);
        let index = key_index(&[large, large, large, large, small, small, small, small]);
        assert_eq!(due(&index, 800_000), Some(800_000..880_000));
        assert_eq!(due(&index, 820_000), None);
    }

    #[test]
    fn files_with_few_rows_are_merged_at_once() {
        let sizes = [200_000, 10_000, 10_000];
        assert_eq!(due(&key_index(&sizes), 0), Some(200_000..220_000));
        assert_eq!(due(&key_index(&sizes[..2]), 0), None, "one file is not merged alone");
    }
}

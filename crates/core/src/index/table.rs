//! A sorted table of names with values in a derived file.
//!
//! A table has three sections: the entries in name order, the offset of every sixteenth entry (the
//! *restarts*) for binary search, and a hash table. A lookup by hash reads two blocks. Names with a
//! common prefix are adjacent.

use std::ops::Range;
use std::path::Path;

use super::blocks::{BlockWriter, Blocks};
use super::hash::{first_from, is_placeholder, name_hash};
use super::sorter::Sorter;
use crate::codec::{Reader, put_varint, u32_at};
use crate::error::{Error, Result};
use crate::fs::Fs;

/// Entries from one restart to the next.
const RESTART: usize = 16;
/// Maximum size of the two varint lengths at the start of an entry.
const LENGTHS_MAX: usize = 10;

/// The ranges of a table's sections in the file's body.
#[derive(Debug, Clone, Default)]
pub(super) struct TableRanges {
    pub(super) entries: Range<usize>,
    pub(super) restarts: Range<usize>,
    pub(super) slots: Range<usize>,
}

/// A name and its value.
#[derive(Debug)]
pub(super) struct Entry<'a> {
    pub(super) name: &'a [u8],
    pub(super) value: &'a [u8],
    /// Offset of the entry within the table.
    pub(super) at: u32,
}

/// A table of an open file.
#[derive(Debug, Clone, Copy)]
pub(super) struct Table<'a> {
    blocks: &'a Blocks,
    ranges: &'a TableRanges,
    store_id: [u8; 16],
}

impl<'a> Table<'a> {
    pub(super) fn new(blocks: &'a Blocks, ranges: &'a TableRanges, store_id: [u8; 16]) -> Self {
        Self { blocks, ranges, store_id }
    }

    /// The range of the entry at an offset in the file's body, without its lengths, and the length of its name.
    #[inline]
    fn locate(&self, at: usize) -> Result<(Range<usize>, usize)> {
        let start = self.ranges.entries.start + at;
        let lengths = start..(start + LENGTHS_MAX).min(self.ranges.entries.end);
        let damaged = || self.blocks.damaged();
        let mut reader = Reader::new(self.blocks.get(lengths.clone())?);
        let name_length = reader.varint().ok_or_else(damaged)? as usize;
        let value_length = reader.varint().ok_or_else(damaged)? as usize;
        let name = lengths.end - reader.remaining();
        let value = name.checked_add(name_length).ok_or_else(damaged)?;
        let end = value.checked_add(value_length).ok_or_else(damaged)?;
        if end > self.ranges.entries.end {
            return Err(damaged());
        }
        Ok((name..end, name_length))
    }

    /// Reads the entry at an offset, and returns the offset of the next one too.
    fn entry(&self, at: usize) -> Result<(Entry<'a>, usize)> {
        let (both, name_length) = self.locate(at)?;
        let next = both.end - self.ranges.entries.start;
        let parts = self.blocks.get(both)?.split_at_checked(name_length);
        let (name, value) = parts.ok_or_else(|| self.blocks.damaged())?;
        Ok((Entry { name, value, at: at as u32 }, next))
    }

    /// Like `entry`, but does not read the value, which may be long.
    fn name(&self, at: usize) -> Result<(&'a [u8], usize)> {
        let (both, name_length) = self.locate(at)?;
        let name = self.blocks.get(both.start..both.start + name_length)?;
        Ok((name, both.end - self.ranges.entries.start))
    }

    /// Reads an entry again by the offset in [`Entry::at`].
    pub(super) fn at(&self, at: u32) -> Result<Entry<'a>> {
        self.entry(at as usize).map(|(entry, _)| entry)
    }

    /// Finds the entry of a name.
    pub(super) fn exact(&self, name: &[u8]) -> Result<Option<Entry<'a>>> {
        let count = self.ranges.slots.len() / 8;
        let fingerprint = fingerprint(self.store_id, name);
        let words = self.blocks.words();
        let slot = |nth: usize| words.at(self.ranges.slots.start + nth * 8);
        for nth in first_from(count, fingerprint, slot)?..count {
            let slot = slot(nth)?;
            if slot & FINGERPRINT != fingerprint {
                break;
            }
            let (entry, _) = self.entry((slot & !FINGERPRINT) as usize)?;
            if entry.name == name || self.is_same_entity(entry.name, name) {
                return Ok(Some(entry));
            }
        }
        Ok(None)
    }

    #[cold]
    fn is_same_entity(&self, one: &[u8], other: &[u8]) -> bool {
        (is_placeholder(one) || is_placeholder(other))
            && name_hash(self.store_id, one) == name_hash(self.store_id, other)
    }

    /// Returns a cursor at the first entry that is not below `name`.
    pub(super) fn from(&self, name: &[u8]) -> Result<TableCursor<'a>> {
        let restart = |nth: usize| -> Result<usize> {
            let at = self.ranges.restarts.start + nth * 4;
            Ok(u32_at(self.blocks.get(at..at + 4)?, 0) as usize)
        };
        let (mut low, mut high) = (0, self.ranges.restarts.len() / 4);
        while low < high {
            let middle = low.midpoint(high);
            if self.name(restart(middle)?)?.0 < name {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        let mut at = low.checked_sub(1).map_or(Ok(0), restart)?;
        while at < self.ranges.entries.len() {
            let (own, next) = self.name(at)?;
            if own >= name {
                break;
            }
            at = next;
        }
        Ok(TableCursor { table: *self, at })
    }

    /// The bytes of all entries whose names have a prefix.
    pub(super) fn bytes_with_prefix(&self, prefix: &[u8]) -> Result<usize> {
        let start = self.from(prefix)?.at;
        if start >= self.ranges.entries.len() || !self.name(start)?.0.starts_with(prefix) {
            return Ok(0);
        }
        // UTF-8 has no such byte, so this name follows all that have the prefix.
        Ok(self.from(&[prefix, &[u8::MAX]].concat())?.at.saturating_sub(start))
    }

    /// Returns a cursor at the first entry.
    pub(super) fn all(&self) -> TableCursor<'a> {
        TableCursor { table: *self, at: 0 }
    }
}

/// Reads a table in order.
#[derive(Debug)]
pub(super) struct TableCursor<'a> {
    table: Table<'a>,
    at: usize,
}

impl<'a> TableCursor<'a> {
    pub(super) fn next(&mut self) -> Result<Option<Entry<'a>>> {
        if self.at >= self.table.ranges.entries.len() {
            return Ok(None);
        }
        let (entry, next) = self.table.entry(self.at)?;
        self.at = next;
        Ok(Some(entry))
    }
}

/// Masks the half of a slot that holds the name's hash. The other half is the entry's offset.
const FINGERPRINT: u64 = 0xffff_ffff_0000_0000;

fn fingerprint(store_id: [u8; 16], name: &[u8]) -> u64 {
    let [hash, _] = name_hash(store_id, name);
    hash & FINGERPRINT
}

/// Writes a table, entry by entry. It needs four bytes of memory for every sixteenth entry.
#[derive(Debug)]
pub(super) struct TableWriter<'a> {
    store_id: [u8; 16],
    start: usize,
    count: usize,
    restarts: Vec<u32>,
    slots: Sorter<'a, 1>,
    lengths: Vec<u8>,
}

impl<'a> TableWriter<'a> {
    /// Begins a table at the current end of `out`. `spill` names a temporary file.
    pub(super) fn new(
        fs: &'a dyn Fs,
        spill: &Path,
        store_id: [u8; 16],
        out: &BlockWriter<'_>,
    ) -> Self {
        Self {
            store_id,
            start: out.position(),
            count: 0,
            restarts: Vec::new(),
            slots: Sorter::new(fs, spill, out.is_protected()),
            lengths: Vec::new(),
        }
    }

    /// Adds an entry. Names have to come in ascending order.
    pub(super) fn push(
        &mut self,
        out: &mut BlockWriter<'_>,
        name: &[u8],
        value: &[u8],
    ) -> Result<()> {
        let at = u32::try_from(out.position() - self.start).map_err(|_| too_large(out))?;
        if self.count.is_multiple_of(RESTART) {
            self.restarts.push(at);
        }
        self.count += 1;
        self.slots.push([fingerprint(self.store_id, name) | u64::from(at)])?;
        self.lengths.clear();
        put_varint(&mut self.lengths, name.len() as u64);
        put_varint(&mut self.lengths, value.len() as u64);
        out.push(&self.lengths)?;
        out.push(name)?;
        out.push(value)
    }

    pub(super) fn finish(self, out: &mut BlockWriter<'_>) -> Result<TableRanges> {
        let entries = self.start..out.position();
        out.pad(8)?;
        let restarts = out.position();
        self.restarts.iter().try_for_each(|at| out.push(&at.to_le_bytes()))?;
        let restarts = restarts..out.position();
        out.pad(8)?;
        let slots = out.position();
        self.slots.drain(|[slot]| out.push(&slot.to_le_bytes()))?;
        Ok(TableRanges { entries, restarts, slots: slots..out.position() })
    }
}

/// The error of a table whose offsets need more than 32 bits. No segment is large enough for that.
fn too_large(out: &BlockWriter<'_>) -> Error {
    Error::format(out.path(), "the index would be too large")
}

//! The offsets of a part's records in a file.
//!
//! Offsets only increase, so each group of 64 stores its first offset in full and the others as
//! distances from it, in as few bytes as the largest distance needs. Two bytes are enough when
//! events are smaller than 1 KiB.

use std::ops::Range;

use super::blocks::{BlockWriter, Blocks};
use crate::codec::u32_at;
use crate::error::Result;

/// Offsets in a group.
const GROUP: u32 = 64;

/// Bytes of a group's first offset.
const FIRST_LEN: usize = 4;

/// The range of the offsets in a file's body.
#[derive(Debug, Clone, Default)]
pub(super) struct OffsetRanges {
    pub(super) rows: Range<usize>,
    /// Bytes of each distance.
    pub(super) width: usize,
}

/// Bytes of a group with distances of this width.
fn group_bytes(width: usize) -> usize {
    FIRST_LEN + GROUP as usize * width
}

impl OffsetRanges {
    /// Reads the offset of an event of the part.
    pub(super) fn offset(&self, blocks: &Blocks, local: u32) -> Result<u32> {
        let bytes = blocks.get(self.range_of(local))?;
        let distance = bytes.iter().rev().take(self.width);
        let distance = distance.fold(0, |sum, byte| sum << 8 | u32::from(*byte));
        Ok(u32_at(bytes, 0).wrapping_add(distance))
    }

    /// The bytes that an event's offset is computed from: its group up to its own distance.
    pub(super) fn range_of(&self, local: u32) -> Range<usize> {
        let group = self.rows.start + (local / GROUP) as usize * group_bytes(self.width);
        group..group + FIRST_LEN + (local % GROUP + 1) as usize * self.width
    }
}

/// Finds the number of bytes that distances need, before any is written.
#[derive(Debug, Default)]
pub(super) struct DistanceWidth {
    count: u32,
    first: u32,
    distance: u32,
}

impl DistanceWidth {
    pub(super) fn see(&mut self, offset: u32) {
        if self.count.is_multiple_of(GROUP) {
            self.first = offset;
        }
        self.count += 1;
        self.distance = self.distance.max(offset.wrapping_sub(self.first));
    }

    pub(super) fn bytes(&self) -> usize {
        (4 - self.distance.leading_zeros() as usize / 8).max(1)
    }
}

/// Writes offsets.
#[derive(Debug)]
pub(super) struct OffsetWriter {
    start: usize,
    width: usize,
    count: u32,
    first: u32,
}

impl OffsetWriter {
    pub(super) fn new(out: &BlockWriter<'_>, width: usize) -> Self {
        Self { start: out.position(), width, count: 0, first: 0 }
    }

    pub(super) fn push(&mut self, out: &mut BlockWriter<'_>, offset: u32) -> Result<()> {
        if self.count.is_multiple_of(GROUP) {
            self.first = offset;
            out.push(&offset.to_le_bytes())?;
        }
        self.count += 1;
        let distance = offset.wrapping_sub(self.first).to_le_bytes();
        out.push(distance.get(..self.width).unwrap_or_default())
    }

    pub(super) fn finish(self, out: &BlockWriter<'_>) -> OffsetRanges {
        OffsetRanges { rows: self.start..out.position(), width: self.width }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::fs::MemoryFs;

    #[test]
    fn offsets_of_any_distance_read_back() {
        let fs = MemoryFs::default();
        let path = Path::new("/offsets");
        for (step, width) in [(3, 1), (344, 2), (20_000, 3), (4_000_000, 4)] {
            let offsets: Vec<u32> = (0..1000).map(|n| 4096 + n * step).collect();
            let mut widest = DistanceWidth::default();
            for offset in &offsets {
                widest.see(*offset);
            }
            assert_eq!(widest.bytes(), width);
            let salt = crate::index::blocks::Salt { bytes: [1; 8], keys: &[] };
            let mut out = BlockWriter::create(&fs, path, salt).unwrap();
            let mut writer = OffsetWriter::new(&out, width);
            for offset in &offsets {
                writer.push(&mut out, *offset).unwrap();
            }
            let ranges = writer.finish(&out);
            out.finish(*b"OFFSETS!", &[]).unwrap();
            let (blocks, _) = Blocks::open(&fs, path, *b"OFFSETS!", salt).unwrap().unwrap();
            for (local, offset) in (0..).zip(&offsets) {
                assert_eq!(ranges.offset(&blocks, local).unwrap(), *offset);
            }
        }
    }
}

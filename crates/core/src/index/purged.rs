//! The section of an index file that lists purged events. Offsets are stored only for events with a record.

use std::ops::Range;

use roaring::RoaringBitmap;

use super::blocks::{BlockWriter, Blocks};
use crate::codec::{u32_at, u64_at};
use crate::error::Result;

/// Number of events per row.
const GROUP: u32 = 64;
/// Bytes of a row: a bit for each event that has a record (8), and the number of records before (4).
const ROW: usize = 12;
/// Bytes of a block's row: local number of the first event of its frame (4), its offset (4).
const BLOCK_ROW: usize = 8;

/// The ranges of this section in the file's body. Both are empty if every event has a record.
#[derive(Debug, Clone, Default)]
pub(super) struct PurgedRanges {
    pub(super) rows: Range<usize>,
    /// The rows that locate these events' purge stubs in the log.
    pub(super) blocks: Range<usize>,
}

impl PurgedRanges {
    /// Number of records that precede an event's record. `None` if the event has no record.
    #[inline]
    pub(super) fn rank(&self, blocks: &Blocks, local: u32) -> Result<Option<u32>> {
        if self.rows.is_empty() {
            return Ok(Some(local));
        }
        let at = self.rows.start + (local / GROUP) as usize * ROW;
        let row = blocks.get(at..at + ROW)?;
        let (bits, own) = (u64_at(row, 0), 1 << (local % GROUP));
        let before = (bits & (own - 1)).count_ones();
        Ok((bits & own != 0).then(|| u32_at(row, 8) + before))
    }

    /// The events of a part with `count` events that have no record.
    pub(super) fn all(&self, blocks: &Blocks, count: u32) -> Result<RoaringBitmap> {
        let mut purged = RoaringBitmap::new();
        for (nth, at) in (0..).zip(self.rows.clone().step_by(ROW)) {
            let bits = !u64_at(blocks.get(at..at + ROW)?, 0);
            let first: u32 = nth * GROUP;
            if bits == u64::MAX {
                purged.insert_range(first..first + GROUP);
            } else {
                purged.extend((0..GROUP).filter(|bit| bits >> bit & 1 != 0).map(|bit| first + bit));
            }
        }
        purged.remove_range(count..);
        Ok(purged)
    }

    /// For each frame with purge stubs, the local number of its first event and the offset of the stubs.
    pub(super) fn blocks(&self, blocks: &Blocks) -> Result<Vec<(u32, u32)>> {
        let rows = blocks.get(self.blocks.clone())?;
        Ok(rows
            .as_chunks::<BLOCK_ROW>()
            .0
            .iter()
            .map(|row| (u32_at(row, 0), u32_at(row, 4)))
            .collect())
    }

    /// The entry of [`PurgedRanges::blocks`] for the frame that contains an event.
    pub(super) fn block_of(&self, blocks: &Blocks, local: u32) -> Result<Option<(u32, u32)>> {
        let row = |nth: usize| {
            let at = self.blocks.start + nth * BLOCK_ROW;
            blocks.get(at..at + BLOCK_ROW).map(|row| (u32_at(row, 0), u32_at(row, 4)))
        };
        let (mut low, mut high) = (0, self.blocks.len() / BLOCK_ROW);
        while low < high {
            let middle = low.midpoint(high);
            if row(middle)?.0 <= local { low = middle + 1 } else { high = middle }
        }
        low.checked_sub(1).map(row).transpose()
    }
}

/// Writes the section of a part with `count` events. `blocks` are as [`PurgedRanges::blocks`] returns them.
pub(super) fn put(
    out: &mut BlockWriter<'_>,
    count: u32,
    purged: &RoaringBitmap,
    blocks: impl Iterator<Item = (u32, u32)>,
) -> Result<PurgedRanges> {
    let start = out.position();
    if !purged.is_empty() {
        let (mut records, mut next) = (0_u32, purged.iter().peekable());
        for first in (0..count).step_by(GROUP as usize) {
            let mut bits = u64::MAX;
            while let Some(local) = next.next_if(|local| *local < first + GROUP) {
                bits &= !(1 << (local - first));
            }
            out.push(&bits.to_le_bytes())?;
            out.push(&records.to_le_bytes())?;
            records += bits.count_ones();
        }
    }
    let rows = start..out.position();
    for (first, offset) in blocks {
        out.push(&first.to_le_bytes())?;
        out.push(&offset.to_le_bytes())?;
    }
    Ok(PurgedRanges { blocks: rows.end..out.position(), rows })
}

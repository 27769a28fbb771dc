//! Preserves deletions during a repair, so that deleted events do not reappear.
//!
//! If the frame of a tombstone is damaged or cut off, the tombstone is rewritten from its copy: at its old
//! offset if it fits there, and otherwise at the end of the log. This module also calls a tombstone a *block*.

use std::collections::HashSet;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use super::changed::Change;
use super::plan::{Plan, edit};
use super::report::{Action, RepairStep};
use crate::error::Result;
use crate::format::checksum::Checksum;
use crate::format::events::FrameParts;
use crate::format::frame::{FrameHeader, FrameKind, build_plain};
use crate::format::published;
use crate::format::tombstone::{Removal, Tombstone};
use crate::host::random_uuid;
use crate::limits::SEGMENT_MIN_BYTES;
use crate::log::{CopiedBlock, End, FrameAddress, TombstoneSet, hide_removed, perhaps_emptied};
use crate::positions::Positions;
use crate::progress::Unobserved;
use crate::raw::RawStore;
use crate::segment::{HEADER_PAGE, ScanStep, Scanner, Segment, SegmentHeader, file_name};

/// All tombstones of a log, and where the log ends.
#[derive(Debug)]
pub(super) struct LogTombstones {
    all: Vec<CopiedBlock>,
    /// Tombstones whose frames are lost.
    pub(super) lost: Vec<CopiedBlock>,
    /// Purged events that no remaining tombstone covers.
    unexplained: Positions,
    end: End,
    /// Whether some tombstones may be missing from `all`.
    pub(super) may_lack: bool,
}

impl LogTombstones {
    pub(super) fn of(store: &RawStore) -> Result<Option<Self>> {
        let Some(end) = store.end_of_log() else { return Ok(None) };
        let all = store.copied_blocks()?;
        let lost = store.shared().layout().tombstones.restored_blocks().cloned().collect();
        let mut by_blocks = TombstoneSet::default();
        for one in &all {
            by_blocks.apply(&one.block, FrameAddress::default());
        }
        let unexplained = store.with_view(|view| {
            let mut found = TombstoneSet::clone(view.tombstones());
            hide_removed(&store.shared().layout(), &mut found, true)?;
            found.hidden.remove(&by_blocks.hidden);
            found.hidden.remove(&found.stubs);
            Ok(found.hidden)
        })?;
        // No MAC shows that the copy is complete, so a forger may have shortened it.
        let may_lack = store.shared().loses_deletions() || store.shared().integrity().is_some();
        Ok(Some(Self { all, lost, unexplained, end, may_lack }))
    }

    /// Returns the tombstones to add to a log that has `end` events and the tombstones `own`, so that it hides
    /// the same events as these do.
    fn missing_in(&self, own: &[CopiedBlock], end: u64) -> Vec<Tombstone> {
        let known: HashSet<_> = own.iter().map(CopiedBlock::key).collect();
        let all: HashSet<_> = self.all.iter().map(CopiedBlock::key).collect();
        let mut hidden = TombstoneSet::default();
        self.all.iter().for_each(|one| hidden.apply(&one.block, FrameAddress::default()));
        let mut missing = Vec::new();
        for one in self.all.iter().filter(|one| !known.contains(&one.key())) {
            let block = &one.block;
            // Skip a deletion that was undone. Keep an undo only if the log still has its deletion.
            let has_effect = if block.is_undone {
                known.contains(&(block.id, false))
            } else {
                !all.contains(&(block.id, true))
            };
            let mut positions = below(&block.positions, end);
            if block.is_undone {
                positions.remove(&hidden.covered(&block.removal, &positions));
            }
            // Anchors are kept, because the log needs them to confirm the retention rules.
            if has_effect && (!positions.is_empty() || block.is_only_anchor()) {
                let emptied = below(&block.emptied, end);
                missing.push(Tombstone { positions, emptied, ..block.clone() });
            }
        }
        let hides = |block: &&mut Tombstone| {
            !block.is_undone && !matches!(block.removal, Removal::Redact(_))
        };
        if let Some(last) = missing.iter_mut().rfind(hides)
            && self.all.iter().any(|one| one.base > end)
        {
            last.emptied.add(&perhaps_emptied(&hidden.hidden, end));
        }
        missing
    }
}

fn below(positions: &Positions, end: u64) -> Positions {
    Positions::from_sorted(positions.iter().take_while(|position| *position < end))
}

/// Appends a frame that has a tombstone and no events.
fn put_block(
    out: &mut Vec<u8>,
    (base, recorded_us): (u64, u64),
    block: &Tombstone,
    checksum: &Checksum,
    offset: u64,
) {
    let tombstone = &block.encode();
    let parts = FrameParts { base, recorded_us, tombstone, ..FrameParts::default() };
    parts.assemble(out, std::iter::empty(), checksum, (offset, 0), |_| {});
}

/// A damaged range between two intact frames, in which no event was lost.
struct Gap {
    offsets: Range<u64>,
    /// Position of the next event, and the recorded time of the frame before.
    base: u64,
    recorded_us: u64,
}

impl Gap {
    /// The gap at an offset of a segment.
    fn at(segment: &Arc<Segment>, offset: u64) -> Result<Option<Self>> {
        let header = &segment.header;
        let (mut base, mut recorded_us) = (header.base_position, header.created_us);
        let mut scanner = Scanner::new(segment, HEADER_PAGE, segment.file_length()?);
        while scanner.offset() < offset {
            let ScanStep::Frame(frame) = scanner.next()? else { return Ok(None) };
            base = frame.header.base + u64::from(frame.header.count);
            recorded_us = frame.header.recorded_us;
        }
        if scanner.offset() != offset || !scanner.resync()? {
            return Ok(None);
        }
        let offsets = offset..scanner.offset();
        let next = match scanner.next()? {
            ScanStep::Frame(frame) => frame.header.base,
            _ => return Ok(None),
        };
        Ok((next == base).then_some(Self { offsets, base, recorded_us }))
    }

    /// Re-encodes the tombstones that were in the gap. Returns `None` unless they fill it exactly.
    fn filled_with(&self, blocks: &[CopiedBlock], checksum: &Checksum) -> Option<Vec<u8>> {
        let mut out = Vec::new();
        for one in blocks.iter().filter(|one| one.base == self.base) {
            let offset = self.offsets.start + out.len() as u64;
            put_block(&mut out, (one.base, one.recorded_us), &one.block, checksum, offset);
        }
        (out.len() as u64 == self.length()).then_some(out)
    }

    /// Fills the gap with the given number of filler frames.
    fn filled_with_nothing(&self, frames: u64, checksum: &Checksum) -> Option<Vec<u8>> {
        let shortest = (checksum.header_len() + checksum.trailer_len()) as u64;
        let mut left = self.length();
        let mut out = Vec::new();
        for nth in (0..frames).rev() {
            let length = if nth == 0 { left } else { shortest };
            left = left.checked_sub(length)?;
            let body = vec![0; length.checked_sub(shortest)? as usize];
            let header =
                FrameHeader::without_events(FrameKind::NOTHING, self.base, self.recorded_us);
            let offset = self.offsets.start + out.len() as u64;
            out.extend(build_plain(header, &body, checksum, offset));
        }
        Some(out)
    }

    fn length(&self) -> u64 {
        self.offsets.end - self.offsets.start
    }
}

impl Plan {
    /// Returns replacements for damaged frames without events: the original tombstones, or else filler frames.
    pub(super) fn fill_gap(
        &self,
        segment: &Arc<Segment>,
        offset: u64,
    ) -> Result<Option<(Action, Vec<u8>)>> {
        let Some(gap) = Gap::at(segment, offset)? else { return Ok(None) };
        let checksum = &segment.checksum;
        let lost = self.known.as_ref().map_or_default(|known| known.lost.as_slice());
        if let Some(bytes) = gap.filled_with(lost, checksum) {
            return Ok(Some((Action::Deletions, bytes)));
        }
        let frames = self.frames_missing_in(segment)?;
        Ok(gap.filled_with_nothing(frames, checksum).map(|bytes| (Action::Clear, bytes)))
    }

    /// Number of frames that are missing in the first gap of a segment, as far as the next segment shows.
    fn frames_missing_in(&self, segment: &Arc<Segment>) -> Result<u64> {
        let Some(next) = self.next_header(segment.header.number)? else { return Ok(1) };
        let (mut frames, mut gaps) = (0, 0);
        let mut scanner = Scanner::new(segment, HEADER_PAGE, segment.file_length()?);
        loop {
            while let ScanStep::Frame(frame) = scanner.next()? {
                frames += frame.stands_for();
            }
            if !scanner.resync()? {
                break;
            }
            gaps += 1;
        }
        let all = next.base_log_index.saturating_sub(segment.header.base_log_index);
        Ok((all.saturating_sub(frames) + 1).saturating_sub(gaps).max(1))
    }

    /// Plans to append the tombstones that the repaired log lacks. Returns whether there were any.
    pub(super) fn restore_deletions(&mut self, repaired: &LogTombstones) -> Result<bool> {
        let Some(known) = &self.known else { return Ok(false) };
        let mut missing = known.missing_in(&repaired.all, repaired.end.next_position());
        if missing.is_empty() && !repaired.unexplained.is_empty() {
            missing.push(self.deletion_of(&repaired.unexplained)?);
        }
        if missing.is_empty() {
            return Ok(false);
        }
        let end = &repaired.end;
        let (segment, offset, frames) = (end.segment(), end.offset(), end.frames());
        let next_position = end.next_position();
        let put = |checksum: &Checksum, offset: u64| {
            let mut out = Vec::new();
            for block in &missing {
                let at = offset + out.len() as u64;
                put_block(&mut out, (next_position, frames.recorded_us), block, checksum, at);
            }
            out
        };
        let (number, offset, path) = if end.is_sealed() {
            let log_index = segment.header.base_log_index + frames.frames + 1;
            let start = (next_position, log_index, frames.recorded_us);
            let path =
                self.start_segment(&segment.header, start, |checksum| put(checksum, HEADER_PAGE))?;
            (segment.header.number + 1, HEADER_PAGE, path)
        } else {
            let frames = put(&segment.checksum, offset);
            edit(&mut self.changes, &segment.path, |edit| {
                edit.zeros_from = Some(edit.zeros_from.map_or(offset, |from| from.min(offset)));
                edit.pieces.insert(offset, frames);
            });
            (segment.header.number, offset, segment.path.clone())
        };
        // `HEAD` still points to the old end of the log.
        self.changes.insert(self.directory.join(published::NAME), Change::Remove);
        let (action, file) = (Action::Deletions, self.name_of(&path));
        self.steps.push(RepairStep { action, segment: number, offset, length: 0, file });
        Ok(true)
    }

    /// Creates a deletion for purged events whose original tombstone is lost.
    fn deletion_of(&self, positions: &Positions) -> Result<Tombstone> {
        let store = self.open_changed(&Unobserved)?;
        let emptied = store.with_view(|view| {
            let mut found = TombstoneSet::clone(view.tombstones());
            hide_removed(&store.shared().layout(), &mut found, true)?;
            Ok(found.emptied.common(positions))
        })?;
        Ok(Tombstone {
            removal: Removal::Delete,
            is_undone: false,
            id: random_uuid(&*self.host),
            events: positions.len(),
            entities: 0,
            positions: positions.clone(),
            emptied,
        })
    }

    /// Plans and lists a new segment after a sealed one. `start` has its first position, its log index and its time.
    pub(super) fn start_segment(
        &mut self,
        before: &SegmentHeader,
        (base_position, base_log_index, created_us): (u64, u64, u64),
        frames: impl FnOnce(&Checksum) -> Vec<u8>,
    ) -> Result<PathBuf> {
        let number = before.number + 1;
        let header = SegmentHeader {
            number,
            first_number: number,
            base_position,
            base_log_index,
            created_us,
            ..SegmentHeader::first(before.store_id, &*self.host)
        };
        let header = self.protect(header);
        let mut bytes = header.encode();
        bytes.extend(frames(&header.checksum(self.integrity.as_ref())));
        bytes.resize(bytes.len().max(SEGMENT_MIN_BYTES as usize), 0);
        let path = self.segments().join(file_name(number, 1));
        self.changes.insert(path.clone(), Change::Replace(bytes.into()));
        self.change_manifest(|manifest| {
            if !manifest.lists(number) {
                manifest.segments.push((number, 1));
            }
        })?;
        Ok(path)
    }
}

//! Verified reads for copying a segment, so that damage is never propagated to the copy.

use std::io::ErrorKind;
use std::ops::Range;
use std::sync::Arc;

use super::{HEADER_PAGE, ScanStep, Scanner, Segment, SegmentHeader};
use crate::codec::u32_at;
use crate::error::{AtPath, Result};
use crate::format::frame::{CheckedFrame, Frame, FrameKind, HEADER_LEN};
use crate::fs::{File, UNREADABLE, is_unreadable, read_exact_at};
use crate::limits::FRAME_MAX_BYTES;

const PIECE: u64 = 1 << 20;

impl Segment {
    /// Offset after the seal, which the segment's index may leave out.
    pub(crate) fn end_of_seal(self: &Arc<Self>) -> Result<u64> {
        let end = self.end();
        if self.has_seal_at(end)? {
            return Ok(end + self.checksum.seal_len());
        }
        match end.checked_sub(self.checksum.seal_len()) {
            Some(seal) if seal >= HEADER_PAGE && self.has_seal_at(seal)? => Ok(end),
            _ => Err(self.damaged(end, 0, "the segment has a successor but no seal")),
        }
    }

    /// Reads a sealed segment, and returns whether all frames up to its seal are intact.
    pub(crate) fn is_intact(self: &Arc<Self>) -> Result<bool> {
        let mut scanner = Scanner::new(self, HEADER_PAGE, self.file_length()?);
        while let ScanStep::Frame(frame) = scanner.next()? {
            if frame.header.kind == FrameKind::SEAL {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the file length for a copy that ends at `end`, leaving room for a writer to add the
    /// seal.
    pub(crate) fn with_room_for_seal(&self, end: u64) -> u64 {
        (end + self.checksum.seal_len()).next_multiple_of(HEADER_PAGE)
    }

    pub(crate) fn has_seal_at(self: &Arc<Self>, offset: u64) -> Result<bool> {
        let mut scanner = Scanner::new(self, offset, offset + self.checksum.seal_len());
        Ok(
            matches!(scanner.next()?, ScanStep::Frame(frame) if frame.header.kind == FrameKind::SEAL),
        )
    }

    /// Reads the header page from the segment's file, and fails unless it is intact.
    pub(crate) fn verified_header_page(&self, from: &dyn File) -> Result<Vec<u8>> {
        let mut page = vec![0; HEADER_PAGE as usize];
        let is_intact = read_exact_at(from, &mut page, 0).is_ok()
            && SegmentHeader::decode_whole(&page).as_ref() == Some(&self.header)
            && SegmentHeader::is_authentic(&page, &self.checksum);
        let reason = "the header page does not match its CRC";
        if is_intact { Ok(page) } else { Err(self.damaged(0, HEADER_PAGE, reason)) }
    }

    /// Reads and verifies the first frames of a range, about a mebibyte, from the segment's file or a copy of it.
    /// Returns their length.
    pub(crate) fn read_verified_frames(
        &self,
        from: &dyn File,
        range: Range<u64>,
        buffer: &mut Vec<u8>,
    ) -> Result<usize> {
        self.visit_verified_frames(from, range, buffer, |_| {})
    }

    /// Like [`Segment::read_verified_frames`], and calls `visit` with each frame.
    pub(super) fn visit_verified_frames(
        &self,
        from: &dyn File,
        Range { start, end }: Range<u64>,
        buffer: &mut Vec<u8>,
        mut visit: impl FnMut(&Frame<'_>),
    ) -> Result<usize> {
        let left = (end - start) as usize;
        let read = |buffer: &mut Vec<u8>, range: Range<usize>| {
            buffer.resize(buffer.len().max(range.end), 0);
            let (offset, length) = (start + range.start as u64, range.len() as u64);
            read_exact_at(from, buffer.get_mut(range).unwrap_or_default(), offset).or_else(
                |error| match error.kind() {
                    ErrorKind::UnexpectedEof => Err(self.damaged(
                        offset,
                        length,
                        "the file is shorter than what was written",
                    )),
                    _ if is_unreadable(&error) => Err(self.damaged(offset, length, UNREADABLE)),
                    _ => Err(error).at(&self.path),
                },
            )
        };
        let (mut verified, mut filled) = (0, left.min(PIECE as usize));
        read(buffer, 0..filled)?;
        while verified < filled && (verified + HEADER_LEN <= filled || filled == left) {
            let offset = start + verified as u64;
            let length = (u64::from(u32_at(buffer, verified)).min(FRAME_MAX_BYTES)) as usize;
            let end = left.min(verified + length.max(HEADER_LEN));
            if end > filled {
                read(buffer, filled..end)?;
                filled = end;
            }
            let bytes = buffer.get(verified..end).unwrap_or_default();
            let checked = CheckedFrame::check(bytes, &self.checksum, offset)
                .map_err(|reason| self.damaged(offset, (end - verified) as u64, reason))?;
            let frame = checked.over(bytes);
            self.note_envelopes(&frame);
            visit(&frame);
            verified = end;
        }
        Ok(verified)
    }
}

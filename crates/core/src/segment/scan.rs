//! Reads a segment frame by frame, for recovery, index building, verification and following a live
//! writer. It uses read calls instead of the map, so that unreadable bytes are reported as damage
//! and do not crash the process.

use std::sync::Arc;

use super::{HEADER_PAGE, Segment};
use crate::error::{AtPath, Result};
use crate::format::frame::{ALIGNMENT, CheckedFrame, Frame, FrameHeader, HEADER_LEN};
use crate::fs::{File, UNREADABLE, UNREADABLE_BYTES, read_around};

/// Bytes read at once. The first chunk is small, because often only one frame or the log's end is
/// after the offset.
const FIRST_CHUNK: usize = 16 << 10;
const CHUNK: usize = 1 << 20;

/// The result of reading at the scanner's offset.
#[derive(Debug)]
pub(crate) enum ScanStep<'a> {
    /// An intact frame; the scanner moved past it.
    Frame(Frame<'a>),
    /// Zeros: the log's end, or a hole in it.
    Zeros,
    /// Bytes that are not an intact frame.
    Damaged(&'static str),
    /// The scan has reached its limit.
    Limit,
}

/// Reads frames from an offset up to a limit.
#[derive(Debug)]
pub(crate) struct Scanner {
    segment: Arc<Segment>,
    /// Opened on the first read.
    file: Option<Arc<dyn File>>,
    offset: u64,
    limit: u64,
    buffer: Vec<u8>,
    /// Bytes to read at once the next time.
    chunk: usize,
    /// Offset in the segment of the buffer's first byte.
    buffered_at: u64,
    /// Offsets at which the buffer was left zero, because the device could not read them; see
    /// [`read_around`].
    unreadable: Vec<u64>,
    met_unreadable: bool,
}

impl Scanner {
    pub(crate) fn new(segment: &Arc<Segment>, offset: u64, limit: u64) -> Self {
        debug_assert!(offset >= HEADER_PAGE);
        Self {
            segment: Arc::clone(segment),
            file: None,
            offset,
            limit,
            buffer: Vec::new(),
            chunk: FIRST_CHUNK,
            buffered_at: offset,
            unreadable: Vec::new(),
            met_unreadable: false,
        }
    }

    /// Disables read-ahead, which could needlessly fetch the frames around a tombstone from cold
    /// storage.
    pub(crate) fn without_read_ahead(self) -> Self {
        Self { chunk: 0, ..self }
    }

    /// Offset of the next frame.
    pub(crate) fn offset(&self) -> u64 {
        self.offset
    }

    /// Whether the device has failed to read some of the bytes so far.
    pub(crate) fn met_unreadable(&self) -> bool {
        self.met_unreadable
    }

    /// Moves to an offset at which a frame starts.
    pub(crate) fn seek(&mut self, offset: u64) {
        self.offset = offset;
    }

    /// Reads the frame at the current offset, if there is one.
    pub(crate) fn next(&mut self) -> Result<ScanStep<'_>> {
        let available = self.limit.saturating_sub(self.offset);
        if available < HEADER_LEN as u64 {
            return Ok(ScanStep::Limit);
        }
        let (offset, checksum) = (self.offset, self.segment.checksum.clone());
        let head = self.fill(HEADER_LEN)?;
        let Some(head) = head.first_chunk::<HEADER_LEN>().copied() else {
            return Ok(ScanStep::Damaged("the file ends within a frame's header"));
        };
        if head.iter().all(|byte| *byte == 0) && !self.is_unreadable(offset, HEADER_LEN) {
            return Ok(ScanStep::Zeros);
        }
        let Some(header) = FrameHeader::decode(&head, &checksum, offset) else {
            let reason = "the frame's header does not match its CRC";
            return Ok(self.damaged(offset, HEADER_LEN, reason));
        };
        if u64::from(header.length) > available {
            return Ok(ScanStep::Damaged("the frame reaches past the end of the segment"));
        }
        let length = header.length as usize;
        match CheckedFrame::check(self.fill_at(offset, length)?, &checksum, offset) {
            Err(reason) => Ok(self.damaged(offset, length, reason)),
            Ok(checked) => {
                self.offset += u64::from(header.length);
                Ok(ScanStep::Frame(checked.over(self.fill_at(offset, length)?)))
            }
        }
    }

    /// Moves to the next offset with an intact frame. False if there is none.
    pub(crate) fn resync(&mut self) -> Result<bool> {
        let checksum = self.segment.checksum.clone();
        let mut at = (self.offset + 1).next_multiple_of(ALIGNMENT);
        while at + HEADER_LEN as u64 <= self.limit {
            let window = (self.limit - at).min(CHUNK as u64) as usize;
            let bytes = self.fill_at(at, window)?;
            if bytes.len() < HEADER_LEN {
                break;
            }
            let mut candidates = Vec::new();
            let mut ahead = 0;
            while let Some(head) = bytes.get(ahead..).and_then(<[u8]>::first_chunk::<HEADER_LEN>) {
                if FrameHeader::may_be(head)
                    && FrameHeader::decode(head, &checksum, at + ahead as u64).is_some()
                {
                    candidates.push(at + ahead as u64);
                }
                ahead += ALIGNMENT as usize;
            }
            for candidate in candidates {
                self.offset = candidate;
                if matches!(self.next()?, ScanStep::Frame(_)) {
                    self.offset = candidate;
                    return Ok(true);
                }
            }
            at += ahead as u64;
        }
        self.offset = self.limit;
        Ok(false)
    }

    /// Reports damage with a reason, or as unreadable if the device could not read all of the
    /// range.
    fn damaged(&self, offset: u64, length: usize, reason: &'static str) -> ScanStep<'static> {
        ScanStep::Damaged(if self.is_unreadable(offset, length) { UNREADABLE } else { reason })
    }

    fn is_unreadable(&self, offset: u64, length: usize) -> bool {
        let end = offset + length as u64;
        self.unreadable.iter().any(|at| *at < end && offset < at + UNREADABLE_BYTES)
    }

    /// Returns at least `length` bytes at the current offset, unless the file ends before.
    fn fill(&mut self, length: usize) -> Result<&[u8]> {
        self.fill_at(self.offset, length)
    }

    fn fill_at(&mut self, offset: u64, length: usize) -> Result<&[u8]> {
        let start = offset.wrapping_sub(self.buffered_at) as usize;
        let buffered = offset >= self.buffered_at
            && start.checked_add(length).is_some_and(|end| end <= self.buffer.len());
        if !buffered {
            let left = self.limit.saturating_sub(offset);
            let wanted = (length.max(self.chunk) as u64).min(left) as usize;
            self.chunk = (self.chunk * 4).min(CHUNK);
            self.buffer.resize(wanted, 0);
            self.unreadable.clear();
            let file = match &mut self.file {
                Some(file) => file,
                none => none.insert(self.segment.file()?),
            };
            let read = read_around(&**file, &mut self.buffer, offset, &mut self.unreadable);
            self.buffer.truncate(read.at(&self.segment.path)?);
            if !self.unreadable.is_empty() {
                self.segment.avoid_map();
                self.met_unreadable = true;
            }
            self.buffered_at = offset;
        }
        let start = (offset - self.buffered_at) as usize;
        let end = (start + length).min(self.buffer.len());
        Ok(self.buffer.get(start..end).unwrap_or_default())
    }
}

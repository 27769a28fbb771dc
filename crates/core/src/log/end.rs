//! The end of the log, where the next frame goes.

use std::sync::Arc;

use super::tombstones::FrameAddress;
use crate::error::Result;
use crate::format::frame::HEADER_LEN;
use crate::index::{FrameScanResult, FrameTotals, IndexFile, Tail};
use crate::segment::{HEADER_PAGE, Segment};

/// The end of the log. Recovery finds it, the writer moves it with each frame, and a tailer moves it to
/// what the writer has published.
///
/// Invariants: offsets only grow within a segment; the next position is the base of the tail plus
/// its events; nothing but the next segment follows a seal.
#[derive(Debug, Clone)]
pub(crate) struct End {
    segment: Arc<Segment>,
    /// End of the last frame in the segment.
    offset: u64,
    /// Position of the next event.
    next_position: u64,
    /// Indexes the newest events of the segment.
    tail: Arc<Tail>,
    /// The number of frames in the segment, their running hash, and the last one's recorded time.
    frames: FrameTotals,
    /// The segment has its seal, but no successor yet.
    sealed: bool,
}

impl End {
    /// Builds the end that a scan of the last segment found.
    pub(crate) fn found(tail: Arc<Tail>, scanned: &FrameScanResult, frames: FrameTotals) -> Self {
        let end = Self {
            segment: Arc::clone(tail.segment()),
            offset: scanned.end,
            next_position: scanned.next_position,
            tail,
            frames,
            sealed: scanned.sealed,
        };
        end.check();
        end
    }

    pub(crate) fn segment(&self) -> &Arc<Segment> {
        &self.segment
    }

    pub(crate) fn offset(&self) -> u64 {
        self.offset
    }

    pub(crate) fn next_position(&self) -> u64 {
        self.next_position
    }

    pub(crate) fn tail(&self) -> &Arc<Tail> {
        &self.tail
    }

    pub(crate) fn frames(&self) -> FrameTotals {
        self.frames
    }

    pub(crate) fn is_sealed(&self) -> bool {
        self.sealed
    }

    /// The address of the next frame.
    pub(crate) fn next_frame(&self) -> FrameAddress {
        (self.segment.header.number, self.offset as u32)
    }

    /// Returns this end as a point in the log.
    pub(crate) fn reached(&self) -> LogPoint {
        let segment = Arc::clone(&self.segment);
        LogPoint { segment, offset: self.offset, next_position: self.next_position }
    }

    /// Moves past a frame that this writer wrote. The tail has its events already.
    pub(crate) fn append(&mut self, frame: &[u8], events: u64, recorded_us: u64) {
        let header = frame.first_chunk().copied().unwrap_or([0; HEADER_LEN]);
        self.frames.running.add((header, last_crc(frame)));
        self.frames.frames += 1;
        self.move_past(frame, events, recorded_us);
    }

    /// Moves past a seal that this writer wrote. Only [`End::rotate`] may follow.
    pub(crate) fn seal(&mut self, frame: &[u8], recorded_us: u64) {
        self.move_past(frame, 0, recorded_us);
        self.sealed = true;
    }

    fn move_past(&mut self, frame: &[u8], events: u64, recorded_us: u64) {
        debug_assert!(!self.sealed, "nothing is written after a seal");
        debug_assert!(recorded_us >= self.frames.recorded_us, "recorded times never go back");
        self.offset += frame.len() as u64;
        self.next_position += events;
        self.frames.recorded_us = recorded_us;
        self.segment.advance(self.offset);
        self.tail.cover(self.offset, last_crc(frame));
        self.check();
    }

    /// Advances past frames written by another process. A scan has already added them to the tail
    /// and counted them in `frames`.
    pub(crate) fn follow(&mut self, frames: FrameTotals, sealed: bool) {
        self.offset = self.offset.max(self.tail.extent().end);
        self.next_position = self.tail.base() + u64::from(self.tail.count());
        self.frames = frames;
        self.sealed = sealed;
        if sealed {
            self.segment.set_sealed();
        }
    }

    /// Skips to the end of a sealed segment that is read by its index instead of its frames.
    pub(crate) fn skip_to(&mut self, index: &IndexFile) {
        self.segment = Arc::clone(index.segment());
        self.offset = index.extent().end;
        self.next_position = index.summary().next_position();
        self.frames = index.totals();
        self.sealed = true;
        self.begin_tail();
        self.check();
    }

    /// Continues in a new segment whose header is already written. Returns the previous segment.
    pub(crate) fn rotate(&mut self, segment: Arc<Segment>) -> Result<Arc<Segment>> {
        debug_assert!(self.sealed, "a segment ends with its seal");
        let running = segment.first_hash()?;
        segment.advance(HEADER_PAGE);
        self.frames = FrameTotals { frames: 0, running, ..self.frames };
        self.offset = HEADER_PAGE;
        self.sealed = false;
        let before = std::mem::replace(&mut self.segment, segment);
        before.set_sealed();
        self.begin_tail();
        Ok(before)
    }

    /// Begins an empty tail here, and returns the tail before it.
    pub(crate) fn begin_tail(&mut self) -> Arc<Tail> {
        let tail = Tail::new(&self.segment, self.next_position, self.offset);
        std::mem::replace(&mut self.tail, Arc::new(tail))
    }

    fn check(&self) {
        debug_assert_eq!(
            self.next_position,
            self.tail.base() + u64::from(self.tail.count()),
            "the next position follows the tail's events"
        );
    }
}

fn last_crc(frame: &[u8]) -> u32 {
    frame.last_chunk().map_or(0, |crc| u32::from_le_bytes(*crc))
}

/// A frame boundary in the log, such as the point up to which it is written, synced or read.
#[derive(Debug, Clone)]
pub(crate) struct LogPoint {
    pub(crate) segment: Arc<Segment>,
    /// The offset after the last frame before this point.
    pub(crate) offset: u64,
    /// Position of the next event.
    pub(crate) next_position: u64,
}

impl LogPoint {
    pub(super) fn covers(&self, other: &Self) -> bool {
        let point = |reached: &Self| (reached.segment.header.number, reached.offset);
        point(self) >= point(other)
    }
}

//! Segment rotation. The writer first writes and syncs the old segment's seal, then the new
//! segment's header.

use std::sync::Arc;

use super::appender::{Appender, SpaceRequest};
use super::release::Release;
use crate::error::{AtPath, Error, Result};
use crate::format::frame::{self, FrameHeader, FrameKind, Seal};
use crate::index::Part;
use crate::limits::SEGMENT_MIN_BYTES;
use crate::maintenance::thread::{Allocation, Job, Spare};
use crate::segment::{HEADER_PAGE, Segment, SegmentHeader};

/// Each segment is larger than the last by this factor, up to the largest size, so that a small
/// store stays small.
const GROWTH: u64 = 8;

/// Size of a segment that is made of borrowed space.
const BORROWED_BYTES: u64 = 128 << 10;

/// Size of a segment that follows one of `size`.
pub(crate) fn size_after(size: u64, max: u64) -> u64 {
    size.saturating_mul(GROWTH).min(max)
}

impl Appender {
    /// Bytes that the seal of the active segment takes.
    pub(super) fn seal_len(&self) -> u64 {
        self.end.segment().checksum.seal_len()
    }

    pub(super) fn next_size(&self) -> u64 {
        size_after(self.size, self.shared.options.segment_max_bytes)
    }

    /// Switches to a new segment with room for a frame of `bound` bytes. Failing to create its file
    /// leaves the log intact, and the next append tries again. Failing to write the seal poisons
    /// the store.
    pub(super) fn rotate(
        &mut self,
        bound: u64,
        recorded_us: u64,
        release: &mut Release,
    ) -> Result<()> {
        // The previous group may have failed to sync while this thread waited. Nothing may be
        // written after such a failure.
        if let Some(error) = self.shared.poisoned() {
            return Err(error);
        }
        self.check_watermarks().map_err(|error| self.poison(&error, release))?;
        if !self.may_borrow {
            self.maintenance.check_unwritten_tails()?;
        }
        // The spare is requested again after the next write, whether this succeeds or not.
        self.spare_requested = false;
        let spare = self.take_spare(bound)?;
        if !self.end.is_sealed() {
            self.seal(recorded_us).map_err(|error| self.poison(&error, release))?;
        }
        self.start_segment(&spare, recorded_us, release)
    }

    /// Returns the next segment's file, with room for a frame of `bound` bytes. It is smaller than
    /// usual if the disk has no space for the usual size and the reserve that it needs.
    pub(super) fn take_spare(&mut self, bound: u64) -> Result<Spare> {
        let needed = HEADER_PAGE + bound + self.seal_len();
        let least = SEGMENT_MIN_BYTES.max(needed);
        // If no frame is waiting, the segment may be nearly empty and sealed only for compaction.
        // The next one need not be larger then.
        let is_early = bound == 0 && self.end.offset() < self.size / 2;
        let usual = if is_early { self.size } else { self.next_size() };
        let (mut size, mut how) = (usual.max(least), Allocation::Covered);
        let may_borrow = self.may_borrow() && self.shared.fs.may_fill();
        loop {
            match self.maintenance.take_spare(self.end.segment().header.number + 1, size, how) {
                Err(Error::DiskFull { .. }) if size > least => size = (size / GROWTH).max(least),
                Err(Error::DiskFull { .. }) if may_borrow && how == Allocation::Covered => {
                    (size, how) = (BORROWED_BYTES.max(needed), Allocation::Borrowed);
                }
                made => {
                    self.unmet = made.is_err().then_some(SpaceRequest::Segment(bound));
                    if made.is_ok() && !self.shared.options.is_inner {
                        self.is_borrowed = how == Allocation::Borrowed;
                    }
                    return made;
                }
            }
        }
    }

    fn poison(&self, error: &Error, release: &Release) -> Error {
        self.shared.poison(&error.to_string());
        release.store_published(false);
        self.shared.poisoned().unwrap_or(Error::Closed)
    }

    /// Writes the seal and syncs. From then on the segment is immutable.
    fn seal(&mut self, recorded_us: u64) -> Result<()> {
        let (segment, next_position) = (self.end.segment(), self.end.next_position());
        let frames = self.end.frames();
        let seal = Seal {
            events: next_position - segment.header.base_position,
            next_position,
            frames: frames.frames,
            hash: frames.running.0,
        };
        let header = FrameHeader {
            length: 0,
            kind: FrameKind::SEAL,
            flags: 0,
            base: next_position,
            count: 0,
            durable_upto: self.durable.synced_upto(segment) as u32,
            purged: 0,
            recorded_us,
        };
        let (body, offset) = (seal.encode_body(), self.end.offset());
        let frame = frame::build_plain(header, &body, &segment.checksum, offset);
        self.write_frame(&frame)?;
        self.end.seal(&frame, recorded_us);
        self.durable.set_written(self.end.reached());
        self.durable.sync()?;
        // Nothing fits after a seal.
        self.size = self.end.offset();
        Ok(())
    }

    fn start_segment(
        &mut self,
        spare: &Spare,
        recorded_us: u64,
        release: &mut Release,
    ) -> Result<()> {
        let before = &self.end.segment().header;
        let mut salt = [0; 8];
        self.shared.host.random(&mut salt);
        let header = SegmentHeader {
            store_id: self.shared.store_id,
            number: before.number + 1,
            first_number: before.number + 1,
            generation: 1,
            base_position: self.end.next_position(),
            base_log_index: before.base_log_index + self.end.frames().frames + 1,
            salt,
            created_us: recorded_us,
            is_compacted: false,
            is_thinned: false,
            is_salvaged: false,
            read_only: false,
            protected: None,
        };
        let integrity = self.shared.integrity();
        let header = header
            .protected_by(integrity, self.shared.layout().protected_from().unwrap_or(u64::MAX));
        let page = header.encode();
        let written = spare.file.write_at(&page, 0).and_then(|()| spare.file.sync());
        written.at(&spare.path)?;
        let segment =
            Arc::new(Segment::new(header, &page, &spare.path, Arc::clone(&spare.file), integrity)?);
        let totals = self.end.frames();
        let sealed = self.end.rotate(Arc::clone(&segment))?;
        let tail = Arc::clone(self.end.tail());
        self.shared.change_layout(|layout| {
            layout.segments.push(segment);
            layout.parts.push(Part::Tail(tail));
        });
        self.maintenance.queue_job(Job::Seal { segment: sealed, totals });
        self.maintenance.wait_for_backlog();
        self.size = spare.size;
        self.zeros_end = HEADER_PAGE;
        self.covered_end = 0;
        self.spare_requested = false;
        let reached = self.end.reached();
        self.durable.set_started(&reached);
        release.publish(reached);
        Ok(())
    }
}

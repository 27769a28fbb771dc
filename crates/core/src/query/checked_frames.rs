//! Remembers the frames of a segment whose definitions a scan has checked.

use std::ops::Range;

use super::definition_cache::FrameInfo;
use crate::segment::Segment;

/// The consecutive frames of a segment that a scan has read. Their definitions were checked when
/// the scan reached each frame, so records after them need not check the definitions that they
/// refer to.
#[derive(Debug, Default)]
pub(super) struct CheckedFrames {
    /// Serial number of the segment, or 0 before the first frame.
    serial: u32,
    offsets: Range<u32>,
    /// The last frame with a damaged definition, by serial number and offset.
    damaged: (u32, u32),
}

impl CheckedFrames {
    /// The range of offsets in a segment within which all definitions are intact.
    #[inline]
    pub(super) fn of(&self, segment: &Segment) -> Range<u32> {
        if self.serial == segment.serial { self.offsets.clone() } else { 0..0 }
    }

    /// Adds the frame that starts at an offset, after checking its definitions. A frame with a
    /// damaged definition is left out, and then each record checks the definitions that it needs.
    #[inline]
    pub(super) fn enter(&mut self, segment: &Segment, start: u64, frame: &FrameInfo) {
        let end = start + u64::from(frame.length);
        let (Ok(start), Ok(end)) = (u32::try_from(start), u32::try_from(end)) else {
            return;
        };
        let checked = self.of(segment);
        if checked.contains(&start) || self.damaged == (segment.serial, start) {
            return;
        }
        if frame.has_definitions && segment.check_definitions(start).is_err() {
            self.damaged = (segment.serial, start);
            return;
        }
        self.serial = segment.serial;
        self.offsets = if checked.end == start { checked.start..end } else { start..end };
    }
}

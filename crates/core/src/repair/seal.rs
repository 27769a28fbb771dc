//! The seal of a segment, computed again from its frames.

use std::sync::Arc;

use crate::error::Result;
use crate::format::frame::{FrameHeader, FrameKind, Seal, build_plain};
use crate::limits::SEGMENT_MAX_BYTES;
use crate::segment::{HEADER_PAGE, ScanStep, Scanner, Segment, SegmentHeader};

/// Computes the seal that belongs at an offset. The next segment has to continue exactly where the
/// frames before the offset end, which proves that none of them is missing.
pub(super) fn from_frames(
    segment: &Arc<Segment>,
    offset: u64,
    next: &SegmentHeader,
) -> Result<Option<Vec<u8>>> {
    let mut running = segment.first_hash()?;
    let (mut frames, mut position, mut recorded_us) = (0, segment.header.base_position, 0);
    let mut scanner = Scanner::new(segment, HEADER_PAGE, offset);
    while let ScanStep::Frame(frame) = scanner.next()? {
        running.add(frame.fingerprint());
        frames += frame.stands_for();
        position = frame.header.base + u64::from(frame.header.count);
        recorded_us = frame.header.recorded_us;
    }
    let follows = scanner.offset() == offset
        && next.follows(&segment.header)
        && next.base_position == position
        && next.base_log_index == segment.header.base_log_index + frames + 1;
    if !follows || offset + segment.checksum.seal_len() > SEGMENT_MAX_BYTES {
        return Ok(None);
    }
    let events = position - segment.header.base_position;
    let seal = Seal { events, next_position: position, frames, hash: running.0 };
    let header = FrameHeader {
        length: 0,
        kind: FrameKind::SEAL,
        flags: 0,
        base: position,
        count: 0,
        durable_upto: u32::try_from(offset).unwrap_or(0),
        purged: 0,
        recorded_us,
    };
    Ok(Some(build_plain(header, &seal.encode_body(), &segment.checksum, offset)))
}

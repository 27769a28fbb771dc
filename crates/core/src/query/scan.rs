//! Scans the log: reads its records one after another. Records of the same frame are read in one
//! piece.

use super::batch::{BatchBuilder, RecordContext};
use super::checked_frames::CheckedFrames;
use super::definition_cache::FrameInfo;
use super::found_event::{FoundEvent, find_event, pack};
use super::hit::Hit;
use super::recent::RecentLinks;
use crate::error::Result;
use crate::format::record::{self, Record};
use crate::fs::{Moment, wait_policy};
use crate::index::Part;
use crate::log::{RecordPrefix, View};
use crate::segment::{SHORT_RECORD, Segment};

/// Bytes of a segment that are read in one piece.
const RUN: u64 = 64 << 10;
/// Bytes that a scan requests from the disk at a time. It requests two more pieces when it reaches
/// the last one requested.
const PIECE: u64 = 2 << 20;

/// The state of a scan.
#[derive(Debug, Default)]
pub(super) struct Scan {
    following: Option<NextRecord>,
    /// Frames whose definitions are checked.
    checked: CheckedFrames,
    /// The serial number of the segment being read ahead, and the offset up to which it was requested.
    requested: Option<(u32, u64)>,
}

/// The location just after the last record read, where the frame's next record starts if there is one.
#[derive(Debug, Clone, Copy)]
struct NextRecord {
    part: usize,
    position: u64,
    offset: u64,
    /// Offset of the frame.
    start: u64,
    frame: FrameInfo,
    /// Length of the last record read.
    length: u64,
}

impl NextRecord {
    /// Whether the next record is that of the event at this position.
    fn is(&self, part: usize, position: u64) -> bool {
        self.part == part && self.position == position && position < self.frame.end
    }
}

impl Scan {
    /// Prepares the scan for a follower's next step, whose view may have different parts. It keeps the
    /// checked definitions and the read-ahead state.
    pub(super) fn next_step(self) -> Self {
        Self { following: None, ..self }
    }

    /// Packs the next hit. If it follows the last one in the same frame, its offset is known
    /// without the index.
    pub(super) fn pack_next(
        &mut self,
        view: &View,
        builder: &mut BatchBuilder,
        recent: Option<&mut RecentLinks>,
        hit: Hit,
    ) -> Result<()> {
        let part = view.parts().get(hit.part).ok_or_else(|| view.hole_error(view.end()))?;
        let (segment, position) = (part.segment(), part.base() + u64::from(hit.local));
        let offset = match self.following.take() {
            Some(next) if next.is(hit.part, position) => u32::try_from(next.offset).ok(),
            _ => part.offset(hit.local)?,
        };
        let may_wait = !wait_policy::must_not_wait();
        if let Some(offset) = offset.filter(|_| may_wait) {
            request_next(&mut self.requested, segment, u64::from(offset));
        }
        let prefix = RecordPrefix::of(part, hit.local, offset)?;
        let event = find_event(&prefix, builder.definitions())?;
        let FoundEvent { found, frame, .. } = &event;
        let start = found.offset.saturating_sub(found.distance().into());
        event.pack(view, builder, recent, &self.checked)?;
        let length = (found.bytes().len() + segment.checksum.mac_len()) as u64;
        let (part, position, frame) = (hit.part, position + 1, *frame);
        let offset = found.offset + length;
        self.following = Some(NextRecord { part, position, offset, start, frame, length });
        Ok(())
    }

    /// Packs up to `most` further events from the same frame, while the batch is below `limit` bytes and
    /// the records are intact. Returns the number packed.
    ///
    /// The error of a damaged record comes with the next call of [`Scan::pack_next`].
    pub(super) fn pack_following(
        &mut self,
        view: &View,
        builder: &mut BatchBuilder,
        mut recent: Option<&mut RecentLinks>,
        most: u64,
        limit: usize,
    ) -> u64 {
        let Some(NextRecord { part, position, offset, start, frame, length }) = &mut self.following
        else {
            return 0;
        };
        let Some(segment) = view.parts().get(*part).map(Part::segment) else {
            return 0;
        };
        self.checked.enter(segment, *start, frame);
        // Without memory mapping, reading a range copies it, which would be wasted on large records.
        if *length > RUN / 2 {
            return 0;
        }
        let most = most.min(frame.end.saturating_sub(*position));
        let length = most.saturating_mul(SHORT_RECORD).min(RUN).min(segment.end() - *offset);
        let Ok(Some(bytes)) = segment.bytes_to_check(*offset, length as usize) else {
            return 0;
        };
        let mut rest = &*bytes;
        let (mut packed, mut checked) = (0, 0);
        while packed < most && builder.length() < limit {
            if checked == 0 {
                checked = record::count_checked(rest, &segment.checksum, *offset, most - packed);
            }
            let whole = record::bounded(rest)
                .filter(|_| checked > 0)
                .and_then(|bytes| Record::parse(bytes).map(|record| (bytes, record)));
            let Some((bytes, record)) =
                whole.filter(|(_, record)| u64::from(record.distance) == *offset - *start)
            else {
                break;
            };
            // A protected segment copies the next range before checking it. Prefetch it to avoid stalling
            // on memory.
            if segment.checksum.mac().is_some() {
                segment.prefetch_record(*offset + RUN);
            }
            let context = RecordContext::new(*position, frame.recorded_us);
            let recent = recent.as_deref_mut();
            if pack(view, builder, recent, (segment, bytes, &record), context, &self.checked)
                .is_err()
            {
                break;
            }
            (packed, checked) = (packed + 1, checked - 1);
            *position += 1;
            let length = bytes.len() + segment.checksum.mac_len();
            *offset += length as u64;
            rest = rest.get(length..).unwrap_or_default();
        }
        packed
    }
}

/// Requests the next pieces of a segment when the scan reaches the last one requested.
#[inline]
fn request_next(requested: &mut Option<(u32, u64)>, segment: &Segment, offset: u64) {
    let upto = match *requested {
        Some((serial, upto)) if serial == segment.serial => upto,
        _ => offset,
    };
    if offset + PIECE > upto {
        let start = upto.max(offset);
        let end = start + 2 * PIECE;
        segment.ask_ahead(start..end, Moment::now());
        *requested = Some((segment.serial, end));
    }
}

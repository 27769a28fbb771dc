//! Finds out whether a segment has encrypted events.
//!
//! Content types are not indexed, but a segment defines each one that its records use. Backups and
//! verification read every frame anyway and record what they see, so a later check costs no further
//! reads.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::{ScanStep, Scanner, Segment};
use crate::error::Result;
use crate::format::frame::Frame;

/// The content types of encrypted payloads, as in `src/personal/codec/envelope.ts`.
const ENVELOPE_TYPES: [&[u8]; 2] =
    [b"application/vnd.tetralog.encrypted", b"application/vnd.tetralog.encrypted+json"];
/// The value of `plain_end` in a segment that may have encrypted events.
const HAS_ENVELOPES: u64 = u64::MAX;

/// Whether a content type is that of an encrypted payload.
pub(crate) fn is_envelope(content_type: &str) -> bool {
    ENVELOPE_TYPES.contains(&content_type.as_bytes())
}

impl Segment {
    /// Notes whether a frame of this segment, or of its copy, defines the content type of an envelope.
    pub(crate) fn note_envelopes(&self, frame: &Frame<'_>) {
        if (frame.offset..frame.end()).contains(&self.plain_end.load(Ordering::Relaxed)) {
            let has = frame.definitions(&self.checksum).any(|text| ENVELOPE_TYPES.contains(&text));
            let end = if has { HAS_ENVELOPES } else { frame.end() };
            self.plain_end.fetch_max(end, Ordering::Relaxed);
        }
    }

    /// Whether the segment may have encrypted events. A damaged segment counts as having them. This
    /// reads the frames not seen yet and subtracts their size from `allowance`. Returns `None` if
    /// the allowance runs out.
    pub(crate) fn may_have_envelopes(
        self: &Arc<Self>,
        allowance: &mut u64,
    ) -> Result<Option<bool>> {
        if let Some(cold) = self.cold()? {
            return Ok(Some(cold.has_envelopes()));
        }
        let (start, end) = (self.plain_end.load(Ordering::Relaxed), self.end());
        let mut scanner = Scanner::new(self, start, end);
        loop {
            let plain_end = self.plain_end.load(Ordering::Relaxed);
            if plain_end >= end {
                return Ok(Some(plain_end == HAS_ENVELOPES));
            }
            if *allowance == 0 {
                return Ok(None);
            }
            let ScanStep::Frame(frame) = scanner.next()? else { return Ok(Some(true)) };
            self.note_envelopes(&frame);
            *allowance = allowance.saturating_sub(frame.header.length.into());
        }
    }
}

//! Finds where the encrypted events of a store end.

use super::Store;
use crate::error::Result;

/// Bytes that one step reads.
const STEP_BYTES: u64 = 32 << 20;

impl Store {
    /// Does a step of the search for the newest segment with encrypted events, hidden or not. Returns `None` while
    /// it goes on, then the position after that segment, or 0 if there is none. No frame is read twice while the
    /// store is open.
    pub fn envelopes_end(&self) -> Result<Option<u64>> {
        self.raw.check_open()?;
        self.raw.with_view(|view| {
            let (mut end, mut allowance) = (view.end(), STEP_BYTES);
            for segment in view.segments().iter().rev() {
                match segment.may_have_envelopes(&mut allowance)? {
                    Some(false) => end = end.min(segment.header.base_position),
                    Some(true) => break,
                    None => return Ok(None),
                }
            }
            Ok(Some(end))
        })
    }
}

//! The events of a part that a search has yet to examine.

use std::ops::Range;

/// A range of local numbers, which shrinks from its start, or in a backwards read from its end.
#[derive(Debug, Clone, Default)]
pub(crate) struct Unsearched {
    pub(crate) range: Range<u32>,
    pub(crate) backwards: bool,
}

impl Unsearched {
    pub(crate) fn is_empty(&self) -> bool {
        self.range.is_empty()
    }

    /// Removes and returns the next `length` events, or all if there are fewer.
    pub(crate) fn take(&mut self, length: u32) -> Range<u32> {
        let Range { start, end } = self.range;
        let length = length.min(end.saturating_sub(start));
        if self.backwards {
            self.range.end -= length;
            self.range.end..end
        } else {
            self.range.start += length;
            start..self.range.start
        }
    }

    /// Removes the events up to and including one in the range, and returns their number.
    pub(crate) fn pass(&mut self, local: u32) -> usize {
        let Range { start, end } = self.range;
        self.take(if self.backwards { end - local } else { local + 1 - start }).len()
    }
}

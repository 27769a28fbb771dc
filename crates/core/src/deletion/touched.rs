//! The events that the decisions of a log concern, as far as somebody has asked. They show at once
//! that a state of other events is as it was.

use std::ops::Range;

use crate::error::Result;
use crate::log::View;
use crate::positions::Positions;

/// The events that some successive decisions concern.
#[derive(Debug, Default)]
pub(crate) struct Touched {
    /// The numbers of these decisions.
    decisions: Range<usize>,
    events: Positions,
}

impl Touched {
    /// Events that have all that decisions from a number on concern, and perhaps more. `None` if the log is
    /// older than who asks. Reads each decision once.
    pub(crate) fn since(&mut self, view: &View, since: usize) -> Result<Option<&Positions>> {
        let tombstones = view.tombstones();
        let count = tombstones.decision_count();
        if since > count {
            return Ok(None);
        }
        if self.decisions.is_empty() {
            self.decisions = count..count;
        }
        let Range { start, end } = self.decisions;
        let wanted = since.min(start)..count.max(end);
        if wanted != self.decisions {
            let new = tombstones.decisions().enumerate().skip(wanted.start);
            for (_, place) in new.filter(|(number, _)| !(start..end).contains(number)) {
                self.events.add(&view.tombstone_at(place)?.1.positions);
            }
            self.decisions = wanted;
        }
        Ok(Some(&self.events))
    }
}

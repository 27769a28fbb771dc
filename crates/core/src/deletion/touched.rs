//! Caches the positions that deletions, redactions and undeletes have affected. A saved state that
//! covers none of them is still valid, which can then be confirmed without replaying tombstones.

use std::ops::Range;

use crate::error::Result;
use crate::log::View;
use crate::positions::Positions;

/// The events affected by a range of consecutive decisions.
#[derive(Debug, Default)]
pub(crate) struct AffectedEvents {
    /// The range of decisions that `events` covers.
    decisions: Range<usize>,
    events: Positions,
}

impl AffectedEvents {
    /// Returns a superset of the events affected since the deletion epoch `since`, or `None` if
    /// that epoch is ahead of the log. Each decision is read only once.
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
            for (_, address) in new.filter(|(number, _)| !(start..end).contains(number)) {
                self.events.add(&view.tombstone_at(address)?.1.positions);
            }
            self.decisions = wanted;
        }
        Ok(Some(&self.events))
    }
}

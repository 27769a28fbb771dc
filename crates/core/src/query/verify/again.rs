//! Restarts the verification of a segment that a writer in another process has rewritten in the
//! meantime.

use super::{Target, Verification, VerifyReport};
use crate::error::{Error, Result};
use crate::maintenance;
use crate::query::plan::ReadPlan;
use crate::segment::Segment;

/// The state of the verification before the current segment, or before the current step through an
/// entity's events.
#[derive(Debug, Clone)]
pub(super) struct RestartPoint {
    report: VerifyReport,
    bytes: u64,
    /// The first number that the segment stands for, or the next version of the entity.
    next: u64,
}

impl RestartPoint {
    pub(super) fn new(report: &VerifyReport) -> Self {
        Self { report: report.clone(), bytes: 0, next: 0 }
    }
}

impl Verification {
    /// Saves the current state as the point to restart from.
    pub(super) fn mark(&mut self, next: u64) {
        self.mark = RestartPoint { report: self.report.clone(), bytes: self.bytes, next };
    }

    /// Saves the state before a segment.
    pub(super) fn mark_segment(&mut self, segment: &Segment) {
        self.mark(segment.header.first_number);
        let mut mark = self.mark.clone();
        mark.report.damage = Vec::new();
        self.segment_marks.push(mark);
    }

    /// Returns the place of the marked segment in the view. If that segment was merged with earlier
    /// ones, the mark moves back to the first of them, so that no event is counted twice.
    fn find_marked_segment(&mut self) -> usize {
        let segments = self.view.segments();
        let nth = segments.partition_point(|segment| segment.header.number < self.mark.next);
        let first = segments.get(nth).map_or(self.mark.next, |segment| segment.header.first_number);
        let kept = self.segment_marks.partition_point(|mark| mark.next < first);
        if let Some(mut earlier) = self.segment_marks.drain(kept..).next() {
            earlier.report.damage = std::mem::take(&mut self.mark.report.damage);
            self.mark = earlier;
        }
        nth
    }

    /// Whether damage was found since the mark.
    pub(super) fn has_new_damage(&self) -> bool {
        self.report.damage.len() > self.mark.report.damage.len()
    }

    /// Restarts from the mark with a fresh view if files of the current view were replaced, because
    /// the apparent damage may be only a missing old file. Returns whether it restarted.
    pub(super) fn restart_if_replaced(&mut self) -> Result<bool> {
        if !self.shared.options.read_only {
            return Ok(false);
        }
        match maintenance::catch_up(&self.shared) {
            // The tailer stopped at damage that is already in the report.
            Err(Error::Corrupt { .. }) if self.shared.fails_closed() => {}
            caught_up => drop(caught_up?),
        }
        if self.view.has_segments_of(&self.shared.layout()) {
            return Ok(false);
        }
        self.view = self.shared.view().with_hidden_events().cut(self.view.end());
        match &mut self.target {
            Target::Log { .. } => {
                self.target = Target::Log { segment: self.find_marked_segment(), cursor: None };
            }
            Target::Entity { plan, spec, .. } => {
                spec.from = Some(self.mark.next);
                *plan = ReadPlan::new(spec, &self.view)?;
            }
        }
        (self.report, self.bytes) = (self.mark.report.clone(), self.mark.bytes);
        self.damage_index = Default::default();
        Ok(true)
    }
}

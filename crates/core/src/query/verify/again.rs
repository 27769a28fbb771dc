//! Restarts the verification of a segment that a writer in another process has rewritten in the
//! meantime.

use super::{Target, Verification, VerifyReport};
use crate::error::{Error, Result};
use crate::maintenance;
use crate::query::plan::ReadPlan;

/// The state of the verification before the current segment, or before the current step through an
/// entity's events.
#[derive(Debug, Clone)]
pub(super) struct RestartPoint {
    report: VerifyReport,
    bytes: u64,
    /// Number of the segment among those of the view, or the next version of the entity.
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
        (self.report, self.bytes) = (self.mark.report.clone(), self.mark.bytes);
        self.damage_index = Default::default();
        match &mut self.target {
            Target::Log { segment, cursor } => {
                (*segment, *cursor) = (self.mark.next as usize, None);
            }
            Target::Entity { plan, spec, .. } => {
                spec.from = Some(self.mark.next);
                *plan = ReadPlan::new(spec, &self.view)?;
            }
        }
        Ok(true)
    }
}

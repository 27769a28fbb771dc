//! Verifies a segment anew that the writer of another process has written again meanwhile.

use super::{Target, Verification, VerifyReport};
use crate::error::{Error, Result};
use crate::maintenance;
use crate::query::plan::ReadPlan;

/// The verification before the segment, or the events of an entity, that it is at.
#[derive(Debug, Clone)]
pub(super) struct Mark {
    report: VerifyReport,
    bytes: u64,
    /// Number of the segment among those of the view, or the next version of the entity.
    next: u64,
}

impl Mark {
    pub(super) fn new(report: &VerifyReport) -> Self {
        Self { report: report.clone(), bytes: 0, next: 0 }
    }
}

impl Verification {
    /// Notes where the next part begins.
    pub(super) fn mark(&mut self, next: u64) {
        self.mark = Mark { report: self.report.clone(), bytes: self.bytes, next };
    }

    /// Whether damage was found since the mark.
    pub(super) fn has_new_damage(&self) -> bool {
        self.report.damage.len() > self.mark.report.damage.len()
    }

    /// Goes back to the mark if files were replaced that the view has. What was missed is there then.
    /// Returns whether it does.
    pub(super) fn begins_again(&mut self) -> Result<bool> {
        if !self.shared.options.read_only {
            return Ok(false);
        }
        match maintenance::catch_up(&self.shared) {
            // Damage has stopped the tailer, and the report has it.
            Err(Error::Corrupt { .. }) if self.shared.fails_closed() => {}
            caught_up => drop(caught_up?),
        }
        if self.view.has_segments_of(&self.shared.layout()) {
            return Ok(false);
        }
        self.view = self.shared.view().unveiled().cut(self.view.end());
        (self.report, self.bytes) = (self.mark.report.clone(), self.mark.bytes);
        self.places = Default::default();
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

//! Verifies the events of one entity.

use std::path::Path;

use super::event::check_event;
use super::{Target, Verification};
use crate::error::{Error, Result};
use crate::index::LOST;
use crate::log::{View, record_of};
use crate::maintenance;
use crate::progress::Unobserved;
use crate::query::interrupt::Interrupt;
use crate::query::plan::ReadPlan;
use crate::query::spec::Subject;

/// Events of one entity that a step checks.
const STEP_EVENTS: u64 = 4096;

impl Verification {
    /// Checks the next events of the entity. Returns true if there are no more.
    pub(super) fn step_entity(&mut self) -> Result<bool> {
        for _ in 0..STEP_EVENTS {
            match self.check_next_of_entity() {
                Ok(true) => {}
                Ok(false) => return Ok(true),
                Err(Error::StaleIndex { path }) => self.start_over(&path)?,
                Err(error @ Error::Corrupt { .. }) => {
                    if !self.skip_lost(error)? {
                        return Ok(true);
                    }
                }
                Err(error) => return Err(error),
            }
        }
        Ok(false)
    }

    /// Checks the next event of the entity. Returns false if there is none.
    fn check_next_of_entity(&mut self) -> Result<bool> {
        let Target::Entity { plan, spec, .. } = &mut self.target else {
            return Ok(false);
        };
        let Some(hit) = plan.next(&self.view, &Interrupt::default())? else {
            return Ok(false);
        };
        let Some(part) = self.view.parts().get(hit.part) else {
            return Ok(false);
        };
        let position = part.base() + u64::from(hit.local);
        let checked = record_of(part, hit.local).and_then(|found| {
            let record = found.parse()?;
            self.bytes += record.payload.len() as u64;
            let frame = found.segment.frame_of(found.offset, record.distance)?;
            check_event(&mut self.digester, &self.shared, found.segment, &record, position, &frame)
        });
        match checked {
            Ok(event) => {
                spec.from = Some(event.version + 1);
                self.count_event(event);
            }
            Err(Error::Corrupt { damage }) => {
                spec.from = Some(spec.from.unwrap_or(0) + 1);
                self.all_damaged(damage);
            }
            Err(error) => return Err(error),
        }
        Ok(true)
    }

    /// Reports lost versions of the entity, and resumes at the next intact one. Returns false if
    /// there is none.
    fn skip_lost(&mut self, error: Error) -> Result<bool> {
        let Target::Entity { plan, spec, .. } = &mut self.target else {
            return Ok(false);
        };
        let Subject::Stream(entity) = &spec.subject else { return Ok(false) };
        let next = match next_intact(&self.view, entity, spec.from.unwrap_or(0)) {
            // The entity's further events cannot be found either, so the verification ends here.
            Err(Error::Corrupt { .. }) => None,
            next => next?,
        };
        if let Some(version) = next {
            spec.from = Some(version);
            *plan = ReadPlan::new(spec, &self.view)?;
        }
        if let Error::Corrupt { damage } = self.shared.report_error(error) {
            self.all_damaged(damage);
        }
        Ok(next.is_some())
    }

    /// Rebuilds a damaged index, and resumes at the entity's next event.
    fn start_over(&mut self, path: &Path) -> Result<()> {
        maintenance::rebuild(&self.shared, &self.view, path, &Unobserved)?;
        self.view = self.shared.view().with_hidden_events().cut(self.view.end());
        if let Target::Entity { plan, spec, .. } = &mut self.target {
            *plan = ReadPlan::new(spec, &self.view)?;
        }
        Ok(())
    }
}

/// The entity's first version at or after `from` whose position is in an index.
fn next_intact(view: &View, entity: &str, from: u64) -> Result<Option<u64>> {
    for part in view.parts() {
        let Some(entry) = part.entity(entity)?.filter(|entry| entry.last_version() >= from) else {
            continue;
        };
        let (versions, count) = (part.versions(&entry)?, view.count_in_view(part, &entry)?);
        for nth in versions.index_of(from, count)..count {
            if part.posting(&entry, nth)?.is_some_and(|local| local != LOST) {
                return Ok(Some(versions.at(nth)));
            }
        }
    }
    Ok(None)
}

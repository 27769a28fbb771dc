//! Repairs a damaged log on request, losing as few events as possible.
//!
//! Bytes are corrected if checksums prove their original values. Otherwise lost events are replaced by stubs, so
//! that all other events keep their positions, and a damaged end of the log is cut off. `plan.rs` works out the
//! changes in memory, and `apply.rs` writes them.
//!
//! Invariant: a repair is verified before any byte is changed, and the damaged files of the log are kept aside.

mod apply;
mod changed;
mod copies;
mod corrected;
mod cut;
mod deletions;
mod header;
mod manifest;
mod names;
mod plan;
mod report;
mod salvage;
mod seal;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::error::{Damage, Result};
use crate::fs::Fs;
use crate::host::Host;
use crate::integrity::Integrity;
use crate::progress::{Progress, Unobserved};
use crate::raw::RawStore;

use apply::apply;
pub use copies::Copies;
pub(crate) use copies::RestoredSegments;
pub(crate) use corrected::{CorrectedFiles, correct, verify};
pub(crate) use manifest::check_keys;
use plan::Plan;
pub use report::{Action, LostValue, RepairReport, RepairStep, StateDamage, StateReport};

/// The state in which a repair should leave the log.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Goal {
    /// A log without damage. With `cut`, it ends before the first damage that cannot be corrected.
    Repair { cut: bool },
    /// A log without events.
    Empty,
}

/// A verified repair of one log, which has changed no file yet.
#[derive(Debug)]
pub(crate) struct Repair(Plan);

impl Repair {
    /// Plans a repair. The caller holds the store's lock until it has applied or dropped it.
    pub(crate) fn plan(
        fs: &Arc<dyn Fs>,
        host: &Arc<dyn Host>,
        directory: &Path,
        goal: Goal,
        integrity: Option<Integrity>,
        progress: &dyn Progress,
    ) -> Result<Self> {
        let mut plan = Plan::new(fs, host, directory, integrity);
        match goal {
            Goal::Repair { cut } => plan.make(cut, progress)?,
            Goal::Empty => plan.empty(progress)?,
        }
        plan.set_leftovers_aside()?;
        Ok(Self(plan))
    }

    /// Returns the steps and the losses. `verify_state` gets the log as the repair will leave it.
    pub(crate) fn report(&self, verify_state: VerifyState) -> Result<RepairReport> {
        report_of(&self.0, verify_state)
    }

    /// Changes the files. Returns the directory in which the damaged ones are kept.
    pub(crate) fn apply(&self, fs: &Arc<dyn Fs>, directory: &Path) -> Result<Option<PathBuf>> {
        let Plan { names, changes, .. } = &self.0;
        if changes.is_empty() && names.is_empty() {
            return Ok(None);
        }
        apply(fs, directory, names, changes)
    }
}

/// Verifies the state log of a store.
type VerifyState = fn(&RawStore) -> Result<StateReport>;

fn report_of(plan: &Plan, verify_state: VerifyState) -> Result<RepairReport> {
    let store = plan.open_changed(&Unobserved)?;
    let (replaced, all_lost) = store.with_view(|view| {
        let mut lost = view.lost();
        let all = lost.len();
        plan.stubs_before.iter().for_each(|earlier| lost.remove(earlier));
        Ok((view.losses(&lost, None)?, all))
    })?;
    let (end, before) = (plan.after, plan.before);
    let mut new_stubs = store.shared().layout().tombstones.stubs.clone();
    plan.stubs_before.iter().for_each(|earlier| new_stubs.remove(earlier));
    // Damage may hide how many events a cut removes.
    let is_cut = before > end || plan.steps.iter().any(|step| step.action == Action::Cut);
    let first_changed = new_stubs.iter().next().or(is_cut.then_some(end));
    let whole_before = plan.first.as_ref().map_or(0, |first| first.events);
    let whole_kept = end - plan.lost_below(end);
    let first_damage = plan.first.iter().flat_map(|first| &first.damage);
    Ok(RepairReport {
        events: end - all_lost,
        lost: (before > end).then(|| (end, before - 1)),
        replaced,
        lost_whole: whole_before.saturating_sub(whole_kept) + plan.unusable,
        estimated_times: plan.estimated.values().sum(),
        lost_deletions_since: plan.lost_since_us,
        breaks_heads_from: first_changed.filter(|_| store.shared().integrity().is_some()),
        damage: joined(plan.noted.iter().chain(first_damage)),
        steps: plan.steps.clone(),
        kept: None,
        state: verify_state(&store)?,
        foreign_file: None,
    })
}

/// Merges the damage reports of adjacent events that lack a string, because one lost string can affect a whole
/// segment.
fn joined<'a>(damage: impl Iterator<Item = &'a Damage>) -> Vec<Damage> {
    let mut all: Vec<Damage> = Vec::new();
    for one in damage {
        if let Some(last) = all.last_mut().filter(|last| last.is_of_string() && one.is_of_string())
            && let (Some((from, end)), Some((next, to))) = (last.positions, one.positions)
            && (last.segment, end + 1) == (one.segment, next)
        {
            last.positions = Some((from, to));
            last.length = (one.offset + one.length).saturating_sub(last.offset);
        } else {
            all.push(one.clone());
        }
    }
    all
}

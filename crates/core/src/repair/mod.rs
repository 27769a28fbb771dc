//! Repairs a damaged store, on request. Bytes are corrected where checksums prove the right value;
//! elsewhere the log ends before the damage.
//!
//! Invariant: a repair is verified before a byte is changed, and a copy of everything that it
//! changes is kept. docs/decisions/no-gaps.md explains why nothing is kept after a gap.

mod apply;
mod changed;
mod corrected;
mod cut;
mod deletions;
mod header;
mod manifest;
mod names;
mod plan;
mod report;
mod seal;
mod state;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::error::{AtPath, Error, Result};
use crate::fs::{DiskFs, Fs};
use crate::host::{Host, SystemHost};
use crate::progress::Progress;
use crate::recovery::Lock;
use crate::state::StateReport;

use apply::apply;
pub(crate) use corrected::{Corrected, correct, verify};
use plan::Plan;
pub use report::{Action, RepairReport, RepairStep};

/// Repairs the store in a directory. With `dry_run`, only reports the steps and the losses of the
/// repair.
pub fn repair(
    directory: impl Into<PathBuf>,
    dry_run: bool,
    progress: &dyn Progress,
) -> Result<RepairReport> {
    let fs = Arc::new(DiskFs) as Arc<dyn Fs>;
    let host = Arc::new(SystemHost) as Arc<dyn Host>;
    let given = directory.into();
    let directory = std::path::absolute(&given).at(&given)?;
    repair_with(&fs, &host, &directory, dry_run, progress)
}

/// Repairs like [`repair`], through a given file system and host.
pub fn repair_with(
    fs: &Arc<dyn Fs>,
    host: &Arc<dyn Host>,
    directory: &Path,
    dry_run: bool,
    progress: &dyn Progress,
) -> Result<RepairReport> {
    if fs.kind(directory).at(directory)?.is_none() {
        return Err(Error::no_directory(directory));
    }
    // New files get the rights of those that are there.
    let held = fs.hold(directory, &[]).at(directory)?;
    let fs = &held.unwrap_or_else(|| Arc::clone(fs));
    let lock = Lock::take_for_repair(&**fs, directory)?;
    let mut plan = Plan::new(fs, host, directory);
    plan.make(progress)?;
    let state = state::verify(&plan, host)?;
    let kept = if dry_run || plan.changes.is_empty() && plan.names.is_empty() {
        None
    } else {
        apply(fs, directory, &plan.names, &plan.changes)?
    };
    if !dry_run && !state.damage.is_empty() {
        state::renew(fs, host, directory, lock)?;
    }
    Ok(RepairReport { state, foreign_file: fs.foreign_file(), ..report_of(plan, kept) })
}

fn report_of(plan: Plan, kept: Option<PathBuf>) -> RepairReport {
    let (events, before) = (plan.after, plan.before);
    let whole_before = plan.first.as_ref().map_or(0, |first| first.events);
    let whole_kept = events - plan.lost_below(events);
    let first_damage = plan.first.map(|first| first.damage).unwrap_or_default();
    RepairReport {
        events,
        lost: (before > events).then(|| (events, before - 1)),
        lost_whole: whole_before.saturating_sub(whole_kept),
        lost_deletions_since: plan.lost_since_us,
        damage: plan.noted.into_iter().chain(first_damage).collect(),
        steps: plan.steps,
        kept,
        state: StateReport::default(),
        foreign_file: None,
    }
}

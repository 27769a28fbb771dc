//! Repairs a damaged store, on request. Bytes are corrected where checksums prove the right value.
//! Elsewhere stubs take the place of lost events, and a damaged end is cut.
//!
//! Invariant: a repair is verified before a byte is changed, and a copy of everything that it
//! changes is kept.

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
mod salvage;
mod seal;
mod state;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::error::{AtPath, Damage, Error, Result};
use crate::fs::{DiskFs, Fs};
use crate::host::{Host, SystemHost};
use crate::progress::{Progress, Unobserved};
use crate::recovery::Lock;

use apply::apply;
pub(crate) use corrected::{Corrected, correct, verify};
use plan::Plan;
pub use report::{Action, RepairReport, RepairStep};

/// Options of a repair.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RepairOptions {
    /// Only reports the steps and the losses.
    pub dry_run: bool,
    /// Ends the log before the first damage that cannot be corrected, and drops the intact events after it.
    pub cut: bool,
}

/// Repairs the store in a directory.
pub fn repair(
    directory: impl Into<PathBuf>,
    options: RepairOptions,
    progress: &dyn Progress,
) -> Result<RepairReport> {
    let ((fs, host), directory) = (system(), absolute(&directory.into())?);
    repair_with(&fs, &host, &directory, options, progress)
}

/// Empties the log of a node whose journal has all its events. The files are kept aside, as by a repair.
pub fn empty_log(directory: impl Into<PathBuf>, progress: &dyn Progress) -> Result<RepairReport> {
    let ((fs, host), directory) = (system(), absolute(&directory.into())?);
    run(&fs, &host, &directory, false, |plan| plan.empty(progress))
}

fn system() -> (Arc<dyn Fs>, Arc<dyn Host>) {
    (Arc::new(DiskFs), Arc::new(SystemHost))
}

fn absolute(directory: &Path) -> Result<PathBuf> {
    std::path::absolute(directory).at(directory)
}

/// Repairs like [`repair`], through a given file system and host.
pub fn repair_with(
    fs: &Arc<dyn Fs>,
    host: &Arc<dyn Host>,
    directory: &Path,
    options: RepairOptions,
    progress: &dyn Progress,
) -> Result<RepairReport> {
    run(fs, host, directory, options.dry_run, |plan| plan.make(options.cut, progress))
}

/// Makes a plan under the store's lock, and applies it.
fn run(
    fs: &Arc<dyn Fs>,
    host: &Arc<dyn Host>,
    directory: &Path,
    dry_run: bool,
    make: impl FnOnce(&mut Plan) -> Result<()>,
) -> Result<RepairReport> {
    if fs.kind(directory).at(directory)?.is_none() {
        return Err(Error::no_directory(directory));
    }
    // New files get the rights of those that are there.
    let held = fs.hold(directory, &[]).at(directory)?;
    let fs = &held.unwrap_or_else(|| Arc::clone(fs));
    let lock = Lock::take_for_repair(&**fs, directory)?;
    let mut plan = Plan::new(fs, host, directory);
    make(&mut plan)?;
    let report = report_of(&plan)?;
    let kept = if dry_run || plan.changes.is_empty() && plan.names.is_empty() {
        None
    } else {
        apply(fs, directory, &plan.names, &plan.changes)?
    };
    if !dry_run && !report.state.damage.is_empty() {
        state::renew(fs, host, directory, lock)?;
    }
    Ok(RepairReport { kept, foreign_file: fs.foreign_file(), ..report })
}

fn report_of(plan: &Plan) -> Result<RepairReport> {
    let store = plan.open_changed(&Unobserved)?;
    let (replaced, all_lost) = store.with_view(|view| {
        let mut lost = view.lost();
        let all = lost.len();
        plan.stubs_before.iter().for_each(|earlier| lost.remove(earlier));
        Ok((view.losses(&lost, None)?, all))
    })?;
    let (end, before) = (plan.after, plan.before);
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
        damage: joined(plan.noted.iter().chain(first_damage)),
        steps: plan.steps.clone(),
        kept: None,
        state: state::verify(&store)?,
        foreign_file: None,
    })
}

/// Joins the entries of neighbouring events that lack a string. One lost string can concern a whole segment.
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

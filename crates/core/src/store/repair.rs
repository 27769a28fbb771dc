//! Repairs a whole store: first its log, then its state log. The state log cannot be rebuilt from
//! events, so its intact values are copied into a new one.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::error::{AtPath, Error, Result};
use crate::format::state::DIRECTORY;
use crate::fs::{DiskFs, Fs, ObjectStore, SegmentFs};
use crate::host::{Host, SystemHost};
use crate::integrity::Integrity;
use crate::options::StoreOptions;
use crate::progress::Progress;
use crate::raw::RawStore;
use crate::recovery::Lock;
use crate::repair::{
    Copies, Goal, Repair, RepairReport, RestoredSegments, StateReport, check_keys,
};
use crate::state::{Current, StateLog, StateSlot, directory_of, note_if_there};

/// Options of a repair.
#[derive(Debug, Clone, Default)]
pub struct RepairOptions {
    /// Only reports the steps and the losses.
    pub dry_run: bool,
    /// Ends the log before the first damage that cannot be corrected, and drops the intact events after it.
    pub cut: bool,
    /// The keys of a protected store. Nothing is kept or corrected unless its MAC matches.
    pub integrity: Option<Integrity>,
    /// Copies of damaged segments, which restore them before anything else is planned.
    pub copies: Option<Copies>,
    /// The bucket that has the cold segments. Events whose objects it lacks are given up.
    pub objects: Option<Arc<dyn ObjectStore>>,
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
pub fn empty_log(
    directory: impl Into<PathBuf>,
    integrity: Option<Integrity>,
    progress: &dyn Progress,
) -> Result<RepairReport> {
    let ((fs, host), directory) = (system(), absolute(&directory.into())?);
    let options = RepairOptions { integrity, ..RepairOptions::default() };
    run(&fs, &host, &directory, Goal::Empty, options, progress)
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
    run(fs, host, directory, Goal::Repair { cut: options.cut }, options, progress)
}

/// Plans a repair under the store's lock, and applies it.
fn run(
    fs: &Arc<dyn Fs>,
    host: &Arc<dyn Host>,
    directory: &Path,
    goal: Goal,
    RepairOptions { dry_run, integrity, copies, objects, .. }: RepairOptions,
    progress: &dyn Progress,
) -> Result<RepairReport> {
    if fs.kind(directory).at(directory)?.is_none() {
        return Err(Error::no_directory(directory));
    }
    let outside = SegmentFs::over(Arc::clone(fs), 0, None);
    // New files get the permissions of those that are there.
    let held = fs.hold(directory, &[]).at(directory)?;
    let fs = &SegmentFs::for_repair(held.unwrap_or_else(|| Arc::clone(fs)), objects);
    check_keys(&**fs, directory, integrity.clone())?;
    let lock = Lock::take_for_repair(&**fs, directory)?;
    let state_directory = |id| {
        let (current, _) = Current::find(&**fs, &directory.join(DIRECTORY), id).ok()??;
        Some(directory_of(directory, current.number))
    };
    let restored = match &copies {
        Some(copies) => RestoredSegments::plan(
            fs,
            &*outside,
            directory,
            copies,
            integrity.as_ref(),
            state_directory,
        )?,
        None => RestoredSegments::default(),
    };
    let repair =
        Repair::plan(&restored.over(fs), host, directory, goal, integrity.clone(), progress)?;
    let mut report = repair.report(verify_state)?;
    report.steps.splice(..0, restored.steps.clone());
    let kept = if dry_run {
        None
    } else {
        restored.apply(fs, directory)?.or(repair.apply(fs, directory)?)
    };
    if !dry_run && !report.state.damage.is_empty() {
        renew_state(fs, host, directory, integrity, lock)?;
    }
    Ok(RepairReport { kept, foreign_file: fs.foreign_file(), ..report })
}

/// Verifies the state log of the store as a repair will leave it, because values depend on events.
fn verify_state(store: &RawStore) -> Result<StateReport> {
    StateLog::new(store, &StateSlot::default()).verify()
}

/// Rewrites the state log of a repaired store.
fn renew_state(
    fs: &Arc<dyn Fs>,
    host: &Arc<dyn Host>,
    directory: &Path,
    integrity: Option<Integrity>,
    lock: Lock,
) -> Result<()> {
    // Nothing is added to the log, so it may be that of a node.
    let options = StoreOptions { is_node: true, integrity, ..StoreOptions::default() };
    let (fs, host) = (Arc::clone(fs), Arc::clone(host));
    let store = RawStore::open_locked(
        fs,
        host,
        directory.to_owned(),
        options,
        Arc::new(lock),
        note_if_there,
    )?;
    let slot = StateSlot::default();
    StateLog::new(&store, &slot).renew()?;
    slot.close();
    store.close()
}

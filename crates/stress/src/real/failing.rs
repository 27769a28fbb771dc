//! Makes a device fail after it has accepted writes.
//!
//! A file system's image is on another file system that is too small for it. The kernel reports the
//! failure once, in a sync, and marks the pages as clean. If the write that fails is of ext4's own
//! metadata, ext4 makes itself read-only instead.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use tetralog_core::fs::{DiskFs, Fs, OpenMode};
use tetralog_core::{Error, Store};

use super::Findings;
use super::mounts::Mounts;
use super::power::store;
use super::trial::{Recorder, Trial};
use crate::promise::Promise;

/// Size of the file system on the device.
const MIB: u64 = 256;
/// Smallest size of the device, and the range by which it may be larger.
const DEVICE_MIB: (u64, u64) = (14, 24);
/// Size of the device after it was repaired.
const ENOUGH_MIB: u64 = 320;
/// More steps than fit on the device.
const STEPS: u64 = 2000;
/// Number of files that are created and removed again. Each writes more than a thousandth of the
/// journal.
const JOURNAL_SYNCS: u64 = 150;
/// Refused appends in a row after which the store counts as full.
const REFUSED: usize = 40;

/// How the failure of the device has reached the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Failure {
    Full,
    Poisoned,
    ReadOnly,
}

impl Failure {
    /// Whether this failure accounts for an error of a later call.
    fn explains(self, error: &Error) -> bool {
        match error {
            Error::Poisoned { .. } => true,
            Error::Io { errno, .. } => {
                self == Self::ReadOnly && matches!(&**errno, "EROFS" | "EIO")
            }
            _ => false,
        }
    }
}

/// Asks the file system itself, because the call that meets the failure may get `EIO`.
fn is_read_only(mount: &Path) -> bool {
    let created = DiskFs.open(&mount.join("probe"), OpenMode::Create);
    created.is_err_and(|error| error.kind() == ErrorKind::ReadOnlyFilesystem)
}

/// Appends until the device fails, checks the store, repairs the device, and opens the store again.
pub fn fail(trial: &mut Trial, mounts: &Mounts, findings: &mut Findings) -> Result<(), String> {
    let device = mounts.memory("device", DEVICE_MIB.0 + trial.rng.below(DEVICE_MIB.1))?;
    let image = mounts.image(device.path(), "failing", MIB)?;
    let mount = image.mount()?;
    image.write_pages_alone()?;
    fill_journal(mount.path())?;
    let directory = store(mount.path());
    let recorder = Arc::new(Recorder::default());
    let opened = trial.open(&directory, &recorder)?;
    let failure = append_until_it_fails(trial, &opened, &recorder, mount.path())?;
    match failure {
        Failure::Full => findings.count("stores that were full before a sync failed", 1),
        Failure::Poisoned => {
            findings.count("stores poisoned by a failed sync", 1);
            stays_poisoned(trial, &opened, &recorder)?;
        }
        Failure::ReadOnly => {
            findings.count("file systems that became read-only during appends", 1);
            // An append that is not synced may still fit into a mapped page.
            go_on(trial, &opened, &recorder, failure)?;
            match opened.sync() {
                Ok(()) => trial.promised.add(&Promise::Synced),
                Err(Error::Poisoned { .. }) => stays_poisoned(trial, &opened, &recorder)?,
                Err(error) => return Err(format!("a failed sync did not poison: {error}")),
            }
        }
    }
    still_reads(trial, &opened)?;
    if let Err(error) = opened.close()
        && !failure.explains(&error)
    {
        return Err(format!("closing: {error}"));
    }
    drop(opened);
    device.resize(ENOUGH_MIB)?;
    // The system is still running, and shows pages that the device has lost.
    let required = trial.promised.clone();
    match trial.recover_and_check(&directory, &required) {
        Ok(_) => findings.count("opened again beside lost pages", 1),
        Err(message) if message.contains("EROFS") || message.contains("EIO") => {
            findings.count("file systems that the kernel had made read-only", 1);
        }
        Err(message) => return Err(message),
    }
    mount.unmount()?;
    let mount = image.mount()?;
    trial.check_remounted(&store(mount.path()), findings)?;
    mount.unmount()?;
    device.unmount()
}

/// Fills the journal, so that it takes no more space later and it is usually data that fails.
fn fill_journal(mount: &Path) -> Result<(), String> {
    let context = |error: std::io::Error| format!("filling the journal: {error}");
    let path = mount.join("filling");
    for _ in 0..JOURNAL_SYNCS {
        DiskFs.open(&path, OpenMode::Create).map_err(context)?;
        DiskFs.sync_dir(mount).map_err(context)?;
        DiskFs.remove(&path).map_err(context)?;
        DiskFs.sync_dir(mount).map_err(context)?;
    }
    Ok(())
}

fn append_until_it_fails(
    trial: &mut Trial,
    opened: &Store,
    recorder: &Arc<Recorder>,
    mount: &Path,
) -> Result<Failure, String> {
    let mut full = 0;
    for _ in 0..STEPS {
        trial.run_steps(opened, recorder, 1);
        let failures = std::mem::take(&mut *recorder.failures.lock());
        if failures.is_empty() {
            full = 0;
        }
        for (_, error) in failures {
            match error {
                Error::Poisoned { .. } => return Ok(Failure::Poisoned),
                Error::Io { .. } if is_read_only(mount) => return Ok(Failure::ReadOnly),
                Error::DiskFull { .. } => full += 1,
                error => return Err(format!("appending to a failing disk: {error}")),
            }
        }
        if full > REFUSED {
            return Ok(Failure::Full);
        }
    }
    Err("the device did not fail".to_owned())
}

/// Runs a few more steps, whose errors the failure must account for.
fn go_on(
    trial: &mut Trial,
    opened: &Store,
    recorder: &Arc<Recorder>,
    failure: Failure,
) -> Result<(), String> {
    trial.run_steps(opened, recorder, 3);
    let other = recorder.failures.lock().drain(..).find(|(_, error)| !failure.explains(error));
    other.map_or(Ok(()), |(_, error)| Err(format!("after the disk had failed: {error:?}")))
}

/// Checks that nothing is acknowledged any more, although the kernel reports no further failure.
fn stays_poisoned(
    trial: &mut Trial,
    opened: &Store,
    recorder: &Arc<Recorder>,
) -> Result<(), String> {
    let before = trial.promised.clone();
    go_on(trial, opened, recorder, Failure::Poisoned)?;
    match opened.sync() {
        Err(Error::Poisoned { .. }) => {}
        other => return Err(format!("after a failed sync: {other:?}")),
    }
    let new = trial.promised.acknowledged.len() - before.acknowledged.len();
    if new > 0 || trial.promised.below != before.below {
        return Err(format!("{new} appends were acknowledged after a failed sync"));
    }
    Ok(())
}

/// Checks that reads return exactly the acknowledged appends.
fn still_reads(trial: &mut Trial, opened: &Store) -> Result<(), String> {
    let promised = trial.promised.clone();
    let (_, found) = trial.check(opened, &promised.without_power_cut())?;
    // These reads promise nothing, because the events may be gone when the store is opened again.
    trial.promised = promised;
    let extra = found.keys().find(|number| !trial.promised.acknowledged.contains_key(number));
    extra.map_or(Ok(()), |number| Err(format!("append {number} is shown and was not acknowledged")))
}

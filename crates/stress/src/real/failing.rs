//! Makes a device fail after it has accepted writes.
//!
//! A file system's image is on another file system that is too small for it. The kernel reports the
//! failure once, in a sync, and marks the pages as clean.

use std::path::Path;
use std::sync::Arc;

use tetralog_core::fs::{DiskFs, Fs, OpenMode};
use tetralog_core::{Error, Store};

use super::Findings;
use super::mounts::Mounts;
use super::power::store;
use super::trial::{Recorder, Trial};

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
    append_until_it_fails(trial, &opened, &recorder, findings)?;
    still_reads(trial, &opened)?;
    match opened.close() {
        Err(Error::Poisoned { .. }) => {}
        Ok(()) => findings.count("stores that were full before a sync failed", 1),
        Err(error) => return Err(format!("closing: {error}")),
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

/// Fills the journal, so that it takes no more space later and only data can fail. An ext4 whose
/// journal fails becomes read-only.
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
    findings: &mut Findings,
) -> Result<(), String> {
    let mut full = 0;
    for _ in 0..STEPS {
        trial.run_steps(opened, recorder, 1);
        let failures = std::mem::take(&mut *recorder.failures.lock());
        if failures.is_empty() {
            full = 0;
        }
        for (_, error) in failures {
            match error {
                Error::Poisoned { .. } => return stays_poisoned(trial, opened, recorder, findings),
                Error::DiskFull { .. } => full += 1,
                error => return Err(format!("appending to a failing disk: {error}")),
            }
        }
        if full > REFUSED {
            return Ok(());
        }
    }
    Err("the device did not fail".to_owned())
}

/// Checks that nothing is acknowledged any more, although the kernel reports no further failure.
fn stays_poisoned(
    trial: &mut Trial,
    opened: &Store,
    recorder: &Arc<Recorder>,
    findings: &mut Findings,
) -> Result<(), String> {
    findings.count("stores poisoned by a failed sync", 1);
    let before = trial.promised.clone();
    trial.run_steps(opened, recorder, 3);
    let context = |error: Option<Error>| format!("after a failed sync: {error:?}");
    for (_, error) in recorder.failures.lock().drain(..) {
        if !matches!(error, Error::Poisoned { .. }) {
            return Err(context(Some(error)));
        }
    }
    match opened.sync() {
        Err(Error::Poisoned { .. }) => {}
        other => return Err(context(other.err())),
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

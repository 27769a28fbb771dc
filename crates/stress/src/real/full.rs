//! Fills a file system. Appends are refused without further harm, and succeed again once there is
//! space.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use tetralog_core::fs::{DiskFs, Fs, OpenMode};
use tetralog_core::{Error, Store, Written};

use super::Findings;
use super::mounts::Mounts;
use super::power::store;
use super::trial::{Recorder, Trial, close};

/// Size of the file system.
const MIB: u64 = 40;
/// Number of times that it becomes full.
const TIMES: u64 = 3;
/// Bytes of each ballast file. Removing one makes space, once for each time and once at the end.
const BALLAST: u64 = 6 << 20;
/// Number of appends that fit into this space.
const APPENDS: u64 = 4;
/// More steps than the file system has space for.
const STEPS: u64 = 2000;

/// Fills a file system with appends several times.
pub fn fill(
    trial: &mut Trial,
    mounts: &Mounts,
    ext4: bool,
    findings: &mut Findings,
) -> Result<(), String> {
    let mount = if ext4 {
        mounts.image(mounts.path(), "full", MIB)?.mount()?
    } else {
        mounts.memory("full", MIB)?
    };
    let directory = store(mount.path());
    let context = |error: std::io::Error| format!("the ballast: {error}");
    for nth in 0..=TIMES {
        let file = DiskFs.open(&ballast(mount.path(), nth), OpenMode::Create).map_err(context)?;
        file.allocate(BALLAST).map_err(context)?;
    }
    let mut filling = FullDiskTest { recorder: Arc::default(), refused: Vec::new() };
    let mut opened = trial.open(&directory, &filling.recorder)?;
    for nth in 0..TIMES {
        filling.until_full(trial, &opened)?;
        filling.compare(trial, &opened)?;
        if trial.rng.percent(50) {
            close(&opened)?;
            drop(opened);
            opened = trial.open(&directory, &filling.recorder)?;
            filling.compare(trial, &opened)?;
            findings.count("openings without space", 1);
        }
        DiskFs.remove(&ballast(mount.path(), nth)).map_err(context)?;
        filling.check_appends_resume(trial, &opened)?;
        findings.count("times the disk was full", 1);
    }
    filling.compare(trial, &opened)?;
    close(&opened)?;
    drop(opened);
    findings.count("appends refused", filling.refused.len() as u64);
    findings.count("appends acknowledged", trial.promised.acknowledged.len() as u64);
    DiskFs.remove(&ballast(mount.path(), TIMES)).map_err(context)?;
    let required = trial.promised.without_power_cut();
    trial.recover_and_check(&directory, &required)?;
    mount.unmount()
}

fn ballast(mount: &Path, nth: u64) -> PathBuf {
    mount.join(format!("ballast-{nth}"))
}

/// The state of the test while the file system becomes full.
#[derive(Debug)]
struct FullDiskTest {
    recorder: Arc<Recorder>,
    /// Numbers of the appends that were refused.
    refused: Vec<u64>,
}

impl FullDiskTest {
    /// Appends until there is no space, and a few steps longer.
    fn until_full(&mut self, trial: &mut Trial, opened: &Store) -> Result<(), String> {
        let before = self.refused.len();
        for _ in 0..STEPS {
            trial.run_steps(opened, &self.recorder, 1);
            self.take_refusals()?;
            if self.refused.len() > before {
                trial.run_steps(opened, &self.recorder, 5);
                return self.take_refusals();
            }
        }
        Err("the disk did not become full".to_owned())
    }

    fn take_refusals(&mut self) -> Result<(), String> {
        for (append, error) in self.recorder.failures.lock().drain(..) {
            match (append, &error) {
                (Some(number), Error::DiskFull { .. }) if error.written() == Written::No => {
                    self.refused.push(number);
                }
                _ => return Err(format!("without space: {error}")),
            }
        }
        Ok(())
    }

    /// Checks that all acknowledged appends are there, and none of the refused ones.
    fn compare(&self, trial: &mut Trial, opened: &Store) -> Result<(), String> {
        let required = trial.promised.without_power_cut();
        let (_, found) = trial.check(opened, &required)?;
        match self.refused.iter().find(|number| found.contains_key(number)) {
            Some(number) => Err(format!("append {number} was refused and is there")),
            None => Ok(()),
        }
    }

    /// Checks that appends succeed as soon as there is space again.
    fn check_appends_resume(&self, trial: &mut Trial, opened: &Store) -> Result<(), String> {
        let before = trial.promised.acknowledged.len();
        trial.append(opened, &self.recorder, APPENDS);
        if let Some((_, error)) = self.recorder.failures.lock().first() {
            return Err(format!("with space again: {error}"));
        }
        if trial.promised.acknowledged.len() == before {
            return Err("with space again nothing was appended".to_owned());
        }
        Ok(())
    }
}

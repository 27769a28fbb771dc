//! Stress tests on real disks and with real processes, through the engine's own file system.
//!
//! A *round* follows one store from its creation on. The case and the seed determine what happens
//! to it, except for the timing of threads and the kernel.

mod compacting;
mod failing;
mod full;
mod kill;
pub mod message;
pub mod mounts;
mod power;
pub mod process;
mod shutdown;
mod snapshot;
mod trial;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};

use mounts::Mounts;
use trial::Trial;

use crate::power_cut::WORKLOADS;
use crate::workload::Activity;

/// What happens to the disk in a case.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum DiskFault {
    PowerCut,
    Failing,
    FullMemory,
    FullExt4,
    Snapshot,
}

/// A disk fault, and the workload that it interrupts.
#[derive(Debug, Clone, Copy)]
pub struct Case {
    /// Its name.
    pub name: &'static str,
    fault: DiskFault,
    workload: &'static str,
}

/// The cases, which run in turn.
pub const DISKS: [Case; 16] = [
    case("power cut, sync", DiskFault::PowerCut, "sync, small appends"),
    case("failing disk, sync", DiskFault::Failing, "sync, rotation"),
    case("full tmpfs, sync", DiskFault::FullMemory, "sync, rotation"),
    case("full ext4, sync", DiskFault::FullExt4, "sync, rotation"),
    case("power cut, sync, rotation", DiskFault::PowerCut, "sync, rotation"),
    case("power cut, interval", DiskFault::PowerCut, "interval, small appends"),
    case("failing disk, interval", DiskFault::Failing, "interval, rotation"),
    case("full tmpfs, interval", DiskFault::FullMemory, "interval, rotation"),
    case("full ext4, interval", DiskFault::FullExt4, "interval, rotation"),
    case("power cut, interval, rotation", DiskFault::PowerCut, "interval, rotation"),
    case("power cut, none", DiskFault::PowerCut, "none, small appends"),
    case("failing disk, none", DiskFault::Failing, "none, rotation"),
    case("full tmpfs, none", DiskFault::FullMemory, "none, rotation"),
    case("full ext4, none", DiskFault::FullExt4, "none, rotation"),
    case("power cut, none, rotation", DiskFault::PowerCut, "none, rotation"),
    case("snapshot in the place of its volume", DiskFault::Snapshot, "none, small appends"),
];

/// The workloads of processes that are killed, which run in turn.
pub const KILLED: [&str; 7] = [
    "sync, small appends",
    "interval, small appends",
    "none, small appends",
    "sync, rotation",
    "interval, rotation",
    "none, rotation",
    "compactions",
];

const fn case(name: &'static str, fault: DiskFault, workload: &'static str) -> Case {
    Case { name, fault, workload }
}

/// The counts and violations of a run.
#[derive(Debug, Default)]
pub struct Findings {
    /// Number of stores.
    pub rounds: u64,
    /// Number of times that each thing happened.
    pub counts: BTreeMap<&'static str, u64>,
    /// Broken promises.
    pub violations: Vec<Violation>,
}

/// A promise that was broken.
#[derive(Debug, Clone)]
pub struct Violation {
    /// The case.
    pub case: &'static str,
    /// Its seed.
    pub seed: u64,
    /// The broken promise.
    pub message: String,
}

impl Findings {
    fn count(&mut self, what: &'static str, times: u64) {
        *self.counts.entry(what).or_default() += times;
    }

    fn round(
        &mut self,
        case: &'static str,
        seed: u64,
        workload: &str,
        scenario: impl FnOnce(&mut Trial, &mut Self) -> Result<(), String>,
    ) {
        self.rounds += 1;
        let Some(workload) = WORKLOADS.iter().find(|one| one.name == workload) else {
            return self.violations.push(Violation { case, seed, message: "no workload".into() });
        };
        let mut trial = Trial::new(workload, seed);
        let result = catch_unwind(AssertUnwindSafe(|| scenario(&mut trial, self)));
        if let Err(message) = result.unwrap_or_else(|_| Err("a panic".to_owned())) {
            self.violations.push(Violation { case, seed, message });
        }
    }
}

/// Runs one case on disks.
pub fn run_disk_case(case: &Case, seed: u64, mounts: &Mounts, findings: &mut Findings) {
    findings.round(case.name, seed, case.workload, |trial, findings| match case.fault {
        DiskFault::PowerCut => power::cut(trial, mounts, findings),
        DiskFault::Failing => failing::fail(trial, mounts, findings),
        DiskFault::FullMemory => full::fill(trial, mounts, false, findings),
        DiskFault::FullExt4 => full::fill(trial, mounts, true, findings),
        DiskFault::Snapshot => snapshot::restore(mounts, findings),
    });
}

/// Kills processes that append to a store or compact it, in a new directory, which is removed afterwards.
pub fn run_kill_case(workload: &'static str, seed: u64, directory: &Path, findings: &mut Findings) {
    let scratch = Scratch(directory.join(format!("round-{seed}")));
    findings.round(workload, seed, workload, |trial, findings| match trial.workload.activity {
        Activity::Compacts => compacting::kill(trial, &scratch.0, findings),
        _ => kill::kill(trial, &scratch.0, findings),
    });
}

/// A directory that is removed when the value is dropped.
#[derive(Debug)]
struct Scratch(PathBuf);

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

//! Proofs on real disks and with real processes, through the engine's own file system.
//!
//! A *round* follows one store from its creation on. The case and the seed determine what happens
//! to it, except for the timing of threads and the kernel.

mod compacting;
mod failing;
mod full;
mod kill;
mod life;
pub mod line;
pub mod mounts;
mod power;
pub mod process;
mod shutdown;
mod snapshot;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};

use life::Life;
use mounts::Mounts;

use crate::power_cut::WORKLOADS;
use crate::workload::Does;

/// An accident of a disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Accident {
    PowerCut,
    Failing,
    FullMemory,
    FullExt4,
    Snapshot,
}

/// A case of the proof on disks.
#[derive(Debug, Clone, Copy)]
pub struct Case {
    /// Its name.
    pub name: &'static str,
    accident: Accident,
    workload: &'static str,
}

/// The cases, which run in turn.
pub const DISKS: [Case; 16] = [
    case("power cut, sync", Accident::PowerCut, "sync, small appends"),
    case("failing disk, sync", Accident::Failing, "sync, rotation"),
    case("full tmpfs, sync", Accident::FullMemory, "sync, rotation"),
    case("full ext4, sync", Accident::FullExt4, "sync, rotation"),
    case("power cut, sync, rotation", Accident::PowerCut, "sync, rotation"),
    case("power cut, interval", Accident::PowerCut, "interval, small appends"),
    case("failing disk, interval", Accident::Failing, "interval, rotation"),
    case("full tmpfs, interval", Accident::FullMemory, "interval, rotation"),
    case("full ext4, interval", Accident::FullExt4, "interval, rotation"),
    case("power cut, interval, rotation", Accident::PowerCut, "interval, rotation"),
    case("power cut, none", Accident::PowerCut, "none, small appends"),
    case("failing disk, none", Accident::Failing, "none, rotation"),
    case("full tmpfs, none", Accident::FullMemory, "none, rotation"),
    case("full ext4, none", Accident::FullExt4, "none, rotation"),
    case("power cut, none, rotation", Accident::PowerCut, "none, rotation"),
    case("snapshot in the place of its volume", Accident::Snapshot, "none, small appends"),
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

const fn case(name: &'static str, accident: Accident, workload: &'static str) -> Case {
    Case { name, accident, workload }
}

/// The counts and violations of a proof.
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
        happens: impl FnOnce(&mut Life, &mut Self) -> Result<(), String>,
    ) {
        self.rounds += 1;
        let Some(workload) = WORKLOADS.iter().find(|one| one.name == workload) else {
            return self.violations.push(Violation { case, seed, message: "no workload".into() });
        };
        let mut life = Life::new(workload, seed);
        let lived = catch_unwind(AssertUnwindSafe(|| happens(&mut life, self)));
        if let Err(message) = lived.unwrap_or_else(|_| Err("a panic".to_owned())) {
            self.violations.push(Violation { case, seed, message });
        }
    }
}

/// Runs one case on disks.
pub fn prove_disk(case: &Case, seed: u64, mounts: &Mounts, findings: &mut Findings) {
    findings.round(case.name, seed, case.workload, |life, findings| match case.accident {
        Accident::PowerCut => power::cut(life, mounts, findings),
        Accident::Failing => failing::fail(life, mounts, findings),
        Accident::FullMemory => full::fill(life, mounts, false, findings),
        Accident::FullExt4 => full::fill(life, mounts, true, findings),
        Accident::Snapshot => snapshot::put_back(mounts, findings),
    });
}

/// Kills processes that append to a store or compact it, in a new directory, which is removed afterwards.
pub fn prove_kill(workload: &'static str, seed: u64, directory: &Path, findings: &mut Findings) {
    let scratch = Scratch(directory.join(format!("round-{seed}")));
    findings.round(workload, seed, workload, |life, findings| match life.workload.does {
        Does::Compacts => compacting::kill(life, &scratch.0, findings),
        _ => kill::kill(life, &scratch.0, findings),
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

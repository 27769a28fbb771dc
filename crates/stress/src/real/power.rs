//! Cuts the power of a real file system while a process appends to it.

use std::path::Path;
use std::thread::sleep;
use std::time::Duration;

use super::Findings;
use super::message::Message;
use super::mounts::{Image, Mounts};
use super::shutdown::{Cut, shut_down};
use super::trial::Trial;
use crate::promise::Promise;

/// Number of cuts for each store.
const CUTS: u64 = 6;
/// Size of the file system.
const MIB: u64 = 1024;
/// The maximum number of lines that a process writes before the power is cut.
const LINES: u64 = 150;
/// Time limit for writing these lines.
const TIME_LIMIT: Duration = Duration::from_secs(5);

/// Cuts the power of a file system several times while a process appends to a store on it.
pub fn cut(trial: &mut Trial, mounts: &Mounts, findings: &mut Findings) -> Result<(), String> {
    let image = mounts.image(mounts.path(), "power", MIB)?;
    for nth in 1..=CUTS {
        cut_once(trial, &image, findings)?;
        trial.boot += 1;
        // Sometimes the next process opens what the cut has left, and its recovery is cut too.
        if nth < CUTS && trial.rng.percent(30) {
            trial.promised = trial.promised.after_power_cut();
            findings.count("cuts of what a cut had left", 1);
            continue;
        }
        let mount = image.mount()?;
        trial.check_remounted(&store(mount.path()), findings)?;
        mount.unmount()?;
    }
    Ok(())
}

fn cut_once(trial: &mut Trial, image: &Image, findings: &mut Findings) -> Result<(), String> {
    let mount = image.mount()?;
    let (mut process, task) = trial.start(&store(mount.path()))?;
    if trial.rng.percent(25) {
        // This may be while the store is created or opened.
        sleep(Duration::from_micros(trial.rng.below(8000)));
    } else {
        process.wait_for_lines(1 + trial.rng.below(LINES), TIME_LIMIT);
        sleep(Duration::from_micros(trial.rng.below(2000)));
    }
    let cut = match trial.rng.below(4) {
        0 => Cut::Flushed,
        1 => Cut::JournalFlushed,
        _ => Cut::Hard,
    };
    if let Some(failure) = process.failure() {
        return Err(format!("appending: {failure}"));
    }
    let before = process.lines_so_far().len();
    shut_down(mount.path(), cut).map_err(|error| format!("the shutdown: {error}"))?;
    sleep(Duration::from_micros(trial.rng.below(20_000)));
    let mut lines = process.kill()?;
    lines.iter_mut().skip(before).for_each(weaken);
    let failures = trial.add_reports(&task, lines);
    findings.count("power cuts", 1);
    findings
        .count("processes that met the cut before they were killed", failures.len().min(1) as u64);
    mount.unmount()
}

/// Weakens a promise that was made while the file system was shutting down.
///
/// The kernel first marks the file system. A sync in progress may then return without an error
/// although its extents did not reach the journal. After a real loss of power, no call returns.
fn weaken(line: &mut Message) {
    match line {
        Message::Promised(Promise::Acknowledged { durable, .. }) => *durable = false,
        Message::Promised(Promise::Synced | Promise::Reached { .. }) => {
            *line = Message::Promised(Promise::SyncedBelow(0));
        }
        Message::Promised(Promise::SyncedBelow(position)) => *position = 0,
        _ => {}
    }
}

/// The store's directory on a file system. The store creates its parent too.
pub fn store(mount: &Path) -> std::path::PathBuf {
    mount.join("data/store")
}

//! Kills a process while it appends and another thread reads.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{JoinHandle, sleep, spawn};
use std::time::Duration;

use tetralog_core::{Batch, BatchEvent, ReadSpec, Store, StoreOptions, Subject};

use super::Findings;
use super::trial::Trial;

/// Number of kills for each store.
pub(super) const KILLS: u64 = 10;
/// The maximum number of lines that a process writes before it is killed.
const LINES: u64 = 150;
/// Time limit for writing these lines.
pub(super) const TIME_LIMIT: Duration = Duration::from_secs(5);

/// Kills several processes, one after the other, that append to a store.
pub fn kill(trial: &mut Trial, directory: &Path, findings: &mut Findings) -> Result<(), String> {
    let mut seen: Vec<BatchEvent> = Vec::new();
    for nth in 1..=KILLS {
        let now = kill_once(trial, directory, findings)?;
        findings.count("events seen by a reader beside it", now.len() as u64);
        let (longer, shorter) = if now.len() > seen.len() { (now, seen) } else { (seen, now) };
        if !longer.starts_with(&shorter) {
            return Err("two readers saw different events at a position".to_owned());
        }
        seen = longer;
        // Sometimes the next process opens what the kill has left, and its recovery is killed too.
        if nth < KILLS && trial.rng.percent(30) {
            findings.count("kills of what a kill had left", 1);
            continue;
        }
        let required = trial.promised.without_power_cut();
        let events = trial.recover_and_check(directory, &required)?;
        if !events.starts_with(&seen) {
            return Err(format!("a reader saw {} events, which are not all there", seen.len()));
        }
        findings.count("events found", events.len() as u64);
        findings.count("appends acknowledged", required.acknowledged.len() as u64);
    }
    Ok(())
}

/// Returns the events that a reader has seen.
fn kill_once(
    trial: &mut Trial,
    directory: &Path,
    findings: &mut Findings,
) -> Result<Vec<BatchEvent>, String> {
    let followed = trial.rng.percent(70);
    let reader = followed.then(|| Reader::start(directory));
    let (mut process, task) = trial.start(directory)?;
    if trial.rng.percent(25) {
        // This may be while the store is created or opened.
        sleep(Duration::from_micros(trial.rng.below(8000)));
    } else {
        process.wait_for_lines(1 + trial.rng.below(LINES), TIME_LIMIT);
        sleep(Duration::from_micros(trial.rng.below(2000)));
    }
    let lines = process.kill()?;
    findings.count("kills", 1);
    let failures = trial.add_reports(&task, lines);
    let seen = reader.map_or(Ok(Vec::new()), Reader::stop)?;
    match failures.first() {
        Some(failure) => Err(format!("appending: {failure}")),
        None => Ok(seen),
    }
}

/// Reads a store beside its writer.
struct Reader {
    stopped: Arc<AtomicBool>,
    thread: JoinHandle<Result<Vec<BatchEvent>, String>>,
}

impl Reader {
    fn start(directory: &Path) -> Self {
        let stopped = Arc::new(AtomicBool::new(false));
        let (directory, own) = (directory.to_owned(), Arc::clone(&stopped));
        let thread = spawn(move || follow(&directory, &own));
        Self { stopped, thread }
    }

    /// Returns all events that it has seen.
    fn stop(self) -> Result<Vec<BatchEvent>, String> {
        self.stopped.store(true, Ordering::Release);
        self.thread.join().map_err(|_| "a panic of the reader".to_owned())?
    }
}

/// Reads new events again and again.
fn follow(directory: &Path, stopped: &AtomicBool) -> Result<Vec<BatchEvent>, String> {
    let mut seen: Vec<BatchEvent> = Vec::new();
    let Some(store) = open(directory, stopped)? else { return Ok(seen) };
    let context = |error| format!("reading beside a writer: {error}");
    loop {
        // One more read follows after the writer has ended.
        let last = stopped.load(Ordering::Acquire);
        let after = seen.last().map(|event| event.position);
        let source = store.source();
        let read =
            store.read(ReadSpec { after, ..ReadSpec::new(Subject::All) }).map_err(context)?;
        while let Some(batch) = read.next().map_err(context)? {
            seen.extend(Batch::new(batch).events(&source).map_err(context)?);
        }
        if last {
            return Ok(seen);
        }
    }
}

/// Opens the store as soon as it exists.
pub(super) fn open(directory: &Path, stopped: &AtomicBool) -> Result<Option<Store>, String> {
    loop {
        let last = stopped.load(Ordering::Acquire);
        let options = StoreOptions { read_only: true, ..StoreOptions::default() };
        match Store::open(directory, options) {
            Ok(store) => return Ok(Some(store)),
            Err(error) if !["ERR_IO", "ERR_FORMAT"].contains(&error.code()) => {
                return Err(format!("opening beside a writer: {error}"));
            }
            Err(_) if last => return Ok(None),
            Err(_) => sleep(Duration::from_millis(1)),
        }
    }
}

//! Tracks one store across processes and crashes, with everything that was submitted and promised.

use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use tetralog_core::fs::DiskFs;
use tetralog_core::{BatchEvent, Error, Store};

use super::Findings;
use super::message::Message;
use super::process::{Process, RebootedHost, Task, public_files};
use crate::check::{AppendPositions, check};
use crate::history::History;
use crate::promise::{Promise, Promises, Witness};
use crate::rng::Rng;
use crate::workload::{Session, Workload};

/// Number of appends that show that the store still accepts them.
const APPENDS_AFTER: u64 = 4;

/// One store under test, and what its callers may expect of it.
#[derive(Debug)]
pub struct Trial {
    /// Its workload.
    pub workload: &'static Workload,
    /// Seed of the appends.
    pub seed: u64,
    /// Source of all other choices.
    pub rng: Rng,
    /// Number of the machine's current boot.
    pub boot: u64,
    /// All appends that may have been submitted.
    pub history: History,
    /// All promises.
    pub promised: Promises,
    sessions: u64,
}

/// Collects promises and failures in this process.
#[derive(Debug, Default)]
pub struct Recorder {
    /// Promises, in order.
    pub promises: Mutex<Vec<Promise>>,
    /// Failures, in order.
    pub failures: Mutex<Vec<(Option<u64>, Error)>>,
}

impl Witness for Recorder {
    fn promise(&self, promise: Promise) {
        self.promises.lock().push(promise);
    }

    fn failed(&self, append: Option<u64>, error: &Error) {
        self.failures.lock().push((append, error.clone()));
    }
}

impl Trial {
    /// Describes a store that does not exist yet.
    pub fn new(workload: &'static Workload, seed: u64) -> Self {
        let (history, promised) = (History::default(), Promises::default());
        let rng = Rng::branch(seed, 0);
        Self { workload, seed, rng, boot: 0, history, promised, sessions: 0 }
    }

    /// Starts a process that appends. Returns its task too.
    pub fn start(&mut self, directory: &Path) -> Result<(Process, Task), String> {
        self.sessions += 1;
        let task = Task {
            directory: directory.to_owned(),
            workload: self.workload,
            seed: self.seed,
            session: self.sessions,
            from: self.history.next_number(),
            boot: self.boot,
        };
        Ok((Process::start(&task)?, task))
    }

    /// Adds the promises and appends of a process. Returns its failures.
    pub fn add_reports(&mut self, task: &Task, lines: Vec<Message>) -> Vec<String> {
        let (mut submitted, mut failures) = (task.from, Vec::new());
        for line in lines {
            match line {
                Message::Submitting(number) => submitted = number,
                Message::Promised(promise) => self.promised.add(&promise),
                Message::Failed(message) => failures.push(message),
            }
        }
        // The process has planned its steps from the task, so the same plan can be made here.
        let (mut planned, mut rng) = (History::starting_at(task.from), task.rng());
        while planned.next_number() < submitted {
            planned.plan(task.workload.styles, task.seed, &mut rng);
        }
        self.history.0.extend(planned.0.drain(task.from as usize..));
        failures
    }

    /// Opens the store in this process.
    pub fn open(&self, directory: &Path, recorder: &Recorder) -> Result<Store, String> {
        let (fs, host) = (Arc::new(DiskFs), Arc::new(RebootedHost(self.boot)));
        let opened = self.workload.open_at(fs, host, directory.to_owned(), recorder);
        opened.map_err(|error| format!("opening: {error}"))
    }

    /// Carries out steps in this process.
    pub fn run_steps(&mut self, store: &Store, recorder: &Arc<Recorder>, steps: u64) {
        self.with_session(store, recorder, |session, rng| {
            (0..steps).for_each(|_| session.step(rng));
        });
    }

    /// Appends in this process, one append after the other.
    pub fn append(&mut self, store: &Store, recorder: &Arc<Recorder>, appends: u64) {
        self.with_session(store, recorder, |session, rng| {
            (0..appends).for_each(|_| session.append(rng));
        });
    }

    fn with_session(
        &mut self,
        store: &Store,
        recorder: &Arc<Recorder>,
        act: impl FnOnce(&mut Session<'_>, &mut Rng),
    ) {
        let witness = Arc::clone(recorder) as Arc<dyn Witness>;
        let history = std::mem::take(&mut self.history);
        let (workload, seed) = (self.workload, self.seed);
        let mut session = Session { workload, witness, store, seed, history };
        act(&mut session, &mut self.rng);
        self.history = session.history;
        for promise in recorder.promises.lock().drain(..) {
            self.promised.add(&promise);
        }
    }

    /// Checks an open store against the required promises. Everything that it shows is promised
    /// from then on.
    pub fn check(
        &mut self,
        store: &Store,
        required: &Promises,
    ) -> Result<(Vec<BatchEvent>, AppendPositions), String> {
        let (events, found) = check(store, &self.history, required, &mut self.rng)?;
        let next = self.history.next_number();
        self.promised.add(&Promise::Settled { found: found.clone(), next });
        Ok((events, found))
    }

    /// Opens the store on a device that was mounted again, checks it, and counts the events.
    pub fn check_remounted(
        &mut self,
        directory: &Path,
        findings: &mut Findings,
    ) -> Result<(), String> {
        let required = self.promised.clone();
        let events = self.recover_and_check(directory, &required)?;
        findings.count("events found", events.len() as u64);
        findings.count("appends acknowledged as durable", required.durable.len() as u64);
        Ok(())
    }

    /// Opens the store after a crash or a disk fault.
    ///
    /// Checks that everything required is there, that a second opening changes nothing, and that
    /// appends succeed. Returns the events that the first opening found.
    pub fn recover_and_check(
        &mut self,
        directory: &Path,
        required: &Promises,
    ) -> Result<Vec<BatchEvent>, String> {
        let recorder = Arc::new(Recorder::default());
        let store = self.open(directory, &recorder)?;
        let (events, _) = self.check(&store, required)?;
        close(&store)?;
        drop(store);
        let before = public_files(directory)?;
        let store = self.open(directory, &recorder)?;
        if !store.recovery().clean || store.recovery().torn_bytes > 0 {
            return Err(format!("opening again is not clean: {:?}", store.recovery()));
        }
        let (again, _) = self.check(&store, required)?;
        if again != events || public_files(directory)? != before {
            return Err("opening again changes something".to_owned());
        }
        self.append(&store, &recorder, APPENDS_AFTER);
        if let Some((_, error)) = recorder.failures.lock().first() {
            return Err(format!("appending again: {error}"));
        }
        close(&store)?;
        self.promised.add(&Promise::Synced);
        drop(store);
        let store = self.open(directory, &recorder)?;
        let required = self.promised.without_power_cut();
        self.check(&store, &required)?;
        close(&store)?;
        Ok(events)
    }
}

/// Closes a store that has not failed.
pub fn close(store: &Store) -> Result<(), String> {
    store.close().map_err(|error| format!("closing: {error}"))
}

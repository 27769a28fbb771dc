//! Workloads for a store on a recording disk: appends of all kinds, by waiting callers and by
//! submission, full segments, syncs, closing and opening again, and a failing sync.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::{Condvar, Mutex};
use tetralog_core::fs::Fs;
use tetralog_core::{
    Durability, Error, Host, Integrity, KeyRing, Outcome, OutcomeSink, Receipt, Result, Store,
    StoreOptions, SubmissionBuilder,
};

use crate::disk::Disk;
use crate::history::{Append, History, Step, Style, id_of};
use crate::promise::{Promise, Witness};
use crate::rng::Rng;

/// A machine whose clock and randomness come from a seed.
#[derive(Debug)]
pub struct Machine {
    /// The generator, and the nanoseconds that have passed.
    state: Mutex<(Rng, u64)>,
    boot: u64,
}

impl Machine {
    /// Creates a machine. `boot` counts its restarts, and determines its boot id.
    pub fn new(seed: u64, boot: u64) -> Arc<Self> {
        let rng = Rng::branch(seed, boot);
        Arc::new(Self { state: Mutex::new((rng, 0)), boot })
    }
}

impl Host for Machine {
    fn unix_ns(&self) -> u64 {
        let mut state = self.state.lock();
        state.1 += 1_000_000;
        1_700_000_000_000_000_000 + state.1
    }

    fn random(&self, bytes: &mut [u8]) {
        let mut state = self.state.lock();
        for byte in bytes {
            *byte = state.0.next_u64() as u8;
        }
    }

    fn boot_id(&self) -> [u8; 16] {
        let mut id = [1; 16];
        id[..8].copy_from_slice(&self.boot.to_le_bytes());
        id
    }
}

/// The kind of steps that a workload takes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Activity {
    /// Appends events.
    Appends,
    /// Sets values of the state log, and compacts.
    SetsValues,
    /// Appends and deletes events.
    Deletes,
    /// Deletes, redacts and compacts.
    Compacts,
    /// Appends to a store elsewhere, and backs it up to the disk.
    BacksUp,
    /// Protects a store, and rotates its key.
    Protects,
    /// Compresses segments, and compacts them.
    Compresses,
    /// Makes segments cold, and compacts them.
    Offloads,
}

/// A workload. Its options and a seed determine everything but the order in which threads run.
#[derive(Debug, Clone)]
pub struct Workload {
    /// Its name.
    pub name: &'static str,
    /// The store's durability.
    pub durability: Durability,
    /// The kinds of appends, each with its weight.
    pub styles: &'static [(Style, u64)],
    /// Number of times that the store is opened.
    pub sessions: u64,
    /// Number of steps in each session.
    pub steps: u64,
    /// Whether a sync of a segment fails.
    pub failing_sync: bool,
    /// Whether the store has keys.
    pub is_protected: bool,
    /// Kind of the steps.
    pub activity: Activity,
    /// The maximum size of a segment in bytes.
    pub segment_max_bytes: u64,
    /// Limits the cuts and states that are tried.
    pub scale: Scale,
}

/// The share of a workload that is tried, whatever the budget.
#[derive(Debug, Clone, Copy)]
pub struct Scale {
    /// Percentage of moments that are tried.
    pub moments_percent: u64,
    /// The maximum number of states for each moment.
    pub states_max: usize,
}

impl Scale {
    /// Tries everything.
    pub const ALL: Self = Self { moments_percent: 100, states_max: usize::MAX };
    /// Tries few states, because checking the store takes a second.
    pub const FEW: Self = Self { moments_percent: 10, states_max: 3 };
}

/// The store's directory. The store creates its parent too.
pub fn root() -> PathBuf {
    PathBuf::from("/data/store")
}

/// A ring of keys that each repeat one byte.
pub fn ring(first: u8, older: &[u8]) -> KeyRing {
    let keys: Vec<_> = [first].iter().chain(older).map(|key| [*key; 32]).collect();
    KeyRing::new(&keys).unwrap_or_else(|| unreachable!("there is a first key"))
}

impl Workload {
    /// The options of the store.
    pub fn options(&self) -> StoreOptions {
        StoreOptions {
            durability: self.durability,
            segment_max_bytes: self.segment_max_bytes,
            fsync_event_count: 5,
            fsync_interval_ms: 2,
            integrity: self.is_protected.then(|| Integrity::new(ring(1, &[]), false)),
            ..StoreOptions::default()
        }
    }

    /// Opens the store on a recording disk.
    pub fn open(&self, disk: &Disk, machine: &Arc<Machine>) -> Result<Store> {
        let host = Arc::<Machine>::clone(machine);
        self.open_at(Arc::new(disk.clone()), host, root(), disk)
    }

    /// Opens the store in a directory.
    pub fn open_at(
        &self,
        fs: Arc<dyn Fs>,
        host: Arc<dyn Host>,
        directory: PathBuf,
        witness: &dyn Witness,
    ) -> Result<Store> {
        let store = Store::open_with(fs, host, directory, self.options())?;
        // Everything that recovery shows is promised, whatever the store's durability.
        witness.promise(Promise::SyncedBelow(store.stats()?.events));
        witness.promise(Promise::KeptAside(store.recovery().torn_bytes));
        Ok(store)
    }

    /// Runs the workload on a new disk. Failures after a failed sync are part of it.
    pub fn run(&self, seed: u64, disk: &Disk) -> Result<History> {
        let machine = Machine::new(seed, 0);
        let mut history = History::default();
        let mut rng = Rng::branch(seed, 1);
        for _ in 0..self.sessions {
            if self.failing_sync {
                disk.fail_sync_after(2 + rng.below(self.steps * 2));
            }
            let store = self.open(disk, &machine)?;
            let witness = Arc::new(disk.clone());
            let mut session = Session { workload: self, witness, store: &store, seed, history };
            for _ in 0..self.steps {
                session.step(&mut rng);
            }
            history = session.history;
            if store.close().is_ok() {
                disk.promise(Promise::Synced);
            }
        }
        Ok(history)
    }
}

/// An open store during a workload.
#[derive(Debug)]
pub struct Session<'a> {
    /// Its workload.
    pub workload: &'a Workload,
    /// Records each promise.
    pub witness: Arc<dyn Witness>,
    /// The store.
    pub store: &'a Store,
    /// Seed of the appends.
    pub seed: u64,
    /// All submitted appends.
    pub history: History,
}

impl Session<'_> {
    /// Plans a step and carries it out.
    pub fn step(&mut self, rng: &mut Rng) {
        let step = self.history.plan(self.workload.styles, self.seed, rng);
        self.carry_out(&step);
    }

    /// Carries out a planned step.
    pub fn carry_out(&self, step: &Step) {
        match step {
            Step::Append(number) => self.append_planned(*number),
            Step::Submit(submissions) => self.submit(submissions),
            Step::Sync => match self.store.sync() {
                Ok(()) => self.witness.promise(Promise::Synced),
                Err(error) => self.witness.failed(None, &error),
            },
        }
        self.promise_visible();
    }

    /// Reports the events that are visible or synced as promised.
    fn promise_visible(&self) {
        let Ok(stats) = self.store.stats() else { return };
        let durable = match self.workload.durability {
            Durability::Sync => stats.events,
            Durability::Interval | Durability::None => {
                stats.synced_position.map_or(0, |last| last + 1)
            }
        };
        self.witness.promise(Promise::SyncedBelow(durable));
    }

    /// Plans an append and carries it out.
    pub fn append(&mut self, rng: &mut Rng) {
        let number = self.history.plan_append(self.workload.styles, self.seed, rng);
        self.append_planned(number);
    }

    fn append_planned(&self, number: u64) {
        let append = &self.history.0[number as usize];
        let outcome = self.store.append(&append.new_events(), &append.options());
        record_outcome(&*self.witness, self.workload.durability, number, append, &outcome);
    }

    /// Appends the same events again, as a caller does who does not know the outcome of an append.
    pub fn retry(&mut self, lost: u64) -> Result<Receipt> {
        let number = self.history.next_number();
        let mut append = self.history.0[lost as usize].clone();
        for (own, nth) in append.events.iter_mut().zip(0..) {
            own.metadata[..8].copy_from_slice(&number.to_le_bytes());
            own.id = own.id.map(|_| id_of(number, nth));
        }
        append.expected = None;
        let outcome = self.store.append(&append.new_events(), &append.options());
        record_outcome(&*self.witness, self.workload.durability, number, &append, &outcome);
        self.history.0.push(append);
        outcome
    }

    fn submit(&self, submissions: &[Range<u64>]) {
        let first = submissions.first().map_or(0, |range| range.start) as usize;
        let appends = self.history.0[first..].to_vec();
        let sink = Arc::new(PromiseSink {
            witness: Arc::clone(&self.witness),
            durability: self.workload.durability,
            first,
            left: Mutex::new(appends.len()),
            appends,
            done: Condvar::new(),
        });
        for range in submissions {
            let mut submission = SubmissionBuilder::new();
            for number in range.clone() {
                let append = &self.history.0[number as usize];
                submission.push(number as u32, &append.new_events(), &append.options());
            }
            let own = Arc::clone(&sink) as Arc<dyn OutcomeSink>;
            if let Err(error) = self.store.submit(submission.finish(), own, false) {
                self.witness.failed(None, &error);
                return;
            }
        }
        sink.wait();
    }
}

/// Reports each promise at the moment when it is made.
#[derive(Debug)]
struct PromiseSink {
    witness: Arc<dyn Witness>,
    durability: Durability,
    first: usize,
    appends: Vec<Append>,
    left: Mutex<usize>,
    done: Condvar,
}

impl PromiseSink {
    fn wait(&self) {
        let mut left = self.left.lock();
        while *left > 0 {
            self.done.wait(&mut left);
        }
    }
}

impl OutcomeSink for PromiseSink {
    fn deliver(&self, outcomes: Vec<(u32, Outcome)>) {
        let count = outcomes.len();
        for (number, outcome) in outcomes {
            let append = &self.appends[number as usize - self.first];
            record_outcome(&*self.witness, self.durability, u64::from(number), append, &outcome);
        }
        let mut left = self.left.lock();
        *left = left.saturating_sub(count);
        self.done.notify_all();
    }
}

fn record_outcome(
    witness: &dyn Witness,
    durability: Durability,
    number: u64,
    append: &Append,
    outcome: &Result<Receipt>,
) {
    let sync = Durability::Sync;
    let durable = durability == sync || append.durability == Some(sync);
    match outcome {
        Ok(Receipt { positions: Some((position, _)), duplicate: false, .. }) => {
            witness.promise(Promise::Acknowledged { append: number, position: *position, durable });
        }
        // A refusal relies on acknowledged events, whatever their durability.
        Err(Error::WrongExpectedVersion { entity, actual: Some(version), .. })
            if durability == sync =>
        {
            witness.promise(Promise::Reached { entity: entity.clone(), version: *version });
        }
        Ok(_) | Err(Error::WrongExpectedVersion { .. }) => {}
        Err(error) => witness.failed(Some(number), error),
    }
}

//! Cuts the power of a store while it is being protected, and while its key is rotated. After each
//! cut, repeating the calls must finish the work, and nothing may be lost.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use tetralog_core::fs::Fs;
use tetralog_core::{
    AppendOptions, BatchEvent, Compaction, Error, Host, Integrity, KeyRing, NewEvent, Removal,
    Result, StateKind, StateValue, Store, StoreOptions, Subject, Unobserved, protect_with,
};

use crate::check::{read, verify};
use crate::deletions::delete;
use crate::disk::Disk;
use crate::fate::Effort;
use crate::power_cut::{Report, Violation};
use crate::promise::{Promise, Promises, Witness};
use crate::rng::Rng;
use crate::values::states;
use crate::workload::{Machine, Workload, ring, root};

/// Name of the store's value, and the name under which the recording notes that the store is protected.
const NAME: &str = "protected";

/// Protects a store, changes its key, and cuts the power before every sync.
pub fn simulate(workload: &'static Workload, seed: u64, effort: Effort, report: &mut Report) {
    let violation = |history: String, message: String, disk: &Disk| Violation {
        workload: workload.name,
        seed,
        history,
        message,
        image: disk.visible(),
    };
    report.rounds += 1;
    let effort = Effort { states: effort.states.min(workload.scale.states_max), ..effort };
    let plain = Disk::default();
    let filled = fill(workload, &plain, seed);
    let disk = Disk::from_image(plain.visible());
    let events =
        match filled.and_then(|events| run(&disk, Machine::new(seed, 1), false).map(|()| events)) {
            Ok(events) => events,
            Err(error) => {
                return report.violations.push(violation(
                    "no cut".to_owned(),
                    error.to_string(),
                    &disk,
                ));
            }
        };
    let mut rng = Rng::branch(seed, 1);
    let mut picks = rng.clone();
    disk.recording().cuts(&Promises::default(), &mut || picks.percent(5), &mut |cut, moment| {
        if !rng.percent(workload.scale.moments_percent) {
            return;
        }
        report.cuts += 1;
        for (disk, boot, what) in states(cut, moment, effort, &mut rng) {
            report.states += 1;
            let tried = catch_unwind(AssertUnwindSafe(|| {
                let machine = Machine::new(seed + 1, 1 + boot);
                let is_protected = cut.promised.values.contains_key(NAME);
                match run(&disk, Arc::clone(&machine), is_protected)
                    .and_then(|()| is_intact(&disk, machine, &events))
                {
                    Ok(true) => Ok(()),
                    Ok(false) => Err("the store differs".to_owned()),
                    Err(error) => Err(error.to_string()),
                }
            }));
            if let Err(message) = tried.unwrap_or_else(|_| Err("a panic".to_owned())) {
                report.violations.push(violation(
                    format!("cut at {}: {what}", cut.at),
                    message,
                    &disk,
                ));
            }
        }
    });
}

/// Makes a store without keys that has two segments, a deletion and a value. Returns its events.
fn fill(workload: &Workload, disk: &Disk, seed: u64) -> Result<Vec<BatchEvent>> {
    let store = workload.open(disk, &Machine::new(seed, 0))?;
    for step in 0..workload.steps {
        let events = ["kept", "deleted"].map(|entity| NewEvent {
            entity,
            fact: "happened",
            ..NewEvent::default()
        });
        store.append(&events, &AppendOptions::default())?;
        delete(&store, "deleted", &Removal::Delete)?;
        if step == 0 {
            store.compact(Compaction::All, false, &Unobserved)?;
        }
    }
    store.state().set(&[StateValue {
        kind: StateKind::Meta,
        name: NAME,
        value: Some(b"yes"),
        depends_on: None,
    }])?;
    let events = read(&store, Subject::All)?;
    store.close().map(|()| events)
}

fn open(disk: &Disk, host: Arc<dyn Host>, keys: KeyRing) -> Result<Store> {
    let options =
        StoreOptions { integrity: Some(Integrity::new(keys, false)), ..StoreOptions::default() };
    Store::open_with(Arc::new(disk.clone()), host, root(), options)
}

/// Protects the store with one key, unless that is known to be done, and changes to another one.
fn run(disk: &Disk, machine: Arc<Machine>, is_protected: bool) -> Result<()> {
    let (fs, host): (Arc<dyn Fs>, Arc<dyn Host>) = (Arc::new(disk.clone()), machine);
    if !is_protected {
        match protect_with(&fs, &host, &root(), ring(1, &[2]), true, &Unobserved) {
            // The cut came after its last step.
            Ok(_) | Err(Error::InvalidArgument { .. }) => {}
            Err(error) => return Err(error),
        }
        disk.promise(Promise::Set { name: NAME.to_owned(), number: 1 });
    }
    let store = open(disk, host, ring(2, &[1]))?;
    store.compact(Compaction::Rekey, false, &Unobserved)?;
    store.close()
}

/// Whether the store has these events and its value, with MACs under the new key alone.
fn is_intact(disk: &Disk, machine: Arc<Machine>, events: &[BatchEvent]) -> Result<bool> {
    let store = open(disk, machine, ring(2, &[]))?;
    let report = verify(&store)?;
    let is_whole = report.ok
        && report.authenticated == report.events
        && read(&store, Subject::All)? == events
        && store.state().get(StateKind::Meta, NAME)?.is_some_and(|value| value == b"yes");
    store.close().map(|()| is_whole)
}

//! Cuts the power of the disk that receives backups. After each cut it must hold either the previous
//! backup or the new one, and the next backup must succeed.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use tetralog_core::fs::Fs;
use tetralog_core::{
    AppendOptions, Compaction, Error, NewEvent, Removal, Result, StateKind, StateValue, Store,
    StoreOptions, Unobserved,
};

use crate::check::verify;
use crate::deletions::delete;
use crate::disk::Disk;
use crate::fate::Effort;
use crate::power_cut::{Report, Violation};
use crate::promise::{Promise, Promises, Witness};
use crate::rng::Rng;
use crate::values::states;
use crate::workload::{Machine, Workload, root};

/// Five events with this payload fill more than a segment.
static PAYLOAD: [u8; 300_000] = [7; 300_000];
/// Name under which the recording notes the number of backups.
const NAME: &str = "backup";

/// Backs up a growing store once per session, compacting it in every second one, and tries every cut.
pub fn simulate(workload: &'static Workload, seed: u64, effort: Effort, report: &mut Report) {
    let violation = |history: String, message: String, disk: &Disk| Violation {
        workload: workload.name,
        seed,
        history,
        message,
        image: disk.visible(),
    };
    report.rounds += 1;
    let disk = Disk::default();
    let (store, events) = match run(workload, &disk) {
        Ok(done) => done,
        Err(error) => {
            let violation = violation("no cut".to_owned(), error.to_string(), &disk);
            return report.violations.push(violation);
        }
    };
    let mut rng = Rng::branch(seed, 1);
    let mut picks = rng.clone();
    let mut pick_extra = || picks.percent(5);
    disk.recording().cuts(&Promises::default(), &mut pick_extra, &mut |cut, moment| {
        report.cuts += 1;
        let done = cut.promised.values.get(NAME).copied().unwrap_or(0) as usize;
        let expected = &events[done..events.len().min(done + 2)];
        for (disk, boot, what) in states(cut, moment, effort, &mut rng) {
            report.states += 1;
            let tried = catch_unwind(AssertUnwindSafe(|| {
                let machine = Machine::new(seed, boot);
                check_and_back_up(&store, &disk, &machine, expected)
            }));
            if let Err(message) = tried.unwrap_or_else(|_| Err("a panic".to_owned())) {
                let history = format!("cut at {}: {what}", cut.at);
                report.violations.push(violation(history, message, &disk));
            }
        }
    });
}

/// Returns the store, and the number of events in each of its backups. The list begins with 0, for
/// the time before the first backup.
fn run(workload: &Workload, disk: &Disk) -> Result<(Store, Vec<u64>)> {
    let segment_max_bytes = workload.segment_max_bytes;
    let store = Store::memory(StoreOptions { segment_max_bytes, ..StoreOptions::default() })?;
    let mut events = vec![0];
    for session in 1..=workload.sessions {
        for _ in 0..workload.steps {
            append(&store)?;
        }
        if session % 2 == 0 {
            // The next backup replaces segments of the one before.
            delete(&store, "entity", &Removal::Delete)?;
            store.compact(Compaction::All, false, &Unobserved)?;
        }
        note_events(&store)?;
        back_up(&store, disk)?;
        events.push(store.head()?.map_or(0, |head| head + 1));
        disk.promise(Promise::Set { name: NAME.to_owned(), number: session });
    }
    Ok((store, events))
}

fn append(store: &Store) -> Result<()> {
    let event = NewEvent {
        entity: "entity",
        fact: "happened",
        content_type: "application/octet-stream",
        payload: &PAYLOAD,
        ..NewEvent::default()
    };
    store.append(&[event], &AppendOptions::default()).map(drop)
}

/// Sets a value that counts the events, and depends on the newest.
fn note_events(store: &Store) -> Result<()> {
    let position = store.head()?;
    store.state().set(&[StateValue {
        kind: StateKind::Consumer,
        name: "count",
        value: Some(&position.map_or(0, |position| position + 1).to_le_bytes()),
        depends_on: position,
    }])
}

fn back_up(store: &Store, disk: &Disk) -> Result<()> {
    let fs: Arc<dyn Fs> = Arc::new(disk.clone());
    store.backup_to(&fs, &root(), &Unobserved).map(|_| ())
}

/// Checks the backup that a cut has left, and that the next backup succeeds.
fn check_and_back_up(
    store: &Store,
    disk: &Disk,
    machine: &Arc<Machine>,
    expected: &[u64],
) -> std::result::Result<(), String> {
    let stringify = |error: Error| error.to_string();
    let open = || {
        let options = StoreOptions { read_only: true, ..StoreOptions::default() };
        Store::open_with(Arc::new(disk.clone()), Arc::<Machine>::clone(machine), root(), options)
    };
    match open() {
        Ok(backup) => {
            let events = backup.head().map_err(stringify)?.map_or(0, |head| head + 1);
            let is_whole = backup.damage().is_empty() && verify(&backup).map_err(stringify)?.ok;
            if !expected.contains(&events) || !is_whole {
                return Err(format!("{events} events, not {expected:?}: {:?}", backup.damage()));
            }
            let count = backup.state().get(StateKind::Consumer, "count").map_err(stringify)?;
            if count != Some(events.to_le_bytes().to_vec()) {
                return Err(format!("{events} events, and the state log of {count:?}"));
            }
        }
        // The first backup has no manifest before it is complete.
        Err(_) if expected.contains(&0) => {}
        Err(error) => return Err(stringify(error)),
    }
    back_up(store, disk).map_err(stringify)?;
    let events = open().and_then(|backup| backup.head()).map_err(stringify)?;
    if events == store.head().map_err(stringify)? {
        Ok(())
    } else {
        Err(format!("{events:?} after the next"))
    }
}

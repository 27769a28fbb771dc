//! Cuts the power of a store that sets values in its state log and compacts it. After each cut, every
//! value must be at least as new as the last acknowledged one.

use std::collections::BTreeMap;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};

use tetralog_core::{
    AppendOptions, Compaction, Error, NewEvent, Result, StateKind, StateValue, Store, Unobserved,
};

use crate::disk::{Cut, Disk, Image, Moment};
use crate::fate::{Effort, States};
use crate::power_cut::{Report, Violation, after_failed_writeback, after_kill};
use crate::promise::{Promise, Promises, Witness};
use crate::rng::Rng;
use crate::workload::{Machine, Workload, root};

const NAMES: [&str; 3] = ["a", "b", "c"];
/// Bytes of a large value. Three of them make the state log grow so much that it is replaced.
const LARGE_BYTES: usize = 400_000;

/// The newest number that was set, or that an interrupted call may have set, by name.
type NumbersByName = BTreeMap<String, u64>;

/// Sets values, and cuts the power before every sync.
pub fn simulate(workload: &'static Workload, seed: u64, effort: Effort, report: &mut Report) {
    let Workload { sessions, steps, .. } = *workload;
    let violation = |history: &str, message: String, disk: &Disk| {
        let (workload, history) = (workload.name, history.to_owned());
        Violation { workload, seed, history, message, image: disk.visible() }
    };
    report.rounds += 1;
    let disk = Disk::default();
    let mut rng = Rng::branch(seed, 1);
    let mut last = NumbersByName::new();
    for session in 0..sessions {
        let steps = session * steps..(session + 1) * steps;
        let ran = workload
            .open(&disk, &Machine::new(seed, 0))
            .and_then(|store| run(&store, &disk, steps, &mut last, &mut rng));
        if let Err(error) = ran {
            return report.violations.push(violation("no cut", error.to_string(), &disk));
        }
    }
    if disk.visible().node(&root().join("state/0000000001")).is_some() {
        let message = "the state log was never replaced".to_owned();
        return report.violations.push(violation("no cut", message, &disk));
    }
    let mut picks = rng.clone();
    let mut pick_extra = || picks.percent(5);
    disk.recording().cuts(&Promises::default(), &mut pick_extra, &mut |cut, moment| {
        report.cuts += 1;
        for (disk, boot, what) in states(cut, moment, effort, &mut rng) {
            report.states += 1;
            let tried = catch_unwind(AssertUnwindSafe(|| {
                let open = |disk: &Disk, boot| workload.open(disk, &Machine::new(seed, boot));
                let store = open(&disk, boot).map_err(|error| message_of(&error))?;
                check(&store, &cut.promised.values, &last)?;
                set(&store, "a", u64::MAX, false).map_err(|error| message_of(&error))?;
                // The next cut leaves only what is certainly durable.
                let next = open(&Disk::from_image(durable(&disk)), boot + 1)
                    .map_err(|error| message_of(&error))?;
                let mut newest = cut.promised.values.clone();
                newest.insert("a".to_owned(), u64::MAX);
                let mut last = last.clone();
                last.insert("a".to_owned(), u64::MAX);
                check(&next, &newest, &last)
            }));
            if let Err(message) = tried.unwrap_or_else(|_| Err("a panic".to_owned())) {
                let history = format!("cut at {}: {what}", cut.at);
                report.violations.push(violation(&history, message, &disk));
            }
        }
    });
}

/// The disks that a cut can leave, each with a boot number (1 after a restart) and a description.
pub fn states(
    cut: &Cut,
    moment: Moment,
    effort: Effort,
    rng: &mut Rng,
) -> Vec<(Disk, u64, String)> {
    let mut states = vec![
        (after_kill(cut), 0, "killed".to_owned()),
        (after_failed_writeback(cut), 0, "failed writeback".to_owned()),
    ];
    if moment == Moment::Peak {
        States::of(cut).visit(effort, rng, &mut |image, what| {
            states.push((Disk::from_image(image), 1, what.to_owned()));
        });
    }
    states
}

fn run(
    store: &Store,
    disk: &Disk,
    steps: Range<u64>,
    last: &mut NumbersByName,
    rng: &mut Rng,
) -> Result<()> {
    for number in steps {
        let name = NAMES[rng.below(NAMES.len() as u64) as usize];
        last.insert(name.to_owned(), number);
        set(store, name, number, number % 3 == 2)?;
        if rng.percent(20) {
            store.compact(Compaction::All, false, &Unobserved)?;
        }
        disk.promise(Promise::Set { name: name.to_owned(), number });
    }
    store.close()
}

/// Appends an event, and sets a value that depends on it.
fn set(store: &Store, name: &str, number: u64, is_large: bool) -> Result<()> {
    let event = NewEvent { entity: "entity", fact: "happened", ..NewEvent::default() };
    let receipt = store.append(&[event], &AppendOptions::default())?;
    let mut value = number.to_le_bytes().to_vec();
    value.resize(if is_large { LARGE_BYTES } else { 8 }, 7);
    store.state().set(&[StateValue {
        kind: StateKind::Consumer,
        name,
        value: Some(&value),
        depends_on: receipt.positions.map(|(first, _)| first),
    }])
}

fn message_of(error: &Error) -> String {
    error.to_string()
}

/// Checks that each value is the one that was set last, or one that was being set.
fn check(
    store: &Store,
    set_before: &NumbersByName,
    last: &NumbersByName,
) -> std::result::Result<(), String> {
    for name in NAMES {
        let found =
            store.state().get(StateKind::Consumer, name).map_err(|error| message_of(&error))?;
        let found = found.and_then(|value| value.first_chunk().copied().map(u64::from_le_bytes));
        let (lowest, highest) = (set_before.get(name).copied(), last.get(name).copied());
        if found < lowest || found > highest {
            return Err(format!("'{name}' is {found:?}, not {lowest:?} to {highest:?}"));
        }
    }
    Ok(())
}

/// Returns only what is certainly durable on the disk now.
fn durable(disk: &Disk) -> Image {
    let recording = disk.recording();
    let mut image = Image::default();
    recording.cuts(&Promises::default(), &mut || false, &mut |cut, _| {
        if cut.at == recording.log.len() {
            image = cut.durable_image();
        }
    });
    image
}

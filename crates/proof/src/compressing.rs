//! Cuts the power of a store while its segments are compressed, and while a compaction replaces compressed ones. After
//! each cut the store has the same events, and the same calls do the rest.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Arc;

use tetralog_core::{
    AppendOptions, BatchEvent, Compaction, NewEvent, Removal, Result, Store, Subject, Unobserved,
};

use crate::check::{read, verify};
use crate::deletions::delete;
use crate::disk::{Disk, Image};
use crate::fate::Effort;
use crate::numbers::Numbers;
use crate::power_cut::{Report, Violation};
use crate::promise::Promised;
use crate::values::states;
use crate::workload::{Machine, Workload, root};

/// The payload of the deleted events.
const SECRET: &[u8] = b"a secret that a compaction purges";

/// Compresses and compacts a store, and cuts the power at every moment that matters.
pub fn prove(workload: &'static Workload, seed: u64, effort: Effort, report: &mut Report) {
    let violation = |history: String, message: String, disk: &Disk| Violation {
        workload: workload.name,
        seed,
        history,
        message,
        image: disk.seen(),
    };
    report.rounds += 1;
    let effort = Effort { states: effort.states.min(workload.scale.states_max), ..effort };
    let plain = Disk::default();
    let filled = fill(workload, &plain, seed);
    let disk = Disk::holding(plain.seen());
    let recorded = filled.map_err(|error| error.to_string()).and_then(|events| {
        finish(workload, &disk, &Machine::new(seed, 1), &events).map(|()| events)
    });
    let events = match recorded {
        Ok(events) => events,
        Err(message) => {
            return report.violations.push(violation("no cut".to_owned(), message, &disk));
        }
    };
    let mut numbers = Numbers::branch(seed, 1);
    let mut picks = numbers.clone();
    disk.recording().cuts(&Promised::default(), &mut || picks.percent(5), &mut |cut, moment| {
        report.cuts += 1;
        for (disk, boot, what) in states(cut, moment, effort, &mut numbers) {
            report.states += 1;
            let machine = Machine::new(seed + 1, 1 + boot);
            let tried =
                catch_unwind(AssertUnwindSafe(|| finish(workload, &disk, &machine, &events)));
            if let Err(message) = tried.unwrap_or_else(|_| Err("a panic".to_owned())) {
                let history = format!("cut at {}: {what}", cut.at);
                report.violations.push(violation(history, message, &disk));
            }
        }
    });
}

/// Makes a store with two sealed segments, of which the first has a deleted event. Returns its events.
fn fill(workload: &Workload, disk: &Disk, seed: u64) -> Result<Vec<BatchEvent>> {
    let store = workload.open(disk, &Machine::new(seed, 0))?;
    let append = |entity, payload| {
        let event = NewEvent {
            entity,
            fact: "happened",
            content_type: "text/plain",
            payload,
            ..NewEvent::default()
        };
        store.append(&[event], &AppendOptions::default())
    };
    let large = vec![7; 600_000];
    append("deleted", SECRET)?;
    for _ in 0..workload.steps {
        append("kept", &large)?;
    }
    delete(&store, "deleted", &Removal::Delete)?;
    let events = read(&store, Subject::All)?;
    store.close().map(|()| events)
}

/// Checks the store as a cut has left it, compresses and compacts it, and checks it again.
fn finish(
    workload: &Workload,
    disk: &Disk,
    machine: &Arc<Machine>,
    events: &[BatchEvent],
) -> std::result::Result<(), String> {
    let image = disk.seen();
    if has_file(&image, ".zst") && !is_marked(&image) {
        return Err("the manifest lets earlier releases open compressed segments".to_owned());
    }
    let has_events = |store: &Store| Ok(verify(store)?.ok && read(store, Subject::All)? == events);
    let run = || -> Result<bool> {
        let store = workload.open(disk, machine)?;
        let was_whole = has_events(&store)?;
        while store.compress_next(0, &Unobserved)? {}
        store.compact(Compaction::All, false, &Unobserved)?;
        store.close()?;
        // A cut may tear an index, and a segment is compressed only when maintenance has written that again.
        let store = workload.open(disk, machine)?;
        store.close()?;
        let store = workload.open(disk, machine)?;
        while store.compress_next(0, &Unobserved)? {}
        let is_whole = was_whole && has_events(&store)?;
        store.close().map(|()| is_whole)
    };
    if !run().map_err(|error| error.to_string())? {
        return Err("the store differs".to_owned());
    }
    let (before, image) = (image.list(&root().join("segments")), disk.seen());
    let after = image.list(&root().join("segments"));
    let old = ["0000000001.seg", "0000000001.seg.zst", "1.2.seg", "0000000002.seg", ".tmp"];
    match old.into_iter().find(|ending| has_file(&image, ending)) {
        Some(ending) => {
            Err(format!("a file that ends in {ending} is left: {before:?} became {after:?}"))
        }
        None if has_file(&image, "1.2.seg.zst") && has_file(&image, "2.seg.zst") => Ok(()),
        None => Err("a segment is not compressed".to_owned()),
    }
}

fn has_file(image: &Image, ending: &str) -> bool {
    let is_of_log = |path: &Path| path.starts_with(root().join("segments"));
    image.files().any(|(path, _)| is_of_log(path) && path.to_string_lossy().ends_with(ending))
}

/// Whether the manifest has the feature bit 256.
fn is_marked(image: &Image) -> bool {
    let manifest = image.files().find(|(path, _)| *path == root().join("MANIFEST"));
    let content = manifest.and_then(|(_, inode)| image.content(inode));
    content.is_some_and(|content| content.bytes()[17] & 1 == 1)
}

//! Cuts the power of a store while its segments are compressed or become cold, and while a compaction replaces such
//! segments. After each cut the store must have the same events, and repeating the calls must finish the work.

use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use tetralog_core::fs::{ObjectStore, Reply};
use tetralog_core::{
    AppendOptions, BatchEvent, Compaction, NewEvent, Removal, Result, Store, StoreOptions, Subject,
    Unobserved,
};

use crate::check::{read, verify};
use crate::deletions::delete;
use crate::disk::{Disk, Image};
use crate::fate::Effort;
use crate::power_cut::{Report, Violation};
use crate::promise::Promises;
use crate::rng::Rng;
use crate::values::states;
use crate::workload::{Activity, Machine, Workload, root};

/// The payload of the deleted events.
const SECRET: &[u8] = b"a secret that a compaction purges";

/// A bucket in memory, which power cuts do not affect. The key of an object is its index.
#[derive(Debug, Default)]
struct Objects(Mutex<Vec<Vec<u8>>>);

impl ObjectStore for Objects {
    fn get(&self, key: &str, range: Range<u64>, reply: Reply) {
        let objects = self.0.lock();
        let object = key.parse().ok().and_then(|index: usize| objects.get(index));
        let bytes = object.and_then(|bytes| bytes.get(range.start as usize..range.end as usize));
        reply.send(Ok(bytes.unwrap_or_default()));
    }
}

impl Objects {
    fn offload_all(&self, store: &Store) -> Result<()> {
        let pin = store.pin()?;
        for name in pin.due_for_offloading(0)? {
            let object = pin.read(&name, 0, u64::MAX)?.bytes;
            let key = self.0.lock().len().to_string();
            self.0.lock().push(object.clone());
            pin.offload(&name, &pin.cold_file(&name, &key, object)?.bytes)?;
        }
        Ok(())
    }
}

/// Changes the form of a store's segments and compacts it, and cuts the power before every sync.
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
    let (plain, objects) = (Disk::default(), Arc::default());
    let filled = fill(workload, &plain, seed);
    let disk = Disk::from_image(plain.visible());
    let recorded = filled.map_err(|error| error.to_string()).and_then(|events| {
        finish(workload, &disk, &Machine::new(seed, 1), &objects, &events).map(|()| events)
    });
    let events = match recorded {
        Ok(events) => events,
        Err(message) => {
            return report.violations.push(violation("no cut".to_owned(), message, &disk));
        }
    };
    let mut rng = Rng::branch(seed, 1);
    let mut picks = rng.clone();
    disk.recording().cuts(&Promises::default(), &mut || picks.percent(5), &mut |cut, moment| {
        report.cuts += 1;
        for (disk, boot, what) in states(cut, moment, effort, &mut rng) {
            report.states += 1;
            let machine = Machine::new(seed + 1, 1 + boot);
            let tried = catch_unwind(AssertUnwindSafe(|| {
                finish(workload, &disk, &machine, &objects, &events)
            }));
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

/// Checks the store as a cut has left it, changes the form of its segments, compacts it, and checks it again.
fn finish(
    workload: &Workload,
    disk: &Disk,
    machine: &Arc<Machine>,
    objects: &Arc<Objects>,
    events: &[BatchEvent],
) -> std::result::Result<(), String> {
    let image = disk.visible();
    for (ending, feature) in [(".zst", 256), (".cold", 512)] {
        if has_file(&image, ending) && !is_marked(&image, feature) {
            return Err(format!("the manifest lacks the feature bit for {ending} files"));
        }
    }
    let offloads = workload.activity == Activity::Offloads;
    let open = || {
        let options =
            StoreOptions { objects: Some(Arc::clone(objects) as _), ..workload.options() };
        Store::open_with(Arc::new(disk.clone()), Arc::clone(machine) as _, root(), options)
    };
    // The first of the segments that become cold is compressed, and the second is plain.
    let change_forms = |store: &Store| {
        while store.compress_next(0, &Unobserved)? && !offloads {}
        if offloads { objects.offload_all(store) } else { Ok(()) }
    };
    let has_events = |store: &Store| Ok(verify(store)?.ok && read(store, Subject::All)? == events);
    let run = || -> Result<bool> {
        let store = open()?;
        let was_whole = has_events(&store)?;
        change_forms(&store)?;
        store.compact(Compaction::All, false, &Unobserved)?;
        store.close()?;
        // A cut may tear an index, and a segment changes its form only after maintenance has rebuilt its index.
        open()?.close()?;
        let store = open()?;
        change_forms(&store)?;
        let is_whole = was_whole && has_events(&store)?;
        store.close().map(|()| is_whole)
    };
    if !run().map_err(|error| error.to_string())? {
        return Err("the store differs".to_owned());
    }
    let (before, image) = (image.list(&root().join("segments")), disk.visible());
    let after = image.list(&root().join("segments"));
    let (new, other) = if offloads { (".cold", ".zst") } else { (".zst", ".cold") };
    let purged = format!("0000000001.seg{new}");
    let old = ["0000000001.seg", &purged, "1.2.seg", "0000000002.seg", other, ".tmp"];
    match old.into_iter().find(|ending| has_file(&image, ending)) {
        Some(ending) => {
            Err(format!("a file that ends in {ending} is left: {before:?} became {after:?}"))
        }
        None if ["1.2.seg", "02.seg"]
            .iter()
            .all(|name| has_file(&image, &format!("{name}{new}"))) =>
        {
            Ok(())
        }
        None => Err(format!("a segment has no {new} file")),
    }
}

fn has_file(image: &Image, ending: &str) -> bool {
    let is_of_log = |path: &Path| path.starts_with(root().join("segments"));
    image.files().any(|(path, _)| is_of_log(path) && path.to_string_lossy().ends_with(ending))
}

/// Whether the manifest has a feature bit of its second byte.
fn is_marked(image: &Image, feature: u16) -> bool {
    let manifest = image.files().find(|(path, _)| *path == root().join("MANIFEST"));
    let content = manifest.and_then(|(_, inode)| image.content(inode));
    content.is_some_and(|content| u16::from(content.bytes()[17]) << 8 & feature != 0)
}

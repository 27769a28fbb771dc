//! Cuts the power of a store that deletes events and compacts. After each cut, readers must see the
//! result of a whole call, never a state in between. The next compaction must complete an
//! interrupted one, and the next opening must remove its leftover files.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Arc;

use memchr::memmem;
use tetralog_core::{
    AppendOptions, Compaction, Deleted, Error, NewEvent, ReadSpec, Removal, Result, StateKind,
    StateValue, Store, StoreOptions, Subject, SubmissionBuilder, Unobserved,
};

use crate::check::{read, verify};
use crate::disk::{Content, Disk};
use crate::fate::Effort;
use crate::power_cut::{Report, Violation};
use crate::promise::{Promise, Promises, Witness};
use crate::rng::Rng;
use crate::values::states;
use crate::workload::{Activity, Machine, Workload, root};

const ENTITIES: [&str; 3] = ["a", "b", "c"];
/// Beginning of the payloads of the entity `a`.
const SECRET: &[u8] = b"a secret";
/// Bytes of a large payload. Four of them fill a segment.
const LARGE_BYTES: usize = 300_000;
/// The kinds of the first steps in a compacting session, so that it always appends, deletes and compacts.
const FIRST_STEPS: [u64; 3] = [4, 0, 6];
/// Beginning of the value that is set after each call of a store that is compacted.
const VALUE: &str = "the value of call ";
/// Name of the promise that counts the finished calls, and of the value in the state log.
const CALLS: &str = "calls";

/// The positions that readers see, each with the length of its payload.
type VisibleEvents = Vec<(u64, usize)>;

/// Appends and deletes, and cuts the power before every sync.
pub fn simulate(workload: &'static Workload, seed: u64, effort: Effort, report: &mut Report) {
    report.rounds += 1;
    let effort = Effort { states: effort.states.min(workload.scale.states_max), ..effort };
    let disk = Disk::default();
    let violation = |history: String, message: String, disk: &Disk| Violation {
        workload: workload.name,
        seed,
        history,
        message,
        image: disk.visible(),
    };
    let mut rng = Rng::branch(seed, 1);
    let mut shown = vec![VisibleEvents::new()];
    for _ in 0..workload.sessions {
        let ran = workload
            .open(&disk, &Machine::new(seed, 0))
            .and_then(|store| run(&store, &disk, workload, &mut shown, &mut rng));
        if let Err(error) = ran {
            return report.violations.push(violation("no cut".into(), error.to_string(), &disk));
        }
    }
    let is_rewritten = |path: &Path| {
        let name = path.file_stem().unwrap_or_default().to_string_lossy();
        has_ending(path, "seg") && name.contains('.')
    };
    if workload.activity == Activity::Compacts
        && !disk.visible().files().any(|(path, _)| is_rewritten(path))
    {
        let message = "no segment was rewritten".to_owned();
        return report.violations.push(violation("no cut".into(), message, &disk));
    }
    let mut picks = rng.clone();
    let mut pick_extra = || picks.percent(5);
    disk.recording().cuts(&Promises::default(), &mut pick_extra, &mut |cut, moment| {
        if !rng.percent(workload.scale.moments_percent) {
            return;
        }
        report.cuts += 1;
        for (disk, boot, what) in states(cut, moment, effort, &mut rng) {
            report.states += 1;
            let done = cut.promised.values.get(CALLS).copied().unwrap_or(0) as usize;
            let possible = &shown[done..shown.len().min(done + 2)];
            let tried = catch_unwind(AssertUnwindSafe(|| {
                let machine = Machine::new(seed, boot);
                if workload.activity == Activity::Compacts {
                    check_read_only(workload, &disk, &machine, possible, done)?;
                }
                check_and_delete(&|| workload.open(&disk, &machine), possible)?;
                if workload.activity == Activity::Compacts {
                    compact(&disk, &|| workload.open(&disk, &machine), done)?;
                }
                Ok(())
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

fn run(
    store: &Store,
    disk: &Disk,
    workload: &Workload,
    shown: &mut Vec<VisibleEvents>,
    rng: &mut Rng,
) -> Result<()> {
    let mut deleted = None;
    let compacts = workload.activity == Activity::Compacts;
    for step in 0..workload.steps {
        let mut entity = ENTITIES[rng.below(ENTITIES.len() as u64) as usize];
        let mut kind = rng.below(if compacts { 9 } else { 6 });
        if let (true, Some(first)) = (compacts, FIRST_STEPS.get(step as usize)) {
            (entity, kind) = ("a", *first);
        }
        match (kind, deleted) {
            (0..2, _) => deleted = Some(delete(store, entity, &Removal::Delete)?.id),
            (2, Some(id)) => {
                match store.undelete(id) {
                    // Its events were removed from the files.
                    Err(Error::InvalidArgument { .. }) if compacts => {}
                    undone => drop(undone?),
                }
                deleted = None;
            }
            (6..8, _) => drop(store.compact(Compaction::All, false, &Unobserved)?),
            (8, _) => drop(delete(store, entity, &Removal::Redact(Vec::new()))?),
            (kind, _) => {
                let mut payload = if entity == "a" { SECRET.to_vec() } else { vec![7; 10] };
                if kind == 3 {
                    payload.resize(LARGE_BYTES, 7);
                }
                let event = NewEvent {
                    entity,
                    fact: "happened",
                    content_type: "application/octet-stream",
                    payload: &payload,
                    ..NewEvent::default()
                };
                store.append(&[event], &AppendOptions::default())?;
            }
        }
        if compacts {
            let value = format!("{VALUE}{}", shown.len());
            store.state().set(&[StateValue {
                kind: StateKind::Meta,
                name: CALLS,
                value: Some(value.as_bytes()),
                depends_on: None,
            }])?;
        }
        shown.push(visible(store)?);
        disk.promise(Promise::Set { name: CALLS.to_owned(), number: shown.len() as u64 - 1 });
    }
    store.close()
}

/// Deletes or redacts an entity, and appends an event about that in the same commit.
pub fn delete(store: &Store, entity: &str, removal: &Removal) -> Result<Deleted> {
    let mut append = SubmissionBuilder::new();
    let event = NewEvent { entity: "log", fact: "deleted", ..NewEvent::default() };
    append.push(0, &[event], &AppendOptions::default());
    let events = store.read(ReadSpec::new(Subject::Stream(entity.to_owned())))?;
    store.delete(&events, removal, append.finish())
}

fn visible(store: &Store) -> Result<VisibleEvents> {
    Ok(read(store, Subject::All)?
        .iter()
        .map(|event| (event.position, event.payload.len()))
        .collect())
}

fn has_ending(path: &Path, ending: &str) -> bool {
    path.extension().is_some_and(|own| own == ending)
}

fn stringify<T>(result: Result<T>) -> std::result::Result<T, String> {
    result.map_err(|error| error.to_string())
}

/// Checks what a store shows after a cut.
fn check(store: &Store, possible: &[VisibleEvents]) -> std::result::Result<(), String> {
    let found = stringify(visible(store))?;
    if possible.contains(&found) {
        Ok(())
    } else {
        Err(format!("readers see {found:?}, which they never did before: {possible:?}"))
    }
}

/// Checks that the number of the last finished call, or of the one after it, is kept as a value.
/// Returns the value.
fn check_value(store: &Store, done: usize) -> std::result::Result<Vec<u8>, String> {
    let found = stringify(store.state().get(StateKind::Meta, CALLS))?.unwrap_or_default();
    let is_kept = |call: usize| found == format!("{VALUE}{call}").as_bytes();
    if is_kept(done) || is_kept(done + 1) || done == 0 && found.is_empty() {
        Ok(found)
    } else {
        Err(format!("the value of call {done} is {:?}", String::from_utf8_lossy(&found)))
    }
}

/// Opens the store after a cut for reading only, and checks what it shows.
fn check_read_only(
    workload: &Workload,
    disk: &Disk,
    machine: &Arc<Machine>,
    possible: &[VisibleEvents],
    done: usize,
) -> std::result::Result<(), String> {
    let options = StoreOptions { read_only: true, ..workload.options() };
    let (fs, host) = (Arc::new(disk.clone()), Arc::<Machine>::clone(machine));
    match Store::open_with(fs, host, root(), options) {
        Ok(store) => check(&store, possible).and_then(|()| check_value(&store, done).map(drop)),
        // The cut came before the store was created.
        Err(_) if possible.iter().any(Vec::is_empty) => Ok(()),
        Err(error) => stringify(Err(error)),
    }
}

/// Opens the store after a cut, checks what it shows, and deletes more.
fn check_and_delete(
    open: &dyn Fn() -> Result<Store>,
    possible: &[VisibleEvents],
) -> std::result::Result<(), String> {
    let store = stringify(open())?;
    check(&store, possible)?;
    stringify(delete(&store, "a", &Removal::Delete))?;
    let before = stringify(visible(&store))?;
    stringify(store.close())?;
    let store = stringify(open())?;
    let after = stringify(visible(&store))?;
    stringify(store.close())?;
    if after == before { Ok(()) } else { Err(format!("{before:?} became {after:?}")) }
}

/// Compacts a store in which the entity `a` is deleted, and checks that nothing else is gone and
/// nothing is left over.
fn compact(
    disk: &Disk,
    open: &dyn Fn() -> Result<Store>,
    done: usize,
) -> std::result::Result<(), String> {
    let store = stringify(open())?;
    let value = check_value(&store, done)?;
    let before = stringify(visible(&store))?;
    stringify(store.compact(Compaction::All, false, &Unobserved))?;
    let again = stringify(store.compact(Compaction::All, false, &Unobserved))?;
    if again.events > 0 {
        return Err(format!("a second compaction removes {} events", again.events));
    }
    let event = NewEvent { entity: "a", fact: "happened", ..NewEvent::default() };
    stringify(store.append(&[event], &AppendOptions::default()))?;
    stringify(store.close())?;
    let store = stringify(open())?;
    let mut after = stringify(visible(&store))?;
    after.pop();
    let report = stringify(verify(&store))?;
    if after != before || !report.ok || !store.damage().is_empty() {
        return Err(format!("a compaction changes {before:?} to {after:?}: {:?}", report.damage));
    }
    if check_value(&store, done)? != value {
        return Err("a compaction changes a value".to_owned());
    }
    stringify(store.close())?;
    let image = disk.visible();
    let mut segments = Vec::new();
    for (path, inode) in image.files() {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let bytes = image.content(inode).map_or_default(Content::bytes);
        let is_outdated = |at: usize| !bytes[at..].starts_with(&value);
        if memmem::find(&bytes, SECRET).is_some()
            || memmem::find_iter(&bytes, VALUE).any(is_outdated)
        {
            return Err(format!("{name} still contains deleted data"));
        }
        if has_ending(path, "seg") {
            segments.push(path.with_file_name(name.split('.').next().unwrap_or_default()));
        }
        let is_segment = path.parent().is_some_and(|parent| parent.ends_with("segments"));
        if is_segment && has_ending(path, "tmp") {
            return Err(format!("{name} is left"));
        }
    }
    let count = segments.len();
    segments.dedup();
    if segments.len() == count { Ok(()) } else { Err("a segment has two files".to_owned()) }
}

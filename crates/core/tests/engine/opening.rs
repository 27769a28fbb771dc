//! Opening: what it touches, what it leaves to others, and that nothing depends on the catalog.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use proptest::prelude::*;
use tetralog_core::fs::{Fs, MemoryFs, OpenMode};
use tetralog_core::{BatchEvent, NewEvent, Store, StoreOptions, SystemHost, Unobserved};

use crate::common::watched::{Operation, WatchedFs, Watcher};
use crate::common::{self, all, append, event, relaxed, small, stream, verify};

/// Remembers what is done: the verb, and the name of the file.
#[derive(Debug, Default)]
struct Notes(Mutex<Vec<String>>);

impl Watcher for Notes {
    fn before(&self, path: &Path, operation: Operation<'_>) -> io::Result<()> {
        let verb = match operation {
            Operation::Open(OpenMode::Create) => "create",
            Operation::Open(_) => "open",
            Operation::Rename => "rename",
            Operation::Remove => "remove",
            Operation::Write(_) => "write",
            Operation::Sync => "sync",
            Operation::Allocate(_) => "allocate",
            Operation::CreateDirectory | Operation::Read { .. } => return Ok(()),
        };
        let name = path.file_name().unwrap().to_string_lossy();
        self.0.lock().push(format!("{verb} {name}"));
        Ok(())
    }
}

type Recorder = WatchedFs<Notes>;

fn recorder() -> Arc<Recorder> {
    Arc::new(WatchedFs::new(Arc::default(), Notes::default()))
}

/// Takes the list of operations since the last call.
fn take(fs: &Recorder) -> Vec<String> {
    std::mem::take(&mut fs.watcher.0.lock())
}

fn root() -> PathBuf {
    PathBuf::from("/store")
}

fn catalog() -> PathBuf {
    root().join("runs/catalog")
}

fn open(fs: &Arc<Recorder>, options: StoreOptions) -> Store {
    let fs = Arc::clone(fs) as Arc<dyn Fs>;
    Store::open_with(fs, Arc::new(SystemHost), root(), options).unwrap()
}

/// The id that `fill` gives the n-th event.
fn id(n: u32) -> [u8; 16] {
    (u128::from(n) + 1).to_le_bytes()
}

/// Appends enough for some segments more.
fn fill(store: &Store, from: u32, segments: u32) {
    let payload = vec![7; 100_000];
    for n in from..from + segments * 10 {
        let name = format!("entity:{}", n % 7);
        append(store, &[NewEvent { id: Some(id(n)), ..event(&name, "happened", &payload) }])
            .unwrap();
    }
}

fn bytes_of(fs: &Recorder, path: &Path) -> Option<Vec<u8>> {
    let file = fs.inner.open(path, OpenMode::Read).ok()?;
    let mut bytes = vec![0; file.length().unwrap() as usize];
    file.read_at(&mut bytes, 0).unwrap();
    Some(bytes)
}

fn put(fs: &Recorder, path: &Path, bytes: &[u8]) {
    fs.inner.open(path, OpenMode::Create).unwrap().write_at(bytes, 0).unwrap();
}

#[test]
fn opening_a_closed_store_writes_nothing_and_touches_no_sealed_segment() {
    let fs = recorder();
    let store = open(&fs, small());
    fill(&store, 0, 4);
    let events = all(&store).unwrap();
    store.close().unwrap();
    take(&fs);
    let store = open(&fs, small());
    let done = take(&fs);
    assert!(done.iter().all(|one| one.starts_with("open ")), "{done:?}");
    let active = format!("{:010}.seg", store.stats().unwrap().segments);
    let segments: Vec<_> = done.iter().filter(|one| one.contains(".seg")).collect();
    assert_eq!(segments, [&format!("open {active}")]);
    let derived = [".idx", ".run", ".heads", ".ids"];
    assert!(!done.iter().any(|one| derived.iter().any(|kind| one.contains(kind))), "{done:?}");
    assert_eq!(all(&store).unwrap(), events);
    assert!(take(&fs).iter().any(|one| one.contains(".idx")), "first touched now");
    store.close().unwrap();
    assert!(take(&fs).iter().all(|one| one.starts_with("open ")), "nothing was to be written");
    assert!(open(&fs, small()).recovery().clean);
}

#[test]
fn a_stream_that_ended_long_ago_is_found_without_the_indexes_of_all_segments_since() {
    let fs = recorder();
    let store = open(&fs, small());
    append(&store, &[event("quiet", "happened", b"once")]).unwrap();
    fill(&store, 0, 20);
    store.close().unwrap();
    for (name, events) in [("quiet", 1), ("nobody", 0)] {
        let store = open(&fs, small());
        take(&fs);
        assert_eq!(stream(&store, name).unwrap().len(), events);
        let done = take(&fs);
        let indexes: Vec<_> = done.iter().filter(|one| one.contains(".idx")).collect();
        assert!(indexes.len() < 6, "{done:?}");
    }
}

#[test]
fn the_first_append_takes_the_clean_mark_back_before_it_writes() {
    let fs = recorder();
    let store = open(&fs, relaxed());
    append(&store, &[event("a", "b", b"c")]).unwrap();
    store.close().unwrap();
    let store = open(&fs, relaxed());
    take(&fs);
    append(&store, &[event("a", "b", b"c")]).unwrap();
    let done = take(&fs);
    let place = |what: &str| done.iter().position(|one| one == what).unwrap();
    assert!(place("write HEAD") < place("sync HEAD"), "{done:?}");
    assert!(place("sync HEAD") < place("write 0000000001.seg"), "{done:?}");
    assert!(place("allocate 0000000001.seg") < place("write 0000000001.seg"), "{done:?}");
}

/// A writer that finishes making its store while somebody else looks at it.
#[derive(Debug)]
struct Maker {
    fs: Arc<MemoryFs>,
    manifest: Mutex<Option<Vec<u8>>>,
}

impl Watcher for Maker {
    fn before(&self, path: &Path, operation: Operation<'_>) -> io::Result<()> {
        let looks = path.extension().is_some_and(|ending| ending == "seg");
        if looks
            && operation == Operation::Open(OpenMode::Read)
            && let Some(bytes) = self.manifest.lock().take()
        {
            self.fs.open(&root().join("MANIFEST"), OpenMode::Create)?.write_at(&bytes, 0)?;
        }
        Ok(())
    }
}

#[test]
fn a_reader_that_opens_while_the_store_is_made_does_not_take_it_for_one_that_lost_its_manifest() {
    let fs = recorder();
    let store = open(&fs, small());
    fill(&store, 0, 1);
    store.close().unwrap();
    let manifest = root().join("MANIFEST");
    let bytes = bytes_of(&fs, &manifest);
    fs.inner.remove(&manifest).unwrap();
    let maker = Maker { fs: Arc::clone(&fs.inner), manifest: Mutex::new(bytes) };
    let watched = Arc::new(WatchedFs::new(Arc::clone(&fs.inner), maker));
    let options = StoreOptions { read_only: true, ..small() };
    let reader = Store::open_with(watched, Arc::new(SystemHost), root(), options).unwrap();
    assert_eq!(all(&reader).unwrap().len(), 10);
}

#[test]
fn a_sealed_segment_that_turns_out_to_be_missing_is_named_and_ends_appends() {
    let fs = recorder();
    let store = open(&fs, small());
    fill(&store, 0, 4);
    let events = all(&store).unwrap();
    store.close().unwrap();
    let store = open(&fs, small());
    fs.remove(&root().join("segments/0000000002.seg")).unwrap();
    let error = all(&store).unwrap_err();
    assert_eq!(error.code(), "ERR_CORRUPT");
    let damage = store.damage();
    assert_eq!(damage[0].segment, 2);
    let (first, last) = damage[0].positions.unwrap();
    assert_eq!(append(&store, &[event("a", "b", b"")]).unwrap_err().code(), "ERR_READ_ONLY");
    for wanted in events.iter().filter(|event| !(first..=last).contains(&event.position)) {
        assert!(store.event(wanted.position).unwrap().is_some(), "the others stay readable");
    }
    let report = verify(&store);
    assert!(!report.ok);
    assert_eq!(report.damage[0].segment, 2);
    store.close().unwrap();
    assert_eq!(open(&fs, small()).damage()[0].segment, 2, "found at once, by its name");
}

/// A store whose active segment has runs, and their paths.
fn with_runs() -> (Arc<Recorder>, Vec<BatchEvent>, Vec<PathBuf>) {
    let fs = recorder();
    let store = open(&fs, relaxed());
    fill(&store, 0, 30);
    let events = all(&store).unwrap();
    store.close().unwrap();
    let folder = root().join("runs");
    let files = fs.list(&folder).unwrap().into_iter().map(|name| folder.join(name));
    let is_run = |path: &PathBuf| path.extension().is_some_and(|ending| ending == "run");
    let runs: Vec<_> = files.filter(is_run).collect();
    assert!(runs.len() > 1, "{runs:?}");
    (fs, events, runs)
}

fn opens_a_run(done: &[String]) -> bool {
    done.iter().any(|one| one.starts_with("open ") && one.contains(".run"))
}

#[test]
fn opening_a_closed_store_touches_no_run_and_after_a_crash_each() {
    let (fs, events, _) = with_runs();
    take(&fs);
    let store = open(&fs, relaxed());
    assert!(!opens_a_run(&take(&fs)));
    check(&store, &events);
    assert!(opens_a_run(&take(&fs)), "first touched now");
    append(&store, &[event("entity:3", "happened", b"last")]).unwrap();
    let head = root().join("HEAD");
    let running = bytes_of(&fs, &head).unwrap();
    store.close().unwrap();
    put(&fs, &head, &running);
    take(&fs);
    let store = open(&fs, relaxed());
    assert!(!store.recovery().clean && opens_a_run(&take(&fs)));
    assert!(verify(&store).ok);
}

#[test]
fn a_run_that_the_catalog_knows_is_made_again_when_it_turns_out_to_be_damaged_or_missing() {
    let (fs, events, runs) = with_runs();
    for at in [0, 20, 5000] {
        for run in &runs {
            let Some(mut bytes) = bytes_of(&fs, run) else { continue };
            bytes[at] ^= 1;
            put(&fs, run, &bytes);
        }
        let store = open(&fs, relaxed());
        check(&store, &events);
        store.close().unwrap();
    }
    for run in &runs {
        fs.remove(run).unwrap();
    }
    let store = open(&fs, relaxed());
    check(&store, &events);
    assert!(verify(&store).ok);
}

#[test]
fn runs_that_were_merged_since_the_catalog_was_written_are_looked_at() {
    let (fs, events, runs) = with_runs();
    // A merged run has the first one's name, and the others go.
    fs.remove(runs.last().unwrap()).unwrap();
    take(&fs);
    let store = open(&fs, relaxed());
    assert!(opens_a_run(&take(&fs)));
    check(&store, &events);
}

#[test]
fn what_outlives_a_store_changes_no_file_when_it_meets_a_run_that_is_another_now() {
    let (fs, events, runs) = with_runs();
    let store = open(&fs, relaxed());
    let source = store.source();
    store.close().unwrap();
    for run in &runs {
        let mut bytes = bytes_of(&fs, run).unwrap();
        bytes[20] ^= 1;
        put(&fs, run, &bytes);
    }
    let before: Vec<_> = runs.iter().map(|run| bytes_of(&fs, run)).collect();
    for event in events.iter().filter(|event| event.version > 0) {
        let is_previous = |other: &&BatchEvent| {
            (&other.entity, other.version + 1) == (&event.entity, event.version)
        };
        let previous = events.iter().find(is_previous).unwrap();
        assert_eq!(source.previous_links(&[event.position]).unwrap(), previous.link);
    }
    let after: Vec<_> = runs.iter().map(|run| bytes_of(&fs, run)).collect();
    assert!(after == before, "the files differ");
}

/// The state of a catalog when the store is opened.
#[derive(Debug, Clone)]
enum Fate {
    Kept,
    Missing,
    Flipped(usize),
    Cut(usize),
    /// The catalog of an earlier closing.
    Stale,
    /// The catalog of another store with the same history.
    Foreign,
}

fn fate() -> impl Strategy<Value = Fate> {
    prop_oneof![
        Just(Fate::Kept),
        Just(Fate::Missing),
        any::<usize>().prop_map(Fate::Flipped),
        any::<usize>().prop_map(Fate::Cut),
        Just(Fate::Stale),
        Just(Fate::Foreign),
    ]
}

fn suffer(fs: &Recorder, fate: &Fate, older: &[Option<Vec<u8>>], foreign: &[u8]) {
    let Some(mut bytes) = bytes_of(fs, &catalog()) else { return };
    match fate {
        Fate::Kept => return,
        Fate::Missing => return fs.inner.remove(&catalog()).unwrap(),
        Fate::Flipped(at) => {
            let at = at % bytes.len();
            bytes[at] ^= 0x10;
        }
        Fate::Cut(at) => bytes.truncate(at % bytes.len()),
        Fate::Stale => match older.first().cloned().flatten() {
            Some(stale) => bytes = stale,
            None => return,
        },
        Fate::Foreign => foreign.clone_into(&mut bytes),
    }
    put(fs, &catalog(), &bytes);
}

fn check(store: &Store, events: &[BatchEvent]) {
    assert_eq!(all(store).unwrap(), events);
    let own: Vec<_> = events.iter().filter(|event| event.entity == "entity:3").cloned().collect();
    assert_eq!(stream(store, "entity:3").unwrap(), own);
    assert_eq!(store.stats().unwrap().events, events.len() as u64);
    assert_eq!(store.damage(), []);
}

proptest! {
    #![proptest_config(common::seeded::cases(12))]

    #[test]
    fn the_log_is_the_same_whatever_became_of_the_catalog(
        steps in proptest::collection::vec((fate(), 0_u32..3, any::<bool>()), 1..5),
    ) {
        let foreign = recorder();
        let store = open(&foreign, small());
        fill(&store, 0, 2);
        store.close().unwrap();
        let foreign = bytes_of(&foreign, &catalog()).unwrap();
        let fs = recorder();
        let store = open(&fs, small());
        fill(&store, 0, 2);
        let mut events = all(&store).unwrap();
        store.close().unwrap();
        let mut catalogs = vec![bytes_of(&fs, &catalog())];
        for (fate, more, close) in steps {
            suffer(&fs, &fate, &catalogs, &foreign);
            let store = open(&fs, small());
            check(&store, &events);
            fill(&store, events.len() as u32, more);
            events = all(&store).unwrap();
            let first = event("entity:0", "happened", &events[0].payload);
            let retried = NewEvent { id: Some(id(0)), ..first };
            prop_assert!(append(&store, &[retried]).unwrap().duplicate);
            if close {
                store.close().unwrap();
            } else {
                drop(store);
                while fs.inner.lock(&root().join("LOCK")).unwrap().is_none() {
                    std::thread::yield_now();
                }
            }
            catalogs.push(bytes_of(&fs, &catalog()));
        }
        let store = open(&fs, small());
        check(&store, &events);
        prop_assert!(verify(&store).ok);
    }
}

#[test]
fn a_store_that_was_only_synced_and_backed_up_counts_as_closed_in_order() {
    let fs = recorder();
    let store = open(&fs, small());
    append(&store, &[event("a", "happened", b"")]).unwrap();
    store.close().unwrap();
    let target = Arc::new(MemoryFs::default()) as Arc<dyn Fs>;
    for _ in 0..2 {
        let store = open(&fs, small());
        assert!(store.recovery().clean);
        store.sync().unwrap();
        store.backup_to(&target, Path::new("/backup"), &Unobserved).unwrap();
        store.close().unwrap();
    }
}

#[test]
fn the_id_of_a_store_is_a_uuid_of_version_4() {
    for _ in 0..20 {
        let id = Store::memory(small()).unwrap().id();
        assert_eq!((id[6] >> 4, id[8] >> 6), (4, 2), "{id:?}");
    }
}

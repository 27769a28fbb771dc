//! Segments that a compaction writes again: on a full disk, beside a backup, and for a repair.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use memchr::memmem;
use tetralog_core::fs::{Fs, MemoryFs, OpenMode};
use tetralog_core::{
    Action, AppendOptions, Batch, BatchEvent, Compacted, Compaction, Error, ReadSpec, Removal,
    RepairOptions, Result, Store, StoreOptions, Subject, SubmissionBuilder, SystemHost, Unobserved,
    used_length,
};

use crate::common::images::{Files, repaired, repaired_with, root, segment, snapshot};
use crate::common::watched::{Operation, WatchedFs, Watcher};
use crate::common::{self, all, append, event, small, verify};

fn open(fs: &Arc<dyn Fs>) -> Store {
    Store::open_with(Arc::clone(fs), Arc::new(SystemHost), root(), small()).unwrap()
}

/// Appends events over several segments, and deletes half of them.
fn filled(store: &Store) -> Vec<BatchEvent> {
    for nth in 0..60 {
        let (entity, payload) = [("secret", b"secret"), ("open", b"public")][nth % 2];
        append(store, &[event(entity, "fact", &payload.repeat(4000))]).unwrap();
    }
    let mut nothing = SubmissionBuilder::new();
    nothing.push(0, &[], &AppendOptions::default());
    let secret = store.read(ReadSpec::new(Subject::Stream("secret".to_owned()))).unwrap();
    store.delete(&secret, &Removal::Delete, nothing.finish()).unwrap();
    all(store).unwrap()
}

fn compact(store: &Store) -> Result<Compacted> {
    store.compact(Compaction::All, false, &Unobserved)
}

fn files(fs: &dyn Fs) -> Files {
    let mut files = Files::new();
    snapshot(fs, &root(), &mut files);
    files
}

/// The files that have something of what was deleted.
fn secrets(fs: &dyn Fs) -> Vec<String> {
    let mut files = Files::new();
    snapshot(fs, Path::new("/"), &mut files);
    files.retain(|_, bytes| memmem::find(bytes, b"secret").is_some());
    files.into_keys().map(|path| path.display().to_string()).collect()
}

/// Refuses to make files longer after a number of calls that do.
#[derive(Debug)]
struct Space(AtomicU64);

impl Watcher for Space {
    fn before(&self, path: &Path, operation: Operation<'_>) -> io::Result<()> {
        // Segments and HEAD have their space already.
        let is_new = path.extension().is_some_and(|ending| ending != "seg");
        let takes_space = match operation {
            Operation::Write(_) => is_new,
            Operation::Open(OpenMode::Create) | Operation::Allocate(_) => true,
            _ => false,
        };
        let one_less = |left: u64| left.checked_sub(1);
        if takes_space && self.0.try_update(Ordering::Relaxed, Ordering::Relaxed, one_less).is_err()
        {
            return Err(io::ErrorKind::StorageFull.into());
        }
        Ok(())
    }
}

#[test]
fn a_compaction_on_a_full_disk_fails_without_harm_and_leaves_nothing_behind() {
    let mut failed = 0;
    for space in 0.. {
        let watched = WatchedFs::new(Arc::default(), Space(AtomicU64::new(u64::MAX)));
        let left = Arc::clone(&watched.watcher);
        let fs: Arc<dyn Fs> = Arc::new(watched);
        let store = open(&fs);
        let before = filled(&store);
        left.0.store(space, Ordering::Relaxed);
        match compact(&store) {
            Ok(_) if left.0.load(Ordering::Relaxed) > 0 => break,
            Ok(_) => {}
            Err(Error::DiskFull { .. }) => failed += 1,
            Err(error) => panic!("with space for {space} changes: {error:?}"),
        }
        assert_eq!(all(&store).unwrap(), before);
        let unfinished = |path: &Path| path.extension().is_some_and(|ending| ending == "tmp");
        let segments = root().join("segments");
        let left_over =
            files(&*fs).into_keys().find(|path| path.starts_with(&segments) && unfinished(path));
        assert_eq!(left_over, None);
        left.0.store(u64::MAX, Ordering::Relaxed);
        append(&store, &[event("open", "next", b"1")]).unwrap();
        compact(&store).unwrap();
        assert_eq!(secrets(&*fs), [""; 0], "with space for {space} changes");
        assert!(verify(&store).ok);
        store.close().unwrap();
        assert_eq!(all(&open(&fs)).unwrap().len(), before.len() + 1);
    }
    assert!(failed > 5, "{failed}");
}

#[test]
fn a_repair_without_a_manifest_uses_the_segments_that_a_compaction_has_written() {
    let fs: Arc<dyn Fs> = Arc::new(MemoryFs::default());
    let store = open(&fs);
    let before = filled(&store);
    store.close().unwrap();
    let old = files(&*fs);
    let store = open(&fs);
    compact(&store).unwrap();
    store.close().unwrap();
    // The old files come back, as after a crash, and the manifest is lost.
    let mut both = files(&*fs);
    both.insert(segment(1), old[&segment(1)].clone());
    both.remove(&root().join("MANIFEST"));
    let (report, after) = repaired(&both, false).unwrap();
    assert_eq!(report.lost, None);
    let fs: Arc<dyn Fs> = Arc::new(common::images::restored(&after));
    let store = open(&fs);
    assert!(store.damage().is_empty(), "{:?}", store.damage());
    assert_eq!(all(&store).unwrap(), before);
    assert!(verify(&store).ok);
    append(&store, &[event("open", "next", b"1")]).unwrap();
    store.close().unwrap();
    assert!(!files(&*fs).contains_key(&segment(1)), "the old file goes with the next writer");
    assert_eq!(secrets(&*fs), [""; 0]);
    let reader = StoreOptions { read_only: true, ..small() };
    let store = Store::open_with(fs, Arc::new(SystemHost), root(), reader).unwrap();
    assert_eq!(all(&store).unwrap().len(), before.len() + 1);
}

/// Compacts a store when its backup has begun to copy segments.
#[derive(Debug)]
struct Meanwhile {
    store: Arc<Store>,
    left: AtomicU64,
}

impl Watcher for Meanwhile {
    fn before(&self, path: &Path, operation: Operation<'_>) -> io::Result<()> {
        let is_copy = path.extension().is_some_and(|ending| ending == "tmp");
        if is_copy
            && matches!(operation, Operation::Open(OpenMode::Create))
            && self.left.fetch_sub(1, Ordering::Relaxed) == 1
        {
            compact(&self.store).unwrap();
        }
        Ok(())
    }
}

#[test]
fn a_compaction_during_a_backup_disturbs_neither() {
    for moment in 1..8 {
        let store = Arc::new(open(&(Arc::new(MemoryFs::default()) as Arc<dyn Fs>)));
        let before = filled(&store);
        let own = Meanwhile { store: Arc::clone(&store), left: AtomicU64::new(moment) };
        let target: Arc<dyn Fs> = Arc::new(WatchedFs::new(Arc::default(), own));
        let check = |is_clean: bool| {
            store.backup_to(&target, Path::new("/backup"), &Unobserved).unwrap();
            let (fs, reader) = (Arc::clone(&target), StoreOptions { read_only: true, ..small() });
            let directory = PathBuf::from("/backup");
            let copy = Store::open_with(fs, Arc::new(SystemHost), directory, reader).unwrap();
            assert_eq!(all(&copy).unwrap(), before);
            assert!(verify(&copy).ok);
            assert!(!is_clean || secrets(&*target).is_empty(), "the next backup is compacted too");
        };
        check(false);
        compact(&store).unwrap();
        check(true);
    }
}

#[test]
fn previous_links_are_right_after_a_repair_that_has_cut_off_a_compacted_deletion() {
    let fs: Arc<dyn Fs> = Arc::new(MemoryFs::default());
    let store = open(&fs);
    let before = filled(&store);
    compact(&store).unwrap();
    store.close().unwrap();
    let mut harmed = files(&*fs);
    let last = |path: &&PathBuf| path.extension().is_some_and(|ending| ending == "seg");
    let newest = harmed.keys().rfind(|path| last(path) && is_compacted(path)).cloned().unwrap();
    // The deletion and the seal are the last frames.
    let bytes = harmed.get_mut(&newest).unwrap();
    let used = used_length(bytes) - 1;
    bytes[used - 150..=used].fill(0x5a);
    let cut = RepairOptions { cut: true, ..common::REPAIR };
    let (report, after) = repaired_with(&harmed, cut).unwrap();
    assert_eq!(report.steps.first().map(|step| step.action), Some(Action::Cut));

    let store = open(&(Arc::new(common::images::restored(&after)) as Arc<dyn Fs>));
    let read = store.read(ReadSpec::new(Subject::All)).unwrap();
    read.want_previous_links();
    let (mut links, mut count) = (vec![[0; 32]], 0);
    while let Some(batch) = read.next().unwrap() {
        let batch = Batch::new(batch);
        for (nth, event) in batch.events(&store.source()).unwrap().iter().enumerate() {
            assert_eq!(batch.previous_link(nth), links.last().copied(), "{}", event.position);
            links.push(event.link);
            count += 1;
        }
    }
    assert_eq!(count, before.len());
}

/// Whether a file of a segment was written by a compaction.
fn is_compacted(path: &Path) -> bool {
    path.file_stem().is_some_and(|stem| Path::new(stem).extension().is_some())
}

/// Lets a file of the key index be made, and not be made again while it is set.
#[derive(Debug, Default)]
struct MadeOnce {
    is_set: AtomicBool,
    made: Mutex<Vec<PathBuf>>,
}

impl Watcher for MadeOnce {
    fn before(&self, path: &Path, operation: Operation<'_>) -> io::Result<()> {
        let is_key_file = path.extension().is_some_and(|ending| ending == "heads");
        if is_key_file && operation == Operation::Rename {
            let mut made = self.made.lock().unwrap();
            if made.iter().any(|other| other == path) && self.is_set.load(Ordering::Relaxed) {
                return Err(io::ErrorKind::Other.into());
            }
            made.push(path.to_owned());
        }
        Ok(())
    }
}

#[test]
fn the_next_compaction_removes_links_that_an_interrupted_one_has_left_in_the_key_index() {
    let watched = WatchedFs::new(Arc::default(), MadeOnce::default());
    let fails = Arc::clone(&watched.watcher);
    let fs: Arc<dyn Fs> = Arc::new(watched);
    let store = open(&fs);
    append(&store, &[event("secret", "first", b"1")]).unwrap();
    let link = all(&store).unwrap()[0].link;
    // So many entities that later ones get a file of their own.
    let names: Vec<String> = (0..40_000).map(|nth| format!("entity:{nth}")).collect();
    for names in names.chunks(4000) {
        let events: Vec<_> = names.iter().map(|name| event(name, "fact", b"")).collect();
        append(&store, &events).unwrap();
    }
    store.close().unwrap();
    let store = open(&fs);
    append(&store, &[event("secret", "second", b"2")]).unwrap();
    let mut nothing = SubmissionBuilder::new();
    nothing.push(0, &[], &AppendOptions::default());
    let secret = store.read(ReadSpec::new(Subject::Stream("secret".to_owned()))).unwrap();
    store.delete(&secret, &Removal::Delete, nothing.finish()).unwrap();
    let holders = || {
        let mut files = files(&*fs);
        files.retain(|_, bytes| memmem::find(bytes, &link).is_some());
        files.into_keys().collect::<Vec<_>>()
    };
    fails.is_set.store(true, Ordering::Relaxed);
    compact(&store).unwrap_err();
    store.close().unwrap();
    let holding = holders();
    let is_key_file = |path: &PathBuf| path.extension().is_some_and(|ending| ending == "heads");
    assert!(!holding.is_empty() && holding.iter().all(is_key_file), "{holding:?}");

    fails.is_set.store(false, Ordering::Relaxed);
    let store = open(&fs);
    compact(&store).unwrap();
    assert_eq!(holders(), [""; 0].map(PathBuf::from));
    assert_eq!(compact(&store).unwrap(), Compacted::default());
}

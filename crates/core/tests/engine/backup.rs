//! Backups of stores in use: each opens as the store was, and one that is interrupted leaves the backup before.

use std::assert_matches;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tetralog_core::fs::{DiskFs, Fs, MemoryFs, OpenMode};
use tetralog_core::{
    Action, AppendOptions, Backup, BatchEvent, Error, OpenProgress, Progress, ReadSpec, Removal,
    RepairStep, Result, StateKind, StateValue, Store, StoreOptions, Subject, SubmissionBuilder,
    Unobserved, used_length,
};

use crate::common::images::{Files, open, open_reader, repaired, restored, root, snapshot};
use crate::common::stopping::stopping;
use crate::common::{all, append, event, files, small, verify};

/// Appends more than a segment holds.
fn fill(store: &Store) {
    for n in 0..6_u8 {
        append(store, &[event("a", "f", &vec![n; 200_000]), event("b", "g", &[n])]).unwrap();
    }
}

fn back_up(store: &Store, fs: &Arc<dyn Fs>) -> Result<Backup> {
    store.backup_to(fs, &root(), &Unobserved)
}

fn files_of(fs: &dyn Fs) -> Files {
    let mut files = Files::new();
    snapshot(fs, &root(), &mut files);
    files
}

/// The backup opens as a whole store with these events, for reading and for writing.
fn check(files: &Files, events: &[BatchEvent], what: &str) {
    assert_eq!(all(&open_reader(files).unwrap()).unwrap(), events, "{what}, read-only");
    let (store, _) = open(files).unwrap();
    assert_eq!(all(&store).unwrap(), events, "{what}");
    assert!(verify(&store).damage.is_empty(), "{what}");
    append(&store, &[event("a", "after", b"")]).unwrap();
    fill(&store);
    assert!(verify(&store).damage.is_empty(), "{what}, then appended to");
}

#[test]
fn a_backup_has_the_events_of_the_moment_and_the_next_one_copies_only_what_is_new() {
    let store = Store::memory(small()).unwrap();
    let target: Arc<dyn Fs> = Arc::new(MemoryFs::default());
    let empty = back_up(&store, &target).unwrap();
    assert_eq!((empty.position, all(&store).unwrap()), (None, vec![]));
    check(&files_of(&*target), &[], "an empty backup");

    fill(&store);
    let first = back_up(&store, &target).unwrap();
    let events = all(&store).unwrap();
    assert_eq!(first.position, Some(11));
    assert_eq!(first.copied, first.bytes);
    assert_eq!(back_up(&store, &target).unwrap(), Backup { copied: 0, ..first });
    fill(&store);
    check(&files_of(&*target), &events, "a backup behind its store");

    let second = back_up(&store, &target).unwrap();
    assert!(second.copied <= second.bytes - (1 << 19), "{second:?}");
    check(&files_of(&*target), &all(&store).unwrap(), "the next backup");
    let names = files_of(&*target).into_keys().filter(|path| path.ends_with("seg"));
    assert!(names.count() <= store.stats().unwrap().segments as usize, "old files are removed");
}

#[test]
fn a_backup_that_is_killed_leaves_the_one_before_or_the_new_one() {
    let store = Store::memory(small()).unwrap();
    let first = Arc::new(MemoryFs::default());
    fill(&store);
    back_up(&store, &(Arc::clone(&first) as _)).unwrap();
    let (before, old) = (files_of(&*first), all(&store).unwrap());
    fill(&store);
    let new = all(&store).unwrap();
    for changes in 0.. {
        let fs = Arc::new(restored(&before));
        let done = back_up(&store, &stopping(&fs, changes)).is_ok();
        let left = files_of(&*fs);
        let reader = all(&open_reader(&left).unwrap()).unwrap();
        let events = if reader.len() == old.len() { &old } else { &new };
        // New segments of the interrupted run keep writers out until a repair has moved them aside.
        let (report, writable) = repaired(&left, false).unwrap();
        let is_removal = |step: &RepairStep| step.action == Action::Remove;
        assert!(report.steps.iter().all(is_removal), "{report:?}");
        assert_eq!(open(&left).is_ok(), report.steps.is_empty());
        check(&writable, events, &format!("killed after {changes} changes"));
        // The next run goes on from any state.
        back_up(&store, &(fs as _)).unwrap();
        if done {
            assert_eq!(events.len(), new.len());
            break;
        }
    }
}

/// A killed first backup leaves a whole store, or none for anybody, also not for a repair.
fn check_unfinished(fs: &MemoryFs, events: &[BatchEvent], what: &str) {
    if fs.list(&root().join("segments")).unwrap_or_default().is_empty() {
        return;
    }
    let left = files_of(fs);
    let errors = match open_reader(&left) {
        Ok(store) => return assert_eq!(all(&store).unwrap(), events, "{what}"),
        Err(error) => [Some(error), open(&left).err(), repaired(&left, false).err()],
    };
    for error in errors {
        let message = error.unwrap().to_string();
        assert!(message.contains("unfinished backup"), "{what}: {message}");
    }
}

#[test]
fn a_first_backup_that_is_killed_can_be_made_again() {
    let store = Store::memory(small()).unwrap();
    fill(&store);
    for changes in 0.. {
        let fs = Arc::new(MemoryFs::default());
        let done = back_up(&store, &stopping(&fs, changes)).is_ok();
        check_unfinished(&fs, &all(&store).unwrap(), &format!("killed after {changes} changes"));
        back_up(&store, &(Arc::clone(&fs) as _)).unwrap();
        check(&files_of(&*fs), &all(&store).unwrap(), &format!("killed after {changes} changes"));
        if done {
            break;
        }
    }
}

#[test]
fn a_reader_of_a_store_that_another_process_writes_can_back_it_up() {
    let (source, target) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let writer = Store::open(source.path(), small()).unwrap();
    let reader = Store::open(source.path(), StoreOptions { read_only: true, ..small() }).unwrap();
    for _ in 0..2 {
        fill(&writer);
        let backup = reader.backup(target.path(), &Unobserved).unwrap();
        assert_eq!(backup.position, writer.head().unwrap());
        let copy = Store::open(target.path(), small()).unwrap();
        assert_eq!(all(&copy).unwrap(), all(&writer).unwrap());
        copy.close().unwrap();
    }
    // The first opening of the copy need not read what is sealed.
    assert_eq!(files(target.path(), ".idx").len(), files(source.path(), ".idx").len());
}

fn refusal(store: &Store, target: &Path) -> String {
    match store.backup(target, &Unobserved) {
        Err(error @ (Error::Format { .. } | Error::InvalidArgument { .. })) => error.to_string(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_directory_with_anything_but_an_older_state_of_the_store_is_refused_and_left_alone() {
    let [own, other, target, foreign] = [(); 4].map(|()| tempfile::tempdir().unwrap());
    let store = Store::open(own.path(), small()).unwrap();
    let stranger = Store::open(other.path(), small()).unwrap();
    for store in [&store, &stranger] {
        append(store, &[event("a", "f", b"")]).unwrap();
    }
    stranger.close().unwrap();
    assert!(refusal(&store, other.path()).contains("another store"));
    assert!(refusal(&store, own.path()).contains("own directory"));
    assert!(refusal(&store, &own.path().join("backup")).contains("own directory"));
    #[expect(clippy::disallowed_methods, reason = "a file that is not the engine's")]
    std::fs::write(foreign.path().join("notes.txt"), "").unwrap();
    assert!(refusal(&store, foreign.path()).contains("'notes.txt' does not belong to a backup"));

    store.backup(target.path(), &Unobserved).unwrap();
    let copy = Store::open(target.path(), small()).unwrap();
    assert_matches!(store.backup(target.path(), &Unobserved), Err(Error::Locked { .. }));
    append(&copy, &[event("a", "of the copy", b"")]).unwrap();
    copy.close().unwrap();
    append(&store, &[event("a", "f", b""), event("a", "f", b"")]).unwrap();
    assert!(refusal(&store, target.path()).contains("events that the store does not have"));
    let copy = Store::open(target.path(), small()).unwrap();
    assert_eq!(all(&copy).unwrap().len(), 2);
}

#[test]
fn a_backup_can_be_backed_up_in_turn_and_restored() {
    let [own, first, second] = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let store = Store::open(own.path(), small()).unwrap();
    fill(&store);
    store.backup(first.path(), &Unobserved).unwrap();
    let restored = Store::open(first.path(), small()).unwrap();
    for _ in 0..3 {
        fill(&restored);
        restored.backup(second.path(), &Unobserved).unwrap();
        let copy = Store::open(second.path(), StoreOptions { read_only: true, ..small() }).unwrap();
        assert_eq!(all(&copy).unwrap(), all(&restored).unwrap());
        assert_eq!(verify(&copy).damage, []);
    }
}

#[test]
fn a_damaged_store_is_not_backed_up() {
    let [own, target] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let store = Store::open(own.path(), small()).unwrap();
    append(&store, &[event("a", "f", b"a payload")]).unwrap();
    store.backup(target.path(), &Unobserved).unwrap();
    append(&store, &[event("a", "f", b"a payload")]).unwrap();
    let fs: &dyn Fs = &DiskFs;
    let file = fs.open(&own.path().join("segments/0000000001.seg"), OpenMode::Write).unwrap();
    file.write_at(b"xx", 4200).unwrap();
    assert_ne!(verify(&store).damage, []);
    let refused = store.backup(target.path(), &Unobserved);
    assert_matches!(refused, Err(Error::Corrupt { .. }));
    let copy = Store::open(target.path(), small()).unwrap();
    assert_eq!((all(&copy).unwrap().len(), verify(&copy).damage), (1, vec![]));
}

fn set(store: &Store, value: &[u8], depends_on: Option<u64>) {
    let kind = StateKind::Consumer;
    store
        .state()
        .set(&[StateValue { kind, name: "mails", value: Some(value), depends_on }])
        .unwrap();
}

#[test]
fn a_backup_has_the_values_of_the_state_log() {
    let store = Store::memory(small()).unwrap();
    let target: Arc<dyn Fs> = Arc::new(MemoryFs::default());
    for n in 0..5_u8 {
        append(&store, &[event("a", "f", &[n])]).unwrap();
        set(&store, &[n], Some(u64::from(n)));
        back_up(&store, &target).unwrap();
        append(&store, &[event("a", "later", &[n])]).unwrap();
        set(&store, b"later", Some(u64::from(n) + 1));
        let files = files_of(&*target);
        let reader = open_reader(&files).unwrap();
        assert_eq!(reader.state().get(StateKind::Consumer, "mails").unwrap(), Some(vec![n]));
        let (copy, _) = open(&files).unwrap();
        set(&copy, b"changed", None);
        let changed = copy.state().get(StateKind::Consumer, "mails").unwrap();
        assert_eq!(changed, Some(b"changed".to_vec()));
    }
    let is_state =
        |path: &&Path| path.starts_with(root().join("state")) && path.ends_with("MANIFEST");
    assert_eq!(files_of(&*target).keys().map(PathBuf::as_path).filter(is_state).count(), 1);
}

/// Sets a value that counts the events.
fn note_count(store: &Store) {
    let head = store.head().unwrap();
    set(store, &[head.map_or(0, |head| head + 1) as u8], head);
}

/// The number of events of a store, and the number that its state log has noted.
fn counts(store: &Store) -> (usize, Option<usize>) {
    let noted = store.state().get(StateKind::Consumer, "mails").unwrap();
    assert_eq!(store.state().verify().unwrap().damage, []);
    (all(store).unwrap().len(), noted.map(|bytes| bytes[0].into()))
}

#[test]
fn a_backup_that_is_killed_has_the_log_and_the_state_log_of_one_moment() {
    for (had_values, has_values) in [(true, true), (false, true), (true, false)] {
        let store = Store::memory(small()).unwrap();
        append(&store, &[event("a", "f", b"")]).unwrap();
        let first = Arc::new(MemoryFs::default());
        back_up(&store, &(Arc::clone(&first) as _)).unwrap();
        let (backup, first) = open(&files_of(&*first)).unwrap();
        if had_values {
            note_count(&backup);
        }
        backup.close().unwrap();
        append(&store, &[event("a", "f", b"")]).unwrap();
        if has_values {
            note_count(&store);
        }
        let (old, new) = ((1, had_values.then_some(1)), (2, has_values.then_some(2)));
        for changes in 0.. {
            let fs = Arc::new(restored(&files_of(&*first)));
            let done = back_up(&store, &stopping(&fs, changes)).is_ok();
            let left = files_of(&*fs);
            let found = counts(&open_reader(&left).unwrap());
            assert!(found == new || found == old && !done, "{found:?} after {changes} changes");
            let (writer, written) = open(&left).unwrap();
            assert_eq!(counts(&writer), found, "written after {changes} changes");
            set(&writer, &[9], None);
            writer.close().unwrap();
            assert_eq!(counts(&open_reader(&files_of(&*written)).unwrap()).1, Some(9));
            back_up(&store, &(Arc::clone(&fs) as _)).unwrap();
            assert_eq!(counts(&open_reader(&files_of(&*fs)).unwrap()), new);
            if done {
                break;
            }
        }
    }
}

#[test]
#[cfg(unix)]
fn a_backup_does_not_write_unchanged_files_of_the_state_log_again() {
    let [own, target] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let store = Store::open(own.path(), StoreOptions::default()).unwrap();
    for _ in 0..4 {
        set(&store, &vec![7; 50_000], None);
    }
    let identities = [1, 2].map(|number| {
        store.backup(target.path(), &Unobserved).unwrap();
        set(&store, b"later", None);
        let path = target.path().join(format!("state/{number:010}/segments/0000000001.seg"));
        DiskFs.open(&path, OpenMode::Read).unwrap()
    });
    assert_eq!(identities[0].identity(), identities[1].identity());
    assert_eq!(identities[1].links(), Some(1));
}

fn save_snapshot(store: &Store, value: &[u8], position: u64) {
    let (kind, depends_on) = (StateKind::Snapshot, Some(position));
    store.state().set(&[StateValue { kind, name: "a", value: Some(value), depends_on }]).unwrap();
}

/// Saves a snapshot while the state log is copied, and hides the events that it contains.
#[derive(Debug)]
struct Expiring<'a> {
    store: &'a Store,
    is_done: AtomicBool,
}

impl Progress for Expiring<'_> {
    fn progress(&self, _: OpenProgress) -> ControlFlow<()> {
        if !self.is_done.swap(true, Ordering::Relaxed) {
            append(self.store, &[event("a", "f", b"")]).unwrap();
            save_snapshot(self.store, b"new", 1);
            let first = ReadSpec { limit: Some(1), ..ReadSpec::new(Subject::Stream("a".into())) };
            let mut nothing = SubmissionBuilder::new();
            nothing.push(0, &[], &AppendOptions::default());
            let (read, rule) = (self.store.read(first).unwrap(), Removal::Expire("r".into()));
            self.store.delete(&read, &rule, nothing.finish()).unwrap();
        }
        ControlFlow::Continue(())
    }
}

#[test]
fn a_backup_lacks_both_the_snapshot_and_the_expiry_that_come_while_it_runs() {
    let store = Store::memory(small()).unwrap();
    let target: Arc<dyn Fs> = Arc::new(MemoryFs::default());
    append(&store, &[event("a", "f", b"")]).unwrap();
    save_snapshot(&store, b"old", 0);
    set(&store, &vec![0; 2 << 20], None);
    let expiring = Expiring { store: &store, is_done: AtomicBool::new(false) };
    store.backup_to(&target, &root(), &expiring).unwrap();
    let reader = open_reader(&files_of(&*target)).unwrap();
    assert_eq!(reader.head().unwrap(), Some(0));
    assert_eq!(all(&reader).unwrap().len(), 1);
    let snapshot = reader.state().get(StateKind::Snapshot, "a").unwrap();
    assert_eq!(snapshot, Some(b"old".to_vec()));
}

/// Notes the shares that are reported, and cancels the work after some of them.
#[derive(Debug, Default)]
struct Shares {
    seen: parking_lot::Mutex<Vec<f64>>,
    most: Option<usize>,
}

impl Progress for Shares {
    fn progress(&self, progress: OpenProgress) -> ControlFlow<()> {
        let mut seen = self.seen.lock();
        seen.push(progress.share);
        if self.most == Some(seen.len()) {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    }
}

#[test]
fn a_backup_tells_its_progress_and_can_be_cancelled() {
    let store = Store::memory(small()).unwrap();
    for _ in 0..3 {
        fill(&store);
    }
    let target: Arc<dyn Fs> = Arc::new(MemoryFs::default());
    let cancelling = Shares { most: Some(1), ..Shares::default() };
    let cancelled = store.backup_to(&target, &root(), &cancelling);
    assert_matches!(cancelled, Err(Error::Cancelled));
    let (shares, target) = (Shares::default(), Arc::new(MemoryFs::default()) as Arc<dyn Fs>);
    store.backup_to(&target, &root(), &shares).unwrap();
    assert!(shares.seen.lock().iter().any(|share| *share > 0.5));
}

/// The next backup would fail otherwise, night after night, though the store is whole.
#[test]
fn whatever_is_damaged_in_a_backup_the_next_one_is_whole_or_names_the_backup() {
    let store = Store::memory(small()).unwrap();
    fill(&store);
    let value =
        StateValue { kind: StateKind::Meta, name: "a", value: Some(b"1"), depends_on: None };
    store.state().set(&[value]).unwrap();
    let target: Arc<dyn Fs> = Arc::new(MemoryFs::default());
    back_up(&store, &target).unwrap();
    let whole = files_of(&*target);
    append(&store, &[event("a", "f", b"next")]).unwrap();
    let events = all(&store).unwrap();
    for (path, bytes) in whole.iter().filter(|(_, bytes)| !bytes.is_empty()) {
        let used = used_length(bytes).max(1);
        let flip = |at: usize| {
            let mut flipped = bytes.clone();
            flipped[at] ^= 1;
            Some(flipped)
        };
        let mut zeroed = bytes.clone();
        zeroed[..used.min(4096)].fill(0);
        let changes = [
            ("first byte", flip(0)),
            ("byte 50", flip(50.min(bytes.len() - 1))),
            ("a byte in the middle", flip(used / 2)),
            ("a byte of the first frame", flip(4150.min(used - 1))),
            ("last byte", flip(used - 1)),
            ("cut", Some(bytes[..used / 2].to_vec())),
            ("a zeroed page", Some(zeroed)),
            ("missing", None),
        ];
        for (what, bytes) in changes {
            let what = format!("{}: {what}", path.display());
            let mut damaged = whole.clone();
            match bytes {
                Some(bytes) => damaged.insert(path.clone(), bytes),
                None => damaged.remove(path),
            };
            let target = Arc::new(restored(&damaged)) as Arc<dyn Fs>;
            let made = store.backup_to(&target, &root(), &Unobserved);
            made.unwrap_or_else(|error| panic!("{what}: {error}"));
            let after = files_of(&*target);
            let (copy, _) = open(&after).unwrap_or_else(|error| panic!("{what}: {error}"));
            assert!(verify(&copy).ok, "{what}: {:?}", copy.damage());
            assert_eq!(all(&copy).unwrap(), events, "{what}");
            let kept = copy.state().get(StateKind::Meta, "a");
            assert_eq!(kept.unwrap_or_else(|error| panic!("{what}: {error}")).unwrap(), b"1");
            assert_eq!(copy.state().verify().unwrap().damage, [], "{what}");
        }
    }
}

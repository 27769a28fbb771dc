//! Backups and readers that a whole compaction overtakes.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::{self, ThreadId};
use std::time::Duration;

use parking_lot::Mutex;
use tetralog_core::fs::{Fs, MemoryFs};
use tetralog_core::{
    AppendOptions, Compaction, ReadSpec, Removal, StateKind, StateValue, Store, StoreOptions,
    Subject, SystemHost, Unobserved,
};

use crate::common::images::root;
use crate::common::watched::{Operation, WatchedFs, Watcher};
use crate::common::{all, append, event, packed, small, verify};

/// A pause of a thread, after some of its operations.
#[derive(Debug)]
struct Pause {
    thread: ThreadId,
    operations: u32,
    begun: Sender<()>,
    ended: Receiver<()>,
}

#[derive(Debug, Default)]
struct Pausing(Mutex<Option<Pause>>);

impl Watcher for Pausing {
    fn before(&self, _: &Path, _: Operation<'_>) -> io::Result<()> {
        let due = self.0.lock().take_if(|pause| {
            pause.operations -= u32::from(pause.thread == thread::current().id());
            pause.operations == 0
        });
        if let Some(Pause { begun, ended, .. }) = due {
            begun.send(()).unwrap();
            // The paused thread may hold a lock.
            let _ = ended.recv_timeout(Duration::from_millis(500));
        }
        Ok(())
    }
}

/// Sets a value that counts the events.
fn note_count(store: &Store) {
    let count = store.head().unwrap().map_or(0, |head| head + 1);
    let (kind, name, value) = (StateKind::Meta, "count", Some(&[count as u8][..]));
    store.state().set(&[StateValue { kind, name, value, depends_on: None }]).unwrap();
}

/// Adds an event that stays, and an event and a value that a compaction removes.
fn change(store: &Store) {
    append(store, &[event("open", "f", b"x"), event("secret", "f", b"x")]).unwrap();
    note_count(store);
    delete(store, "secret");
}

fn delete(store: &Store, entity: &str) {
    let read = store.read(ReadSpec::new(Subject::Stream(entity.to_owned()))).unwrap();
    store.delete(&read, &Removal::Delete, packed(&[], &AppendOptions::default())).unwrap();
}

fn compact(store: &Store) {
    store.compact(Compaction::All, false, &Unobserved).unwrap();
}

/// The head of a store, its number of visible events, and the count in its state log.
fn moment(store: &Store) -> (u64, usize, u8) {
    let count = store.state().get(StateKind::Meta, "count").unwrap().unwrap();
    let events = all(store).unwrap().len();
    assert_eq!(store.stats().unwrap().events, events as u64);
    (store.head().unwrap().unwrap(), events, count[0])
}

/// Pauses `work` at one of its operations, for a change and a compaction. Also returns whether it
/// had that many operations.
fn overtaken<T>(
    store: &Store,
    watcher: &Pausing,
    operations: u32,
    work: impl FnOnce() -> T,
) -> (T, bool) {
    let ((begun, has_begun), (end, ended)) = (channel(), channel());
    *watcher.0.lock() = Some(Pause { thread: thread::current().id(), operations, begun, ended });
    thread::scope(|scope| {
        scope.spawn(move || {
            if has_begun.recv().is_ok() {
                change(store);
                compact(store);
            }
            drop(end);
        });
        (work(), watcher.0.lock().take().is_none())
    })
}

/// Lets a change and a compaction overtake a backup at each of its operations.
fn overtake(is_by_reader: bool) {
    for operations in 1.. {
        let source = Arc::new(WatchedFs::new(Arc::default(), Pausing::default()));
        let (copy, watcher) = (Arc::<MemoryFs>::default(), Arc::clone(&source.watcher));
        let target: Arc<dyn Fs> =
            Arc::new(WatchedFs { inner: Arc::clone(&copy), watcher: Arc::clone(&watcher) });
        let open = |read_only| {
            let options = StoreOptions { read_only, ..small() };
            Store::open_with(Arc::clone(&source) as _, Arc::new(SystemHost), root(), options)
                .unwrap()
        };
        let store = &open(false);
        change(store);
        let reader = is_by_reader.then(|| open(true));
        compact(store);
        change(store);
        let from = reader.as_ref().unwrap_or(store);
        let (backup, was_paused) = overtaken(store, &watcher, operations, || {
            from.backup_to(&target, Path::new("/backup"), &Unobserved)
        });
        let restored = backup
            .and_then(|_| Store::open_with(copy, Arc::new(SystemHost), "/backup".into(), small()))
            .unwrap_or_else(|error| panic!("after {operations} operations: {error}"));
        assert!(verify(&restored).ok, "after {operations} operations: {:?}", verify(&restored));
        // Before the last change, and after each of its steps.
        let moments = [(3, 2, 4), (5, 4, 4), (5, 4, 6), (5, 3, 6)];
        let found = moment(&restored);
        assert!(moments.contains(&found), "{found:?} after {operations} operations");
        if !was_paused {
            assert!(operations > 20);
            break;
        }
    }
}

#[test]
fn a_backup_is_one_moment_wherever_a_compaction_overtakes_it() {
    overtake(false);
}

#[test]
fn a_backup_by_a_reader_is_one_moment_wherever_a_compaction_overtakes_it() {
    overtake(true);
}

/// Lets one compaction remove a file that a reader has not opened yet. A second one then merges its
/// replacement with the reader's last segment, at each operation of the work that `begin` returns.
fn overtake_twice(begin: impl for<'a> Fn(&'a Store) -> Box<dyn FnOnce() + 'a>) {
    for operations in 1.. {
        let fs = Arc::new(WatchedFs::new(Arc::default(), Pausing::default()));
        let open = |read_only| {
            let options = StoreOptions { read_only, ..small() };
            Store::open_with(Arc::clone(&fs) as _, Arc::new(SystemHost), root(), options).unwrap()
        };
        let store = open(false);
        append(&store, &[event("early", "f", b"x")]).unwrap();
        change(&store);
        compact(&store);
        store.close().unwrap();
        let (store, reader) = (open(false), open(true));
        let work = begin(&reader);
        delete(&store, "early");
        compact(&store);
        let ((), was_paused) = overtaken(&store, &fs.watcher, operations, work);
        assert_eq!(all(&reader).unwrap(), all(&store).unwrap());
        assert_eq!(reader.damage(), [], "after {operations} operations");
        if !was_paused {
            assert!(operations > 5);
            break;
        }
    }
}

#[test]
fn a_reader_verifies_without_damage_wherever_a_second_compaction_overtakes_it() {
    overtake_twice(|reader| {
        let mut verification = reader.verify(None).unwrap();
        Box::new(move || {
            let report = std::iter::repeat_with(|| verification.step().unwrap()).flatten().next();
            assert_eq!(report.unwrap().damage, []);
        })
    });
}

#[test]
fn a_reader_reads_without_damage_wherever_a_second_compaction_overtakes_it() {
    overtake_twice(|reader| Box::new(|| assert_ne!(all(reader).unwrap(), [])));
}

//! A read-only store whose writer compacts at the worst moment. Each test repeats one call, and
//! compacts before another one of the call's steps each time. A step opens or reads a file.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use tempfile::TempDir;
use tetralog_core::fs::DiskFs;
use tetralog_core::{Removal, Store, StoreOptions, SystemHost};

use crate::common::watched::{Operation, WatchedFs, Watcher};
use crate::common::{all, append, compress_all, event, small, verify};
use crate::compacting::{compact, delete};

/// A writer that compacts when its reader has taken a given number of steps.
#[derive(Debug)]
struct Writer {
    store: Store,
    compresses: bool,
    /// How many compactions come between two steps.
    compactions: usize,
    /// Negative if no compaction is planned, or if it has run.
    steps_left: AtomicI64,
}

impl Writer {
    /// Appends two events and purges one. That seals the newest segment, rewrites it, and merges it
    /// with the small ones before it. Compression then replaces the file once more.
    fn purge(&self) {
        let store = &self.store;
        let gone = format!("gone:{}", self.positions());
        append(store, &[event("kept", "f", b"x")]).unwrap();
        append(store, &[event(&gone, "f", b"x")]).unwrap();
        delete(store, &gone, &Removal::Delete);
        compact(store);
        if self.compresses {
            compress_all(store);
        }
    }

    /// Appends a large event and a small one. A segment has room for only one large event, and
    /// cannot be merged until that is purged.
    fn fill_segment(&self, entity: &str) {
        append(&self.store, &[event(entity, "f", &vec![7; 600_000])]).unwrap();
        append(&self.store, &[event("kept", "f", b"x")]).unwrap();
    }

    /// The number of events, purged ones included.
    fn positions(&self) -> u64 {
        verify(&self.store).events
    }
}

impl Watcher for Writer {
    fn before(&self, _: &Path, _: Operation<'_>) -> io::Result<()> {
        if self.steps_left.fetch_sub(1, Ordering::SeqCst) == 0 {
            // The engine notes in thread-local state that this thread is in the middle of a read.
            let purge = || (0..self.compactions).for_each(|_| self.purge());
            std::thread::scope(|scope| scope.spawn(purge).join().unwrap());
        }
        Ok(())
    }
}

/// A writer and a reader of one store.
struct Race {
    reader: Store,
    writer: Arc<Writer>,
    _directory: TempDir,
}

impl Race {
    /// Opens the reader after `prepare` has written to the store.
    fn new(compresses: bool, compactions: usize, prepare: impl Fn(&Writer)) -> Self {
        // This needs a disk, because a file's descriptor is closed only if the file is mapped.
        let directory = tempfile::tempdir().unwrap();
        let store = Store::open(directory.path(), small()).unwrap();
        let writer = Arc::new(Writer { store, compresses, compactions, steps_left: (-1).into() });
        prepare(&writer);
        let fs = Arc::new(WatchedFs { inner: Arc::new(DiskFs), watcher: Arc::clone(&writer) });
        let options = StoreOptions { read_only: true, ..small() };
        let path = directory.path().to_owned();
        let reader = Store::open_with(fs, Arc::new(SystemHost), path, options).unwrap();
        Self { reader, writer, _directory: directory }
    }

    /// A race whose reader has missed some compactions.
    fn behind(missed: usize, compresses: bool) -> Self {
        let race = Self::new(compresses, 1, Writer::purge);
        (0..missed).for_each(|_| race.writer.purge());
        race
    }

    /// Runs `call` with a compaction before one of its steps. Returns false if it has fewer steps.
    fn run<T>(&self, step: i64, call: impl Fn(&Store) -> T, check: impl Fn(T)) -> bool {
        self.writer.steps_left.store(step, Ordering::SeqCst);
        let result = call(&self.reader);
        let has_compacted = self.writer.steps_left.swap(-1, Ordering::SeqCst) < 0;
        check(result);
        // The call may have left the reader in a file that this compaction removes.
        self.writer.purge();
        assert_eq!(all(&self.reader).unwrap(), all(&self.writer.store).unwrap(), "step {step}");
        assert_eq!(self.reader.damage(), [], "step {step}");
        has_compacted
    }

    fn read(&self, step: i64) -> bool {
        let before = all(&self.writer.store).unwrap();
        self.run(step, all, |events| assert!(events.unwrap().starts_with(&before), "step {step}"))
    }

    fn verify(&self, step: i64) -> bool {
        let before = self.writer.positions();
        self.run(step, verify, |report| {
            assert_eq!(report.damage, [], "step {step}");
            let after = self.writer.positions();
            assert!((before..=after).contains(&report.events), "step {step}: {report:?}");
        })
    }
}

fn at_each_step(run: impl Fn(i64) -> bool) {
    assert!((0..i64::MAX).take_while(|step| run(*step)).count() > 0, "the call has used no file");
}

/// How many compactions the reader has missed, and whether the writer compresses.
const CASES: [(usize, bool); 4] = [(0, false), (2, false), (0, true), (2, true)];

#[test]
fn a_verification_reports_no_damage() {
    for (missed, compresses) in CASES {
        at_each_step(|step| Race::behind(missed, compresses).verify(step));
    }
}

#[test]
fn a_read_returns_all_earlier_events() {
    for (missed, compresses) in CASES {
        at_each_step(|step| Race::behind(missed, compresses).read(step));
    }
}

#[test]
fn a_verification_covers_segments_that_are_merged_with_ones_that_it_has_checked() {
    let prepare = |writer: &Writer| {
        (0..4).for_each(|_| writer.fill_segment("large"));
        delete(&writer.store, "large", &Removal::Delete);
    };
    at_each_step(|step| Race::new(false, 1, prepare).verify(step));
}

#[test]
fn a_read_reaches_the_head_if_its_segment_is_merged_with_later_ones() {
    at_each_step(|step| {
        let race = Race::new(false, 2, |writer| writer.fill_segment("kept"));
        race.writer.fill_segment("large");
        delete(&race.writer.store, "large", &Removal::Delete);
        race.read(step)
    });
}

#[test]
fn a_reader_that_was_idle_does_not_take_a_compaction_for_a_moved_store() {
    // A reader checks the location of its files once a second, in the first steps of a call.
    let races: Vec<_> = (0..12).map(|_| Race::behind(2, false)).collect();
    std::thread::sleep(Duration::from_millis(1100));
    for (race, step) in races.iter().zip(0..) {
        assert!(race.read(step));
    }
}

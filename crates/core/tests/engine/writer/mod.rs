//! The writer: groups, failing disks, panics, many callers.

mod clocks;
mod failing_disk;
mod groups;
mod segments;

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicU64, Ordering};
use std::thread::ThreadId;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tetralog_core::fs::{MemoryFs, OpenMode};
use tetralog_core::{
    AppendOptions, Outcome, OutcomeSink, Store, StoreOptions, SubmissionBuilder, SystemHost,
};

use crate::common::errno::{EIO, ENOSPC};
use crate::common::event;
use crate::common::watched::{Operation, WatchedFs, Watcher};

/// The faults of a disk.
#[derive(Debug, Default)]
struct Faults {
    syncs_fail: AtomicBool,
    writes_fail: AtomicBool,
    /// Files cannot be allocated with more bytes, unless it is 0.
    space: AtomicU64,
    /// The first sync of a new segment fails with this errno, unless it is 0.
    first_sync_fails: AtomicI32,
    never_synced: Mutex<BTreeSet<PathBuf>>,
    /// Segments that were removed.
    removed: Mutex<Vec<PathBuf>>,
    /// Every write and every sync of a segment takes a few milliseconds.
    slow_segments: AtomicBool,
    slow_indexes: AtomicBool,
    no_indexes: AtomicBool,
    syncs: AtomicU64,
    last_writer: Mutex<Option<ThreadId>>,
    /// While it is shut, syncs of segments do not return.
    gate: Gate,
}

#[derive(Debug, Default)]
struct Gate {
    shut: Mutex<bool>,
    changed: parking_lot::Condvar,
}

impl Gate {
    fn set(&self, shut: bool) {
        *self.shut.lock() = shut;
        self.changed.notify_all();
    }

    fn pass(&self) {
        let mut shut = self.shut.lock();
        while *shut {
            self.changed.wait(&mut shut);
        }
    }
}

impl Watcher for Faults {
    fn before(&self, path: &Path, operation: Operation<'_>) -> io::Result<()> {
        let is_set = |fault: &AtomicBool| fault.load(Ordering::SeqCst);
        let is_segment = path.parent().is_some_and(|folder| folder.ends_with("segments"));
        let is_unfinished = path.extension().is_some_and(|ending| ending == "tmp");
        if is_segment
            && is_set(&self.slow_segments)
            && matches!(operation, Operation::Write(_) | Operation::Sync)
        {
            std::thread::sleep(Duration::from_millis(5));
        }
        match operation {
            Operation::Open(_) if is_unfinished && !is_segment => {
                if is_set(&self.slow_indexes) {
                    std::thread::sleep(Duration::from_millis(50));
                }
                let index = !path.ends_with("MANIFEST.tmp");
                if index && is_set(&self.no_indexes) { Err(disk_full()) } else { Ok(()) }
            }
            Operation::Open(OpenMode::Create) if is_segment => {
                self.never_synced.lock().insert(path.to_owned());
                Ok(())
            }
            Operation::Write(_) if is_segment => self.write(),
            Operation::Sync if is_segment => {
                self.syncs.fetch_add(1, Ordering::SeqCst);
                self.gate.pass();
                let is_first = self.never_synced.lock().remove(path);
                match self.first_sync_fails.load(Ordering::SeqCst) {
                    errno @ 1.. if is_first => return Err(io::Error::from_raw_os_error(errno)),
                    _ => {}
                }
                if is_set(&self.syncs_fail) { Err(media_error()) } else { Ok(()) }
            }
            Operation::Remove if is_segment => {
                self.removed.lock().push(path.to_owned());
                Ok(())
            }
            Operation::Allocate(length) => match self.space.load(Ordering::SeqCst) {
                space @ 1.. if length > space => Err(disk_full()),
                _ => Ok(()),
            },
            _ => Ok(()),
        }
    }
}

impl Faults {
    fn write(&self) -> io::Result<()> {
        if self.writes_fail.load(Ordering::SeqCst) {
            return Err(media_error());
        }
        *self.last_writer.lock() = Some(std::thread::current().id());
        Ok(())
    }
}

fn disk_full() -> io::Error {
    io::Error::from_raw_os_error(ENOSPC)
}

fn media_error() -> io::Error {
    io::Error::from_raw_os_error(EIO)
}

fn faulty(options: StoreOptions) -> (Store, Arc<Faults>, Arc<MemoryFs>) {
    let inner = Arc::new(MemoryFs::default());
    let fs = Arc::new(WatchedFs::new(Arc::clone(&inner), Faults::default()));
    let faults = Arc::clone(&fs.watcher);
    let store = Store::open_with(fs, Arc::new(SystemHost), "/store".into(), options).unwrap();
    (store, faults, inner)
}

/// Collects outcomes as they arrive.
#[derive(Debug, Default)]
struct Collector {
    outcomes: Mutex<Vec<(u32, Outcome)>>,
    changed: parking_lot::Condvar,
}

impl Collector {
    fn wait(&self, count: usize) -> Vec<(u32, Outcome)> {
        let mut outcomes = self.outcomes.lock();
        while outcomes.len() < count {
            self.changed.wait(&mut outcomes);
        }
        outcomes.clone()
    }
}

impl OutcomeSink for Collector {
    fn deliver(&self, outcomes: Vec<(u32, Outcome)>) {
        self.outcomes.lock().extend(outcomes);
        self.changed.notify_all();
    }
}

fn submit_one(store: &Store, sequence: u32, sink: &Arc<Collector>) {
    let mut submission = SubmissionBuilder::new();
    submission.push(sequence, &[event("a", "f", b"")], &AppendOptions::default());
    store.submit(submission.finish(), Arc::clone(sink) as Arc<dyn OutcomeSink>, false).unwrap();
}

/// Submits one event and returns when its sync has begun, and cannot end.
fn submit_and_hold_its_sync(store: &Store, faults: &Faults, sink: &Arc<Collector>) {
    faults.gate.set(true);
    let before = faults.syncs.load(Ordering::SeqCst);
    submit_one(store, 0, sink);
    let deadline = Instant::now() + Duration::from_secs(10);
    while faults.syncs.load(Ordering::SeqCst) == before {
        assert!(Instant::now() < deadline, "the append is never synced");
        std::thread::yield_now();
    }
}

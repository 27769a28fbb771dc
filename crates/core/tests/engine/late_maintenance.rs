//! A compaction beside a maintenance thread that is slow to clean up.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::thread::{self, ThreadId};
use std::time::Duration;

use tetralog_core::fs::OpenMode;
use tetralog_core::{
    AppendOptions, Compaction, ReadSpec, Removal, Store, Subject, SystemHost, Unobserved,
};

use crate::common::images::root;
use crate::common::watched::{Operation, WatchedFs, Watcher};
use crate::common::{append, event, packed, small, verify};

/// Delays the removal of runs until the compaction is about to open one of its own.
#[derive(Debug)]
struct LateRemoval {
    compacting: ThreadId,
    is_waiting: AtomicBool,
    is_released: AtomicBool,
}

fn wait_for(flag: &AtomicBool) -> bool {
    (0..20_000).any(|_| {
        thread::sleep(Duration::from_millis(1));
        flag.load(SeqCst)
    })
}

impl Watcher for LateRemoval {
    fn before(&self, path: &Path, operation: Operation<'_>) -> io::Result<()> {
        if path.extension().is_none_or(|ending| ending != "run") {
            return Ok(());
        }
        let is_compacting = thread::current().id() == self.compacting;
        if !is_compacting && operation == Operation::Remove {
            self.is_waiting.store(true, SeqCst);
            wait_for(&self.is_released);
        } else if is_compacting && operation == Operation::Open(OpenMode::Read) {
            self.is_released.store(true, SeqCst);
            thread::sleep(Duration::from_millis(50));
        }
        Ok(())
    }
}

#[test]
fn a_compaction_succeeds_while_the_runs_of_its_segment_are_being_removed() {
    let (is_waiting, is_released) = Default::default();
    let watcher = LateRemoval { compacting: thread::current().id(), is_waiting, is_released };
    let fs = WatchedFs::new(Arc::default(), watcher);
    let watcher = Arc::clone(&fs.watcher);
    let store = Store::open_with(Arc::new(fs), Arc::new(SystemHost), root(), small()).unwrap();
    append(&store, &[event("secret", "f", b"x")]).unwrap();
    let read = store.read(ReadSpec::new(Subject::Stream("secret".to_owned()))).unwrap();
    store.delete(&read, &Removal::Delete, packed(&[], &AppendOptions::default())).unwrap();
    // It does not fit, so the first segment is sealed.
    let payload = vec![1; small().first_segment_bytes as usize];
    append(&store, &[event("open", "f", &payload)]).unwrap();
    assert!(wait_for(&watcher.is_waiting));
    assert_eq!(store.compact(Compaction::All, false, &Unobserved).unwrap().events, 1);
    assert!(verify(&store).ok);
}

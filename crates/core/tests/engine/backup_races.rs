//! Backups that a whole compaction overtakes.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::{self, ThreadId};
use std::time::Duration;

use parking_lot::Mutex;
use tetralog_core::fs::{Fs, MemoryFs};
use tetralog_core::{
    AppendOptions, Compaction, ReadSpec, Removal, StateKind, StateValue, Store, Subject,
    SystemHost, Unobserved,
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

/// Adds an event that stays, and an event and a value that a compaction removes.
fn change(store: &Store) {
    append(store, &[event("open", "f", b"x"), event("secret", "f", b"x")]).unwrap();
    let read = store.read(ReadSpec::new(Subject::Stream("secret".to_owned()))).unwrap();
    store.delete(&read, &Removal::Delete, packed(&[], &AppendOptions::default())).unwrap();
    let (kind, name) = (StateKind::Meta, "colour");
    store
        .state()
        .set(&[StateValue { kind, name, value: Some(b"blue"), depends_on: None }])
        .unwrap();
}

fn compact(store: &Store) {
    store.compact(Compaction::All, false, &Unobserved).unwrap();
}

#[test]
fn a_backup_is_whole_wherever_a_compaction_overtakes_it() {
    for operations in 1.. {
        let source = WatchedFs::new(Arc::default(), Pausing::default());
        let (copy, watcher) = (Arc::<MemoryFs>::default(), Arc::clone(&source.watcher));
        let target: Arc<dyn Fs> =
            Arc::new(WatchedFs { inner: Arc::clone(&copy), watcher: Arc::clone(&watcher) });
        let store =
            &Store::open_with(Arc::new(source), Arc::new(SystemHost), root(), small()).unwrap();
        change(store);
        compact(store);
        change(store);
        let ((begun, has_begun), (end, ended)) = (channel(), channel());
        *watcher.0.lock() =
            Some(Pause { thread: thread::current().id(), operations, begun, ended });
        let (backup, was_paused) = thread::scope(|scope| {
            scope.spawn(move || {
                if has_begun.recv().is_ok() {
                    compact(store);
                }
                drop(end);
            });
            let backup = store.backup_to(&target, Path::new("/backup"), &Unobserved);
            (backup, watcher.0.lock().take().is_none())
        });
        let restored = backup
            .and_then(|_| Store::open_with(copy, Arc::new(SystemHost), "/backup".into(), small()))
            .unwrap_or_else(|error| panic!("after {operations} operations: {error}"));
        assert!(verify(&restored).ok, "after {operations} operations: {:?}", verify(&restored));
        assert_eq!(all(&restored).unwrap(), all(store).unwrap(), "after {operations} operations");
        assert_eq!(restored.state().get(StateKind::Meta, "colour").unwrap().unwrap(), b"blue");
        if !was_paused {
            assert!(operations > 20);
            break;
        }
    }
}

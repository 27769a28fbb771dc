//! Trouble with the files that come next: appends are refused as long as it lasts, and the store works again.

use std::assert_matches;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tetralog_core::fs::{MemoryFs, OpenMode};
use tetralog_core::{Error, Store, SystemHost, Written};

use crate::common::errno::{EACCES, EIO, EMFILE, ENOSPC};
use crate::common::watched::{Operation, WatchedFs, Watcher};
use crate::common::{all, append, event, small, verify};

/// Lets operations fail on the way to the second segment, until events go into it.
#[derive(Debug, Default)]
struct Trouble(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    errno: i32,
    /// Operations that work before the first that fails, and how many fail.
    works: usize,
    fails: usize,
    /// The segment has its header; then it is in use, once that is synced.
    has_header: bool,
    is_in_use: bool,
}

impl Watcher for Trouble {
    fn before(&self, path: &Path, operation: Operation<'_>) -> io::Result<()> {
        let mut state = self.0.lock();
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let is_next = name.starts_with("0000000002.") || name.starts_with("MANIFEST");
        let looks = matches!(operation, Operation::Open(OpenMode::Read) | Operation::Read { .. });
        if state.errno == 0 || state.is_in_use || !is_next || looks {
            return Ok(());
        }
        if state.works > 0 {
            state.works -= 1;
        } else if state.fails > 0 {
            state.fails -= 1;
            return Err(io::Error::from_raw_os_error(state.errno));
        }
        match operation {
            Operation::Write(bytes) if name.ends_with("seg") => {
                state.has_header = bytes.iter().any(|byte| *byte != 0);
            }
            Operation::Sync if state.has_header => state.is_in_use = true,
            _ => {}
        }
        Ok(())
    }
}

/// Fills segments until one operation, and some that follow it, have failed. Gives false if there are fewer.
fn meet(errno: i32, works: usize) -> bool {
    let inner = Arc::new(MemoryFs::default());
    let fs = Arc::new(WatchedFs::new(Arc::clone(&inner), Trouble::default()));
    let trouble = Arc::clone(&fs.watcher);
    let store = Store::open_with(fs, Arc::new(SystemHost), "/store".into(), small()).unwrap();
    *trouble.0.lock() = State { errno, works, fails: 3, ..State::default() };
    let payload = vec![7; 100_000];
    let mut appended = 0;
    let deadline = Instant::now() + Duration::from_secs(20);
    while appended < 25 {
        match append(&store, &[event("a", "f", &payload)]) {
            Ok(_) => appended += 1,
            Err(error) => {
                assert_matches!(error, Error::Io { .. } | Error::DiskFull { .. });
                assert_eq!(error.written(), Written::No);
                assert!(Instant::now() < deadline, "it works again");
            }
        }
    }
    assert_eq!(all(&store).unwrap().len(), appended);
    store.close().unwrap();
    let store = Store::open_with(inner, Arc::new(SystemHost), "/store".into(), small()).unwrap();
    assert_eq!(all(&store).unwrap().len(), appended);
    assert!(verify(&store).ok);
    trouble.0.lock().fails < 3
}

#[test]
fn whatever_fails_before_a_segment_is_in_use_stops_appends_for_no_longer_than_it_lasts() {
    for errno in [EIO, EACCES, EMFILE, ENOSPC] {
        let steps = (0..100).take_while(|works| meet(errno, *works)).count();
        assert!(steps > 6, "only {steps} operations could fail");
    }
}

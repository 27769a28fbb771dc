//! Disks that fail or are full: nothing is acknowledged that may be lost, and nothing is harmed.

use std::assert_matches;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use tetralog_core::fs::{Fs, OpenMode};
use tetralog_core::{
    AppendOptions, Error, Expected, OutcomeSink, Store, StoreOptions, SubmissionBuilder,
    SystemHost, Written,
};

use super::{Collector, disk_full, faulty, media_error, submit_and_hold_its_sync, submit_one};
use crate::common::{all, append, event, small, verify};

#[test]
fn a_failed_sync_poisons_the_store_and_nothing_is_acknowledged_after_it() {
    let (store, faults, inner) = faulty(small());
    append(&store, &[event("a", "f", b"1")]).unwrap();
    faults.syncs_fail.store(true, Ordering::SeqCst);
    let error = append(&store, &[event("a", "f", b"2")]).unwrap_err();
    assert_eq!(error.code(), "ERR_POISONED");
    assert_eq!(error.written(), Written::Unknown);
    faults.syncs_fail.store(false, Ordering::SeqCst);
    let syncs = faults.syncs.load(Ordering::SeqCst);
    assert_eq!(append(&store, &[event("b", "f", b"3")]).unwrap_err().code(), "ERR_POISONED");
    assert_eq!(store.sync().unwrap_err().code(), "ERR_POISONED");
    assert_eq!(faults.syncs.load(Ordering::SeqCst), syncs, "a failed sync is never tried again");
    assert_eq!(all(&store).unwrap().len(), 1, "what was not acknowledged is not seen");
    assert_eq!(store.close().unwrap_err().code(), "ERR_POISONED");
    let store = Store::open_with(inner, Arc::new(SystemHost), "/store".into(), small()).unwrap();
    assert!(store.damage().is_empty(), "{:?}", store.damage());
    assert_ne!(all(&store).unwrap(), []);
    append(&store, &[event("a", "f", b"4")]).unwrap();
    assert!(verify(&store).ok);
}

#[test]
fn a_failed_write_poisons_the_store() {
    let (store, faults, _) = faulty(small());
    faults.writes_fail.store(true, Ordering::SeqCst);
    assert_eq!(append(&store, &[event("a", "f", b"1")]).unwrap_err().code(), "ERR_POISONED");
    assert_eq!(store.head().unwrap(), None);
}

#[test]
fn every_outcome_of_a_failed_group_is_unknown_refusals_too() {
    let (store, faults, _) = faulty(small());
    faults.syncs_fail.store(true, Ordering::SeqCst);
    let mut submission = SubmissionBuilder::new();
    let none = AppendOptions { expected: Some(Expected::None), ..AppendOptions::default() };
    submission.push(1, &[event("a", "f", b"")], &none);
    submission.push(2, &[event("a", "f", b"")], &none);
    let sink = Arc::new(Collector::default());
    store.submit(submission.finish(), Arc::clone(&sink) as Arc<dyn OutcomeSink>, false).unwrap();
    for (_, outcome) in sink.wait(2) {
        assert_eq!(outcome.unwrap_err().code(), "ERR_POISONED");
    }
}

#[test]
fn a_full_disk_refuses_appends_and_harms_nothing() {
    let (store, faults, inner) = faulty(small());
    let payload = vec![1; 300_000];
    append(&store, &[event("a", "f", &payload)]).unwrap();
    faults.space.store(1, Ordering::SeqCst);
    let mut written = 1;
    let error = loop {
        match append(&store, &[event("a", "f", &payload)]) {
            Ok(_) => written += 1,
            Err(error) => break error,
        }
    };
    assert_eq!(error.code(), "ERR_DISK_FULL");
    assert_eq!(error.written(), Written::No);
    assert_eq!(all(&store).unwrap().len(), written, "reads go on");
    append(&store, &[event("a", "f", b"small still fits")]).unwrap();
    faults.space.store(0, Ordering::SeqCst);
    append(&store, &[event("a", "f", &payload)]).unwrap();
    store.close().unwrap();
    let store = Store::open_with(inner, Arc::new(SystemHost), "/store".into(), small()).unwrap();
    assert_eq!(all(&store).unwrap().len(), written + 2);
    assert!(verify(&store).ok);
}

#[test]
fn a_segment_is_smaller_where_there_is_no_space_for_a_large_one() {
    let (store, faults, _) = faulty(StoreOptions { segment_max_bytes: 64 << 20, ..small() });
    faults.space.store(3 << 20, Ordering::SeqCst);
    let payload = vec![1; 300_000];
    for _ in 0..50 {
        append(&store, &[event("a", "f", &payload)]).unwrap();
    }
    let error = append(&store, &[event("a", "f", &vec![1; 3 << 20])]).unwrap_err();
    assert_eq!(error.code(), "ERR_DISK_FULL");
    faults.space.store(0, Ordering::SeqCst);
    append(&store, &[event("a", "f", &vec![1; 3 << 20])]).unwrap();
    assert_eq!(all(&store).unwrap().len(), 51);
    assert!(verify(&store).ok);
}

/// Nobody can tell how much of it the disk has, and later syncs may not tell either.
#[test]
fn a_spare_that_could_not_be_synced_is_never_used() {
    let payload = vec![7; 10_000];
    for error in [disk_full(), media_error()] {
        let (store, faults, _) = faulty(small());
        faults.first_sync_fails.store(error.raw_os_error().unwrap(), Ordering::SeqCst);
        let mut appended = 0;
        let failed = loop {
            match append(&store, &[event("a", "f", &payload)]) {
                Ok(_) => appended += 1,
                Err(error) => break error,
            }
            assert!(appended < 250, "a spare that was not synced is in use");
        };
        assert_eq!(failed.written(), Written::No);
        assert!(!faults.removed.lock().is_empty());
        faults.first_sync_fails.store(0, Ordering::SeqCst);
        append(&store, &[event("a", "f", &payload)]).unwrap();
        assert_eq!(all(&store).unwrap().len(), appended + 1);
    }
}

#[test]
fn a_failed_sync_rejects_what_was_built_meanwhile() {
    let (store, faults, _) = faulty(small());
    let sink = Arc::new(Collector::default());
    submit_and_hold_its_sync(&store, &faults, &sink);
    submit_one(&store, 1, &sink);
    faults.syncs_fail.store(true, Ordering::SeqCst);
    faults.gate.set(false);
    for (nth, (sequence, outcome)) in sink.wait(2).into_iter().enumerate() {
        assert_eq!((sequence as usize, outcome.unwrap_err().code()), (nth, "ERR_POISONED"));
    }
    assert_eq!(store.head().unwrap(), None);
}

#[test]
fn a_rotation_that_has_waited_for_a_failed_sync_writes_no_seal() {
    let (store, faults, inner) = faulty(small());
    let log = || {
        let file = inner.open(Path::new("/store/segments/0000000001.seg"), OpenMode::Read).unwrap();
        let mut bytes = vec![0; file.length().unwrap() as usize];
        file.read_at(&mut bytes, 0).unwrap();
        bytes
    };
    let sink = Arc::new(Collector::default());
    submit_and_hold_its_sync(&store, &faults, &sink);
    let before = log();
    let mut submission = SubmissionBuilder::new();
    submission.push(1, &[event("b", "f", &vec![7; 2 << 20])], &AppendOptions::default());
    let own = Arc::clone(&sink) as Arc<dyn OutcomeSink>;
    store.submit(submission.finish(), own, false).unwrap();
    // Until it needs the next segment, and waits.
    std::thread::sleep(Duration::from_millis(200));
    faults.syncs_fail.store(true, Ordering::SeqCst);
    faults.gate.set(false);
    for (_, outcome) in sink.wait(2) {
        assert_eq!(outcome.unwrap_err().code(), "ERR_POISONED");
    }
    assert!(log() == before, "nothing is written after what may not be there");
}

#[test]
fn where_no_index_can_be_written_memory_stays_bounded_and_appends_go_on_once_there_is_space() {
    let (store, faults, inner) = faulty(small());
    faults.no_indexes.store(true, Ordering::SeqCst);
    let payload = vec![7; 100_000];
    let append_one = || append(&store, &[event("a", "f", &payload)]);
    let (mut appended, mut refused) = (0, None);
    while refused.is_none() && appended < 400 {
        match append_one() {
            Ok(_) => appended += 1,
            Err(error) => refused = Some(error),
        }
    }
    assert_matches!(refused, Some(Error::DiskFull { .. }));
    assert_eq!(store.probe_writer().unwrap_err().code(), "ERR_DISK_FULL");
    assert!((80..160).contains(&appended), "{appended} were kept in memory");
    assert_eq!(all(&store).unwrap().len(), appended);
    faults.no_indexes.store(false, Ordering::SeqCst);
    let deadline = Instant::now() + Duration::from_secs(10);
    while append_one().is_err() {
        assert!(Instant::now() < deadline, "it is tried again");
        std::thread::sleep(Duration::from_millis(5));
    }
    assert_eq!(all(&store).unwrap().len(), appended + 1);
    store.close().unwrap();
    let indexes = inner.list(Path::new("/store/segments")).unwrap();
    assert!(indexes.iter().filter(|name| name.contains(".idx")).count() > 8, "{indexes:?}");
}

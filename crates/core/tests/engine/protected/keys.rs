//! Keys that fit and keys that do not, rotation, and what a protected store does like any other.

use std::assert_matches;
use std::path::Path;
use std::sync::Arc;

use tetralog_core::fs::{Fs, MemoryFs};
use tetralog_core::{
    Compaction, Error, KeyFault, KeyId, Protection, Removal, Store, StoreOptions, Subject,
    SystemHost, Unobserved, empty_log, repair_with,
};

use super::{
    EVENTS, closed, example, files_of, key_fault, open, open_on, pay, protected_example, read,
    reading, remove, repairing, segments, set_limit, truth, whole_answers,
};
use crate::common::images::{Files, restored, root};
use crate::common::stopping::stopping;
use crate::common::{append, event, keyed, ring, small, verify};

fn ids(keys: &[u8]) -> Vec<KeyId> {
    ring(keys).iter().map(tetralog_core::Key::id).collect()
}

#[test]
fn keys_that_do_not_fit_change_no_file() {
    let cases = [
        (protected_example(), small(), KeyFault::Missing),
        (protected_example(), keyed(&[2, 3]), KeyFault::Unknown),
        (example(small()), keyed(&[1]), KeyFault::Unprotected),
    ];
    for (mut files, options, fault) in cases {
        files.remove(&root().join("LOCK"));
        let fs = Arc::new(restored(&files));
        assert_eq!(key_fault(open_on(&fs, options.clone())), fault);
        if fault != KeyFault::Missing {
            assert_eq!(key_fault(open_on(&fs, reading(options.clone()))), fault);
        }
        let repair = repair_with(
            &(Arc::clone(&fs) as _),
            &(Arc::new(SystemHost) as _),
            &root(),
            repairing(options),
            &Unobserved,
        );
        assert_eq!(key_fault(repair), fault);
        assert!(files_of(&fs) == files, "{fault:?}");
    }
    let (plain, _) = open(&Files::new(), small()).unwrap();
    assert_eq!(key_fault(plain.compact(Compaction::Rekey, false, &Unobserved)), KeyFault::Missing);
    assert_eq!(plain.protection().unwrap(), None);
}

#[test]
fn no_key_is_shown_or_stored() {
    let (store, fs) = open(&Files::new(), keyed(&[171])).unwrap();
    pay(&store, &["account:1"]);
    set_limit(&store, b"10");
    let shown =
        format!("{:?} {:?}", keyed(&[171]), open_on(&fs, reading(keyed(&[2]))).unwrap_err());
    assert!(!shown.contains("171, 171") && !shown.contains("ababab"), "{shown}");
    assert!(
        closed(&store, &fs)
            .values()
            .all(|bytes| !bytes.windows(8).any(|window| window == [171; 8]))
    );
}

#[test]
fn a_reader_without_keys_gets_the_same_answers_from_the_same_indexes() {
    let files = protected_example();
    let (keyed_reader, _) = open(&files, reading(keyed(&[1]))).unwrap();
    let (reader, _) = open(&files, reading(small())).unwrap();
    assert_eq!(whole_answers(&reader), whole_answers(&keyed_reader));
    assert_eq!(
        (reader.recovery().replayed_events, keyed_reader.recovery().replayed_events),
        (3, 3)
    );
    assert_eq!(reader.protection().unwrap(), Some(Protection { from: 0, key_ids: ids(&[1]) }));
    let reports = [verify(&reader), verify(&keyed_reader)];
    assert_eq!(
        reports.map(|report| (report.ok, report.events, report.authenticated)),
        [(true, EVENTS, 0), (true, EVENTS, EVENTS)]
    );
}

#[test]
fn a_backup_needs_no_keys_and_goes_on_with_them() {
    let files = protected_example();
    for options in [small(), keyed(&[1])] {
        let target = Arc::new(MemoryFs::default());
        let (reader, _) = open(&files, reading(options)).unwrap();
        let path = Path::new("/backup");
        reader.backup_to(&(Arc::clone(&target) as Arc<dyn Fs>), path, &Unobserved).unwrap();
        let copy =
            Store::open_with(target, Arc::new(SystemHost), path.to_owned(), keyed(&[1])).unwrap();
        assert_eq!(whole_answers(&copy), truth(&files, keyed(&[1])));
        pay(&copy, &["late"]);
        assert_eq!(verify(&copy).authenticated, EVENTS + 1);
    }
}

#[test]
fn a_compaction_cuts_no_link() {
    let (store, _) = open(&Files::new(), keyed(&[1])).unwrap();
    pay(&store, &["early", "early", "late", "early", "early"]);
    pay(&store, &["early", "early"]);
    let links: Vec<_> =
        read(&store, Subject::All).unwrap().iter().map(|event| event.link).collect();
    remove(&store, "early", &Removal::Delete);
    assert_eq!(store.compact(Compaction::All, false, &Unobserved).unwrap().events, 6);
    for start in 0..=7 {
        for end in start..=7 {
            assert_eq!(store.links(start..end).unwrap(), links[start as usize..end as usize]);
        }
    }
    assert_matches!(store.links(0..8), Err(Error::PositionAhead { position: 7, .. }));
}

#[test]
fn a_new_first_key_begins_a_segment_and_a_rekey_retires_the_old_one() {
    let files = protected_example();
    let truth = truth(&files, keyed(&[1]));
    let (store, fs) = open(&files, keyed(&[2, 1])).unwrap();
    assert_eq!(segments(&files_of(&fs)).len(), segments(&files).len() + 1);
    assert_eq!(store.protection().unwrap().unwrap().key_ids, ids(&[1, 2]));
    assert_eq!(key_fault(open_on(&fs, reading(keyed(&[2])))), KeyFault::Unknown);
    let reader = open_on(&fs, reading(keyed(&[1, 2]))).unwrap();
    assert_eq!(whole_answers(&reader), truth);

    store.compact(Compaction::Rekey, false, &Unobserved).unwrap();
    assert_eq!(store.protection().unwrap().unwrap().key_ids, ids(&[2]));
    assert_eq!((whole_answers(&store), whole_answers(&reader)), (truth.clone(), truth.clone()));
    assert_eq!(store.compact(Compaction::Rekey, false, &Unobserved).unwrap().segments, 0);

    let files = closed(&store, &fs);
    let (store, fs) = open(&files, keyed(&[2])).unwrap();
    assert_eq!(whole_answers(&store), truth);
    let is_derived = |(path, _): &(&std::path::PathBuf, _)| {
        path.starts_with(root().join("runs")) || path.starts_with(root().join("segments"))
    };
    assert!(
        closed(&store, &fs).iter().filter(is_derived).eq(files.iter().filter(is_derived)),
        "nothing is made again"
    );
}

#[test]
fn segments_without_frames_are_sealed_and_rekeyed() {
    let fs = Arc::new(MemoryFs::default());
    for keys in [[1, 2], [2, 1], [1, 2]] {
        open_on(&fs, keyed(&keys)).unwrap().close().unwrap();
    }
    let store = open_on(&fs, keyed(&[3, 2, 1])).unwrap();
    store.compact(Compaction::Rekey, false, &Unobserved).unwrap();
    pay(&store, &["late"]);
    let (store, _) = open(&closed(&store, &fs), keyed(&[3])).unwrap();
    assert_eq!(verify(&store).authenticated, 1);
}

#[test]
fn a_rekey_that_is_stopped_at_any_step_loses_nothing() {
    let files = protected_example();
    let truth = truth(&files, keyed(&[1]));
    for changes in 0.. {
        let fs = Arc::new(restored(&files));
        let opened =
            Store::open_with(stopping(&fs, changes), Arc::new(SystemHost), root(), keyed(&[2, 1]));
        let done = opened.and_then(|store| {
            let compacted = store.compact(Compaction::Rekey, false, &Unobserved);
            store.close().and(compacted)
        });
        let (store, fs) = open(&files_of(&fs), keyed(&[2, 1]))
            .unwrap_or_else(|error| panic!("after {changes} changes: {error}"));
        assert_eq!(whole_answers(&store), truth, "after {changes} changes");
        store.compact(Compaction::Rekey, false, &Unobserved).unwrap();
        assert_eq!(
            super::truth(&closed(&store, &fs), keyed(&[2])),
            truth,
            "after {changes} changes"
        );
        if done.is_ok() {
            assert!(changes > 30);
            break;
        }
    }
}

#[test]
fn the_limit_of_a_frame_counts_the_macs() {
    // Without MACs these fit, with less than a MAC to spare for each.
    let payload = vec![7; 936];
    let events = vec![event("a", "f", &payload); 65_536];
    let options = StoreOptions { integrity: keyed(&[1]).integrity, ..StoreOptions::default() };
    let store = Store::memory(options).unwrap();
    let Err(Error::LimitExceeded { limit, actual, .. }) = append(&store, &events) else {
        panic!("it fits")
    };
    assert!(actual - 16 * 65_536 < limit, "{actual}");
    append(&store, &events[..100]).unwrap();
    assert_eq!(verify(&store).authenticated, 100);
}

#[test]
fn an_emptied_log_stays_protected() {
    let directory = tempfile::tempdir().unwrap();
    let store = Store::open(directory.path(), keyed(&[1])).unwrap();
    pay(&store, &["account:1"]);
    store.close().unwrap();
    assert_eq!(key_fault(empty_log(directory.path(), None, &Unobserved)), KeyFault::Missing);
    empty_log(directory.path(), keyed(&[1]).integrity, &Unobserved).unwrap();
    let store = Store::open(directory.path(), keyed(&[1])).unwrap();
    pay(&store, &["late"]);
    assert_eq!(verify(&store).authenticated, 1);
}

#[test]
fn a_rekey_leaves_out_no_segment_whose_index_is_damaged() {
    let (store, fs) = open(&Files::new(), keyed(&[1])).unwrap();
    pay(&store, &["account:1"]);
    store.close().unwrap();
    let mut files = closed(&open_on(&fs, keyed(&[2, 1])).unwrap(), &fs);
    let index = segments(&files)[0].with_extension("idx");
    files.get_mut(&index).unwrap()[4096] ^= 1;
    let (store, _) = open(&files, keyed(&[2, 1])).unwrap();
    store.compact(Compaction::Rekey, false, &Unobserved).unwrap();
    assert_eq!(store.protection().unwrap().unwrap().key_ids, ids(&[2]));
}

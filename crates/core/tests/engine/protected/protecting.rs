//! Protecting a store that was made without keys.

use std::sync::Arc;

use tetralog_core::fs::{Fs, MemoryFs};
use tetralog_core::{
    Compaction, Error, KeyFault, Removal, Result, StateKind, StoreOptions, Subject, SystemHost,
    Unobserved, protect_with,
};

use super::forger::{
    Recomputed, find, forged, frames, recompute_end, recompute_index, recompute_segment,
};
use super::{
    EVENTS, closed, example, files_of, has_ending, key_fault, legacy, lies, open, open_on, pay,
    read, reading, remove, repairing, segments, truth, whole_answers, without_indexes,
};

use crate::common::images::{Files, repaired_with, restored, root};
use crate::common::stopping::stopping;
use crate::common::{append, event, keyed, ring, small, verify};

fn protect_on(fs: &Arc<dyn Fs>, history: bool) -> Result<u64> {
    protect_with(fs, &(Arc::new(SystemHost) as _), &root(), ring(&[1]), history, &Unobserved)
}

/// Protects a copy of the files. Returns the watermark, and the files after it.
fn protected(files: &Files, history: bool) -> Result<(u64, Files)> {
    let fs = Arc::new(restored(files));
    Ok((protect_on(&(Arc::clone(&fs) as _), history)?, files_of(&fs)))
}

fn is_refused<T>(result: &Result<T>) -> bool {
    matches!(result, Err(Error::InvalidArgument { .. }))
}

#[test]
fn a_protected_store_answers_as_before_and_is_not_protected_twice() {
    let plain = example(small());
    let (from, files) = protected(&plain, true).unwrap();
    let (store, _) = open(&files, keyed(&[1])).unwrap();
    assert_eq!(whole_answers(&store), truth(&plain, small()));
    assert_eq!((from, verify(&store).authenticated), (0, EVENTS));
    assert!(
        files
            .iter()
            .filter(|(path, _)| has_ending(path, "seg"))
            .all(|(_, bytes)| bytes[16] & 8 != 0)
    );
    assert_eq!(key_fault(open(&files, small())), KeyFault::Missing);
    assert!(is_refused(&protected(&files, true)) && is_refused(&protected(&files, false)));
}

#[test]
fn a_store_without_events_has_no_legacy() {
    let (store, fs) = open(&Files::new(), small()).unwrap();
    let (from, files) = protected(&closed(&store, &fs), false).unwrap();
    assert_eq!(from, 0);
    open(&files, keyed(&[1])).unwrap();
}

#[test]
fn a_damaged_store_is_not_protected() {
    let plain = example(small());
    let state = plain
        .keys()
        .find(|path| has_ending(path, "seg") && path.starts_with(root().join("state")))
        .unwrap();
    let log = &segments(&plain)[0];
    for (path, at) in [(log, find(&plain[log], "sum")), (state, find(&plain[state], "limit"))] {
        let mut damaged = plain.clone();
        damaged.get_mut(path).unwrap()[at..at + 8].fill(0xff);
        let fs = Arc::new(restored(&damaged));
        assert_eq!(protect_on(&(Arc::clone(&fs) as _), true).unwrap_err().code(), "ERR_CORRUPT");
        repaired_with(&files_of(&fs), repairing(small())).unwrap();
    }
}

/// The example with its history left as it is, and two protected events.
fn with_legacy() -> Files {
    let (from, files) = protected(&example(small()), false).unwrap();
    assert_eq!(from, EVENTS);
    let (store, fs) = open(&files, legacy(&[1])).unwrap();
    pay(&store, &["account:1", "early"]);
    closed(&store, &fs)
}

#[test]
fn legacy_segments_need_the_option_and_stay_legacy() {
    let files = with_legacy();
    assert_eq!(key_fault(open(&files, keyed(&[1]))), KeyFault::Unprotected);
    assert!(is_refused(&protected(&files, false)));
    let (store, fs) = open(&files, legacy(&[2, 1])).unwrap();
    remove(&store, "account:1", &Removal::Delete);
    let before = whole_answers(&store);
    store.compact(Compaction::Rekey, false, &Unobserved).unwrap();
    assert_eq!(whole_answers(&store), before);
    let (store, _) = open(&closed(&store, &fs), legacy(&[2])).unwrap();
    assert_eq!(
        (store.protection().unwrap().unwrap().from, verify(&store).authenticated),
        (EVENTS, 2)
    );
    assert_eq!(store.state().get(StateKind::Meta, "limit").unwrap().unwrap(), b"20");

    let (from, whole) = protected(&files, true).unwrap();
    assert_eq!((from, truth(&whole, keyed(&[1]))), (0, truth(&files, legacy(&[1]))));
}

#[test]
fn a_repair_gives_no_macs_to_a_legacy_segment() {
    let mut files = with_legacy();
    let path = segments(&files)[1].clone();
    let at = find(&files[&path], r#""sum":7"#);
    files.get_mut(&path).unwrap()[at..at + 12].fill(0);
    let (report, after) = repaired_with(&files, repairing(legacy(&[1]))).unwrap();
    assert_eq!(report.replaced.ranges, [(7, 7)]);
    assert_eq!(verify(&open(&after, legacy(&[1])).unwrap().0).authenticated, 2);
}

#[test]
fn above_the_watermark_missing_macs_are_damage() {
    let plain = example(small());
    let (store, fs) = open(&protected(&plain, false).unwrap().1, legacy(&[1])).unwrap();
    pay(&store, &["late"]);
    store.close().unwrap();
    let mut files = without_indexes(&closed(&open_on(&fs, legacy(&[2, 1])).unwrap(), &fs));
    // The same store goes on without keys, in a segment of the same number.
    let (twin, fs) = open(&plain, small()).unwrap();
    append(&twin, &[event("late", "forged", &vec![7; 1 << 16])]).unwrap();
    append(&twin, &[event("late", "next", &vec![7; 1 << 20])]).unwrap();
    let (twin, path) = (closed(&twin, &fs), segments(&files)[2].clone());
    files.extend(
        segments(&twin).into_iter().take(3).map(|path| (path.clone(), twin[&path].clone())),
    );
    assert_eq!(files[&path][16] & 8, 0);
    assert_eq!(open(&files, legacy(&[2, 1])).unwrap_err().code(), "ERR_CORRUPT");

    let files = with_legacy();
    let (last, mut moved) = (segments(&files).pop().unwrap(), files.clone());
    let bytes = moved.get_mut(&last).unwrap();
    bytes[128] += 2;
    recompute_segment(&files[&last], bytes, Recomputed::Everything);
    assert!(open(&moved, legacy(&[1])).is_err(), "the watermark cannot be moved");
}

#[test]
fn what_was_derived_from_legacy_segments_does_not_count_later() {
    let mut files = with_legacy();
    let truth = truth(&files, legacy(&[1]));
    // A forged index of a legacy segment gets into the key index, which has MACs.
    files.retain(|path, _| !path.starts_with(root().join("runs")));
    let index = segments(&files)[1].with_extension("idx");
    let poisoned = forged(&files, &index, find(&files[&index], "late"), Recomputed::Pieces);
    // Closing indexes the protected events too, so the key index ends in a segment that stays as it is.
    let (store, fs) =
        open(&poisoned, StoreOptions { isolates_damage: true, ..legacy(&[1]) }).unwrap();
    store.sync().unwrap();
    store.close().unwrap();
    // The next opening merges the files.
    let poisoned = closed(&open_on(&fs, legacy(&[1])).unwrap(), &fs);
    assert!(
        lies(&open(&poisoned, reading(legacy(&[1]))).unwrap().0, &truth)
            .contains(&"latest late".to_owned())
    );

    let (_, mut whole) = protected(&files, true).unwrap();
    whole.retain(|path, _| !path.starts_with(root().join("runs")));
    whole.extend(poisoned.into_iter().filter(|(path, _)| path.starts_with(root().join("runs"))));
    let (store, fs) = open(&whole, keyed(&[1])).unwrap();
    assert_eq!(whole_answers(&store), truth);
    let kept = |(path, bytes): (&std::path::PathBuf, &Vec<u8>)| {
        has_ending(path, "heads")
            && path.starts_with(root().join("runs"))
            && whole.get(path) == Some(bytes)
    };
    assert!(!closed(&store, &fs).iter().any(kept));
}

#[test]
fn protecting_that_is_stopped_at_any_step_goes_on() {
    let plain = example(small());
    let truth = truth(&plain, small());
    for history in [true, false] {
        let options = if history { keyed(&[1]) } else { legacy(&[1]) };
        for changes in 0.. {
            let what = format!("history {history}, after {changes} changes");
            let fs: Arc<MemoryFs> = Arc::new(restored(&plain));
            let is_done = protect_on(&stopping(&fs, changes), history).is_ok();
            let mut files = files_of(&fs);
            let (reader, _) = open(&files, reading(small())).unwrap();
            assert_eq!(
                format!("{:?}", read(&reader, Subject::All).unwrap()),
                truth["all"],
                "{what}"
            );
            match protected(&files, history) {
                Ok((_, after)) if !is_done => files = after,
                other => assert!(is_refused(&other), "{what}: {:?}", other.map(|(from, _)| from)),
            }
            assert_eq!(super::truth(&files, options.clone()), truth, "{what}");
            if is_done {
                assert!(changes > 20);
                break;
            }
        }
    }
}

#[test]
fn nothing_is_appended_to_a_legacy_segment() {
    let plain = example(small());
    let mut files = protected(&plain, false).unwrap().1;
    // HEAD and the segment as they were before the seal make the protected segment look like a leftover.
    let (head, last) = (root().join("HEAD"), segments(&plain).pop().unwrap());
    files.extend([&head, &last].map(|path| (path.clone(), plain[path].clone())));
    let generation = files[&root().join("MANIFEST")][56];
    let head = files.get_mut(&head).unwrap();
    head[80] = generation;
    recompute_end(&mut head[..96]);
    let error = open(&without_indexes(&files), legacy(&[1])).unwrap_err();
    assert!(error.to_string().contains("ends with a segment that has no MACs"), "{error}");
}

#[test]
fn a_legacy_segment_cannot_be_refilled_with_events_above_the_watermark() {
    let fill = |sizes: &[usize]| {
        let (store, fs) = open(&Files::new(), small()).unwrap();
        let payloads: Vec<_> = sizes.iter().map(|size| vec![7; *size]).collect();
        append(
            &store,
            &payloads.iter().map(|payload| event("old", "f", payload)).collect::<Vec<_>>(),
        )
        .unwrap();
        closed(&store, &fs)
    };
    let (store, fs) = open(&protected(&fill(&[1000]), false).unwrap().1, legacy(&[1])).unwrap();
    pay(&store, &["late"]);
    let mut files = closed(&store, &fs);
    let path = segments(&files)[0].clone();
    let frame = frames(&files[&path]).remove(0).all;
    let mut refills = (800..1000).step_by(8).map(|size| fill(&[size, 1]).remove(&path).unwrap());
    let refill = refills.find(|bytes| frames(bytes)[0].all == frame).unwrap();
    let bytes = files.get_mut(&path).unwrap();
    let seal = frames(bytes).pop().unwrap().all;
    let old_seal = bytes[seal.clone()].to_vec();
    bytes[frame.clone()].copy_from_slice(&refill[frame]);
    recompute_segment(&refill, bytes, Recomputed::Everything);
    bytes[seal].copy_from_slice(&old_seal);
    // The index is built again when a read touches it.
    files.get_mut(&path.with_extension("idx")).unwrap()[4096] ^= 1;
    let (store, _) = open(&files, legacy(&[1])).unwrap();
    assert!(read(&store, Subject::Stream("old".to_owned())).is_err());
    assert!(store.damage()[0].reason.contains("above the watermark"), "{:?}", store.damage());
}

#[test]
fn the_index_of_a_legacy_segment_cannot_direct_a_deletion_at_a_protected_event() {
    let mut files = with_legacy();
    files.retain(|path, _| !path.starts_with(root().join("runs")));
    let index = segments(&files)[1].with_extension("idx");
    let (before, bytes) = (files[&index].clone(), files.get_mut(&index).unwrap());
    // The entity's events have the local numbers 2 and 5. The protected event of "early" would have 8.
    let name = find(bytes, "late");
    let at = name + bytes[name..].windows(3).position(|row| row == [2, 2, 5]).unwrap();
    bytes[at + 2] = 8;
    recompute_index(&before, bytes);
    let (store, _) = open(&files, legacy(&[1])).unwrap();
    remove(&store, "late", &Removal::Delete);
    assert!(store.event(EVENTS + 1).unwrap().is_some() && store.event(11).unwrap().is_none());
}

#[test]
fn the_history_cannot_be_exchanged_for_legacy_segments_once_it_is_protected() {
    let plain = example(small());
    let (partly, mut files) =
        (protected(&plain, false).unwrap().1, protected(&plain, true).unwrap().1);
    let (old, new) = (segments(&partly), segments(&files));
    assert_eq!(
        files[new.last().unwrap()][128..136],
        [0; 8],
        "the newest header page has the watermark"
    );
    files.retain(|path, _| !new[..new.len() - 2].contains(path));
    files.extend(old[..2].iter().map(|path| (path.clone(), partly[path].clone())));
    files.remove(&root().join("MANIFEST"));
    let (store, _) =
        open(&repaired_with(&files, repairing(legacy(&[1]))).unwrap().1, legacy(&[1])).unwrap();
    assert_eq!(read(&store, Subject::All).unwrap(), [], "no event without a MAC is kept");
}

#[test]
fn a_legacy_segment_gets_its_header_page_back() {
    let mut files = with_legacy();
    let (path, truth) = (segments(&files)[1].clone(), truth(&files, legacy(&[1])));
    files.get_mut(&path).unwrap()[..4096].fill(0);
    assert_eq!(
        super::truth(&repaired_with(&files, repairing(legacy(&[1]))).unwrap().1, legacy(&[1])),
        truth
    );
}

#[test]
fn what_was_kept_aside_stays_in_a_store_that_never_hid_anything() {
    let (store, fs) = open(&Files::new(), small()).unwrap();
    pay(&store, &["late"]);
    let (mut files, aside) = (closed(&store, &fs), root().join("torn/0000000001-0000004096.0"));
    files.insert(aside.clone(), vec![1]);
    let (store, fs) = open(&protected(&files, true).unwrap().1, keyed(&[2, 1])).unwrap();
    store.compact(Compaction::Rekey, false, &Unobserved).unwrap();
    assert!(closed(&store, &fs).contains_key(&aside));
}

#[test]
fn a_store_with_a_frame_that_has_no_room_for_macs_is_left_as_it_is() {
    let fs = Arc::new(MemoryFs::default());
    let (store, payload) = (open_on(&fs, small()).unwrap(), vec![7; 936]);
    append(&store, &vec![event("a", "f", &payload); 65_536]).unwrap();
    store.close().unwrap();
    assert_eq!(protect_on(&(Arc::clone(&fs) as _), true).unwrap_err().code(), "ERR_LIMIT_EXCEEDED");
    open_on(&fs, small()).unwrap().close().unwrap();
}

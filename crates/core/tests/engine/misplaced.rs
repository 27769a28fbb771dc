//! Files that belong elsewhere: of another store, of another place in the log, of an older state. Their events are
//! never given out as the store's own.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use tetralog_core::{
    Action, Batch, BatchEvent, Host, ReadSpec, RepairReport, Store, Subject, SystemHost,
    Unobserved, repair_with, used_length,
};

use crate::common::images::{
    Files, open, open_reader, repaired, restored, root, segment, snapshot,
};
use crate::common::stopping::stopping;
use crate::common::{self, append, event, verify};

/// A closed store of four segments, whose payloads begin with a letter.
fn store_of(letter: u8) -> Files {
    let (store, fs) = open(&Files::new()).unwrap();
    for n in 0..11_u8 {
        let mut payload = vec![n; 300_000];
        payload[0] = letter;
        append(&store, &[event("one", "f", &payload), event("two", "f", &[letter])]).unwrap();
    }
    store.close().unwrap();
    let mut files = Files::new();
    snapshot(&*fs, &root(), &mut files);
    assert!(files.contains_key(&segment(4)));
    files
}

fn events_of(files: &Files) -> Vec<BatchEvent> {
    common::all(&open(files).unwrap().0).unwrap()
}

/// Repairs a store, and checks that it is whole and has these events, but for the lost ones.
fn check_repair(files: &Files, events: &[BatchEvent], what: &str) -> RepairReport {
    let (plan, _) = repaired(files, true).unwrap();
    let (report, after) = repaired(files, false).unwrap();
    assert_eq!((&plan.steps, plan.lost, plan.events), (&report.steps, report.lost, report.events));
    let (store, _) = open(&after).unwrap();
    assert!(verify(&store).ok, "{what}");
    assert_eq!(common::all(&store).unwrap(), common::kept(events, &report), "{what}");
    append(&store, &[event("next", "f", b"x")]).unwrap();
    report
}

/// Files 1 to 4 with the contents of these.
fn exchanged(files: &Files, order: [u64; 4]) -> Files {
    let mut mixed = files.clone();
    for (nth, other) in order.into_iter().enumerate() {
        mixed.insert(segment(nth as u64 + 1), files[&segment(other)].clone());
    }
    mixed
}

/// The first letters of all payloads that a store gives out, in whatever way.
fn letters(store: &Store) -> BTreeSet<u8> {
    let mut found = BTreeSet::new();
    let mut take = |batch: Vec<u8>| {
        let events = Batch::new(batch).events(&store.source()).unwrap();
        found.extend(events.iter().filter_map(|event| event.payload.first().copied()));
    };
    for subject in [Subject::All, Subject::Stream("one".into()), Subject::Stream("two".into())] {
        for backwards in [false, true] {
            let read =
                store.read(ReadSpec { backwards, ..ReadSpec::new(subject.clone()) }).unwrap();
            while let Ok(Some(batch)) = read.next() {
                take(batch);
            }
        }
    }
    for position in 0..40 {
        if let Ok(Some(batch)) = store.event(position) {
            take(batch);
        }
    }
    for entity in ["one", "two"] {
        if let Ok(Some(batch)) = store.latest(entity) {
            take(batch);
        }
    }
    found
}

#[test]
fn no_event_of_another_store_is_given_out_whatever_file_is_copied() {
    let (mine, other) = (store_of(b'm'), store_of(b'o'));
    let foreign = |path: &&PathBuf| !path.ends_with("MANIFEST") && !path.ends_with("LOCK");
    for path in other.keys().filter(foreign) {
        for with_catalog in [true, false] {
            let mut files = mine.clone();
            files.insert(path.clone(), other[path].clone());
            if !with_catalog {
                files.remove(&root().join("runs/catalog"));
            }
            let is_log = path.extension().is_some_and(|ending| ending == "seg");
            for store in [open(&files).map(|(store, _)| store), open_reader(&files)] {
                let store = store.unwrap();
                assert_eq!(letters(&store), BTreeSet::from(*b"m"), "{}", path.display());
                assert_eq!(store.damage().is_empty(), !is_log, "{}", path.display());
            }
        }
    }
}

#[test]
fn exchanged_names_are_put_right_and_nothing_is_lost() {
    let files = store_of(b'm');
    let events = events_of(&files);
    for order in
        [[2, 1, 3, 4], [1, 2, 4, 3], [4, 2, 3, 1], [2, 3, 1, 4], [2, 1, 4, 3], [2, 3, 4, 1]]
    {
        let mixed = exchanged(&files, order);
        let what = format!("{order:?}");
        if let Ok((store, _)) = open(&mixed) {
            assert!(common::all(&store).is_err() && !store.damage().is_empty(), "{what}");
        }
        let report = check_repair(&mixed, &events, &what);
        assert_eq!((report.lost, report.kept), (None, None), "{what}");
        let moved = order.iter().zip(1..).filter(|(other, nth)| *other != nth).count();
        assert_eq!(report.steps.len(), moved, "{what}: {:?}", report.steps);
        assert!(report.steps.iter().all(|step| step.action == Action::Rename), "{what}");
        assert_eq!(report.damage.len(), moved, "{what}");
        let (_, mut after) = repaired(&mixed, false).unwrap();
        after.retain(|path, _| path.extension().is_some_and(|ending| ending == "seg"));
        for (path, bytes) in &after {
            assert!(files[path] == *bytes, "{what}: {}", path.display());
        }
        assert_eq!(after.len(), 4, "{what}: no file is left over");
    }
}

#[test]
fn renaming_that_is_cut_short_anywhere_is_finished_by_the_next_repair() {
    let files = store_of(b'm');
    let events = events_of(&files);
    let mixed = exchanged(&files, [2, 3, 1, 4]);
    for changes in 0.. {
        let fs = Arc::new(restored(&mixed));
        let host = Arc::new(SystemHost) as Arc<dyn Host>;
        let stopped =
            repair_with(&stopping(&fs, changes), &host, &root(), common::REPAIR, &Unobserved)
                .is_err();
        let mut between = Files::new();
        snapshot(&*fs, &root(), &mut between);
        let report = check_repair(&between, &events, &format!("after {changes} changes"));
        assert_eq!(report.lost, None, "after {changes} changes");
        if !stopped {
            assert!(changes > 8, "{changes}");
            return;
        }
    }
}

#[test]
fn a_segment_that_was_renamed_by_hand_is_found_by_its_header() {
    let files = store_of(b'm');
    let events = events_of(&files);
    for name in ["0000000002.SEG", "0000000002 (1).seg", "0000000002.seg.bak", "0000000009.seg"] {
        let mut renamed = files.clone();
        let bytes = renamed.remove(&segment(2)).unwrap();
        renamed.insert(root().join("segments").join(name), bytes.clone());
        let report = check_repair(&renamed, &events, name);
        assert_eq!((report.steps.len(), report.lost), (1, None), "{name}");
        // Beside the segment itself, a copy is moved aside only if it is named like a later one.
        renamed.insert(segment(2), bytes);
        let report = check_repair(&renamed, &events, name);
        let steps = usize::from(name == "0000000009.seg");
        assert_eq!((report.steps.len(), report.lost), (steps, None), "{name}");
    }
}

#[test]
fn a_file_that_was_overwritten_with_another_one_costs_only_what_it_held() {
    let files = store_of(b'm');
    let events = events_of(&files);
    for lost in 1..=4_usize {
        for other in (1..=4).filter(|other| *other != lost) {
            let mut order = [1, 2, 3, 4];
            order[lost - 1] = other as u64;
            let what = format!("{other} over {lost}");
            let report = check_repair(&exchanged(&files, order), &events, &what);
            let held = (6 * (lost as u64 - 1), (6 * lost).min(events.len()) as u64 - 1);
            let named: Vec<_> = report.replaced.ranges.into_iter().chain(report.lost).collect();
            assert_eq!(named, [held], "{what}");
        }
    }
}

/// An older state of the same file: a backup, copied over one file only.
#[test]
fn an_older_copy_of_a_segment_is_damage_and_never_hides_what_is_missing() {
    let (store, fs) = open(&Files::new()).unwrap();
    let mut older = Files::new();
    for n in 0..11_u8 {
        append(&store, &[event("one", "f", &vec![n; 300_000])]).unwrap();
        if n == 4 {
            snapshot(&*fs, &root(), &mut older);
        }
    }
    store.close().unwrap();
    let mut files = Files::new();
    snapshot(&*fs, &root(), &mut files);
    let events = events_of(&files);
    files.insert(segment(2), older.remove(&segment(2)).unwrap());
    for store in [open(&files).unwrap().0, open_reader(&files).unwrap()] {
        assert!(common::all(&store).is_err());
        assert_ne!(store.damage(), []);
    }
    let report = check_repair(&files, &events, "an older copy");
    assert_eq!((report.events, report.replaced.ranges), (10, vec![(5, 5)]), "the copy lacks one");
}

#[test]
fn a_file_that_lacks_its_end_after_the_last_event_loses_nothing() {
    let files = store_of(b'm');
    let events = events_of(&files);
    for number in 1..=3 {
        let whole = &files[&segment(number)];
        let end = used_length(whole).next_multiple_of(8);
        for missing in [1, 2, 8, 50, 95, 96] {
            let mut cut = files.clone();
            cut.get_mut(&segment(number)).unwrap().truncate(end - missing);
            let what = format!("{missing} bytes of {number}");
            let report = check_repair(&cut, &events, &what);
            assert_eq!((report.steps.len(), report.lost), (1, None), "{what}: {:?}", report.steps);
        }
    }
    // The last byte of the newest append, which nothing follows.
    let mut cut = files.clone();
    let last = cut.get_mut(&segment(4)).unwrap();
    let end = used_length(last) - 1;
    last.truncate(end);
    assert_eq!(check_repair(&cut, &events, "the last byte").lost, None);
}

#[test]
fn strange_files_among_the_segments_are_left_alone() {
    let mut files = store_of(b'm');
    let events = events_of(&files);
    let strange: [PathBuf; 4] = [".DS_Store", "lost+found/x", "0000000001.seg~", "notes.txt"]
        .map(|name| root().join("segments").join(name));
    for path in &strange {
        files.insert(path.clone(), b"something else".to_vec());
        files.insert(root().join(path.file_name().unwrap()), b"something else".to_vec());
    }
    let (store, fs) = open(&files).unwrap();
    assert_eq!(common::all(&store).unwrap(), events);
    append(&store, &[event("next", "f", b"x")]).unwrap();
    store.close().unwrap();
    let mut after = Files::new();
    snapshot(&*fs, &root(), &mut after);
    assert!(strange.iter().all(|path| after[path] == files[path]));
    assert_eq!(check_repair(&files, &events, "strange files").steps.len(), 0);
}

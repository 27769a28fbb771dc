//! Forgeries of more than a byte, and forgeries under a store that is open.

use std::assert_matches;
use std::path::Path;

use tetralog_core::fs::{Fs, MemoryFs, OpenMode};
use tetralog_core::{
    AppendOptions, Batch, Compaction, Condition, Error, Filter, FilterField, JsonMatch, KeyFault,
    ReadSpec, Removal, StateKind, StateValue, Store, StoreOptions, Subject, Unobserved,
};

use super::forger::{Recomputed, find, forged, frames, recompute_end, u32_at};
use super::{
    closed, example_in, has_ending, is_tampered, key_fault, legacy, lies, open, open_on, pay,
    protected_example, read, reading, remove, repairing, segments, truth, whole_answers,
    without_indexes,
};
use crate::common::images::{Files, repaired_with, restored, root};
use crate::common::{event, is_lost, keyed, small, verify};

fn overwrite(fs: &MemoryFs, path: &Path, bytes: &[u8]) {
    fs.open(path, OpenMode::Write).unwrap().write_at(bytes, 0).unwrap();
}

/// The example with a forged sum in its active segment.
fn with_forged_sum(files: &Files, sum: u8, recomputed: Recomputed) -> Files {
    let active = segments(files).pop().unwrap();
    forged(files, &active, find(&files[&active], &format!(r#""sum":{sum}"#)) + 6, recomputed)
}

#[test]
fn a_forged_last_frame_is_no_torn_tail() {
    let mut files = with_forged_sum(&protected_example(), 12, Recomputed::Everything);
    files.remove(&root().join("HEAD"));
    assert!(is_tampered(open(&files, keyed(&[1]))));
    assert!(is_tampered(open(&files, reading(keyed(&[1])))));
    let (report, _) = repaired_with(&files, repairing(keyed(&[1]))).unwrap();
    assert!(is_lost(&report, 12) && !is_lost(&report, 11));
}

#[test]
fn a_forged_time_is_named_as_tampering_by_a_read_of_one_event() {
    let files = protected_example();
    let active = segments(&files).pop().unwrap();
    let (store, _) =
        open(&forged(&files, &active, 4096 + 24, Recomputed::Pieces), keyed(&[1])).unwrap();
    assert_eq!(store.event(7).unwrap_err().code(), "ERR_CORRUPT");

    let (store, fs) = open(&files, keyed(&[1])).unwrap();
    overwrite(&fs, &active, &forged(&files, &active, 4096 + 24, Recomputed::Everything)[&active]);
    assert!(is_tampered(store.event(7)));
}

#[test]
fn a_condition_does_not_hold_because_its_conflict_was_forged() {
    let files = protected_example();
    let (store, _) = open(&with_forged_sum(&files, 7, Recomputed::Pieces), keyed(&[1])).unwrap();
    let payload = Some(JsonMatch::parse(r#"{"sum":7}"#, FilterField::Payload).unwrap());
    let unless =
        vec![Condition { filters: vec![Filter { payload, ..Filter::default() }], after: None }];
    assert!(is_tampered(
        store
            .append(&[event("a", "f", b"")], &AppendOptions { unless, ..AppendOptions::default() })
    ));
}

#[test]
fn latest_does_not_fall_back_when_the_index_of_a_forged_event_is_built_again() {
    let (store, fs) = open(&Files::new(), keyed(&[1])).unwrap();
    pay(&store, &["account:1"]);
    pay(&store, &["account:1"]);
    pay(&store, &["account:2"]);
    store.close().unwrap();
    // A new key seals the segment.
    let store = open_on(&fs, keyed(&[2, 1])).unwrap();
    pay(&store, &["late"]);
    let files = closed(&store, &fs);
    let sealed = &segments(&files)[0];
    let mut files =
        forged(&files, sealed, find(&files[sealed], r#""sum":1"#) + 6, Recomputed::Pieces);
    files.retain(|path, _| !has_ending(path, "heads"));
    files.get_mut(&sealed.with_extension("idx")).unwrap()[4096] ^= 1;
    let (store, _) = open(&files, reading(keyed(&[2, 1]))).unwrap();
    for _ in 0..2 {
        assert_eq!(store.latest("account:1").unwrap_err().code(), "ERR_CORRUPT");
    }
}

#[test]
fn a_reader_beside_the_writer_stops_at_a_forged_frame() {
    let files = protected_example();
    let active = segments(&files).pop().unwrap();
    let (writer, fs) = open(&files, keyed(&[1])).unwrap();
    let reader = open_on(&fs, reading(keyed(&[1]))).unwrap();
    pay(&writer, &["account:1"]);
    overwrite(
        &fs,
        &active,
        &with_forged_sum(&super::files_of(&fs), 13, Recomputed::Everything)[&active],
    );
    for _ in 0..2 {
        assert!(is_tampered(reader.latest("account:1")));
    }
    assert!(!verify(&reader).ok);
}

#[test]
fn a_segment_with_nothing_but_a_deletion_cannot_be_dropped() {
    let (store, fs) = open(&Files::new(), keyed(&[1])).unwrap();
    pay(&store, &["secret"]);
    store.close().unwrap();
    let store = open_on(&fs, keyed(&[2, 1])).unwrap();
    remove(&store, "secret", &Removal::Delete);
    store.close().unwrap();
    let store = open_on(&fs, keyed(&[1, 2])).unwrap();
    pay(&store, &["late"]);
    let mut files = closed(&store, &fs);
    files.remove(&segments(&files)[1]);
    files.remove(&root().join("segments/deletions"));
    let manifest = files.get_mut(&root().join("MANIFEST")).unwrap();
    manifest.drain(96..112);
    (manifest[12], manifest[72]) = (manifest[12] - 16, manifest[72] - 1);
    recompute_end(manifest);
    assert_eq!(open(&files, keyed(&[1, 2])).unwrap_err().code(), "ERR_CORRUPT");
    let (report, _) = repaired_with(&files, repairing(keyed(&[1, 2]))).unwrap();
    assert!(report.lost_deletions_since.is_some(), "{report:?}");
}

#[test]
fn a_repair_warns_of_lost_deletions_although_their_copy_looks_whole() {
    let mut files = protected_example();
    let active = segments(&files).pop().unwrap();
    let redaction =
        frames(&files[&active]).into_iter().rfind(|frame| frame.records.is_empty()).unwrap().all;
    files.get_mut(&active).unwrap()[redaction].fill(9);
    let copy = files.get_mut(&root().join("segments/deletions")).unwrap();
    let after = |start: usize| start + 28 + u32_at(copy, start + 24) + 20;
    copy.truncate(after(after(32)));
    let (report, _) = repaired_with(&files, repairing(keyed(&[1]))).unwrap();
    assert!(report.lost_deletions_since.is_some(), "{report:?}");
}

/// The files of the example without MACs, under the id of a protected store.
fn stripped_twin(files: &Files) -> Files {
    let id = files[&root().join("MANIFEST")][40..56].try_into().unwrap();
    let origin = StoreOptions {
        origin: Some((id, 1)),
        is_node: true,
        first_segment_bytes: 16 << 10,
        ..small()
    };
    let (store, fs) = open(&Files::new(), origin).unwrap();
    let mut empty = closed(&store, &fs);
    // Only a node is made with a given id.
    let manifest = empty.get_mut(&root().join("MANIFEST")).unwrap();
    manifest[24] = 0;
    recompute_end(manifest);
    example_in(&empty, small())
}

#[test]
fn files_without_macs_do_not_pass_for_those_of_a_protected_store() {
    let files = protected_example();
    let (truth, twin) = (truth(&files, keyed(&[1])), stripped_twin(&files));
    assert_eq!(key_fault(open(&twin, legacy(&[1]))), KeyFault::Unprotected);
    for path in files.keys().filter(|path| twin.contains_key(*path)) {
        let mut mixed = files.clone();
        mixed.insert(path.clone(), twin[path].clone());
        for options in [keyed(&[1]), legacy(&[1])] {
            match open(&mixed, options) {
                Ok((store, _)) => assert_eq!(lies(&store, &truth), [""; 0], "{}", path.display()),
                Err(error) => {
                    assert_matches!(error, Error::Corrupt { .. }, "{}: {error}", path.display());
                }
            }
        }
    }
    let mut mixed = files.clone();
    mixed.retain(|path, _| !path.starts_with(root().join("state")));
    mixed.extend(twin.into_iter().filter(|(path, _)| path.starts_with(root().join("state"))));
    let (store, _) = open(&mixed, keyed(&[1])).unwrap();
    assert_eq!(store.state().get(StateKind::Meta, "limit").unwrap_err().code(), "ERR_STATE_LOST");
}

#[test]
fn a_writer_without_keys_is_refused_whatever_the_manifest_says() {
    let mut files = protected_example();
    let manifest = files.get_mut(&root().join("MANIFEST")).unwrap();
    manifest[16] &= !32;
    recompute_end(manifest);
    assert_eq!(key_fault(open(&files, small())), KeyFault::Missing);
    assert_eq!(key_fault(repaired_with(&files, repairing(small()))), KeyFault::Missing);
}

#[test]
fn a_forged_index_is_built_again() {
    let files = protected_example();
    let (index, bytes) = files.iter().find(|(path, _)| has_ending(path, "idx")).unwrap();
    let (store, _) =
        open(&forged(&files, index, find(bytes, "paid"), Recomputed::Pieces), keyed(&[1])).unwrap();
    assert_eq!(whole_answers(&store), truth(&files, keyed(&[1])));
    assert_eq!(store.damage(), []);
}

#[test]
fn blocks_of_two_files_for_one_stretch_do_not_mix() {
    let files = protected_example();
    let index = files.keys().find(|path| has_ending(path, "idx")).unwrap();
    let (store, fs) = open(&without_indexes(&files), keyed(&[1])).unwrap();
    store.sync().unwrap();
    let (old, new) = (&files[index], &closed(&store, &fs)[index]);
    let macs = old.len() / 4096 * 4096;
    assert!(old[4096..macs] == new[4096..macs] && old[macs..macs + 16] != new[macs..macs + 16]);
}

#[test]
fn a_backup_with_keys_copies_no_forgery() {
    let files = protected_example();
    let active = segments(&files).pop().unwrap();
    let (store, fs) = open(&files, keyed(&[1])).unwrap();
    overwrite(&fs, &active, &with_forged_sum(&files, 7, Recomputed::Everything)[&active]);
    let target = std::sync::Arc::new(restored(&Files::new())) as std::sync::Arc<dyn Fs>;
    assert!(is_tampered(store.backup_to(&target, Path::new("/backup"), &Unobserved)));
    assert!(is_tampered(read(&store, Subject::All)));
    assert!(store.compact(Compaction::All, false, &Unobserved).is_err());
}

#[test]
fn a_forged_record_ends_a_scan_wherever_it_stands_in_a_long_frame() {
    let (store, fs) =
        open(&Files::new(), StoreOptions { first_segment_bytes: 32 << 10, ..keyed(&[1]) }).unwrap();
    pay(&store, &["account:1"; 40]);
    let files = closed(&store, &fs);
    for sum in 0..40 {
        let ((store, fs), active) = (open(&files, keyed(&[1])).unwrap(), &segments(&files)[0]);
        overwrite(&fs, active, &with_forged_sum(&files, sum, Recomputed::Pieces)[active]);
        let (reading, mut count) = (store.read(ReadSpec::new(Subject::All)).unwrap(), 0);
        while let Ok(batch) = reading.next() {
            count += Batch::new(batch.unwrap()).len();
        }
        assert_eq!(count, usize::from(sum));
    }
}

#[test]
fn a_lost_event_cannot_be_made_to_pass_for_a_deleted_one() {
    let mut files = protected_example();
    let active = segments(&files).pop().unwrap();
    let at = find(&files[&active], r#""sum":7"#);
    files.get_mut(&active).unwrap()[at..at + 12].fill(0);
    let (store, fs) =
        open(&repaired_with(&files, repairing(keyed(&[1]))).unwrap().1, keyed(&[1])).unwrap();
    let files = closed(&store, &fs);
    let forged = forged(&files, &active, find(&files[&active], "TETRLOST"), Recomputed::Pieces);
    assert!(is_tampered(open(&forged, keyed(&[1]))));
    repaired_with(&forged, repairing(keyed(&[1]))).unwrap();
}

#[test]
fn a_reader_beside_the_writer_misses_no_segment_that_the_manifest_leaves_out() {
    let (store, fs) = open(&Files::new(), keyed(&[1])).unwrap();
    pay(&store, &["secret"]);
    store.close().unwrap();
    let reader = open_on(&fs, reading(keyed(&[1, 2]))).unwrap();
    let store = open_on(&fs, keyed(&[2, 1])).unwrap();
    remove(&store, "secret", &Removal::Delete);
    store.close().unwrap();
    let store = open_on(&fs, keyed(&[1, 2])).unwrap();
    pay(&store, &["late"]);
    let path = root().join("MANIFEST");
    let mut manifest = closed(&store, &fs).remove(&path).unwrap();
    manifest.drain(96..112);
    (manifest[12], manifest[72]) = (manifest[12] - 16, manifest[72] - 1);
    recompute_end(&mut manifest);
    fs.open(&path, OpenMode::Create).unwrap().write_at(&manifest, 0).unwrap();
    assert_eq!(reader.latest("secret").unwrap_err().code(), "ERR_CORRUPT");
}

#[test]
fn a_repair_does_not_believe_a_forged_segment_number() {
    let files = protected_example();
    let first = &segments(&files)[0];
    // The numbers 0, 257 and 65,537.
    for at in 64..67 {
        let (_, after) =
            repaired_with(&forged(&files, first, at, Recomputed::Pieces), repairing(keyed(&[1])))
                .unwrap();
        assert!(after[first] == files[first], "byte {at}");
    }
}

#[test]
fn a_forged_value_is_reported_as_tampering_until_a_repair() {
    let is_reported = |store: &Store| {
        store.state().verify().unwrap().damage.iter().any(|one| one.damage.is_tampered())
    };
    for kind in [StateKind::Meta, StateKind::Snapshot] {
        let (store, fs) = open(&Files::new(), keyed(&[1])).unwrap();
        store
            .state()
            .set(&[StateValue { kind, name: "name", value: Some(b"true value"), depends_on: None }])
            .unwrap();
        let files = closed(&store, &fs);
        let path = root().join("state/0000000001/segments/0000000001.seg");
        let (store, fs) = open(
            &forged(&files, &path, find(&files[&path], "true value"), Recomputed::Everything),
            keyed(&[1]),
        )
        .unwrap();
        assert!(!matches!(store.state().get(kind, "name"), Ok(Some(_))));
        store
            .state()
            .set(&[StateValue { kind, name: "name", value: Some(b"again"), depends_on: None }])
            .unwrap();
        let files = closed(&store, &fs);
        assert!(is_reported(&open(&files, keyed(&[1])).unwrap().0), "{kind:?}");
        let (report, after) = repaired_with(&files, repairing(keyed(&[1]))).unwrap();
        assert!(report.state.damage[0].damage.is_tampered());
        assert!(!is_reported(&open(&after, keyed(&[1])).unwrap().0));
    }
}

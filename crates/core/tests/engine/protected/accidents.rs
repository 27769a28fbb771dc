//! Damage by accident in a protected store: it is found, it is not taken for tampering, and a repair keeps as much as
//! in any store.

use std::path::PathBuf;

use tetralog_core::{BatchEvent, Error, Subject, used_length};

use super::forger::frames;
use super::forgery::repairs_truthfully;
use super::{
    closed, example, has_ending, lies, open, pay, protected_example, read, reading, repairing,
    segments, step, truth, whole_answers, without_indexes,
};
use crate::common::images::{Files, repaired_with, root};
use crate::common::{kept, keyed, small, verify};

fn events_of(files: &Files) -> Vec<BatchEvent> {
    read(&open(files, reading(keyed(&[1]))).unwrap().0, Subject::All).unwrap()
}

#[test]
fn every_flipped_byte_is_named_and_put_right() {
    let files = protected_example();
    let truth = truth(&files, keyed(&[1]));
    for path in segments(&files) {
        for at in (0..152).chain(4092..used_length(&files[&path])).step_by(step(29)) {
            let what = format!("byte {at} of {}", path.display());
            let mut flipped = files.clone();
            flipped.get_mut(&path).unwrap()[at] ^= 0x20;
            let damage = match open(&flipped, keyed(&[1])) {
                Ok((store, _)) => {
                    assert_eq!(lies(&store, &truth), [""; 0], "{what}");
                    [store.damage(), verify(&store).damage].concat()
                }
                Err(Error::Corrupt { damage }) => damage,
                Err(error) => panic!("{what}: {error}"),
            };
            assert!(
                !damage.is_empty() && damage.iter().all(|one| !one.is_tampered()),
                "{what}: {damage:?}"
            );
            let (_, after) = repaired_with(&flipped, repairing(keyed(&[1]))).unwrap();
            assert!(after[&path] == files[&path], "{what}: it is as it was");
        }
    }
}

#[test]
fn a_repair_keeps_the_events_around_zeroed_bytes() {
    let files = protected_example();
    let events = events_of(&files);
    for path in segments(&files) {
        let records: Vec<_> =
            frames(&files[&path]).into_iter().flat_map(|frame| frame.records).collect();
        for start in (4096..used_length(&files[&path]) - 24).step_by(step(9) * 7) {
            let what = format!("bytes from {start} on of {}", path.display());
            let mut zeroed = files.clone();
            zeroed.get_mut(&path).unwrap()[start..start + 24].fill(0);
            let (report, _) = repaired_with(&zeroed, repairing(keyed(&[1])))
                .unwrap_or_else(|error| panic!("{what}: {error}"));
            repairs_truthfully(&zeroed, &events, &what);
            if records.iter().any(|record| record.start <= start && start + 24 <= record.end) {
                let cut = report.lost.map_or(0, |(from, to)| to + 1 - from);
                assert!(report.replaced.events + cut <= 1, "{what}: {report:?}");
            }
        }
    }
}

#[test]
fn a_segment_that_is_truncated_anywhere_makes_no_read_lie() {
    let files = protected_example();
    let (truth, events) = (truth(&files, keyed(&[1])), events_of(&files));
    for path in segments(&files) {
        let lengths = (4096..used_length(&files[&path])).step_by(step(149));
        for length in [0, 100, 4095].into_iter().chain(lengths) {
            let what = format!("{length} bytes of {}", path.display());
            let mut truncated = files.clone();
            truncated.get_mut(&path).unwrap().truncate(length);
            match open(&truncated, keyed(&[1])) {
                Ok((store, _)) => assert_eq!(lies(&store, &truth), [""; 0], "{what}"),
                Err(error) => assert_eq!(error.code(), "ERR_CORRUPT", "{what}"),
            }
            assert!(repairs_truthfully(&truncated, &events, &what), "{what}");
        }
    }
}

#[test]
fn a_sealed_segment_that_is_truncated_after_a_record_loses_only_its_later_ones() {
    for options in [small(), keyed(&[1])] {
        let all = |files: &Files| {
            read(&open(files, reading(options.clone())).unwrap().0, Subject::All).unwrap()
        };
        let files = example(options.clone());
        let (events, path) = (all(&files), segments(&files).remove(0));
        for record in frames(&files[&path]).into_iter().flat_map(|frame| frame.records) {
            let mut truncated = files.clone();
            let removed = truncated.get_mut(&path).unwrap().split_off(record.end);
            let mut intact = events.clone();
            intact.retain(|event| removed.windows(32).all(|bytes| bytes != event.link));
            let (report, after) = repaired_with(&truncated, repairing(options.clone())).unwrap();
            assert_eq!(all(&after), intact, "after {record:?}: {report:?}");
            assert_eq!(kept(&events, &report), intact, "after {record:?}: {report:?}");
        }
    }
}

#[test]
fn one_flipped_bit_in_the_state_log_loses_no_value() {
    let files = protected_example();
    let truth = truth(&files, keyed(&[1]));
    let is_of_state =
        |path: &&PathBuf| has_ending(path, "seg") && !path.starts_with(root().join("segments"));
    let path = files.keys().find(is_of_state).unwrap();
    for at in (0..152).chain(4092..used_length(&files[path])).step_by(step(29)) {
        let mut flipped = files.clone();
        flipped.get_mut(path).unwrap()[at] ^= 0x20;
        let (store, _) = open(&flipped, keyed(&[1])).unwrap();
        assert_eq!(whole_answers(&store), truth, "byte {at}");
    }
}

#[test]
fn a_lost_header_page_comes_back_from_the_catalog() {
    let (store, fs) = open(&Files::new(), keyed(&[1])).unwrap();
    pay(&store, &["account:1"]);
    for files in [protected_example(), closed(&store, &fs)] {
        for path in segments(&files) {
            let mut zeroed = files.clone();
            zeroed.get_mut(&path).unwrap()[..4096].fill(0);
            let (_, after) = repaired_with(&zeroed, repairing(keyed(&[1]))).unwrap();
            assert!(after[&path] == files[&path], "{}", path.display());
        }
    }
}

#[test]
fn a_repair_replaces_a_lost_segment_and_a_lost_manifest() {
    let files = protected_example();
    let events = events_of(&files);
    for path in segments(&files).into_iter().chain([root().join("MANIFEST")]) {
        let mut without = files.clone();
        without.remove(&path);
        assert_eq!(open(&without, keyed(&[1])).unwrap_err().code(), "ERR_CORRUPT");
        repaired_with(&without, repairing(keyed(&[1]))).unwrap();
        repairs_truthfully(&without, &events, &path.display().to_string());
    }
}

#[test]
fn a_frame_that_is_torn_anywhere_is_cut() {
    let mut files = protected_example();
    let events = events_of(&files);
    files.remove(&root().join("HEAD"));
    let active = segments(&files).pop().unwrap();
    let last = frames(&files[&active]).pop().unwrap().all;
    // The MAC of the header is among the bytes that a write may lack.
    for start in last.clone().step_by(8) {
        let mut torn = files.clone();
        torn.get_mut(&active).unwrap()[start..start + 8].iter_mut().for_each(|byte| *byte = !*byte);
        let (store, _) = open(&torn, keyed(&[1])).unwrap();
        assert_eq!(
            read(&store, Subject::All).unwrap(),
            events[..events.len() - 1],
            "from {start} on"
        );
    }
}

#[test]
fn a_repair_without_indexes_keeps_nothing_but_true_events() {
    let files = without_indexes(&protected_example());
    let events = events_of(&files);
    for path in segments(&files) {
        for start in (4096..used_length(&files[&path]) - 8).step_by(step(13) * 7) {
            let mut zeroed = files.clone();
            zeroed
                .get_mut(&path)
                .unwrap()
                .iter_mut()
                .skip(start)
                .take(200)
                .for_each(|byte| *byte = 0);
            assert!(repairs_truthfully(
                &zeroed,
                &events,
                &format!("bytes from {start} on of {}", path.display())
            ));
        }
    }
}

//! The proof by exhaustion for protected stores: a forger changes every byte of every file. Each read is true or
//! rejects, also after the engine has indexed, compacted or repaired what was forged.
//!
//! A sample of it runs with the other tests; all of it with `npm run stress damage`.
#![expect(clippy::print_stdout, reason = "the proof shows its counts")]

use std::collections::BTreeMap;
use std::path::PathBuf;

use tetralog_core::{BatchEvent, Compaction, Error, StateKind, Subject, Unobserved};

use super::forger::{Recomputed, find, forged, frames, recompute_segment};
use super::{
    closed, example, files_of, has_ending, is_tampered, lies, open, pay, protected_example, read,
    reading, repairing, segments, step, truth, without_indexes,
};
use crate::common::images::{Files, repaired_with};
use crate::common::{is_lost, keyed, small, verify};

/// Every nth byte of the files. Of long rows of zeros it takes the first ones, and a few others.
fn places(files: &Files, sampled: usize) -> Vec<(PathBuf, usize)> {
    let mut all = Vec::new();
    for (nth, (path, bytes)) in files.iter().enumerate() {
        let is_near_content =
            |at: &usize| bytes[at.saturating_sub(16)..=*at].iter().any(|byte| *byte != 0);
        all.extend(
            // By offset, so that random bytes which happen to be zeros do not shift the sample.
            (nth % step(sampled)..bytes.len())
                .step_by(step(sampled))
                .filter(|at| is_near_content(at) || at % (step(16) * 61) == 0)
                .map(|at| (path.clone(), at)),
        );
    }
    all
}

/// Runs a trial with each forgery. It says whether anything was noticed.
fn forge_all(
    name: &str,
    files: &Files,
    sampled: usize,
    recomputed: Recomputed,
    trial: impl Fn(&Files, &str) -> bool,
) {
    let places = places(files, sampled);
    let noticed = places.iter().filter(|(path, at)| {
        trial(&forged(files, path, *at, recomputed), &format!("byte {at} of {}", path.display()))
    });
    let noticed = noticed.count();
    println!("counted forgeries {name}: {}", places.len());
    println!("counted forgeries {name}, noticed: {noticed}");
    assert!(noticed * 10 > places.len(), "{noticed} of {}", places.len());
}

/// Opens and reads. Returns whether damage was noticed.
fn tells_no_lie(files: &Files, truth: &BTreeMap<String, String>, what: &str) -> bool {
    let Ok((store, _)) = open(files, keyed(&[1])) else { return true };
    assert_eq!(lies(&store, truth), [""; 0], "{what}");
    let is_noticed = !store.damage().is_empty();
    store.close().unwrap();
    is_noticed
}

#[test]
fn the_forger_deceives_a_store_without_keys() {
    let files = example(small());
    let (truth, active) = (truth(&files, small()), segments(&files).pop().unwrap());
    let at = find(&files[&active], r#""sum":7"#) + 6;
    let (store, _) =
        open(&without_indexes(&forged(&files, &active, at, Recomputed::Everything)), small())
            .unwrap();
    assert!(verify(&store).ok);
    assert!(lies(&store, &truth).contains(&"event 7".to_owned()));

    let (index, bytes) = files.iter().find(|(path, _)| has_ending(path, "idx")).unwrap();
    let (store, _) =
        open(&forged(&files, index, find(bytes, "paid"), Recomputed::Pieces), small()).unwrap();
    assert!(lies(&store, &truth).contains(&"count 0".to_owned()));
}

#[test]
fn the_same_forgery_of_a_protected_store_is_named_as_tampering() {
    let files = protected_example();
    for (path, text) in segments(&files).iter().zip([r#""sum":4"#, r#""sum":7"#]) {
        let forged = forged(&files, path, find(&files[path], text) + 6, Recomputed::Everything);
        assert!(is_tampered(open(&without_indexes(&forged), keyed(&[1]))));
        let (without_keys, _) = open(&without_indexes(&forged), reading(small())).unwrap();
        let report = verify(&without_keys);
        assert_eq!((report.ok, report.authenticated), (true, 0), "every CRC and link is right");
    }
}

#[test]
fn no_forged_byte_makes_a_read_lie() {
    let files = protected_example();
    let truth = truth(&files, keyed(&[1]));
    forge_all("before reads", &files, 11, Recomputed::Pieces, |forged, what| {
        tells_no_lie(forged, &truth, what)
    });
}

#[test]
fn no_record_or_frame_passes_in_the_place_of_another() {
    let (store, fs) = open(&Files::new(), keyed(&[1])).unwrap();
    (0..7).for_each(|_| pay(&store, &["account:1", "account:2"]));
    let files = closed(&store, &fs);
    let (truth, path) = (truth(&files, keyed(&[1])), segments(&files).pop().unwrap());
    let (before, frames) = (&files[&path], frames(&files[&path]));
    let records: Vec<_> = frames.iter().flat_map(|frame| frame.records.clone()).collect();
    for pieces in [records, frames.into_iter().map(|frame| frame.all).collect()] {
        let pairs = pieces.iter().flat_map(|from| pieces.iter().map(move |to| (from, to)));
        let pairs: Vec<_> =
            pairs.filter(|(from, to)| from != to && from.len() == to.len()).collect();
        assert!(pairs.len() >= 2);
        for (from, to) in pairs {
            let what = format!("{from:?} in the place of {to:?}");
            let mut replayed = files.clone();
            let bytes = replayed.get_mut(&path).unwrap();
            bytes.copy_within(from.clone(), to.start);
            recompute_segment(before, bytes, Recomputed::Everything);
            assert!(tells_no_lie(&replayed, &truth, &what), "{what}");
            assert!(tells_no_lie(&without_indexes(&replayed), &truth, &what), "{what}");
        }
    }
}

#[test]
fn no_forged_byte_gets_into_an_index() {
    let files = without_indexes(&protected_example());
    let truth = truth(&files, keyed(&[1]));
    forge_all("before indexing", &files, 37, Recomputed::Everything, |forged, what| {
        tells_no_lie(forged, &truth, what)
    });
}

#[test]
fn no_forged_byte_gets_a_mac_from_a_compaction() {
    let files = protected_example();
    let truth = truth(&files, keyed(&[1]));
    forge_all("before a compaction", &files, 101, Recomputed::Pieces, |forged, what| {
        let Ok((store, fs)) = open(forged, keyed(&[2, 1])) else { return true };
        let is_noticed = store.compact(Compaction::Rekey, false, &Unobserved).is_err();
        let _ = store.close();
        if let Ok((store, _)) = open(&files_of(&fs), keyed(&[2, 1])) {
            assert_eq!(lies(&store, &truth), [""; 0], "{what}");
            store.close().unwrap();
        }
        is_noticed
    });
}

/// Repairs, and checks that what is left is true and that the report names the rest. Returns whether there was damage.
pub(super) fn repairs_truthfully(files: &Files, events: &[BatchEvent], what: &str) -> bool {
    let Ok((report, after)) = repaired_with(files, repairing(keyed(&[1]))) else { return true };
    let store = match open(&after, keyed(&[1])) {
        // The manifest says that the store is a node, or of a newer version.
        Err(Error::Journal { .. } | Error::Format { .. }) if what.ends_with("MANIFEST") => {
            return true;
        }
        opened => opened.unwrap_or_else(|error| panic!("{what}: {error}")).0,
    };
    assert!(verify(&store).ok, "{what}");
    let kept: Vec<_> =
        events.iter().filter(|event| !is_lost(&report, event.position)).cloned().collect();
    let mut found = read(&store, Subject::All).unwrap();
    if report.estimated_times > 0 {
        found.iter_mut().zip(&kept).for_each(|(found, kept)| found.recorded_us = kept.recorded_us);
    }
    assert_eq!(found, kept, "{what}: {report:?}");
    let limit = store.state().get(StateKind::Meta, "limit");
    assert!(limit.is_err() || limit.unwrap().unwrap() == b"20", "{what}");
    store.close().unwrap();
    !report.damage.is_empty() || !report.state.damage.is_empty()
}

#[test]
fn no_forged_byte_gets_a_mac_from_a_repair() {
    let files = protected_example();
    let events = read(&open(&files, reading(keyed(&[1]))).unwrap().0, Subject::All).unwrap();
    for (name, files) in
        [("before a repair", &files), ("before a repair without indexes", &without_indexes(&files))]
    {
        forge_all(name, files, 149, Recomputed::Everything, |forged, what| {
            repairs_truthfully(forged, &events, what)
        });
    }
}

#[test]
fn a_forged_generation_costs_a_repair_no_event() {
    const GENERATION_AT: usize = 72;
    let files = protected_example();
    for path in segments(&files) {
        let forged = forged(&files, &path, GENERATION_AT, Recomputed::Everything);
        let (report, after) = repaired_with(&forged, repairing(keyed(&[1]))).unwrap();
        assert_eq!((report.lost, report.replaced.events), (None, 0), "{report:?}");
        assert!(verify(&open(&after, keyed(&[1])).unwrap().0).ok);
    }
}

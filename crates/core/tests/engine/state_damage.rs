//! Damage in the files of the state log: each value is right, or its loss is told.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use tetralog_core::{Error, StateKind, StateReport, StateValue, Store, used_length};

use crate::common::images::{Files, open, open_reader, repaired, root, snapshot};
use crate::common::{append, event};

const KINDS: [StateKind; 5] = [
    StateKind::Meta,
    StateKind::Snapshot,
    StateKind::Consumer,
    StateKind::Waiting,
    StateKind::Retention,
];

/// What every value was when the store was closed; `None` if it was removed.
type Values = BTreeMap<(&'static str, String), Option<String>>;

fn set(store: &Store, values: &mut Values, kind: StateKind, name: &str, value: Option<&str>) {
    let bytes = value.map(str::as_bytes);
    store.state().set(&[StateValue { kind, name, value: bytes, depends_on: Some(0) }]).unwrap();
    values.insert((kind.name(), name.to_owned()), value.map(str::to_owned));
}

fn closed(store: &Store, fs: &tetralog_core::fs::MemoryFs) -> Files {
    store.close().unwrap();
    let mut files = Files::new();
    snapshot(fs, &root(), &mut files);
    files
}

/// The files of a store whose values were set, changed and removed.
fn example() -> (Files, Values) {
    let (store, fs) = open(&Files::new()).unwrap();
    append(&store, &[event("a", "f", b"x")]).unwrap();
    let mut values = Values::new();
    for round in ["old", "new"] {
        for kind in KINDS {
            for name in ["one", "two", "gone"] {
                let name =
                    if kind == StateKind::Waiting { format!("one\0{name}") } else { name.into() };
                set(&store, &mut values, kind, &name, Some(&format!("{round} {name}")));
            }
        }
        set(&store, &mut values, StateKind::Meta, round, Some("once"));
    }
    for kind in KINDS {
        let name = if kind == StateKind::Waiting { "one\0gone" } else { "gone" };
        set(&store, &mut values, kind, name, None);
    }
    set(&store, &mut values, StateKind::Meta, "last", Some("once"));
    (closed(&store, &fs), values)
}

/// What a list gives: values, and the names that are told to be lost.
fn list(store: &Store, kind: StateKind) -> (BTreeMap<String, String>, Vec<String>) {
    let (mut whole, mut lost, mut after) = (BTreeMap::new(), Vec::new(), None);
    loop {
        let page = store.state().list(kind, "", after.as_deref()).unwrap();
        for (name, value) in page.values {
            match value {
                Some(value) => drop(whole.insert(name, String::from_utf8(value).unwrap())),
                None => lost.push(name),
            }
        }
        after = page.next;
        if after.is_none() {
            return (whole, lost);
        }
    }
}

fn get(store: &Store, kind: StateKind, name: &str) -> Result<Option<String>, Error> {
    let value = store.state().get(kind, name)?;
    Ok(value.map(|value| String::from_utf8(value).unwrap()))
}

/// Checks that each value is right, or its loss is told. Returns the number of lost ones.
fn check(store: &Store, values: &Values, what: &str) -> usize {
    let mut lost = 0;
    for kind in KINDS {
        let (whole, told) = list(store, kind);
        for ((_, name), value) in values.iter().filter(|((of, _), _)| *of == kind.name()) {
            let what = format!("{what}: {} {name:?}", kind.name());
            let listed = whole.get(name);
            let is_told = told.iter().any(|lost| lost == name || lost.is_empty());
            // Snapshots are made again, and a key is lost with its consumer. Once a value is set, lists no
            // longer tell of names that nobody knows.
            let is_told = is_told
                || matches!(kind, StateKind::Snapshot | StateKind::Waiting)
                || values.contains_key(&(kind.name(), "newer".to_owned()));
            let is_right = listed == value.as_ref() || listed.is_none() && is_told;
            assert!(is_right, "{what}: the list has {listed:?}");
            match get(store, kind, name) {
                Ok(found) if found == *value => {}
                Ok(None) if kind == StateKind::Snapshot => lost += 1,
                Ok(None) if kind == StateKind::Waiting => {
                    lost += 1;
                    let consumer = get(store, StateKind::Consumer, "one");
                    assert!(consumer.is_err(), "{what}: the consumer would pass over events");
                }
                Err(Error::StateLost { .. }) => lost += 1,
                other => panic!("{what}: {other:?}"),
            }
        }
    }
    lost
}

fn verify(store: &Store) -> StateReport {
    store.state().verify().unwrap()
}

/// Opens damaged files in every way. Returns the number of values that were lost.
fn try_all(files: &Files, values: &Values, what: &str) -> usize {
    let reader = open_reader(files).unwrap();
    let report = verify(&reader);
    let lost = check(&reader, values, &format!("{what}, reader"));
    assert!(lost == 0 || !report.damage.is_empty(), "{what}: the loss is not reported");
    assert!(lost == 0 || !report.lost.is_empty(), "{what}: no lost value is named");
    assert_eq!(verify(&reader), report, "{what}");

    // The log is whole, so a repair concerns the state log alone.
    let (plan, _) = repaired(files, true).unwrap();
    assert_eq!(plan.state, report, "{what}");
    let (_, after) = repaired(files, false).unwrap();
    let (store, _) = open(&after).unwrap();
    assert_eq!(verify(&store).damage, [], "{what}, repaired");
    assert_eq!(check(&store, values, &format!("{what}, repaired")), lost, "{what}");

    let (store, fs) = open(files).unwrap();
    assert_eq!(check(&store, values, &format!("{what}, writer")), lost, "{what}");
    // Outdated values are only read to verify them. The next read then writes the others anew.
    verify(&store);
    check(&store, values, &format!("{what}, writer, again"));
    let after = verify(&store);
    // A loss is reported until a repair has told it.
    assert!(after.damage.is_empty() || !after.lost.is_empty(), "{what}: {after:?}");
    let mut values = values.clone();
    set(&store, &mut values, StateKind::Meta, "newer", Some("than the damage"));
    let (store, _) = open(&closed(&store, &fs)).unwrap();
    assert!(check(&store, &values, &format!("{what}, after a set")) <= lost, "{what}");
    lost
}

fn of_state(files: &Files) -> Vec<PathBuf> {
    let own = root().join("state");
    files.keys().filter(|path| path.starts_with(&own)).cloned().collect()
}

fn short(path: &Path) -> String {
    path.strip_prefix(root()).unwrap().display().to_string()
}

#[test]
fn a_whole_state_log_has_every_value() {
    let (files, values) = example();
    assert_eq!(try_all(&files, &values, "whole"), 0);
}

#[test]
fn one_changed_bit_in_any_file_of_the_state_log_loses_nothing() {
    let (files, values) = example();
    for path in of_state(&files) {
        let length = used_length(&files[&path]);
        let step = (length / 40).max(1) | 1;
        for at in (0..length).step_by(step) {
            let mut flipped = files.clone();
            flipped.get_mut(&path).unwrap()[at] ^= 1 << (at % 8);
            let what = format!("byte {at} of {}", short(&path));
            assert_eq!(try_all(&flipped, &values, &what), 0, "{what}");
        }
    }
}

#[test]
fn a_zeroed_page_a_cut_or_a_missing_file_never_brings_back_an_older_value() {
    let (files, values) = example();
    for path in of_state(&files) {
        let length = used_length(&files[&path]);
        let name = short(&path);
        for page in (0..length).step_by(512) {
            let mut zeroed = files.clone();
            let bytes = zeroed.get_mut(&path).unwrap();
            let end = (page + 4096).min(bytes.len());
            bytes[page..end].fill(0);
            try_all(&zeroed, &values, &format!("{name} zeroed from {page}"));
        }
        for cut in (0..length).step_by((length / 12).max(1)) {
            let mut shorter = files.clone();
            shorter.get_mut(&path).unwrap().truncate(cut);
            try_all(&shorter, &values, &format!("{name} cut at {cut}"));
        }
        let mut missing = files.clone();
        missing.remove(&path);
        try_all(&missing, &values, &format!("{name} missing"));
    }
}

#[test]
fn a_state_log_without_its_manifest_and_with_an_empty_segment_is_lost() {
    let (mut files, values) = example();
    let state = root().join("state");
    files.retain(|path, _| !(path.starts_with(&state) && path.ends_with("MANIFEST")));
    for (path, bytes) in &mut files {
        if path.starts_with(&state) && path.extension().is_some_and(|ending| ending == "seg") {
            bytes.clear();
        }
    }
    assert!(try_all(&files, &values, "both") > 0);
}

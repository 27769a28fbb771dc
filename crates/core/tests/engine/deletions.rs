//! What was deleted stays deleted, whatever is damaged, and through a repair. Where that cannot be, the damage or the
//! report says so. And no read ends early without an error.
//!
//! A sample runs with the other tests; all of it with `npm run stress damage`, which sets `TETRALOG_STRESS=full`.
#![expect(clippy::print_stdout, reason = "the proof shows its counts")]

use std::collections::BTreeSet;
use std::path::Path;

use tetralog_core::{
    AppendOptions, Batch, BatchEvent, Damage, Error, ReadSpec, Removal, Store, Subject,
    SubmissionBuilder, used_length,
};

use crate::common::images::{Files, open, open_reader, repaired, root, segment, snapshot};
use crate::common::{self, append, event, verify};

/// How many bytes lie between two changes: in the sample, and in the whole proof.
fn step(sampled: usize, full: usize) -> usize {
    let is_full = std::env::var("TETRALOG_STRESS").is_ok_and(|proof| proof == "full");
    if is_full { full } else { sampled }
}

/// For `scripts/damage.mjs`, which keeps it.
fn counted(what: &str, number: usize) {
    println!("counted {what}: {number}");
}

/// Removes the events of an entity, in the same commit as an event, if there is one.
fn delete(store: &Store, entity: &str, removal: &Removal, with: Option<&str>) -> [u8; 16] {
    let mut submission = SubmissionBuilder::new();
    let events: Vec<_> = with.map(|name| event(name, "erased", b"with it")).into_iter().collect();
    submission.push(0, &events, &AppendOptions::default());
    let read = store.read(ReadSpec::new(Subject::Stream(entity.to_owned()))).unwrap();
    store.delete(&read, removal, submission.finish()).unwrap().id
}

/// The files of a closed store, and what readers see of it.
struct Example {
    files: Files,
    seen: Vec<BatchEvent>,
    /// Number of events, hidden ones included.
    events: u64,
}

/// Creates a store in whose segments there are deletions of all kinds. Events of `filler` bytes stand between them.
fn example(filler: usize) -> Example {
    let (store, fs) = open(&Files::new()).unwrap();
    let filler = vec![7; filler];
    for n in 0..4 {
        for name in ["a", "b", "c", "d"] {
            append(&store, &[event(&format!("{name}{n}"), "f", name.as_bytes())]).unwrap();
        }
        append(&store, &[event("filler", "f", &filler)]).unwrap();
        delete(&store, &format!("a{n}"), &Removal::Delete, None);
        delete(&store, &format!("b{n}"), &Removal::Delete, Some("log"));
        delete(&store, &format!("c{n}"), &Removal::Redact(Vec::new()), None);
        let undone = delete(&store, &format!("d{n}"), &Removal::Delete, None);
        append(&store, &[event("filler", "f", &filler)]).unwrap();
        store.undelete(undone).unwrap();
    }
    append(&store, &[event("last", "f", b"")]).unwrap();
    let (seen, events) = (common::all(&store).unwrap(), store.head().unwrap().unwrap() + 1);
    store.close().unwrap();
    let mut files = Files::new();
    snapshot(&*fs, &root(), &mut files);
    Example { files, seen, events }
}

/// Whether damage says that deleted events may be seen again.
fn is_told(damage: &[Damage]) -> bool {
    damage.iter().any(|one| one.reason.contains("deletions may be lost"))
}

/// Reads what can be read. Panics at an event that was deleted, unless the damage says that it may be seen, and at a
/// read that ends early without an error.
fn check(store: &Store, example: &Example, what: &str) {
    let mut next = Some(0);
    let mut read = Vec::new();
    let mut lost = BTreeSet::new();
    while let Some(from) = next.take_if(|next| *next < example.events) {
        let events =
            store.read(ReadSpec { from: Some(from), ..ReadSpec::new(Subject::All) }).unwrap();
        next = loop {
            match events.next() {
                Ok(Some(batch)) => read.extend(Batch::new(batch).events(&store.source()).unwrap()),
                Ok(None) => break None,
                Err(Error::Corrupt { damage }) => {
                    let ends = damage.iter().filter_map(|one| one.positions).map(|(_, to)| to);
                    let end = ends.max().unwrap().max(from);
                    lost.extend(
                        damage
                            .iter()
                            .filter_map(|one| one.positions)
                            .flat_map(|(from, to)| from..=to.min(example.events)),
                    );
                    break Some(end + 1);
                }
                Err(error) => panic!("{what}: {error}"),
            }
        };
    }
    for event in &read {
        let was_seen = example.seen.contains(event);
        assert!(was_seen || is_told(&store.damage()), "{what}: {} is back", event.position);
    }
    for event in &example.seen {
        let is_there = read.iter().any(|other| other.position == event.position)
            || lost.contains(&event.position)
            || is_told(&store.damage());
        assert!(is_there, "{what}: {} is left out", event.position);
    }
}

/// Checks a damaged store, and what a repair makes of it.
fn check_damaged(files: &Files, example: &Example, what: &str) {
    for opened in [open(files).map(|(store, _)| store), open_reader(files)] {
        match opened {
            Ok(store) => check(&store, example, what),
            Err(error) => assert_eq!(error.code(), "ERR_CORRUPT", "{what}: {error}"),
        }
    }
    let (report, after) = repaired(files, false).unwrap();
    let (store, _) = open(&after).unwrap();
    assert!(verify(&store).ok, "{what}: {:?}", store.damage());
    let kept = common::all(&store).unwrap();
    let is_told = report.lost_deletions_since.is_some();
    for event in &kept {
        let was_seen = example.seen.contains(event);
        assert!(was_seen || is_told, "{what}, repaired: {} is back: {report:?}", event.position);
    }
    let left = example.seen.iter().filter(|event| !common::is_lost(&report, event.position));
    for event in left {
        // Without a copy, it may be lost that a deletion was taken back.
        let is_there = kept.contains(event) || is_told;
        assert!(is_there, "{what}, repaired: {} is hidden: {report:?}", event.position);
    }
}

/// Changes a file in all ways, at every `step` bytes, and checks each.
fn damage_file(example: &Example, path: &Path, step: usize) -> usize {
    let bytes = &example.files[path];
    let end = used_length(bytes);
    let mut variants: Vec<(String, Option<Vec<u8>>)> = vec![("missing".to_owned(), None)];
    let mut add = |what: String, apply: &dyn Fn(&mut Vec<u8>)| {
        let mut changed = bytes.clone();
        apply(&mut changed);
        variants.push((what, Some(changed)));
    };
    for page in (0..end).step_by(4096).step_by(step.div_ceil(4096)) {
        let upto = (page + 4096).min(bytes.len());
        add(format!("page {page} zeroed"), &|bytes| bytes[page..upto].fill(0));
    }
    for at in (0..end).step_by(step) {
        add(format!("byte {at} changed"), &|bytes| bytes[at] ^= 0x10);
        let upto = (at + 16).min(end);
        add(format!("16 bytes at {at} changed"), &|bytes| bytes[at..upto].fill(0xa5));
        add(format!("cut at {at}"), &|bytes| bytes.truncate(at));
    }
    let number = variants.len();
    for (what, content) in variants {
        let mut files = example.files.clone();
        match content {
            Some(bytes) => files.insert(path.to_owned(), bytes),
            None => files.remove(path),
        };
        check_damaged(&files, example, &format!("{}, {what}", path.display()));
    }
    number
}

#[test]
fn whatever_is_damaged_in_a_small_store_deleted_events_do_not_come_back() {
    let example = example(100);
    let mut number = 0;
    for path in example.files.keys() {
        number += damage_file(&example, path, step(499, 1));
    }
    counted("changes of a small store with deletions", number);
}

/// A store of a version that made no copy.
#[test]
fn without_a_copy_of_the_deletions_a_damage_that_may_have_taken_some_says_so() {
    let mut example = example(100);
    example.files.remove(&root().join("segments/deletions")).unwrap();
    damage_file(&example, &segment(1), step(397, 7));
    let (store, _) = open(&example.files).unwrap();
    assert!(store.damage().is_empty(), "a whole log needs none");
}

#[test]
fn whatever_is_damaged_in_a_store_of_several_segments_deleted_events_do_not_come_back() {
    let example = example(300_000);
    assert!(example.files.contains_key(&segment(3)));
    let mut number = 0;
    for path in example.files.keys() {
        number += damage_file(&example, path, step(400_009, 5003));
    }
    counted("changes of a store of several segments with deletions", number);
}

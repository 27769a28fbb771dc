//! Appends with the same idempotency key are stored once: the first one counts, whatever a later one contains.

use std::assert_matches;
use std::sync::{Arc, Mutex};

use tetralog_core::{
    AppendOptions, Condition, Error, Expected, Filter, NewEvent, Outcome, OutcomeSink, Receipt,
    Result, Store, SubmissionBuilder, derive_ids,
};

use crate::common::{append, delete_derived, event, small};

#[derive(Debug, Default)]
struct Outcomes(Mutex<Vec<Outcome>>);

impl OutcomeSink for Outcomes {
    fn deliver(&self, outcomes: Vec<(u32, Outcome)>) {
        self.0.lock().unwrap().extend(outcomes.into_iter().map(|(_, outcome)| outcome));
    }
}

fn once(
    store: &Store,
    idempotency_key: &str,
    entities: &[&str],
    options: AppendOptions,
) -> Result<Receipt> {
    let ids = derive_ids(idempotency_key.as_bytes(), entities.len() as u32);
    let events: Vec<NewEvent<'_>> = entities
        .iter()
        .zip(ids)
        .map(|(entity, id)| NewEvent { id: Some(id), ..event(entity, "made", b"") })
        .collect();
    store.append(&events, &AppendOptions { once: true, ..options })
}

fn assert_first(receipt: &Receipt) {
    assert!(receipt.duplicate);
    assert_eq!(receipt.positions, Some((1, 3)));
    assert_eq!(receipt.versions, Some((0, 1)));
    assert_eq!(receipt.each_version, [0, 0, 1]);
}

#[test]
fn the_first_append_with_an_idempotency_key_stands_whatever_the_next_one_wants() {
    let directory = tempfile::tempdir().unwrap();
    let mut store = Store::open(directory.path(), small()).unwrap();
    append(&store, &[event("before", "made", b"")]).unwrap();
    let first = once(&store, "a", &["x", "y", "x"], AppendOptions::default()).unwrap();
    assert!(!first.duplicate);
    append(&store, &[event("behind", "made", b"")]).unwrap();
    let failing = AppendOptions {
        expected_by_entity: vec![("behind".into(), Expected::None)],
        unless: vec![Condition { filters: vec![Filter::default()], after: None }],
        ..AppendOptions::default()
    };
    for round in 0..3 {
        assert_first(&once(&store, "a", &["elsewhere"], AppendOptions::default()).unwrap());
        assert_first(&once(&store, "a", &["z"; 5], failing.clone()).unwrap());
        assert_matches!(
            once(&store, "b", &["elsewhere"], failing.clone()),
            Err(Error::WrongExpectedVersion { .. })
        );
        store.close().unwrap();
        if round == 1 {
            delete_derived(directory.path());
        }
        store = Store::open(directory.path(), small()).unwrap();
    }
    assert_eq!(store.head().unwrap(), Some(4));
    let id = derive_ids(b"a", 1).next().unwrap();
    let stored = store.appended(&id).unwrap().unwrap();
    assert_eq!(stored.position, 1);
    assert_eq!(stored.events, [("x".into(), 0), ("y".into(), 0), ("x".into(), 1)]);
}

#[test]
fn appends_with_one_idempotency_key_in_one_group_are_stored_once() {
    let store = Store::memory(small()).unwrap();
    let mut submission = SubmissionBuilder::new();
    let id = derive_ids(b"a", 1).next();
    let options = AppendOptions { once: true, ..AppendOptions::default() };
    for (sequence, entity) in (0..).zip(["x", "y", "z"]) {
        submission.push(sequence, &[NewEvent { id, ..event(entity, "made", b"") }], &options);
    }
    let sink = Arc::new(Outcomes::default());
    store.submit(submission.finish(), Arc::clone(&sink) as Arc<dyn OutcomeSink>, false).unwrap();
    store.sync().unwrap();
    let outcomes = std::mem::take(&mut *sink.0.lock().unwrap());
    let duplicates: Vec<bool> =
        outcomes.into_iter().map(|outcome| outcome.unwrap().duplicate).collect();
    assert_eq!(duplicates, [false, true, true]);
    assert_eq!(store.head().unwrap(), Some(0));
}

#[test]
fn an_ordinary_append_with_a_derived_id_is_known_by_all_its_ids() {
    let store = Store::memory(small()).unwrap();
    once(&store, "a", &["x"], AppendOptions::default()).unwrap();
    let ids: Vec<[u8; 16]> = derive_ids(b"a", 2).collect();
    let copied = |entity, id| NewEvent { id: Some(id), ..event(entity, "made", b"") };
    assert!(append(&store, &[copied("x", ids[0])]).unwrap().duplicate);
    assert!(!append(&store, &[copied("y", ids[0])]).unwrap().duplicate, "as of an import");
    let partly = append(&store, &[copied("x", ids[0]), copied("x", ids[1])]);
    assert_matches!(partly, Err(Error::IdConflict { .. }));
}

#[test]
fn an_append_that_is_made_once_needs_a_derived_id() {
    let store = Store::memory(small()).unwrap();
    let options = AppendOptions { once: true, ..AppendOptions::default() };
    for id in [None, Some([7; 16])] {
        let refused = store.append(&[NewEvent { id, ..event("x", "made", b"") }], &options);
        assert_matches!(refused, Err(Error::InvalidArgument { .. }));
    }
}

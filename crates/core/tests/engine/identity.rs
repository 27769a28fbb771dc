//! An entity has an id once, whoever made it: the caller or the store.

use std::sync::Arc;

use tetralog_core::{
    AppendOptions, BatchEvent, Compaction, Error, Identity, IdentityMatch, ManualHost, NewEvent,
    ReadSpec, Removal, Store, Subject, SubmissionBuilder, Unobserved,
};

use crate::common::{self, all, append, delete_derived, event, small};

/// The same event with its id, as a program gives it that has read it.
fn again(event: &BatchEvent) -> NewEvent<'_> {
    NewEvent { id: Some(event.id), ..common::event(&event.entity, &event.fact, &event.payload) }
}

fn delete(store: &Store, entity: &str) {
    let read = store.read(ReadSpec::new(Subject::Stream(entity.to_owned()))).unwrap();
    let mut nothing = SubmissionBuilder::new();
    nothing.push(0, &[], &AppendOptions::default());
    store.delete(&read, &Removal::Delete, nothing.finish()).unwrap();
}

fn assert_all_known(store: &Store) {
    for stored in all(store).unwrap() {
        let receipt = append(store, &[again(&stored)]).unwrap();
        assert!(receipt.duplicate, "{stored:?}");
        assert_eq!(receipt.positions, Some((stored.position, stored.position)));
        assert_eq!(receipt.versions, Some((stored.version, stored.version)));
    }
}

#[test]
fn an_id_that_the_store_made_is_known_whatever_became_of_the_machines_clock() {
    const SECOND: u64 = 1_000_000_000;
    let host = Arc::new(ManualHost::default());
    let store = Store::memory_on(Arc::<ManualHost>::clone(&host), small()).unwrap();
    let payload = [7; 3000];
    let mut now = 1_700_000_000 * SECOND;
    for nth in 0..1500_u64 {
        // Steps of less than a millisecond and of seconds, and an hour back and forth.
        now = match nth {
            400 => now + 3600 * SECOND,
            700 => now - 3600 * SECOND,
            _ => now + [0, SECOND / 3000, SECOND / 100, 3 * SECOND][nth as usize % 4],
        };
        host.set(now);
        let entity = ["often", "often", "seldom"][nth as usize % 3];
        let entity = if nth % 100 == 0 { "rare" } else { entity };
        let given =
            (nth % 7 == 0).then(|| (u128::from(nth) << 80 | 7 << 76 | 2 << 62).to_be_bytes());
        append(&store, &[NewEvent { id: given, ..event(entity, "made", &payload) }]).unwrap();
    }
    assert!(store.stats().unwrap().segments > 2, "the search goes over several files");
    assert_all_known(&store);
    for stored in all(&store).unwrap().iter().step_by(50) {
        let elsewhere = NewEvent { entity: "elsewhere", ..again(stored) };
        assert!(!append(&store, &[elsewhere]).unwrap().duplicate, "another entity, another event");
    }
}

#[test]
fn ids_are_known_after_another_opening_and_in_the_order_of_the_appends() {
    let directory = tempfile::tempdir().unwrap();
    let store = Store::open(directory.path(), small()).unwrap();
    append(&store, &[event("a", "f", b""), event("b", "f", b""), event("a", "g", b"")]).unwrap();
    store.close().unwrap();
    delete_derived(directory.path());
    let store = Store::open(directory.path(), small()).unwrap();
    assert_all_known(&store);
    let stored = all(&store).unwrap();
    let events: Vec<NewEvent<'_>> = stored.iter().map(again).collect();
    assert!(append(&store, &events).unwrap().duplicate);
    let some = [again(&stored[2]), NewEvent { id: Some([5; 16]), ..event("a", "new", b"") }];
    match append(&store, &some) {
        Err(Error::IdConflict { stored, deleted, .. }) => {
            assert_eq!((stored, deleted), (vec![true, false], vec![false, false]));
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn an_id_with_another_fact_or_payload_is_refused_until_its_event_is_purged() {
    let store = Store::memory(small()).unwrap();
    let given = |fact, json: &'static str| NewEvent {
        id: Some([1; 16]),
        content_type: "application/json",
        ..event("a", fact, json.as_bytes())
    };
    let other = || NewEvent { id: Some([2; 16]), ..event("b", "f", b"") };
    append(&store, &[other(), given("f", r#"{"a":1,"b":2}"#)]).unwrap();
    let difference = |event| match append(&store, &[other(), event]) {
        Ok(receipt) if receipt.duplicate => None,
        Err(Error::IdReused { index: 1, position: 0, field, .. }) => Some(field),
        other => panic!("{other:?}"),
    };
    assert_eq!(difference(given("f", r#"{ "b": 2.0, "a": 1 }"#)), None);
    assert_eq!(difference(given("g", r#"{"a":1,"b":2}"#)), Some("fact"));
    assert_eq!(difference(given("f", r#"{"a":1}"#)), Some("payload"));
    let as_text = NewEvent { content_type: "text/plain", ..given("f", r#"{"a":1,"b":2}"#) };
    assert_eq!(difference(as_text), Some("payload"));
    delete(&store, "a");
    assert_eq!(difference(given("g", "1")), Some("fact"));
    store.compact(Compaction::All, false, &Unobserved).unwrap();
    assert_eq!(difference(given("g", "1")), None);
}

#[test]
fn a_repetition_of_deleted_events_says_that_they_are_deleted() {
    let store = Store::memory(small()).unwrap();
    let given = |id| NewEvent { id: Some([id; 16]), ..event("a", "f", b"") };
    append(&store, &[given(1)]).unwrap();
    append(&store, &[event("a", "made", b"")]).unwrap();
    let made = all(&store).unwrap().remove(1);
    assert!(!append(&store, &[given(1)]).unwrap().deleted);
    delete(&store, "a");
    for repeated in [given(1), again(&made)] {
        let receipt = append(&store, &[repeated]).unwrap();
        assert!(receipt.duplicate && receipt.deleted);
    }
    match append(&store, &[given(2), given(1)]) {
        Err(error @ Error::IdConflict { .. }) => {
            assert!(error.to_string().contains("1 of them deleted"), "{error}");
        }
        other => panic!("{other:?}"),
    }
    store.compact(Compaction::All, false, &Unobserved).unwrap();
    assert!(append(&store, &[given(1)]).unwrap().deleted, "a given id is known for ever");
    assert!(
        !append(&store, &[again(&made)]).unwrap().duplicate,
        "one of the store goes with its event"
    );
}

#[test]
fn events_with_one_id_are_told_apart_by_scope_or_fact() {
    let store = Store::memory(small()).unwrap();
    let stored = NewEvent { id: Some([1; 16]), scope: "/shop", ..event("a", "f", b"") };
    append(&store, &[stored, NewEvent { id: Some([2; 16]), ..event("gone", "f", b"") }]).unwrap();
    delete(&store, "gone");
    let wanted = |entity: &str, id, scope: Option<&str>, fact: Option<&str>| Identity {
        entity: entity.to_owned(),
        id: [id; 16],
        scope: scope.map(str::to_owned),
        fact: fact.map(str::to_owned),
    };
    let events = [
        wanted("a", 1, None, None),
        wanted("a", 1, Some("/shop"), Some("f")),
        wanted("a", 1, Some("/billing"), None),
        wanted("a", 1, Some("/shop"), Some("g")),
        wanted("a", 3, None, None),
        wanted("b", 1, None, None),
        wanted("gone", 2, Some(""), None),
        wanted("gone", 2, Some("/shop"), None),
    ];
    let before = [
        IdentityMatch::Seen,
        IdentityMatch::Seen,
        IdentityMatch::Other,
        IdentityMatch::Other,
        IdentityMatch::No,
        IdentityMatch::No,
        IdentityMatch::Hidden,
        IdentityMatch::Other,
    ];
    assert_eq!(store.identify(&events).unwrap(), before);
    store.compact(Compaction::All, false, &Unobserved).unwrap();
    let after = store.identify(&events).unwrap();
    assert_eq!(after[..7], before[..7]);
    assert_eq!(after[7], IdentityMatch::Hidden, "of a removed event only the id is left");
}

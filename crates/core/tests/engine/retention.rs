//! Retention rules: what they hide, and for how long that holds.

use std::assert_matches;
use std::sync::Arc;

use proptest::collection::vec;
use proptest::prelude::*;
use tetralog_core::{
    Age, AppendOptions, BatchEvent, Compaction, Deleted, Error, Expected, Filter, ManualHost,
    NewEvent, Pattern, ReadSpec, Removal, Retention, StateKind, StateNeeds, StateValue, Store,
    StoreOptions, Subject, SubmissionBuilder, Unobserved,
};

use crate::common::{self, all, append, event, expecting, small};

fn positions(events: &[BatchEvent]) -> Vec<u64> {
    events.iter().map(|event| event.position).collect()
}

fn delete(store: &Store, spec: ReadSpec, removal: &Removal) -> Deleted {
    let mut nothing = SubmissionBuilder::new();
    nothing.push(0, &[], &AppendOptions::default());
    store.delete(&store.read(spec).unwrap(), removal, nothing.finish()).unwrap()
}

fn stream(entity: &str) -> ReadSpec {
    ReadSpec::new(Subject::Stream(entity.to_owned()))
}

fn expire(store: &Store, spec: ReadSpec) -> Deleted {
    delete(store, spec, &Removal::Expire("old".to_owned()))
}

/// Appends events of `a` and `b` in turn.
fn filled(store: &Store, count: usize) {
    for nth in 0..count {
        append(store, &[event(["a", "b"][nth % 2], "went", b"x")]).unwrap();
    }
}

#[test]
fn what_a_rule_has_hidden_cannot_be_taken_back_and_stays_hidden_without_a_deletion_of_the_same() {
    let root = tempfile::tempdir().unwrap();
    let store = Store::open(root.path(), small()).unwrap();
    filled(&store, 8);
    let expired = expire(&store, ReadSpec { limit: Some(2), ..stream("a") });
    assert_eq!((expired.events, expired.entities), (2, 1));
    let refused = store.undelete(expired.id).unwrap_err();
    assert_matches!(&refused, Error::InvalidArgument { reason, .. } if reason.contains("'old'"));
    let deleted = delete(&store, stream("a"), &Removal::Delete);
    assert_eq!(deleted.events, 2);
    assert_eq!(store.stats().unwrap().entities, 1);
    assert_eq!(store.undelete(deleted.id).unwrap().events, 2);
    store.close().unwrap();
    let store = Store::open(root.path(), small()).unwrap();
    assert_eq!(positions(&all(&store).unwrap()), [1, 3, 4, 5, 6, 7]);
    assert_eq!(store.stats().unwrap().entities, 2);
}

#[test]
fn versions_that_do_not_know_rules_refuse_a_store_with_events_that_one_has_hidden() {
    let root = tempfile::tempdir().unwrap();
    let store = Store::open(root.path(), small()).unwrap();
    filled(&store, 8);
    expire(&store, stream("a"));
    #[expect(clippy::disallowed_methods, reason = "the file is looked at from outside")]
    let features = std::fs::read(root.path().join("MANIFEST")).unwrap()[16];
    assert_eq!(features, 3);
}

#[test]
fn what_was_made_of_events_stays_good_when_a_rule_hides_them() {
    let store = Store::memory(StoreOptions::default()).unwrap();
    filled(&store, 8);
    let changed = |spec, since| store.is_changed_since(&store.read(spec).unwrap(), since).unwrap();
    expire(&store, ReadSpec { limit: Some(2), ..stream("a") });
    assert_eq!(store.deletion_epoch(), 0);
    let deleted = delete(&store, stream("b"), &Removal::Delete);
    assert!(!changed(stream("a"), 0));
    delete(&store, stream("a"), &Removal::Delete);
    assert!(changed(stream("a"), 1), "also for events that the rule had hidden before");
    store.undelete(deleted.id).unwrap();
    assert!(!changed(stream("b"), 0));
}

#[test]
fn a_state_needs_the_hidden_events_of_its_facts_or_all_if_it_lists_none() {
    let went = |fact| event("a", fact, b"x");
    let store = timed(&[went("took"), went("gave"), went("took"), went("gave"), went("kept")]);
    let version = |facts: Option<&str>| {
        let needs =
            StateNeeds { facts: facts.map(|fact| vec![fact.to_owned()]), unrelated: vec![] };
        store.newest_needed("a", None, u64::MAX, &needs).unwrap()
    };
    let one = Retention { max_count: Some(1), ..rule() };
    kept(&store, Some("took"), &one);
    for _ in 0..2 {
        assert_eq!([None, Some("took"), Some("gave")].map(version), [Some(0), Some(0), None]);
        store.compact(Compaction::All, false, &Unobserved).unwrap();
    }
    kept(&store, None, &one);
    assert_eq!([None, Some("kept")].map(version), [Some(3), None]);
}

#[test]
fn an_entity_can_be_spared_unless_it_expires_whole() {
    let rows = [("whole", "went"), ("active", "went"), ("mixed", "came"), ("mixed", "went")];
    let rows = [&rows[..], &[("whole", "went"), ("active", "went")]].concat();
    let rows: Vec<_> = rows.into_iter().map(|(entity, fact)| event(entity, fact, b"x")).collect();
    let store = timed(&rows);
    let went = Filter { fact: Some(vec!["went".to_owned().into()]), ..Filter::default() };
    let aged = Retention { max_age: Some(Age::Recorded(0)), ..rule() };
    let mut expiry = store.expiry(vec![went], aged).unwrap();
    assert_eq!(expiry.search().unwrap(), Some(4));
    let everything = ReadSpec::new(Subject::Query(vec![Filter::default()]));
    assert_eq!(expiry.newest_of_lasting(&everything).unwrap().unwrap().position, 3);
    expiry.spare_lasting(&everything).unwrap();
    assert_eq!(expiry.hide().unwrap(), 2);
    assert_eq!(positions(&all(&store).unwrap()), [1, 2, 3, 5]);
}

#[test]
fn an_entity_that_gets_an_event_before_the_commit_does_not_expire_whole() {
    let store = timed(&["idle", "woken", "new"].map(|entity| event(entity, "went", b"x")));
    let aged = Retention { max_age: Some(Age::Recorded(0)), ..rule() };
    let mut expiry = store.expiry(vec![Filter::default()], aged).unwrap();
    assert_eq!(expiry.search().unwrap(), Some(2));
    expiry.spare_lasting(&ReadSpec::new(Subject::Query(vec![Filter::default()]))).unwrap();
    append(&store, &[event("woken", "came", b"x")]).unwrap();
    assert_eq!(expiry.hide().unwrap(), 1);
    assert_eq!(positions(&all(&store).unwrap()), [1, 2, 3]);
}

#[test]
fn events_that_wait_to_be_hidden_can_be_spared() {
    let rows = [event("a", "went", b"x"), event("b", "went", b"x"), event("a", "came", b"x")];
    let store = timed(&rows);
    let everything = Filter::default();
    let aged = Retention { max_age: Some(Age::Recorded(0)), ..rule() };
    let mut expiry = store.expiry(vec![everything.clone()], aged).unwrap();
    assert_eq!(expiry.search().unwrap(), Some(2));
    let query = |entity| {
        let entity = Some(vec![Pattern::entity(entity)]);
        ReadSpec::new(Subject::Query(vec![Filter { entity, ..everything.clone() }]))
    };
    let newest = expiry.newest(&query("*")).unwrap().unwrap();
    assert_eq!((newest.position, newest.entity.as_str(), newest.version), (1, "b", 0));
    assert_eq!(expiry.newest(&query("c")).unwrap(), None);
    expiry.spare(&query("b")).unwrap();
    assert_eq!(expiry.hide().unwrap(), 1);
    assert_eq!(expiry.search().unwrap(), Some(0));
    assert_eq!(positions(&all(&store).unwrap()), [1, 2]);
}

#[test]
fn an_event_that_is_purged_while_it_waits_to_be_hidden_matches_no_query() {
    let store = timed(&[event("a", "went", b"x"), event("b", "came", b"x")]);
    let aged = Retention { max_age: Some(Age::Recorded(0)), ..rule() };
    let mut expiry = store.expiry(vec![Filter::default()], aged).unwrap();
    assert_eq!(expiry.search().unwrap(), Some(1));
    delete(&store, stream("a"), &Removal::Delete);
    store.compact(Compaction::All, false, &Unobserved).unwrap();
    let others = Filter { entity: Some(vec![Pattern::entity("c:*")]), ..Filter::default() };
    assert_eq!(expiry.newest(&ReadSpec::new(Subject::Query(vec![others]))).unwrap(), None);
    assert_eq!(expiry.hide().unwrap(), 0);
}

const SECOND: u64 = 1_000_000;

fn rule() -> Retention {
    Retention { name: "old".to_owned(), max_age: None, max_count: None, behind_snapshot: None }
}

/// Applies a rule to the events with a fact, or to all, and returns what is left.
fn kept(store: &Arc<Store>, fact: Option<&str>, rule: &Retention) -> Vec<u64> {
    let fact = fact.map(|fact| vec![fact.into()]);
    let filters = vec![Filter { fact, ..Filter::default() }];
    let before = all(store).unwrap().len() as u64;
    let mut expiry = store.expiry(filters, rule.clone()).unwrap();
    let mut hidden = 0;
    while std::iter::repeat_with(|| expiry.search().unwrap()).flatten().next() != Some(0) {
        hidden += expiry.hide().unwrap();
    }
    let left = positions(&all(store).unwrap());
    assert_eq!(before - hidden, left.len() as u64);
    left
}

/// A store whose events were recorded in the seconds from 1 on. The time is that of the last one.
fn timed(events: &[NewEvent<'_>]) -> Arc<Store> {
    let host = Arc::new(ManualHost::default());
    let store = Store::memory_on(Arc::<ManualHost>::clone(&host), StoreOptions::default()).unwrap();
    for (second, event) in (1..).zip(events) {
        host.set(second * SECOND * 1000);
        append(&store, std::slice::from_ref(event)).unwrap();
    }
    Arc::new(store)
}

#[test]
fn a_rule_hides_what_is_too_old_by_recorded_time_or_by_clock() {
    let clock = |second: u64| (second * SECOND * 1000).to_be_bytes();
    let (old, new) = (clock(1), clock(4));
    let imported = |clock| NewEvent { clock: Some(clock), ..event("a", "imported", b"x") };
    let events = [
        event("a", "made", b"x"),
        event("b", "made", b"x"),
        imported(&new),
        imported(&old),
        imported(b"no time"),
    ];
    let by = |age| Retention { max_age: Some(age), ..rule() };
    let store = timed(&events);
    assert_eq!(kept(&store, None, &by(Age::Recorded(3 * SECOND))), [1, 2, 3, 4]);
    assert_eq!(kept(&store, Some("imported"), &by(Age::Clock(3 * SECOND))), [1, 2, 4]);
    assert_eq!(store.deletion_epoch(), 0);
    let places = store.read(ReadSpec::new(Subject::Deletions)).unwrap().count().unwrap();
    kept(&store, None, &by(Age::Recorded(3 * SECOND)));
    let again = store.read(ReadSpec::new(Subject::Deletions)).unwrap().count().unwrap();
    assert_eq!((places, again), (2, 2), "nothing new is no deletion");
}

#[test]
fn a_rule_keeps_the_newest_events_of_each_entity_that_match() {
    let (a, b) = (event("a", "moved", b"x"), event("b", "moved", b"x"));
    let other = event("a", "named", b"x");
    let store = timed(&[a.clone(), other, a.clone(), b, a.clone(), a]);
    let rule = Retention { max_count: Some(2), ..rule() };
    assert_eq!(kept(&store, Some("moved"), &rule), [1, 3, 4, 5]);
}

fn save_snapshot(store: &Store, entity: &str, position: u64) {
    let name = format!("entity\0{entity}\0order\0");
    let (kind, depends_on) = (StateKind::Snapshot, Some(position));
    store.state().set(&[StateValue { kind, name: &name, value: Some(b"x"), depends_on }]).unwrap();
}

#[test]
fn behind_a_snapshot_only_events_that_it_contains_are_hidden_and_the_newest_stays() {
    let (a, b) = (event("a", "went", b"x"), event("b", "went", b"x"));
    let store = timed(&[a.clone(), b.clone(), a.clone(), b, a.clone(), a]);
    let rule = Retention { behind_snapshot: Some("order".to_owned()), ..rule() };
    assert_eq!(kept(&store, None, &rule), [0, 1, 2, 3, 4, 5]);
    save_snapshot(&store, "a", 4);
    let aged = Retention { max_age: Some(Age::Recorded(4 * SECOND)), ..rule.clone() };
    assert_eq!(kept(&store, None, &aged), [1, 2, 3, 4, 5]);
    assert_eq!(kept(&store, None, &rule), [1, 3, 4, 5]);
}

#[test]
fn behind_a_snapshot_that_a_deletion_has_outdated_nothing_is_hidden() {
    let (a, b) = (event("a", "went", b"x"), event("b", "went", b"x"));
    let store = timed(&[a.clone(), b.clone(), a.clone(), b, a]);
    let rule = Retention { behind_snapshot: Some("order".to_owned()), ..rule() };
    save_snapshot(&store, "a", 4);
    save_snapshot(&store, "b", 3);
    delete(&store, ReadSpec { limit: Some(1), ..stream("a") }, &Removal::Redact(Vec::new()));
    assert_eq!(kept(&store, None, &rule), [0, 2, 3, 4]);
}

#[test]
fn a_decision_on_a_snapshot_whose_events_are_all_hidden_succeeds() {
    let store = Store::memory(StoreOptions::default()).unwrap();
    filled(&store, 8);
    expire(&store, stream("a"));
    let went = [event("a", "went", b"x")];
    let expect = |version| expecting(&store, &went, Expected::Version(version));
    assert_matches!(expect(2), Err(Error::WrongExpectedVersion { actual: None, .. }));
    expect(3).unwrap();
    assert!(expect(3).is_err());
    expect(4).unwrap();
    assert_eq!(store.newest_expired("a", None, u64::MAX).unwrap(), Some(3));
    assert_eq!(store.newest_expired("a", Some(3), u64::MAX).unwrap(), None);
    assert_eq!(store.newest_expired("a", None, 4).unwrap(), Some(1));
    delete(&store, stream("a"), &Removal::Delete);
    assert_eq!(store.newest_expired("a", None, u64::MAX).unwrap(), None, "it was deleted too");
    assert!(expect(5).is_err());
}

/// An event as the model knows it: its entity, its fact, and the second of its clock.
type Row = (usize, usize, u64);

const ENTITIES: [&str; 3] = ["a", "b", "c"];
const FACTS: [&str; 2] = ["even", "odd"];

proptest! {
    #![proptest_config(common::seeded::cases(256))]

    #[test]
    fn any_rule_keeps_what_a_simple_model_keeps(
        rows in vec((0..3_usize, 0..2_usize, 0..40_u64), 1..40),
        deleted in proptest::option::of(0..2_usize),
        fact in proptest::option::of(0..2_usize),
        age in proptest::option::of((0..40_u64, any::<bool>())),
        count in proptest::option::of(1..6_u64),
    ) {
        prop_assume!(age.is_some() || count.is_some());
        let clocks: Vec<_> = rows.iter().map(|(.., at)| (at * SECOND * 1000).to_be_bytes()).collect();
        let events: Vec<_> = rows
            .iter()
            .zip(&clocks)
            .map(|((entity, fact, _), clock)| NewEvent {
                clock: Some(clock),
                ..event(ENTITIES[*entity], FACTS[*fact], b"x")
            })
            .collect();
        let store = timed(&events);
        if let Some(entity) = deleted {
            delete(&store, ReadSpec { limit: Some(3), ..stream(ENTITIES[entity]) }, &Removal::Delete);
        }
        let visible = positions(&all(&store).unwrap());
        let matches = |(_, own, _): &Row| fact.is_none_or(|fact| fact == *own);
        let now = rows.len() as u64;
        let is_kept = |position: &u64| {
            let row = &rows[*position as usize];
            let newer = visible.iter().filter(|other| {
                let other_row = &rows[**other as usize];
                *other > position && matches(other_row) && other_row.0 == row.0
            });
            let is_old = age.is_some_and(|(age, by_clock)| {
                let time = if by_clock { row.2 } else { position + 1 };
                time < now.saturating_sub(age)
            });
            !matches(row) || !(is_old || count.is_some_and(|count| newer.count() as u64 >= count))
        };
        let expected: Vec<u64> = visible.iter().copied().filter(is_kept).collect();
        let max_age = age.map(|(age, by_clock)| {
            if by_clock { Age::Clock(age * SECOND) } else { Age::Recorded(age * SECOND) }
        });
        let rule = Retention { max_age, max_count: count, ..rule() };
        prop_assert_eq!(kept(&store, fact.map(|fact| FACTS[fact]), &rule), expected);
    }
}

#[test]
fn events_that_a_follower_misses_are_counted_as_before_when_they_are_compacted() {
    let store = Store::memory(StoreOptions::default()).unwrap();
    let rows = [event("a", "went", b"1"), event("b", "came", b"2"), event("a", "came", b"3")];
    append(&store, &rows).unwrap();
    append(&store, &[event("a", "went", b"4"), event("c", "went", b"5")]).unwrap();
    let missed = |filter: Filter, after: Option<u64>| {
        let subject = Subject::Query(vec![filter]);
        store.missed(&ReadSpec { after, ..ReadSpec::new(subject) }).unwrap()
    };
    let fact = |name: &str| Filter { fact: Some(vec![name.into()]), ..Filter::default() };
    let of_a = Filter { entity: Some(vec![Pattern::entity("a")]), ..Filter::default() };
    let count = || {
        let whole = Filter::default();
        [missed(whole.clone(), None), missed(whole, Some(0)), missed(fact("came"), None)]
            .into_iter()
            .chain([missed(of_a.clone(), None), missed(fact("other"), None)])
            .collect::<Vec<_>>()
    };
    assert_eq!(count(), [0; 5]);
    expire(&store, stream("a"));
    expire(&store, stream("b"));
    delete(&store, stream("b"), &Removal::Delete);
    assert_eq!(count(), [3, 2, 1, 3, 0]);
    store.compact(Compaction::All, false, &Unobserved).unwrap();
    assert_eq!(count(), [3, 2, 1, 3, 0]);
}

//! Streams of which compactions have removed events here and there, in several segments. A scan needs no
//! entity's chain, so it is the reference.

use proptest::collection::vec;
use proptest::prelude::*;
use tetralog_core::{
    AppendOptions, Batch, BatchEvent, Compaction, Filter, NewEvent, ReadSpec, Removal, Store,
    Subject, Unobserved,
};

use crate::common::images::{Files, open, root, snapshot};
use crate::common::{self, all, append, event, packed, read, verify};

const ENTITIES: [&str; 3] = ["a", "b", "c"];
const FACTS: [&str; 3] = ["made", "measured", "moved"];

#[derive(Debug, Clone)]
enum Step {
    /// Appends a number of events with one entity and one fact.
    Append(usize, usize, usize),
    /// Fills the segment, so that no compaction joins it with the next.
    Fill,
    /// Hides the oldest events of a fact, as a retention rule does.
    Expire(usize, u64),
    /// Deletes the oldest events of a fact.
    Delete(usize, u64),
    Compact,
}

fn hide(store: &Store, fact: usize, limit: u64, removal: &Removal) {
    let filter = Filter { fact: Some(vec![FACTS[fact].into()]), ..Filter::default() };
    let spec = ReadSpec { limit: Some(limit), ..ReadSpec::new(Subject::Query(vec![filter])) };
    let nothing = packed(&[], &AppendOptions::default());
    store.delete(&store.read(spec).unwrap(), removal, nothing).unwrap();
}

fn take(store: &Store, step: &Step) {
    match *step {
        Step::Append(entity, fact, count) => {
            for _ in 0..count {
                let id = Some((u128::from(store.next_position()) + 1).to_be_bytes());
                append(store, &[NewEvent { id, ..event(ENTITIES[entity], FACTS[fact], b"x") }])
                    .unwrap();
            }
        }
        Step::Fill => {
            for _ in 0..2 {
                append(store, &[event("filler", "filled", &vec![1; 600_000])]).unwrap();
            }
        }
        Step::Expire(fact, limit) => hide(store, fact, limit, &Removal::Expire("old".to_owned())),
        Step::Delete(fact, limit) => hide(store, fact, limit, &Removal::Delete),
        Step::Compact => drop(store.compact(Compaction::All, false, &Unobserved).unwrap()),
    }
}

/// Checks that every way to the events of an entity finds those that a scan finds.
fn check(store: &Store) {
    let seen = all(store).unwrap();
    for entity in ENTITIES {
        let own: Vec<&BatchEvent> = seen.iter().filter(|one| one.entity == entity).collect();
        let spec = ReadSpec::new(Subject::Stream(entity.to_owned()));
        let forwards = read(store, spec.clone()).unwrap();
        assert_eq!(forwards.iter().collect::<Vec<_>>(), own);
        let backwards = read(store, ReadSpec { backwards: true, ..spec }).unwrap();
        assert_eq!(backwards.iter().rev().collect::<Vec<_>>(), own);
        let latest = store.latest(entity).unwrap().map(Batch::new);
        let latest = latest.map(|batch| batch.events(&store.source()).unwrap()[0].position);
        assert_eq!(latest, own.last().map(|one| one.position));
        let end = store.next_position();
        for one in own {
            append(store, &[NewEvent { id: Some(one.id), ..event(entity, &one.fact, b"x") }])
                .unwrap();
            assert_eq!(store.next_position(), end, "the id at {} is known", one.position);
        }
    }
}

fn run(steps: &[Step]) {
    let (store, fs) = open(&Files::new()).unwrap();
    for step in steps.iter().chain([&Step::Compact]) {
        take(&store, step);
    }
    check(&store);
    store.close().unwrap();
    let mut files = Files::new();
    snapshot(&*fs, &root(), &mut files);
    let (store, _) = open(&files).unwrap();
    check(&store);
    assert_eq!(verify(&store).damage, []);
}

#[test]
fn a_stream_goes_on_before_a_segment_whose_first_events_of_it_were_removed() {
    use Step::{Append, Expire, Fill};
    run(&[Append(0, 0, 1), Fill, Append(0, 1, 4), Fill, Expire(1, 3)]);
    run(&[Append(0, 0, 1), Fill, Append(0, 1, 4), Fill, Expire(1, 4)]);
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        8 => (0..3_usize, 0..3_usize, 1..5_usize).prop_map(|(entity, fact, count)| Step::Append(entity, fact, count)),
        2 => Just(Step::Fill),
        3 => (1..3_usize, 1..20_u64).prop_map(|(fact, limit)| Step::Expire(fact, limit)),
        1 => (0..3_usize, 1..20_u64).prop_map(|(fact, limit)| Step::Delete(fact, limit)),
        1 => Just(Step::Compact),
    ]
}

proptest! {
    #![proptest_config(common::seeded::cases(16))]

    #[test]
    fn whatever_is_compacted_streams_have_the_events_of_a_scan(steps in vec(step(), 10..40)) {
        run(&steps);
    }
}

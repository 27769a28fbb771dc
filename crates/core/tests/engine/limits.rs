//! A query with a limit gives the first events of the whole answer, however far it has to search.

use std::sync::LazyLock;

use proptest::prelude::*;
use tetralog_core::{
    AppendOptions, BatchEvent, Compaction, Filter, NewEvent, Pattern, ReadSpec, Removal, Store,
    StoreOptions, Subject, Unobserved,
};

use crate::common::{self, all, append, event, read, relaxed};

const EVENTS: u32 = 30_000;
/// Prefixes of entities: common, sparse, rare, only at the start, only at the end, absent, and of all.
const PREFIXES: [&str; 8] = ["cart:", "cart:1", "user:", "admin:", "early:", "late:", "none:", ""];
const FACTS: [&str; 5] = ["added", "removed", "paid", "lost", "none"];

fn entity_of(nth: u32) -> String {
    match nth {
        ..2000 if nth.is_multiple_of(2) => format!("early:{nth}"),
        28_000.. if nth.is_multiple_of(3) => format!("late:{nth}"),
        _ if nth % 4001 == 7 => format!("admin:{}", nth % 3),
        _ if nth % 13 == 1 => format!("user:{}", nth % 5),
        _ => format!("cart:{}", nth / 2),
    }
}

fn fact_of(nth: u32) -> &'static str {
    match nth {
        _ if nth % 5003 == 11 => "lost",
        _ if nth % 97 == 5 => "paid",
        _ if nth % 7 == 3 => "removed",
        _ => "added",
    }
}

fn fill(store: &Store) {
    for first in (0..EVENTS).step_by(500) {
        let entities: Vec<_> = (first..first + 500).map(entity_of).collect();
        let events: Vec<_> = (first..)
            .zip(&entities)
            .map(|(nth, entity)| NewEvent {
                tags: if nth % 11 == 0 { vec!["marked"] } else { Vec::new() },
                ..event(entity, fact_of(nth), b"1")
            })
            .collect();
        append(store, &events).unwrap();
    }
}

fn delete(store: &Store, filter: Filter) {
    let reading = store.read(ReadSpec::new(Subject::Query(vec![filter]))).unwrap();
    store
        .delete(&reading, &Removal::Delete, common::packed(&[], &AppendOptions::default()))
        .unwrap();
}

fn of_prefix(prefix: &str) -> Filter {
    Filter { entity: Some(vec![Pattern::Prefix(prefix.into())]), ..Filter::default() }
}

fn of_fact(fact: &str) -> Filter {
    Filter { fact: Some(vec![fact.into()]), ..Filter::default() }
}

/// Stores with their events: in one tail, in several files, and with purged and deleted events.
static STORES: LazyLock<[(Store, Vec<BatchEvent>); 3]> = LazyLock::new(|| {
    [0, 1, 2].map(|kind| {
        let small = StoreOptions { segment_max_bytes: 1 << 20, ..relaxed() };
        let store = Store::memory(if kind == 0 { relaxed() } else { small }).unwrap();
        fill(&store);
        if kind == 2 {
            delete(&store, of_prefix("cart:2"));
            store.compact(Compaction::All, false, &Unobserved).unwrap();
            delete(&store, of_prefix("cart:14"));
            delete(&store, of_fact("removed"));
        }
        let events = all(&store).unwrap();
        (store, events)
    })
});

fn filter() -> impl Strategy<Value = Filter> {
    let prefix = proptest::sample::select(&PREFIXES[..]);
    let pattern = prop_oneof![
        4 => prefix.prop_map(|prefix| Pattern::Prefix(prefix.into())),
        1 => Just(Pattern::glob("*:1?").unwrap()),
        1 => Just(Pattern::from("user:3")),
    ];
    let facts = proptest::collection::vec(proptest::sample::select(&FACTS[..]), 1..3);
    (
        proptest::option::weighted(0.7, proptest::collection::vec(pattern, 1..3)),
        proptest::option::weighted(0.4, facts),
        proptest::bool::weighted(0.2),
    )
        .prop_map(|(entity, facts, is_marked)| Filter {
            entity,
            fact: facts.map(|facts| facts.into_iter().map(Pattern::from).collect()),
            tags_any: is_marked.then(|| vec!["marked".to_owned()]),
            ..Filter::default()
        })
}

fn matches(filter: &Filter, event: &BatchEvent) -> bool {
    let any = |patterns: Option<&Vec<Pattern>>, text: &str| {
        patterns.is_none_or(|all| all.iter().any(|pattern| pattern.matches(text)))
    };
    any(filter.entity.as_ref(), &event.entity)
        && any(filter.fact.as_ref(), &event.fact)
        && (filter.tags_any.is_none() || !event.tags.is_empty())
}

proptest! {
    #![proptest_config(common::seeded::cases(600))]

    #[test]
    fn a_limited_query_gives_what_looking_at_every_event_would(
        kind in 0..3_usize,
        filters in proptest::collection::vec(filter(), 1..3),
        backwards: bool,
        limit in proptest::sample::select(&[1, 2, 20, 200, 2000][..]),
        after in proptest::option::of(0..u64::from(EVENTS)),
    ) {
        let (store, events) = &STORES[kind];
        let is_wanted = |event: &&BatchEvent| {
            let is_beyond = |at| if backwards { event.position < at } else { event.position > at };
            after.is_none_or(is_beyond) && filters.iter().any(|filter| matches(filter, event))
        };
        let mut expected: Vec<u64> = events.iter().filter(is_wanted).map(|one| one.position).collect();
        if backwards {
            expected.reverse();
        }
        expected.truncate(limit as usize);
        let plain = ReadSpec::new(Subject::Query(filters));
        let spec = ReadSpec { backwards, limit: Some(limit), after, ..plain };
        let found: Vec<u64> = read(store, spec.clone()).unwrap().iter().map(|one| one.position).collect();
        prop_assert_eq!(&found, &expected);
        prop_assert_eq!(store.read(spec).unwrap().count().unwrap(), expected.len() as u64);
    }
}

#[test]
fn records_are_checked_for_a_common_prefix_and_only_a_few_in_vain_for_a_distant_one() {
    let (store, _) = &STORES[0];
    let touched = |prefix| {
        let plain = ReadSpec::new(Subject::Query(vec![of_prefix(prefix)]));
        let spec = ReadSpec { backwards: true, limit: Some(20), ..plain };
        store.read(spec).unwrap().explain().unwrap().records_touched
    };
    assert!((21..50).contains(&touched("cart:")), "{}", touched("cart:"));
    assert!((21..400).contains(&touched("early:")), "{}", touched("early:"));
}

//! Opening, lookups and a scan, on a store of 500,000 events that is in the page cache.

use std::cell::LazyCell;
use std::hint::black_box;
use std::ops::Range;
use std::time::{Duration, Instant};

use criterion::{Criterion, Throughput};
use tempfile::TempDir;
use tetralog_core::{ClockRange, Durability, Filter, Pattern, Store, StoreOptions, Subject};
use tetralog_workload::events::{ENTITIES, Numbers, look_at, shuffled_entities};
use tetralog_workload::reading::read;

use crate::events::{ENTITY_NAMES, Event, FACTS, SCOPES, Source, append, clock};
use crate::{group, new_directory};

const EVENTS: u64 = 500_000;
const EVENTS_IN_APPEND: usize = 1000;
const EVENTS_IN_CLOCK_RANGE: u64 = 100;

/// Chooses something to read at random, and says what the read must find.
type Lookup = fn(&Filled, &mut Numbers) -> (Subject, Found);

const LOOKUPS: [(&str, Lookup); 4] = [
    ("entity", |filled, numbers| {
        let entity = numbers.below(ENTITIES);
        (Subject::Stream(ENTITY_NAMES[entity].clone()), filled.by_entity[entity])
    }),
    ("fact", |filled, numbers| {
        let nth = numbers.below(FACTS.len());
        let fact = Some(vec![Pattern::from(&FACTS[nth])]);
        (Subject::Query(vec![Filter { fact, ..Filter::default() }]), filled.by_fact[nth])
    }),
    ("scope", |filled, numbers| {
        let nth = numbers.below(SCOPES.len());
        let scope = Some(vec![Pattern::from(&SCOPES[nth])]);
        (Subject::Query(vec![Filter { scope, ..Filter::default() }]), filled.by_scope[nth])
    }),
    ("clock", |_, numbers| {
        let first = numbers.below((EVENTS - EVENTS_IN_CLOCK_RANGE) as usize) as u64;
        let end = first + EVENTS_IN_CLOCK_RANGE;
        let [from, before] = [first, end].map(|number| Some(clock(number).to_vec()));
        let clock = Some(ClockRange { from, before, to: None });
        (Subject::Query(vec![Filter { clock, ..Filter::default() }]), Found::of(first..end))
    }),
];

pub fn measure(criterion: &mut Criterion) {
    // Criterion's filter may select none of these benchmarks.
    let filled = LazyCell::new(Filled::new);

    group(criterion, "open").bench_function("closed cleanly", |bencher| {
        let filled = &*filled;
        bencher.iter_custom(|count| (0..count).map(|_| filled.time_opening()).sum());
    });

    let store = LazyCell::new(|| filled.open());
    let mut lookups = group(criterion, "lookup");
    for (name, lookup) in LOOKUPS {
        let mut numbers = Numbers(2);
        lookups.bench_function(name, |bencher| {
            let store = &*store;
            bencher.iter(|| {
                let (subject, expected) = lookup(&filled, &mut numbers);
                assert_eq!(Found::read(store, subject), expected);
            });
        });
    }
    lookups.finish();

    let mut scans = group(criterion, "scan");
    scans.throughput(Throughput::Elements(EVENTS)).bench_function("all events", |bencher| {
        let (store, expected) = (&*store, Found::of(0..EVENTS));
        bencher.iter(|| assert_eq!(Found::read(store, Subject::All), expected));
    });
}

/// A summary of a read's events, by which its result is checked.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Found {
    count: u64,
    sum_of_positions: u64,
}

impl Found {
    fn add(&mut self, position: u64) {
        self.count += 1;
        self.sum_of_positions += position;
    }

    fn of(positions: Range<u64>) -> Self {
        Self { count: positions.end - positions.start, sum_of_positions: positions.sum() }
    }

    fn read(store: &Store, subject: Subject) -> Self {
        let mut found = Self::default();
        read(store, subject, |position, _, payload| {
            black_box(look_at(payload));
            found.add(position);
        });
        found
    }
}

/// A closed store, and the events that each entity, fact and scope has in it.
struct Filled {
    directory: TempDir,
    by_entity: Vec<Found>,
    by_fact: Vec<Found>,
    by_scope: Vec<Found>,
}

impl Filled {
    fn new() -> Self {
        let directory = new_directory();
        let options = StoreOptions { durability: Durability::None, ..StoreOptions::default() };
        let store = Store::open(directory.path(), options).unwrap();
        let [mut by_entity, mut by_fact, mut by_scope] =
            [ENTITIES, FACTS.len(), SCOPES.len()].map(|names| vec![Found::default(); names]);
        let (mut source, mut positions) = (Source::new(), 0..);
        for entities in shuffled_entities(EVENTS as usize).chunks(EVENTS_IN_APPEND) {
            let events: Vec<_> = entities.iter().map(|entity| source.event(*entity)).collect();
            append(&store, &events.iter().map(Event::borrowed).collect::<Vec<_>>());
            for (event, position) in events.iter().zip(&mut positions) {
                by_entity[event.entity].add(position);
                by_fact[event.fact].add(position);
                by_scope[event.scope].add(position);
            }
        }
        store.close().unwrap();
        Self { directory, by_entity, by_fact, by_scope }
    }

    fn open(&self) -> Store {
        Store::open(self.directory.path(), StoreOptions::default()).unwrap()
    }

    fn time_opening(&self) -> Duration {
        let started = Instant::now();
        let store = self.open();
        let elapsed = started.elapsed();
        assert_eq!(store.head().unwrap(), Some(EVENTS - 1));
        store.close().unwrap();
        elapsed
    }
}

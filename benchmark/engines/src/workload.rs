//! The same work for each engine, and checks that it was done.

use std::path::Path;
use std::sync::Barrier;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use tetralog_workload::events::{
    ENTITIES, Numbers, entity_name, entity_of, look_at, payload, shuffled_entities,
};

use crate::engine::{Engine, New};

/// Events of the store that is read: 100 of each entity, in random order.
const FULL: usize = 1_000_000;
/// Events that a store has before appends to it are measured.
const BEGUN: usize = 250_000;
/// Events of an append to the store that is read.
const FILLING: usize = 1000;
const BATCH: usize = 100;
const OPENINGS: usize = 5;
/// How long each rate is measured.
const TIME: Duration = Duration::from_secs(1);

/// A store under work, and what its callers know of it.
struct Work<E> {
    store: E,
    names: Vec<String>,
    /// Position of each entity's newest event.
    newest: Vec<AtomicU64>,
    events: AtomicU64,
}

impl<E: Engine> Work<E> {
    /// Opens a store, and learns from it what its callers would know.
    fn new(directory: &Path) -> Self {
        let work = Self {
            store: E::open(directory),
            names: (0..ENTITIES).map(entity_name).collect(),
            newest: (0..ENTITIES).map(|_| AtomicU64::new(0)).collect(),
            events: AtomicU64::new(0),
        };
        work.store.scan(&mut |position, _, bytes| {
            work.newest[entity_of(bytes).expect("it is whole")].store(position, Relaxed);
            work.events.fetch_add(1, Relaxed);
        });
        work
    }

    /// Appends so many events, to one entity after another.
    fn append_to_each(&self, events: usize) {
        for first in (0..events).step_by(BATCH) {
            self.append(&Vec::from_iter((first..first + BATCH).map(|event| event % ENTITIES)));
        }
    }

    /// Appends an event of each of these entities, at once.
    fn append(&self, entities: &[usize]) {
        let first = self.events.fetch_add(entities.len() as u64, Relaxed);
        let payloads: Vec<_> = (first..).zip(entities).map(|(n, e)| payload(*e, n)).collect();
        let names = entities.iter().map(|entity| &self.names[*entity]);
        let events: Vec<_> =
            names.zip(&payloads).map(|(entity, payload)| New { entity, payload }).collect();
        let last = self.store.append(&events);
        for (back, entity) in entities.iter().rev().enumerate() {
            self.newest[*entity].fetch_max(last - back as u64, Relaxed);
        }
    }

    /// Appends an event, unless the entity has one that its caller does not know.
    fn append_one(&self, entity: usize) {
        let number = self.events.fetch_add(1, Relaxed);
        let event = New { entity: &self.names[entity], payload: &payload(entity, number) };
        let known = self.newest[entity].load(Relaxed);
        let position = self.store.append_unless(&event, known).expect("nobody else appends to it");
        self.newest[entity].store(position, Relaxed);
    }

    /// Appends a second by so many callers, each to entities of its own.
    fn callers(&self, callers: usize) -> f64 {
        let (start, before) = (Barrier::new(callers + 1), self.events.load(Relaxed));
        let began = std::thread::scope(|scope| {
            for caller in 0..callers {
                let start = &start;
                scope.spawn(move || {
                    let mut numbers = Numbers(before + caller as u64);
                    start.wait();
                    let began = Instant::now();
                    while began.elapsed() < TIME {
                        self.append_one(numbers.below(ENTITIES / callers) * callers + caller);
                    }
                });
            }
            start.wait();
            Instant::now()
        });
        (self.events.load(Relaxed) - before) as f64 / began.elapsed().as_secs_f64()
    }

    /// Events a second, appended in batches by one caller.
    fn batches(&self) -> f64 {
        let mut numbers = Numbers(self.events.load(Relaxed));
        let mut entities = [0; BATCH];
        BATCH as f64
            * rate(|| {
                entities.fill_with(|| numbers.below(ENTITIES));
                self.append(&entities);
            })
    }

    /// Everything that was acknowledged is there, in order and whole, and a condition that does not hold is refused.
    fn check(&self) {
        let events = self.events.load(Relaxed);
        assert_eq!(self.store.count(), events);
        let (mut read, mut last) = (0, None);
        let mut newest = vec![0; ENTITIES];
        self.store.scan(&mut |position, _, bytes| {
            assert!(last.is_none_or(|last| position == last + 1));
            newest[entity_of(bytes).expect("it is whole")] = position;
            (read, last) = (read + 1, Some(position));
        });
        assert_eq!(read, events);
        for (entity, newest) in newest.into_iter().enumerate() {
            assert_eq!(newest, self.newest[entity].load(Relaxed));
        }
        for entity in (0..ENTITIES).step_by(ENTITIES / 10) {
            let (name, newest) = (&self.names[entity], self.newest[entity].load(Relaxed));
            let mut last = 0;
            self.store.read_entity(name, &mut |position, _, bytes| {
                assert_eq!(entity_of(bytes), Some(entity));
                last = position;
            });
            assert_eq!(last, newest);
            let event = New { entity: name, payload: &payload(entity, events) };
            assert_eq!(self.store.append_unless(&event, newest - 1), None);
        }
        assert_eq!(self.store.count(), events);
    }
}

/// How often a second something can be done.
fn rate(mut step: impl FnMut()) -> f64 {
    let (began, mut steps) = (Instant::now(), 0);
    while began.elapsed() < TIME {
        step();
        steps += 1;
    }
    f64::from(steps) / began.elapsed().as_secs_f64()
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

/// Makes the store that is read.
pub fn fill<E: Engine>(directory: &Path) {
    let work = Work::<E>::new(directory);
    shuffled_entities(FULL).chunks(FILLING).for_each(|entities| work.append(entities));
    work.check();
    work.store.close();
}

/// Makes the store that is appended to.
pub fn begin<E: Engine>(directory: &Path) {
    let work = Work::<E>::new(directory);
    work.append_to_each(BEGUN);
    work.store.close();
}

/// Appends a second by 1, 16 and 64 callers, and events a second in batches. The store grows from round to round, so
/// that what an engine does once in a while falls into some of them.
pub fn appends<E: Engine>(directory: &Path) -> [f64; 4] {
    let mut work = Work::<E>::new(directory);
    // Those who append have done so before.
    work.append_to_each(ENTITIES);
    let rates = [work.callers(1), work.callers(16), work.callers(64), work.batches()];
    work.store.close();
    work.store = E::open(directory);
    work.check();
    work.store.close();
    rates
}

/// Reads a second of one entity's events, events a second of a scan, and milliseconds to open the store, and to open
/// it and read the events of an entity.
pub fn reads<E: Engine>(directory: &Path) -> [f64; 4] {
    let name = |numbers: &mut Numbers| entity_name(numbers.below(ENTITIES));
    let (mut numbers, mut seen) = (Numbers(2), 0);
    let mut openings = [const { Vec::new() }; 2];
    for _ in 0..OPENINGS {
        let entity = name(&mut numbers);
        let began = Instant::now();
        let store = E::open(directory);
        openings[0].push(began.elapsed().as_secs_f64() * 1e3);
        store.read_entity(&entity, &mut |_, _, bytes| seen ^= look_at(bytes));
        openings[1].push(began.elapsed().as_secs_f64() * 1e3);
        store.close();
    }
    let store = E::open(directory);
    let entity = rate(|| {
        let mut events = 0;
        store.read_entity(&name(&mut numbers), &mut |_, _, bytes| {
            seen ^= look_at(bytes);
            events += 1;
        });
        assert_eq!(events, FULL / ENTITIES);
    });
    let scan = FULL as f64
        * rate(|| {
            let mut events = 0;
            store.scan(&mut |_, _, bytes| {
                seen ^= look_at(bytes);
                events += 1;
            });
            assert_eq!(events, FULL);
        });
    store.close();
    std::hint::black_box(seen);
    let [open, first_read] = openings.map(median);
    [entity, scan, open, first_read]
}

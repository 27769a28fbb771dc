//! Appends to random entities, with and without a sync. Each event has an expected version.

use std::thread;
use std::time::Duration;

use criterion::{Criterion, Throughput};
use tempfile::TempDir;
use tetralog_core::{Durability, Store, StoreOptions};
use tetralog_workload::events::{ENTITIES, Numbers};

use crate::events::{Event, Source, append};
use crate::{group, new_directory, time};

pub fn measure(criterion: &mut Criterion) {
    let mut group = group(criterion, "append");
    let cases = [
        ("synced/1 event", Durability::Sync, 1, 1),
        ("synced/1000 events", Durability::Sync, 1, 1000),
        ("synced/64 threads", Durability::Sync, 64, 1),
        ("unsynced/1 event", Durability::None, 1, 1),
        ("unsynced/1000 events", Durability::None, 1, 1000),
    ];
    for (name, durability, threads, events) in cases {
        let mut appender = None;
        group.throughput(Throughput::Elements((threads * events) as u64));
        group.bench_function(name, |bencher| {
            let appender = appender.get_or_insert_with(|| Appender::new(durability));
            bencher.iter_custom(|appends| appender.time(threads, appends as usize, events));
        });
        if let Some(appender) = appender {
            appender.close();
        }
    }
}

/// A store that grows from sample to sample, so that they include its indexing and new segments.
struct Appender {
    store: Store,
    source: Source,
    numbers: Numbers,
    appended: usize,
    _directory: TempDir,
}

impl Appender {
    fn new(durability: Durability) -> Self {
        let directory = new_directory();
        let options = StoreOptions { durability, ..StoreOptions::default() };
        let store = Store::open(directory.path(), options).unwrap();
        Self {
            store,
            source: Source::new(),
            numbers: Numbers(4),
            appended: 0,
            _directory: directory,
        }
    }

    /// Times threads that each make so many appends of so many events. The events are made beforehand.
    fn time(&mut self, threads: usize, appends: usize, events: usize) -> Duration {
        // Each thread has entities of its own, so that the expected versions hold.
        let mut event_of =
            |thread| self.source.event(self.numbers.below(ENTITIES / threads) * threads + thread);
        let owned: Vec<_> =
            (0..threads * appends * events).map(|nth| event_of(nth / (appends * events))).collect();
        let borrowed: Vec<_> = owned.iter().map(Event::borrowed).collect();
        self.appended += borrowed.len();
        time(|| {
            thread::scope(|scope| {
                for share in borrowed.chunks(appends * events) {
                    scope.spawn(|| share.chunks(events).for_each(|all| append(&self.store, all)));
                }
            });
        })
    }

    fn close(self) {
        assert_eq!(self.store.stats().unwrap().events, self.appended as u64);
        self.store.close().unwrap();
    }
}

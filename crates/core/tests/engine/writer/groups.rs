//! Group commit: the order of many callers, what shares a sync, and when readers see it.

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tetralog_core::fs::Fs;
use tetralog_core::{
    AppendOptions, Condition, Durability, Error, Expected, Filter, Outcome, OutcomeSink, Pattern,
    Store, StoreOptions, SubmissionBuilder, SystemHost,
};

use super::{Collector, faulty, submit_and_hold_its_sync, submit_one};
use crate::common::{all, append, event, expecting, small, verify};

#[derive(Debug, Default)]
struct Codes(Mutex<Vec<Option<&'static str>>>);

impl OutcomeSink for Codes {
    fn deliver(&self, outcomes: Vec<(u32, Outcome)>) {
        self.0
            .lock()
            .extend(outcomes.into_iter().map(|(_, one)| one.err().map(|error| error.code())));
    }
}

#[test]
fn a_refusal_never_arrives_before_the_event_it_is_about_can_be_read() {
    #[derive(Debug)]
    struct Checker(Arc<Store>, Arc<Collector>);
    impl OutcomeSink for Checker {
        fn deliver(&self, outcomes: Vec<(u32, Outcome)>) {
            for (_, outcome) in &outcomes {
                if let Err(Error::WrongExpectedVersion { actual, .. }) = outcome {
                    assert!(self.0.version("a").unwrap() >= *actual);
                }
            }
            self.1.deliver(outcomes);
        }
    }
    let store = Arc::new(Store::memory(small()).unwrap());
    let collector = Arc::new(Collector::default());
    let sink = Arc::new(Checker(Arc::clone(&store), Arc::clone(&collector)));
    let mut submission = SubmissionBuilder::new();
    for sequence in 0..100 {
        let none = AppendOptions { expected: Some(Expected::None), ..AppendOptions::default() };
        submission.push(sequence, &[event("a", "f", b"")], &none);
    }
    store.submit(submission.finish(), sink, false).unwrap();
    let outcomes = collector.wait(100);
    assert_eq!(outcomes.iter().filter(|(_, outcome)| outcome.is_ok()).count(), 1);
    let order: Vec<u32> = outcomes.iter().map(|(sequence, _)| *sequence).collect();
    assert_eq!(order, (0..100).collect::<Vec<u32>>(), "outcomes come in the order of the appends");
}

#[test]
fn expected_versions_serialize_concurrent_callers() {
    let store = Arc::new(Store::memory(small()).unwrap());
    let threads: Vec<_> = (0..4)
        .map(|_| {
            let store = Arc::clone(&store);
            std::thread::spawn(move || {
                let mut wins = 0;
                while wins < 50 {
                    let seen = store.version("counter").unwrap();
                    let expected = seen.map_or(Expected::None, Expected::Version);
                    match expecting(&store, &[event("counter", "increased", b"")], expected) {
                        Ok(receipt) => {
                            let next = seen.map_or(0, |version| version + 1);
                            assert_eq!(receipt.versions, Some((next, next)));
                            wins += 1;
                        }
                        Err(Error::WrongExpectedVersion { .. }) => {}
                        Err(error) => panic!("{error}"),
                    }
                }
            })
        })
        .collect();
    for thread in threads {
        thread.join().unwrap();
    }
    assert_eq!(store.version("counter").unwrap(), Some(199));
    let versions: Vec<u64> = all(&store).unwrap().iter().map(|e| e.version).collect();
    assert_eq!(versions, (0..200).collect::<Vec<u64>>());
}

#[test]
fn too_much_in_flight_is_refused_in_its_place() {
    let options = StoreOptions { max_in_flight_bytes: 1 << 20, ..small() };
    let store = Store::memory(options).unwrap();
    let payload = vec![0; 400_000];
    let mut submission = SubmissionBuilder::new();
    for sequence in 0..5 {
        submission.push(sequence, &[event("a", "f", &payload)], &AppendOptions::default());
    }
    let sink = Arc::new(Collector::default());
    store.submit(submission.finish(), Arc::clone(&sink) as Arc<dyn OutcomeSink>, false).unwrap();
    let outcomes = sink.wait(5);
    let codes: Vec<Option<&str>> =
        outcomes.iter().map(|(_, o)| o.as_ref().err().map(Error::code)).collect();
    assert_eq!(codes[..2], [None, None]);
    assert_eq!(codes[2..], [Some("ERR_OVERLOADED"); 3]);
    assert_eq!(all(&store).unwrap().len(), 2);
}

#[test]
fn relaxed_appends_are_synced_by_time_by_count_and_on_request() {
    let options = StoreOptions {
        durability: Durability::Interval,
        fsync_interval_ms: 20,
        fsync_event_count: 10,
        ..small()
    };
    let (store, _, _) = faulty(options);
    append(&store, &[event("a", "f", b"")]).unwrap();
    let deadline = Instant::now() + Duration::from_secs(5);
    while store.stats().unwrap().synced_position != Some(0) {
        assert!(Instant::now() < deadline, "the timer syncs");
        std::thread::sleep(Duration::from_millis(5));
    }
    let lazy = StoreOptions { durability: Durability::None, ..small() };
    let (store, _, _) = faulty(lazy);
    append(&store, &[event("a", "f", b"")]).unwrap();
    assert_eq!(store.stats().unwrap().synced_position, None);
    let strict = AppendOptions { durability: Some(Durability::Sync), ..AppendOptions::default() };
    store.append(&[event("a", "f", b"")], &strict).unwrap();
    assert_eq!(store.stats().unwrap().synced_position, Some(1));
    append(&store, &[event("a", "f", b"")]).unwrap();
    store.sync().unwrap();
    assert_eq!(store.stats().unwrap().synced_position, Some(2));
    let payload = vec![0; 1 << 20];
    for _ in 0..20 {
        append(&store, &[event("a", "f", &payload)]).unwrap();
    }
    assert!(store.stats().unwrap().synced_position > Some(2), "never far beyond the last sync");
}

#[test]
fn what_comes_while_a_group_is_synced_shares_the_next_sync() {
    let (store, faults, _) = faulty(small());
    let sink = Arc::new(Collector::default());
    submit_and_hold_its_sync(&store, &faults, &sink);
    let before = faults.syncs.load(Ordering::SeqCst);
    for sequence in 1..=10 {
        submit_one(&store, sequence, &sink);
    }
    assert!(sink.outcomes.lock().is_empty(), "nothing is acknowledged before it is synced");
    assert_eq!(store.head().unwrap(), None, "nor is it seen");
    faults.gate.set(false);
    let order: Vec<u32> = sink.wait(11).iter().map(|(sequence, _)| *sequence).collect();
    assert_eq!(order, (0..=10).collect::<Vec<u32>>());
    assert_eq!(faults.syncs.load(Ordering::SeqCst), before + 1);
    assert_eq!(store.head().unwrap(), Some(10));
}

#[test]
fn a_reader_beside_the_writer_sees_nothing_that_is_not_acknowledged_yet() {
    let (store, faults, inner) = faulty(small());
    append(&store, &[event("a", "f", b"")]).unwrap();
    let open_reader = || {
        let options = StoreOptions { read_only: true, ..small() };
        let fs = Arc::clone(&inner) as Arc<dyn Fs>;
        Store::open_with(fs, Arc::new(SystemHost), "/store".into(), options).unwrap()
    };
    let reader = open_reader();
    let sink = Arc::new(Collector::default());
    submit_and_hold_its_sync(&store, &faults, &sink);
    assert_eq!(reader.head().unwrap(), Some(0), "by one that follows");
    assert_eq!(open_reader().head().unwrap(), Some(0), "by one that is opened now");
    faults.gate.set(false);
    sink.wait(1);
    assert_eq!(reader.head().unwrap(), Some(1));
}

#[test]
fn what_is_announced_and_does_not_come_holds_nothing_up() {
    let (store, _, _) = faulty(small());
    let sink = Arc::new(Collector::default());
    for sequence in 0..20 {
        let mut submission = SubmissionBuilder::new();
        submission.push(sequence, &[event("a", "f", b"")], &AppendOptions::default());
        let own = Arc::clone(&sink) as Arc<dyn OutcomeSink>;
        store.submit(submission.finish(), own, true).unwrap();
        sink.wait(sequence as usize + 1);
    }
    assert_eq!(store.head().unwrap(), Some(19));
}

#[test]
fn an_empty_submission_has_no_outcome_and_is_refused_by_nobody() {
    let store = Store::memory(small()).unwrap();
    let sink = Arc::new(Collector::default());
    for more in [true, false] {
        store.submit(Vec::new(), Arc::clone(&sink) as Arc<dyn OutcomeSink>, more).unwrap();
    }
    append(&store, &[event("a", "f", b"")]).unwrap();
    assert!(sink.outcomes.lock().is_empty());
}

#[test]
fn callers_who_append_again_when_they_are_answered_stay_together() {
    /// Has another thread append again for each caller that is answered.
    #[derive(Debug)]
    struct Callers(std::sync::mpsc::Sender<Vec<u32>>);
    impl OutcomeSink for Callers {
        fn deliver(&self, outcomes: Vec<(u32, Outcome)>) {
            let _ = self.0.send(outcomes.into_iter().map(|(caller, _)| caller).collect());
        }
        fn answers(&self) -> bool {
            true
        }
    }
    const CALLERS: u32 = 8;
    const ROUNDS: u32 = 200;
    let (store, faults, _) = faulty(small());
    let (outcomes, answered) = std::sync::mpsc::channel();
    let sink: Arc<dyn OutcomeSink> = Arc::new(Callers(outcomes));
    let submit = |callers: &[u32]| {
        let mut submission = SubmissionBuilder::new();
        for caller in callers {
            submission.push(*caller, &[event("a", "f", b"")], &AppendOptions::default());
        }
        store.submit(submission.finish(), Arc::clone(&sink), false).unwrap();
    };
    let before = faults.syncs.load(Ordering::SeqCst);
    (0..CALLERS).for_each(|caller| submit(&[caller]));
    let mut done = 0;
    while done < CALLERS * ROUNDS {
        let callers = answered.recv_timeout(Duration::from_secs(10)).unwrap();
        done += callers.len() as u32;
        submit(&callers);
    }
    let syncs = faults.syncs.load(Ordering::SeqCst) - before;
    assert!(syncs <= u64::from(CALLERS * ROUNDS) / 2, "{syncs} syncs for {done} appends");
    store.close().unwrap();
}

#[test]
fn a_relaxed_append_does_not_wait_for_a_sync_beside_it() {
    let options =
        StoreOptions { durability: Durability::Interval, fsync_event_count: 1, ..small() };
    let (store, faults, _) = faulty(options);
    faults.gate.set(true);
    for _ in 0..10 {
        append(&store, &[event("a", "f", b"")]).unwrap();
    }
    assert_eq!(store.head().unwrap(), Some(9));
    assert_eq!(store.stats().unwrap().synced_position, None);
    faults.gate.set(false);
    store.sync().unwrap();
    assert_eq!(store.stats().unwrap().synced_position, Some(9));
}

#[test]
fn a_waiting_caller_does_the_work_itself_when_nobody_is_at_it() {
    let (store, faults, _) = faulty(small());
    // The threads may still be looking for work; they never take what is not queued.
    append(&store, &[event("a", "f", b"")]).unwrap();
    assert_eq!(*faults.last_writer.lock(), Some(std::thread::current().id()));
}

#[test]
fn callers_that_wait_and_callers_that_do_not_keep_one_order() {
    let store = Arc::new(Store::memory(small()).unwrap());
    let sink = Arc::new(Collector::default());
    let waiting = {
        let store = Arc::clone(&store);
        std::thread::spawn(move || {
            for nth in 0..500 {
                let receipt = append(&store, &[event("w", "f", b"")]).unwrap();
                assert_eq!(receipt.versions, Some((nth, nth)));
            }
        })
    };
    for sequence in 0..500 {
        let mut submission = SubmissionBuilder::new();
        submission.push(sequence, &[event("s", "f", b"")], &AppendOptions::default());
        store
            .submit(submission.finish(), Arc::clone(&sink) as Arc<dyn OutcomeSink>, false)
            .unwrap();
    }
    let outcomes = sink.wait(500);
    waiting.join().unwrap();
    for (nth, (sequence, outcome)) in outcomes.into_iter().enumerate() {
        assert_eq!(sequence as usize, nth);
        assert_eq!(outcome.unwrap().versions, Some((nth as u64, nth as u64)));
    }
    assert_eq!(all(&store).unwrap().len(), 1000);
    assert!(verify(&store).ok);
}

#[test]
fn a_steady_stream_of_appends_does_not_starve_a_health_check() {
    for durability in [Durability::None, Durability::Sync] {
        let (store, faults, _) = faulty(StoreOptions { durability, ..StoreOptions::default() });
        faults.slow_segments.store(true, Ordering::SeqCst);
        let is_done = AtomicBool::new(false);
        let probed = std::thread::scope(|scope| {
            let appending = scope.spawn(|| {
                while !is_done.load(Ordering::SeqCst) {
                    append(&store, &[event("a", "f", b"")]).unwrap();
                }
            });
            let probed = (0..20).try_for_each(|_| {
                let before = store.head().unwrap();
                while store.head().unwrap() == before && !appending.is_finished() {
                    std::thread::sleep(Duration::from_millis(1));
                }
                store.probe_writer()
            });
            is_done.store(true, Ordering::SeqCst);
            probed
        });
        assert_matches!(probed, Ok(()), "{durability:?}");
    }
}

#[test]
fn a_condition_on_entities_sees_the_events_of_its_own_group() {
    let store = Store::memory(StoreOptions::default()).unwrap();
    append(&store, &[event("a", "f", b"")]).unwrap();
    let unless = |entities: &[&str], fact: &str, after| {
        let entity = entities.iter().map(|name| Pattern::Exact((*name).to_owned())).collect();
        let filter =
            Filter { entity: Some(entity), fact: Some(vec![fact.into()]), ..Filter::default() };
        AppendOptions {
            unless: vec![Condition { filters: vec![filter], after }],
            ..AppendOptions::default()
        }
    };
    let appends = [
        ("a", unless(&["a", "b"], "f", Some(0)), None),
        ("b", unless(&["b", "a"], "f", Some(0)), Some("ERR_CONDITION_FAILED")),
        ("b", unless(&["a"], "other", None), None),
        ("c", unless(&["b"], "f", Some(2)), None),
        ("c", unless(&["new"], "f", Some(4)), Some("ERR_POSITION_AHEAD")),
        ("c", unless(&["c"], "f", None), Some("ERR_CONDITION_FAILED")),
    ];
    let mut submission = SubmissionBuilder::new();
    for (entity, options, _) in &appends {
        submission.push(0, &[event(entity, "f", b"")], options);
    }
    let codes = Arc::new(Codes::default());
    store.submit(submission.finish(), Arc::clone(&codes) as _, false).unwrap();
    store.sync().unwrap();
    assert_eq!(*codes.0.lock(), appends.map(|(.., code)| code));
}

//! Followers that wait for events are woken by those that they want, and by no others.

use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};
use std::time::Duration;

use tetralog_core::{
    AppendOptions, Filter, NewEvent, Outcome, OutcomeSink, Pattern, ReadSpec, Store, StoreOptions,
    Subject,
};

fn event<'a>(entity: &'a str, fact: &'a str, tags: &'a [&'a str]) -> NewEvent<'a> {
    NewEvent { entity, fact, scope: "org:acme/eng", tags: tags.to_vec(), ..NewEvent::default() }
}

fn append(store: &Store, events: &[NewEvent<'_>]) {
    store.append(events, &AppendOptions::default()).unwrap();
}

/// The events that a follower waits for after all events so far.
fn later(store: &Store, subject: Subject) -> ReadSpec {
    let after = store.next_position().checked_sub(1);
    ReadSpec { follows: true, after, ..ReadSpec::new(subject) }
}

fn wanted() -> Vec<(Subject, bool)> {
    let exact = |text: &str| Some(vec![Pattern::Exact(text.to_owned())]);
    let names = |names: &[&str]| Some(names.iter().map(|name| (*name).to_owned()).collect());
    let filters = [
        (Filter { entity: exact("a"), ..Filter::default() }, true),
        (Filter { entity: exact("b"), ..Filter::default() }, false),
        (Filter { entity: exact("a"), fact: exact("other"), ..Filter::default() }, false),
        (Filter { entity: Some(vec![Pattern::entity("a*")]), ..Filter::default() }, true),
        (Filter { fact: Some(vec!["other".into(), "placed".into()]), ..Filter::default() }, true),
        (Filter { scope: exact("org:acme/eng"), ..Filter::default() }, true),
        (Filter { scope: exact("org:acme"), ..Filter::default() }, false),
        (Filter { tags_all: names(&["vip", "new"]), ..Filter::default() }, true),
        (Filter { tags_all: names(&["vip", "old"]), ..Filter::default() }, false),
        (Filter { tags_any: names(&["old", "new"]), ..Filter::default() }, true),
    ];
    let queries = filters.map(|(filter, wants)| (Subject::Query(vec![filter]), wants));
    queries.into_iter().chain([(Subject::All, true)]).collect()
}

#[test]
fn a_follower_is_woken_if_and_only_if_it_wants_the_event() {
    let store = Store::memory(StoreOptions::default()).unwrap();
    let followers = store.followers();
    append(&store, &[event("a", "placed", &["new", "vip"])]);
    let mut woken = Vec::new();
    for (id, (subject, wants)) in (0..).zip(wanted()) {
        assert_eq!(followers.wait_for_events(id, &later(&store, subject)).unwrap(), Some(1));
        woken.extend(wants.then_some(id));
    }
    assert_eq!(followers.woken().unwrap().unwrap().ids, []);
    append(&store, &[event("c", "shipped", &[]), event("a", "placed", &["new", "vip"])]);
    let mut found = followers.woken().unwrap().unwrap();
    found.ids.sort_unstable();
    assert_eq!((found.ids, found.next), (woken, 3));
    append(&store, &[event("c", "shipped", &[])]);
    let found = followers.woken().unwrap().unwrap();
    assert_eq!((found.ids, found.next), (Vec::new(), 4));
}

#[test]
fn a_follower_does_not_wait_if_something_is_there_for_it() {
    let store = Store::memory(StoreOptions::default()).unwrap();
    let followers = store.followers();
    for (subject, wants) in wanted() {
        let spec = later(&store, subject);
        append(&store, &[event("a", "placed", &["new", "vip"]), event("c", "shipped", &[])]);
        let waits = followers.wait_for_events(0, &spec).unwrap();
        assert_eq!(waits, (!wants).then(|| store.next_position()), "{spec:?}");
        followers.stop_waiting(0);
    }
}

#[test]
fn a_follower_that_has_stopped_waiting_is_not_woken() {
    let store = Store::memory(StoreOptions::default()).unwrap();
    let followers = store.followers();
    for id in 0..3 {
        followers.wait_for_events(id, &later(&store, Subject::All)).unwrap();
    }
    followers.stop_waiting(1);
    append(&store, &[event("a", "placed", &[])]);
    let mut ids = followers.woken().unwrap().unwrap().ids;
    ids.sort_unstable();
    assert_eq!(ids, [0, 2]);
}

#[derive(Debug)]
struct Told(Sender<usize>);

impl OutcomeSink for Told {
    fn deliver(&self, outcomes: Vec<(u32, Outcome)>) {
        self.0.send(outcomes.len()).unwrap();
    }
}

/// Opens a store with an event twice: for writing, and as another process reads it.
fn writer_and_reader(directory: &Path) -> (Store, Store) {
    let writer = Store::open(directory, StoreOptions::default()).unwrap();
    append(&writer, &[event("a", "placed", &[])]);
    let options = StoreOptions { read_only: true, ..StoreOptions::default() };
    let reader = Store::open(directory, options).unwrap();
    (writer, reader)
}

#[test]
fn a_read_only_store_is_told_each_time_that_its_writer_has_published() {
    let directory = tempfile::tempdir().unwrap();
    let (writer, reader) = writer_and_reader(directory.path());
    let followers = reader.followers();
    let (sender, told) = channel();
    let sink = Arc::new(Told(sender));
    for next in 2..5 {
        assert_eq!(reader.head().unwrap(), Some(next - 2));
        followers.watch(Arc::clone(&sink) as _).unwrap();
        append(&writer, &[event("a", "placed", &[])]);
        assert_eq!(told.recv().unwrap(), 0);
        assert_eq!(reader.next_position(), next);
    }
    reader.close().unwrap();
    writer.close().unwrap();
}

#[test]
fn a_follower_of_another_process_learns_of_events_that_a_read_has_seen_before() {
    let directory = tempfile::tempdir().unwrap();
    let (writer, reader) = writer_and_reader(directory.path());
    let followers = reader.followers();
    let (sender, told) = channel();
    let sink = Arc::new(Told(sender));
    for head in 0..3 {
        let waits = followers.wait_for_events(1, &later(&reader, Subject::All)).unwrap();
        assert_eq!(waits, Some(head + 1));
        append(&writer, &[event("a", "placed", &[])]);
        assert_eq!(reader.head().unwrap(), Some(head + 1));
        followers.watch(Arc::clone(&sink) as _).unwrap();
        told.recv_timeout(Duration::from_secs(30)).unwrap();
        assert_eq!(followers.woken().unwrap().unwrap().ids, [1]);
    }
    reader.close().unwrap();
    writer.close().unwrap();
}

#[test]
fn each_listener_is_told_of_a_commit_and_gets_its_own_followers() {
    let store = Store::memory(StoreOptions::default()).unwrap();
    append(&store, &[event("c", "shipped", &[])]);
    let listeners = [store.followers(), store.followers()];
    let (sender, told) = channel();
    for (followers, entity) in listeners.iter().zip(["a", "b"]) {
        let only = Filter { entity: Some(vec![Pattern::entity(entity)]), ..Filter::default() };
        followers.wait_for_events(1, &later(&store, Subject::Query(vec![only]))).unwrap();
        followers.watch(Arc::new(Told(sender.clone()))).unwrap();
    }
    assert!(told.try_recv().is_err());
    append(&store, &[event("b", "placed", &[])]);
    assert_eq!(told.try_iter().count(), 2);
    assert_eq!(
        listeners.map(|followers| followers.woken().unwrap().unwrap().ids),
        [vec![], vec![1]]
    );
}

#[test]
fn one_event_wakes_the_followers_of_every_listener() {
    let store = Store::memory(StoreOptions::default()).unwrap();
    let listeners = [store.followers(), store.followers()];
    for followers in &listeners {
        followers.wait_for_events(1, &later(&store, Subject::All)).unwrap();
    }
    append(&store, &[event("a", "placed", &[])]);
    assert_eq!(listeners.map(|followers| followers.woken().unwrap().unwrap().ids), [[1], [1]]);
}

//! Deletions: what they hide, from whom, and what survives them.

use std::assert_matches;
use std::path::Path;

use tetralog_core::{
    AppendOptions, Batch, BatchEvent, Compaction, Condition, Coordinate, Deleted, Entities, Error,
    Expected, Field, Filter, FilterField, JsonMatch, MetadataKind, NewEvent, Pattern, ReadSpec,
    Removal, Result, Store, StoreOptions, Subject, Unobserved, used_length,
};

use crate::common::{
    self, all, append, copy_dir, delete_derived, event, expecting, packed, query, small, stream,
    verify,
};

fn delete_with(store: &Store, spec: ReadSpec, append: Vec<u8>) -> Result<Deleted> {
    store.delete(&store.read(spec)?, &Removal::Delete, append)
}

fn delete(store: &Store, subject: Subject) -> Result<Deleted> {
    delete_with(store, ReadSpec::new(subject), packed(&[], &AppendOptions::default()))
}

fn entity(name: &str) -> Subject {
    Subject::Stream(name.to_owned())
}

fn fact(name: &str) -> Filter {
    Filter { fact: Some(vec![name.into()]), ..Filter::default() }
}

fn positions(events: &[BatchEvent]) -> Vec<u64> {
    events.iter().map(|event| event.position).collect()
}

/// Appends events of `a` and `b` in turn, each append on its own.
fn filled(store: &Store, count: usize) {
    for nth in 0..count {
        append(store, &[event(["a", "b"][nth % 2], ["even", "odd"][nth / 2 % 2], b"x")]).unwrap();
    }
}

#[test]
fn deleted_events_leave_every_answer_and_keep_their_places() {
    let store = Store::memory(StoreOptions::default()).unwrap();
    filled(&store, 8);
    let deleted = delete(&store, entity("a")).unwrap();
    assert_eq!((deleted.events, deleted.entities), (4, 1));
    assert_eq!(positions(&all(&store).unwrap()), [1, 3, 5, 7]);
    assert_eq!(stream(&store, "a").unwrap(), []);
    assert_eq!(positions(&query(&store, vec![fact("even")]).unwrap()), [1, 5]);
    let count = |subject| store.read(ReadSpec::new(subject)).unwrap().count().unwrap();
    assert_eq!(count(Subject::All), 4);
    assert_eq!(count(entity("a")), 0);
    assert_eq!(count(Subject::Query(vec![fact("odd")])), 2);
    assert_eq!(
        count(Subject::Names { of: Coordinate::Entity, prefix: String::new(), after: None }),
        1
    );
    assert_eq!(store.version("a").unwrap(), None);
    assert_eq!(store.latest("a").unwrap(), None);
    assert_eq!(store.event(0).unwrap(), None);
    let stats = store.stats().unwrap();
    assert_eq!((stats.events, stats.entities, stats.head), (4, 1, Some(7)));
    let receipt = expecting(&store, &[event("a", "again", b"")], Expected::None).unwrap();
    assert_eq!((receipt.positions, receipt.versions), (Some((8, 8)), Some((4, 4))));
    assert_eq!(store.stats().unwrap().entities, 2);
    assert!(verify(&store).ok);
}

#[test]
fn a_decision_that_depends_on_a_deleted_newest_event_fails() {
    let store = Store::memory(StoreOptions::default()).unwrap();
    filled(&store, 8);
    let newest = ReadSpec { from: Some(3), ..ReadSpec::new(entity("a")) };
    delete_with(&store, newest, packed(&[], &AppendOptions::default())).unwrap();
    let next = [event("a", "next", b"")];
    match expecting(&store, &next, Expected::Version(3)) {
        Err(Error::WrongExpectedVersion { actual, .. }) => assert_eq!(actual, Some(2)),
        other => panic!("{other:?}"),
    }
    assert_eq!(expecting(&store, &next, Expected::Version(2)).unwrap().versions, Some((4, 4)));
}

#[test]
fn conditions_pass_over_deleted_events() {
    let store = Store::memory(StoreOptions::default()).unwrap();
    filled(&store, 8);
    let condition = Condition { filters: vec![fact("even")], after: None };
    let options = AppendOptions { unless: vec![condition], ..AppendOptions::default() };
    let next = [event("c", "next", b"")];
    assert_matches!(store.append(&next, &options), Err(Error::ConditionFailed { position: 0, .. }));
    delete(&store, Subject::Query(vec![fact("even")])).unwrap();
    store.append(&next, &options).unwrap();
}

#[test]
fn a_deletion_and_its_events_are_one_commit_and_a_retry_deletes_nothing_more() {
    let store = Store::memory(StoreOptions::default()).unwrap();
    filled(&store, 8);
    let tombstone = NewEvent { id: Some([9; 16]), ..event("log", "erased", b"a") };
    let by_entity = vec![("a".to_owned(), Expected::Version(3))];
    let options = AppendOptions { expected_by_entity: by_entity, ..AppendOptions::default() };
    let commit = packed(&[tombstone], &options);
    let first = delete_with(&store, ReadSpec::new(entity("a")), commit.clone()).unwrap();
    assert_eq!(positions(&stream(&store, "log").unwrap()), [8]);
    append(&store, &[event("a", "new", b"")]).unwrap();
    let again = delete_with(&store, ReadSpec::new(entity("a")), commit).unwrap();
    assert_eq!(again, first, "the answer of the first call");
    assert_eq!(positions(&stream(&store, "a").unwrap()), [9], "the new event is still there");
    let refused = delete_with(&store, ReadSpec::new(entity("a")), packed(&[], &options));
    assert_matches!(refused, Err(Error::WrongExpectedVersion { actual: Some(4), .. }));
}

#[test]
fn an_undone_deletion_shows_only_what_no_other_one_covers() {
    let store = Store::memory(StoreOptions::default()).unwrap();
    filled(&store, 8);
    let one = delete(&store, entity("a")).unwrap();
    let two = delete(&store, Subject::Query(vec![fact("even")])).unwrap();
    assert_eq!((two.events, two.entities), (2, 1), "others were hidden already");
    let undone = store.undelete(one.id).unwrap();
    assert_eq!((undone.events, undone.entities), (2, 1));
    assert_eq!(positions(&all(&store).unwrap()), [2, 3, 6, 7]);
    assert_matches!(store.undelete(one.id), Err(Error::InvalidArgument { .. }));
    store.undelete(two.id).unwrap();
    assert_eq!(positions(&all(&store).unwrap()), (0..8).collect::<Vec<_>>());
    assert_eq!(store.stats().unwrap().entities, 2);
}

#[test]
fn what_was_made_of_events_is_outdated_when_a_deletion_concerns_them() {
    let store = Store::memory(StoreOptions::default()).unwrap();
    filled(&store, 8);
    let changed =
        |spec: ReadSpec, since| store.is_changed_since(&store.read(spec).unwrap(), since).unwrap();
    let whole = |name| ReadSpec::new(entity(name));
    assert!(!changed(whole("a"), store.deletion_epoch()));
    let newest = ReadSpec { from: Some(2), ..whole("a") };
    let deleted = delete_with(&store, newest, packed(&[], &AppendOptions::default())).unwrap();
    assert!(changed(whole("a"), 0));
    assert!(!changed(ReadSpec { limit: Some(2), ..whole("a") }, 0), "older events are as before");
    assert!(!changed(whole("b"), 0));
    assert!(changed(ReadSpec::new(Subject::All), 0));
    store.undelete(deleted.id).unwrap();
    assert!(!changed(whole("a"), 0), "everything is as before");
    assert!(changed(whole("a"), 1));
    assert!(!changed(whole("a"), 2));
    assert!(changed(whole("a"), 3) && changed(whole("b"), 3), "the log is older");
    delete(&store, entity("b")).unwrap();
    assert!(changed(whole("b"), 0) && changed(whole("b"), 2));
    assert!(!changed(whole("a"), 2) && !changed(whole("b"), 3));
}

#[test]
fn what_was_made_of_a_query_is_outdated_only_by_deletions_of_events_that_it_may_match() {
    let store = Store::memory(StoreOptions::default()).unwrap();
    filled(&store, 8);
    let query = |filter| ReadSpec::new(Subject::Query(vec![filter]));
    let changed =
        |spec: ReadSpec, since| store.is_changed_since(&store.read(spec).unwrap(), since).unwrap();
    let of = |name| Filter { entity: Some(vec![Pattern::entity(name)]), ..Filter::default() };
    let even = delete(&store, Subject::Query(vec![fact("even")])).unwrap();
    assert!(changed(query(fact("even")), 0) && changed(query(Filter::default()), 0));
    assert!(!changed(query(fact("odd")), 0) && !changed(query(of("c")), 0));
    assert!(!changed(ReadSpec { as_of: Some(0), ..query(fact("even")) }, 0), "older than all");
    assert!(changed(query(fact("odd")), 9), "the log is older");
    store.undelete(even.id).unwrap();
    assert!(!changed(query(fact("even")), 0), "everything is as before");
    delete(&store, entity("a")).unwrap();
    store.compact(Compaction::All, false, &Unobserved).unwrap();
    assert!(changed(query(fact("none")), 0), "nobody knows what was removed");
    assert!(changed(query(of("a")), 0) && !changed(query(of("b")), 0));
}

#[test]
fn redacted_events_stay_without_payload_and_metadata_or_some_members_of_them() {
    let store = Store::memory(StoreOptions::default()).unwrap();
    let json = br#"{"name": "Ada", "city": "London"}"#;
    let customer = NewEvent {
        entity: "customer",
        fact: "moved",
        content_type: "application/json",
        payload: json,
        metadata_kind: MetadataKind::Json,
        metadata: br#"{"name": "Ada"}"#,
        tags: vec!["vip"],
        id: Some([7; 16]),
        ..NewEvent::default()
    };
    append(&store, std::slice::from_ref(&customer)).unwrap();
    append(&store, &[NewEvent { id: Some([8; 16]), ..customer }]).unwrap();
    let redact = |from, members: &[&str]| {
        let members = members.iter().map(|member| Field::Member((*member).to_owned())).collect();
        let read = store.read(ReadSpec { from: Some(from), ..ReadSpec::new(entity("customer")) });
        let nothing = packed(&[], &AppendOptions::default());
        store.delete(&read.unwrap(), &Removal::Redact(members), nothing).unwrap()
    };
    let matching = |member| {
        let payload = Some(JsonMatch::parse(member, FilterField::Payload).unwrap());
        positions(&query(&store, vec![Filter { payload, ..Filter::default() }]).unwrap())
    };
    let before = all(&store).unwrap();
    let names = redact(0, &["name"]);
    assert_eq!((names.events, names.entities), (2, 1));
    assert_eq!(matching(r#"{"name": "Ada"}"#), []);
    assert_eq!(matching(r#"{"city": "London"}"#), [0, 1]);
    let whole = redact(1, &[]);
    assert_eq!(matching(r#"{"city": "London"}"#), [0]);
    for left in [all(&store).unwrap(), stream(&store, "customer").unwrap()] {
        assert_eq!(left[0].payload, br#"{"city": "London"}"#);
        assert_eq!(left[0].metadata, b"{}");
        assert_eq!((left[1].payload.len(), left[1].content_type.as_str()), (0, ""));
        assert_eq!(left[1].metadata_kind, MetadataKind::None);
        for (left, before) in left.iter().zip(&before) {
            assert_eq!((left.link, left.id, &left.tags), (before.link, before.id, &before.tags));
        }
    }
    assert_eq!(store.stats().unwrap().events, 2);
    assert!(verify(&store).ok);
    store.undelete(whole.id).unwrap();
    assert_eq!(all(&store).unwrap()[1].payload, br#"{"city": "London"}"#, "the names stay away");
    store.undelete(names.id).unwrap();
    assert_eq!(all(&store).unwrap(), before);
}

#[test]
fn a_filter_that_matches_everything_is_refused() {
    let store = Store::memory(StoreOptions::default()).unwrap();
    filled(&store, 2);
    let everything =
        Filter { entity: Some(vec![Pattern::Prefix(String::new())]), ..Filter::default() };
    let subjects = [
        Subject::All,
        Subject::Query(vec![]),
        Subject::Query(vec![Filter::default()]),
        Subject::Query(vec![fact("even"), everything]),
    ];
    for subject in subjects {
        let refused = delete(&store, subject.clone());
        assert_matches!(refused, Err(Error::InvalidArgument { .. }), "{subject:?}");
    }
    assert_eq!(all(&store).unwrap().len(), 2);
}

#[test]
fn a_read_under_way_leaves_deleted_events_out_from_its_next_batch() {
    let store = Store::memory(StoreOptions::default()).unwrap();
    let payload = vec![1; 100_000];
    for nth in 0..20 {
        append(&store, &[event(&format!("e{nth}"), "fact", &payload)]).unwrap();
    }
    for subject in [Subject::All, Subject::Query(vec![fact("fact")])] {
        let read = store.read(ReadSpec::new(subject)).unwrap();
        let first = Batch::new(read.next().unwrap().unwrap()).len();
        assert!(first < 10);
        let gone = delete(&store, entity("e15")).unwrap();
        let mut rest = Vec::new();
        while let Some(batch) = read.next().unwrap() {
            rest.extend(positions(&Batch::new(batch).events(&store.source()).unwrap()));
        }
        let wanted: Vec<u64> = (first as u64..20).filter(|position| *position != 15).collect();
        assert_eq!(rest, wanted);
        store.undelete(gone.id).unwrap();
    }
}

/// Checks that a store has only the events of `b`, and one deletion.
fn check_without_a(directory: &Path, options: StoreOptions, wanted: &[u64]) {
    let store = Store::open(directory, options).unwrap();
    assert!(store.damage().is_empty(), "{:?}", store.damage());
    assert_eq!(positions(&all(&store).unwrap()), wanted);
    assert_eq!(store.version("a").unwrap(), None);
    let deletions = store.read(ReadSpec::new(Subject::Deletions)).unwrap();
    assert_eq!(deletions.count().unwrap(), 1);
    assert!(verify(&store).ok);
    store.close().unwrap();
}

#[test]
fn deletions_outlast_restarts_kills_full_segments_and_lost_indexes() {
    let root = tempfile::tempdir().unwrap();
    let directory = root.path().join("store");
    let store = Store::open(&directory, small()).unwrap();
    filled(&store, 8);
    delete(&store, entity("a")).unwrap();
    let killed = root.path().join("killed");
    copy_dir(&directory, &killed);
    check_without_a(&killed, small(), &[1, 3, 5, 7]);
    // Several segments follow, so that the frame of the deletion stands in a sealed one.
    let payload = vec![0; 60_000];
    for _ in 0..60 {
        append(&store, &[event("c", "large", &payload)]).unwrap();
    }
    store.close().unwrap();
    let wanted: Vec<u64> = [1, 3, 5, 7].into_iter().chain(8..68).collect();
    let read_only = StoreOptions { read_only: true, ..small() };
    for _ in 0..2 {
        check_without_a(&directory, read_only.clone(), &wanted);
        check_without_a(&directory, small(), &wanted);
        delete_derived(&directory);
    }
}

#[test]
fn a_reader_beside_the_writer_learns_of_deletions() {
    let root = tempfile::tempdir().unwrap();
    let store = Store::open(root.path(), small()).unwrap();
    filled(&store, 8);
    let reader = Store::open(root.path(), StoreOptions { read_only: true, ..small() }).unwrap();
    assert_eq!(all(&reader).unwrap().len(), 8);
    let deleted = delete(&store, entity("a")).unwrap();
    assert_eq!(reader.version("a").unwrap(), None);
    assert_eq!(positions(&all(&reader).unwrap()), [1, 3, 5, 7]);
    store.undelete(deleted.id).unwrap();
    assert_eq!(all(&reader).unwrap().len(), 8);
    assert_matches!(delete(&reader, entity("a")), Err(Error::ReadOnly { .. }));
}

#[test]
fn only_a_store_with_deletions_declares_the_feature() {
    let root = tempfile::tempdir().unwrap();
    let store = Store::open(root.path(), small()).unwrap();
    filled(&store, 8);
    #[expect(clippy::disallowed_methods, reason = "the file is looked at from outside")]
    let features = || std::fs::read(root.path().join("MANIFEST")).unwrap()[16..40].to_vec();
    let nothing = delete(&store, entity("nobody")).unwrap();
    assert_eq!((nothing.events, nothing.entities), (0, 0));
    assert_eq!(features(), [0; 24]);
    delete(&store, entity("a")).unwrap();
    assert_eq!(features()[0], 1);
    assert_eq!(features()[1..], [0; 23]);
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the files are changed from outside")]
fn a_repair_keeps_deletions_and_what_the_manifest_says_of_them() {
    let root = tempfile::tempdir().unwrap();
    let store = Store::open(root.path(), small()).unwrap();
    filled(&store, 8);
    delete(&store, entity("a")).unwrap();
    common::release(store);
    let (segment, manifest) =
        (root.path().join("segments/0000000001.seg"), root.path().join("MANIFEST"));
    // The frame of the deletion is the last one. A byte of what it hides is changed.
    let mut bytes = std::fs::read(&segment).unwrap();
    let last = used_length(&bytes) - 1;
    bytes[last - 12] ^= 0x10;
    std::fs::write(&segment, bytes).unwrap();
    let damaged = Store::open(root.path(), small()).unwrap();
    assert_ne!(damaged.damage(), []);
    common::release(damaged);
    let report = tetralog_core::repair(root.path(), common::REPAIR, &Unobserved).unwrap();
    assert_eq!((report.events, report.lost), (8, None));
    check_without_a(root.path(), small(), &[1, 3, 5, 7]);
    std::fs::remove_file(&manifest).unwrap();
    tetralog_core::repair(root.path(), common::REPAIR, &Unobserved).unwrap();
    check_without_a(root.path(), small(), &[1, 3, 5, 7]);
    assert_eq!(std::fs::read(&manifest).unwrap()[16], 1, "the feature bit is set");
}

#[test]
fn figures_are_at_hand_whatever_was_deleted_before() {
    const COUNT: usize = 20_000;
    let store = Store::memory(StoreOptions::default()).unwrap();
    let names: Vec<String> = (0..COUNT).map(|nth| format!("person:{nth}")).collect();
    let events: Vec<_> = names.iter().map(|name| event(name, "registered", b"x")).collect();
    append(&store, &events).unwrap();
    append(&store, &[event("order", "placed", b"x")]).unwrap();
    delete(&store, Subject::Query(vec![fact("registered")])).unwrap();
    assert_eq!(store.stats().unwrap().entities, 1);

    let entities = || store.without_waiting(Store::stats).unwrap().map(|stats| stats.entities);
    assert_eq!(entities(), Some(1));
    append(&store, &[event("person:7", "returned", b"x"), event("new", "f", b"x")]).unwrap();
    assert_eq!(entities(), Some(3), "after appends only the new events are looked at");
    delete(&store, entity("person:7")).unwrap();
    assert_eq!(store.stats().unwrap().entities, 2);
}

#[test]
fn a_deletion_is_found_by_its_id_so_that_nobody_has_to_repeat_it() {
    let directory = tempfile::tempdir().unwrap();
    let store = Store::open(directory.path(), small()).unwrap();
    filled(&store, 4);
    let id = [7; 16];
    assert_eq!(store.decision(id, false).unwrap(), None);
    let note = NewEvent { id: Some([9; 16]), ..event("notes", "deleted", b"") };
    let delete = |store: &Store| {
        let read = store.read(ReadSpec::new(entity("a"))).unwrap();
        let append = packed(std::slice::from_ref(&note), &AppendOptions::default());
        store.delete_as(id, &read, &Removal::Delete, append, &[]).unwrap()
    };
    let deleted = delete(&store);
    assert_eq!((deleted.id, deleted.events), (id, 2));
    store.close().unwrap();
    let store = Store::open(directory.path(), small()).unwrap();
    assert_eq!(store.decision(id, false).unwrap().as_ref(), Some(&deleted));
    assert_eq!(store.decision(id, true).unwrap(), None);
    assert_eq!(delete(&store), deleted, "a repetition with the same events");
    assert_eq!((store.deletion_epoch(), store.head().unwrap()), (1, Some(4)));
    let undone = store.undelete(id).unwrap();
    assert_eq!(store.decision(id, true).unwrap(), Some(undone));
}

#[test]
fn a_list_of_positions_leaves_out_hidden_and_missing_events_in_every_batch() {
    let store = Store::memory(StoreOptions::default()).unwrap();
    let payload = vec![7; 20_000];
    let facts = ["kept", "old", "late"];
    let events: Vec<_> = (0..900).map(|nth| event("e", facts[nth % 3], &payload)).collect();
    append(&store, &events).unwrap();
    delete(&store, Subject::Query(vec![fact("old")])).unwrap();
    let read =
        store.read(ReadSpec::new(Subject::Positions((0..1000).step_by(2).collect()))).unwrap();
    let (mut found, mut first_end) = (vec![], None);
    while let Some(batch) = read.next().unwrap() {
        found.extend(positions(&Batch::new(batch).events(&store.source()).unwrap()));
        if first_end.is_none() {
            first_end = found.last().copied();
            delete(&store, Subject::Query(vec![fact("late")])).unwrap();
        }
    }
    let is_visible = |at: &u64| at.is_multiple_of(3) || at % 3 == 2 && Some(*at) <= first_end;
    assert_eq!(found, (0..900).step_by(2).filter(is_visible).collect::<Vec<_>>());
}

#[test]
fn a_list_of_newest_events_goes_on_where_it_was_when_something_is_deleted() {
    let store = Store::memory(StoreOptions::default()).unwrap();
    let names: Vec<String> = (0..400).map(|nth| format!("e{nth}")).collect();
    let payload = vec![7; 20_000];
    for fact in ["old", "new"] {
        let events: Vec<_> = names.iter().map(|name| event(name, fact, &payload)).collect();
        append(&store, &events).unwrap();
    }
    let subject = Subject::Latest(Entities::joined(&names.join("\0")));
    let (read, mut found, mut first_batch) =
        (store.read(ReadSpec::new(subject)).unwrap(), vec![], 0);
    while let Some(batch) = read.next().unwrap() {
        found.extend(positions(&Batch::new(batch).events(&store.source()).unwrap()));
        assert!(found.len() <= names.len(), "it has begun again");
        if first_batch == 0 {
            first_batch = found.len() as u64;
            delete(&store, Subject::Query(vec![fact("new")])).unwrap();
        }
        append(&store, &[event("other", "f", b"x")]).unwrap();
        delete(&store, entity("other")).unwrap();
    }
    assert!(first_batch < 400);
    assert_eq!(found, (400..400 + first_batch).chain(first_batch..400).collect::<Vec<_>>());
}

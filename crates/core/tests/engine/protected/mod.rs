//! Protected stores: whoever lacks the keys cannot make a read return anything but the truth.

mod accidents;
mod attacks;
mod forger;
mod forgery;
mod keys;
mod protecting;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use tetralog_core::fs::{Fs, MemoryFs};
use tetralog_core::{
    AppendOptions, Batch, BatchEvent, Compaction, Coordinate, Error, Field, Filter, FilterField,
    Identity, Integrity, JsonMatch, KeyFault, MetadataKind, NewEvent, PutResult, ReadSpec, Removal,
    RepairOptions, Result, StateKind, StateValue, Store, StoreOptions, Subject, SystemHost,
    Unobserved, unpack_names, used_length,
};

use crate::common::images::{Files, restored, root, snapshot};
use crate::common::{append, keyed, packed, ring, small};

const ENTITIES: [&str; 5] = ["account:1", "account:2", "early", "late", "secret"];
/// Events of the [`example`], deleted ones included.
const EVENTS: u64 = 13;

fn open_on(fs: &Arc<MemoryFs>, options: StoreOptions) -> Result<Store> {
    Store::open_with(Arc::clone(fs) as Arc<dyn Fs>, Arc::new(SystemHost), root(), options)
}

/// Opens a store on a copy of its files.
fn open(files: &Files, options: StoreOptions) -> Result<(Store, Arc<MemoryFs>)> {
    let fs = Arc::new(restored(files));
    Ok((open_on(&fs, options)?, fs))
}

fn files_of(fs: &MemoryFs) -> Files {
    let mut files = Files::new();
    snapshot(fs, &root(), &mut files);
    files
}

fn closed(store: &Store, fs: &MemoryFs) -> Files {
    store.close().unwrap();
    files_of(fs)
}

fn legacy(keys: &[u8]) -> StoreOptions {
    StoreOptions { integrity: Some(Integrity::new(ring(keys), true)), ..small() }
}

fn reading(options: StoreOptions) -> StoreOptions {
    StoreOptions { read_only: true, ..options }
}

fn repairing(options: StoreOptions) -> RepairOptions {
    RepairOptions { integrity: options.integrity, ..RepairOptions::default() }
}

fn key_fault<T>(result: Result<T>) -> KeyFault {
    match result.map(drop) {
        Err(Error::Key { reason, .. }) => reason,
        other => panic!("{other:?} is no error about keys"),
    }
}

fn is_tampered<T>(result: Result<T>) -> bool {
    match result.map(drop) {
        Err(Error::Corrupt { damage }) => damage.iter().any(tetralog_core::Damage::is_tampered),
        other => panic!("{other:?} is no damage"),
    }
}

/// Appends an event for each entity, in one frame.
fn pay(store: &Store, entities: &[&str]) {
    let first = store.head().unwrap().map_or(0, |head| head + 1) as u8;
    let payloads: Vec<_> = (first..)
        .take(entities.len())
        .map(|n| format!(r#"{{"sum":{n},"fee":{}}}"#, n % 2))
        .collect();
    let events =
        entities.iter().zip(&payloads).zip(first..).map(|((entity, payload), n)| NewEvent {
            entity,
            fact: if n % 3 == 0 { "opened" } else { "paid" },
            scope: "bank",
            id: Some([n + 1; 16]),
            tags: if n % 2 == 0 { vec!["even"] } else { Vec::new() },
            content_type: "application/json",
            payload: payload.as_bytes(),
            metadata_kind: MetadataKind::Bytes,
            metadata: b"by ada",
            ..NewEvent::default()
        });
    append(store, &events.collect::<Vec<_>>()).unwrap();
}

fn remove(store: &Store, entity: &str, removal: &Removal) {
    let read = store.read(ReadSpec::new(Subject::Stream(entity.to_owned()))).unwrap();
    store.delete(&read, removal, packed(&[], &AppendOptions::default())).unwrap();
}

fn set_limit(store: &Store, value: &[u8]) {
    store
        .state()
        .set(&[StateValue {
            kind: StateKind::Meta,
            name: "limit",
            value: Some(value),
            depends_on: None,
        }])
        .unwrap();
}

/// The files of a small store with every structure: a compacted segment with purge stubs and its index, an active
/// one with a run and frames after it, a key index, deletions that a compaction has yet to purge, and a state log.
fn example(options: StoreOptions) -> Files {
    example_in(&Files::new(), options)
}

/// The same, in a store without events.
fn example_in(empty: &Files, options: StoreOptions) -> Files {
    let indexing =
        StoreOptions { isolates_damage: true, first_segment_bytes: 16 << 10, ..options.clone() };
    let (store, fs) = open(empty, indexing).unwrap();
    pay(&store, &["account:1", "early", "early", "early"]);
    pay(&store, &["account:2", "account:1"]);
    remove(&store, "early", &Removal::Delete);
    store.compact(Compaction::All, false, &Unobserved).unwrap();
    pay(&store, &["secret", "account:1", "late"]);
    pay(&store, &["account:2"]);
    remove(&store, "secret", &Removal::Delete);
    set_limit(&store, b"10");
    set_limit(&store, b"20");
    store.close().unwrap();
    let store = open_on(&fs, options).unwrap();
    pay(&store, &["account:1", "late"]);
    remove(&store, "late", &Removal::Redact(vec![Field::Member("sum".to_owned())]));
    pay(&store, &["account:2"]);
    let mut files = closed(&store, &fs);
    for (_, bytes) in files.iter_mut().filter(|(path, _)| has_ending(path, "seg")) {
        // Each trial copies the files.
        bytes.truncate(8192.max(used_length(bytes).next_multiple_of(4096)));
    }
    files
}

fn protected_example() -> Files {
    example(keyed(&[1]))
}

fn has_ending(path: &std::path::Path, ending: &str) -> bool {
    path.extension().is_some_and(|own| own == ending)
}

/// The segments of the log, in order, without a spare.
fn segments(files: &Files) -> Vec<PathBuf> {
    let own = |path: &&PathBuf| {
        has_ending(path, "seg") && path.starts_with(root().join("segments")) && files[*path][0] != 0
    };
    files.keys().filter(own).cloned().collect()
}

fn without_indexes(files: &Files) -> Files {
    let mut files = files.clone();
    files.retain(|path, _| !has_ending(path, "idx") && !path.starts_with(root().join("runs")));
    files
}

fn read(store: &Store, subject: Subject) -> Result<Vec<BatchEvent>> {
    let (source, read) = (store.source(), store.read(ReadSpec::new(subject))?);
    let mut events = Vec::new();
    while let Some(batch) = read.next()? {
        events.extend(Batch::new(batch).events(&source)?);
    }
    Ok(events)
}

/// The answers to every kind of question, by the questions.
type Answers = BTreeMap<String, Result<String>>;

fn answers(store: &Store) -> Answers {
    fn shown(answer: Result<impl std::fmt::Debug>) -> Result<String> {
        answer.map(|answer| format!("{answer:?}"))
    }
    let unpacked = |batch: Option<Vec<u8>>| {
        batch.map(|batch| Batch::new(batch).events(&store.source())).transpose()
    };
    let mut all = Answers::new();
    for entity in ENTITIES {
        all.insert(format!("latest {entity}"), shown(store.latest(entity).and_then(unpacked)));
        let put = store.put_latest(entity, &mut [0; 1024], 0).map(|put| put != PutResult::Nothing);
        all.insert(format!("cached latest {entity}"), shown(put));
        all.insert(format!("version {entity}"), shown(store.version(entity)));
        all.insert(
            format!("stream {entity}"),
            shown(read(store, Subject::Stream(entity.to_owned()))),
        );
        let identity =
            |n| Identity { entity: entity.to_owned(), id: [n; 16], ..Identity::default() };
        let identities: Vec<_> = (1..=EVENTS as u8).map(identity).collect();
        all.insert(format!("ids {entity}"), shown(store.identify(&identities)));
    }
    for position in 0..=EVENTS {
        all.insert(format!("event {position}"), shown(store.event(position).and_then(unpacked)));
    }
    let fee = JsonMatch::parse(r#"{"fee":1}"#, FilterField::Payload).unwrap();
    let filters = [
        Filter { fact: Some(vec!["paid".into()]), ..Filter::default() },
        Filter { tags_any: Some(vec!["even".to_owned()]), ..Filter::default() },
        Filter { payload: Some(fee), ..Filter::default() },
    ];
    for (nth, filter) in filters.into_iter().enumerate() {
        let subject = Subject::Query(vec![filter]);
        let count = store.read(ReadSpec::new(subject.clone())).and_then(|read| read.count());
        all.insert(format!("count {nth}"), shown(count));
        all.insert(format!("query {nth}"), shown(read(store, subject)));
    }
    let names = Subject::Names { of: Coordinate::Entity, prefix: String::new(), after: None };
    let names = store.read(ReadSpec::new(names)).and_then(|read| read.next());
    all.insert("names".to_owned(), shown(names.map(|page| page.map(|page| unpack_names(&page)))));
    all.insert("all".to_owned(), shown(read(store, Subject::All)));
    all.insert("links".to_owned(), shown(store.links(0..EVENTS)));
    all.insert(
        "stats".to_owned(),
        shown(store.stats().map(|stats| (stats.events, stats.entities, stats.head))),
    );
    all.insert("limit".to_owned(), shown(store.state().get(StateKind::Meta, "limit")));
    all
}

/// The answers of an untouched store.
fn truth(files: &Files, options: StoreOptions) -> BTreeMap<String, String> {
    let (store, _) = open(files, options).unwrap();
    let truth = whole_answers(&store);
    store.close().unwrap();
    truth
}

fn whole_answers(store: &Store) -> BTreeMap<String, String> {
    answers(store).into_iter().map(|(question, answer)| (question, answer.unwrap())).collect()
}

/// The questions that get a wrong answer.
fn lies(store: &Store, truth: &BTreeMap<String, String>) -> Vec<String> {
    let is_lie = |(question, answer): &(String, Result<String>)| {
        answer.as_ref().is_ok_and(|answer| *answer != truth[question])
    };
    answers(store).into_iter().filter(is_lie).map(|(question, _)| question).collect()
}

/// Every nth byte, or every one in the long form.
fn step(sampled: usize) -> usize {
    if std::env::var("TETRALOG_STRESS").is_ok_and(|proof| proof == "full") { 1 } else { sampled }
}

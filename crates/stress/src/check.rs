//! Checks that a store that was opened after a cut is intact and has everything that was promised.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use tetralog_core::{
    Batch, BatchEvent, Filter, Pattern, ReadSpec, Result, Store, Subject, VerifyReport,
};

use crate::disk::Image;
use crate::history::{History, SubmittedEvent};
use crate::promise::Promises;
use crate::rng::Rng;

/// The first position of each append in a store, by the append's number.
pub type AppendPositions = BTreeMap<u64, u64>;

type Verdict<T = ()> = std::result::Result<T, String>;

/// Reads all events of a subject.
pub fn read(store: &Store, subject: Subject) -> Result<Vec<BatchEvent>> {
    let (source, read) = (store.source(), store.read(ReadSpec::new(subject))?);
    let mut events = Vec::new();
    while let Some(batch) = read.next()? {
        events.extend(Batch::new(batch).events(&source)?);
    }
    Ok(events)
}

/// Adds the failed action to an error.
fn context<T>(action: &str, result: Result<T>) -> Verdict<T> {
    result.map_err(|error| format!("{action} fails: {error}"))
}

fn ensure(holds: bool, otherwise: impl FnOnce() -> String) -> Verdict {
    if holds { Ok(()) } else { Err(otherwise()) }
}

/// Checks an entire store: every event is intact and was submitted, everything promised is there,
/// and the indexes agree with the log.
pub fn check(
    store: &Store,
    history: &History,
    promised: &Promises,
    rng: &mut Rng,
) -> Verdict<(Vec<BatchEvent>, AppendPositions)> {
    ensure(store.damage().is_empty(), || format!("damage is reported: {:?}", store.damage()))?;
    let events = context("reading", read(store, Subject::All))?;
    let found = whole_appends(&events, history, promised)?;
    check_promises(&events, &found, promised)?;
    let report = context("verification", verify(store))?;
    ensure(report.ok, || format!("it does not verify: {:?}", report.damage))?;
    check_indexes(store, &events, rng)?;
    Ok((events, found))
}

/// Checks every byte of a store.
pub fn verify(store: &Store) -> Result<VerifyReport> {
    let mut verification = store.verify(None)?;
    loop {
        if let Some(report) = verification.step()? {
            return Ok(report);
        }
    }
}

/// Checks that every event was submitted, that every append is complete and contiguous, and that
/// positions and versions have no gaps.
fn whole_appends(
    events: &[BatchEvent],
    history: &History,
    promised: &Promises,
) -> Verdict<AppendPositions> {
    let mut found = AppendPositions::new();
    let mut versions: BTreeMap<&str, u64> = BTreeMap::new();
    let mut at = 0;
    while let Some(first) = events.get(at) {
        let number = append_of(first).ok_or("an event has no number")?;
        let append = history.0.get(number as usize).ok_or("an event was never submitted")?;
        ensure(found.insert(number, at as u64).is_none(), || {
            format!("append {number} is there twice")
        })?;
        ensure(number >= promised.closed || promised.acknowledged.contains_key(&number), || {
            format!("append {number} came back after a recovery had found it missing")
        })?;
        for own in &append.events {
            let event = events.get(at).ok_or_else(|| format!("append {number} is not whole"))?;
            ensure(is_same_event(event, own), || {
                format!("append {number} is mixed with something else")
            })?;
            ensure(event.position == at as u64, || format!("position {at} is {}", event.position))?;
            let next = versions.entry(&event.entity).or_default();
            ensure(event.version == *next, || format!("{} skips version {next}", event.entity))?;
            *next += 1;
            at += 1;
        }
    }
    Ok(found)
}

fn append_of(event: &BatchEvent) -> Option<u64> {
    event.metadata.first_chunk().map(|number| u64::from_le_bytes(*number))
}

fn is_same_event(event: &BatchEvent, own: &SubmittedEvent) -> bool {
    event.entity == own.entity
        && event.fact == own.fact
        && event.scope == own.scope
        && event.tags == own.tags
        && event.metadata == own.metadata
        && own.id.is_none_or(|id| event.id == id)
        && event.payload == own.payload
}

/// Checks that everything promised is there.
fn check_promises(events: &[BatchEvent], found: &AppendPositions, promised: &Promises) -> Verdict {
    for number in &promised.durable {
        ensure(found.contains_key(number), || {
            format!("append {number} was acknowledged and is gone")
        })?;
    }
    for (number, position) in &promised.acknowledged {
        ensure(found.get(number).is_none_or(|found_at| found_at == position), || {
            format!("append {number} was acknowledged at position {position} but is elsewhere")
        })?;
    }
    ensure(events.len() as u64 >= promised.below, || {
        format!("{} events are there, {} were seen or synced", events.len(), promised.below)
    })?;
    for (entity, version) in &promised.reached {
        let has = events.iter().filter(|event| event.entity == *entity).count() as u64;
        ensure(has > *version, || {
            format!("a refusal reported version {version} of {entity}, which has {has} events")
        })?;
    }
    Ok(())
}

/// Compares a sample of every kind of index lookup with a scan of the log.
fn check_indexes(store: &Store, events: &[BatchEvent], rng: &mut Rng) -> Verdict {
    let positions = |events: &[BatchEvent]| events.iter().map(|e| e.position).collect::<Vec<_>>();
    let entities: BTreeSet<&str> = events.iter().map(|event| event.entity.as_str()).collect();
    for entity in sample(&entities, 4, rng) {
        let own = filtered(events, |event| event.entity == entity);
        let stream = context("a stream", read(store, Subject::Stream(entity.to_owned())))?;
        ensure(positions(&stream) == own, || format!("the stream of {entity} differs"))?;
        let version = context("a version", store.version(entity))?;
        ensure(version == Some(own.len() as u64 - 1), || format!("version of {entity} differs"))?;
    }
    let absent = context("a version", store.version("no such entity"))?;
    ensure(absent.is_none(), || "a missing entity has a version".to_owned())?;
    let query = |filter: Filter, wanted: Vec<u64>| {
        let what = format!("{filter:?}");
        let got = context("a query", read(store, Subject::Query(vec![filter])))?;
        ensure(positions(&got) == wanted, || format!("{what} differs"))
    };
    let facts: BTreeSet<&str> = events.iter().map(|event| event.fact.as_str()).collect();
    for fact in sample(&facts, 2, rng) {
        let filter = Filter { fact: Some(vec![fact.into()]), ..Filter::default() };
        query(filter, filtered(events, |event| event.fact == fact))?;
    }
    let scope = Pattern::Below("org:1".to_owned());
    let filter = Filter { scope: Some(vec![scope]), ..Filter::default() };
    query(filter, filtered(events, |event| event.scope.starts_with("org:1/")))?;
    let tags = vec!["tag:1".to_owned(), "tag:2".to_owned()];
    let filter = Filter { tags_all: Some(tags.clone()), ..Filter::default() };
    query(filter, filtered(events, |event| tags.iter().all(|tag| event.tags.contains(tag))))
}

fn filtered(events: &[BatchEvent], matches: impl Fn(&BatchEvent) -> bool) -> Vec<u64> {
    events.iter().filter(|event| matches(event)).map(|event| event.position).collect()
}

fn sample<'a>(all: &BTreeSet<&'a str>, count: usize, rng: &mut Rng) -> Vec<&'a str> {
    let all: Vec<&str> = all.iter().copied().collect();
    let limit = all.len() as u64;
    (0..count.min(all.len())).map(|_| all[rng.below(limit) as usize]).collect()
}

/// The bytes of the segments and the manifest, without files of zeros.
pub fn public_files(image: &Image) -> BTreeMap<&Path, Vec<u8>> {
    let public = |path: &Path| {
        path.extension().is_some_and(|ending| ending == "seg") || path.ends_with("MANIFEST")
    };
    let files = image.files().filter(|(path, _)| public(path));
    files
        .filter_map(|(path, inode)| Some((path, image.content(inode)?.bytes())))
        .filter(|(_, bytes)| tetralog_core::used_length(bytes) > 0)
        .collect()
}

/// Whether torn bytes that were cut off are kept in a file.
pub fn keeps_torn_bytes(image: &Image) -> bool {
    image.files().any(|(path, inode)| {
        path.parent().is_some_and(|parent| parent.ends_with("torn"))
            && path.extension().is_none_or(|ending| ending != "tmp")
            && image.content(inode).is_some_and(|content| content.length() > 0)
    })
}

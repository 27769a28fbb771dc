//! Random programs against a plain model: what a store answers equals what a list of events would,
//! whatever is reopened or deleted in between.

mod plan;
mod reference;

use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use plan::{Ask, Content, Known, Op, Planned, SCOPES, Window, entity, fact, member, op, tag};
use proptest::prelude::*;
use reference::{Hides, Model, Removed, Undoing};
use tetralog_core::{
    AppendOptions, Batch, BatchEvent, Compaction, Condition, Coordinate, Deleted, Error, Expected,
    Field, Integrity, MetadataKind, NewEvent, PutResult, ReadSpec, Removal, Result, Retention,
    Store, StoreOptions, Subject, SubmissionBuilder, Unobserved, protect,
};

use crate::common::{self, append, copy_dir, delete_derived, read, verify};

/// When a store gets keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Protected {
    Never,
    FromTheStart,
    /// When it is opened again.
    Later,
}

/// The keys of a store. Each opening for writing has a new first one.
#[derive(Debug, Default)]
struct Keys {
    ring: Vec<u8>,
    legacy: bool,
    objects: Arc<common::objects::Objects>,
}

impl Keys {
    fn options(&self) -> StoreOptions {
        let integrity =
            (!self.ring.is_empty()).then(|| Integrity::new(common::ring(&self.ring), self.legacy));
        self.objects.with(StoreOptions {
            durability: tetralog_core::Durability::None,
            integrity,
            ..common::small()
        })
    }

    fn for_reading(&self) -> StoreOptions {
        // A reader outlives the writer's key.
        let all: Vec<u8> = (1..=KEYS).collect();
        let ring = if self.ring.is_empty() { Vec::new() } else { all };
        StoreOptions {
            read_only: true,
            ..Self { ring, legacy: self.legacy, objects: Arc::clone(&self.objects) }.options()
        }
    }

    fn rotate(&mut self) {
        if let Some(first) = self.ring.first() {
            let next = first % KEYS + 1;
            self.ring.retain(|key| *key != next);
            self.ring.insert(0, next);
        }
    }
}

/// Keys that take turns.
const KEYS: u8 = 3;

/// The bytes of payload and metadata, and the tags.
type Parts<'a> = (Vec<u8>, Vec<u8>, Vec<&'a str>);

fn parts(known: &[Known]) -> Vec<Parts<'_>> {
    let mut all = Vec::new();
    for event in known {
        let tags = event.tags.iter().map(String::as_str).collect();
        all.push((event.payload.bytes(), event.metadata.bytes(), tags));
    }
    all
}

fn to_events<'a>(known: &'a [Known], parts: &'a [Parts<'a>]) -> Vec<NewEvent<'a>> {
    known
        .iter()
        .zip(parts)
        .map(|(k, (payload, metadata, tags))| NewEvent {
            entity: &k.entity,
            fact: &k.fact,
            scope: &k.scope,
            clock: Some(&k.clock),
            id: k.id,
            tags: tags.clone(),
            content_type: k.payload.kind(),
            payload,
            metadata_kind: metadata_kind(&k.metadata),
            metadata,
            ..NewEvent::default()
        })
        .collect()
}

fn metadata_kind(metadata: &Content) -> MetadataKind {
    if *metadata == Content::None { MetadataKind::None } else { MetadataKind::Json }
}

/// Where a store is, and in which form.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stored {
    InMemory,
    OnDisk,
    /// On disk, with each sealed segment compressed before the next step.
    Compressed,
    /// The same, with each sealed segment cold.
    Cold,
}

fn run(ops: &[Op], stored: Stored, protected: Protected) {
    let on_disk = stored != Stored::InMemory;
    let mut keys = Keys::default();
    keys.ring.extend((protected == Protected::FromTheStart).then_some(1));
    let root = tempfile::tempdir().unwrap();
    let mut directory = root.path().join("store");
    let open = |directory: &Path, keys: &mut Keys| {
        keys.rotate();
        Arc::new(Store::open(directory, keys.options()).unwrap())
    };
    let mut store = if on_disk {
        open(&directory, &mut keys)
    } else {
        Arc::new(Store::memory(common::small()).unwrap())
    };
    let mut model = Model::default();
    let mut follower = None;
    for (nth, op) in ops.iter().enumerate() {
        match stored {
            Stored::Compressed => _ = common::compress_all(&store),
            Stored::Cold => _ = keys.objects.offload_all(&store).unwrap(),
            Stored::InMemory | Stored::OnDisk => {}
        }
        match op {
            Op::Append { events, ids, expected, unless } => {
                do_append(&store, &mut model, events, *ids, *expected, unless.as_ref());
            }
            Op::Retry { back } => {
                let len = model.appended.len();
                if len > 0 {
                    let (known, first) = &model.appended[len - 1 - back % len];
                    let receipt = append(&store, &to_events(known, &parts(known))).unwrap();
                    assert!(receipt.duplicate);
                    assert_eq!(receipt.positions, Some((*first, first + known.len() as u64 - 1)));
                }
            }
            Op::Read(ask, window) => check_read(&store, &model, ask, window),
            Op::Stream(n, window) => check_stream(&store, &model, &entity(*n), window),
            Op::Compact(Compaction::All) if !keys.ring.is_empty() => {
                do_removal(&store, &mut model, &Op::Compact(Compaction::Rekey));
                keys.ring.truncate(1);
            }
            Op::Delete { .. }
            | Op::Redact { .. }
            | Op::Undelete { .. }
            | Op::Expire { .. }
            | Op::Compact(_) => do_removal(&store, &mut model, op),
            Op::Follow if on_disk => {
                let reader = follower
                    .get_or_insert_with(|| Store::open(&directory, keys.for_reading()).unwrap());
                check_all(reader, &model);
            }
            Op::Reopen { delete } if on_disk => {
                store.close().unwrap();
                if *delete {
                    follower = None;
                    delete_derived(&directory);
                }
                if protected == Protected::Later && keys.ring.is_empty() {
                    (keys, follower) = (Keys { ring: vec![1], legacy: *delete, ..keys }, None);
                    protect(&directory, common::ring(&keys.ring), !keys.legacy, &Unobserved)
                        .unwrap();
                }
                store = open(&directory, &mut keys);
                assert_eq!(store.damage(), []);
                check_all(&store, &model);
            }
            Op::Crash if on_disk => {
                let copy = root.path().join(format!("copy{nth}"));
                copy_dir(&directory, &copy);
                store.close().unwrap();
                follower = None;
                directory = copy;
                store = open(&directory, &mut keys);
                assert!(store.damage().is_empty(), "{:?}", store.damage());
            }
            Op::BackUp { restore } => {
                let backup = do_back_up(&store, &model, root.path(), &keys);
                if *restore && on_disk {
                    store.close().unwrap();
                    follower = None;
                    directory = root.path().join(format!("restored{nth}"));
                    copy_dir(&backup, &directory);
                    store = open(&directory, &mut keys);
                }
            }
            Op::ReadOnly if on_disk => {
                let reader = Store::open(&directory, keys.for_reading()).unwrap();
                assert!(reader.damage().is_empty(), "{:?}", reader.damage());
                check_all(&reader, &model);
            }
            _ => {}
        }
    }
    check_all(&store, &model);
    if protected == Protected::FromTheStart {
        assert_eq!(store.links(0..model.links.len() as u64).unwrap(), model.links);
        assert_eq!(verify(&store).authenticated, model.links.len() as u64);
    }
    check_bytes(&store, &model);
    store.close().unwrap();
}

fn check_stream(store: &Store, model: &Model, name: &str, window: &Window) {
    let mut spec = ReadSpec::new(Subject::Stream(name.to_owned()));
    window.apply(&mut spec);
    let own = model.visible().filter(|e| e.entity == name).collect();
    let wanted = Model::cut(own, window, true, &model.events);
    let got = read(store, spec.clone()).unwrap();
    assert_eq!(
        got.iter().map(|e| e.version).collect::<Vec<_>>(),
        wanted.iter().map(|e| e.version).collect::<Vec<_>>()
    );
    assert_eq!(store.read(spec).unwrap().count().unwrap(), wanted.len() as u64);
}

fn check_bytes(store: &Store, model: &Model) {
    let report = verify(store);
    assert!(report.ok, "{report:?}");
    assert_eq!(report.events, model.events.len() as u64);
}

fn check_all(store: &Store, model: &Model) {
    let everything = Window { backwards: false, by_clock: false, start: None, limit: None };
    check_read(store, model, &Ask::default(), &everything);
    let visible: Vec<Known> = model.visible().collect();
    for name in (0..12).map(entity) {
        let newest = visible.iter().rev().find(|event| event.entity == name);
        assert_eq!(store.version(&name).unwrap(), newest.map(|event| event.version));
        check_single(store, store.latest(&name).unwrap(), newest);
        check_cached_latest(store, &name, newest);
    }
    for event in model.events.iter().step_by(7) {
        let seen = visible.iter().find(|one| one.position == event.position);
        check_single(store, store.event(event.position).unwrap(), seen);
    }
    let entities: BTreeSet<&str> = visible.iter().map(|e| e.entity.as_str()).collect();
    let stats = store.stats().unwrap();
    assert_eq!(stats.events, visible.len() as u64);
    assert_eq!(stats.entities, entities.len() as u64);
    assert_eq!(stats.head, model.events.last().map(|event| event.position));
    check_names(store, &visible);
    let in_force = model.removals.iter().filter(|removed| !removed.is_undone);
    assert_eq!(deletions(store), in_force.count() as u64);
    check_links(store, model, &visible);
}

/// Checks the link that each event follows, and the places of all events, which checkpoints keep.
fn check_links(store: &Store, model: &Model, visible: &[Known]) {
    let source = store.source();
    for (position, link) in (0..).zip(&model.links) {
        assert_eq!(source.checkpoint(position).unwrap().link, link[..8], "{position}");
    }
    let read = store.read(ReadSpec::new(Subject::All)).unwrap();
    read.want_previous_links();
    let mut wanted = visible.iter();
    while let Some(batch) = read.next().unwrap() {
        let batch = Batch::new(batch);
        for nth in 0..batch.len() {
            let event = wanted.next().unwrap();
            assert_eq!(batch.previous_link(nth), Some(model.previous_link(event)), "{event:?}");
        }
    }
}

/// Checks the lists of names, with their numbers of events.
fn check_names(store: &Store, visible: &[Known]) {
    type NamesOf = fn(&Known) -> Vec<String>;
    let names_of: [(Coordinate, NamesOf); 4] = [
        (Coordinate::Entity, |event| vec![event.entity.clone()]),
        (Coordinate::Fact, |event| vec![event.fact.clone()]),
        (Coordinate::Scope, |event| vec![event.scope.clone()]),
        (Coordinate::Tag, |event| event.tags.clone()),
    ];
    for (of, names_of) in names_of {
        let mut counts: BTreeMap<String, u64> = BTreeMap::new();
        for name in visible.iter().flat_map(names_of) {
            *counts.entry(name).or_default() += 1;
        }
        let rows = common::names(store, of, None).into_iter();
        assert!(rows.map(|row| (row.name, row.events)).eq(counts), "{of:?}");
    }
}

fn deletions(store: &Store) -> u64 {
    store.read(ReadSpec::new(Subject::Deletions)).unwrap().count().unwrap()
}

fn check_single(store: &Store, found: Option<Vec<u8>>, wanted: Option<&Known>) {
    let found = found.map(|bytes| Batch::new(bytes).events(&store.source()).unwrap().remove(0));
    match (found, wanted) {
        (Some(found), Some(wanted)) => check_event(&found, wanted),
        (found, wanted) => assert_eq!((found, wanted), (None, None)),
    }
}

/// The cache may have an entry from any earlier state, and has a new one for the second read.
fn check_cached_latest(store: &Store, entity: &str, wanted: Option<&Known>) {
    let written = |put: &dyn Fn(&mut [u8]) -> Result<PutResult>| {
        let mut memory = Vec::new();
        while let PutResult::NoRoom(needed) = put(&mut memory).unwrap() {
            memory.resize(needed, 0);
        }
        memory
    };
    let by_position = |one: &Known| written(&|memory| store.put_event(one.position, memory, 0));
    let wanted = wanted.map_or_default(by_position);
    for _ in 0..2 {
        assert!(written(&|memory| store.put_latest(entity, memory, 0)) == wanted, "{entity}");
    }
}

fn check_event(got: &BatchEvent, wanted: &Known) {
    assert_eq!((got.position, got.version), (wanted.position, wanted.version));
    assert_eq!(got.entity, wanted.entity);
    assert_eq!(got.fact, wanted.fact);
    assert_eq!(got.scope, wanted.scope);
    assert_eq!(got.clock, wanted.clock);
    assert_eq!(got.tags, wanted.tags);
    assert_eq!(
        (&got.payload, &*got.content_type),
        (&wanted.payload.bytes(), wanted.payload.kind())
    );
    assert_eq!(got.metadata, wanted.metadata.bytes());
    assert_eq!(got.metadata_kind, metadata_kind(&wanted.metadata));
    if let Some(id) = wanted.id {
        assert_eq!(got.id, id);
    }
}

fn do_back_up(store: &Store, model: &Model, root: &Path, keys: &Keys) -> PathBuf {
    let backup = root.join("backup");
    store.backup(&backup, &Unobserved).unwrap();
    let reader = keys.for_reading();
    check_all(&Store::open(&backup, reader).unwrap(), model);
    backup
}

fn do_append(
    store: &Store,
    model: &mut Model,
    events: &[Planned],
    ids: bool,
    expected: Option<Expected>,
    unless: Option<&Ask>,
) {
    let mut known: Vec<Known> = Vec::new();
    for planned in events {
        let name = entity(planned.entity);
        let earlier = known.iter().rev().find(|e| e.entity == name).map(|e| e.version);
        let version = earlier.or_else(|| model.last_version(&name)).map_or(0, |v| v + 1);
        let mut tags: Vec<String> = planned.tags.iter().map(|n| tag(*n)).collect();
        tags.sort();
        tags.dedup();
        model.ids += 1;
        known.push(Known {
            position: (model.events.len() + known.len()) as u64,
            version,
            entity: name,
            fact: fact(planned.fact),
            scope: SCOPES[planned.scope].to_owned(),
            clock: planned.clock.clone(),
            tags,
            id: ids.then(|| model.ids.to_be_bytes()),
            payload: planned.payload.clone(),
            metadata: planned.metadata.clone(),
            is_cut: false,
        });
    }
    let one_entity = known.iter().all(|e| e.entity == known[0].entity) && !known.is_empty();
    let expected = expected.filter(|_| one_entity);
    let options = AppendOptions {
        expected,
        unless: unless
            .iter()
            .map(|ask| Condition { filters: vec![ask.filter()], after: ask.after })
            .collect(),
        ..AppendOptions::default()
    };
    let result = store.append(&to_events(&known, &parts(&known)), &options);
    let holds = expected.is_none_or(|expected| {
        let now = model.version(&known[0].entity);
        match expected {
            Expected::Any => true,
            Expected::None => now.is_none(),
            Expected::New => unreachable!("the plan has no such expectation"),
            Expected::Exists => now.is_some(),
            Expected::Version(version) if now == Some(version) => true,
            Expected::Version(version) => match model.kept_version(&known[0].entity) {
                Ok(kept) => kept == Some(version),
                Err(_) => !matches!(result, Err(Error::WrongExpectedVersion { .. })),
            },
        }
    });
    if !holds {
        assert_matches!(result, Err(Error::WrongExpectedVersion { .. }));
        return;
    }
    let newest = model.events.last().map(|event| event.position);
    if let Some(ahead) = unless.and_then(|ask| ask.after).filter(|after| Some(*after) > newest) {
        match result {
            Err(Error::PositionAhead { position, head, .. }) => {
                assert_eq!((position, head), (ahead, newest));
            }
            other => panic!("expected {ahead} to be ahead of {newest:?}, got {other:?}"),
        }
        return;
    }
    let conflict = unless.and_then(|ask| {
        let from = ask.after.map_or(0, |after| after + 1);
        model.visible().find(|e| e.position >= from && ask.matches(e)).map(|e| e.position)
    });
    if let Some(position) = conflict {
        match result {
            Err(Error::ConditionFailed { position: found, .. }) => assert_eq!(found, position),
            other => panic!("expected a conflict at {position}, got {other:?}"),
        }
        return;
    }
    let receipt = result.unwrap();
    assert_eq!(receipt.count as usize, known.len());
    assert!(!receipt.duplicate);
    if let Some(first) = known.first() {
        assert_eq!(receipt.positions.unwrap().0, first.position);
        if ids {
            model.appended.push((known.clone(), first.position));
        }
    }
    for event in &known {
        let stored = Batch::new(store.event(event.position).unwrap().unwrap());
        model.links.push(stored.events(&store.source()).unwrap()[0].link);
    }
    model.events.extend(known);
}

fn do_removal(store: &Arc<Store>, model: &mut Model, op: &Op) {
    match op {
        Op::Delete { ask, entity, up_to } => do_delete(store, model, ask, *entity, *up_to),
        Op::Redact { ask, members } => do_redact(store, model, ask, members),
        Op::Undelete { back } => do_undelete(store, model, *back),
        Op::Expire { ask, count } => do_expire(store, model, ask, *count),
        Op::Compact(what) => {
            do_compact(store, model, *what);
            check_bytes(store, model);
        }
        _ => {}
    }
    check_all(store, model);
}

fn delete(store: &Store, spec: ReadSpec, removal: &Removal) -> Result<Deleted> {
    let mut nothing = SubmissionBuilder::new();
    nothing.push(0, &[], &AppendOptions::default());
    store.delete(&store.read(spec).unwrap(), removal, nothing.finish())
}

fn do_delete(store: &Store, model: &mut Model, ask: &Ask, only: Option<usize>, up_to: Option<u64>) {
    let name = only.map(entity);
    let subject = match &name {
        Some(name) => Subject::Stream(name.clone()),
        None => Subject::Query(vec![ask.filter()]),
    };
    let end = model.events.len() as u64;
    let as_of = up_to.map(|position| position.min(end.saturating_sub(1)) + 1).filter(|_| end > 0);
    let result = delete(store, ReadSpec { as_of, ..ReadSpec::new(subject) }, &Removal::Delete);
    if name.is_none() && ask.filter() == tetralog_core::Filter::default() {
        assert_matches!(result, Err(Error::InvalidArgument { .. }));
        return;
    }
    let matches = |event: &Known| {
        event.position < as_of.unwrap_or(end)
            && name.as_ref().map_or_else(|| ask.matches(event), |name| event.entity == *name)
    };
    add_removal(store, model, Hides::Events, &result.unwrap(), &matches);
}

fn do_redact(store: &Store, model: &mut Model, ask: &Ask, members: &[usize]) {
    let spec = ReadSpec::new(Subject::Query(vec![ask.filter()]));
    let names = members.iter().map(|name| Field::Member(member(*name))).collect();
    let result = delete(store, spec, &Removal::Redact(names));
    if ask.filter() == tetralog_core::Filter::default() {
        assert_matches!(result, Err(Error::InvalidArgument { .. }));
        return;
    }
    let stored = model.events.clone();
    let matches =
        |event: &Known| stored[event.position as usize].has(members) && ask.matches(event);
    add_removal(store, model, Hides::Content(members.to_vec()), &result.unwrap(), &matches);
}

/// Adds what a deletion or redaction covers to the model, and compares their counts.
fn add_removal(
    store: &Store,
    model: &mut Model,
    hides: Hides,
    result: &Deleted,
    matches: &dyn Fn(&Known) -> bool,
) {
    let found =
        |event: &&Known| !model.gone.contains(&event.position) && matches(&model.seen(event));
    let covered: BTreeSet<u64> = model.events.iter().filter(found).map(|e| e.position).collect();
    let fresh = model.newly_hidden(&hides, &covered);
    let entities: BTreeSet<&str> = fresh.iter().map(|event| event.entity.as_str()).collect();
    assert_eq!(result.events, fresh.len() as u64);
    assert_eq!(result.entities, entities.len() as u64);
    let in_force = model.removals.iter().filter(|removed| !removed.is_undone).count() as u64;
    // The read may have found the remains of events.
    let is_kept = !covered.is_subset(&model.perhaps_gone) || deletions(store) > in_force;
    if is_kept {
        model.removals.push(Removed { id: result.id, hides, covered, is_undone: false });
    }
}

fn do_undelete(store: &Store, model: &mut Model, back: usize) {
    let can_go = |(_, one): &(usize, &Removed)| !one.is_undone && one.hides != Hides::Expired;
    let numbers: Vec<usize> =
        model.removals.iter().enumerate().filter(can_go).map(|(nth, _)| nth).collect();
    let Some(nth) = numbers.iter().rev().cycle().nth(back).copied() else { return };
    let result = store.undelete(model.removals[nth].id);
    match (model.undo(nth), result) {
        (Undoing::Shows(events), result) => assert_eq!(result.unwrap().events, events),
        (Undoing::Either, Ok(result)) => {
            assert_eq!(result.events, 0);
            model.removals[nth].is_undone = true;
            model.removals[nth].covered.clear();
        }
        (Undoing::Refused | Undoing::Either, Err(Error::InvalidArgument { .. })) => {}
        (_, result) => panic!("{result:?}"),
    }
}

fn do_expire(store: &Arc<Store>, model: &mut Model, ask: &Ask, count: u64) {
    let rule = Retention {
        name: "rule".to_owned(),
        max_age: None,
        max_count: Some(count),
        behind_snapshot: None,
    };
    let mut expiry = store.expiry(vec![ask.filter()], rule).unwrap();
    let mut hidden = 0;
    while std::iter::repeat_with(|| expiry.search().unwrap()).flatten().next() != Some(0) {
        hidden += expiry.hide().unwrap();
    }
    let matching: Vec<Known> = model.visible().filter(|event| ask.matches(event)).collect();
    let is_old = |event: &&Known| {
        let newer = matching.iter().filter(|one| one.entity == event.entity);
        newer.filter(|one| one.position > event.position).count() as u64 >= count
    };
    let covered: BTreeSet<u64> = matching.iter().filter(is_old).map(|e| e.position).collect();
    assert_eq!(hidden, covered.len() as u64);
    if hidden > 0 {
        let (id, hides) = ([0; 16], Hides::Expired);
        model.removals.push(Removed { id, hides, covered, is_undone: false });
    }
}

fn do_compact(store: &Store, model: &mut Model, what: Compaction) {
    let would = store.compact(what, true, &Unobserved).unwrap();
    check_all(store, model);
    let compacted = store.compact(what, false, &Unobserved).unwrap();
    if let Some(events) = model.compact(what) {
        assert_eq!((would.events, compacted.events), (events, events));
        assert_eq!(store.compact(what, false, &Unobserved).unwrap().events, 0);
    }
}

fn check_read(store: &Store, model: &Model, ask: &Ask, window: &Window) {
    let mut spec = ReadSpec::new(Subject::Query(vec![ask.filter()]));
    window.apply(&mut spec);
    let matching = model.visible().filter(|e| ask.matches(e)).collect();
    let wanted = Model::cut(matching, window, false, &model.events);
    let got = match read(store, spec.clone()) {
        // An event that is gone has no clock to start at.
        Err(Error::InvalidArgument { .. })
            if window.by_clock
                && window.start.is_some_and(|(_, start)| model.perhaps_gone.contains(&start)) =>
        {
            return;
        }
        got => got.unwrap(),
    };
    let positions: Vec<u64> = got.iter().map(|e| e.position).collect();
    let expected: Vec<u64> = wanted.iter().map(|e| e.position).collect();
    assert_eq!(positions, expected, "{ask:?} {window:?}");
    for (got, wanted) in got.iter().zip(&wanted) {
        check_event(got, wanted);
    }
    assert_eq!(store.read(spec).unwrap().count().unwrap(), wanted.len() as u64);
}

proptest! {
    #![proptest_config(common::seeded::cases(48))]

    #[test]
    fn a_store_on_disk_answers_like_the_model(ops in proptest::collection::vec(op(), 1..60)) {
        run(&ops, Stored::OnDisk, Protected::Never);
    }

    #[test]
    fn a_store_in_memory_answers_like_the_model(ops in proptest::collection::vec(op(), 1..60)) {
        run(&ops, Stored::InMemory, Protected::Never);
    }
}

proptest! {
    #![proptest_config(common::seeded::cases(8))]

    #[test]
    fn a_protected_store_answers_like_the_model(ops in proptest::collection::vec(op(), 1..60)) {
        run(&ops, Stored::OnDisk, Protected::FromTheStart);
    }

    #[test]
    fn a_store_that_is_protected_later_answers_like_the_model(
        before in proptest::collection::vec(op(), 0..20),
        delete: bool,
        after in proptest::collection::vec(op(), 1..40),
    ) {
        run(&[before, vec![Op::Reopen { delete }], after].concat(), Stored::OnDisk, Protected::Later);
    }
}

proptest! {
    #![proptest_config(common::seeded::cases(16))]

    #[test]
    fn a_compressed_store_answers_like_the_model(
        before in proptest::collection::vec(op(), 5..25),
        after in proptest::collection::vec(op(), 1..40),
        protected in proptest::sample::select(&[Protected::Never, Protected::FromTheStart, Protected::Later][..]),
    ) {
        // Few programs fill a segment by chance.
        let sealing = vec![plan::filling(), plan::filling(), Op::Reopen { delete: false }];
        run(&[before, sealing, after].concat(), Stored::Compressed, protected);
    }

    #[test]
    fn a_cold_store_answers_like_the_model(
        before in proptest::collection::vec(op(), 5..25),
        after in proptest::collection::vec(op(), 1..40),
        protected in proptest::sample::select(&[Protected::Never, Protected::FromTheStart][..]),
    ) {
        let sealing = vec![plan::filling(), plan::filling(), Op::Reopen { delete: false }];
        run(&[before, sealing, after].concat(), Stored::Cold, protected);
    }
}

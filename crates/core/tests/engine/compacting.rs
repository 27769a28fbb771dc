//! Compaction: what it removes from the files, and what stays.

use std::assert_matches;
use std::path::Path;

use memchr::memmem;
use tetralog_core::{
    AppendOptions, Compacted, Compaction, Error, Expected, Field, Filter, NewEvent, Order,
    ReadSpec, Removal, Store, StoreOptions, Subject, SubmissionBuilder, Unobserved,
};

use crate::common::{
    all, append, delete_derived, event, expecting, files, is_in_place, read, small, stream, verify,
};
use crate::outdated::StopAt;

fn nothing() -> Vec<u8> {
    let mut submission = SubmissionBuilder::new();
    submission.push(0, &[], &AppendOptions::default());
    submission.finish()
}

pub(crate) fn delete(store: &Store, entity: &str, removal: &Removal) -> [u8; 16] {
    let read = store.read(ReadSpec::new(Subject::Stream(entity.to_owned()))).unwrap();
    store.delete(&read, removal, nothing()).unwrap().id
}

pub(crate) fn compact(store: &Store) -> Compacted {
    store.compact(Compaction::All, false, &Unobserved).unwrap()
}

/// Appends events of two entities over several segments. Each mentions its entity in all that it has.
fn filled(store: &Store, events: usize) {
    for nth in 0..events {
        let name = ["secret", "open"][nth % 2];
        let payload = format!("{{\"{name}-payload\":\"{}\"}}", "x".repeat(600));
        let [tag, clock, scope, fact] =
            ["tag", "clock", "scope", "fact"].map(|field| format!("{name}-{field}"));
        let one = NewEvent {
            clock: Some(clock.as_bytes()),
            tags: vec![&tag],
            scope: &scope,
            ..event(name, &fact, payload.as_bytes())
        };
        append(store, &[one]).unwrap();
    }
}

/// The files below a directory that hold a text.
#[expect(clippy::disallowed_methods, reason = "it looks at the store's files from outside")]
fn holding(directory: &Path, text: &str) -> Vec<String> {
    let holds = |path: &Path| {
        // Files are replaced in the background.
        let bytes = std::fs::read(path).unwrap_or_default();
        memmem::find(&bytes, text.as_bytes()).is_some()
    };
    let found = files(directory, "").into_iter().filter(|path| is_in_place(path) && holds(path));
    found.map(|path| path.display().to_string()).collect()
}

#[test]
fn nothing_of_a_deleted_entity_is_left_in_any_file() {
    let directory = tempfile::tempdir().unwrap();
    let store = Store::open(directory.path(), small()).unwrap();
    filled(&store, 4000);
    let before = stream(&store, "open").unwrap();
    let reader = store.read(ReadSpec::new(Subject::All)).unwrap();
    let source = store.source();
    let batch = tetralog_core::Batch::new(reader.next().unwrap().unwrap());
    delete(&store, "secret", &Removal::Delete);
    assert_ne!(holding(directory.path(), "secret"), [] as [String; 0]);
    let would = store.compact(Compaction::All, true, &Unobserved).unwrap();
    let compacted = compact(&store);
    assert_eq!((compacted.events, would.events), (2000, 2000));
    assert!(compacted.segments > 1 && compacted.bytes > 1_200_000, "{compacted:?}");
    assert!(would.bytes.abs_diff(compacted.bytes) < compacted.bytes / 10, "{would:?}");
    assert_eq!(holding(directory.path(), "secret"), [""; 0]);
    let files_left = if cfg!(windows) { compacted.files_left } else { 0 };
    let nothing = Compacted { files_left, ..Compacted::default() };
    assert_eq!(compact(&store), nothing, "nothing is left to do");
    assert_eq!(stream(&store, "open").unwrap(), before);
    assert_eq!(stream(&store, "secret").unwrap(), []);
    assert!(verify(&store).ok, "{:?}", verify(&store));
    let kept = batch.events(&source).unwrap();
    assert_eq!(kept[0].entity, "secret", "an event that was read stays whole");
    assert_eq!(kept[0].tags, ["secret-tag"]);
    let receipt = expecting(&store, &[event("secret", "again", b"")], Expected::None).unwrap();
    assert_eq!(receipt.versions, Some((2000, 2000)));
    store.close().unwrap();
    for derived in [true, false] {
        if !derived {
            delete_derived(directory.path());
        }
        let store = Store::open(directory.path(), small()).unwrap();
        assert_eq!(stream(&store, "open").unwrap(), before);
        assert_eq!(stream(&store, "secret").unwrap().len(), 1);
        assert_eq!(store.stats().unwrap().entities, 2);
        assert!(verify(&store).ok);
        store.close().unwrap();
    }
}

#[test]
fn a_deletion_can_be_taken_back_until_it_is_compacted() {
    let store = Store::memory(StoreOptions::default()).unwrap();
    filled(&store, 10);
    let before = all(&store).unwrap();
    let first = delete(&store, "secret", &Removal::Delete);
    store.undelete(first).unwrap();
    assert_eq!(all(&store).unwrap(), before);
    let second = delete(&store, "secret", &Removal::Delete);
    compact(&store);
    match store.undelete(second) {
        Err(Error::InvalidArgument { reason, .. }) => assert!(reason.contains("compact()")),
        other => panic!("{other:?}"),
    }
}

#[test]
fn an_undelete_after_an_interrupted_compaction_restores_what_is_left_and_counts_it() {
    let mut counts = Vec::new();
    for reports in 0.. {
        let directory = tempfile::tempdir().unwrap();
        let store = Store::open(directory.path(), small()).unwrap();
        for _ in 0..6 {
            append(&store, &[event("secret", "f", &vec![7; 400_000])]).unwrap();
        }
        let before = stream(&store, "secret").unwrap();
        let id = delete(&store, "secret", &Removal::Delete);
        let compacted = store.compact(Compaction::All, false, &StopAt(reports.into()));
        let Ok(restored) = store.undelete(id) else { break };
        assert_matches!(compacted, Err(Error::Cancelled));
        // A compaction goes from the newest segment to the oldest.
        assert_eq!(stream(&store, "secret").unwrap(), before[..restored.events as usize]);
        assert!(verify(&store).ok);
        counts.push(restored.events);
    }
    assert!(counts.iter().any(|count| (1..6).contains(count)), "{counts:?}");
}

#[test]
fn redacted_content_leaves_the_files_and_its_event_stays() {
    let directory = tempfile::tempdir().unwrap();
    let store = Store::open(directory.path(), small()).unwrap();
    filled(&store, 40);
    let before = stream(&store, "secret").unwrap();
    let id = delete(&store, "secret", &Removal::Redact(Vec::new()));
    let redacted = stream(&store, "secret").unwrap();
    assert_eq!(compact(&store).events, 20);
    assert_eq!(holding(directory.path(), "secret-payload"), [""; 0]);
    assert_eq!(stream(&store, "secret").unwrap(), redacted);
    assert_eq!(redacted[3].link, before[3].link);
    assert!(verify(&store).ok);
    assert!(store.undelete(id).is_err(), "nothing can be shown again");
    assert_eq!(compact(&store), Compacted::default());
    append(&store, &[event("secret", "next", b"1")]).unwrap();
    assert!(verify(&store).ok);
}

#[test]
fn an_import_does_not_bring_back_what_was_compacted() {
    let store = Store::memory(StoreOptions::default()).unwrap();
    let ids = [[1; 16], tetralog_core::derive_ids(b"once", 1).next().unwrap()];
    let import = |id| append(&store, &[NewEvent { id: Some(id), ..event("a", "f", b"x") }]);
    for id in ids {
        import(id).unwrap();
    }
    delete(&store, "a", &Removal::Delete);
    compact(&store);
    for id in ids {
        assert!(import(id).unwrap().duplicate);
    }
    assert_eq!(store.appended(&ids[1]).unwrap().unwrap().position, 1);
    assert!(!import([2; 16]).unwrap().duplicate);
}

#[test]
fn a_read_that_has_begun_goes_on_in_the_old_files() {
    let directory = tempfile::tempdir().unwrap();
    let store = Store::open(directory.path(), small()).unwrap();
    filled(&store, 6000);
    let read = store.read(ReadSpec::new(Subject::All)).unwrap();
    let source = store.source();
    let first = tetralog_core::Batch::new(read.next().unwrap().unwrap());
    delete(&store, "secret", &Removal::Delete);
    compact(&store);
    let mut seen = first.events(&source).unwrap();
    while let Some(batch) = read.next().unwrap() {
        seen.extend(tetralog_core::Batch::new(batch).events(&source).unwrap());
    }
    let open = seen.iter().filter(|event| event.entity == "open").count();
    assert_eq!(open, 3000);
    assert!(seen.len() < 6000, "what is deleted leaves a read that has begun");
}

#[test]
fn a_verification_that_has_begun_goes_on_in_the_old_files() {
    let directory = tempfile::tempdir().unwrap();
    let store = Store::open(directory.path(), small()).unwrap();
    let payload = vec![7; 200_000];
    for nth in 0..60 {
        append(&store, &[event(["secret", "open"][nth % 2], "fact", &payload)]).unwrap();
    }
    delete(&store, "secret", &Removal::Delete);
    let mut verification = store.verify(None).unwrap();
    assert!(verification.step().unwrap().is_none());
    compact(&store);
    let report = loop {
        if let Some(report) = verification.step().unwrap() {
            break report;
        }
    };
    assert!(report.ok, "{:?}", report.damage);
}

#[test]
fn readers_beside_the_writer_go_on_after_a_compaction() {
    let directory = tempfile::tempdir().unwrap();
    let store = Store::open(directory.path(), small()).unwrap();
    filled(&store, 4000);
    let read_only = StoreOptions { read_only: true, ..small() };
    let [early, idle] = [(); 2].map(|()| Store::open(directory.path(), read_only.clone()).unwrap());
    let before = stream(&early, "open").unwrap();
    let begun = early.read(ReadSpec::new(Subject::Stream("open".to_owned()))).unwrap();
    let source = early.source();
    let mut seen =
        tetralog_core::Batch::new(begun.next().unwrap().unwrap()).events(&source).unwrap();
    delete(&store, "secret", &Removal::Delete);
    compact(&store);
    append(&store, &[event("open", "last", b"")]).unwrap();
    while let Some(batch) = begun.next().unwrap() {
        seen.extend(tetralog_core::Batch::new(batch).events(&source).unwrap());
    }
    assert!(seen == before, "a read that has begun returns what it was to return");
    for reader in [early, idle] {
        assert_eq!(stream(&reader, "secret").unwrap().len(), 0);
        assert_eq!(stream(&reader, "open").unwrap().len(), 2001);
        assert_eq!(all(&reader).unwrap().len(), 2001);
        let report = verify(&reader);
        assert!(report.ok, "{:?}", report.damage.first());
        assert_eq!(reader.damage(), []);
    }
}

#[test]
fn a_store_without_indexes_is_compacted_as_soon_as_it_is_open() {
    let directory = tempfile::tempdir().unwrap();
    let store = Store::open(directory.path(), small()).unwrap();
    filled(&store, 4000);
    delete(&store, "secret", &Removal::Delete);
    store.close().unwrap();
    delete_derived(directory.path());
    let store = Store::open(directory.path(), small()).unwrap();
    assert_eq!(compact(&store).events, 2000);
}

#[test]
fn a_backup_follows_the_compactions_of_its_store() {
    let root = tempfile::tempdir().unwrap();
    let store = Store::open(root.path().join("store"), small()).unwrap();
    let target = root.path().join("backup");
    let back_up = || store.backup(&target, &Unobserved);
    let check = |copied: &Path| {
        let copy = Store::open(copied, StoreOptions { read_only: true, ..small() }).unwrap();
        assert_eq!(all(&copy).unwrap(), all(&store).unwrap());
        assert!(verify(&copy).ok);
    };
    filled(&store, 3000);
    back_up().unwrap();
    delete(&store, "secret", &Removal::Delete);
    assert_eq!(compact(&store).events, 1500);
    back_up().unwrap();
    check(&target);
    assert_eq!(holding(&target, "secret"), [""; 0]);
    assert!(back_up().unwrap().copied <= 4096, "only the header of an empty segment is new");
    append(&store, &[event("open", "next", b"1")]).unwrap();
    back_up().unwrap();
    check(&target);
    store.backup(root.path().join("first"), &Unobserved).unwrap();
    check(&root.path().join("first"));
    // Somebody uses the backup as a store. Then it has events that this one lacks.
    let used = Store::open(&target, small()).unwrap();
    append(&used, &[event("other", "fact", b"1")]).unwrap();
    used.close().unwrap();
    append(&store, &[event("open", "next", b"2"), event("open", "next", b"3")]).unwrap();
    delete(&store, "open", &Removal::Delete);
    compact(&store);
    assert_matches!(back_up(), Err(Error::Format { .. }));
}

#[test]
fn a_redaction_can_be_taken_back_after_another_one_was_compacted() {
    let store = Store::memory(StoreOptions::default()).unwrap();
    let payload = br#"{"name":"Ada","city":"London"}"#;
    append(&store, &[NewEvent { content_type: "application/json", ..event("a", "f", payload) }])
        .unwrap();
    let redact = |member: &str| {
        delete(&store, "a", &Removal::Redact(vec![Field::Member(member.to_owned())]))
    };
    redact("name");
    compact(&store);
    let city = redact("city");
    assert_eq!(all(&store).unwrap()[0].payload, b"{}");
    store.undelete(city).unwrap();
    assert_eq!(all(&store).unwrap()[0].payload, br#"{"city":"London"}"#);
}

#[test]
fn a_read_by_clock_that_would_go_on_after_a_removed_event_is_refused() {
    let store = Store::memory(StoreOptions::default()).unwrap();
    filled(&store, 10);
    delete(&store, "secret", &Removal::Delete);
    let later = |position| {
        let subject = Subject::Query(vec![Filter::default()]);
        let spec =
            ReadSpec { order: Order::Clock, after: Some(position), ..ReadSpec::new(subject) };
        read(&store, spec).map(|events| events.len())
    };
    assert_eq!(later(4).unwrap(), 0);
    compact(&store);
    assert_matches!(later(4), Err(Error::InvalidArgument { .. }), "it would begin anew");
    assert_eq!(later(5).unwrap(), 2);
}

#[test]
fn a_reader_that_was_idle_for_long_goes_on_after_a_compaction() {
    let directory = tempfile::tempdir().unwrap();
    let store = Store::open(directory.path(), small()).unwrap();
    filled(&store, 10);
    let reader =
        Store::open(directory.path(), StoreOptions { read_only: true, ..small() }).unwrap();
    assert_eq!(all(&reader).unwrap().len(), 10);
    delete(&store, "secret", &Removal::Delete);
    compact(&store);
    // After a second it looks whether the files are still there.
    std::thread::sleep(std::time::Duration::from_millis(1100));
    assert_eq!(all(&reader).unwrap(), all(&store).unwrap());
}

#[test]
fn readers_open_verify_and_back_up_while_files_are_replaced() {
    let directory = tempfile::tempdir().unwrap();
    let store = Store::open(directory.path(), small()).unwrap();
    filled(&store, 6000);
    let read_only = StoreOptions { read_only: true, ..small() };
    let long = Store::open(directory.path(), read_only.clone()).unwrap();
    std::thread::scope(|scope| {
        let writing = scope.spawn(|| {
            for nth in 0..12 {
                append(&store, &[event(&format!("gone:{nth}"), "f", b"x")]).unwrap();
                delete(&store, &format!("gone:{nth}"), &Removal::Delete);
                compact(&store);
                // Part of what is open, so that every file is due each time.
                let read = ReadSpec { limit: Some(200), ..ReadSpec::new(Subject::All) };
                let read = store.read(read).unwrap();
                store
                    .delete(
                        &read,
                        &Removal::Redact(vec![Field::Member(format!("open-payload{nth}"))]),
                        nothing(),
                    )
                    .ok();
            }
        });
        let backup = tempfile::tempdir().unwrap();
        while !writing.is_finished() {
            let fresh = Store::open(directory.path(), read_only.clone()).unwrap();
            for reader in [&fresh, &long] {
                let report = verify(reader);
                assert!(report.ok, "{:?}", report.damage.first());
                assert_eq!(reader.damage(), []);
            }
            fresh.backup(backup.path(), &Unobserved).unwrap();
        }
    });
}

#[test]
fn events_that_were_read_keep_their_links() {
    let store = Store::memory(StoreOptions::default()).unwrap();
    filled(&store, 6);
    let (source, before) = (store.source(), stream(&store, "secret").unwrap());
    delete(&store, "secret", &Removal::Delete);
    compact(&store);
    let positions: Vec<u64> = before.iter().skip(1).map(|event| event.position).collect();
    let links: Vec<_> = before.iter().take(2).flat_map(|event| event.link).collect();
    assert_eq!(source.previous_links(&positions).unwrap(), links);
}

#[test]
#[cfg(target_os = "linux")]
fn old_files_give_their_space_back_at_once_if_nobody_reads_them() {
    let directory = tempfile::tempdir().unwrap();
    let store = Store::open(directory.path(), small()).unwrap();
    filled(&store, 4000);
    let read = store.read(ReadSpec::new(Subject::Stream("secret".to_owned()))).unwrap();
    store.delete(&read, &Removal::Delete, nothing()).unwrap();
    compact(&store);
    let path = directory.path().display().to_string();
    let is_kept = |line: &str| line.contains(&path) && line.ends_with("(deleted)");
    // Another thread frees them, while the read that found the events is still there.
    while std::fs::read_to_string("/proc/self/maps").unwrap().lines().any(is_kept) {
        std::thread::yield_now();
    }
    drop(read);
}

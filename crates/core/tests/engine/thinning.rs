//! What stays of removed events, and of the files that had them.

use std::fs::metadata;
use std::path::Path;
use std::sync::Arc;

use tetralog_core::{
    AppendOptions, Batch, Compacted, Compaction, Expected, Filter, Hash, NewEvent, ReadSpec,
    Removal, Retention, Store, StoreOptions, Subject, SubmissionBuilder, Unobserved, derive_ids,
};

use crate::common::{
    all, append, copy_dir, delete_derived, event, expecting, files, relaxed, small, stream, verify,
};

const SENSORS: usize = 100;

fn options() -> StoreOptions {
    StoreOptions { segment_max_bytes: 1 << 20, ..relaxed() }
}

fn reader() -> StoreOptions {
    StoreOptions { read_only: true, ..options() }
}

/// Appends measurements of all sensors in turn. One in `others` is an alarm instead.
fn measure(store: &Store, rounds: usize, others: usize, with_ids: bool) {
    let names: Vec<String> = (0..SENSORS).map(|nth| format!("sensor:{nth}")).collect();
    for round in 0..rounds {
        let idempotency_key = store.next_position().to_le_bytes();
        let ids: Vec<[u8; 16]> = derive_ids(&idempotency_key, SENSORS as u32)
            .map(|mut id| {
                id[6] = 0x40;
                id
            })
            .collect();
        let one = |(nth, name)| NewEvent {
            id: with_ids.then_some(ids[nth]),
            content_type: "application/json",
            ..event(
                name,
                if (round * SENSORS + nth) % others == others - 1 { "alarm" } else { "measured" },
                br#"{"celsius":21}"#,
            )
        };
        let events: Vec<_> = names.iter().map(String::as_str).enumerate().map(one).collect();
        append(store, &events).unwrap();
    }
}

fn expire(store: &Arc<Store>, count: u64) -> u64 {
    let rule = Retention {
        name: "measured".to_owned(),
        max_age: None,
        max_count: Some(count),
        behind_snapshot: None,
    };
    let measured = Filter { fact: Some(vec!["measured".into()]), ..Filter::default() };
    let mut expiry = store.expiry(vec![measured], rule).unwrap();
    let mut hidden = 0;
    while std::iter::repeat_with(|| expiry.search().unwrap()).flatten().next() != Some(0) {
        hidden += expiry.hide().unwrap();
    }
    hidden
}

fn delete(store: &Store, entity: &str) {
    let mut nothing = SubmissionBuilder::new();
    nothing.push(0, &[], &AppendOptions::default());
    let events = store.read(ReadSpec::new(Subject::Stream(entity.to_owned()))).unwrap();
    store.delete(&events, &Removal::Delete, nothing.finish()).unwrap();
}

fn compact(store: &Store) -> Compacted {
    store.compact(Compaction::All, false, &Unobserved).unwrap()
}

/// Bytes that the files of a store take on the disk, without its reserve.
fn bytes(directory: &Path) -> u64 {
    #[cfg(unix)]
    let size = |file| std::os::unix::fs::MetadataExt::blocks(&metadata(file).unwrap()) * 512;
    // The standard library does not report allocated space on Windows.
    #[cfg(windows)]
    let size = |file| metadata(file).unwrap().len();
    files(directory, "").into_iter().filter(|file| !file.ends_with("RESERVE")).map(size).sum()
}

/// The links that the visible events follow.
fn previous_links(store: &Store) -> Vec<Hash> {
    let read = store.read(ReadSpec::new(Subject::All)).unwrap();
    read.want_previous_links();
    let mut links = Vec::new();
    while let Some(batch) = read.next().unwrap() {
        let batch = Batch::new(batch);
        links.extend((0..batch.len()).map(|nth| batch.previous_link(nth).unwrap()));
    }
    links
}

/// The share of the space that a store takes when a rule has hidden 90 % of its events.
fn share_left(others: usize, with_ids: bool) -> f64 {
    let directory = tempfile::tempdir().unwrap();
    let open = || Arc::new(Store::open(directory.path(), options()).unwrap());
    let store = open();
    measure(&store, 1000, others, with_ids);
    store.close().unwrap();
    let before = bytes(directory.path());
    let store = open();
    let left = if others > 100 { 100 } else { 1 };
    assert!(expire(&store, left) >= 89_000);
    let events = all(&store).unwrap();
    let links = previous_links(&store);
    let places: Vec<_> =
        (0..100_000).step_by(977).map(|at| store.source().checkpoint(at).unwrap()).collect();
    compact(&store);
    assert_eq!(compact(&store), Compacted::default(), "nothing is left to do");
    store.close().unwrap();
    let share = bytes(directory.path()) as f64 / before as f64;
    for derived in [true, false] {
        if !derived {
            delete_derived(directory.path());
        }
        let store = open();
        assert!(all(&store).unwrap() == events, "the events differ");
        assert!(previous_links(&store) == links, "whole links stay before what is left");
        for place in &places {
            assert_eq!(store.source().checkpoint(place.position).unwrap(), *place);
        }
        let report = verify(&store);
        assert!(report.ok, "{:?}", report.damage.first());
        assert_eq!((report.events, report.entities), (100_000, SENSORS as u64));
        store.close().unwrap();
    }
    share
}

#[test]
#[cfg_attr(windows, ignore = "needs the allocated size of sparse files")]
fn of_small_events_that_a_rule_has_hidden_four_fifths_of_the_space_come_back() {
    let share = share_left(usize::MAX, false);
    assert!(share < 0.2, "{share}");
}

#[test]
#[cfg_attr(windows, ignore = "needs the allocated size of sparse files")]
fn the_space_comes_back_also_where_events_between_them_stay() {
    let share = share_left(10, false);
    assert!(share < 0.25, "{share}");
}

#[test]
#[cfg_attr(windows, ignore = "needs the allocated size of sparse files")]
fn with_ids_of_the_callers_three_fifths_of_the_space_come_back() {
    let share = share_left(usize::MAX, true);
    assert!(share < 0.4, "{share}");
}

#[test]
fn a_repeated_append_of_removed_events_is_recognised_also_without_indexes() {
    let directory = tempfile::tempdir().unwrap();
    let store = Arc::new(Store::open(directory.path(), options()).unwrap());
    let ids: Vec<[u8; 16]> = derive_ids(b"one command", 3).collect();
    let given = |nth: u8| [nth + 1; 16];
    let appends = |nth: u8| {
        let one = |entity| NewEvent { id: Some(given(nth)), ..event(entity, "measured", b"1") };
        [one("a"), one("b")]
    };
    (0..20).for_each(|nth| drop(append(&store, &appends(nth)).unwrap()));
    let command =
        |entity, nth: usize| NewEvent { id: Some(ids[nth]), ..event(entity, "measured", b"2") };
    let once = AppendOptions { once: true, ..AppendOptions::default() };
    let commanded = [command("a", 0), command("c", 1), command("a", 2)];
    store.append(&commanded, &once).unwrap();
    measure(&store, 20, usize::MAX, false);
    append(&store, &[event("a", "measured", b""), event("c", "measured", b"")]).unwrap();
    let versions = store.appended(&ids[0]).unwrap().unwrap();
    assert_eq!(
        versions.events.iter().map(|(_, version)| *version).collect::<Vec<_>>(),
        [20, 0, 21]
    );
    expire(&store, 1);
    compact(&store);
    store.close().unwrap();
    for derived in [true, false] {
        if !derived {
            delete_derived(directory.path());
        }
        let read_only = Store::open(directory.path(), reader()).unwrap();
        let found = read_only.appended(&ids[0]).unwrap().unwrap();
        assert_eq!((found.position, found.events.len()), (40, 3));
        assert_eq!(
            found.events.iter().map(|(_, version)| *version).collect::<Vec<_>>(),
            [20, 0, 21]
        );
        let store = Store::open(directory.path(), options()).unwrap();
        for nth in 0..20 {
            let receipt = append(&store, &appends(nth)).unwrap();
            let first = u64::from(nth) * 2;
            assert_eq!((receipt.duplicate, receipt.positions), (true, Some((first, first + 1))));
        }
        let receipt = store.append(&commanded, &once).unwrap();
        assert_eq!((receipt.duplicate, receipt.positions), (true, Some((40, 42))));
        store.close().unwrap();
    }
}

#[test]
fn many_compactions_leave_few_files() {
    let directory = tempfile::tempdir().unwrap();
    let store = Store::open(directory.path(), options()).unwrap();
    let segments = || files(directory.path(), ".seg").len();
    for nth in 0..30 {
        measure(&store, 3, 5, false);
        append(&store, &[event("gone", "came", b"x"), event("kept", "came", &[nth])]).unwrap();
        delete(&store, "gone");
        compact(&store);
        assert!(segments() <= 4, "{} after {nth} compactions", segments());
    }
    let kept = stream(&store, "kept").unwrap();
    let payloads: Vec<u8> = kept.iter().map(|event| event.payload[0]).collect();
    assert_eq!(payloads, (0..30).collect::<Vec<u8>>());
    store.close().unwrap();
    let store = Store::open(directory.path(), options()).unwrap();
    assert_eq!(stream(&store, "kept").unwrap(), kept);
    assert!(verify(&store).ok);
    let receipt = expecting(&store, &[event("gone", "came", b"")], Expected::None).unwrap();
    assert_eq!(receipt.versions, Some((30, 30)));
}

#[test]
fn a_reader_that_was_idle_while_its_files_were_joined_goes_on() {
    let directory = tempfile::tempdir().unwrap();
    let store = Store::open(directory.path(), options()).unwrap();
    let open_reader = || Store::open(directory.path(), reader()).unwrap();
    append(&store, &[event("gone", "came", b"x"), event("kept", "came", b"0")]).unwrap();
    let (idle, busy) = (open_reader(), open_reader());
    assert_eq!(all(&idle).unwrap().len(), 2);
    for nth in 0..10_u8 {
        append(&store, &[event("gone", "came", b"x"), event("kept", "came", &[nth])]).unwrap();
        delete(&store, "gone");
        compact(&store);
        assert_eq!(all(&busy).unwrap(), all(&store).unwrap());
    }
    for reader in [idle, busy, open_reader()] {
        assert_eq!(all(&reader).unwrap(), all(&store).unwrap());
        assert!(reader.damage().is_empty(), "{:?}", reader.damage());
        let report = verify(&reader);
        assert!(report.ok, "{:?}", report.damage);
        append(&store, &[event("kept", "came", b"more")]).unwrap();
        assert_eq!(all(&reader).unwrap().last().unwrap().payload, b"more");
    }
}

#[test]
fn what_has_begun_goes_on_when_the_file_at_its_end_was_joined() {
    let directory = tempfile::tempdir().unwrap();
    let store = Store::open(directory.path(), options()).unwrap();
    for nth in 0..3_u8 {
        measure(&store, 3, 5, false);
        append(&store, &[event(&format!("gone:{nth}"), "came", b"x")]).unwrap();
        let other = Store::open(directory.path(), reader()).unwrap();
        let mut verification = other.verify(None).unwrap();
        let reading = other.read(ReadSpec::new(Subject::All)).unwrap();
        let first = Batch::new(reading.next().unwrap().unwrap()).events(&other.source()).unwrap();
        assert_ne!(first, []);
        delete(&store, &format!("gone:{nth}"));
        compact(&store);
        while reading.next().unwrap().is_some() {}
        let report = std::iter::repeat_with(|| verification.step().unwrap()).flatten().next();
        assert_eq!(report.unwrap().damage, []);
        assert_eq!(other.damage(), []);
    }
}

#[test]
fn a_backup_goes_on_after_the_files_of_its_store_were_joined() {
    let root = tempfile::tempdir().unwrap();
    let store = Store::open(root.path().join("store"), small()).unwrap();
    let target = root.path().join("backup");
    for nth in 0..6_u8 {
        append(&store, &[event("gone", "came", b"x"), event("kept", "came", &[nth])]).unwrap();
        store.backup(&target, &Unobserved).unwrap();
        delete(&store, "gone");
        compact(&store);
        store.backup(&target, &Unobserved).unwrap();
        let restored = root.path().join(format!("restored{nth}"));
        copy_dir(&target, &restored);
        let copy = Store::open(&restored, small()).unwrap();
        assert_eq!(all(&copy).unwrap(), all(&store).unwrap());
        assert!(verify(&copy).ok);
        append(&copy, &[event("gone", "came", b"y")]).unwrap();
        assert_eq!(compact(&copy).events, 0);
    }
}

#[test]
fn what_people_delete_after_a_rule_has_hidden_it_is_compacted_too() {
    let directory = tempfile::tempdir().unwrap();
    let store = Arc::new(Store::open(directory.path(), options()).unwrap());
    measure(&store, 100, 13, false);
    expire(&store, 5);
    compact(&store);
    delete(&store, "sensor:7");
    let left = all(&store).unwrap();
    for what in [Compaction::Expired, Compaction::All] {
        store.compact(what, false, &Unobserved).unwrap();
        assert_eq!(all(&store).unwrap(), left);
        assert!(verify(&store).ok);
    }
    assert_eq!(compact(&store), Compacted::default());
}

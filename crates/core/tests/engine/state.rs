//! The state log: its values, and that the loss of one is noticed.

use std::assert_matches;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use tetralog_core::fs::{Fs, MemoryFs};
use tetralog_core::{
    Argument, Durability, Error, Result, StateKind, StateValue, Store, StoreOptions, SystemHost,
    used_length,
};

use crate::common::errno::EIO;
use crate::common::images::{Files, open, open_reader, restored, root, snapshot};
use crate::common::watched::{Operation, WatchedFs, Watcher};
use crate::common::{append, event, small};

const META: StateKind = StateKind::Meta;
const CONSUMER: StateKind = StateKind::Consumer;

fn set(store: &Store, kind: StateKind, name: &str, value: &str) -> Result<()> {
    store.state().set(&[StateValue { kind, name, value: Some(value.as_bytes()), depends_on: None }])
}

fn remove(store: &Store, kind: StateKind, name: &str) -> Result<()> {
    store.state().set(&[StateValue { kind, name, value: None, depends_on: None }])
}

/// A consumer's checkpoint, which depends on the event there.
fn set_place(store: &Store, name: &str, position: u64) {
    let value = position.to_string();
    let value = StateValue {
        kind: CONSUMER,
        name,
        value: Some(value.as_bytes()),
        depends_on: Some(position),
    };
    store.state().set(&[value]).unwrap();
}

fn get(store: &Store, kind: StateKind, name: &str) -> Result<Option<String>> {
    let value = store.state().get(kind, name)?;
    Ok(value.map(|value| String::from_utf8(value).unwrap()))
}

fn list(store: &Store, kind: StateKind, prefix: &str) -> Vec<(String, String)> {
    let (mut all, mut after) = (Vec::new(), None);
    loop {
        let page = store.state().list(kind, prefix, after.as_deref()).unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        all.extend(page.values.into_iter().filter_map(|(name, value)| Some((name, text(value?)))));
        after = page.next;
        if after.is_none() {
            return all;
        }
    }
}

fn is_lost(store: &Store, kind: StateKind, name: &str) -> bool {
    matches!(get(store, kind, name), Err(Error::StateLost { name: lost }) if lost == name)
}

/// Closes a store and returns its files.
fn closed(store: &Store, fs: &MemoryFs) -> Files {
    store.close().unwrap();
    let mut files = Files::new();
    snapshot(fs, &root(), &mut files);
    files
}

fn is_of_state(path: &Path) -> bool {
    path.starts_with(root().join("state"))
}

/// The files of a store with four events and some values.
fn example() -> Files {
    let (store, fs) = open(&Files::new()).unwrap();
    for _ in 0..4 {
        append(&store, &[event("a", "f", b"x")]).unwrap();
    }
    set(&store, META, "color", "red").unwrap();
    set_place(&store, "early", 1);
    set_place(&store, "late", 3);
    set(&store, StateKind::Snapshot, "a", "state").unwrap();
    closed(&store, &fs)
}

#[test]
fn the_newest_value_of_a_name_counts_and_outlives_the_process() {
    let (store, fs) = open(&Files::new()).unwrap();
    assert_eq!(get(&store, META, "a").unwrap(), None);
    for value in ["1", "2", "3"] {
        set(&store, META, "a", value).unwrap();
        assert_eq!(get(&store, META, "a").unwrap().as_deref(), Some(value));
    }
    set(&store, CONSUMER, "a", "another").unwrap();
    set(&store, META, "gone", "1").unwrap();
    remove(&store, META, "gone").unwrap();
    let (store, _) = open(&closed(&store, &fs)).unwrap();
    assert_eq!(get(&store, META, "a").unwrap().as_deref(), Some("3"));
    assert_eq!(get(&store, CONSUMER, "a").unwrap().as_deref(), Some("another"));
    assert_eq!(get(&store, META, "gone").unwrap(), None);
}

#[test]
fn lists_are_in_the_order_of_the_names_whatever_is_in_them() {
    let (store, _) = open(&Files::new()).unwrap();
    let long = "long".repeat(1000);
    let mut names = vec![long.clone(), long + "er", String::new(), "a\0b".into(), "a*".into()];
    names.extend((0..600).map(|n| format!("many/{n:03}")));
    for name in &names {
        set(&store, META, name, name).unwrap();
    }
    remove(&store, META, "many/007").unwrap();
    names.retain(|name| name != "many/007");
    names.sort();
    let all: Vec<_> = names.iter().map(|name| (name.clone(), name.clone())).collect();
    assert_eq!(list(&store, META, ""), all);
    let starting = |prefix: &str| {
        all.iter().filter(|(name, _)| name.starts_with(prefix)).cloned().collect::<Vec<_>>()
    };
    for prefix in ["many/", "a\0", "long", "a*", "none"] {
        assert_eq!(list(&store, META, prefix), starting(prefix), "{prefix:?}");
    }
    assert_eq!(list(&store, CONSUMER, ""), []);
}

#[test]
fn the_log_is_synced_before_a_value_that_was_made_from_it() {
    let options = StoreOptions { durability: Durability::None, ..small() };
    let store = Store::memory(options).unwrap();
    for _ in 0..3 {
        append(&store, &[event("a", "f", b"x")]).unwrap();
    }
    assert_eq!(store.stats().unwrap().synced_position, None);
    set_place(&store, "name", 1);
    assert!(store.stats().unwrap().synced_position >= Some(1));
    append(&store, &[event("a", "f", b"x")]).unwrap();
    set(&store, META, "name", "an application may have seen every event").unwrap();
    assert_eq!(store.stats().unwrap().synced_position, Some(3));
}

#[test]
fn a_store_without_values_has_no_state_log() {
    let (store, fs) = open(&Files::new()).unwrap();
    append(&store, &[event("a", "f", b"x")]).unwrap();
    assert_eq!(get(&store, META, "a").unwrap(), None);
    assert_eq!(list(&store, META, ""), []);
    assert!(!closed(&store, &fs).keys().any(|path| is_of_state(path)));
}

#[test]
fn some_values_take_some_kilobytes() {
    let bytes: usize = example()
        .iter()
        .filter(|(path, _)| is_of_state(path))
        .map(|(_, bytes)| used_length(bytes))
        .sum();
    assert!(bytes < 48 << 10, "{bytes} bytes");
}

#[test]
fn the_loss_of_the_state_log_is_noticed_until_each_name_is_set_again() {
    let files: Files = example().into_iter().filter(|(path, _)| !is_of_state(path)).collect();
    let (mut store, mut fs) = open(&files).unwrap();
    assert!(is_lost(&store, META, "color"));
    assert!(is_lost(&store, CONSUMER, "early"));
    assert_eq!(get(&store, StateKind::Snapshot, "a").unwrap(), None, "it can be made again");
    append(&store, &[event("a", "f", b"x")]).unwrap();
    set_place(&store, "early", 0);
    remove(&store, META, "color").unwrap();
    for _ in 0..2 {
        assert_eq!(get(&store, CONSUMER, "early").unwrap().as_deref(), Some("0"));
        assert_eq!(get(&store, META, "color").unwrap(), None);
        assert!(is_lost(&store, CONSUMER, "late"));
        (store, fs) = open(&closed(&store, &fs)).unwrap();
    }
    assert!(is_lost(&open_reader(&files).unwrap(), CONSUMER, "early"));
}

#[test]
fn a_state_log_that_nothing_names_counts_as_lost() {
    let mut files = example();
    for name in ["CURRENT", "0000000001/.current"] {
        files.get_mut(&root().join("state").join(name)).unwrap().fill(0);
    }
    let (store, _) = open(&files).unwrap();
    assert!(is_lost(&store, CONSUMER, "early"));
    set_place(&store, "early", 0);
    assert_eq!(get(&store, CONSUMER, "early").unwrap().as_deref(), Some("0"));
}

#[test]
fn damage_takes_only_the_values_that_it_meets() {
    let mut files = example();
    let segment = root().join("state/0000000001/segments/0000000001.seg");
    let bytes = files.get_mut(&segment).unwrap();
    let at = bytes.windows(3).position(|found| found == b"red").unwrap();
    bytes[at - 8..at + 8].fill(0);
    let (store, fs) = open(&files).unwrap();
    assert!(is_lost(&store, META, "color"));
    assert_eq!(get(&store, CONSUMER, "late").unwrap().as_deref(), Some("3"));
    assert_eq!(list(&store, META, ""), []);
    set(&store, META, "size", "7").unwrap();
    let files = closed(&store, &fs);
    assert!(files.contains_key(&segment), "the damaged one stays for whoever wants to recover it");
    let (store, _) = open(&files).unwrap();
    assert!(is_lost(&store, META, "color"));
    assert_eq!(get(&store, CONSUMER, "unheard of").unwrap(), None, "the index knows what is lost");
    assert_eq!(get(&store, CONSUMER, "late").unwrap().as_deref(), Some("3"));
    assert_eq!(get(&store, META, "size").unwrap().as_deref(), Some("7"));
}

#[test]
fn a_value_is_lost_with_the_event_that_it_depends_on() {
    // The log of another time, to which the state log was copied.
    let (store, fs) = open(&Files::new()).unwrap();
    for _ in 0..2 {
        append(&store, &[event("a", "f", b"x")]).unwrap();
    }
    let older = closed(&store, &fs);
    let (store, fs) = open(&older).unwrap();
    append(&store, &[event("a", "f", b"x")]).unwrap();
    set_place(&store, "early", 1);
    set_place(&store, "late", 2);
    set(&store, META, "color", "red").unwrap();
    let newer = closed(&store, &fs);
    let mixed = older.into_iter().chain(newer.into_iter().filter(|(path, _)| is_of_state(path)));
    let (store, fs) = open(&mixed.collect()).unwrap();
    let check = |store: &Store| {
        assert_eq!(get(store, CONSUMER, "early").unwrap().as_deref(), Some("1"));
        assert_eq!(get(store, META, "color").unwrap().as_deref(), Some("red"));
        assert!(is_lost(store, CONSUMER, "late"));
        assert_eq!(get(store, CONSUMER, "new").unwrap(), None, "nothing else is missing");
        assert_eq!(list(store, CONSUMER, ""), [("early".to_owned(), "1".to_owned())]);
    };
    check(&store);
    append(&store, &[event("a", "f", b"x")]).unwrap();
    check(&store);
    let (store, _) = open(&closed(&store, &fs)).unwrap();
    check(&store);
}

#[test]
fn an_opening_notes_a_state_log_that_an_older_version_did_not_know() {
    const COMPATIBLE_AT: usize = 32;
    let mut files = example();
    let manifest = files.get_mut(&root().join("MANIFEST")).unwrap();
    assert_eq!(manifest[COMPATIBLE_AT], 1);
    manifest[COMPATIBLE_AT] = 0;
    let fields = manifest.len() - 4;
    let crc = crc32fast::hash(&manifest[..fields]).to_le_bytes();
    manifest[fields..].copy_from_slice(&crc);
    let (store, fs) = open(&files).unwrap();
    let files = closed(&store, &fs).into_iter().filter(|(path, _)| !is_of_state(path));
    let (store, _) = open(&files.collect()).unwrap();
    assert!(is_lost(&store, CONSUMER, "early"));
}

#[test]
fn the_state_log_stays_small_and_readers_follow_its_replacement() {
    let fs = Arc::new(restored(&example()));
    let open = |read_only| {
        let options = StoreOptions { read_only, ..small() };
        Store::open_with(Arc::clone(&fs) as Arc<dyn Fs>, Arc::new(SystemHost), root(), options)
            .unwrap()
    };
    let (store, reader) = (open(false), open(true));
    assert_eq!(get(&reader, META, "color").unwrap().as_deref(), Some("red"));
    let big = "x".repeat(1 << 20);
    for n in 0..40 {
        set(&store, META, "big", &format!("{n}{big}")).unwrap();
        set(&store, META, "counter", &n.to_string()).unwrap();
        assert_eq!(get(&reader, META, "counter").unwrap(), Some(n.to_string()));
        assert_eq!(get(&reader, META, "color").unwrap().as_deref(), Some("red"));
        let numbers: Vec<_> = fs.list(&root().join("state")).unwrap();
        assert_eq!(numbers.len(), 2, "one state log, and CURRENT: {numbers:?}");
    }
    assert!(fs.kind(&root().join("state/0000000001")).unwrap().is_none());
    let mut files = Files::new();
    snapshot(&*fs, &root().join("state"), &mut files);
    let used = |bytes: &Vec<u8>| bytes.iter().filter(|byte| **byte != 0).count();
    let bytes: usize = files.values().map(used).sum();
    assert!(bytes < 12 << 20, "{bytes} bytes");
    assert_eq!(list(&reader, META, "").len(), 3);
    assert_eq!(list(&reader, CONSUMER, "").len(), 2);
    store.close().unwrap();
}

#[test]
fn what_an_interrupted_replacement_left_is_no_harm() {
    let mut files = example();
    let segment = PathBuf::from("/store/state/0000000002/segments/0000000001.seg");
    files.insert(segment, vec![7; 100]);
    let fs = Arc::new(restored(&files));
    let host = Arc::new(SystemHost);
    let store = Store::open_with(Arc::clone(&fs) as Arc<dyn Fs>, host, root(), small()).unwrap();
    let big = "x".repeat(9 << 20);
    set(&store, META, "big", &big).unwrap();
    assert_eq!(get(&store, META, "color").unwrap().as_deref(), Some("red"));
    assert_eq!(get(&store, META, "big").unwrap(), Some(big));
    assert_eq!(fs.list(&root().join("state")).unwrap().len(), 2);
}

#[test]
fn closed_and_read_only_stores_take_no_values() {
    let reader = open_reader(&example()).unwrap();
    assert_eq!(set(&reader, META, "a", "1").unwrap_err().code(), "ERR_READ_ONLY");
    let (store, _) = open(&example()).unwrap();
    store.close().unwrap();
    assert_eq!(set(&store, META, "a", "1").unwrap_err().code(), "ERR_CLOSED");
    assert_eq!(get(&store, META, "color").unwrap_err().code(), "ERR_CLOSED");
}

#[test]
fn a_value_that_is_too_large_is_refused() {
    let (store, _) = open(&Files::new()).unwrap();
    let error = set(&store, META, "a", &"x".repeat(48 << 20)).unwrap_err();
    assert_eq!(error.code(), "ERR_LIMIT_EXCEEDED");
    assert_matches!(error, Error::LimitExceeded { argument: Argument::Value, .. });
}

/// Makes operations below `state/` fail.
#[derive(Debug, Default)]
struct Faults(Mutex<Option<Fault>>);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    FullDisk,
    FailedSync,
}

impl Watcher for Faults {
    fn before(&self, path: &Path, operation: Operation<'_>) -> io::Result<()> {
        let mut fault = self.0.lock();
        match (*fault, operation) {
            _ if !is_of_state(path) => Ok(()),
            (Some(Fault::FullDisk), Operation::Allocate(_) | Operation::CreateDirectory) => {
                Err(io::ErrorKind::StorageFull.into())
            }
            (Some(Fault::FailedSync), Operation::Sync) => {
                *fault = None;
                Err(io::Error::from_raw_os_error(EIO))
            }
            _ => Ok(()),
        }
    }
}

#[test]
fn a_full_disk_refuses_a_value_and_the_next_one_works() {
    let fs = Arc::new(WatchedFs::new(Arc::default(), Faults::default()));
    let store =
        Store::open_with(Arc::clone(&fs) as Arc<dyn Fs>, Arc::new(SystemHost), root(), small())
            .unwrap();
    let fault = |fault| *fs.watcher.0.lock() = fault;
    fault(Some(Fault::FullDisk));
    assert_eq!(set(&store, META, "a", "1").unwrap_err().code(), "ERR_DISK_FULL");
    assert_eq!(get(&store, META, "a").unwrap(), None);
    append(&store, &[event("a", "f", b"x")]).unwrap();
    fault(None);
    set(&store, META, "a", "1").unwrap();
    fault(Some(Fault::FullDisk));
    let big = "x".repeat(1 << 20);
    assert_eq!(set(&store, META, "a", &big).unwrap_err().code(), "ERR_DISK_FULL");
    assert_eq!(get(&store, META, "a").unwrap().as_deref(), Some("1"));
    fault(None);
    set(&store, META, "a", &big).unwrap();
    assert_eq!(get(&store, META, "a").unwrap(), Some(big));
}

#[test]
fn a_failed_sync_fails_one_call_and_the_state_log_recovers_on_its_own() {
    let fs = Arc::new(WatchedFs::new(Arc::default(), Faults::default()));
    let store =
        Store::open_with(Arc::clone(&fs) as Arc<dyn Fs>, Arc::new(SystemHost), root(), small())
            .unwrap();
    set(&store, META, "a", "1").unwrap();
    set(&store, META, "b", "1").unwrap();
    *fs.watcher.0.lock() = Some(Fault::FailedSync);
    let error = set(&store, META, "a", "2").unwrap_err();
    assert_eq!(error.code(), "ERR_IO", "{error}");
    append(&store, &[event("a", "f", b"x")]).unwrap();
    assert_eq!(get(&store, META, "b").unwrap().as_deref(), Some("1"));
    set(&store, META, "a", "3").unwrap();
    assert_eq!(get(&store, META, "a").unwrap().as_deref(), Some("3"));
    store.close().unwrap();
}

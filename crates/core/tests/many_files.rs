//! A store of more files than a process may have open. The limit holds for the whole process, so this is a program of
//! its own with one test.
#![cfg(target_os = "linux")]
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod common;

use std::fs;
use std::path::Path;
use std::sync::Arc;

use common::{all, append, event, small, stream, verify};
use rustix::process::{Resource, Rlimit, setrlimit};
use tetralog_core::fs::{DiskFs, Fs};
use tetralog_core::{Durability, Host, Store, StoreOptions, SystemHost, Unobserved, repair_with};

/// Each has a segment and an index of it.
const SEGMENTS: u64 = 280;
const MAX_OPEN: usize = 30;
const MAX_MAPPED: usize = 540;

/// How many files below a directory the process has open, and how many mappings of some.
fn held(directory: &Path) -> (usize, usize) {
    let open = fs::read_dir("/proc/self/fd").unwrap().filter(|file| {
        let file = fs::read_link(file.as_ref().unwrap().path());
        file.is_ok_and(|file| file.starts_with(directory))
    });
    let maps = fs::read_to_string("/proc/self/maps").unwrap();
    let directory = directory.to_str().unwrap();
    (open.count(), maps.lines().filter(|line| line.contains(directory)).count())
}

#[test]
fn a_store_of_hundreds_of_files_is_used_with_few_open() {
    setrlimit(Resource::Nofile, Rlimit { current: Some(64), maximum: Some(64) }).unwrap();
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    let options = || StoreOptions { durability: Durability::None, ..small() };
    let check = |when: &str| {
        let (open, mapped) = held(directory);
        assert!(open <= MAX_OPEN && mapped <= MAX_MAPPED, "{when}: {open} open, {mapped} mapped");
    };
    let payload = vec![7; 700_000];
    let store = Store::open(directory, options()).unwrap();
    for n in 0..SEGMENTS {
        let name = format!("entity:{}", n % 100);
        append(&store, &[event(&name, "happened", &payload)]).unwrap();
    }
    check("appended to");
    assert_eq!(all(&store).unwrap().len() as u64, SEGMENTS);
    check("read by who wrote it");
    store.close().unwrap();
    drop(store);

    for read_only in [true, false] {
        let store = Store::open(directory, StoreOptions { read_only, ..options() }).unwrap();
        check("opened");
        assert_eq!(all(&store).unwrap().len() as u64, SEGMENTS);
        assert_eq!(stream(&store, "entity:1").unwrap().len(), 3);
        check("read");
        if read_only {
            assert!(verify(&store).ok);
            check("verified");
        }
        store.close().unwrap();
    }

    common::delete_derived(directory);
    let (fs, host) = (Arc::new(DiskFs) as Arc<dyn Fs>, Arc::new(SystemHost) as Arc<dyn Host>);
    let report = repair_with(&fs, &host, directory, common::REPAIR, &Unobserved).unwrap();
    assert_eq!(report.events, SEGMENTS);
    check("repaired");

    let store = Store::open(directory, options()).unwrap();
    check("indexed again");
    append(&store, &[event("entity:1", "happened", &payload)]).unwrap();
    assert_eq!(stream(&store, "entity:1").unwrap().len(), 4);
    store.close().unwrap();
}

//! A store whose files are taken away or replaced while it is open: it writes to no others, and says so.
#![expect(clippy::disallowed_methods, reason = "a test plays the part of the world")]

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::Duration;

use tempfile::TempDir;
use tetralog_core::{Error, Result, StateKind, StateValue, Store, StoreOptions};

use crate::common::{self, append, copy_dir, event, relaxed, verify};

/// An open store with one event, in a directory of its own.
struct Open {
    around: TempDir,
    directory: PathBuf,
    store: Store,
}

impl Open {
    fn with(options: StoreOptions) -> Self {
        let around = tempfile::tempdir().unwrap();
        let directory = around.path().join("data");
        let store = Store::open(&directory, options).unwrap();
        append(&store, &[event("old", "written", b"")]).unwrap();
        Self { around, directory, store }
    }

    fn new() -> Self {
        Self::with(StoreOptions::default())
    }

    fn beside(&self, name: &str) -> PathBuf {
        self.around.path().join(name)
    }

    fn append(&self) -> Result<()> {
        // Longer than the place is taken to be unchanged.
        sleep(Duration::from_millis(1));
        append(&self.store, &[event("old", "written", b"")]).map(|_| ())
    }

    fn expect_stale(&self) {
        assert_stale(self.append(), "an append");
        assert_stale(self.store.close(), "closing");
    }
}

fn assert_stale(result: Result<()>, what: &str) {
    match result {
        Err(Error::Io { errno, .. }) if errno == "ESTALE" => {}
        other => panic!("{what} gives {other:?}"),
    }
}

/// Whole, and so many events.
fn assert_whole(directory: &Path, events: u64) {
    let store = Store::open(directory, StoreOptions { read_only: true, ..StoreOptions::default() });
    let report = verify(&store.unwrap());
    assert!(report.damage.is_empty(), "{:?}", report.damage);
    assert_eq!(report.events, events);
}

#[test]
fn a_renamed_folder_is_noticed_and_a_new_store_in_its_place_stays_whole() {
    let open = Open::new();
    fs::rename(&open.directory, open.beside("moved")).unwrap();
    let fresh = Store::open(&open.directory, StoreOptions::default()).unwrap();
    append(&fresh, &[event("new", "written", b"")]).unwrap();
    open.expect_stale();
    fresh.close().unwrap();
    assert_whole(&open.directory, 1);
    assert_whole(&open.beside("moved"), 1);
}

#[test]
fn a_folder_that_comes_back_is_written_to_again() {
    let open = Open::new();
    fs::rename(&open.directory, open.beside("moved")).unwrap();
    assert_stale(open.append(), "an append");
    fs::rename(open.beside("moved"), &open.directory).unwrap();
    open.append().unwrap();
    open.store.close().unwrap();
    assert_whole(&open.directory, 2);
}

#[test]
fn a_deleted_folder_is_noticed_also_by_appends_that_do_not_sync() {
    for options in [StoreOptions::default(), relaxed()] {
        let open = Open::with(options);
        fs::remove_dir_all(&open.directory).unwrap();
        open.expect_stale();
    }
}

#[test]
fn closing_reports_what_no_append_has_met() {
    let open = Open::new();
    fs::remove_dir_all(&open.directory).unwrap();
    assert_stale(open.store.close(), "closing");
}

#[test]
fn a_renamed_folder_above_is_noticed() {
    let around = tempfile::tempdir().unwrap();
    let above = around.path().join("above");
    let store = Store::open(above.join("data"), StoreOptions::default()).unwrap();
    append(&store, &[event("old", "written", b"")]).unwrap();
    fs::rename(&above, around.path().join("moved")).unwrap();
    sleep(Duration::from_millis(1));
    let appended = append(&store, &[event("old", "written", b"")]);
    assert_stale(appended.map(|_| ()), "an append");
}

#[test]
fn a_restored_backup_stays_as_it_is() {
    let open = Open::new();
    copy_dir(&open.directory, &open.beside("backup"));
    open.append().unwrap();
    fs::remove_dir_all(&open.directory).unwrap();
    copy_dir(&open.beside("backup"), &open.directory);
    open.expect_stale();
    assert_whole(&open.directory, 1);
}

#[test]
fn a_backup_that_was_copied_over_the_open_files_stays_as_it_is() {
    let open = Open::new();
    copy_dir(&open.directory, &open.beside("backup"));
    open.append().unwrap();
    copy_dir(&open.beside("backup"), &open.directory);
    open.expect_stale();
    assert_whole(&open.directory, 1);
}

#[test]
fn a_reader_says_that_its_folder_was_replaced_and_goes_on_when_it_is_back() {
    let open = Open::new();
    let options = StoreOptions { read_only: true, ..StoreOptions::default() };
    let reader = Store::open(&open.directory, options).unwrap();
    open.append().unwrap();
    open.store.close().unwrap();
    fs::rename(&open.directory, open.beside("moved")).unwrap();
    let fresh = Store::open(&open.directory, StoreOptions::default()).unwrap();
    for _ in 0..5 {
        append(&fresh, &[event("new", "written", b"")]).unwrap();
    }
    // The reader looks for its directory once a second. Until then it reads the store that it has opened.
    assert!(reader.head().is_ok_and(|head| head == Some(1)) || reader.head().is_err());
    sleep(Duration::from_secs(1));
    assert_stale(reader.head().map(|_| ()), "reading");
    fresh.close().unwrap();
    fs::rename(&open.directory, open.beside("fresh")).unwrap();
    fs::rename(open.beside("moved"), &open.directory).unwrap();
    assert_eq!(reader.head().unwrap(), Some(1));
}

#[test]
fn a_turned_link_is_noticed() {
    let around = tempfile::tempdir().unwrap();
    let (first, second) = (around.path().join("release-6"), around.path().join("release-7"));
    let current = around.path().join("current");
    fs::create_dir(&first).unwrap();
    symlink(&first, &current).unwrap();
    let store = Store::open(&current, StoreOptions::default()).unwrap();
    append(&store, &[event("old", "written", b"")]).unwrap();
    copy_dir(&first, &second);
    let turned = around.path().join("turned");
    symlink(&second, &turned).unwrap();
    fs::rename(&turned, &current).unwrap();
    sleep(Duration::from_millis(1));
    let appended = append(&store, &[event("old", "written", b"")]);
    assert_stale(appended.map(|_| ()), "an append");
    assert_stale(store.close(), "closing");
    assert_whole(&second, 1);
}

#[test]
fn a_second_writer_that_a_deleted_lock_lets_in_is_left_alone() {
    let open = Open::new();
    fs::remove_file(open.directory.join("LOCK")).unwrap();
    let second = Store::open(&open.directory, StoreOptions::default()).unwrap();
    for _ in 0..300 {
        append(&second, &[event("new", "written", b"")]).unwrap();
    }
    open.expect_stale();
    append(&second, &[event("new", "written", b"")]).unwrap();
    second.close().unwrap();
    assert_whole(&open.directory, 302);
}

#[test]
fn a_writer_stops_when_another_has_noted_itself_in_the_lock() {
    // The other writer has the same process id, as it may in another container.
    let note = format!("{:<20}\n0123456789abcdef\n", std::process::id());
    let open = Open::new();
    fs::write(open.directory.join("LOCK"), &note).unwrap();
    assert_stale(open.store.probe_writer(), "the check");
    let value =
        StateValue { kind: StateKind::Meta, name: "a", value: Some(b"1"), depends_on: None };
    assert_stale(open.store.state().set(&[value]), "a value");
    open.expect_stale();
    assert_eq!(fs::read_to_string(open.directory.join("LOCK")).unwrap(), note);
    assert_whole(&open.directory, 1);
}

#[test]
fn a_moved_store_is_writable_again_when_it_is_back() {
    let open = Open::new();
    open.store.probe_writer().unwrap();
    fs::rename(&open.directory, open.beside("moved")).unwrap();
    assert_stale(open.store.probe_writer(), "the check");
    fs::rename(open.beside("moved"), &open.directory).unwrap();
    open.store.probe_writer().unwrap();
    open.append().unwrap();
}

#[test]
fn a_replaced_or_deleted_file_of_the_log_is_noticed() {
    for name in ["MANIFEST", "segments/0000000001.seg", "segments"] {
        let open = Open::new();
        let (path, copy) = (open.directory.join(name), open.beside("copy"));
        assert!(path.exists(), "{name}");
        // Another file takes its place, as with `rsync` and `git checkout`.
        if path.is_dir() {
            copy_dir(&path, &copy);
            fs::remove_dir_all(&path).unwrap();
        } else {
            fs::copy(&path, &copy).unwrap();
        }
        fs::rename(&copy, &path).unwrap();
        open.expect_stale();
    }
}

#[test]
fn appends_need_no_folder_of_derived_files() {
    let open = Open::new();
    fs::remove_dir_all(open.directory.join("runs")).unwrap();
    for _ in 0..300 {
        append(&open.store, &[event("old", "written", b"")]).unwrap();
    }
    open.store.close().unwrap();
    assert_eq!(common::files(&open.directory.join("runs"), ".run").len(), 1);
    assert_whole(&open.directory, 301);
}

#[test]
fn the_manifest_is_replaced_by_the_store_itself() {
    let open = Open::new();
    for _ in 0..6 {
        append(&open.store, &[event("old", "written", &vec![7; 700_000])]).unwrap();
    }
    open.append().unwrap();
    open.store.close().unwrap();
    assert_whole(&open.directory, 8);
}

#[test]
fn the_lock_names_its_writer_only_while_that_holds_it() {
    let directory = tempfile::tempdir().unwrap();
    let lock = directory.path().join("LOCK");
    let noted = || fs::read_to_string(&lock).unwrap().lines().next().unwrap().trim().to_owned();
    let store = Store::open(directory.path(), StoreOptions::default()).unwrap();
    let value =
        StateValue { kind: StateKind::Meta, name: "a", value: Some(b"1"), depends_on: None };
    store.state().set(&[value]).unwrap();
    assert_eq!(noted(), std::process::id().to_string());
    store.close().unwrap();
    assert_eq!(noted(), "");
}

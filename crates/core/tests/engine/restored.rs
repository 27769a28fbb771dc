//! Backups that were copied over a newer store, snapshots of a volume, directories that were merged: the store opens
//! whole, or says what to do, and no file is deleted.

use std::path::Path;
use std::sync::Arc;

use tetralog_core::fs::{DiskFs, Fs, OpenMode};
use tetralog_core::{
    Action, BatchEvent, Durability, StateKind, StateValue, Store, StoreOptions, SystemHost,
    Unobserved, repair, used_length,
};

use crate::common::images::{
    Files, open, open_reader, repaired, restored, root, segment, snapshot,
};
use crate::common::{self, append, event, small, verify};

fn files_of(fs: &dyn Fs) -> Files {
    let mut files = Files::new();
    snapshot(fs, &root(), &mut files);
    files
}

/// Appends to a store and closes it, `times` over. Gives its files after each time, and all events.
fn states(files: &Files, times: u8) -> (Vec<Files>, Vec<BatchEvent>) {
    let fs = Arc::new(restored(files));
    let mut states = Vec::new();
    let mut events = Vec::new();
    for n in 0..times {
        let store =
            Store::open_with(Arc::clone(&fs) as _, Arc::new(SystemHost), root(), small()).unwrap();
        append(&store, &[event("one", "f", &vec![n; 170_000]), event("two", "f", &[n])]).unwrap();
        events = common::all(&store).unwrap();
        store.close().unwrap();
        // On a disk files keep their length when the store is closed.
        for path in files_of(&*fs).keys().filter(|path| is_segment(path)) {
            let file = fs.open(path, OpenMode::Write).unwrap();
            file.allocate(small().segment_max_bytes).unwrap();
        }
        states.push(files_of(&*fs));
    }
    (states, events)
}

fn is_segment(path: &Path) -> bool {
    path.extension().is_some_and(|ending| ending == "seg")
}

fn copied_over(backup: &Files, newer: &Files, which: impl Fn(&Path) -> bool) -> Files {
    let chosen = backup.iter().filter(|(path, _)| which(path));
    newer
        .clone()
        .into_iter()
        .chain(chosen.map(|(path, bytes)| (path.clone(), bytes.clone())))
        .collect()
}

/// Repairs the files if they have leftovers, which is all that the repair may find.
fn writable(files: &Files) -> Files {
    let (report, after) = repaired(files, false).unwrap();
    assert!(report.steps.iter().all(|step| step.action == Action::Remove), "{report:?}");
    assert_eq!((report.lost, open(files).is_ok()), (None, report.steps.is_empty()));
    after
}

/// The store is whole, has these events, takes others, and every segment that is no part of it is kept.
fn check_whole(files: &Files, events: &[BatchEvent], newer: &Files, what: &str) {
    let reader = open_reader(files).unwrap();
    assert_eq!(common::all(&reader).unwrap(), events, "{what}, read-only");
    let (store, fs) = open(&writable(files)).unwrap();
    assert!(store.damage().is_empty(), "{what}: {:?}", store.damage());
    assert!(verify(&store).ok, "{what}");
    assert_eq!(common::all(&store).unwrap(), events, "{what}");
    for n in 0..8 {
        append(&store, &[event("one", "after", &vec![n; 170_000])]).unwrap();
    }
    store.close().unwrap();
    let after = files_of(&*fs);
    let (store, _) = open(&after).unwrap();
    assert!(verify(&store).ok, "{what}, after more appends");
    assert_eq!(common::all(&store).unwrap().len(), events.len() + 8, "{what}");
    let left = newer.iter().filter(|(path, bytes)| is_segment(path) && files[*path] == **bytes);
    for (path, bytes) in left {
        // The newest segment was appended to.
        let used = used_length(bytes);
        let is_kept = after.values().any(|kept| kept.starts_with(&bytes[..used]));
        assert!(is_kept, "{what}: {}", path.display());
    }
}

#[test]
fn a_backup_that_was_copied_over_a_newer_store_opens_whole() {
    let (states, events) = states(&Files::new(), 24);
    let newest = states.last().unwrap();
    assert!(newest.contains_key(&segment(4)));
    for (nth, backup) in states.iter().enumerate() {
        let own = &events[..2 * (nth + 1)];
        let mixed = copied_over(backup, newest, |_| true);
        check_whole(&mixed, own, newest, &format!("backup {nth}"));
    }
}

/// Only a disk has files that are open for reading alone.
#[test]
fn a_store_takes_appends_after_a_backup_was_copied_over_it_on_a_disk() {
    let root = tempfile::tempdir().unwrap();
    let grow = || {
        let store = Store::open(root.path(), small()).unwrap();
        for n in 0..4 {
            append(&store, &[event("one", "f", &vec![n; 170_000])]).unwrap();
        }
        let count = common::all(&store).unwrap().len();
        store.close().unwrap();
        count
    };
    let count = grow();
    let mut backup = Files::new();
    snapshot(&DiskFs, root.path(), &mut backup);
    for _ in 0..3 {
        grow();
    }
    for (path, bytes) in &backup {
        DiskFs.open(path, OpenMode::Create).unwrap().write_at(bytes, 0).unwrap();
    }
    repair(root.path(), common::REPAIR, &Unobserved).unwrap();
    assert_eq!(grow(), count + 4);
}

#[test]
fn what_is_left_of_a_newer_state_stops_writes_until_a_repair_moves_it_aside() {
    let (states, _) = states(&Files::new(), 24);
    let newest = states.last().unwrap();
    let mixed = copied_over(&states[2], newest, |_| true);
    let error = open(&mixed).err().unwrap();
    assert_eq!(error.code(), "ERR_FORMAT");
    assert!(error.to_string().contains("Store.repair()"), "{error}");
    let after = writable(&mixed);
    let left: Vec<u64> =
        (1..=4).filter(|number| !states[2].contains_key(&segment(*number))).collect();
    assert!(left.len() >= 2, "{left:?}");
    for number in left {
        let aside = root().join(format!("damaged/0001/segments/{number:010}.seg"));
        let is_there = after.get(&aside).is_some_and(|bytes| *bytes == newest[&segment(number)]);
        assert!(is_there, "segment {number} of {:?}", after.keys());
    }
}

type Choice = fn(&Path) -> bool;

/// Some files are copied and others not: whatever comes out, no event is lost without a word, and a repair makes a
/// whole store of it.
#[test]
fn a_backup_of_which_only_some_files_were_copied_opens_whole_or_says_what_to_do() {
    let (states, events) = states(&Files::new(), 24);
    let newest = states.last().unwrap();
    let choices: [(&str, Choice); 5] = [
        ("only MANIFEST", |path| path.ends_with("MANIFEST")),
        ("only HEAD", |path| path.ends_with("HEAD")),
        ("only segments", is_segment),
        ("all but HEAD", |path| !path.ends_with("HEAD")),
        ("all but MANIFEST", |path| !path.ends_with("MANIFEST")),
    ];
    for (what, which) in choices {
        for (nth, backup) in states.iter().enumerate() {
            let what = format!("{what} of backup {nth}");
            let mixed = copied_over(backup, newest, which);
            let own = 2 * (nth + 1);
            match open(&mixed) {
                Err(error) => {
                    assert_eq!(error.code(), "ERR_FORMAT", "{what}");
                    assert!(error.to_string().contains("Store.repair()"), "{what}: {error}");
                }
                Ok((store, _)) => match common::all(&store) {
                    Ok(read) => {
                        let is_one = [events.len(), own].contains(&read.len());
                        assert!(is_one, "{what}: {}", read.len());
                        assert_eq!(read, events[..read.len()], "{what}");
                    }
                    Err(_) => assert!(!store.damage().is_empty(), "{what}"),
                },
            }
            let (report, after) = repaired(&mixed, false).unwrap();
            let (store, _) = open(&after).unwrap();
            assert!(verify(&store).ok, "{what}");
            let kept = common::all(&store).unwrap();
            let end = store.head().unwrap().unwrap() as usize + 1;
            assert!(kept == common::kept(&events[..end], &report), "{what}: {report:?}");
            assert!(kept.starts_with(&events[..own]), "{what}: {report:?}");
        }
    }
}

#[test]
fn the_folders_of_two_stores_that_were_merged_are_one_store_and_the_rest_of_the_other() {
    let (long, long_events) = states(&Files::new(), 24);
    let (short, short_events) = states(&Files::new(), 9);
    let (long, short) = (long.last().unwrap(), short.last().unwrap());
    check_whole(
        &copied_over(short, long, |_| true),
        &short_events,
        long,
        "the short one over the long one",
    );
    check_whole(
        &copied_over(long, short, |_| true),
        &long_events,
        short,
        "the long one over the short one",
    );
}

/// A snapshot of a volume has what was synced, and of the rest whatever the system had written by then. HEAD may be
/// ahead of it, though it was stored in this boot.
#[test]
fn a_snapshot_that_lacks_what_was_not_synced_opens_whole_within_the_same_boot() {
    let options = StoreOptions { durability: Durability::None, ..small() };
    let fs = Arc::new(restored(&Files::new()));
    let store =
        Store::open_with(Arc::clone(&fs) as _, Arc::new(SystemHost), root(), options).unwrap();
    append(&store, &[event("a", "f", b"synced")]).unwrap();
    store.sync().unwrap();
    let synced = files_of(&*fs);
    for n in 0..5 {
        append(&store, &[event("a", "f", &[n; 500])]).unwrap();
    }
    let mut taken = files_of(&*fs);
    taken.insert(segment(1), synced[&segment(1)].clone());
    for read_only in [true, false] {
        let store =
            if read_only { open_reader(&taken) } else { open(&taken).map(|(store, _)| store) };
        let store = store.unwrap();
        assert!(store.damage().is_empty(), "{:?}", store.damage());
        assert_eq!(common::all(&store).unwrap().len(), 1);
    }
    // In the same place it is no snapshot, and then the same is damage.
    let file = fs.open(&segment(1), OpenMode::Write).unwrap();
    file.write_at(&synced[&segment(1)], 0).unwrap();
    let options = StoreOptions { read_only: true, ..small() };
    let reader = Store::open_with(fs, Arc::new(SystemHost), root(), options).unwrap();
    assert_ne!(reader.damage(), []);
    drop(store);
}

#[test]
fn a_store_whose_names_came_back_in_other_letters_says_which_to_rename() {
    let (states, _) = states(&Files::new(), 1);
    let renamed = |from: &str, to: &str| {
        let name = |path: &Path| path.to_str().unwrap().replacen(from, to, 1).into();
        states[0].iter().map(|(path, bytes)| (name(path), bytes.clone())).collect::<Files>()
    };
    for (from, to) in [("MANIFEST", "manifest"), ("segments", "SEGMENTS")] {
        let files = renamed(from, to);
        for error in [open(&files).err().unwrap(), open_reader(&files).err().unwrap()] {
            let advice = format!("rename '{to}' to '{from}'");
            assert!(error.to_string().contains(&advice), "{error}");
        }
        assert!(repaired(&files, false).is_err());
    }
}

#[test]
fn a_store_is_made_beside_what_systems_and_tools_leave_in_any_directory() {
    let file = |name: &str| Files::from([(root().join(name), b"x".to_vec())]);
    for name in [".DS_Store", "._segments", ".gitkeep", ".nfs0001", "Thumbs.db", "lost+found/x"] {
        let (store, fs) = open(&file(name)).unwrap();
        append(&store, &[event("a", "f", b"x")]).unwrap();
        store.close().unwrap();
        assert!(files_of(&*fs).contains_key(&root().join(name)), "{name}");
    }
    for name in ["notes.txt", "package.json", "copy of MANIFEST"] {
        let error = open(&file(name)).err().unwrap();
        assert!(error.to_string().contains(name), "{error}");
    }
}

/// The unfinished file of a copying tool may be the only copy there is.
#[test]
fn unfinished_files_of_other_programs_are_not_removed() {
    let (states, _) = states(&Files::new(), 1);
    let mut files = states[0].clone();
    let theirs = ["0000000001.seg.tmp", ".0000000001.seg.x7Yz", "copy of 0000000001.seg"];
    let ours = ["0000000001.tmp", "0000000001.3.tmp", "0000000001.4.sort", "HEAD.tmp"];
    let path = |name: &&str| root().join("segments").join(name);
    files.extend(theirs.iter().chain(&ours).map(|name| (path(name), b"x".to_vec())));
    let (store, fs) = open(&files).unwrap();
    store.close().unwrap();
    let after = files_of(&*fs);
    assert!(theirs.iter().all(|name| after.contains_key(&path(name))));
    assert!(!ours.iter().any(|name| after.contains_key(&path(name))));
}

/// Gives each file below a directory a second name, as `cp -al` does.
fn link_all(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let (entry, target) = (entry.as_ref().unwrap().path(), entry.as_ref().unwrap().file_name());
        if entry.is_dir() {
            link_all(&entry, &to.join(target));
        } else {
            std::fs::hard_link(&entry, to.join(target)).unwrap();
        }
    }
}

#[test]
fn a_copy_with_hard_links_and_its_original_go_separate_ways() {
    let folder = tempfile::tempdir().unwrap();
    let (original, copy) = (folder.path().join("original"), folder.path().join("copy"));
    let open = |path: &Path| Store::open(path, small()).unwrap();
    let set = |store: &Store, value: &[u8]| {
        let (kind, name, value) = (StateKind::Meta, "of", Some(value));
        store.state().set(&[StateValue { kind, name, value, depends_on: None }]).unwrap();
    };
    for is_closed in [true, false] {
        let store = open(&original);
        append(&store, &[event("a", "f", b"both")]).unwrap();
        set(&store, b"both");
        if is_closed {
            common::release(store);
            link_all(&original, &copy);
        } else {
            // As a crash leaves it, with the file for the next segment.
            append(&store, &[event("a", "f", &vec![1; 600_000])]).unwrap();
            store.sync().unwrap();
            link_all(&original, &copy);
            common::release(store);
        }
        let reopened = open(&original);
        let both = common::all(&reopened).unwrap();
        common::release(reopened);
        let stores = [&copy, &original].map(|path| open(path));
        for (store, own) in stores.iter().zip([b"copy", b"orig"]) {
            set(store, own);
            for _ in 0..4 {
                append(
                    store,
                    &[event("a", own.escape_ascii().to_string().as_str(), &vec![1; 300_000])],
                )
                .unwrap();
            }
        }
        for (store, own) in stores.into_iter().zip([b"copy", b"orig"]) {
            let events = common::all(&store).unwrap();
            assert_eq!(events[..both.len()], both, "closed: {is_closed}");
            let fact = own.escape_ascii().to_string();
            assert!(events[both.len()..].iter().all(|event| event.fact == fact));
            assert_eq!(events.len(), both.len() + 4);
            assert_eq!(store.state().get(StateKind::Meta, "of").unwrap().unwrap(), own);
            assert!(verify(&store).ok);
            common::release(store);
        }
        std::fs::remove_dir_all(&copy).unwrap();
    }
}

#[test]
fn a_repair_of_a_copy_with_hard_links_leaves_the_original_and_its_readers_alone() {
    let folder = tempfile::tempdir().unwrap();
    let (original, copy) = (folder.path().join("original"), folder.path().join("copy"));
    let store = Store::open(&original, small()).unwrap();
    append(&store, &[event("a", "f", b"x")]).unwrap();
    store.close().unwrap();
    link_all(&original, &copy);
    DiskFs.remove(&copy.join("MANIFEST")).unwrap();
    let options = StoreOptions { read_only: true, ..small() };
    let reader = Store::open(&original, options.clone()).unwrap();
    assert_eq!(repair(&copy, common::REPAIR, &Unobserved).unwrap().steps.len(), 1);
    assert_eq!(common::all(&reader).unwrap().len(), 1);
    assert_eq!(common::all(&Store::open(&original, options).unwrap()).unwrap().len(), 1);
}

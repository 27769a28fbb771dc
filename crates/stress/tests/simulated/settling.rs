//! Recovery must make everything that it finds durable (*settle* it) before any reader sees it.
//!
//! Each test cuts the power as soon as a store is open again, and leaves nothing on the disk that
//! was not synced.

use std::ops::Range;
use std::path::{Path, PathBuf};

use tetralog_core::fs::{File, Fs, OpenMode};
use tetralog_core::{AppendOptions, Durability, NewEvent, Result, Store, Subject};
use tetralog_stress::check::read;
use tetralog_stress::disk::{Bytes, Cut, Disk, Effect, Pending, Recording};
use tetralog_stress::power_cut::{WORKLOADS, after_failed_writeback, after_kill};
use tetralog_stress::promise::Promises;
use tetralog_stress::workload::{Machine, Workload, root};

fn workload(name: &str) -> &'static Workload {
    WORKLOADS.iter().find(|workload| workload.name == name).unwrap()
}

fn open(disk: &Disk, boot: u64) -> Result<Store> {
    workload("none, rotation").open(disk, &Machine::new(1, boot))
}

/// The disk after a power cut at the end of the recording, without anything that was not synced.
fn after_power_cut(recording: &Recording) -> Disk {
    let mut left = None;
    recording
        .cuts(&Promises::default(), &mut || false, &mut |cut, _| left = Some(cut.durable_image()));
    Disk::from_image(left.unwrap())
}

/// The number of events that a reopened store shows, and the store after a power cut.
fn shown_and_left(disk: &Disk) -> (u64, Store) {
    let store = open(disk, 0).unwrap();
    let shown = store.stats().unwrap().events;
    let store = open(&after_power_cut(&disk.recording()), 1).unwrap();
    (shown, store)
}

fn every_cut(name: &str, seed: u64, visit: &mut dyn FnMut(&Cut)) {
    let disk = Disk::default();
    workload(name).run(seed, &disk).unwrap();
    disk.recording().cuts(&Promises::default(), &mut || true, &mut |cut, _| visit(cut));
}

/// Two cases are dangerous: seals without a sync before the next segment, and new file names
/// without one.
#[test]
fn events_of_a_killed_process_are_durable_once_they_are_shown_again() {
    for name in ["sync, rotation", "none, rotation"] {
        every_cut(name, 3, &mut |cut| {
            let (shown, store) = shown_and_left(&after_kill(cut));
            assert!(store.damage().is_empty(), "{name} at {}: {:?}", cut.at, store.damage());
            assert!(store.stats().unwrap().events >= shown, "{name} at {}", cut.at);
        });
    }
}

/// The header page of a segment needs this too.
#[test]
fn bytes_that_the_kernel_failed_to_write_are_written_again() {
    every_cut("none, rotation", 4, &mut |cut| {
        let (shown, store) = shown_and_left(&after_failed_writeback(cut));
        assert!(store.damage().is_empty(), "at {}: {:?}", cut.at, store.damage());
        assert!(store.stats().unwrap().events >= shown, "at {}", cut.at);
    });
}

fn is_segment(path: &Path) -> bool {
    path.extension().is_some_and(|ending| ending == "seg")
}

/// The range of a segment to which a change writes frames.
fn frames(pending: &Pending) -> Option<Range<u64>> {
    match &pending.effect {
        Effect::Data { offset, bytes: Bytes::Data(bytes), .. }
            if is_segment(&pending.path) && *offset >= 4096 =>
        {
            Some(*offset..offset + bytes.len() as u64)
        }
        _ => None,
    }
}

fn segment(disk: &Disk, number: u64) -> std::sync::Arc<dyn File> {
    let path = root().join(format!("segments/{number:010}.seg"));
    disk.open(&path, OpenMode::Write).unwrap()
}

/// Damage elsewhere in the log must not keep recovery from settling the active segment, because
/// readers still see that segment.
#[test]
fn the_active_segment_is_settled_even_if_an_earlier_one_is_damaged() {
    let mut tried = 0;
    let mut try_cut = |cut: &Cut| {
        let first = root().join("segments/0000000001.seg");
        if !cut.pending.iter().any(|one| one.path != first && frames(one).is_some()) {
            return;
        }
        tried += 1;
        let disk = after_kill(cut);
        let file = segment(&disk, 1);
        file.write_at(&[0xff; 64], 0).unwrap();
        file.sync().unwrap();
        let (shown, store) = shown_and_left(&disk);
        assert_ne!(store.damage(), []);
        let last = store.event(shown - 1).unwrap();
        assert!(last.is_some(), "the last event is gone, cut at {}", cut.at);
    };
    // The seed alone does not determine whether a later segment has a group that is written and not
    // synced, so several are tried.
    for seed in 3..15 {
        every_cut("none, rotation", seed, &mut try_cut);
    }
    assert!(tried > 0);
}

/// A manifest that lists the next segment must be durable before that segment is used. If the old
/// manifest came back, it would not list the segment in use.
#[test]
fn file_names_made_by_a_killed_process_are_durable_once_they_are_used() {
    let mut tried = 0;
    every_cut("sync, rotation", 3, &mut |cut| {
        let name = |one: &Pending| {
            let public = one.path.ends_with("MANIFEST") || is_segment(&one.path);
            public && matches!(one.effect, Effect::Names(_))
        };
        if !cut.pending.iter().any(name) {
            return;
        }
        tried += 1;
        let disk = after_kill(cut);
        let store = open(&disk, 0).unwrap();
        let events = fill_a_segment(&store);
        let store = open(&after_power_cut(&disk.recording()), 1).unwrap();
        assert!(store.stats().unwrap().events >= events, "cut at {}", cut.at);
    });
    assert!(tried > 0);
}

/// Appends with syncs until the next segment has begun. Returns the number of events.
fn fill_a_segment(store: &Store) -> u64 {
    let options = AppendOptions { durability: Some(Durability::Sync), ..AppendOptions::default() };
    let payload = vec![7; 300_000];
    let event = NewEvent {
        entity: "a",
        fact: "b",
        content_type: "application/octet-stream",
        payload: &payload,
        ..Default::default()
    };
    let segments = store.stats().unwrap().segments;
    while store.stats().unwrap().segments == segments {
        store.append(std::slice::from_ref(&event), &options).unwrap();
    }
    store.stats().unwrap().events
}

/// Kills a system that has written everything that a run covers, and synced none of it. Returns the
/// disk, the segment, and the range of the run's first frame.
fn killed_before_a_run() -> (Disk, PathBuf, Range<u64>) {
    let disk = Disk::default();
    let store = with_runs().open(&disk, &Machine::new(1, 0)).unwrap();
    let event = NewEvent { entity: "a", fact: "b", ..Default::default() };
    for _ in 0..2 {
        store.append(&vec![event.clone(); 34_000], &AppendOptions::default()).unwrap();
    }
    let mut found = None;
    disk.recording().cuts(&Promises::default(), &mut || true, &mut |cut, _| {
        let large = |one: &&Pending| frames(one).is_some_and(|at| at.end - at.start > 1 << 20);
        if let [first, second] = cut.pending.iter().filter(large).collect::<Vec<_>>()[..]
            && first.path == second.path
        {
            found = Some((after_kill(cut), first.path.clone(), frames(first).unwrap()));
        }
    });
    found.unwrap()
}

fn with_runs() -> Workload {
    Workload { segment_max_bytes: 64 << 20, ..workload("none, rotation").clone() }
}

/// A run is checked only by its last frame. So recovery must settle all frames before it writes the
/// run. Otherwise, events would be shown that cannot be read, if the last frame is on the disk and
/// one before it is lost.
#[test]
fn no_run_outlasts_a_frame_that_it_covers() {
    let (disk, path, first) = killed_before_a_run();
    with_runs().open(&disk, &Machine::new(1, 0)).unwrap().close().unwrap();
    let mut tried = 0;
    disk.recording().cuts(&Promises::default(), &mut || false, &mut |cut, _| {
        tried += 1;
        let mut image = cut.image.clone();
        let lost = |one: &Pending| {
            one.path == path && frames(one).is_some_and(|at| first.contains(&at.start))
        };
        for pending in cut.pending.iter().filter(|one| !lost(one)) {
            image.apply(&pending.effect);
        }
        image.prune();
        let store = with_runs().open(&Disk::from_image(image), &Machine::new(1, 1)).unwrap();
        assert!(store.damage().is_empty(), "cut at {}: {:?}", cut.at, store.damage());
        let events = read(&store, Subject::All);
        assert!(events.is_ok(), "cut at {}: {events:?}", cut.at);
    });
    assert!(tried > 1);
}

/// The name of the directory has to be synced too.
#[test]
fn torn_bytes_that_were_set_aside_survive_a_power_cut() {
    let disk = Disk::default();
    let strict = Workload { durability: Durability::Sync, ..workload("none, rotation").clone() };
    let store = strict.open(&disk, &Machine::new(1, 0)).unwrap();
    let event = NewEvent { entity: "a", fact: "b", ..Default::default() };
    store.append(&[event], &AppendOptions::default()).unwrap();
    let disk = after_power_cut(&disk.recording());
    let file = segment(&disk, 1);
    file.write_at(&[7; 100], 8192).unwrap();
    file.sync().unwrap();
    let store = open(&disk, 1).unwrap();
    assert!(store.recovery().torn_bytes > 0);
    assert_eq!(store.stats().unwrap().events, 1);
    let disk = after_power_cut(&disk.recording());
    assert_eq!(disk.list(&root().join("torn")).unwrap().len(), 1);
}

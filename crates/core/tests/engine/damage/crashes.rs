//! What a crash leaves is no damage, and damage is never taken for it.

use std::sync::Arc;

use tetralog_core::fs::{Fs, MemoryFs, OpenMode};
use tetralog_core::{Durability, Store, StoreOptions, SystemHost, used_length};

use crate::common::images::{
    Files, example, open, restored, root, segment, snapshot, with_listed_spare,
};
use crate::common::{self, append, event, small, verify};

/// Ends of the frames of a segment.
fn frame_ends(bytes: &[u8]) -> Vec<usize> {
    let mut ends = vec![4096];
    while let Some(length) = ends.last().and_then(|end| bytes.get(*end..end + 4))
        && length != [0; 4]
    {
        let length = u32::from_le_bytes(length.try_into().unwrap());
        ends.push(ends.last().unwrap() + length as usize);
    }
    ends
}

#[test]
fn an_active_segment_whose_header_is_zeroed_is_no_spare() {
    let (files, _) = example(200_000);
    for (whole, with_head) in [(true, true), (false, true), (false, false)] {
        let mut zeroed = files.clone();
        let bytes = zeroed.get_mut(&segment(2)).unwrap();
        let length = if whole { bytes.len() } else { 4096 };
        bytes[..length].fill(0);
        if !with_head {
            zeroed.remove(&root().join("HEAD"));
        }
        let (store, _) = open(&zeroed).unwrap();
        assert!(!store.damage().is_empty(), "whole: {whole}, HEAD: {with_head}");
        assert!(!verify(&store).ok);
        let fs = MemoryFs::default();
        for (path, bytes) in &zeroed {
            fs.create_dir_all(path.parent().unwrap()).unwrap();
            fs.open(path, OpenMode::Create).unwrap().write_at(bytes, 0).unwrap();
        }
        let options = StoreOptions { read_only: true, ..small() };
        let reader = Store::open_with(Arc::new(fs), Arc::new(SystemHost), root(), options).unwrap();
        assert!(!reader.damage().is_empty(), "read-only, whole: {whole}, HEAD: {with_head}");
    }
}

#[test]
fn a_torn_tail_is_cut_kept_aside_and_swallows_nothing() {
    let (files, events) = example(40);
    let path = segment(1);
    let used = used_length(&files[&path]);
    let end = used.next_multiple_of(8);
    let mut torn = files.clone();
    torn.remove(&root().join("HEAD"));
    // The first half of the last frame, written once more after the end.
    let garbage: Vec<u8> = files[&path][end - 120..end - 40].to_vec();
    torn.get_mut(&path).unwrap()[end..end + garbage.len()].copy_from_slice(&garbage);
    let (store, fs) = open(&torn).unwrap();
    assert!(store.recovery().torn_bytes > 0);
    assert!(!store.recovery().clean);
    assert_eq!(common::all(&store).unwrap(), events);
    append(&store, &[event("next", "append", b"is kept")]).unwrap();
    store.close().unwrap();
    let mut after = Files::new();
    snapshot(&*fs, &root(), &mut after);
    assert!(after.keys().any(|path| path.parent().unwrap().ends_with("torn")));
    let (store, _) = open(&after).unwrap();
    assert!(store.recovery().clean);
    assert_eq!(common::all(&store).unwrap().len(), events.len() + 1);
    assert!(verify(&store).ok);
}

/// A frame that ends where a cut one did is followed by zeros, not by what stood there before.
#[test]
fn what_was_cut_never_comes_back() {
    let payloads = |files: &Files, next: &[Vec<u8>]| {
        let fs = Arc::new(restored(files));
        let options = StoreOptions { durability: Durability::None, ..small() };
        let store = Store::open_with(fs.clone(), Arc::new(SystemHost), root(), options).unwrap();
        for payload in next {
            append(&store, &[event("a", "f", payload)]).unwrap();
        }
        let events = common::all(&store).unwrap();
        let mut live = Files::new();
        snapshot(&*fs, &root(), &mut live);
        live.remove(&root().join("HEAD"));
        (events.into_iter().map(|event| event.payload).collect::<Vec<_>>(), live)
    };
    let three = [vec![1; 100], vec![2; 300], vec![3; 100]];
    let (_, mut files) = payloads(&Files::new(), &three);
    let ends = frame_ends(&files[&segment(1)]);
    files.get_mut(&segment(1)).unwrap()[ends[2] - 100] ^= 1;
    let mut fitted = 0;
    for length in (0..400).step_by(8) {
        let next = vec![4; length];
        let (_, after) = payloads(&files, std::slice::from_ref(&next));
        let (kept, _) = payloads(&after, &[]);
        assert_eq!(kept, [vec![1; 100], next], "a payload of {length} bytes");
        fitted += usize::from(frame_ends(&after[&segment(1)])[2] == ends[2]);
    }
    assert!(fitted > 0, "one of them ends where the cut frame did");
}

#[test]
fn a_store_cut_anywhere_after_its_proven_end_opens_with_whole_appends_only() {
    let (files, events) = example(40);
    let path = segment(1);
    let used = used_length(&files[&path]);
    // Without HEAD, only the frames say what was durable: all but the last.
    for at in (used.saturating_sub(500)..used).step_by(7) {
        let mut torn = files.clone();
        torn.remove(&root().join("HEAD"));
        torn.get_mut(&path).unwrap()[at..].fill(0);
        let (store, _) = open(&torn).unwrap();
        let read = common::all(&store).unwrap();
        assert_eq!(read.len() % 2, 0, "an append of two events is there wholly or not at all");
        assert_eq!(read, events[..read.len()]);
    }
}

#[test]
fn a_whole_frame_of_a_newer_version_is_refused_not_cut() {
    let (files, _) = example(40);
    let path = segment(1);
    let used = used_length(&files[&path]);
    let end = used.next_multiple_of(8);
    let salt = files[&path][96..104].to_vec();
    let crc = |offset: usize, bytes: &[u8]| {
        let mut hasher = crc32fast::Hasher::new();
        hasher.update(&salt);
        hasher.update(&(offset as u64).to_le_bytes());
        hasher.update(bytes);
        hasher.finalize().to_le_bytes()
    };
    for (kind, flags) in [(0x83_u8, 0_u8), (0x03, 4)] {
        let mut frame = vec![0; 32];
        frame[0] = 40;
        frame[4] = kind;
        frame[5] = flags;
        frame[8] = 12;
        frame.extend(crc(end, &frame));
        frame.extend(crc(end, &frame));
        let mut newer = files.clone();
        newer.remove(&root().join("HEAD"));
        newer.get_mut(&path).unwrap()[end..end + frame.len()].copy_from_slice(&frame);
        let error = open(&newer).map(|_| ()).unwrap_err();
        assert_eq!(error.code(), "ERR_FORMAT", "{error}");
        assert!(error.to_string().contains("newer version"), "{error}");
    }
}

#[test]
fn a_lost_manifest_is_never_taken_for_a_new_store() {
    let (files, _) = example(200_000);
    let mut newer = files.clone();
    newer.get_mut(&segment(1)).unwrap()[8] = 9;
    let mut second_only = files.clone();
    second_only.remove(&segment(1));
    for mut damaged in [files, newer, second_only] {
        damaged.remove(&root().join("MANIFEST"));
        let error = open(&damaged).map(|_| ()).unwrap_err();
        assert_eq!(error.code(), "ERR_CORRUPT", "{error}");
    }
}

/// A kill between making the next segment's file and allocating it.
#[test]
fn an_unallocated_spare_is_no_damage() {
    let (files, payload) = with_listed_spare();
    for length in [0, 100] {
        let mut cut = files.clone();
        cut.insert(segment(2), vec![0; length]);
        let (store, _) = open(&cut).unwrap();
        assert!(store.damage().is_empty(), "{:?}", store.damage());
        for _ in 0..4 {
            append(&store, &[event("a", "f", &payload)]).unwrap();
        }
        assert!(verify(&store).ok);
    }
}

/// A power cut while the header page of the next segment is written: nothing can stand in that segment yet.
#[test]
fn a_torn_header_of_a_segment_without_frames_is_no_damage() {
    let (files, payload) = with_listed_spare();
    let header = files[&segment(1)][..4096].to_vec();
    for torn in [0..512, 512..4096, 4095..4096] {
        let mut file = vec![0; 1 << 20];
        file[torn.clone()].copy_from_slice(&header[torn]);
        let mut cut = files.clone();
        cut.insert(segment(2), file.clone());
        let (store, _) = open(&cut).unwrap();
        assert!(store.damage().is_empty(), "{:?}", store.damage());
        for _ in 0..4 {
            append(&store, &[event("a", "f", &payload)]).unwrap();
        }
        assert!(verify(&store).ok);
        file[5000] = 1;
        cut.insert(segment(2), file);
        assert!(!open(&cut).unwrap().0.damage().is_empty(), "with a frame after it, it is damage");
    }
}

/// A power cut while a store is made could leave a directory in which none could be made any more.
#[test]
fn a_creation_that_was_cut_short_can_be_repeated() {
    let (files, _) = example(40);
    let mut file = vec![0; 1 << 20];
    file[..512].copy_from_slice(&files[&segment(1)][..512]);
    let (store, _) = open(&Files::from([(segment(1), file.clone())])).unwrap();
    append(&store, &[event("a", "f", b"")]).unwrap();
    assert!(verify(&store).ok);
    file[5000] = 1;
    let error = open(&Files::from([(segment(1), file)])).unwrap_err();
    assert_eq!(
        error.code(),
        "ERR_CORRUPT",
        "with frames, it is a store that has lost its manifest"
    );
}

/// HEAD names a segment that cannot be read: then the last one that can be is not where the log ends, and
/// what is broken in it is not torn.
#[test]
fn the_end_of_a_segment_that_is_not_the_last_is_never_cut() {
    let (mut files, _) = example(200_000);
    files.remove(&segment(2));
    let path = segment(1);
    let bytes = files.get_mut(&path).unwrap();
    let used = used_length(bytes);
    // The seal and the frame before it.
    bytes[used - 150..used].fill(9);
    let before = bytes.clone();
    let (store, fs) = open(&files).unwrap();
    assert_ne!(store.damage(), []);
    let mut after = Files::new();
    snapshot(&*fs, &root(), &mut after);
    assert!(after[&path] == before, "nothing was changed");
}

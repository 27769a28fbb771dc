//! Flipped bytes, exchanged frames and missing files are noticed and named.

use std::path::PathBuf;
use std::sync::Arc;

use tetralog_core::fs::{Fs, MemoryFs, OpenMode};
use tetralog_core::{Batch, Filter, NewEvent, Store, StoreOptions, SystemHost, used_length};

use super::{check, flip_and_check};
use crate::common::images::{Files, example, open, open_reader, root, segment, snapshot};
use crate::common::{self, append, event, small, verify};

fn u32_at(bytes: &[u8], at: usize) -> usize {
    u32::from_le_bytes(bytes[at..at + 4].try_into().unwrap()) as usize
}

/// The record of the first frame, which has one.
fn first_record(bytes: &[u8]) -> std::ops::Range<usize> {
    let record = 4096 + 40 + u32_at(bytes, 4096 + 36);
    record..record + u32_at(bytes, record + 4)
}

/// Makes every CRC of the first frame anew, as somebody would who changes it on purpose.
fn check_first_frame_anew(bytes: &mut [u8]) {
    let salt = bytes[96..104].to_vec();
    let crc = |offset: usize, parts: &[&[u8]]| {
        let mut hasher = crc32fast::Hasher::new();
        hasher.update(&salt);
        hasher.update(&(offset as u64).to_le_bytes());
        for part in parts {
            hasher.update(part);
        }
        hasher.finalize().to_le_bytes()
    };
    let (record, end) = (first_record(bytes), 4096 + u32_at(bytes, 4096));
    let header = crc(4096, &[&bytes[4096..4096 + 32]]);
    bytes[4096 + 32..4096 + 36].copy_from_slice(&header);
    let own = crc(record.start, &[&bytes[record.start + 4..record.end]]);
    bytes[record.start..record.start + 4].copy_from_slice(&own);
    let frame = crc(4096, &[&bytes[4096..record.start + 4], &bytes[record.end..end - 4]]);
    bytes[end - 4..end].copy_from_slice(&frame);
}

/// A store of one segment's file, with frames of one event each.
fn one_by_one(payloads: &[&[u8]]) -> Files {
    let (store, fs) = open(&Files::new()).unwrap();
    for payload in payloads {
        append(&store, &[event("a", "f", payload)]).unwrap();
    }
    store.close().unwrap();
    let mut files = Files::new();
    snapshot(&*fs, &root(), &mut files);
    files
}

#[test]
fn every_flipped_byte_of_the_active_segment_is_noticed() {
    let (files, events) = example(40);
    let path = segment(1);
    let used = used_length(&files[&path]);
    for at in (0..4096).step_by(17).chain(4096..used) {
        flip_and_check(&files, &events, &path, at, true);
    }
}

#[test]
fn flipped_bytes_of_a_sealed_segment_are_noticed() {
    let (files, events) = example(200_000);
    assert!(files.contains_key(&segment(2)), "the example has rotated");
    let path = segment(1);
    let used = used_length(&files[&path]);
    let ends = (4096..5200).step_by(3).chain(used - 300..used);
    for at in (0..4096).step_by(257).chain(ends).chain((5200..used).step_by(31_013)) {
        flip_and_check(&files, &events, &path, at, true);
    }
}

#[test]
fn damaged_derived_files_are_built_again_and_harm_nothing() {
    let (files, events) = example(200_000);
    let derived: Vec<&PathBuf> = files
        .keys()
        .filter(|path| {
            let ending = path.extension().and_then(std::ffi::OsStr::to_str);
            ending.is_some_and(|ending| ["idx", "run", "heads", "ids"].contains(&ending))
                || path.ends_with("catalog")
        })
        .collect();
    assert!(derived.len() >= 4);
    for path in derived {
        // Padding is most of a small file: some of it is enough.
        let interesting = |at: &usize| files[path][*at] != 0 || at.is_multiple_of(61);
        for at in (0..files[path].len()).filter(interesting) {
            let mut flipped = files.clone();
            flipped.get_mut(path).unwrap()[at] ^= 1;
            let (store, _) = open(&flipped).unwrap();
            let what = format!("byte {at} of {}", path.display());
            assert_eq!(common::all(&store).unwrap(), events, "{what}");
            let red = Filter {
                tags_all: Some(vec!["red".into()]),
                scope: Some(vec![tetralog_core::Pattern::Below("org:a".into())]),
                fact: Some(vec!["happened".into()]),
                ..Default::default()
            };
            assert_eq!(common::query(&store, vec![red]).unwrap().len(), 6, "{what}");
            assert_eq!(common::stream(&store, "entity:1").unwrap().len(), 2, "{what}");
            assert!(store.damage().is_empty(), "{what}");
            let first = events.iter().find(|event| event.id == [1; 16]).unwrap();
            let first = event(&first.entity, &first.fact, &first.payload);
            append(&store, &[NewEvent { id: Some([1; 16]), ..first }])
                .map(|receipt| assert!(receipt.duplicate, "{what}"))
                .unwrap();
        }
    }
}

#[test]
fn head_may_be_lost_or_damaged() {
    let (files, events) = example(40);
    let head = root().join("HEAD");
    for at in 0..96 {
        let mut flipped = files.clone();
        flipped.get_mut(&head).unwrap()[at] ^= 1;
        let (store, _) = open(&flipped).unwrap();
        assert_eq!(common::all(&store).unwrap(), events);
        assert_eq!(store.damage(), []);
    }
    let mut without = files;
    without.remove(&head);
    assert_eq!(common::all(&open(&without).unwrap().0).unwrap(), events);
}

#[test]
fn a_missing_or_shortened_segment_is_named() {
    let (files, events) = example(200_000);
    for number in [1, 2] {
        let mut without = files.clone();
        without.remove(&segment(number));
        match open(&without) {
            Ok((store, _)) => {
                assert!(!store.damage().is_empty(), "segment {number}");
                assert!(store.is_read_only());
            }
            Err(error) => assert_eq!(error.code(), "ERR_CORRUPT"),
        }
        for cut in (0..files[&segment(number)].len()).step_by(65_521) {
            let mut shortened = files.clone();
            shortened.get_mut(&segment(number)).unwrap().truncate(cut);
            if let Ok((store, _)) = open(&shortened) {
                check(&store, &events, &format!("segment {number} cut at {cut}"));
            }
        }
    }
}

#[test]
fn swapped_segments_are_refused_as_damage() {
    let (mut files, events) = example(200_000);
    let one = files[&segment(1)].clone();
    let two = files.insert(segment(2), one).unwrap();
    files.insert(segment(1), two);
    match open(&files) {
        Ok((store, _)) => check(&store, &events, "swapped"),
        Err(error) => assert_eq!(error.code(), "ERR_CORRUPT"),
    }
}

#[test]
fn a_store_of_a_newer_format_is_refused_untouched() {
    let (files, _) = example(40);
    for (path, at) in [(root().join("MANIFEST"), 8), (segment(1), 8)] {
        let mut newer = files.clone();
        let bytes = newer.get_mut(&path).unwrap();
        bytes[at] = 3;
        let end = if path.ends_with("MANIFEST") { bytes.len() - 4 } else { 4092 };
        let crc = crc32fast::hash(&bytes[..end]);
        bytes[end..end + 4].copy_from_slice(&crc.to_le_bytes());
        let error = open(&newer).map(|_| ()).unwrap_err();
        assert_eq!(error.code(), "ERR_FORMAT");
        assert!(error.to_string().contains("format 3"), "{error}");
    }
}

#[test]
fn hostile_files_give_errors_not_panics() {
    let options = StoreOptions { read_only: true, ..small() };
    for bytes in [vec![], vec![0xff; 100], b"TETRAMAN".to_vec(), vec![0; 5000]] {
        let fs = Arc::new(MemoryFs::default());
        fs.create_dir_all(&root()).unwrap();
        let file = fs.open(&root().join("MANIFEST"), OpenMode::Create).unwrap();
        file.write_at(&bytes, 0).unwrap();
        let result = Store::open_with(fs, Arc::new(SystemHost), root(), options.clone());
        assert_eq!(result.map(|_| ()).unwrap_err().code(), "ERR_FORMAT");
    }
}

#[test]
fn a_position_that_cannot_be_is_not_believed() {
    let (files, _) = example(40);
    let head = root().join("HEAD");
    let mut hostile = files;
    let bytes = hostile.get_mut(&head).unwrap();
    bytes[64..72].copy_from_slice(&(1_u64 << 45).to_le_bytes());
    bytes[72..80].copy_from_slice(&(1_u64 << 19).to_le_bytes());
    bytes[56..64].copy_from_slice(&(1_u64 << 19).to_le_bytes());
    let crc = crc32fast::hash(&bytes[..92]);
    bytes[92..96].copy_from_slice(&crc.to_le_bytes());
    let (store, _) = open(&hostile).unwrap();
    assert_ne!(store.damage(), []);
    assert_eq!(store.event(3).unwrap().map(|batch| Batch::new(batch).len()), Some(1));
}

/// An event whose bytes hold together, with every CRC right, but that is not the one that was linked.
#[test]
fn an_event_that_was_exchanged_does_not_verify() {
    let mut files = one_by_one(&[b"before"]);
    let bytes = files.get_mut(&segment(1)).unwrap();
    let end = first_record(bytes).end;
    bytes[end - 6..end].copy_from_slice(b"behind");
    check_first_frame_anew(bytes);
    let (store, _) = open(&files).unwrap();
    assert_eq!(common::all(&store).unwrap()[0].payload, b"behind");
    assert!(!verify(&store).ok);
}

/// No link covers the header of a frame, which says how much was synced.
#[test]
fn a_frame_of_a_sealed_segment_that_was_exchanged_does_not_verify() {
    let payload = vec![7; 300_000];
    let mut files = one_by_one(&[&payload[..]; 5]);
    assert!(files.contains_key(&segment(2)), "the first segment is sealed");
    let bytes = files.get_mut(&segment(1)).unwrap();
    assert_eq!(u32_at(bytes, 4096 + 20), 4096);
    bytes[4096 + 20..4096 + 24].copy_from_slice(&8_u32.to_le_bytes());
    check_first_frame_anew(bytes);
    let (store, _) = open(&files).unwrap();
    assert_eq!(common::all(&store).unwrap().len(), 5, "the events are as they were");
    let report = verify(&store);
    assert_eq!((report.ok, report.events, report.damage.len()), (false, 5, 1), "{report:?}");
    assert!(report.damage[0].reason.contains("the seal does not match"), "{report:?}");
}

#[test]
fn one_changed_byte_of_a_header_page_or_the_manifest_costs_no_event() {
    let (files, events) = example(200_000);
    for path in [segment(1), segment(2), root().join("MANIFEST")] {
        for at in [0, 9, 41, 70, 81, files[&path].len().min(4096) - 2] {
            for catalog in [true, false] {
                let mut flipped = files.clone();
                flipped.get_mut(&path).unwrap()[at] ^= 4;
                if !catalog {
                    flipped.remove(&root().join("runs/catalog"));
                }
                let what = format!("byte {at} of {}, catalog: {catalog}", path.display());
                let (store, _) = open(&flipped).unwrap();
                assert_eq!(common::all(&store).unwrap(), events, "{what}");
                assert!(!verify(&store).ok && store.is_read_only(), "{what}");
                assert_eq!(common::all(&open_reader(&flipped).unwrap()).unwrap(), events, "{what}");
            }
        }
    }
}

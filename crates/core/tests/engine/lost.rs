//! Events that are lost: no read passes over them, and each error says from where reading can go on.

use std::assert_matches;
use std::sync::Arc;

use tetralog_core::fs::{Fs, OpenMode};
use tetralog_core::{Error, ReadSpec, Store, StoreOptions, Subject, SystemHost};

use crate::common::images::{Files, open, root, segment, snapshot};
use crate::common::{append, event, read, small};

/// Where a segment has these bytes.
fn offset_of(files: &Files, number: u64, wanted: &[u8]) -> usize {
    files[&segment(number)].windows(wanted.len()).position(|window| window == wanted).unwrap()
}

fn versions(store: &Store, spec: ReadSpec) -> Option<Vec<u64>> {
    match read(store, spec) {
        Ok(events) => Some(events.iter().map(|event| event.version).collect()),
        Err(Error::Corrupt { .. }) => None,
        Err(error) => panic!("{error}"),
    }
}

#[test]
fn pages_of_a_stream_that_is_read_backwards_end_at_a_lost_version() {
    let (store, fs) = open(&Files::new()).unwrap();
    for _ in 0..6 {
        append(&store, &[event("one", "f", &vec![7; 500_000])]).unwrap();
    }
    store.close().unwrap();
    let mut files = Files::new();
    snapshot(&*fs, &root(), &mut files);
    // Versions 2 and 3 are in the second segment.
    files.remove(&segment(2));
    files.remove(&root().join("runs/catalog"));
    let (store, _) = open(&files).unwrap();
    let stream = ReadSpec::new(Subject::Stream("one".into()));
    let page = |after| ReadSpec { backwards: true, limit: Some(2), after, ..stream.clone() };
    assert_eq!(versions(&store, page(None)), Some(vec![5, 4]));
    assert_eq!(versions(&store, page(Some(4))), None);
    assert_eq!(versions(&store, page(Some(3))), None);
    assert_eq!(versions(&store, page(Some(2))), Some(vec![1, 0]));
    assert!(store.read(page(Some(4))).unwrap().count().is_err());
}

#[test]
fn an_error_names_the_event_also_where_its_frame_or_a_name_is_damaged() {
    let (store, fs) = open(&Files::new()).unwrap();
    append(&store, &[event("first", "f", b"")]).unwrap();
    append(&store, &[event("ENTITY", "f", b"")]).unwrap();
    for _ in 0..3 {
        append(&store, &[event("filler", "f", &vec![7; 600_000])]).unwrap();
    }
    store.close().unwrap();
    let mut files = Files::new();
    snapshot(&*fs, &root(), &mut files);
    // The definition stands after the frame's header, and its own CRC and length.
    for after in [0, -1, -20_isize] {
        let mut damaged = files.clone();
        let at = offset_of(&files, 1, b"ENTITY").checked_add_signed(after).unwrap();
        damaged.get_mut(&segment(1)).unwrap()[at] ^= 1;
        let (store, _) = open(&damaged).unwrap();
        for subject in [Subject::All, Subject::Stream("ENTITY".into())] {
            let Err(Error::Corrupt { damage }) = read(&store, ReadSpec::new(subject)) else {
                panic!("{after}");
            };
            assert_eq!(damage[0].positions, Some((1, 1)), "{after}");
        }
        let Err(Error::Corrupt { damage }) = store.latest("ENTITY") else { panic!("{after}") };
        assert_eq!(damage[0].positions, Some((1, 1)), "{after}");
    }
}

#[test]
fn a_reader_that_meets_damage_beside_its_writer_knows_that_there_is_more() {
    let (store, fs) = open(&Files::new()).unwrap();
    append(&store, &[event("a", "f", b"")]).unwrap();
    let options = StoreOptions { read_only: true, ..small() };
    let same = Arc::clone(&fs) as Arc<dyn Fs>;
    let reader = Store::open_with(same, Arc::new(SystemHost), root(), options).unwrap();
    append(&store, &[event("b", "f", b"PAYLOAD")]).unwrap();
    let mut files = Files::new();
    snapshot(&*fs, &root(), &mut files);
    let at = offset_of(&files, 1, b"PAYLOAD");
    fs.open(&segment(1), OpenMode::Write).unwrap().write_at(b"X", at as u64).unwrap();
    for position in 2..5 {
        append(&store, &[event("a", "f", b"")]).unwrap();
        assert_eq!(reader.head().unwrap(), Some(position));
        assert_eq!(versions(&reader, ReadSpec::new(Subject::Stream("a".into()))), None);
    }
}

#[test]
fn a_directory_that_has_lost_its_log_is_not_taken_for_a_new_store() {
    let (store, fs) = open(&Files::new()).unwrap();
    for _ in 0..6 {
        append(&store, &[event("one", "f", &vec![7; 500_000])]).unwrap();
    }
    store.close().unwrap();
    let mut files = Files::new();
    snapshot(&*fs, &root(), &mut files);
    files.retain(|path, _| {
        !path.starts_with(root().join("segments")) && !path.ends_with("MANIFEST")
    });
    let runs = root().join("runs");
    assert!(files.keys().any(|path| path.starts_with(&runs)));
    for lost in [root().join("HEAD"), runs] {
        let mut files = files.clone();
        files.retain(|path, _| !path.starts_with(&lost));
        assert_matches!(open(&files), Err(Error::Format { .. }), "without {}", lost.display());
    }
}

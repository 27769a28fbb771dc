//! Reads of a damaged store return what is intact, and then an error.

use tetralog_core::fs::{Fs, OpenMode};
use tetralog_core::{Batch, Error, Filter, ReadSpec, Store, Subject};

use super::flip_and_check;
use crate::common::images::{Files, example, open, open_reader, root, segment, snapshot};
use crate::common::{self, append, event};

/// Positions that a read gives before its error.
fn before_the_damage(store: &Store, spec: ReadSpec) -> Vec<u64> {
    let read = store.read(spec).unwrap();
    let mut positions = Vec::new();
    loop {
        match read.next() {
            Ok(Some(batch)) => {
                let events = Batch::new(batch).events(&store.source()).unwrap();
                positions.extend(events.iter().map(|event| event.position));
            }
            Ok(None) => panic!("the damage is passed over: {positions:?}"),
            Err(error) => {
                assert_eq!(error.code(), "ERR_CORRUPT");
                return positions;
            }
        }
    }
}

/// A flipped byte of a string that later frames refer to.
#[test]
fn a_damaged_definition_moves_no_event_to_another_position() {
    let (store, fs) = open(&Files::new()).unwrap();
    let payloads: Vec<[u8; 1]> = (0..10).map(|n| [n]).collect();
    for pair in payloads[..6].chunks(2) {
        append(&store, &[event("AAAA", "f", &pair[0]), event("BBBB", "f", &pair[1])]).unwrap();
    }
    for payload in &payloads[6..] {
        append(&store, &[event("AAAA", "f", payload)]).unwrap();
    }
    let events = common::all(&store).unwrap();
    store.close().unwrap();
    let mut files = Files::new();
    snapshot(&*fs, &root(), &mut files);
    let bytes = &files[&segment(1)];
    let at = bytes.windows(4).position(|window| window == b"BBBB").unwrap();
    flip_and_check(&files, &events, &segment(1), at, true);
}

#[test]
fn a_stream_never_passes_over_a_damaged_event() {
    let (store, fs) = open(&Files::new()).unwrap();
    for n in 0..6_u8 {
        append(&store, &[event("one", "f", &[0xa0 + n; 9])]).unwrap();
    }
    append(&store, &[event("other", "f", b"whole")]).unwrap();
    store.close().unwrap();
    let mut files = Files::new();
    snapshot(&*fs, &root(), &mut files);
    let bytes = files.get_mut(&segment(1)).unwrap();
    let at = bytes.windows(9).position(|window| window == [0xa2; 9]).unwrap();
    bytes[at] ^= 1;
    let (store, _) = open(&files).unwrap();
    let versions = |spec: ReadSpec| {
        let read = store.read(spec).unwrap();
        let mut versions = Vec::new();
        loop {
            match read.next() {
                Ok(Some(batch)) => {
                    versions.extend(
                        Batch::new(batch)
                            .events(&store.source())
                            .unwrap()
                            .iter()
                            .map(|e| e.version),
                    );
                }
                Ok(None) => return (versions, true),
                Err(error) => {
                    assert_eq!(error.code(), "ERR_CORRUPT");
                    return (versions, false);
                }
            }
        }
    };
    let stream = ReadSpec::new(Subject::Stream("one".into()));
    assert_eq!(versions(stream.clone()), (vec![0, 1], false));
    let later = ReadSpec { from: Some(3), ..stream.clone() };
    assert_eq!(versions(later), (vec![3, 4, 5], true));
    let backwards = ReadSpec { backwards: true, ..stream };
    assert_eq!(versions(backwards), (vec![5, 4, 3], false));
    let facts = Filter { fact: Some(vec!["f".into()]), ..Default::default() };
    assert!(!versions(ReadSpec::new(Subject::Query(vec![facts]))).1);
    assert_eq!(store.version("one").unwrap(), Some(5));
}

#[test]
fn a_read_that_is_under_way_survives_an_index_that_another_read_rebuilt() {
    let (store, fs) = open(&Files::new()).unwrap();
    let payload = vec![1; 2000];
    for n in 0..1000_u32 {
        append(&store, &[event(&format!("e{}", n % 7), "f", &payload)]).unwrap();
    }
    store.close().unwrap();
    let mut files = Files::new();
    snapshot(&*fs, &root(), &mut files);
    let (store, fs) = open(&files).unwrap();
    let filter = Filter { fact: Some(vec!["f".into()]), ..Default::default() };
    let mut spec = ReadSpec::new(Subject::Query(vec![filter]));
    spec.backwards = true;
    let early = store.read(spec.clone()).unwrap();
    let mut seen = Batch::new(early.next().unwrap().unwrap()).len();
    let index = root().join("segments/0000000001.idx");
    let file = fs.open(&index, OpenMode::Write).unwrap();
    file.write_at(&vec![0xee; file.length().unwrap() as usize - 600], 600).unwrap();
    drop(file);
    assert_eq!(common::read(&store, spec).unwrap().len(), 1000);
    while let Some(batch) = early.next().unwrap() {
        seen += Batch::new(batch).len();
    }
    assert_eq!(seen, 1000);
}

/// A reader was given half of the log, and nothing said that it was half.
#[test]
fn nothing_ends_as_if_it_were_whole_before_a_last_segment_that_cannot_be_opened() {
    let (files, events) = example(200_000);
    let first = events.iter().filter(|event| event.entity == "other").count();
    let mut missing = files.clone();
    missing.remove(&segment(2));
    let mut flipped = files.clone();
    flipped.get_mut(&segment(2)).unwrap()[100..108].fill(0xee);
    let mut zeroed = files;
    zeroed.get_mut(&segment(2)).unwrap()[..4096].fill(0);
    for (what, damaged) in [("missing", missing), ("flipped", flipped), ("zeroed", zeroed)] {
        for with_head in [true, false] {
            let mut damaged = damaged.clone();
            if !with_head {
                damaged.remove(&root().join("HEAD"));
            }
            let what = format!("{what}, HEAD: {with_head}");
            let (store, _) = open(&damaged).unwrap();
            assert!(!store.damage().is_empty(), "{what}");
            assert_eq!(common::all(&store).unwrap_err().code(), "ERR_CORRUPT", "{what}");
            let stream = common::stream(&store, "other");
            assert!(stream.is_err_and(|error| error.code() == "ERR_CORRUPT"), "{what}");
            let filter = Filter { fact: Some(vec!["fact".into()]), ..Filter::default() };
            let query = common::query(&store, vec![filter]);
            assert!(query.is_err_and(|error| error.code() == "ERR_CORRUPT"), "{what}");
            let mut verification = store.verify(Some("other")).unwrap();
            let report = loop {
                if let Some(report) = verification.step().unwrap() {
                    break report;
                }
            };
            assert!(!report.ok && report.events < first as u64, "{what}: {report:?}");
            let counted = store.read(ReadSpec::new(Subject::All)).unwrap().count();
            assert!(counted.is_err(), "{what}: {counted:?}");
        }
    }
}

#[test]
fn what_stands_in_front_of_a_segment_that_cannot_be_opened_is_handed_out_first() {
    let (store, fs) = open(&Files::new()).unwrap();
    let payload = vec![1; 10_000];
    for nth in 0..700 {
        append(&store, &[event(&format!("e{}", nth % 2), "f", &payload)]).unwrap();
    }
    store.close().unwrap();
    let mut files = Files::new();
    snapshot(&*fs, &root(), &mut files);
    files.remove(&segment(4));
    let (store, _) = open(&files).unwrap();
    let error = common::all(&store).unwrap_err();
    let Error::Corrupt { damage } = error else { panic!("{error}") };
    let (first, last) = damage[0].positions.unwrap();
    assert!(first > 128 && last < 650, "a group of hits goes across either end: {first} to {last}");
    let fact = Filter { fact: Some(vec!["f".into()]), ..Filter::default() };
    let of_an_entity = |position: &u64| position.is_multiple_of(2);
    for (subject, chosen) in [
        (Subject::All, &(|_: &u64| true) as &dyn Fn(&u64) -> bool),
        (Subject::Query(vec![fact]), &|_| true),
        (Subject::Query(vec![Filter::default()]), &|_| true),
        (Subject::Stream("e0".into()), &of_an_entity),
    ] {
        let spec = ReadSpec::new(subject);
        let wanted: Vec<u64> = (0..first).filter(chosen).collect();
        assert_eq!(before_the_damage(&store, spec.clone()), wanted, "{spec:?}");
        let wanted: Vec<u64> = (last + 1..700).rev().filter(chosen).collect();
        let spec = ReadSpec { backwards: true, ..spec };
        assert_eq!(before_the_damage(&store, spec.clone()), wanted, "{spec:?}");
    }
}

#[test]
fn an_entity_is_verified_beside_sealed_segments_that_cannot_be_opened() {
    let (files, _) = example(200_000);
    let mut swapped = files.clone();
    let one = swapped[&segment(1)].clone();
    let two = swapped.insert(segment(2), one).unwrap();
    swapped.insert(segment(1), two);
    let mut flipped = files;
    flipped.get_mut(&segment(1)).unwrap()[100..108].fill(0xee);
    for damaged in [swapped, flipped] {
        let Ok((store, _)) = open(&damaged) else { continue };
        let mut verification = store.verify(Some("entity:1")).unwrap();
        let report = loop {
            if let Some(report) = verification.step().unwrap() {
                break report;
            }
        };
        assert!(!report.ok, "{report:?}");
    }
}

/// The events were so small that their number did not seem possible in what was left of the file.
#[test]
fn reads_of_a_log_that_was_cut_give_what_is_left_and_then_an_error() {
    let (store, fs) = open(&Files::new()).unwrap();
    for _ in 0..50 {
        let names: Vec<String> = (0..20).map(|nth| format!("order:{nth}")).collect();
        let events: Vec<_> = names.iter().map(|name| event(name, "changed", b"")).collect();
        append(&store, &events).unwrap();
    }
    store.close().unwrap();
    let mut files = Files::new();
    snapshot(&*fs, &root(), &mut files);
    for length in [5000, 30_000, 60_000] {
        let mut cut = files.clone();
        cut.get_mut(&segment(1)).unwrap().truncate(length);
        for store in [open(&cut).unwrap().0, open_reader(&cut).unwrap()] {
            let (first, last) = store.damage()[0].positions.unwrap();
            assert!(first < 1000 && last == 999, "cut at {length}: {first} to {last}");
            let all = ReadSpec::new(Subject::All);
            assert_eq!(before_the_damage(&store, all.clone()), (0..first).collect::<Vec<_>>());
            let fact = Filter { fact: Some(vec!["changed".into()]), ..Filter::default() };
            let entity = Subject::Stream("order:3".into());
            for spec in [all, ReadSpec::new(Subject::Query(vec![fact])), ReadSpec::new(entity)] {
                assert!(store.read(spec.clone()).unwrap().count().is_err(), "{spec:?}");
                assert!(common::read(&store, spec).is_err());
            }
        }
    }
}

//! A repair keeps every intact event, at its position and with its version, and puts stubs in the place of the others.
//!
//! `npm run stress damage` sets `TETRALOG_STRESS=full`, and zeroes every page in turn.
#![expect(clippy::print_stdout, reason = "the proof shows its counts")]

use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use proptest::prelude::*;
use tetralog_core::fs::{Fs, MemoryFs};
use tetralog_core::{
    Action, AppendOptions, BatchEvent, Compaction, Filter, NewEvent, Pattern, ReadSpec, Removal,
    RepairOptions, RepairReport, StateNeeds, Store, Subject, Unobserved, used_length,
};

use crate::common::images::{Files, open, repaired, repaired_with, root, segment, snapshot};
use crate::common::{self, append, event, packed, verify};

const PAGE: usize = 4096;

/// How a log is written.
#[derive(Debug, Clone, Copy)]
struct Shape {
    events: usize,
    entities: usize,
    /// Events of each append.
    batch: usize,
    payload: usize,
    gives_ids: bool,
    deletes: bool,
    compacts: bool,
}

const USUAL: Shape = Shape {
    events: 3000,
    entities: 50,
    batch: 7,
    payload: 600,
    gives_ids: false,
    deletes: false,
    compacts: false,
};

/// The files of a closed store, and the events that readers see in it.
struct Example {
    files: Files,
    seen: Vec<BatchEvent>,
    end: u64,
}

fn delete(store: &Store, entity: &str, removal: &Removal) -> [u8; 16] {
    let read = store.read(ReadSpec::new(Subject::Stream(entity.to_owned()))).unwrap();
    store.delete(&read, removal, packed(&[], &AppendOptions::default())).unwrap().id
}

/// The payload of the event at a position. No other bytes of the log begin like it.
fn payload_of(position: usize, length: usize) -> Vec<u8> {
    let mut payload = format!("<event {position}>").into_bytes();
    payload.resize(length.max(payload.len()), b'.');
    payload
}

fn example(shape: Shape) -> Example {
    let (store, fs) = open(&Files::new()).unwrap();
    let entity = |n: usize| format!("order:{}", n % shape.entities);
    let numbers: Vec<usize> = (0..shape.events).collect();
    for (nth, batch) in numbers.chunks(shape.batch).enumerate() {
        let parts: Vec<_> =
            batch.iter().map(|n| (*n, entity(*n), payload_of(*n, shape.payload))).collect();
        let events = parts.iter().map(|(n, entity, payload)| NewEvent {
            tags: [vec![], vec!["red"], vec!["blue", "red"]][n % 3].clone(),
            scope: ["", "shop"][n % 2],
            id: shape.gives_ids.then(|| (*n as u128 + 1).to_be_bytes()),
            clock: shape.gives_ids.then_some(b"clock"),
            ..event(entity, ["placed", "paid", "sent"][n / 5 % 3], payload)
        });
        append(&store, &events.collect::<Vec<_>>()).unwrap();
        let appends = shape.events / shape.batch;
        if shape.deletes && nth % (appends / 6 + 1) == 0 {
            delete(&store, &entity(batch[0]), &Removal::Delete);
            delete(&store, &entity(batch[0] + 1), &Removal::Redact(Vec::new()));
            if shape.entities > 2 {
                store
                    .undelete(delete(&store, &entity(batch[0].saturating_sub(1)), &Removal::Delete))
                    .ok();
            }
        }
        if shape.compacts && nth == appends * 2 / 3 {
            store.compact(Compaction::All, false, &Unobserved).unwrap();
        }
    }
    let seen = common::all(&store).unwrap();
    Example { files: closed(&store, &fs), seen, end: shape.events as u64 }
}

fn closed(store: &Store, fs: &MemoryFs) -> Files {
    store.close().unwrap();
    let mut files = Files::new();
    snapshot(fs, &root(), &mut files);
    files
}

fn segments(files: &Files) -> Vec<PathBuf> {
    files
        .keys()
        .filter(|path| path.extension().is_some_and(|ending| ending == "seg"))
        .cloned()
        .collect()
}

fn without_indexes(files: &Files) -> Files {
    let is_index = |path: &Path| {
        path.starts_with(root().join("runs"))
            || path.extension().is_some_and(|ending| ending == "idx")
    };
    files.clone().into_iter().filter(|(path, _)| !is_index(path)).collect()
}

fn zeroed(files: &Files, path: &Path, pages: &[usize]) -> Files {
    let mut files = files.clone();
    let bytes = files.get_mut(path).unwrap();
    for page in pages {
        bytes.iter_mut().skip(page * PAGE).take(PAGE).for_each(|byte| *byte = 0);
    }
    files
}

/// The bytes of each record of a segment, by its link.
fn records(bytes: &[u8]) -> BTreeMap<&[u8], Range<usize>> {
    let number = |at: usize| u32::from_le_bytes(bytes[at..at + 4].try_into().unwrap()) as usize;
    let (mut found, mut frame) = (BTreeMap::new(), PAGE);
    while frame + 36 <= bytes.len() && number(frame) > 0 {
        let flags = bytes[frame + 5];
        let mut at = frame + 36 + if flags & 2 == 0 { 0 } else { 4 + number(frame + 36) };
        for _ in 0..number(frame + 16) - if flags & 8 == 0 { 0 } else { number(frame + 20) } {
            found.insert(&bytes[at + 8..at + 40], at..at + number(at + 4));
            at += number(at + 4);
        }
        frame += number(frame);
    }
    found
}

/// The positions of the visible events whose records have not changed.
fn intact(example: &Example, damaged: &Files) -> BTreeSet<u64> {
    let mut links = BTreeSet::new();
    for path in segments(&example.files) {
        let (bytes, now) = (&example.files[&path], damaged.get(&path));
        let is_same = |range: &Range<usize>| {
            now.and_then(|now| now.get(range.clone())) == Some(&bytes[range.clone()])
        };
        links.extend(
            records(bytes).into_iter().filter(|(_, range)| is_same(range)).map(|(link, _)| link),
        );
    }
    example
        .seen
        .iter()
        .filter(|event| links.contains(&event.link[..]))
        .map(|event| event.position)
        .collect()
}

/// A repaired store.
struct Repaired {
    report: RepairReport,
    store: Store,
    fs: Arc<MemoryFs>,
    /// The events that readers saw before, and see no more.
    missing: Vec<BatchEvent>,
    /// Number of those whose records were intact.
    dropped: usize,
}

/// Repairs damaged files, and checks all that holds for any damage.
fn repair(example: &Example, damaged: &Files) -> Repaired {
    let (report, after) = repaired(damaged, false).unwrap();
    assert!(repaired(&after, true).unwrap().0.steps.is_empty(), "nothing is left to repair");
    let (store, fs) = open(&after).unwrap();
    let verified = verify(&store);
    assert!(verified.ok, "{:?}", verified.damage);
    let before: BTreeMap<_, _> = example.seen.iter().map(|event| (event.position, event)).collect();
    let kept = common::all(&store).unwrap();
    let mut estimated = 0;
    for event in &kept {
        let was =
            *before.get(&event.position).unwrap_or_else(|| panic!("{} is back", event.position));
        estimated += u64::from(event.recorded_us != was.recorded_us);
        assert_eq!(&BatchEvent { recorded_us: was.recorded_us, ..event.clone() }, was);
    }
    assert!(estimated <= report.estimated_times, "{estimated} times have changed: {report:?}");
    let positions: BTreeSet<u64> = kept.iter().map(|event| event.position).collect();
    let missing: Vec<_> =
        example.seen.iter().filter(|one| !positions.contains(&one.position)).cloned().collect();
    let end = report.lost.map_or(example.end, |(from, _)| from);
    assert_eq!(store.head().unwrap(), end.checked_sub(1));
    let named: Vec<u64> = verified.lost.ranges.iter().flat_map(|(from, to)| *from..=*to).collect();
    let replaced = || missing.iter().filter(|event| event.position < end);
    assert!(replaced().map(|event| event.position).eq(named), "{:?}", verified.lost);
    let entities: BTreeSet<_> = replaced().map(|event| event.entity.clone()).collect();
    assert!(verified.lost.entities.is_subset(&entities), "{:?}", verified.lost);
    assert!(verified.lost.unattributed > 0 || verified.lost.entities == entities);
    let dropped = intact(example, damaged).difference(&positions).count();
    assert!(
        dropped as u64 <= report.lost_whole,
        "{dropped} intact events are dropped in silence: {report:?}"
    );
    check_entities(&store, &kept, &verified.lost.entities);
    Repaired { report, store, fs, missing, dropped }
}

/// Checks streams and counts, and that exactly the states of the named entities are refused.
fn check_entities(store: &Store, kept: &[BatchEvent], lacking: &BTreeSet<String>) {
    let mut streams: BTreeMap<&str, Vec<u64>> =
        lacking.iter().map(|name| (name.as_str(), Vec::new())).collect();
    for event in kept {
        streams.entry(&event.entity).or_default().push(event.position);
    }
    for (entity, positions) in &streams {
        let read = common::stream(store, entity).unwrap();
        assert_eq!(
            &read.iter().map(|event| event.position).collect::<Vec<_>>(),
            positions,
            "{entity}"
        );
        let needed = store.newest_needed(entity, None, u64::MAX, &StateNeeds::default()).unwrap();
        assert_eq!(needed.is_some(), lacking.contains(*entity), "{entity}");
    }
    let stats = store.stats().unwrap();
    assert_eq!(stats.events, kept.len() as u64);
    assert_eq!(stats.entities, streams.values().filter(|own| !own.is_empty()).count() as u64);
}

/// Appends to all entities, compacts and opens again: the store goes on, and remembers what it has lost.
fn check_life_goes_on(repaired: &Repaired) {
    let Repaired { store, fs, missing, .. } = repaired;
    let lost = verify(store).lost;
    let entities: BTreeSet<_> =
        missing.iter().map(|event| event.entity.as_str()).take(20).collect();
    for entity in entities {
        append(store, &[event(entity, "next", b"")]).unwrap();
        let newest = missing.iter().rfind(|event| event.entity == entity).unwrap();
        if lost.unattributed == 0 && repaired.report.lost.is_none() {
            assert!(
                store.version(entity).unwrap() > Some(newest.version),
                "no version is given twice"
            );
        }
    }
    let kept = common::all(store).unwrap();
    if let Some(other) = kept.iter().find(|event| !lost.entities.contains(&event.entity)) {
        delete(store, &other.entity, &Removal::Delete);
    }
    let kept = common::all(store).unwrap();
    store.compact(Compaction::All, false, &Unobserved).unwrap();
    let (store, _) = open(&closed(store, fs)).unwrap();
    let verified = verify(&store);
    assert!(verified.ok, "{:?}", verified.damage);
    assert_eq!(verified.lost, lost);
    assert!(common::all(&store).unwrap() == kept, "the events differ");
    check_entities(&store, &kept, &lost.entities);
}

#[test]
fn a_zeroed_page_costs_only_the_events_on_it() {
    let is_full = std::env::var("TETRALOG_STRESS").is_ok_and(|proof| proof == "full");
    let example = example(Shape { deletes: true, ..USUAL });
    let mut count = 0;
    for path in segments(&example.files) {
        let pages = used_length(&example.files[&path]).div_ceil(PAGE);
        let sample = |page: &usize| is_full || [1, 9, pages - 1].contains(page);
        for page in (0..pages).filter(sample) {
            for files in [example.files.clone(), without_indexes(&example.files)] {
                let repaired = repair(&example, &zeroed(&files, &path, &[page]));
                assert_eq!(
                    (repaired.dropped, repaired.report.estimated_times),
                    (0, 0),
                    "page {page} of {path:?}"
                );
                assert!(repaired.missing.len() <= 8, "page {page} of {path:?}");
                count += 1;
            }
        }
    }
    println!("counted zeroed pages: {count}");
}

#[test]
fn records_between_two_holes_of_one_frame_keep_their_positions() {
    for (entities, gives_ids) in [(3000, false), (50, true)] {
        let example = example(Shape { batch: 1000, entities, gives_ids, ..USUAL });
        let damaged = zeroed(&without_indexes(&example.files), &segment(1), &[20, 30, 31, 60]);
        let repaired = repair(&example, &damaged);
        assert_eq!(repaired.dropped, 0);
        check_life_goes_on(&repaired);
    }
}

#[test]
fn the_first_pages_of_a_segment_are_made_up_for_by_indexes_and_links() {
    for gives_ids in [false, true] {
        let example = example(Shape { batch: 100, gives_ids, ..USUAL });
        for number in [1, 2] {
            let repaired = repair(&example, &zeroed(&example.files, &segment(number), &[0, 1]));
            assert_eq!((repaired.dropped, repaired.report.replaced.unattributed), (0, 0));
        }
    }
}

#[test]
fn a_missing_segment_costs_only_its_own_events() {
    let example = example(Shape { deletes: true, payload: 900, ..USUAL });
    for numbers in [&[1][..], &[2], &[1, 2]] {
        let mut damaged = example.files.clone();
        for number in numbers {
            damaged.remove(&segment(*number));
        }
        let repaired = repair(&example, &damaged);
        assert_eq!((repaired.dropped, repaired.report.lost), (0, None));
        check_life_goes_on(&repaired);
    }
}

#[test]
fn a_manifest_without_the_first_segment_is_damage() {
    let example = example(USUAL);
    let mut files = without_indexes(&example.files);
    files.remove(&segments(&example.files)[0]);
    let manifest = files.get_mut(&root().join("MANIFEST")).unwrap();
    manifest.drain(80..96);
    let length = manifest.len();
    manifest[12..16].copy_from_slice(&(length as u32).to_le_bytes());
    manifest[72] -= 1;
    let crc = crc32fast::hash(&manifest[..length - 4]);
    manifest[length - 4..].copy_from_slice(&crc.to_le_bytes());
    let report = verify(&common::images::open_reader(&files).unwrap());
    assert!(!report.ok && report.damage[0].reason.contains("lists no segment"), "{report:?}");
    assert_eq!(repair(&example, &files).dropped, 0);
}

#[test]
fn the_entity_of_a_damaged_payload_is_known_without_an_index() {
    let example = example(Shape { events: 20, entities: 20, batch: 1, ..USUAL });
    let mut damaged = example.files.clone();
    let bytes = damaged.get_mut(&segment(1)).unwrap();
    let at = bytes.windows(9).position(|some| some == b"<event 7>").unwrap();
    bytes[at..at + 40].fill(0);
    let Repaired { report, store, .. } = repair(&example, &damaged);
    assert_eq!((report.replaced.ranges, report.events), (vec![(7, 7)], 19));
    assert_eq!(report.replaced.entities, BTreeSet::from(["order:7".to_owned()]));
    let lacks = |filter: Filter| {
        store.newest_lost(&ReadSpec::new(Subject::Query(vec![filter]))).unwrap().is_some()
    };
    let tagged = |tag: &str| Filter { tags_any: Some(vec![tag.to_owned()]), ..Filter::default() };
    let of = |name: &str| Filter {
        entity: Some(vec![Pattern::Exact(name.to_owned())]),
        ..Filter::default()
    };
    assert_eq!(
        [tagged("red"), tagged("blue"), of("order:7"), of("order:8")].map(lacks),
        [true, false, true, false]
    );
}

#[test]
fn deleting_an_entity_ends_its_loss_and_a_compaction_removes_its_name() {
    let example = example(Shape { events: 300, entities: 300, ..USUAL });
    let Repaired { store, fs, missing, .. } =
        repair(&example, &zeroed(&example.files, &segment(1), &[9]));
    let name = &missing[1].entity;
    delete(&store, name, &Removal::Delete);
    assert!(!verify(&store).lost.entities.contains(name));
    store.compact(Compaction::All, false, &Unobserved).unwrap();
    assert_eq!(verify(&store).lost.events, missing.len() as u64 - 1);
    let definition = [&(name.len() as u16).to_le_bytes(), name.as_bytes()].concat();
    let files = closed(&store, &fs);
    assert!(
        files.values().all(|bytes| !bytes.windows(definition.len()).any(|some| some == definition))
    );
}

#[test]
fn a_second_repair_reports_only_its_own_losses() {
    let first = example(USUAL);
    let Repaired { store, fs, missing, .. } =
        repair(&first, &zeroed(&first.files, &segment(1), &[9]));
    let files = zeroed(&closed(&store, &fs), &segment(1), &[40]);
    let (report, after) = repaired(&files, false).unwrap();
    let lost = verify(&open(&after).unwrap().0).lost;
    assert_eq!(
        (lost.ranges.len(), lost.events),
        (2, missing.len() as u64 + report.replaced.events)
    );
    assert_eq!(report.replaced.ranges, lost.ranges[1..]);
}

#[test]
fn on_request_the_log_is_cut_at_the_damage() {
    let example = example(USUAL);
    let damaged = zeroed(&example.files, &segment(1), &[9]);
    let (report, after) =
        repaired_with(&damaged, RepairOptions { cut: true, ..RepairOptions::default() }).unwrap();
    assert!(report.steps.iter().all(|step| step.action != Action::Salvage));
    assert!(report.events < 60 && report.lost == Some((report.events, 2999)), "{report:?}");
    assert!(
        common::all(&open(&after).unwrap().0).unwrap() == example.seen[..report.events as usize],
        "the events differ"
    );
}

#[test]
fn a_backup_that_has_the_lost_events_is_not_replaced() {
    let example = example(USUAL);
    let (disk, backup) = (Arc::new(MemoryFs::default()) as Arc<dyn Fs>, Path::new("/backup"));
    open(&example.files).unwrap().0.backup_to(&disk, backup, &Unobserved).unwrap();
    let Repaired { store, .. } = repair(&example, &zeroed(&example.files, &segment(1), &[9]));
    let refused = store.backup_to(&disk, backup, &Unobserved).unwrap_err();
    assert!(refused.to_string().contains("has events that the store has lost"), "{refused}");
    for _ in 0..2 {
        store.backup_to(&disk, Path::new("/another"), &Unobserved).unwrap();
    }
}

#[test]
fn a_backup_refuses_damage_that_opening_has_not_met() {
    let example = example(USUAL);
    for number in [1, 2] {
        let (store, _) = open(&zeroed(&example.files, &segment(number), &[9])).unwrap();
        assert_eq!(store.damage(), []);
        let disk = Arc::new(MemoryFs::default()) as Arc<dyn Fs>;
        let refused = store.backup_to(&disk, Path::new("/backup"), &Unobserved).unwrap_err();
        assert_eq!((refused.code(), store.damage()[0].segment), ("ERR_CORRUPT", number));
        assert_eq!(disk.kind(Path::new("/backup/MANIFEST")).unwrap(), None);
    }
}

fn shape() -> impl Strategy<Value = Shape> {
    let sizes = (200..1500_usize, prop::sample::select(vec![1, 7, 60, 1500]), 20..2000_usize);
    (sizes, prop::sample::select(vec![1, 3, 40, 700]), any::<[bool; 3]>()).prop_map(
        |((events, entities, payload), batch, [gives_ids, deletes, compacts])| Shape {
            events,
            entities,
            batch,
            payload,
            gives_ids,
            deletes,
            compacts,
        },
    )
}

#[test]
fn zeros_over_a_frame_header_do_not_end_the_log_when_the_next_segment_has_no_header() {
    let shape = Shape { events: 200, batch: 200, payload: 20, ..USUAL };
    let example = example(Shape { entities: 7, deletes: true, compacts: true, ..shape });
    let mut damaged = without_indexes(&example.files);
    for (path, start) in segments(&example.files).iter().zip([PAGE, 0]) {
        damaged.get_mut(path).unwrap()[start..start + 16].fill(0);
    }
    let repaired = repair(&example, &damaged);
    assert_eq!(repaired.dropped, 0);
    check_life_goes_on(&repaired);
}

#[test]
fn an_entity_is_counted_although_nothing_shows_that_a_lost_record_was_its_first() {
    let shape = Shape { events: 321, entities: 60, batch: 3, payload: 1379, ..USUAL };
    let example = example(Shape { deletes: true, compacts: true, ..shape });
    let damaged = zeroed(&without_indexes(&example.files), &segments(&example.files)[0], &[15]);
    check_life_goes_on(&repair(&example, &damaged));
}

#[test]
fn a_segment_that_is_copied_back_after_its_stubs_were_compacted_is_kept_aside() {
    let example = example(Shape { payload: 900, ..USUAL });
    let mut damaged = example.files.clone();
    let original = damaged.remove(&segment(2)).unwrap();
    let Repaired { store, fs, missing, .. } = repair(&example, &damaged);
    delete(&store, &missing[0].entity, &Removal::Delete);
    store.compact(Compaction::All, false, &Unobserved).unwrap();
    let mut files = closed(&store, &fs);
    assert_eq!(files.insert(segment(2), original.clone()), None);
    assert_eq!(open(&files).err().unwrap().code(), "ERR_FORMAT");
    let (_, files) = repaired(&files, false).unwrap();
    let (store, fs) = open(&files).unwrap();
    let files = closed(&store, &fs);
    let copies: Vec<_> = files.iter().filter(|(_, bytes)| **bytes == original).collect();
    assert_matches!(copies[..], [(path, _)] if path.starts_with(root().join("damaged")));
}

#[test]
fn intact_records_that_a_cut_takes_are_counted() {
    let shape = Shape { events: 200, entities: 1, batch: 40, payload: 20, ..USUAL };
    let example = example(Shape { gives_ids: true, ..shape });
    let damaged = zeroed(&without_indexes(&example.files), &segment(1), &[0, 1, 2, 3, 4]);
    let Repaired { report, dropped, .. } = repair(&example, &damaged);
    assert_eq!((report.lost_whole, dropped), (38, 38));
}

#[test]
fn an_entity_whose_deletion_outlasts_its_newest_events_is_not_counted() {
    let shape = Shape { events: 706, entities: 60, batch: 700, payload: 528, ..USUAL };
    let example = example(Shape { deletes: true, compacts: true, ..shape });
    let mut damaged = example.files.clone();
    damaged.get_mut(&segment(2)).unwrap().fill(0xa5);
    check_life_goes_on(&repair(&example, &damaged));
}

#[test]
fn intact_records_before_the_first_whole_frame_count_when_two_headers_are_lost() {
    let shape = Shape { events: 486, entities: 1, batch: 3, payload: 43, gives_ids: true, ..USUAL };
    let example = example(Shape { deletes: true, compacts: true, ..shape });
    let mut damaged = without_indexes(&example.files);
    for path in segments(&example.files) {
        damaged.get_mut(&path).unwrap().iter_mut().take(5 * PAGE).for_each(|byte| *byte = 0xa5);
    }
    let Repaired { report, dropped, .. } = repair(&example, &damaged);
    assert_eq!((report.lost_whole, dropped), (44, 44));
}

#[test]
fn purge_stubs_are_not_taken_for_a_record() {
    let shape = Shape { events: 901, entities: 7, batch: 700, payload: 702, ..USUAL };
    let example = example(Shape { deletes: true, compacts: true, ..shape });
    let path = &segments(&example.files)[0];
    let repaired = repair(&example, &zeroed(&without_indexes(&example.files), path, &[15, 61]));
    assert_eq!(repaired.dropped, 0);
    check_life_goes_on(&repaired);
}

proptest! {
    #![proptest_config(common::seeded::cases(12))]

    #[test]
    fn whatever_is_overwritten_the_kept_events_are_as_they_were_and_the_others_are_named(
        shape in shape(),
        holes in prop::collection::vec(
            (any::<[prop::sample::Index; 2]>(), prop::sample::select(vec![16, 512, PAGE, 5 * PAGE]), prop::sample::select(vec![0_u8, 0xa5])),
            1..6,
        ),
        has_indexes: bool,
    ) {
        let example = example(shape);
        let mut damaged = if has_indexes { example.files.clone() } else { without_indexes(&example.files) };
        for ([file, place], length, fill) in holes {
            let path = file.get(&segments(&example.files)).clone();
            let start = place.index(used_length(&example.files[&path]).max(1)) / length * length;
            damaged.get_mut(&path).unwrap().iter_mut().skip(start).take(length).for_each(|byte| *byte = fill);
        }
        check_life_goes_on(&repair(&example, &damaged));
    }
}

proptest! {
    #![proptest_config(common::seeded::cases(6))]

    #[test]
    fn a_truncated_segment_costs_no_intact_event(
        shape in shape(),
        [file, record] in any::<[prop::sample::Index; 2]>(),
        bytes_after in 0..120_usize,
        has_indexes: bool,
    ) {
        let example = example(shape);
        let mut damaged = if has_indexes { example.files.clone() } else { without_indexes(&example.files) };
        let path = file.get(&segments(&example.files)).clone();
        let mut ends: Vec<_> = records(&example.files[&path]).into_values().map(|range| range.end).collect();
        ends.sort_unstable();
        prop_assume!(!ends.is_empty());
        damaged.get_mut(&path).unwrap().truncate(record.get(&ends) + bytes_after);
        let repaired = repair(&example, &damaged);
        // Without its purge stubs and its index, nothing may show the position of a record.
        prop_assert!(repaired.dropped == 0 || shape.compacts && !has_indexes, "{:?}", repaired.report);
        check_life_goes_on(&repaired);
    }
}

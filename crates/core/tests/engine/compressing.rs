//! Compressed segments: they read like plain ones, and go along with readers, compaction, backups and repair.
#![expect(clippy::disallowed_methods, reason = "it acts on the store's files from outside")]

use std::assert_matches;
use std::fs;
use std::io;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use memchr::memmem;
use tetralog_core::fs::{Fs, MemoryFs};
use tetralog_core::{
    AppendOptions, BatchEvent, Compaction, Error, OpenProgress, Progress, ReadSpec, Removal, Store,
    StoreOptions, Subject, SystemHost, Unobserved, protect, repair,
};

use crate::common::images::{self, Files};
use crate::common::watched::{Operation, WatchedFs, Watcher};
use crate::common::{
    REPAIR, all, append, compress_all, copy_dir, delete_derived, event, files, is_in_place, kept,
    keyed, packed, release, ring, small, stream, verify,
};

/// The bytes of a segment that are compressed together.
const BLOCK: usize = 16 << 10;
const PAYLOAD_BYTES: usize = 1000;

/// Appends events of two entities, about a thousand for each segment. Each payload names its entity.
fn fill(store: &Store, events: u64) {
    for first in (0..events).step_by(10) {
        let made = (first..first + 10).map(|nth| {
            let name = ["secret", "open"][nth as usize % 2];
            let text = format!("{name}-payload {} ", nth.wrapping_mul(0x9e37_79b9_7f4a_7c15));
            (name, text.bytes().cycle().take(PAYLOAD_BYTES).collect::<Vec<_>>())
        });
        let made: Vec<_> = made.collect();
        let events: Vec<_> = made.iter().map(|(name, text)| event(name, "noted", text)).collect();
        append(store, &events).unwrap();
    }
}

/// A store with three sealed segments, whose indexes are complete, and its events.
fn filled(directory: &Path, options: StoreOptions) -> (Store, Vec<BatchEvent>) {
    let store = Store::open(directory, options.clone()).unwrap();
    fill(&store, 3200);
    store.close().unwrap();
    let store = Store::open(directory, options).unwrap();
    let events = all(&store).unwrap();
    (store, events)
}

fn compressed(directory: &Path) -> (Store, Vec<BatchEvent>) {
    let (store, events) = filled(directory, small());
    assert_eq!(compress_all(&store), 3);
    (store, events)
}

fn reader(directory: &Path) -> Store {
    Store::open(directory, StoreOptions { read_only: true, ..small() }).unwrap()
}

fn segment(directory: &Path, number: u64, ending: &str) -> PathBuf {
    directory.join(format!("segments/{number:010}.{ending}"))
}

/// Whether the manifest keeps out the releases that cannot read compressed segments.
fn has_feature(manifest: &[u8]) -> bool {
    manifest[17] & 1 == 1
}

fn is_marked(directory: &Path) -> bool {
    has_feature(&fs::read(directory.join("MANIFEST")).unwrap())
}

/// The files below a directory that have a text, in compressed form too.
fn holding(directory: &Path, text: &str) -> Vec<PathBuf> {
    let holds = |path: &PathBuf| {
        let bytes = fs::read(path).unwrap_or_default();
        let bytes = zstd::decode_all(&bytes[..]).unwrap_or(bytes);
        memmem::find(&bytes, text.as_bytes()).is_some()
    };
    files(directory, "").into_iter().filter(|path| is_in_place(path)).filter(holds).collect()
}

fn delete_secret(store: &Store) {
    let read = store.read(ReadSpec::new(Subject::Stream("secret".to_owned()))).unwrap();
    store.delete(&read, &Removal::Delete, packed(&[], &AppendOptions::default())).unwrap();
}

/// The removed files below a directory that this process still has mapped or open.
#[cfg(target_os = "linux")]
pub(crate) fn removed_but_held(directory: &Path) -> Vec<String> {
    let maps = fs::read_to_string("/proc/self/maps").unwrap();
    let open = fs::read_dir("/proc/self/fd").unwrap();
    let open = open.filter_map(|entry| fs::read_link(entry.ok()?.path()).ok());
    let all = maps.lines().map(str::to_owned).chain(open.map(|path| path.display().to_string()));
    all.filter(|one| {
        one.contains(directory.to_str().unwrap())
            && [".seg (deleted)", ".zst (deleted)"].iter().any(|end| one.ends_with(end))
    })
    .collect()
}

#[test]
fn a_compressed_store_is_smaller_and_reads_as_before_also_without_its_indexes() {
    let directory = tempfile::tempdir().unwrap();
    let (store, events) = filled(directory.path(), small());
    let plain = store.stats().unwrap();
    assert_eq!(plain.disk_bytes, plain.bytes);
    assert!(!is_marked(directory.path()));
    assert_eq!(compress_all(&store), 3);
    assert!(is_marked(directory.path()) && !store.has_compression_due(0));
    assert_eq!(files(directory.path(), ".seg.zst").len(), 3);
    assert!(!segment(directory.path(), 1, "seg").exists());
    let on_disk = store.stats().unwrap().disk_bytes;
    assert!(on_disk < plain.bytes / 3, "{on_disk} of {}", plain.bytes);
    assert_eq!((store.stats().unwrap().bytes, all(&store).unwrap()), (plain.bytes, events.clone()));
    store.close().unwrap();
    for cache_bytes in [0, 1 << 20] {
        let store = Store::open(directory.path(), StoreOptions { cache_bytes, ..small() }).unwrap();
        assert_eq!(store.stats().unwrap().disk_bytes, on_disk);
        assert_eq!(all(&store).unwrap(), events);
        assert!(verify(&store).ok);
        assert_eq!(compress_all(&store), 0);
        store.close().unwrap();
        delete_derived(directory.path());
    }
}

#[test]
fn zstd_restores_a_segment_up_to_the_end_of_its_seal() {
    let directory = tempfile::tempdir().unwrap();
    let (store, _) = filled(directory.path(), small());
    let plain = fs::read(segment(directory.path(), 2, "seg")).unwrap();
    compress_all(&store);
    let file = fs::read(segment(directory.path(), 2, "seg.zst")).unwrap();
    let restored = zstd::decode_all(&file[..]).unwrap();
    let (used, rest) = plain.split_at(restored.len());
    assert!(used == restored && rest.iter().all(|byte| *byte == 0));
}

#[test]
fn only_segments_that_end_far_enough_behind_the_head_are_compressed() {
    let directory = tempfile::tempdir().unwrap();
    let (store, _) = filled(directory.path(), small());
    assert!(!store.has_compression_due(3 << 20));
    assert!(!store.compress_next(3 << 20, &Unobserved).unwrap());
    assert!(!is_marked(directory.path()));
    while store.compress_next(2 << 20, &Unobserved).unwrap() {}
    assert_eq!(files(directory.path(), ".zst"), [segment(directory.path(), 1, "seg.zst")]);
}

#[test]
fn a_read_that_must_not_wait_gets_only_cached_blocks() {
    let directory = tempfile::tempdir().unwrap();
    let (store, _) = compressed(directory.path());
    let at_once = |position| store.without_waiting(|store| store.event(position)).unwrap();
    let first = store.event(5).unwrap();
    assert_eq!(at_once(500), None);
    // A step may also run out of time.
    assert!((0..1000).any(|_| at_once(5) == Some(first.clone())));
}

#[test]
fn a_reader_goes_on_after_the_segment_that_it_was_following_is_compressed() {
    let directory = tempfile::tempdir().unwrap();
    let store = Store::open(directory.path(), small()).unwrap();
    fill(&store, 100);
    let reader = reader(directory.path());
    let early = all(&reader).unwrap();
    fill(&store, 3100);
    store.close().unwrap();
    let store = Store::open(directory.path(), small()).unwrap();
    assert_eq!(compress_all(&store), 3);
    // A reader checks once a second whether its file is still in place.
    std::thread::sleep(Duration::from_millis(1100));
    let events = all(&reader).unwrap();
    assert_eq!((&events[..100], events.len()), (&early[..], 3200));
    assert_eq!(reader.stats().unwrap().disk_bytes, store.stats().unwrap().disk_bytes);
    assert!(verify(&reader).ok);
}

#[test]
#[cfg(target_os = "linux")]
fn the_writer_and_its_readers_let_go_of_the_plain_files() {
    let directory = tempfile::tempdir().unwrap();
    let store = Store::open(directory.path(), small()).unwrap();
    fill(&store, 10);
    let reader = reader(directory.path());
    for _ in 0..32 {
        fill(&store, 100);
        reader.head().unwrap();
    }
    assert_eq!(all(&reader).unwrap(), all(&store).unwrap());
    while files(directory.path(), ".zst").len() < 3 {
        compress_all(&store);
    }
    assert_eq!(all(&reader).unwrap(), all(&store).unwrap());
    // A closed file is unmapped at a later closing, if a thread of another test was reading at the time.
    let is_released = |_| {
        std::thread::sleep(Duration::from_millis(10));
        all(&self::reader(directory.path())).unwrap();
        removed_but_held(directory.path()).is_empty()
    };
    assert!((0..200).any(is_released), "{:?}", removed_but_held(directory.path()));
}

#[test]
#[cfg(target_os = "linux")]
fn a_plain_file_is_released_although_its_compaction_was_cancelled() {
    let directory = tempfile::tempdir().unwrap();
    let (store, _) = filled(directory.path(), small());
    delete_secret(&store);
    let cancel = Observer(|progress: OpenProgress| match progress.bytes {
        0 => ControlFlow::Continue(()),
        _ => ControlFlow::Break(()),
    });
    assert_matches!(store.compact(Compaction::All, false, &cancel), Err(Error::Cancelled));
    assert!(compress_all(&store) >= 3);
    let is_released = |_| {
        std::thread::sleep(Duration::from_millis(10));
        all(&reader(directory.path())).unwrap();
        removed_but_held(directory.path()).is_empty()
    };
    assert!((0..200).any(is_released), "{:?}", removed_but_held(directory.path()));
}

#[test]
fn a_compaction_purges_compressed_segments_and_leaves_them_compressed() {
    let directory = tempfile::tempdir().unwrap();
    let (store, _) = compressed(directory.path());
    let (open, reader) = (stream(&store, "open").unwrap(), reader(directory.path()));
    all(&reader).unwrap();
    delete_secret(&store);
    assert!(holding(directory.path(), "secret-payload").len() > 3);
    assert_eq!(store.compact(Compaction::All, false, &Unobserved).unwrap().events, 1600);
    assert_eq!(holding(directory.path(), "secret"), Vec::<PathBuf>::new());
    assert!(segment(directory.path(), 1, "2.seg.zst").exists());
    for store in [&store, &reader] {
        assert_eq!(all(store).unwrap(), open);
        assert!(verify(store).ok);
    }
}

#[test]
fn a_compressed_store_is_protected_and_gets_a_new_key() {
    let directory = tempfile::tempdir().unwrap();
    let (store, events) = compressed(directory.path());
    store.close().unwrap();
    protect(directory.path(), ring(&[1]), true, &Unobserved).unwrap();
    let store = Store::open(directory.path(), keyed(&[2, 1])).unwrap();
    // Protecting has merged the small segments with the plain one after them.
    assert!(compress_all(&store) > 0);
    let before = files(directory.path(), ".zst");
    store.compact(Compaction::Rekey, false, &Unobserved).unwrap();
    store.close().unwrap();
    let after = files(directory.path(), ".zst");
    assert!(!after.is_empty() && after.iter().all(|path| !before.contains(path)), "{after:?}");
    let store = Store::open(directory.path(), keyed(&[2])).unwrap();
    assert_eq!(all(&store).unwrap(), events);
    assert_eq!(verify(&store).authenticated, 3200);
}

#[test]
fn a_backup_is_plain_even_if_the_one_before_was_compressed() {
    let [directory, target] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let (store, events) = compressed(directory.path());
    for _ in 0..2 {
        store.backup(target.path(), &Unobserved).unwrap();
        assert!(files(target.path(), ".zst").is_empty() && !is_marked(target.path()));
        let copy = Store::open(target.path(), small()).unwrap();
        assert_eq!(all(&copy).unwrap(), events);
        assert_eq!(compress_all(&copy), 3);
        copy.close().unwrap();
    }
}

#[test]
fn of_two_forms_the_compressed_one_is_removed_only_if_the_plain_one_is_whole() {
    let directory = tempfile::tempdir().unwrap();
    let (store, events) = compressed(directory.path());
    store.close().unwrap();
    let [plain, packed] = ["seg", "seg.zst"].map(|ending| segment(directory.path(), 1, ending));
    let restored = zstd::decode_all(&fs::read(&packed).unwrap()[..]).unwrap();
    fs::write(&plain, &restored[..100_000]).unwrap();
    Store::open(directory.path(), small()).unwrap().close().unwrap();
    assert!(packed.exists());
    fs::write(&plain, restored).unwrap();
    let store = Store::open(directory.path(), small()).unwrap();
    assert!(!packed.exists());
    assert_eq!((compress_all(&store), all(&store).unwrap()), (1, events));
}

#[test]
fn a_compressed_copy_of_a_damaged_plain_file_is_kept_and_can_replace_it() {
    let directory = tempfile::tempdir().unwrap();
    let (store, events) = compressed(directory.path());
    store.close().unwrap();
    let [plain, packed] = ["seg", "seg.zst"].map(|ending| segment(directory.path(), 1, ending));
    fs::write(&plain, zstd::decode_all(&fs::read(&packed).unwrap()[..]).unwrap()).unwrap();
    flip(&plain, 500_000);
    Store::open(directory.path(), small()).unwrap().close().unwrap();
    assert!(packed.exists());
    fs::remove_file(&plain).unwrap();
    let store = Store::open(directory.path(), small()).unwrap();
    assert_eq!(all(&store).unwrap(), events);
    assert!(verify(&store).ok);
}

#[test]
fn a_store_whose_last_segment_is_compressed_takes_appends() {
    let directory = tempfile::tempdir().unwrap();
    let (store, events) = compressed(directory.path());
    store.close().unwrap();
    fs::remove_file(segment(directory.path(), 4, "seg")).unwrap();
    let report = repair(directory.path(), REPAIR, &Unobserved).unwrap();
    let store = Store::open(directory.path(), small()).unwrap();
    assert_eq!(all(&store).unwrap(), kept(&events, &report));
    fill(&store, 10);
    assert!(verify(&store).ok);
}

/// Makes writes of compressed files fail.
#[derive(Debug, Default)]
struct FullDisk(AtomicBool);

impl Watcher for FullDisk {
    fn before(&self, path: &Path, operation: Operation<'_>) -> io::Result<()> {
        let is_compressed = path.to_string_lossy().ends_with(".0.tmp");
        if is_compressed && operation == Operation::Sync && self.0.load(Ordering::SeqCst) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        Ok(())
    }
}

#[test]
fn a_full_disk_leaves_the_segment_plain_and_does_not_stop_a_purge() {
    let watched = Arc::new(WatchedFs::new(Arc::new(MemoryFs::default()), FullDisk::default()));
    let open = || {
        let fs = Arc::clone(&watched) as Arc<dyn Fs>;
        Store::open_with(fs, Arc::new(SystemHost), images::root(), small()).unwrap()
    };
    let names = || watched.list(&images::root().join("segments")).unwrap().join(" ");
    let store = open();
    fill(&store, 3200);
    store.close().unwrap();
    let store = open();
    watched.watcher.0.store(true, Ordering::SeqCst);
    assert_matches!(store.compress_next(0, &Unobserved), Err(Error::DiskFull { .. }));
    assert!(!names().contains(".0.tmp") && !names().contains("zst"), "{}", names());
    watched.watcher.0.store(false, Ordering::SeqCst);
    assert_eq!(compress_all(&store), 3);
    watched.watcher.0.store(true, Ordering::SeqCst);
    delete_secret(&store);
    assert_eq!(store.compact(Compaction::All, false, &Unobserved).unwrap().events, 1600);
    assert!(!names().contains(".0.tmp") && !names().contains("zst"), "{}", names());
}

/// Calls a function at each report of progress.
struct Observer<F>(F);

impl<F> std::fmt::Debug for Observer<F> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Observer")
    }
}

impl<F: Fn(OpenProgress) -> ControlFlow<()>> Progress for Observer<F> {
    fn progress(&self, progress: OpenProgress) -> ControlFlow<()> {
        self.0(progress)
    }
}

#[test]
fn compression_does_not_wait_for_a_compaction() {
    let directory = tempfile::tempdir().unwrap();
    let (store, _) = filled(directory.path(), small());
    delete_secret(&store);
    let beside = Observer(|_| {
        assert!(!store.compress_next(0, &Unobserved).unwrap());
        ControlFlow::Continue(())
    });
    store.compact(Compaction::All, false, &beside).unwrap();
    assert!(compress_all(&store) > 0);
}

#[test]
fn a_damaged_segment_stays_plain_and_the_later_ones_are_compressed() {
    let directory = tempfile::tempdir().unwrap();
    let (store, _) = filled(directory.path(), small());
    flip(&segment(directory.path(), 1, "seg"), 500_000);
    assert_matches!(store.compress_next(0, &Unobserved), Err(Error::Corrupt { .. }));
    assert_eq!(compress_all(&store), 2);
    assert!(segment(directory.path(), 1, "seg").exists() && !store.has_compression_due(0));
    assert_eq!(files(directory.path(), ".0.tmp"), Vec::<PathBuf>::new());
}

/// Changes a byte in place, so that mappings see it.
fn flip(path: &Path, at: usize) {
    let mut bytes = fs::read(path).unwrap();
    bytes[at] ^= 0x10;
    io::Write::write_all(&mut fs::OpenOptions::new().write(true).open(path).unwrap(), &bytes)
        .unwrap();
}

/// The offset of the n-th frame of a compressed file.
fn frame_at(file: &[u8], nth: usize) -> usize {
    (0..nth).fold(0, |at, _| at + zstd::zstd_safe::find_frame_compressed_size(&file[at..]).unwrap())
}

#[test]
fn verification_finds_a_damaged_block_that_the_cache_has() {
    for entity in [None, Some("open")] {
        let directory = tempfile::tempdir().unwrap();
        let (store, _) = compressed(directory.path());
        all(&store).unwrap();
        let path = segment(directory.path(), 2, "seg.zst");
        flip(&path, frame_at(&fs::read(&path).unwrap(), 20));
        let mut verification = store.verify(entity).unwrap();
        let report = std::iter::repeat_with(|| verification.step().unwrap()).flatten().next();
        let damage = report.unwrap().damage;
        assert_eq!(damage[0].segment, 2);
        assert!(damage[0].reason.contains("compressed block"), "{damage:?}");
    }
}

#[test]
fn a_file_that_is_cut_under_an_open_store_is_reported_as_damage() {
    let directory = tempfile::tempdir().unwrap();
    let (store, _) = compressed(directory.path());
    all(&store).unwrap();
    let file = fs::OpenOptions::new().write(true).open(segment(directory.path(), 2, "seg.zst"));
    if file.unwrap().set_len(5000).is_ok() {
        assert_eq!(verify(&store).damage[0].segment, 2);
        assert_matches!(all(&store), Err(Error::Corrupt { .. }));
    }
}

fn compressed_files() -> (Files, Vec<BatchEvent>) {
    let (store, fs) = images::open(&Files::new()).unwrap();
    fill(&store, 2200);
    store.close().unwrap();
    let mut files = Files::new();
    images::snapshot(&*fs, &images::root(), &mut files);
    let (store, fs) = images::open(&files).unwrap();
    assert_eq!(compress_all(&store), 2);
    let events = all(&store).unwrap();
    store.close().unwrap();
    files.clear();
    images::snapshot(&*fs, &images::root(), &mut files);
    (files, events)
}

#[test]
fn a_changed_byte_costs_at_most_its_block_and_the_repair_keeps_the_original() {
    let (files, events) = compressed_files();
    let path = segment(&images::root(), 2, "seg.zst");
    let file = &files[&path];
    let last = zstd::decode_all(&file[..]).unwrap().len().div_ceil(BLOCK) - 1;
    for at in
        [0, 30, last].into_iter().flat_map(|nth| [0, 12, 150].map(|at| frame_at(file, nth) + at))
    {
        let mut damaged = files.clone();
        damaged.get_mut(&path).unwrap()[at] ^= 0x10;
        let (report, after) = images::repaired(&damaged, false).unwrap();
        let (store, _) = images::open(&after).unwrap();
        let left = all(&store).unwrap();
        let ids = |events: &[BatchEvent]| -> Vec<_> {
            events.iter().map(|one| (one.position, one.link, one.payload.clone())).collect()
        };
        assert!(ids(&left) == ids(&kept(&events, &report)), "byte {at}");
        // The first block defines the strings that all events of the segment use.
        let is_first = at < frame_at(file, 1);
        assert!(is_first || events.len() - left.len() <= BLOCK / PAYLOAD_BYTES + 2, "byte {at}");
        assert!(verify(&store).ok, "byte {at}");
        if let Some(aside) = report.kept {
            assert!(after[&segment(&aside, 2, "seg.zst")] == damaged[&path], "byte {at}");
            assert!(!after.contains_key(&path), "byte {at}");
        }
    }
}

#[test]
fn a_rebuilt_manifest_keeps_out_earlier_releases_and_exchanged_files_get_their_names_back() {
    let (mut files, events) = compressed_files();
    let manifest = images::root().join("MANIFEST");
    files.insert(manifest.clone(), vec![7; 100]);
    let [one, two] = [1, 2].map(|number| segment(&images::root(), number, "seg.zst"));
    let first = files.insert(one.clone(), files[&two].clone()).unwrap();
    files.insert(two, first.clone());
    let (_, after) = images::repaired(&files, false).unwrap();
    assert!(has_feature(&after[&manifest]) && after[&one] == first);
    assert_eq!(all(&images::open(&after).unwrap().0).unwrap(), events);
}

#[test]
fn a_backup_that_is_copied_over_a_compressed_store_is_the_store() {
    let [directory, target] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let (store, events) = compressed(directory.path());
    store.backup(target.path(), &Unobserved).unwrap();
    fill(&store, 2000);
    release(store);
    let store = Store::open(directory.path(), small()).unwrap();
    assert_eq!(compress_all(&store), 2);
    release(store);
    copy_dir(target.path(), directory.path());
    repair(directory.path(), REPAIR, &Unobserved).unwrap();
    let store = Store::open(directory.path(), small()).unwrap();
    assert_eq!(all(&store).unwrap(), events);
    assert_eq!(files(&directory.path().join("segments"), ".zst"), Vec::<PathBuf>::new());
}

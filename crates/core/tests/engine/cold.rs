//! Cold segments: they read like local ones, need the bucket only for their records, and take no failed request for
//! damage.
#![expect(clippy::disallowed_methods, reason = "it acts on the store's files from outside")]

use std::assert_matches;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use memchr::memmem;
use tempfile::TempDir;
use tetralog_core::fs::without_fetching;
use tetralog_core::{
    Action, AppendOptions, Batch, BatchEvent, BucketFault, Compaction, Copies, Error, NewEvent,
    Offloading, ReadSpec, Removal, RepairOptions, Result, Store, StoreOptions, Subject, Unobserved,
    protect, repair,
};

use crate::common::objects::Objects;
use crate::common::{
    REPAIR, all, append, compress_all, delete_derived, event, files, is_in_place, kept, keyed,
    packed, read, ring, small, stream, verify,
};

const EVENTS: u64 = 3200;
/// Each has every hundredth event, and so one in every sixth block.
const ENTITIES: u64 = 100;

fn id_of(position: u64) -> [u8; 16] {
    u128::from(position + 1).to_le_bytes()
}

fn entity_of(position: u64) -> String {
    format!("order:{:02}", position % ENTITIES)
}

fn fill(store: &Store, positions: std::ops::Range<u64>) {
    for first in positions.step_by(10) {
        let made = (first..first + 10).map(|nth| {
            let text = format!(
                "payload of {} {} ",
                entity_of(nth),
                nth.wrapping_mul(0x9e37_79b9_7f4a_7c15)
            );
            (entity_of(nth), text.bytes().cycle().take(1000).collect::<Vec<_>>(), id_of(nth))
        });
        let made: Vec<_> = made.collect();
        let events = made
            .iter()
            .map(|(name, text, id)| NewEvent { id: Some(*id), ..event(name, "noted", text) });
        append(store, &events.collect::<Vec<_>>()).unwrap();
    }
}

fn delete(store: &Store, entity: &str) -> Result<()> {
    let read = store.read(ReadSpec::new(Subject::Stream(entity.to_owned())))?;
    store.delete(&read, &Removal::Delete, packed(&[], &AppendOptions::default())).map(drop)
}

/// A closed store with three cold segments, of which the second has a tombstone.
struct Cold {
    directory: TempDir,
    objects: Arc<Objects>,
    options: StoreOptions,
    events: Vec<BatchEvent>,
}

impl Cold {
    fn new() -> Self {
        Self::with(small())
    }

    fn with(options: StoreOptions) -> Self {
        let (directory, objects) = (tempfile::tempdir().unwrap(), Arc::<Objects>::default());
        let mut cold =
            Self { directory, options: objects.with(options), objects, events: Vec::new() };
        let store = cold.open();
        append(&store, &["early", "dormant"].map(|name| event(name, "noted", b"x"))).unwrap();
        fill(&store, 0..1500);
        delete(&store, "early").unwrap();
        fill(&store, 1500..EVENTS);
        store.close().unwrap();
        let store = cold.open();
        cold.events = all(&store).unwrap();
        // One segment goes from compressed to cold, and two from plain.
        assert!(store.compress_next(0, &Unobserved).unwrap());
        assert_eq!(cold.objects.offload_all(&store).unwrap(), 3);
        store.close().unwrap();
        cold
    }

    fn path(&self) -> &Path {
        self.directory.path()
    }

    fn open(&self) -> Store {
        Store::open(self.path(), self.options.clone()).unwrap()
    }

    /// Returns the event that `fill` has made for a number.
    fn filled(&self, nth: u64) -> &BatchEvent {
        self.events.iter().find(|event| event.id == id_of(nth)).unwrap()
    }

    fn reader(&self) -> Store {
        Store::open(self.path(), StoreOptions { read_only: true, ..self.options.clone() }).unwrap()
    }

    fn file(&self, number: u64, ending: &str) -> PathBuf {
        self.path().join(format!("segments/{number:010}.{ending}"))
    }

    fn requests_of<T>(&self, work: impl FnOnce() -> T) -> u64 {
        let before = self.objects.requests();
        work();
        self.objects.requests() - before
    }

    fn repairing(&self) -> RepairOptions {
        RepairOptions { objects: self.options.objects.clone(), ..REPAIR }
    }

    fn key_of(&self, number: u64) -> String {
        let name = format!("{number:010}.seg");
        self.objects.by_key.lock().keys().find(|key| key.ends_with(&name)).unwrap().clone()
    }
}

fn fault<T: std::fmt::Debug>(result: Result<T>) -> BucketFault {
    match result {
        Err(Error::Bucket { fault, .. }) => fault,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_cold_store_is_small_and_reads_as_before_also_without_its_indexes() {
    for cold in [Cold::new(), Cold::with(keyed(&[1]))] {
        assert_eq!(files(cold.path(), ".seg.cold").len(), 3);
        assert!(!cold.file(1, "seg.zst").exists() && !cold.file(2, "seg").exists());
        assert_eq!(fs::read(cold.path().join("MANIFEST")).unwrap()[17] & 2, 2);
        for cache_bytes in [0, 1 << 20] {
            let store =
                Store::open(cold.path(), StoreOptions { cache_bytes, ..cold.options.clone() })
                    .unwrap();
            let stats = store.stats().unwrap();
            let local = stats.disk_bytes - (stats.bytes - stats.cold_bytes);
            assert!(stats.cold_bytes > 3_000_000 && local < stats.cold_bytes / 15, "{stats:?}");
            assert_eq!(all(&store).unwrap(), cold.events);
            assert!(verify(&store).ok);
            assert_eq!((compress_all(&store), cold.objects.offload_all(&store).unwrap()), (0, 0));
            store.close().unwrap();
            delete_derived(cold.path());
        }
    }
}

#[test]
fn opening_statistics_appends_links_and_proofs_fetch_nothing_also_without_the_key_index() {
    for cold in [Cold::new(), Cold::with(keyed(&[1]))] {
        let links: Vec<_> = cold.events.iter().map(|event| event.link).collect();
        for version in 1..4 {
            let requests = cold.requests_of(|| {
                let store = cold.open();
                assert_eq!(store.stats().unwrap().entities, ENTITIES + 1);
                let receipt = append(&store, &[event("dormant", "noted", b"y")]).unwrap();
                assert_eq!(receipt.versions, Some((version, version)));
                assert_eq!(store.links(1..EVENTS + 2).unwrap(), links);
                assert_eq!(store.source().previous_links(&[502]).unwrap(), links[401]);
                store.checkpoint_at(5).unwrap();
                assert_eq!(store.tree_head(None).is_ok(), cold.options.integrity.is_some());
                store.envelopes_end().unwrap();
                store.pin().unwrap().lineage(7, 1).unwrap();
                cold.reader().stats().unwrap();
                store.close().unwrap();
            });
            assert_eq!(requests, 0);
            // A restore brings neither of these.
            fs::remove_dir_all(cold.path().join("runs")).unwrap();
            fs::remove_file(cold.path().join("segments/deletions")).unwrap();
        }
        assert!(verify(&cold.open()).ok);
    }
}

#[test]
fn reads_make_few_requests() {
    let cold = Cold::new();
    let requests = |work: &dyn Fn(&Store)| {
        let store = cold.reader();
        cold.requests_of(|| work(&store))
    };
    assert_eq!(requests(&|store| drop(store.latest("dormant").unwrap())), 1);
    let of_stream = requests(&|store| assert_eq!(stream(store, "order:07").unwrap().len(), 32));
    assert!((3..=36).contains(&of_stream), "{of_stream}");
    assert!(requests(&|store| drop(all(store).unwrap())) <= 6);
    let backwards = ReadSpec { backwards: true, ..ReadSpec::new(Subject::All) };
    let of_backwards = requests(&|store| drop(read(store, backwards.clone()).unwrap()));
    assert!(of_backwards <= 30, "{of_backwards}");
    let one_by_one = requests(&|store| (1..EVENTS).for_each(|at| drop(store.event(at).unwrap())));
    assert!(one_by_one <= 24, "{one_by_one}");
    let of_verify = requests(&|store| assert!(verify(store).ok));
    assert!(of_verify <= 15, "{of_verify}");
}

#[test]
fn a_failure_of_any_request_fails_its_call_and_leaves_no_trace() {
    type Work = fn(&Cold, &Store) -> Result<()>;
    let works: [Work; 7] = [
        |cold, store| all(store).map(|events| assert!(events == cold.events, "the events differ")),
        |_, store| stream(store, "order:07").map(|events| assert_eq!(events.len(), 32)),
        |cold, store| {
            let payload = &cold.filled(7).payload;
            let again = NewEvent { id: Some(id_of(7)), ..event("order:07", "noted", payload) };
            append(store, &[again]).map(|receipt| assert!(receipt.duplicate))
        },
        |_, store| {
            let mut verification = store.verify(None)?;
            let report = std::iter::repeat_with(|| verification.step()).find_map(Result::transpose);
            report.unwrap().map(|report| assert!(report.ok))
        },
        |_, store| store.backup(tempfile::tempdir().unwrap().path(), &Unobserved).map(drop),
        |_, store| store.prove_event(5, None).map(drop),
        |_, store| store.compact(Compaction::All, false, &Unobserved).map(drop),
    ];
    let cold = Cold::with(keyed(&[1]));
    for (nth, work) in works.into_iter().enumerate() {
        for failing in 0.. {
            let store = cold.open();
            let first = cold.objects.requests() + failing;
            *cold.objects.failing.lock() = first..u64::MAX;
            let result = work(&cold, &store);
            *cold.objects.failing.lock() = 0..0;
            assert!(store.damage().is_empty() && !store.is_read_only(), "{nth}: {failing}");
            store.close().unwrap();
            if result.is_ok() {
                assert!(failing > 0, "{nth}");
                break;
            }
            assert_eq!(fault(result), BucketFault::Unreachable, "{nth}: {failing}");
            assert_eq!(files(cold.path(), ".idx").len(), 3, "{nth}: {failing}");
        }
    }
    let store = cold.open();
    assert!(all(&store).unwrap() == cold.events && verify(&store).ok);
}

#[test]
fn a_damaged_index_stays_until_the_bucket_is_back() {
    let cold = Cold::new();
    let mut bytes = fs::read(cold.file(2, "idx")).unwrap();
    bytes[4096..].fill(0);
    fs::write(cold.file(2, "idx"), bytes).unwrap();
    *cold.objects.failing.lock() = 0..u64::MAX;
    let read = Store::open(cold.path(), cold.options.clone()).and_then(|store| {
        let event = store.event(1200).map(drop);
        store.close().and(event)
    });
    assert_eq!(fault(read), BucketFault::Unreachable);
    assert!(cold.file(2, "idx").exists());
    *cold.objects.failing.lock() = 0..0;
    assert!(all(&cold.open()).unwrap() == cold.events, "the events differ");
}

#[test]
fn a_read_that_must_not_fetch_goes_on_where_it_has_stopped() {
    let cold = Cold::new();
    let store = cold.open();
    let (source, read) = (store.source(), store.read(ReadSpec::new(Subject::All)).unwrap());
    let (mut events, mut refusals) = (Vec::new(), 0);
    let refused = |_| {
        refusals += 1;
        read.next()
    };
    let mut refused = refused;
    while let Some(batch) = without_fetching(|| read.next()).or_else(&mut refused).unwrap() {
        events.extend(Batch::new(batch).events(&source).unwrap());
    }
    assert!(events == cold.events && refusals >= 3);
}

#[test]
fn a_silent_bucket_holds_up_the_writer_once_and_for_two_seconds() {
    let cold = Cold::new();
    let store = cold.open();
    let again = |nth| {
        let BatchEvent { entity, payload, .. } = cold.filled(nth);
        append(&store, &[NewEvent { id: Some(id_of(nth)), ..event(entity, "noted", payload) }])
    };
    *cold.objects.unanswered.lock() = Some(Vec::new());
    let began = Instant::now();
    for nth in (0..20).map(|nth| nth * 100) {
        assert_eq!(fault(again(nth)), BucketFault::Unreachable);
        append(&store, &[event("dormant", "noted", b"y")]).unwrap();
    }
    assert!((Duration::from_secs(2)..Duration::from_secs(30)).contains(&began.elapsed()));
    cold.objects.unanswered.lock().take();
    assert!(again(0).unwrap().duplicate);
}

#[test]
fn without_its_bucket_a_store_opens_takes_appends_and_reads_local_events() {
    let cold = Cold::new();
    let store = Store::open(cold.path(), small()).unwrap();
    assert_eq!(fault(store.latest("dormant")), BucketFault::Unconfigured);
    delete(&store, "order:07").unwrap();
    fill(&store, EVENTS..EVENTS + 10);
    assert!(store.latest("order:99").unwrap().is_some() && store.damage().is_empty());
    store.close().unwrap();
    assert_eq!(fault(repair(cold.path(), REPAIR, &Unobserved)), BucketFault::Unconfigured);
    assert_matches!(
        protect(cold.path(), ring(&[1]), true, &Unobserved),
        Err(Error::InvalidArgument { .. })
    );
}

#[test]
fn a_compaction_purges_cold_segments_and_reads_go_on_without_the_old_objects() {
    let cold = Cold::new();
    let (store, reader) = (cold.open(), cold.reader());
    let begun = [&store, &reader].map(|store| {
        let (source, read) = (store.source(), store.read(ReadSpec::new(Subject::All)).unwrap());
        let first = Batch::new(read.next().unwrap().unwrap()).events(&source).unwrap();
        (source, read, first)
    });
    delete(&store, "order:07").unwrap();
    assert_eq!(store.compact(Compaction::All, false, &Unobserved).unwrap().events, 33);
    cold.objects.by_key.lock().values_mut().for_each(Vec::clear);
    assert!(cold.objects.offload_all(&store).unwrap() >= 3);
    let has_secret = |bytes: &[u8]| {
        let bytes = zstd::decode_all(bytes).unwrap_or_else(|_| bytes.to_vec());
        memmem::find(&bytes, b"order:07").is_some()
    };
    assert!(!cold.objects.by_key.lock().values().any(|bytes| has_secret(bytes)));
    for path in files(cold.path(), "").into_iter().filter(|path| is_in_place(path)) {
        assert!(!has_secret(&fs::read(&path).unwrap_or_default()), "{}", path.display());
    }
    let left = |events: &[BatchEvent]| -> Vec<_> {
        events.iter().filter(|one| one.entity != "order:07").cloned().collect()
    };
    for (source, read, mut events) in begun {
        while let Some(batch) = read.next().unwrap() {
            events.extend(Batch::new(batch).events(&source).unwrap());
        }
        assert!(left(&events) == left(&cold.events), "the events differ");
    }
    assert!(verify(&store).ok && verify(&reader).ok);
}

#[test]
fn a_compaction_waits_for_offloading_and_fails_with_it() {
    let cold = Cold::with(keyed(&[1]));
    let store = Store::open(cold.path(), cold.objects.with(keyed(&[2, 1]))).unwrap();
    fill(&store, EVENTS..2 * EVENTS);
    let problem = Some(Error::bucket(BucketFault::Refused, "full"));
    store.note_offloading(Offloading { local_bytes: 0, problem });
    assert_eq!(fault(store.compact(Compaction::Rekey, false, &Unobserved)), BucketFault::Refused);
    assert_eq!(files(cold.path(), ".seg.cold").len(), 2);
    store.note_offloading(Offloading { local_bytes: 0, problem: None });
    std::thread::scope(|scope| {
        let compaction = scope.spawn(|| store.compact(Compaction::Rekey, false, &Unobserved));
        std::thread::sleep(Duration::from_millis(500));
        assert!(!compaction.is_finished());
        while !compaction.is_finished() {
            cold.objects.offload_all(&store).unwrap();
        }
        compaction.join().unwrap().unwrap();
    });
    assert_eq!(verify(&store).authenticated, 2 * EVENTS + 2);
}

#[test]
fn a_segment_stays_if_its_object_is_damaged_or_of_another_segment() {
    let directory = tempfile::tempdir().unwrap();
    let store = Store::open(directory.path(), small()).unwrap();
    fill(&store, 0..EVENTS);
    let pin = store.pin().unwrap();
    let [first, second] = [0, 1].map(|nth| pin.files[nth].name.clone());
    let object = pin.read(&first, 0, u64::MAX).unwrap().bytes;
    let mut changed = object.clone();
    changed[object.len() / 2] ^= 1;
    for (name, bytes) in
        [(&second, object.clone()), (&first, changed), (&first, object[..20_000].to_vec())]
    {
        assert_eq!(fault(pin.cold_file(name, "key", bytes)), BucketFault::Missing);
    }
    assert_eq!(store.damage(), []);
}

#[test]
fn only_a_repair_gives_up_the_events_of_a_missing_or_damaged_object() {
    for is_missing in [true, false] {
        let cold = Cold::new();
        let key = cold.key_of(3);
        let mut object = cold.objects.by_key.lock().remove(&key).unwrap();
        let middle = object.len() / 2;
        object[middle] ^= 1;
        cold.objects.by_key.lock().extend((!is_missing).then_some((key, object)));
        let store = cold.open();
        assert_eq!(fault(all(&store)), BucketFault::Missing);
        assert_eq!(store.damage(), []);
        store.close().unwrap();
        let report = repair(cold.path(), cold.repairing(), &Unobserved).unwrap();
        let store = cold.open();
        let left = all(&store).unwrap();
        let contents = |events: &[BatchEvent]| -> Vec<_> {
            events.iter().map(|one| (one.position, one.link, one.payload.clone())).collect()
        };
        assert!(contents(&left) == contents(&kept(&cold.events, &report)), "the events differ");
        let lost = cold.events.len() - left.len();
        assert!(
            if is_missing { (900..1100).contains(&lost) } else { (1..20).contains(&lost) },
            "{lost}"
        );
        assert!(verify(&store).ok);
        assert_eq!(
            cold.objects.offload_all(&store).unwrap(),
            0,
            "a segment with lost events stays"
        );
    }
}

#[test]
fn damage_of_a_cold_file_is_found_and_a_copy_of_its_object_repairs_it() {
    let length = fs::metadata(Cold::new().file(2, "seg.cold")).unwrap().len() as usize;
    for at in [3, 200, 2200, 5000, length / 2, length - 3] {
        let cold = Cold::new();
        let mut bytes = fs::read(cold.file(2, "seg.cold")).unwrap();
        bytes[at] ^= 0x10;
        fs::write(cold.file(2, "seg.cold"), bytes).unwrap();
        let store = cold.reader();
        assert_eq!(verify(&store).damage[0].segment, 2, "byte {at}");
        store.close().unwrap();
        let folder = tempfile::tempdir().unwrap();
        let (name, key) = ("segments/0000000002.seg", cold.key_of(2));
        fs::create_dir(folder.path().join("segments")).unwrap();
        fs::write(folder.path().join(format!("{name}.zst")), &cold.objects.by_key.lock()[&key])
            .unwrap();
        // Without copies, the plan has to show that they are needed.
        let plan =
            repair(cold.path(), RepairOptions { dry_run: true, ..cold.repairing() }, &Unobserved)
                .unwrap();
        assert!(plan.damage.iter().any(|damage| damage.segment == 2), "byte {at}");
        let copies =
            Some(Copies { folder: folder.path().to_owned(), names: vec![name.to_owned()] });
        let report =
            repair(cold.path(), RepairOptions { copies, ..cold.repairing() }, &Unobserved).unwrap();
        assert_eq!(
            (report.steps[0].action, report.replaced.events),
            (Action::Fetch, 0),
            "byte {at}"
        );
        let store = cold.open();
        assert!(all(&store).unwrap() == cold.events && verify(&store).ok, "byte {at}");
        assert!(!cold.file(2, "seg.cold").exists());
    }
}

#[test]
fn a_backup_is_plain_and_complete() {
    let (cold, target) = (Cold::new(), tempfile::tempdir().unwrap());
    cold.open().backup(target.path(), &Unobserved).unwrap();
    assert_eq!(files(target.path(), ".cold"), [] as [PathBuf; 0]);
    assert_eq!(fs::read(target.path().join("MANIFEST")).unwrap()[17], 0);
    assert!(
        all(&Store::open(target.path(), small()).unwrap()).unwrap() == cold.events,
        "the events differ"
    );
}

#[test]
#[cfg(target_os = "linux")]
fn the_writer_and_its_readers_let_go_of_the_local_files() {
    let (directory, objects) = (tempfile::tempdir().unwrap(), Arc::<Objects>::default());
    let open = |read_only| {
        Store::open(directory.path(), objects.with(StoreOptions { read_only, ..small() })).unwrap()
    };
    let (store, reader) = (open(false), open(true));
    fill(&store, 0..EVENTS);
    while files(directory.path(), ".zst").len() < 2 {
        store.compress_next(1 << 20, &Unobserved).unwrap();
    }
    let events = all(&reader).unwrap();
    assert!(all(&store).unwrap() == events && verify(&store).ok);
    while files(directory.path(), ".cold").len() < 3 {
        objects.offload_all(&store).unwrap();
    }
    assert!(all(&reader).unwrap() == events, "the events differ");
    // A closed file is unmapped at a later closing, if a thread of another test was reading at the time.
    let is_released = |_| {
        std::thread::sleep(Duration::from_millis(10));
        all(&open(true)).unwrap();
        crate::compressing::removed_but_held(directory.path()).is_empty()
    };
    assert!((0..200).any(is_released));
    assert_eq!(reader.stats().unwrap().cold_bytes, store.stats().unwrap().cold_bytes);
}

#[test]
fn a_reader_that_falls_behind_the_offloading_catches_up_without_the_bucket() {
    for (options, compacts) in
        [(small(), false), (small(), true), (keyed(&[1]), false), (keyed(&[1]), true)]
    {
        let (directory, objects) = (tempfile::tempdir().unwrap(), Arc::<Objects>::default());
        let open = |read_only| {
            let options = objects.with(StoreOptions { read_only, ..options.clone() });
            Store::open(directory.path(), options).unwrap()
        };
        let store = open(false);
        append(&store, &[event("early", "noted", b"x")]).unwrap();
        let reader = open(true);
        let followers = reader.followers();
        let recent = ReadSpec { from: Some(1), ..ReadSpec::new(Subject::All) };
        assert_eq!(followers.wait_for_events(1, &recent).unwrap(), Some(1));
        fill(&store, 0..1500);
        delete(&store, "early").unwrap();
        delete(&store, "order:07").unwrap();
        fill(&store, 1500..EVENTS);
        if compacts {
            store.compact(Compaction::All, false, &Unobserved).unwrap();
        }
        while files(directory.path(), ".cold").len() < 3 {
            objects.offload_all(&store).unwrap();
        }
        append(&store, &[event("recent", "noted", b"x")]).unwrap();

        let requests = objects.requests();
        assert_eq!(followers.woken().unwrap().unwrap().ids, [1]);
        assert_eq!(reader.head().unwrap(), Some(EVENTS + 1));
        assert_eq!(stream(&reader, "recent").unwrap().len(), 1);
        assert_eq!(reader.last_version("order:08").unwrap(), Some(31));
        assert_eq!(objects.requests(), requests);
        assert!(all(&reader).unwrap() == all(&store).unwrap() && verify(&reader).ok);
        assert_eq!(stream(&reader, "order:07").unwrap().len(), 17);
    }
}

//! The engine must survive any bytes in its files. Most fuzz targets test that with the *example*,
//! a small store in memory: they replace one of its files by the fuzzer's input, and then use it.
//!
//! Under `cfg(fuzzing)` every CRC is 0, so that the fuzzer reaches the code behind the checksums, as
//! a crafted file would. Wrong events and errors are acceptable results of such a file. A panic, a
//! hang, a large allocation or an out-of-bounds read is a bug.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, OnceLock};

use tetralog_core::fs::{Fs, Kind, MemoryFs, ObjectStore, OpenMode, Reply};
use tetralog_core::{
    AppendOptions, Batch, Coordinate, Filter, Host, NewEvent, Read, ReadSpec, Result, Store,
    StoreOptions, Subject, SystemHost, Unobserved,
};

/// The files of a store, by their path below its directory.
pub type Files = BTreeMap<String, Vec<u8>>;

const ROOT: &str = "/store";

/// Options with small segments, so that a small store has sealed ones.
pub fn options() -> StoreOptions {
    let objects = Some(Arc::new(FirstSegmentBucket) as _);
    StoreOptions { segment_max_bytes: 64 << 10, objects, ..StoreOptions::default() }
}

/// A bucket that returns the example's first segment for every key.
#[derive(Debug)]
struct FirstSegmentBucket;

impl ObjectStore for FirstSegmentBucket {
    fn get(&self, _: &str, range: Range<u64>, reply: Reply) {
        static OBJECT: OnceLock<Vec<u8>> = OnceLock::new();
        let object = OBJECT.get_or_init(compressed_segment);
        reply.send(Ok(object.get(range.start as usize..range.end as usize).unwrap_or_default()));
    }
}

/// Gives the example the same ids and times in every process. Otherwise the files in the corpus
/// would belong to another store, and be rejected before their content is read.
#[derive(Debug, Default)]
struct RepeatableHost {
    draws: AtomicU8,
}

impl Host for RepeatableHost {
    fn unix_ns(&self) -> u64 {
        1_700_000_000_000_000_000
    }

    fn random(&self, bytes: &mut [u8]) {
        bytes.fill(self.draws.fetch_add(1, Ordering::Relaxed) ^ 0xa5);
    }

    fn boot_id(&self) -> [u8; 16] {
        [0; 16]
    }
}

/// A closed store with sealed segments, runs of the active one, and all kinds of fields.
pub fn example() -> &'static Files {
    static EXAMPLE: OnceLock<Files> = OnceLock::new();
    EXAMPLE.get_or_init(|| {
        let fs = Arc::new(MemoryFs::default());
        let store = open_on(&fs, Arc::new(RepeatableHost::default()))
            .expect("an empty directory becomes a store");
        let large = vec![7; 20 << 10];
        for n in 0..12_u8 {
            let entity = format!("entity:{}", n % 3);
            let payload = if n % 3 == 0 { large.as_slice() } else { b"small" };
            let event = NewEvent {
                entity: &entity,
                fact: "happened",
                scope: "org:a/team:b",
                clock: Some(&[n ^ 5]),
                id: Some([n + 1; 16]),
                tags: vec!["green", "red"],
                content_type: "text/plain",
                payload,
                ..NewEvent::default()
            };
            store.append(&[event], &AppendOptions::default()).expect("there is room");
        }
        // The number is large enough that closing the store writes a run.
        let many =
            vec![NewEvent { entity: "entity:1", fact: "repeated", ..NewEvent::default() }; 300];
        store.append(&many, &AppendOptions::default()).expect("there is room");
        store.close().expect("memory does not fail");
        let mut files = Files::new();
        collect(&*fs, Path::new(ROOT), &mut files);
        files
    })
}

/// The first file of the example whose path has this ending.
pub fn path_of(ending: &str) -> &'static str {
    let found = example().keys().find(|path| path.ends_with(ending));
    found.unwrap_or_else(|| panic!("no file of the example ends with {ending}"))
}

/// The last file of the example whose path has this ending.
pub fn last_path_of(ending: &str) -> &'static str {
    let found = example().keys().rfind(|path| path.ends_with(ending));
    found.unwrap_or_else(|| panic!("no file of the example ends with {ending}"))
}

/// Opens the example with some files replaced and uses the store, twice, so that the files that the
/// first opening writes are read too.
pub fn try_example(replaced: &[(&str, Vec<u8>)]) {
    let mut files = example().clone();
    for (path, bytes) in replaced {
        files.insert((*path).to_owned(), bytes.clone());
    }
    try_files(&files);
}

/// The first segment of the example in its compressed form.
pub fn compressed_segment() -> Vec<u8> {
    let fs = fs_with(example());
    let store = open(&fs).expect("the example is whole");
    store.compress_next(0, &Unobserved).expect("memory does not fail");
    store.close().expect("memory does not fail");
    let mut files = Files::new();
    collect(&*fs, Path::new(ROOT), &mut files);
    files.remove(&format!("{}.zst", path_of(".seg"))).expect("the first segment is sealed")
}

/// The local file that stands in for the example's first segment once that is in a bucket.
pub fn cold_file() -> Vec<u8> {
    let store = open(&fs_with(example())).expect("the example is whole");
    let pin = store.pin().expect("memory does not fail");
    pin.cold_file(path_of(".seg"), "key", compressed_segment()).expect("the object is whole").bytes
}

/// Like [`try_example`], with a compressed or a cold file in the place of the first segment.
pub fn try_form(ending: &str, bytes: &[u8]) {
    let (mut files, plain) = (example().clone(), path_of(".seg"));
    files.remove(plain);
    files.insert(format!("{plain}{ending}"), bytes.to_vec());
    try_files(&files);
}

fn fs_with(files: &Files) -> Arc<MemoryFs> {
    let fs = Arc::new(MemoryFs::default());
    for (path, bytes) in files {
        put(&*fs, &Path::new(ROOT).join(path), bytes);
    }
    fs
}

fn try_files(files: &Files) {
    let fs = fs_with(files);
    for _ in 0..2 {
        if let Ok(store) = open(&fs) {
            use_store(&store);
        }
    }
}

/// Like [`try_example`], with bytes of one file overwritten from an offset on.
pub fn try_overwritten(path: &str, at: usize, bytes: &[u8]) {
    let mut content = example().get(path).cloned().unwrap_or_default();
    let end = (at + bytes.len()).min(content.len());
    if let Some(target) = content.get_mut(at..end) {
        target.copy_from_slice(&bytes[..end - at]);
    }
    try_example(&[(path, content)]);
}

/// Does every kind of read, a verification and an append. Errors are acceptable.
pub fn use_store(store: &Store) {
    let filter = Filter { fact: Some(vec!["happened".into()]), ..Filter::default() };
    let subjects = [Subject::All, Subject::Stream("entity:1".into()), Subject::Query(vec![filter])];
    for subject in subjects {
        let spec = ReadSpec::new(subject);
        for use_read in [drain, count, explain] {
            if let Ok(read) = store.read(spec.clone()) {
                use_read(store, &read);
            }
        }
    }
    let entities = Subject::Names { of: Coordinate::Entity, prefix: String::new(), after: None };
    if let Ok(read) = store.read(ReadSpec::new(entities)) {
        while let Ok(Some(_)) = read.next() {}
    }
    for position in [0, 1, 11, 12, u64::MAX] {
        let _ = store.event(position);
    }
    let _ = store.latest("entity:0");
    let _ = store.version("entity:2");
    if let Ok(mut verification) = store.verify(None) {
        while let Ok(None) = verification.step() {}
    }
    let event = NewEvent { entity: "entity:0", fact: "added", ..NewEvent::default() };
    let _ = store.append(&[event], &AppendOptions::default());
    let _ = store.close();
}

fn drain(store: &Store, read: &Read) {
    while let Ok(Some(batch)) = read.next() {
        let _ = Batch::new(batch).events(&store.source());
    }
}

fn count(_: &Store, read: &Read) {
    let _ = read.count();
}

fn explain(_: &Store, read: &Read) {
    let _ = read.explain();
}

fn open(fs: &Arc<MemoryFs>) -> Result<Store> {
    open_on(fs, Arc::new(SystemHost))
}

fn open_on(fs: &Arc<MemoryFs>, host: Arc<dyn Host>) -> Result<Store> {
    Store::open_with(Arc::clone(fs) as Arc<dyn Fs>, host, PathBuf::from(ROOT), options())
}

fn put(fs: &MemoryFs, path: &Path, bytes: &[u8]) {
    let directory = path.parent().unwrap_or(Path::new(ROOT));
    fs.create_dir_all(directory).expect("memory does not fail");
    let file = fs.open(path, OpenMode::Create).expect("memory does not fail");
    file.allocate(bytes.len() as u64).expect("memory does not fail");
    file.write_at(bytes, 0).expect("memory does not fail");
}

fn collect(fs: &MemoryFs, directory: &Path, files: &mut Files) {
    for name in fs.list(directory).expect("the directory is there") {
        let path = directory.join(&name);
        if fs.kind(&path).expect("memory does not fail") == Some(Kind::Directory) {
            collect(fs, &path, files);
        } else {
            let file = fs.open(&path, OpenMode::Read).expect("the file is there");
            let mut bytes = vec![0; file.length().expect("memory does not fail") as usize];
            file.read_at(&mut bytes, 0).expect("memory does not fail");
            let below = path.strip_prefix(ROOT).unwrap_or(&path);
            files.insert(below.to_string_lossy().into_owned(), bytes);
        }
    }
}

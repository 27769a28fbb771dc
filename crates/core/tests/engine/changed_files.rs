//! Readers whose files are changed by somebody else than a writer.

use std::assert_matches;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tetralog_core::fs::{DiskFs, File, Fs, Kind, Map, OpenMode};
use tetralog_core::{Error, Removal, Store, StoreOptions, SystemHost};

use crate::common::{self, all, append, copy_dir, event, relaxed};
use crate::compacting::{compact, delete};

/// Overlayfs, the file system of containers: the first change of a file of the image makes a copy of it. A process
/// with the file open then reads the copy, but a mapping from before shows the old file.
#[derive(Debug)]
struct Overlay {
    container: PathBuf,
    image: PathBuf,
    is_changed: AtomicBool,
}

#[derive(Debug)]
struct Overlaid {
    file: Arc<dyn File>,
    mapped: Arc<dyn File>,
}

impl Fs for Overlay {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let file = DiskFs.open(path, mode)?;
        let below = self.image.join(path.strip_prefix(&self.container).unwrap());
        let mapped = match DiskFs.open(&below, OpenMode::Read) {
            Ok(below) if !self.is_changed.load(Ordering::Relaxed) => below,
            _ => Arc::clone(&file),
        };
        Ok(Arc::new(Overlaid { file, mapped }))
    }
    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        DiskFs.create_dir_all(path)
    }
    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        DiskFs.list(path)
    }
    fn kind(&self, path: &Path) -> io::Result<Option<Kind>> {
        DiskFs.kind(path)
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        DiskFs.rename(from, to)
    }
    fn remove(&self, path: &Path) -> io::Result<()> {
        DiskFs.remove(path)
    }
    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        DiskFs.sync_dir(path)
    }
    fn lock(&self, path: &Path) -> io::Result<Option<Arc<dyn File>>> {
        DiskFs.lock(path)
    }
    fn keeps_allocations(&self, path: &Path) -> bool {
        DiskFs.keeps_allocations(path)
    }
}

impl File for Overlaid {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.file.read_at(buffer, offset)
    }
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.file.write_at(bytes, offset)
    }
    fn store(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.file.store(bytes, offset)
    }
    fn sync(&self) -> io::Result<()> {
        self.file.sync()
    }
    fn length(&self) -> io::Result<u64> {
        self.file.length()
    }
    fn allocate(&self, length: u64) -> io::Result<()> {
        self.file.allocate(length)
    }
    fn release(&self, range: Range<u64>) -> io::Result<()> {
        self.file.release(range)
    }
    fn map(&self) -> io::Result<Option<Map>> {
        self.mapped.map()
    }
}

/// Opens a reader on an image with five events, and then the writer of its container.
fn reader_and_writer_of_a_container(directory: &Path) -> (Store, Store) {
    let (image, container) = (directory.join("image"), directory.join("container"));
    let store = Store::open(&image, relaxed()).unwrap();
    for _ in 0..5 {
        append(&store, &[event("order:1", "changed", b"one")]).unwrap();
    }
    store.close().unwrap();
    copy_dir(&image, &container);

    let is_changed = AtomicBool::new(false);
    let overlay = Arc::new(Overlay { container: container.clone(), image, is_changed });
    let fs = Arc::clone(&overlay) as Arc<dyn Fs>;
    let options = StoreOptions { read_only: true, ..relaxed() };
    let reader = Store::open_with(fs, Arc::new(SystemHost), container.clone(), options).unwrap();
    assert_eq!(all(&reader).unwrap().len(), 5);

    overlay.is_changed.store(true, Ordering::Relaxed);
    (reader, Store::open(&container, relaxed()).unwrap())
}

#[test]
fn a_reader_of_an_image_follows_a_compaction_that_has_removed_its_file() {
    let directory = tempfile::tempdir().unwrap();
    let (reader, writer) = reader_and_writer_of_a_container(directory.path());
    append(&writer, &[event("order:2", "placed", b"two")]).unwrap();
    delete(&writer, "order:2", &Removal::Delete);
    compact(&writer);
    assert_eq!(all(&reader).unwrap(), all(&writer).unwrap());
    assert_eq!(reader.damage(), []);
}

#[test]
fn a_reader_of_an_image_follows_the_writer_of_its_container() {
    let directory = tempfile::tempdir().unwrap();
    let (reader, writer) = reader_and_writer_of_a_container(directory.path());
    for length in 6..10 {
        append(&writer, &[event("order:2", "placed", b"two")]).unwrap();
        let seen = all(&reader).unwrap();
        assert_eq!(seen.len(), length);
        assert_eq!((&*seen[0].payload, &*seen[length - 1].payload), (&b"one"[..], &b"two"[..]));
    }
    assert_eq!(reader.damage(), []);
}

#[test]
#[cfg_attr(windows, ignore = "Windows lets nobody replace the contents of a mapped file")]
fn a_reader_says_that_a_backup_was_copied_over_its_store() {
    let directory = tempfile::tempdir().unwrap();
    let (live, backup) = (directory.path().join("live"), directory.path().join("backup"));
    let append_some = |count, payload: &[u8]| {
        let store = Store::open(&live, relaxed()).unwrap();
        for _ in 0..count {
            append(&store, &[event("order:1", "changed", payload)]).unwrap();
        }
        store.close().unwrap();
    };
    append_some(5, b"kept");
    copy_dir(&live, &backup);
    append_some(5, b"lost");
    let reader = || Store::open(&live, StoreOptions { read_only: true, ..relaxed() }).unwrap();
    let before = [reader(), reader()];
    assert!(before.iter().all(|reader| all(reader).unwrap().len() == 10));

    copy_dir(&backup, &live);
    let assert_stale = |reader: &Store| {
        let error = all(reader).unwrap_err();
        assert_matches!(&error, Error::Io { errno, .. } if errno == "ESTALE");
        assert_eq!(reader.damage(), []);
    };
    assert_stale(&before[0]);
    append_some(20, b"new");
    before.iter().for_each(assert_stale);
    assert_eq!(all(&reader()).unwrap().len(), 25);
}

#[test]
#[cfg_attr(windows, ignore = "Windows lets nobody replace the contents of a mapped file")]
fn a_reader_says_so_too_if_the_backup_has_fewer_files() {
    let directory = tempfile::tempdir().unwrap();
    let (live, backup) = (directory.path().join("live"), directory.path().join("backup"));
    let store = Store::open(&live, relaxed()).unwrap();
    append(&store, &[event("order:1", "changed", b"kept")]).unwrap();
    store.close().unwrap();
    copy_dir(&live, &backup);
    let store = Store::open(&live, relaxed()).unwrap();
    let payload = vec![7; 700_000];
    for _ in 0..3 {
        append(&store, &[event("order:1", "changed", &payload)]).unwrap();
    }
    store.close().unwrap();
    assert!(common::files(&live, ".seg").len() > common::files(&backup, ".seg").len());
    let reader = Store::open(&live, StoreOptions { read_only: true, ..relaxed() }).unwrap();
    assert_eq!(all(&reader).unwrap().len(), 4);

    copy_dir(&backup, &live);
    let error = all(&reader).unwrap_err();
    assert_matches!(&error, Error::Io { errno, .. } if errno == "ESTALE");
    assert_eq!(reader.damage(), []);
}

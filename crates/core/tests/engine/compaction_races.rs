//! A read-only store whose writer compacts at the worst moment. Each test repeats one call, and
//! runs the compaction before another one of the call's file operations each time.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use tetralog_core::fs::DiskFs;
use tetralog_core::{
    AppendOptions, Compaction, ReadSpec, Removal, Store, StoreOptions, Subject, SubmissionBuilder,
    SystemHost, Unobserved,
};

use crate::common::watched::{Operation, WatchedFs, Watcher};
use crate::common::{all, append, compress_all, event, small, verify};

/// Makes the writer compact when the reader has done a given number of file operations.
#[derive(Debug)]
struct Compactor {
    writer: Store,
    compresses: bool,
    /// Negative if no compaction is planned, or if it has run.
    operations_left: AtomicI64,
}

impl Watcher for Compactor {
    fn before(&self, _: &Path, _: Operation<'_>) -> io::Result<()> {
        if self.operations_left.fetch_sub(1, Ordering::SeqCst) == 0 {
            // The reader's thread is inside a read, which must not affect the writer.
            std::thread::scope(|scope| {
                scope.spawn(|| purge(&self.writer, self.compresses)).join().unwrap()
            });
        }
        Ok(())
    }
}

/// Appends two events and purges one. That seals the newest segment, rewrites it, and merges it
/// with the one before. If the result is compressed, its file is replaced once more.
fn purge(writer: &Store, compresses: bool) {
    let gone = format!("gone:{}", all(writer).unwrap().len());
    append(writer, &[event("kept", "f", b"x")]).unwrap();
    append(writer, &[event(&gone, "f", b"x")]).unwrap();
    let mut nothing = SubmissionBuilder::new();
    nothing.push(0, &[], &AppendOptions::default());
    let read = writer.read(ReadSpec::new(Subject::Stream(gone))).unwrap();
    writer.delete(&read, &Removal::Delete, nothing.finish()).unwrap();
    writer.compact(Compaction::All, false, &Unobserved).unwrap();
    if compresses {
        compress_all(writer);
    }
}

/// Runs `call` on a reader that is up to date, and on one that has missed compactions.
fn with_a_compaction_at_each_step(call: impl Fn(&Store)) {
    for (missed, compresses) in [(0, false), (1, false), (2, false), (0, true), (2, true)] {
        for step in 0.. {
            // Only a file on a disk is mapped, and so has its descriptor closed.
            let directory = tempfile::tempdir().unwrap();
            let writer = Store::open(directory.path(), small()).unwrap();
            purge(&writer, compresses);
            let compactor = Compactor { writer, compresses, operations_left: AtomicI64::new(-1) };
            let compactor = Arc::new(compactor);
            let Compactor { writer, operations_left, .. } = &*compactor;
            let fs = WatchedFs { inner: Arc::new(DiskFs), watcher: Arc::clone(&compactor) };
            let options = StoreOptions { read_only: true, ..small() };
            let (host, path) = (Arc::new(SystemHost), directory.path().to_owned());
            let reader = Store::open_with(Arc::new(fs), host, path, options).unwrap();
            (0..missed).for_each(|_| purge(writer, compresses));

            println!("missed compactions: {missed}, compresses: {compresses}, step: {step}");
            operations_left.store(step, Ordering::SeqCst);
            call(&reader);
            if operations_left.swap(-1, Ordering::SeqCst) >= 0 {
                assert!(step > 0, "the call has used no file");
                break;
            }
            // The call may have left the reader in a file that this compaction removes.
            purge(writer, compresses);
            assert_eq!(all(&reader).unwrap(), all(writer).unwrap());
            assert_eq!(reader.damage(), []);
        }
    }
}

#[test]
fn a_verification_reports_no_damage() {
    with_a_compaction_at_each_step(|reader| assert_eq!(verify(reader).damage, []));
}

#[test]
fn a_read_succeeds() {
    with_a_compaction_at_each_step(|reader| assert!(!all(reader).unwrap().is_empty()));
}

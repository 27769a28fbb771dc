//! The engine calls that the continuous backup to a bucket, and a restore from it, are built on.
#![expect(clippy::needless_pass_by_value, reason = "napi hands arguments over by value")]
#![expect(missing_docs, reason = "some fields need no more than their names")]

use std::sync::Arc;

use napi::Result;
use napi::bindgen_prelude::Buffer;
use napi_derive::napi;
use parking_lot::Mutex;
use tetralog_core::fs::SegmentForm;
use tetralog_core::{CompressedRange, Error, LogEnd, Offloading, Pin, RestorePoint, format_uuid};

use crate::convert::to_js;
use crate::objects::NativeProblem;
use crate::store::{NativeStore, to_u64};
use crate::work::{AsyncWork, Work};

/// The end of the event log or the state log at a restore point.
#[napi(object)]
pub struct NativeLogEnd {
    /// The log's manifest, which lists only the last segment.
    pub manifest: Buffer,
    /// The number of events in the log.
    pub events: f64,
}

/// Everything that a restore needs besides the segments.
#[napi(object)]
pub struct NativePoint {
    pub log: NativeLogEnd,
    pub state: Option<NativeLogEnd>,
    /// The contents of the file `state/CURRENT`.
    pub current: Option<Buffer>,
}

/// A pinned segment of the event log or the state log.
#[napi(object)]
pub struct NativeFile {
    /// The path inside the store's directory, with forward slashes.
    pub name: String,
    /// The salt of the file's checksums. It changes when the file is rewritten.
    pub salt: Buffer,
    /// The length in bytes, which may differ from the exact one by a seal.
    pub length: f64,
    pub is_sealed: bool,
    /// Also true for a cold segment.
    pub is_compressed: bool,
    pub is_cold: bool,
}

/// A compressed range of a file.
#[napi(object)]
pub struct NativeRange {
    pub bytes: Buffer,
    /// The offset in the file at which the range ends.
    pub end: f64,
    /// Whether the range reaches the end of the file.
    pub is_last: bool,
}

/// Identifies a prefix of a log. Two logs with the same lineage have the same history up to that point.
#[napi(object)]
pub struct NativeLineage {
    /// The first 8 bytes of the last event's link.
    pub link: Option<Buffer>,
    /// The id of the last tombstone.
    pub tombstone: Option<String>,
    /// The number of events that were lost to damage.
    pub lost: f64,
}

fn buffer(bytes: &[u8]) -> Buffer {
    bytes.to_vec().into()
}

fn range(CompressedRange { bytes, end, is_last }: CompressedRange) -> NativeRange {
    NativeRange { bytes: bytes.into(), end: end as f64, is_last }
}

/// A consistent view of a store's files. They stay readable, and keep their disk space, until it is released.
#[napi]
pub struct NativePin {
    pin: Mutex<Option<Arc<Pin>>>,
}

#[napi]
impl NativePin {
    fn pin(&self) -> tetralog_core::Result<Arc<Pin>> {
        self.pin.lock().clone().ok_or(Error::Closed)
    }

    fn held(&self) -> Result<Arc<Pin>> {
        self.pin().map_err(|error| to_js(&error))
    }

    /// Returns the restore point for the pinned moment.
    #[napi(catch_unwind)]
    pub fn point(&self) -> Result<NativePoint> {
        let end = |end: &LogEnd| NativeLogEnd {
            manifest: buffer(&end.manifest),
            events: end.next_position as f64,
        };
        let pin = self.held()?;
        let state = pin.point.state.as_ref();
        Ok(NativePoint {
            log: end(&pin.point.log),
            state: state.map(|(state, _)| end(state)),
            current: state.map(|(_, current)| buffer(current)),
        })
    }

    /// Returns the number of tombstones in the log.
    #[napi(catch_unwind)]
    pub fn tombstones(&self) -> Result<f64> {
        Ok(self.held()?.tombstones as f64)
    }

    /// Returns the number of writes to the state log since opening, without a node's heartbeats and leases.
    #[napi(catch_unwind)]
    pub fn value_writes(&self) -> Result<f64> {
        Ok(self.held()?.value_writes as f64)
    }

    /// Returns the files whose names sort at or after `from`, in order.
    #[napi(catch_unwind)]
    pub fn files(&self, from: String) -> Result<Vec<NativeFile>> {
        let pin = self.held()?;
        let files = pin.files.iter().filter(|file| file.name >= from).map(|file| {
            let form = if file.end.is_none() { pin.form_of(file) } else { SegmentForm::Plain };
            NativeFile {
                name: file.name.clone(),
                salt: buffer(&file.salt()),
                length: file.approximate_length() as f64,
                is_sealed: file.end.is_none(),
                is_compressed: form != SegmentForm::Plain,
                is_cold: form == SegmentForm::Cold,
            }
        });
        Ok(files.collect())
    }

    /// Returns the lineage of the log up to a number of events and tombstones, or null if the log has fewer.
    #[napi(catch_unwind)]
    pub fn lineage(
        &self,
        events: f64,
        tombstones: f64,
    ) -> AsyncWork<Option<tetralog_core::Lineage>, Option<NativeLineage>> {
        let pin = self.pin();
        Work::start(
            move || pin?.lineage(to_u64(events), to_u64(tombstones) as usize),
            |lineage| {
                lineage.map(|lineage| NativeLineage {
                    link: lineage.link.map(|link| buffer(&link)),
                    tombstone: lineage.tombstone.as_ref().map(format_uuid),
                    lost: lineage.lost as f64,
                })
            },
        )
    }

    /// Returns the first 8 bytes of the state log's link after this many events, or null if it has fewer.
    #[napi(catch_unwind)]
    pub fn state_link(&self, events: f64) -> AsyncWork<Option<[u8; 8]>, Option<Buffer>> {
        let pin = self.pin();
        Work::start(move || pin?.state_link(to_u64(events)), |link| link.map(|link| buffer(&link)))
    }

    /// Returns the last 8 bytes before an offset in a file, or null if the file ends earlier.
    #[napi(catch_unwind)]
    pub fn fingerprint(
        &self,
        name: String,
        offset: f64,
    ) -> AsyncWork<Option<[u8; 8]>, Option<Buffer>> {
        let pin = self.pin();
        let read = move || pin?.fingerprint(&name, to_u64(offset));
        Work::start(read, |bytes| bytes.map(|bytes| buffer(&bytes)))
    }

    /// Verifies and compresses whole frames from `offset` on, until they cover `wanted` bytes or the file ends.
    #[napi(catch_unwind)]
    pub fn read(
        &self,
        name: String,
        offset: f64,
        wanted: f64,
    ) -> AsyncWork<CompressedRange, NativeRange> {
        let pin = self.pin();
        Work::start(move || pin?.read(&name, to_u64(offset), to_u64(wanted)), range)
    }

    /// Compresses a file that belongs to a sealed segment: its index, its cold file or a value file. Returns
    /// null if the file does not exist.
    #[napi(catch_unwind)]
    pub fn read_companion(
        &self,
        name: String,
    ) -> AsyncWork<Option<CompressedRange>, Option<NativeRange>> {
        let pin = self.pin();
        Work::start(move || pin?.read_companion(&name), |file| file.map(range))
    }

    /// Lists the files of declared indexes, each with the name of its segment.
    #[napi(catch_unwind, ts_return_type = "[segment: string, name: string][]")]
    pub fn value_files(&self) -> Result<Vec<(String, String)>> {
        Ok(self.held()?.value_files())
    }

    /// Returns the object key of a cold segment, or null for any other file.
    #[napi(catch_unwind)]
    pub fn cold_key(&self, name: String) -> AsyncWork<Option<String>, Option<String>> {
        let pin = self.pin();
        Work::start(move || pin?.cold_key(&name), |key| key)
    }

    /// Lists the segments to offload so that at most `local_bytes` of segments stay local, oldest first.
    #[napi(catch_unwind)]
    pub fn due_for_offloading(&self, local_bytes: f64) -> AsyncWork<Vec<String>, Vec<String>> {
        let pin = self.pin();
        Work::start(move || pin?.due_for_offloading(to_u64(local_bytes)), |names| names)
    }

    /// Verifies a segment's object as downloaded from the bucket, and builds the cold file that replaces the
    /// segment.
    #[napi(catch_unwind)]
    pub fn cold_file(
        &self,
        name: String,
        key: String,
        object: &[u8],
    ) -> AsyncWork<CompressedRange, NativeRange> {
        let (pin, object) = (self.pin(), object.to_vec());
        Work::start(move || pin?.cold_file(&name, &key, object), range)
    }

    /// Replaces a segment with the bytes that `cold_file()` returned. This may wait for a compaction.
    #[napi(catch_unwind)]
    pub fn offload(&self, name: String, cold_file: &[u8]) -> AsyncWork<(), ()> {
        let (pin, cold_file) = (self.pin(), cold_file.to_vec());
        Work::start(move || pin?.offload(&name, &cold_file), |()| ())
    }

    /// Unpins the files.
    #[napi(catch_unwind)]
    pub fn release(&self) {
        drop(self.pin.lock().take());
    }
}

#[napi]
impl NativeStore {
    /// Pins the synced part of the store's files. Except on a node, it syncs first.
    #[napi(catch_unwind)]
    pub fn pin(&self) -> AsyncWork<Pin, NativePin> {
        let store = self.engine();
        Work::start(move || store?.pin(), |pin| NativePin { pin: Mutex::new(Some(Arc::new(pin))) })
    }

    /// Makes writes fail with `ERR_BUCKET`, because the bucket belongs to another writer or history. Call it
    /// without a problem to allow writes again.
    #[napi(catch_unwind)]
    pub fn fence(&self, problem: Option<NativeProblem>) -> Result<()> {
        self.resources()?.store.fence(problem.map(Into::into));
        Ok(())
    }

    /// Reports the state of offloading. A compaction of cold segments waits for offloading, and fails with its
    /// problem.
    #[napi(catch_unwind)]
    pub fn note_offloading(&self, local_bytes: f64, problem: Option<NativeProblem>) {
        let (local_bytes, problem) = (to_u64(local_bytes), problem.map(Into::into));
        if let Ok(store) = self.engine() {
            store.note_offloading(Offloading { local_bytes, problem });
        }
    }

    /// Whether segments must be offloaded so that at most `local_bytes` of segments stay local.
    #[napi(catch_unwind)]
    pub fn has_offloading_due(&self, local_bytes: f64) -> bool {
        let due = self.engine().and_then(|store| store.has_offloading_due(to_u64(local_bytes)));
        due.unwrap_or(false)
    }
}

/// Decompresses bytes into a file of a store that is being restored. At offset 0 it creates the file.
#[napi(catch_unwind)]
pub fn restore_range(path: String, offset: f64, length: f64, bytes: &[u8]) -> AsyncWork<(), ()> {
    let (offset, length, bytes) = (to_u64(offset), to_u64(length), bytes.to_vec());
    Work::start(
        move || tetralog_core::restore_range(path.as_ref(), offset, length, &bytes),
        |()| (),
    )
}

/// Syncs the restored files in a directory, and turns them into a store.
#[napi(catch_unwind)]
pub fn finish_restore(directory: String, point: NativePoint) -> AsyncWork<(), ()> {
    let end = |end: NativeLogEnd| LogEnd {
        manifest: end.manifest.to_vec(),
        next_position: to_u64(end.events),
    };
    let state = point.state.map(end).zip(point.current.map(|current| current.to_vec()));
    let point = RestorePoint { log: end(point.log), state };
    Work::start(move || tetralog_core::finish_restore(directory.as_ref(), &point), |()| ())
}

/// Identifies the current boot of this machine, or returns null if the system cannot.
#[napi(catch_unwind)]
#[must_use]
pub fn boot_id() -> Option<Buffer> {
    tetralog_core::fs::boot().map(Buffer::from)
}

//! What the backup to a bucket needs of the engine.
#![expect(clippy::needless_pass_by_value, reason = "napi hands arguments over by value")]
#![expect(missing_docs, reason = "the fields are those of the engine's types")]

use std::sync::Arc;

use napi::Result;
use napi::bindgen_prelude::{AsyncTask, Buffer};
use napi_derive::napi;
use parking_lot::Mutex;
use tetralog_core::fs::SegmentForm;
use tetralog_core::{CompressedRange, Error, LogEnd, Offloading, Pin, RestorePoint, format_uuid};

use crate::convert::to_js;
use crate::objects::NativeProblem;
use crate::store::{NativeStore, to_u64};
use crate::work::Work;

/// A [`LogEnd`].
#[napi(object)]
pub struct NativeLogEnd {
    pub manifest: Buffer,
    pub events: f64,
}

/// A [`RestorePoint`].
#[napi(object)]
pub struct NativePoint {
    pub log: NativeLogEnd,
    pub state: Option<NativeLogEnd>,
    pub current: Option<Buffer>,
}

/// A pinned file.
#[napi(object)]
pub struct NativeFile {
    pub name: String,
    pub salt: Buffer,
    pub length: f64,
    pub is_sealed: bool,
    pub is_compressed: bool,
    pub is_cold: bool,
}

/// A [`CompressedRange`].
#[napi(object)]
pub struct NativeRange {
    pub bytes: Buffer,
    pub end: f64,
    pub is_last: bool,
}

/// A [`tetralog_core::Lineage`].
#[napi(object)]
pub struct NativeLineage {
    pub link: Option<Buffer>,
    pub tombstone: Option<String>,
    pub lost: f64,
}

fn buffer(bytes: &[u8]) -> Buffer {
    bytes.to_vec().into()
}

fn range(CompressedRange { bytes, end, is_last }: CompressedRange) -> NativeRange {
    NativeRange { bytes: bytes.into(), end: end as f64, is_last }
}

/// The files of a store at one moment.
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

    /// What a restore of this moment needs.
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

    /// Number of the tombstones in the log.
    #[napi(catch_unwind)]
    pub fn tombstones(&self) -> Result<f64> {
        Ok(self.held()?.tombstones as f64)
    }

    /// The files from a name on.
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

    /// The lineage of the log up to a number of events and of tombstones; null if it has fewer.
    #[napi(catch_unwind)]
    pub fn lineage(
        &self,
        events: f64,
        tombstones: f64,
    ) -> AsyncTask<Work<Option<tetralog_core::Lineage>, Option<NativeLineage>>> {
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

    /// The beginning of the last link among a number of the state log's events; null if it has fewer.
    #[napi(catch_unwind)]
    pub fn state_link(&self, events: f64) -> AsyncTask<Work<Option<[u8; 8]>, Option<Buffer>>> {
        let pin = self.pin();
        Work::start(move || pin?.state_link(to_u64(events)), |link| link.map(|link| buffer(&link)))
    }

    /// The last bytes of a file before an offset; null if it ends earlier.
    #[napi(catch_unwind)]
    pub fn fingerprint(
        &self,
        name: String,
        offset: f64,
    ) -> AsyncTask<Work<Option<[u8; 8]>, Option<Buffer>>> {
        let pin = self.pin();
        let read = move || pin?.fingerprint(&name, to_u64(offset));
        Work::start(read, |bytes| bytes.map(|bytes| buffer(&bytes)))
    }

    /// Verifies and compresses about `wanted` bytes of a file.
    #[napi(catch_unwind)]
    pub fn read(
        &self,
        name: String,
        offset: f64,
        wanted: f64,
    ) -> AsyncTask<Work<CompressedRange, NativeRange>> {
        let pin = self.pin();
        Work::start(move || pin?.read(&name, to_u64(offset), to_u64(wanted)), range)
    }

    /// Compresses a file that belongs to a sealed segment; null if there is none.
    #[napi(catch_unwind)]
    pub fn read_companion(
        &self,
        name: String,
    ) -> AsyncTask<Work<Option<CompressedRange>, Option<NativeRange>>> {
        let pin = self.pin();
        Work::start(move || pin?.read_companion(&name), |file| file.map(range))
    }

    /// The files of declared indexes, each after the name of its segment.
    #[napi(catch_unwind)]
    pub fn value_files(&self) -> Result<Vec<(String, String)>> {
        Ok(self.held()?.value_files())
    }

    /// The key of a cold segment's object; null for any other file.
    #[napi(catch_unwind)]
    pub fn cold_key(&self, name: String) -> AsyncTask<Work<Option<String>, Option<String>>> {
        let pin = self.pin();
        Work::start(move || pin?.cold_key(&name), |key| key)
    }

    /// The segments that have to become cold, oldest first.
    #[napi(catch_unwind)]
    pub fn due_for_offloading(
        &self,
        local_bytes: f64,
    ) -> AsyncTask<Work<Vec<String>, Vec<String>>> {
        let pin = self.pin();
        Work::start(move || pin?.due_for_offloading(to_u64(local_bytes)), |names| names)
    }

    /// Verifies the object of a segment, and makes its cold file.
    #[napi(catch_unwind)]
    pub fn cold_file(
        &self,
        name: String,
        key: String,
        object: &[u8],
    ) -> AsyncTask<Work<CompressedRange, NativeRange>> {
        let (pin, object) = (self.pin(), object.to_vec());
        Work::start(move || pin?.cold_file(&name, &key, object), range)
    }

    /// Replaces a segment by its cold file. It may have to wait for a compaction.
    #[napi(catch_unwind)]
    pub fn offload(&self, name: String, cold_file: &[u8]) -> AsyncTask<Work<(), ()>> {
        let (pin, cold_file) = (self.pin(), cold_file.to_vec());
        Work::start(move || pin?.offload(&name, &cold_file), |()| ())
    }

    /// Lets go of the files.
    #[napi(catch_unwind)]
    pub fn release(&self) {
        drop(self.pin.lock().take());
    }
}

#[napi]
impl NativeStore {
    /// Pins the files as far as they are synced.
    #[napi(catch_unwind)]
    pub fn pin(&self) -> AsyncTask<Work<Pin, NativePin>> {
        let store = self.engine();
        Work::start(move || store?.pin(), |pin| NativePin { pin: Mutex::new(Some(Arc::new(pin))) })
    }

    /// Makes writes fail, because the bucket belongs to another writer or history. Without a problem they succeed
    /// again.
    #[napi(catch_unwind)]
    pub fn fence(&self, problem: Option<NativeProblem>) -> Result<()> {
        self.live()?.store.fence(problem.map(Into::into));
        Ok(())
    }

    /// Says how offloading goes, so that a compaction can wait for it.
    #[napi(catch_unwind)]
    pub fn note_offloading(&self, local_bytes: f64, problem: Option<NativeProblem>) {
        let (local_bytes, problem) = (to_u64(local_bytes), problem.map(Into::into));
        if let Ok(store) = self.engine() {
            store.note_offloading(Offloading { local_bytes, problem });
        }
    }

    /// Whether segments have to become cold.
    #[napi(catch_unwind)]
    pub fn has_offloading_due(&self, local_bytes: f64) -> bool {
        let due = self.engine().and_then(|store| store.has_offloading_due(to_u64(local_bytes)));
        due.unwrap_or(false)
    }
}

/// Decompresses bytes into a file of a store that is being restored.
#[napi(catch_unwind)]
pub fn restore_range(
    path: String,
    offset: f64,
    length: f64,
    bytes: &[u8],
) -> AsyncTask<Work<(), ()>> {
    let (offset, length, bytes) = (to_u64(offset), to_u64(length), bytes.to_vec());
    Work::start(
        move || tetralog_core::restore_range(path.as_ref(), offset, length, &bytes),
        |()| (),
    )
}

/// Makes a store of the restored files in a directory.
#[napi(catch_unwind)]
pub fn finish_restore(directory: String, point: NativePoint) -> AsyncTask<Work<(), ()>> {
    let end = |end: NativeLogEnd| LogEnd {
        manifest: end.manifest.to_vec(),
        next_position: to_u64(end.events),
    };
    let state = point.state.map(end).zip(point.current.map(|current| current.to_vec()));
    let point = RestorePoint { log: end(point.log), state };
    Work::start(move || tetralog_core::finish_restore(directory.as_ref(), &point), |()| ())
}

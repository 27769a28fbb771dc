//! Pins a store's files at one moment, for a backup to a remote location. The caller chooses the
//! byte ranges that it needs, and receives them verified and compressed.

use std::collections::{HashMap, HashSet};
use std::io::ErrorKind;
use std::sync::{Arc, Weak};

use super::end_before_seal;
use super::moment::{Moment, SyncedLog};
use crate::compact::{cold_file, due_for_offloading, offload};
use crate::error::{Argument, AtPath, Error, Result};
use crate::format::manifest::{COLD, COMPRESSED, Manifest, NEXT_STATE};
use crate::format::state::DIRECTORY;
use crate::fs::{Encoder, File, OpenMode, SegmentForm, decompressed_blocks, read_exact_at};
use crate::index::{VALUE_FILE_ENDING, value_files_of};
use crate::progress::{Unobserved, WorkCounter};
use crate::query::Checkpoint;
use crate::raw::RawStore;
use crate::segment::{HEADER_PAGE, Segment, file_name};
use crate::state::{StateLog, StateStore};

const PIECE: u64 = 1 << 20;

/// The end of one log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogEnd {
    /// Its manifest, which lists only the last segment.
    pub manifest: Vec<u8>,
    /// The position of its next event.
    pub next_position: u64,
}

/// What a restore needs beside the segments.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RestorePoint {
    /// The end of the log.
    pub log: LogEnd,
    /// The end of the state log, and the file `state/CURRENT`.
    pub state: Option<(LogEnd, Vec<u8>)>,
}

/// Identifies a prefix of a log, measured in events and tombstones. Logs with equal lineage share
/// that prefix.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lineage {
    /// The beginning of the last event's link.
    pub link: Option<[u8; 8]>,
    /// The id of the last tombstone.
    pub tombstone: Option<[u8; 16]>,
    /// Number of the events that were lost to damage.
    pub lost: u64,
}

/// A segment of the log or of the state log.
#[derive(Debug)]
pub struct PinnedFile {
    /// Its path in the store's directory, with slashes.
    pub name: String,
    /// The end of its frames, if it is the last segment of its log. Otherwise it is sealed.
    pub end: Option<u64>,
    segment: Arc<Segment>,
    /// The open file and its length, in the state log, whose files are removed as soon as it is replaced.
    held: Option<(Arc<dyn File>, u64)>,
}

/// Compressed bytes of a file.
#[derive(Debug)]
pub struct CompressedRange {
    /// They have the format of a compressed segment.
    pub bytes: Vec<u8>,
    /// The offset in the file at which they end.
    pub end: u64,
    /// Whether the file has no more.
    pub is_last: bool,
}

/// Both logs of a store at one moment. Their files stay readable, and keep their disk space, until this is dropped.
#[derive(Debug)]
pub struct Pin {
    store: Arc<RawStore>,
    state: Weak<StateStore>,
    /// The link at the end of the state log. It is read at once, because that log may be replaced at any time.
    last_state_link: Option<[u8; 8]>,
    /// In the order of their names.
    pub files: Vec<PinnedFile>,
    /// What a restore of this moment needs.
    pub point: RestorePoint,
    /// Number of the tombstones in the log.
    pub tombstones: usize,
    /// Number of writes to the state log since opening, without a node's heartbeats and leases.
    pub value_writes: u64,
}

impl Pin {
    pub(crate) fn new(store: &Arc<RawStore>, values: StateLog<'_>) -> Result<Self> {
        let shared = store.shared();
        // A node syncs whenever it saves its applied index, and a call of `sync` would wait for its journal.
        if !store.is_node() && shared.synced() < shared.watermark() {
            store.sync()?;
        }
        let pin = values.retry_if_replaced(|| Self::of_moment(store, values))?;
        await_published(store, pin.point.log.next_position)?;
        Ok(pin)
    }

    fn of_moment(store: &Arc<RawStore>, values: StateLog<'_>) -> Result<Self> {
        let value_writes = values.write_count();
        let Moment { log, state } = Moment::pin(store, values, &WorkCounter::new(&Unobserved))?;
        if store.shared().is_damaged() {
            return Err(Error::Corrupt { damage: store.damage() });
        }
        let has_lost_values = match state {
            Some(_) => values.has_unreported_loss()?,
            None => store.had_state_log()? && values.whole()?.is_none(),
        };
        if has_lost_values {
            let reason = "has lost values, which the backup may still have: restore that, or call Store.repair()";
            return Err(Error::format(&store.directory().join(DIRECTORY), reason));
        }
        let mut files = files_of(&log, "")?;
        let mut point = RestorePoint { log: end_of(&log, state.is_some()), state: None };
        let (mut state_store, mut last_state_link) = (Weak::new(), None);
        if let Some(state) = state {
            state_store = Arc::downgrade(&state.store);
            last_state_link = link_before(state.store.store(), state.log.end.next_position)?;
            let folder = format!("{DIRECTORY}/{:010}/", state.current.number);
            for file in files_of(&state.log, &folder)? {
                files.push(PinnedFile {
                    held: Some((file.segment.file()?, file.length()?)),
                    ..file
                });
            }
            point.state = Some((end_of(&state.log, false), state.current.encode(store.id())));
        }
        let (store, tombstones) = (Arc::clone(store), log.tombstone_count());
        Ok(Self {
            store,
            state: state_store,
            last_state_link,
            files,
            point,
            tombstones,
            value_writes,
        })
    }

    /// The lineage of the log up to a number of events and of tombstones. `None` if it has fewer.
    pub fn lineage(&self, events: u64, tombstones: usize) -> Result<Option<Lineage>> {
        if events > self.point.log.next_position || tombstones > self.tombstones {
            return Ok(None);
        }
        let link = link_before(&self.store, events)?;
        self.store.with_view(|view| {
            let layout = self.store.shared().layout();
            let tombstone = tombstones.checked_sub(1).map(|nth| layout.tombstone_id(nth));
            Ok(Some(Lineage {
                link,
                tombstone: tombstone.transpose()?.flatten(),
                lost: view.tombstones().stubs.count(0..events),
            }))
        })
    }

    /// The beginning of the last link among a number of the state log's events. `None` if it has fewer.
    pub fn state_link(&self, events: u64) -> Result<Option<[u8; 8]>> {
        match self.point.state.as_ref().map(|(end, _)| end.next_position) {
            Some(end) if events == end => Ok(self.last_state_link),
            Some(end) if events < end => {
                link_before(self.state.upgrade().ok_or(Error::Closed)?.store(), events)
            }
            _ => Ok(None),
        }
    }

    /// Whether a file is plain, compressed or cold.
    pub fn form_of(&self, file: &PinnedFile) -> SegmentForm {
        match file.segment.known_form() {
            // A compaction may have removed its file since.
            SegmentForm::Cold => SegmentForm::Cold,
            _ => self.store.fs().form_of(&file.segment.path),
        }
    }

    /// The key of the object that has a cold segment; `None` for any other file.
    pub fn cold_key(&self, name: &str) -> Result<Option<String>> {
        Ok(self.file(name)?.segment.cold()?.map(|cold| cold.key().to_owned()))
    }

    /// The names of the sealed segments that have to become cold to leave `local_bytes` of the others, oldest first.
    pub fn due_for_offloading(&self, local_bytes: u64) -> Result<Vec<String>> {
        let due = due_for_offloading(&self.store.shared().layout(), local_bytes)?;
        let serials: HashSet<u32> = due.iter().map(|segment| segment.serial).collect();
        let is_due =
            |file: &&PinnedFile| file.end.is_none() && serials.contains(&file.segment.serial);
        Ok(self.files.iter().filter(is_due).map(|file| file.name.clone()).collect())
    }

    /// Makes the cold file of a sealed segment, and compresses it. `object` is what the bucket has returned for `key`,
    /// and has to be what [`Pin::read`] returns for the whole segment.
    pub fn cold_file(&self, name: &str, key: &str, object: Vec<u8>) -> Result<CompressedRange> {
        let segment = self.sealed_segment(name)?;
        let file = cold_file(&self.store, segment, key, object)?;
        let compress = || {
            let mut encoder = Encoder::new()?;
            let bytes = [encoder.push(&file)?, encoder.finish()?].concat();
            Ok(CompressedRange { bytes, end: file.len() as u64, is_last: true })
        };
        compress().at(&segment.path)
    }

    /// Replaces a segment by what [`Pin::cold_file`] has returned. The bucket must keep its object from now on.
    pub fn offload(&self, name: &str, cold_file: &[u8]) -> Result<()> {
        let blocks: Option<Vec<_>> = decompressed_blocks(cold_file).collect();
        let blocks = blocks.ok_or_else(|| Error::invalid(Argument::Target, "is damaged"))?;
        offload(&self.store, self.sealed_segment(name)?, &blocks.concat())
    }

    /// The files of declared indexes, each after the name of its segment.
    pub fn value_files(&self) -> Vec<(String, String)> {
        let of_log = self.files.iter().filter(|file| file.held.is_none());
        let by_prefix: HashMap<_, _> =
            of_log.map(|file| (value_files_of(&file.segment), &file.name)).collect();
        let names = self.store.fs().list(&self.store.shared().runs_directory()).unwrap_or_default();
        let with_segment = |name: &String| {
            let segment = by_prefix.get(&name.split_inclusive('-').take(2).collect::<String>())?;
            name.ends_with(VALUE_FILE_ENDING).then(|| ((*segment).clone(), format!("runs/{name}")))
        };
        names.iter().filter_map(with_segment).collect()
    }

    fn sealed_segment(&self, name: &str) -> Result<&Arc<Segment>> {
        let file = Some(self.file(name)?).filter(|file| file.end.is_none() && file.held.is_none());
        let refusal = || Error::invalid(Argument::Target, "is not a sealed segment of the log");
        file.map(|file| &file.segment).ok_or_else(refusal)
    }

    fn file(&self, name: &str) -> Result<&PinnedFile> {
        let found = self.files.binary_search_by(|file| file.name.as_str().cmp(name));
        let file = found.ok().and_then(|nth| self.files.get(nth));
        file.ok_or_else(|| Error::invalid(Argument::Target, "is not a file of the store"))
    }

    /// The last 8 bytes of a file before an offset; `None` if it ends earlier. At the end of a frame they have its CRC,
    /// which tells the files of two copies of a store apart once these have been written to separately.
    pub fn fingerprint(&self, name: &str, offset: u64) -> Result<Option<[u8; 8]>> {
        let file = self.file(name)?;
        let mut bytes = [0; 8];
        if !(HEADER_PAGE..=file.length()?).contains(&offset) {
            return Ok(None);
        }
        read_exact_at(&*file.open()?, &mut bytes, offset - 8).at(&file.segment.path)?;
        Ok(Some(bytes))
    }

    /// Compresses the frames of a file from an offset on, until they have `wanted` bytes or the file ends.
    pub fn read(&self, name: &str, offset: u64, wanted: u64) -> Result<CompressedRange> {
        let file = self.file(name)?;
        let read = file.compress(offset, wanted);
        // Damage in the state log is handled by the next read of it.
        read.map_err(|error| match file.held {
            Some(_) => error,
            None => self.store.shared().report_error(error),
        })
    }

    /// Compresses a file that belongs to a sealed segment: its index, its cold file or a value file. `name` is its path
    /// in the store's directory. Returns `None` if there is no such file.
    pub fn read_companion(&self, name: &str) -> Result<Option<CompressedRange>> {
        let path = self.store.directory().join(name);
        let file = match self.store.fs().open(&path, OpenMode::Read) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            file => file.at(&path)?,
        };
        let compress = || {
            let (end, mut encoder, mut bytes) = (file.length()?, Encoder::new()?, Vec::new());
            for at in (0..end).step_by(PIECE as usize) {
                let mut piece = vec![0; PIECE.min(end - at) as usize];
                read_exact_at(&*file, &mut piece, at)?;
                bytes.extend(encoder.push(&piece)?);
            }
            bytes.extend(encoder.finish()?);
            Ok(Some(CompressedRange { bytes, end, is_last: true }))
        };
        compress().at(&path)
    }
}

impl PinnedFile {
    /// The salt of its checksums. A file that was written again has another one.
    pub fn salt(&self) -> [u8; 8] {
        self.segment.header.salt
    }

    /// Its length, give or take a seal. This reads nothing.
    pub fn approximate_length(&self) -> u64 {
        self.end.unwrap_or_else(|| self.segment.end())
    }

    fn length(&self) -> Result<u64> {
        let known = self.held.as_ref().map(|(_, length)| *length).or(self.end);
        known.map_or_else(|| self.segment.end_of_seal(), Ok)
    }

    fn open(&self) -> Result<Arc<dyn File>> {
        self.held.as_ref().map_or_else(|| self.segment.file(), |(file, _)| Ok(Arc::clone(file)))
    }

    fn compress(&self, offset: u64, wanted: u64) -> Result<CompressedRange> {
        let (from, length, path) = (self.open()?, self.length()?, &self.segment.path);
        let (mut encoder, mut bytes) = (Encoder::new().at(path)?, Vec::new());
        if offset == 0 {
            bytes = encoder.push(&self.segment.verified_header_page(&*from)?).at(path)?;
        }
        let (mut end, mut buffer) = (offset.max(HEADER_PAGE), Vec::new());
        while end < length && end - offset < wanted {
            let read = self.segment.read_verified_frames(&*from, end..length, &mut buffer)?;
            bytes.extend(encoder.push(buffer.get(..read).unwrap_or_default()).at(path)?);
            end += read as u64;
        }
        bytes.extend(encoder.finish().at(path)?);
        Ok(CompressedRange { bytes, end, is_last: end >= length })
    }
}

/// Events are synced a moment before they are published.
fn await_published(store: &RawStore, events: u64) -> Result<()> {
    while store.shared().watermark() < events {
        store.check_open()?;
        store.shared().poisoned().map_or(Ok(()), Err)?;
        std::thread::yield_now();
    }
    Ok(())
}

/// The beginning of the link of the event before a position.
fn link_before(store: &RawStore, end: u64) -> Result<Option<[u8; 8]>> {
    await_published(store, end)?;
    let link = |last| store.with_view(|view| Ok(Checkpoint::at(view, last)?.link));
    end.checked_sub(1).map(link).transpose()
}

fn files_of(SyncedLog { layout, end, .. }: &SyncedLog, folder: &str) -> Result<Vec<PinnedFile>> {
    let file = |segment: &Arc<Segment>, end| {
        let name = file_name(segment.header.number, segment.header.generation);
        let name = format!("{folder}segments/{name}");
        PinnedFile { name, end, segment: Arc::clone(segment), held: None }
    };
    let sealed = layout.segments.iter().filter(|one| one.header.number < end.segment.header.number);
    let last = file(&end.segment, Some(end_before_seal(end)?));
    Ok(sealed.map(|segment| file(segment, None)).chain([last]).collect())
}

fn end_of(SyncedLog { end, manifest, .. }: &SyncedLog, has_state_log: bool) -> LogEnd {
    let manifest = Manifest {
        generation: 1,
        segments: vec![(end.segment.header.number, end.segment.header.generation)],
        incompatible: manifest.incompatible & !(NEXT_STATE | COMPRESSED | COLD),
        has_state_log,
        ..manifest.clone()
    };
    LogEnd { manifest: manifest.encode(), next_position: end.next_position }
}
